//! A copy-on-write state store: writes stay in memory, on top of a view that is never changed.

use crate::kv::{Direction, Scan, StateStore, StoreError, View, WriteBatch, WriteOp};
use std::collections::BTreeMap;
use std::ops::{Bound, Range};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// A value, or `None` for a deletion.
type Write = Option<Vec<u8>>;

/// All writes, each with the number of its batch, so that a view can ignore later ones.
#[derive(Default)]
struct Writes {
    batches: u64,
    keys: BTreeMap<Vec<u8>, Vec<(u64, Write)>>,
    deleted_ranges: Vec<(u64, Range<Vec<u8>>)>,
}

#[derive(Clone)]
pub(super) struct Overlay {
    base: Option<Arc<dyn View>>,
    writes: Arc<Mutex<Writes>>,
}

impl Overlay {
    /// Creates a store with the content of `base`, or an empty one.
    pub(super) fn new(base: Option<Arc<dyn View>>) -> Overlay {
        Overlay { base, writes: Arc::default() }
    }

    fn writes(&self) -> MutexGuard<'_, Writes> {
        self.writes.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl StateStore for Overlay {
    fn view(&self) -> Result<Arc<dyn View>, StoreError> {
        Ok(Arc::new(OverlayView { store: self.clone(), last_batch: self.writes().batches }))
    }

    fn write(&self, batch: &WriteBatch) -> Result<(), StoreError> {
        let mut writes = self.writes();
        writes.batches += 1;
        let number = writes.batches;
        for op in batch.ops() {
            match op {
                WriteOp::Put(key, value) => {
                    writes.keys.entry(key.clone()).or_default().push((number, Some(value.clone())));
                }
                WriteOp::Delete(key) => writes.keys.entry(key.clone()).or_default().push((number, None)),
                WriteOp::DeleteRange(start, end) if start < end => {
                    let range = start.clone()..end.clone();
                    writes.keys.range_mut(range.clone()).for_each(|(_, history)| history.push((number, None)));
                    writes.deleted_ranges.push((number, range));
                }
                WriteOp::DeleteRange(..) => {}
            }
        }
        Ok(())
    }

    fn flush(&self) -> Result<(), StoreError> {
        Ok(())
    }

    fn get_durable(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        self.view()?.get(key)
    }
}

struct OverlayView {
    store: Overlay,
    last_batch: u64,
}

impl OverlayView {
    fn visible_write(&self, history: &[(u64, Write)]) -> Option<Write> {
        history.iter().rfind(|(batch, _)| *batch <= self.last_batch).map(|(_, write)| write.clone())
    }

    fn is_in_deleted_range(&self, key: &[u8]) -> bool {
        let writes = self.store.writes();
        let mut ranges = writes.deleted_ranges.iter().filter(|(batch, _)| *batch <= self.last_batch);
        ranges.any(|(_, range)| range.start.as_slice() <= key && key < range.end.as_slice())
    }

    /// Iterates over the visible writes with `start <= key < end`. It holds no lock between two items.
    fn scan_writes(
        &self,
        start: Vec<u8>,
        end: Vec<u8>,
        direction: Direction,
    ) -> impl Iterator<Item = (Vec<u8>, Write)> {
        let mut bounds = (Bound::Included(start), Bound::Excluded(end));
        std::iter::from_fn(move || {
            let writes = self.store.writes();
            let in_range = writes.keys.range(bounds.clone());
            let mut visible = in_range.filter_map(|(key, history)| Some((key.clone(), self.visible_write(history)?)));
            let (found, bound) = match direction {
                Direction::Forward => (visible.next()?, &mut bounds.0),
                Direction::Backward => (visible.next_back()?, &mut bounds.1),
            };
            *bound = Bound::Excluded(found.0.clone());
            Some(found)
        })
    }
}

impl View for OverlayView {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        let written = self.store.writes().keys.get(key).and_then(|history| self.visible_write(history));
        match (written, &self.store.base) {
            (Some(written), _) => Ok(written),
            (None, Some(base)) if !self.is_in_deleted_range(key) => base.get(key),
            (None, _) => Ok(None),
        }
    }

    fn scan<'a>(&'a self, start: &[u8], end: &[u8], direction: Direction) -> Scan<'a> {
        if start >= end {
            return Box::new(std::iter::empty());
        }
        let base = self.store.base.as_ref().map(|base| base.scan(start, end, direction)).into_iter().flatten();
        let mut base = base.filter(|pair| !matches!(pair, Ok((key, _)) if self.is_in_deleted_range(key))).peekable();
        let mut written = self.scan_writes(start.to_vec(), end.to_vec(), direction).peekable();
        Box::new(std::iter::from_fn(move || {
            loop {
                match (base.peek(), written.peek()) {
                    (Some(Err(_)), _) | (_, None) => return base.next(),
                    (Some(Ok((stored, _))), Some((key, _))) if stored == key => drop(base.next()),
                    (Some(Ok((stored, _))), Some((key, _))) if (stored < key) == (direction == Direction::Forward) => {
                        return base.next();
                    }
                    _ => {}
                }
                if let (key, Some(value)) = written.next()? {
                    return Some(Ok((key, value)));
                }
            }
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kv::MemoryState;
    use proptest::prelude::*;

    fn batch_of((kind, key, other): (u8, u8, u8)) -> WriteBatch {
        let mut batch = WriteBatch::new();
        match kind {
            0 => batch.delete(vec![key]),
            1 => batch.delete_range(vec![key], vec![other]),
            _ => batch.put(vec![key], vec![other]),
        }
        batch
    }

    proptest! {
        #[test]
        fn every_view_matches_the_memory_store(ops in proptest::collection::vec((0..5u8, 0..8u8, 0..8u8), 8..24)) {
            let model = MemoryState::new();
            let (before, after) = ops.split_at(8);
            before.iter().for_each(|op| model.write(&batch_of(*op)).unwrap());
            let overlay = Overlay::new(Some(model.view().unwrap()));
            let mut views = Vec::new();
            for op in after {
                model.write(&batch_of(*op)).unwrap();
                overlay.write(&batch_of(*op)).unwrap();
                views.push((overlay.view().unwrap(), model.view().unwrap()));
            }
            for (view, expected) in views {
                for direction in [Direction::Forward, Direction::Backward] {
                    prop_assert!(view.scan(&[1], &[7], direction).eq(expected.scan(&[1], &[7], direction)));
                }
                prop_assert!((0..8).all(|key| view.get(&[key]) == expected.get(&[key])));
            }
        }
    }
}
