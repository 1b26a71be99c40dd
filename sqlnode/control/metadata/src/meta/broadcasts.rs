//! The lease that lets one device at a time broadcast to a pool. There is one row per pool that has ever had a
//! broadcast.
//!
//! The row is read and written in one transaction, so of two concurrent requests one is retried and sees the other. The
//! row remains after the lease ends, so that the next broadcast gets a later start time even if node clocks disagree.

use rockpool_proto::limits::LIVE_LEASE_SECONDS;
use rockpool_proto::{DeviceId, PoolId};
use rockpool_types::Value;

use crate::database::{DbError, Tx, time, uuid};

const LEASE_DURATION_US: i64 = LIVE_LEASE_SECONDS.cast_signed() * 1_000_000;

/// Acquires or renews the broadcast lease unless another device holds it. Returns the holder and its start time. A
/// device that starts a new broadcast need not wait for its own lease to expire.
pub fn hold(tx: &mut Tx<'_>, pool: PoolId, device: DeviceId, broadcast: u64) -> Result<(DeviceId, i64), DbError> {
    let (pool, broadcast, now_us) = (uuid(pool.as_bytes()), broadcast.cast_signed(), tx.now_us());
    let mut since_us = now_us;
    let sql = "SELECT device_id, broadcast_id, began_at, ends_at FROM meta.broadcasts WHERE pool_id = $1";
    if let Some(row) = tx.query_opt(sql, std::slice::from_ref(&pool))? {
        let (holder, began_us) = (DeviceId(row.uuid(0)?), row.time_us(2)?);
        if holder != device && row.time_us_opt(3)?.is_some_and(|ends_us| ends_us > now_us) {
            return Ok((holder, began_us));
        }
        since_us = if (holder, row.int(1)?) == (device, broadcast) { began_us } else { now_us.max(began_us + 1) };
    }
    tx.execute(
        "INSERT INTO meta.broadcasts (pool_id, device_id, broadcast_id, began_at, ends_at) VALUES ($1, $2, $3, $4, $5) \
         ON CONFLICT (pool_id) DO UPDATE SET device_id = $2, broadcast_id = $3, began_at = $4, ends_at = $5",
        &[pool, uuid(device.as_bytes()), Value::Int8(broadcast), time(since_us), time(now_us + LEASE_DURATION_US)],
    )?;
    Ok((device, since_us))
}

/// Releases the lease if this broadcast holds it.
pub fn release(tx: &mut Tx<'_>, pool: PoolId, device: DeviceId, broadcast: u64) -> Result<(), DbError> {
    let sql = "UPDATE meta.broadcasts SET ends_at = NULL WHERE pool_id = $1 AND device_id = $2 AND broadcast_id = $3";
    tx.execute(sql, &[uuid(pool.as_bytes()), uuid(device.as_bytes()), Value::Int8(broadcast.cast_signed())]).map(drop)
}
