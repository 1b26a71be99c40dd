//! Read-only accessors for a replica's role, log and membership.

use super::{Replica, convert};
use crate::codec::Membership;
use crate::status::{FollowerStatus, Role};
use ::raft::{ProgressState, StateRole};
use rockpool_proto::{LogIndex, NodeId, Term};

impl Replica {
    pub(crate) fn role(&self) -> Role {
        match self.raw.raft.state {
            StateRole::Leader => Role::Leader,
            StateRole::Follower => Role::Follower,
            StateRole::Candidate => Role::Candidate,
            StateRole::PreCandidate => Role::PreCandidate,
        }
    }

    /// Returns the current leader, if known.
    pub(crate) fn leader(&self) -> Option<NodeId> {
        match self.raw.raft.leader_id {
            ::raft::INVALID_ID => None,
            id => Some(NodeId(id)),
        }
    }

    pub(crate) fn term(&self) -> Term {
        Term(self.raw.raft.term)
    }

    /// The highest log index known to be committed.
    pub(crate) fn committed(&self) -> LogIndex {
        LogIndex(self.raw.raft.raft_log.committed)
    }

    pub(crate) fn first_index(&self) -> LogIndex {
        LogIndex(self.raw.raft.raft_log.first_index())
    }

    pub(crate) fn last_index(&self) -> LogIndex {
        LogIndex(self.raw.raft.raft_log.last_index())
    }

    /// Returns true if this replica is the leader and has applied an entry of its own term, and thus all earlier ones.
    pub(crate) fn leads_and_applied_its_term(&self) -> bool {
        self.role() == Role::Leader && self.raw.raft.apply_to_current_term()
    }

    /// Returns true if the log may hold an unapplied membership change.
    pub(crate) fn membership_change_pending(&self) -> bool {
        self.raw.raft.has_pending_conf()
    }

    /// Returns true during a leadership transfer.
    pub(crate) fn is_transferring_leadership(&self) -> bool {
        self.raw.raft.lead_transferee.is_some()
    }

    /// Returns the size of the in-memory log.
    pub(crate) fn log_bytes(&self) -> usize {
        self.raw.raft.store().bytes()
    }

    /// Returns the last index to drop from memory so that at most `keep_bytes` and `keep_entries` remain up to `flushed`.
    pub(crate) fn truncation_point(&self, flushed: LogIndex, keep_bytes: usize, keep_entries: u64) -> LogIndex {
        self.raw.raft.store().truncation_point(flushed, keep_bytes, keep_entries)
    }

    /// Returns true if `node` is a voter or learner.
    pub(crate) fn is_member(&self, node: NodeId) -> bool {
        self.raw.raft.prs().get(node.0).is_some()
    }

    /// Returns the membership in force, which is that of the last committed change.
    pub(crate) fn membership(&self) -> Membership {
        convert::membership(&self.raw.raft.prs().conf().to_conf_state())
    }

    /// Returns the voters whose removal is not yet durable on this node, so that it would depend on them again after a
    /// crash. They must not be told yet that they may shut down.
    pub(crate) fn leaving_voters(&self) -> &[NodeId] {
        if self.durable_ready < self.leaving.1 { &self.leaving.0 } else { &[] }
    }

    /// Returns each follower's replication status, or nothing if this replica is not the leader.
    pub(crate) fn follower_statuses(&self) -> Vec<FollowerStatus> {
        if self.role() != Role::Leader {
            return Vec::new();
        }
        let last = self.last_index();
        let others = self.raw.raft.prs().iter().filter(|(id, _)| **id != self.node.0);
        let mut followers: Vec<FollowerStatus> = others
            .map(|(id, progress)| FollowerStatus {
                node: NodeId(*id),
                matched: LogIndex(progress.matched),
                lag_entries: last.since(LogIndex(progress.matched)),
                recently_active: progress.recent_active,
                in_snapshot: progress.state == ProgressState::Snapshot,
            })
            .collect();
        followers.sort_by_key(|follower| follower.node);
        followers
    }
}
