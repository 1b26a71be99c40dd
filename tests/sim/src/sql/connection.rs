//! A simulated SQL connection: the production session and store, with a driver that mirrors `sqlnode/server/pgwire/src/pg`.
//!
//! Statements run synchronously on the simulator's thread. For anything that needs the engine or takes time, the
//! connection returns a [`WaitingFor`], and is resumed with a [`Wakeup`].

use super::workload::TextRow;
use crate::history::TxnOutcome;
use rockpool_engine::{CommitRequest, LockCall, LockOutcome, NodeId, Timestamp, Transaction, TxnId};
use rockpool_session::{
    Action, AdvanceTarget, Event, Frontend, Input, IsolationInput, IsolationOutput, Now, Output, Reply, RowDestination,
    Settings, SqlSession, StatementResult, TransactionStatus,
};
use rockpool_sql::{Caches, Column, CommandTag, Row, SqlError, SqlState, Value, execute, prepare, replan_if_stale};
use rockpool_sqlstore::{CommitStep, EngineStore, UNLOCK_TIMEOUT, store_error};
use rockpool_types::encode_text;
use std::collections::VecDeque;
use std::time::Duration;

/// The parts of a server response that simulated clients examine.
#[derive(Debug)]
pub(super) enum ServerResponse {
    Row(TextRow),
    /// A statement completed successfully, on the snapshot with this timestamp.
    Done(Timestamp),
    Error(Box<SqlError>),
    Ready(TransactionStatus),
}

/// The event that a connection is waiting for.
pub(super) enum WaitingFor {
    /// The client's next message.
    Client,
    /// A snapshot with everything that is committed now.
    LatestSnapshot,
    /// A snapshot of the node's applied state, without asking the leader.
    LocalSnapshot,
    /// The same, for a statement whose lock grant is to confirm its result.
    StaleSnapshot,
    /// The snapshot at which row locks were granted.
    GrantedSnapshot(Timestamp),
    /// The keys that were written between two snapshots.
    WrittenKeys { since: Timestamp, until: Timestamp },
    /// The answer to a lock call, or the timeout.
    Locks { call: LockCall, timeout: Option<Duration> },
    /// The answer to the lock call that ends a read-only transaction.
    ReadOnlyCommit(LockCall),
    /// The outcome of a commit.
    Commit { commit: Box<CommitRequest>, holds_locks: bool },
    /// The end of a retry backoff.
    Pause(Duration),
    /// Nothing, because the session closed the connection.
    Closed(Option<Box<SqlError>>),
}

/// The event that resumes a connection.
pub(super) enum Wakeup {
    Messages(Vec<Frontend>),
    /// A snapshot, with a number that is unique in the run for use if the snapshot begins a transaction.
    Snapshot(Result<Box<Transaction>, SqlError>, u64),
    /// The keys that were written between two snapshots, if the node still knows them.
    WrittenKeys(Option<Vec<Vec<u8>>>),
    Locks(Result<(LockOutcome, Timestamp), SqlError>),
    Committed(TxnOutcome, Result<(), SqlError>),
    PauseEnded,
}

/// The operation that the next [`Wakeup`] continues.
#[derive(Default)]
enum Suspended {
    #[default]
    Idle,
    Begin,
    Confirm,
    /// The transaction is moving to a newer snapshot, and waits for that snapshot.
    Advance {
        dropped_reads: bool,
    },
    /// The transaction is moving to a newer snapshot, and waits for the list of keys written up to it.
    Validate {
        dropped_reads: bool,
        newer: Box<Transaction>,
    },
    Lock,
    /// A rollback, waiting for its locks to be released.
    Unlock {
        ends_transaction: bool,
    },
    ReadOnlyCommit,
    Commit {
        holds_locks: bool,
    },
    Pause,
}

/// The engine's id, timestamp and outcome for the latest transaction. A real client cannot see them, but the history
/// checker needs them.
#[derive(Clone, Copy, Debug)]
pub(super) struct TxnInfo {
    pub(super) txn: TxnId,
    /// The timestamp of the transaction's current snapshot.
    pub(super) read_timestamp: Timestamp,
    pub(super) fate: TxnOutcome,
}

