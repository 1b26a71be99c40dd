//! The operating system's clocks. The only file in the engine that reads them.

use rockpool_engine::{Now, Time};
use rustix::time::{ClockId, clock_gettime};
use std::sync::atomic::{AtomicI64, AtomicU64};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// Reads the monotonic clock and the wall clock.
///
/// Deadlines and elections use `CLOCK_BOOTTIME`. It cannot be set, and it advances during system suspend, so a leader
/// that resumes knows that its lease has expired.
pub fn now() -> Now {
    let boot = clock_gettime(ClockId::Boottime);
    let time = Time(boot.tv_sec as u64 * 1_000_000 + boot.tv_nsec as u64 / 1_000);
    // A wall clock before 1970 is clamped to 1970. Commit timestamps then advance only by their logical counter.
    let wall_ms = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis() as u64);
    Now { time, wall_ms }
}

/// Returns the duration until `time`, or zero if it has passed.
pub(crate) fn duration_until(time: Time) -> Duration {
    time.since(now().time)
}

pub(crate) fn elapsed_us_since(earlier: Time) -> u64 {
    now().time.since_us(earlier)
}

/// The clock that dates commits, shared between the node thread and the engine's callers.
#[derive(Default)]
pub(crate) struct CommitClock {
    /// Its offset from the monotonic clock, as the node thread last published it.
    pub(crate) offset_ms: AtomicI64,
    pub(crate) lead_ms: AtomicU64,
}
