//! Compares this device's clock with the cluster's, so that neither alone makes a message expire.

use std::time::Duration;

use crate::common::time::{Now, Time};
use crate::log::ClockDoubt;

const DAY_MS: u64 = 86_400_000;
/// The difference from the cluster's clock that is ignored.
const SKEW_MS_MAX: u64 = 60_000;
/// A pool in use has a commit every week, so a clock further from the last one may be wrong.
const LEDGER_AGE_MS_MAX: u64 = 8 * DAY_MS;
/// How long a doubted clock must run before it is believed. Retention would otherwise end with the cluster.
const PROBATION: Duration = Duration::from_millis(DAY_MS);

#[derive(Debug)]
pub(super) struct ClockCheck {
    believed_from: Time,
    /// When the cluster last told its time.
    heard: Option<Now>,
}

impl ClockCheck {
    pub(super) fn new(now: Time) -> ClockCheck {
        ClockCheck { believed_from: now.after(PROBATION), heard: None }
    }

    pub(super) fn believe(&mut self) {
        self.believed_from = Time::default();
    }

    pub(super) fn handle_cluster_time(&mut self, time: Time, wall_ms: u64) {
        self.heard = Some(Now { time, wall_ms });
    }

    /// `ledger_ms` is the time of the newest commit, if the pool has a ledger. `devices_ms` is the latest that a device stated.
    pub(super) fn doubt(&self, now: Now, ledger_ms: Option<u64>, devices_ms: u64, is_attached: bool) -> ClockDoubt {
        let heard_ms =
            self.heard.map(|heard| heard.wall_ms.saturating_add(now.time.since(heard.time).as_millis() as u64));
        let (other_ms, lead_ms_max) = match (heard_ms, ledger_ms) {
            (Some(heard_ms), _) => (heard_ms, SKEW_MS_MAX),
            (None, Some(ledger_ms)) if now.time < self.believed_from => (ledger_ms, LEDGER_AGE_MS_MAX),
            _ => return ClockDoubt::default(),
        };
        // To a clock that is far behind, new entries have no plausible date, and would look older than any rule.
        let is_far_behind = other_ms.saturating_sub(now.wall_ms) > DAY_MS;
        // The cluster's clock may be the wrong one, so a device must confirm it.
        let is_slow = is_far_behind && devices_ms.saturating_sub(now.wall_ms) > DAY_MS;
        let estimate_ms = heard_ms.unwrap_or(devices_ms.min(other_ms.saturating_add(LEDGER_AGE_MS_MAX)));
        // A cluster whose clock has jumped back would make our entries look old.
        let heard_ms = heard_ms.filter(|heard_ms| heard_ms.saturating_add(DAY_MS) >= ledger_ms.unwrap_or(0));
        ClockDoubt {
            earliest_ms: if is_slow { estimate_ms } else { 0 },
            expiry_limit_ms: if is_far_behind {
                Some(0)
            } else {
                (now.wall_ms.saturating_sub(other_ms) > lead_ms_max).then_some(other_ms)
            },
            // Without the cluster, the estimate falls behind while the machine sleeps.
            true_ms: heard_ms.filter(|heard_ms| is_attached && heard_ms.abs_diff(now.wall_ms) > DAY_MS),
        }
    }
}
