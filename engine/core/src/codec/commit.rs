//! The wire encoding of a commit request and its parts.

use super::CodecError;
use super::locks::{ticket_from_wire, ticket_to_wire};
use crate::request::{CommitRequest, ReadSet, Span, Timestamp, TxnId};
use bytes::Bytes;
use rockpool_proto::engine::v1 as wire;
use rockpool_proto::{GroupId, limits};

pub(super) fn decode_txn_id(bytes: &[u8]) -> Result<TxnId, CodecError> {
    let id = bytes.try_into().map_err(|_| CodecError::new("a transaction id of the wrong length"))?;
    Ok(TxnId(id))
}

fn write_to_wire((key, value): (Vec<u8>, Option<Vec<u8>>)) -> wire::Write {
    wire::Write { key: key.into(), value: value.map(Into::into) }
}

fn write_from_wire(write: wire::Write) -> (Vec<u8>, Option<Vec<u8>>) {
    (write.key.into(), write.value.map(Into::into))
}

pub(super) fn span_to_wire(span: Span) -> wire::Span {
    wire::Span { start: span.start.into(), end: span.end.into() }
}

pub(super) fn span_from_wire(span: wire::Span) -> Span {
    Span { start: span.start.into(), end: span.end.into() }
}

pub(super) fn commit_to_wire(commit: CommitRequest) -> wire::CommitRequest {
    wire::CommitRequest {
        txn: Bytes::copy_from_slice(&commit.txn.0),
        read_timestamp: commit.read_timestamp.0,
        read_keys: commit.reads.keys.into_iter().map(Into::into).collect(),
        read_spans: commit.reads.spans.into_iter().map(span_to_wire).collect(),
        writes: commit.writes.into_iter().map(write_to_wire).collect(),
        ticket: commit.ticket.map(ticket_to_wire),
    }
}

pub(super) fn commit_from_wire(group: GroupId, commit: wire::CommitRequest) -> Result<CommitRequest, CodecError> {
    let commit = CommitRequest {
        group,
        txn: decode_txn_id(&commit.txn)?,
        read_timestamp: Timestamp(commit.read_timestamp),
        reads: ReadSet {
            keys: commit.read_keys.into_iter().map(Into::into).collect(),
            spans: commit.read_spans.into_iter().map(span_from_wire).collect(),
        },
        writes: commit.writes.into_iter().map(write_from_wire).collect(),
        ticket: commit.ticket.map(ticket_from_wire),
    };
    check_commit_limits(&commit)?;
    Ok(commit)
}

/// Checks a commit's size limits again on receipt, rather than trusting the sender's check.
fn check_commit_limits(commit: &CommitRequest) -> Result<(), CodecError> {
    let fits = |(key, value): (&Vec<u8>, &Option<Vec<u8>>)| {
        key.len() <= limits::KEY_BYTES_MAX && value.as_ref().is_none_or(|value| value.len() <= limits::VALUE_BYTES_MAX)
    };
    if commit.writes_size_bytes() > limits::TRANSACTION_WRITES_BYTES_MAX || !commit.writes.iter().all(fits) {
        return Err(CodecError::new("a transaction that exceeds the size limits"));
    }
    Ok(())
}
