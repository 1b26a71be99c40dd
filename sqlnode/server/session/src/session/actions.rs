//! Routes between the session's protocol logic and its [`Isolator`](crate::isolation::Isolator).

use bytes::Bytes;
use rockpool_sql::StatementKind;

use super::statement::StatementState;
use super::{SqlSession, WaitState};
use crate::isolation::{Action, Event, IsolationInput, LockingMode, StatementProfile};
use crate::output::{Input, Now, Output};

impl SqlSession {
    /// Returns the next action for a driver whose store has row locks and snapshots. These are the outputs of
    /// [`poll_output`](Self::poll_output), with the operations that isolate each statement in between. Such a driver
    /// answers [`Output::Run`] with [`IsolationInput::Executed`].
    pub fn poll_action(&mut self) -> Option<Action> {
        if !self.isolator.is_busy() {
            match self.poll_output()? {
                Output::Run => self.isolate_statement(),
                output @ Output::Role(_) if !self.role_shares_transaction => return Some(Action::Session(output)),
                output @ (Output::Prepare { .. } | Output::CopyOut(_) | Output::Role(_)) => {
                    self.refresh_snapshot();
                    self.isolator.forward(output);
                }
                output => return Some(Action::Session(output)),
            }
        }
        self.isolator.poll_action()
    }

    /// Handles a client message or the response to an action. All actions must have been drained first.
    pub fn handle_event(&mut self, now: Now, event: Event) {
        let input = match event {
            Event::Session(input) => Some(input),
            Event::Isolation(input) => self.handle_isolation_input(input),
        };
        if let Some(input) = input {
            self.handle_input(now, input);
        }
    }

    /// Returns the locking mode in which the driver must execute [`Output::Run`].
    pub fn locking_mode(&self) -> LockingMode {
        self.isolator.locking_mode()
    }

    /// Returns true if the pending advance to [`AdvanceTarget::Latest`](crate::AdvanceTarget::Latest) may go to a stale
    /// snapshot instead, provided that the statement's plan is still valid there. The session then has a lock grant
    /// confirm the result, or runs the statement again. Call it only if the latest snapshot would take a round trip.
    pub fn try_stale_snapshot(&mut self) -> bool {
        self.isolator.try_stale_snapshot()
    }

    fn isolate_statement(&mut self) {
        let profile = StatementProfile {
            single: self.is_single_statement(),
            retry: self.is_retry(),
            read_committed: self.reads_committed(),
            about_rows: self
                .current_statement()
                .is_some_and(|run| StatementProfile::is_about_rows(run.statement.kind())),
        };
        if !profile.single {
            self.refresh_snapshot();
        }
        let prepared = self.current_statement().and_then(|run| run.prepared);
        let is_point_change = prepared.is_some_and(|prepared| prepared.is_point_change());
        self.isolator.run(profile, is_point_change, self.block.session_info());
    }

    /// Under READ COMMITTED, advances the snapshot so that the statement sees all earlier commits.
    fn refresh_snapshot(&mut self) {
        if !std::mem::take(&mut self.just_begun) && self.reads_committed() {
            self.isolator.advance_to_latest();
        }
    }

    /// Passes an input to the isolator. If that ends the statement, returns the input that the session is waiting for.
    fn handle_isolation_input(&mut self, input: IsolationInput) -> Option<Input> {
        let rerun = || rerun_output(&self.wait_state, self.work.as_ref());
        let result = self.isolator.handle_input(input, &self.block, rerun)?;
        Some(match (&self.wait_state, &result.done) {
            (WaitState::Prepare(..), Err(error)) => Input::Prepared(Err(error.clone())),
            (WaitState::Copied, Err(error)) => Input::Copied(Err(error.clone())),
            _ => Input::Ran(result),
        })
    }
}

/// Returns the output that repeats the execution which the session is waiting for.
fn rerun_output(wait_state: &WaitState, work: Option<&StatementState>) -> Output {
    match (wait_state, work.map(|work| work.statement.kind())) {
        (WaitState::Copied, _) => Output::CopyData(Bytes::new()),
        (_, Some(StatementKind::Copy(copy))) if copy.is_from_client() => Output::CopyEnd,
        (_, Some(StatementKind::Copy(copy))) => Output::CopyOut(copy.clone()),
        _ => Output::Run,
    }
}
