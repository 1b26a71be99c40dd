//! The event loop of a SQL run: clients and their connections, on the same clock as the engine's simulation.

use super::connection::{Connection, ServerResponse, TxnInfo, Wakeup};
use super::effects::{ObservedEffects, StatementTimes};
use super::feed_consumer::FeedConsumer;
use super::isolation::{EndedTransaction, IsolationChecker, LockRelease};
use super::schema_clients::SchemaClients;
use super::workload::{Program, Step, Table, TextRow, to_protocol_messages};
use crate::checker::State;
use crate::history::{Event, TxnOutcome};
use crate::plan::Plan;
use crate::trace::mark;
use crate::world::Failure;
use rockpool_base::Rng;
use rockpool_engine::{Input, NodeId, Reply, RequestId, Time};
use rockpool_session::{Now, Settings, TransactionStatus};
use rockpool_sql::{Caches, Row, SessionInfo, SqlError, SqlState, execute, parse, prepare};
use rockpool_sqlstore::EngineStore;
use rockpool_types::{TextContext, encode_text};
use std::collections::BTreeMap;

/// How often `run_until` checks its stop condition.
const STOP_CHECK_INTERVAL_US: u64 = 100_000;
/// The number of transactions after which clients slow down, since more would cost time without adding coverage.
const TRANSACTIONS_AT_FULL_SPEED: usize = 600;
/// The extra pause between transactions once clients have slowed down.
const THROTTLE_PAUSE_US: u64 = 200_000;
/// The maximum delay before a client retries.
const RETRY_DELAY_US_MAX: u64 = 100_000;
/// The probability that a client reconnects before a transaction.
const RECONNECT_PERMILLE: u64 = 30;
/// The probability that a connection runs under READ COMMITTED rather than SERIALIZABLE.
const READ_COMMITTED_PERMILLE: u64 = 400;

/// A scheduled event for a client, dropped if the client has moved to a later step.
pub(super) enum SqlEvent {
    /// The client starts its next transaction or outcome query.
    Act,
    /// The client's messages reach the session.
    Arrive(Vec<rockpool_session::Frontend>),
    /// The session's retry backoff ends.
    Resume,
    /// The session stops waiting for the answer to a lock call.
    LockTimeout,
}

/// The state of a SQL client.
enum ClientState {
    Nothing,
    Transaction(Box<OpenTransaction>),
    /// Querying the outcome of this transaction.
    Asking(Box<EndedTransaction>),
}

struct OpenTransaction {
    program: Program,
    /// The index of the batch that awaits a response.
    at: usize,
    invoked: Time,
    /// When the current batch was sent.
    sent: Time,
    read_committed: bool,
    effects: ObservedEffects,
    /// The reads and writes at the start of the commit. The client never sees these results if the reply is lost, but
    /// the history checker must know what may have taken effect.
    committing: Option<ObservedEffects>,
    release: Option<LockRelease>,
    /// The error that is ending the transaction.
    failed: Option<Box<SqlError>>,
}

pub(super) struct Client {
    pub(super) id: u64,
    rng: Rng,
    state: ClientState,
    pub(super) connection: Option<Connection>,
    /// A counter of the client's steps, used to drop events for earlier ones.
    pub(super) step: u64,
    pub(super) numbers: UniqueNumbers,
}

/// A generator of numbers that are unique across all clients.
pub(super) struct UniqueNumbers {
    client: u64,
    last: u64,
}

impl UniqueNumbers {
    pub(super) fn next(&mut self) -> u64 {
        self.last += 1;
        self.client * 1_000_000 + self.last
    }
}

/// The kind of a pending engine request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RequestKind {
    Begin,
    Written,
    Lock,
    Commit,
    /// A connection's query for the outcome of a commit that timed out.
    Outcome,
    /// A client's query for an outcome, after losing its connection or being told that the outcome is unknown.
    ClientOutcome,
}

/// The SQL sessions together with their cluster, which other workloads may share.
pub(crate) struct World<'a> {
    /// The engine's nodes, their network and the clock.
    pub(super) cluster: &'a mut crate::world::World,
    pub(super) sessions: &'a mut Sessions,
}

