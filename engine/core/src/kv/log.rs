//! The contract of the Raft log's store.
//!
//! The machine keeps the log from the truncation point on in memory and reads it there; the store is read once, at start.
//! One disk thread gathers the [`LogBatch`]es that are waiting, writes them and syncs once.

use super::StoreError;
use bytes::Bytes;
use rockpool_proto::{GroupId, LogIndex, Term};
use std::num::NonZeroU64;

/// What an entry of the Raft log holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EntryKind {
    /// A command, or nothing (a new leader's first entry).
    Normal,
    /// A change of the membership (raft's `ConfChangeV2`).
    Membership,
}

/// One entry of a group's Raft log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogEntry {
    /// Position, from 1.
    pub index: LogIndex,
    /// The term of the leader that wrote it.
    pub term: Term,
    /// How to read `data`.
    pub kind: EntryKind,
    /// The command's bytes.
    pub data: Bytes,
    /// raft's context bytes.
    pub context: Bytes,
}

/// What a replica may never forget of the elections it took part in.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HardState {
    /// Latest term seen.
    pub term: Term,
    /// Node voted for in that term; 0 for none.
    pub vote: u64,
    /// Raft commit index. May lag: losing it loses nothing.
    pub commit: LogIndex,
}

/// Changes to one group's log that become durable together.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogBatch {
    /// The group that the log belongs to.
    pub group: GroupId,
    /// New identity: the number by which the state knows its log.
    pub identity: Option<NonZeroU64>,
    /// New hard state, if it changed.
    pub hard_state: Option<HardState>,
    /// Entries in index order, without holes. Everything stored from the first one's index on is replaced.
    pub entries: Vec<LogEntry>,
    /// Drops the entries up to and with this index, whose term is given: they are behind a flushed state or a snapshot.
    /// When the index lies past the last entry, or the entry there has another term, the log becomes empty and continues
    /// after it. An index at or below an earlier truncation changes nothing. Carried out before `entries` are written.
    pub truncate_to: Option<(LogIndex, Term)>,
}

impl LogBatch {
    /// A batch without changes.
    pub fn new(group: GroupId) -> Self {
        Self { group, identity: None, hard_state: None, entries: Vec::new(), truncate_to: None }
    }

    /// Whether it changes nothing.
    pub fn is_empty(&self) -> bool {
        self.identity.is_none() && self.hard_state.is_none() && self.entries.is_empty() && self.truncate_to.is_none()
    }
}

/// One group's log as found at start.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogImage {
    /// The group that the log belongs to.
    pub group: GroupId,
    /// Last identity written.
    pub identity: Option<NonZeroU64>,
    /// Last hard state written.
    pub hard_state: HardState,
    /// Index and term up to which entries were dropped; zeros for a log never truncated.
    pub truncated_to: (LogIndex, Term),
    /// The entries after it, without holes.
    pub entries: Vec<LogEntry>,
}

impl LogImage {
    /// A log that nothing was written to.
    pub fn new(group: GroupId) -> Self {
        Self {
            group,
            identity: None,
            hard_state: HardState::default(),
            truncated_to: Default::default(),
            entries: Vec::new(),
        }
    }

    /// Index of the last entry, or of the truncation when there is none.
    pub fn last_index(&self) -> LogIndex {
        self.entries.last().map_or(self.truncated_to.0, |entry| entry.index)
    }

    /// What a batch means: the model that every [`LogStore`] is held to. Entries that would leave a hole, or lie behind
    /// the truncation, are refused.
    pub fn carry_out(&mut self, batch: &LogBatch) -> Result<(), StoreError> {
        assert_eq!(self.group, batch.group, "a batch is carried out on its own group's log");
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

/// Refuses entries that would leave a hole in a log that holds `truncated_to + 1 ..= last_index`.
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
    /// Every group's log. A damaged record in the middle is an error; only a torn last record, whose batch was never
    /// acknowledged, is dropped.
    fn load(&mut self) -> Result<Vec<LogImage>, StoreError>;

    /// Writes the batches in order, each of them whole, and returns when they would survive a crash. After
    /// [`StoreError::Io`] they may or may not, and the call may be made again with the same batches, and more behind them.
    fn write(&mut self, batches: &[LogBatch]) -> Result<(), StoreError>;

    /// Whether a write that failed like this can succeed once the cause is gone, without the store being opened again.
    fn recovers_from(&self, error: &StoreError) -> bool {
        matches!(error, StoreError::Io { .. })
    }
}
