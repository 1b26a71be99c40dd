//! Isolation of a statement: snapshot advance, optimistic row locking and re-execution.
//!
//! A statement never waits while it executes. It runs as if it held its row locks, with its rows buffered, and all the
//! locks are requested afterwards. If a locked row has changed by then, the statement is undone and executed again on a
//! newer snapshot. A statement that runs out of sequence values is executed again in the same way.
//!
//! ```text
//!   Advance ──► BeginStatement ──► Run ──► Lock ──► result
//!   (READ COMMITTED)               ▲ │      │ a row changed, or was skipped
//!                                  │ ▼      ▼
//!                   AllocateValues ┤     UndoStatement, Advance
//!                                  └────────┘
//! ```
//!
//! A lock grant also says whether its rows have changed since the snapshot. So a statement that changes one row by its
//! key may run on a stale snapshot, which spares a round trip. Unless a grant confirms its result, it runs again.
//!
//! A statement that needs neither locks nor sequence values takes only `BeginStatement` and `Run`. Retrying a whole
//! single-statement transaction after a conflict is the session's job (`retry`).

mod locking_mode;
mod messages;

use std::collections::VecDeque;

use rockpool_sql::{SequenceRequest, SessionInfo, SqlError, SqlState, count_session_output, truncate_session_output};

use crate::block::TransactionBlock;
use crate::output::{Output, StatementResult};
pub use locking_mode::LockingMode;
pub(crate) use locking_mode::StatementProfile;
pub use messages::{Action, AdvanceTarget, Event, IsolationInput, IsolationOutput, LockResult, TransactionState};

/// The state machine that takes one statement at a time from its first execution to its final result.
#[derive(Debug, Default)]
pub(crate) struct Isolator {
    /// The actions still to be requested from the driver. A failed one cancels those behind it.
    agenda: VecDeque<Action>,
    /// True while an [`IsolationOutput`] is unanswered.
    waiting: bool,
    /// The statement that is executing with row locks. COPY takes none.
    statement: Option<LockingStatement>,
    /// The result of the last execution, withheld until its locks are granted.
    withheld: Option<StatementResult>,
    /// The error of a failed snapshot advance, withheld until the session's role is back in the read set.
    advance_error: Option<SqlError>,
    /// True if the sequence values being allocated are only an estimate of what the statement needs.
    values_estimated: bool,
    /// The transaction's state after the last execution.
    transaction: TransactionState,
}

#[derive(Debug)]
struct LockingStatement {
    profile: StatementProfile,
    /// The number of times that the statement was undone because of row locks.
    reruns: u32,
    freshness: Freshness,
    /// True once any execution has sent rows to the client.
    rows_sent: bool,
    /// The numbers of notices and of setting changes that were queued before the statement.
    session_output: (usize, usize),
}

/// Whether a statement's snapshot has every commit that was acknowledged before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Freshness {
    Required,
    /// It has, unless the driver chooses a stale one.
    Optional,
    /// It may not, so only a lock grant can confirm the result.
    Stale,
}

impl Isolator {
    /// Returns true if the session's own outputs must wait for the isolation state machine.
    pub(crate) fn is_busy(&self) -> bool {
        self.waiting || !self.agenda.is_empty()
    }

    pub(crate) fn poll_action(&mut self) -> Option<Action> {
        if self.waiting {
            return None;
        }
        let action = self.agenda.pop_front()?;
        self.waiting = matches!(&action, Action::Isolation(output) if output.needs_response());
        Some(action)
    }

    pub(crate) fn locking_mode(&self) -> LockingMode {
        self.statement.as_ref().map_or_else(LockingMode::default, |it| it.profile.locking_mode(it.reruns))
    }

    /// Schedules the snapshot advance with which a statement starts under READ COMMITTED.
    pub(crate) fn advance_to_latest(&mut self) {
        self.push(IsolationOutput::Advance { to: AdvanceTarget::Latest, drop_reads: true });
    }

    /// Returns true if the pending advance may go to any snapshot, and then expects a stale one.
    pub(crate) fn try_stale_snapshot(&mut self) -> bool {
        let optional = self.statement.as_mut().filter(|statement| statement.freshness == Freshness::Optional);
        let Some(statement) = optional else { return false };
        statement.freshness = Freshness::Stale;
        true
    }

