//! The node's clock and RNG.
//!
//! Both are injected, so that tests can run at any time of day or a month ahead.

use std::time::{SystemTime, UNIX_EPOCH};

use rockpool_base::Time;

/// The clock and RNG that a node uses for the data that it stores.
pub trait Environment: Send + Sync {
    /// Returns the wall-clock time in microseconds since 1970-01-01 UTC.
    fn now_us(&self) -> i64;

    /// Fills `bytes` with cryptographically secure random bytes.
    fn fill_random(&self, bytes: &mut [u8]);

    /// Returns `None` while the clock is trusted. While it is in doubt, returns the time that can be trusted instead.
    #[doc(hidden)]
    fn fallback_us(&self) -> Option<i64> {
        None
    }

    /// Returns true while background work must delete nothing by age, not even by the fallback.
    #[doc(hidden)]
    fn holds_deletions(&self) -> bool {
        false
    }
}

impl dyn Environment + '_ {
    /// Returns the wall-clock time in the form that rate limiters take. They tolerate a clock that goes back.
    pub fn wall_time(&self) -> Time {
        Time(u64::try_from(self.now_us()).unwrap_or(0))
    }

    /// Returns an array of cryptographically secure random bytes.
    pub fn random<const N: usize>(&self) -> [u8; N] {
        let mut bytes = [0; N];
        self.fill_random(&mut bytes);
        bytes
    }
}

/// The operating system's clock and RNG.
#[derive(Clone, Copy, Debug, Default)]
pub struct SystemEnvironment;

impl Environment for SystemEnvironment {
    fn now_us(&self) -> i64 {
        // A clock before 1970 reads as 1970. That is harmless: the node issues tokens that have already expired.
        let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        i64::try_from(since_epoch.as_micros()).unwrap_or(i64::MAX)
    }

    fn fill_random(&self, bytes: &mut [u8]) {
        getrandom::fill(bytes).expect("the operating system's RNG is available");
    }
}
