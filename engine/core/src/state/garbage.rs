//! MVCC garbage collection by the store itself, used from cluster version 2.
//!
//! ```text
//!   a@9 = x      live
//!   ───────────  safe point 8
//!   a@7 = y      live: visible to a read at 8
//!   a@3 = z      dead: any compaction may drop it
//!   b@6 deleted  tombstone: a Sweep drops it, after all the versions it shadows
//!   b@2 = q      dead
//! ```
//!
//! Each replica drops garbage on its own schedule, so no behaviour may depend on whether it still exists. A store whose
//! drops affect open views, or survive a crash, must use a rule no newer than its oldest view and its durable state. A
//! rule applies to one generation, so it does not touch an incoming snapshot.

use crate::codec::{
    StateKeys, StateMeta, Version, decode_outcome, is_outcome, meta_key, split_version, verify_checksum,
};
use crate::kv::{StateStore, StoreError, View, WriteBatch, stem};
use crate::request::Timestamp;
use crate::version::VERSION_2;
use rockpool_proto::GroupId;

/// The maximum number of deletions in one write of the garbage sweep. Such a write blocks commits while it runs.
const DELETIONS_PER_WRITE: usize = 256;

/// The rule that decides which of a group's stored pairs are garbage. It consists of the state's live generation and
/// its safe point.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GarbageRule {
    pub(crate) keys: StateKeys,
    pub(crate) safe_point: Timestamp,
}

impl GarbageRule {
    /// Returns the rule for a state. At cluster version 1 the log drives collection, so the rule matches nothing.
    pub(crate) fn of(group: GroupId, meta: &StateMeta) -> GarbageRule {
        let safe_point = if meta.version >= VERSION_2 { meta.safe_point } else { Timestamp::ZERO };
        GarbageRule { keys: StateKeys { group, generation: meta.generation }, safe_point }
    }

    /// Reads the garbage rule of a state through `get`. Returns `None` while nothing can be garbage.
    pub fn read(
        group: GroupId,
        get: impl FnOnce(&[u8]) -> Result<Option<Vec<u8>>, StoreError>,
    ) -> Result<Option<GarbageRule>, StoreError> {
        let meta = get(&meta_key(group))?.map(|value| StateMeta::from_value(group, &value)).transpose()?;
        Ok(meta.map(|meta| GarbageRule::of(group, &meta)).filter(|rule| rule.safe_point > Timestamp::ZERO))
    }

    /// Creates a filter that applies this rule to a sorted run of pairs.
    pub fn filter(self) -> GarbageFilter {
        GarbageFilter { rule: self, settled: Vec::new() }
    }
}

/// The classification of a stored pair under a [`GarbageRule`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GarbageStatus {
    /// The pair must be kept. This includes corrupt pairs, so that the scrub finds them.
    Live,
    /// A tombstone at or before the safe point. Dropping it could resurrect older versions that the filter has not
    /// seen.
    Removal,
    /// The pair may be dropped.
    Dead,
}

/// Classifies pairs in ascending key order. Seeing only a subset is safe: the filter then drops less.
#[derive(Clone, Debug)]
pub struct GarbageFilter {
    rule: GarbageRule,
    /// The last key, without its timestamp, that had an intact MVCC version at or before the safe point.
    settled: Vec<u8>,
}

impl GarbageFilter {
    /// Classifies the next pair.
    pub fn classify(&mut self, key: &[u8], value: &[u8]) -> GarbageStatus {
        let Ok(suffix) = self.rule.keys.suffix(key) else { return GarbageStatus::Live };
        if is_outcome(suffix) {
            return match verify_checksum(key, value).and_then(|payload| decode_outcome(key, payload)) {
                Ok((_, marked)) if marked < self.rule.safe_point => GarbageStatus::Dead,
                _ => GarbageStatus::Live,
            };
        }
        let behind = split_version(suffix).filter(|(_, timestamp)| *timestamp <= self.rule.safe_point);
        let Some((stem, _)) = behind else { return GarbageStatus::Live };
        if self.settled == stem {
            return GarbageStatus::Dead;
        }
        let Ok(version) = verify_checksum(key, value).and_then(|payload| Version::decode(key, payload)) else {
            return GarbageStatus::Live;
        };
        stem.clone_into(&mut self.settled);
        if version == Version::Tombstone { GarbageStatus::Removal } else { GarbageStatus::Live }
    }
}

