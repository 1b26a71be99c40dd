//! A disk that does not answer.
//!
//! Heartbeats need no disk, so a leader whose disk hangs, or fails and is tried again and again, would lead for ever and
//! answer nobody. It notices that the oldest write or task that it waits for stays the same, and asks the other voters in turn
//! to take over; until the disk answers it does not campaign. Where the others can't commit without it either, it stays: reads
//! go on, and no election could succeed.

use super::Context;
use super::group::Group;
use crate::output::Notice;
use crate::rare::Rare;
use crate::status::{ElectionCause, Role};

/// After so many ticks a hand-over that failed is made again, since its term has no leases any more.
const HANDOVER_AGAIN_TICKS: usize = 600;

/// For how long the same thing has been waited for. In ticks, which a node that was paused has not counted.
#[derive(Default)]
struct Wait {
    oldest: Option<u64>,
    ticks: usize,
}

impl Wait {
    fn tick(&mut self, oldest: Option<u64>) -> usize {
        self.ticks = if oldest.is_some() && oldest == self.oldest { self.ticks + 1 } else { 0 };
        self.oldest = oldest;
        self.ticks
    }
}

/// Watches both stores.
#[derive(Default)]
pub(super) struct StallWatch {
    log: Wait,
    state: Wait,
    leases: Wait,
    /// How often another was asked to take over.
    attempts: usize,
}

impl Group {
    /// A tick, while the write of this number and the entries up to this index are the oldest that are not done.
    pub(super) fn watch_disk(&mut self, context: &mut Context<'_>, write: Option<u64>, apply: Option<u64>) {
        let timing = &context.config.timing;
        let log_stalls = self.stall.log.tick(write) >= timing.disk_stall_ticks;
        let state_stalls = self.stall.state.tick(apply) >= timing.disk_stall_ticks;
        self.replica.abstain(log_stalls || state_stalls);
        let renounced_in = self.replica.has_renounced_leases().then_some(self.replica.term().0);
        if self.stall.leases.tick(renounced_in) >= HANDOVER_AGAIN_TICKS
            && let Some(to) = self.best_follower()
        {
            self.stall.leases = Wait::default();
            self.replica.transfer_leadership(to);
        }
        let is_in_the_way = if log_stalls { self.replica.is_outrun() } else { state_stalls };
        if !is_in_the_way || self.replica.role() != Role::Leader || self.replica.transferring() {
            return;
        }
        let patience_us = timing.tick_us * timing.election_ticks_min as u64;
        let mut others = self.replica.membership().voters;
        others.retain(|node| {
            *node != self.node && self.member_versions.heard_within(context.now.time, patience_us, *node)
        });
        let Some(turn) = self.stall.attempts.checked_rem(others.len()) else { return };
        Rare::DiskStalled.reached();
        self.stall.attempts += 1;
        context.notice(Notice::Election { group: self.id, cause: ElectionCause::DiskStalled(others[turn]) });
        self.replica.transfer_leadership(others[turn]);
    }
}
