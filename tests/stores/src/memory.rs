//! In-memory state and log stores with crash simulation.
//!
//! These are working implementations, not mocks: the simulator and the engine's tests run on them, and the same scripts
//! run on them and on RocksDB. After a crash, a real disk retains some prefix of the writes that were not yet durable.
//! [`MemoryState::crash`] and [`MemoryLog::crash`] take the length of that prefix, so that a seed can choose it.
//!
//! ```text
//!   state   versions of each key by write number      flushed         written
//!           k1: 3 -> a, 7 -> b                           |               |
//!           k2: 5 -> c                    ---------------5---------------7----
//!                                          survives       may survive, as a prefix
//! ```
//!
//! The state is one map from key to versions. A view reads at the write number at which it was created,
//! [`StateStore::get_durable`] reads at the flushed number, and a crash removes the versions after a given number.
//! Versions that no view and no crash can expose are dropped as writes proceed.
//!
//! The engine's [`GarbageRule`] is collected after each flush, in the most adverse way that RocksDB allows: even under open
//! views, regardless of what a crash preserves, and through a compaction filter that sees only some of the pairs.
//!
//! Each store is a handle, and clones share the same data. A harness can hold one clone while the node that holds
//! another crashes and restarts.

use rockpool_engine::kv::{
    Direction, LogBatch, LogEntry, LogImage, LogReader, LogStore, Pair, Scan, StateStore, StoreError, View, WriteBatch,
    WriteOp,
};
use rockpool_engine::{GarbageRule, GarbageStatus, Sweep};
use rockpool_proto::{GroupId, LogIndex};
use std::collections::{BTreeMap, VecDeque};
use std::ops::{Bound, RangeInclusive};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// Number of pairs that a scan fetches per acquisition of the mutex.
const SCAN_CHUNK_PAIRS: usize = 64;
/// The number of bytes that the garbage sweep covers after each flush. It is small, so that tests often see a sweep in
/// progress.
const GC_SWEEP_BYTES: usize = 4 << 10;

/// Locks a mutex, ignoring poisoning by a panicking test. The maps are consistent between statements.
fn lock_ignoring_poison<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// An ordered key/value store in memory. Clones are handles on the same store.
#[derive(Clone, Debug, Default)]
pub struct MemoryState {
    shared: Arc<Mutex<Versions>>,
}

/// A flush that was begun with [`MemoryState::begin_flush`] and has not reached the disk.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
#[must_use = "nothing becomes durable before finish_flush"]
pub struct PendingFlush(u64);

impl MemoryState {
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns the number of written batches that a crash could lose.
    pub fn unflushed(&self) -> usize {
        let versions = lock_ignoring_poison(&self.shared);
        (versions.written - versions.flushed) as usize
    }

    /// Simulates a crash that loses all unflushed batches except the first `keep_batches`. The remainder becomes
    /// durable. Existing views belong to the crashed process and may only be dropped.
    pub fn crash(&self, keep_batches: usize) {
        lock_ignoring_poison(&self.shared).crash(keep_batches as u64);
    }

    /// Starts a flush of everything written so far, for harnesses that simulate flush latency.
    pub fn begin_flush(&self) -> PendingFlush {
        PendingFlush(lock_ignoring_poison(&self.shared).written)
    }

    /// Completes a flush. Completing one that started before a crash is harmless, because its writes are by now either
    /// durable or lost.
    pub fn finish_flush(&self, flush: PendingFlush) {
        lock_ignoring_poison(&self.shared).flush(flush.0);
        let groups = lock_ignoring_poison(&self.shared).groups();
        for group in groups {
            // Ignore corruption that garbage collection finds, so that readers are the ones to detect it.
            let _ = self.collect(group);
        }
    }

    /// Returns all keys and values, for comparing whole stores.
    pub fn dump(&self) -> Vec<Pair> {
        let versions = lock_ignoring_poison(&self.shared);
        let at = versions.written;
        versions.map.iter().filter_map(|(key, chain)| Some((key.clone(), read_version(chain, at)?.clone()))).collect()
    }
}

