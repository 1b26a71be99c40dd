//! The Raft log as raft-rs sees it, through its `Storage` trait.
//!
//! The end of the log is in memory, where entries are readable whether or not they are durable yet. An append replaces
//! everything from its first index onwards. Entries that the state has flushed may be evicted, and are then readable
//! only through a read-ahead buffer.

use super::convert;
use super::evicted::EvictedEntries;
use super::read_ahead::{ReadAhead, entry_size_bytes};
use super::snapshot_requests::SnapshotRequests;
use crate::codec::Membership;
use crate::kv::{HardState, LogEntry};
use ::raft::prelude::{ConfState, Entry, Snapshot};
use ::raft::{GetEntriesContext, RaftState, Storage, StorageError};
use rockpool_proto::{LogIndex, Term};
use std::collections::VecDeque;
use std::ops::RangeInclusive;

/// The log loaded at startup, after reconciling it with the state.
#[derive(Clone, Debug)]
pub(crate) struct LogStart {
    /// The term, vote and commit index. The commit index is at least the applied index.
    pub(crate) hard_state: HardState,
    /// The index and term of the entry just before the log's first.
    pub(crate) truncated_to: (LogIndex, Term),
    pub(crate) entries: Vec<LogEntry>,
    pub(crate) membership: Membership,
}

/// The Raft log. Indexes and terms are plain `u64`s, as in raft-rs.
pub(super) struct LogStorage {
    hard_state: HardState,
    conf_state: ConfState,
    evicted: EvictedEntries,
    pub(super) read_ahead: ReadAhead,
    /// The entries in memory, which follow the evicted ones.
    entries: VecDeque<Entry>,
    bytes: usize,
    snapshot_requests: SnapshotRequests,
}

/// Clones entries up to a total of `bytes_max`, but at least one.
fn take_up_to<'a>(entries: impl Iterator<Item = &'a Entry>, bytes_max: u64) -> Vec<Entry> {
    let (mut size, mut taken) = (0u64, Vec::new());
    for entry in entries {
        size += entry_size_bytes(entry) as u64;
        if size > bytes_max && !taken.is_empty() {
            break;
        }
        taken.push(entry.clone());
    }
    taken
}

impl LogStorage {
    pub(super) fn new(start: LogStart, snapshot_requests: SnapshotRequests) -> Self {
        let mut storage = LogStorage {
            hard_state: start.hard_state,
            conf_state: convert::to_conf_state(&start.membership),
            evicted: EvictedEntries::new((start.truncated_to.0.0, start.truncated_to.1.0)),
            read_ahead: ReadAhead::default(),
            entries: VecDeque::new(),
            bytes: 0,
            snapshot_requests,
        };
        storage.append(start.entries.iter().map(convert::to_raft_entry).collect());
        storage
    }

    pub(super) fn snapshot_requests(&self) -> &SnapshotRequests {
        &self.snapshot_requests
    }

    pub(super) fn hard_state(&self) -> HardState {
        self.hard_state
    }

    pub(super) fn set_hard_state(&mut self, hard_state: HardState) {
        self.hard_state = hard_state;
    }

