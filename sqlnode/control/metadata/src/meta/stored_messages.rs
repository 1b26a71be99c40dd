//! Encrypted messages that the cluster stores for users: saved messages, notices and announcements. The cluster cannot
//! decrypt them.
//!
//! ```text
//!   saved        an account's own copies; they outlive the membership and the pool
//!   deposits     entries that their authors uploaded for others; they expire unless the ledger announces them
//!     readers    the accounts that were notified of a deposit, and whether they have read it
//! ```

use prost::Message as _;
use rockpool_proto::limits::{
    ANNOUNCEMENTS_PINNED_MAX, DEPOSITS_PER_ACCOUNT_MAX, NOTICE_LIFE_MS, NOTICES_MAX, SAVED_MESSAGES_MAX,
};
use rockpool_proto::peer::v1::Entry;
use rockpool_proto::{AccountId, DeviceId, Epoch, PoolId};
use rockpool_trust::{EntryPin, LedgerChange};
use rockpool_types::Value;

use super::held_retractions;
use super::retractions::{self, EntryHash, Retraction};
use crate::database::{DbError, Refusal, RefusalKind, Row, Tx, count, time, uuid};

/// Identifies one entry of a pool's message log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MessageId {
    pub pool: PoolId,
    /// The device that wrote the message.
    pub device: DeviceId,
    /// The entry's position in its device's chain.
    pub counter: u64,
}

impl MessageId {
    /// Returns SQL parameters: this id as `$1` to `$3`, followed by `more`.
    pub(super) fn to_params_with<const N: usize>(self, more: [Value; N]) -> Vec<Value> {
        [uuid(&self.pool.0), uuid(&self.device.0), count(self.counter)].into_iter().chain(more).collect()
    }

    pub(super) fn from_row(row: &Row) -> Result<MessageId, DbError> {
        Ok(MessageId { pool: PoolId(row.uuid(0)?), device: DeviceId(row.uuid(1)?), counter: row.count(2)? })
    }
}

/// Appends the condition that selects one message (`$1` to `$3`) to a SQL statement.
macro_rules! of_message {
    ($sql:literal) => {
        concat!($sql, " pool_id = $1 AND device_id = $2 AND counter = $3")
    };
}
pub(super) use of_message;

// ---- Saved messages --------------------------------------------------------------------------------------------------

/// Returns the number and total size of an account's saved messages.
pub fn saved_size(tx: &mut Tx<'_>, account: AccountId) -> Result<(u64, u64), DbError> {
    let rows = tx.query("SELECT bytes FROM meta.saved WHERE account_id = $1", &[uuid(&account.0)])?;
    Ok((rows.len() as u64, rows.iter().map(|row| row.count(0)).sum::<Result<_, _>>()?))
}

/// Saves a message, replacing any earlier copy. Returns false if that would exceed the account's quota.
pub fn save(tx: &mut Tx<'_>, account: AccountId, id: MessageId, sealed: &[u8]) -> Result<bool, DbError> {
    save_entry(tx, account, id, None, sealed)
}

/// Like [`save`], but refuses to replace the copy of an entry with another hash.
pub(crate) fn save_entry(
    tx: &mut Tx<'_>,
    account: AccountId,
    id: MessageId,
    hash: Option<EntryHash>,
    sealed: &[u8],
) -> Result<bool, DbError> {
    retractions::must_not_be_retracted(tx, id, hash)?;
    if hash.zip(retractions::saved_hash(tx, account, id)?).is_some_and(|(new, earlier)| new != earlier) {
        let text = "You have saved another message that had this id before its author restored a backup. Delete that \
                    copy first.";
        return Err(Refusal::new(RefusalKind::AlreadyExists, text).into());
    }
    let (mut messages, mut bytes) = saved_size(tx, account)?;
    let earlier = of_message!("SELECT bytes FROM meta.saved WHERE account_id = $4 AND");
    if let Some(earlier) = tx.query_opt(earlier, &id.to_params_with([uuid(&account.0)]))? {
        (messages, bytes) = (messages - 1, bytes - earlier.count(0)?);
    }
    if messages >= SAVED_MESSAGES_MAX
        || bytes + sealed.len() as u64 > super::restrictions::saved_bytes_limit(tx, account)?
    {
        return Ok(false);
    }
    delete_saved(tx, account, id)?;
    tx.execute(
        "INSERT INTO meta.saved (pool_id, device_id, counter, account_id, bytes, sealed) VALUES ($1, $2, $3, $4, $5, $6)",
        &id.to_params_with([uuid(&account.0), count(sealed.len() as u64), Value::bytes(sealed)]),
    )?;
    if let Some(hash) = hash {
        let sql =
            "INSERT INTO meta.saved_hashes (pool_id, device_id, counter, account_id, hash) VALUES ($1, $2, $3, $4, $5)";
        tx.execute(sql, &id.to_params_with([uuid(&account.0), Value::bytes(hash)]))?;
    }
    Ok(true)
}