impl StateStore for MemoryState {
    fn view(&self) -> Result<Arc<dyn View>, StoreError> {
        let at = lock_ignoring_poison(&self.shared).pin_snapshot();
        Ok(Arc::new(MemoryView { shared: self.shared.clone(), at }))
    }

    fn write(&self, batch: &WriteBatch) -> Result<(), StoreError> {
        lock_ignoring_poison(&self.shared).write(batch);
        Ok(())
    }

    fn flush(&self) -> Result<(), StoreError> {
        let flush = self.begin_flush();
        self.finish_flush(flush);
        Ok(())
    }

    fn get_durable(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        let versions = lock_ignoring_poison(&self.shared);
        Ok(versions.get(key, versions.flushed))
    }

    fn collect(&self, group: GroupId) -> Result<(), StoreError> {
        lock_ignoring_poison(&self.shared).compact(group)?;
        let mut sweep = lock_ignoring_poison(&self.shared).sweeps.remove(&group).unwrap_or_default();
        sweep.step(self, group, GC_SWEEP_BYTES)?;
        lock_ignoring_poison(&self.shared).sweeps.insert(group, sweep);
        Ok(())
    }
}

/// The versions of one key, oldest first, as write number and value. `None` is a deletion.
type VersionChain = Vec<(u64, Option<Vec<u8>>)>;

/// Returns a key's latest value as of write number `at`.
fn read_version(chain: &VersionChain, at: u64) -> Option<&Vec<u8>> {
    let newer = chain.partition_point(|(number, _)| *number <= at);
    chain[..newer].last().and_then(|(_, value)| value.as_ref())
}

#[derive(Debug, Default)]
struct Versions {
    map: BTreeMap<Vec<u8>, VersionChain>,
    /// The write number of the last batch.
    written: u64,
    /// Number of the last durable batch; never above `written`.
    flushed: u64,
    /// The number of open views at each write number.
    pins: BTreeMap<u64, usize>,
    /// Keys that have old versions, each with a write number. The old versions can be dropped once nothing reads below
    /// that number.
    shadowed: VecDeque<(u64, Vec<u8>)>,
    sweeps: BTreeMap<GroupId, Sweep>,
}

impl Versions {
    fn get(&self, key: &[u8], at: u64) -> Option<Vec<u8>> {
        self.map.get(key).and_then(|chain| read_version(chain, at)).cloned()
    }

    fn write(&mut self, batch: &WriteBatch) {
        self.written += 1;
        for op in batch.ops() {
            match op {
                WriteOp::Put(key, value) => self.set(key, Some(value.clone())),
                WriteOp::Delete(key) => self.set(key, None),
                WriteOp::DeleteRange(start, end) => {
                    if start < end {
                        let keys: Vec<_> = self.map.range(start.clone()..end.clone()).map(|(k, _)| k.clone()).collect();
                        keys.iter().for_each(|key| self.set(key, None));
                    }
                }
            }
        }
        self.drop_unreachable_versions();
    }

    fn set(&mut self, key: &[u8], value: Option<Vec<u8>>) {
        let number = self.written;
        let Some(chain) = self.map.get_mut(key) else {
            if value.is_some() {
                self.map.insert(key.to_vec(), vec![(number, value)]);
            }
            return;
        };
        match chain.last_mut() {
            Some(last) if last.0 == number => last.1 = value,
            _ => chain.push((number, value)),
        }
        self.shadowed.push_back((number, key.to_vec()));
    }

    fn pin_snapshot(&mut self) -> u64 {
        *self.pins.entry(self.written).or_default() += 1;
        self.written
    }

    fn unpin_snapshot(&mut self, at: u64) {
        let count = self.pins.get_mut(&at).expect("a view stays pinned until it is dropped");
        *count -= 1;
        if *count == 0 {
            self.pins.remove(&at);
        }
        self.drop_unreachable_versions();
    }

    fn flush(&mut self, number: u64) {
        assert!(number <= self.written, "a flush covers what was written before it began");
        self.flushed = self.flushed.max(number);
        self.drop_unreachable_versions();
    }

