//! A frozen copy of a transaction, for a query that goes on running while the transaction does other work.

use rockpool_budget::uncounted;
use rockpool_engine::{ReadSet, Timestamp, Transaction, TransactionScan};
use rockpool_session::LockingMode;
use rockpool_types::{DatabaseId, Direction, Savepoint, Scan, Scratch, Store, StoreError, ValueScan};

use crate::convert::{engine_direction, store_error};
use crate::store::{EngineScratch, EngineStore, EngineValues, sql_scan};

/// A transaction's snapshot with its writes so far. A reference to it is a read-only [`Store`].
pub struct StoreSnapshot {
    inner: Transaction,
    database: DatabaseId,
    /// False under READ COMMITTED, where the rows that a query finds do not enter the read set.
    /// Another thread takes the reads, so they are not counted for this one.
    tracks_reads: bool,
}

/// The keys and ranges that were read from a [`StoreSnapshot`].
pub struct SnapshotReads {
    reads: ReadSet,
    read_timestamp: Timestamp,
}

impl StoreSnapshot {
    pub fn of(store: &mut EngineStore, mode: LockingMode) -> StoreSnapshot {
        StoreSnapshot { inner: store.transaction_mut().fork(), database: store.database(), tracks_reads: !mode.loose }
    }

    /// Returns the size of the writes that were copied.
    pub fn memory_bytes(&self) -> usize {
        self.inner.buffered_writes_bytes()
    }

    /// Removes and returns what was read since the last call.
    pub fn take_reads(&self) -> SnapshotReads {
        SnapshotReads { reads: uncounted(|| self.inner.take_reads()), read_timestamp: self.inner.read_timestamp() }
    }

    /// Records the whole range at once, since the transaction may commit while the scan is still open.
    fn scan_stored(&self, start: &[u8], end: &[u8], direction: Direction) -> TransactionScan<'_> {
        if self.tracks_reads {
            uncounted(|| self.inner.note_span(start, end));
        }
        self.inner.peek_scan(start, end, engine_direction(direction))
    }
}

impl SnapshotReads {
    /// Adds the reads to the read set of the transaction that was copied. Fails if that has moved to a newer snapshot,
    /// because its commit would overlook the changes in between.
    pub fn add_to(self, store: &mut EngineStore) -> Result<(), StoreError> {
        let ReadSet { keys, spans, .. } = self.reads;
        if store.read_timestamp() != self.read_timestamp && !(keys.is_empty() && spans.is_empty()) {
            return Err(StoreError::Retry("it has moved to a newer snapshot than its open cursor".to_owned()));
        }
        let transaction = store.transaction_mut();
        keys.iter().for_each(|key| transaction.note_read(key));
        spans.iter().for_each(|span| transaction.note_span(&span.start, &span.end));
        Ok(())
    }
}

fn read_only_error() -> StoreError {
    StoreError::Fatal("a streamed query tried to write".to_owned())
}

impl Store for &StoreSnapshot {
    fn database(&self) -> DatabaseId {
        self.database
    }

    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        self.note(key)?;
        self.peek(key)
    }

    fn scan<'a>(&'a self, start: &[u8], end: &[u8], direction: Direction) -> Result<Scan<'a>, StoreError> {
        self.database.scan(start, end, |start, end| Ok(sql_scan(self.scan_stored(start, end, direction))))
    }

    fn glance_values<'a>(
        &'a self,
        start: &[u8],
        end: &[u8],
        direction: Direction,
    ) -> Result<ValueScan<'a>, StoreError> {
        let [start, end] = self.database.stored_range(start, end);
        Ok(Box::new(EngineValues(self.scan_stored(&start, &end, direction))))
    }

    fn scratch(&self, held_bytes: usize) -> Option<Box<dyn Scratch>> {
        Some(Box::new(EngineScratch(self.inner.scratch_map(held_bytes)?)))
    }

    fn peek(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        self.inner.peek(&self.database.stored_key(key)).map_err(store_error)
    }

    fn note(&self, key: &[u8]) -> Result<(), StoreError> {
        if self.tracks_reads {
            uncounted(|| self.inner.note_read(&self.database.stored_key(key)));
        }
        Ok(())
    }

    fn put(&mut self, _: Vec<u8>, _: Vec<u8>) -> Result<(), StoreError> {
        Err(read_only_error())
    }

    fn delete(&mut self, _: Vec<u8>) -> Result<(), StoreError> {
        Err(read_only_error())
    }

    fn savepoint(&mut self) -> Savepoint {
        Savepoint(0)
    }

    fn rollback_to(&mut self, _: Savepoint) {}
}
