//! The engine's storage interfaces: an ordered key/value store for the state, and a log store for Raft.
//!
//! ```text
//!            state machine (this crate)              driver
//!   reads    View::get, View::scan  <------------    StateStore::view
//!   state    Output::Apply          ------------>    StateStore::write     atomic, visible at once, durable later
//!   log      Output::Persist        ------------>    LogStore::write       atomic and durable on return
//! ```
//!
//! The state store has no write-ahead log of its own. The applied index is written in the same atomic batch as the data
//! it covers, [`StateStore::flush`] makes all earlier writes durable, and after a crash the Raft log is replayed from
//! the applied index that [`StateStore::get_durable`] returns. A commit therefore costs one sync per replica, in the
//! Raft log.
//!
//! `rockpool-rocks` implements both stores on disk. Tests and the simulator use the in-memory stores of
//! `rockpool-stores`, which deliberately lose data that was not flushed or synced.

mod batch;
mod key_prefix;
mod log;
#[cfg(test)]
#[path = "../../../../tests/stores/src/memory.rs"]
mod memory;

pub use batch::{WriteBatch, WriteOp};
pub use key_prefix::{KIND_BYTES, after_stem, stem};
pub use log::{EntryKind, HardState, LogBatch, LogEntry, LogImage, LogReader, LogStore, check_entries};
#[cfg(test)]
pub use memory::{MemoryLog, MemoryState, PendingFlush, PendingSync};

use rockpool_proto::GroupId;
use std::sync::Arc;

/// A key and its value.
pub type Pair = (Vec<u8>, Vec<u8>);

/// An iterator over the key/value pairs of a scan.
pub type Scan<'a> = Box<dyn Iterator<Item = Result<Pair, StoreError>> + 'a>;

/// A key and its value, borrowed from a [`Cursor`].
pub type PairRef<'a> = (&'a [u8], &'a [u8]);

/// A scan that lends each pair instead of allocating it.
pub trait Cursor {
    fn next_pair(&mut self) -> Result<Option<PairRef<'_>>, StoreError>;
}

struct ScanCursor<'a> {
    pairs: Scan<'a>,
    current: Option<Pair>,
}

impl Cursor for ScanCursor<'_> {
    fn next_pair(&mut self) -> Result<Option<PairRef<'_>>, StoreError> {
        self.current = self.pairs.next().transpose()?;
        Ok(self.current.as_ref().map(|(key, value)| (&key[..], &value[..])))
    }
}

/// The key order of a scan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    /// Ascending key order.
    Forward,
    /// Descending key order.
    Backward,
}

/// A storage failure. Unless the store recovers, the replica stops rather than risk returning wrong data.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum StoreError {
    /// An I/O error from the operating system.
    #[error("input/output failed: {text}")]
    Io {
        /// The text of the underlying error.
        text: String,
        /// Whether the disk is full.
        full: bool,
    },
    /// A checksum mismatch or malformed data. `what` names the key, or the file and offset.
    #[error("stored data is damaged: {what}")]
    Corrupt {
        /// Describes the damaged data.
        what: String,
    },
}

/// An ordered key/value store. Keys sort as unsigned bytes. Writes are serialized, and any number of views may be open.
pub trait StateStore: Send + Sync {
    /// Returns a consistent read snapshot of everything written so far.
    fn view(&self) -> Result<Arc<dyn View>, StoreError>;

    /// Writes a batch atomically. A crash may lose the latest batches, but never part of one, and never an earlier
    /// batch without the later ones. The batch is visible to views taken afterwards.
    fn write(&self, batch: &WriteBatch) -> Result<(), StoreError>;

    /// Makes all earlier writes durable.
    fn flush(&self) -> Result<(), StoreError>;

    /// Returns true if a write or flush that failed with `error` can be retried without reopening the store.
    fn recovers_from(&self, error: &StoreError) -> bool {
        matches!(error, StoreError::Io { .. })
    }

    /// Returns the value that `key` would have after a crash at this moment.
    fn get_durable(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError>;

    /// Does a bounded amount of work to drop the pairs that a group's [`GarbageRule`](crate::GarbageRule) marks as garbage.
    /// Call it periodically from a thread that may block. The default does nothing.
    fn collect(&self, _group: GroupId) -> Result<(), StoreError> {
        Ok(())
    }

    /// Returns true if one of the store's files is known to be corrupt. Only [`StateStore::rebuild`] can repair that.
    fn is_damaged(&self) -> bool {
        false
    }

    /// Starts copying the store into new files. The range `start <= key < end` is not copied: the caller supplies its
    /// content. Every later write also goes to the copy.
    fn rebuild(&self, _start: &[u8], _end: &[u8]) -> Result<Box<dyn Rebuild>, StoreError> {
        Err(StoreError::Io { text: "this store has no files to rebuild".to_owned(), full: false })
    }
}

/// A copy of a [`StateStore`] that is being built. Dropping it, or a crash, leaves the original unchanged.
pub trait Rebuild: Send {
    /// Writes a batch to the copy that is being built, and not to the original store.
    fn write(&self, batch: &WriteBatch) -> Result<(), StoreError>;

    /// Makes the copy durable and replaces the store with it. Existing views continue to read the old files.
    fn finish(self: Box<Self>) -> Result<(), StoreError>;
}

/// A consistent read snapshot of a [`StateStore`].
pub trait View: Send + Sync {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError>;

    /// Iterates lazily over the pairs with `start <= key < end`.
    fn scan<'a>(&'a self, start: &[u8], end: &[u8], direction: Direction) -> Scan<'a>;

    /// Like [`View::scan`], but lends the pairs.
    fn cursor<'a>(&'a self, start: &[u8], end: &[u8], direction: Direction) -> Box<dyn Cursor + 'a> {
        Box::new(ScanCursor { pairs: self.scan(start, end, direction), current: None })
    }

    /// Scans forward without filling the cache, for one-off bulk reads.
    fn scan_once<'a>(&'a self, start: &[u8], end: &[u8]) -> Scan<'a> {
        self.scan(start, end, Direction::Forward)
    }

    /// Estimates from file indexes how much of the store's files the pairs with `start <= key < end` take. Pairs that
    /// are only in memory do not count, so the default is 0.
    fn file_bytes(&self, _start: &[u8], _end: &[u8]) -> u64 {
        0
    }

    /// Returns the first pair at or after `version` with the same [`stem`], that is, the key's newest version that is
    /// not newer than `version`. A store with Bloom filters over stems can rule out a missing key cheaply.
    fn version_from(&self, version: &[u8]) -> Result<Option<Pair>, StoreError> {
        self.scan(version, &after_stem(version), Direction::Forward).next().transpose()
    }
}
