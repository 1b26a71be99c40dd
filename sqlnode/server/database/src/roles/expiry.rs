//! `VALID UNTIL`: the time after which a role's password is refused.
//!
//! Its column is added on first use, so queries read it through `to_jsonb`, which also works on a table without it.

use rockpool_sql::Value;

use super::ensure_column;
use crate::database::{DbError, Tx};

pub(super) const COLUMN: (&str, &str) = ("valid_until", "timestamptz");

pub(super) fn set_expiry(tx: &mut Tx<'_>, name: &str, until: Value) -> Result<(), DbError> {
    ensure_column(tx, COLUMN)?;
    tx.execute("UPDATE system.roles SET valid_until = $2 WHERE name = $1", &[Value::text(name), until]).map(drop)
}
