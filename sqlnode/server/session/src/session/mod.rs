//! The core of the SQL session state machine: turns client messages and driver responses into replies and driver
//! requests.

mod actions;
mod extended;
mod portal_fetch;
mod prepare_execute;
mod routines;
mod statement;
mod transaction;
mod two_phase;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use rand_chacha::ChaCha12Rng;
use rand_chacha::rand_core::{Rng, SeedableRng};
use rockpool_base::Time;
use rockpool_proto::limits::{PG_PORTAL_BYTES_MAX, SQL_STATEMENT_BYTES_MAX};
use rockpool_sql::{CommandTag, MemoryReservation, SessionInfo, SqlError, SqlState, Statement};
use rockpool_types::{CatalogLookup, TextContext};

use crate::block::{TransactionBlock, TransactionStatus};
use crate::frontend::{Frontend, Target};
use crate::isolation::Isolator;
use crate::output::{CurrentStatement, Input, Now, Output, Reply, RowDestination, StatementResult};
use crate::past_time::PastTime;
use crate::portal::{Portal, PreparedStatement};
use crate::settings::{ReportedSetting, Settings};
use crate::streamed::StreamHandle;
use statement::{PortalExecution, StatementState};
use transaction::{CommitTrigger, PendingAction};

/// The input that the session is waiting for.
#[derive(Debug, Default)]
enum WaitState {
    /// Waiting for a client message.
    #[default]
    Client,
    /// Waiting for the client's COPY data.
    CopyData,
    /// Waiting to learn whether the next message is a Sync.
    LookAhead,
    /// Waiting for a transaction to begin, in order to perform this action.
    Begin(PendingAction),
    /// Waiting for the plan of a Parse message.
    Prepare(String, Arc<Statement>),
    /// Waiting for the current statement to finish.
    Run,
    /// Waiting to learn whether the statement ran on the latest state.
    Confirm(Box<StatementResult>),
    /// Waiting for the driver to start a COPY or to insert a chunk of its data.
    Copied,
    /// Waiting for a savepoint with this name to be created.
    Mark(String),
    /// Waiting for a commit.
    Commit(CommitTrigger),
    /// Waiting out the back-off before the current statement is retried.
    Pause,
    /// The connection is closing, and all input is ignored.
    Closed,
}

/// The kind of client message being processed, which determines error recovery.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum MessageKind {
    /// A simple query. After an error, the rest of the query is dropped and the session is ready for the next.
    Query,
    /// An extended-protocol message. After an error, all messages up to the next Sync are skipped.
    Extended,
    /// A Sync message. After an error, the session is ready for the next query.
    Sync,
}

/// The state machine of an authenticated SQL session.
#[derive(Debug)]
pub struct SqlSession {
    block: TransactionBlock,
    statements: BTreeMap<String, Arc<PreparedStatement>>,
    portals: BTreeMap<String, Portal>,
    outputs: VecDeque<Output>,
    wait_state: WaitState,
    message: MessageKind,
    /// The remaining statements of the current simple query.
    query: std::vec::IntoIter<Statement>,
    /// The memory reservation for the simple query's parsed statements.
    query_memory: MemoryReservation,
    /// The memory reservation for the statement being prepared.
    parsing: MemoryReservation,
    /// True if the simple query consists of one statement.
    single: bool,
    work: Option<StatementState>,
    isolator: Isolator,
    /// True after an error in the extended protocol: messages are skipped until the next Sync.
    skipping: bool,
    /// True once the pipeline's transaction has executed a statement, after which it cannot be retried as a whole.
    executed: bool,
    /// True while a store transaction is open.
    begun: bool,
    /// True if the store transaction was begun for the current statement, so that its snapshot is fresh.
    just_begun: bool,
    /// The last statement that ran, if its routines changed the schema, with those changes.
    nested_changes: Option<(Arc<Statement>, Vec<String>)>,
    now: Now,
    has_two_phase_commit: bool,
    role_shares_transaction: bool,
    rng: ChaCha12Rng,
    /// The setting values last reported to the client.
    reported: Vec<ReportedSetting>,
    reported_version: u64,
    /// One entry for each notice in `outputs`.
    raised: VecDeque<Option<Arc<rockpool_sql::RaisedNotice>>>,
}

