//! Ends passkeys together with the password or the device that registered them.

use rockpool_proto::{AccountId, DeviceId};
use rockpool_types::Value;

use crate::database::{DbError, Tx, uuid};

pub(super) const TABLES: &[&str] = &["CREATE TABLE IF NOT EXISTS meta.passkey_devices (
        id_hash bytea PRIMARY KEY REFERENCES meta.passkeys (id_hash) ON DELETE CASCADE,
        device_id uuid NOT NULL
    )"];

/// Records which device registered a passkey.
pub(crate) fn record_device(tx: &mut Tx<'_>, id_hash: Value, device: DeviceId) -> Result<(), DbError> {
    let sql = "INSERT INTO meta.passkey_devices (id_hash, device_id) VALUES ($1, $2)";
    tx.execute(sql, &[id_hash, uuid(&device.0)]).map(drop)
}

pub(crate) fn delete_all(tx: &mut Tx<'_>, account: AccountId) -> Result<(), DbError> {
    tx.execute("DELETE FROM meta.passkeys WHERE account_id = $1", &[uuid(&account.0)]).map(drop)
}

/// Deletes the passkeys that a device registered. Earlier releases did not record the device, so their passkeys are
/// deleted too.
pub(crate) fn delete_registered_by(tx: &mut Tx<'_>, device: DeviceId) -> Result<(), DbError> {
    let owner = tx.query_one("SELECT account_id FROM meta.devices WHERE device_id = $1", &[uuid(&device.0)])?;
    for passkey in tx.query("SELECT id_hash FROM meta.passkeys WHERE account_id = $1", &[uuid(&owner.uuid(0)?)])? {
        let key = [passkey.value(0)?.clone()];
        let registered_by = tx.query_opt("SELECT device_id FROM meta.passkey_devices WHERE id_hash = $1", &key)?;
        if registered_by.map(|row| row.uuid(0)).transpose()?.is_none_or(|by| by == device.0) {
            tx.execute("DELETE FROM meta.passkeys WHERE id_hash = $1", &key)?;
        }
    }
    Ok(())
}