/// The SQL clients of a run, with their connections.
pub(crate) struct Sessions {
    pub(super) clients: Vec<Client>,
    /// The caches that a node's sessions share, by node and incarnation.
    pub(super) caches: BTreeMap<(NodeId, u64), Caches>,
    pub(super) asked: BTreeMap<RequestId, (usize, u64, RequestKind)>,
    later: BTreeMap<(Time, u64), (usize, u64, SqlEvent)>,
    next_number: u64,
    pub(super) isolation: IsolationChecker,
    /// The clients that change a schema, in SQL runs only.
    pub(super) schema: Option<SchemaClients>,
    /// The change feed's consumer, in SQL runs only.
    pub(super) feed: Option<FeedConsumer>,
    /// Whether the tables have been created.
    opened: bool,
    lists: u64,
    accounts: u64,
}

impl Sessions {
    /// Creates the SQL clients, which replace the plan's key-value clients.
    pub(crate) fn new(plan: &mut Plan) -> Sessions {
        let clients = std::mem::take(&mut plan.clients);
        let (seed, lists, accounts) = (plan.seed, plan.keys, plan.accounts);
        let client = |id| Client {
            id,
            rng: Rng::new(seed, &format!("sql client {id}")),
            state: ClientState::Nothing,
            connection: None,
            step: 0,
            numbers: UniqueNumbers { client: id, last: 0 },
        };
        Sessions {
            clients: (1..=clients).map(client).collect(),
            caches: BTreeMap::new(),
            asked: BTreeMap::new(),
            later: (0..clients).map(|at| ((Time(600_000 + at * 1_000), at), (at as usize, 0, SqlEvent::Act))).collect(),
            next_number: clients,
            isolation: IsolationChecker::default(),
            schema: None,
            feed: None,
            opened: false,
            lists,
            accounts,
        }
    }

    pub(crate) fn with_cluster<'a>(&'a mut self, cluster: &'a mut crate::world::World) -> World<'a> {
        World { cluster, sessions: self }
    }

    /// Returns the time of the next client event.
    pub(crate) fn next_event_time(&self) -> Option<Time> {
        self.later.first_key_value().map(|((at, _), _)| *at).into_iter().chain(self.next_schema_event_time()).min()
    }

    fn next_schema_event_time(&self) -> Option<Time> {
        self.schema.as_ref()?.next_event_time()
    }

    /// Returns the number of clients with an unfinished transaction.
    pub(crate) fn busy_client_count(&self) -> usize {
        self.clients.iter().filter(|client| !matches!(client.state, ClientState::Nothing)).count()
            + usize::from(self.next_schema_event_time().is_some())
    }
}

