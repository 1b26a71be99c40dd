//! Encoding of state keys, stored values, log records and messages between nodes.
//!
//! Generated protobuf types do not leave this module. Malformed input must never cause a panic: every decoder returns a
//! [`CodecError`].

mod block;
mod command;
mod commit;
mod commit_record;
mod frame;
mod key;
mod locks;
mod log_marker;
mod message;
mod meta;
mod range_drop;
mod scrub;
mod staging;
mod value;

pub(crate) use block::{Block, append_write};
pub(crate) use command::{Command, CommitCommand, LogRecord};
pub(crate) use commit_record::encode_commit_record;
pub(crate) use frame::{checksum, checksummer};
pub(crate) use key::{
    StateKeys, decode_data_suffix, encode_data_suffix, is_outcome, meta_key, outcome_txn_id, split_version,
    version_timestamp,
};
pub(crate) use locks::{LockAnswer, LockBody, LockMessage};
pub(crate) use log_marker::LogMarker;
pub(crate) use message::{
    ForwardedRequest, LeaderAnswer, NodeMessage, ResumePoint, SnapshotAck, SnapshotChunk, StreamId, decode, encode,
};
pub(crate) use meta::{Membership, StateMeta};
pub(crate) use scrub::{Digest, Payloads, RangeSummary, ScrubAnswer, ScrubMessage, ScrubRange};
pub(crate) use staging::{
    PublishCommand, PublishRequest, StageRequest, StagedTxn, decode_stored_block, encode_stored_block,
};
pub(crate) use value::{
    Version, add_checksum, corruption_error, decode_outcome, decode_shared_outcome, encode_outcome,
    encode_shared_outcome, split_checksum, verify_checksum,
};

/// An error from decoding malformed bytes.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub(crate) struct CodecError(pub(crate) String);

impl CodecError {
    pub(crate) fn new(what: impl Into<String>) -> Self {
        CodecError(what.into())
    }
}

impl From<prost::DecodeError> for CodecError {
    fn from(error: prost::DecodeError) -> Self {
        CodecError(error.to_string())
    }
}
