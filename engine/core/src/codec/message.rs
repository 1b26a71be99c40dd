//! Messages between nodes, and their wire encoding.

use super::CodecError;
use super::commit::{commit_from_wire, commit_to_wire, decode_txn_id};
use super::frame::{decode_frame, encode_frame};
use super::locks::LockMessage;
use super::meta::StateMeta;
use super::staging::{PublishRequest, StageRequest};
use crate::request::{CommitRequest, MembershipChange, Refusal, Timestamp, TxnId};
use crate::version::VersionRange;
use bytes::Bytes;
use rockpool_proto::engine::v1 as wire;
use rockpool_proto::{ClusterVersion, GroupId, NodeId, Term, limits};
use std::sync::Arc;

/// A request forwarded to the leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ForwardedRequest {
    /// Validates and commits a transaction.
    /// Shared, so that the sender can keep the request for a retry without copying it.
    Commit(Arc<CommitRequest>),
    Stage(StageRequest),
    Publish(PublishRequest),
    /// Determines a transaction's outcome, aborting it if it has not committed.
    Resolve {
        txn: TxnId,
        read_timestamp: Timestamp,
    },
    Membership(MembershipChange),
    /// Advances the safe point for garbage collection.
    Collect {
        safe_point: Timestamp,
    },
    /// Raises the cluster version.
    Upgrade(ClusterVersion),
    DropRanges(crate::request::RangeDrop),
}

impl ForwardedRequest {
    /// Returns the request's approximate memory use while it is queued.
    pub(crate) fn size_bytes(&self) -> usize {
        match self {
            ForwardedRequest::Commit(commit) => commit.size_bytes(),
            ForwardedRequest::Stage(stage) => stage.size_bytes(),
            ForwardedRequest::Publish(publish) => publish.size_bytes(),
            ForwardedRequest::Resolve { .. }
            | ForwardedRequest::Membership(_)
            | ForwardedRequest::Collect { .. }
            | ForwardedRequest::Upgrade(_) => 0,
            ForwardedRequest::DropRanges(ranges) => ranges.size_bytes(),
        }
    }
}

/// The leader's answer to a forwarded request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum LeaderAnswer {
    Committed(Timestamp),
    /// The commit failed because another transaction wrote this key.
    Conflict(Vec<u8>),
    /// The transaction did not commit and never will.
    Aborted,
    /// The transaction is too old to validate and will never commit. A staged one may still be published from a newer
    /// snapshot.
    TooOld,
    /// The transaction is too old for its outcome to be known. It did not commit, unless a duplicate of the request
    /// did.
    Forgotten,
    Done,
    Refused(Refusal),
    /// The request was not decided and should be resent.
    Again,
    /// The send attempt with this sequence number was rejected, as any duplicate will be, because leadership is being
    /// transferred.
    NotNow(u64),
    /// The send attempt with this sequence number was rejected because the sender is not a group member.
    NotMember(u64),
    /// The send attempt with this sequence number was rejected, as any duplicate will be, because the leader is
    /// overloaded.
    NotTaken(u64),
}

/// Identifies one snapshot transfer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct StreamId {
    /// The term of the sending leader.
    pub(crate) term: Term,
    /// A counter that the leader increments for each snapshot transfer.
    pub(crate) number: u64,
}

/// One chunk of a streamed Raft snapshot.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct SnapshotChunk {
    pub(crate) stream: StreamId,
    /// The chunk's position in its stream, from 0.
    pub(crate) seq: u64,
    /// The chunk's data: stored keys without their group and generation prefix, and the payloads of their values.
    pub(crate) pairs: Vec<(Bytes, Bytes)>,
    /// The raft-rs `MsgSnapshot` message. Set in chunk 0 only.
    pub(crate) announcement: Bytes,
    /// The snapshot's metadata. Set in the last chunk only.
    pub(crate) meta: Option<StateMeta>,
    /// The snapshot's metadata, sent in chunk 0 if the transfer may resume an earlier one.
    pub(crate) opening: Option<StateMeta>,
    /// The part of the snapshot that this transfer skips because the receiver already has it. Set in chunk 1 only.
    pub(crate) builds_on: ResumePoint,
}

/// The part of a snapshot that the receiver retains from interrupted transfers. The default is nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ResumePoint {
    /// The last snapshot key received, inclusive, without its group and generation prefix.
    pub(crate) through: Bytes,
    /// The timestamp of the last commit that the partially received snapshot includes.
    pub(crate) as_of: Timestamp,
}

