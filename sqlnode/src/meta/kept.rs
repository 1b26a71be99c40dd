//! What people have asked the cluster to keep. It can open none of it.
//!
//! ```text
//!   saved        an account's copies; they outlive membership and pool
//!   deposits     entries that their authors left for others; they expire unless the ledger announces them
//!     readers    who has a notice of one, and who has read it
//!   retractions  what was taken back, so that a copy which comes late is refused
//! ```

use rockpool_proto::limits::{
    ANNOUNCEMENTS_PINNED_MAX, DEPOSITS_PER_ACCOUNT_MAX, NOTICE_LIFE_MS, NOTICES_MAX, SAVED_BYTES_MAX,
    SAVED_MESSAGES_MAX,
};
use rockpool_proto::{AccountId, DeviceId, Epoch, PoolId};
use rockpool_sql::Value;
use rockpool_trust::{Change, EntryPin};

use crate::database::{DbError, Refusal, RefusalKind, Row, Tx, count, time, uuid};

/// One entry of one pool's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MessageId {
    /// Where it was said.
    pub pool: PoolId,
    /// The device that wrote it.
    pub device: DeviceId,
    /// Its place in that device's chain.
    pub counter: u64,
}

impl MessageId {
    /// `$1` to `$3` of a statement, and those after them.
    fn and<const N: usize>(self, more: [Value; N]) -> Vec<Value> {
        [uuid(&self.pool.0), uuid(&self.device.0), count(self.counter)].into_iter().chain(more).collect()
    }

    fn from_row(row: &Row) -> Result<MessageId, DbError> {
        Ok(MessageId { pool: PoolId(row.uuid(0)?), device: DeviceId(row.uuid(1)?), counter: row.count(2)? })
    }
}

/// A statement about one message, whose text ends where the condition for that goes.
macro_rules! of_message {
    ($sql:literal) => {
        concat!($sql, " pool_id = $1 AND device_id = $2 AND counter = $3")
    };
}

// ---- Saved messages --------------------------------------------------------------------------------------------------

/// How many messages an account has saved, and their bytes.
pub fn saved_size(tx: &mut Tx<'_>, account: AccountId) -> Result<(u64, u64), DbError> {
    let rows = tx.query("SELECT bytes FROM meta.saved WHERE account_id = $1", &[uuid(&account.0)])?;
    Ok((rows.len() as u64, rows.iter().map(|row| row.count(0)).sum::<Result<_, _>>()?))
}

/// Saves a message, in place of an earlier copy of it. Answers whether there was room.
pub fn save(tx: &mut Tx<'_>, account: AccountId, id: MessageId, sealed: &[u8]) -> Result<bool, DbError> {
    must_stand(tx, id)?;
    let (mut messages, mut bytes) = saved_size(tx, account)?;
    let earlier = of_message!("SELECT bytes FROM meta.saved WHERE account_id = $4 AND");
    if let Some(earlier) = tx.query_opt(earlier, &id.and([uuid(&account.0)]))? {
        (messages, bytes) = (messages - 1, bytes - earlier.count(0)?);
    }
    if messages >= SAVED_MESSAGES_MAX || bytes + sealed.len() as u64 > SAVED_BYTES_MAX {
        return Ok(false);
    }
    delete_saved(tx, account, id)?;
    tx.execute(
        "INSERT INTO meta.saved (pool_id, device_id, counter, account_id, bytes, sealed) VALUES ($1, $2, $3, $4, $5, $6)",
        &id.and([uuid(&account.0), count(sealed.len() as u64), Value::bytes(sealed)]),
    )?;
    Ok(true)
}

/// All that an account has saved.
pub fn saved(tx: &mut Tx<'_>, account: AccountId) -> Result<Vec<(MessageId, Vec<u8>)>, DbError> {
    let sql = "SELECT pool_id, device_id, counter, sealed FROM meta.saved WHERE account_id = $1";
    let rows = tx.query(sql, &[uuid(&account.0)])?;
    rows.iter().map(|row| Ok((MessageId::from_row(row)?, row.bytes(3)?.to_vec()))).collect()
}

/// Deletes an account's copy, if there is one.
pub fn delete_saved(tx: &mut Tx<'_>, account: AccountId, id: MessageId) -> Result<(), DbError> {
    tx.execute(of_message!("DELETE FROM meta.saved WHERE account_id = $4 AND"), &id.and([uuid(&account.0)])).map(drop)
}

