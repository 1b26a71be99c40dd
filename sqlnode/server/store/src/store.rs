//! The transaction in which a SQL session's statements run.

mod counters;
pub(crate) mod two_phase;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;

use rockpool_budget::{count_elsewhere, uncounted};
use rockpool_engine::{
    LockCall, LockMark, LockOutcome, LockStatus, RowLocks, ScratchMap, Timestamp, Transaction, TransactionScan,
};
use rockpool_session::{LockResult, LockingMode, TransactionState};
use rockpool_sql::{WriteCounts, is_row_key};
use rockpool_types::{
    DatabaseId, Direction, LockReason, RowLockStatus, RowLockStrength, Savepoint, Scan, Scratch, SqlError, Store,
    StoreError, ValueCursor, ValueScan,
};

use crate::convert::{denial_error, engine_direction, engine_lock_strength, lock_need, lock_result, store_error};
use crate::reservations::{Reservations, reserved_error};

/// How long a rollback waits for confirmation that its row locks are released. They are released regardless.
pub const UNLOCK_TIMEOUT: Duration = Duration::from_secs(1);
/// The size at which `read_locks` is pruned: twice what a transaction can hold.
const READ_LOCKS_MAX: usize = 128 * 1024;

/// A read snapshot with buffered writes and row locks. SQL records the locks that it needs while a statement executes,
/// and the driver requests them afterwards.
pub struct EngineStore {
    inner: Transaction,
    database: DatabaseId,
    /// Caches the last `peek` in this database and in the main one, because every step of a statement reads their catalog
    /// versions.
    peeked: RefCell<[Option<PeekCache>; 2]>,
    /// The executing statement's locking mode. With `None`, nothing is locked and every read enters the read set.
    mode: Option<LockingMode>,
    /// True if the executing statement is the transaction's only one.
    is_single: bool,
    locks: RefCell<RowLocks>,
    /// The session's process id, for lock listings.
    label: i32,
    /// The timestamp of the last row lock grant. The locked rows do not change after it.
    granted_at: Timestamp,
    /// A savepoint of the transaction's writes at the start of the current statement.
    statement_start: Savepoint,
    /// The locks held at each named savepoint.
    savepoints: Vec<(String, LockMark)>,
    /// The size of the read set before any statement added to it.
    baseline: usize,
    write_counts: WriteCounts,
    reservations: Reservations,
    /// The locks that were requested without a write. `PREPARE TRANSACTION` reserves those that are still held.
    read_locks: RefCell<BTreeMap<Vec<u8>, RowLockStrength>>,
    /// The counters of the sequences from which values were reserved for this transaction.
    counters: BTreeMap<Vec<u8>, counters::Reserved>,
}

/// The result of the last `peek`, valid until the next write, rollback or advance.
struct PeekCache {
    key: Vec<u8>,
    value: Option<Vec<u8>>,
}

/// What the driver must do to commit a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CommitStep {
    /// Nothing: the transaction only read a consistent snapshot.
    Nothing,
    /// Send [`EngineStore::lock_call`], which releases the locks of a read-only transaction. The commit fails if they
    /// were lost.
    ReleaseLocks,
    /// Commit [`EngineStore::into_transaction`], which also releases the locks.
    Write,
}

impl EngineStore {
    pub fn new(inner: Transaction) -> EngineStore {
        EngineStore::in_database(inner, DatabaseId::MAIN)
    }

    pub fn in_database(inner: Transaction, database: DatabaseId) -> EngineStore {
        EngineStore {
            inner,
            database,
            peeked: RefCell::default(),
            mode: None,
            is_single: false,
            locks: RefCell::default(),
            label: 0,
            granted_at: Timestamp::ZERO,
            statement_start: Savepoint(0),
            savepoints: Vec::new(),
            baseline: 0,
            write_counts: WriteCounts::default(),
            reservations: Reservations::default(),
            read_locks: RefCell::default(),
            counters: BTreeMap::new(),
        }
    }

    /// Attributes the transaction's reads so far to its setup, so that they do not count as reads by a statement.
    pub fn mark_baseline(&mut self) {
        self.baseline = self.inner.touched();
    }

    /// Like [`Self::mark_baseline`], and also keeps the reads so far in the read set if the current statement is
    /// undone.
    pub fn settle_baseline(&mut self) {
        self.inner.settle_reads();
        self.mark_baseline();
    }