/// A follower's acknowledgement of snapshot chunks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SnapshotAck {
    pub(crate) stream: StreamId,
    /// The next snapshot chunk to be written. All chunks with a lower sequence number have been written.
    pub(crate) next: u64,
    /// True if the receiver cannot continue this snapshot transfer.
    pub(crate) refused: bool,
    /// The part of the snapshot that the receiver already has, sent in reply to the opening chunk.
    pub(crate) held: ResumePoint,
}

/// A message between two nodes about one Raft group.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum NodeMessage {
    /// An encoded raft-rs message.
    Raft(Bytes),
    Lock(Box<LockMessage>),
    /// An encoded message of the scrub, which compares and repairs replicas.
    Scrub(Bytes),
    /// A request for the leader.
    Forward {
        /// The sender's incarnation id, which differs on each start.
        boot: u64,
        /// The request's id at the forwarding node.
        id: u64,
        /// The term of the intended leader. A leader in any other term rejects the request.
        term: Term,
        /// The sequence number of this send attempt within the sender's incarnation, from 1. Zero if the sender does
        /// not number its attempts.
        sending: u64,
        request: Box<ForwardedRequest>,
    },
    /// The leader's answer to a `Forward`.
    ForwardReply {
        /// The requester's incarnation id, copied from the forwarded request.
        boot: u64,
        /// The id of the forwarded request that this answers.
        id: u64,
        answer: LeaderAnswer,
    },
    /// The sender's wall clock time.
    Clock {
        wall_ms: u64,
    },
    SnapshotChunk(Box<SnapshotChunk>),
    SnapshotAck(SnapshotAck),
}

/// Encodes a message, together with the range of cluster versions that the sender supports.
pub(crate) fn encode(group: GroupId, versions: VersionRange, message: NodeMessage) -> Bytes {
    use wire::node_message::Body;
    let body = match message {
        NodeMessage::Raft(bytes) => Body::Raft(bytes),
        NodeMessage::Lock(message) => Body::Lock(message.into_wire()),
        NodeMessage::Scrub(bytes) => Body::Scrub(bytes),
        NodeMessage::Forward { boot, id, term, sending, request } => {
            Body::Forward(wire::Forward { boot, id, term: term.0, sending, request: Some(forwarded_to_wire(*request)) })
        }
        NodeMessage::ForwardReply { boot, id, answer } => {
            Body::ForwardReply(wire::ForwardReply { boot, id, answer: Some(answer_to_wire(answer)) })
        }
        NodeMessage::Clock { wall_ms } => Body::Clock(wall_ms),
        NodeMessage::SnapshotChunk(chunk) => Body::SnapshotChunk(wire::SnapshotChunk {
            term: chunk.stream.term.0,
            stream: chunk.stream.number,
            seq: chunk.seq,
            pairs: chunk.pairs.into_iter().map(|(key, value)| wire::Pair { key, value }).collect(),
            announcement: chunk.announcement,
            meta: chunk.meta.map(|meta| meta.to_wire()),
            held_through: chunk.builds_on.through,
            held_as_of: chunk.builds_on.as_of.0,
            opening: chunk.opening.map(|meta| meta.to_wire()),
        }),
        NodeMessage::SnapshotAck(ack) => Body::SnapshotAck(wire::SnapshotAck {
            term: ack.stream.term.0,
            stream: ack.stream.number,
            held_through: ack.held.through,
            held_as_of: ack.held.as_of.0,
            next: ack.next,
            refused: ack.refused,
        }),
    };
    encode_frame(&wire::NodeMessage {
        group: group.0,
        body: Some(body),
        oldest_version: versions.oldest.0,
        newest_version: versions.newest.0,
    })
}

