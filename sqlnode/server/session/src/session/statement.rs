//! Execution of a session's current statement, from dispatch to the reply.

use std::sync::Arc;

use bytes::BytesMut;
use rockpool_sql::{
    CommandTag, FetchCursor, FetchDirection, MemoryReservation, RoleStatement, SqlError, SqlState, Statement,
    StatementKind,
};

use super::prepare_execute::Invocation;
use super::routines::CallProgress;
use super::transaction::{CommitTrigger, CompletedStatement, PendingAction};
use super::{MessageKind, SqlSession, WaitState, unknown_statement_error};
use crate::block::{Step, TransactionStatus};
use crate::cursors::{FetchedRows, TransactionOutcome};
use crate::format::Format;
use crate::frontend::Frontend;
use crate::output::{BufferedRows, Output, Reply, RowDestination, StatementResult};
use crate::portal::{Columns, Portal, PortalState, UnfetchedRows};
use crate::retry::RetryState;
use crate::streamed::{StreamFetch, StreamHandle};

/// The execution state of the current statement.
#[derive(Debug)]
pub(super) struct StatementState {
    pub(super) statement: Arc<Statement>,
    /// The statement's portal, or `None` in a simple query.
    pub(super) executed: Option<PortalExecution>,
    /// True if the statement is the only one in its transaction.
    pub(super) alone: bool,
    pub(super) rows: RowDestination,
    /// True once some of the statement's output has been sent to the client.
    pub(super) left: bool,
    /// True if this attempt runs on a possibly stale snapshot.
    pub(super) tentative: bool,
    /// True once the statement was attempted on a possibly stale snapshot. Only the first attempt may use one.
    pub(super) tried: bool,
    pub(super) attempts: RetryState,
    pub(super) call: CallProgress,
    /// Set if the driver streams the rows, until a cursor or portal takes the handle.
    pub(super) stream: Option<StreamHandle>,
    /// Set if the statement has taken the place of an EXECUTE.
    pub(super) invocation: Option<Invocation>,
    /// The portal that must run before this FETCH or MOVE can go on.
    pub(super) opening_portal: Option<String>,
}

/// A portal that is being executed.
#[derive(Debug)]
pub(super) struct PortalExecution {
    pub(super) name: String,
    pub(super) portal: Portal,
    /// The number of rows that the client requested; 0 means all.
    pub(super) rows_max: usize,
}

impl SqlSession {
    /// Starts executing a statement from a simple query or a portal.
    pub(super) fn start_statement(
        &mut self,
        statement: Arc<Statement>,
        executed: Option<PortalExecution>,
    ) -> Result<(), SqlError> {
        // Statements such as SAVEPOINT, SET and COMMIT have no checkpoint of their own.
        self.info().limits.check_cancel()?;
        self.emit_statement_start();
        let extended = executed.is_some();
        (self.block.in_script, self.block.is_single) = (!extended && !self.single, !extended && self.single);
        let fresh = match self.block.transaction_status() {
            TransactionStatus::Idle => extended || self.single,
            TransactionStatus::Implicit => extended && !self.executed,
            TransactionStatus::Open | TransactionStatus::Failed => false,
        };
        let (statement, invocation) = self.resolve_execute(statement)?;
        let past_time = self.block.parse_system_time(&statement, self.now.wall_us)?;
        let step = match statement.kind() {
            StatementKind::Close(Some(name)) if self.names_portal(name) => {
                self.block.reject_if_aborted(statement.kind())?;
                self.portals.remove(name);
                Step::Done("CLOSE CURSOR")
            }
            kind => match self.two_phase_action(kind) {
                Some(action) => self.plan_two_phase(action, &statement, fresh)?,
                None => self.block.plan_statement(kind)?,
            },
        };
        if let Some(command) = statement.standalone_command().filter(|_| !fresh) {
            let message = format!("{command} cannot run inside a transaction block");
            return Err(SqlError::new(SqlState::ACTIVE_SQL_TRANSACTION, message));
        }
        if let Some((name, value)) = statement.database_setting() {
            crate::settings::Settings::default().set(name, value, false)?;
        }
        if let Some(time) = past_time
            && let StatementKind::Begin { read_only, .. } | StatementKind::SetTransaction { read_only, .. } =
                statement.kind()
        {
            self.block.set_past_time(time, *read_only)?;
        }
        let suspends =
            executed.as_ref().is_some_and(|it| it.rows_max > 0 && self.result_columns(&it.portal.statement).is_some());
        let bytes_max = self.row_buffer_bytes_left();
        let resumes = executed.as_ref().is_some_and(PortalExecution::is_streamed);
        let (rows, alone) = match step {
            _ if resumes => (RowDestination::Client, false),
            Step::Declare => (RowDestination::Cursor { bytes_max }, fresh),
            Step::Query if suspends => (RowDestination::Portal { bytes_max }, false),
            Step::Query => (RowDestination::Client, fresh),
            _ => (RowDestination::Client, false),
        };
        let attempts = RetryState::new(self.now.time);
        self.work = Some(StatementState {
            statement: Arc::clone(&statement),
            executed,
            alone,
            rows,
            left: false,
            tentative: false,
            tried: false,
            call: CallProgress::default(),
            attempts,
            stream: None,
            invocation,
            opening_portal: None,
        });
        match step {
            _ if resumes => self.fetch_from_streamed_portal(),
            // If a Sync follows, this statement is the pipeline's whole transaction.
            Step::Query | Step::Declare if alone && extended => {
                self.wait_state = WaitState::LookAhead;
                self.outputs.push_back(Output::LookAhead);
            }
            Step::Query | Step::Declare => self.run_in_transaction(PendingAction::Run),
            Step::Copy(copy) => {
                self.executed |= extended;
                self.run_in_transaction(PendingAction::Copy(copy));
            }
            Step::Role(role) => self.start_role_statement(role, fresh)?,
            Step::Fetch(fetch) if self.names_portal(&fetch.name) => self.fetch_from_portal(&fetch)?,
            Step::Fetch(fetch) => self.execute_fetch(&fetch)?,
            Step::Prepare(name) => self.start_prepare(name, statement.text())?,
            step => self.run_control_statement(step)?,
        }
        Ok(())
    }

