//! Format of stored values: a 4-byte CRC-32 over key and payload, then the payload. Including the key detects a value
//! that was read from the wrong place.

use super::frame::checksum;
use crate::kv::StoreError;
use crate::request::{Timestamp, TxnId};

/// The size of a transaction's id and commit timestamp in a shared outcome record.
const SHARED_COMMIT_BYTES: usize = 24;

/// Prefixes `payload` with its checksum, for storing under `key`.
pub(crate) fn add_checksum(key: &[u8], payload: &[u8]) -> Vec<u8> {
    let mut value = Vec::with_capacity(4 + payload.len());
    value.extend_from_slice(&checksum(&[key, payload]).to_le_bytes());
    value.extend_from_slice(payload);
    value
}

/// Splits a stored value into its checksum and its payload.
pub(crate) fn split_checksum(value: &[u8]) -> Option<(u32, &[u8])> {
    value.split_first_chunk().map(|(sum, payload)| (u32::from_le_bytes(*sum), payload))
}

/// Verifies the checksum of a value stored under `key` and returns its payload. The error names the key.
pub(crate) fn verify_checksum<'a>(key: &[u8], value: &'a [u8]) -> Result<&'a [u8], StoreError> {
    match split_checksum(value) {
        Some((sum, payload)) if sum == checksum(&[key, payload]) => Ok(payload),
        _ => Err(corruption_error(key, "checksum mismatch")),
    }
}

/// Builds a corruption error that names `key`.
#[cold]
pub(crate) fn corruption_error(key: &[u8], what: &str) -> StoreError {
    StoreError::Corrupt { what: format!("\"{}\": {what}", key.escape_ascii()) }
}

/// The payload of one MVCC version of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Version<'a> {
    Value(&'a [u8]),
    /// The key was removed.
    Tombstone,
}

impl<'a> Version<'a> {
    /// What precedes the value in a payload.
    pub(crate) const TAG_BYTES: usize = 1;

    /// Returns the version that a write creates. `None` gives a tombstone.
    pub(crate) fn of(write: Option<&'a [u8]>) -> Self {
        write.map_or(Version::Tombstone, Version::Value)
    }

    /// Returns the value to store under `key`: the payload with its checksum, in one allocation.
    pub(crate) fn stored_under(self, key: &[u8]) -> Vec<u8> {
        let (tag, value): (&[u8], &[u8]) = match self {
            Version::Tombstone => (&[0], &[]),
            Version::Value(value) => (&[1], value),
        };
        [&checksum(&[key, tag, value]).to_le_bytes()[..], tag, value].concat()
    }

    #[cfg(test)]
    pub(crate) fn encode(self) -> Vec<u8> {
        match self {
            Version::Tombstone => vec![0],
            Version::Value(value) => {
                let mut payload = Vec::with_capacity(1 + value.len());
                payload.push(1);
                payload.extend_from_slice(value);
                payload
            }
        }
    }

    /// Decodes a version's payload. `key` is only used in the error.
    #[inline]
    pub(crate) fn decode(key: &[u8], payload: &'a [u8]) -> Result<Self, StoreError> {
        match payload.split_first() {
            Some((0, [])) => Ok(Version::Tombstone),
            Some((1, value)) => Ok(Version::Value(value)),
            _ => Err(corruption_error(key, "not a version")),
        }
    }
}

/// Encodes a transaction's outcome record. A zero commit timestamp means aborted.
pub(crate) fn encode_outcome(committed: Option<Timestamp>, marked: Timestamp) -> Vec<u8> {
    let mut payload = committed.unwrap_or(Timestamp::ZERO).0.to_be_bytes().to_vec();
    payload.extend_from_slice(&marked.0.to_be_bytes());
    payload
}

/// Decodes an outcome record into the commit timestamp (`None` if aborted) and the timestamp that the safe point must
/// pass before the record is garbage-collected.
pub(crate) fn decode_outcome(key: &[u8], payload: &[u8]) -> Result<(Option<Timestamp>, Timestamp), StoreError> {
    let header = u128::from_be_bytes(*split_outcome(key, payload)?.0);
    let (at, marked) = (Timestamp((header >> 64) as u64), Timestamp(header as u64));
    Ok(((at != Timestamp::ZERO).then_some(at), marked))
}

/// Splits an outcome record into its two timestamps and, if it is shared, its list of commits.
fn split_outcome<'a>(key: &[u8], payload: &'a [u8]) -> Result<(&'a [u8; 16], &'a [u8]), StoreError> {
    let parts =
        payload.split_first_chunk::<16>().filter(|(_, commits)| commits.len().is_multiple_of(SHARED_COMMIT_BYTES));
    parts.ok_or_else(|| corruption_error(key, "not an outcome"))
}

/// Encodes the outcome record of several commits. It begins like that of the last, so it is collected, compared and
/// copied like that one.
pub(crate) fn encode_shared_outcome(commits: &[(TxnId, Timestamp)]) -> Vec<u8> {
    let last = commits.last().map_or(Timestamp::ZERO, |(_, timestamp)| *timestamp);
    let mut payload = encode_outcome(Some(last), last);
    payload.reserve(commits.len() * SHARED_COMMIT_BYTES);
    for (txn, timestamp) in commits {
        payload.extend_from_slice(&txn.0);
        payload.extend_from_slice(&timestamp.0.to_be_bytes());
    }
    payload
}

pub(crate) fn decode_shared_outcome(key: &[u8], payload: &[u8]) -> Result<Vec<(TxnId, Timestamp)>, StoreError> {
    let commit =
        |bytes: &[u8]| Some((TxnId(*bytes.first_chunk()?), Timestamp(u64::from_be_bytes(*bytes.last_chunk()?))));
    Ok(split_outcome(key, payload)?.1.chunks(SHARED_COMMIT_BYTES).filter_map(commit).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn corruption_error_names_the_key() {
        let mut value = add_checksum(b"k", &Version::Value(b"v").encode());
        assert_eq!(Version::decode(b"k", verify_checksum(b"k", &value).unwrap()), Ok(Version::Value(b"v")));
        assert!(verify_checksum(b"other", &value).is_err(), "a value under another key");
        value[5] ^= 1;
        let StoreError::Corrupt { what } = verify_checksum(b"k", &value).unwrap_err() else { panic!("not damage") };
        assert!(what.contains("\"k\""), "{what}");
        assert!(verify_checksum(b"k", b"").is_err());
        assert!(Version::decode(b"k", b"\x02").is_err());
    }

    #[test]
    fn stored_version_is_its_payload_with_a_checksum() {
        for version in [Version::Tombstone, Version::Value(b""), Version::Value(b"v")] {
            assert_eq!(version.stored_under(b"k"), add_checksum(b"k", &version.encode()));
        }
    }

    #[test]
    fn outcome_records_round_trip() {
        for at in [None, Some(Timestamp(9))] {
            let payload = encode_outcome(at, Timestamp(4));
            assert_eq!(decode_outcome(b"k", &payload), Ok((at, Timestamp(4))));
        }
        assert!(decode_outcome(b"k", b"short").is_err());
    }
}
