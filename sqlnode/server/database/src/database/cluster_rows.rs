//! Rows of `system.cluster` that hold JSON. The number in a row's name is its format version.

use rockpool_sql::Value;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{DbError, Tx};

/// Returns `None` only if there is no such row. One that does not parse is a [`DbError::Fatal`].
pub fn read_row<T: DeserializeOwned>(tx: &mut Tx<'_>, name: &str) -> Result<Option<T>, DbError> {
    let row = tx.query_opt("SELECT value FROM system.cluster WHERE name = $1", &[Value::text(name)])?;
    let unreadable = |error| DbError::Fatal(format!("the row {name} of system.cluster can't be read: {error}"));
    row.map(|row| serde_json::from_str(row.text(0)?).map_err(unreadable)).transpose()
}

pub fn write_row(tx: &mut Tx<'_>, name: &str, value: &impl Serialize) -> Result<(), DbError> {
    let sql = "INSERT INTO system.cluster (name, value) VALUES ($1, $2) ON CONFLICT (name) DO UPDATE SET value = $2";
    tx.execute(sql, &[Value::text(name), Value::text(serde_json::json!(value).to_string())]).map(drop)
}

pub fn delete_row(tx: &mut Tx<'_>, name: &str) -> Result<(), DbError> {
    tx.execute("DELETE FROM system.cluster WHERE name = $1", &[Value::text(name)]).map(drop)
}
