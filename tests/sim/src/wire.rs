//! What the engine sends and stores, read from outside and with none of its code.

use bytes::Bytes;
use prost::Message;
use rockpool_engine::GroupId;
use rockpool_engine::kv::StateStore;
use rockpool_proto::engine::v1::{NodeMessage, StateMeta, node_message::Body};
use rockpool_stores::MemoryState;

/// Messages and stored values begin with a checksum.
const CHECKSUM_BYTES: usize = 4;

/// The kinds of Raft's messages that are looked at.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
pub(crate) enum Says {
    Other = 0,
    Append = 3,
    Appended = 4,
    Campaign = 5,
    Vote = 6,
    Heartbeat = 8,
    HeartbeatAnswer = 9,
    HandOver = 14,
    Question = 15,
    ReadIndex = 16,
    Canvass = 17,
}

/// A message of Raft's, as far as it is looked at.
#[derive(Clone, Message)]
pub(crate) struct Said {
    #[prost(enumeration = "Says", tag = "1")]
    kind: i32,
    #[prost(uint64, tag = "4")]
    pub(crate) term: u64,
    #[prost(uint64, tag = "6")]
    pub(crate) index: u64,
    #[prost(message, repeated, tag = "7")]
    entries: Vec<Entry>,
    #[prost(bool, tag = "10")]
    pub(crate) reject: bool,
    /// In the answer to a heartbeat: for how long its sender helps nobody else to be elected.
    #[prost(uint64, tag = "11")]
    pub(crate) promise_us: u64,
}

#[derive(Clone, Message)]
struct Entry {
    #[prost(bytes = "bytes", tag = "4")]
    data: Bytes,
}

impl Said {
    /// None for messages that are not Raft's.
    pub(crate) fn read(frame: &Bytes) -> Option<(GroupId, Said)> {
        let message = NodeMessage::decode(frame.slice(CHECKSUM_BYTES..)).ok()?;
        let Body::Raft(bytes) = message.body? else { return None };
        Some((GroupId(message.group), Said::decode(bytes).ok()?))
    }

    /// What names a question for the read index, and its answer.
    pub(crate) fn question(&self) -> Bytes {
        self.entries.first().map(|entry| entry.data.clone()).unwrap_or_default()
    }
}

/// The kind of a message and its number, for those that are counted anew in each life or stream.
pub(crate) fn numbered(frame: &Bytes) -> Option<(&'static str, u64)> {
    match NodeMessage::decode(frame.slice(CHECKSUM_BYTES..)).ok()?.body? {
        Body::ForwardReply(reply) => Some(("reply", reply.id)),
        Body::SnapshotChunk(chunk) => Some(("chunk", chunk.seq)),
        Body::SnapshotAck(ack) => Some(("ack", ack.next)),
        _ => None,
    }
}

/// What a state says of itself; zeros while there is none.
pub(crate) fn meta(state: &MemoryState, group: GroupId) -> StateMeta {
    read_meta(state.view().and_then(|view| view.get(&meta_key(group))).ok().flatten())
}

/// What it would say after a crash at this moment.
pub(crate) fn durable_meta(state: &MemoryState, group: GroupId) -> StateMeta {
    read_meta(state.get_durable(&meta_key(group)).ok().flatten())
}

fn meta_key(group: GroupId) -> Vec<u8> {
    [&group.0.to_be_bytes()[..], &[0; 8], b"m"].concat()
}

fn read_meta(value: Option<Vec<u8>>) -> StateMeta {
    value.map(|value| StateMeta::decode(&value[CHECKSUM_BYTES..]).expect("the engine wrote it")).unwrap_or_default()
}
