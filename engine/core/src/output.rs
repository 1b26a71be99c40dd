//! What the machine asks of the driver.

use crate::input::RequestId;
use crate::kv::LogBatch;
use crate::request::{LockOutcome, Refusal, Timestamp};
use crate::state::ApplyTask;
use crate::status::{ElectionCause, Role};
use bytes::Bytes;
use rockpool_proto::{ClusterVersion, GroupId, LogIndex, NodeId, Term};
use std::fmt;

/// How urgent a message is. A driver with one connection sends urgent ones first; better, it has one stream per class.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Class {
    /// Heartbeats, votes, read indexes: a few bytes that elections depend on.
    Urgent,
    /// Log entries, forwarded commits and their answers.
    Log,
    /// Snapshot chunks.
    Bulk,
}

/// Why a request should be made again from its start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RetryReason {
    /// The read timestamp lies before what can be checked.
    TooOld,
    /// Too much is waiting, here or at the leader. Nothing was proposed.
    Overloaded,
    /// No leader answered in time; nothing was sent that could still take effect.
    NoLeader,
}

/// The answer to a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reply {
    /// Read at this timestamp, in a view of the store taken after this reply: it holds every commit up to the timestamp
    /// (and perhaps later ones, which MVCC hides).
    Begun {
        /// At or after every commit that was answered before the begin.
        read_timestamp: Timestamp,
    },
    /// The transaction took effect at this timestamp; for one that wrote nothing, its read timestamp.
    Committed {
        /// Reads at or after this timestamp see the writes.
        timestamp: Timestamp,
    },
    /// Something that it read or writes was written since its read timestamp. It took no effect; run it again.
    Conflict {
        /// A key that was.
        key: Vec<u8>,
    },
    /// What the leader says about row locks.
    Lock {
        /// Its answer.
        outcome: LockOutcome,
        /// A view taken after this reply shows, at this timestamp, the granted keys as their last holders left them.
        read_timestamp: Timestamp,
    },
    /// The keys that were written; nothing if they are forgotten, or too many.
    Written(Option<Vec<Vec<u8>>>),
    /// It took no effect; run it again from begin.
    Retry(RetryReason),
    /// It took no effect and never will.
    Aborted,
    /// No answer in time: it may have taken effect, or may yet. `QueryOutcome` settles it.
    Unknown,
    /// The request succeeded and returns no value.
    Done,
    /// Not done, with the reason.
    Refused(Refusal),
}

impl fmt::Display for Reply {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Reply::Begun { read_timestamp } => write!(f, "begun@{read_timestamp}"),
            Reply::Committed { timestamp } => write!(f, "committed@{timestamp}"),
            Reply::Conflict { key } => write!(f, "conflict at \"{}\"", key.escape_ascii()),
            Reply::Retry(reason) => write!(f, "retry ({reason:?})"),
            Reply::Lock { outcome: LockOutcome::Granted(_), read_timestamp } => write!(f, "locked@{read_timestamp}"),
            Reply::Lock { outcome: LockOutcome::Denied(denial), .. } => write!(f, "not locked ({denial})"),
            Reply::Lock { outcome: LockOutcome::Listed(locks), .. } => write!(f, "{} locks", locks.len()),
            Reply::Written(keys) => write!(f, "written {:?}", keys.as_ref().map(Vec::len)),
            Reply::Aborted => write!(f, "aborted"),
            Reply::Unknown => write!(f, "unknown"),
            Reply::Done => write!(f, "done"),
            Reply::Refused(refusal) => write!(f, "refused ({refusal})"),
        }
    }
}

/// Something worth a log line or a metric. Never needed to go on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Notice {
    /// The role or the known leader changed.
    Leader {
        /// The group whose leadership changed.
        group: GroupId,
        /// This node's role.
        role: Role,
        /// Who leads, if known.
        leader: Option<NodeId>,
        /// The replica's current Raft term.
        term: Term,
    },
    /// Why leadership is about to change.
    Election {
        /// The group whose leadership is at stake.
        group: GroupId,
        /// What this node does, and why.
        cause: ElectionCause,
    },
    /// A snapshot that is being received builds on what an earlier stream brought.
    SnapshotResumed {
        /// The group whose state the snapshot holds.
        group: GroupId,
    },
    /// The membership as applied here changed.
    Membership {
        /// The group whose members changed.
        group: GroupId,
        /// Nodes that vote.
        voters: Vec<NodeId>,
        /// Nodes that only follow.
        learners: Vec<NodeId>,
    },
    /// The cluster runs another version, as applied here.
    Version {
        /// The group that runs at this version.
        group: GroupId,
        /// The cluster version now in force.
        version: ClusterVersion,
    },
    /// The log was cut.
    Truncated {
        /// The group whose log was truncated.
        group: GroupId,
        /// Up to and with this index.
        index: LogIndex,
    },
    /// A snapshot is being sent to a follower.
    SnapshotSending {
        /// The group whose state the snapshot holds.
        group: GroupId,
        /// The follower that receives the snapshot.
        to: NodeId,
        /// State up to this index.
        index: LogIndex,
    },
    /// A snapshot that was being sent ended.
    SnapshotSent {
        /// The group whose state the snapshot holds.
        group: GroupId,
        /// The follower that receives the snapshot.
        to: NodeId,
        /// Whether the follower has it.
        complete: bool,
    },
    /// A snapshot was installed here.
    SnapshotInstalled {
        /// The group whose state the snapshot holds.
        group: GroupId,
        /// State up to this index.
        index: LogIndex,
    },
    /// A message was dropped because it can't be read.
    BadMessage {
        /// The node that sent the message.
        from: NodeId,
        /// What does not hold.
        what: String,
    },
}

