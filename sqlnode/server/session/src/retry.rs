//! Automatic retry, with exponential back-off, of statements that fail on a transaction conflict.

use std::time::Duration;

use rockpool_base::{Backoff, Time};
use rockpool_sql::{SqlError, SqlState};

/// How long a single-statement transaction is retried. The limit is a time, not a count, because the attempts needed
/// depend on the number of concurrent writers and on disk latency.
const RETRY_TIMEOUT: Duration = Duration::from_secs(10);
/// The back-off between attempts at a statement that failed on a conflict.
const RETRY_BACKOFF: Backoff = Backoff::new(Duration::from_millis(1), Duration::from_millis(64));

/// The pause between attempts at a schema change that waits for another one's job, which it does without a time limit.
const TABLE_BUSY_PAUSE: Duration = Duration::from_millis(100);

/// The retry state of one statement.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RetryState {
    /// Start time of the first attempt.
    pub(crate) since: Time,
    failed: u32,
    /// The time from which conflicts are retried for [`RETRY_TIMEOUT`].
    conflicts_since: Time,
}

impl RetryState {
    pub(crate) fn new(now: Time) -> Self {
        RetryState { since: now, failed: 0, conflicts_since: now }
    }

    pub(crate) fn is_first_attempt(&self) -> bool {
        self.failed == 0
    }

    /// Records a failed attempt and returns the delay before the next, or `None` if there is no retry. `jitter` is a
    /// random number for jitter.
    pub(crate) fn next_retry_delay(&mut self, error: &SqlError, now: Time, jitter: u64) -> Option<Duration> {
        if rockpool_sql::is_table_busy(error) {
            self.conflicts_since = now;
            return Some(TABLE_BUSY_PAUSE);
        }
        let pause = RETRY_BACKOFF.pause(self.failed, jitter);
        self.failed += 1;
        let again = error.state == SqlState::SERIALIZATION_FAILURE && now.since(self.conflicts_since) < RETRY_TIMEOUT;
        again.then_some(pause)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retries_only_conflicts_and_stops_at_the_timeout() {
        let (lost, wrong) = (SqlState::SERIALIZATION_FAILURE, SqlState::UNIQUE_VIOLATION);
        let error = |state| SqlError::new(state, "");
        let start = Time(100_000_000);
        assert_eq!(RetryState::new(start).next_retry_delay(&error(wrong), start, 0), None);
        let mut attempts = RetryState::new(start);
        let mut now = start;
        let pauses = std::iter::from_fn(|| {
            let pause = attempts.next_retry_delay(&error(lost), now, 0)?;
            now = now.after(pause);
            Some(pause)
        });
        let pauses: Vec<_> = pauses.collect();
        assert_eq!(pauses[0], Duration::from_millis(1));
        assert!(pauses.is_sorted() && pauses[10..].iter().all(|pause| *pause == Duration::from_millis(64)));
        assert!(now.since(start) >= RETRY_TIMEOUT, "retries continue until the timeout");
    }

    #[test]
    fn waiting_for_a_schema_job_has_no_timeout_and_uses_none_of_the_time_for_conflicts() {
        let busy = SqlError::new(SqlState::OBJECT_IN_USE, "").with_routine("WaitForSchemaJob");
        let (mut attempts, later) = (RetryState::new(Time(0)), Time(0).after(RETRY_TIMEOUT * 100));
        assert_eq!(attempts.next_retry_delay(&busy, later, 0), Some(TABLE_BUSY_PAUSE));
        assert!(attempts.next_retry_delay(&SqlError::new(SqlState::SERIALIZATION_FAILURE, ""), later, 0).is_some());
    }
}
