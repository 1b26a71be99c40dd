//! The longer backoff of a large cluster's devices.
//!
//! Nodes that are too busy for a handshake can't name a retry time, and each attempt adds to their load. A node that has
//! just lost its devices also looks small. So a device keeps its backoff until a stream has lasted for a while.

use std::time::Duration;

use rockpool_base::Backoff;

/// The first and the longest pause, as multiples of the reconnect spread.
const FIRST_PAUSE_MULTIPLE: u32 = 2;
const PAUSE_MULTIPLE_MAX: u32 = 8;

#[derive(Debug, Default)]
pub(super) struct Pacing {
    /// The time over which the current node has asked its devices to spread their reconnects.
    spread: Duration,
    /// The largest spread, and the number of failures, since a stream was last stable.
    largest_spread: Duration,
    failures: u32,
}

impl Pacing {
    pub(super) fn set_spread(&mut self, spread: Duration) {
        (self.spread, self.largest_spread) = (spread, self.largest_spread.max(spread));
    }

    pub(super) fn handle_stable_stream(&mut self) {
        (self.largest_spread, self.failures) = (self.spread, 0);
    }

    pub(super) fn forget_failures(&mut self) {
        self.failures = 0;
    }

    pub(super) fn has_failed(&self) -> bool {
        self.failures > 0
    }

    /// Counts a failure, and returns the least pause after it. That is zero in a small cluster.
    pub(super) fn pause_after_failure(&mut self, random: u64) -> Duration {
        let backoff =
            Backoff::new(self.largest_spread * FIRST_PAUSE_MULTIPLE, self.largest_spread * PAUSE_MULTIPLE_MAX);
        let pause = backoff.pause(self.failures, random);
        self.failures = self.failures.saturating_add(1);
        pause
    }
}
