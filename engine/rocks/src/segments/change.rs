//! The payload of a segment write: for each batch, the resulting state of its group's log and the new entries.
//!
//! ```text
//!   change   group, identity, term, vote, commit, truncation index and term, last index, count    8 bytes each
//!   entry    term (8), kind (1), length (4), data, length (4), context                 the last is at last index
//! ```
//!
//! A change records a batch's result rather than its request, so it can be replayed without the earlier segments.

use bytes::{Buf, BufMut, Bytes};
use rockpool_engine::kv::{EntryKind, HardState, LogBatch, LogEntry, LogImage, StoreError, check_entries};
use rockpool_proto::{GroupId, LogIndex, Term};
use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU64;
use std::sync::Arc;

/// The highest log index of each group in one segment. The segment can be dropped once every group's log is truncated
/// up to that index.
pub(super) type SegmentIndexes = BTreeMap<GroupId, LogIndex>;

/// Records that a segment holds a group's entries up to `last`.
pub(super) fn record_last_index(reach: &mut SegmentIndexes, group: GroupId, last: LogIndex) {
    let highest = reach.entry(group).or_default();
    *highest = last.max(*highest);
}

/// A group's log metadata, without the entries' payloads.
#[derive(Clone, Default)]
pub(super) struct LogMetadata {
    identity: Option<NonZeroU64>,
    hard_state: HardState,
    pub(super) truncated_to: (LogIndex, Term),
    last_index: LogIndex,
    /// The first index of each term's run of entries. The list is copy-on-write, since every log write clones the
    /// metadata and few writes change the list.
    terms: Arc<Vec<(LogIndex, Term)>>,
}

impl LogMetadata {
    pub(super) fn from_image(image: &LogImage) -> Self {
        let LogImage { identity, hard_state, truncated_to, .. } = *image;
        let mut outline =
            LogMetadata { identity, hard_state, truncated_to, last_index: truncated_to.0, terms: Arc::default() };
        outline.append(&image.entries);
        outline
    }

    /// Updates the metadata for a batch, rejecting entries that would leave a gap.
    pub(super) fn apply_batch(&mut self, batch: &LogBatch) -> Result<(), StoreError> {
        self.identity = batch.identity.or(self.identity);
        self.hard_state = batch.hard_state.unwrap_or(self.hard_state);
        if let Some((index, term)) = batch.truncate_to
            && index > self.truncated_to.0
        {
            let terms = Arc::make_mut(&mut self.terms);
            match terms.iter().rposition(|(from, _)| *from <= index) {
                Some(run) if index <= self.last_index && terms[run].1 == term => drop(terms.drain(..run)),
                _ => {
                    terms.clear();
                    self.last_index = index;
                }
            }
            self.truncated_to = (index, term);
        }
        check_entries(batch, self.truncated_to.0, self.last_index)?;
        self.append(&batch.entries);
        Ok(())
    }

    fn append(&mut self, entries: &[LogEntry]) {
        for entry in entries {
            if entry.index <= self.last_index {
                Arc::make_mut(&mut self.terms).retain(|(from, _)| *from < entry.index);
            }
            if self.terms.last().is_none_or(|(_, term)| *term != entry.term) {
                Arc::make_mut(&mut self.terms).push((entry.index, entry.term));
            }
            self.last_index = entry.index;
        }
    }

    /// Appends a change record to `write`: this metadata and the new `entries`.
    pub(super) fn encode_change_record(&self, group: GroupId, entries: &[LogEntry], write: &mut Vec<u8>) {
        let (HardState { term, vote, commit }, (cut, cut_term)) = (self.hard_state, self.truncated_to);
        let (identity, count) = (self.identity.map_or(0, NonZeroU64::get), entries.len() as u64);
        for number in [group.0, identity, term.0, vote, commit.0, cut.0, cut_term.0, self.last_index.0, count] {
            write.put_u64_le(number);
        }
        for entry in entries {
            write.put_u64_le(entry.term.0);
            write.put_u8(match entry.kind {
                EntryKind::Normal => 0,
                EntryKind::Membership => 1,
            });
            for bytes in [&entry.data, &entry.context] {
                write.put_u32_le(bytes.len() as u32);
                write.put_slice(bytes);
            }
        }
    }
}

