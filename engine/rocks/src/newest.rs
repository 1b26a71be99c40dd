//! The newest version of keys that were read lately, so that reading them again does not enter RocksDB.
//!
//! Every transaction reads the group's meta, the catalog's version and its role; most read rows that others have just read.
//! Each such read would build an iterator over all levels. Here it is one slot of a table, found by the key's stem.
//!
//! Writes are numbered. A view knows the number of a write that it certainly holds, and a slot the number of the last one
//! that may have touched it. A write changes the slots *before* it changes the store, so:
//!
//! * what a view has read may be put into a slot that no write after the view's has touched;
//! * what stands in a slot is right for every view that holds the write since which it stands there.

use rockpool_engine::kv::{Direction, Pair, Scan, StoreError, View, WriteBatch, WriteOp, stem};
use std::hash::{BuildHasher, RandomState};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// Together 32 MiB at most.
const SLOTS: usize = 1 << 16;
const PAIR_BYTES_MAX: usize = 512;

#[derive(Default)]
struct Slot {
    touched: u64,
    kept: Option<Box<Kept>>,
}

struct Kept {
    since: u64,
    pair: Pair,
}

pub(crate) struct Newest {
    slots: Box<[Mutex<Slot>]>,
    hasher: RandomState,
    /// The number of the last write that has ended.
    written: AtomicU64,
    /// That of the last one which may have touched any slot.
    all_touched: AtomicU64,
}

impl Newest {
    pub(crate) fn new() -> Arc<Newest> {
        let slots = std::iter::repeat_with(Mutex::default).take(SLOTS).collect();
        Arc::new(Newest { slots, hasher: RandomState::new(), written: 0.into(), all_touched: 0.into() })
    }

    fn slot(&self, key: &[u8]) -> MutexGuard<'_, Slot> {
        self.slots[self.hasher.hash_one(stem(key)) as usize % SLOTS].lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The number of a write that any view taken from now on holds.
    pub(crate) fn written(&self) -> u64 {
        self.written.load(Ordering::SeqCst)
    }

    /// Has `write` carry a batch out. One writer at a time.
    pub(crate) fn write(
        &self,
        batch: &WriteBatch,
        write: impl FnOnce() -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        let number = self.written() + 1;
        // First, so that no put of this batch is kept that the range takes away again.
        if batch.ops().iter().any(|op| matches!(op, WriteOp::DeleteRange(..))) {
            self.all_touched.store(number, Ordering::SeqCst);
        }
        for op in batch.ops() {
            match op {
                WriteOp::Put(key, value) => self.touch(number, key, Some(value)),
                WriteOp::Delete(key) => self.touch(number, key, None),
                WriteOp::DeleteRange(..) => {}
            }
        }
        let written = write();
        match written {
            Ok(()) => self.written.store(number, Ordering::SeqCst),
            Err(_) => self.replace(|| {}),
        }
        written
    }

    /// Has `change` do anything to the store. It counts as a writer.
    pub(crate) fn replace(&self, change: impl FnOnce()) {
        // Past what a write that failed has left in the slots.
        let number = self.written() + 2;
        self.all_touched.store(number, Ordering::SeqCst);
        change();
        self.written.store(number, Ordering::SeqCst);
    }

    fn touch(&self, number: u64, key: &Vec<u8>, value: Option<&Vec<u8>>) {
        let mut slot = self.slot(key);
        slot.touched = number;
        let Some(mut kept) = slot.kept.take_if(|kept| stem(&kept.pair.0) == stem(key)) else { return };
        // Newer versions sort first.
        if let Some(value) = value.filter(|value| key.len() + value.len() <= PAIR_BYTES_MAX)
            && *key <= kept.pair.0
            && kept.since >= self.all_touched.load(Ordering::SeqCst)
        {
            *kept = Kept { since: number, pair: (key.clone(), value.clone()) };
            slot.kept = Some(kept);
        }
    }
}

