//! Judges a host's wall clock against the other members' and against its own past.
//!
//! Each clock is kept as its offset from the monotonic clock, which is constant until somebody sets it.

use std::collections::BTreeMap;

use rockpool_base::{Now, Time};
use rockpool_proto::NodeId;
use serde::{Deserialize, Serialize};

/// Clocks that differ by no more than this agree.
pub const TOLERANCE_MS: u64 = 60_000;
const HOUR_MS: i64 = 3_600_000;
/// A longer time between two runs counts as a leap, since a node can't tell the two apart.
pub(super) const DOWNTIME_MAX_MS: i64 = HOUR_MS;
/// A leap is accepted after the node has run for as long as the leap is, or for this long.
pub const PROBATION_MAX_MS: i64 = 24 * HOUR_MS;
/// How long the last reading of a member that no longer answers counts.
const READING_LIFE_US: u64 = 3_600_000_000;

/// The reason why a node deletes nothing by its clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Doubt {
    /// The other members have not been asked yet.
    Unchecked,
    /// A majority agrees on another time, which the node uses.
    Outvoted,
    /// Members disagree, and no majority decides.
    Disputed,
    /// The clock is far from the node's own past, and no majority with a steady member confirms it.
    Leapt,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Verdict {
    pub doubt: Option<Doubt>,
    /// How far the host's clock is ahead of the trusted time.
    pub ahead_ms: i64,
    trusted_ms: i64,
}

impl Verdict {
    pub(super) fn trusted_us(&self) -> i64 {
        self.trusted_ms.saturating_mul(1_000)
    }

    /// After a leap forward, deletions go by the trusted time, since a node that is off every night is always in doubt.
    pub(super) fn holds_deletions(&self) -> bool {
        self.doubt.is_some_and(|doubt| doubt != Doubt::Leapt || self.ahead_ms < 0)
    }

    /// Returns whether the clock is far from the trusted time, so that it can vouch for no other.
    pub fn has_leapt(&self) -> bool {
        !agree(self.ahead_ms, 0)
    }

    /// Describes the doubt for an operator.
    pub fn warning(&self) -> Option<String> {
        let side = if self.ahead_ms > 0 { "ahead of" } else { "behind" };
        let distance = format!("is {} s {side}", self.ahead_ms.unsigned_abs() / 1_000);
        let cause = match self.doubt? {
            Doubt::Unchecked => "is not yet compared with the other members'".to_owned(),
            Doubt::Outvoted => format!("{distance} the majority's, whose time it uses"),
            Doubt::Disputed => "differs from another member's, and no majority decides".to_owned(),
            Doubt::Leapt => format!("{distance} the last time that it trusted"),
        };
        Some(format!("the node's clock {cause}; it deletes nothing by that clock"))
    }
}

/// What a judge remembers across restarts, in milliseconds since 1970.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClockRecord {
    trusted_ms: i64,
    probation: Option<Probation>,
}

impl ClockRecord {
    /// The record's file in a data folder.
    pub const FILE: &str = "clock.json";

    /// Returns the record of a node that last trusted its clock at this time.
    pub fn trusted_at(wall_ms: u64) -> ClockRecord {
        ClockRecord { trusted_ms: wall_ms.try_into().unwrap_or(i64::MAX), probation: None }
    }
}

/// A clock that has leapt, and the trusted time at which it is accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Probation {
    ahead_ms: i64,
    ends_ms: i64,
}

/// What the members' clocks showed at the last check.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Poll {
    NotTaken,
    Majority,
    Split,
    /// Too few members have answered, and none disagrees; or a majority has leapt along with this node.
    Silent,
}

struct Reading {
    at: Time,
    offset_ms: i64,
    has_leapt: bool,
}

pub struct ClockJudge {
    trusted_offset_ms: i64,
    probation: Option<Probation>,
    readings: BTreeMap<NodeId, Reading>,
    majority: usize,
    poll: Poll,
}

fn monotonic_ms(now: Now) -> i64 {
    (now.time.0 / 1_000).cast_signed()
}

pub(super) fn offset_ms(now: Now) -> i64 {
    i64::try_from(now.wall_ms).unwrap_or(i64::MAX) - monotonic_ms(now)
}

fn agree(one_ms: i64, other_ms: i64) -> bool {
    one_ms.abs_diff(other_ms) <= TOLERANCE_MS
}

impl ClockJudge {
    /// `record` is `None` for a node without a past.
    pub fn new(now: Now, record: Option<ClockRecord>) -> ClockJudge {
        let own = offset_ms(now);
        let recorded = record.map_or(own, |record| record.trusted_ms.saturating_sub(monotonic_ms(now)));
        let is_plausible = (0..=DOWNTIME_MAX_MS).contains(&own.saturating_sub(recorded));
        ClockJudge {
            trusted_offset_ms: if is_plausible { own } else { recorded },
            probation: record.and_then(|record| record.probation),
            readings: BTreeMap::new(),
            majority: usize::MAX,
            poll: Poll::NotTaken,
        }
    }

