//! Why a transaction did not happen, by what the caller does next; and what that is in SQL. `status` says it in gRPC.

use std::time::Duration;

use rockpool_sql::{SqlError, SqlState, StoreError};

/// Why a transaction did not happen.
#[derive(Clone, Debug, thiserror::Error)]
pub enum DbError {
    /// Another transaction was faster; nothing was written. Run it again from its start.
    #[error("the transaction must be run again: {0}")]
    Conflict(String),
    /// The cluster can't serve just now (no leader, no majority); nothing was written. Try later.
    #[error("the cluster can't serve this now: {0}")]
    Unavailable(String),
    /// Too much is waiting, here or at the leader; nothing was written. Come back when there is less to do.
    #[error("the cluster is overloaded: {0}")]
    Overloaded(String),
    /// This node's disk takes no writes just now; nothing was written. Another node may serve.
    #[error("{why}")]
    Disk {
        /// Whether for want of space.
        full: bool,
        /// What is the matter, and what helps.
        why: String,
    },
    /// This node is stopping; nothing was written. Another node may serve; here nothing will come of trying again.
    #[error("this node is stopping")]
    Stopping,
    /// The commit was sent and its answer lost, and its outcome could not be found out.
    #[error("the commit's outcome is not known: {0}")]
    OutcomeUnknown(String),
    /// A limit of the store was reached; the text names it.
    #[error("a limit is reached: {0}")]
    Limit(String),
    /// Damage, or our own mistake.
    #[error("the database failed: {0}")]
    Fatal(String),
    /// A statement failed and would fail again: a constraint, or a mistake in it.
    #[error("{0}")]
    Sql(SqlError),
    /// The work itself decided against it; the transaction is rolled back.
    #[error("{0}")]
    Refused(Refusal),
}

impl From<StoreError> for DbError {
    fn from(error: StoreError) -> Self {
        match error {
            StoreError::Retry(text) => Self::Conflict(text),
            StoreError::Limit(text) | StoreError::TransactionFull(text) => Self::Limit(text),
            StoreError::Fatal(text) => Self::Fatal(text),
        }
    }
}

impl From<Refusal> for DbError {
    fn from(refusal: Refusal) -> Self {
        Self::Refused(refusal)
    }
}

impl DbError {
    /// True where nothing was written and the same work may succeed when run again.
    pub fn is_retryable(&self) -> bool {
        matches!(self, Self::Conflict(_) | Self::Unavailable(_) | Self::Overloaded(_))
    }
}

/// What a SQL client is told of a failed transaction.
pub(crate) fn sql_error(error: DbError) -> SqlError {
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

/// What kind of no a service says. The gRPC codes of `status` follow from it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RefusalKind {
    /// What was sent is malformed or too long.
    Invalid,
    /// Who asks is not known: wrong password, unknown or expired token.
    Unauthenticated,
    /// Who asks is known and may not.
    Forbidden,
    /// What was named is not there.
    NotFound,
    /// What was to be made is there already.
    AlreadyExists,
    /// Not in the present state of things.
    FailedPrecondition,
    /// A limit; `retry_after` says when to come back, where time helps.
    Exhausted,
    /// Another connection or node took over.
    Aborted,
    /// The part of the cluster that is needed can't be reached now.
    Unavailable,
}

/// A no for people: what happened, what it means, what to do.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{text}")]
pub struct Refusal {
    /// What kind of no it is.
    pub kind: RefusalKind,
    /// The message that the client sees.
    pub text: String,
    /// When asking again makes sense.
    pub retry_after: Option<Duration>,
}

impl Refusal {
    /// A refusal of that kind with that sentence.
    pub fn new(kind: RefusalKind, text: impl Into<String>) -> Self {
        Self { kind, text: text.into(), retry_after: None }
    }

    /// A refusal that ends by itself after that time.
    pub fn for_now(kind: RefusalKind, text: impl Into<String>, retry_after: Duration) -> Self {
        Self { kind, text: text.into(), retry_after: Some(retry_after) }
    }
}
