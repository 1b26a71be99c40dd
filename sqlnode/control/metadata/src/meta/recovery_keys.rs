//! An account's recovery key in its session tickets, so that a restore does not revive the key that it has replaced.

use rockpool_proto::AccountId;
use rockpool_types::Value;

use super::restore::{self, Secret};
use super::secret_generations;
use crate::database::{DbError, Tx, time, uuid};

/// A row of `meta.account_keys`, or empty. Its fields follow those of a `SessionTicket`, where earlier releases skip them.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct RecoveryRecord {
    #[prost(bytes, tag = "101")]
    account_key: Vec<u8>,
    #[prost(bytes, tag = "102")]
    recovery_key: Vec<u8>,
    #[prost(bytes, tag = "103")]
    sealed_secret: Vec<u8>,
    #[prost(int64, tag = "104")]
    pub(crate) changed_at_us: i64,
}

pub(crate) fn read(tx: &mut Tx<'_>, account: AccountId) -> Result<RecoveryRecord, DbError> {
    let sql =
        "SELECT account_key, recovery_key, sealed_secret, changed_at FROM meta.account_keys WHERE account_id = $1";
    let Some(row) = tx.query_opt(sql, &[uuid(&account.0)])? else { return Ok(RecoveryRecord::default()) };
    Ok(RecoveryRecord {
        account_key: row.bytes(0)?.to_vec(),
        recovery_key: row.bytes(1)?.to_vec(),
        sealed_secret: row.bytes(2)?.to_vec(),
        changed_at_us: row.time_us(3)?,
    })
}

/// Stores a ticket's record, if it is the latest.
pub(super) fn take_back(tx: &mut Tx<'_>, account: AccountId, record: &RecoveryRecord) -> Result<(), DbError> {
    let stored = read(tx, account)?;
    if record.changed_at_us <= stored.changed_at_us || restore::is_renewed(tx, account, Secret::RecoveryKey)? {
        return Ok(());
    }
    if !stored.account_key.is_empty() && stored.account_key != record.account_key {
        secret_generations::delete_all(tx, account)?;
    }
    tx.execute("DELETE FROM meta.account_keys WHERE account_id = $1", &[uuid(&account.0)])?;
    let sql = "INSERT INTO meta.account_keys (account_id, account_key, recovery_key, sealed_secret, changed_at) \
               VALUES ($1, $2, $3, $4, $5) ON CONFLICT DO NOTHING";
    let [key, recovery, sealed] = [&record.account_key, &record.recovery_key, &record.sealed_secret].map(Value::bytes);
    tx.execute(sql, &[uuid(&account.0), key, recovery, sealed, time(record.changed_at_us)]).map(drop)
}
