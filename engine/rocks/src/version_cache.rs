//! A cache of the newest version of recently read keys, so that repeated point reads bypass RocksDB.
//!
//! Every transaction reads the group's metadata, the catalog version and its role, and most read rows that others have
//! just read. Each such read would build an iterator over all levels. Here it is one lookup in a direct-mapped table,
//! indexed by the key's stem.
//!
//! Writes are numbered. A view records the number of a write that it certainly includes, and a slot the number of the
//! last write that may have affected it. A write updates the slots *before* the store, so:
//!
//! * a value read through a view may be cached if no later write has affected its slot;
//! * a cached value is valid for every view that includes the write recorded with it.

use rockpool_engine::kv::{Cursor, Direction, Pair, Scan, StoreError, View, WriteBatch, WriteOp, stem};
use std::hash::{BuildHasher, RandomState};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

const PAIR_BYTES_MAX: usize = 512;

#[derive(Default)]
struct CacheSlot {
    touched: u64,
    cached: Option<Box<CachedPair>>,
}

struct CachedPair {
    since: u64,
    pair: Pair,
}

pub(crate) struct VersionCache {
    slots: Box<[Mutex<CacheSlot>]>,
    hasher: RandomState,
    /// The sequence number of the last completed write to the store.
    written: AtomicU64,
    /// The sequence number of the last store write that invalidated all cache slots.
    all_touched: AtomicU64,
}

impl VersionCache {
    pub(crate) fn new(bytes_max: usize) -> Arc<VersionCache> {
        let slots =
            std::iter::repeat_with(Mutex::default).take((bytes_max / PAIR_BYTES_MAX).next_power_of_two()).collect();
        Arc::new(VersionCache { slots, hasher: RandomState::new(), written: 0.into(), all_touched: 0.into() })
    }

    fn lock_slot(&self, key: &[u8]) -> MutexGuard<'_, CacheSlot> {
        self.slots[self.hasher.hash_one(stem(key)) as usize & (self.slots.len() - 1)]
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the sequence number of a store write that every view taken from now on includes.
    pub(crate) fn last_write_number(&self) -> u64 {
        self.written.load(Ordering::SeqCst)
    }

    /// Updates the cache for `batch`, then calls `write` to store it. Calls must not overlap.
    pub(crate) fn write_through(
        &self,
        batch: &WriteBatch,
        write: impl FnOnce() -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        let number = self.last_write_number() + 1;
        // Invalidate first, so that a put which this batch's range deletion removes is not cached.
        if batch.ops().iter().any(|op| matches!(op, WriteOp::DeleteRange(..))) {
            self.all_touched.store(number, Ordering::SeqCst);
        }
        for op in batch.ops() {
            match op {
                WriteOp::Put(key, value) => self.record_key_write(number, key, Some(value)),
                WriteOp::Delete(key) => self.record_key_write(number, key, None),
                WriteOp::DeleteRange(..) => {}
            }
        }
        let written = write();
        match written {
            Ok(()) => self.written.store(number, Ordering::SeqCst),
            Err(_) => self.invalidate_all_during(|| {}),
        }
        written
    }

    /// Invalidates the whole cache and runs `change`, which may modify the store arbitrarily. It must not overlap with
    /// a write.
    pub(crate) fn invalidate_all_during(&self, change: impl FnOnce()) {
        // Skip one write sequence number, to also invalidate cache entries left by a failed write.
        let number = self.last_write_number() + 2;
        self.all_touched.store(number, Ordering::SeqCst);
        change();
        self.written.store(number, Ordering::SeqCst);
    }

    fn record_key_write(&self, number: u64, key: &Vec<u8>, value: Option<&Vec<u8>>) {
        let mut slot = self.lock_slot(key);
        slot.touched = number;
        let Some(mut cached) = slot.cached.take_if(|cached| stem(&cached.pair.0) == stem(key)) else { return };
        // Cache the written version only if it is at least as new as the cached one. Newer MVCC versions have smaller
        // store keys.
        if let Some(value) = value.filter(|value| key.len() + value.len() <= PAIR_BYTES_MAX)
            && *key <= cached.pair.0
            && cached.since >= self.all_touched.load(Ordering::SeqCst)
        {
            *cached = CachedPair { since: number, pair: (key.clone(), value.clone()) };
            slot.cached = Some(cached);
        }
    }
}

/// A view that serves point reads from the [`VersionCache`].
pub(crate) struct CachedView<V> {
    pub(crate) newest: Arc<VersionCache>,
    /// The value of [`VersionCache::last_write_number`] before the view was taken.
    pub(crate) holds: u64,
    pub(crate) view: V,
}

