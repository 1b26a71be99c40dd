//! Compares this device's clock with the cluster's, so that neither alone makes a message expire.
//!
//! A device on the node's host shares its clock, so the cluster counts only as far as it trusts its own time. Until it has
//! confirmed an age, the message is only hidden.

use std::time::Duration;

use crate::common::time::{Now, Time};
use crate::log::ClockDoubt;

const DAY_MS: u64 = 86_400_000;
/// The difference from the cluster's clock that is ignored.
const SKEW_MS_MAX: u64 = 60_000;
/// Clocks that are this close agree. It allows for the network's delay.
const AGREEMENT_MS: u64 = 5_000;
const NEIGHBOURS_MAX: usize = 8;
/// A pool in use has a commit every week, so a clock further from the last one may be wrong.
const LEDGER_AGE_MS_MAX: u64 = 8 * DAY_MS;
/// How long a doubted clock must run before it is believed. Retention would otherwise end with the cluster.
const PROBATION: Duration = Duration::from_millis(DAY_MS);

#[derive(Debug)]
pub(super) struct ClockCheck {
    believed_from: Time,
    /// When the cluster last told its time.
    heard: Option<Now>,
    /// How far that time was ahead of the one that the node trusts.
    lead_ms: i64,
    pub(super) next_lead_ms: i64,
    /// This device's clock at that moment.
    own: Option<Now>,
    /// The times that the latest neighbours told, newest first.
    neighbours: Vec<Now>,
}

impl ClockCheck {
    pub(super) fn new(now: Time) -> ClockCheck {
        ClockCheck {
            believed_from: now.after(PROBATION),
            heard: None,
            lead_ms: 0,
            next_lead_ms: 0,
            own: None,
            neighbours: Vec::new(),
        }
    }

    pub(super) fn believe(&mut self) {
        self.believed_from = Time::default();
    }

    pub(super) fn handle_cluster_time(&mut self, now: Now, wall_ms: u64) {
        (self.heard, self.own) = (Some(Now { wall_ms, ..now }), Some(now));
        self.lead_ms = self.next_lead_ms;
    }

    pub(super) fn handle_neighbour_time(&mut self, stated: Now) {
        self.neighbours.insert(0, stated);
        self.neighbours.truncate(NEIGHBOURS_MAX);
    }

    /// `ledger_ms` is the time of the newest commit, if the pool has a ledger. `entries_ms` is the latest entry's date.
    pub(super) fn doubt(&self, now: Now, ledger_ms: Option<u64>, entries_ms: u64, is_attached: bool) -> ClockDoubt {
        let by_now = |then: Now| then.wall_ms.saturating_add(now.time.since(then.time).as_millis() as u64);
        let (cluster_ms, mut neighbours_ms) = (self.heard.map(by_now), self.neighbours.iter().copied().map(by_now));
        // Of a node's two times, the later is safe for dating an entry, and the earlier for deleting one.
        let trusted_ms = cluster_ms.map(|ms| ms.saturating_sub_signed(self.lead_ms));
        let (heard_ms, certain_ms) = (cluster_ms.max(trusted_ms), cluster_ms.min(trusted_ms).unwrap_or(0));
        let devices_ms = neighbours_ms.clone().fold(entries_ms, u64::max);
        let (other_ms, lead_ms_max) = match (heard_ms, ledger_ms) {
            (Some(heard_ms), _) => (heard_ms, SKEW_MS_MAX),
            (None, Some(ledger_ms)) if now.time < self.believed_from => (ledger_ms, LEDGER_AGE_MS_MAX),
            _ => return ClockDoubt { has_ledger: ledger_ms.is_some(), ..ClockDoubt::default() },
        };
        // To a clock that is far behind, new entries have no plausible date, and would look older than any rule.
        let is_far_behind = other_ms.saturating_sub(now.wall_ms) > DAY_MS;
        // The cluster's clock may be the wrong one, so a device must confirm it.
        let is_slow = is_far_behind && devices_ms.saturating_sub(now.wall_ms) > DAY_MS;
        let estimate_ms = heard_ms.unwrap_or(devices_ms.min(other_ms.saturating_add(LEDGER_AGE_MS_MAX)));
        // An earlier date makes an entry expire sooner. Estimates fall behind while the machine sleeps, and a cluster's clock
        // may have jumped back.
        let is_steady = is_attached && self.own.is_some_and(|own| by_now(own).abs_diff(now.wall_ms) <= AGREEMENT_MS);
        let may_go_back = |ms: u64| is_steady && ms.saturating_add(DAY_MS) >= ledger_ms.unwrap_or(0);
        let better_ms =
            heard_ms.filter(|&ms| ms.abs_diff(now.wall_ms) > 2 * AGREEMENT_MS && (ms > now.wall_ms || may_go_back(ms)));
        let likely_ms = if now.wall_ms.saturating_sub(other_ms) > lead_ms_max { other_ms } else { now.wall_ms };
        ClockDoubt {
            cluster_ms,
            has_ledger: ledger_ms.is_some(),
            earliest_ms: if is_slow { estimate_ms } else { 0 },
            expiry_limit_ms: if is_far_behind {
                Some(0)
            } else {
                (now.wall_ms.saturating_sub(certain_ms) > SKEW_MS_MAX).then_some(certain_ms)
            },
            hides_until_ms: if is_far_behind { 0 } else { likely_ms },
            true_ms: better_ms.filter(|&ms| ms > now.wall_ms),
            agreed_ms: better_ms.filter(|&ms| neighbours_ms.any(|it| it.abs_diff(ms) <= AGREEMENT_MS)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_time_that_the_cluster_trusts_deletes() {
        let (now, mut check) = (Now { time: Time(1), wall_ms: 105 * DAY_MS }, ClockCheck::new(Time(0)));
        let days = |check: &ClockCheck| {
            let doubt = check.doubt(now, Some(100 * DAY_MS), 0, true);
            [Some(doubt.hides_until_ms), doubt.expiry_limit_ms, doubt.true_ms].map(|ms| ms.map(|ms| ms / DAY_MS))
        };
        assert_eq!(days(&check), [Some(105), Some(0), None]);
        for (lead_days, expected) in
            [(4, [Some(105), Some(101), None]), (-4, [Some(0), Some(0), Some(109)]), (0, [Some(105), None, None])]
        {
            check.next_lead_ms = lead_days * DAY_MS.cast_signed();
            check.handle_cluster_time(now, now.wall_ms);
            assert_eq!(days(&check), expected);
        }
    }

    #[test]
    fn slow_clock_is_corrected_alone_but_sleep_backdates_nothing() {
        let at = |wall_ms| Now { time: Time(1), wall_ms };
        let (mut check, true_ms) = (ClockCheck::new(Time(0)), 100 * DAY_MS);
        check.handle_cluster_time(at(true_ms - 7_200_000), true_ms);
        assert_eq!(check.doubt(at(true_ms - 7_200_000), None, 0, true).true_ms, Some(true_ms));

        check.handle_cluster_time(at(true_ms), true_ms);
        check.handle_neighbour_time(at(true_ms));
        let woken = check.doubt(at(true_ms + 2 * DAY_MS), None, 0, true);
        assert_eq!((woken.true_ms, woken.agreed_ms), (None, None));
    }
}
