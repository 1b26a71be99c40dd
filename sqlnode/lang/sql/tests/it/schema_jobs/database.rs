//! An in-memory database whose transactions overlap, and are validated at commit as the engine validates them.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;

use rockpool_sql::{
    Caches, Direction, JobRunner, JobStep, Pair, Reclaimer, Result, Row, Savepoint, Scan, SchemaChangeMode,
    SessionInfo, SqlError, SqlState, Store, StoreError, execute, parse, prepare, set_schema_change_mode,
    take_started_job,
};
use rockpool_stores::MemoryStore;
use rockpool_types::{TextContext, encode_text};

pub(super) const ONLINE: SchemaChangeMode = SchemaChangeMode::Online { rows_min: 0 };
/// The length of the key prefix that names a table and an index.
const INDEX_PREFIX_BYTES: usize = 9;

pub(super) struct Transaction {
    store: MemoryStore,
    snapshot: u64,
    /// The ranges that were read.
    reads: RefCell<Vec<(Vec<u8>, Vec<u8>)>>,
    pub(super) writes: Vec<Vec<u8>>,
    /// The number of pairs that scans returned.
    pub(super) scanned: Cell<usize>,
}

impl Transaction {
    fn counted<'a>(&'a self, pairs: Scan<'a>) -> Scan<'a> {
        Box::new(pairs.inspect(|_| self.scanned.set(self.scanned.get() + 1)))
    }
}

impl Store for Transaction {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        self.reads.borrow_mut().push((key.to_vec(), [key, &[0]].concat()));
        self.store.get(key)
    }

    fn scan<'a>(&'a self, start: &[u8], end: &[u8], direction: Direction) -> Result<Scan<'a>, StoreError> {
        self.reads.borrow_mut().push((start.to_vec(), end.max(start).to_vec()));
        Ok(self.counted(self.store.scan(start, end, direction)?))
    }

    fn peek(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        self.store.get(key)
    }

    fn peek_scan<'a>(&'a self, start: &[u8], end: &[u8]) -> Result<Scan<'a>, StoreError> {
        Ok(self.counted(self.store.scan(start, end, Direction::Forward)?))
    }

    fn put(&mut self, key: Vec<u8>, value: Vec<u8>) -> Result<(), StoreError> {
        self.writes.push(key.clone());
        self.store.put(key, value)
    }

    fn delete(&mut self, key: Vec<u8>) -> Result<(), StoreError> {
        self.writes.push(key.clone());
        self.store.delete(key)
    }

    fn savepoint(&mut self) -> Savepoint {
        self.store.savepoint()
    }

    fn rollback_to(&mut self, savepoint: Savepoint) {
        self.writes.truncate(savepoint.0);
        self.store.rollback_to(savepoint);
    }
}

pub(super) struct Database {
    committed: MemoryStore,
    /// The number of the last commit that wrote each key.
    written_at: BTreeMap<Vec<u8>, u64>,
    commits: u64,
    caches: Caches,
    pub(super) session: SessionInfo,
}

impl Database {
    pub(super) fn new(mode: SchemaChangeMode, setup: &str) -> Database {
        let session = SessionInfo { statement_time_us: 1 << 40, ..SessionInfo::new("root", "rockpool") };
        let (committed, written_at) = Default::default();
        let mut database = Database { committed, written_at, commits: 0, caches: Caches::new(), session };
        database.run(setup).unwrap();
        database.set_mode(mode);
        database
    }

    pub(super) fn set_mode(&self, mode: SchemaChangeMode) {
        set_schema_change_mode(&self.session, mode);
    }

    pub(super) fn begin(&self) -> Transaction {
        let (reads, writes, scanned) = Default::default();
        Transaction { store: self.committed.clone(), snapshot: self.commits, reads, writes, scanned }
    }

    pub(super) fn commit(&mut self, transaction: Transaction) -> Result<()> {
        let written = transaction.writes.iter().map(|key| (key.clone(), [key, &[0][..]].concat()));
        let mut used = transaction.reads.take().into_iter().chain(written);
        if used.any(|(start, end)| self.written_at.range(start..end).any(|(_, at)| *at > transaction.snapshot)) {
            return Err(SqlError::new(SqlState::SERIALIZATION_FAILURE, "conflict"));
        }
        self.commits += 1;
        for key in transaction.writes {
            self.written_at.insert(key.clone(), self.commits);
            match transaction.store.get(&key)? {
                Some(value) => self.committed.put(key, value)?,
                None => self.committed.delete(key)?,
            }
        }
        self.committed.commit();
        Ok(())
    }

    fn next_statement(&mut self) {
        self.session.statement_time_us += 1;
        self.session.random_seed[..8].copy_from_slice(&self.session.statement_time_us.to_be_bytes());
    }

