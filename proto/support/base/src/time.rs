//! The time that state machines are given: a monotonic clock for timers, and a wall clock for dates.

use std::fmt;
use std::time::Duration;

/// A moment on the driver's monotonic clock, in microseconds since a start that the driver chose.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Time(pub u64);

impl Time {
    /// The moment `duration` later. Saturates.
    pub fn after(self, duration: Duration) -> Time {
        self.plus_us(u64::try_from(duration.as_micros()).unwrap_or(u64::MAX))
    }

    /// The moment `us` microseconds later. Saturates.
    pub fn plus_us(self, us: u64) -> Time {
        Time(self.0.saturating_add(us))
    }

    /// The time from `earlier` to this moment; zero if `earlier` lies in the future.
    pub fn since(self, earlier: Time) -> Duration {
        Duration::from_micros(self.since_us(earlier))
    }

    /// Microseconds from `earlier` to this moment; zero if `earlier` lies in the future.
    pub fn since_us(self, earlier: Time) -> u64 {
        self.0.saturating_sub(earlier.0)
    }
}

impl fmt::Display for Time {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{:06}s", self.0 / 1_000_000, self.0 % 1_000_000)
    }
}

impl fmt::Debug for Time {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self}")
    }
}

/// The readings of the monotonic clock and the wall clock when a state machine gets an input.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Now {
    /// The monotonic clock. All timers and deadlines go by it.
    pub time: Time,
    /// The wall clock in milliseconds since 1970-01-01 UTC. It may be wrong, and may jump either way, so it is only good
    /// for dates: nothing may fail because of it.
    pub wall_ms: u64,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_saturate_instead_of_wrapping() {
        let time = Time(1_500_000);
        assert_eq!(time.after(Duration::from_millis(2)), Time(1_502_000));
        assert_eq!(time.after(Duration::MAX), Time(u64::MAX));
        assert_eq!(time.since(Time(500_000)), Duration::from_secs(1));
        assert_eq!(time.since_us(Time(2_000_000)), 0);
        assert_eq!(time.to_string(), "1.500000s");
    }
}
