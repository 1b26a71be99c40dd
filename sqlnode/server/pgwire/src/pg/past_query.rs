//! The restrictions on a statement that reads a snapshot of the past.

use std::borrow::Cow;

use rockpool_session::LockingMode;
use rockpool_sql::{Prepared, SessionInfo, SqlError, SqlState, Store};
use rockpool_sqlstore::EngineStore;

/// The past cannot change, so nothing is locked and no read needs validation.
pub(super) const PAST_LOCKING_MODE: LockingMode = LockingMode { changes: false, constraints: false, loose: true };

/// Returns the session context for a statement, which is read-only if the statement reads the past.
pub(super) fn statement_info(info: &SessionInfo, reads_past: bool) -> Cow<'_, SessionInfo> {
    if reads_past { Cow::Owned(SessionInfo { read_only: true, ..info.clone() }) } else { Cow::Borrowed(info) }
}

/// Refuses a statement that would write, lock rows or reserve sequence values.
pub(super) fn check_only_reads(prepared: &Prepared, past: &dyn Store) -> Result<(), SqlError> {
    if prepared.is_read_only() && !prepared.has_locking_clause() && prepared.sequences(past)?.is_empty() {
        return Ok(());
    }
    let message = "cannot write, lock rows or advance a sequence with AS OF SYSTEM TIME";
    Err(SqlError::new(SqlState::READ_ONLY_SQL_TRANSACTION, message))
}

/// Refuses a statement that has notified or listened. A read-only transaction may, but the past is never committed.
pub(super) fn check_wrote_nothing(past: &EngineStore) -> Result<(), SqlError> {
    if past.is_read_only() {
        return Ok(());
    }
    Err(SqlError::new(SqlState::READ_ONLY_SQL_TRANSACTION, "cannot listen or notify with AS OF SYSTEM TIME"))
}
