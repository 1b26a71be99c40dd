//! The `Kept` service: stores, fetches and deletes saved messages, notices and announcements, with permission checks.

use prost::Message as _;
use rockpool_proto::internal::meta::v1::{self as wire, kept_server::Kept};
use rockpool_proto::limits::{
    ANNOUNCEMENTS_PINNED_MAX, ENTRIES_REPLACED_MAX, KEPT_MESSAGE_BYTES_MAX, MESSAGE_TAGS_MAX, NOTICES_MAX,
    SAVED_MESSAGES_MAX,
};
use rockpool_proto::peer::v1::{Entry, EntryHeader, EntryRef};
use rockpool_proto::{AccountId, DeviceId, PoolId};
use rockpool_trust::header_hash;
use rockpool_trust::identity::{DevicePublicKey, SigningContext};
use tonic::{Request, Response, Status};

use super::Services;
use crate::database::{DbError, Refusal, RefusalKind, Tx};
use crate::meta::restrictions::{self, Subject};
use crate::meta::retractions::{self, EntryHash, Retraction};
use crate::meta::stored_messages::{self, MessageId};
use crate::meta::{account_wait, accounts, convert, held_retractions, pools, restore, unlinked_devices, validate};
use crate::rate_limits::CallKind;

type ReplyResult<T> = Result<Response<T>, Status>;

#[tonic::async_trait]
impl Kept for Services {
    async fn save(&self, request: Request<wire::SavedCopy>) -> ReplyResult<wire::SaveReply> {
        let account = self.authenticate_for(CallKind::StoredMessages, request.metadata()).await?.account;
        let wire::SavedCopy { message, sealed } = request.into_inner();
        let message = message.unwrap_or_default();
        let (id, hash) = (parse_message_id(&message)?, parse_hash(&message.hash)?);
        check_count_limit("bytes", sealed.len(), KEPT_MESSAGE_BYTES_MAX)?;
        self.run_as_member(id.pool, account, |tx| {
            // The caller, or the author of the text, may prove to be revoked.
            account_wait::must_be_over(tx, &self.shared.ledgers, account)?;
            let full = !stored_messages::save_entry(tx, account, id, hash, &sealed)?;
            Ok(wire::SaveReply { full, quota: Some(read_saved_quota(tx, account)?) })
        })
        .await
    }

    async fn list_saved(&self, request: Request<wire::ListSavedRequest>) -> ReplyResult<wire::ListSavedReply> {
        let caller = self.authenticate_for(CallKind::StoredMessages, request.metadata()).await?;
        let found = self.database().transaction(|tx| {
            unlinked_devices::must_be_trusted(tx, caller.account, caller.device)?;
            Ok((stored_messages::saved(tx, caller.account)?, read_saved_quota(tx, caller.account)?))
        });
        let (copies, quota) = found.await?;
        let copies = copies.into_iter().map(|(id, sealed)| wire::SavedCopy {
            message: Some(wire::KeptMessage {
                pool_id: convert::id(&id.pool.0),
                entry: Some(entry_ref(id)),
                ..Default::default()
            }),
            sealed: sealed.into(),
        });
        Ok(Response::new(wire::ListSavedReply { copies: copies.collect(), quota: Some(quota) }))
    }

    async fn delete_saved(&self, request: Request<wire::KeptMessage>) -> ReplyResult<wire::SavedQuota> {
        let account = self.authenticate_for(CallKind::StoredMessages, request.metadata()).await?.account;
        let id = parse_message_id(request.get_ref())?;
        let left = self.database().transaction(|tx| {
            // Devices delete unasked what a former member has retracted.
            if let Some(author) = crate::meta::accounts::device(tx, id.device)?
                && crate::meta::pools::role_of(tx, id.pool, author.account)?.is_some()
            {
                account_wait::must_be_over(tx, &self.shared.ledgers, account)?;
            }
            stored_messages::delete_saved(tx, account, id)?;
            read_saved_quota(tx, account)
        });
        Ok(Response::new(left.await?))
    }

