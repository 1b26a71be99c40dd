//! Transaction errors, classified by what the caller should do next. `status` maps them to gRPC.

use std::time::Duration;

use rockpool_types::{ErrorClass, SqlError, StoreError};

/// The reason that a transaction failed.
#[derive(Clone, Debug, thiserror::Error)]
pub enum DbError {
    /// The transaction conflicted with another; nothing was written. Retry it from the start.
    #[error("the transaction must be run again: {0}")]
    Conflict(String),
    /// The cluster can't serve just now (no leader, no majority); nothing was written. Try later.
    #[error("the cluster can't serve this now: {0}")]
    Unavailable(String),
    /// Too many requests are queued, here or at the leader; nothing was written. Back off before retrying.
    #[error("the cluster is overloaded: {0}")]
    Overloaded(String),
    /// This node's disk is rejecting writes; nothing was written. Another node may serve.
    #[error("{why}")]
    Disk {
        /// Whether the cause is a full disk.
        full: bool,
        /// Description of the disk problem and its remedy.
        why: String,
    },
    /// This node is stopping; nothing was written. Retry on another node, not this one.
    #[error("this node is stopping")]
    Stopping,
    /// The commit was sent, its reply was lost, and its outcome could not be determined.
    #[error("the commit's outcome is not known: {0}")]
    OutcomeUnknown(String),
    /// A limit of the store was reached; the text names it.
    #[error("a limit is reached: {0}")]
    Limit(String),
    /// Data corruption or an internal bug.
    #[error("the database failed: {0}")]
    Fatal(String),
    /// A statement failed and would fail again, because it is invalid or violates a constraint.
    #[error("{0}")]
    Sql(SqlError),
    /// The service logic refused the request; the transaction is rolled back.
    #[error("{0}")]
    Refused(Refusal),
}

impl From<StoreError> for DbError {
    fn from(error: StoreError) -> Self {
        let is_disk_full = error.is_disk_full();
        match error {
            StoreError::Retry(text) => Self::Conflict(text),
            StoreError::Limit(why) if is_disk_full => Self::Disk { full: true, why },
            StoreError::Limit(text) | StoreError::TransactionFull(text) => Self::Limit(text),
            StoreError::Fatal(text) => Self::Fatal(text),
        }
    }
}

impl From<SqlError> for DbError {
    fn from(error: SqlError) -> Self {
        match error.class() {
            ErrorClass::Retry => Self::Conflict(error.to_string()),
            ErrorClass::Fatal => Self::Fatal(error.to_string()),
            ErrorClass::User | ErrorClass::Conflict => Self::Sql(error),
        }
    }
}

impl From<Refusal> for DbError {
    fn from(refusal: Refusal) -> Self {
        Self::Refused(refusal)
    }
}

impl DbError {
    /// Returns true if nothing was written and a retry may succeed.
    pub fn is_retryable(&self) -> bool {
        matches!(self, Self::Conflict(_) | Self::Unavailable(_) | Self::Overloaded(_))
    }
}

/// The category of a service's refusal, which determines its gRPC status code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RefusalKind {
    /// The request is malformed or too long.
    Invalid,
    /// The caller is not authenticated: wrong password, or unknown or expired token.
    Unauthenticated,
    /// The caller is authenticated but lacks permission.
    Forbidden,
    /// The requested object does not exist.
    NotFound,
    /// The object to be created already exists.
    AlreadyExists,
    /// The request is not allowed in the current state.
    FailedPrecondition,
    /// A limit was reached. If waiting helps, `retry_after` says for how long.
    Exhausted,
    /// Another connection or node took over.
    Aborted,
    /// The required part of the cluster is currently unreachable.
    Unavailable,
}

/// A user-facing refusal, whose message says what happened and what to do.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{text}")]
pub struct Refusal {
    pub kind: RefusalKind,
    /// The message that the client sees.
    pub text: String,
    /// How long to wait before retrying, if a retry can succeed.
    pub retry_after: Option<Duration>,
}

impl Refusal {
    pub fn new(kind: RefusalKind, text: impl Into<String>) -> Self {
        Self { kind, text: text.into(), retry_after: None }
    }

    /// Creates a temporary refusal, which the client may retry after `retry_after`.
    pub fn temporary(kind: RefusalKind, text: impl Into<String>, retry_after: Duration) -> Self {
        Self { kind, text: text.into(), retry_after: Some(retry_after) }
    }
}