impl SqlSession {
    /// Creates a session for `user` in `database`. The seed must be unpredictable, because functions such as
    /// `gen_random_uuid()` draw from it.
    pub fn new(user: &str, superuser: bool, database: &str, settings: Settings, seed: [u8; 32]) -> Self {
        let mut session = SqlSession {
            block: TransactionBlock::new(user, superuser, database, settings),
            statements: BTreeMap::new(),
            portals: BTreeMap::new(),
            outputs: VecDeque::new(),
            wait_state: WaitState::Client,
            message: MessageKind::Extended,
            query: Vec::new().into_iter(),
            query_memory: MemoryReservation::default(),
            parsing: MemoryReservation::default(),
            single: false,
            work: None,
            isolator: Isolator::default(),
            skipping: false,
            executed: false,
            begun: false,
            just_begun: false,
            nested_changes: None,
            now: Now::default(),
            has_two_phase_commit: false,
            role_shares_transaction: false,
            rng: ChaCha12Rng::from_seed(seed),
            reported: Vec::new(),
            reported_version: u64::MAX,
            raised: VecDeque::new(),
        };
        session.send_ready_for_query();
        session
    }

    /// Handles an input. All outputs must have been drained first.
    pub fn handle_input(&mut self, now: Now, input: Input) {
        self.now = now;
        self.raised.clear();
        let handled = match (std::mem::take(&mut self.wait_state), input) {
            (WaitState::Client, Input::Client(message)) => self.handle_client_message(message),
            (WaitState::CopyData, Input::Client(message)) => self.handle_copy_message(message),
            (WaitState::Client | WaitState::CopyData, Input::TimedOut) => {
                let message = "terminating connection due to idle-in-transaction timeout";
                self.close(Some(SqlError::new(SqlState::IDLE_IN_TRANSACTION_SESSION_TIMEOUT, message)));
                Ok(())
            }
            (WaitState::LookAhead, Input::SyncFollows(follows)) => {
                self.work.iter_mut().for_each(|work| work.alone = follows);
                self.run_in_transaction(PendingAction::Run);
                Ok(())
            }
            (WaitState::Begin(then), Input::Began(began)) => self.handle_transaction_began(then, began),
            (WaitState::Prepare(name, statement), Input::Prepared(prepared)) => prepared.and_then(|prepared| {
                if self.work.is_none() {
                    self.outputs.push_back(Output::Stop);
                }
                self.store_prepared(name, Some(statement), Some(prepared))
            }),
            (WaitState::Run, Input::Ran(ran)) => self.handle_result(ran),
            (WaitState::Confirm(ran), Input::Confirmed(latest)) => self.handle_read_confirmed(*ran, latest),
            (WaitState::Copied, Input::Copied(copied)) => copied.map(|()| self.wait_state = WaitState::CopyData),
            (WaitState::Mark(name), Input::Marked(marked)) => marked.and_then(|writes| {
                self.block.record_savepoint(name, writes)?;
                self.complete_with_tag(CommandTag::Command("SAVEPOINT"));
                Ok(())
            }),
            (WaitState::Commit(ending), Input::Committed(committed)) => self.handle_committed(ending, committed),
            (WaitState::Pause, Input::Resumed(resumed)) => {
                resumed.map(|()| self.run_in_transaction(PendingAction::Run))
            }
            (WaitState::Closed, _) => {
                self.wait_state = WaitState::Closed;
                Ok(())
            }
            (wait_state, input) => {
                debug_assert!(false, "{input:?} while the session waits for {wait_state:?}");
                self.close(Some(SqlError::internal("the session received an unexpected input")));
                Ok(())
            }
        };
        if let Err(error) = handled {
            self.handle_failure(error);
        }
    }