pub(super) struct Connection {
    pub(super) node: NodeId,
    /// The node's incarnation. The connection is lost if that process dies.
    pub(super) incarnation: u64,
    pub(super) txn_info: Option<TxnInfo>,
    /// Whether the latest transaction may have read stale state.
    pub(super) tentative: bool,
    /// The newest commit when the current statement took a stale snapshot. Its result must hold there too.
    pub(super) confirmed_at: Timestamp,
    session: SqlSession,
    suspended: Suspended,
    store: Option<EngineStore>,
    /// The latest transaction's id as a lock owner.
    owner: u64,
    /// Whether the engine knows the lock owner `owner`, and so must be told when its transaction ends.
    owner_is_live: bool,
    /// Lock owners that have ended, of which the engine has not been told yet.
    ended_owners: Vec<u64>,
    messages: VecDeque<Frontend>,
    responses: Vec<ServerResponse>,
    /// The number of buffered responses when the current statement began.
    responses_before_statement: usize,
}

/// The driver's next step after handling a session's action.
enum Next {
    Action,
    Answer(Event),
    Wait(WaitingFor),
}

fn answer(event: impl Into<Event>) -> Result<Next, SqlError> {
    Ok(Next::Answer(event.into()))
}

impl Connection {
    pub(super) fn new(node: NodeId, incarnation: u64, settings: Settings, seed: [u8; 32]) -> Connection {
        Connection {
            node,
            incarnation,
            txn_info: None,
            tentative: false,
            confirmed_at: Timestamp::ZERO,
            session: SqlSession::new("root", true, "rockpool", settings, seed),
            suspended: Suspended::Idle,
            store: None,
            owner: 0,
            owner_is_live: false,
            ended_owners: Vec::new(),
            messages: VecDeque::new(),
            responses: Vec::new(),
            responses_before_statement: 0,
        }
    }

    /// Handles an event, and drives the session until it has to wait. An error means that the session asked for
    /// something impossible.
    pub(super) fn resume(&mut self, now: Now, caches: &Caches, wakeup: Wakeup) -> Result<WaitingFor, SqlError> {
        let mut next = self.handle_wakeup(wakeup)?;
        loop {
            match next {
                Next::Action => {}
                Next::Answer(event) => self.session.handle_event(now, event),
                Next::Wait(waiting) => return Ok(waiting),
            }
            next = match self.session.poll_action() {
                Some(Action::Session(output)) => self.execute_output(output, caches)?,
                Some(Action::Isolation(output)) => self.isolate(output)?,
                None => match self.messages.pop_front() {
                    Some(message) => Next::Answer(Input::Client(message).into()),
                    None => Next::Wait(WaitingFor::Client),
                },
            };
        }
    }

    /// Removes and returns the buffered responses.
    pub(super) fn take_responses(&mut self) -> Vec<ServerResponse> {
        std::mem::take(&mut self.responses)
    }

    /// Removes and returns the lock owners that have ended.
    pub(super) fn take_ended_owners(&mut self) -> Vec<u64> {
        std::mem::take(&mut self.ended_owners)
    }

    /// Returns the responses not yet delivered to the client.
    pub(super) fn responses(&self) -> &[ServerResponse] {
        &self.responses
    }

    /// Returns the timestamp at which the current statement's result must hold.
    pub(super) fn statement_timestamp(&self) -> Timestamp {
        self.txn_info.map_or(Timestamp::ZERO, |txn_info| txn_info.read_timestamp).max(self.confirmed_at)
    }

    /// Returns whether the session's isolation level is READ COMMITTED.
    pub(super) fn reads_committed(&self) -> bool {
        self.session.reads_committed()
    }

