//! Retries writes during a disk outage, such as a full disk.
//!
//! A worker retries a failed write with exponential backoff for as long as the store can recover from the error. The
//! node sees only a slow disk: nothing is acknowledged or lost, and its limits bound the backlog. Meanwhile new commits
//! are rejected immediately, with the reason.

use crate::error::EngineError;
use parking_lot::{Condvar, Mutex};
use rockpool_engine::GroupId;
use rockpool_engine::kv::{Rebuild, StateStore, StoreError, View, WriteBatch};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

/// The first retry delay, which doubles up to `RETRY_DELAY_MAX`.
const RETRY_DELAY_MIN: Duration = Duration::from_millis(10);
const RETRY_DELAY_MAX: Duration = Duration::from_secs(1);

/// Tracks whether workers are retrying failed disk writes, and why.
#[derive(Default)]
pub(crate) struct DiskOutage {
    data_dir: PathBuf,
    /// The number of workers that are retrying. Without an outage, a commit checks only this counter.
    waiting: AtomicUsize,
    cause: Mutex<Option<EngineError>>,
    given_up: Mutex<bool>,
    wake: Condvar,
}

impl DiskOutage {
    pub(crate) fn new(data_dir: PathBuf) -> Self {
        DiskOutage { data_dir, ..DiskOutage::default() }
    }

    /// Returns the error that currently prevents writes, if any.
    pub(crate) fn cause(&self) -> Option<EngineError> {
        if self.waiting.load(Ordering::Acquire) == 0 { None } else { self.cause.lock().clone() }
    }

    /// Cancels all retries, because the engine is stopping.
    pub(crate) fn cancel_retries(&self) {
        *self.given_up.lock() = true;
        self.wake.notify_all();
    }

    /// Retries a write to `store` until it succeeds, fails unrecoverably, or the engine stops.
    pub(crate) fn retry_write<S>(
        &self,
        what: &str,
        mut store: S,
        write: impl Fn(&mut S) -> Result<(), StoreError>,
        recovers_from: impl Fn(&S, &StoreError) -> bool,
    ) -> Result<(), StoreError> {
        let (mut result, mut pause, mut waits) = (write(&mut store), RETRY_DELAY_MIN, false);
        while let Err(error @ StoreError::Io { text, full }) = &result
            && recovers_from(&store, error)
        {
            let cause = self.outage_error(what, text, *full);
            *self.cause.lock() = Some(cause.clone());
            if !std::mem::replace(&mut waits, true) {
                self.waiting.fetch_add(1, Ordering::Release);
                tracing::error!(%cause, "writes have stopped");
            }
            if !self.sleep_unless_stopping(pause) {
                break;
            }
            pause = (pause * 2).min(RETRY_DELAY_MAX);
            result = write(&mut store);
        }
        if waits && self.waiting.fetch_sub(1, Ordering::Release) == 1 && result.is_ok() {
            tracing::info!("the disk accepts writes again");
        }
        result
    }

    /// Sleeps for `pause`. Returns false if the engine is stopping.
    pub(crate) fn sleep_unless_stopping(&self, pause: Duration) -> bool {
        let mut given_up = self.given_up.lock();
        self.wake.wait_while_for(&mut given_up, |given_up| !*given_up, pause);
        !*given_up
    }

    fn outage_error(&self, what: &str, text: &str, full: bool) -> EngineError {
        let folder = self.data_dir.display();
        let trouble = match full {
            true => format!("the disk is full, {what} in {folder} can't be written. Make room"),
            false => format!("{what} in {folder} can't be written: {text}. Check the disk"),
        };
        let why = format!("{trouble}, and the node goes on by itself; nothing that was acknowledged is lost");
        EngineError::Disk { full, why: why.into() }
    }
}

/// A state store wrapper that retries writes and flushes during an outage. It retries single writes and never whole
/// tasks, since a task may write several times.
pub(crate) struct RetryingStateStore<'a> {
    pub(crate) store: Arc<dyn StateStore>,
    pub(crate) outage: &'a DiskOutage,
}

impl RetryingStateStore<'_> {
    fn retry_write(&self, write: impl Fn() -> Result<(), StoreError>) -> Result<(), StoreError> {
        self.outage.retry_write("the state", &self.store, |_| write(), |store, error| store.recovers_from(error))
    }
}

// Every trait method must be implemented here, since a default one would bypass the wrapped store.
#[deny(clippy::missing_trait_methods)]
impl StateStore for RetryingStateStore<'_> {
    fn recovers_from(&self, error: &StoreError) -> bool {
        self.store.recovers_from(error)
    }

    fn view(&self) -> Result<Arc<dyn View>, StoreError> {
        self.store.view()
    }

    fn write(&self, batch: &WriteBatch) -> Result<(), StoreError> {
        self.retry_write(|| self.store.write(batch))
    }

    fn flush(&self) -> Result<(), StoreError> {
        self.retry_write(|| self.store.flush())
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