/// Decodes an untrusted frame into the group, the sender's supported versions and the message.
pub(crate) fn decode(frame: Bytes) -> Result<(GroupId, VersionRange, NodeMessage), CodecError> {
    use wire::node_message::Body;
    let message: wire::NodeMessage = decode_frame(frame, limits::NODE_MESSAGE_BYTES_MAX)?;
    let group = GroupId(message.group);
    let versions =
        VersionRange { oldest: ClusterVersion(message.oldest_version), newest: ClusterVersion(message.newest_version) };
    let body = match message.body.ok_or_else(|| CodecError::new("a message of an unknown kind"))? {
        Body::Raft(bytes) => NodeMessage::Raft(bytes),
        Body::Lock(message) => NodeMessage::Lock(Box::new(LockMessage::from_wire(message)?)),
        Body::Scrub(bytes) => NodeMessage::Scrub(bytes),
        Body::Forward(forward) => NodeMessage::Forward {
            boot: forward.boot,
            id: forward.id,
            term: Term(forward.term),
            sending: forward.sending,
            request: Box::new(forwarded_from_wire(group, forward.request)?),
        },
        Body::ForwardReply(reply) => {
            NodeMessage::ForwardReply { boot: reply.boot, id: reply.id, answer: answer_from_wire(reply.answer)? }
        }
        Body::Clock(wall_ms) => NodeMessage::Clock { wall_ms },
        Body::SnapshotChunk(chunk) => NodeMessage::SnapshotChunk(Box::new(SnapshotChunk {
            stream: StreamId { term: Term(chunk.term), number: chunk.stream },
            seq: chunk.seq,
            pairs: chunk.pairs.into_iter().map(|pair| (pair.key, pair.value)).collect(),
            announcement: chunk.announcement,
            meta: meta_from_wire(chunk.meta)?,
            builds_on: ResumePoint { through: chunk.held_through, as_of: Timestamp(chunk.held_as_of) },
            opening: meta_from_wire(chunk.opening)?,
        })),
        Body::SnapshotAck(ack) => NodeMessage::SnapshotAck(SnapshotAck {
            stream: StreamId { term: Term(ack.term), number: ack.stream },
            held: ResumePoint { through: ack.held_through, as_of: Timestamp(ack.held_as_of) },
            next: ack.next,
            refused: ack.refused,
        }),
    };
    Ok((group, versions, body))
}

fn meta_from_wire(meta: Option<wire::StateMeta>) -> Result<Option<StateMeta>, CodecError> {
    meta.map(|meta| StateMeta::from_wire(meta).ok_or_else(|| CodecError::new("incomplete group metadata"))).transpose()
}

fn forwarded_to_wire(request: ForwardedRequest) -> wire::forward::Request {
    use wire::forward::Request;
    match request {
        ForwardedRequest::Commit(commit) => Request::Commit(commit_to_wire(Arc::unwrap_or_clone(commit))),
        ForwardedRequest::Stage(stage) => Request::Stage(stage.into_wire()),
        ForwardedRequest::Publish(publish) => Request::Publish(publish.into_wire()),
        ForwardedRequest::Resolve { txn, read_timestamp } => Request::Resolve(wire::ResolveRequest {
            txn: Bytes::copy_from_slice(&txn.0),
            read_timestamp: read_timestamp.0,
        }),
        ForwardedRequest::Membership(change) => {
            use wire::membership_request::Change;
            let change = match change {
                MembershipChange::Add(node) => Change::Add(node.0),
                MembershipChange::Remove(node) => Change::Remove(node.0),
            };
            Request::Membership(wire::MembershipRequest { change: Some(change) })
        }
        ForwardedRequest::Collect { safe_point } => Request::Collect(wire::CollectRequest { safe_point: safe_point.0 }),
        ForwardedRequest::Upgrade(version) => Request::Upgrade(wire::UpgradeRequest { version: version.0 }),
        ForwardedRequest::DropRanges(ranges) => Request::DropRanges(super::range_drop::to_wire(&ranges)),
    }
}

fn forwarded_from_wire(
    group: GroupId,
    request: Option<wire::forward::Request>,
) -> Result<ForwardedRequest, CodecError> {
    use wire::forward::Request;
    match request {
        Some(Request::Commit(commit)) => commit_from_wire(group, commit).map(Arc::new).map(ForwardedRequest::Commit),
        Some(Request::Stage(stage)) => StageRequest::from_wire(stage).map(ForwardedRequest::Stage),
        Some(Request::Publish(publish)) => PublishRequest::from_wire(group, publish).map(ForwardedRequest::Publish),
        Some(Request::Resolve(resolve)) => Ok(ForwardedRequest::Resolve {
            txn: decode_txn_id(&resolve.txn)?,
            read_timestamp: Timestamp(resolve.read_timestamp),
        }),
        Some(Request::Membership(change)) => {
            use wire::membership_request::Change;
            match change.change {
                Some(Change::Add(node)) if node != 0 => {
                    Ok(ForwardedRequest::Membership(MembershipChange::Add(NodeId(node))))
                }
                Some(Change::Remove(node)) if node != 0 => {
                    Ok(ForwardedRequest::Membership(MembershipChange::Remove(NodeId(node))))
                }
                _ => Err(CodecError::new("a membership change without a node id")),
            }
        }
        Some(Request::Collect(collect)) => Ok(ForwardedRequest::Collect { safe_point: Timestamp(collect.safe_point) }),
        Some(Request::Upgrade(upgrade)) => Ok(ForwardedRequest::Upgrade(ClusterVersion(upgrade.version))),
        Some(Request::DropRanges(ranges)) => super::range_drop::from_wire(ranges).map(ForwardedRequest::DropRanges),
        None => Err(CodecError::new("a request of an unknown kind")),
    }
}

