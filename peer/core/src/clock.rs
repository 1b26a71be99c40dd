//! The hybrid clock: follows the wall clock, never goes back, and never falls behind what it has seen.
//!
//! An answer sorts behind what it answers, also where clocks disagree: whatever is seen pulls our clock forward. A clock
//! that is an hour off is pulled along and does no harm. One that is off by more than `AHEAD_MS_MAX` doesn't pull, or one
//! device set to the year 2100 would take everybody there; nor does it order anything: see [`place`].

use std::fmt;

/// A hybrid timestamp: milliseconds that follow the wall clock where they can, and a counter where they can't.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct HybridTime {
    /// Milliseconds since 1970-01-01 UTC.
    pub ms: u64,
    /// Within the same millisecond.
    pub counter: u32,
}

impl fmt::Debug for HybridTime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}+{}", self.ms, self.counter)
    }
}

/// How far ahead of our wall clock an entry may pull our hybrid clock: clocks may be a day apart, and time zones differ by
/// 26 hours at most.
pub(crate) const AHEAD_MS_MAX: u64 = 26 * 3600 * 1000;

/// How far ahead of its author's wall clock the hybrid clock of an entry may be: as far as it can be pulled, and some more for
/// a wall clock that was set back since.
const PULLED_MS_MAX: u64 = AHEAD_MS_MAX + 3600 * 1000;

/// 2026-01-01. A clock that shows an earlier time was never set, and says nothing: compared with it nothing lies ahead.
const UNSET_BEFORE_MS: u64 = 1_767_225_600_000;

/// What an author has signed about the time of an entry.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Signed {
    /// Its hybrid clock.
    pub(crate) time: HybridTime,
    /// Its wall clock.
    pub(crate) wall_ms: u64,
    /// The newest place of an entry of others that it knew.
    pub(crate) heard: HybridTime,
}

/// The place of an entry in the order at a moment of our wall clock; and when to ask again, if that may change.
///
/// It is the latest that its author says of it and that can be: behind what its author had heard, and no more than
/// `AHEAD_MS_MAX` ahead of now. So an entry from the year 2100 stands behind the one that it answers until the year 2100, and
/// one whose author's clock was wrong for a while stands where it was said. It follows from what is signed and the time
/// alone: all devices whose clocks are right show the same order, whatever came when.
pub(crate) fn place(signed: Signed, now_ms: u64) -> (HybridTime, Option<u64>) {
    let Signed { time, wall_ms, heard } = signed;
    let horizon_ms = if now_ms < UNSET_BEFORE_MS { u64::MAX } else { now_ms.saturating_add(AHEAD_MS_MAX) };
    let is_backed = wall_ms < UNSET_BEFORE_MS || time.ms <= wall_ms.saturating_add(PULLED_MS_MAX);
    // Its wall clock is never ahead of its hybrid clock.
    let by_wall = HybridTime { ms: wall_ms.min(time.ms), counter: 0 };
    let claims = [if is_backed { time } else { by_wall }, by_wall, successor(heard)];
    let place = claims.into_iter().filter(|claim| claim.ms <= horizon_ms).max().unwrap_or_default();
    let ahead = claims.into_iter().filter(|claim| claim.ms > horizon_ms).map(|claim| claim.ms - AHEAD_MS_MAX);
    (place, ahead.min())
}

#[derive(Debug, Default)]
pub(crate) struct HybridClock {
    latest: HybridTime,
    heard: HybridTime,
}

impl HybridClock {
    /// A time for a new entry: later than all before.
    pub(crate) fn tick(&mut self, wall_ms: u64) -> HybridTime {
        let next = HybridTime { ms: wall_ms, counter: 0 };
        self.latest = if next > self.latest { next } else { successor(self.latest) };
        self.latest
    }

    /// Takes note of the place of somebody else's entry.
    pub(crate) fn observe(&mut self, place: HybridTime, wall_ms: u64) {
        self.heard = self.heard.max(place);
        if place.ms <= wall_ms.saturating_add(AHEAD_MS_MAX) {
            self.latest = self.latest.max(place);
        }
    }

    /// The newest place that was observed.
    pub(crate) fn heard(&self) -> HybridTime {
        self.heard
    }

    /// Takes note of an own entry: our own chain must grow, whatever our clock says now.
    pub(crate) fn observe_own(&mut self, time: HybridTime) {
        self.latest = self.latest.max(time);
    }
}

