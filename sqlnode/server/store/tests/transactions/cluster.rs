//! A one-node engine, on which a test runs the steps of several transactions in an order of its choice.

use std::collections::BTreeMap;
use std::sync::Arc;

use rockpool_engine::kv::{LogStore, StateStore};
use rockpool_engine::{
    Config, Input, Node, NodeId, Now, Output, Reply, RequestId, StartMode, Time, Transaction, TxnId,
};
use rockpool_session::{LockResult, LockingMode};
use rockpool_sql::{
    Caches, DatabaseInfo, Result, Row, SchemaChangeMode, SessionInfo, execute, parse, prepare, set_schema_change_mode,
};
use rockpool_sqlstore::EngineStore;
use rockpool_stores::{MemoryLog, MemoryState};
use rockpool_types::DatabaseId;

const NOW: Now = Now { time: Time(0), wall_ms: 1_700_000_000_000 };

pub(crate) struct Cluster {
    node: Node,
    state: MemoryState,
    log: MemoryLog,
    replies: BTreeMap<u64, Reply>,
    request_count: u64,
    caches: BTreeMap<DatabaseId, Caches>,
}

/// An open transaction.
pub(crate) struct Client {
    pub(crate) store: EngineStore,
    pub(crate) session: SessionInfo,
    pub(crate) caches: Caches,
    /// True to act as a single statement after a conflict, rather than as a serializable block.
    pub(crate) is_retry: bool,
    number: u64,
    lock_request: u64,
}

impl Client {
    /// Returns the first column, which must be text, or the SQLSTATE.
    pub(crate) fn run(&mut self, sql: &str) -> String {
        let mut rows = Vec::<Row>::new();
        let Client { store, session, caches, .. } = self;
        store.begin_statement(0, self.is_retry);
        let ran: Result<()> = store.with_locking(LockingMode { changes: true, ..LockingMode::default() }, |store| {
            parse(sql)?.iter().try_for_each(|statement| {
                session.random_seed[8] += 1;
                let prepared = prepare(statement, store, session, caches, &[])?;
                execute(&prepared, &[], store, session, &mut rows).map(drop)
            })
        });
        match ran {
            Ok(()) => rows.iter().map(|row| row[0].as_str().unwrap_or("NULL")).collect::<Vec<_>>().join(" "),
            Err(error) => error.state.to_string(),
        }
    }
}

impl Cluster {
    /// Starts a cluster with the ordinary roles `ann` and `bob`.
    pub(crate) fn new(setup: &str) -> Self {
        let (state, mut log) = (MemoryState::new(), MemoryLog::new());
        let config = Config::new(NodeId(1), StartMode::Bootstrap, 7);
        let node = Node::start(config, Arc::new(state.clone()), &mut log, NOW).unwrap();
        let caches = BTreeMap::from([(DatabaseId::MAIN, Caches::new())]);
        let mut cluster = Cluster { node, state, log, replies: BTreeMap::new(), request_count: 0, caches };
        cluster.drive();
        let roles = "CREATE TABLE system.roles (name text PRIMARY KEY, login bool, superuser bool);
                     INSERT INTO system.roles VALUES ('ann', true, false), ('bob', true, false)";
        assert_eq!(cluster.run("root", "rockpool", &format!("{roles}; {setup}")), "");
        cluster
    }

    fn drive(&mut self) {
        while let Some(output) = self.node.poll_output() {
            let input = match output {
                Output::Persist { seq, batches } => {
                    self.log.write(&batches).map(|()| Input::Persisted { seq }).unwrap()
                }
                Output::Apply(task) => Input::Applied(task.run(&self.state).unwrap()),
                Output::Flush { group } => self.state.flush().map(|()| Input::Flushed { group }).unwrap(),
                Output::Reply { request, reply } => {
                    self.replies.insert(request.0, reply);
                    continue;
                }
                _ => continue,
            };
            self.node.handle_input(NOW, input).unwrap();
        }
    }

    fn send(&mut self, input: impl FnOnce(RequestId) -> Input) -> u64 {
        self.request_count += 1;
        self.node.handle_input(NOW, input(RequestId(self.request_count))).unwrap();
        self.drive();
        self.request_count
    }

    pub(crate) fn request(&mut self, input: impl FnOnce(RequestId) -> Input) -> Reply {
        let request = self.send(input);
        self.replies.remove(&request).unwrap()
    }

    fn connect(&mut self, user: &str, database: &str) -> Result<Client> {
        let group = Config::FIRST_GROUP;
        let Reply::Begun { read_timestamp } = self.request(|request| Input::Begin { request, group }) else {
            panic!("no transaction was begun")
        };
        let begin = || Transaction::new(self.state.view().unwrap(), group, read_timestamp).unwrap();
        let (mut session, main) = (SessionInfo::new(user, database), self.caches[&DatabaseId::MAIN].clone());
        session.set_roles(user, user, user);
        session.set_cluster_version(7);
        session.random_seed[..8].copy_from_slice(&self.request_count.to_be_bytes());
        set_schema_change_mode(&session, SchemaChangeMode::Transactional);
        let id = DatabaseInfo::for_session(&session, &EngineStore::new(begin()), &main)?.id;
        let caches = self.caches.entry(id).or_insert_with(|| main.for_other_database()).clone();
        let store = EngineStore::in_database(begin(), id);
        Ok(Client { store, session, caches, is_retry: false, number: self.request_count, lock_request: 0 })
    }

    pub(crate) fn begin(&mut self, user: &str, database: &str) -> Client {
        self.connect(user, database).unwrap()
    }

    /// Returns false after a conflict.
    pub(crate) fn commit(&mut self, client: Client) -> bool {
        let commit = client.store.into_transaction().into_commit(TxnId(u128::from(client.number).to_be_bytes()));
        commit.writes.is_empty()
            || matches!(self.request(|request| Input::Commit { request, commit }), Reply::Committed { .. })
    }

    /// Runs a whole transaction without locks. See [`Client::run`].
    pub(crate) fn run(&mut self, user: &str, database: &str, sql: &str) -> String {
        match self.connect(user, database) {
            Ok(mut client) => {
                let answer = client.run(sql);
                if self.commit(client) { answer } else { "40001".to_owned() }
            }
            Err(error) => error.state.to_string(),
        }
    }

    /// Sends a client's pending lock call. See [`Self::lock_answer`].
    pub(crate) fn request_locks(&mut self, client: &mut Client) -> Option<Result<LockResult>> {
        let call = client.store.lock_call(client.number);
        client.lock_request = self.send(|request| Input::Lock { request, group: Config::FIRST_GROUP, call });
        self.lock_answer(client)
    }

    /// Returns `None` while the client waits.
    pub(crate) fn lock_answer(&mut self, client: &mut Client) -> Option<Result<LockResult>> {
        match self.replies.remove(&client.lock_request)? {
            Reply::Lock { outcome, read_timestamp } => Some(client.store.lock_answered(outcome, read_timestamp)),
            other => panic!("{other:?}"),
        }
    }
}