fn answer_to_wire(answer: LeaderAnswer) -> wire::forward_reply::Answer {
    use wire::forward_reply::Answer as Wire;
    let nothing = wire::Nothing {};
    match answer {
        LeaderAnswer::Committed(timestamp) => Wire::Committed(timestamp.0),
        LeaderAnswer::Conflict(key) => Wire::Conflict(key.into()),
        LeaderAnswer::Aborted => Wire::Aborted(nothing),
        LeaderAnswer::TooOld => Wire::TooOld(nothing),
        LeaderAnswer::Forgotten => Wire::Forgotten(nothing),
        LeaderAnswer::Done => Wire::Done(nothing),
        LeaderAnswer::Refused(refusal) => Wire::Refused(match refusal {
            Refusal::ChangePending => wire::Refusal::ChangePending,
            Refusal::LastVoter => wire::Refusal::LastVoter,
            Refusal::NotVoter => wire::Refusal::NotVoter,
            Refusal::NotYet => wire::Refusal::NotYet,
            Refusal::UnknownVersion => wire::Refusal::UnknownVersion,
            Refusal::MemberSilent => wire::Refusal::MemberSilent,
            Refusal::StagingFull => wire::Refusal::StagingFull,
            Refusal::NoGroup | Refusal::NoLeader | Refusal::NotLeader | Refusal::Overloaded => {
                return Wire::Again(nothing);
            }
        } as i32),
        LeaderAnswer::NotNow(sending) => Wire::NotNow(sending),
        LeaderAnswer::NotMember(sending) => Wire::NotMember(sending),
        LeaderAnswer::Again => Wire::Again(nothing),
        LeaderAnswer::NotTaken(sending) => Wire::NotTaken(sending),
    }
}

