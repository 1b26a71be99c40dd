//! A pool's wait after a restore. A new commit in the place of a lost one would fork the ledger, so the pool accepts
//! none until every device that may have written one has reported its copy, or until the wait times out.

use std::collections::BTreeSet;

use rockpool_proto::limits::RECOVERY_WAIT_SECONDS;
use rockpool_proto::meta::v1::RecoveryWait;
use rockpool_proto::{AccountId, DeviceId, PoolId};
use rockpool_trust::Ledger;

use super::{accounts, pools, restore};
use crate::database::{DbError, Refusal, RefusalKind, Tx, time, uuid};

/// The maximum number of awaited devices that a reply names.
const NAMED_DEVICES_MAX: usize = 5;

/// Records that a device has no commit that the cluster lacks. The pool's first report starts the timeout, so a pool
/// that nobody uses loses none of its wait. Returns whether the pool was waiting.
pub(crate) fn record_report(tx: &mut Tx<'_>, pool: PoolId, device: DeviceId) -> Result<bool, DbError> {
    if !start_timeout(tx, pool)? {
        return Ok(false);
    }
    let sql = "INSERT INTO meta.returned_devices (pool_id, device_id) VALUES ($1, $2) ON CONFLICT DO NOTHING";
    tx.execute(sql, &[uuid(&pool.0), uuid(&device.0)])?;
    Ok(true)
}

/// Starts a waiting pool's timeout, unless it runs. Returns whether the pool is waiting.
pub(super) fn start_timeout(tx: &mut Tx<'_>, pool: PoolId) -> Result<bool, DbError> {
    let sql = "SELECT waits_until FROM meta.recovering_pools WHERE pool_id = $1";
    let Some(row) = tx.query_opt(sql, &[uuid(&pool.0)])? else { return Ok(false) };
    let until_us = tx.now_us().max(tx.trusted_us()).saturating_add(RECOVERY_WAIT_SECONDS.cast_signed() * 1_000_000);
    // A later end was set by a fast clock.
    if row.time_us_opt(0)?.is_none_or(|set_us| set_us > until_us) {
        let sql = "UPDATE meta.recovering_pools SET waits_until = $2 WHERE pool_id = $1";
        tx.execute(sql, &[uuid(&pool.0), time(until_us)])?;
    }
    Ok(true)
}

pub(super) fn is_on(tx: &mut Tx<'_>, pool: PoolId) -> Result<bool, DbError> {
    Ok(tx.query_opt("SELECT waits_until FROM meta.recovering_pools WHERE pool_id = $1", &[uuid(&pool.0)])?.is_some())
}

/// Returns what a pool still waits for. Ends the wait if that is nothing.
pub(crate) fn remaining(tx: &mut Tx<'_>, pool: PoolId, ledger: &Ledger) -> Result<Option<RecoveryWait>, DbError> {
    let sql = "SELECT waits_until FROM meta.recovering_pools WHERE pool_id = $1";
    let Some(row) = tx.query_opt(sql, &[uuid(&pool.0)])? else { return Ok(None) };
    let left_us = row.time_us_opt(0)?.map(|until_us| until_us.saturating_sub(tx.expiry_us()).max(0).unsigned_abs());
    // The trusted time may lag far behind, but catches up within a day.
    let seconds_left = left_us.map_or(u64::MAX, |left_us| left_us.div_ceil(1_000_000)).min(RECOVERY_WAIT_SECONDS);

    let rows = tx.query("SELECT device_id FROM meta.returned_devices WHERE pool_id = $1", &[uuid(&pool.0)])?;
    let returned = rows.iter().map(|row| row.uuid(0).map(DeviceId)).collect::<Result<BTreeSet<_>, _>>()?;
    let mut devices = Vec::new();
    for device in ledger.admitted_devices().filter(|device| !returned.contains(device)) {
        devices.extend(name_if_awaited(tx, pool, device)?);
        if devices.len() > NAMED_DEVICES_MAX {
            break;
        }
    }
    if devices.len() <= NAMED_DEVICES_MAX {
        devices.extend(absent_spare_devices(tx, pool, ledger)?);
    }
    if devices.is_empty() || seconds_left == 0 {
        return restore::end_wait(tx, pool).map(|()| None);
    }
    let and_more = devices.len() > NAMED_DEVICES_MAX;
    devices.truncate(NAMED_DEVICES_MAX);
    Ok(Some(RecoveryWait { devices, and_more, seconds_left }))
}

