//! One transaction's store, shared by a statement and the statements that its routines run.
//!
//! A routine may write while its caller is in the middle of a scan. So scans read in batches, and borrow the store only
//! for each batch. The caller must not see those writes: they first save the key's value in the caller's undo log,
//! through which its queries read. Constraint checks read the latest values.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};

use rockpool_catalog::session::{Limits, MemoryReservation};
use rockpool_catalog::{Catalog, ROWS_KEY_TAG, sequence_of_epoch_key, table_of_key};
use rockpool_types::{
    DatabaseId, Direction, LockReason, Pair, RowLockStatus, RowLockStrength, Savepoint, Scan, Scratch, SqlError,
    SqlState, Store, StoreError,
};

type Stored<T> = Result<T, StoreError>;

/// A scan's batches start with one pair, so that a LIMIT reads little, and double up to these limits.
const BATCH_PAIRS_MAX: usize = 256;
const BATCH_BYTES_MAX: usize = 256 << 10;
/// The memory that an entry of an undo log takes in addition to its bytes.
const ENTRY_OVERHEAD_BYTES: usize = 64;

pub(super) struct SharedStore<'s> {
    inner: RefCell<&'s mut dyn Store>,
    /// The undo logs of the running statements, outermost first.
    logs: RefCell<Vec<UndoLog>>,
    /// The sequences that were created or reset, whose values can't be reserved outside the statement.
    pub(super) reset_sequences: RefCell<BTreeSet<u32>>,
    /// True if every read enters the read set, even under READ COMMITTED.
    pub(super) validates_reads: Cell<bool>,
}

/// The values that the keys of a statement's tables had when it began.
struct UndoLog {
    tables: BTreeSet<u32>,
    /// Each value has a trailing byte, which tells an empty one from a key that did not exist.
    originals: BTreeMap<Vec<u8>, Vec<u8>>,
    overflow: Option<Box<dyn Scratch>>,
    /// The keys that a scan of the store no longer finds.
    deleted: BTreeSet<Vec<u8>>,
    memory: MemoryReservation,
    bytes_max: usize,
}

impl UndoLog {
    fn original(&self, key: &[u8]) -> Stored<Option<Option<Vec<u8>>>> {
        let found = match (self.originals.get(key), &self.overflow) {
            (None, Some(overflow)) => overflow.get(key)?,
            (found, _) => found.cloned(),
        };
        Ok(found.map(|mut value| value.pop().map(|_| value)))
    }

    fn charge(&mut self, bytes: usize) -> Stored<()> {
        let bytes = self.memory.bytes() + bytes + ENTRY_OVERHEAD_BYTES;
        if bytes > self.bytes_max || self.memory.resize(bytes).is_err() {
            return Err(StoreError::Limit(
                "a statement that calls routines changes more rows than fit in its memory".into(),
            ));
        }
        Ok(())
    }

    fn save(&mut self, key: &[u8], deletes: bool, store: &dyn Store) -> Stored<()> {
        if deletes && self.deleted.insert(key.to_vec()) {
            self.charge(key.len())?;
        }
        if self.original(key)?.is_some() {
            return Ok(());
        }
        let value = store.peek(key)?.map_or_else(Vec::new, |value| [value, vec![1]].concat());
        self.overflow = self.overflow.take().or_else(|| store.scratch(self.memory.bytes()));
        if let Some(overflow) = &mut self.overflow {
            return overflow.put(key.to_vec(), value);
        }
        self.charge(key.len() + value.len())?;
        self.originals.insert(key.to_vec(), value);
        Ok(())
    }
}

impl<'s> SharedStore<'s> {
    pub(super) fn new(store: &'s mut dyn Store) -> Self {
        let (logs, reset_sequences, validates_reads) = Default::default();
        SharedStore { inner: RefCell::new(store), logs, reset_sequences, validates_reads }
    }

    /// Returns a view in which queries read through the undo log `snapshot`, or else see every write.
    pub(super) fn view(&self, snapshot: Option<usize>) -> StoreView<'_, 's> {
        StoreView { shared: self, snapshot }
    }

