//! Fault injection: a store whose n-th and all later writes and flushes fail, like a full disk.
//!
//! Looping over n injects a failure at each write of the code under test.

use rockpool_engine::kv::{LogBatch, LogImage, LogReader, LogStore, StateStore, StoreError, View, WriteBatch};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// A store wrapper that allows `good_calls` writes or flushes, then returns `error` until the counter is raised.
#[derive(Debug)]
pub struct FaultyStore<S> {
    inner: S,
    good_calls: Arc<AtomicU64>,
    error: StoreError,
}

impl<S> FaultyStore<S> {
    pub fn new(inner: S, good_calls: u64, error: StoreError) -> Self {
        Self { inner, good_calls: Arc::new(AtomicU64::new(good_calls)), error }
    }

    /// Returns the shared counter of calls that will still succeed, so that a test can break or repair the store later.
    pub fn good_calls(&self) -> Arc<AtomicU64> {
        self.good_calls.clone()
    }

    fn count_call_or_fail(&self) -> Result<(), StoreError> {
        let left = self.good_calls.fetch_update(Ordering::Relaxed, Ordering::Relaxed, |left| left.checked_sub(1));
        left.map(drop).map_err(|_| self.error.clone())
    }
}

impl<S: StateStore> StateStore for FaultyStore<S> {
    fn view(&self) -> Result<Arc<dyn View>, StoreError> {
        self.inner.view()
    }

    fn write(&self, batch: &WriteBatch) -> Result<(), StoreError> {
        self.count_call_or_fail()?;
        self.inner.write(batch)
    }

    fn flush(&self) -> Result<(), StoreError> {
        self.count_call_or_fail()?;
        self.inner.flush()
    }

    fn get_durable(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        self.inner.get_durable(key)
    }
}

impl<S: LogStore> LogStore for FaultyStore<S> {
    fn load(&mut self) -> Result<Vec<LogImage>, StoreError> {
        self.inner.load()
    }

    fn write(&mut self, batches: &[LogBatch]) -> Result<(), StoreError> {
        self.count_call_or_fail()?;
        self.inner.write(batches)
    }

    fn reader(&self) -> Option<Arc<dyn LogReader>> {
        self.inner.reader()
    }
}
