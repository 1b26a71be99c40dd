//! Maps database errors to SQLSTATEs.

use rockpool_sql::{SqlError, SqlState};

use super::DbError;

/// Converts a failed transaction's error into the error that a SQL client receives.
pub fn sql_error(error: DbError) -> SqlError {
    let state = match &error {
        DbError::Sql(error) => return error.clone(),
        DbError::Conflict(_) => SqlState::SERIALIZATION_FAILURE,
        DbError::Unavailable(_) => SqlState::CANNOT_CONNECT_NOW,
        DbError::Overloaded(_) => SqlState::INSUFFICIENT_RESOURCES,
        DbError::Disk { full: true, .. } => SqlState::DISK_FULL,
        DbError::Disk { full: false, .. } => SqlState::SYSTEM_ERROR,
        DbError::Stopping => SqlState::ADMIN_SHUTDOWN,
        DbError::OutcomeUnknown(_) => SqlState::STATEMENT_COMPLETION_UNKNOWN,
        DbError::Limit(_) => SqlState::PROGRAM_LIMIT_EXCEEDED,
        DbError::Fatal(_) | DbError::Refused(_) => SqlState::INTERNAL_ERROR,
    };
    let described = SqlError::new(state, error.to_string());
    match error {
        DbError::Conflict(_) => described.with_hint("The transaction might succeed if retried."),
        DbError::Overloaded(_) => described.with_hint("Nothing was written. Wait, and run the transaction again."),
        _ => described,
    }
}