    /// Returns the next action for the driver. After an output that needs a response, none follows until the response
    /// arrives. A query's next statement starts only when all outputs of the previous one have been executed.
    pub fn poll_output(&mut self) -> Option<Output> {
        while self.outputs.is_empty()
            && self.message == MessageKind::Query
            && matches!(self.wait_state, WaitState::Client)
        {
            match self.query.next() {
                None => self.send_ready_for_query(),
                Some(statement) => {
                    if let Err(error) = self.start_statement(Arc::new(statement), None) {
                        self.handle_failure(error);
                    }
                }
            }
        }
        self.outputs.pop_front()
    }

    /// Returns the idle-in-transaction deadline, at which the driver must call [`handle_input`](Self::handle_input)
    /// with [`Input::TimedOut`] if the client has sent nothing.
    pub fn poll_timeout(&self) -> Option<Time> {
        if self.block.transaction_status() == TransactionStatus::Idle
            || !matches!(self.wait_state, WaitState::Client | WaitState::CopyData)
        {
            return None;
        }
        self.block.settings().idle_in_transaction_timeout().map(|limit| self.now.time.after(limit))
    }

    fn reply(&mut self, reply: Reply) {
        self.outputs.push_back(Output::Reply(reply));
    }

    fn handle_client_message(&mut self, message: Frontend) -> Result<(), SqlError> {
        if self.skipping && !matches!(message, Frontend::Sync | Frontend::Terminate) {
            return Ok(());
        }
        self.message = match message {
            Frontend::Query(_) | Frontend::FunctionCall => MessageKind::Query,
            Frontend::Sync => MessageKind::Sync,
            _ => MessageKind::Extended,
        };
        match message {
            Frontend::Query(sql) => self.handle_simple_query(&sql)?,
            Frontend::Parse { name, sql, types } => self.handle_parse(name, &sql, &types)?,
            Frontend::Bind(bind) => self.handle_bind(&bind)?,
            Frontend::Describe(target, name) => self.handle_describe(target, &name)?,
            Frontend::Execute { portal, rows_max } => {
                self.handle_execute(portal, usize::try_from(rows_max).unwrap_or(0))?
            }
            Frontend::Close(target, name) => {
                match target {
                    Target::Statement => drop(self.statements.remove(&name)),
                    Target::Portal => drop(self.portals.remove(&name)),
                }
                self.reply(Reply::Closed);
            }
            Frontend::Flush => self.outputs.push_back(Output::Flush),
            Frontend::Sync => {
                self.skipping = false;
                match self.block.transaction_status() {
                    TransactionStatus::Implicit => {
                        self.info().limits.check_cancel()?;
                        self.commit(CommitTrigger::Pipeline);
                    }
                    _ => self.send_ready_for_query(),
                }
            }
            Frontend::CopyData(_) | Frontend::CopyDone | Frontend::CopyFail(_) => {}
            // Like a simple query, a function call is not followed by a Sync, and the client waits for ReadyForQuery.
            Frontend::FunctionCall => return Err(SqlError::unsupported("the function call message")),
            Frontend::Password(_) => self.close_for_violation("unexpected password message"),
            Frontend::Terminate => self.close(None),
        }
        Ok(())
    }

    fn close_for_violation(&mut self, message: &str) {
        self.close(Some(SqlError::new(SqlState::PROTOCOL_VIOLATION, message)));
    }

    fn close(&mut self, why: Option<SqlError>) {
        self.wait_state = WaitState::Closed;
        self.outputs.push_back(Output::Close(why.map(Box::new)));
    }

    /// Handles a simple query: any number of statements, run as one transaction unless they include transaction
    /// control.
    fn handle_simple_query(&mut self, sql: &str) -> Result<(), SqlError> {
        self.portals.remove("");
        self.statements.remove("");
        let (statements, memory) = parse_text(sql, &self.block)?;
        self.query_memory = memory;
        if statements.is_empty() {
            self.reply(Reply::Empty);
        }
        self.single = statements.len() == 1;
        self.query = statements.into_iter();
        Ok(())
    }

    fn emit_statement_start(&mut self) {
        self.just_begun = false;
        let timeout = self.block.settings().statement_timeout();
        self.outputs.push_back(Output::Start { timeout });
    }