    /// Schedules an output that takes no row locks.
    pub(crate) fn forward(&mut self, output: Output) {
        self.agenda.push_back(Action::Session(output));
    }

    /// Schedules the first execution of a statement. `is_point_change` says that it changes one row by its key.
    pub(crate) fn run(&mut self, profile: StatementProfile, is_point_change: bool, info: &SessionInfo) {
        let locks_its_row = is_point_change && profile.locking_mode(0).loose;
        let freshness = if locks_its_row { Freshness::Optional } else { Freshness::Required };
        let session_output = count_session_output(info);
        self.statement = Some(LockingStatement { profile, reruns: 0, freshness, rows_sent: false, session_output });
        self.push(IsolationOutput::BeginStatement { single: profile.single });
        self.forward(Output::Run);
    }

    /// Handles a driver's response, and returns the statement's result if it is final. `rerun` makes the output that
    /// executes the statement again.
    pub(crate) fn handle_input(
        &mut self,
        input: IsolationInput,
        block: &TransactionBlock,
        rerun: impl FnOnce() -> Output,
    ) -> Option<StatementResult> {
        self.waiting = false;
        match input {
            IsolationInput::Executed(result, transaction) => {
                self.transaction = transaction;
                self.handle_executed(result, block)
            }
            IsolationInput::NeedsValues { requests, estimated, transaction } => {
                (self.transaction, self.values_estimated) = (transaction, estimated);
                self.allocate_and_rerun(requests, rerun());
                None
            }
            IsolationInput::Allocated(allocated) => self.handle_allocated(allocated, block),
            IsolationInput::SequenceUncommitted(request) => {
                self.push_front(IsolationOutput::AllocateInTransaction(request));
                None
            }
            IsolationInput::Locked(locked) => self.handle_locked(locked, block.session_info()),
            IsolationInput::Advanced { result, dropped_reads: false } => Some(self.fail(result.err()?)),
            IsolationInput::Advanced { result, dropped_reads: true } => {
                // Read the session's role again even if the snapshot advance failed: the transaction can continue from
                // a savepoint, and its commit must depend on that role.
                self.advance_error = result.err();
                self.push_front(IsolationOutput::CheckRole { baseline: true });
                None
            }
            IsolationInput::RoleChecked(checked) => {
                let advance_error = self.advance_error.take();
                Some(self.fail(checked.err().or(advance_error)?))
            }
        }
    }

    fn handle_executed(&mut self, result: StatementResult, block: &TransactionBlock) -> Option<StatementResult> {
        let loose = self.locking_mode().loose;
        let Some(statement) = &mut self.statement else { return Some(result) };
        statement.rows_sent |= result.left;
        let locks_a_row = self.transaction.wants_locks && result.done.as_ref().is_ok_and(|tag| tag.rows() == 1);
        if statement.freshness == Freshness::Stale && !locks_a_row {
            self.rerun_on_latest_snapshot(block.session_info());
            return None;
        }
        if loose && result.done.is_err() {
            self.push(IsolationOutput::ForgetStatementReads);
        }
        if self.transaction.wants_locks && result.done.as_ref().err().is_none_or(depends_on_rows) {
            self.withheld = Some(result);
            self.push(IsolationOutput::Lock { timeout: block.settings().lock_timeout() });
            return None;
        }
        // A transaction that has only taken an advisory lock gives up its snapshot, so that its next statement sees the
        // previous holder's writes.
        let TransactionState { wrote, read, holds_locks, took_advisory_lock, .. } = self.transaction;
        let unbegun = result.done.is_ok() && took_advisory_lock && !(wrote || read || holds_locks);
        if unbegun {
            self.push(IsolationOutput::DropTransaction);
        }
        Some(self.finish(StatementResult { unbegun, ..result }))
    }

    /// Undoes an execution on a stale snapshot that no lock grant can confirm, and restarts the statement.
    fn rerun_on_latest_snapshot(&mut self, info: &SessionInfo) {
        let Some(statement) = &mut self.statement else { return };
        statement.freshness = Freshness::Required;
        let single = statement.profile.single;
        truncate_session_output(info, statement.session_output);
        self.forward(Output::Unsay);
        self.push(IsolationOutput::UndoStatement);
        self.advance_to_latest();
        self.push(IsolationOutput::BeginStatement { single });
        self.push(IsolationOutput::UndoAdvisoryLocks);
        self.forward(Output::Run);
    }

