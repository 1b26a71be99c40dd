//! Exchange keys: the X25519 public keys with which others encrypt to a device.
//!
//! A device signs a record of each key with an increasing number. Records are immutable, so a new key is a new record.
//! Devices that share a pool with it receive the newest record and verify its signature, so the cluster can distribute
//! keys but not forge them.

use rockpool_proto::DeviceId;
use rockpool_proto::limits::EXCHANGE_KEYS_PER_DEVICE_MAX;
use rockpool_types::Value;

use super::compat::unsigned_keys;
use super::model::KeyRecord;
use crate::database::{DbError, Refusal, RefusalKind, Tx, count, time, uuid};

/// Stores the key record that a device presents, given its `newest` one so far. Returns the record that is current
/// afterwards.
pub(super) fn store_key_record(
    tx: &mut Tx<'_>,
    device: DeviceId,
    newest: Option<KeyRecord>,
    presented: &KeyRecord,
) -> Result<KeyRecord, DbError> {
    if let Some(current) = unsigned_keys::store(tx, device, newest.as_ref(), presented)? {
        return Ok(current);
    }
    let refused = |text: String| Err(Refusal::new(RefusalKind::FailedPrecondition, text).into());
    let known = tx.query_opt(
        "SELECT exchange_key FROM meta.exchange_keys WHERE device_id = $1 AND number = $2",
        &[uuid(device.as_bytes()), count(presented.number)],
    )?;
    if let Some(known) = known {
        if known.array(0)? != presented.exchange_key {
            let number = presented.number;
            return refused(format!(
                "This device has another exchange key under number {number}. Give the new one the next."
            ));
        }
        return Ok(newest.unwrap_or_else(|| presented.clone()));
    }
    if let Some(newest) = newest.filter(|newest| newest.number >= presented.number) {
        let number = newest.number;
        return refused(format!(
            "This device has an exchange key under number {number} already. Give the new one the next."
        ));
    }
    let ever = "SELECT count(*) FROM meta.exchange_keys WHERE device_id = $1";
    if tx.query_one(ever, &[uuid(device.as_bytes())])?.count(0)? >= EXCHANGE_KEYS_PER_DEVICE_MAX as u64 {
        let text = format!(
            "This device has had {EXCHANGE_KEYS_PER_DEVICE_MAX} exchange keys, which is the most. Log in with a new device key."
        );
        return Err(Refusal::new(RefusalKind::Exhausted, text).into());
    }
    let now = time(tx.now_us());
    tx.execute(
        "INSERT INTO meta.exchange_keys (device_id, number, exchange_key, signature, created_at) VALUES ($1, $2, $3, $4, $5)",
        &[
            uuid(device.as_bytes()),
            count(presented.number),
            Value::bytes(presented.exchange_key),
            Value::bytes(presented.signature),
            now,
        ],
    )?;
    tx.execute(
        "UPDATE meta.devices SET key_number = $2, exchange_key = $3 WHERE device_id = $1",
        &[uuid(device.as_bytes()), count(presented.number), Value::bytes(presented.exchange_key)],
    )?;
    Ok(presented.clone())
}
