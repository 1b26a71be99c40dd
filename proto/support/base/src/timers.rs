//! All timers of a machine in one place.
//!
//! Each timer has a name, typically a variant of an enum, with an id where there are many of a kind. A name has one
//! deadline at most: setting it again moves it. The machine answers `poll_timeout` with [`TimerTable::next`] and, on each
//! input, handles what [`TimerTable::expire`] returns until that is `None`. No deadline hides in another field, so none
//! is forgotten in `poll_timeout`.

use crate::Time;
use std::collections::{BTreeMap, BTreeSet};

/// Named timers and their deadlines.
#[derive(Clone, Debug)]
pub struct TimerTable<K> {
    deadlines: BTreeMap<K, Time>,
    /// The timers' deadlines and names, ordered by time.
    order: BTreeSet<(Time, K)>,
}

impl<K> Default for TimerTable<K> {
    fn default() -> Self {
        TimerTable { deadlines: BTreeMap::new(), order: BTreeSet::new() }
    }
}

impl<K: Copy + Ord> TimerTable<K> {
    /// Starts the timer, or moves its deadline.
    pub fn set(&mut self, name: K, deadline: Time) {
        self.stop(name);
        self.deadlines.insert(name, deadline);
        self.order.insert((deadline, name));
    }

    /// Stops the timer, if it runs.
    pub fn stop(&mut self, name: K) {
        if let Some(deadline) = self.deadlines.remove(&name) {
            self.order.remove(&(deadline, name));
        }
    }

    /// The timer's deadline, if it runs.
    pub fn get(&self, name: K) -> Option<Time> {
        self.deadlines.get(&name).copied()
    }

    /// The earliest deadline of all running timers.
    pub fn next(&self) -> Option<Time> {
        self.order.first().map(|(deadline, _)| *deadline)
    }

    /// Stops the earliest timer whose deadline has come and returns its name. Of several with the same deadline, the
    /// lowest name comes first.
    pub fn expire(&mut self, now: Time) -> Option<K> {
        let &(deadline, name) = self.order.first()?;
        if deadline > now {
            return None;
        }
        self.stop(name);
        Some(name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timers_expire_in_the_order_of_their_deadlines() {
        let mut timers = TimerTable::default();
        for (name, at) in [("resend", 30), ("deadline", 50), ("beat", 30), ("idle", 10)] {
            timers.set(name, Time(at));
        }
        timers.set("idle", Time(40));
        timers.stop("deadline");
        timers.stop("unknown");
        assert_eq!((timers.get("idle"), timers.get("deadline")), (Some(Time(40)), None));
        assert_eq!(timers.next(), Some(Time(30)));
        assert_eq!(timers.expire(Time(29)), None);
        let expired: Vec<&str> = std::iter::from_fn(|| timers.expire(Time(45))).collect();
        assert_eq!(expired, ["beat", "resend", "idle"]);
        assert_eq!((timers.next(), timers.expire(Time(u64::MAX))), (None, None));
    }
}