impl<V> CachedView<V> {
    /// Returns the key's first MVCC version, from the cache or else from `read`.
    fn first_version_cached(
        &self,
        key: &[u8],
        read: impl FnOnce() -> Result<Option<Pair>, StoreError>,
    ) -> Result<Option<Pair>, StoreError> {
        let all_touched = || self.newest.all_touched.load(Ordering::SeqCst);
        if let Some(cached) = &self.newest.lock_slot(key).cached
            && (all_touched()..=self.holds).contains(&cached.since)
            && stem(&cached.pair.0) == stem(key)
        {
            return Ok(Some(cached.pair.clone()));
        }
        let found = read()?;
        if let Some(pair) = found.as_ref().filter(|(key, value)| key.len() + value.len() <= PAIR_BYTES_MAX) {
            let mut slot = self.newest.lock_slot(key);
            let since = slot.touched.max(all_touched());
            if since <= self.holds {
                slot.cached = Some(Box::new(CachedPair { since, pair: pair.clone() }));
            }
        }
        Ok(found)
    }
}

impl<V: View> View for CachedView<V> {
    fn file_bytes(&self, start: &[u8], end: &[u8]) -> u64 {
        self.view.file_bytes(start, end)
    }

    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        if stem(key).len() < key.len() {
            return self.view.get(key);
        }
        let found = self.first_version_cached(key, || Ok(self.view.get(key)?.map(|value| (key.to_vec(), value))))?;
        Ok(found.map(|(_, value)| value))
    }

    fn version_from(&self, version: &[u8]) -> Result<Option<Pair>, StoreError> {
        match self.first_version_cached(version, || self.view.version_from(&[stem(version), &[0; 8]].concat()))? {
            Some((newest, _)) if *newest < *version => self.view.version_from(version),
            found => Ok(found),
        }
    }

    fn scan<'a>(&'a self, start: &[u8], end: &[u8], direction: Direction) -> Scan<'a> {
        self.view.scan(start, end, direction)
    }

    fn cursor<'a>(&'a self, start: &[u8], end: &[u8], direction: Direction) -> Box<dyn Cursor + 'a> {
        self.view.cursor(start, end, direction)
    }

    fn scan_once<'a>(&'a self, start: &[u8], end: &[u8]) -> Scan<'a> {
        self.view.scan_once(start, end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use rockpool_engine::kv::StateStore;
    use rockpool_stores::MemoryState;

    fn version_key(key: u8, age: u8) -> Vec<u8> {
        [&[1; 16][..], &[b'd', key, 0, 0], &u64::from(age).to_be_bytes()].concat()
    }

    struct UncachedView(Arc<dyn View>);

    impl View for UncachedView {
        fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
            self.0.get(key)
        }

        fn scan<'a>(&'a self, start: &[u8], end: &[u8], direction: Direction) -> Scan<'a> {
            self.0.scan(start, end, direction)
        }
    }

    proptest! {
        #[test]
        fn cached_views_match_store_before_during_and_after_writes(
            writes in prop::collection::vec((prop::collection::vec((0u8..8, 1u8..4, 0u8..4), 1..4), 0u8..8), 1..12),
        ) {
            let (store, newest, mut views) = (MemoryState::new(), VersionCache::new(32 << 20), Vec::new());
            let mut check_views = || {
                views.push(CachedView { newest: newest.clone(), holds: newest.last_write_number(), view: UncachedView(store.view().unwrap()) });
                for (cached, key) in views.iter().flat_map(|cached| (1..4).map(move |key| (cached, key))) {
                    assert_eq!(cached.get(&[key]), cached.view.get(&[key]));
                    for at in [version_key(key, 0), version_key(key, 2)] {
                        assert_eq!(cached.version_from(&at), cached.view.version_from(&at));
                    }
                }
            };
            for (number, (ops, luck)) in (0u8..).zip(writes) {
                let mut batch = WriteBatch::new();
                for (kind, key, age) in ops {
                    match kind {
                        0 => batch.delete(version_key(key, age)),
                        1 => batch.delete_range(version_key(key, age), vec![key + 1]),
                        2 => batch.put(vec![key], vec![number]),
                        3 => batch.put(version_key(key, age), vec![number; PAIR_BYTES_MAX]),
                        _ => batch.put(version_key(key, age), vec![number]),
                    }
                }
                let _ = newest.write_through(&batch, || {
                    check_views();
                    let full = StoreError::Io { text: String::new(), full: true };
                    if luck == 0 { Err(full) } else { store.write(&batch).map(|()| check_views()) }
                });
                check_views();
            }
        }
    }
}
