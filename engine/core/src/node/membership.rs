//! Membership changes, reconciled one step at a time.
//!
//! The leader stores the requested changes. Whenever no change is in progress, it takes the next step towards the first
//! one that is not yet in effect. Only the applied membership counts, so it does not matter if a step was rejected,
//! turned into an empty entry, or left half done by a deposed leader.
//!
//! ```text
//!   Add     non-member ─► learner ─(has caught up)─► joint ─► voter
//!   Remove  member ─► joint ─► non-member
//! ```
//!
//! A learner is promoted only while there are fewer than [`VOTERS_MAX`] voters. No voter is demoted.

use super::Context;
use super::group::Group;
use super::leader_state::RequestOrigin;
use crate::codec::{LeaderAnswer, Membership};
use crate::raft::MembershipStep;
use crate::request::{MembershipChange, Refusal};
use rockpool_proto::LogIndex;
use rockpool_proto::limits::VOTERS_MAX;

/// The maximum number of queued membership changes. Further requests are told to retry.
const MEMBERSHIP_REQUESTS_MAX: usize = 16;

impl Group {
    /// Queues a membership change. Returns the answer, or `None` if it is deferred.
    pub(super) fn request_membership_change(
        &mut self,
        origin: RequestOrigin,
        change: MembershipChange,
    ) -> Option<LeaderAnswer> {
        let (Some(meta), Some(leader)) = (&self.meta, &mut self.leader) else { return Some(LeaderAnswer::Again) };
        if is_in_effect(change, &meta.membership) {
            return Some(LeaderAnswer::Done);
        }
        if let MembershipChange::Remove(node) = change
            && meta.membership.voters == [node]
        {
            return Some(LeaderAnswer::Refused(Refusal::LastVoter));
        }
        if !leader.membership_requests.contains(&(change, origin)) {
            if leader.membership_requests.len() >= MEMBERSHIP_REQUESTS_MAX {
                return Some(LeaderAnswer::Again);
            }
            leader.membership_requests.push((change, origin));
        }
        None
    }

    /// Samples the commit index, to measure a learner's lag in time. Lag in entries is useless: under load, hundreds
    /// are always in flight on a high-latency link.
    pub(super) fn sample_commit_index(&mut self, context: &Context<'_>) {
        let Some(leader) = self.leader.as_mut().filter(|leader| leader.is_serving()) else { return };
        leader.recent_commit_indexes.push_back(self.replica.committed());
        if leader.recent_commit_indexes.len() > context.config.timing.promotion_lag_ticks {
            leader.recent_commit_indexes.pop_front();
        }
    }

    /// Starts the next step of a membership change, if one is needed and none is in progress.
    pub(super) fn advance_membership(&mut self, context: &mut Context<'_>) {
        let Some(leader) = self.leader.as_mut().filter(|leader| leader.is_serving()) else { return };
        let Some(meta) = &self.meta else { return };
        if leader.membership_requests.is_empty() && !may_promote(&meta.membership) && !meta.membership.is_joint() {
            return;
        }
        if !leader.membership_requests.is_empty() {
            let done = leader.membership_requests.extract_if(.., |(change, _)| is_in_effect(*change, &meta.membership));
            let done: Vec<(MembershipChange, RequestOrigin)> = done.collect();
            for (_, origin) in done {
                self.answer(context, origin, LeaderAnswer::Done);
            }
        }
        if self.replica.membership_change_pending() || self.replica.is_transferring_leadership() {
            return;
        }
        match self.next_membership_action() {
            Some(MembershipAction::Propose(step)) => {
                // If too much of the log is uncommitted, proposing the membership change fails and is retried on the
                // next input.
                let _ = self.replica.propose_membership(step);
            }
            Some(MembershipAction::HandOver) => {
                if let Some(to) = self.most_up_to_date_follower() {
                    self.replica.transfer_leadership(to);
                }
            }
            None => {}
        }
    }

    fn next_membership_action(&self) -> Option<MembershipAction> {
        let membership = self.replica.membership();
        if membership.is_joint() {
            // Only a node that remains a voter can end joint consensus.
            let stays = membership.voters.contains(&self.node);
            return Some(if stays {
                MembershipAction::Propose(MembershipStep::LeaveJoint)
            } else {
                MembershipAction::HandOver
            });
        }
        let wish = self.leader.as_ref()?.membership_requests.iter().map(|(change, _)| *change);
        let mut wish = wish.filter(|change| !is_in_effect(*change, &membership));
        match wish.next() {
            Some(MembershipChange::Add(node)) => {
                return Some(MembershipAction::Propose(MembershipStep::AddLearner(node)));
            }
            Some(MembershipChange::Remove(node)) if node == self.node => return Some(MembershipAction::HandOver),
            Some(MembershipChange::Remove(node)) if membership.voters != [node] => {
                return Some(MembershipAction::Propose(MembershipStep::Remove(node)));
            }
            Some(MembershipChange::Remove(_)) | None => {}
        }
        if !may_promote(&membership) {
            return None;
        }
        let needed = self.leader.as_ref()?.recent_commit_indexes.front().copied().unwrap_or(self.replica.committed());
        let followers = self.replica.follower_statuses();
        let caught_up = followers.iter().find(|follower| {
            membership.learners.contains(&follower.node)
                && follower.recently_active
                && !follower.in_snapshot
                && follower.matched > LogIndex(0)
                && follower.matched >= needed
        });
        caught_up.map(|follower| MembershipAction::Propose(MembershipStep::Promote(follower.node)))
    }
}

enum MembershipAction {
    Propose(MembershipStep),
    HandOver,
}

fn may_promote(membership: &Membership) -> bool {
    !membership.learners.is_empty() && membership.voters.len() < VOTERS_MAX
}

/// Returns true if `membership` already reflects `change`.
fn is_in_effect(change: MembershipChange, membership: &Membership) -> bool {
    match change {
        MembershipChange::Add(node) => membership.voters.contains(&node) || membership.learners.contains(&node),
        MembershipChange::Remove(node) => !membership.contains(node),
    }
}
