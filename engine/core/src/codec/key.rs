//! Key encoding for the state store.
//!
//! ```text
//!   [group: 8][0: 8]['m']                                   metadata: applied index, membership, current generation
//!   [group: 8][0: 8]['I' or 'L']                            local markers for this replica's log
//!   [group: 8][generation: 8]['d'][escaped key][!time: 8]   an MVCC version of a key
//!   [group: 8][generation: 8]['o'][transaction id: 16]      a transaction's outcome
//!   [group: 8][generation: 8]['o'][time: 8]                 the outcomes of the commits of one log entry
//!   [group: 8][generation: 8]['r']                          progress of a snapshot that is being received
//!   [group: 8][generation: 8]['z'][transaction id][bound]   a block of a staged transaction's writes
//! ```
//!
//! Numbers are big-endian. Zero bytes in a user key are escaped as `00 ff` and the key ends in `00 00`, which preserves
//! the sort order and makes no key a prefix of another. The timestamp is inverted so that newer versions sort first. A
//! Raft snapshot is written into the next generation, next to the live state, and one write to the metadata key
//! switches over. The part of a key after the generation is called its *suffix*.

use super::CodecError;
use crate::request::{Timestamp, TxnId};
use rockpool_proto::GroupId;

const KIND_DATA: u8 = b'd';
const KIND_OUTCOME: u8 = b'o';
const KIND_SNAPSHOT_PROGRESS: u8 = b'r';
/// Sorts after every other kind, so that the scrub can stop before it.
const KIND_STAGED: u8 = b'z';
const KIND_META: u8 = b'm';

fn generation_prefix(group: GroupId, generation: u64) -> Vec<u8> {
    let mut key = Vec::with_capacity(80);
    key.extend_from_slice(&group.0.to_be_bytes());
    key.extend_from_slice(&generation.to_be_bytes());
    key
}

/// Returns the key of a group's metadata.
pub(crate) fn meta_key(group: GroupId) -> Vec<u8> {
    group_local_key(group, KIND_META)
}

/// Returns the key of a per-group record, such as the metadata, that belongs to no generation (complete copy) of the
/// group's state.
pub(super) fn group_local_key(group: GroupId, kind: u8) -> Vec<u8> {
    let mut key = generation_prefix(group, 0);
    key.push(kind);
    key
}

/// Appends the escaped key and its terminator.
fn append_escaped_key(key: &[u8], into: &mut Vec<u8>) {
    for &byte in key {
        into.push(byte);
        if byte == 0 {
            into.push(0xff);
        }
    }
    into.extend_from_slice(&[0, 0]);
}

/// Encodes the key suffix (the part after group and generation) of an MVCC version.
pub(crate) fn encode_data_suffix(key: &[u8], timestamp: Timestamp) -> Vec<u8> {
    let mut suffix = Vec::with_capacity(key.len() + 16);
    suffix.push(KIND_DATA);
    append_escaped_key(key, &mut suffix);
    suffix.extend_from_slice(&(!timestamp.0).to_be_bytes());
    suffix
}

/// Decodes an MVCC version's key suffix into the user key and timestamp.
pub(crate) fn decode_data_suffix(suffix: &[u8]) -> Result<(Vec<u8>, Timestamp), CodecError> {
    let damaged = || CodecError::new("not a valid MVCC version key");
    let (&kind, rest) = suffix.split_first().ok_or_else(damaged)?;
    if kind != KIND_DATA {
        return Err(damaged());
    }
    let (escaped, time) = rest.split_last_chunk::<8>().ok_or_else(damaged)?;
    let body = escaped.strip_suffix(&[0, 0]).ok_or_else(damaged)?;
    let mut key = Vec::with_capacity(body.len());
    let mut bytes = body.iter();
    while let Some(&byte) = bytes.next() {
        key.push(byte);
        if byte == 0 && bytes.next() != Some(&0xff) {
            return Err(damaged());
        }
    }
    Ok((key, Timestamp(!u64::from_be_bytes(*time))))
}

/// Splits an MVCC version's key suffix into the prefix shared by all versions of that key, and the timestamp. Returns
/// `None` for other kinds of key.
pub(crate) fn split_version(suffix: &[u8]) -> Option<(&[u8], Timestamp)> {
    match suffix.split_last_chunk::<8>()? {
        (stem @ [KIND_DATA, .., 0, 0], time) => Some((stem, Timestamp(!u64::from_be_bytes(*time)))),
        _ => None,
    }
}

