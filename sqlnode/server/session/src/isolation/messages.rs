//! Inputs and outputs for row locks, snapshots and sequence values.

use std::time::Duration;

use rockpool_sql::{SequenceRequest, SqlError};

use crate::output::{Input, Output, StatementResult};

/// Anything that a session requests from its driver. See [`SqlSession::poll_action`](crate::SqlSession::poll_action).
#[derive(Debug)]
pub enum Action {
    Session(Output),
    Isolation(IsolationOutput),
}

/// Anything that a driver passes to a session. See [`SqlSession::handle_event`](crate::SqlSession::handle_event).
#[derive(Debug)]
pub enum Event {
    Session(Input),
    Isolation(IsolationInput),
}

impl From<Input> for Event {
    fn from(input: Input) -> Event {
        Event::Session(input)
    }
}

impl From<IsolationInput> for Event {
    fn from(input: IsolationInput) -> Event {
        Event::Isolation(input)
    }
}

/// An operation on the store's transaction, before or after an execution of a statement.
#[derive(Debug)]
pub enum IsolationOutput {
    /// Move the transaction to a newer snapshot, or fail if its read or write set has changed. Answered by
    /// [`IsolationInput::Advanced`].
    Advance {
        to: AdvanceTarget,
        /// True to clear the read set before advancing, unless the transaction has writes, or has reads that stand in
        /// for locks.
        drop_reads: bool,
    },
    /// Read the session's role again, so that the commit depends on it. Answered by [`IsolationInput::RoleChecked`].
    CheckRole {
        /// True to treat the read set after the role check like that of a new transaction: it outlives
        /// [`Self::UndoStatement`], and does not count for [`TransactionState::read`].
        baseline: bool,
    },
    /// Mark the point to which [`Self::UndoStatement`] returns.
    BeginStatement {
        /// True if the statement is the only one in its transaction, so that undoing it drops all reads.
        single: bool,
    },
    /// Request the row locks that the last execution asked for. Answered by [`IsolationInput::Locked`].
    Lock {
        /// The value of `lock_timeout`.
        timeout: Option<Duration>,
    },
    /// Drop the statement's reads from the read set.
    ForgetStatementReads,
    /// Drop the statement's reads and writes. Its row locks stay.
    UndoStatement,
    /// Release the advisory locks that the last execution took.
    UndoAdvisoryLocks,
    /// Reserve sequence values for the next execution, outside the transaction. Answered by
    /// [`IsolationInput::Allocated`] or [`IsolationInput::SequenceUncommitted`].
    AllocateValues(SequenceRequest),
    /// Reserve sequence values for the next execution, in the transaction. Answered by [`IsolationInput::Allocated`].
    AllocateInTransaction(SequenceRequest),
    /// The execution that asked for sequence values will not be repeated: free what was reserved for it.
    AbandonExecution,
    /// Drop the transaction, which has done nothing. The next statement begins a new one.
    DropTransaction,
}

impl IsolationOutput {
    pub(super) fn needs_response(&self) -> bool {
        match self {
            Self::Advance { .. }
            | Self::CheckRole { .. }
            | Self::Lock { .. }
            | Self::AllocateValues(_)
            | Self::AllocateInTransaction(_) => true,
            Self::BeginStatement { .. }
            | Self::ForgetStatementReads
            | Self::UndoStatement
            | Self::UndoAdvisoryLocks
            | Self::AbandonExecution
            | Self::DropTransaction => false,
        }
    }
}

/// The snapshot that a transaction advances to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AdvanceTarget {
    /// A snapshot with everything that is committed now.
    Latest,
    /// The snapshot named by the last grant of row locks. The locked rows do not change after it.
    LockGrant,
}

/// A driver's report on an execution, or its response to an [`IsolationOutput`].
#[derive(Debug)]
pub enum IsolationInput {
    /// [`Output::Run`] has executed the statement once. The session fills in the result's `unbegun` and `wrote`.
    Executed(StatementResult, TransactionState),
    /// [`Output::Run`], [`Output::CopyOut`], [`Output::CopyData`] or [`Output::CopyEnd`] stopped for lack of sequence
    /// values. The session repeats the output once they are allocated; `CopyData` then carries no new data.
    NeedsValues {
        requests: Vec<SequenceRequest>,
        /// True if the requests for sequence values were estimated before executing, so the statement may not need them
        /// all.
        estimated: bool,
        transaction: TransactionState,
    },
    Allocated(Result<(), SqlError>),
    /// Only the session's transaction sees this version of the sequence, so no other transaction can allocate values
    /// from it.
    SequenceUncommitted(SequenceRequest),
    Locked(Result<LockResult, SqlError>),
    Advanced {
        result: Result<(), SqlError>,
        /// True if advancing the snapshot cleared the transaction's read set.
        dropped_reads: bool,
    },
    RoleChecked(Result<(), SqlError>),
}

/// The state of the store's transaction after an execution.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TransactionState {
    /// True if the transaction has writes.
    pub wrote: bool,
    /// True if the read set holds more than it did when the transaction began.
    pub read: bool,
    /// True if the transaction holds row locks.
    pub holds_locks: bool,
    /// True if the execution asked for row locks that the transaction does not hold yet.
    pub wants_locks: bool,
    /// True if the execution acquired an advisory lock.
    pub took_advisory_lock: bool,
}

/// The answer to a request for row locks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LockResult {
    /// The locks were granted at once, and their rows are as the statement saw them.
    Unchanged,
    /// The locked rows are as the statement saw them, but it waited for another transaction.
    Waited,
    /// Some locks were not granted, as with `SKIP LOCKED`. The next execution will not ask for them.
    Incomplete,
    /// A locked row may have changed since the transaction's snapshot.
    Changed,
}