/// A view whose point reads go by way of [`Newest`].
pub(crate) struct CachedView<V> {
    pub(crate) newest: Arc<Newest>,
    /// What [`Newest::written`] said before the view was taken.
    pub(crate) holds: u64,
    pub(crate) view: V,
}

impl<V> CachedView<V> {
    /// The first pair with the key's stem: from its slot, or by `read`.
    fn first(
        &self,
        key: &[u8],
        read: impl FnOnce() -> Result<Option<Pair>, StoreError>,
    ) -> Result<Option<Pair>, StoreError> {
        let all_touched = || self.newest.all_touched.load(Ordering::SeqCst);
        if let Some(kept) = &self.newest.slot(key).kept
            && (all_touched()..=self.holds).contains(&kept.since)
            && stem(&kept.pair.0) == stem(key)
        {
            return Ok(Some(kept.pair.clone()));
        }
        let found = read()?;
        if let Some(pair) = found.as_ref().filter(|(key, value)| key.len() + value.len() <= PAIR_BYTES_MAX) {
            let mut slot = self.newest.slot(key);
            let since = slot.touched.max(all_touched());
            if since <= self.holds {
                slot.kept = Some(Box::new(Kept { since, pair: pair.clone() }));
            }
        }
        Ok(found)
    }
}

impl<V: View> View for CachedView<V> {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        if stem(key).len() < key.len() {
            return self.view.get(key);
        }
        let found = self.first(key, || Ok(self.view.get(key)?.map(|value| (key.to_vec(), value))))?;
        Ok(found.map(|(_, value)| value))
    }

    fn version_from(&self, version: &[u8]) -> Result<Option<Pair>, StoreError> {
        match self.first(version, || self.view.version_from(&[stem(version), &[0; 8]].concat()))? {
            Some((newest, _)) if *newest < *version => self.view.version_from(version),
            found => Ok(found),
        }
    }

    fn scan<'a>(&'a self, start: &[u8], end: &[u8], direction: Direction) -> Scan<'a> {
        self.view.scan(start, end, direction)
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

    fn version(key: u8, age: u8) -> Vec<u8> {
        [&[1; 16][..], &[b'd', key, 0, 0], &u64::from(age).to_be_bytes()].concat()
    }

    struct Plain(Arc<dyn View>);

    impl View for Plain {
        fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
            self.0.get(key)
        }

        fn scan<'a>(&'a self, start: &[u8], end: &[u8], direction: Direction) -> Scan<'a> {
            self.0.scan(start, end, direction)
        }
    }

    proptest! {
        #[test]
        fn views_taken_before_during_and_after_writes_read_what_the_store_says(
            writes in prop::collection::vec((prop::collection::vec((0u8..8, 1u8..4, 0u8..4), 1..4), 0u8..8), 1..12),
        ) {
            let (store, newest, mut views) = (MemoryState::new(), Newest::new(), Vec::new());
            let mut look = || {
                views.push(CachedView { newest: newest.clone(), holds: newest.written(), view: Plain(store.view().unwrap()) });
                for (cached, key) in views.iter().flat_map(|cached| (1..4).map(move |key| (cached, key))) {
                    assert_eq!(cached.get(&[key]), cached.view.get(&[key]));
                    for at in [version(key, 0), version(key, 2)] {
                        assert_eq!(cached.version_from(&at), cached.view.version_from(&at));
                    }
                }
            };
            for (number, (ops, luck)) in (0u8..).zip(writes) {
                let mut batch = WriteBatch::new();
                for (kind, key, age) in ops {
                    match kind {
                        0 => batch.delete(version(key, age)),
                        1 => batch.delete_range(version(key, age), vec![key + 1]),
                        2 => batch.put(vec![key], vec![number]),
                        3 => batch.put(version(key, age), vec![number; PAIR_BYTES_MAX]),
                        _ => batch.put(version(key, age), vec![number]),
                    }
                }
                let _ = newest.write(&batch, || {
                    look();
                    let full = StoreError::Io { text: String::new(), full: true };
                    if luck == 0 { Err(full) } else { store.write(&batch).map(|()| look()) }
                });
                look();
            }
        }
    }
}
