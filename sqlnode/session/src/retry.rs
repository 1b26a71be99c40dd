//! When a statement that lost against another transaction runs again.

use std::time::Duration;

use rockpool_base::{Backoff, Time};
use rockpool_sql::{SqlError, SqlState};

/// How long a statement that is a transaction by itself is tried. Not how often: how many tries it takes depends on how many
/// write the same row, and on how long the disk takes for each of them.
const RETRY_FOR: Duration = Duration::from_secs(10);
/// The pauses between tries.
const BACK_OFF: Backoff = Backoff::new(Duration::from_millis(1), Duration::from_millis(64));

/// The attempts at one statement.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Attempts {
    /// When the first one began.
    pub(crate) since: Time,
    failed: u32,
}

impl Attempts {
    pub(crate) fn new(now: Time) -> Self {
        Attempts { since: now, failed: 0 }
    }

    pub(crate) fn is_first(&self) -> bool {
        self.failed == 0
    }

    /// An attempt failed: the pause before the next one, if there is to be one. `chance` picks its length.
    pub(crate) fn next(&mut self, error: &SqlError, now: Time, chance: u64) -> Option<Duration> {
        let pause = BACK_OFF.pause(self.failed, chance);
        self.failed += 1;
        let again = error.state == SqlState::SERIALIZATION_FAILURE && now.since(self.since) < RETRY_FOR;
        again.then_some(pause)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_lost_races_are_run_again_and_not_for_ever() {
        let (lost, wrong) = (SqlState::SERIALIZATION_FAILURE, SqlState::UNIQUE_VIOLATION);
        let error = |state| SqlError::new(state, "");
        let start = Time(100_000_000);
        assert_eq!(Attempts::new(start).next(&error(wrong), start, 0), None);
        let mut attempts = Attempts::new(start);
        let mut now = start;
        let pauses = std::iter::from_fn(|| {
            let pause = attempts.next(&error(lost), now, 0)?;
            now = now.after(pause);
            Some(pause)
        });
        let pauses: Vec<_> = pauses.collect();
        assert_eq!(pauses[0], Duration::from_millis(1));
        assert!(pauses.is_sorted() && pauses[10..].iter().all(|pause| *pause == Duration::from_millis(64)));
        assert!(now.since(start) >= RETRY_FOR, "it is not given up before its time");
    }
}