    /// Executes statements in a transaction, and returns their rows as text.
    pub(super) fn execute(&mut self, transaction: &mut Transaction, sql: &str) -> Result<Vec<String>> {
        let mut lines = Vec::new();
        for statement in parse(sql)? {
            self.next_statement();
            let prepared = prepare(&statement, transaction, &self.session, &self.caches, &[])?;
            let mut rows: Vec<Row> = Vec::new();
            execute(&prepared, &[], transaction, &self.session, &mut rows)?;
            for row in rows {
                let fields = row.iter().zip(prepared.columns().unwrap()).map(|(value, column)| match value.is_null() {
                    true => "NULL".to_owned(),
                    false => encode_text(value, &column.ty, &TextContext::utc()),
                });
                lines.push(fields.collect::<Vec<_>>().join("|"));
            }
        }
        Ok(lines)
    }

    /// Commits a schema change, and returns the runner of its job.
    pub(super) fn start(&mut self, sql: &str) -> JobRunner {
        let mut transaction = self.begin();
        self.execute(&mut transaction, sql).unwrap();
        self.commit(transaction).unwrap();
        take_started_job(&self.session).unwrap_or_else(|| panic!("no job for {sql}"))
    }

    /// Runs statements in one transaction, and then the job that they started.
    pub(super) fn run(&mut self, sql: &str) -> Result<Vec<String>> {
        let mut transaction = self.begin();
        let rows = self.execute(&mut transaction, sql)?;
        self.commit(transaction)?;
        take_started_job(&self.session).map_or(Ok(()), |runner| self.finish(runner)).map(|()| rows)
    }

    pub(super) fn query(&mut self, sql: &str) -> String {
        self.run(sql).unwrap_or_else(|error| panic!("{sql}: {error}")).join("\n")
    }

    pub(super) fn sqlstate(&mut self, sql: &str) -> String {
        self.run(sql).expect_err(sql).state.to_string()
    }

    /// Takes a runner's next step, without committing it.
    pub(super) fn step(&mut self, runner: &mut JobRunner) -> (JobStep, Transaction) {
        self.next_statement();
        let mut transaction = self.begin();
        let session = SessionInfo {
            statement_time_us: self.session.statement_time_us,
            random_seed: self.session.random_seed,
            ..SessionInfo::new("another", "rockpool")
        };
        (runner.step(&mut transaction, &session, &self.caches), transaction)
    }

    /// Takes and commits a runner's next step. Returns the job's outcome if it has ended.
    pub(super) fn advance(&mut self, runner: &mut JobRunner) -> Option<Result<()>> {
        let step = match self.step(runner) {
            (JobStep::Commit, transaction) => runner.handle_commit(self.commit(transaction)),
            (step, _) => step,
        };
        if let JobStep::Ended(outcome) = step { Some(outcome) } else { None }
    }

    pub(super) fn finish(&mut self, mut runner: JobRunner) -> Result<()> {
        (0..1_000).find_map(|_| self.advance(&mut runner)).expect("the job ends")
    }

    /// Drops all unused ranges, and returns their number.
    pub(super) fn reclaim(&mut self) -> usize {
        let (mut reclaimer, mut count) = (Reclaimer::default(), 0);
        reclaimer.observe(&self.committed, &self.caches, self.commits).unwrap();
        while let Some(unused) = reclaimer.oldest_unused(2) {
            for (start, end) in &unused.ranges {
                self.pairs(start, end).into_iter().for_each(|(key, _)| self.committed.delete(key).unwrap());
            }
            count += unused.ranges.len();
            reclaimer.handle_dropped(&unused);
        }
        self.committed.commit();
        count
    }

    pub(super) fn pairs(&self, start: &[u8], end: &[u8]) -> Vec<Pair> {
        self.committed.scan(start, end, Direction::Forward).unwrap().map(Result::unwrap).collect()
    }

    /// Returns the keys of each stored index, without their prefix, in an order that does not depend on OIDs.
    pub(super) fn index_keys(&self) -> Vec<Vec<Vec<u8>>> {
        let pairs = self.pairs(&[3], &[4]);
        let indexes = pairs.chunk_by(|a, b| a.0[..INDEX_PREFIX_BYTES] == b.0[..INDEX_PREFIX_BYTES]);
        let mut keys: Vec<Vec<Vec<u8>>> =
            indexes.map(|index| index.iter().map(|(key, _)| key[INDEX_PREFIX_BYTES..].to_vec()).collect()).collect();
        keys.sort_by(|a, b| (a.len(), a).cmp(&(b.len(), b)));
        keys
    }

    /// Describes the user's relations, columns and constraints.
    pub(super) fn definitions(&mut self) -> String {
        self.query(
            "SELECT relname FROM pg_class WHERE oid >= 16384 ORDER BY 1;
             SELECT table_name, column_name, data_type, is_nullable, column_default FROM information_schema.columns
                 WHERE table_schema = 'public' ORDER BY 1, ordinal_position;
             SELECT conname, pg_get_constraintdef(oid) FROM pg_constraint ORDER BY 1",
        )
    }
}
