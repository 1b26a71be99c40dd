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
use std::collections::BTreeMap;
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

/// The Raft logs rebuilt from the change records replayed so far, each with its expected last index.
#[derive(Default)]
pub(super) struct LogReplay(BTreeMap<GroupId, (LogImage, LogIndex)>);

impl LogReplay {
    /// Replays the change records in one write to a segment. Returns `None` if the write is malformed.
    pub(super) fn replay_write(&mut self, mut write: Bytes, reach: &mut SegmentIndexes) -> Option<()> {
        while !write.is_empty() {
            let mut next = || write.try_get_u64_le().ok();
            let group = GroupId(next()?);
            let (image, last) = self.0.entry(group).or_insert_with(|| (LogImage::new(group), LogIndex(0)));
            image.identity = NonZeroU64::new(next()?);
            image.hard_state = HardState { term: Term(next()?), vote: next()?, commit: LogIndex(next()?) };
            image.truncated_to = (LogIndex(next()?), Term(next()?));
            *last = LogIndex(next()?);
            let retained = last.0.checked_sub(next()?)?;
            while image.entries.pop_if(|entry| entry.index.0 > retained).is_some() {}
            let cut = image.entries.iter().take_while(|entry| entry.index <= image.truncated_to.0).count();
            image.entries.drain(..cut);
            for before in retained..last.0 {
                image.entries.push(decode_entry(LogIndex(before + 1), &mut write)?);
            }
            if retained < last.0 {
                record_last_index(reach, group, *last);
            }
        }
        Some(())
    }

    /// Returns the rebuilt Raft logs. If a group's entries are incomplete, returns that group as the error.
    pub(super) fn finish(self) -> Result<Vec<LogImage>, GroupId> {
        let whole = |(image, last): (LogImage, LogIndex)| {
            let due = (image.truncated_to.0.0..last.0).map(|before| before + 1);
            if image.entries.iter().map(|entry| entry.index.0).eq(due) { Ok(image) } else { Err(image.group) }
        };
        self.0.into_values().map(whole).collect()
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