    fn handle_wakeup(&mut self, wakeup: Wakeup) -> Result<Next, SqlError> {
        match (std::mem::take(&mut self.suspended), wakeup) {
            (Suspended::Idle, Wakeup::Messages(messages)) => {
                self.messages.extend(messages);
                Ok(Next::Action)
            }
            (Suspended::Begin, Wakeup::Snapshot(snapshot, number)) => {
                answer(Input::Began(snapshot.map(|snapshot| self.begin(*snapshot, number))))
            }
            (Suspended::Confirm, Wakeup::Snapshot(latest, _)) => {
                let own = self.store()?.read_timestamp();
                answer(Input::Confirmed(latest.map(|latest| latest.read_timestamp() == own)))
            }
            (Suspended::Advance { dropped_reads }, Wakeup::Snapshot(Err(error), _)) => {
                answer(IsolationInput::Advanced { result: Err(error), dropped_reads })
            }
            (Suspended::Advance { dropped_reads }, Wakeup::Snapshot(Ok(newer), _)) => {
                let transaction = self.store()?.transaction_mut();
                let (since, until) = (transaction.read_timestamp(), newer.read_timestamp());
                if transaction.advances_cheaply() || until <= since {
                    return self.advance(*newer, None, dropped_reads);
                }
                self.wait(Suspended::Validate { dropped_reads, newer }, WaitingFor::WrittenKeys { since, until })
            }
            (Suspended::Validate { dropped_reads, newer }, Wakeup::WrittenKeys(keys)) => {
                self.advance(*newer, keys, dropped_reads)
            }
            (Suspended::Lock, Wakeup::Locks(reply)) => {
                let store = self.store()?;
                answer(IsolationInput::Locked(reply.and_then(|(outcome, at)| store.lock_answered(outcome, at))))
            }
            (Suspended::Unlock { ends_transaction }, Wakeup::Locks(reply)) => {
                if let Ok((outcome, at)) = reply {
                    // Ignore the result: if the transaction's row locks were lost, the next statement or the commit
                    // reports it.
                    let _ = self.store()?.lock_answered(outcome, at);
                }
                if ends_transaction {
                    self.drop_transaction();
                }
                Ok(Next::Action)
            }
            (Suspended::ReadOnlyCommit, Wakeup::Locks(reply)) => {
                let store = self.store()?;
                let released = reply.and_then(|(outcome, at)| store.lock_answered(outcome, at));
                let fate =
                    if released.is_ok() { TxnOutcome::Read(store.read_timestamp()) } else { TxnOutcome::Aborted };
                self.commit_ended(fate, released.map(drop))
            }
            (Suspended::Commit { holds_locks }, Wakeup::Committed(fate, committed)) => {
                // A successful commit with a lock ticket has released the locks.
                self.owner_is_live &= !(holds_locks && committed.is_ok());
                self.commit_ended(fate, committed)
            }
            (Suspended::Pause, Wakeup::PauseEnded) => answer(Input::Resumed(Ok(()))),
            _ => Err(SqlError::internal("the connection was woken by an event that it did not wait for")),
        }
    }

    fn execute_output(&mut self, output: Output, caches: &Caches) -> Result<Next, SqlError> {
        match output {
            Output::Reply(reply) => self.buffer_reply(reply),
            Output::Start { .. } => {
                (self.responses_before_statement, self.confirmed_at) = (self.responses.len(), Timestamp::ZERO);
            }
            Output::Flush | Output::Stop | Output::Finished { .. } | Output::Unlock => {}
            Output::LookAhead => return answer(Input::SyncFollows(self.messages.front() == Some(&Frontend::Sync))),
            Output::Begin => {
                self.drop_transaction();
                return self.wait(Suspended::Begin, WaitingFor::LatestSnapshot);
            }
            Output::BeginLocal => {
                self.drop_transaction();
                return self.wait(Suspended::Begin, WaitingFor::LocalSnapshot);
            }
            Output::Confirm => return self.wait(Suspended::Confirm, WaitingFor::LatestSnapshot),
            Output::Prepare { statement, hints } => {
                let store = self.store.as_ref().ok_or_else(no_transaction_error)?;
                return answer(Input::Prepared(prepare(&statement, store, self.session.info(), caches, &hints)));
            }
            Output::Run => {
                let result = StatementResult::done(self.run_current_statement(caches));
                return answer(IsolationInput::Executed(result, self.store()?.state()));
            }
            Output::Unsay => self.responses.truncate(self.responses_before_statement),
            Output::Again(pause) => return self.wait(Suspended::Pause, WaitingFor::Pause(pause)),
            Output::Commit => return self.commit(caches),
            Output::Rollback => {
                self.store.iter_mut().for_each(EngineStore::clear_savepoints);
                return self.release_locks(true);
            }
            Output::BlockFailed => return self.release_locks(false),
            Output::Mark(name) => return answer(Input::Marked(Ok(self.store()?.create_savepoint(&name)))),
            Output::RollbackTo(name, writes) => {
                self.store()?.rollback_to_savepoint(&name, writes);
                return self.release_locks(false);
            }
            Output::Release(name) => self.store()?.release_savepoint(&name),
            Output::Fetch { .. }
            | Output::CopyOut(_)
            | Output::CopyIn(_)
            | Output::CopyData(_)
            | Output::CopyEnd
            | Output::Role(_) => return Err(not_simulated_error()),
            Output::Close(why) => return Ok(Next::Wait(WaitingFor::Closed(why))),
        }
        Ok(Next::Action)
    }