    /// Calls `run` with the number of a new undo log for these tables.
    pub(super) fn with_snapshot<T>(
        &self,
        tables: &BTreeSet<u32>,
        limits: &Limits,
        run: impl FnOnce(usize) -> rockpool_types::Result<T>,
    ) -> rockpool_types::Result<T> {
        let (memory, bytes_max, number) = (limits.memory.hold(0)?, limits.memory_bytes_max, self.logs.borrow().len());
        let (originals, overflow, deleted) = Default::default();
        self.logs.borrow_mut().push(UndoLog {
            tables: tables.clone(),
            originals,
            overflow,
            deleted,
            memory,
            bytes_max,
        });
        let result = run(number);
        self.logs.borrow_mut().pop();
        result
    }

    /// Fails if a schema change has altered a table that a running statement uses.
    pub(super) fn check_tables_unchanged(&self, before: &Catalog, after: &Catalog) -> rockpool_types::Result<()> {
        let references = |catalog: &Catalog, id| catalog.referencing_foreign_keys(id).count();
        for table in self.logs.borrow().iter().flat_map(|log| &log.tables).filter_map(|id| before.table_by_id(*id)) {
            if after.table_by_id(table.id) != Some(table) || references(before, table.id) != references(after, table.id)
            {
                let message =
                    format!("cannot change table \"{}\" while a running statement of this session uses it", table.name);
                return Err(SqlError::new(SqlState::OBJECT_IN_USE, message));
            }
        }
        Ok(())
    }

    fn before_write(&self, key: &[u8], deletes: bool) -> Stored<()> {
        self.reset_sequences.borrow_mut().extend(sequence_of_epoch_key(key));
        let Some(table) = table_of_key(key).filter(|_| key[0] == ROWS_KEY_TAG) else { return Ok(()) };
        let (mut logs, store) = (self.logs.borrow_mut(), self.inner.borrow());
        logs.iter_mut().filter(|log| log.tables.contains(&table)).try_for_each(|log| log.save(key, deletes, &**store))
    }
}

#[derive(Clone, Copy)]
pub(super) struct StoreView<'a, 's> {
    shared: &'a SharedStore<'s>,
    snapshot: Option<usize>,
}

/// The method of [`Store`] that a scan reads with.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ScanKind {
    Scan,
    Peek,
    Glance,
}

struct BatchedScan<'a, 's> {
    view: StoreView<'a, 's>,
    kind: ScanKind,
    unread: std::ops::Range<Vec<u8>>,
    direction: Direction,
    batch_pairs: usize,
    batch: std::vec::IntoIter<Pair>,
}

impl BatchedScan<'_, '_> {
    fn read_batch(&mut self) -> Stored<()> {
        let (shared, std::ops::Range { start, end }) = (self.view.shared, &self.unread);
        let (store, logs) = (shared.inner.borrow(), shared.logs.borrow());
        let stored = match self.kind {
            ScanKind::Peek => store.peek_scan(start, end)?,
            ScanKind::Glance if !shared.validates_reads.get() => store.glance_scan(start, end, self.direction)?,
            ScanKind::Glance | ScanKind::Scan => store.scan(start, end, self.direction)?,
        };
        let log = self.view.snapshot.filter(|_| self.kind == ScanKind::Glance).and_then(|number| logs.get(number));
        let is_forward = self.direction == Direction::Forward;
        let (mut stored, mut deleted) =
            (stored.peekable(), log.map(|log| log.deleted.range(self.unread.clone())).unwrap_or_default());
        let mut deleted =
            std::iter::from_fn(|| if is_forward { deleted.next() } else { deleted.next_back() }).peekable();
        let (mut batch, mut bytes) = (Vec::new(), 0);
        while batch.len() < self.batch_pairs && bytes < BATCH_BYTES_MAX {
            let comes_first = |key: &Vec<u8>, other: &Vec<u8>| if is_forward { key <= other } else { key >= other };
            let gone = deleted.peek().copied();
            let pair = stored
                .next_if(|pair| pair.as_ref().ok().zip(gone).is_none_or(|(pair, gone)| comes_first(&pair.0, gone)));
            let Some((key, value)) = pair.transpose()?.or_else(|| Some((gone?.clone(), Vec::new()))) else {
                self.unread.end.clear();
                break;
            };
            deleted.next_if_eq(&&key);
            let value = log.map(|log| log.original(&key)).transpose()?.flatten().unwrap_or(Some(value));
            bytes += value.as_ref().map_or(0, Vec::len);
            batch.extend(value.map(|value| (key, value)));
        }
        match batch.last().filter(|_| !self.unread.is_empty()) {
            Some((last, _)) if is_forward => self.unread.start = [last, &[0][..]].concat(),
            Some((last, _)) => self.unread.end.clone_from(last),
            None => {}
        }
        (self.batch, self.batch_pairs) = (batch.into_iter(), BATCH_PAIRS_MAX.min(self.batch_pairs * 2));
        Ok(())
    }
}

