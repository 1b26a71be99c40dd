//! How a node is doing.

use rockpool_proto::{ClusterVersion, GroupId, LogIndex, NodeId, Term};
use std::fmt;

/// What a replica is in its group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// Orders the log.
    Leader,
    /// Follows a leader.
    Follower,
    /// Asks for votes.
    Candidate,
    /// Asks whether it would get votes.
    PreCandidate,
}

/// Why a replica seeks leadership, or loses it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ElectionCause {
    /// Nothing came from this leader for an election timeout.
    LeaderSilent(NodeId),
    /// It knows of no leader.
    NoLeader,
    /// Its last campaign found no majority in time.
    Undecided,
    /// This leader asked it to take over.
    HandedOver(NodeId),
    /// It led, and no majority answered for an election timeout.
    MajoritySilent,
    /// It led, and this node has a later term.
    LaterTerm(NodeId),
    /// It leads, its disk does not answer, and it asks this node to take over.
    DiskStalled(NodeId),
}

impl fmt::Display for ElectionCause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::LeaderSilent(node) => write!(f, "campaigns because {node} fell silent"),
            Self::NoLeader => write!(f, "campaigns because nobody leads"),
            Self::Undecided => write!(f, "campaigns again because no majority voted in time"),
            Self::HandedOver(node) => write!(f, "campaigns because {node} hands over"),
            Self::MajoritySilent => write!(f, "steps down because no majority answers"),
            Self::LaterTerm(node) => write!(f, "steps down because {node} has a later term"),
            Self::DiskStalled(node) => write!(f, "hands over to {node} because the disk does not answer"),
        }
    }
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Role::Leader => "leader",
            Role::Follower => "follower",
            Role::Candidate => "candidate",
            Role::PreCandidate => "pre-candidate",
        })
    }
}

/// What the leader knows of a follower.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FollowerStatus {
    /// The follower's id.
    pub node: NodeId,
    /// Its log is known to agree up to here.
    pub matched: LogIndex,
    /// Entries that it lacks.
    pub lag_entries: u64,
    /// Whether it was heard of lately.
    pub recently_active: bool,
    /// Whether it is being sent a snapshot.
    pub in_snapshot: bool,
}

/// The state of one replica on this node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupStatus {
    /// The Raft group that the replica belongs to.
    pub group: GroupId,
    /// The replica's current Raft role.
    pub role: Role,
    /// Who leads, if known.
    pub leader: Option<NodeId>,
    /// The replica's current Raft term.
    pub term: Term,
    /// Nodes that vote.
    pub voters: Vec<NodeId>,
    /// Nodes that still vote until the joint state is left; empty outside of it.
    pub voters_outgoing: Vec<NodeId>,
    /// Nodes that only follow; also a removed voter, until its removal would outlast a crash of this node.
    pub learners: Vec<NodeId>,
    /// First index in the log.
    pub first_index: LogIndex,
    /// Last index in the log.
    pub last_index: LogIndex,
    /// The highest log index known to be committed.
    pub committed: LogIndex,
    /// Applied to the state.
    pub applied: LogIndex,
    /// The highest log index that is applied and flushed.
    pub flushed: LogIndex,
    /// Bytes of log in memory.
    pub log_bytes: usize,
    /// Commit timestamp of the last transaction applied.
    pub last_commit: crate::request::Timestamp,
    /// Whether the replica holds state (one that joins holds none at first).
    pub initialized: bool,
    /// The cluster's version as applied here; none while the replica holds no state.
    pub version: Option<ClusterVersion>,
    /// On the leader: the others.
    pub followers: Vec<FollowerStatus>,
}

impl fmt::Display for GroupStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} {} term={} log={}..{} commit={} applied={} voters={:?}",
            self.group,
            self.role,
            self.term,
            self.first_index,
            self.last_index,
            self.committed,
            self.applied,
            self.voters
        )?;
        if !self.voters_outgoing.is_empty() {
            write!(f, " outgoing={:?}", self.voters_outgoing)?;
        }
        if !self.learners.is_empty() {
            write!(f, " learners={:?}", self.learners)?;
        }
        Ok(())
    }
}

/// A node and its replicas.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Status {
    /// The node that reports.
    pub node: NodeId,
    /// One entry for each replica on the node.
    pub groups: Vec<GroupStatus>,
}

/// A begin that was answered beforehand: see [`Node::read_lease`](crate::Node::read_lease).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadLease {
    /// It holds for transactions that begin before this time.
    pub until: rockpool_base::Time,
    /// What [`Reply::Begun`](crate::Reply::Begun) would say.
    pub read_timestamp: crate::request::Timestamp,
}
