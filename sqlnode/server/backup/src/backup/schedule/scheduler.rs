//! The state machine that decides which backup job runs when.
//!
//! It trusts only what a survey found at the destination, and surveys again after every full backup and every failure.
//! A full backup runs beside the other jobs, so that a long one does not delay the incremental ones.

use std::time::Duration;

use rockpool_base::{Now, Time};
use rockpool_runtime::Timestamp;

/// The interval between surveys, which notice lost files and delete expired ones.
const SURVEY_INTERVAL: Duration = Duration::from_secs(600);
const HURRIED_INTERVAL: Duration = Duration::from_secs(5);
const RETRY_DELAY_MAX: Duration = Duration::from_secs(15);
/// The longest delay before another full backup, which is expensive even if it fails.
const FULL_RETRY_DELAY_MAX: Duration = Duration::from_secs(1_800);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Job {
    Survey,
    Full,
    Incremental { after: Timestamp },
}

/// The state of the destination.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Survey {
    /// The timestamp from which incremental backups can continue. `None` means that they have no base, or a gap.
    pub(super) continue_after: Option<Timestamp>,
    /// When the newest full backup under the present schedule was taken, in milliseconds since 1970.
    pub(super) last_full_ms: Option<u64>,
}

/// The result of a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Input {
    Surveyed(Survey),
    FullWritten,
    IncrementWritten { until: Timestamp },
    Failed(Job),
}

pub(super) struct Scheduler {
    every: Duration,
    full_every: Duration,
    /// The latest survey, or `None` while the destination's state is unknown.
    survey: Option<Survey>,
    /// Where the next incremental backup would begin, as last known. A new full backup may be ahead of it.
    pub(super) chain_end: Option<Timestamp>,
    /// True while a survey or an incremental backup runs.
    is_busy: bool,
    is_full_running: bool,
    /// True if a full backup has finished since the last survey began.
    is_survey_outdated: bool,
    survey_at: Time,
    increment_at: Time,
    full_not_before: Time,
    full_retry_delay: Duration,
}

impl Scheduler {
    pub(super) fn new(every: Duration, full_every: Duration) -> Scheduler {
        Scheduler {
            every,
            full_every,
            survey: None,
            chain_end: None,
            is_busy: false,
            is_full_running: false,
            is_survey_outdated: false,
            survey_at: Time::default(),
            increment_at: Time::default(),
            full_not_before: Time::default(),
            full_retry_delay: every.min(RETRY_DELAY_MAX),
        }
    }

    pub(super) fn handle_input(&mut self, now: Now, input: Input) {
        let retry_delay = self.every.min(RETRY_DELAY_MAX);
        match input {
            Input::Surveyed(survey) => (self.is_busy, self.survey) = (false, Some(survey)),
            Input::IncrementWritten { until } => {
                self.is_busy = false;
                self.survey = self.survey.map(|survey| Survey { continue_after: Some(until), ..survey });
            }
            Input::Failed(Job::Survey | Job::Incremental { .. }) => {
                (self.is_busy, self.survey) = (false, None);
                self.survey_at = now.time.after(retry_delay);
                self.increment_at = self.survey_at;
            }
            Input::FullWritten => {
                (self.is_full_running, self.is_survey_outdated) = (false, true);
                (self.survey_at, self.full_retry_delay) = (now.time, retry_delay);
                self.full_not_before = now.time.after(retry_delay);
            }
            Input::Failed(Job::Full) => {
                self.is_full_running = false;
                self.full_not_before = now.time.after(self.full_retry_delay);
                self.full_retry_delay = (2 * self.full_retry_delay).min(FULL_RETRY_DELAY_MAX);
            }
        }
        self.chain_end = self.survey.map_or(self.chain_end, |survey| survey.continue_after);
    }

    /// Brings the next incremental backup forward, because a full disk waits for it to release old versions.
    pub(super) fn hurry(&mut self, now: Now) {
        self.increment_at = self.increment_at.min(now.time.after(HURRIED_INTERVAL));
    }

