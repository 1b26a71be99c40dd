//! The wall clock that timestamps follow.
//!
//! Timestamps never go back, so a single commit under a clock that is an hour ahead would make the next hour's meaningless.
//! Two things prevent that. A node believes a leap of its own clock only when it has lasted [`LEAP_DOUBT_US`], and counts on
//! by the clock that nobody sets meanwhile. And voters tell each other what they believe; the leader stays within
//! [`TOLERANCE_MS`] of the latest time that most of them have reached.
//!
//! **The bound**: while most of the voters that the leader has heard since it started have right clocks, a timestamp is at
//! most 500 ms ahead of the true time, and at most that and one message's delay behind. The order of commits depends on none
//! of this.

use super::Context;
use super::group::Group;
use crate::codec::NodeMessage;
use crate::output::Class;
use crate::version::VERSION_2;
use rockpool_base::{Now, Time};
use rockpool_proto::NodeId;
use std::collections::BTreeMap;

/// How far a clock may be off, or jump, and still be taken at its word.
const TOLERANCE_MS: i64 = 500;
/// How long a greater leap must last to be believed.
const LEAP_DOUBT_US: u64 = 300_000_000;
/// Ticks between reports to the other voters: fewer than a node must have run for to be elected.
const REPORT_TICKS: u64 = 8;

/// Wall clocks, each as the milliseconds that it is ahead of this node's monotonic one.
#[derive(Default)]
pub(super) struct WallClocks {
    own: Option<i64>,
    doubted_since: Option<Time>,
    others: BTreeMap<NodeId, i64>,
    agreed: Option<i64>,
    ticks: u64,
}

fn offset_ms(time: Time, wall_ms: u64) -> i64 {
    i64::try_from(wall_ms).unwrap_or(i64::MAX).saturating_sub_unsigned(time.0 / 1_000)
}

fn wall_ms(time: Time, offset_ms: i64) -> u64 {
    (time.0 / 1_000).saturating_add_signed(offset_ms)
}

impl WallClocks {
    /// The time for a commit.
    pub(super) fn now_ms(&self, now: Now) -> u64 {
        let Some(agreed) = self.agreed else { return now.wall_ms };
        let (least, most) = (agreed.saturating_sub(TOLERANCE_MS), agreed.saturating_add(TOLERANCE_MS));
        now.wall_ms.clamp(wall_ms(now.time, least), wall_ms(now.time, most))
    }

    /// Looks at this node's clock; what it believes.
    fn observe(&mut self, now: Now) -> i64 {
        let seen = offset_ms(now.time, now.wall_ms);
        let own = self.own.get_or_insert(seen);
        let leapt = seen.abs_diff(*own) > TOLERANCE_MS.unsigned_abs();
        if !leapt || now.time.since_us(*self.doubted_since.get_or_insert(now.time)) >= LEAP_DOUBT_US {
            (*own, self.doubted_since) = (seen, None);
        }
        *own
    }

    fn agree(&mut self) {
        let mut offsets: Vec<i64> = self.others.values().copied().chain(self.own).collect();
        offsets.sort_unstable();
        // Of two in the middle the earlier: timestamps can catch up, but not go back.
        self.agreed = offsets.get(offsets.len().saturating_sub(1) / 2).copied();
    }
}

impl Group {
    /// Another node says what time it is.
    pub(super) fn hear_clock(&mut self, context: &mut Context<'_>, from: NodeId, theirs_ms: u64) {
        if !self.meta.as_ref().is_some_and(|meta| meta.membership.voters.contains(&from)) {
            return;
        }
        let (now, own) = (context.now.time, self.clocks.observe(context.now));
        let theirs = offset_ms(now, theirs_ms);
        let before = self.clocks.others.insert(from, theirs);
        self.clocks.agree();
        if theirs > own.saturating_add(TOLERANCE_MS)
            && before.is_none_or(|before| theirs > before.saturating_add(TOLERANCE_MS))
        {
            // It may have just started with a wrong clock, and be handed leadership before the next report.
            context.send(self.id, from, Class::Urgent, NodeMessage::Clock { wall_ms: wall_ms(now, own) });
        }
    }

    pub(super) fn tick_clocks(&mut self, context: &mut Context<'_>) {
        let Some(meta) = &self.meta else { return };
        let (clocks, voters) = (&mut self.clocks, &meta.membership.voters);
        let wall_ms = wall_ms(context.now.time, clocks.observe(context.now));
        clocks.others.retain(|node, _| voters.contains(node));
        clocks.agree();
        if clocks.ticks.is_multiple_of(REPORT_TICKS) && meta.version >= VERSION_2 && voters.contains(&self.node) {
            for to in voters.iter().filter(|node| **node != self.node) {
                context.send(self.id, *to, Class::Urgent, NodeMessage::Clock { wall_ms });
            }
        }
        clocks.ticks += 1;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sole_node_believes_a_leap_only_when_it_has_lasted() {
        const HOUR_MS: u64 = 3_600_000;
        let mut clocks = WallClocks::default();
        let mut ahead_ms = |second: u64, leap_ms: u64| {
            let now = Now { time: Time(second * 1_000_000), wall_ms: second * 1_000 + leap_ms };
            clocks.observe(now);
            clocks.agree();
            clocks.now_ms(now) - second * 1_000
        };
        assert_eq!([ahead_ms(0, 0), ahead_ms(1, HOUR_MS), ahead_ms(300, HOUR_MS), ahead_ms(301, 0)], [0, 500, 500, 0]);
        assert_eq!([ahead_ms(302, HOUR_MS), ahead_ms(601, HOUR_MS), ahead_ms(602, HOUR_MS)], [500, 500, HOUR_MS]);
    }
}
