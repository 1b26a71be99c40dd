//! The shared state of change data capture: the indexes of recent writes, and the holds on the safe point.

use parking_lot::Mutex;
use rockpool_engine::kv::{Rebuild, StateStore, StoreError, View, WriteBatch};
use rockpool_engine::{ChangeIndex, GroupId, Timestamp, WriteIndex};
use rockpool_os::memory::budgeted;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use tokio::sync::watch;

/// The memory for the change feed's index. A feed that is further behind scans the state.
const FEED_INDEX_BYTES_MAX: usize = 64 << 20;

/// Keeps the safe point at or before a timestamp while this node is the leader, until all its clones are dropped.
#[derive(Clone, Debug)]
pub struct SafePointHold {
    _timestamp: Arc<Timestamp>,
}

/// Keeps the index of the latest writes. The index is freed when the last hold is dropped.
pub struct WriteIndexHold(Arc<ChangeCapture>);

impl WriteIndexHold {
    /// Returns a receiver that is woken whenever the replica has applied writes.
    pub fn subscribe(&self) -> watch::Receiver<()> {
        self.0.applied.subscribe()
    }
}

impl Drop for WriteIndexHold {
    fn drop(&mut self) {
        if self.0.index_holds.fetch_sub(1, Ordering::SeqCst) == 1 {
            self.0.stop_feed_index();
        }
    }
}

pub(crate) struct ChangeCapture {
    /// Serves backups.
    pub(crate) index: Mutex<ChangeIndex>,
    /// Serves change feeds and SQL notifications.
    pub(crate) feed_index: Mutex<WriteIndex>,
    index_holds: AtomicUsize,
    applied: watch::Sender<()>,
    holds: Mutex<Vec<Weak<Timestamp>>>,
}

impl Default for ChangeCapture {
    fn default() -> Self {
        let feed_index = Mutex::new(WriteIndex::new(budgeted(FEED_INDEX_BYTES_MAX)));
        ChangeCapture {
            index: Mutex::new(ChangeIndex::scaled(budgeted)),
            feed_index,
            index_holds: AtomicUsize::new(0),
            applied: watch::Sender::new(()),
            holds: Mutex::default(),
        }
    }
}

impl ChangeCapture {
    pub(crate) fn hold_feed_index(self: &Arc<Self>) -> WriteIndexHold {
        self.index_holds.fetch_add(1, Ordering::SeqCst);
        WriteIndexHold(Arc::clone(self))
    }

    pub(crate) fn stop_feed_index(&self) {
        // The content is freed outside the lock.
        let content = self.feed_index.lock().stop();
        drop(content);
    }

    pub(crate) fn hold_safe_point(&self, at: Timestamp) -> SafePointHold {
        let (timestamp, mut holds) = (Arc::new(at), self.holds.lock());
        holds.retain(|hold| hold.strong_count() > 0);
        holds.push(Arc::downgrade(&timestamp));
        SafePointHold { _timestamp: timestamp }
    }

    /// Lowers a proposed safe point to the oldest hold.
    pub(crate) fn limit_safe_point(&self, proposed: Timestamp) -> Timestamp {
        self.holds.lock().iter().filter_map(Weak::upgrade).fold(proposed, |limit, held| limit.min(*held))
    }

    /// Wraps the store that log entries are applied to, so that the indexes see its writes.
    pub(crate) fn observe(self: &Arc<Self>, store: Arc<dyn StateStore>) -> Arc<dyn StateStore> {
        Arc::new(ObservedStore { store, capture: Arc::clone(self) })
    }
}

struct ObservedStore {
    store: Arc<dyn StateStore>,
    capture: Arc<ChangeCapture>,
}

#[warn(clippy::missing_trait_methods)]
impl StateStore for ObservedStore {
    fn view(&self) -> Result<Arc<dyn View>, StoreError> {
        self.store.view()
    }

    fn write(&self, batch: &WriteBatch) -> Result<(), StoreError> {
        self.capture.index.lock().observe(batch);
        self.capture.feed_index.lock().observe(batch);
        self.store.write(batch)?;
        // Without receivers this does nothing.
        self.capture.applied.send(()).ok();
        Ok(())
    }

    fn flush(&self) -> Result<(), StoreError> {
        self.store.flush()
    }

    fn recovers_from(&self, error: &StoreError) -> bool {
        self.store.recovers_from(error)
    }

    fn get_durable(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        self.store.get_durable(key)
    }

    fn collect(&self, group: GroupId) -> Result<(), StoreError> {
        self.store.collect(group)
    }

    fn is_damaged(&self) -> bool {
        self.store.is_damaged()
    }

    fn rebuild(&self, start: &[u8], end: &[u8]) -> Result<Box<dyn Rebuild>, StoreError> {
        self.store.rebuild(start, end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn oldest_live_hold_limits_the_safe_point() {
        let capture = ChangeCapture::default();
        let (older, newer) = (capture.hold_safe_point(Timestamp(3)), capture.hold_safe_point(Timestamp(5)));
        assert_eq!([2, 9].map(|proposed| capture.limit_safe_point(Timestamp(proposed)).0), [2, 3]);
        drop(older);
        assert_eq!(capture.limit_safe_point(Timestamp(9)), Timestamp(5));
        drop(newer);
        assert_eq!(capture.limit_safe_point(Timestamp(9)), Timestamp(9));
    }
}