    fn crash(&mut self, keep: u64) {
        let survives = self.flushed.saturating_add(keep).min(self.written);
        self.map.retain(|_, chain| {
            chain.retain(|(number, _)| *number <= survives);
            !chain.is_empty()
        });
        self.sweeps.clear();
        // Write numbers are never reused, so a view from the crashed process cannot see a later version.
        self.flushed = self.written;
        self.drop_unreachable_versions();
    }

    /// Returns the oldest write number that a view or a crash can expose.
    fn oldest_visible_write(&self) -> u64 {
        self.pins.first_key_value().map_or(self.flushed, |(at, _)| self.flushed.min(*at))
    }

    /// Returns the Raft groups that have keys in this store.
    fn groups(&self) -> Vec<GroupId> {
        let from = |group: u64| {
            let first = self.map.range(group.to_be_bytes().to_vec()..).find_map(|(key, _)| key.first_chunk());
            first.map(|bytes| GroupId(u64::from_be_bytes(*bytes)))
        };
        std::iter::successors(from(0), |group| from(group.0.checked_add(1)?)).collect()
    }

    /// Simulates a compaction. The filter sees three of every four durable pairs, as if the rest were in another LSM
    /// level.
    fn compact(&mut self, group: GroupId) -> Result<(), StoreError> {
        let Some(rule) = GarbageRule::read(group, |key| Ok(self.get(key, self.oldest_visible_write())))? else {
            return Ok(());
        };
        let (mut filter, flushed, mut turn) = (rule.filter(), self.flushed, self.written);
        self.map.retain(|key, chain| {
            turn += 1;
            turn.is_multiple_of(4)
                || read_version(chain, flushed).is_none_or(|value| filter.classify(key, value) != GarbageStatus::Dead)
        });
        Ok(())
    }

    /// Drops the versions that neither a view nor a crash can reach any more.
    fn drop_unreachable_versions(&mut self) {
        let floor = self.oldest_visible_write();
        while self.shadowed.front().is_some_and(|(number, _)| *number <= floor) {
            let (_, key) = self.shadowed.pop_front().expect("the queue is not empty");
            let Some(chain) = self.map.get_mut(&key) else { continue };
            let visible = chain.partition_point(|(number, _)| *number <= floor);
            chain.drain(..visible.saturating_sub(1));
            if chain.len() == 1 && chain[0].1.is_none() && chain[0].0 <= floor {
                self.map.remove(&key);
            }
        }
    }

    /// Returns up to [`SCAN_CHUNK_PAIRS`] pairs within the bounds, as of write number `at`.
    fn scan_chunk(&self, bounds: (Bound<Vec<u8>>, Bound<Vec<u8>>), direction: Direction, at: u64) -> Vec<Pair> {
        let range = self.map.range(bounds);
        let pairs = |(key, chain): (&Vec<u8>, &VersionChain)| Some((key.clone(), read_version(chain, at)?.clone()));
        match direction {
            Direction::Forward => range.filter_map(pairs).take(SCAN_CHUNK_PAIRS).collect(),
            Direction::Backward => range.rev().filter_map(pairs).take(SCAN_CHUNK_PAIRS).collect(),
        }
    }
}

/// A read snapshot of a [`MemoryState`].
struct MemoryView {
    shared: Arc<Mutex<Versions>>,
    at: u64,
}

impl Drop for MemoryView {
    fn drop(&mut self) {
        lock_ignoring_poison(&self.shared).unpin_snapshot(self.at);
    }
}

impl View for MemoryView {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        Ok(lock_ignoring_poison(&self.shared).get(key, self.at))
    }

    fn scan<'a>(&'a self, start: &[u8], end: &[u8], direction: Direction) -> Scan<'a> {
        let (mut start, mut end) = (Bound::Included(start.to_vec()), Bound::Excluded(end.to_vec()));
        let mut done = match (&start, &end) {
            (Bound::Included(start), Bound::Excluded(end)) => start >= end,
            _ => false,
        };
        let mut chunk = Vec::new().into_iter();
        Box::new(std::iter::from_fn(move || {
            loop {
                if let Some(pair) = chunk.next() {
                    return Some(Ok(pair));
                }
                if done {
                    return None;
                }
                let pairs =
                    lock_ignoring_poison(&self.shared).scan_chunk((start.clone(), end.clone()), direction, self.at);
                done = pairs.len() < SCAN_CHUNK_PAIRS;
                if let Some((last, _)) = pairs.last() {
                    match direction {
                        Direction::Forward => start = Bound::Excluded(last.clone()),
                        Direction::Backward => end = Bound::Excluded(last.clone()),
                    }
                }
                // `BTreeMap::range` panics on `Excluded(a)..Excluded(a)`.
                if let (Bound::Excluded(s), Bound::Excluded(e)) = (&start, &end) {
                    done |= s >= e;
                }
                chunk = pairs.into_iter();
            }
        }))
    }
}