    fn allocate_and_rerun(&mut self, requests: Vec<SequenceRequest>, rerun: Output) {
        // COPY FROM resumes with its current batch, and has no replies to discard.
        if matches!(rerun, Output::Run | Output::CopyOut(_)) {
            self.forward(Output::Unsay);
        }
        requests.into_iter().for_each(|request| self.push(IsolationOutput::AllocateValues(request)));
        self.push(IsolationOutput::UndoAdvisoryLocks);
        self.forward(rerun);
    }

    fn handle_allocated(
        &mut self,
        allocated: Result<(), SqlError>,
        block: &TransactionBlock,
    ) -> Option<StatementResult> {
        let error = allocated.err()?;
        if self.values_estimated && error.state == SqlState::SEQUENCE_EXHAUSTED {
            return None;
        }
        self.agenda.clear();
        self.push(IsolationOutput::AbandonExecution);
        self.handle_executed(StatementResult::done(Err(error)), block)
    }

    fn handle_locked(&mut self, locked: Result<LockResult, SqlError>, info: &SessionInfo) -> Option<StatementResult> {
        let loose = self.locking_mode().loose;
        let (Some(result), Some(statement)) = (self.withheld.take(), &mut self.statement) else {
            return Some(self.fail(SqlError::internal("no statement is waiting for row locks")));
        };
        let StatementProfile { single, read_committed, .. } = statement.profile;
        let is_valid = match locked {
            Ok(LockResult::Unchanged) => true,
            // The lock's previous holder may have changed other rows. A serializable transaction block keeps its
            // snapshot, and its commit detects such changes. Any other statement is expected to see them.
            Ok(LockResult::Waited) => !loose && !single,
            Ok(LockResult::Incomplete | LockResult::Changed) | Err(_) => false,
        };
        if is_valid {
            return Some(self.finish(result));
        }
        if statement.freshness == Freshness::Stale && matches!(locked, Ok(LockResult::Incomplete)) {
            self.rerun_on_latest_snapshot(info);
            return None;
        }
        // The snapshot of a grant has every acknowledged commit.
        statement.freshness = Freshness::Required;
        statement.reruns += 1;
        truncate_session_output(info, statement.session_output);
        self.forward(Output::Unsay);
        self.push(IsolationOutput::UndoStatement);
        match locked {
            Err(error) => return Some(self.finish(StatementResult::done(Err(error)))),
            Ok(LockResult::Incomplete) => {}
            Ok(_) => self.push(IsolationOutput::Advance { to: AdvanceTarget::LockGrant, drop_reads: read_committed }),
        }
        if single {
            // Undoing the transaction's only statement also dropped the session's role from the read set, so read it
            // again.
            self.push(IsolationOutput::CheckRole { baseline: false });
        }
        self.push(IsolationOutput::UndoAdvisoryLocks);
        self.forward(Output::Run);
        None
    }

    /// Cancels the remaining actions, and ends the statement with an error.
    fn fail(&mut self, error: SqlError) -> StatementResult {
        self.agenda.clear();
        self.finish(StatementResult::done(Err(error)))
    }

    fn finish(&mut self, result: StatementResult) -> StatementResult {
        let left = self.statement.take().is_some_and(|statement| statement.rows_sent);
        StatementResult { left, wrote: result.done.is_ok() && self.transaction.wrote, ..result }
    }

    fn push(&mut self, output: IsolationOutput) {
        self.agenda.push_back(Action::Isolation(output));
    }

    fn push_front(&mut self, output: IsolationOutput) {
        self.agenda.push_front(Action::Isolation(output));
    }
}

/// Returns true if an error may be caused by a row that another transaction is about to change. Such errors are in the
/// SQLSTATE classes 20 to 2F, which include cardinality violations, data exceptions and constraint violations.
/// A routine can raise any other code because of a row.
fn depends_on_rows(error: &SqlError) -> bool {
    error.state.as_str().starts_with(['2', 'P']) || error.context().is_some() && error.routine.is_some()
}
