//! Settings of a node's machine.

use crate::version::VersionRange;
use rockpool_proto::{GroupId, NodeId};

/// What a node does when its store is empty. A store that holds state goes on from it, whatever stands here: a flag left on
/// can't destroy a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Start {
    /// Creates the group with this node as its only voter.
    Bootstrap,
    /// Starts without state and waits for the leader of an existing group to add it.
    Join,
    /// Refuses: the state ought to be there.
    Existing,
}

/// Bounds on what a node holds, units in the names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NodeLimits {
    /// Bytes of Raft log kept in memory behind the flushed index, for slow followers.
    pub log_keep_bytes: usize,
    /// Entries of Raft log kept behind the flushed index.
    pub log_keep_entries: u64,
    /// Bytes that a follower may be behind and still have the log kept for it, as long as it is heard of. Half of
    /// `log_bytes_max`, if that is less.
    pub log_lag_bytes_max: usize,
    /// Bytes of applied but unflushed log that make the machine ask for a flush.
    pub log_flush_bytes: usize,
    /// Applied but unflushed entries that make the machine ask for a flush.
    pub log_flush_entries: u64,
    /// Bytes of Raft log in memory, whatever the reason that it can't be cut: a leader takes no proposals beyond it, a
    /// follower no entries.
    pub log_bytes_max: usize,
    /// Bytes of proposed, uncommitted entries; more proposals are turned away.
    pub uncommitted_bytes_max: u64,
    /// Bytes of entries in one append message.
    pub append_bytes_max: u64,
    /// Append messages in flight to one follower.
    pub append_inflight_max: usize,
    /// Bytes of committed entries handed to the apply thread at once.
    pub apply_bytes_max: u64,
    /// Commits that validation remembers.
    pub window_commits_max: usize,
    /// Bytes of written keys that validation remembers.
    pub window_bytes_max: usize,
    /// Requests waiting at this node; more are turned away.
    pub requests_max: usize,
    /// Bytes of transactions waiting at this node, and of those waiting at it as the leader; more are turned away.
    pub requests_bytes_max: usize,
    /// Bytes in one snapshot chunk.
    pub snapshot_chunk_bytes: usize,
    /// Snapshot chunks in flight to one follower.
    pub snapshot_chunks_inflight_max: usize,
    /// Bytes of a snapshot sent to one follower in a second.
    pub snapshot_bytes_per_s: u64,
    /// Snapshots being sent at once.
    pub snapshots_max: usize,
}

impl Default for NodeLimits {
    fn default() -> Self {
        NodeLimits {
            log_keep_bytes: 16 << 20,
            log_keep_entries: 10_000,
            log_lag_bytes_max: 256 << 20,
            log_flush_bytes: 64 << 20,
            log_flush_entries: 50_000,
            log_bytes_max: 512 << 20,
            uncommitted_bytes_max: 128 << 20,
            append_bytes_max: 1 << 20,
            append_inflight_max: 256,
            apply_bytes_max: 4 << 20,
            window_commits_max: 50_000,
            window_bytes_max: 32 << 20,
            requests_max: 10_000,
            requests_bytes_max: 256 << 20,
            snapshot_chunk_bytes: 256 << 10,
            snapshot_chunks_inflight_max: 4,
            snapshot_bytes_per_s: 64 << 20,
            snapshots_max: 2,
        }
    }
}

/// Periods and deadlines, in microseconds and in ticks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timing {
    /// Length of a tick.
    pub tick_us: u64,
    /// Ticks between heartbeats.
    pub heartbeat_ticks: usize,
    /// Ticks without a leader before an election, at least.
    pub election_ticks_min: usize,
    /// Ticks without a leader before an election are fewer than this.
    pub election_ticks_max: usize,
    /// Whether reads may rely on leases, and so on no node's clock running a quarter slower than another's.
    pub leases: bool,
    /// How long a follower's lease lasts, and so how long one that dies with it may delay a write.
    pub follower_lease_us: u64,
    /// After how long a silence followers are told the commit index by a message of its own. Zero: by an append, at once.
    pub commit_notice_us: u64,
    /// Commits gather behind the batch that is under way as long as batches take less than this.
    pub gather_us: u64,
    /// How long a begin waits for an answer before it gives up.
    pub begin_deadline_us: u64,
    /// After how long an unanswered read index is asked for again.
    pub read_index_retry_us: u64,
    /// How long a commit is retried at new leaders before its outcome is called unknown.
    pub commit_deadline_us: u64,
    /// After how long an unanswered forward is sent again; the pause grows to four times that.
    pub forward_retry_us: u64,
    /// For how long a silent follower has the log kept for it.
    pub follower_silence_us: u64,
    /// Ticks without an answer from the disk after which a node gives leadership up, and does not seek it.
    pub disk_stall_ticks: usize,
    /// A learner becomes a voter when it holds what was committed so many ticks ago.
    pub promotion_lag_ticks: usize,
    /// For how long a part of a snapshot is kept for another stream to build on.
    pub snapshot_keep_us: u64,
    /// After how long an unacknowledged snapshot chunk is sent again, until it is known how long acks take.
    pub snapshot_retry_us: u64,
    /// After how long without progress a snapshot is given up.
    pub snapshot_deadline_us: u64,
}

impl Default for Timing {
    fn default() -> Self {
        Timing {
            tick_us: 50_000,
            heartbeat_ticks: 2,
            election_ticks_min: 10,
            election_ticks_max: 16,
            leases: true,
            follower_lease_us: 10_000,
            commit_notice_us: 500,
            gather_us: 15_000,
            begin_deadline_us: 5_000_000,
            read_index_retry_us: 100_000,
            commit_deadline_us: 10_000_000,
            forward_retry_us: 500_000,
            follower_silence_us: 10_000_000,
            disk_stall_ticks: 40,
            promotion_lag_ticks: 20,
            snapshot_keep_us: 600_000_000,
            snapshot_retry_us: 500_000,
            snapshot_deadline_us: 10_000_000,
        }
    }
}

/// A node's settings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Config {
    /// The id of this node.
    pub node: NodeId,
    /// The groups it hosts. One, for now.
    pub groups: Vec<GroupId>,
    /// What to do when the store is empty.
    pub start: Start,
    /// Tells this life of the node from others; the same seed repeats a run.
    pub seed: u64,
    /// Periods and deadlines.
    pub timing: Timing,
    /// Bounds on what the node holds and sends.
    pub limits: NodeLimits,
    /// The cluster versions that this node can run.
    pub versions: VersionRange,
}

impl Config {
    /// The group that everything lives in while there is only one.
    pub const FIRST_GROUP: GroupId = GroupId(1);

    /// Production's settings.
    pub fn new(node: NodeId, start: Start, seed: u64) -> Self {
        Config {
            node,
            groups: vec![Self::FIRST_GROUP],
            start,
            seed,
            timing: Timing::default(),
            limits: NodeLimits::default(),
            versions: VersionRange::KNOWN,
        }
    }
}
