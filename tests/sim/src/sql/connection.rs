//! One connection: the session that ships, and the driver around it, as `sqlnode/src/pg` has it.
//!
//! Statements run at once on the simulator's thread. To begin and to commit takes the engine's answer, so these go out as
//! what the connection [`Wants`], and it goes on when it is told.

use super::store::Tables;
use super::work::Texts;
use rockpool_engine::{NodeId, Timestamp, TxnId};
use rockpool_session::{Frontend, Input, Now, Output, Phase, Ran, Reply, RowsTo, Settings, SqlSession};
use rockpool_sql::{Caches, CommandTag, Row, SqlError, Store, execute, prepare, refreshed};
use rockpool_types::encode_text;
use std::collections::VecDeque;
use std::time::Duration;

use crate::history::Fate;

/// What a client is told, as far as it looks.
#[derive(Debug)]
pub(super) enum Said {
    Row(Texts),
    /// A statement ended well.
    Done,
    Error(Box<SqlError>),
    Ready(Phase),
}

/// What keeps a connection from going on.
pub(super) enum Wants {
    /// A transaction of the store.
    Begin,
    /// One at whatever the node has applied.
    BeginLocal,
    /// The outcome of this one.
    Commit(Box<Tables>),
    /// A pause.
    Pause(Duration),
    /// The client's next message.
    Client,
    /// Nothing: the session has closed it.
    Closed(Option<Box<SqlError>>),
}

/// What the engine says of the latest transaction. A client would not know; the history's checker asks for it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Witness {
    pub(super) txn: TxnId,
    pub(super) read_timestamp: Timestamp,
    pub(super) fate: Fate,
}

pub(super) struct Connection {
    pub(super) node: NodeId,
    /// Of the node: a process that dies takes its connections along.
    pub(super) life: u64,
    pub(super) witness: Option<Witness>,
    /// The latest transaction may have read a stale state.
    pub(super) tentative: bool,
    /// A begin is under way to find out whether it has.
    confirming: bool,
    session: SqlSession,
    store: Option<Tables>,
    messages: VecDeque<Frontend>,
    said: Vec<Said>,
    /// How much had been said when the statement at hand began.
    said_before: usize,
}

/// How the session goes on after an output.
enum Next {
    Output,
    Answer(Input),
    Wait(Wants),
}

impl Connection {
    pub(super) fn new(node: NodeId, life: u64, seed: [u8; 32]) -> Connection {
        Connection {
            node,
            life,
            witness: None,
            tentative: false,
            confirming: false,
            session: SqlSession::new("root", true, "rockpool", Settings::default(), seed),
            store: None,
            messages: VecDeque::new(),
            said: Vec::new(),
            said_before: 0,
        }
    }

    /// Messages of the client arrive.
    pub(super) fn receive(&mut self, messages: Vec<Frontend>) {
        self.messages.extend(messages);
    }

    /// What waits to be told.
    pub(super) fn said(&self) -> &[Said] {
        &self.said
    }

    /// What the client is told since it was asked last.
    pub(super) fn take_said(&mut self) -> Vec<Said> {
        std::mem::take(&mut self.said)
    }

    /// The store's transaction has begun, or has not.
    pub(super) fn began(&mut self, now: Now, txn: TxnId, begun: Result<(Tables, Timestamp), SqlError>) {
        if std::mem::take(&mut self.confirming) {
            let latest = begun.map(|(_, latest)| self.witness.is_some_and(|witness| witness.read_timestamp == latest));
            return self.session.handle_input(now, Input::Confirmed(latest));
        }
        let begun = begun.map(|(tables, read_timestamp)| {
            self.witness = Some(Witness { txn, read_timestamp, fate: Fate::Aborted });
            self.store = Some(tables);
            self.tentative = self.session.at_hand().is_some_and(|run| run.tentative);
        });
        self.session.handle_input(now, Input::Began(begun));
    }

    /// The commit has ended.
    pub(super) fn committed(&mut self, now: Now, fate: Fate, committed: Result<(), SqlError>) {
        self.witness.iter_mut().for_each(|witness| witness.fate = fate);
        self.session.handle_input(now, Input::Committed(committed));
    }

    /// The pause is over.
    pub(super) fn resumed(&mut self, now: Now) {
        self.session.handle_input(now, Input::Resumed(Ok(())));
    }

    /// Goes on as far as it can.
    pub(super) fn go_on(&mut self, now: Now, caches: &Caches) -> Wants {
        loop {
            while let Some(output) = self.session.poll_output() {
                match self.carry_out(output, caches) {
                    Next::Output => {}
                    Next::Answer(input) => self.session.handle_input(now, input),
                    Next::Wait(wants) => return wants,
                }
            }
            match self.messages.pop_front() {
                Some(message) => self.session.handle_input(now, Input::Client(message)),
                None => return Wants::Client,
            }
        }
    }

