//! What the scrubs of two replicas say to each other. Keys are what stands behind the generation.

use super::CodecError;
use crate::request::Timestamp;
use bytes::Bytes;
use prost::Message;
use rockpool_proto::LogIndex;
use rockpool_proto::engine::v1::{self as wire, scrub_message::Body};
use std::collections::BTreeMap;

/// Payloads by their keys.
pub(crate) type Payloads = BTreeMap<Bytes, Bytes>;

/// The keys with `start <= key < end`, as they were at a log index.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Slice {
    pub(crate) start: Bytes,
    pub(crate) end: Bytes,
    pub(crate) index: LogIndex,
    /// As of that index.
    pub(crate) last_commit: Timestamp,
    /// As of that index.
    pub(crate) safe_point: Timestamp,
}

/// The fingerprint of a slice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Digest {
    pub(crate) count: u64,
    pub(crate) checksum: u32,
}

/// What a replica holds of a slice.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Summary {
    /// Before the slice's end when that was too much.
    pub(crate) end: Bytes,
    /// Where it can be halved, if it can.
    pub(crate) middle: Option<Bytes>,
    /// None when something in it is damaged.
    pub(crate) digest: Option<Digest>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ScrubAnswer {
    /// With the pairs, if they were asked for.
    Holds(Summary, Payloads),
    /// The index is not applied here yet.
    Behind,
    /// The safe point has moved on here.
    Ahead,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ScrubMessage {
    Question { slice: Slice, fetch: bool },
    Answer(ScrubAnswer),
}

impl ScrubMessage {
    /// Its bytes, with the question's id.
    pub(crate) fn encode(self, id: u64) -> Bytes {
        let body = match self {
            ScrubMessage::Question { slice, fetch } => Body::Question(wire::ScrubQuestion {
                start: slice.start,
                end: slice.end,
                index: slice.index.0,
                last_commit: slice.last_commit.0,
                safe_point: slice.safe_point.0,
                fetch,
            }),
            ScrubMessage::Answer(ScrubAnswer::Holds(summary, pairs)) => Body::Summary(wire::ScrubSummary {
                end: summary.end,
                middle: summary.middle,
                checksum: summary.digest.map(|digest| digest.checksum),
                count: summary.digest.map_or(0, |digest| digest.count),
                pairs: pairs.into_iter().map(|(key, value)| wire::Pair { key, value }).collect(),
            }),
            ScrubMessage::Answer(ScrubAnswer::Behind) => Body::Behind(wire::Nothing {}),
            ScrubMessage::Answer(ScrubAnswer::Ahead) => Body::Ahead(wire::Nothing {}),
        };
        wire::ScrubMessage { id, body: Some(body) }.encode_to_vec().into()
    }

    pub(crate) fn decode(bytes: Bytes) -> Result<(u64, ScrubMessage), CodecError> {
        let wire::ScrubMessage { id, body } = Message::decode(bytes)?;
        let message = match body.ok_or_else(|| CodecError::new("a scrub's message of an unknown kind"))? {
            Body::Question(wire::ScrubQuestion { start, end, index, last_commit, safe_point, fetch }) => {
                let (index, last_commit, safe_point) = (LogIndex(index), Timestamp(last_commit), Timestamp(safe_point));
                ScrubMessage::Question { slice: Slice { start, end, index, last_commit, safe_point }, fetch }
            }
            Body::Summary(wire::ScrubSummary { end, middle, checksum, count, pairs }) => {
                let summary = Summary { end, middle, digest: checksum.map(|checksum| Digest { count, checksum }) };
                let pairs = pairs.into_iter().map(|pair| (pair.key, pair.value)).collect();
                ScrubMessage::Answer(ScrubAnswer::Holds(summary, pairs))
            }
            Body::Behind(_) => ScrubMessage::Answer(ScrubAnswer::Behind),
            Body::Ahead(_) => ScrubMessage::Answer(ScrubAnswer::Ahead),
        };
        Ok((id, message))
    }
}