    /// Runs a role statement in the session's transaction, unless it is the first there or the driver cannot do that.
    fn start_role_statement(&mut self, role: Box<RoleStatement>, is_first: bool) -> Result<(), SqlError> {
        // Nodes keep root's password in a file, which no rollback would restore.
        let sets_root_password = role.password.is_some() && role.names.iter().any(|name| name == "root");
        self.role_shares_transaction =
            !is_first && !sets_root_password && self.block.session_info().role_executor().is_some();
        if self.role_shares_transaction {
            self.run_in_transaction(PendingAction::Role(role));
        } else if self.block.transaction_status() == TransactionStatus::Implicit && !self.executed {
            self.wait_state = WaitState::Run;
            self.outputs.push_back(Output::Role(role));
        } else {
            let what = if sets_root_password { "a change of root's password" } else { "statements about roles" };
            return Err(SqlError::new(
                SqlState::ACTIVE_SQL_TRANSACTION,
                format!("{what} cannot run inside a transaction block"),
            ));
        }
        Ok(())
    }

    /// Returns true if the pending [`Output::Role`] must run in the session's transaction instead of its own. That happens
    /// only in a session that has a [`RoleExecutor`](rockpool_sql::RoleExecutor).
    pub fn role_shares_transaction(&self) -> bool {
        self.role_shares_transaction
    }

    /// Returns whether a cursor's name in a statement refers to a portal of the protocol.
    fn names_portal(&self, name: &str) -> bool {
        self.portals.contains_key(name) && self.block.cursors().get(name).is_err()
    }

    /// Executes a statement that controls the session or transaction and accesses no data.
    fn run_control_statement(&mut self, step: Step) -> Result<(), SqlError> {
        let tag = match step {
            Step::Done(tag) => tag,
            Step::Show { name, value } => {
                self.send_show_rows(&name, vec![vec![value]]);
                "SHOW"
            }
            Step::ShowAll => {
                let settings = self.block.settings().all().into_iter();
                self.send_show_rows("all", settings.map(|(name, value)| vec![name, value, String::new()]).collect());
                "SHOW"
            }
            Step::Commit => {
                self.commit(CommitTrigger::Explicit);
                return Ok(());
            }
            Step::TwoPhase(action, gid) => {
                self.block.enter_transaction();
                self.run_in_transaction(PendingAction::TwoPhase(action, gid));
                return Ok(());
            }
            Step::Rollback { tag } => {
                self.roll_back();
                self.block.end_transaction(TransactionOutcome::RolledBack);
                tag
            }
            Step::Mark(name) => {
                self.run_in_transaction(PendingAction::Mark(name));
                return Ok(());
            }
            Step::RollbackTo(name, writes) => {
                self.outputs.push_back(Output::RollbackTo(name, writes));
                "ROLLBACK"
            }
            Step::Release(name) => {
                self.outputs.push_back(Output::Release(name));
                "RELEASE"
            }
            Step::Deallocate(Some(name)) => {
                self.statements.remove(&name).ok_or_else(|| unknown_statement_error(&name))?;
                "DEALLOCATE"
            }
            Step::Deallocate(None) => {
                self.statements.clear();
                "DEALLOCATE ALL"
            }
            Step::DiscardAll => {
                self.statements.clear();
                self.portals.clear();
                self.outputs.push_back(Output::Unlock);
                "DISCARD ALL"
            }
            Step::Query | Step::Declare | Step::Copy(_) | Step::Role(_) | Step::Fetch(_) | Step::Prepare(_) => {
                return Err(SqlError::internal("a data statement was dispatched as a control statement"));
            }
        };
        self.complete_with_tag(CommandTag::Command(tag));
        Ok(())
    }