    fn isolate(&mut self, output: IsolationOutput) -> Result<Next, SqlError> {
        let store = self.store.as_mut().ok_or_else(no_transaction_error)?;
        match output {
            // Clients parse each statement again. Without a new snapshot for that, it is as if they had done so earlier.
            IsolationOutput::Advance { .. } if self.session.current_statement().is_none() => {
                return answer(IsolationInput::Advanced { result: Ok(()), dropped_reads: false });
            }
            IsolationOutput::Advance { to, drop_reads } => {
                let dropped_reads = drop_reads && store.try_drop_reads();
                let snapshot = match to {
                    AdvanceTarget::Latest if self.session.try_stale_snapshot() => WaitingFor::StaleSnapshot,
                    AdvanceTarget::Latest => WaitingFor::LatestSnapshot,
                    AdvanceTarget::LockGrant => WaitingFor::GrantedSnapshot(store.granted_at()),
                };
                return self.wait(Suspended::Advance { dropped_reads }, snapshot);
            }
            IsolationOutput::CheckRole { baseline } => {
                if baseline {
                    store.settle_baseline();
                }
                return answer(IsolationInput::RoleChecked(Ok(())));
            }
            IsolationOutput::BeginStatement { single } => store.begin_statement(0, single),
            IsolationOutput::Lock { timeout } => {
                let call = self.lock_call()?;
                return self.wait(Suspended::Lock, WaitingFor::Locks { call, timeout });
            }
            IsolationOutput::ForgetStatementReads => store.forget_statement_reads(),
            IsolationOutput::UndoStatement => store.undo_statement(),
            IsolationOutput::DropTransaction => self.drop_transaction(),
            IsolationOutput::UndoAdvisoryLocks => {}
            IsolationOutput::AllocateValues(_)
            | IsolationOutput::AllocateInTransaction(_)
            | IsolationOutput::AbandonExecution => return Err(not_simulated_error()),
        }
        Ok(Next::Action)
    }

    fn wait(&mut self, suspended: Suspended, waiting: WaitingFor) -> Result<Next, SqlError> {
        self.suspended = suspended;
        Ok(Next::Wait(waiting))
    }

    fn store(&mut self) -> Result<&mut EngineStore, SqlError> {
        self.store.as_mut().ok_or_else(no_transaction_error)
    }

    fn begin(&mut self, snapshot: Transaction, number: u64) {
        let read_timestamp = snapshot.read_timestamp();
        let txn = TxnId(((u128::from(read_timestamp.0) << 64) | u128::from(number)).to_be_bytes());
        self.txn_info = Some(TxnInfo { txn, read_timestamp, fate: TxnOutcome::Aborted });
        self.store = Some(EngineStore::new(snapshot));
        self.owner = number;
        self.tentative = self.session.current_statement().is_some_and(|run| run.tentative);
    }

    fn advance(
        &mut self,
        newer: Transaction,
        written: Option<Vec<Vec<u8>>>,
        dropped_reads: bool,
    ) -> Result<Next, SqlError> {
        let transaction = self.store()?.transaction_mut();
        let result = match transaction.advance(newer, written) {
            Ok(None) => Ok(()),
            Ok(Some(_)) => Err(serialization_failure("another transaction changed what it used")),
            Err(error) => Err(store_error(error).into()),
        };
        let read_timestamp = transaction.read_timestamp();
        self.txn_info.iter_mut().for_each(|txn_info| txn_info.read_timestamp = read_timestamp);
        answer(IsolationInput::Advanced { result, dropped_reads })
    }

    fn lock_call(&mut self) -> Result<LockCall, SqlError> {
        self.owner_is_live = true;
        let owner = self.owner;
        Ok(self.store()?.lock_call(owner))
    }

