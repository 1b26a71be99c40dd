//! Format of stored values: a 4-byte CRC-32 over key and payload, then the payload. Including the key detects a value
//! that was read from the wrong place.

use super::frame::checksum;
use crate::kv::StoreError;
use crate::request::Timestamp;

/// Prefixes `payload` with its checksum, for storing under `key`.
pub(crate) fn add_checksum(key: &[u8], payload: &[u8]) -> Vec<u8> {
    let mut value = Vec::with_capacity(4 + payload.len());
    value.extend_from_slice(&checksum(&[key, payload]).to_le_bytes());
    value.extend_from_slice(payload);
    value
}

/// Verifies the checksum of a value stored under `key` and returns its payload. The error names the key.
pub(crate) fn verify_checksum<'a>(key: &[u8], value: &'a [u8]) -> Result<&'a [u8], StoreError> {
    match value.split_first_chunk::<4>() {
        Some((sum, payload)) if u32::from_le_bytes(*sum) == checksum(&[key, payload]) => Ok(payload),
        _ => Err(corruption_error(key, "checksum mismatch")),
    }
}

/// Builds a corruption error that names `key`.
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
    let (Some((at, marked)), 16) = (payload.split_first_chunk::<8>(), payload.len()) else {
        return Err(corruption_error(key, "not an outcome"));
    };
    let at = Timestamp(u64::from_be_bytes(*at));
    let marked = Timestamp(u64::from_be_bytes(marked.try_into().expect("the payload has exactly 16 bytes")));
    Ok(((at != Timestamp::ZERO).then_some(at), marked))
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
