//! Retractions that arrive while a pool waits after a restore. Their device may prove to be revoked, so the message's saved
//! and deposited copies are hidden at once, but deleted only when the wait is over.

use rockpool_proto::{DeviceId, PoolId};
use rockpool_types::Value;

use super::retractions::{self, EntryHash, Retraction};
use super::stored_messages::MessageId;
use super::{mailbox, recovery_wait};
use crate::database::{Backend, DbError, Row, Tx, count, time, uuid};

pub(super) const TABLES: &[&str] = &[
    "CREATE TABLE IF NOT EXISTS meta.held_retractions (
        pool_id uuid NOT NULL,
        device_id uuid NOT NULL,
        counter bigint NOT NULL,
        hash bytea NOT NULL,
        is_replaced boolean NOT NULL,
        retracted_by uuid NOT NULL,
        retracted_at timestamptz NOT NULL,
        PRIMARY KEY (pool_id, device_id, counter, hash, retracted_by)
    )",
    "CREATE INDEX IF NOT EXISTS held_retractions_by_device ON meta.held_retractions (retracted_by)",
];

/// The most that one transaction applies. The others' copies stay hidden until the sweep.
const BATCH: usize = 100;

/// Applies a device's retraction, or holds it.
pub(crate) fn retract(tx: &mut Tx<'_>, retraction: Retraction, by: DeviceId) -> Result<(), DbError> {
    let Retraction { id, hash, is_replaced } = retraction;
    if !recovery_wait::is_on(tx, id.pool)? {
        return retractions::apply(tx, retraction);
    }
    let sql = "INSERT INTO meta.held_retractions (pool_id, device_id, counter, hash, is_replaced, retracted_by, retracted_at) \
               VALUES ($1, $2, $3, $4, $5, $6, $7) ON CONFLICT DO NOTHING";
    let hash = Value::bytes(hash.as_ref().map_or(&[][..], |hash| hash));
    tx.execute(sql, &id.to_params_with([hash, Value::Bool(is_replaced), uuid(&by.0), time(tx.now_us())]))?;
    mailbox::retract(tx, retraction)
}

fn from_row(row: &Row) -> Result<Retraction, DbError> {
    Ok(Retraction { id: MessageId::from_row(row)?, hash: row.bytes(3)?.try_into().ok(), is_replaced: row.bool(4)? })
}

pub(super) fn is_held(tx: &mut Tx<'_>, id: MessageId, hash: Option<EntryHash>) -> Result<bool, DbError> {
    let sql = "SELECT pool_id, device_id, counter, hash, is_replaced FROM meta.held_retractions \
               WHERE pool_id = $1 AND device_id = $2 AND counter = $3";
    let held = tx.query(sql, &id.to_params_with([]))?.iter().map(from_row).collect::<Result<Vec<_>, _>>()?;
    Ok(held.iter().any(|retraction| retraction.covers(hash)))
}

/// Leaves out the copies whose retraction is held.
pub(super) fn hide<T>(
    tx: &mut Tx<'_>,
    copies: Vec<T>,
    identify: impl Fn(&mut Tx<'_>, &T) -> Result<(MessageId, Option<EntryHash>), DbError>,
) -> Result<Vec<T>, DbError> {
    if copies.is_empty() || next_pool(tx, PoolId([0; 16]))?.is_none() {
        return Ok(copies);
    }
    let mut shown = Vec::new();
    for copy in copies {
        let (id, hash) = identify(tx, &copy)?;
        if !is_held(tx, id, hash)? {
            shown.push(copy);
        }
    }
    Ok(shown)
}

/// Drops what a device asked for after its departure from one pool or from all.
pub(super) fn discard_late(
    tx: &mut Tx<'_>,
    only: Option<PoolId>,
    device: DeviceId,
    departed_us: i64,
) -> Result<(), DbError> {
    let (first, last) = only.map_or(([0; 16], [u8::MAX; 16]), |pool| (pool.0, pool.0));
    let sql = "DELETE FROM meta.held_retractions \
               WHERE retracted_by = $1 AND retracted_at > $2 AND pool_id >= $3 AND pool_id <= $4";
    tx.execute(sql, &[uuid(&device.0), time(departed_us), uuid(&first), uuid(&last)]).map(drop)
}

/// Applies some of a pool's retractions, unless it waits. Returns whether more may be left.
pub(super) fn apply_batch(tx: &mut Tx<'_>, pool: PoolId) -> Result<bool, DbError> {
    if recovery_wait::is_on(tx, pool)? {
        return Ok(false);
    }
    let sql =
        "SELECT pool_id, device_id, counter, hash, is_replaced FROM meta.held_retractions WHERE pool_id = $1 LIMIT $2";
    let rows = tx.query(sql, &[uuid(&pool.0), count(BATCH as u64)])?;
    let pool_exists = tx.query_opt("SELECT pool_id FROM meta.pools WHERE pool_id = $1", &[uuid(&pool.0)])?.is_some();
    for row in &rows {
        let retraction = from_row(row)?;
        // Saved copies outlive their pool, and tombstones do not.
        match pool_exists {
            true => retractions::apply(tx, retraction)?,
            false => retractions::delete_copies(tx, retraction)?,
        }
        let sql =
            "DELETE FROM meta.held_retractions WHERE pool_id = $1 AND device_id = $2 AND counter = $3 AND hash = $4";
        tx.execute(sql, &retraction.id.to_params_with([row.value(3)?.clone()]))?;
    }
    Ok(rows.len() == BATCH)
}

/// Applies what is left, as after a wait that the operator has ended in SQL.
pub(super) async fn sweep(database: &dyn Backend) -> Result<(), DbError> {
    let mut after = PoolId([0; 16]);
    while let Some(pool) = database.transaction(|tx| next_pool(tx, after)).await? {
        while database.transaction(|tx| apply_batch(tx, pool)).await? {}
        after = pool;
    }
    Ok(())
}

fn next_pool(tx: &mut Tx<'_>, after: PoolId) -> Result<Option<PoolId>, DbError> {
    let sql = "SELECT pool_id FROM meta.held_retractions WHERE pool_id > $1 ORDER BY pool_id LIMIT 1";
    tx.query_opt(sql, &[uuid(&after.0)])?.map(|row| row.uuid(0).map(PoolId)).transpose()
}