    /// Records what another member's clock has just shown.
    pub fn handle_reading(&mut self, now: Now, node: NodeId, wall_ms: u64, has_leapt: bool) {
        self.readings.insert(node, Reading { at: now.time, offset_ms: offset_ms(Now { wall_ms, ..now }), has_leapt });
    }

    /// Checks the clock again. The driver calls it every few seconds, after asking the `others`.
    pub fn check(&mut self, now: Now, others: &[NodeId]) {
        self.readings.retain(|node, it| others.contains(node) && now.time.since_us(it.at) < READING_LIFE_US);
        self.majority = others.len().div_ceil(2) + 1;
        let (own, clocks) = (offset_ms(now), self.clocks(now));
        let support = |clock: i64| clocks.iter().filter(|other| agree(clock, **other)).count();
        let has_majority = |clock: &i64| !others.is_empty() && support(*clock) >= self.majority;
        // Members may share a host or a time server, so leaping together proves nothing.
        let is_steady = |clock: &i64| {
            agree(*clock, self.trusted_offset_ms)
                || self.readings.values().any(|it| !it.has_leapt && agree(*clock, it.offset_ms))
        };
        if let Some(majority) = clocks.iter().copied().filter(has_majority).find(is_steady) {
            (self.poll, self.trusted_offset_ms, self.probation) = (Poll::Majority, majority, None);
        } else if support(own) < clocks.len() && !has_majority(&own) {
            (self.poll, self.probation) = (Poll::Split, None);
        } else {
            self.poll = Poll::Silent;
            self.check_against_past(now);
        }
    }

    /// Returns this host's clock, followed by the other members'.
    fn clocks(&self, now: Now) -> Vec<i64> {
        std::iter::once(offset_ms(now)).chain(self.readings.values().map(|it| it.offset_ms)).collect()
    }

    /// Returns how far a majority's clocks are ahead of `clock` at least, or behind it if negative.
    pub(super) fn majority_ahead_ms(&self, now: Now, clock: Now) -> i64 {
        let (mut clocks, offset) = (self.clocks(now), offset_ms(clock));
        let Some(spare) = clocks.len().checked_sub(self.majority) else { return 0 };
        clocks.sort_unstable();
        offset.max(clocks[spare]).min(clocks[self.majority - 1]).saturating_sub(offset)
    }

    /// Returns the distance from a clock within which a majority's clocks lie, or all that are known if those are fewer.
    pub(super) fn spread_ms(&self, now: Now, offset_ms: i64) -> u64 {
        let mut distances: Vec<_> = self.clocks(now).iter().map(|clock| clock.abs_diff(offset_ms)).collect();
        distances.sort_unstable();
        distances[self.majority.min(distances.len()) - 1]
    }

    fn check_against_past(&mut self, now: Now) {
        let Verdict { ahead_ms, trusted_ms, .. } = self.verdict(now);
        // Later downtime continues a probation, or a node that is off every night would never end one.
        let is_continued = |it: &Probation| agree(it.ahead_ms, ahead_ms) || (0..ahead_ms).contains(&it.ahead_ms);
        self.probation = self.probation.filter(is_continued);
        if let Some(passed) = self.probation.take_if(|it| it.ends_ms <= trusted_ms) {
            self.trusted_offset_ms = self.trusted_offset_ms.saturating_add(passed.ahead_ms);
        }
        let Verdict { ahead_ms, trusted_ms, doubt } = self.verdict(now);
        if doubt.is_none() {
            self.confirm(now);
        } else if self.probation.is_none() {
            let ends_ms = trusted_ms.saturating_add(ahead_ms.saturating_abs().min(PROBATION_MAX_MS));
            self.probation = Some(Probation { ahead_ms, ends_ms });
        }
    }

    /// Accepts the host's clock, unless other members have a say.
    pub fn confirm(&mut self, now: Now) {
        if self.poll == Poll::Silent {
            (self.trusted_offset_ms, self.probation) = (offset_ms(now), None);
        }
    }

    pub fn verdict(&self, now: Now) -> Verdict {
        let ahead_ms = offset_ms(now).saturating_sub(self.trusted_offset_ms);
        let doubt = match self.poll {
            Poll::NotTaken => Some(Doubt::Unchecked),
            Poll::Split => Some(Doubt::Disputed),
            _ if agree(ahead_ms, 0) => None,
            Poll::Majority => Some(Doubt::Outvoted),
            Poll::Silent => Some(Doubt::Leapt),
        };
        Verdict { doubt, ahead_ms, trusted_ms: monotonic_ms(now).saturating_add(self.trusted_offset_ms) }
    }

