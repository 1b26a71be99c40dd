//! Devices that entered an account by a password or a passkey alone, and were never given the account's key.
//!
//! A revoked device may have leaked the account key, which the pools' ledgers accept for ever. So once an account has
//! revoked a device, the cluster refuses every use of that key by an unlinked device. Linking the device, or recovering
//! the account on it, lifts that. See `docs/decisions/0036-revocation.md`.

use rockpool_proto::{AccountId, DeviceId};
use rockpool_trust::{AccountKey, Action, Commit, Ledger};
use rockpool_types::Value;

use super::model::Caller;
use crate::database::{DbError, Refusal, RefusalKind, Tx, uuid};

pub(super) const TABLES: &[&str] = &[
    "CREATE TABLE IF NOT EXISTS meta.unlinked_devices (device_id uuid PRIMARY KEY)",
    // Account keys that an unlinked device replaced. No device may be introduced with one.
    "CREATE TABLE IF NOT EXISTS meta.retired_account_keys (
        account_id uuid NOT NULL,
        account_key bytea NOT NULL,
        PRIMARY KEY (account_id, account_key)
    )",
];

/// Marks a device as unlinked if the cluster does not know it yet. Call it before the device is admitted.
pub(crate) fn mark_if_new(tx: &mut Tx<'_>, device: DeviceId) -> Result<(), DbError> {
    let key = [uuid(&device.0)];
    if tx.query_opt("SELECT device_id FROM meta.devices WHERE device_id = $1", &key)?.is_none() {
        tx.execute("INSERT INTO meta.unlinked_devices (device_id) VALUES ($1) ON CONFLICT DO NOTHING", &key)?;
    }
    Ok(())
}

pub(crate) fn mark_linked(tx: &mut Tx<'_>, device: DeviceId) -> Result<(), DbError> {
    tx.execute("DELETE FROM meta.unlinked_devices WHERE device_id = $1", &[uuid(&device.0)]).map(drop)
}

pub(crate) fn is_unlinked(tx: &mut Tx<'_>, device: DeviceId) -> Result<bool, DbError> {
    let sql = "SELECT device_id FROM meta.unlinked_devices WHERE device_id = $1";
    Ok(tx.query_opt(sql, &[uuid(&device.0)])?.is_some())
}

pub(crate) fn revoked_device_count(tx: &mut Tx<'_>, account: AccountId) -> Result<u64, DbError> {
    tx.query_one("SELECT count(revoked_at) FROM meta.devices WHERE account_id = $1", &[uuid(&account.0)])?.count(0)
}

/// Returns whether a device is unlinked and its account has revoked a device, so that any account key it has may be
/// stolen.
pub(crate) fn is_distrusted(tx: &mut Tx<'_>, account: AccountId, device: DeviceId) -> Result<bool, DbError> {
    Ok(is_unlinked(tx, device)? && revoked_device_count(tx, account)? > 0)
}

/// Refuses a device for which [`is_distrusted`] holds.
pub(crate) fn must_be_trusted(tx: &mut Tx<'_>, account: AccountId, device: DeviceId) -> Result<(), DbError> {
    if !is_distrusted(tx, account, device)? {
        return Ok(());
    }
    let text = "This account has revoked a device, so a copy of its key is no longer accepted. Link this device from \
                one that you still have, or use your recovery key.";
    Err(Refusal::new(RefusalKind::Forbidden, text).into())
}

/// Refuses a commit that introduces its device to a ledger with an account key that may be stolen. Call it in the
/// transaction that appends the commit, so that an invalid commit does not mark its device as linked.
pub(crate) fn check_commit(tx: &mut Tx<'_>, caller: &Caller, ledger: &Ledger, commit: &Commit) -> Result<(), DbError> {
    let is_known = ledger.owner_of(caller.device).is_some();
    let key = match commit.act() {
        // An upgrade lists devices by the cluster's word, which proves nothing about their keys.
        Action::Upgrade(_) => return Ok(()),
        _ if is_known && ledger.is_upgraded() => return Ok(()),
        _ if is_known => return mark_linked(tx, caller.device),
        Action::Found { key, .. } | Action::Join { key, .. } => Some(*key),
        _ => ledger.member(caller.account).map(|person| person.key),
    };
    must_be_trusted(tx, caller.account, caller.device)?;
    key.map_or(Ok(()), |key| must_not_be_retired(tx, caller.account, key))?;
    mark_linked(tx, caller.device)
}

pub(crate) fn retire_key(tx: &mut Tx<'_>, account: AccountId, key: AccountKey) -> Result<(), DbError> {
    let sql = "INSERT INTO meta.retired_account_keys (account_id, account_key) VALUES ($1, $2) ON CONFLICT DO NOTHING";
    tx.execute(sql, &[uuid(&account.0), Value::bytes(key.0)]).map(drop)
}

pub(crate) fn must_not_be_retired(tx: &mut Tx<'_>, account: AccountId, key: AccountKey) -> Result<(), DbError> {
    let sql = "SELECT account_id FROM meta.retired_account_keys WHERE account_id = $1 AND account_key = $2";
    if tx.query_opt(sql, &[uuid(&account.0), Value::bytes(key.0)])?.is_none() {
        return Ok(());
    }
    let text = "This account's key was replaced, and the old one is no longer accepted. Link this device again.";
    Err(Refusal::new(RefusalKind::Forbidden, text).into())
}
