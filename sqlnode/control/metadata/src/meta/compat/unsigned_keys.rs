//! Devices of the first release, which send a bare exchange key instead of a signed [`KeyRecord`].
//!
//! Such a key is stored in `meta.devices.exchange_key`, and represented as a record with number 0 and no signature.
//! Those devices also read only bare keys, so every device's key is sent in that form too.

use bytes::Bytes;
use rockpool_proto::DeviceId;
use rockpool_proto::meta::v1 as wire;
use rockpool_types::Value;

use crate::database::{DbError, Refusal, Row, Tx, uuid};
use crate::meta::model::KeyRecord;
use crate::meta::secrets::{Challenger, DeviceProof, device_id};
use crate::meta::validate;

fn unsigned(exchange_key: [u8; 32]) -> KeyRecord {
    KeyRecord { number: 0, exchange_key, signature: [0; 64] }
}

fn is_signed(record: &KeyRecord) -> bool {
    record.number > 0
}

/// Verifies a device's registration claim if it has only a bare exchange key. The claim's proof covers that key.
/// Returns `None` for any other claim.
pub(crate) fn verify_claim(
    challenger: &Challenger,
    now_us: i64,
    signing_key: [u8; 32],
    claim: &wire::DeviceClaim,
) -> Result<Option<DeviceProof>, Refusal> {
    if claim.key_record.is_some() || claim.exchange_key.is_empty() {
        return Ok(None);
    }
    let exchange_key = validate::bytes("device's exchange key", &claim.exchange_key)?;
    challenger.verify_proof(now_us, &claim.challenge, signing_key, &exchange_key, &claim.proof)?;
    Ok(Some(DeviceProof { id: device_id(&signing_key), signing_key, key_record: unsigned(exchange_key) }))
}

/// Stores a presented key if it is unsigned, and returns the device's current record: a signed one takes precedence.
/// Returns `None` if the presented key is signed.
pub(in crate::meta) fn store(
    tx: &mut Tx<'_>,
    device: DeviceId,
    newest: Option<&KeyRecord>,
    presented: &KeyRecord,
) -> Result<Option<KeyRecord>, DbError> {
    if is_signed(presented) {
        return Ok(None);
    }
    tx.execute(
        "UPDATE meta.devices SET exchange_key = $2 WHERE device_id = $1",
        &[uuid(device.as_bytes()), Value::bytes(presented.exchange_key)],
    )?;
    Ok(Some(newest.filter(|newest| is_signed(newest)).unwrap_or(presented).clone()))
}

/// Reads the nullable column that holds a device's bare exchange key.
pub(in crate::meta) fn from_column(row: &Row, column: usize) -> Result<Option<KeyRecord>, DbError> {
    if row.value(column)?.is_null() { Ok(None) } else { Ok(Some(unsigned(row.array(column)?))) }
}

/// Splits a device's key into the two forms that are sent: the bare key, and the record if it is signed.
pub(in crate::meta) fn split(record: Option<KeyRecord>) -> (Bytes, Option<KeyRecord>) {
    let bare = record.as_ref().map(|record| Bytes::copy_from_slice(&record.exchange_key)).unwrap_or_default();
    (bare, record.filter(is_signed))
}
