//! RPCs for saved messages, notices and announcements. Encryption and decryption happen elsewhere.

use bytes::Bytes;
use rockpool_peer_core::{
    CallHashes, EntryId, NoticeReason, Quota, StoredEntry, StoredMessageCall, StoredMessageReply, StoredNotice,
};
use rockpool_proto::internal::meta::v1 as meta;
use rockpool_proto::internal::meta::v1::kept_client::KeptClient;
use rockpool_proto::peer::v1::EntryRef;
use rockpool_proto::{DeviceId, PoolId};

use super::Cluster;
use super::transport::REPLY_BYTES_MAX;
use crate::api::ApiError;

/// Calls one method of `Kept`, the cluster's gRPC service for stored messages, and returns its reply. All methods are
/// idempotent.
macro_rules! call_service {
    ($cluster:expr, $method:ident, $message:expr) => {{
        let message = &$message;
        let reply = $cluster.call_idempotent(|channel, request| async move {
            let mut client = KeptClient::new(channel).max_decoding_message_size(REPLY_BYTES_MAX);
            client.$method(request.wrap_request(Clone::clone(message))).await
        });
        reply.await?.into_inner()
    }};
}

impl Cluster {
    /// Executes a call requested by the state machine of `pool`.
    pub async fn stored_message_call(
        &self,
        pool: PoolId,
        call: StoredMessageCall,
    ) -> Result<StoredMessageReply, ApiError> {
        self.stored_message_call_with_hashes(pool, call, CallHashes::default()).await
    }

    pub(crate) async fn stored_message_call_with_hashes(
        &self,
        pool: PoolId,
        call: StoredMessageCall,
        CallHashes { subject, head_tags }: CallHashes,
    ) -> Result<StoredMessageReply, ApiError> {
        let subject = subject.as_deref();
        let pool_id = Bytes::copy_from_slice(&pool.0);
        let refs = |ids: Vec<EntryId>| ids.into_iter().map(entry_ref_to_wire).collect();
        let meta::KeptDone {} = match call {
            StoredMessageCall::Save(id, sealed) => {
                let sealed = self.reseal_saved_message(pool, id, &sealed).await?;
                let reply = call_service!(
                    self,
                    save,
                    meta::SavedCopy { message: Some(message_ref_to_wire(pool, id, subject)), sealed }
                );
                let quota = quota_from_wire(reply.quota.unwrap_or_default());
                return Ok(if reply.full { StoredMessageReply::Full(quota) } else { StoredMessageReply::Saved(quota) });
            }
            StoredMessageCall::Collect(lacking) => {
                return Ok(parse_collect_reply(
                    pool,
                    call_service!(self, collect, meta::CollectRequest { pool_id, lacking: refs(lacking) }),
                ));
            }
            StoredMessageCall::Mailbox(request) => {
                let request = meta::MailboxRequest { head_tags, ..rockpool_proto::internal::convert(&*request) };
                return Ok(StoredMessageReply::Mailbox(Box::new(self.exchange_mailbox(&request).await?)));
            }
            StoredMessageCall::Deposit(entry, absent) => {
                let notify_account_ids = absent.iter().map(|account| Bytes::copy_from_slice(&account.0)).collect();
                call_service!(
                    self,
                    deposit,
                    meta::DepositRequest { pool_id, entry: Some(entry.to_wire()), notify_account_ids }
                )
            }
            StoredMessageCall::MarkRead(read) => {
                call_service!(self, mark_read, meta::MarkReadRequest { pool_id, entries: refs(read) })
            }
            StoredMessageCall::Mute(muted) => call_service!(self, mute, meta::MuteRequest { pool_id, muted }),
            StoredMessageCall::Retract(id) => {
                let replacement = subject.filter(|it| it.is_replacement()).map(|it| it.without_body().to_wire());
                call_service!(
                    self,
                    retract,
                    meta::KeptMessage { replacement, ..message_ref_to_wire(pool, id, subject) }
                )
            }
        };
        Ok(StoredMessageReply::Done)
    }

    /// Returns all of the account's saved messages, still encrypted.
    pub async fn saved(&self) -> Result<(Vec<(PoolId, EntryId, Bytes)>, Quota), ApiError> {
        let reply = call_service!(self, list_saved, meta::ListSavedRequest {});
        let copies = reply.copies.into_iter().filter_map(|copy| {
            let message = copy.message?;
            Some((PoolId::try_from(&message.pool_id[..]).ok()?, entry_id_from_wire(&message.entry?)?, copy.sealed))
        });
        Ok((copies.collect(), quota_from_wire(reply.quota.unwrap_or_default())))
    }

    /// Deletes the account's copy of a message.
    pub async fn delete_saved(&self, pool: PoolId, id: EntryId) -> Result<Quota, ApiError> {
        Ok(quota_from_wire(call_service!(self, delete_saved, message_ref_to_wire(pool, id, None))))
    }
}

fn parse_collect_reply(pool: PoolId, reply: meta::CollectReply) -> StoredMessageReply {
    let notices = reply.notices.into_iter().map(|it| (NoticeReason::Tagged, it));
    let all = reply.announcements.into_iter().map(|it| (NoticeReason::Announced, it)).chain(notices);
    let deposits = all.filter_map(|(reason, meta::Deposited { id, entry, read })| {
        let entry = entry.and_then(|entry| StoredEntry::from_wire(pool, entry).ok());
        Some(StoredNotice { reason, id: entry_id_from_wire(&id?)?, entry, read })
    });
    StoredMessageReply::Collected { deposits: deposits.collect(), muted: reply.muted }
}

fn message_ref_to_wire(pool: PoolId, id: EntryId, entry: Option<&StoredEntry>) -> meta::KeptMessage {
    meta::KeptMessage {
        pool_id: Bytes::copy_from_slice(&pool.0),
        entry: Some(entry_ref_to_wire(id)),
        hash: entry.map(|entry| Bytes::copy_from_slice(&entry.hash().0)).unwrap_or_default(),
        replacement: None,
    }
}

fn entry_ref_to_wire(id: EntryId) -> EntryRef {
    EntryRef { device_id: Bytes::copy_from_slice(&id.device.0), counter: id.counter }
}

fn entry_id_from_wire(entry: &EntryRef) -> Option<EntryId> {
    Some(EntryId { device: DeviceId::try_from(&entry.device_id[..]).ok()?, counter: entry.counter })
}

fn quota_from_wire(meta::SavedQuota { messages, messages_max, bytes, bytes_max }: meta::SavedQuota) -> Quota {
    Quota { messages, messages_max, bytes, bytes_max }
}
