//! Web Push subscriptions, and the choice of those to wake.

use rockpool_proto::limits::PUSH_SUBSCRIPTIONS_PER_DEVICE_MAX;
use rockpool_proto::{AccountId, DeviceId, PoolId};
use rockpool_types::Value;

use super::accounts;
use crate::database::{DbError, Tx, count, time, uuid};

pub(super) const TABLES: &[&str] = &[
    "CREATE TABLE IF NOT EXISTS meta.push_subscriptions (
        device_id uuid NOT NULL REFERENCES meta.devices (device_id),
        endpoint text NOT NULL,
        account_id uuid NOT NULL,
        created_at timestamptz NOT NULL,
        pushed_at timestamptz,
        PRIMARY KEY (device_id, endpoint)
    )",
    "CREATE INDEX IF NOT EXISTS push_subscriptions_by_account ON meta.push_subscriptions (account_id)",
];

/// The least time between two pushes to a subscription, unless its device has opened a pool since the first. Nothing is
/// sent for what arrives in between, since the first notification stands for it.
const PUSH_INTERVAL_US: i64 = 5 * 60 * 1_000_000;

#[derive(Clone, Debug)]
pub(crate) struct Subscription {
    pub(crate) device: DeviceId,
    pub(crate) endpoint: String,
}

/// Adds a subscription, and deletes the device's oldest beyond the limit.
pub(crate) fn add(tx: &mut Tx<'_>, account: AccountId, device: DeviceId, endpoint: &str) -> Result<(), DbError> {
    tx.execute(
        "INSERT INTO meta.push_subscriptions (device_id, endpoint, account_id, created_at) VALUES ($1, $2, $3, $4) \
         ON CONFLICT (device_id, endpoint) DO UPDATE SET created_at = excluded.created_at",
        &[uuid(&device.0), Value::text(endpoint), uuid(&account.0), time(tx.now_us())],
    )?;
    let oldest = "SELECT endpoint FROM meta.push_subscriptions WHERE device_id = $1 ORDER BY created_at DESC OFFSET $2";
    for row in tx.query(oldest, &[uuid(&device.0), count(PUSH_SUBSCRIPTIONS_PER_DEVICE_MAX as u64)])? {
        delete(tx, device, row.text(0)?)?;
    }
    Ok(())
}

pub(crate) fn delete(tx: &mut Tx<'_>, device: DeviceId, endpoint: &str) -> Result<(), DbError> {
    let sql = "DELETE FROM meta.push_subscriptions WHERE device_id = $1 AND endpoint = $2";
    tx.execute(sql, &[uuid(&device.0), Value::text(endpoint)]).map(drop)
}

pub(crate) fn forget_device(tx: &mut Tx<'_>, device: DeviceId) -> Result<(), DbError> {
    tx.execute("DELETE FROM meta.push_subscriptions WHERE device_id = $1", &[uuid(&device.0)]).map(drop)
}

pub(crate) fn forget_account(tx: &mut Tx<'_>, account: AccountId) -> Result<(), DbError> {
    tx.execute("DELETE FROM meta.push_subscriptions WHERE account_id = $1", &[uuid(&account.0)]).map(drop)
}

/// Returns the subscriptions to wake for something new in a pool, and records the push. They are those of the selected
/// devices that are logged in and absent from the pool, unless their member has muted it or is suspended.
pub(crate) fn take_due(
    tx: &mut Tx<'_>,
    pool: PoolId,
    is_selected: impl Fn(AccountId, DeviceId) -> bool,
) -> Result<Vec<Subscription>, DbError> {
    let mut due = Vec::new();
    for member in tx.query("SELECT account_id FROM meta.members WHERE pool_id = $1 AND NOT muted", &[uuid(&pool.0)])? {
        let account = AccountId(member.uuid(0)?);
        let sql = "SELECT device_id, endpoint, pushed_at FROM meta.push_subscriptions WHERE account_id = $1";
        for row in tx.query(sql, &[uuid(&account.0)])? {
            let (device, endpoint) = (DeviceId(row.uuid(0)?), row.text(1)?);
            if is_selected(account, device)
                && is_due(tx, pool, device, row.time_us_opt(2)?)?
                && accounts::is_active(tx, account)?
            {
                let sql = "UPDATE meta.push_subscriptions SET pushed_at = $3 WHERE device_id = $1 AND endpoint = $2";
                tx.execute(sql, &[uuid(&device.0), Value::text(endpoint), time(tx.now_us())])?;
                due.push(Subscription { device, endpoint: endpoint.to_owned() });
            }
        }
    }
    Ok(due)
}

fn is_due(tx: &mut Tx<'_>, pool: PoolId, device: DeviceId, pushed_at_us: Option<i64>) -> Result<bool, DbError> {
    let presence = tx.query_opt("SELECT pool_id, since FROM meta.presence WHERE device_id = $1", &[uuid(&device.0)])?;
    let (open_pool, opened_at_us) = match presence {
        Some(row) => (row.uuid_opt(0)?, row.time_us(1)?),
        None => (None, i64::MIN),
    };
    let is_coalesced = pushed_at_us.is_some_and(|at| opened_at_us <= at && tx.now_us() < at + PUSH_INTERVAL_US);
    let session = "SELECT session_id FROM meta.sessions WHERE device_id = $1 AND ended_at IS NULL LIMIT 1";
    Ok(open_pool != Some(pool.0) && !is_coalesced && tx.query_opt(session, &[uuid(&device.0)])?.is_some())
}
