//! Change data capture: reads the MVCC versions that were committed between two timestamps.
//!
//! Every version newer than the safe point is in the store, including tombstones, so a scan of the state finds all
//! changes. [`ChangeIndex`] avoids that scan: it remembers which versions were written lately. A large transaction
//! is committed before its versions are written, so the state is scanned until it is merged.

use super::mvcc::decode_version_key;
use super::published::with_published_writes;
use crate::codec::{StateKeys, StateMeta, Version, meta_key, split_version, verify_checksum};
use crate::error::TransactionError;
use crate::kv::{Pair, Scan, StoreError, View, WriteBatch, WriteOp};
use crate::request::Timestamp;
use rockpool_proto::{GroupId, limits};
use std::collections::VecDeque;
use std::sync::Arc;

/// The memory that an index may use. Beyond it the oldest keys are dropped, and the next read scans the state.
const INDEX_BYTES_MAX: usize = if cfg!(test) { 1_000 } else { 64 << 20 };
/// The memory that an indexed key takes in addition to its bytes.
const KEY_OVERHEAD_BYTES: usize = 48;

/// One committed write.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Change {
    pub key: Vec<u8>,
    pub timestamp: Timestamp,
    /// The new value, or `None` if the key was deleted.
    pub value: Option<Vec<u8>>,
}

/// The store keys of recently written MVCC versions. It stays empty until its first [`read`](Self::read).
#[derive(Debug, Default)]
pub struct ChangeIndex {
    /// The generation of the state whose writes are indexed.
    generation: Option<StateKeys>,
    /// Every version after this timestamp is indexed. It starts as the last commit of the first batch that is
    /// observed.
    complete_after: Option<Timestamp>,
    versions: VecDeque<(Timestamp, Arc<[u8]>)>,
    bytes: usize,
    bytes_max: Option<usize>,
}

impl ChangeIndex {
    /// Creates an index whose memory limit is `scale` of the default.
    #[doc(hidden)]
    pub fn scaled(scale: fn(usize) -> usize) -> ChangeIndex {
        ChangeIndex { bytes_max: Some(scale(INDEX_BYTES_MAX)), ..ChangeIndex::default() }
    }

    /// Records the versions in a batch of the apply path. Call it before the batch is written.
    pub fn observe(&mut self, batch: &WriteBatch) {
        let Some(generation) = self.generation else { return };
        for op in batch.ops() {
            let WriteOp::Put(full, value) = op else { continue };
            let Some(complete_after) = self.complete_after else {
                let meta =
                    (*full == meta_key(generation.group)).then(|| StateMeta::from_value(generation.group, value));
                self.complete_after = meta.and_then(Result::ok).map(|meta| meta.last_commit);
                continue;
            };
            let Some((_, timestamp)) = generation.suffix(full).ok().and_then(split_version) else { continue };
            if timestamp > complete_after {
                self.versions.push_back((timestamp, full.as_slice().into()));
                self.bytes += full.len() + KEY_OVERHEAD_BYTES;
            }
            while self.bytes > self.bytes_max.unwrap_or(INDEX_BYTES_MAX)
                && let Some((dropped, full)) = self.versions.pop_front()
            {
                self.bytes -= full.len() + KEY_OVERHEAD_BYTES;
                self.complete_after = self.complete_after.max(Some(dropped));
            }
        }
    }

    /// Returns the changes with `after < timestamp <= until`, and forgets earlier ones. Fails with
    /// [`TransactionError::TooOld`] unless `view` holds all of them.
    pub fn read(
        &mut self,
        bounds: StateBounds,
        after: Timestamp,
        until: Timestamp,
    ) -> Result<Changes, TransactionError> {
        let StateBounds { view, keys, safe_point, last_commit, last_unmerged } = bounds;
        if after < safe_point || last_commit < until {
            return Err(TransactionError::TooOld);
        }
        // A Raft snapshot replaces the state with a generation whose writes were not observed.
        if self.generation != Some(keys) {
            *self = ChangeIndex { generation: Some(keys), bytes_max: self.bytes_max, ..ChangeIndex::default() };
        }
        let is_complete =
            last_unmerged <= Some(after) && self.complete_after.is_some_and(|complete_after| complete_after <= after);
        self.versions.retain(|(timestamp, _)| *timestamp > after);
        self.bytes = self.versions.iter().map(|(_, full)| full.len() + KEY_OVERHEAD_BYTES).sum();
        self.complete_after = self.complete_after.map(|complete_after| complete_after.max(after));
        let indexed = is_complete.then(|| self.versions.iter().map(|(_, full)| Arc::clone(full)).collect());
        Ok(Changes { view, keys, after, until, indexed })
    }
}