/// An in-memory Raft log store. Clones are handles on the same store.
///
/// [`LogStore::write`] is durable on return. A harness that simulates disk latency calls [`MemoryLog::submit`], and
/// later [`MemoryLog::sync`].
#[derive(Clone, Debug, Default)]
pub struct MemoryLog {
    shared: Arc<Mutex<LogDisk>>,
}

#[derive(Debug, Default)]
struct LogDisk {
    durable: BTreeMap<GroupId, LogImage>,
    /// Batches that were submitted but not yet synced, with their sequence numbers.
    pending: VecDeque<(u64, LogBatch)>,
    submitted: u64,
}

/// The log position reached by a submit, to be passed to [`MemoryLog::sync`].
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
#[must_use = "nothing becomes durable before sync"]
pub struct PendingSync(u64);

impl MemoryLog {
    pub fn new() -> Self {
        Self::default()
    }

    /// Queues batches for writing. They become durable at [`MemoryLog::sync`]; a crash before that preserves only a
    /// prefix.
    pub fn submit(&self, batches: &[LogBatch]) -> PendingSync {
        let mut disk = lock_ignoring_poison(&self.shared);
        for batch in batches {
            disk.submitted += 1;
            let number = disk.submitted;
            disk.pending.push_back((number, batch.clone()));
        }
        PendingSync(disk.submitted)
    }

    /// Makes all batches up to `sync` durable.
    pub fn sync(&self, sync: PendingSync) -> Result<(), StoreError> {
        let mut disk = lock_ignoring_poison(&self.shared);
        while disk.pending.front().is_some_and(|(number, _)| *number <= sync.0) {
            let (_, batch) = disk.pending.pop_front().expect("the queue is not empty");
            disk.apply(&batch)?;
        }
        Ok(())
    }

    /// Calls `look` with the durable part of a group's log, which any crash would preserve.
    pub fn durable<T>(&self, group: GroupId, look: impl FnOnce(&LogImage) -> T) -> T {
        look(lock_ignoring_poison(&self.shared).durable.get(&group).unwrap_or(&LogImage::new(group)))
    }

    /// Returns the number of batches that were submitted but not yet synced.
    pub fn unsynced(&self) -> usize {
        lock_ignoring_poison(&self.shared).pending.len()
    }

    /// Simulates a crash that loses all unsynced batches except the first `keep_batches`. A torn batch counts as lost,
    /// because loading would drop it.
    pub fn crash(&self, keep_batches: usize) -> Result<(), StoreError> {
        let mut disk = lock_ignoring_poison(&self.shared);
        let pending = std::mem::take(&mut disk.pending);
        pending.into_iter().take(keep_batches).try_for_each(|(_, batch)| disk.apply(&batch))
    }
}

impl LogDisk {
    fn apply(&mut self, batch: &LogBatch) -> Result<(), StoreError> {
        if batch.is_empty() {
            return Ok(());
        }
        self.durable.entry(batch.group).or_insert_with(|| LogImage::new(batch.group)).apply_batch(batch)
    }
}

impl LogStore for MemoryLog {
    fn load(&mut self) -> Result<Vec<LogImage>, StoreError> {
        Ok(lock_ignoring_poison(&self.shared).durable.values().cloned().collect())
    }

    fn write(&mut self, batches: &[LogBatch]) -> Result<(), StoreError> {
        let sync = self.submit(batches);
        self.sync(sync)
    }

    fn reader(&self) -> Option<Arc<dyn LogReader>> {
        Some(Arc::new(self.clone()))
    }
}

