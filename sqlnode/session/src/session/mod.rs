//! The machine: messages and answers in, replies and requests out.

mod extended;
mod statement;
mod transaction;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use rand_chacha::ChaCha12Rng;
use rand_chacha::rand_core::{Rng, SeedableRng};
use rockpool_base::Time;
use rockpool_proto::limits::{PG_PORTAL_BYTES_MAX, SQL_STATEMENT_BYTES_MAX};
use rockpool_sql::{CommandTag, HeldMemory, SessionInfo, SqlError, SqlState, Statement};
use rockpool_types::{CatalogLookup, TextContext};

use crate::block::{Block, Phase};
use crate::frontend::{Frontend, Target};
use crate::output::{Input, Now, Output, Ran, Reply, RowsTo, Run};
use crate::portal::{Portal, PreparedStatement};
use crate::settings::{Reported, Settings};
use statement::{Executed, Work};
use transaction::{Ending, Then};

/// What the session waits for.
#[derive(Debug, Default)]
enum Waits {
    /// A message of the client.
    #[default]
    Client,
    /// The client's rows for a COPY.
    CopyData,
    /// Whether a Sync follows.
    LookAhead,
    /// A transaction, for this.
    Begin(Then),
    /// A plan for a Parse.
    Prepare(String, Arc<Statement>),
    /// The end of the statement at hand.
    Run,
    /// Whether what it ran on was the latest state.
    Confirm(Box<Ran>),
    /// The beginning of a COPY, or a part of its rows.
    Copied,
    /// A savepoint, under this name.
    Mark(String),
    /// A commit.
    Commit(Ending),
    /// A pause before the statement at hand runs again.
    Pause,
    /// Nothing: the connection ends.
    Closed,
}

/// Which message is being answered, and so what follows an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Message {
    /// The rest of the query is dropped, and the next one may come.
    Query,
    /// Everything up to the next Sync is passed over.
    Extended,
    /// The next query may come.
    Sync,
}

/// A session after its login.
#[derive(Debug)]
pub struct SqlSession {
    block: Block,
    statements: BTreeMap<String, Arc<PreparedStatement>>,
    portals: BTreeMap<String, Portal>,
    outputs: VecDeque<Output>,
    waits: Waits,
    message: Message,
    /// The rest of a simple query.
    query: std::vec::IntoIter<Statement>,
    /// What its statements take.
    query_memory: HeldMemory,
    /// What the statement takes that is being prepared.
    parsing: HeldMemory,
    /// It was one statement.
    single: bool,
    work: Option<Work>,
    /// An error in the extended protocol: everything up to Sync is passed over.
    skipping: bool,
    /// Something was executed in the pipeline's transaction: it can't be tried again as a whole.
    executed: bool,
    /// The store's transaction is there.
    begun: bool,
    now: Now,
    chance: ChaCha12Rng,
    /// What the client was told of the settings.
    told: Vec<Reported>,
    told_version: u64,
}

impl SqlSession {
    /// A session of that role, which may be a superuser, in that database. The seed must be one that nobody can guess: what
    /// statements draw, such as `gen_random_uuid()`, comes from it.
    pub fn new(user: &str, superuser: bool, database: &str, settings: Settings, seed: [u8; 32]) -> Self {
        let mut session = SqlSession {
            block: Block::new(user, superuser, database, settings),
            statements: BTreeMap::new(),
            portals: BTreeMap::new(),
            outputs: VecDeque::new(),
            waits: Waits::Client,
            message: Message::Extended,
            query: Vec::new().into_iter(),
            query_memory: HeldMemory::default(),
            parsing: HeldMemory::default(),
            single: false,
            work: None,
            skipping: false,
            executed: false,
            begun: false,
            now: Now::default(),
            chance: ChaCha12Rng::from_seed(seed),
            told: Vec::new(),
            told_version: u64::MAX,
        };
        session.ready();
        session
    }

