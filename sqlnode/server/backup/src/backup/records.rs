//! Record encoding for backups: a key and then a value, each prefixed by its length (u32, big-endian).

use rockpool_proto::limits::KEY_BYTES_MAX;
use rockpool_runtime::{Direction, Transaction, TransactionError};

use super::BATCH_BYTES;

pub(super) fn append_field(records: &mut Vec<u8>, field: &[u8]) {
    let length = u32::try_from(field.len()).expect("the store bounds keys and values");
    records.extend_from_slice(&length.to_be_bytes());
    records.extend_from_slice(field);
}

pub(super) fn append_record(records: &mut Vec<u8>, key: &[u8], value: &[u8]) {
    append_field(records, key);
    append_field(records, value);
}

/// Removes and returns the first key or value, or `None` if it is incomplete.
pub(super) fn take_field<'a>(records: &mut &'a [u8]) -> Option<&'a [u8]> {
    let (length, rest) = records.split_first_chunk()?;
    let (field, rest) = rest.split_at_checked(usize::try_from(u32::from_be_bytes(*length)).ok()?)?;
    *records = rest;
    Some(field)
}

/// Removes and returns the first record, or `None` if it is incomplete.
pub(super) fn take_record<'a>(records: &mut &'a [u8]) -> Option<(&'a [u8], &'a [u8])> {
    Some((take_field(records)?, take_field(records)?))
}

/// Scans everything that a transaction can see, as batches of encoded records.
pub(super) fn scan_store(transaction: &Transaction) -> impl Iterator<Item = Result<Vec<u8>, TransactionError>> {
    let mut pairs = transaction.peek_scan(&[], &[u8::MAX; KEY_BYTES_MAX + 1], Direction::Forward).fuse();
    std::iter::from_fn(move || {
        let mut batch = Vec::new();
        while batch.len() < BATCH_BYTES {
            match pairs.next() {
                Some(Ok((key, value))) => append_record(&mut batch, &key, &value),
                Some(Err(error)) => return Some(Err(error)),
                None => break,
            }
        }
        (!batch.is_empty()).then_some(Ok(batch))
    })
}
