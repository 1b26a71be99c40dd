//! What nobody can read any more, and how a store gets rid of it by itself (from cluster version 2 on).
//!
//! ```text
//!   a@9 = x      live
//!   ───────────  safe point 8
//!   a@7 = y      live: reading at 8 finds it
//!   a@3 = z      dead: may go whenever it is met, by a compaction
//!   b@6 gone     a removal: may go only after all that it hides, by a Sweep
//!   b@2 = q      dead
//! ```
//!
//! Each replica drops garbage when it likes, so nothing may depend on whether it is still there. A store that drops pairs
//! from under its views, or regardless of what a crash leaves, must use a rule that is no newer than its oldest view and
//! than its durable state. A rule names its generation, so it leaves alone a snapshot that is being received.

use crate::codec::{StateKeys, StateMeta, Version, decode_outcome, meta_key, open, outcome_of, split_version};
use crate::kv::{StateStore, StoreError, View, WriteBatch, stem};
use crate::request::Timestamp;
use crate::version::VERSION_2;
use rockpool_proto::GroupId;

/// Deletions that a sweep writes at once; commits wait meanwhile.
const DELETIONS_PER_WRITE: usize = 256;

/// The rule that says which stored pairs of a group are garbage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Garbage {
    pub(crate) keys: StateKeys,
    pub(crate) safe_point: Timestamp,
}

impl Garbage {
    /// In version 1 the log says what goes and when: for the store, nothing is garbage.
    pub(crate) fn of(group: GroupId, meta: &StateMeta) -> Garbage {
        let safe_point = if meta.version >= VERSION_2 { meta.safe_point } else { Timestamp::ZERO };
        Garbage { keys: StateKeys { group, generation: meta.generation }, safe_point }
    }

    /// The rule of the state that `get` reads; none while nothing in it can be garbage.
    pub fn read(
        group: GroupId,
        get: impl FnOnce(&[u8]) -> Result<Option<Vec<u8>>, StoreError>,
    ) -> Result<Option<Garbage>, StoreError> {
        let meta = get(&meta_key(group))?.map(|value| StateMeta::from_value(group, &value)).transpose()?;
        Ok(meta.map(|meta| Garbage::of(group, &meta)).filter(|rule| rule.safe_point > Timestamp::ZERO))
    }

    /// Starts on a run of pairs.
    pub fn filter(self) -> GarbageFilter {
        GarbageFilter { rule: self, settled: Vec::new() }
    }
}

/// What a stored pair is by a [`Garbage`] rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    /// It stays. So does what is damaged, for the scrub to find.
    Live,
    /// A tombstone behind the safe point. Older versions that the filter was not shown would come back without it.
    Removal,
    /// It may go.
    Dead,
}

/// Judges pairs that come in ascending order. They need not be all there are: who is shown fewer drops fewer.
#[derive(Clone, Debug)]
pub struct GarbageFilter {
    rule: Garbage,
    /// The stem of the last key that has a sound version behind the safe point.
    settled: Vec<u8>,
}

impl GarbageFilter {
    /// What the next pair is.
    pub fn judge(&mut self, key: &[u8], value: &[u8]) -> Fate {
        let Ok(suffix) = self.rule.keys.suffix(key) else { return Fate::Live };
        if outcome_of(suffix).is_some() {
            return match open(key, value).and_then(|payload| decode_outcome(key, payload)) {
                Ok((_, marked)) if marked < self.rule.safe_point => Fate::Dead,
                _ => Fate::Live,
            };
        }
        let behind = split_version(suffix).filter(|(_, timestamp)| *timestamp <= self.rule.safe_point);
        let Some((stem, _)) = behind else { return Fate::Live };
        if self.settled == stem {
            return Fate::Dead;
        }
        let Ok(version) = open(key, value).and_then(|payload| Version::decode(key, payload)) else { return Fate::Live };
        stem.clone_into(&mut self.settled);
        if version == Version::Tombstone { Fate::Removal } else { Fate::Live }
    }
}

/// A slow walk through a group's state for what a filter can't do: it deletes removed keys, and finds garbage that no
/// compaction comes by. It rests after a round in which the rule stayed the same.
#[derive(Debug, Default)]
pub struct Sweep {
    /// Where the round goes on.
    cursor: Option<Vec<u8>>,
    /// The rule with which the last round began.
    round: Option<Garbage>,
}

/// What a step of a [`Sweep`] passed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Swept {
    /// The rule that it judged by.
    pub rule: Garbage,
    /// Where it began.
    pub start: Vec<u8>,
    /// Where it ended, exclusive.
    pub end: Vec<u8>,
    /// Bytes of keys and values.
    pub bytes: usize,
    /// Those of them that are garbage, deleted by now or not.
    pub garbage_bytes: usize,
}

impl Sweep {
    /// Walks on for `bytes_max` and to the end of that key; none while it rests. Its deletions are ordinary writes: views
    /// don't see them, and no crash keeps them without the safe point that allowed them.
    pub fn step(
        &mut self,
        store: &dyn StateStore,
        group: GroupId,
        bytes_max: usize,
    ) -> Result<Option<Swept>, StoreError> {
        let view = store.view()?;
        let Some(rule) = Garbage::read(group, |key| view.get(key))? else { return Ok(None) };
        if self.cursor.is_none() && self.round.replace(rule) == Some(rule) {
            return Ok(None);
        }
        let (first, last) = rule.keys.bounds();
        let start = self.cursor.get_or_insert_default().clone().max(first);
        let mut swept = Swept { rule, start, end: last.clone(), bytes: 0, garbage_bytes: 0 };
        walk(store, &*view, &mut swept, bytes_max)?;
        self.cursor = (swept.end != last).then(|| swept.end.clone());
        Ok(Some(swept))
    }

    /// Has it make one more round: garbage that it found had to stay.
    pub fn again(&mut self) {
        self.round = None;
    }
}

fn walk(store: &dyn StateStore, view: &dyn View, swept: &mut Swept, bytes_max: usize) -> Result<(), StoreError> {
    let (mut filter, mut batch) = (swept.rule.filter(), WriteBatch::new());
    let (mut previous, mut tombstone) = (Vec::new(), None);
    for pair in view.scan_once(&swept.start, &swept.end) {
        let (key, value) = pair?;
        if stem(&key) != stem(&previous) {
            if swept.bytes >= bytes_max {
                swept.end = key;
                break;
            }
            // The tombstone goes last, so a crash between two writes brings nothing back.
            if let Some(tombstone) = tombstone.take() {
                batch.delete(tombstone);
            }
        }
        let (fate, bytes) = (filter.judge(&key, &value), key.len() + value.len());
        swept.bytes += bytes;
        swept.garbage_bytes += if fate == Fate::Live { 0 } else { bytes };
        match fate {
            Fate::Removal => tombstone = Some(key.clone()),
            Fate::Dead if tombstone.is_some() => batch.delete(key.clone()),
            Fate::Dead | Fate::Live => {}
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
