//! Exponential backoff with jitter.
//!
//! The delay doubles with each failure, up to a maximum. Jitter removes up to half of it, so that clients which failed
//! together do not retry together. The policy is a constant; the caller counts its failures and supplies the random
//! number.

use std::time::Duration;

/// An exponential backoff policy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Backoff {
    first: Duration,
    max: Duration,
}

impl Backoff {
    /// Creates a policy whose delays start at `first` and double up to `max`.
    pub const fn new(first: Duration, max: Duration) -> Backoff {
        Backoff { first, max }
    }

    /// Returns the longest delay. A caller that has worked for longer than this may reset its failure count.
    pub const fn max(self) -> Duration {
        self.max
    }

    /// Returns the delay after attempt number `attempt`, counted from zero, has failed. `random` selects a value
    /// between half of the doubled delay and all of it.
    pub fn pause(self, attempt: u32, random: u64) -> Duration {
        let times = 1u32.checked_shl(attempt).unwrap_or(u32::MAX);
        let full = self.first.saturating_mul(times).min(self.max);
        let half_ns = u64::try_from(full.as_nanos() / 2).unwrap_or(u64::MAX);
        let part_ns = (u128::from(half_ns) * u128::from(random)) >> 64;
        full - Duration::from_nanos(part_ns as u64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_double_up_to_the_maximum_and_keep_at_least_half() {
        let backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(1));
        let ms = |attempt, random| backoff.pause(attempt, random).as_millis();
        assert_eq!(
            [0, 1, 4, 5, 31, 32, u32::MAX].map(|attempt| ms(attempt, 0)),
            [50, 100, 800, 1000, 1000, 1000, 1000]
        );
        assert_eq!(ms(5, 1 << 63), 750);
        assert_eq!(ms(5, u64::MAX), 500);
        assert_eq!(Backoff::new(Duration::MAX, Duration::MAX).pause(9, 0), Duration::MAX);
    }
}