    /// Starts a statement for the session with this process id. Earlier reads become a permanent part of the read set,
    /// unless `single` says that this is the transaction's only statement.
    pub fn begin_statement(&mut self, process: i32, single: bool) {
        (self.label, self.is_single) = (process, single);
        self.locks.get_mut().begin_statement();
        self.forget_visible_counters();
        if self.read_locks.get_mut().len() > READ_LOCKS_MAX {
            self.prune_read_locks();
        }
        if !single {
            self.inner.settle_reads();
        }
        self.statement_start = self.savepoint();
    }

    /// Runs `execute` on this store, recording the row locks that `mode` asks for.
    pub fn with_locking<T>(&mut self, mode: LockingMode, execute: impl FnOnce(&mut EngineStore) -> T) -> T {
        self.mode = Some(mode);
        let result = execute(self);
        self.mode = None;
        result
    }

    /// Drops the current statement's reads from the read set.
    pub fn forget_statement_reads(&mut self) {
        self.inner.forget_unsettled_reads();
    }

    /// Drops the current statement's reads and writes.
    pub fn undo_statement(&mut self) {
        self.rollback_to(self.statement_start);
        self.forget_statement_reads();
    }

    /// Clears the read set and returns true, if the set is not needed. It is needed if the transaction has writes, or
    /// if its reads stand in for row locks because the cluster does not support those.
    pub fn try_drop_reads(&mut self) -> bool {
        let unneeded = self.inner.is_read_only() && !self.locks.get_mut().are_unavailable();
        if unneeded {
            self.inner.forget_reads();
        }
        unneeded
    }

    /// Returns the engine's transaction, for the driver to advance its snapshot.
    pub fn transaction_mut(&mut self) -> &mut Transaction {
        self.peeked.take();
        self.reservations.forget_snapshot();

        &mut self.inner
    }

    /// Builds the engine call that acquires the wanted row locks and releases the dropped ones. `owner` must be the
    /// same in all calls of a transaction, and unique within this incarnation of the node.
    pub fn lock_call(&mut self, owner: u64) -> LockCall {
        self.locks.get_mut().call(owner, self.label, self.inner.read_timestamp())
    }

    /// Processes the engine's answer to the last lock call, and the timestamp that came with it.
    pub fn lock_answered(&mut self, outcome: LockOutcome, at: Timestamp) -> Result<LockResult, SqlError> {
        self.granted_at = at;
        let is_table = self.locks.get_mut().wants_only_tables();
        self.locks.get_mut().answered(outcome).map(lock_result).map_err(|denial| denial_error(denial, is_table))
    }

    /// Creates a named savepoint for the writes and locks so far.
    pub fn create_savepoint(&mut self, name: &str) -> Savepoint {
        self.savepoints.push((name.to_owned(), self.locks.get_mut().mark()));
        self.savepoint()
    }

    /// Forgets a savepoint and all later ones. Their locks stay.
    pub fn release_savepoint(&mut self, name: &str) {
        self.savepoints.truncate(self.find_savepoint(name).unwrap_or(0));
    }

    /// Undoes the writes since a savepoint, which becomes the last one.
    pub fn rollback_to_savepoint(&mut self, name: &str, writes: Savepoint) {
        self.rollback_to(writes);
        self.savepoints.truncate(self.find_savepoint(name).map_or(0, |at| at + 1));
    }

    /// Forgets all savepoints, so that [`Self::drop_locks_since_savepoint`] drops every lock.
    pub fn clear_savepoints(&mut self) {
        self.savepoints.clear();
    }

    /// Drops the locks taken since the last savepoint, and any place in a lock queue. Returns true if the driver must
    /// notify the leader with a [`Self::lock_call`].
    pub fn drop_locks_since_savepoint(&mut self) -> bool {
        let mark = self.savepoints.last().map(|(_, mark)| *mark).unwrap_or_default();
        self.locks.get_mut().return_to(mark)
    }

    /// Starts the commit, and returns what is left for the driver to do.
    pub fn start_commit(&mut self) -> CommitStep {
        match (self.is_read_only(), self.holds_locks()) {
            (false, _) => CommitStep::Write,
            (true, false) => CommitStep::Nothing,
            (true, true) => {
                self.locks.get_mut().return_to(LockMark::default());
                CommitStep::ReleaseLocks
            }
        }
    }

