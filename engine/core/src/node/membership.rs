//! Who belongs to the group: one step at a time towards what was asked.
//!
//! The leader keeps the wishes and, whenever no change is under way, takes the next step towards the first that is not
//! true yet. So it makes no difference whether a step was refused, turned into an empty entry, or left half done by a leader
//! that was deposed: what counts is the membership as applied.
//!
//! ```text
//!   Add     nobody ─► learner ─(has caught up)─► joint ─► voter
//!   Remove  member ─► joint ─► nobody
//! ```

use super::Context;
use super::group::Group;
use super::leader_state::Origin;
use crate::codec::{Answer, Membership};
use crate::raft::MembershipStep;
use crate::request::{MembershipChange, Refusal};
use rockpool_proto::LogIndex;

/// Wishes kept; more are asked to come again.
const WISHES_MAX: usize = 16;

impl Group {
    /// A change was asked for; the answer, unless it takes time.
    pub(super) fn wish_membership(&mut self, origin: Origin, change: MembershipChange) -> Option<Answer> {
        let (Some(meta), Some(leader)) = (&self.meta, &mut self.leader) else { return Some(Answer::Again) };
        if fulfilled(change, &meta.membership) {
            return Some(Answer::Done);
        }
        if let MembershipChange::Remove(node) = change
            && meta.membership.voters == [node]
        {
            return Some(Answer::Refused(Refusal::LastVoter));
        }
        if !leader.wishes.contains(&(change, origin)) {
            if leader.wishes.len() >= WISHES_MAX {
                return Some(Answer::Again);
            }
            leader.wishes.push((change, origin));
        }
        None
    }

    /// Notes what is committed, to tell by how much time a learner is behind. By how many entries says nothing: under load
    /// hundreds are always on their way over a long link.
    pub(super) fn tick_promotion(&mut self, context: &Context<'_>) {
        let Some(leader) = self.leader.as_mut().filter(|leader| leader.in_charge()) else { return };
        leader.committed_lately.push_back(self.replica.committed());
        if leader.committed_lately.len() > context.config.timing.promotion_lag_ticks {
            leader.committed_lately.pop_front();
        }
    }

    /// Takes the next step, if there is one and none is under way.
    pub(super) fn pursue_membership(&mut self, context: &mut Context<'_>) {
        let Some(leader) = self.leader.as_mut().filter(|leader| leader.in_charge()) else { return };
        let Some(meta) = &self.meta else { return };
        if leader.wishes.is_empty() && meta.membership.learners.is_empty() && !meta.membership.is_joint() {
            return;
        }
        if !leader.wishes.is_empty() {
            let done = leader.wishes.extract_if(.., |(change, _)| fulfilled(*change, &meta.membership));
            let done: Vec<(MembershipChange, Origin)> = done.collect();
            for (_, origin) in done {
                self.answer(context, origin, Answer::Done);
            }
        }
        if self.replica.membership_change_pending() || self.replica.transferring() {
            return;
        }
        match self.next_step() {
            Some(Step::Propose(step)) => {
                // Refused when too much is uncommitted: then at the next input.
                let _ = self.replica.propose_membership(step);
            }
            Some(Step::HandOver) => {
                if let Some(to) = self.best_follower() {
                    self.replica.transfer_leadership(to);
                }
            }
            None => {}
        }
    }

    fn next_step(&self) -> Option<Step> {
        let membership = self.replica.membership();
        if membership.is_joint() {
            // Somebody who stays has to finish it.
            let stays = membership.voters.contains(&self.node);
            return Some(if stays { Step::Propose(MembershipStep::LeaveJoint) } else { Step::HandOver });
        }
        let wish = self.leader.as_ref()?.wishes.iter().map(|(change, _)| *change);
        let mut wish = wish.filter(|change| !fulfilled(*change, &membership));
        match wish.next() {
            Some(MembershipChange::Add(node)) => return Some(Step::Propose(MembershipStep::AddLearner(node))),
            Some(MembershipChange::Remove(node)) if node == self.node => return Some(Step::HandOver),
            Some(MembershipChange::Remove(node)) if membership.voters != [node] => {
                return Some(Step::Propose(MembershipStep::Remove(node)));
            }
            Some(MembershipChange::Remove(_)) | None => {}
        }
        let needed = self.leader.as_ref()?.committed_lately.front().copied().unwrap_or(self.replica.committed());
        let followers = self.replica.followers();
        let caught_up = followers.iter().find(|follower| {
            membership.learners.contains(&follower.node)
                && follower.recently_active
                && !follower.in_snapshot
                && follower.matched > LogIndex(0)
                && follower.matched >= needed
        });
        caught_up.map(|follower| Step::Propose(MembershipStep::Promote(follower.node)))
    }
}

enum Step {
    Propose(MembershipStep),
    HandOver,
}

/// Whether a wish has come true.
fn fulfilled(change: MembershipChange, membership: &Membership) -> bool {
    match change {
        MembershipChange::Add(node) => membership.voters.contains(&node) || membership.learners.contains(&node),
        MembershipChange::Remove(node) => !membership.contains(node),
    }
}