/// The time to show to people at a moment, of an entry whose author's clock showed `wall_ms`. See
/// [`StoredEntry::shown_ms`](crate::StoredEntry::shown_ms).
pub(crate) fn shown_ms(time: HybridTime, wall_ms: u64, now_ms: u64) -> u64 {
    // A hybrid clock is never behind its wall clock. It is ahead of it by more than it can be pulled only where its own
    // device's clock was set back; there what it orders by is no time of anything.
    let is_likely = time.ms.saturating_sub(wall_ms) <= AHEAD_MS_MAX || time.ms > now_ms.saturating_add(AHEAD_MS_MAX);
    let said = if is_likely { wall_ms.min(time.ms) } else { time.ms };
    said.min(now_ms)
}

fn successor(time: HybridTime) -> HybridTime {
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
    fn times_grow_when_the_wall_clock_stands_or_goes_back() {
        let mut clock = HybridClock::default();
        assert_eq!(clock.tick(100), time(100, 0));
        assert_eq!(clock.tick(100), time(100, 1));
        assert_eq!(clock.tick(90), time(100, 2));
        assert_eq!(clock.tick(101), time(101, 0));
        clock.observe_own(time(101, u32::MAX));
        assert_eq!(clock.tick(50), time(102, 0));
    }

    #[test]
    fn what_is_shown_is_the_authors_clock_where_that_can_be() {
        let (day, now) = (24 * 3_600_000, 20_000 * 24 * 3_600_000);
        // Pulled along by one whose clock is a day ahead.
        assert_eq!(shown_ms(time(now + day, 4), now, now), now);
        assert_eq!(shown_ms(time(now + day, 4), now, now + 9 * day), now);
        // That one: it wrote this now, whatever it says. Later it says tomorrow.
        assert_eq!(shown_ms(time(now + day, 3), now + day, now), now);
        // It lies: no clock is ahead of its hybrid clock.
        assert_eq!(shown_ms(time(now, 0), now + 5 * day, now + 9 * day), now);
        // A clock that stands at 1970, in a pool of others.
        assert_eq!(shown_ms(time(now, 7), 12, now), now);
        // One that was in the year 2100 for a while.
        assert_eq!(shown_ms(time(now + 27_000 * day, 7), now - 5, now), now - 5);
    }

    #[test]
    fn an_entry_stands_where_it_was_said_whatever_its_clock_says() {
        let (hour, day) = (3_600_000, 24 * 3_600_000);
        let (now, century) = (21_000 * day, 36_500 * day);
        let place = |time, wall_ms, heard| place(Signed { time, wall_ms, heard }, now);
        let question = time(now - 9, 4);
        // Clocks that are right, an hour off, pulled along by one that is a day ahead, and a message of last year.
        for (said, wall_ms) in [
            (time(now, 0), now),
            (time(now + hour, 7), now + hour),
            (time(now + day, 3), now - 1),
            (time(now - 365 * day, 0), now - 365 * day),
        ] {
            let heard = time(said.ms.min(question.ms) - 1, 4);
            assert_eq!(place(said, wall_ms, heard), (said, None));
        }
        // One that is a century ahead stands behind what it answers, until then.
        let later = now + century;
        assert_eq!(place(time(later, 0), later, question), (time(now - 9, 5), Some(later - AHEAD_MS_MAX)));
        // It was set right since, or its author lies about one of both.
        assert_eq!(place(time(later, 9), now - 5, question), (time(now - 5, 0), None));
        assert_eq!(place(time(now - 7, 9), later, question), (time(now - 7, 9), None));
        // One that was never set, of a device that hears others; and with nothing to go by.
        assert_eq!(place(time(77, 0), 77, question).0, time(now - 9, 5));
        assert_eq!(place(time(later, 0), later, time(later, 0)).0, HybridTime::default());
        // Our own was never set: we take their word.
        assert_eq!(super::place(Signed { time: question, wall_ms: now, heard: question }, 5).0.ms, question.ms);
        // At the end of time.
        let end = time(u64::MAX, u32::MAX);
        assert_eq!(place(end, u64::MAX, end).0, HybridTime::default());
    }

    #[test]
    fn a_clock_an_hour_ahead_pulls_and_one_a_year_ahead_does_not() {
        let (hour, year) = (3_600_000, 365 * 24 * 3_600_000);
        let mut clock = HybridClock::default();
        clock.observe(time(hour + 5, 3), 5);
        assert_eq!(clock.tick(6), time(hour + 5, 4), "an answer sorts behind what it answers");
        clock.observe(time(year, 0), 7);
        assert_eq!(clock.tick(8), time(hour + 5, 5));
    }
}
