//! Stores the state of the certificate authorities as JSON in `system.cluster`. There is no row before the first rotation.

use rockpool_database::database::{DbError, Tx};
use rockpool_sql::Value;

use crate::identity::CaState;

/// The number in the row's name is its format version.
const ROW: &str = "certificate_authorities_1";

pub fn read_ca_state(tx: &mut Tx<'_>) -> Result<Option<CaState>, DbError> {
    let row = tx.query_opt("SELECT value FROM system.cluster WHERE name = $1", &[Value::text(ROW)])?;
    Ok(row.and_then(|row| serde_json::from_str(row.text(0).ok()?).ok()))
}

/// Replaces or removes the row.
pub fn write_ca_state(tx: &mut Tx<'_>, state: Option<&CaState>) -> Result<(), DbError> {
    let Some(state) = state else {
        return tx.execute("DELETE FROM system.cluster WHERE name = $1", &[Value::text(ROW)]).map(drop);
    };
    let sql = "INSERT INTO system.cluster (name, value) VALUES ($1, $2) ON CONFLICT (name) DO UPDATE SET value = $2";
    tx.execute(sql, &[Value::text(ROW), Value::text(serde_json::json!(state).to_string())]).map(drop)
}