    /// Returns the size of the entries in memory.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn stored_bytes(&self) -> usize {
        self.evicted.bytes() + self.bytes
    }

    /// Estimates the size of the entries after `index`. Returns `None` if some of them are truncated.
    pub(super) fn bytes_after(&self, index: u64) -> Option<usize> {
        let before = self.entries.iter().take_while(|entry| entry.index <= index).map(entry_size_bytes).sum::<usize>();
        (index >= self.evicted.truncated_index()).then(|| self.evicted.bytes_after(index) + self.bytes - before)
    }

    /// Returns the indexes of the evicted entries. Even if there are none, it ends just before the entries in memory.
    pub(super) fn evicted_range(&self) -> RangeInclusive<u64> {
        self.evicted.truncated_index() + 1..=self.evicted.last()
    }

    pub(super) fn evicted_term(&self, index: u64) -> Option<u64> {
        self.evicted.term(index)
    }

    /// Returns the first index in memory.
    fn first(&self) -> u64 {
        self.evicted.last() + 1
    }

    fn last(&self) -> u64 {
        self.evicted.last() + self.entries.len() as u64
    }

    fn position(&self, index: u64) -> Option<usize> {
        let position = index.checked_sub(self.first())?;
        usize::try_from(position).ok().filter(|position| *position < self.entries.len())
    }

    /// Appends entries, replacing everything from the first one's index onwards.
    pub(super) fn append(&mut self, entries: Vec<Entry>) {
        let Some(first) = entries.first().map(|entry| entry.index) else { return };
        assert!(
            self.first() <= first && first <= self.last() + 1,
            "an append at {first} to a log of {}..{} would leave a hole",
            self.first(),
            self.last()
        );
        while self.last() >= first {
            let Some(dropped) = self.entries.pop_back() else { break };
            self.bytes -= entry_size_bytes(&dropped);
        }
        for entry in entries {
            self.bytes += entry_size_bytes(&entry);
            self.entries.push_back(entry);
        }
    }

    /// Empties the log so that it continues after a snapshot at (index, term) `to`.
    pub(super) fn reset(&mut self, to: (u64, u64)) {
        self.entries.clear();
        self.bytes = 0;
        self.evicted = EvictedEntries::new(to);
    }

    /// Drops the entries up to and including `index` from memory.
    pub(super) fn evict_through(&mut self, index: u64) {
        while let Some(entry) = self.entries.pop_front_if(|entry| entry.index <= index) {
            let bytes = entry_size_bytes(&entry);
            self.bytes -= bytes;
            self.evicted.push(entry.term, bytes);
        }
    }

    /// Drops entries up to and including `index`, and returns that index and its term. Returns `None` if it is not in
    /// the log.
    pub(super) fn compact_through(&mut self, index: LogIndex) -> Option<(LogIndex, Term)> {
        if index.0 > self.last() {
            return None;
        }
        self.evict_through(index.0);
        Some((index, Term(self.evicted.truncate_through(index.0)?)))
    }

    pub(super) fn truncation_point(&self, flushed: LogIndex, keep_bytes: usize, keep_entries: u64) -> LogIndex {
        let (mut kept_bytes, mut kept) = (0, 0);
        let mut index = flushed.0.min(self.last());
        while let Some(position) = self.position(index) {
            kept_bytes += entry_size_bytes(&self.entries[position]);
            kept += 1;
            if kept_bytes > keep_bytes || kept > keep_entries {
                return LogIndex(index);
            }
            index -= 1;
        }
        LogIndex(self.evicted.last())
    }
}

impl Storage for LogStorage {
    fn initial_state(&self) -> ::raft::Result<RaftState> {
        let HardState { term, vote, commit } = self.hard_state;
        let hard = ::raft::prelude::HardState { term: term.0, vote, commit: commit.0, ..Default::default() };
        Ok(RaftState::new(hard, self.conf_state.clone()))
    }

    fn entries(
        &self,
        low: u64,
        high: u64,
        max_size: impl Into<Option<u64>>,
        _context: GetEntriesContext,
    ) -> ::raft::Result<Vec<Entry>> {
        if low <= self.evicted.truncated_index() {
            return Err(StorageError::Compacted.into());
        }
        if high > self.last() + 1 {
            return Err(StorageError::Unavailable.into());
        }
        let max_size = max_size.into().unwrap_or(u64::MAX);
        if low < self.first() {
            // Only appends to followers ask for evicted entries, since all of those are applied.
            return Ok(take_up_to(self.read_ahead.entries_from(low).take_while(|entry| entry.index < high), max_size));
        }
        let start = usize::try_from(low - self.first()).unwrap_or(usize::MAX);
        let end = usize::try_from(high - self.first()).unwrap_or(usize::MAX);
        Ok(take_up_to(self.entries.range(start.min(end)..end), max_size))
    }