impl World<'_> {
    // ---- Time --------------------------------------------------------------------------------------------------------

    pub(super) fn after(&mut self, client: usize, delay_us: u64, later: SqlEvent) {
        self.at(client, self.cluster.now.plus_us(delay_us), later);
    }

    fn at(&mut self, client: usize, time: Time, later: SqlEvent) {
        self.sessions.next_number += 1;
        self.sessions
            .later
            .insert((time, self.sessions.next_number), (client, self.sessions.clients[client].step, later));
    }

    /// Runs events until the time `until`, or until `enough` returns true.
    pub(super) fn run_until(&mut self, until: Time, enough: impl Fn(&World) -> bool) -> Result<(), Failure> {
        let mut look_at = self.cluster.now;
        loop {
            let engine = self.cluster.next_event_time();
            let Some(next) =
                self.sessions.next_event_time().into_iter().chain(engine).min().filter(|next| *next <= until)
            else {
                self.cluster.now = self.cluster.now.max(until);
                return Ok(());
            };
            if next >= look_at {
                if enough(self) {
                    return Ok(());
                }
                look_at = next.plus_us(STOP_CHECK_INTERVAL_US);
            }
            if engine == Some(next) {
                self.cluster.step()?;
                self.process_cluster_events()?;
            } else {
                self.step()?;
            }
        }
    }

    /// Handles lost connections and replies after an engine step. Replies for other workloads stay queued.
    pub(crate) fn process_cluster_events(&mut self) -> Result<(), Failure> {
        self.close_lost_connections()?;
        self.sessions.schema.iter_mut().try_for_each(|schema| schema.take_answers(self.cluster))?;
        self.sessions.feed.iter_mut().try_for_each(|feed| feed.poll(self.cluster))?;
        self.take_answers()
    }

    /// Runs the next client event.
    pub(crate) fn step(&mut self) -> Result<(), Failure> {
        if let Some(at) =
            self.sessions.next_schema_event_time().filter(|at| Some(*at) == self.sessions.next_event_time())
        {
            self.cluster.now = self.cluster.now.max(at);
            self.sessions.schema.iter_mut().for_each(|schema| schema.step(self.cluster));
            return Ok(());
        }
        let Some(((at, _), (client, step, later))) = self.sessions.later.pop_first() else { return Ok(()) };
        self.cluster.now = self.cluster.now.max(at);
        if self.sessions.clients[client].step == step { self.handle_event(client, later) } else { Ok(()) }
    }

    fn handle_event(&mut self, client: usize, later: SqlEvent) -> Result<(), Failure> {
        // A paused node's sessions pause too.
        let node = self.sessions.clients[client].connection.as_ref().map(|connection| connection.node);
        let paused = node.and_then(|node| self.cluster.hosts.get(&node)).map(|host| host.paused_until);
        if let Some(until) = paused.filter(|until| *until > self.cluster.now) {
            self.at(client, until, later);
            return Ok(());
        }
        match later {
            SqlEvent::Act => self.start_client_transaction(client),
            SqlEvent::Arrive(messages) => self.resume(client, Wakeup::Messages(messages)),
            SqlEvent::Resume => self.resume(client, Wakeup::PauseEnded),
            SqlEvent::LockTimeout => {
                self.end_lock_wait(client, Err(SqlError::new(SqlState::LOCK_NOT_AVAILABLE, "the lock wait timed out")))
            }
        }
    }

    /// Returns the time on the node that a client is connected to.
    pub(super) fn now(&self, client: usize) -> Now {
        let time = self.cluster.now;
        let node = self.sessions.clients[client].connection.as_ref().map(|connection| connection.node);
        let host = node.and_then(|node| self.cluster.hosts.get(&node));
        let wall_ms = host.map_or(0, |host| host.undrifted_now(time).wall_ms);
        Now { time, wall_us: i64::try_from(wall_ms).unwrap_or(i64::MAX).saturating_mul(1_000) }
    }

    // ---- Clients -----------------------------------------------------------------------------------------------------

    /// Schedules a client's next action after a random pause.
    fn schedule_next_action(&mut self, client: usize, at_most_us: u64) {
        let slow = self.cluster.history.len() > TRANSACTIONS_AT_FULL_SPEED;
        let it = &mut self.sessions.clients[client];
        it.step += 1;
        let pause = it.rng.below(at_most_us) + if slow { THROTTLE_PAUSE_US } else { 0 };
        self.after(client, pause, SqlEvent::Act);
    }

    fn start_client_transaction(&mut self, client: usize) -> Result<(), Failure> {
        let running: Vec<(NodeId, u64)> =
            self.cluster.running_hosts().map(|host| (host.id, host.incarnation)).collect();
        let Some((node, incarnation)) = self.sessions.clients[client].rng.pick(&running).copied() else {
            self.schedule_next_action(client, RETRY_DELAY_US_MAX);
            return Ok(());
        };
        if let ClientState::Asking(ended) = &self.sessions.clients[client].state {
            let (group, txn, read_timestamp) =
                (self.cluster.plan.first_group(), ended.event.txn, ended.event.read_timestamp);
            self.cluster.trace.count_coverage(mark::LOST_OUTCOME_QUERIED);
            self.request_at(client, (node, incarnation), RequestKind::ClientOutcome, |request| Input::QueryOutcome {
                request,
                group,
                txn,
                read_timestamp,
            });
            // Retry after a timeout, since a node that crashes never replies.
            self.after(client, crate::client::CLIENT_TIMEOUT_US, SqlEvent::Act);
            return Ok(());
        }
        if self.cluster.healed {
            return Ok(());
        }
        if !self.sessions.opened && client > 0 {
            self.schedule_next_action(client, RETRY_DELAY_US_MAX);
            return Ok(());
        }
        let (lists, accounts, opened) = (self.sessions.lists, self.sessions.accounts, self.sessions.opened);
        let it = &mut self.sessions.clients[client];
        if it.connection.is_none() || it.rng.permille(RECONNECT_PERMILLE) {
            let mut seed = [0; 32];
            seed.chunks_mut(8).for_each(|part| part.copy_from_slice(&it.rng.next_u64().to_be_bytes()));
            let level = if it.rng.permille(READ_COMMITTED_PERMILLE) { "read committed" } else { "serializable" };
            let settings = Settings::with_initial([("default_transaction_isolation".to_owned(), level.to_owned())]);
            let settings = settings.map_err(|error| error.to_string())?;
            it.connection = Some(Connection::new(node, incarnation, settings, seed));
            // Process the session's startup messages.
            self.resume(client, Wakeup::Messages(Vec::new()))?;
        }
        let it = &mut self.sessions.clients[client];
        let program = if opened {
            Program::generate(&mut it.rng, lists, accounts, || it.numbers.next())
        } else {
            Program::create_tables(accounts)
        };
        it.connection.iter_mut().for_each(|connection| connection.txn_info = None);
        let (invoked, effects) = (self.cluster.now, ObservedEffects::default());
        it.state = ClientState::Transaction(Box::new(OpenTransaction {
            program,
            at: 0,
            invoked,
            sent: invoked,
            read_committed: it.connection.as_ref().is_some_and(Connection::reads_committed),
            effects,
            committing: None,
            release: None,
            failed: None,
        }));
        self.send_batch(client);
        Ok(())
    }

    /// Sends the current batch of a client's transaction.
    fn send_batch(&mut self, client: usize) {
        let work_us = self.cluster.plan.work_us;
        let it = &mut self.sessions.clients[client];
        let ClientState::Transaction(work) = &mut it.state else { return };
        work.sent = self.cluster.now;
        let lines = match &work.failed {
            Some(_) => vec![Step::Control("ROLLBACK")],
            None => work.program.batches[work.at].clone(),
        };
        let extended = work.program.name != "open" && it.rng.permille(500);
        let took = it.rng.between(1, work_us);
        it.step += 1;
        let messages = to_protocol_messages(&lines, extended, |account| work.effects.locked_balance(account));
        self.after(client, took, SqlEvent::Arrive(messages));
    }

    /// Handles the responses to a client's batch.
    pub(super) fn handle_responses(&mut self, client: usize, responses: Vec<ServerResponse>) -> Result<(), Failure> {
        let it = &mut self.sessions.clients[client];
        let ClientState::Transaction(work) = &mut it.state else { return Ok(()) };
        let id = it.id;
        let name = work.program.name;
        let lines: &[Step] = if work.failed.is_some() { &[] } else { &work.program.batches[work.at] };
        let sent = freshness_bound(work.sent, it.connection.as_ref());
        record_responses(&mut work.effects, lines, &responses, (sent, self.cluster.now))
            .map_err(|wrong| format!("client {id}'s {name}: {wrong}"))?;
        let mut ready = None;
        for one in responses {
            match one {
                ServerResponse::Row(_) | ServerResponse::Done(_) => {}
                ServerResponse::Error(error)
                    if error.state == SqlState::LOCK_NOT_AVAILABLE && work.program.may_refuse_to_wait() =>
                {
                    self.cluster.trace.count_coverage(mark::STATEMENT_LOCK_REFUSED);
                    work.failed = Some(error);
                }
                ServerResponse::Error(error) if is_expected_error(&error) => work.failed = Some(error),
                ServerResponse::Error(error) => return Err(format!("client {id}'s {name} failed: {error}")),
                ServerResponse::Ready(phase) => ready = Some(phase),
            }
        }
        match ready {
            None => Err(format!("client {id}'s {name} got no ReadyForQuery")),
            Some(TransactionStatus::Failed) if work.failed.is_some() => {
                self.send_batch(client);
                Ok(())
            }
            Some(_) if work.failed.is_some() => self.conclude(client),
            Some(_) if work.at + 1 < work.program.batches.len() => {
                work.at += 1;
                self.send_batch(client);
                Ok(())
            }
            Some(TransactionStatus::Idle) => self.conclude(client),
            Some(phase) => Err(format!("client {id}'s {name} ended in phase {phase:?}")),
        }
    }

    /// Records what a client's transaction has done, and until when it held its locks, as its commit starts.
    pub(super) fn record_commit_start(&mut self, client: usize, holds_locks: bool) -> Result<(), Failure> {
        let (now, it) = (self.cluster.now, &mut self.sessions.clients[client]);
        let (ClientState::Transaction(work), Some(connection)) = (&mut it.state, &it.connection) else { return Ok(()) };
        // The session sends the last statement's completion only after the commit, so add that response here.
        let done = connection.txn_info.map(|_| ServerResponse::Done(connection.statement_timestamp()));
        let (mut effects, responses) = (work.effects.clone(), connection.responses().iter().chain(&done));
        let sent = freshness_bound(work.sent, Some(connection));
        record_responses(&mut effects, &work.program.batches[work.at], responses, (sent, now))
            .map_err(|wrong| format!("client {}'s {}: {wrong}", it.id, work.program.name))?;
        work.committing = Some(effects);
        work.release = holds_locks.then(|| {
            let statuses = self.cluster.running_hosts().filter_map(|host| host.status(&self.cluster.plan));
            LockRelease { at: now, newest_commit: statuses.map(|status| status.last_commit).max().unwrap_or_default() }
        });
        Ok(())
    }

    /// Finishes a client's transaction after it has ended or lost its connection.
    fn conclude(&mut self, client: usize) -> Result<(), Failure> {
        let it = &mut self.sessions.clients[client];
        let ClientState::Transaction(work) = std::mem::replace(&mut it.state, ClientState::Nothing) else {
            return Ok(());
        };
        let txn_info = it.connection.as_ref().and_then(|connection| connection.txn_info);
        let OpenTransaction { program, invoked, read_committed, effects, committing, release, failed, .. } = *work;
        let what = format!("client {}'s {}", it.id, program.name);
        let Some(TxnInfo { txn, read_timestamp, fate }) = txn_info else {
            if failed.is_none() && it.connection.is_some() {
                return Err(format!("{what} succeeded without a transaction"));
            }
            self.schedule_next_action(client, RETRY_DELAY_US_MAX);
            return Ok(());
        };
        let effects = committing.filter(|_| fate == TxnOutcome::Unknown).unwrap_or(effects);
        let writes = effects.written.into_iter().map(|(key, value)| (key, Some(value))).collect::<Vec<_>>();
        match (&failed, fate) {
            (Some(error), TxnOutcome::Committed(_)) => {
                return Err(format!("{what} took effect, but was told: {error}"));
            }
            (None, TxnOutcome::Aborted) if it.connection.is_some() => {
                return Err(format!("{what} took no effect, but was told that it did"));
            }
            (None, TxnOutcome::Read(_)) if !writes.is_empty() => {
                return Err(format!("{what} wrote, but nothing was committed"));
            }
            _ => {}
        }
        // A tentative attempt (one on a snapshot that may be stale) that did not commit may have read arbitrarily old
        // data, so exempt it from the real-time check.
        let untold = matches!(fate, TxnOutcome::Aborted | TxnOutcome::Unknown)
            && it.connection.as_ref().is_some_and(|it| it.tentative);
        let invoked = if untold { Default::default() } else { invoked };
        let event = Event {
            client: it.id,
            what: program.name,
            txn,
            read_timestamp,
            invoked,
            returned: None,
            reads: Vec::new(),
            writes,
            fate,
        };
        let ended = EndedTransaction { event, read_committed, reads: effects.reads, locks: effects.locks, release };
        if fate == TxnOutcome::Unknown {
            it.state = ClientState::Asking(Box::new(ended));
            self.schedule_next_action(client, RETRY_DELAY_US_MAX);
            return Ok(());
        }
        self.record_outcome(client, ended, fate);
        Ok(())
    }

    /// Handles the reply to a client's outcome query, and retries if it is still unknown.
    pub(super) fn handle_outcome_reply(&mut self, client: usize, reply: &Reply) {
        let ClientState::Asking(ended) = &self.sessions.clients[client].state else { return };
        let (what, fate) = match reply {
            Reply::Committed { timestamp } => (mark::LOST_OUTCOME_COMMITTED, TxnOutcome::Committed(*timestamp)),
            Reply::Aborted => (mark::LOST_OUTCOME_ABORTED, TxnOutcome::Aborted),
            _ => return self.schedule_next_action(client, RETRY_DELAY_US_MAX),
        };
        let ended = EndedTransaction::clone(ended);
        self.cluster.trace.count_coverage(what);
        self.record_outcome(client, ended, fate);
    }

    fn record_outcome(&mut self, client: usize, ended: EndedTransaction, fate: TxnOutcome) {
        if ended.read_committed && matches!(fate, TxnOutcome::Committed(_)) {
            self.cluster.trace.count_coverage(mark::STATEMENT_READ_COMMITTED);
        }
        let event = self.sessions.isolation.record(ended, fate);
        self.cluster.pinned.remove(&event.txn);
        self.sessions.opened |= event.what == "open" && matches!(fate, TxnOutcome::Committed(_));
        self.sessions.clients[client].state = ClientState::Nothing;
        self.cluster.settle(event, fate);
        self.schedule_next_action(client, self.cluster.plan.think_us);
    }

    // ---- Connections -------------------------------------------------------------------------------------------------

    /// Closes the connections to crashed nodes.
    fn close_lost_connections(&mut self) -> Result<(), Failure> {
        for client in 0..self.sessions.clients.len() {
            let Some(connection) = &self.sessions.clients[client].connection else { continue };
            let host = self.cluster.hosts.get(&connection.node);
            if host.is_some_and(|host| host.incarnation == connection.incarnation && host.machine.is_some()) {
                continue;
            }
            let lost = SqlError::new(SqlState::ADMIN_SHUTDOWN, "the connection was lost");
            let it = &mut self.sessions.clients[client];
            if let ClientState::Transaction(work) = &mut it.state {
                work.failed.get_or_insert(Box::new(lost));
                self.conclude(client)?;
            }
            self.sessions.clients[client].connection = None;
        }
        Ok(())
    }

    // ---- Final checks ------------------------------------------------------------------------------------------------

    /// Returns all of a node's rows as the history's keys and values.
    pub(super) fn read_all_rows(&self, node: NodeId) -> Result<State, Failure> {
        let mut tables = EngineStore::new(self.cluster.begin_on_newest_state(node)?);
        let (info, caches, mut all) = (SessionInfo::new("root", "rockpool"), Caches::new(), State::new());
        if !self.sessions.opened {
            return Ok(all);
        }
        for table in Table::ALL {
            let mut rows: Vec<Row> = Vec::new();
            let mut select = || -> Result<(), SqlError> {
                for statement in parse(&table.select_all_sql())? {
                    let prepared = prepare(&statement, &tables, &info, &caches, &[])?;
                    execute(&prepared, &[], &mut tables, &info, &mut rows)?;
                    let columns = prepared.columns().unwrap_or_default();
                    let text = |row: &Row| {
                        let values = row.iter().zip(columns);
                        values
                            .map(|(value, column)| Some(encode_text(value, &column.ty, &TextContext::utc())))
                            .collect()
                    };
                    all.extend(rows.iter().filter_map(|row| table.pair(&text(row))));
                }
                Ok(())
            };
            select().map_err(|error| format!("{node}'s tables can't be read: {error}"))?;
        }
        Ok(all)
    }
}