/// Lists all of an account's saved messages.
pub fn saved(tx: &mut Tx<'_>, account: AccountId) -> Result<Vec<(MessageId, Vec<u8>)>, DbError> {
    let sql = "SELECT pool_id, device_id, counter, sealed FROM meta.saved WHERE account_id = $1 \
               ORDER BY account_id, pool_id, device_id, counter";
    let rows = tx.query(sql, &[uuid(&account.0)])?;
    let copies = rows.iter().map(|row| Ok((MessageId::from_row(row)?, row.bytes(3)?.to_vec())));
    let copies = copies.collect::<Result<_, DbError>>()?;
    held_retractions::hide(tx, copies, |tx, (id, _)| Ok((*id, retractions::saved_hash(tx, account, *id)?)))
}

/// Deletes an account's saved copy of a message, if there is one.
pub fn delete_saved(tx: &mut Tx<'_>, account: AccountId, id: MessageId) -> Result<(), DbError> {
    tx.execute(of_message!("DELETE FROM meta.saved WHERE account_id = $4 AND"), &id.to_params_with([uuid(&account.0)]))
        .map(drop)
}

/// Deletes a closed account's saved messages, and the entries that it deposited for other members. Its announcements
/// stay, since they belong to their pools.
pub fn forget_account(tx: &mut Tx<'_>, account: AccountId) -> Result<(), DbError> {
    tx.execute("DELETE FROM meta.saved WHERE account_id = $1", &[uuid(&account.0)])?;
    tx.execute("DELETE FROM meta.deposits WHERE left_by = $1", &[uuid(&account.0)]).map(drop)
}

// ---- Notices and announcements ---------------------------------------------------------------------------------------

/// Stores an encoded entry for other members. Over the quota, the author's own oldest deposits are evicted, so no one
/// can evict another's.
pub fn deposit(tx: &mut Tx<'_>, author: AccountId, id: MessageId, entry: &[u8]) -> Result<(), DbError> {
    let hash_of = |entry: &[u8]| retractions::deposit_hash(entry).ok();
    retractions::must_not_be_retracted(tx, id, hash_of(entry))?;
    if let Some(known) = deposited(tx, id)? {
        if hash_of(&known) != hash_of(entry) {
            let text = "The message was sent, but is neither kept nor pinned here: another one had its id before this \
                        device was restored.";
            return Err(Refusal::new(RefusalKind::AlreadyExists, text).into());
        }
        // A log entry may be deposited as its header alone and in full, in either order. Keep the longer form.
        if known.len() < entry.len() {
            let sql = of_message!("UPDATE meta.deposits SET entry = $4 WHERE");
            tx.execute(sql, &id.to_params_with([Value::bytes(entry)]))?;
        }
        return Ok(());
    }
    let oldest =
        "SELECT pool_id, device_id, counter FROM meta.deposits WHERE left_by = $1 ORDER BY left_at DESC OFFSET $2";
    delete_deposits(tx, oldest, &[uuid(&author.0), count(DEPOSITS_PER_ACCOUNT_MAX as u64 - 1)])?;
    let row = id.to_params_with([Value::bytes(entry), uuid(&author.0), time(tx.now_us())]);
    let sql = "INSERT INTO meta.deposits (pool_id, device_id, counter, entry, left_by, left_at) VALUES ($1, $2, $3, $4, $5, $6)";
    tx.execute(sql, &row).map(drop)
}

fn delete_deposits(tx: &mut Tx<'_>, found_by: &'static str, params: &[Value]) -> Result<(), DbError> {
    for row in tx.query(found_by, params)? {
        tx.execute(of_message!("DELETE FROM meta.deposits WHERE"), &MessageId::from_row(&row)?.to_params_with([]))?;
    }
    Ok(())
}

/// Returns the encoded entry that was deposited for a message, if any.
pub fn deposited(tx: &mut Tx<'_>, id: MessageId) -> Result<Option<Vec<u8>>, DbError> {
    let row = tx.query_opt(of_message!("SELECT entry FROM meta.deposits WHERE"), &id.to_params_with([]))?;
    row.map(|row| row.bytes(0).map(<[u8]>::to_vec)).transpose()
}

pub(crate) fn decode_deposit(stored: &[u8]) -> Result<Entry, DbError> {
    Entry::decode(stored).map_err(|error| DbError::Fatal(format!("an entry of meta.deposits can't be read: {error}")))
}

/// Notifies an account of a message deposited for it, if it is a member and has not muted the pool.
pub fn notify(tx: &mut Tx<'_>, id: MessageId, account: AccountId) -> Result<(), DbError> {
    if wants_notices(tx, id.pool, account)? {
        let row = id.to_params_with([uuid(&account.0), time(tx.now_us())]);
        let sql = "INSERT INTO meta.readers (pool_id, device_id, counter, account_id, notified_at, has_read) \
                   VALUES ($1, $2, $3, $4, $5, false) ON CONFLICT DO NOTHING";
        tx.execute(sql, &row)?;
    }
    Ok(())
}

/// Returns whether an account belongs to a pool and has not muted it.
pub fn wants_notices(tx: &mut Tx<'_>, pool: PoolId, account: AccountId) -> Result<bool, DbError> {
    let sql = "SELECT muted FROM meta.members WHERE pool_id = $1 AND account_id = $2 AND NOT muted";
    Ok(tx.query_opt(sql, &[uuid(&pool.0), uuid(&account.0)])?.is_some())
}

