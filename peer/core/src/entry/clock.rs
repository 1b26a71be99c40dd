//! Hybrid logical clock: follows the wall clock, never goes backwards, and never falls behind a timestamp it has
//! observed.
//!
//! A reply sorts after the message it answers even if wall clocks disagree, because every observed timestamp advances
//! our clock. A clock that is an hour off does no harm. A timestamp more than `AHEAD_MS_MAX` ahead does not advance our
//! clock, or one device set to the year 2100 would drag all others there. Nor is it used for ordering: see
//! [`sort_time`].

use std::fmt;

/// A hybrid logical timestamp: wall-clock milliseconds, and a counter that advances when they do not.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct HybridTime {
    /// Milliseconds since 1970-01-01 UTC.
    pub ms: u64,
    /// Orders timestamps within one millisecond.
    pub counter: u32,
}

impl fmt::Debug for HybridTime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}+{}", self.ms, self.counter)
    }
}

/// How far ahead of our wall clock an entry may advance our hybrid clock. Clocks may be a day apart, and time zones
/// differ by at most 26 hours.
pub(crate) const AHEAD_MS_MAX: u64 = 26 * 3600 * 1000;

/// How far an entry's hybrid time may be ahead of its author's wall clock: the most that other devices can advance the
/// author's hybrid clock, plus an hour in case the wall clock was set back since.
const LEAD_OVER_WALL_MS_MAX: u64 = AHEAD_MS_MAX + 3600 * 1000;

/// 2026-01-01. A wall clock that shows an earlier time was never set, so no timestamp counts as too far ahead of it.
const UNSET_BEFORE_MS: u64 = 1_767_225_600_000;

/// The timestamps that an author signs in an entry's header.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SignedTimes {
    /// The author's hybrid clock.
    pub(crate) time: HybridTime,
    /// The author's wall clock.
    pub(crate) wall_ms: u64,
    /// The newest sort time that the author had seen in other devices' entries.
    pub(crate) heard: HybridTime,
}

/// Returns an entry's sort time as of `now_ms`, and the wall-clock time at which it may change, if any.
///
/// The sort time is the latest plausible time that the author signed: after everything the author had seen, and at most
/// `AHEAD_MS_MAX` ahead of now. So until the year 2100 an entry dated 2100 sorts right after the one it answers, and an
/// entry whose author's clock was briefly wrong sorts where it was written. The result depends only on signed data and
/// the current time, so all devices with correct clocks show the same order, whatever the order of arrival.
pub(crate) fn sort_time(signed: SignedTimes, now_ms: u64) -> (HybridTime, Option<u64>) {
    let SignedTimes { time, wall_ms, heard } = signed;
    let horizon_ms = if now_ms < UNSET_BEFORE_MS { u64::MAX } else { now_ms.saturating_add(AHEAD_MS_MAX) };
    let is_backed = wall_ms < UNSET_BEFORE_MS || time.ms <= wall_ms.saturating_add(LEAD_OVER_WALL_MS_MAX);
    // An honest author's wall clock is never ahead of its hybrid clock.
    let by_wall = HybridTime { ms: wall_ms.min(time.ms), counter: 0 };
    let claims = [if is_backed { time } else { by_wall }, by_wall, successor(heard)];
    let place = claims.into_iter().filter(|claim| claim.ms <= horizon_ms).max().unwrap_or_default();
    let ahead = claims.into_iter().filter(|claim| claim.ms > horizon_ms).map(|claim| claim.ms - AHEAD_MS_MAX);
    (place, ahead.min())
}

/// Follows the dates of one chain, so that entries from the future do not sort before what their author wrote earlier.
#[derive(Debug, Default)]
pub(crate) struct LeapWatch {
    last: HybridTime,
    before_leap: HybridTime,
}

impl LeapWatch {
    /// Takes the next entry's final sort time. Returns the last one before the latest leap, unless that is later.
    pub(crate) fn floor_for(&mut self, dated: HybridTime) -> HybridTime {
        if dated.ms.saturating_sub(self.last.ms) > AHEAD_MS_MAX {
            self.before_leap = self.last;
        }
        self.last = dated;
        self.before_leap.min(dated)
    }
}

#[derive(Debug, Default)]
pub(crate) struct HybridClock {
    latest: HybridTime,
    heard: HybridTime,
}

impl HybridClock {
    /// Returns a timestamp for a new entry, later than all previous ones.
    pub(crate) fn next_timestamp(&mut self, wall_ms: u64) -> HybridTime {
        let next = HybridTime { ms: wall_ms, counter: 0 };
        self.latest = if next > self.latest { next } else { successor(self.latest) };
        self.latest
    }

    /// Advances the clock to the sort time of another device's entry, unless that is too far ahead.
    pub(crate) fn observe(&mut self, place: HybridTime, wall_ms: u64) {
        self.heard = self.heard.max(place);
        if place.ms <= wall_ms.saturating_add(AHEAD_MS_MAX) {
            self.latest = self.latest.max(place);
        }
    }

    /// Returns whether every new timestamp will be later than this one.
    pub(crate) fn has_reached(&self, time: HybridTime) -> bool {
        time <= self.latest
    }

    /// Returns the newest sort time observed in other devices' entries.
    pub(crate) fn newest_observed(&self) -> HybridTime {
        self.heard
    }

    /// Advances the clock to the time of one of our own entries. Times must increase along our chain, whatever the wall
    /// clock shows now.
    pub(crate) fn observe_own(&mut self, time: HybridTime) {
        self.latest = self.latest.max(time);
    }
}

