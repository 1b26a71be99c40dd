//! The current names of renamed pools, copied from their ledgers so that listing pools loads no ledger.
//!
//! `meta.pools` keeps the first name, since devices of earlier releases refuse a pool that is listed under another.

use rockpool_proto::PoolId;
use rockpool_trust::Ledger;
use rockpool_types::Value;

use crate::database::{DbError, Tx, uuid};

pub(super) const TABLES: &[&str] = &["CREATE TABLE IF NOT EXISTS meta.pool_names (
        pool_id uuid PRIMARY KEY REFERENCES meta.pools (pool_id) ON DELETE CASCADE,
        name text NOT NULL
    )"];

/// Stores the pool's new name, if the ledger's last commit has renamed it.
pub(crate) fn follow_ledger(tx: &mut Tx<'_>, pool: PoolId, ledger: &Ledger) -> Result<(), DbError> {
    let Some(rename) = ledger.renames().last().filter(|rename| rename.at.epoch == ledger.epoch()) else {
        return Ok(());
    };
    let sql = "INSERT INTO meta.pool_names (pool_id, name) VALUES ($1, $2) \
               ON CONFLICT (pool_id) DO UPDATE SET name = excluded.name";
    tx.execute(sql, &[uuid(&pool.0), Value::text(&rename.name)]).map(drop)
}

/// Returns a pool's current name, if it was renamed.
pub(crate) fn renamed_to(tx: &mut Tx<'_>, pool: PoolId) -> Result<Option<String>, DbError> {
    let row = tx.query_opt("SELECT name FROM meta.pool_names WHERE pool_id = $1", &[uuid(&pool.0)])?;
    row.map(|row| row.text(0).map(str::to_owned)).transpose()
}
