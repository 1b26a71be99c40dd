//! One replica's data in a key range: reading it, digesting it, and computing the writes that repair it.

use crate::codec::{
    Digest, Payloads, RangeSummary, ScrubRange, StateKeys, Version, add_checksum, decode_data_suffix, decode_outcome,
    is_outcome, outcome_txn_id, split_version, verify_checksum,
};
use crate::kv::{StoreError, View, WriteBatch, after_stem};
use crate::request::Timestamp;
use crate::state::{GarbageRule, GarbageStatus};
use bytes::Bytes;

/// A key suffix (the part after group and generation) that sorts after every key of a replica's state.
pub(super) const KEY_SUFFIX_UPPER_BOUND: Bytes = Bytes::from_static(&[0xff]);
/// The maximum number of bytes of a key shown in the scrub's findings and errors.
const NAME_BYTES_MAX: usize = 120;

/// Returns the key without its timestamp, if it is an MVCC version at or before the garbage collection safe point.
fn stem_before_safe_point(key: &[u8], safe_point: Timestamp) -> Option<&[u8]> {
    split_version(key).filter(|(_, timestamp)| *timestamp <= safe_point).map(|(stem, _)| stem)
}

/// Returns the nearest valid range boundary at or before `key`. A key's versions at or before the safe point stay in
/// one range, since the newest determines whether the others are garbage.
pub(super) fn range_boundary(key: &Bytes, safe_point: Timestamp) -> Bytes {
    stem_before_safe_point(key, safe_point)
        .map_or_else(|| key.clone(), |stem| [stem, &(!safe_point.0).to_be_bytes()].concat().into())
}

/// Formats a key for messages.
pub(super) fn name(key: &[u8]) -> String {
    let shown = |key: &[u8]| key[..key.len().min(NAME_BYTES_MAX)].escape_ascii().to_string();
    match (decode_data_suffix(key), outcome_txn_id(key)) {
        (Ok((key, timestamp)), _) => format!("\"{}\"@{timestamp}", shown(&key)),
        (_, Some(txn)) => format!("the outcome of {txn}"),
        _ if key.is_empty() => "the start".to_owned(),
        _ if KEY_SUFFIX_UPPER_BOUND == key => "the end".to_owned(),
        _ => format!("\"{}\"", shown(key)),
    }
}

/// Returns the commit timestamp if this pair is the outcome record of a committed transaction.
fn committed_at(key: &[u8], payload: &[u8]) -> Option<Timestamp> {
    if is_outcome(key) { decode_outcome(key, payload).ok()?.0 } else { None }
}

/// Returns true if every replica must have this pair. That excludes a tombstone at or before the safe point, which may
/// have been collected, and an abort record, which has no log index. Both are copied in repairs but not compared.
fn must_match_across_replicas(key: &[u8], payload: &[u8], safe_point: Timestamp) -> bool {
    if is_outcome(key) {
        return committed_at(key, payload).is_some();
    }
    stem_before_safe_point(key, safe_point).is_none() || Version::decode(key, payload) != Ok(Version::Tombstone)
}

pub(super) fn compute_digest(pairs: &Payloads, safe_point: Timestamp) -> Digest {
    let (mut hasher, mut count) = (crc32fast::Hasher::new(), 0);
    for (key, payload) in pairs.iter().filter(|(key, payload)| must_match_across_replicas(key, payload, safe_point)) {
        count += 1;
        for part in [key, payload] {
            hasher.update(&(part.len() as u64).to_le_bytes());
            hasher.update(part);
        }
    }
    Digest { count, checksum: hasher.finalize() }
}

/// One replica's data in a key range, excluding garbage and commits after the log index being compared.
#[derive(Clone, Debug)]
pub(super) struct RangeData {
    pub(super) keys: StateKeys,
    pub(super) slice: ScrubRange,
    pub(super) pairs: Payloads,
    /// Keys whose checksum does not match.
    damaged: Vec<Bytes>,
    /// The store's error message, if it could not read the whole range.
    unreadable: Option<String>,
    pub(super) bytes_read: usize,
}