    /// Returns how many bytes of rows a new portal or cursor may buffer. All of a session's portals and cursors share
    /// one limit.
    fn row_buffer_bytes_left(&self) -> usize {
        let held: usize = self.portals.values().map(Portal::buffered_bytes).sum();
        PG_PORTAL_BYTES_MAX.saturating_sub(held + self.block.cursors().memory_bytes())
    }

    /// Sends an error to the client, and rolls back an implicit transaction or marks an explicit one as aborted.
    fn handle_failure(&mut self, error: SqlError) {
        let error = self.reposition_error(error);
        (self.work, self.parsing) = (None, MemoryReservation::default());
        self.send_notices();
        self.reply(Reply::Error(Box::new(error)));
        self.block.handle_failure();
        match self.block.transaction_status() {
            TransactionStatus::Idle => self.roll_back(),
            _ => self.outputs.push_back(Output::BlockFailed),
        }
        match self.message {
            MessageKind::Query => self.query = Vec::new().into_iter(),
            MessageKind::Extended => self.skipping = true,
            MessageKind::Sync => self.send_ready_for_query(),
        }
    }

    fn send_notices(&mut self) {
        let mut raised = std::mem::take(&mut self.block.raised);
        for (at, notice) in self.block.take_notices().into_iter().enumerate() {
            self.raised.push_back(raised.remove(&at));
            self.reply(Reply::Notice(notice));
        }
    }

    /// Reports changed settings and sends ReadyForQuery. Drops the portals if the transaction has ended.
    fn send_ready_for_query(&mut self) {
        self.message = MessageKind::Extended;
        (self.query, self.query_memory) = (Vec::new().into_iter(), MemoryReservation::default());
        if self.block.transaction_status() == TransactionStatus::Idle {
            self.portals.clear();
            self.executed = false;
        }
        if self.reported_version != self.block.settings_version() {
            let reported = self.block.settings().reported();
            for one in reported.iter().filter(|one| !self.reported.contains(one)) {
                self.outputs.push_back(Output::Reply(Reply::Setting(one.clone())));
            }
            self.reported = reported;
            self.reported_version = self.block.settings_version();
        }
        self.reply(Reply::Ready(self.block.transaction_status()));
        self.outputs.push_back(Output::Flush);
    }

    /// Sets the current statement's timestamp and a fresh random seed. A driver that runs several statements for one
    /// output, such as a chunked COPY, must call this between them so that they draw different random values.
    pub fn refresh_time_and_seed(&mut self) {
        let info = self.block.session_info_mut();
        info.statement_time_us = self.now.wall_us;
        self.rng.fill_bytes(&mut info.random_seed);
    }