    /// Sends the rows of SHOW. In the extended protocol, the row description is sent only in reply to Describe.
    fn send_show_rows(&mut self, name: &str, rows: Vec<Vec<String>>) {
        if self.message == MessageKind::Query {
            self.reply(Reply::Columns(Columns::for_show(name), Vec::new()));
        }
        rows.into_iter().for_each(|row| self.reply(Reply::Texts(row)));
    }

    /// Executes FETCH or MOVE.
    fn execute_fetch(&mut self, fetch: &FetchCursor) -> Result<(), SqlError> {
        let rows = self.block.cursors_mut().seek(fetch)?;
        if fetch.only_move && rows.stream().is_none() {
            self.complete_with_tag(CommandTag::Move(rows.count() as u64));
            return Ok(());
        }
        let executed = self.work.as_ref().and_then(|work| work.executed.as_ref());
        let asked = executed.map(|executed| executed.portal.formats.clone()).unwrap_or_default();
        let columns = rows.query().columns().map_or(0, <[_]>::len);
        let formats = if asked.is_empty() && rows.is_binary() { vec![Format::Binary; columns] } else { asked };
        let describe = executed.is_none() && !fetch.only_move;
        self.wait_state = WaitState::Run;
        self.outputs.push_back(Output::Fetch { rows, formats, describe });
        Ok(())
    }

    /// Requests as many rows of the current statement's streamed portal as the client has asked for.
    fn fetch_from_streamed_portal(&mut self) {
        let Some(executed) = self.work.as_ref().and_then(|work| work.executed.as_ref()) else { return };
        let PortalState::Streamed(query, handle) = &executed.portal.state else { return };
        let direction = match i64::try_from(executed.rows_max) {
            Ok(count @ 1..) => FetchDirection::Rows(count),
            _ => FetchDirection::All { back: false },
        };
        let fetch = StreamFetch { handle: handle.clone(), direction, scroll: false, only_move: false };
        let rows = FetchedRows::streamed(Arc::clone(query), false, fetch);
        self.wait_state = WaitState::Run;
        self.outputs.push_back(Output::Fetch { rows, formats: executed.portal.formats.clone(), describe: false });
    }

    pub(super) fn handle_result(&mut self, ran: StatementResult) -> Result<(), SqlError> {
        if let Some(invocation) = self.work.as_mut().and_then(|work| work.invocation.as_mut())
            && invocation.arguments_query.is_some()
            && ran.done.is_ok()
        {
            self.begun &= !ran.unbegun;
            invocation.bind(ran)?;
            self.run_in_transaction(PendingAction::Run);
            return Ok(());
        }
        let is_unchecked =
            ran.done.as_ref().map_or_else(|error| error.state != SqlState::QUERY_CANCELED, |_| !ran.wrote);
        if is_unchecked && self.work.as_ref().is_some_and(|work| work.tentative) {
            self.wait_state = WaitState::Confirm(Box::new(ran));
            self.outputs.push_back(Output::Confirm);
            return Ok(());
        }
        self.block.collect_statement_notices();
        let changed = self.block.apply_changed_settings().and(self.adopt_routine_effects());
        self.begun &= !ran.unbegun;
        let Some(work) = &mut self.work else { return Err(SqlError::internal("there is no current statement")) };
        work.left |= ran.left;
        if ran.done.is_ok() && matches!(work.statement.kind(), StatementKind::Lock) {
            self.block.on_table_locked();
        }
        if let (Some(_), Ok(_), StatementKind::Fetch(fetch)) = (&work.opening_portal, &ran.done, work.statement.kind())
        {
            let fetch = fetch.clone();
            self.executed = true;
            return changed.and_then(|()| self.resume_portal_fetch(&fetch, ran));
        }
        let (alone, extended) = (work.alone, work.executed.is_some());
        match ran.done.and_then(|tag| changed.map(|()| tag)) {
            Err(error) => self.handle_failed_attempt(error),
            Ok(tag) => {
                self.executed |= extended;
                if let (RowDestination::Portal { .. }, BufferedRows::Rows(query, _)) = (work.rows, &ran.kept)
                    && let (Some(handle), Some(executed)) = (work.stream.take(), &mut work.executed)
                {
                    executed.portal.state = PortalState::Streamed(Arc::clone(query), handle);
                    self.fetch_from_streamed_portal();
                    return Ok(());
                }
                let tag = match work.statement.kind() {
                    StatementKind::Fetch(fetch) if fetch.only_move => CommandTag::Move(tag.rows()),
                    _ => tag,
                };
                let mut done = CompletedStatement { tag, kept: ran.kept, memory: ran.memory };
                if let BufferedRows::Rows(query, _) = &done.kept {
                    // A cursor also retains its query, so account for that memory.
                    done.memory.resize(done.memory.bytes() + query.bytes())?;
                }
                if work.call.suspended.as_ref().is_some_and(|call| !call.commits()) {
                    return self.roll_back_and_resume_call();
                }
                if alone {
                    self.commit(CommitTrigger::SingleStatement(done))
                } else {
                    self.complete_statement(done)
                }
                Ok(())
            }
        }
    }