    pub fn record(&self, now: Now) -> ClockRecord {
        ClockRecord { trusted_ms: self.verdict(now).trusted_ms, probation: self.probation }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the clocks after `uptime` hours, when the wall clock shows the hour `wall`.
    fn at(uptime: u64, wall: u64) -> Now {
        Now { time: Time(uptime * 3_600_000_000), wall_ms: wall * 3_600_000 }
    }

    /// Returns the doubt and the trusted hour. `others` has each member's hour, or 0 if it does not answer.
    fn check(judge: &mut ClockJudge, now: Now, others: &[u64]) -> (Option<Doubt>, i64) {
        let nodes: Vec<_> = (0..others.len() as u64).map(NodeId).collect();
        for (node, hour) in nodes.iter().zip(others).filter(|(_, hour)| **hour > 0) {
            judge.handle_reading(now, *node, at(0, *hour).wall_ms, false);
        }
        judge.check(now, &nodes);
        (judge.verdict(now).doubt, judge.verdict(now).trusted_ms / HOUR_MS)
    }

    fn restart(wall: u64) -> ClockJudge {
        ClockJudge::new(at(0, wall), Some(ClockRecord { trusted_ms: 100 * HOUR_MS, probation: None }))
    }

    #[test]
    fn a_majority_decides_and_without_one_the_past_does() {
        for (own, others, expected) in [
            (900, &[200, 200][..], (Some(Doubt::Outvoted), 200)),
            (100, &[200, 200], (Some(Doubt::Outvoted), 200)),
            (200, &[200, 900], (None, 200)),
            (200, &[200, 0], (None, 200)),
            (100, &[900], (Some(Doubt::Disputed), 100)),
            (900, &[100, 0], (Some(Doubt::Disputed), 100)),
            (900, &[900, 0, 0, 0], (Some(Doubt::Leapt), 100)),
            (900, &[], (Some(Doubt::Leapt), 100)),
            (1, &[], (Some(Doubt::Leapt), 100)),
            (101, &[], (None, 101)),
        ] {
            let mut judge = restart(own);
            assert_eq!(judge.verdict(at(0, own)).doubt, Some(Doubt::Unchecked));
            assert_eq!(check(&mut judge, at(0, own), others), expected, "{own} against {others:?}");
            judge.confirm(at(0, own));
            assert_eq!(judge.verdict(at(0, own)).doubt, expected.0.filter(|doubt| *doubt != Doubt::Leapt));
        }
    }

    #[test]
    fn members_that_leapt_together_confirm_nothing_until_one_is_trusted() {
        let (now, mut judge, others) = (at(0, 900), restart(900), [NodeId(1), NodeId(2)]);
        for (has_leapt, doubt) in [(true, Some(Doubt::Leapt)), (false, None)] {
            judge.handle_reading(now, others[0], now.wall_ms, true);
            judge.handle_reading(now, others[1], now.wall_ms, has_leapt);
            judge.check(now, &others);
            assert_eq!(judge.verdict(now).doubt, doubt);
        }
    }

    #[test]
    fn only_a_majority_on_one_side_contradicts_a_clock() {
        for (own, others, hours) in [
            (101, &[][..], 1),
            (98, &[], -2),
            (101, &[100], 0),
            (101, &[100, 99], 0),
            (101, &[0, 0], 0),
            (100, &[102, 103], 2),
            (97, &[99, 0], -1),
        ] {
            let mut judge = restart(own);
            check(&mut judge, at(0, own), others);
            assert_eq!(judge.majority_ahead_ms(at(0, own), at(0, 100)), hours * HOUR_MS, "{own} and {others:?}");
        }
    }

    #[test]
    fn a_leap_is_doubted_at_once_and_until_it_is_undone_or_has_lasted() {
        let mut judge = restart(100);
        check(&mut judge, at(0, 100), &[]);
        assert_eq!(judge.verdict(at(0, 900)).doubt, Some(Doubt::Leapt));
        assert_eq!(check(&mut judge, at(0, 900), &[]), (Some(Doubt::Leapt), 100));
        assert_eq!(check(&mut judge, at(30, 130), &[]), (None, 130));
        check(&mut judge, at(30, 900), &[]);
        assert_eq!(check(&mut judge, at(53, 923), &[]), (Some(Doubt::Leapt), 153));
        assert_eq!(check(&mut judge, at(54, 924), &[]), (None, 924));
    }

    #[test]
    fn a_node_that_is_off_every_night_deletes_a_few_days_late() {
        let mut record = restart(100).record(at(0, 100));
        for morning in (116..2_000).step_by(24) {
            let mut judge = ClockJudge::new(at(0, morning), Some(record));
            for hour in 0..=8 {
                let now = at(hour, morning + hour);
                check(&mut judge, now, &[]);
                assert!(!judge.verdict(now).holds_deletions() && judge.verdict(now).ahead_ms <= 96 * HOUR_MS);
                record = judge.record(now);
            }
        }
        for (own, others) in [(1, &[][..]), (900, &[100]), (900, &[100, 100])] {
            let mut judge = restart(own);
            check(&mut judge, at(0, own), others);
            assert!(judge.verdict(at(0, own)).holds_deletions());
        }
    }

    #[test]
    fn a_probation_survives_a_restart_but_covers_no_further_leap() {
        let mut judge = restart(200);
        check(&mut judge, at(0, 200), &[]);
        let mut judge = ClockJudge::new(at(0, 900), Some(judge.record(at(20, 220))));
        assert_eq!(check(&mut judge, at(0, 900), &[]), (Some(Doubt::Leapt), 120));
        assert_eq!(check(&mut judge, at(4, 904), &[]), (Some(Doubt::Leapt), 224));
    }
}