    /// Returns the statement that [`Output::Run`] refers to.
    pub fn current_statement(&self) -> Option<CurrentStatement<'_>> {
        let StatementState { statement, executed, rows, tentative, invocation, opening_portal, .. } =
            self.work.as_ref()?;
        let describe = executed.is_none() && !matches!(rows, RowDestination::Cursor { .. });
        let run = CurrentStatement {
            statement,
            prepared: None,
            params: &[],
            formats: &[],
            describe,
            rows: *rows,
            tentative: *tentative,
        };
        if let Some(statement) = self.work.as_ref()?.call.resumed.as_ref().and_then(|call| call.substitute()) {
            return Some(CurrentStatement { statement, ..run });
        }
        if let Some(statement) = invocation.as_ref().and_then(|invocation| invocation.arguments_query.as_ref()) {
            let rows = RowDestination::Cursor { bytes_max: PG_PORTAL_BYTES_MAX };
            return Some(CurrentStatement { statement, describe: false, rows, ..run });
        }
        let (run, portal) = match opening_portal {
            Some(name) => {
                let portal = self.portals.get(name)?;
                let rows = RowDestination::Portal { bytes_max: self.row_buffer_bytes_left() };
                let statement = portal.statement.statement.as_deref()?;
                (CurrentStatement { statement, describe: false, rows, ..run }, Some(portal))
            }
            None => (run, executed.as_ref().map(|executed| &executed.portal)),
        };
        let (prepared, params) = match (invocation, portal) {
            (Some(invocation), _) => (&invocation.prepared, &invocation.params),
            (None, Some(portal)) => (&portal.statement, &portal.params),
            (None, None) => return Some(run),
        };
        let formats = portal.map_or(&[][..], |portal| &portal.formats);
        Some(CurrentStatement { prepared: prepared.prepared.as_ref(), params, formats, ..run })
    }

    /// Hands over the rows of the current statement as a stream, for a cursor without `WITH HOLD` or a portal with a
    /// row limit. The driver then reports the statement with [`BufferedRows::Rows`](crate::BufferedRows::Rows) and no
    /// rows, and gets each fetch as an [`Output::Fetch`].
    pub fn stream_current_statement(&mut self, handle: StreamHandle) {
        if let Some(work) = &mut self.work {
            work.stream = Some(handle);
        }
    }

    /// Fails a complete client message whose content the driver could not decode, such as text that is not UTF-8.
    /// `is_query` distinguishes a simple query from a message of the extended protocol. All outputs must have been
    /// drained first.
    pub fn reject_message(&mut self, now: Now, is_query: bool, error: SqlError) {
        self.now = now;
        match self.wait_state {
            WaitState::Client if self.skipping => {}
            WaitState::Client => {
                self.message = if is_query { MessageKind::Query } else { MessageKind::Extended };
                self.handle_failure(error);
            }
            _ => self.close(Some(error)),
        }
    }

    /// Returns the time at which to prepare and run a statement, if it or its transaction has `AS OF SYSTEM TIME`.
    /// Roles and privileges are still those of the transaction's own snapshot.
    pub fn past_time(&self, statement: &Statement) -> Result<Option<PastTime>, SqlError> {
        self.block.past_time_of(statement, self.now.wall_us)
    }

    /// Adds a warning for the client.
    pub fn warn(&mut self, message: String) {
        self.block.warn(SqlState::WARNING, message);
    }

    /// Returns whether the current statement is a single-statement transaction.
    pub fn is_single_statement(&self) -> bool {
        self.work.as_ref().is_some_and(|work| work.alone)
    }

    /// Returns whether the current statement is being retried after a conflict.
    pub fn is_retry(&self) -> bool {
        self.work.as_ref().is_some_and(|work| !work.attempts.is_first_attempt())
    }

    /// Returns whether the transaction's isolation level is READ COMMITTED.
    pub fn reads_committed(&self) -> bool {
        self.block.uses_read_committed()
    }

    /// Returns the session's transaction status.
    pub fn phase(&self) -> TransactionStatus {
        self.block.transaction_status()
    }

    pub fn settings(&self) -> &Settings {
        self.block.settings()
    }

    /// Returns the context for parsing and formatting text values in this session and transaction.
    pub fn text_context<'a>(&'a self, catalog: &'a dyn CatalogLookup) -> TextContext<'a> {
        self.block.text_context(catalog)
    }

    /// Returns the session context that statements see.
    pub fn info(&self) -> &SessionInfo {
        self.block.session_info()
    }

    /// Returns the session context that statements see, so that the driver can set the process id, locks and
    /// cancellation flag.
    pub fn info_mut(&mut self) -> &mut SessionInfo {
        self.block.session_info_mut()
    }
}

/// Parses SQL text into statements, and reserves their memory against the session's limit.
fn parse_text(sql: &str, block: &TransactionBlock) -> Result<(Vec<Statement>, MemoryReservation), SqlError> {
    if sql.len() > SQL_STATEMENT_BYTES_MAX {
        let message = format!("the statement is {} bytes long; the limit is {SQL_STATEMENT_BYTES_MAX}", sql.len());
        return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
    }
    rockpool_sql::parse_with_limits(sql, &block.session_info().limits)
}

fn unknown_statement_error(name: &str) -> SqlError {
    let state = SqlState::INVALID_SQL_STATEMENT_NAME;
    SqlError::new(state, format!("prepared statement \"{name}\" does not exist"))
}
