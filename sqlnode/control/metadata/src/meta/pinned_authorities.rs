//! Which certificate authority each device has confirmed that it pins. Browsers pin none, and are not counted.

use rockpool_proto::DeviceId;
use rockpool_proto::cluster::v1::UnconfirmedDevice;
use rockpool_types::Value;

use crate::database::{DbError, Row, Tx, uuid};

pub(super) const TABLES: &[&str] = &["CREATE TABLE IF NOT EXISTS meta.pinned_authorities (
        device_id uuid PRIMARY KEY REFERENCES meta.devices (device_id) ON DELETE CASCADE,
        fingerprint bytea NOT NULL
    )"];

pub(crate) fn record(tx: &mut Tx<'_>, device: DeviceId, fingerprint: [u8; 32]) -> Result<(), DbError> {
    let sql = "INSERT INTO meta.pinned_authorities (device_id, fingerprint) VALUES ($1, $2)
               ON CONFLICT (device_id) DO UPDATE SET fingerprint = $2";
    tx.execute(sql, &[uuid(&device.0), Value::bytes(fingerprint)]).map(drop)
}

/// Returns the number of devices that have not confirmed this CA, and the 20 of them that were seen last.
pub fn unconfirmed(tx: &mut Tx<'_>, fingerprint: [u8; 32]) -> Result<(u64, Vec<UnconfirmedDevice>), DbError> {
    let rows = tx.query(
        "SELECT a.login_name, d.name, d.last_seen_at
         FROM meta.devices d JOIN meta.accounts a ON a.account_id = d.account_id
         LEFT JOIN meta.pinned_authorities p ON p.device_id = d.device_id
         WHERE d.revoked_at IS NULL AND d.kind <> 'browser' AND (p.fingerprint IS NULL OR p.fingerprint <> $1)
         ORDER BY d.last_seen_at DESC NULLS LAST, d.device_id LIMIT 20",
        &[Value::bytes(fingerprint)],
    )?;
    let device = |row: &Row| {
        Ok(UnconfirmedDevice {
            login_name: row.text(0)?.to_owned(),
            device_name: row.text(1)?.to_owned(),
            last_seen_at_us: row.time_us_opt(2)?.unwrap_or(0),
        })
    };
    let total = tx.query_one(
        "SELECT count(*) FROM meta.devices d LEFT JOIN meta.pinned_authorities p ON p.device_id = d.device_id
         WHERE d.revoked_at IS NULL AND d.kind <> 'browser' AND (p.fingerprint IS NULL OR p.fingerprint <> $1)",
        &[Value::bytes(fingerprint)],
    )?;
    Ok((total.count(0)?, rows.iter().map(device).collect::<Result<_, DbError>>()?))
}