/// An incremental scan of a group's state that complements the compaction filter: it deletes tombstoned keys and finds
/// garbage that no compaction reaches. It pauses after a full round until the rule changes.
#[derive(Debug, Default)]
pub struct Sweep {
    /// The key at which the current garbage sweep over the state continues.
    cursor: Option<Vec<u8>>,
    /// The garbage rule with which the last sweep over the state began.
    round: Option<GarbageRule>,
}

/// The key range and statistics of one [`Sweep`] step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SweptRange {
    /// The garbage rule that was applied.
    pub rule: GarbageRule,
    /// The start of the scanned range, inclusive.
    pub start: Vec<u8>,
    /// The end of the scanned range, exclusive.
    pub end: Vec<u8>,
    /// The total size of the keys and values scanned.
    pub bytes: usize,
    /// The size of the garbage found, whether or not it was deleted.
    pub garbage_bytes: usize,
}

impl Sweep {
    /// Sweeps about `bytes_max` more of the state, up to the end of a key's versions. Returns `None` while the sweep is
    /// paused. Deletions are ordinary writes, so they do not affect existing views, and are never durable without the
    /// safe point that allowed them.
    pub fn step(
        &mut self,
        store: &dyn StateStore,
        group: GroupId,
        bytes_max: usize,
    ) -> Result<Option<SweptRange>, StoreError> {
        let view = store.view()?;
        let Some(rule) = GarbageRule::read(group, |key| view.get(key))? else { return Ok(None) };
        if self.cursor.is_none() && self.round.replace(rule) == Some(rule) {
            return Ok(None);
        }
        let (first, last) = rule.keys.generation_bounds();
        let start = self.cursor.get_or_insert_default().clone().max(first);
        let mut swept = SweptRange { rule, start, end: last.clone(), bytes: 0, garbage_bytes: 0 };
        sweep_range(store, &*view, &mut swept, bytes_max)?;
        self.cursor = (swept.end != last).then(|| swept.end.clone());
        Ok(Some(swept))
    }

    /// Schedules another sweep over the state, because garbage that was found could not be dropped yet.
    pub fn schedule_round(&mut self) {
        self.round = None;
    }
}

fn sweep_range(
    store: &dyn StateStore,
    view: &dyn View,
    swept: &mut SweptRange,
    bytes_max: usize,
) -> Result<(), StoreError> {
    let (mut filter, mut batch) = (swept.rule.filter(), WriteBatch::new());
    let (mut previous, mut tombstone) = (Vec::new(), None);
    for pair in view.scan_once(&swept.start, &swept.end) {
        let (key, value) = pair?;
        if stem(&key) != stem(&previous) {
            if swept.bytes >= bytes_max {
                swept.end = key;
                break;
            }
            // Delete the tombstone last, so that a crash between two writes cannot resurrect older versions.
            if let Some(tombstone) = tombstone.take() {
                batch.delete(tombstone);
            }
        }
        let (status, bytes) = (filter.classify(&key, &value), key.len() + value.len());
        swept.bytes += bytes;
        swept.garbage_bytes += if status == GarbageStatus::Live { 0 } else { bytes };
        match status {
            GarbageStatus::Removal => tombstone = Some(key.clone()),
            GarbageStatus::Dead if tombstone.is_some() => batch.delete(key.clone()),
            GarbageStatus::Dead | GarbageStatus::Live => {}
        }
        if batch.ops().len() >= DELETIONS_PER_WRITE {
            store.write(&std::mem::take(&mut batch))?;
        }
        previous = key;
    }
    if let Some(tombstone) = tombstone {
        batch.delete(tombstone);
    }
    if batch.is_empty() { Ok(()) } else { store.write(&batch) }
}
