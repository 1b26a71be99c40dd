//! An index in memory of a replica's latest writes, in commit order. It spares the change feed a scan of the state.
//!
//! The index is only a cache. It knows from which timestamp on it is complete, and answers no other query.

use super::history::{CommittedKey, FoundWrites, History, WritePosition, WriteQuery};
use super::mvcc::decode_version_key;
use crate::codec::{StateKeys, version_timestamp};
use crate::kv::{WriteBatch, WriteOp};
use crate::request::Timestamp;
use std::collections::BTreeSet;

/// The most entries that one query examines, because the apply path waits for the index meanwhile.
const EXAMINED_MAX: usize = if cfg!(test) { 3 } else { 4_096 };

/// The keys of the latest writes. It stays empty until its first [`find`](Self::find).
#[derive(Debug)]
pub struct WriteIndex {
    bytes_max: usize,
    /// The timestamp of the newest version that was observed, whether or not it is indexed.
    newest: Timestamp,
    /// The generation of the state whose writes are indexed.
    generation: Option<StateKeys>,
    /// Every stored version after this timestamp is indexed.
    complete_after: Timestamp,
    writes: BTreeSet<CommittedKey>,
    bytes: usize,
}

impl WriteIndex {
    /// Creates an index that drops its oldest keys once it uses `bytes_max` of memory.
    pub fn new(bytes_max: usize) -> WriteIndex {
        WriteIndex {
            bytes_max,
            newest: Timestamp::ZERO,
            generation: None,
            complete_after: Timestamp::MAX,
            writes: BTreeSet::new(),
            bytes: 0,
        }
    }

    /// Records the versions in a batch. Call it for every batch of the apply path, before the batch is written.
    pub fn observe(&mut self, batch: &WriteBatch) {
        for op in batch.ops() {
            let WriteOp::Put(full, _) = op else { continue };
            let Some(timestamp) = version_timestamp(full) else { continue };
            self.newest = self.newest.max(timestamp);
            if let Some(generation) = self.generation
                && self.complete_after < timestamp
                && let Ok((key, _)) = decode_version_key(generation, full)
            {
                self.insert(CommittedKey { timestamp, key });
            }
        }
    }

    fn insert(&mut self, write: CommittedKey) {
        let bytes = write.memory_bytes();
        if self.writes.insert(write) {
            self.bytes += bytes;
        }
        while self.bytes > self.bytes_max
            && let Some(dropped) = self.writes.pop_first()
        {
            self.bytes -= dropped.memory_bytes();
            self.complete_after = self.complete_after.max(dropped.timestamp);
        }
    }

    /// Empties the index until the next [`find`](Self::find). Returns its content, which takes a while to drop.
    pub fn stop(&mut self) -> WriteIndex {
        let empty = WriteIndex { newest: self.newest, ..WriteIndex::new(self.bytes_max) };
        std::mem::replace(self, empty)
    }

    /// Returns the next writes up to the history's last commit, or `None` if only a scan can find them. The answer
    /// stops before a large transaction until it is merged, so it may make no progress.
    pub fn find(&mut self, history: &History, query: &WriteQuery) -> Option<FoundWrites> {
        // A Raft snapshot replaces the state with a later generation, whose writes were not indexed.
        if self.generation.is_none_or(|indexed| indexed.generation < history.keys.generation) {
            self.stop();
            self.generation = Some(history.keys);
            // Batches that are newer than the history may have been observed already.
            self.complete_after = self.newest.max(history.last_commit());
        }
        let floor = query.after.floor();
        if self.generation != Some(history.keys) || floor < self.complete_after {
            return None;
        }
        let unmerged = history.unmerged.iter().copied().filter(|published| floor < *published).min();
        let mut covered = unmerged.map_or(WritePosition::new(history.last_commit(), None), WritePosition::before);
        if covered.timestamp <= floor {
            return Some(FoundWrites { writes: Vec::new(), covered: query.after.clone() });
        }
        let (until, mut writes) = (covered.timestamp, Vec::new());
        let first = CommittedKey { timestamp: floor.next(), key: query.after.key.clone().unwrap_or_default() };
        let later = self.writes.range(first..).filter(|write| query.after.precedes(write));
        for (examined, write) in later.take_while(|write| write.timestamp <= until).enumerate() {
            if query.wants(&write.key) {
                writes.push(write.clone());
            }
            if examined + 1 == EXAMINED_MAX {
                covered = WritePosition::new(write.timestamp, Some(write.key.clone()));
                break;
            }
        }
        Some(FoundWrites { writes, covered })
    }
}