/// Returns the account's devices that were logged in at the restore, and have not connected since.
pub(super) fn absent_devices(
    tx: &mut Tx<'_>,
    restore: restore::Restore,
    account: AccountId,
) -> Result<Vec<DeviceId>, DbError> {
    let sql = "SELECT device_id FROM meta.sessions \
               WHERE account_id = $1 AND ended_at IS NULL AND access_expires_at <= $2 AND refresh_expires_at > $2";
    let rows = tx.query(sql, &[uuid(&account.0), time(restore.at_us.min(tx.now_us()))])?;
    rows.iter().map(|row| row.uuid(0).map(DeviceId)).collect()
}

/// Names members' devices that have never opened the pool, nor connected since the restore. One may have revoked another.
fn absent_spare_devices(tx: &mut Tx<'_>, pool: PoolId, ledger: &Ledger) -> Result<Vec<String>, DbError> {
    let Some(restore) = restore::latest(tx)? else { return Ok(Vec::new()) };
    let mut names = Vec::new();
    for account in ledger.people().keys() {
        for device in absent_devices(tx, restore, *account)? {
            if !ledger.admits(device) {
                names.extend(name_if_awaited(tx, pool, device)?);
            }
        }
        if names.len() > NAMED_DEVICES_MAX {
            break;
        }
    }
    Ok(names)
}

/// Returns a device's name, unless it cannot be expected back: it is revoked, logged out, long absent or no active member's.
fn name_if_awaited(tx: &mut Tx<'_>, pool: PoolId, id: DeviceId) -> Result<Option<String>, DbError> {
    let Some(device) = accounts::device(tx, id)?.filter(|device| device.revoked_at_us.is_none()) else {
        return Ok(None);
    };
    let sql = "SELECT session_id FROM meta.sessions WHERE device_id = $1 AND ended_at IS NULL AND refresh_expires_at > $2 LIMIT 1";
    let is_placeholder = device.last_seen_us.is_none();
    let is_logged_in = is_placeholder || tx.query_opt(sql, &[uuid(&id.0), time(tx.expiry_us())])?.is_some();
    if !is_logged_in || !accounts::is_active(tx, device.account)? || pools::role_of(tx, pool, device.account)?.is_none()
    {
        return Ok(None);
    }
    Ok(Some(format!("{}/{}", accounts::account(tx, device.account)?.login_name, device.name)))
}

/// Returns the refusal of a device's new commit, if the pool is waiting. The commit follows the cluster's last one, so
/// it counts as the device's report, which is the only one that an older release makes. The caller must commit this.
pub(crate) fn refuse_commit(
    tx: &mut Tx<'_>,
    pool: PoolId,
    ledger: &Ledger,
    device: DeviceId,
) -> Result<Option<Refusal>, DbError> {
    if !record_report(tx, pool, device)? {
        return Ok(None);
    }
    Ok(remaining(tx, pool, ledger)?.map(|wait| {
        let text = format!(
            "The cluster was restored from a backup, and this pool waits for devices that may know of later changes: \
             {}{}. Try again when they have connected, or in {} h. If they will not return, an owner ends the wait \
             with: rockpool pool resume {:.12}",
            wait.devices.join(", "),
            if wait.and_more { " and others" } else { "" },
            wait.seconds_left.div_ceil(3_600),
            pool.to_string(),
        );
        Refusal::new(RefusalKind::FailedPrecondition, text)
    }))
}