impl RangeData {
    /// Reads a key range, shortening it to about `bytes_max`.
    pub(super) fn read(
        view: &dyn View,
        keys: StateKeys,
        slice: ScrubRange,
        bytes_max: usize,
    ) -> Result<RangeData, StoreError> {
        let ScrubRange { safe_point, last_commit, .. } = slice;
        // Staged blocks come and go, so replicas at different log indexes can't compare them.
        let end = keys.with_prefix(&slice.end).min(keys.staged_bounds().0);
        let stored = view.scan_once(&keys.with_prefix(&slice.start), &end);
        let mut piece =
            RangeData { keys, slice, pairs: Payloads::new(), damaged: Vec::new(), unreadable: None, bytes_read: 0 };
        let (mut filter, mut previous) = (GarbageRule { keys, safe_point }.filter(), piece.slice.start.clone());
        for pair in stored {
            let (full, value) = match pair {
                Err(StoreError::Corrupt { what }) => return Ok(RangeData { unreadable: Some(what), ..piece }),
                other => other?,
            };
            let key = Bytes::copy_from_slice(keys.suffix(&full).unwrap_or(&full));
            if piece.bytes_read >= bytes_max && range_boundary(&key, safe_point) > previous {
                piece.slice.end = range_boundary(&key, safe_point);
                break;
            }
            previous = key.clone();
            piece.bytes_read += full.len() + value.len();
            let later = split_version(&key).is_some_and(|(_, timestamp)| timestamp > last_commit);
            let last_damaged = piece.damaged.last().and_then(|damaged| stem_before_safe_point(damaged, safe_point));
            let hidden = last_damaged.is_some_and(|stem| key.starts_with(stem));
            if later || hidden || filter.classify(&full, &value) == GarbageStatus::Dead {
                continue;
            }
            match verify_checksum(&full, &value) {
                Ok(payload) if committed_at(&key, payload).is_some_and(|timestamp| timestamp > last_commit) => {}
                Ok(payload) => drop(piece.pairs.insert(key, Bytes::copy_from_slice(payload))),
                Err(_) => piece.damaged.push(key),
            }
        }
        Ok(piece)
    }

    pub(super) fn is_intact(&self) -> bool {
        self.damaged.is_empty() && self.unreadable.is_none()
    }

    pub(super) fn summary(&self) -> RangeSummary {
        let mut keys: Vec<&Bytes> = self.pairs.keys().chain(&self.damaged).collect();
        keys.sort();
        RangeSummary {
            end: self.slice.end.clone(),
            // Report a split point even for a single key, since another replica may hold a different single key.
            middle: keys.get(keys.len() / 2).map(|key| range_boundary(key, self.slice.safe_point)),
            digest: self.is_intact().then(|| compute_digest(&self.pairs, self.slice.safe_point)),
        }
    }

    /// Describes the range for messages: by its key if it has only one, otherwise by its bounds.
    pub(super) fn name(&self) -> String {
        let bounds = format!("the range from {} to {}", name(&self.slice.start), name(&self.slice.end));
        let mut keys = self.damaged.iter().chain(self.pairs.keys());
        match (&self.unreadable, keys.next(), keys.next()) {
            (Some(what), ..) => format!("{bounds} ({what})"),
            (None, Some(key), None) => name(key),
            _ => bounds,
        }
    }

    fn put_with_checksum(&self, batch: &mut WriteBatch, key: &[u8], payload: &[u8]) {
        let full = self.keys.with_prefix(key);
        let value = add_checksum(&full, payload);
        batch.put(full, value);
    }

    /// Returns the batch that writes `pairs` into the rebuilt store.
    pub(super) fn copy(&self, pairs: &Payloads) -> WriteBatch {
        let mut batch = WriteBatch::new();
        pairs.iter().for_each(|(key, payload)| self.put_with_checksum(&mut batch, key, payload));
        batch
    }

    /// Returns the writes that make this range match `wanted`, and a description of each defect. An intact pair that
    /// the majority lacks is never deleted, since it may be the last copy. Its name is returned as the error instead.
    pub(super) fn plan_repair(&self, wanted: &Payloads) -> Result<(WriteBatch, Vec<String>), String> {
        let safe_point = self.slice.safe_point;
        let (mut batch, mut wrong) = (WriteBatch::new(), Vec::new());
        for (key, payload) in self.pairs.iter().filter(|(key, _)| !wanted.contains_key(*key)) {
            let stem = stem_before_safe_point(key, safe_point);
            let next = wanted.range(range_boundary(key, safe_point)..).next();
            match next.filter(|(theirs, _)| stem.is_some_and(|stem| theirs.starts_with(stem))) {
                // This replica has an old version of a key that the majority lacks. It is visible only because the
                // newer version that shadows it is missing here.
                Some((theirs, hiding)) if theirs < key => {
                    if !must_match_across_replicas(theirs, hiding, safe_point) {
                        wrong.push(format!("the tombstone {} was missing", name(theirs)));
                    }
                }
                None if !must_match_across_replicas(key, payload, safe_point) => {}
                _ => return Err(name(key)),
            }
        }
        for key in &self.damaged {
            wrong.push(format!("{} was damaged", name(key)));
            let full = self.keys.with_prefix(key);
            match stem_before_safe_point(key, safe_point) {
                Some(_) => batch.delete_range(full.clone(), after_stem(&full)),
                None => batch.delete(full),
            }
        }
        for (key, payload) in wanted.iter().filter(|(key, payload)| self.pairs.get(*key) != Some(payload)) {
            self.put_with_checksum(&mut batch, key, payload);
            let named = self.unreadable.is_some() || self.damaged.binary_search(key).is_ok();
            if !named && must_match_across_replicas(key, payload, safe_point) {
                let how = if self.pairs.contains_key(key) { "differed" } else { "was missing" };
                wrong.push(format!("{} {how}", name(key)));
            }
        }
        wrong.extend(self.unreadable.is_some().then(|| format!("{} could not be read", self.name())));
        Ok((batch, wrong))
    }
}
