//! A byte rate limit by virtual scheduling (GCRA): each use moves the earliest time of the next one.

use std::num::NonZeroU64;
use std::time::Duration;

use super::{GROUP_BYTES, GroupRange};
use crate::common::time::Time;

/// How much unused time may be made up for, so that late timers do not lower the rate.
const CATCH_UP_US: u64 = 100_000;
/// The least time between two wake-ups, so that a high limit sends in batches.
const WAKE_INTERVAL_MIN: Duration = Duration::from_millis(2);
/// The number of requests per second that a limited download aims for.
const REQUESTS_PER_SECOND: u64 = 8;
/// The smallest request under a limit. Smaller ones would spend a large share on proofs.
const REQUEST_BYTES_MIN: u64 = 4 * GROUP_BYTES as u64;

#[derive(Debug, Default)]
pub(crate) struct RateLimit {
    bytes_per_second: Option<NonZeroU64>,
    next_at: Time,
    /// When to try again; set only after a refusal.
    retry_at: Option<Time>,
}

impl RateLimit {
    pub(crate) fn set_rate(&mut self, now: Time, bytes_per_second: Option<NonZeroU64>) {
        *self = RateLimit { bytes_per_second, next_at: now, retry_at: self.retry_at.map(|_| now) };
    }

    pub(crate) fn is_limited(&self) -> bool {
        self.bytes_per_second.is_some()
    }

    /// Returns whether bytes may be used now. A refusal sets the timeout.
    pub(crate) fn admits(&mut self, now: Time) -> bool {
        let is_due = self.next_at <= now;
        if !is_due {
            self.retry_at.get_or_insert(self.next_at.max(now.after(WAKE_INTERVAL_MIN)));
        }
        is_due
    }

    pub(crate) fn charge(&mut self, now: Time, bytes: u64) {
        if let Some(rate) = self.bytes_per_second {
            let from = self.next_at.max(Time(now.0.saturating_sub(CATCH_UP_US)));
            self.next_at = from.plus_us(bytes.saturating_mul(1_000_000).div_ceil(rate.get()));
        }
    }

    /// Gives back bytes that were charged, and will not come.
    pub(crate) fn refund(&mut self, bytes: u64) {
        if let Some(rate) = self.bytes_per_second {
            self.next_at = Time(self.next_at.0.saturating_sub(bytes.saturating_mul(1_000_000) / rate));
        }
    }

    pub(crate) fn poll_timeout(&self) -> Option<Time> {
        self.retry_at
    }

    pub(crate) fn handle_timeout(&mut self, now: Time) {
        self.retry_at.take_if(|at| *at <= now);
    }

    /// Returns the size of a request that keeps the flow even.
    pub(crate) fn request_bytes_max(&self) -> u64 {
        self.bytes_per_second.map_or(u64::MAX, |rate| (rate.get() / REQUESTS_PER_SECOND).max(REQUEST_BYTES_MIN))
    }

    /// Cuts a range to [`RateLimit::request_bytes_max`].
    pub(crate) fn shorten(&self, range: GroupRange) -> GroupRange {
        let groups_max = u32::try_from(self.request_bytes_max() / GROUP_BYTES as u64).unwrap_or(u32::MAX);
        GroupRange { first: range.first, count: range.count.min(groups_max) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rate_holds_with_late_timers_and_idle_time_earns_no_burst() {
        for rate in [16_384, 1_000_000, 100_000_000] {
            let (mut limit, start) = (RateLimit::default(), Time(3_600_000_000));
            limit.set_rate(Time(0), NonZeroU64::new(rate));
            let (mut now, mut bytes) = (start, 0u64);
            while now.since(start) < Duration::from_secs(100) {
                while limit.admits(now) {
                    limit.charge(now, 49_168);
                    bytes += 49_168;
                }
                now = limit.poll_timeout().unwrap().after(Duration::from_millis(30));
                limit.handle_timeout(now);
            }
            let ratio = bytes as f64 / now.since(start).as_secs_f64() / rate as f64;
            assert!((0.99..1.01).contains(&ratio), "{rate}: {ratio}");
        }
    }
}
