//! Protects commit timestamps against a wrong wall clock.
//!
//! Timestamps never decrease, so one commit under a clock that is an hour ahead would make the next hour's timestamps
//! meaningless. Two rules prevent that. A node accepts a jump of its own wall clock only after it has lasted
//! [`JUMP_CONFIRM_US`], and follows the monotonic clock meanwhile. Voters also exchange their times, and the leader stays
//! within [`CLOCK_OFFSET_TOLERANCE_MS`] of the median.
//!
//! **The bound**: if most voters that have reported since the leader started have correct clocks, a timestamp is at
//! most 500 ms ahead of true time, and at most 500 ms plus one message delay behind. Commit order does not depend on
//! any of this.

use super::Context;
use super::group::Group;
use crate::codec::NodeMessage;
use crate::output::TrafficClass;
use crate::version::VERSION_2;
use rockpool_base::{Now, Time};
use rockpool_proto::NodeId;
use std::collections::BTreeMap;

/// The largest clock offset or jump that is accepted immediately.
const CLOCK_OFFSET_TOLERANCE_MS: i64 = 500;
/// How long a larger clock jump must last before it is accepted.
const JUMP_CONFIRM_US: u64 = 300_000_000;
/// Ticks between clock reports to the other voters. This is less than the time a new node needs to be elected.
const CLOCK_REPORT_INTERVAL_TICKS: u64 = 8;

/// The voters' wall clocks, each as an offset in milliseconds from this node's monotonic clock.
#[derive(Default)]
pub(super) struct WallClocks {
    own: Option<i64>,
    jumped_at: Option<Time>,
    others: BTreeMap<NodeId, i64>,
    median: Option<i64>,
    ticks: u64,
    /// See [`Node::set_timestamp_lead`](super::Node::set_timestamp_lead).
    pub(super) lead_ms: u64,
}

fn wall_clock_offset_ms(time: Time, wall_ms: u64) -> i64 {
    i64::try_from(wall_ms).unwrap_or(i64::MAX).saturating_sub_unsigned(time.0 / 1_000)
}

fn wall_ms_from_offset(time: Time, offset_ms: i64) -> u64 {
    (time.0 / 1_000).saturating_add_signed(offset_ms)
}

impl WallClocks {
    /// Returns the wall time for a commit, clamped to within the tolerance of the voters' median.
    pub(super) fn clamped_wall_ms(&self, now: Now) -> u64 {
        let Some(median) = self.median else { return now.wall_ms };
        let (least, most) =
            (median.saturating_sub(CLOCK_OFFSET_TOLERANCE_MS), median.saturating_add(CLOCK_OFFSET_TOLERANCE_MS));
        now.wall_ms.clamp(wall_ms_from_offset(now.time, least), wall_ms_from_offset(now.time, most))
    }

    /// Returns the wall clock part of the next commit timestamp.
    pub(super) fn timestamp_ms(&self, now: Now) -> u64 {
        self.clamped_wall_ms(now).saturating_add(self.lead_ms)
    }

    /// Samples this node's wall clock and returns its accepted offset from the monotonic clock.
    fn sample_own_clock(&mut self, now: Now) -> i64 {
        let seen = wall_clock_offset_ms(now.time, now.wall_ms);
        let own = self.own.get_or_insert(seen);
        let leapt = seen.abs_diff(*own) > CLOCK_OFFSET_TOLERANCE_MS.unsigned_abs();
        if !leapt || now.time.since_us(*self.jumped_at.get_or_insert(now.time)) >= JUMP_CONFIRM_US {
            (*own, self.jumped_at) = (seen, None);
        }
        *own
    }

    fn update_median(&mut self) {
        let mut offsets: Vec<i64> = self.others.values().copied().chain(self.own).collect();
        offsets.sort_unstable();
        // Take the lower median of the voters' clocks: commit timestamps can catch up later, but can never go back.
        self.median = offsets.get(offsets.len().saturating_sub(1) / 2).copied();
    }
}

impl Group {
    /// Handles another voter's clock report.
    pub(super) fn on_clock_report(&mut self, context: &mut Context<'_>, from: NodeId, theirs_ms: u64) {
        if !self.meta.as_ref().is_some_and(|meta| meta.membership.voters.contains(&from)) {
            return;
        }
        let (now, own) = (context.now.time, self.clocks.sample_own_clock(context.now));
        let theirs = wall_clock_offset_ms(now, theirs_ms);
        let before = self.clocks.others.insert(from, theirs);
        self.clocks.update_median();
        if theirs > own.saturating_add(CLOCK_OFFSET_TOLERANCE_MS)
            && before.is_none_or(|before| theirs > before.saturating_add(CLOCK_OFFSET_TOLERANCE_MS))
        {
            // The sender's clock is ahead, so reply at once with this node's. The sender may have just started with a
            // wrong clock, and could become leader before the next regular report.
            context.send(
                self.id,
                from,
                TrafficClass::Urgent,
                NodeMessage::Clock { wall_ms: wall_ms_from_offset(now, own) },
            );
        }
    }

    pub(super) fn tick_clocks(&mut self, context: &mut Context<'_>) {
        let Some(meta) = &self.meta else { return };
        let (clocks, voters) = (&mut self.clocks, &meta.membership.voters);
        let wall_ms = wall_ms_from_offset(context.now.time, clocks.sample_own_clock(context.now));
        clocks.others.retain(|node, _| voters.contains(node));
        clocks.update_median();
        if clocks.ticks.is_multiple_of(CLOCK_REPORT_INTERVAL_TICKS)
            && meta.version >= VERSION_2
            && voters.contains(&self.node)
        {
            for to in voters.iter().filter(|node| **node != self.node) {
                context.send(self.id, *to, TrafficClass::Urgent, NodeMessage::Clock { wall_ms });
            }
        }
        clocks.ticks += 1;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn single_node_accepts_clock_jump_only_after_it_persists() {
        const HOUR_MS: u64 = 3_600_000;
        let mut clocks = WallClocks::default();
        let mut ahead_ms = |second: u64, leap_ms: u64| {
            let now = Now { time: Time(second * 1_000_000), wall_ms: second * 1_000 + leap_ms };
            clocks.sample_own_clock(now);
            clocks.update_median();
            clocks.clamped_wall_ms(now) - second * 1_000
        };
        assert_eq!([ahead_ms(0, 0), ahead_ms(1, HOUR_MS), ahead_ms(300, HOUR_MS), ahead_ms(301, 0)], [0, 500, 500, 0]);
        assert_eq!([ahead_ms(302, HOUR_MS), ahead_ms(601, HOUR_MS), ahead_ms(602, HOUR_MS)], [500, 500, HOUR_MS]);
    }
}