impl Iterator for BatchedScan<'_, '_> {
    type Item = Stored<Pair>;

    fn next(&mut self) -> Option<Stored<Pair>> {
        if self.batch.len() == 0
            && !self.unread.is_empty()
            && let Err(error) = self.read_batch()
        {
            self.unread.end.clear();
            return Some(Err(error));
        }
        self.batch.next().map(Ok)
    }
}

impl StoreView<'_, '_> {
    fn batched(&self, kind: ScanKind, start: &[u8], end: &[u8], direction: Direction) -> Stored<Scan<'_>> {
        let (unread, batch) = (start.to_vec()..end.to_vec(), Vec::new().into_iter());
        Ok(Box::new(BatchedScan { view: *self, kind, unread, direction, batch_pairs: 1, batch }))
    }
}

impl Store for StoreView<'_, '_> {
    fn database(&self) -> DatabaseId {
        self.shared.inner.borrow().database()
    }

    fn get(&self, key: &[u8]) -> Stored<Option<Vec<u8>>> {
        self.shared.inner.borrow().get(key)
    }

    fn scan<'a>(&'a self, start: &[u8], end: &[u8], direction: Direction) -> Stored<Scan<'a>> {
        self.batched(ScanKind::Scan, start, end, direction)
    }

    fn peek(&self, key: &[u8]) -> Stored<Option<Vec<u8>>> {
        self.shared.inner.borrow().peek(key)
    }

    fn peek_scan<'a>(&'a self, start: &[u8], end: &[u8]) -> Stored<Scan<'a>> {
        self.batched(ScanKind::Peek, start, end, Direction::Forward)
    }

    fn note(&self, key: &[u8]) -> Stored<()> {
        self.shared.inner.borrow().note(key)
    }

    fn glance(&self, key: &[u8]) -> Stored<Option<Vec<u8>>> {
        let latest =
            if self.shared.validates_reads.get() { self.get(key)? } else { self.shared.inner.borrow().glance(key)? };
        let logs = self.shared.logs.borrow();
        let original = self.snapshot.and_then(|number| logs.get(number)).map(|log| log.original(key));
        Ok(original.transpose()?.flatten().unwrap_or(latest))
    }

    fn glance_scan<'a>(&'a self, start: &[u8], end: &[u8], direction: Direction) -> Stored<Scan<'a>> {
        self.batched(ScanKind::Glance, start, end, direction)
    }

    fn lock(&self, key: &[u8], strength: RowLockStrength, reason: LockReason) -> Stored<RowLockStatus> {
        self.shared.inner.borrow().lock(key, strength, reason)
    }

    fn scratch(&self, held_bytes: usize) -> Option<Box<dyn Scratch>> {
        self.shared.inner.borrow().scratch(held_bytes)
    }

    fn put(&mut self, key: Vec<u8>, value: Vec<u8>) -> Stored<()> {
        self.shared.before_write(&key, false)?;
        self.shared.inner.borrow_mut().put(key, value)
    }

    fn delete(&mut self, key: Vec<u8>) -> Stored<()> {
        self.shared.before_write(&key, true)?;
        self.shared.inner.borrow_mut().delete(key)
    }

    fn savepoint(&mut self) -> Savepoint {
        self.shared.inner.borrow_mut().savepoint()
    }

    fn rollback_to(&mut self, savepoint: Savepoint) {
        self.shared.inner.borrow_mut().rollback_to(savepoint);
    }
}