/// A view of a group's state, with the range of timestamps whose changes it holds.
pub struct StateBounds {
    view: Arc<dyn View>,
    keys: StateKeys,
    safe_point: Timestamp,
    last_commit: Timestamp,
    /// The newest commit whose writes are not all stored as versions yet.
    last_unmerged: Option<Timestamp>,
}

impl StateBounds {
    pub fn read(view: Arc<dyn View>, group: GroupId) -> Result<StateBounds, TransactionError> {
        let meta = StateMeta::read(&*view, group)?.ok_or(TransactionError::NoState(group))?;
        let keys = StateKeys { group, generation: meta.generation };
        Ok(StateBounds {
            view: with_published_writes(view, keys, &meta),
            keys,
            safe_point: meta.safe_point,
            last_commit: meta.last_commit,
            last_unmerged: meta.staged.iter().filter_map(|staged| staged.published).max(),
        })
    }

    /// Returns the timestamp after which no change has been garbage-collected.
    pub fn safe_point(&self) -> Timestamp {
        self.safe_point
    }
}

/// The changes between two timestamps.
pub struct Changes {
    view: Arc<dyn View>,
    keys: StateKeys,
    after: Timestamp,
    until: Timestamp,
    /// The store keys of all the changes, and possibly of later ones.
    indexed: Option<Vec<Arc<[u8]>>>,
}

impl Changes {
    /// Returns true if reading the changes scans the whole state.
    pub fn needs_scan(&self) -> bool {
        self.indexed.is_none()
    }

