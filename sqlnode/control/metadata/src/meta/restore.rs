//! The mark that a restore from a backup leaves in the tables. See `docs/decisions/0034-after-restore.md`.
//!
//! ```text
//!   system.settings 'restore'   a random id and the time of the latest restore
//!   meta.restored_accounts      the accounts that may have to wait
//!   meta.renewed_secrets        the passwords and recovery keys that were set after a restore, which no ticket replaces
//!   meta.recovering_pools       the pools that accept no new commits yet; `meta.returned_devices` has who has reported
//!   meta.suspend_on_return      the operator's list of accounts and pools that the backup lacks, by name or id
//!   meta.deleted_pools          tombstones, so that a device cannot return a pool that was deleted
//! ```

use rockpool_proto::{AccountId, DeviceId, PoolId};
use rockpool_types::Value;

use super::ledgers;
use super::restrictions::{self, Subject};
use crate::database::{Backend, DbError, Tx, time, uuid};

pub(super) const TABLES: &[&str] = &[
    // `waits_until` is NULL until the pool's first device returns.
    "CREATE TABLE IF NOT EXISTS meta.recovering_pools (pool_id uuid PRIMARY KEY, waits_until timestamptz)",
    "CREATE TABLE IF NOT EXISTS meta.returned_devices (
        pool_id uuid NOT NULL,
        device_id uuid NOT NULL,
        PRIMARY KEY (pool_id, device_id)
    )",
    "CREATE TABLE IF NOT EXISTS meta.renewed_secrets (
        account_id uuid NOT NULL,
        kind integer NOT NULL,
        restore_id uuid NOT NULL,
        PRIMARY KEY (account_id, kind)
    )",
    "CREATE TABLE IF NOT EXISTS meta.suspend_on_return (
        kind text NOT NULL CHECK (kind IN ('account', 'pool')),
        name text NOT NULL,
        PRIMARY KEY (kind, name)
    )",
    "CREATE TABLE IF NOT EXISTS meta.deleted_pools (pool_id uuid PRIMARY KEY, deleted_at timestamptz NOT NULL)",
    "CREATE INDEX IF NOT EXISTS deleted_pools_by_age ON meta.deleted_pools (deleted_at)",
];

/// The latest restore of this cluster.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Restore {
    pub(crate) id: [u8; 16],
    pub(crate) at_us: i64,
}

/// Returns the latest restore, or `None` if the cluster was never restored.
pub(crate) fn latest(tx: &mut Tx<'_>) -> Result<Option<Restore>, DbError> {
    let row = tx.query_opt("SELECT value, changed_at FROM system.settings WHERE name = 'restore'", &[])?;
    row.map(|row| Ok(Restore { id: row.array(0)?, at_us: row.time_us(1)? })).transpose()
}

/// Returns the id of the latest restore, or zeros.
pub(crate) fn latest_id(tx: &mut Tx<'_>) -> Result<[u8; 16], DbError> {
    Ok(latest(tx)?.map_or([0; 16], |restore| restore.id))
}

#[derive(Clone, Copy)]
pub(crate) enum Secret {
    Password = 1,
    RecoveryKey = 2,
}

pub(crate) fn record_renewal(tx: &mut Tx<'_>, account: AccountId, secret: Secret) -> Result<(), DbError> {
    let Some(restore) = latest(tx)? else { return Ok(()) };
    let sql = "INSERT INTO meta.renewed_secrets (account_id, kind, restore_id) VALUES ($1, $2, $3) \
               ON CONFLICT (account_id, kind) DO UPDATE SET restore_id = excluded.restore_id";
    tx.execute(sql, &[uuid(&account.0), Value::Int4(secret as i32), uuid(&restore.id)]).map(drop)
}

/// Returns whether the secret was set since the latest restore. Dates cannot tell, as the lost ones may be ahead.
pub(super) fn is_renewed(tx: &mut Tx<'_>, account: AccountId, secret: Secret) -> Result<bool, DbError> {
    let Some(restore) = latest(tx)? else { return Ok(false) };
    let sql = "SELECT kind FROM meta.renewed_secrets WHERE account_id = $1 AND kind = $2 AND restore_id = $3";
    Ok(tx.query_opt(sql, &[uuid(&account.0), Value::Int4(secret as i32), uuid(&restore.id)])?.is_some())
}

/// Returns the value after which a presence or lease epoch starts if it has no row. The restore may have lost that
/// row, and devices reject epochs below those that they have seen.
pub(super) fn epoch_floor(tx: &mut Tx<'_>) -> Result<u64, DbError> {
    Ok(latest(tx)?.map_or(0, |restore| restore.at_us.unsigned_abs() / 1_000))
}