/// Deletes what is kept for an account that ends. Its announcements are their pools'.
pub fn forget_account(tx: &mut Tx<'_>, account: AccountId) -> Result<(), DbError> {
    tx.execute("DELETE FROM meta.saved WHERE account_id = $1", &[uuid(&account.0)])?;
    tx.execute("DELETE FROM meta.deposits WHERE left_by = $1", &[uuid(&account.0)]).map(drop)
}

// ---- Notices and announcements ---------------------------------------------------------------------------------------

/// Keeps an encoded entry. Its author's oldest make room, so nobody can push out what somebody else has left.
pub fn deposit(tx: &mut Tx<'_>, author: AccountId, id: MessageId, entry: &[u8]) -> Result<(), DbError> {
    must_stand(tx, id)?;
    if let Some(known) = deposited(tx, id)? {
        // The header alone and the whole entry come in either order.
        if known.len() < entry.len() {
            let sql = of_message!("UPDATE meta.deposits SET entry = $4 WHERE");
            tx.execute(sql, &id.and([Value::bytes(entry)]))?;
        }
        return Ok(());
    }
    let oldest =
        "SELECT pool_id, device_id, counter FROM meta.deposits WHERE left_by = $1 ORDER BY left_at DESC OFFSET $2";
    delete_deposits(tx, oldest, &[uuid(&author.0), count(DEPOSITS_PER_ACCOUNT_MAX as u64 - 1)])?;
    let row = id.and([Value::bytes(entry), uuid(&author.0), time(tx.now_us())]);
    let sql = "INSERT INTO meta.deposits (pool_id, device_id, counter, entry, left_by, left_at) VALUES ($1, $2, $3, $4, $5, $6)";
    tx.execute(sql, &row).map(drop)
}

fn delete_deposits(tx: &mut Tx<'_>, found_by: &'static str, params: &[Value]) -> Result<(), DbError> {
    for row in tx.query(found_by, params)? {
        tx.execute(of_message!("DELETE FROM meta.deposits WHERE"), &MessageId::from_row(&row)?.and([]))?;
    }
    Ok(())
}

/// The encoded entry that was left.
pub fn deposited(tx: &mut Tx<'_>, id: MessageId) -> Result<Option<Vec<u8>>, DbError> {
    let row = tx.query_opt(of_message!("SELECT entry FROM meta.deposits WHERE"), &id.and([]))?;
    row.map(|row| row.bytes(0).map(<[u8]>::to_vec)).transpose()
}

/// Gives a notice of a deposit to a member who wants notices, and to nobody else.
pub fn notify(tx: &mut Tx<'_>, id: MessageId, account: AccountId) -> Result<(), DbError> {
    if wants_notices(tx, id.pool, account)? {
        let row = id.and([uuid(&account.0), time(tx.now_us())]);
        let sql = "INSERT INTO meta.readers (pool_id, device_id, counter, account_id, notified_at, has_read) \
                   VALUES ($1, $2, $3, $4, $5, false) ON CONFLICT DO NOTHING";
        tx.execute(sql, &row)?;
    }
    Ok(())
}

/// Whether somebody belongs to a pool and has not muted it.
pub fn wants_notices(tx: &mut Tx<'_>, pool: PoolId, account: AccountId) -> Result<bool, DbError> {
    let sql = "SELECT muted FROM meta.members WHERE pool_id = $1 AND account_id = $2 AND NOT muted";
    Ok(tx.query_opt(sql, &[uuid(&pool.0), uuid(&account.0)])?.is_some())
}

/// Sets a member's preference.
pub fn mute(tx: &mut Tx<'_>, pool: PoolId, account: AccountId, muted: bool) -> Result<(), DbError> {
    let sql = "UPDATE meta.members SET muted = $3 WHERE pool_id = $1 AND account_id = $2";
    tx.execute(sql, &[uuid(&pool.0), uuid(&account.0), Value::Bool(muted)]).map(drop)
}