    /// Returns a job to start now. The driver calls it after every input, and at least once a second.
    pub(super) fn poll_job(&mut self, now: Now) -> Option<Job> {
        if !self.is_busy && self.survey_at <= now.time {
            (self.is_busy, self.is_survey_outdated, self.survey) = (true, false, None);
            self.survey_at = now.time.after(SURVEY_INTERVAL);
            return Some(Job::Survey);
        }
        let Survey { continue_after, last_full_ms } = self.survey?;
        // A backup from the future, after the clock was set back, must not postpone the next one for ever.
        let is_recent = |taken_ms: u64| u128::from(now.wall_ms.abs_diff(taken_ms)) < self.full_every.as_millis();
        let needs_full = continue_after.is_none() || !last_full_ms.is_some_and(is_recent);
        if needs_full && !self.is_full_running && !self.is_survey_outdated && self.full_not_before <= now.time {
            self.is_full_running = true;
            return Some(Job::Full);
        }
        let after = continue_after.filter(|_| !self.is_busy && self.increment_at <= now.time)?;
        self.is_busy = true;
        // Keep the rhythm when a poll comes slightly late, but do not make up for missed intervals.
        let on_time = self.increment_at.after(self.every);
        self.increment_at = if on_time > now.time { on_time } else { now.time.after(self.every) };
        Some(Job::Incremental { after })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(second: u64) -> Now {
        Now { time: Time::default().after(Duration::from_secs(second)), wall_ms: second * 1_000 }
    }

    fn surveyed(continue_after: Option<u64>, last_full_second: Option<u64>) -> Option<Input> {
        let last_full_ms = last_full_second.map(|second| second * 1_000);
        Some(Input::Surveyed(Survey { continue_after: continue_after.map(Timestamp), last_full_ms }))
    }

    fn written(until: u64) -> Option<Input> {
        Some(Input::IncrementWritten { until: Timestamp(until) })
    }

    fn increment(after: u64) -> Job {
        Job::Incremental { after: Timestamp(after) }
    }

    /// Runs steps of a second, an input and the jobs that must then start. Full backups are due every 500 s.
    fn check(steps: &[(u64, Option<Input>, &[Job])]) {
        let mut scheduler = Scheduler::new(Duration::from_secs(60), Duration::from_secs(500));
        for (second, input, expected) in steps {
            input.iter().for_each(|input| scheduler.handle_input(at(*second), *input));
            let jobs: Vec<_> = std::iter::from_fn(|| scheduler.poll_job(at(*second))).collect();
            assert_eq!(jobs, *expected, "at {second} s");
        }
    }

    #[test]
    fn increments_follow_the_first_full_backup_and_go_on_beside_later_ones() {
        check(&[
            (0, None, &[Job::Survey]),
            (1, surveyed(None, None), &[Job::Full]),
            (90, None, &[]),
            (100, Some(Input::FullWritten), &[Job::Survey]),
            (101, surveyed(Some(7), Some(1)), &[increment(7)]),
            (102, written(8), &[]),
            (161, None, &[increment(8)]),
            (501, written(9), &[Job::Full, increment(9)]),
            (520, Some(Input::FullWritten), &[]),
            (540, None, &[]),
            (541, written(10), &[Job::Survey]),
            (542, surveyed(Some(10), Some(501)), &[]),
        ]);
    }

    #[test]
    fn gap_leads_to_a_full_backup_whose_retries_back_off() {
        check(&[
            (0, None, &[Job::Survey]),
            (1, surveyed(Some(7), Some(0)), &[increment(7)]),
            (2, Some(Input::Failed(increment(7))), &[]),
            (17, None, &[Job::Survey]),
            (18, surveyed(None, Some(0)), &[Job::Full]),
            (20, Some(Input::Failed(Job::Full)), &[]),
            (35, None, &[Job::Full]),
            (40, Some(Input::Failed(Job::Full)), &[]),
            (69, None, &[]),
            (70, None, &[Job::Full]),
        ]);
    }

    #[test]
    fn survey_that_overlaps_the_end_of_a_full_backup_starts_no_second_one() {
        check(&[
            (0, None, &[Job::Survey]),
            (1, surveyed(None, None), &[Job::Full]),
            (600, None, &[Job::Survey]),
            (601, Some(Input::FullWritten), &[]),
            (700, surveyed(None, None), &[Job::Survey]),
        ]);
    }
}