    /// Returns how much was written to each table, for the driver to report after the commit.
    pub fn take_write_counts(&mut self) -> WriteCounts {
        std::mem::take(&mut self.write_counts)
    }

    /// Returns the engine's transaction with its lock ticket, for the driver to commit.
    pub fn into_transaction(mut self) -> Transaction {
        self.inner.rely_on(self.locks.get_mut().ticket());
        self.inner
    }

    /// Returns the transaction's state, to report to the session after executing a statement. The caller must fill in
    /// whether it took advisory locks.
    pub fn state(&self) -> TransactionState {
        TransactionState {
            wrote: !self.is_read_only(),
            read: self.inner.touched() != self.baseline,
            holds_locks: self.holds_locks(),
            wants_locks: self.locks.borrow().wants_more(),
            took_advisory_lock: false,
        }
    }

    /// Returns the timestamp up to which this transaction sees commits.
    pub fn read_timestamp(&self) -> Timestamp {
        self.inner.read_timestamp()
    }

    /// Returns the timestamp for [`AdvanceTarget::LockGrant`](rockpool_session::AdvanceTarget::LockGrant).
    pub fn granted_at(&self) -> Timestamp {
        self.granted_at
    }

    pub fn is_read_only(&self) -> bool {
        self.inner.is_read_only()
    }

    pub fn holds_locks(&self) -> bool {
        self.locks.borrow().ticket().is_some()
    }

    fn find_savepoint(&self, name: &str) -> Option<usize> {
        self.savepoints.iter().rposition(|(other, _)| other == name)
    }

    /// Records a write, and returns its stored key.
    fn prepare_write(&mut self, key: Vec<u8>) -> Vec<u8> {
        self.peeked.take();
        self.write_counts.count(&key);
        // A single statement locks its changes only after a conflict. If a table lock caused that, the statement must wait
        // for it even if it locks no row.
        let waits_for_table = self.is_single && self.mode.is_some_and(|mode| mode.changes) && is_row_key(&key);
        let key = self.database.stored_key(key).into_owned();
        self.reservations.record_write(&key);
        if waits_for_table {
            self.locks.get_mut().want_write_intention(&key);
        }
        key
    }

    fn skips_read_set(&self) -> bool {
        self.mode.is_some_and(|mode| mode.loose)
    }

    fn untracked_scan<'a>(&'a self, start: &[u8], end: &[u8], direction: Direction) -> Result<Scan<'a>, StoreError> {
        self.database
            .scan(start, end, |start, end| Ok(sql_scan(self.inner.peek_scan(start, end, engine_direction(direction)))))
    }
}