/// Mutes or unmutes a pool's notices for a member.
pub fn mute(tx: &mut Tx<'_>, pool: PoolId, account: AccountId, muted: bool) -> Result<(), DbError> {
    let sql = "UPDATE meta.members SET muted = $3 WHERE pool_id = $1 AND account_id = $2";
    tx.execute(sql, &[uuid(&pool.0), uuid(&account.0), Value::Bool(muted)]).map(drop)
}

/// Lists a member's newest unexpired notices.
pub fn notices(tx: &mut Tx<'_>, pool: PoolId, account: AccountId) -> Result<Vec<MessageId>, DbError> {
    let since = time(tx.now_us().saturating_sub_unsigned(NOTICE_LIFE_MS * 1_000));
    let sql = "SELECT pool_id, device_id, counter FROM meta.readers \
               WHERE pool_id = $1 AND account_id = $2 AND notified_at >= $3 ORDER BY notified_at DESC LIMIT $4";
    let rows = tx.query(sql, &[uuid(&pool.0), uuid(&account.0), since, count(NOTICES_MAX as u64)])?;
    visible_ids(tx, &rows)
}

fn visible_ids(tx: &mut Tx<'_>, rows: &[Row]) -> Result<Vec<MessageId>, DbError> {
    let ids = rows.iter().map(MessageId::from_row).collect::<Result<_, _>>()?;
    held_retractions::hide(tx, ids, |tx, id| {
        Ok((*id, deposited(tx, *id)?.map(|stored| retractions::deposit_hash(&stored)).transpose()?))
    })
}

/// Lists the announcements that are stored for a pool.
pub fn announcements(tx: &mut Tx<'_>, pool: PoolId) -> Result<Vec<MessageId>, DbError> {
    let sql = "SELECT pool_id, device_id, counter FROM meta.deposits WHERE pool_id = $1 AND announced_epoch > 0 \
               ORDER BY announced_epoch";
    let rows = tx.query(sql, &[uuid(&pool.0)])?;
    visible_ids(tx, &rows)
}

/// Returns whether a member has read a deposited notice or announcement on any device.
pub fn has_read(tx: &mut Tx<'_>, id: MessageId, account: AccountId) -> Result<bool, DbError> {
    let sql = of_message!("SELECT has_read FROM meta.readers WHERE account_id = $4 AND");
    tx.query_opt(sql, &id.to_params_with([uuid(&account.0)]))?.map_or(Ok(false), |row| row.bool(0))
}

/// Marks a notice or an announcement as read by a member. Does nothing for any other message.
pub fn mark_read(tx: &mut Tx<'_>, id: MessageId, account: AccountId) -> Result<(), DbError> {
    let key = id.to_params_with([uuid(&account.0)]);
    let announced = of_message!("SELECT counter FROM meta.deposits WHERE announced_epoch > 0 AND");
    if tx.execute(of_message!("UPDATE meta.readers SET has_read = true WHERE account_id = $4 AND"), &key)? == 0
        && tx.query_opt(announced, &id.to_params_with([]))?.is_some()
    {
        let sql = "INSERT INTO meta.readers (pool_id, device_id, counter, account_id, has_read) VALUES ($1, $2, $3, $4, true)";
        tx.execute(sql, &key)?;
    }
    Ok(())
}

fn pin_announcement(tx: &mut Tx<'_>, id: MessageId, epoch: Epoch) -> Result<(), DbError> {
    let sql = of_message!("UPDATE meta.deposits SET announced_epoch = $4, left_by = NULL, left_at = NULL WHERE");
    tx.execute(sql, &id.to_params_with([count(epoch.0)]))?;
    let oldest = "SELECT pool_id, device_id, counter FROM meta.deposits WHERE pool_id = $1 AND announced_epoch > 0 \
                  ORDER BY announced_epoch DESC OFFSET $2";
    delete_deposits(tx, oldest, &[uuid(&id.pool.0), count(ANNOUNCEMENTS_PINNED_MAX as u64)])
}

/// Applies a ledger commit's announcement or retraction to the stored messages, in that commit's transaction.
pub fn follow_ledger(tx: &mut Tx<'_>, pool: PoolId, epoch: Epoch, change: LedgerChange) -> Result<(), DbError> {
    let id = |entry: EntryPin| MessageId { pool, device: entry.device, counter: entry.counter };
    match change {
        LedgerChange::Announced(entry) => pin_announcement(tx, id(entry), epoch),
        LedgerChange::Retracted(entry) => {
            retractions::apply(tx, Retraction { id: id(entry), hash: Some(entry.hash), is_replaced: false })
        }
        _ => Ok(()),
    }
}

/// Deletes all stored copies of a message, saved, deposited or in the mailbox, with its notices and read marks, and records a
/// tombstone.
pub fn retract(tx: &mut Tx<'_>, id: MessageId) -> Result<(), DbError> {
    retractions::apply(tx, Retraction { id, hash: None, is_replaced: false })
}
