//! Lifecycle of the store's transaction: lazy begin, commit, and automatic retry of single-statement transactions.
//!
//! A single-statement write first runs *tentatively* on the local replica, without the round trip of a begin, because
//! its commit validates everything it read. If it fails or writes nothing, no validation happens, so the round trip is
//! made afterwards and the statement is rerun if anything was committed meanwhile. An explicit transaction always makes
//! the round trip first, because its client sees each result before a commit could detect a stale read.

use std::sync::Arc;
use std::time::Duration;

use rand_chacha::rand_core::Rng;
use rockpool_sql::two_phase::TwoPhaseAction;
use rockpool_sql::{
    CommandTag, CopyStatement, ErrorClass, MemoryReservation, RoleStatement, SqlError, SqlState, Statement,
    StatementKind, Type,
};

use super::{SqlSession, WaitState};
use crate::cursors::TransactionOutcome;
use crate::output::{BufferedRows, Output, StatementResult};

/// The result of a successful statement.
#[derive(Debug)]
pub(super) struct CompletedStatement {
    pub(super) tag: CommandTag,
    /// Rows buffered for the statement's portal or cursor.
    pub(super) kept: BufferedRows,
    /// The memory reservation for the buffered rows.
    pub(super) memory: MemoryReservation,
}

/// The action to perform once the transaction has begun.
#[derive(Debug)]
pub(super) enum PendingAction {
    Prepare { name: String, statement: Arc<Statement>, hints: Vec<Option<Type>> },
    Run,
    Copy(Box<CopyStatement>),
    Mark(String),
    Role(Box<RoleStatement>),
    TwoPhase(TwoPhaseAction, String),
}

/// The event that triggered a commit.
#[derive(Debug)]
pub(super) enum CommitTrigger {
    /// An explicit COMMIT.
    Explicit,
    /// A statement of two-phase commit, with the transaction's identifier.
    TwoPhase(TwoPhaseAction, String),
    /// The end of a single-statement transaction, with the statement's result.
    SingleStatement(CompletedStatement),
    /// The end of a simple query, with the result of its last statement.
    Query(CompletedStatement),
    /// A Sync at the end of a pipeline.
    Pipeline,
}

impl SqlSession {
    /// Performs an action in the store's transaction, beginning one first if needed.
    pub(super) fn run_in_transaction(&mut self, then: PendingAction) {
        if !self.begun {
            let tentative = self.work.as_mut().is_some_and(|work| {
                let changes_rows = matches!(work.statement.kind(), StatementKind::Dml);
                work.tentative = changes_rows && work.alone && !std::mem::replace(&mut work.tried, true);
                work.tentative
            });
            self.wait_state = WaitState::Begin(then);
            self.outputs.push_back(if tentative { Output::BeginLocal } else { Output::Begin });
            return;
        }
        self.refresh_time_and_seed();
        if matches!(then, PendingAction::Run) {
            self.pass_routine_input();
        }
        let (wait_state, output) = match then {
            PendingAction::Prepare { name, statement, hints } => {
                (WaitState::Prepare(name, Arc::clone(&statement)), Output::Prepare { statement, hints })
            }
            PendingAction::Run => (WaitState::Run, Output::Run),
            PendingAction::Role(role) => (WaitState::Run, Output::Role(role)),
            PendingAction::TwoPhase(action, gid) => return self.commit(CommitTrigger::TwoPhase(action, gid)),
            PendingAction::Mark(name) => (WaitState::Mark(name.clone()), Output::Mark(name)),
            PendingAction::Copy(copy) => {
                self.work.iter_mut().for_each(|work| work.left = true);
                match copy.is_from_client() {
                    true => (WaitState::Copied, Output::CopyIn(copy)),
                    false => (WaitState::Run, Output::CopyOut(copy)),
                }
            }
        };
        self.wait_state = wait_state;
        self.outputs.push_back(output);
    }

