//! Memory limit on a listener's incomplete requests from untrusted clients. Each request is charged a fixed overhead
//! before any of its body arrives.
//!
//! A legitimate client sends its whole request quickly, so when the limit is exceeded the oldest incomplete request is
//! aborted.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

/// Tracks the memory of one listener's incomplete requests.
pub(crate) struct UploadTracker {
    state: Mutex<TrackerState>,
}

struct TrackerState {
    bytes_max: usize,
    /// Fixed overhead charged to each request when it starts.
    bytes_each: usize,
    bytes: usize,
    next: u64,
    /// The incomplete requests, oldest first.
    open: BTreeMap<u64, Entry>,
}

struct Entry {
    bytes: usize,
    aborted: CancellationToken,
}

/// Handle of an incomplete request. Dropping it releases the request's memory charge.
pub(crate) struct Upload {
    tracker: Arc<UploadTracker>,
    number: u64,
    aborted: CancellationToken,
}

impl UploadTracker {
    /// Creates a tracker with a total limit of `bytes_max`, and an overhead of `bytes_each` per request.
    pub(crate) fn new(bytes_max: usize, bytes_each: usize) -> Arc<UploadTracker> {
        let state = TrackerState { bytes_max, bytes_each, bytes: 0, next: 0, open: BTreeMap::new() };
        Arc::new(UploadTracker { state: Mutex::new(state) })
    }

    /// Registers a new request and charges its overhead.
    pub(crate) fn begin_request(self: &Arc<Self>) -> Upload {
        let mut state = self.state.lock();
        state.next += 1;
        let (number, aborted) = (state.next, CancellationToken::new());
        state.open.insert(number, Entry { bytes: 0, aborted: aborted.clone() });
        let bytes = state.bytes_each;
        state.charge_bytes(number, bytes);
        Upload { tracker: Arc::clone(self), number, aborted }
    }
}

impl TrackerState {
    fn charge_bytes(&mut self, number: u64, bytes: usize) {
        // An aborted request has no entry any more.
        let Some(entry) = self.open.get_mut(&number) else { return };
        entry.bytes += bytes;
        self.bytes += bytes;
        while self.bytes > self.bytes_max {
            let Some(oldest) = self.open.iter().find(|(_, entry)| entry.bytes > 0).map(|(number, _)| *number) else {
                return;
            };
            if let Some(entry) = self.remove(oldest) {
                entry.aborted.cancel();
            }
        }
    }

    fn remove(&mut self, number: u64) -> Option<Entry> {
        let entry = self.open.remove(&number)?;
        self.bytes -= entry.bytes;
        Some(entry)
    }
}

impl Upload {
    /// Charges newly received bytes to this request.
    pub(crate) fn charge_bytes(&self, bytes: usize) {
        self.tracker.state.lock().charge_bytes(self.number, bytes);
    }

    /// Releases the request's memory charge, once it is complete or abandoned.
    pub(crate) fn finish(&self) {
        self.tracker.state.lock().remove(self.number);
    }

    /// Resolves when the request is aborted to free memory for others.
    pub(crate) async fn wait_for_abort(&self) {
        self.aborted.cancelled().await;
    }
}

impl Drop for Upload {
    fn drop(&mut self) {
        self.finish();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn oldest_incomplete_request_is_aborted_over_limit() {
        let tracker = UploadTracker::new(100, 0);
        let [quiet, old, young] = [(); 3].map(|()| tracker.begin_request());
        let aborted = || [&quiet, &old, &young].map(|upload| upload.aborted.is_cancelled());
        old.charge_bytes(60);
        young.charge_bytes(40);
        assert_eq!(aborted(), [false; 3]);
        young.charge_bytes(1);
        assert_eq!(aborted(), [false, true, false], "an empty request is not aborted");
        old.charge_bytes(1_000);
        assert_eq!(tracker.state.lock().bytes, 41, "an aborted request is no longer charged");
        young.charge_bytes(60);
        assert_eq!(aborted(), [false, true, true], "one alone can be too much as well");
        drop((quiet, old, young));
        let state = tracker.state.lock();
        assert!(state.bytes == 0 && state.open.is_empty());
    }

    #[test]
    fn empty_requests_count_against_memory_limit() {
        let tracker = UploadTracker::new(100, 10);
        let requests: Vec<Upload> = (0..25).map(|_| tracker.begin_request()).collect();
        let aborted = requests.iter().position(|upload| !upload.aborted.is_cancelled());
        assert_eq!(aborted, Some(15), "the last ten are left");
    }

    #[test]
    fn finished_request_is_not_aborted() {
        let tracker = UploadTracker::new(100, 0);
        let (done, next) = (tracker.begin_request(), tracker.begin_request());
        done.charge_bytes(90);
        done.finish();
        next.charge_bytes(90);
        assert!(!done.aborted.is_cancelled() && !next.aborted.is_cancelled());
    }
}
