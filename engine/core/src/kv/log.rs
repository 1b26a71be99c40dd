//! The storage interface for the Raft log.
//!
//! The engine loads the log at startup and holds its end in memory. Older entries that a follower needs are read back
//! through a [`LogReader`].
//! One disk thread collects the pending [`LogBatch`]es, writes them and syncs once (group commit).

use super::StoreError;
use bytes::Bytes;
use rockpool_proto::{GroupId, LogIndex, Term};
use std::fmt::Debug;
use std::num::NonZeroU64;
use std::ops::RangeInclusive;
use std::sync::Arc;

/// The type of a Raft log entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EntryKind {
    /// A command, or a new leader's empty first entry.
    Normal,
    /// A change of the membership (raft's `ConfChangeV2`).
    Membership,
}

/// One entry of a group's Raft log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogEntry {
    /// The entry's position in the log, from 1.
    pub index: LogIndex,
    /// The term of the leader that wrote the entry.
    pub term: Term,
    pub kind: EntryKind,
    /// The encoded command or membership change.
    pub data: Bytes,
    /// The `context` field of the raft-rs entry.
    pub context: Bytes,
}

/// Raft's persistent state: the term, vote and commit index.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HardState {
    /// Latest term seen.
    pub term: Term,
    /// The node that this replica voted for in its latest term, or 0 for none.
    pub vote: u64,
    /// The Raft commit index. The stored value may lag, since the index can be recovered after a restart.
    pub commit: LogIndex,
}

/// Changes to one group's log that are persisted atomically.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogBatch {
    pub group: GroupId,
    /// The log's new identity, if it changed: a number that ties the log to its state store.
    pub identity: Option<NonZeroU64>,
    /// New hard state, if it changed.
    pub hard_state: Option<HardState>,
    /// Consecutive entries, which replace everything stored from the first one's index onwards.
    pub entries: Vec<LogEntry>,
    /// Drops the entries up to and including this index, whose term is given, because a flushed state or snapshot
    /// covers them. If the index is past the last entry, or the entry there has another term, the log is emptied and
    /// continues after the index. An index at or below an earlier truncation has no effect. Applied before `entries`
    /// are written.
    pub truncate_to: Option<(LogIndex, Term)>,
}

impl LogBatch {
    pub fn new(group: GroupId) -> Self {
        Self { group, identity: None, hard_state: None, entries: Vec::new(), truncate_to: None }
    }

    pub fn is_empty(&self) -> bool {
        self.identity.is_none() && self.hard_state.is_none() && self.entries.is_empty() && self.truncate_to.is_none()
    }
}

/// One group's Raft log as loaded at startup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogImage {
    pub group: GroupId,
    /// The last log identity written.
    pub identity: Option<NonZeroU64>,
    /// Last hard state written.
    pub hard_state: HardState,
    /// Index and term up to which entries were dropped; zeros for a log never truncated.
    pub truncated_to: (LogIndex, Term),
    /// The consecutive entries after `truncated_to`.
    pub entries: Vec<LogEntry>,
}

impl LogImage {
    /// Returns an empty log.
    pub fn new(group: GroupId) -> Self {
        Self {
            group,
            identity: None,
            hard_state: HardState::default(),
            truncated_to: Default::default(),
            entries: Vec::new(),
        }
    }

    /// Returns the index of the last entry, or the truncation index if the log is empty.
    pub fn last_index(&self) -> LogIndex {
        self.entries.last().map_or(self.truncated_to.0, |entry| entry.index)
    }

    /// Applies a batch. This is the reference behaviour that every [`LogStore`] must match. Rejects entries that would
    /// leave a gap or lie in the truncated range.
    pub fn apply_batch(&mut self, batch: &LogBatch) -> Result<(), StoreError> {
        assert_eq!(self.group, batch.group, "a batch must belong to the log's group");
        self.identity = batch.identity.or(self.identity);
        if let Some(hard_state) = batch.hard_state {
            self.hard_state = hard_state;
        }
        if let Some((index, term)) = batch.truncate_to
            && index > self.truncated_to.0
        {
            let dropped = index.since(self.truncated_to.0) as usize;
            match self.entries.get(dropped - 1) {
                Some(entry) if entry.term == term => drop(self.entries.drain(..dropped)),
                _ => self.entries.clear(),
            }
            self.truncated_to = (index, term);
        }
        check_entries(batch, self.truncated_to.0, self.last_index())?;
        if let Some(first) = batch.entries.first() {
            self.entries.truncate(first.index.since(self.truncated_to.0.next()) as usize);
            self.entries.extend_from_slice(&batch.entries);
        }
        Ok(())
    }
}

/// Rejects entries that would leave a gap in a log that holds `truncated_to + 1 ..= last_index`.
pub fn check_entries(batch: &LogBatch, truncated_to: LogIndex, last_index: LogIndex) -> Result<(), StoreError> {
    let Some(first) = batch.entries.first() else { return Ok(()) };
    let fits = first.index > truncated_to && first.index <= last_index.next();
    let whole = batch.entries.windows(2).all(|pair| pair[0].index.next() == pair[1].index);
    if fits && whole {
        return Ok(());
    }
    let what = format!(
        "entries {}..={} don't continue the log of {}, which holds {}..={last_index}",
        first.index,
        batch.entries.last().map_or(first.index, |entry| entry.index),
        batch.group,
        truncated_to.next()
    );
    Err(StoreError::Corrupt { what })
}

/// A durable store for the Raft logs of all groups of a node.
pub trait LogStore: Send {
    /// Loads every group's log. A corrupt record in the middle is an error. Only a torn last record, whose batch was
    /// never acknowledged, is dropped.
    fn load(&mut self) -> Result<Vec<LogImage>, StoreError>;

    /// Writes the batches in order, each atomically, and returns once they are durable. After [`StoreError::Io`] their
    /// durability is unknown. The call may then be retried with the same batches, optionally followed by more.
    fn write(&mut self, batches: &[LogBatch]) -> Result<(), StoreError>;

    /// Returns true if a write that failed with `error` can be retried without reopening the store.
    fn recovers_from(&self, error: &StoreError) -> bool {
        matches!(error, StoreError::Io { .. })
    }

    /// Returns a handle that reads entries back while the store is in use. Without one, the log that a leader retains for
    /// lagging followers must fit in memory.
    fn reader(&self) -> Option<Arc<dyn LogReader>> {
        None
    }
}

/// Reads durable entries from a [`LogStore`], on any thread and concurrently with its writes.
pub trait LogReader: Debug + Send + Sync {
    /// Returns consecutive entries from the start of `indexes`: at least one, and not much more than `bytes_max`. The
    /// entries must be committed, so that no write replaces them. May fail if they are truncated meanwhile.
    fn read(
        &self,
        group: GroupId,
        indexes: RangeInclusive<LogIndex>,
        bytes_max: usize,
    ) -> Result<Vec<LogEntry>, StoreError>;
}