    fn carry_out(&mut self, output: Output, caches: &Caches) -> Next {
        match output {
            Output::Reply(reply) => self.say(reply),
            Output::Start { .. } => self.said_before = self.said.len(),
            Output::Flush
            | Output::Stop
            | Output::Finished { .. }
            | Output::BlockFailed
            | Output::Release(_)
            | Output::Unlock => {}
            Output::LookAhead => {
                return Next::Answer(Input::SyncFollows(self.messages.front() == Some(&Frontend::Sync)));
            }
            Output::BeginLocal => return Next::Wait(Wants::BeginLocal),
            Output::Confirm => {
                self.confirming = true;
                return Next::Wait(Wants::Begin);
            }
            Output::Begin => {
                self.store = None;
                return Next::Wait(Wants::Begin);
            }
            Output::Prepare { statement, hints } => {
                let prepared = match &self.store {
                    Some(store) => prepare(&statement, store, self.session.info(), caches, &hints),
                    None => Err(not_begun()),
                };
                return Next::Answer(Input::Prepared(prepared));
            }
            Output::Run => {
                let ran = Ran::done(self.run(caches));
                let wrote = self.store.as_ref().is_some_and(|store| !store.is_read_only());
                return Next::Answer(Input::Ran(Ran { wrote, ..ran }));
            }
            Output::Unsay => self.said.truncate(self.said_before),
            Output::Again(pause) => return Next::Wait(Wants::Pause(pause)),
            Output::Commit => return self.commit(caches),
            Output::Rollback => self.store = None,
            Output::Mark(_) => {
                let marked = self.store.as_mut().map(Store::savepoint).ok_or_else(not_begun);
                return Next::Answer(Input::Marked(marked));
            }
            Output::RollbackTo(_, writes) => {
                if let Some(store) = &mut self.store {
                    store.rollback_to(writes);
                }
            }
            Output::Fetch { .. } | Output::CopyOut(_) | Output::CopyEnd | Output::Role(_) => {
                return Next::Answer(Input::Ran(Ran::done(Err(left_out()))));
            }
            Output::CopyIn(_) | Output::CopyData(_) => return Next::Answer(Input::Copied(Err(left_out()))),
            Output::Close(why) => return Next::Wait(Wants::Closed(why)),
        }
        Next::Output
    }

    fn say(&mut self, reply: Reply) {
        self.said.extend(match reply {
            Reply::Complete(_) => Some(Said::Done),
            Reply::Error(error) => Some(Said::Error(error)),
            Reply::Ready(phase) => Some(Said::Ready(phase)),
            _ => None,
        });
    }

    fn commit(&mut self, caches: &Caches) -> Next {
        let Some(store) = self.store.take() else { return Next::Answer(Input::Committed(Ok(()))) };
        let info = self.session.info();
        if rockpool_sql::has_deferred(info)
            && let Err(error) = rockpool_sql::check_deferred(&store, info, caches)
        {
            return Next::Answer(Input::Committed(Err(error)));
        }
        if store.is_read_only() {
            // It saw a consistent picture, and that is all.
            self.witness.iter_mut().for_each(|witness| witness.fate = Fate::Read(witness.read_timestamp));
            return Next::Answer(Input::Committed(Ok(())));
        }
        // From here on nobody knows, until somebody says so.
        self.witness.iter_mut().for_each(|witness| witness.fate = Fate::Unknown);
        Next::Wait(Wants::Commit(Box::new(store)))
    }

    /// Runs the statement at hand.
    fn run(&mut self, caches: &Caches) -> Result<CommandTag, SqlError> {
        let store = self.store.as_mut().ok_or_else(not_begun)?;
        let run = self.session.at_hand().ok_or_else(|| SqlError::internal("no statement is at hand"))?;
        if run.rows != RowsTo::Client {
            return Err(left_out());
        }
        let info = self.session.info();
        let prepared = match run.prepared {
            Some(prepared) => refreshed(prepared, store, info, caches)?,
            None => prepare(run.statement, store, info, caches, &[])?,
        };
        let mut rows: Vec<Row> = Vec::new();
        let done = execute(&prepared, run.params, store, info, &mut rows)?;
        let names = prepared.names(info);
        let context = self.session.text_context(&*names);
        let columns = prepared.columns().unwrap_or_default();
        self.said.extend(rows.iter().map(|row| {
            let texts = row.iter().zip(columns);
            let text = |(value, column): (&rockpool_sql::Value, &rockpool_sql::Column)| {
                (!value.is_null()).then(|| encode_text(value, &column.ty, &context))
            };
            Said::Row(texts.map(text).collect())
        }));
        Ok(done)
    }
}

fn not_begun() -> SqlError {
    SqlError::internal("no transaction was begun")
}

/// Cursors, COPY, roles: no client here asks for them.
fn left_out() -> SqlError {
    SqlError::unsupported("this statement in the simulator")
}