/// Returns the time to display, as of `now_ms`, for an entry whose author's clock showed `wall_ms`. See
/// [`StoredEntry::shown_ms`](crate::StoredEntry::shown_ms).
pub(crate) fn display_time_ms(time: HybridTime, wall_ms: u64, now_ms: u64) -> u64 {
    // A hybrid clock is never behind its wall clock. It leads by more than `AHEAD_MS_MAX` only if the device's wall
    // clock was set back, and a hybrid time that is then far in the future is meaningless.
    let is_likely = time.ms.saturating_sub(wall_ms) <= AHEAD_MS_MAX || time.ms > now_ms.saturating_add(AHEAD_MS_MAX);
    let said = if is_likely { wall_ms.min(time.ms) } else { time.ms };
    said.min(now_ms)
}

pub(crate) fn successor(time: HybridTime) -> HybridTime {
    match time.counter.checked_add(1) {
        Some(counter) => HybridTime { ms: time.ms, counter },
        None => HybridTime { ms: time.ms.saturating_add(1), counter: 0 },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn time(ms: u64, counter: u32) -> HybridTime {
        HybridTime { ms, counter }
    }

    #[test]
    fn timestamps_increase_when_wall_clock_stalls_or_goes_back() {
        let mut clock = HybridClock::default();
        assert_eq!(clock.next_timestamp(100), time(100, 0));
        assert_eq!(clock.next_timestamp(100), time(100, 1));
        assert_eq!(clock.next_timestamp(90), time(100, 2));
        assert_eq!(clock.next_timestamp(101), time(101, 0));
        clock.observe_own(time(101, u32::MAX));
        assert_eq!(clock.next_timestamp(50), time(102, 0));
    }

    #[test]
    fn displayed_time_is_authors_clock_when_plausible() {
        let (day, now) = (24 * 3_600_000, 20_000 * 24 * 3_600_000);
        // The author's hybrid clock was advanced by a device whose clock is a day ahead.
        assert_eq!(display_time_ms(time(now + day, 4), now, now), now);
        assert_eq!(display_time_ms(time(now + day, 4), now, now + 9 * day), now);
        // The author's own clock is a day ahead: the displayed time is capped at now.
        assert_eq!(display_time_ms(time(now + day, 3), now + day, now), now);
        // The author lies: a wall clock is never ahead of its hybrid clock.
        assert_eq!(display_time_ms(time(now, 0), now + 5 * day, now + 9 * day), now);
        // The author's clock is stuck at 1970, while the other devices' clocks are right.
        assert_eq!(display_time_ms(time(now, 7), 12, now), now);
        // The author's clock was set to the year 2100 for a while.
        assert_eq!(display_time_ms(time(now + 27_000 * day, 7), now - 5, now), now - 5);
    }

    #[test]
    fn sort_time_tolerates_wrong_author_clocks() {
        let (hour, day) = (3_600_000, 24 * 3_600_000);
        let (now, century) = (21_000 * day, 36_500 * day);
        let sort_time = |time, wall_ms, heard| sort_time(SignedTimes { time, wall_ms, heard }, now);
        let question = time(now - 9, 4);
        // Cases: a correct clock, one an hour off, one advanced by a device that is a day ahead, and a message from
        // last year.
        for (said, wall_ms) in [
            (time(now, 0), now),
            (time(now + hour, 7), now + hour),
            (time(now + day, 3), now - 1),
            (time(now - 365 * day, 0), now - 365 * day),
        ] {
            let heard = time(said.ms.min(question.ms) - 1, 4);
            assert_eq!(sort_time(said, wall_ms, heard), (said, None));
        }
        // An entry dated a century ahead sorts right after the one it answers, until that date.
        let later = now + century;
        assert_eq!(sort_time(time(later, 0), later, question), (time(now - 9, 5), Some(later - AHEAD_MS_MAX)));
        // The author's clock was corrected since, or one of the two timestamps is a lie.
        assert_eq!(sort_time(time(later, 9), now - 5, question), (time(now - 5, 0), None));
        assert_eq!(sort_time(time(now - 7, 9), later, question), (time(now - 7, 9), None));
        // An unset clock on a device that has seen others' entries; then an entry with no plausible timestamp at all.
        assert_eq!(sort_time(time(77, 0), 77, question).0, time(now - 9, 5));
        assert_eq!(sort_time(time(later, 0), later, time(later, 0)).0, HybridTime::default());
        // Our own clock was never set, so we trust the author's timestamps.
        assert_eq!(
            super::sort_time(SignedTimes { time: question, wall_ms: now, heard: question }, 5).0.ms,
            question.ms
        );
        // The maximum timestamp does not overflow.
        let end = time(u64::MAX, u32::MAX);
        assert_eq!(sort_time(end, u64::MAX, end).0, HybridTime::default());
    }

    #[test]
    fn follows_clock_an_hour_ahead_but_not_a_year_ahead() {
        let (hour, year) = (3_600_000, 365 * 24 * 3_600_000);
        let mut clock = HybridClock::default();
        clock.observe(time(hour + 5, 3), 5);
        assert_eq!(clock.next_timestamp(6), time(hour + 5, 4), "a reply must sort after the message it answers");
        clock.observe(time(year, 0), 7);
        assert_eq!(clock.next_timestamp(8), time(hour + 5, 5));
    }
}