/// Returns the timestamp in the store key of an MVCC version of any generation, or `None` for other kinds of key.
pub(crate) fn version_timestamp(full: &[u8]) -> Option<Timestamp> {
    let (_, suffix) = full.split_first_chunk::<16>()?;
    Some(split_version(suffix)?.1)
}

/// Returns the transaction id if `suffix` is the key suffix of an outcome record.
pub(crate) fn outcome_txn_id(suffix: &[u8]) -> Option<TxnId> {
    suffix.strip_prefix(&[KIND_OUTCOME])?.try_into().ok().map(TxnId)
}

/// Returns true if `suffix` is the key suffix of an outcome record, for one transaction or for several.
pub(crate) fn is_outcome(suffix: &[u8]) -> bool {
    matches!(suffix.strip_prefix(&[KIND_OUTCOME]).map(<[u8]>::len), Some(8 | 16))
}

/// Builds the store keys for one generation (complete copy) of a Raft group's state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct StateKeys {
    pub(crate) group: GroupId,
    /// Which copy of the group's state the keys belong to, numbered from 1.
    pub(crate) generation: u64,
}

impl StateKeys {
    /// Builds a full store key by prepending the Raft group and state generation to `suffix`.
    pub(crate) fn with_prefix(&self, suffix: &[u8]) -> Vec<u8> {
        let mut key = generation_prefix(self.group, self.generation);
        key.extend_from_slice(suffix);
        key
    }

