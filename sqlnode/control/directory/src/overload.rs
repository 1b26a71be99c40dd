//! Load shedding for joins, and the pacing of reconnects.
//!
//! A node that took every join of a reconnect storm would finish none in time, and would delay its own heartbeat. So a
//! few joins run, some more wait briefly, and the rest are refused at once, each with a later time to retry.

use std::time::Duration;

use rockpool_base::Time;

/// The most joins whose transactions run at once.
pub const JOINS_RUNNING_MAX: usize = 64;
/// The most joins that run or wait.
pub const JOINS_ADMITTED_MAX: usize = 512;
/// How long an admitted join may wait to run.
pub const JOIN_WAIT_MAX: Duration = Duration::from_secs(2);

const RETRY_DELAY_MIN: Duration = Duration::from_millis(250);
/// The longest delay. After the longest spread, a device can be refused twice before its seat is given up.
const RETRY_DELAY_MAX: Duration = Duration::from_secs(2);
/// The time between the retries of two refused joins.
const RETRY_SPACING: Duration = Duration::from_millis(1);

/// A node's devices are asked to take [`SPREAD_STEP`] longer to reconnect for each of this many.
const DEVICES_PER_SPREAD_STEP: usize = 500;
const SPREAD_STEP: Duration = Duration::from_millis(250);
/// The longest spread. It leaves most of the time for which a coordinator holds a seat.
const SPREAD_MAX: Duration = Duration::from_secs(4);

/// Counts one node's joins in progress, and refuses those beyond the limit.
#[derive(Debug, Default)]
pub struct JoinLimiter {
    admitted: usize,
    /// The time at which the last refused join was told to retry.
    last_retry: Time,
}

impl JoinLimiter {
    /// Admits a join until [`finish`](Self::finish), or returns how long its device should wait.
    pub fn admit(&mut self, now: Time) -> Result<(), Duration> {
        if self.admitted >= JOINS_ADMITTED_MAX {
            return Err(self.next_retry_delay(now));
        }
        self.admitted += 1;
        Ok(())
    }

    pub fn finish(&mut self) {
        self.admitted = self.admitted.saturating_sub(1);
    }

    /// Returns how long the device of a refused join should wait. The delay grows with the rate of refusals.
    pub fn next_retry_delay(&mut self, now: Time) -> Duration {
        let delay = self.last_retry.after(RETRY_SPACING).since(now).clamp(RETRY_DELAY_MIN, RETRY_DELAY_MAX);
        self.last_retry = now.after(delay);
        delay
    }

    /// Returns whether joins are waiting to run.
    pub fn is_busy(&self) -> bool {
        self.admitted > JOINS_RUNNING_MAX
    }
}

/// Returns the time over which the devices of a node should spread their reconnects if it fails.
pub fn reconnect_spread(devices: usize) -> Duration {
    let steps = u32::try_from(devices / DEVICES_PER_SPREAD_STEP).unwrap_or(u32::MAX);
    SPREAD_STEP.saturating_mul(steps).min(SPREAD_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn joins_beyond_the_limit_get_ever_later_retry_times() {
        let mut limiter = JoinLimiter::default();
        for admitted in 0..JOINS_ADMITTED_MAX {
            assert_eq!(limiter.is_busy(), admitted > JOINS_RUNNING_MAX);
            assert_eq!(limiter.admit(Time(0)), Ok(()));
        }
        let delays: Vec<u128> = (0..5_000).map(|_| limiter.admit(Time(0)).unwrap_err().as_millis()).collect();
        assert_eq!([delays[0], delays[1], delays[1_000], delays[4_999]], [250, 251, 1_250, 2_000]);
        assert_eq!(limiter.admit(Time(60_000_000)), Err(RETRY_DELAY_MIN), "earlier refusals no longer count");
        limiter.finish();
        assert_eq!(limiter.admit(Time(60_000_000)), Ok(()));
    }

    #[test]
    fn only_a_node_with_many_devices_delays_their_reconnects() {
        let spreads = [0, 499, 500, 6_667, usize::MAX].map(|devices| reconnect_spread(devices).as_millis());
        assert_eq!(spreads, [0, 0, 250, 3_250, 4_000]);
    }
}