    pub(super) fn handle_transaction_began(
        &mut self,
        then: PendingAction,
        began: Result<(), SqlError>,
    ) -> Result<(), SqlError> {
        match began {
            Ok(()) => {
                (self.begun, self.just_begun) = (true, true);
                rockpool_sql::clear_deferred(self.block.session_info());
                self.block.session_info_mut().transaction_time_us = self.now.wall_us;
                self.run_in_transaction(then);
                Ok(())
            }
            Err(error) if matches!(then, PendingAction::Run) => self.handle_failed_attempt(error),
            Err(error) => Err(error),
        }
    }

    /// Resumes a statement that ran on a possibly stale snapshot and wrote nothing. Its result is used if the snapshot
    /// was the latest state; otherwise the statement is rerun.
    pub(super) fn handle_read_confirmed(
        &mut self,
        ran: StatementResult,
        latest: Result<bool, SqlError>,
    ) -> Result<(), SqlError> {
        let wants_a_begin = ran.done.as_ref().is_err_and(|error| error.state == SqlState::SERIALIZATION_FAILURE);
        if matches!(latest, Ok(true)) && !wants_a_begin {
            self.work.iter_mut().for_each(|work| work.tentative = false);
            return self.handle_result(ran);
        }
        self.block.collect_statement_notices();
        if let Err(error) = latest {
            return self.handle_failed_attempt(error);
        }
        // Rerun the statement whose snapshot was stale. There was no conflict, so this does not count as a failed
        // attempt.
        self.outputs.push_back(Output::Unsay);
        self.schedule_retry(Duration::ZERO);
        Ok(())
    }

    /// Handles a failed attempt at the current statement. Returns `Ok` if a retry was scheduled, and the error
    /// otherwise.
    pub(super) fn handle_failed_attempt(&mut self, error: SqlError) -> Result<(), SqlError> {
        let jitter = self.rng.next_u64();
        let Some(work) = self.work.as_mut().filter(|work| !work.left) else { return Err(error) };
        self.outputs.push_back(Output::Unsay);
        let pause = if work.alone { work.attempts.next_retry_delay(&error, self.now.time, jitter) } else { None };
        // On a possibly stale snapshot, staleness alone may cause a conflict or a deferred constraint violation.
        let may_be_stale = error.state == SqlState::SERIALIZATION_FAILURE || error.class() == ErrorClass::Conflict;
        let pause = if work.tentative && may_be_stale { Some(Duration::ZERO) } else { pause };
        pause.map(|pause| self.schedule_retry(pause)).ok_or(error)
    }

    fn schedule_retry(&mut self, pause: Duration) {
        // Discard this attempt's notices, since the retry will raise them again.
        self.block.take_notices();
        self.begun = false;
        self.wait_state = WaitState::Pause;
        self.outputs.push_back(Output::Again(pause));
    }

    pub(super) fn commit(&mut self, ending: CommitTrigger) {
        self.wait_state = WaitState::Commit(ending);
        self.outputs.push_back(Output::Commit);
    }

    pub(super) fn handle_committed(
        &mut self,
        ending: CommitTrigger,
        committed: Result<(), SqlError>,
    ) -> Result<(), SqlError> {
        // Deferred triggers may have raised some.
        self.block.collect_statement_notices();
        match (&ending, committed) {
            (CommitTrigger::SingleStatement(_), Err(error)) => return self.handle_failed_attempt(error),
            (_, Err(error)) => {
                self.block.on_commit_failed();
                return Err(error);
            }
            (_, Ok(())) => (self.begun, self.executed) = (false, false),
        }
        self.block.end_transaction(TransactionOutcome::Committed);
        match ending {
            _ if self.work.as_ref().is_some_and(|work| work.call.suspended.is_some()) => self.resume_call()?,
            CommitTrigger::Explicit => self.complete_with_tag(CommandTag::Command("COMMIT")),
            CommitTrigger::SingleStatement(done) | CommitTrigger::Query(done) => self.send_statement_completion(done),
            CommitTrigger::TwoPhase(action, _) => self.complete_with_tag(CommandTag::Command(action.tag())),
            CommitTrigger::Pipeline => self.send_ready_for_query(),
        }
        Ok(())
    }

    pub(super) fn roll_back(&mut self) {
        (self.begun, self.executed) = (false, false);
        self.outputs.push_back(Output::Rollback);
    }
}