/// A member's newest notices that have not expired.
pub fn notices(tx: &mut Tx<'_>, pool: PoolId, account: AccountId) -> Result<Vec<MessageId>, DbError> {
    let since = time(tx.now_us().saturating_sub_unsigned(NOTICE_LIFE_MS * 1_000));
    let sql = "SELECT pool_id, device_id, counter FROM meta.readers \
               WHERE pool_id = $1 AND account_id = $2 AND notified_at >= $3 ORDER BY notified_at DESC LIMIT $4";
    let rows = tx.query(sql, &[uuid(&pool.0), uuid(&account.0), since, count(NOTICES_MAX as u64)])?;
    rows.iter().map(MessageId::from_row).collect()
}

/// The announcements of which a copy is kept.
pub fn announcements(tx: &mut Tx<'_>, pool: PoolId) -> Result<Vec<MessageId>, DbError> {
    let sql = "SELECT pool_id, device_id, counter FROM meta.deposits WHERE pool_id = $1 AND announced_epoch > 0";
    tx.query(sql, &[uuid(&pool.0)])?.iter().map(MessageId::from_row).collect()
}

/// Whether a member has read a deposit, on any device.
pub fn has_read(tx: &mut Tx<'_>, id: MessageId, account: AccountId) -> Result<bool, DbError> {
    let sql = of_message!("SELECT has_read FROM meta.readers WHERE account_id = $4 AND");
    tx.query_opt(sql, &id.and([uuid(&account.0)]))?.map_or(Ok(false), |row| row.bool(0))
}

/// Notes that a member has read their notice, or an announcement. Of anything else no row is made.
pub fn mark_read(tx: &mut Tx<'_>, id: MessageId, account: AccountId) -> Result<(), DbError> {
    let key = id.and([uuid(&account.0)]);
    let announced = of_message!("SELECT counter FROM meta.deposits WHERE announced_epoch > 0 AND");
    if tx.execute(of_message!("UPDATE meta.readers SET has_read = true WHERE account_id = $4 AND"), &key)? == 0
        && tx.query_opt(announced, &id.and([]))?.is_some()
    {
        let sql = "INSERT INTO meta.readers (pool_id, device_id, counter, account_id, has_read) VALUES ($1, $2, $3, $4, true)";
        tx.execute(sql, &key)?;
    }
    Ok(())
}

fn pin(tx: &mut Tx<'_>, id: MessageId, epoch: Epoch) -> Result<(), DbError> {
    let sql = of_message!("UPDATE meta.deposits SET announced_epoch = $4, left_by = NULL, left_at = NULL WHERE");
    tx.execute(sql, &id.and([count(epoch.0)]))?;
    let oldest = "SELECT pool_id, device_id, counter FROM meta.deposits WHERE pool_id = $1 AND announced_epoch > 0 \
                  ORDER BY announced_epoch DESC OFFSET $2";
    delete_deposits(tx, oldest, &[uuid(&id.pool.0), count(ANNOUNCEMENTS_PINNED_MAX as u64)])
}

/// Does what the commit of an epoch means for what is kept, in that commit's transaction.
pub fn follow_ledger(tx: &mut Tx<'_>, pool: PoolId, epoch: Epoch, change: Change) -> Result<(), DbError> {
    let id = |entry: EntryPin| MessageId { pool, device: entry.device, counter: entry.counter };
    match change {
        Change::Announced(entry) => pin(tx, id(entry), epoch),
        Change::Retracted(entry) => retract(tx, id(entry)),
        _ => Ok(()),
    }
}

// ---- Taking back -----------------------------------------------------------------------------------------------------

/// Deletes everybody's saved copies of a message, and its deposit with notices and read marks.
pub fn retract(tx: &mut Tx<'_>, id: MessageId) -> Result<(), DbError> {
    tx.execute(of_message!("DELETE FROM meta.saved WHERE"), &id.and([]))?;
    tx.execute(of_message!("DELETE FROM meta.deposits WHERE"), &id.and([]))?;
    let row = id.and([time(tx.now_us())]);
    let sql = "INSERT INTO meta.retractions (pool_id, device_id, counter, retracted_at) VALUES ($1, $2, $3, $4) \
               ON CONFLICT DO NOTHING";
    tx.execute(sql, &row).map(drop)
}

fn must_stand(tx: &mut Tx<'_>, id: MessageId) -> Result<(), DbError> {
    match tx.query_opt(of_message!("SELECT counter FROM meta.retractions WHERE"), &id.and([]))? {
        Some(_) => {
            Err(Refusal::new(RefusalKind::NotFound, "This message was taken back, so no copy of it is kept.").into())
        }
        None => Ok(()),
    }
}
