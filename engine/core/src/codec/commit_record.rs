//! Encodes a commit's log record straight from its request. The generated message type owns its fields, so it would
//! need a copy of every key and value first.

use crate::request::{CommitRequest, Timestamp};
use bytes::Bytes;

/// Protobuf's wire types.
const VARINT: u8 = 0;
const DELIMITED: u8 = 2;

fn varint_bytes(value: u64) -> usize {
    (value | 1).ilog2() as usize / 7 + 1
}

/// Returns the size of a field with `bytes` of content. Its number must be below 16.
fn delimited_bytes(bytes: usize) -> usize {
    1 + varint_bytes(bytes as u64) + bytes
}

/// Appends a field's tag, and its value or its length.
fn put_header(out: &mut Vec<u8>, number: u8, wire_type: u8, mut value: u64) {
    out.push((number << 3) | wire_type);
    while value >= 0x80 {
        out.push(value as u8 | 0x80);
        value >>= 7;
    }
    out.push(value as u8);
}

fn put_bytes(out: &mut Vec<u8>, number: u8, bytes: &[u8]) {
    put_header(out, number, DELIMITED, bytes.len() as u64);
    out.extend_from_slice(bytes);
}

/// Returns the fields of a `Write` message that are not left out.
fn write_fields<'a>(key: &'a [u8], value: Option<&'a [u8]>) -> impl Iterator<Item = (u8, &'a [u8])> {
    (!key.is_empty()).then_some((1, key)).into_iter().chain(value.map(|value| (2, value)))
}

fn write_bytes(key: &[u8], value: Option<&[u8]>) -> usize {
    write_fields(key, value).map(|(_, bytes)| delimited_bytes(bytes.len())).sum()
}

/// Returns the encoded `LogRecord` whose only command commits a request at `timestamp`.
pub(crate) fn encode_commit_record(commit: &CommitRequest, timestamp: Timestamp) -> Bytes {
    let timestamps = [(2, timestamp.0), (3, commit.read_timestamp.0)].into_iter().filter(|(_, value)| *value != 0);
    let writes = commit.writes.iter().map(|(key, value)| (key.as_slice(), value.as_deref()));
    let commit_bytes = delimited_bytes(commit.txn.0.len())
        + timestamps.clone().map(|(_, value)| 1 + varint_bytes(value)).sum::<usize>()
        + writes.clone().map(|(key, value)| delimited_bytes(write_bytes(key, value))).sum::<usize>();
    let command_bytes = delimited_bytes(commit_bytes);

    let mut out = Vec::with_capacity(delimited_bytes(command_bytes));
    put_header(&mut out, 1, DELIMITED, command_bytes as u64);
    put_header(&mut out, 1, DELIMITED, commit_bytes as u64);
    put_bytes(&mut out, 1, &commit.txn.0);
    timestamps.for_each(|(number, value)| put_header(&mut out, number, VARINT, value));
    for (key, value) in writes {
        put_header(&mut out, 4, DELIMITED, write_bytes(key, value) as u64);
        write_fields(key, value).for_each(|(number, bytes)| put_bytes(&mut out, number, bytes));
    }
    out.into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::{Command, CommitCommand, LogRecord};
    use crate::request::{ReadSet, TxnId};
    use proptest::collection::{btree_map, vec};
    use proptest::prelude::*;
    use rockpool_proto::GroupId;

    proptest! {
        #[test]
        fn record_equals_that_of_the_generated_encoder(
            writes in btree_map(vec(any::<u8>(), 0..4), proptest::option::of(vec(any::<u8>(), 0..200)), 0..4),
            shifts in (0u32..=64, 0u32..=64),
        ) {
            let shifted = |by: u32| Timestamp(u64::MAX.checked_shr(by).unwrap_or(0));
            let (txn, timestamp, read_timestamp) = (TxnId([7; 16]), shifted(shifts.0), shifted(shifts.1));
            let command = Command::Commit(CommitCommand::new(txn, timestamp, read_timestamp, writes.clone()));
            let reads = ReadSet::default();
            let request = CommitRequest { group: GroupId(1), txn, read_timestamp, reads, writes, ticket: None };
            let generated = LogRecord { commands: vec![command] }.encode();
            prop_assert_eq!(encode_commit_record(&request, timestamp), generated);
        }
    }
}