impl Store for EngineStore {
    fn database(&self) -> DatabaseId {
        self.database
    }

    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        if let Some(reserved) = self.counters.get(key) {
            return self.read_counter(key, reserved.last);
        }
        self.inner.get(&self.database.stored_key(key)).map_err(store_error)
    }

    fn scan<'a>(&'a self, start: &[u8], end: &[u8], direction: Direction) -> Result<Scan<'a>, StoreError> {
        self.database
            .scan(start, end, |start, end| Ok(sql_scan(self.inner.scan(start, end, engine_direction(direction)))))
    }

    fn peek(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        if let Some(reserved) = self.counters.get(key) {
            return self.read_counter(key, reserved.last);
        }
        let peeked = &mut self.peeked.borrow_mut()[usize::from(DatabaseId::is_escaped(key))];
        if let Some(peeked) = peeked.as_ref().filter(|peeked| peeked.key == key) {
            return Ok(peeked.value.clone());
        }
        let value = self.inner.peek(&self.database.stored_key(key)).map_err(store_error)?;
        *peeked = Some(PeekCache { key: key.to_vec(), value: value.clone() });
        Ok(value)
    }

    fn peek_scan<'a>(&'a self, start: &[u8], end: &[u8]) -> Result<Scan<'a>, StoreError> {
        self.untracked_scan(start, end, Direction::Forward)
    }

    fn note(&self, key: &[u8]) -> Result<(), StoreError> {
        self.inner.note_read(&self.database.stored_key(key));
        Ok(())
    }

    fn glance(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        if self.skips_read_set() {
            self.inner.peek(&self.database.stored_key(key)).map_err(store_error)
        } else {
            self.get(key)
        }
    }

    fn glance_scan<'a>(&'a self, start: &[u8], end: &[u8], direction: Direction) -> Result<Scan<'a>, StoreError> {
        if self.skips_read_set() {
            self.untracked_scan(start, end, direction)
        } else {
            self.scan(start, end, direction)
        }
    }

    fn glance_values<'a>(
        &'a self,
        start: &[u8],
        end: &[u8],
        direction: Direction,
    ) -> Result<ValueScan<'a>, StoreError> {
        let (direction, [start, end]) = (engine_direction(direction), &self.database.stored_range(start, end));
        Ok(Box::new(EngineValues(match self.skips_read_set() {
            true => self.inner.peek_scan(start, end, direction),
            false => self.inner.scan(start, end, direction),
        })))
    }

    fn lock(&self, key: &[u8], strength: RowLockStrength, reason: LockReason) -> Result<RowLockStatus, StoreError> {
        let Some(need) = self.mode.and_then(|mode| lock_need(reason, mode)) else { return Ok(RowLockStatus::No) };
        let (key, writes) =
            (self.database.stored_key(key), reason == LockReason::Change || strength == RowLockStrength::Claim);
        // A lock on a prepared transaction's row would delay its commit. A failed read is left for this one's commit to report.
        if strength != RowLockStrength::KeyShare
            && let Ok(Some(holder)) = self.reservations.holder_of(&key, &self.inner)
        {
            return if reason == LockReason::SkipLocked {
                Ok(RowLockStatus::Skipped)
            } else {
                Err(reserved_error(holder))
            };
        }
        if !writes {
            let mut read_locks = self.read_locks.borrow_mut();
            let held = read_locks.entry(key.to_vec()).or_insert(strength);
            *held = std::cmp::max_by_key(*held, strength, |it| engine_lock_strength(*it));
        }
        match uncounted(|| {
            self.locks.borrow_mut().want_with_intention(&key, engine_lock_strength(strength), need, writes)
        }) {
            Ok(LockStatus::Yes) => Ok(RowLockStatus::Yes),
            Ok(LockStatus::No) => Ok(RowLockStatus::No),
            Ok(LockStatus::Skipped) => Ok(RowLockStatus::Skipped),
            Err(denial) => Err(StoreError::Limit(format!("{denial} by one transaction; lock fewer at a time"))),
        }
    }

    fn scratch(&self, held_bytes: usize) -> Option<Box<dyn Scratch>> {
        Some(Box::new(EngineScratch(self.inner.scratch_map(held_bytes)?)))
    }

    fn put(&mut self, key: Vec<u8>, value: Vec<u8>) -> Result<(), StoreError> {
        let key = if self.counters.contains_key(&key) { counters::pending_key(&key) } else { key };
        let key = self.prepare_write(key);
        buffer(key.capacity() + value.capacity(), || self.inner.put(key, value)).map_err(store_error)
    }

    fn delete(&mut self, key: Vec<u8>) -> Result<(), StoreError> {
        if self.counters.contains_key(&key) {
            return self.put(key, Vec::new());
        }
        let key = self.prepare_write(key);
        buffer(key.capacity(), || self.inner.delete(key)).map_err(store_error)
    }

    fn savepoint(&mut self) -> Savepoint {
        Savepoint(self.inner.savepoint().0)
    }

    fn rollback_to(&mut self, savepoint: Savepoint) {
        self.peeked.take();
        uncounted(|| self.inner.rollback_to(rockpool_engine::Savepoint(savepoint.0)));
    }
}

/// Moves data into a buffer of the engine. Those have limits of their own, so the statement's budget leaves them out.
fn buffer<T>(moved_bytes: usize, write: impl FnOnce() -> T) -> T {
    count_elsewhere(moved_bytes as isize);
    uncounted(write)
}

pub(crate) fn sql_scan(scan: TransactionScan<'_>) -> Scan<'_> {
    Box::new(scan.map(|pair| pair.map_err(store_error)))
}

pub(crate) struct EngineValues<'a>(pub(crate) TransactionScan<'a>);

impl ValueCursor for EngineValues<'_> {
    fn next_value(&mut self) -> Result<Option<&[u8]>, StoreError> {
        self.0.next_value().map_err(store_error)
    }
}

pub(crate) struct EngineScratch(pub(crate) ScratchMap);

impl Scratch for EngineScratch {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        self.0.get(key).map_err(store_error)
    }

    fn put(&mut self, key: Vec<u8>, value: Vec<u8>) -> Result<(), StoreError> {
        self.0.put(key, value).map_err(store_error)
    }
}