    /// Releases the row locks taken since the last savepoint.
    fn release_locks(&mut self, ends_transaction: bool) -> Result<Next, SqlError> {
        if self.store.as_mut().is_some_and(EngineStore::drop_locks_since_savepoint) {
            let waiting = WaitingFor::Locks { call: self.lock_call()?, timeout: Some(UNLOCK_TIMEOUT) };
            return self.wait(Suspended::Unlock { ends_transaction }, waiting);
        }
        if ends_transaction {
            self.drop_transaction();
        }
        Ok(Next::Action)
    }

    fn drop_transaction(&mut self) {
        self.store = None;
        if std::mem::take(&mut self.owner_is_live) {
            self.ended_owners.push(self.owner);
        }
    }

    fn buffer_reply(&mut self, reply: Reply) {
        let snapshot = self.statement_timestamp();
        self.responses.extend(match reply {
            Reply::Complete(_) => Some(ServerResponse::Done(snapshot)),
            Reply::Error(error) => Some(ServerResponse::Error(error)),
            Reply::Ready(phase) => Some(ServerResponse::Ready(phase)),
            _ => None,
        });
    }

    fn commit(&mut self, caches: &Caches) -> Result<Next, SqlError> {
        let (Some(mut store), Some(txn_info)) = (self.store.take(), &mut self.txn_info) else {
            return answer(Input::Committed(Ok(())));
        };
        let info = self.session.info();
        if rockpool_sql::has_deferred(info)
            && let Err(error) = rockpool_sql::check_deferred(&store, info, caches)
        {
            return self.commit_ended(TxnOutcome::Aborted, Err(error));
        }
        match store.start_commit() {
            CommitStep::Nothing => self.commit_ended(TxnOutcome::Read(store.read_timestamp()), Ok(())),
            CommitStep::ReleaseLocks => {
                self.store = Some(store);
                let call = self.lock_call()?;
                self.wait(Suspended::ReadOnlyCommit, WaitingFor::ReadOnlyCommit(call))
            }
            CommitStep::Write => {
                txn_info.fate = TxnOutcome::Unknown;
                let holds_locks = store.holds_locks();
                let commit = Box::new(store.into_transaction().into_commit(txn_info.txn));
                self.wait(Suspended::Commit { holds_locks }, WaitingFor::Commit { commit, holds_locks })
            }
        }
    }

    fn commit_ended(&mut self, fate: TxnOutcome, committed: Result<(), SqlError>) -> Result<Next, SqlError> {
        self.txn_info.iter_mut().for_each(|txn_info| txn_info.fate = fate);
        self.drop_transaction();
        answer(Input::Committed(committed))
    }

    /// Executes the session's current statement once.
    fn run_current_statement(&mut self, caches: &Caches) -> Result<CommandTag, SqlError> {
        let store = self.store.as_mut().ok_or_else(no_transaction_error)?;
        let run =
            self.session.current_statement().ok_or_else(|| SqlError::internal("there is no current statement"))?;
        if run.rows != RowDestination::Client {
            return Err(not_simulated_error());
        }
        let (info, mut rows) = (self.session.info(), Vec::<Row>::new());
        let (prepared, done) = store.with_locking(self.session.locking_mode(), |store| {
            let prepared = match run.prepared {
                Some(prepared) => replan_if_stale(prepared, store, info, caches)?,
                None => prepare(run.statement, store, info, caches, &[])?,
            };
            execute(&prepared, run.params, store, info, &mut rows).map(|done| (prepared, done))
        })?;
        let names = prepared.names(info);
        let context = self.session.text_context(&*names);
        let columns = prepared.columns().unwrap_or_default();
        let text =
            |(value, column): (&Value, &Column)| (!value.is_null()).then(|| encode_text(value, &column.ty, &context));
        self.responses.extend(rows.iter().map(|row| ServerResponse::Row(row.iter().zip(columns).map(text).collect())));
        Ok(done)
    }
}

pub(super) fn serialization_failure(why: &str) -> SqlError {
    SqlError::new(SqlState::SERIALIZATION_FAILURE, format!("the transaction must be run again: {why}"))
}

fn no_transaction_error() -> SqlError {
    SqlError::internal("no transaction was begun")
}

/// Returns the error for features that simulated clients never use: cursors, COPY, sequences and roles.
fn not_simulated_error() -> SqlError {
    SqlError::unsupported("this statement in the simulator")
}