impl LogReader for MemoryLog {
    fn read(
        &self,
        group: GroupId,
        indexes: RangeInclusive<LogIndex>,
        bytes_max: usize,
    ) -> Result<Vec<LogEntry>, StoreError> {
        self.durable(group, |log| {
            let start = log.entries.binary_search_by_key(indexes.start(), |entry| entry.index);
            let start = start.map_err(|_| StoreError::Corrupt { what: format!("no entry {}", indexes.start()) })?;
            let mut bytes = 0;
            let wanted = log.entries[start..].iter().take_while(|entry| {
                let has_room = bytes <= bytes_max;
                bytes += entry.data.len();
                has_room && indexes.contains(&entry.index)
            });
            Ok(wanted.cloned().collect())
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rockpool_engine::kv::HardState;
    use rockpool_proto::Term;

    fn put(store: &MemoryState, key: &str, value: &str) {
        let mut batch = WriteBatch::new();
        batch.put(key.into(), value.into());
        store.write(&batch).unwrap();
    }

    fn format_pairs(pairs: Vec<Pair>) -> String {
        let text = |bytes: &Vec<u8>| String::from_utf8(bytes.clone()).unwrap();
        pairs.iter().map(|(k, v)| format!("{}={}", text(k), text(v))).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn crash_preserves_the_chosen_prefix_of_unflushed_writes() {
        for (keep, expected) in [(0, "a=1"), (1, "a=2"), (2, "a=2 b=1"), (3, "b=1"), (9, "b=1")] {
            let store = MemoryState::new();
            put(&store, "a", "1");
            store.flush().unwrap();
            put(&store, "a", "2");
            put(&store, "b", "1");
            let mut batch = WriteBatch::new();
            batch.delete(b"a".to_vec());
            store.write(&batch).unwrap();
            assert_eq!(store.get_durable(b"a").unwrap(), Some(b"1".to_vec()));
            store.crash(keep);
            assert_eq!(format_pairs(store.dump()), expected, "keep {keep}");
            assert_eq!(store.unflushed(), 0);
        }
    }

    #[test]
    fn view_is_isolated_from_later_writes() {
        let store = MemoryState::new();
        for i in 0..200 {
            put(&store, &format!("k{i:03}"), "old");
        }
        let view = store.view().unwrap();
        let mut batch = WriteBatch::new();
        batch.delete_range(b"k".to_vec(), b"l".to_vec());
        batch.put(b"k100".to_vec(), b"new".to_vec());
        store.write(&batch).unwrap();
        store.flush().unwrap();
        let mut forward: Vec<Pair> = view.scan(b"k", b"l", Direction::Forward).map(Result::unwrap).collect();
        let backward: Vec<Pair> = view.scan(b"k", b"l", Direction::Backward).map(Result::unwrap).collect();
        assert_eq!(forward.len(), 200);
        forward.reverse();
        assert_eq!(forward, backward);
        assert_eq!(view.scan(b"l", b"k", Direction::Forward).count(), 0);
        assert_eq!(format_pairs(store.dump()), "k100=new");
        drop(view);
        assert_eq!(
            lock_ignoring_poison(&store.shared).map.len(),
            1,
            "deleted keys are dropped once no view reads them"
        );
    }

    #[test]
    fn flush_covers_only_earlier_writes() {
        let store = MemoryState::new();
        put(&store, "a", "1");
        let flush = store.begin_flush();
        put(&store, "a", "2");
        store.finish_flush(flush);
        assert_eq!(store.get_durable(b"a").unwrap(), Some(b"1".to_vec()));
        store.crash(0);
        assert_eq!(format_pairs(store.dump()), "a=1");
    }

    #[test]
    fn a_log_crash_keeps_whole_batches() {
        let batch = |term| LogBatch {
            hard_state: Some(HardState { term: Term(term), ..Default::default() }),
            ..LogBatch::new(GroupId(1))
        };
        let mut log = MemoryLog::new();
        log.write(&[batch(1)]).unwrap();
        let _unsynced = log.submit(&[batch(2), batch(3), batch(4)]);
        log.clone().crash(2).unwrap();
        assert_eq!(log.load().unwrap()[0].hard_state.term, Term(3));
        assert_eq!(log.unsynced(), 0);
    }
}
