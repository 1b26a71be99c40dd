//! The contracts under the engine: an ordered key/value store for the state, and a log store for Raft.
//!
//! ```text
//!            machine (this crate)                    driver
//!   reads    View::get, View::scan  <------------    StateStore::view
//!   state    Output::Apply          ------------>    StateStore::write     atomic, visible at once, durable later
//!   log      Output::Persist        ------------>    LogStore::write       atomic and durable on return
//! ```
//!
//! The state is written without a log of its own: the applied index travels in the same atomic batch as the data it
//! covers, [`StateStore::flush`] makes everything so far durable, and after a crash the Raft log is replayed from
//! [`StateStore::get_durable`] of the applied index. So a commit costs one sync per replica, in the Raft log.
//!
//! `rockpool-rocks` implements both on RocksDB. Tests and the simulator use the in-memory stores of `rockpool-stores`,
//! which lose on purpose what was not flushed or synced.

mod batch;
mod log;
#[cfg(test)]
#[path = "../../../../tests/stores/src/memory.rs"]
mod memory;
mod stem;

pub use batch::{WriteBatch, WriteOp};
pub use log::{EntryKind, HardState, LogBatch, LogEntry, LogImage, LogStore, check_entries};
#[cfg(test)]
pub use memory::{MemoryLog, MemoryState, PendingFlush, PendingSync};
pub use stem::{KIND_BYTES, after_stem, stem};

use rockpool_proto::GroupId;
use std::sync::Arc;

/// Key and value bytes of one pair.
pub type Pair = (Vec<u8>, Vec<u8>);

/// Pairs of a scan, in its direction.
pub type Scan<'a> = Box<dyn Iterator<Item = Result<Pair, StoreError>> + 'a>;

/// Which way a scan goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    /// From the start, upwards.
    Forward,
    /// From the end, downwards.
    Backward,
}

/// A store that cannot go on. Unless it recovers, the replica stops: a store that answers wrongly is worse than one that stops.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum StoreError {
    /// The operating system refused; `full` when for want of space.
    #[error("input/output failed: {text}")]
    Io {
        /// The text of the underlying error.
        text: String,
        /// Whether the disk is full.
        full: bool,
    },
    /// A checksum or a format does not hold. `what` names the key or the file and offset.
    #[error("stored data is damaged: {what}")]
    Corrupt {
        /// Describes the damaged data.
        what: String,
    },
}

/// An ordered key/value store. Keys sort as unsigned bytes. Writes take turns; any number of views.
pub trait StateStore: Send + Sync {
    /// A consistent picture of everything written so far, which later writes do not change.
    fn view(&self) -> Result<Arc<dyn View>, StoreError>;

    /// Writes a batch: all of it or, after a crash, possibly none; never a part, and never a later batch without an
    /// earlier one. Visible to views taken afterwards.
    fn write(&self, batch: &WriteBatch) -> Result<(), StoreError>;

    /// Returns when everything written before the call would survive a crash.
    fn flush(&self) -> Result<(), StoreError>;

    /// Whether a write or flush that failed like this can succeed once the cause is gone, without the store being opened again.
    fn recovers_from(&self, error: &StoreError) -> bool {
        matches!(error, StoreError::Io { .. })
    }

    /// The value that `key` would have after a crash at this moment.
    fn get_durable(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError>;

    /// Does a bounded piece of the work of dropping a group's [`Garbage`](crate::Garbage). To be called now and then, by a
    /// thread that may wait. A store that has nothing to be reminded of does nothing.
    fn collect(&self, _group: GroupId) -> Result<(), StoreError> {
        Ok(())
    }

    /// Whether one of its files was found damaged. No write heals that: it takes a [`StateStore::rebuild`].
    fn is_damaged(&self) -> bool {
        false
    }

    /// Begins a copy in new files, with all pairs but those with `start <= key < end`, which the caller supplies. From now
    /// on every write goes to the copy as well.
    fn rebuild(&self, _start: &[u8], _end: &[u8]) -> Result<Box<dyn Rebuild>, StoreError> {
        Err(StoreError::Io { text: "this store has no files to rebuild".to_owned(), full: false })
    }
}

/// A copy of a [`StateStore`] in the making. Dropping it, or a crash, leaves the store as it was.
pub trait Rebuild: Send {
    /// Writes to the copy alone.
    fn write(&self, batch: &WriteBatch) -> Result<(), StoreError>;

    /// Makes the copy durable and puts it in the store's place. Views taken before go on reading the old files.
    fn finish(self: Box<Self>) -> Result<(), StoreError>;
}

/// A consistent picture of a [`StateStore`].
pub trait View: Send + Sync {
    /// The value of `key`.
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError>;

    /// Pairs with `start <= key < end`, lazily.
    fn scan<'a>(&'a self, start: &[u8], end: &[u8], direction: Direction) -> Scan<'a>;

    /// A forward scan by somebody who reads everything once: it pushes nothing out of a cache.
    fn scan_once<'a>(&'a self, start: &[u8], end: &[u8]) -> Scan<'a> {
        self.scan(start, end, Direction::Forward)
    }

    /// The first pair at or after `version` with the same [`stem`]: the newest version of a key that is not newer than
    /// this one. A store that keeps filters over stems finds out cheaply that there is none.
    fn version_from(&self, version: &[u8]) -> Result<Option<Pair>, StoreError> {
        self.scan(version, &after_stem(version), Direction::Forward).next().transpose()
    }
}