impl fmt::Display for Notice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Notice::Leader { group, role, leader: Some(leader), term } => {
                write!(f, "{group} {role} in term {term}, led by {leader}")
            }
            Notice::Leader { group, role, leader: None, term } => write!(f, "{group} {role} in term {term}, no leader"),
            Notice::Election { group, cause } => write!(f, "{group} {cause}"),
            Notice::SnapshotResumed { group } => write!(f, "{group} resumes a snapshot that broke off"),
            Notice::Membership { group, voters, learners } => {
                write!(f, "{group} voters={voters:?} learners={learners:?}")
            }
            Notice::Version { group, version } => write!(f, "{group} runs version {version}"),
            Notice::Truncated { group, index } => write!(f, "{group} log cut to {index}"),
            Notice::SnapshotSending { group, to, index } => write!(f, "{group} sending snapshot@{index} to {to}"),
            Notice::SnapshotSent { group, to, complete: true } => write!(f, "{group} snapshot to {to} complete"),
            Notice::SnapshotSent { group, to, complete: false } => write!(f, "{group} snapshot to {to} given up"),
            Notice::SnapshotInstalled { group, index } => write!(f, "{group} installed snapshot@{index}"),
            Notice::BadMessage { from, what } => write!(f, "dropped a message from {from}: {what}"),
        }
    }
}

/// An action that the machine asks of its driver.
#[derive(Debug)]
pub enum Output {
    /// Send to another node. May be lost, delayed, duplicated or reordered; may never block the machine.
    Send {
        /// The node that receives the message.
        to: NodeId,
        /// The traffic class; each has its own queue.
        class: Class,
        /// The encoded message.
        bytes: Bytes,
    },
    /// Write to the log store, in order, and answer with [`Input::Persisted`](crate::Input::Persisted). Several may be
    /// written and synced at once and answered by the last number alone.
    Persist {
        /// Counts up by one.
        seq: u64,
        /// The log writes, in order.
        batches: Vec<LogBatch>,
    },
    /// Run this on the state store, in order, and hand what comes out back as [`Input::Applied`](crate::Input::Applied).
    Apply(ApplyTask),
    /// Call `StateStore::flush` when convenient, then answer with [`Input::Flushed`](crate::Input::Flushed). In order with
    /// the `Apply`s: those handed out before have run.
    Flush {
        /// Whose log waits for it.
        group: GroupId,
    },
    /// The answer to a request.
    Reply {
        /// The id that came with the request.
        request: RequestId,
        /// The result of the request.
        reply: Reply,
    },
    /// For this node's [scrub](crate::scrub), from a member's. May be dropped.
    Scrub {
        /// The group that is scrubbed.
        group: GroupId,
        /// The node that says it.
        from: NodeId,
        /// What its scrub handed out.
        bytes: Bytes,
    },
    /// For logs and metrics.
    Notice(Notice),
}

impl fmt::Display for Output {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Output::Send { to, class, bytes } => write!(f, "send to {to} {class:?} {} bytes", bytes.len()),
            Output::Persist { seq, batches } => {
                write!(f, "persist {seq}")?;
                for batch in batches {
                    write!(f, " {}", batch.group)?;
                    if let Some(hard) = &batch.hard_state {
                        write!(f, " term={} vote={} commit={}", hard.term, hard.vote, hard.commit)?;
                    }
                    if let (Some(first), Some(last)) = (batch.entries.first(), batch.entries.last()) {
                        write!(f, " entries={}@{}..{}@{}", first.index, first.term, last.index, last.term)?;
                    }
                    if let Some((index, _)) = batch.truncate_to {
                        write!(f, " truncate={index}")?;
                    }
                }
                Ok(())
            }
            Output::Apply(task) => write!(f, "apply {task}"),
            Output::Flush { group } => write!(f, "flush {group}"),
            Output::Reply { request, reply } => write!(f, "{request} {reply}"),
            Output::Scrub { group, from, bytes } => write!(f, "scrub {group} from {from} {} bytes", bytes.len()),
            Output::Notice(notice) => write!(f, "notice {notice}"),
        }
    }
}
