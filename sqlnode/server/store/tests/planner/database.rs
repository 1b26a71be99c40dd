//! A one-node engine with a SQL session, whose store counts its reads.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use rockpool_engine::kv::{Direction, LogStore, Scan, StateStore, StoreError, View};
use rockpool_engine::{
    Config, Input, Node, NodeId, Now, Output, Reply, RequestId, StagingLimits, StartMode, Time, Transaction, TxnId,
};
use rockpool_sql::{Caches, Result, Row, SessionInfo, execute, parse, prepare};
use rockpool_sqlstore::EngineStore;
use rockpool_stores::{MemoryLog, MemorySpill, MemoryState};

const NOW: Now = Now { time: Time(0), wall_ms: 1_700_000_000_000 };
/// A seek counts as this many scanned pairs.
const SEEK_WORK: usize = 10;

pub(crate) struct Database {
    node: Node,
    state: MemoryState,
    log: MemoryLog,
    work: Arc<AtomicUsize>,
    request_count: u64,
    pub(crate) session: SessionInfo,
    pub(crate) caches: Caches,
    pub(crate) can_spill: bool,
}

struct CountingView(Arc<dyn View>, Arc<AtomicUsize>);

impl View for CountingView {
    fn get(&self, key: &[u8]) -> std::result::Result<Option<Vec<u8>>, StoreError> {
        self.0.get(key)
    }

    fn scan<'a>(&'a self, start: &[u8], end: &[u8], direction: Direction) -> Scan<'a> {
        self.1.fetch_add(SEEK_WORK, Relaxed);
        Box::new(self.0.scan(start, end, direction).inspect(|_| _ = self.1.fetch_add(1, Relaxed)))
    }
}

impl Database {
    pub(crate) fn new(setup: &str) -> Self {
        let (state, mut log) = (MemoryState::new(), MemoryLog::new());
        let config = Config::new(NodeId(1), StartMode::Bootstrap, 7);
        let node = Node::start(config, Arc::new(state.clone()), &mut log, NOW).unwrap();
        let (session, caches) = (SessionInfo::new("root", "rockpool"), Caches::new());
        let mut db =
            Database { node, state, log, work: Arc::default(), request_count: 0, session, caches, can_spill: false };
        db.drive();
        db.run(setup);
        db
    }

    fn drive(&mut self) -> Option<Reply> {
        let mut last_reply = None;
        while let Some(output) = self.node.poll_output() {
            let input = match output {
                Output::Persist { seq, batches } => {
                    self.log.write(&batches).map(|()| Input::Persisted { seq }).unwrap()
                }
                Output::Apply(task) => Input::Applied(task.run(&self.state).unwrap()),
                Output::Flush { group } => self.state.flush().map(|()| Input::Flushed { group }).unwrap(),
                Output::Reply { reply, .. } => {
                    last_reply = Some(reply);
                    continue;
                }
                _ => continue,
            };
            self.node.handle_input(NOW, input).unwrap();
        }
        last_reply
    }

    fn request(&mut self, input: impl FnOnce(RequestId) -> Input) -> Reply {
        self.request_count += 1;
        self.node.handle_input(NOW, input(RequestId(self.request_count))).unwrap();
        self.drive().unwrap()
    }

    pub(crate) fn begin(&mut self) -> EngineStore {
        let group = Config::FIRST_GROUP;
        let Reply::Begun { read_timestamp } = self.request(|request| Input::Begin { request, group }) else {
            panic!("no transaction was begun")
        };
        let view = Arc::new(CountingView(self.state.view().unwrap(), self.work.clone()));
        let transaction = Transaction::new(view, group, read_timestamp).unwrap();
        EngineStore::new(match self.can_spill {
            true => transaction.with_spill_space(Arc::new(MemorySpill), StagingLimits::new(16 << 10, u64::MAX)),
            false => transaction,
        })
    }

    /// Returns false after a conflict.
    pub(crate) fn commit(&mut self, mut store: EngineStore) -> bool {
        if store.is_read_only() {
            return true;
        }
        store.take_write_counts().report(&self.caches);
        let commit = store.into_transaction().into_commit(TxnId(u128::from(self.request_count).to_be_bytes()));
        matches!(self.request(|request| Input::Commit { request, commit }), Reply::Committed { .. })
    }

    pub(crate) fn run_in(&mut self, store: &mut EngineStore, sql: &str) -> Result<Vec<Row>> {
        let mut rows = Vec::new();
        for statement in parse(sql)? {
            self.session.statement_time_us += 1_000;
            self.session.random_seed[..8].copy_from_slice(&self.session.statement_time_us.to_be_bytes());
            let prepared = prepare(&statement, store, &self.session, &self.caches, &[])?;
            execute(&prepared, &[], store, &self.session, &mut rows)?;
        }
        Ok(rows)
    }

    pub(crate) fn try_run(&mut self, sql: &str) -> Result<Vec<Row>> {
        let mut store = self.begin();
        let rows = self.run_in(&mut store, sql)?;
        assert!(self.commit(store), "{sql}");
        Ok(rows)
    }

    pub(crate) fn run(&mut self, sql: &str) -> Vec<Row> {
        self.try_run(sql).unwrap_or_else(|error| panic!("{sql}: {error:?}"))
    }

    pub(crate) fn sorted_rows(&mut self, sql: &str) -> Vec<Row> {
        let mut rows = self.run(sql);
        rows.sort();
        rows
    }

    /// Returns the first column, which must be text, with one row on each line.
    pub(crate) fn text(&mut self, sql: &str) -> String {
        self.run(sql).iter().map(|row| row[0].as_str().unwrap()).collect::<Vec<_>>().join("\n")
    }

    pub(crate) fn explain(&mut self, sql: &str) -> String {
        self.text(&format!("EXPLAIN {sql}"))
    }

    /// Also returns how much `action` read, in scanned pairs.
    pub(crate) fn measure<T>(&mut self, action: impl FnOnce(&mut Self) -> T) -> (T, usize) {
        self.work.store(0, Relaxed);
        (action(self), self.work.load(Relaxed))
    }

    /// Checks that a query has the same rows without the optimizer.
    pub(crate) fn assert_same_unoptimized(&mut self, sql: &str) {
        self.session.settings.insert("optimizer".to_owned(), "off".to_owned());
        let expected = self.sorted_rows(sql);
        self.session.settings.remove("optimizer");
        assert!(self.sorted_rows(sql) == expected, "{sql}\n{}", self.explain(sql));
    }
}