    /// Takes what happened. Outputs must have been drained before.
    pub fn handle_input(&mut self, now: Now, input: Input) {
        self.now = now;
        let handled = match (std::mem::take(&mut self.waits), input) {
            (Waits::Client, Input::Client(message)) => self.client(message),
            (Waits::CopyData, Input::Client(message)) => self.copy_message(message),
            (Waits::Client | Waits::CopyData, Input::TimedOut) => {
                let message = "terminating connection due to idle-in-transaction timeout";
                self.close(Some(SqlError::new(SqlState::IDLE_IN_TRANSACTION_SESSION_TIMEOUT, message)));
                Ok(())
            }
            (Waits::LookAhead, Input::SyncFollows(follows)) => {
                self.work.iter_mut().for_each(|work| work.alone = follows);
                self.in_transaction(Then::Run);
                Ok(())
            }
            (Waits::Begin(then), Input::Began(began)) => self.began(then, began),
            (Waits::Prepare(name, statement), Input::Prepared(prepared)) => prepared.and_then(|prepared| {
                self.outputs.push_back(Output::Stop);
                self.parsed(name, Some(statement), Some(prepared))
            }),
            (Waits::Run, Input::Ran(ran)) => self.ran(ran),
            (Waits::Confirm(ran), Input::Confirmed(latest)) => self.confirmed(*ran, latest),
            (Waits::Copied, Input::Copied(copied)) => copied.map(|()| self.waits = Waits::CopyData),
            (Waits::Mark(name), Input::Marked(marked)) => marked.and_then(|writes| {
                self.block.marked(name, writes)?;
                self.did(CommandTag::Command("SAVEPOINT"));
                Ok(())
            }),
            (Waits::Commit(ending), Input::Committed(committed)) => self.committed(ending, committed),
            (Waits::Pause, Input::Resumed(resumed)) => resumed.map(|()| self.in_transaction(Then::Run)),
            (Waits::Closed, _) => {
                self.waits = Waits::Closed;
                Ok(())
            }
            (waits, input) => {
                debug_assert!(false, "{input:?} while the session waits for {waits:?}");
                self.close(Some(SqlError::internal("the session was told what it had not asked for")));
                Ok(())
            }
        };
        if let Err(error) = handled {
            self.failed(error);
        }
    }

    /// What the driver is to do next. One that asks for an answer is the last until it has it. The next statement of a query
    /// begins when all of the one before is carried out.
    pub fn poll_output(&mut self) -> Option<Output> {
        while self.outputs.is_empty() && self.message == Message::Query && matches!(self.waits, Waits::Client) {
            match self.query.next() {
                None => self.ready(),
                Some(statement) => {
                    if let Err(error) = self.perform(Arc::new(statement), None) {
                        self.failed(error);
                    }
                }
            }
        }
        self.outputs.pop_front()
    }

    /// When to call [`handle_input`](Self::handle_input) with [`Input::TimedOut`] if the client says nothing: an open block
    /// waits for so long.
    pub fn poll_timeout(&self) -> Option<Time> {
        if self.block.phase() == Phase::Idle || !matches!(self.waits, Waits::Client | Waits::CopyData) {
            return None;
        }
        self.block.settings().idle_in_transaction_timeout().map(|limit| self.now.time.after(limit))
    }

    fn reply(&mut self, reply: Reply) {
        self.outputs.push_back(Output::Reply(reply));
    }

