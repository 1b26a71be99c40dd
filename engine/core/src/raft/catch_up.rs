//! Sends lagging followers the log entries that are only in the log store.
//!
//! raft-rs reads entries synchronously, and gets none for an index that is neither in memory nor in a read-ahead buffer.
//! It then sends an empty append. That keeps a follower's position current, and reveals lost messages, without any read.

use super::{Replica, convert};
use crate::kv::LogEntry;
use crate::status::Role;
use ::raft::ProgressState;
use rockpool_proto::{LogIndex, NodeId};
use std::ops::RangeInclusive;

/// The size of a follower's read-ahead buffer, in appends of the maximum size.
const BUFFERED_APPENDS: usize = 16;

impl Replica {
    /// Returns the reads of the log store to start now: a follower, and the entries that it needs, of which a read may
    /// return any prefix. Answer each with [`Replica::finish_log_read`].
    pub(crate) fn next_log_reads(&mut self) -> Vec<(NodeId, RangeInclusive<LogIndex>)> {
        let storage = self.raw.raft.store();
        let evicted = storage.evicted_range();
        if evicted.is_empty() && storage.read_ahead.is_empty() {
            return Vec::new();
        }
        let followers = self.raw.raft.prs().iter().filter(|(id, _)| self.role() == Role::Leader && **id != self.node.0);
        let lagging = followers.filter(|(_, progress)| evicted.contains(&progress.next_idx));
        let needs = lagging.filter_map(|(id, progress)| match progress.state {
            ProgressState::Replicate => Some((*id, (progress.matched + 1).max(*evicted.start()))),
            ProgressState::Probe => Some((*id, progress.next_idx)),
            ProgressState::Snapshot => None,
        });
        let (needs, last) = (needs.collect(), *evicted.end());
        let bytes_max = BUFFERED_APPENDS.saturating_mul(self.append_bytes_max as usize);
        let reads = self.raw.mut_store().read_ahead.plan_reads(needs, last, bytes_max);
        reads.into_iter().map(|(to, from)| (NodeId(to), LogIndex(from)..=LogIndex(last))).collect()
    }

    /// Sends `to` the entries that were read from index `from` on. Returns false if the log should hold them and the read
    /// did not produce them intact.
    pub(crate) fn finish_log_read(&mut self, to: NodeId, from: LogIndex, entries: &[LogEntry]) -> bool {
        let storage = self.raw.mut_store();
        let evicted = storage.evicted_range();
        let mut entries: Vec<_> = entries.iter().map(convert::to_raft_entry).collect();
        let is_sound = entries.first().is_some_and(|entry| entry.index == from.0)
            && entries.iter().zip(from.0..).all(|(entry, index)| {
                entry.index == index && storage.evicted_term(index) == Some(entry.term) && convert::is_intact(entry)
            });
        if !is_sound {
            entries.clear();
        }
        storage.read_ahead.finish_read(to.0, entries);
        let next_index = |replica: &Replica| replica.raw.raft.prs().get(to.0).map(|progress| progress.next_idx);
        while let Some(before) = next_index(self).filter(|_| is_sound && self.role() == Role::Leader) {
            self.raw.raft.send_append(to.0);
            if next_index(self).is_none_or(|after| after == before || !evicted.contains(&after)) {
                break;
            }
        }
        // A read may fail because the log was truncated meanwhile.
        is_sound || !evicted.contains(&from.0)
    }

    /// Drops the entries up to and including `index` from memory. They remain part of the log.
    pub(crate) fn evict_log_through(&mut self, index: LogIndex) {
        self.raw.mut_store().evict_through(index.0);
    }

    /// Returns the index just before the first entry in memory.
    pub(crate) fn evicted_index(&self) -> LogIndex {
        LogIndex(*self.raw.raft.store().evicted_range().end())
    }

    /// Returns the size of the whole log, in memory or not.
    pub(crate) fn stored_log_bytes(&self) -> usize {
        self.raw.raft.store().stored_bytes()
    }

    /// Estimates the size of the entries after `index`. Returns `None` if some of them are truncated.
    pub(crate) fn log_bytes_after(&self, index: LogIndex) -> Option<usize> {
        self.raw.raft.store().bytes_after(index.0)
    }
}
