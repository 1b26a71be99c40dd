//! A value that is expensive to get, shared by all requests for a short time.

use std::sync::Arc;
use std::time::{Duration, Instant};

pub(super) struct Cached<T> {
    lifetime: Duration,
    last: tokio::sync::Mutex<Option<(Instant, Arc<T>)>>,
}

impl<T> Cached<T> {
    pub(super) fn new(lifetime: Duration) -> Self {
        Cached { lifetime, last: tokio::sync::Mutex::new(None) }
    }

    /// Returns the last value if it is recent, and otherwise awaits `refresh`. One refresh runs at a time.
    pub(super) async fn get_or_refresh(&self, refresh: impl Future<Output = T>) -> Arc<T> {
        let mut last = self.last.lock().await;
        if let Some((_, value)) = last.as_ref().filter(|(at, _)| at.elapsed() < self.lifetime) {
            return Arc::clone(value);
        }
        let value = Arc::new(refresh.await);
        *last = Some((Instant::now(), Arc::clone(&value)));
        value
    }
}