    fn client(&mut self, message: Frontend) -> Result<(), SqlError> {
        if self.skipping && !matches!(message, Frontend::Sync | Frontend::Terminate) {
            return Ok(());
        }
        self.message = match message {
            Frontend::Query(_) | Frontend::FunctionCall => Message::Query,
            Frontend::Sync => Message::Sync,
            _ => Message::Extended,
        };
        match message {
            Frontend::Query(sql) => self.simple_query(&sql)?,
            Frontend::Parse { name, sql, types } => self.parse(name, &sql, &types)?,
            Frontend::Bind(bind) => self.bind(&bind)?,
            Frontend::Describe(target, name) => self.describe(target, &name)?,
            Frontend::Execute { portal, rows_max } => self.execute(portal, usize::try_from(rows_max).unwrap_or(0))?,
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
                match self.block.phase() {
                    Phase::Implicit => self.commit(Ending::Pipeline),
                    _ => self.ready(),
                }
            }
            Frontend::CopyData(_) | Frontend::CopyDone | Frontend::CopyFail(_) => {}
            // It stands for itself as a query does: the client waits for what follows without a Sync.
            Frontend::FunctionCall => return Err(SqlError::unsupported("the function call message")),
            Frontend::Password(_) => self.violation("unexpected password message"),
            Frontend::Terminate => self.close(None),
        }
        Ok(())
    }

    fn violation(&mut self, message: &str) {
        self.close(Some(SqlError::new(SqlState::PROTOCOL_VIOLATION, message)));
    }

    fn close(&mut self, why: Option<SqlError>) {
        self.waits = Waits::Closed;
        self.outputs.push_back(Output::Close(why.map(Box::new)));
    }

    /// The simple protocol: any number of statements, one transaction unless they say otherwise.
    fn simple_query(&mut self, sql: &str) -> Result<(), SqlError> {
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

    fn start(&mut self) {
        let timeout = self.block.settings().statement_timeout();
        self.outputs.push_back(Output::Start { timeout });
    }

    /// What one more portal or cursor may keep of its rows: all of a session's together have one bound.
    fn bytes_left(&self) -> usize {
        let held: usize = self.portals.values().map(Portal::bytes_held).sum();
        PG_PORTAL_BYTES_MAX.saturating_sub(held + self.block.cursors().bytes())
    }

    /// Tells the client of an error. An implicit transaction ends by it; a block can only be ended.
    fn failed(&mut self, error: SqlError) {
        (self.work, self.parsing) = (None, HeldMemory::default());
        self.tell_notices();
        self.reply(Reply::Error(Box::new(error)));
        self.block.failed();
        match self.block.phase() {
            Phase::Idle => self.roll_back(),
            _ => self.outputs.push_back(Output::BlockFailed),
        }
        match self.message {
            Message::Query => self.query = Vec::new().into_iter(),
            Message::Extended => self.skipping = true,
            Message::Sync => self.ready(),
        }
    }

    fn tell_notices(&mut self) {
        for notice in self.block.take_notices() {
            self.reply(Reply::Notice(notice));
        }
    }

    /// Reports changed settings and says that the next query may come. Portals end with their transaction.
    fn ready(&mut self) {
        self.message = Message::Extended;
        (self.query, self.query_memory) = (Vec::new().into_iter(), HeldMemory::default());
        if self.block.phase() == Phase::Idle {
            self.portals.clear();
            self.executed = false;
        }
        if self.told_version != self.block.settings_version() {
            let reported = self.block.settings().reported();
            for one in reported.iter().filter(|one| !self.told.contains(one)) {
                self.outputs.push_back(Output::Reply(Reply::Setting(one.clone())));
            }
            self.told = reported;
            self.told_version = self.block.settings_version();
        }
        self.reply(Reply::Ready(self.block.phase()));
        self.outputs.push_back(Output::Flush);
    }

    /// Gives the statement at hand its time and fresh randomness. A driver that runs several for one output, as a COPY in
    /// parts, calls it between them: two must not draw the same.
    pub fn stamp(&mut self) {
        let info = self.block.info_mut();
        info.statement_time_us = self.now.wall_us;
        self.chance.fill_bytes(&mut info.random_seed);
    }

    /// The statement that [`Output::Run`] is about.
    pub fn at_hand(&self) -> Option<Run<'_>> {
        let Work { statement, executed, rows, tentative, .. } = self.work.as_ref()?;
        let describe = executed.is_none() && !matches!(rows, RowsTo::Cursor { .. });
        let run =
            Run { statement, prepared: None, params: &[], formats: &[], describe, rows: *rows, tentative: *tentative };
        Some(match executed {
            None => run,
            Some(Executed { portal, .. }) => Run {
                prepared: portal.statement.prepared.as_ref(),
                params: &portal.params,
                formats: &portal.formats,
                ..run
            },
        })
    }

    /// Adds a warning for the client.
    pub fn warn(&mut self, message: String) {
        self.block.remark(SqlState::WARNING, message);
    }

    /// Whether the statement at hand is a transaction by itself.
    pub fn is_alone(&self) -> bool {
        self.work.as_ref().is_some_and(|work| work.alone)
    }

    /// Whether the statement at hand has lost against another transaction before.
    pub fn is_repeated(&self) -> bool {
        self.work.as_ref().is_some_and(|work| !work.attempts.is_first())
    }

    /// Whether the transaction is READ COMMITTED.
    pub fn reads_committed(&self) -> bool {
        self.block.reads_committed()
    }

    /// Where the session stands.
    pub fn phase(&self) -> Phase {
        self.block.phase()
    }

    /// The settings.
    pub fn settings(&self) -> &Settings {
        self.block.settings()
    }

    /// What reading and writing values as text depends on, in this session and transaction.
    pub fn text_context<'a>(&'a self, catalog: &'a dyn CatalogLookup) -> TextContext<'a> {
        self.block.text_context(catalog)
    }

    /// What statements are told of the session.
    pub fn info(&self) -> &SessionInfo {
        self.block.info()
    }

    /// What statements are told of the session, for the driver to add what it alone knows: the process, the locks, the
    /// switch that stops a statement.
    pub fn info_mut(&mut self) -> &mut SessionInfo {
        self.block.info_mut()
    }
}

/// The statements of a text, and what they take on the session's account.
fn parse_text(sql: &str, block: &Block) -> Result<(Vec<Statement>, HeldMemory), SqlError> {
    if sql.len() > SQL_STATEMENT_BYTES_MAX {
        let message = format!("a statement of {} bytes; {SQL_STATEMENT_BYTES_MAX} are the most", sql.len());
        return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
    }
    rockpool_sql::parse_within(sql, &block.info().limits.memory)
}

fn no_statement(name: &str) -> SqlError {
    let state = SqlState::INVALID_SQL_STATEMENT_NAME;
    SqlError::new(state, format!("prepared statement \"{name}\" does not exist"))
}