    pub(super) fn complete_with_tag(&mut self, tag: CommandTag) {
        self.complete_statement(CompletedStatement {
            tag,
            kept: BufferedRows::Nothing,
            memory: MemoryReservation::default(),
        });
    }

    /// Completes the current statement. After a query's last statement, first commits the implicit transaction.
    pub(super) fn complete_statement(&mut self, done: CompletedStatement) {
        let last = self.message == MessageKind::Query && self.query.len() == 0;
        match self.block.transaction_status() {
            TransactionStatus::Implicit if last => self.commit(CommitTrigger::Query(done)),
            _ => self.send_statement_completion(done),
        }
    }

    /// Sends the final replies of the current statement.
    pub(super) fn send_statement_completion(&mut self, done: CompletedStatement) {
        let Some(StatementState { statement, executed, attempts, stream, .. }) = self.work.take() else { return };
        let CompletedStatement { mut tag, kept, memory } = done;
        let mut waiting = UnfetchedRows::new(BytesMut::new(), tag.clone(), MemoryReservation::default());
        match (kept, statement.kind()) {
            (BufferedRows::Encoded(rows), _) => waiting = UnfetchedRows::new(rows, tag.clone(), memory),
            (BufferedRows::Rows(query, rows), StatementKind::Declare(cursor)) => {
                let committed = self.block.transaction_status() == TransactionStatus::Idle;
                let info = self.block.session_info();
                let listed = info.list_cursor(rockpool_types::CursorInfo {
                    name: cursor.name.clone(),
                    statement: statement.text().to_owned(),
                    hold: cursor.hold,
                    binary: cursor.binary,
                    scroll: cursor.scroll,
                    declared_us: info.statement_time_us,
                });
                self.block.cursors_mut().add((cursor.clone(), listed), query, rows, stream, committed, memory);
                tag = CommandTag::Command("DECLARE CURSOR");
            }
            (BufferedRows::Nothing | BufferedRows::Rows(..), _) => {}
        }
        if let Some(PortalExecution { name, mut portal, rows_max }) = executed {
            if !waiting.is_empty() {
                let (rows, _) = waiting.take_rows(rows_max);
                self.reply(Reply::Rows(rows));
            }
            portal.state = match portal.state {
                // As in PostgreSQL, a portal that has filled the row limit is suspended without looking for more rows.
                state @ PortalState::Streamed(..) if rows_max > 0 && tag.rows() == rows_max as u64 => state,
                PortalState::Streamed(..) => {
                    tag = CommandTag::Select(tag.rows());
                    PortalState::Done
                }
                _ if waiting.is_empty() => PortalState::Done,
                _ => PortalState::Suspended(waiting),
            };
            let suspended = !matches!(portal.state, PortalState::Done);
            self.portals.insert(name, portal);
            if suspended {
                self.outputs.push_back(Output::Stop);
                self.reply(Reply::Suspended);
                return;
            }
        }
        self.send_notices();
        self.reply(Reply::Complete(tag));
        let took = self.now.time.since(attempts.since);
        self.outputs.push_back(Output::Finished { statement, took });
    }

    /// Handles a client message during COPY FROM STDIN.
    pub(super) fn handle_copy_message(&mut self, message: Frontend) -> Result<(), SqlError> {
        match message {
            Frontend::CopyData(data) => {
                self.wait_state = WaitState::Copied;
                self.outputs.push_back(Output::CopyData(data));
            }
            Frontend::CopyDone => {
                self.wait_state = WaitState::Run;
                self.outputs.push_back(Output::CopyEnd);
            }
            Frontend::CopyFail(why) => {
                let message = format!("COPY from stdin failed: {why}");
                return Err(SqlError::new(SqlState::QUERY_CANCELED, message));
            }
            Frontend::Flush | Frontend::Sync => self.wait_state = WaitState::CopyData,
            Frontend::Terminate => self.close(None),
            _ => self.close_for_violation("unexpected message during COPY from stdin"),
        }
        Ok(())
    }
}

impl PortalExecution {
    fn is_streamed(&self) -> bool {
        matches!(self.portal.state, PortalState::Streamed(..))
    }
}