/// Marks freshly restored tables, before any node serves them. Ends all access tokens, so that every device notices
/// the restore, and makes each pool with a ledger wait for its devices.
pub async fn mark(database: &dyn Backend, now_us: i64) -> Result<(), DbError> {
    let row = [Value::bytes(database.environment().random::<16>()), time(now_us)];
    let sql = "INSERT INTO system.settings (name, value, changed_at) VALUES ('restore', $1, $2) \
               ON CONFLICT (name) DO UPDATE SET value = excluded.value, changed_at = excluded.changed_at";
    database.transaction(|tx| tx.execute(sql, &row)).await?;

    // They expire in 1970, since this clock may be fast.
    let sql = "UPDATE meta.sessions SET access_expires_at = $1 \
               WHERE session_id IN (SELECT session_id FROM meta.sessions WHERE access_expires_at > $1 LIMIT 10000)";
    while database.transaction(|tx| tx.execute(sql, &[time(0)])).await? > 0 {}

    let mut after = Some(AccountId([0; 16]));
    while let Some(last) = after {
        after = database.transaction(|tx| super::account_wait::begin_after(tx, last)).await?;
    }
    let mut after = Some(PoolId([0; 16]));
    while let Some(last) = after {
        after = database.transaction(|tx| begin_waits_after(tx, last)).await?;
    }
    Ok(())
}

/// Begins the waits of one batch of pools. Returns the last pool of the batch, or `None` if there was none.
fn begin_waits_after(tx: &mut Tx<'_>, after: PoolId) -> Result<Option<PoolId>, DbError> {
    let sql = "SELECT pool_id FROM meta.pools WHERE pool_id > $1 ORDER BY pool_id LIMIT 200";
    let mut last = None;
    for row in tx.query(sql, &[uuid(&after.0)])? {
        let pool = PoolId(row.uuid(0)?);
        if ledgers::last_epoch(tx, pool)?.0 > 0 {
            begin_wait(tx, pool)?;
        }
        last = Some(pool);
    }
    Ok(last)
}

/// Makes a pool wait for all its devices, including those that reported after an earlier restore.
pub(super) fn begin_wait(tx: &mut Tx<'_>, pool: PoolId) -> Result<(), DbError> {
    clear_wait(tx, pool)?;
    tx.execute("INSERT INTO meta.recovering_pools (pool_id) VALUES ($1)", &[uuid(&pool.0)]).map(drop)
}

/// Lets a pool accept new commits.
pub(crate) fn end_wait(tx: &mut Tx<'_>, pool: PoolId) -> Result<(), DbError> {
    clear_wait(tx, pool)?;
    super::held_retractions::apply_batch(tx, pool).map(drop)
}

/// Undoes what a device did after its departure from one pool or from all, which the restore had lost.
pub(super) fn discard_late(
    tx: &mut Tx<'_>,
    only: Option<PoolId>,
    device: DeviceId,
    departed_us: i64,
) -> Result<(), DbError> {
    super::held_retractions::discard_late(tx, only, device, departed_us)?;
    super::mailbox::discard_late(tx, only, device, departed_us)
}

fn clear_wait(tx: &mut Tx<'_>, pool: PoolId) -> Result<(), DbError> {
    tx.execute("DELETE FROM meta.recovering_pools WHERE pool_id = $1", &[uuid(&pool.0)])?;
    tx.execute("DELETE FROM meta.returned_devices WHERE pool_id = $1", &[uuid(&pool.0)]).map(drop)
}

/// Leaves a tombstone for a pool that is about to be deleted, if it has commits that a device could return.
pub(super) fn record_deletion(tx: &mut Tx<'_>, pool: PoolId) -> Result<(), DbError> {
    if ledgers::last_epoch(tx, pool)?.0 > 0 {
        let sql = "INSERT INTO meta.deleted_pools (pool_id, deleted_at) VALUES ($1, $2) ON CONFLICT DO NOTHING";
        tx.execute(sql, &[uuid(&pool.0), time(tx.now_us())])?;
    }
    end_wait(tx, pool)
}

pub(crate) fn was_deleted(tx: &mut Tx<'_>, pool: PoolId) -> Result<bool, DbError> {
    Ok(tx.query_opt("SELECT deleted_at FROM meta.deleted_pools WHERE pool_id = $1", &[uuid(&pool.0)])?.is_some())
}

/// Suspends a returned account or pool that the operator has listed.
pub(super) fn suspend_if_listed(
    tx: &mut Tx<'_>,
    subject: Subject,
    has_name: impl Fn(&str) -> bool,
) -> Result<(), DbError> {
    let (kind, id) = ([Value::text(subject.kind())], hex::encode(subject.id()));
    for row in tx.query("SELECT name FROM meta.suspend_on_return WHERE kind = $1", &kind)? {
        let name = row.text(0)?.trim();
        if !has_name(name) && !name.replace('-', "").eq_ignore_ascii_case(&id) {
            continue;
        }
        if restrictions::restriction(tx, subject)?.is_none() {
            restrictions::restrict(tx, subject, false, "it came back after a restore")?;
        }
        // An account returns in two steps, and may be resumed between them. A pool's name may fit several.
        if matches!(subject, Subject::Account(_)) {
            let sql = "DELETE FROM meta.suspend_on_return WHERE kind = 'account' AND name = $1";
            tx.execute(sql, &[Value::text(row.text(0)?)])?;
        }
    }
    Ok(())
}
