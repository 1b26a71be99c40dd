//! Keeps role statements from locking out the last superuser.

use rockpool_sql::{SqlError, SqlState};

use crate::database::{DbError, EngineExecutor};

/// Returns true if some superuser can log in, now and later.
pub(super) fn has_usable_superuser(executor: &mut EngineExecutor<'_>) -> Result<bool, DbError> {
    let sql = "SELECT name FROM system.roles r WHERE superuser AND login AND verifier IS NOT NULL
               AND coalesce(to_jsonb(r) ->> 'valid_until', 'infinity') = 'infinity' LIMIT 1";
    let Some(row) = executor.tx().query_opt(sql, &[])? else { return Ok(false) };
    // This read is validated at every isolation level, so two transactions cannot each rely on the other's superuser.
    let name = row.text(0)?;
    Ok(executor.with_store(|store, _, caches| rockpool_sql::stored_role(name, store, caches))?.is_some())
}

pub(super) fn lockout_error() -> SqlError {
    SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, "the last superuser that can log in cannot be locked out")
        .with_hint("First give another role SUPERUSER, LOGIN and a password that does not expire.")
}
