//! Classifies an external database's errors by what the caller should do next.

use std::error::Error as _;

use rockpool_metadata::database::{DbError, Refusal, RefusalKind};
use rockpool_types::{SqlError, SqlState};

/// Errors for a duplicate row or object. PostgreSQL can report a race between two transactions with these, where the
/// embedded engine reports a conflict.
const DUPLICATE_STATES: [&str; 5] = ["23505", "42P06", "42P07", "42701", "42710"];

/// The reason that no connection can be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConnectError {
    /// Waiting may help.
    #[error("{0}")]
    Unavailable(String),
    /// The operator must change a setting of the node or of the database.
    #[error("{0}")]
    Misconfigured(String),
    /// No new node may start on it, but the condition may pass, as when a failover tool goes without a standby for a while.
    #[error("{0}")]
    Unfit(String),
}

impl From<tokio::time::error::Elapsed> for ConnectError {
    fn from(_: tokio::time::error::Elapsed) -> Self {
        ConnectError::Unavailable("it does not answer".to_owned())
    }
}

/// Describes an error with its cause. A server's detail is left out, because it quotes the values of rows.
pub(super) fn describe(error: &tokio_postgres::Error) -> String {
    match (error.as_db_error(), error.source()) {
        (Some(reported), _) if ["26000", "42P05"].contains(&reported.code().code()) => format!(
            "{}: a pooler seems to share this session with others. Connect directly, or set its pool_mode to session",
            reported.message()
        ),
        (Some(reported), _) => format!("{} (SQLSTATE {})", reported.message(), reported.code().code()),
        (None, Some(cause)) => format!("{error}: {cause}"),
        (None, None) => error.to_string(),
    }
}

/// Converts the error of a statement. One that the server did not report means that the connection is lost.
pub(super) fn statement_error(error: tokio_postgres::Error) -> DbError {
    match error.code() {
        Some(state) => from_sqlstate(state.code(), describe(&error)),
        None => DbError::Unavailable(format!("the connection to the database was lost: {}", describe(&error))),
    }
}

fn from_sqlstate(code: &str, text: String) -> DbError {
    match (code, code.get(..2).unwrap_or_default()) {
        ("40001" | "40P01", _) => DbError::Conflict(text),
        ("22021", _) => Refusal::new(RefusalKind::Invalid, "A text must not contain the character U+0000.").into(),
        // The server is read-only, has ended the session, lacks resources, or has cancelled the statement.
        ("25006" | "25P03" | "40003" | "55P03", _) | (_, "08" | "53" | "57" | "58") => DbError::Unavailable(text),
        (_, "54") => DbError::Limit(text),
        (_, "XX") => DbError::Fatal(text),
        _ => DbError::Sql(SqlError::new(SqlState::from_code(code).unwrap_or(SqlState::INTERNAL_ERROR), text)),
    }
}

/// Returns true if the error may be gone once the transaction sees a concurrent one's writes.
pub(super) fn may_be_race(error: &DbError) -> bool {
    matches!(error, DbError::Sql(error) if DUPLICATE_STATES.contains(&error.state.as_str()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_transient_errors_are_retried() {
        let error = |code: &str| from_sqlstate(code, String::new());
        for code in ["40001", "40P01", "40003", "08006", "53300", "57P01", "57014", "25006", "25P03"] {
            assert!(error(code).is_retryable(), "{code}");
        }
        for code in ["23505", "23503", "42P01", "42501", "22021", "54000", "XX001", "", "é"] {
            assert!(!error(code).is_retryable(), "{code}");
        }
        assert!(may_be_race(&error("23505")) && may_be_race(&error("42P07")) && !may_be_race(&error("23503")));
    }
}