/// A decoded change record.
pub(super) struct Change {
    /// The group's metadata after the change, and only the new entries.
    pub(super) image: LogImage,
    /// The log's last index after the change.
    pub(super) last: LogIndex,
}

/// Decodes the change records of one write. Returns `None` if it is malformed.
pub(super) fn decode_changes(mut write: Bytes) -> Option<Vec<Change>> {
    let mut changes = Vec::new();
    while !write.is_empty() {
        let mut next = || write.try_get_u64_le().ok();
        let (group, identity) = (GroupId(next()?), NonZeroU64::new(next()?));
        let hard_state = HardState { term: Term(next()?), vote: next()?, commit: LogIndex(next()?) };
        let (truncated_to, last) = ((LogIndex(next()?), Term(next()?)), LogIndex(next()?));
        let retained = last.0.checked_sub(next()?)?;
        let entries = (retained..last.0).map(|before| decode_entry(LogIndex(before + 1), &mut write));
        let image = LogImage { group, identity, hard_state, truncated_to, entries: entries.collect::<Option<_>>()? };
        changes.push(Change { image, last });
    }
    Some(changes)
}

/// The Raft logs rebuilt from the change records replayed so far.
pub(super) struct LogReplay {
    logs: BTreeMap<GroupId, Change>,
    /// The groups whose records may have been among lost writes.
    known: BTreeSet<GroupId>,
    has_gap: bool,
}

impl LogReplay {
    pub(super) fn expecting(groups: impl Iterator<Item = GroupId>) -> Self {
        LogReplay { logs: BTreeMap::new(), known: groups.collect(), has_gap: false }
    }

    pub(super) fn apply(&mut self, mut change: Change) {
        let (group, retained) = (change.image.group, change.last.0 - change.image.entries.len() as u64);
        let mut entries = self.logs.remove(&group).map_or_else(Vec::new, |before| before.image.entries);
        while entries.pop_if(|entry| entry.index.0 > retained).is_some() {}
        entries.drain(..entries.partition_point(|entry| entry.index <= change.image.truncated_to.0));
        entries.append(&mut change.image.entries);
        change.image.entries = entries;
        self.logs.insert(group, change);
    }

    /// Discards everything replayed so far, because a lost write may have changed it.
    pub(super) fn forget(&mut self) {
        self.known.extend(std::mem::take(&mut self.logs).into_keys());
        self.has_gap = true;
    }

    /// Returns the rebuilt Raft logs. One that lacks its first entries counts as truncated, if it still includes the
    /// group's entry in `flushed`. Otherwise that group is returned as the error.
    pub(super) fn finish(self, flushed: &BTreeMap<GroupId, (LogIndex, Term)>) -> Result<Vec<LogImage>, GroupId> {
        if let Some(group) = self.known.iter().find(|group| self.has_gap && !self.logs.contains_key(group)) {
            return Err(*group);
        }
        let whole = |Change { mut image, last }| {
            if let (Some(first), Some(&(index, term))) = (image.entries.first(), flushed.get(&image.group))
                && first.index > image.truncated_to.0.next()
                && (first.index < index || (first.index, first.term) == (index, term))
            {
                let first = image.entries.remove(0);
                image.truncated_to = (first.index, first.term);
            }
            let due = (image.truncated_to.0.0..last.0).map(|before| before + 1);
            if image.entries.iter().map(|entry| entry.index.0).eq(due) { Ok(image) } else { Err(image.group) }
        };
        self.logs.into_values().map(whole).collect()
    }
}

pub(super) fn decode_entry(index: LogIndex, write: &mut Bytes) -> Option<LogEntry> {
    let term = Term(write.try_get_u64_le().ok()?);
    let kind = match write.try_get_u8().ok()? {
        0 => EntryKind::Normal,
        1 => EntryKind::Membership,
        _ => return None,
    };
    let mut bytes = || {
        let length = write.try_get_u32_le().ok()? as usize;
        (length <= write.len()).then(|| write.split_to(length))
    };
    Some(LogEntry { index, term, kind, data: bytes()?, context: bytes()? })
}