    /// Strips the prefix (Raft group and state generation) from a full store key.
    pub(crate) fn suffix<'a>(&self, key: &'a [u8]) -> Result<&'a [u8], CodecError> {
        let in_group = key.strip_prefix(&self.group.0.to_be_bytes());
        let suffix = in_group.and_then(|rest| rest.strip_prefix(&self.generation.to_be_bytes()));
        suffix.ok_or_else(|| CodecError::new("the key of another group or generation"))
    }

    /// Returns the store key of the MVCC version of `key` at `timestamp`.
    pub(crate) fn version_key(&self, key: &[u8], timestamp: Timestamp) -> Vec<u8> {
        let mut full = self.versions_start(key);
        full.extend_from_slice(&(!timestamp.0).to_be_bytes());
        full
    }

    /// Returns the lower bound for scanning the versions of `key` and all later keys.
    pub(crate) fn versions_start(&self, key: &[u8]) -> Vec<u8> {
        let mut full = generation_prefix(self.group, self.generation);
        full.push(KIND_DATA);
        append_escaped_key(key, &mut full);
        full
    }

    /// Returns a bound that sorts after all versions of `key` and before those of the next key.
    pub(crate) fn versions_end(&self, key: &[u8]) -> Vec<u8> {
        let mut full = self.versions_start(key);
        full.extend_from_slice(&[0xff; 9]);
        full
    }

    /// Returns the key of a transaction's outcome record.
    pub(crate) fn outcome(&self, txn: &TxnId) -> Vec<u8> {
        let mut full = self.outcomes_start();
        full.extend_from_slice(&txn.0);
        full
    }

    /// Returns the key of the outcome record that the commits of a log entry share. `anchor` is the commit before them.
    pub(crate) fn shared_outcome(&self, anchor: Timestamp) -> Vec<u8> {
        let mut full = self.outcomes_start();
        full.extend_from_slice(&anchor.0.to_be_bytes());
        full
    }

    /// Returns the key that records how much of an incoming snapshot has been written to this generation.
    pub(crate) fn snapshot_progress_key(&self) -> Vec<u8> {
        self.with_prefix(&[KIND_SNAPSHOT_PROGRESS])
    }

    /// Returns the lower bound of the keys of all transaction outcome records.
    pub(crate) fn outcomes_start(&self) -> Vec<u8> {
        let mut full = generation_prefix(self.group, self.generation);
        full.push(KIND_OUTCOME);
        full
    }

    /// Returns the *bound* of a staged block whose last key is `key`: the suffix that follows all versions of `key`.
    /// Blocks are stored by their bound, so the first block at or after a version's suffix is the one that may hold it.
    pub(crate) fn block_bound(&self, key: &[u8]) -> Vec<u8> {
        self.clamped_suffix(&self.versions_end(key)).to_vec()
    }

    /// Returns the key of a transaction's staged block with this [bound](Self::block_bound).
    pub(crate) fn staged_block(&self, txn: &TxnId, bound: &[u8]) -> Vec<u8> {
        self.with_prefix(&[&[KIND_STAGED], &txn.0[..], bound].concat())
    }

    /// Returns a key that sorts after all staged blocks of a transaction.
    pub(crate) fn staged_blocks_end(&self, txn: &TxnId) -> Vec<u8> {
        self.staged_block(txn, &[0xff; 2])
    }

    /// Returns the key range of all staged blocks.
    pub(crate) fn staged_bounds(&self) -> (Vec<u8>, Vec<u8>) {
        (self.with_prefix(&[KIND_STAGED]), self.with_prefix(&[KIND_STAGED + 1]))
    }

    /// Returns the suffix of a scan's bound. One outside this generation becomes a suffix before or after all others.
    pub(crate) fn clamped_suffix<'a>(&self, bound: &'a [u8]) -> &'a [u8] {
        self.suffix(bound).unwrap_or_else(|_| if *bound < *self.with_prefix(&[]) { &[] } else { &[0xff] })
    }

    /// Returns the key range that holds this generation, one complete copy of a group's state.
    pub(crate) fn generation_bounds(&self) -> (Vec<u8>, Vec<u8>) {
        (generation_prefix(self.group, self.generation), generation_prefix(self.group, self.generation + 1))
    }

    /// Returns the two key ranges that cover all other generations (copies) of the group's state.
    pub(crate) fn other_generation_ranges(&self) -> [(Vec<u8>, Vec<u8>); 2] {
        let mut end = self.group.0.to_be_bytes().to_vec();
        end.extend_from_slice(&[0xff; 17]);
        [
            (generation_prefix(self.group, 1), generation_prefix(self.group, self.generation)),
            (generation_prefix(self.group, self.generation + 1), end),
        ]
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const KEYS: StateKeys = StateKeys { group: GroupId(7), generation: 2 };

    proptest! {
        #[test]
        fn versions_sort_by_key_then_newest_first(
            a in proptest::collection::vec(prop_oneof![Just(0u8), Just(1), Just(0xff), any::<u8>()], 0..6),
            b in proptest::collection::vec(prop_oneof![Just(0u8), Just(1), Just(0xff), any::<u8>()], 0..6),
            at in any::<u64>(),
            bt in any::<u64>(),
        ) {
            let (ka, kb) = (KEYS.version_key(&a, Timestamp(at)), KEYS.version_key(&b, Timestamp(bt)));
            prop_assert_eq!(ka.cmp(&kb), a.cmp(&b).then(bt.cmp(&at)));
            let decoded = decode_data_suffix(KEYS.suffix(&ka).unwrap()).unwrap();
            prop_assert_eq!(decoded, (a.clone(), Timestamp(at)));
            prop_assert!(KEYS.versions_start(&a) <= ka && ka < KEYS.versions_end(&a) && KEYS.versions_end(&a) < KEYS.outcomes_start());
            prop_assert_eq!(crate::kv::stem(&ka), KEYS.versions_start(&a));
            prop_assert_eq!(crate::kv::after_stem(&ka), KEYS.versions_end(&a));
            if a < b {
                prop_assert!(KEYS.versions_end(&a) <= KEYS.versions_start(&b));
            }
        }

        #[test]
        fn decoder_never_panics(bytes in proptest::collection::vec(any::<u8>(), 0..40)) {
            let _ = decode_data_suffix(&bytes);
            let _ = KEYS.suffix(&bytes);
        }
    }

    #[test]
    fn other_generations_exclude_metadata_and_current_generation() {
        let inside = |key: &[u8]| {
            KEYS.other_generation_ranges().iter().any(|(start, end)| start.as_slice() <= key && key < end.as_slice())
        };
        assert!(!inside(&meta_key(KEYS.group)));
        assert!(!inside(&KEYS.version_key(b"k", Timestamp(1))));
        assert!(!inside(&KEYS.outcome(&TxnId([0xff; 16]))));
        for generation in [1, 3, u64::MAX] {
            assert!(inside(&StateKeys { generation, ..KEYS }.version_key(b"k", Timestamp(1))));
        }
        assert!(!inside(&StateKeys { group: GroupId(8), generation: 1 }.version_key(b"k", Timestamp(1))));
    }
}
