//! Decides when to renew the web certificate: when the CA suggests it (ARI, RFC 9773), and at the latest by its age.

use std::ops::Range;
use std::time::Duration;

use rockpool_base::Backoff;

use crate::listen::certificate::Validity;

/// Backoff between attempts to obtain a certificate. CAs allow about five failures per name per hour.
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(120), Duration::from_secs(6 * 3_600));
/// Longest sleep before rechecking the wall clock, which can be changed or jump when a machine is paused.
const SLEEP_MAX: Duration = Duration::from_secs(600);
/// Bounds on the time between two requests for renewal information, whatever the CA's `Retry-After` says.
const INFO_INTERVAL_MIN_S: i64 = 60;
const INFO_INTERVAL_MAX_S: i64 = 6 * 3_600;

/// The schedule for requesting a certificate. Times are seconds since 1970.
#[derive(Debug, Default)]
pub(super) struct RenewalSchedule {
    pub(super) due_s: i64,
    /// The time at which the certificate is renewed, whatever the CA suggests.
    latest_s: i64,
    info_due_s: i64,
    failures: u32,
}

#[derive(Debug, PartialEq)]
pub(super) enum Step {
    Sleep(Duration),
    AskForRenewalInfo,
    Renew,
}

impl RenewalSchedule {
    /// Schedules renewal after two thirds of the certificate's lifetime, leaving a third for retries.
    pub(super) fn from_validity(Validity { from_s, until_s }: Validity) -> RenewalSchedule {
        let due_s = until_s - (until_s - from_s) / 3;
        RenewalSchedule { due_s, latest_s: due_s, info_due_s: 0, failures: 0 }
    }

    /// Schedules the next attempt to obtain a certificate. A new certificate that is already due for renewal counts as
    /// a failure, since a clock must be wrong.
    pub(super) fn record_attempt(&mut self, now_s: i64, got: Option<Validity>, jitter: u64) {
        *self = got.map(RenewalSchedule::from_validity).filter(|next| next.due_s > now_s).unwrap_or(RenewalSchedule {
            due_s: now_s.saturating_add_unsigned(BACKOFF.pause(self.failures, jitter).as_secs()),
            failures: self.failures.saturating_add(1),
            ..RenewalSchedule::default()
        });
        // Not at once, or a CA that always says "renew now" would use up its rate limit.
        self.info_due_s = now_s + INFO_INTERVAL_MAX_S;
    }

    /// Takes the CA's suggested window with its `Retry-After`, or `None` if it gave none.
    pub(super) fn record_info(&mut self, now_s: i64, info: Option<(Range<i64>, Duration)>, jitter: u64) {
        self.info_due_s = now_s + INFO_INTERVAL_MAX_S;
        let Some((window, retry_after)) = info.filter(|(window, _)| !window.is_empty()) else { return };
        let chosen_s = window.start.saturating_add_unsigned(jitter % window.end.abs_diff(window.start));
        self.due_s = chosen_s.min(self.latest_s);
        let retry_after_s = i64::try_from(retry_after.as_secs()).unwrap_or(i64::MAX);
        self.info_due_s = now_s + retry_after_s.clamp(INFO_INTERVAL_MIN_S, INFO_INTERVAL_MAX_S);
    }

    pub(super) fn next_step(&self, now_s: i64) -> Step {
        // After a failure the backoff decides.
        let info_due_s = if self.failures == 0 { self.info_due_s } else { i64::MAX };
        if self.due_s <= now_s {
            Step::Renew
        } else if info_due_s <= now_s {
            Step::AskForRenewalInfo
        } else {
            Step::Sleep(Duration::from_secs(self.due_s.min(info_due_s).abs_diff(now_s)).min(SLEEP_MAX))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: i64 = 86_400;
    const FIRST: Validity = Validity { from_s: 0, until_s: 90 * DAY };

    #[test]
    fn renews_after_two_thirds_of_lifetime_and_backs_off_on_failure() {
        assert_eq!(RenewalSchedule::default().next_step(DAY), Step::Renew);
        let mut schedule = RenewalSchedule::from_validity(FIRST);
        schedule.record_info(60 * DAY - 1_000, None, 0);
        let steps = [60 * DAY - 1_000, 60 * DAY - 1, 60 * DAY].map(|now_s| schedule.next_step(now_s));
        assert_eq!(steps, [Step::Sleep(SLEEP_MAX), Step::Sleep(Duration::from_secs(1)), Step::Renew]);
        let mut pause_after = |got| {
            schedule.record_attempt(60 * DAY, got, 0);
            schedule.due_s - 60 * DAY
        };
        assert_eq!([None, Some(FIRST), None].map(&mut pause_after), [120, 240, 480]);
        assert_eq!([None; 40].map(&mut pause_after)[39], DAY / 4);
        let short = Validity { from_s: 60 * DAY, until_s: 66 * DAY };
        assert_eq!([Some(short), None].map(&mut pause_after), [4 * DAY, 120]);
    }

    #[test]
    fn revoked_certificate_is_renewed_within_hours_and_age_is_the_backstop() {
        let mut schedule = RenewalSchedule::from_validity(FIRST);
        assert_eq!(schedule.next_step(DAY), Step::AskForRenewalInfo);
        schedule.record_info(DAY, Some((50 * DAY..52 * DAY, Duration::MAX)), 7);
        assert_eq!((schedule.due_s, schedule.next_step(DAY + DAY / 4)), (50 * DAY + 7, Step::AskForRenewalInfo));
        schedule.record_info(DAY, Some((89 * DAY..i64::MAX, Duration::ZERO)), 7);
        assert_eq!((schedule.due_s, schedule.next_step(DAY)), (60 * DAY, Step::Sleep(Duration::from_secs(60))));
        schedule.record_info(DAY, Some((DAY..DAY, Duration::ZERO)), 7);
        assert_eq!(schedule.due_s, 60 * DAY, "an empty window is ignored");

        schedule.record_info(2 * DAY, Some((0..DAY, Duration::ZERO)), 7);
        assert_eq!(schedule.next_step(2 * DAY), Step::Renew);
        schedule.record_attempt(2 * DAY, Some(FIRST), 0);
        assert_eq!(schedule.next_step(2 * DAY + 3_600), Step::Sleep(SLEEP_MAX));
    }
}