    async fn deposit(&self, request: Request<wire::DepositRequest>) -> ReplyResult<wire::KeptDone> {
        let account = self.authenticate_for(CallKind::StoredMessages, request.metadata()).await?.account;
        let wire::DepositRequest { pool_id, entry, notify_account_ids } = request.into_inner();
        let entry = entry.unwrap_or_default();
        check_count_limit("bytes", entry.encoded_len(), KEPT_MESSAGE_BYTES_MAX)?;
        check_count_limit("people", notify_account_ids.len(), MESSAGE_TAGS_MAX)?;
        let header = EntryHeader::decode(entry.header.clone())
            .map_err(|_| invalid_request_error("The entry's header is malformed."))?;
        if header.group_epoch == 0 && !entry.body.is_empty() {
            return Err(invalid_request_error("The cluster does not store unencrypted message text.").into());
        }
        let id = message_id_in_pool(
            parse_pool_id(&pool_id)?,
            &EntryRef { device_id: header.device_id, counter: header.counter },
        )?;
        let entry = entry.encode_to_vec();
        let deposited = self.run_as_member(id.pool, account, |tx| {
            accounts::own_device(tx, account, id.device)?;
            restrictions::must_be_unrestricted(tx, Subject::Pool(id.pool))?;
            stored_messages::deposit(tx, account, id, &entry)?;
            for tagged in &notify_account_ids {
                stored_messages::notify(tx, id, AccountId(validate::bytes("account's id", tagged)?))?;
            }
            Ok(wire::KeptDone {})
        });
        let reply = deposited.await?;
        if !notify_account_ids.is_empty() {
            self.push_to(id.pool, move |member, _| notify_account_ids.iter().any(|tagged| *tagged == member.0[..]));
        }
        Ok(reply)
    }

    async fn collect(&self, request: Request<wire::CollectRequest>) -> ReplyResult<wire::CollectReply> {
        let account = self.authenticate_for(CallKind::StoredMessages, request.metadata()).await?.account;
        let request = request.into_inner();
        let (pool, lacking) = parse_message_id_list(&request.pool_id, &request.lacking)?;
        self.run_as_member(pool, account, |tx| {
            let mut reply =
                wire::CollectReply { muted: !stored_messages::wants_notices(tx, pool, account)?, ..Default::default() };
            for id in stored_messages::notices(tx, pool, account)? {
                reply.notices.push(read_deposited_message(tx, id, account, true)?);
            }
            for id in stored_messages::announcements(tx, pool)? {
                reply.announcements.push(read_deposited_message(tx, id, account, lacking.contains(&id))?);
            }
            Ok(reply)
        })
        .await
    }

    async fn mark_read(&self, request: Request<wire::MarkReadRequest>) -> ReplyResult<wire::KeptDone> {
        let account = self.authenticate_for(CallKind::StoredMessages, request.metadata()).await?.account;
        let request = request.into_inner();
        let (pool, read) = parse_message_id_list(&request.pool_id, &request.entries)?;
        self.run_as_member(pool, account, |tx| {
            read.iter().try_for_each(|id| stored_messages::mark_read(tx, *id, account)).map(|()| wire::KeptDone {})
        })
        .await
    }

    async fn mute(&self, request: Request<wire::MuteRequest>) -> ReplyResult<wire::KeptDone> {
        let account = self.authenticate_for(CallKind::StoredMessages, request.metadata()).await?.account;
        let (pool, muted) = (parse_pool_id(&request.get_ref().pool_id)?, request.get_ref().muted);
        self.run_as_member(pool, account, |tx| {
            stored_messages::mute(tx, pool, account, muted).map(|()| wire::KeptDone {})
        })
        .await
    }

    async fn retract(&self, request: Request<wire::KeptMessage>) -> ReplyResult<wire::KeptDone> {
        let caller = self.authenticate_for(CallKind::StoredMessages, request.metadata()).await?;
        let (account, id) = (caller.account, parse_message_id(request.get_ref())?);
        let (hash, replacement) = (parse_hash(&request.get_ref().hash)?, &request.get_ref().replacement);
        self.run_as_member(id.pool, account, |tx| {
            let author = accounts::device(tx, id.device)?;
            let entries = match author.as_ref().zip(replacement.as_ref()) {
                Some((author, entry)) => parse_replacement(id, &author.signing_key, entry)?,
                None => vec![Retraction { id, hash, is_replaced: false }],
            };
            let is_own = author.is_some_and(|device| device.account == account);
            if !is_own && replacement.is_some() && retractions::complete(tx, &entries)? {
                return Ok(wire::KeptDone {});
            }
            // An author who has left cannot repeat a lost retraction, so each member does it for their own copy.
            if !is_own && restore::latest(tx)?.is_some() {
                entries.iter().try_for_each(|it| retractions::delete_saved_copy(tx, account, *it))?;
                return Ok(wire::KeptDone {});
            }
            // The author's own call is still to come.
            if !is_own && replacement.is_some() {
                return Ok(wire::KeptDone {});
            }
            accounts::own_device(tx, account, id.device)?;
            entries.iter().try_for_each(|it| held_retractions::retract(tx, *it, caller.device))?;
            Ok(wire::KeptDone {})
        })
        .await
    }
}