/// Records the responses to a batch's statements in `effects`, with the times at which the batch was sent and
/// answered.
fn record_responses<'a>(
    effects: &mut ObservedEffects,
    lines: &[Step],
    responses: impl IntoIterator<Item = &'a ServerResponse>,
    (sent, received): (Time, Time),
) -> Result<(), String> {
    let (mut lines, mut rows) = (lines.iter(), Vec::new());
    for one in responses {
        match one {
            ServerResponse::Row(row) => rows.push(row.clone()),
            ServerResponse::Done(snapshot) => {
                let times = StatementTimes { snapshot: *snapshot, sent, received };
                let rows: Vec<TextRow> = std::mem::take(&mut rows);
                lines.next().map_or(Ok(()), |line| effects.record_result(*line, &rows, times))?;
            }
            ServerResponse::Error(_) | ServerResponse::Ready(_) => {}
        }
    }
    Ok(())
}

/// Returns the time up to which all commits must be visible to a statement that was sent at `sent`. There is no such
/// bound for a tentative attempt, which may run on an arbitrarily stale snapshot.
fn freshness_bound(sent: Time, connection: Option<&Connection>) -> Time {
    if connection.is_some_and(|connection| connection.tentative) { Time::default() } else { sent }
}

/// Returns whether an error is expected under faults. Any other error fails the run.
fn is_expected_error(error: &SqlError) -> bool {
    [
        SqlState::SERIALIZATION_FAILURE,
        SqlState::DEADLOCK_DETECTED,
        SqlState::CANNOT_CONNECT_NOW,
        SqlState::INSUFFICIENT_RESOURCES,
        SqlState::STATEMENT_COMPLETION_UNKNOWN,
    ]
    .contains(&error.state)
}