    /// Iterates over the changes in key order, and over those of one key from the newest to the oldest.
    pub fn iter(&mut self) -> impl Iterator<Item = Result<Change, StoreError>> {
        if let Some(indexed) = &mut self.indexed {
            indexed.sort_unstable();
            indexed.dedup();
        }
        let this = &*self;
        let versions: Scan<'_> = match &this.indexed {
            Some(indexed) => Box::new(
                indexed
                    .iter()
                    .filter_map(|full| this.view.get(full).map(|stored| Some((full.to_vec(), stored?))).transpose()),
            ),
            None => {
                let end = this.keys.versions_start(&[u8::MAX; limits::KEY_BYTES_MAX + 1]);
                this.view.scan_once(&this.keys.versions_start(&[]), &end)
            }
        };
        versions.filter_map(move |version| version.and_then(|version| this.decode_if_in_range(version)).transpose())
    }

    fn decode_if_in_range(&self, (full, stored): Pair) -> Result<Option<Change>, StoreError> {
        // The checksum covers the timestamp, so verify it before the timestamp excludes the version.
        let payload = verify_checksum(&full, &stored)?;
        let (key, timestamp) = decode_version_key(self.keys, &full)?;
        if timestamp <= self.after || self.until < timestamp {
            return Ok(None);
        }
        let value = match Version::decode(&full, payload)? {
            Version::Value(value) => Some(value.to_vec()),
            Version::Tombstone => None,
        };
        Ok(Some(Change { key, timestamp, value }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::{Block, StagedTxn, add_checksum, append_write, encode_stored_block};
    use crate::kv::{MemoryState, StateStore};
    use crate::request::TxnId;
    use crate::state::put_meta;
    use rockpool_proto::NodeId;

    const GROUP: GroupId = GroupId(1);

    struct Replica {
        store: MemoryState,
        meta: StateMeta,
        index: ChangeIndex,
    }

    impl Replica {
        fn new() -> Replica {
            Replica { store: MemoryState::new(), meta: StateMeta::bootstrap(NodeId(1)), index: ChangeIndex::default() }
        }

        /// Writes the lower-case keys, and deletes the upper-case ones.
        fn commit(&mut self, at: u64, keys: &str) {
            let mut batch = WriteBatch::new();
            for key in keys.bytes() {
                let state = StateKeys { group: GROUP, generation: self.meta.generation };
                let full = state.version_key(&[key.to_ascii_lowercase()], Timestamp(at));
                let stored = add_checksum(&full, &Version::of(key.is_ascii_lowercase().then_some(b"v")).encode());
                batch.put(full, stored);
            }
            self.meta.last_commit = Timestamp(at);
            put_meta(&mut batch, GROUP, &self.meta);
            self.index.observe(&batch);
            self.store.write(&batch).unwrap();
        }

        /// Publishes a staged transaction that writes `keys`, without merging it.
        fn publish(&mut self, at: u64, keys: &str) {
            let state = StateKeys { group: GROUP, generation: self.meta.generation };
            let (txn, mut writes) = (TxnId([1; 16]), Vec::new());
            keys.bytes().for_each(|key| append_write(&mut writes, &[&[key]], Some(b"v")));
            let block = Block::decode(writes.into()).unwrap();
            let key = state.staged_block(&txn, &state.block_bound(block.last_key()));
            let mut batch = WriteBatch::new();
            batch.put(key.clone(), encode_stored_block(&key, 0, &block));
            self.store.write(&batch).unwrap();
            self.meta.staged.push(StagedTxn {
                txn,
                read_timestamp: Timestamp(0),
                published: Some(Timestamp(at)),
                blocks: 1,
                merged_blocks: 0,
                bytes: 0,
                step_bytes: 0,
                cursor: Vec::new(),
            });
            self.commit(at, "");
        }

        fn changes(&mut self, after: u64, until: u64) -> Result<String, TransactionError> {
            let bounds = StateBounds::read(self.store.view()?, GROUP)?;
            let mut changes = self.index.read(bounds, Timestamp(after), Timestamp(until))?;
            let mut text = if changes.needs_scan() { "scan:" } else { "index:" }.to_owned();
            for change in changes.iter() {
                let Change { key, timestamp, value } = change?;
                let key = if value.is_some() { key[0] } else { key[0].to_ascii_uppercase() };
                text += &format!(" {}{}", char::from(key), timestamp.0);
            }
            Ok(text)
        }
    }

    #[test]
    fn index_is_used_only_for_commits_that_it_saw_whole() {
        let mut replica = Replica::new();
        replica.commit(1, "ab");
        replica.commit(2, "Bc");
        assert_eq!(replica.changes(1, 2).unwrap(), "scan: B2 c2");
        replica.commit(3, "a");
        assert_eq!(replica.changes(2, 3).unwrap(), "scan: a3");
        replica.commit(4, "bC");
        replica.commit(4, "bC");
        replica.commit(5, "ab");
        replica.commit(6, "a");
        for _ in ["read", "retry"] {
            assert_eq!(replica.changes(3, 5).unwrap(), "index: a5 b5 b4 C4");
        }
        assert_eq!(replica.changes(5, 6).unwrap(), "index: a6");
        assert_eq!(replica.changes(3, 5).unwrap(), "scan: a5 b5 b4 C4");
    }

    #[test]
    fn large_transaction_is_whole_before_it_is_merged() {
        let mut replica = Replica::new();
        replica.commit(1, "a");
        replica.changes(0, 1).unwrap();
        replica.commit(2, "a");
        replica.publish(3, "abc");
        replica.commit(4, "B");
        assert_eq!(replica.changes(2, 4).unwrap(), "scan: a3 B4 b3 c3");
        replica.commit(5, "c");
        assert_eq!(replica.changes(4, 5).unwrap(), "index: c5");
    }

    #[test]
    fn overflow_and_snapshot_fall_back_to_a_scan() {
        let mut replica = Replica::new();
        replica.commit(1, "a");
        replica.changes(0, 1).unwrap();
        replica.commit(2, "a");
        replica.commit(3, "abcdefghijklmnopqrstuvwxyz");
        assert!(replica.index.bytes <= INDEX_BYTES_MAX);
        assert!(replica.changes(2, 3).unwrap().starts_with("scan: a3 b3"));
        replica.commit(4, "z");
        assert_eq!(replica.changes(3, 4).unwrap(), "index: z4");
        replica.meta.generation += 1;
        replica.commit(5, "y");
        assert_eq!(replica.changes(4, 5).unwrap(), "scan: y5");
    }

    #[test]
    fn changes_behind_the_safe_point_or_not_yet_applied_are_refused() {
        let mut replica = Replica::new();
        replica.meta.safe_point = Timestamp(2);
        replica.commit(3, "a");
        assert_eq!(replica.changes(1, 3), Err(TransactionError::TooOld));
        assert_eq!(replica.changes(2, 4), Err(TransactionError::TooOld));
        assert_eq!(replica.changes(2, 3).unwrap(), "scan: a3");
    }
}