    fn term(&self, index: u64) -> ::raft::Result<u64> {
        if index < self.first() {
            return Ok(self.evicted.term(index).ok_or(StorageError::Compacted)?);
        }
        let position = self.position(index).ok_or(StorageError::Unavailable)?;
        Ok(self.entries[position].term)
    }

    fn first_index(&self) -> ::raft::Result<u64> {
        Ok(self.evicted.truncated_index() + 1)
    }

    fn last_index(&self) -> ::raft::Result<u64> {
        Ok(self.last())
    }

    fn snapshot(&self, request_index: u64, to: u64) -> ::raft::Result<Snapshot> {
        self.snapshot_requests
            .get_or_request(request_index, to)
            .ok_or_else(|| StorageError::SnapshotTemporarilyUnavailable.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kv::EntryKind;

    fn entry(index: u64, term: u64) -> LogEntry {
        let (index, term) = (LogIndex(index), Term(term));
        LogEntry { index, term, kind: EntryKind::Normal, data: "data".into(), context: Default::default() }
    }

    fn log(truncated_to: (u64, u64), entries: &[(u64, u64)]) -> LogStorage {
        let start = LogStart {
            hard_state: HardState::default(),
            truncated_to: (LogIndex(truncated_to.0), Term(truncated_to.1)),
            entries: entries.iter().map(|&(index, term)| entry(index, term)).collect(),
            membership: Membership::default(),
        };
        LogStorage::new(start, SnapshotRequests::new(1))
    }

    fn terms(log: &LogStorage) -> Vec<u64> {
        (log.first()..=log.last()).map(|index| log.term(index).unwrap()).collect()
    }

    #[test]
    fn append_overwrites_log_tail_at_any_index() {
        for at in 4..=8 {
            let mut log = log((3, 1), &[(4, 1), (5, 1), (6, 2), (7, 2)]);
            log.append(vec![convert::to_raft_entry(&entry(at, 9))]);
            assert_eq!(log.last(), at);
            assert_eq!(log.term(at).unwrap(), 9);
            let mut expected = vec![1, 1, 2, 2];
            expected.truncate((at - 4) as usize);
            expected.push(9);
            assert_eq!(terms(&log), expected);
            let bytes: usize = log.entries.iter().map(entry_size_bytes).sum();
            assert_eq!(log.bytes(), bytes);
        }
    }

    #[test]
    fn truncation_retains_term_of_last_dropped_entry() {
        let mut log = log((3, 1), &[(4, 1), (5, 1), (6, 2), (7, 2)]);
        assert_eq!(log.compact_through(LogIndex(6)), Some((LogIndex(6), Term(2))));
        assert_eq!((log.first(), log.last(), log.term(6).unwrap()), (7, 7, 2));
        assert!(log.term(5).is_err());
        assert_eq!(log.compact_through(LogIndex(6)), None, "cut already");
        assert_eq!(log.compact_through(LogIndex(7)), Some((LogIndex(7), Term(2))), "the last entry");
        assert_eq!((log.first(), log.last(), log.bytes()), (8, 7, 0));
        log.append(vec![convert::to_raft_entry(&entry(8, 3))]);
        assert_eq!(log.last(), 8);
    }

    #[test]
    fn truncation_retains_entries_for_slow_followers() {
        let log = log((3, 1), &[(4, 1), (5, 1), (6, 2), (7, 2)]);
        assert_eq!(log.truncation_point(LogIndex(7), usize::MAX, 2), LogIndex(5));
        assert_eq!(log.truncation_point(LogIndex(6), usize::MAX, 2), LogIndex(4));
        assert_eq!(log.truncation_point(LogIndex(7), 0, 10), LogIndex(7));
        assert_eq!(log.truncation_point(LogIndex(7), usize::MAX, 10), LogIndex(3));
    }
}
