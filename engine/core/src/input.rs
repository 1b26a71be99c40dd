//! What the driver tells the machine.

use crate::request::{CommitRequest, LockCall, MembershipChange, Timestamp, TxnId};
use crate::state::ApplyDone;
use bytes::Bytes;
use rockpool_proto::{ClusterVersion, GroupId, NodeId};
use std::fmt;

/// A number by which the driver knows its question when the [`Reply`](crate::Reply) comes. Never used twice while the node
/// runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RequestId(pub u64);

impl fmt::Display for RequestId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "r{}", self.0)
    }
}

/// An event that the driver hands to the machine.
#[derive(Clone, Debug)]
pub enum Input {
    /// The time that [`Node::poll_timeout`](crate::Node::poll_timeout) named has come. Harmless at any other time.
    Timeout,
    /// Another node sent this.
    Message {
        /// The authenticated sender.
        from: NodeId,
        /// What its machine handed out as [`Output::Send`](crate::Output::Send).
        bytes: Bytes,
    },
    /// This node's [scrub](crate::scrub) has something to say to another's.
    Scrub {
        /// The group that is scrubbed.
        group: GroupId,
        /// The node that is to hear it.
        to: NodeId,
        /// What the scrub handed out.
        bytes: Bytes,
    },
    /// Messages to this node get lost: no connection, or a queue that is full.
    Unreachable {
        /// The node that could not be reached.
        node: NodeId,
    },
    /// Everything in [`Output::Persist`](crate::Output::Persist) up to this number is durable.
    Persisted {
        /// The `seq` of the last [`Output::Persist`](crate::Output::Persist) that is durable.
        seq: u64,
    },
    /// An [`Output::Apply`](crate::Output::Apply) has run.
    Applied(ApplyDone),
    /// [`Output::Flush`](crate::Output::Flush) was carried out: `StateStore::flush` returned.
    Flushed {
        /// The group whose state is now durable.
        group: GroupId,
    },
    /// A linearizable read timestamp, please. Answered by [`Reply::Begun`](crate::Reply::Begun), `Retry` or `Refused`.
    Begin {
        /// Chosen by the driver; the reply carries it back.
        request: RequestId,
        /// The group that the transaction reads from.
        group: GroupId,
    },
    /// Commit this. Answered by `Committed`, `Conflict`, `Retry` or `Unknown`.
    Commit {
        /// Chosen by the driver; the reply carries it back.
        request: RequestId,
        /// The transaction's id, reads and writes.
        commit: CommitRequest,
    },
    /// Take, give back or list row locks. Answered by `Lock`, however long others hold them.
    Lock {
        /// Chosen by the driver; the reply carries it back.
        request: RequestId,
        /// The group that holds the keys.
        group: GroupId,
        /// What is asked.
        call: LockCall,
    },
    /// A transaction that asked for locks has ended, other than by a commit with their ticket. Not answered.
    Unlock {
        /// The group that holds the keys.
        group: GroupId,
        /// The number under which it asked.
        owner: u64,
    },
    /// Which keys were written between two read timestamps of this node's? Answered by `Written`.
    Written {
        /// Chosen by the driver; the reply carries it back.
        request: RequestId,
        /// The group that holds the keys.
        group: GroupId,
        /// After this.
        since: Timestamp,
        /// Up to and with this.
        until: Timestamp,
    },
    /// What became of a transaction? When it has not committed yet, it never will after the answer: asking settles it.
    /// Answered by `Committed`, `Aborted` or `Unknown`.
    QueryOutcome {
        /// Chosen by the driver; the reply carries it back.
        request: RequestId,
        /// The group that the commit was sent to.
        group: GroupId,
        /// The transaction whose outcome is unknown.
        txn: TxnId,
        /// Its read timestamp. Outcomes are forgotten behind the safe point; then the answer is `Unknown`.
        read_timestamp: Timestamp,
    },
    /// Add or remove a node. Answered by `Done` when the change is applied, or by `Refused`.
    ChangeMembership {
        /// Chosen by the driver; the reply carries it back.
        request: RequestId,
        /// The group whose members change.
        group: GroupId,
        /// The node to add or remove.
        change: MembershipChange,
    },
    /// Hand leadership over if this node has it. Answered by `Done` when another leads, or by `Refused`.
    TransferLeadership {
        /// Chosen by the driver; the reply carries it back.
        request: RequestId,
        /// The group that needs a new leader.
        group: GroupId,
        /// To whom; nobody in particular: the voter with the longest log.
        to: Option<NodeId>,
    },
    /// Versions and outcomes that nobody reading at `safe_point` or later can see may go. Answered by `Done` when the
    /// safe point stands; the collection goes on behind.
    Collect {
        /// Chosen by the driver; the reply carries it back.
        request: RequestId,
        /// The group whose old versions are collected.
        group: GroupId,
        /// The oldest read timestamp still served.
        safe_point: Timestamp,
    },
    /// Raise the cluster's version. Answered by `Done` when it is at least that, or by `Refused`, as while a member does not
    /// know it or is away.
    Upgrade {
        /// Chosen by the driver; the reply carries it back.
        request: RequestId,
        /// The group to upgrade.
        group: GroupId,
        /// The cluster version to move to.
        version: ClusterVersion,
    },
}

impl fmt::Display for Input {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Input::Timeout => write!(f, "timeout"),
            Input::Message { from, bytes } => write!(f, "message from {from} {} bytes", bytes.len()),
            Input::Scrub { group, to, bytes } => write!(f, "scrub {group} to {to} {} bytes", bytes.len()),
            Input::Unreachable { node } => write!(f, "unreachable {node}"),
            Input::Persisted { seq } => write!(f, "persisted {seq}"),
            Input::Applied(done) => write!(f, "applied {done}"),
            Input::Flushed { group } => write!(f, "flushed {group}"),
            Input::Begin { request, group } => write!(f, "{request} begin {group}"),
            Input::Commit { request, commit } => write!(f, "{request} {commit}"),
            Input::Lock { request, group, call } => write!(f, "{request} lock {group} {:?}", call.name()),
            Input::Unlock { group, owner } => write!(f, "unlock {group} {owner}"),
            Input::Written { request, group, since, .. } => write!(f, "{request} written {group} since {since}"),
            Input::QueryOutcome { request, group, txn, .. } => write!(f, "{request} outcome {group} {txn}"),
            Input::ChangeMembership { request, group, change } => write!(f, "{request} membership {group} {change}"),
            Input::TransferLeadership { request, group, to: Some(to) } => {
                write!(f, "{request} transfer {group} to {to}")
            }
            Input::TransferLeadership { request, group, to: None } => write!(f, "{request} transfer {group}"),
            Input::Collect { request, group, safe_point } => write!(f, "{request} collect {group} before {safe_point}"),
            Input::Upgrade { request, group, version } => write!(f, "{request} upgrade {group} to version {version}"),
        }
    }
}