impl Services {
    /// Runs `work` in a transaction, after checking that the account is a member of the pool.
    async fn run_as_member<T: Send>(
        &self,
        pool: PoolId,
        account: AccountId,
        mut work: impl FnMut(&mut Tx<'_>) -> Result<T, DbError> + Send,
    ) -> ReplyResult<T> {
        let done = self.database().transaction(|tx| pools::must_belong(tx, pool, account).and_then(|_| work(tx)));
        Ok(Response::new(done.await?))
    }
}

fn read_saved_quota(tx: &mut Tx<'_>, account: AccountId) -> Result<wire::SavedQuota, DbError> {
    let (messages, bytes) = stored_messages::saved_size(tx, account)?;
    Ok(wire::SavedQuota {
        messages,
        messages_max: SAVED_MESSAGES_MAX,
        bytes,
        bytes_max: restrictions::saved_bytes_limit(tx, account)?,
    })
}

fn read_deposited_message(
    tx: &mut Tx<'_>,
    id: MessageId,
    reader: AccountId,
    whole: bool,
) -> Result<wire::Deposited, DbError> {
    let entry = if whole { stored_messages::deposited(tx, id)? } else { None };
    let entry = entry.map(|entry| stored_messages::decode_deposit(&entry)).transpose()?;
    Ok(wire::Deposited { id: Some(entry_ref(id)), entry, read: stored_messages::has_read(tx, id, reader)? })
}

fn entry_ref(id: MessageId) -> EntryRef {
    EntryRef { device_id: convert::id(&id.device.0), counter: id.counter }
}

fn parse_pool_id(id: &[u8]) -> Result<PoolId, DbError> {
    Ok(PoolId(validate::bytes("pool's id", id)?))
}

fn message_id_in_pool(pool: PoolId, entry: &EntryRef) -> Result<MessageId, DbError> {
    i64::try_from(entry.counter).map_err(|_| invalid_request_error("No entry has such a counter."))?;
    Ok(MessageId { pool, device: DeviceId(validate::bytes("device's id", &entry.device_id)?), counter: entry.counter })
}

fn parse_message_id(message: &wire::KeptMessage) -> Result<MessageId, DbError> {
    message_id_in_pool(parse_pool_id(&message.pool_id)?, &message.entry.clone().unwrap_or_default())
}

fn parse_hash(hash: &[u8]) -> Result<Option<EntryHash>, DbError> {
    Ok((!hash.is_empty()).then(|| validate::bytes("entry's hash", hash)).transpose()?)
}

/// Returns the retractions of an entry and of those that it replaces.
fn parse_replacement(id: MessageId, author_key: &[u8], entry: &Entry) -> Result<Vec<Retraction>, DbError> {
    let is_signed = DevicePublicKey::from_bytes(author_key)
        .is_ok_and(|key| key.verify(SigningContext::LogEntry, &[&entry.header], &entry.signature).is_ok());
    let is_meant = |it: &EntryHeader| is_signed && it.pool_id == id.pool.0[..] && it.counter == id.counter;
    let header = EntryHeader::decode(entry.header.clone()).ok().filter(is_meant);
    let header = header.ok_or_else(|| invalid_request_error("The message's author has not signed this entry."))?;
    let mut all = vec![Retraction { id, hash: Some(header_hash(&entry.header)), is_replaced: false }];
    for replaced in header.replaces.iter().take(ENTRIES_REPLACED_MAX) {
        let id = message_id_in_pool(id.pool, &EntryRef { counter: replaced.counter, ..entry_ref(id) })?;
        all.push(Retraction { id, hash: Some(validate::bytes("entry's hash", &replaced.hash)?), is_replaced: true });
    }
    Ok(all)
}

fn parse_message_id_list(pool_id: &[u8], entries: &[EntryRef]) -> Result<(PoolId, Vec<MessageId>), DbError> {
    check_count_limit("messages", entries.len(), NOTICES_MAX + ANNOUNCEMENTS_PINNED_MAX)?;
    let pool = parse_pool_id(pool_id)?;
    Ok((pool, entries.iter().map(|entry| message_id_in_pool(pool, entry)).collect::<Result<_, _>>()?))
}

fn check_count_limit(what: &str, found: usize, max: usize) -> Result<(), DbError> {
    (found <= max)
        .then_some(())
        .ok_or_else(|| invalid_request_error(&format!("These are {found} {what}; the most is {max}.")))
}

fn invalid_request_error(text: &str) -> DbError {
    Refusal::new(RefusalKind::Invalid, text).into()
}
