//! How a replica stands: its role, its log, its group.

use super::{Replica, convert};
use crate::codec::Membership;
use crate::status::{FollowerStatus, Role};
use ::raft::{ProgressState, StateRole};
use rockpool_proto::{LogIndex, NodeId, Term};

impl Replica {
    /// What this replica is.
    pub(crate) fn role(&self) -> Role {
        match self.raw.raft.state {
            StateRole::Leader => Role::Leader,
            StateRole::Follower => Role::Follower,
            StateRole::Candidate => Role::Candidate,
            StateRole::PreCandidate => Role::PreCandidate,
        }
    }

    /// Who leads, if known.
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

    /// First index in the log.
    pub(crate) fn first_index(&self) -> LogIndex {
        LogIndex(self.raw.raft.raft_log.first_index())
    }

    /// Last index in the log.
    pub(crate) fn last_index(&self) -> LogIndex {
        LogIndex(self.raw.raft.raft_log.last_index())
    }

    /// Whether everything from before this leader's term is applied, and its term has begun.
    pub(crate) fn leads_and_applied_its_term(&self) -> bool {
        self.role() == Role::Leader && self.raw.raft.apply_to_current_term()
    }

    /// Whether a change of membership is in the log and not applied, as far as is known.
    pub(crate) fn membership_change_pending(&self) -> bool {
        self.raw.raft.has_pending_conf()
    }

    /// Whether leadership is being handed over.
    pub(crate) fn transferring(&self) -> bool {
        self.raw.raft.lead_transferee.is_some()
    }

    /// The log in memory.
    pub(crate) fn log_bytes(&self) -> usize {
        self.raw.raft.store().bytes()
    }

    /// The highest index up to which the log may go so that at most this much stays before `flushed`.
    pub(crate) fn truncation_point(&self, flushed: LogIndex, keep_bytes: usize, keep_entries: u64) -> LogIndex {
        self.raw.raft.store().truncation_point(flushed, keep_bytes, keep_entries)
    }

    /// Whether a node belongs to the group, in whatever role.
    pub(crate) fn is_member(&self, node: NodeId) -> bool {
        self.raw.raft.prs().get(node.0).is_some()
    }

    /// The membership in force, which is that of the last committed change.
    pub(crate) fn membership(&self) -> Membership {
        convert::membership(&self.raw.raft.prs().conf().to_conf_state())
    }

    /// Former voters that this node would count on again after a crash at this moment. They must not learn yet that they
    /// may stop.
    pub(crate) fn leaving(&self) -> &[NodeId] {
        if self.durable_ready < self.leaving.1 { &self.leaving.0 } else { &[] }
    }

    /// What a leader knows of the others.
    pub(crate) fn followers(&self) -> Vec<FollowerStatus> {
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