fn answer_from_wire(answer: Option<wire::forward_reply::Answer>) -> Result<LeaderAnswer, CodecError> {
    use wire::forward_reply::Answer as Wire;
    Ok(match answer.ok_or_else(|| CodecError::new("an answer of an unknown kind"))? {
        Wire::Committed(timestamp) => LeaderAnswer::Committed(Timestamp(timestamp)),
        Wire::Conflict(key) => LeaderAnswer::Conflict(key.into()),
        Wire::Aborted(_) => LeaderAnswer::Aborted,
        Wire::TooOld(_) => LeaderAnswer::TooOld,
        Wire::Forgotten(_) => LeaderAnswer::Forgotten,
        Wire::Done(_) => LeaderAnswer::Done,
        Wire::Refused(refusal) => LeaderAnswer::Refused(match wire::Refusal::try_from(refusal) {
            Ok(wire::Refusal::ChangePending) => Refusal::ChangePending,
            Ok(wire::Refusal::LastVoter) => Refusal::LastVoter,
            Ok(wire::Refusal::NotVoter) => Refusal::NotVoter,
            Ok(wire::Refusal::NotYet) => Refusal::NotYet,
            Ok(wire::Refusal::UnknownVersion) => Refusal::UnknownVersion,
            Ok(wire::Refusal::MemberSilent) => Refusal::MemberSilent,
            Ok(wire::Refusal::StagingFull) => Refusal::StagingFull,
            Ok(wire::Refusal::Unspecified) | Err(_) => return Err(CodecError::new("a refusal of an unknown kind")),
        }),
        Wire::NotNow(sending) => LeaderAnswer::NotNow(sending),
        Wire::NotMember(sending) => LeaderAnswer::NotMember(sending),
        Wire::Again(_) => LeaderAnswer::Again,
        Wire::NotTaken(sending) => LeaderAnswer::NotTaken(sending),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::request::{ReadSet, Span};
    use proptest::prelude::*;
    use std::collections::{BTreeMap, BTreeSet};

    fn check(message: NodeMessage) {
        let group = GroupId(3);
        let versions = VersionRange { oldest: ClusterVersion(2), newest: ClusterVersion(3) };
        assert_eq!(decode(encode(group, versions, message.clone())), Ok((group, versions, message)));
    }

    #[test]
    fn messages_round_trip() {
        check(NodeMessage::Raft(Bytes::from_static(b"opaque")));
        let commit = CommitRequest {
            ticket: None,
            group: GroupId(3),
            txn: TxnId([1; 16]),
            read_timestamp: Timestamp(4),
            reads: ReadSet {
                keys: BTreeSet::from([b"a".to_vec()]),
                spans: vec![Span { start: b"b".to_vec(), end: b"c".to_vec() }],
            },
            writes: BTreeMap::from([(b"x".to_vec(), None), (b"y".to_vec(), Some(Vec::new()))]),
        };
        for request in [
            ForwardedRequest::Commit(Arc::new(commit)),
            ForwardedRequest::Resolve { txn: TxnId([2; 16]), read_timestamp: Timestamp(5) },
            ForwardedRequest::Membership(MembershipChange::Add(NodeId(4))),
            ForwardedRequest::Membership(MembershipChange::Remove(NodeId(4))),
            ForwardedRequest::Collect { safe_point: Timestamp(6) },
            ForwardedRequest::Upgrade(ClusterVersion(2)),
        ] {
            check(NodeMessage::Forward { boot: 7, id: 8, term: Term(9), sending: 10, request: Box::new(request) });
        }
        for answer in [
            LeaderAnswer::Committed(Timestamp(1)),
            LeaderAnswer::Conflict(b"k".to_vec()),
            LeaderAnswer::Aborted,
            LeaderAnswer::TooOld,
            LeaderAnswer::Forgotten,
            LeaderAnswer::Done,
            LeaderAnswer::Refused(Refusal::LastVoter),
            LeaderAnswer::Again,
            LeaderAnswer::NotNow(7),
            LeaderAnswer::NotMember(8),
            LeaderAnswer::NotTaken(9),
        ] {
            check(NodeMessage::ForwardReply { boot: 7, id: 8, answer });
        }
        let stream = StreamId { term: Term(2), number: 3 };
        check(NodeMessage::SnapshotChunk(Box::new(SnapshotChunk {
            stream,
            seq: 1,
            pairs: vec![(Bytes::from_static(b"k"), Bytes::from_static(b"v"))],
            announcement: Bytes::from_static(b"snap"),
            meta: Some(StateMeta::bootstrap(NodeId(1))),
            builds_on: ResumePoint { through: Bytes::from_static(b"j"), as_of: Timestamp(3) },
            opening: Some(StateMeta::bootstrap(NodeId(2))),
        })));
        let held = ResumePoint { through: Bytes::from_static(b"k"), as_of: Timestamp(4) };
        check(NodeMessage::SnapshotAck(SnapshotAck { stream, next: 2, refused: true, held }));
        check(NodeMessage::Clock { wall_ms: 5 });
    }

    #[test]
    fn accounted_write_size_covers_encoded_size() {
        for value in [None, Some(Vec::new()), Some(vec![1; 200])] {
            let writes = (0..10_000u32).map(|number| (number.to_be_bytes()[1..].to_vec(), value.clone())).collect();
            let commit = CommitRequest {
                ticket: None,
                group: GroupId(1),
                txn: TxnId([1; 16]),
                read_timestamp: Timestamp(4),
                reads: ReadSet::default(),
                writes,
            };
            let counted = commit.writes_size_bytes();
            let request = Box::new(ForwardedRequest::Commit(Arc::new(commit)));
            let most = u64::MAX;
            let forward = NodeMessage::Forward { boot: most, id: most, term: Term(most), sending: most, request };
            let sent = encode(GroupId(1), VersionRange::KNOWN, forward).len();
            assert!(sent <= counted, "{sent} bytes for what counts {counted}");
        }
    }

    #[test]
    fn writes_beyond_the_limits_are_refused() {
        let commit = CommitRequest {
            ticket: None,
            group: GroupId(1),
            txn: TxnId([1; 16]),
            read_timestamp: Timestamp(4),
            reads: ReadSet::default(),
            writes: BTreeMap::from([(vec![0; limits::KEY_BYTES_MAX + 1], None)]),
        };
        let request = Box::new(ForwardedRequest::Commit(Arc::new(commit)));
        let forward = NodeMessage::Forward { boot: 1, id: 1, term: Term(1), sending: 1, request };
        decode(encode(GroupId(1), VersionRange::KNOWN, forward)).unwrap_err();
    }

    proptest! {
        #[test]
        fn decoder_never_panics(bytes in proptest::collection::vec(any::<u8>(), 0..120)) {
            let _ = decode(bytes.clone().into());
            let sum = super::super::checksum(&[&bytes]).to_le_bytes();
            let _ = decode([&sum[..], &bytes].concat().into());
        }
    }
}
