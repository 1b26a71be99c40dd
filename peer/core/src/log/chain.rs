//! The in-memory index of one device's hash chain: hashes and times, without bodies.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use rockpool_proto::limits::LOG_ENTRY_EXTRA_BYTES;

use super::fork::Fork;
use crate::entry::{EntryHash, Format, HybridTime, Kind, StoredEntry};

/// The most out-of-order entries buffered per chain.
pub(crate) const EARLY_ENTRIES_MAX: usize = 256;
/// The most bytes of out-of-order entries buffered per chain.
const EARLY_BYTES_MAX: usize = 1024 * 1024;

/// The in-memory summary of a log entry. The rest is on disk.
#[derive(Clone, Copy, Debug)]
pub(super) struct EntrySummary {
    pub(super) hash: EntryHash,
    /// The signed hybrid time, which increases along the chain.
    pub(super) time: HybridTime,
    /// The sort time: the signed time, limited to what is plausible.
    pub(super) place: HybridTime,
    pub(super) kind: Kind,
    pub(super) has_body: bool,
    /// The bytes charged to the author's storage quota.
    pub(super) bytes: u32,
}

/// Returns the bytes charged to a device's storage quota for an entry of this size.
pub(super) fn quota_cost(wire_bytes: usize) -> u32 {
    u32::try_from(wire_bytes as u64 + LOG_ENTRY_EXTRA_BYTES).unwrap_or(u32::MAX)
}

/// One device's entries in the log.
#[derive(Debug, Default)]
pub(super) struct Chain {
    pub(super) leaps: crate::entry::clock::LeapWatch,
    /// Entries up to this counter were deleted or skipped, as their author's checkpoint allows.
    gone: u64,
    /// The entries that were here when later ones were skipped, and their charge. They are shown, but not passed on.
    before_gap: BTreeMap<u64, EntrySummary>,
    bytes_before_gap: u64,
    /// The counter and `first_kept` of the checkpoint at which the chain starts, if any, and of each later one.
    checkpoints: VecDeque<(u64, u64)>,
    /// The entry at index `n` has counter `gone + n + 1`.
    known: Vec<EntrySummary>,
    /// The counter of the last format-1 entry; 0 if there is none.
    legacy_format_end: u64,
    /// The total charge of the entries, and that of those before the newest checkpoint.
    bytes: u64,
    archived_bytes: u64,
    /// The number of entries deleted by checkpoints since the indexes derived from them were last pruned.
    pub(super) forgotten: usize,
    early: BTreeMap<u64, StoredEntry>,
    /// The counter and hash of each entry of an abandoned branch -> the counter of the entry that replaces it.
    replaced: BTreeMap<(u64, EntryHash), u64>,
    /// Proof that the author signed two entries with one counter.
    pub(super) fork: Option<Box<Fork>>,
}

/// Why an entry cannot be the next one of its chain.
pub(super) enum ChainError {
    /// The entry's counter or previous hash does not follow the chain's last entry.
    Link,
    /// The entry's timestamp is not later than the previous entry's.
    Clock,
    /// The entry has format 1, but follows a format-2 entry.
    Format,
}

impl Chain {
    /// Returns the counter of the last entry.
    pub(super) fn last_counter(&self) -> u64 {
        self.gone + self.known.len() as u64
    }

    /// Returns the counter up to which entries were deleted by a checkpoint.
    pub(super) fn deleted_up_to(&self) -> u64 {
        self.gone
    }

    pub(super) fn is_empty(&self) -> bool {
        self.known.is_empty()
    }

    /// Returns the counter of the entry that carries the checkpoint at which the chain starts.
    pub(super) fn checkpoint_counter(&self) -> Option<u64> {
        self.checkpoints.front().map(|(counter, _)| *counter)
    }

    /// Returns the counter of the last format-1 entry, or 0 if there is none.
    pub(super) fn legacy_format_end(&self) -> u64 {
        if self.legacy_format_end > self.gone { self.legacy_format_end.min(self.last_counter()) } else { 0 }
    }

    pub(super) fn ends_in_format_1(&self) -> bool {
        !self.is_empty() && self.legacy_format_end() == self.last_counter()
    }

    fn index_of_counter(&self, counter: u64) -> Option<usize> {
        usize::try_from(counter.checked_sub(self.gone + 1)?).ok()
    }

    pub(super) fn summary_at(&self, counter: u64) -> Option<&EntrySummary> {
        match self.index_of_counter(counter) {
            Some(position) => self.known.get(position),
            None => self.before_gap.get(&counter),
        }
    }

    fn summary_mut(&mut self, counter: u64) -> Option<&mut EntrySummary> {
        match self.index_of_counter(counter) {
            Some(position) => self.known.get_mut(position),
            None => self.before_gap.get_mut(&counter),
        }
    }

    pub(super) fn has_gap(&self) -> bool {
        !self.before_gap.is_empty()
    }

    pub(super) fn summaries(&self) -> impl Iterator<Item = (u64, &EntrySummary)> + Clone {
        self.before_gap.iter().map(|(counter, known)| (*counter, known)).chain((self.gone + 1..).zip(&self.known))
    }

    pub(super) fn contains(&self, counter: u64, hash: EntryHash) -> bool {
        self.summary_at(counter).is_some_and(|known| known.hash == hash)
    }

    /// Returns the counter of the entry that replaces an entry of an abandoned branch.
    pub(super) fn replacement_of(&self, counter: u64, hash: EntryHash) -> Option<u64> {
        self.replaced.get(&(counter, hash)).copied()
    }

    /// Returns the counters of the entries that replace an abandoned entry with this counter.
    pub(super) fn replacements_at(&self, counter: u64) -> impl Iterator<Item = u64> {
        self.replaced.range((counter, EntryHash([0; 32]))..=(counter, EntryHash([u8::MAX; 32]))).map(|(_, by)| *by)
    }

    /// Returns the first counter to discard, if `entry` replaces the last entry of this chain.
    pub(super) fn abandoned_from(&self, entry: &StoredEntry) -> Option<u64> {
        let last = self.last_counter();
        let replaced = entry.replaces.iter().find(|it| it.counter == last && self.contains(last, it.hash))?;
        Some(replaced.first.max(self.gone + 1))
    }

    /// Returns the counter of the first entry that is not older than `time`.
    pub(super) fn first_counter_since(&self, time: HybridTime) -> u64 {
        self.gone + 1 + self.known.partition_point(|known| known.time < time) as u64
    }

    /// Records that an entry's body was added or deleted, and updates its quota charge.
    pub(super) fn set_body_presence(&mut self, counter: u64, has_body: bool, bytes: u32) {
        let Some(known) = self.summary_mut(counter) else { return };
        known.has_body = has_body;
        let before = std::mem::replace(&mut known.bytes, bytes);
        let recharge = |total: &mut u64| *total = *total - u64::from(before) + u64::from(bytes);
        if counter <= self.gone {
            return recharge(&mut self.bytes_before_gap);
        }
        if counter < self.first_retained_counter() {
            recharge(&mut self.archived_bytes);
        }
        recharge(&mut self.bytes);
    }

    /// Changes an entry's sort time, and returns the previous one.
    pub(super) fn set_sort_time(&mut self, counter: u64, place: HybridTime) -> Option<HybridTime> {
        Some(std::mem::replace(&mut self.summary_mut(counter)?.place, place))
    }

    /// Returns the bytes charged to the device's storage quota.
    pub(super) fn quota_bytes(&self) -> u64 {
        self.bytes - self.archived_bytes
    }

    /// Like [`Chain::quota_bytes`], with the archive.
    pub(super) fn stored_bytes(&self) -> u64 {
        self.bytes + self.bytes_before_gap
    }

    fn bytes_in(&self, Range { start, end }: Range<u64>) -> u64 {
        (start.max(self.gone + 1)..end)
            .map_while(|counter| self.summary_at(counter))
            .map(|it| u64::from(it.bytes))
            .sum()
    }

    /// Returns the first counter at which the chain could start instead.
    pub(super) fn next_start(&self) -> Option<u64> {
        if self.has_gap() {
            return Some(self.gone + 1);
        }
        self.checkpoints.iter().map(|(_, first_kept)| *first_kept).find(|first_kept| *first_kept > self.gone + 1)
    }

    /// Returns the first counter to retain so that the retained entries cost at most `bytes`.
    pub(super) fn first_counter_within(&self, bytes: u64) -> u64 {
        let mut left = self.bytes;
        let going = self.known.iter().take_while(|known| {
            let goes = left > bytes;
            left -= u64::from(known.bytes);
            goes
        });
        self.gone + 1 + going.count() as u64
    }

    pub(super) fn last(&self) -> Option<&EntrySummary> {
        self.known.last()
    }

    /// Checks that `entry` is a valid successor of the chain's last entry.
    pub(super) fn check_next(&self, entry: &StoredEntry) -> Result<(), ChainError> {
        let last = self.last();
        // The first entry after a checkpoint has no predecessor to compare with.
        let is_linked = (last.is_none() && self.gone > 0) || entry.header.previous == last.map(|last| last.hash);
        if entry.id.counter != self.last_counter() + 1 || !is_linked {
            return Err(ChainError::Link);
        }
        if entry.format == Format::One && last.is_some() && !self.ends_in_format_1() {
            return Err(ChainError::Format);
        }
        match last.is_some_and(|last| entry.header.time <= last.time) {
            true => Err(ChainError::Clock),
            false => Ok(()),
        }
    }

    /// Appends the next entry.
    pub(super) fn push(&mut self, entry: &StoredEntry, place: HybridTime, has_body: bool, bytes: u32) {
        self.early.remove(&entry.id.counter);
        if entry.format == Format::One {
            self.legacy_format_end = entry.id.counter;
        }
        let keeps_format_1 = entry.format == Format::FirstOfTwo && !self.is_empty();
        if entry.header.first_kept > self.first_retained_counter() && !keeps_format_1 {
            self.archived_bytes += self.bytes_in(self.first_retained_counter()..entry.header.first_kept);
            self.checkpoints.pop_back_if(|(_, first_kept)| *first_kept <= self.gone);
            self.checkpoints.push_back((entry.id.counter, entry.header.first_kept));
        }
        for replaced in &entry.replaces {
            // An entry that claims to replace its own ancestor would make devices discard and fetch it for ever.
            if !self.contains(replaced.counter, replaced.hash) {
                self.replaced.insert((replaced.counter, replaced.hash), entry.id.counter);
            }
        }
        let (hash, time, kind) = (entry.hash(), entry.header.time, entry.kind);
        self.known.push(EntrySummary { hash, time, place, kind, has_body, bytes });
        self.bytes += u64::from(bytes);
    }

    /// Returns the first counter that the newest checkpoint retains.
    pub(super) fn first_retained_counter(&self) -> u64 {
        self.checkpoints.back().map_or(1, |(_, first_kept)| *first_kept)
    }

    /// Removes the entries before `counter`, and returns them with their counters.
    pub(super) fn truncate_before(&mut self, counter: u64) -> Vec<(u64, EntrySummary)> {
        self.bytes_before_gap = 0;
        self.replaced.retain(|_, by| *by >= counter);
        std::mem::take(&mut self.before_gap).into_iter().chain(self.start_at(counter)).collect()
    }

    /// Continues the chain at a counter beyond its end.
    pub(super) fn skip_to(&mut self, counter: u64) {
        self.bytes_before_gap += self.bytes;
        let earlier = self.start_at(counter);
        self.before_gap.extend(earlier);
    }

    fn start_at(&mut self, counter: u64) -> Vec<(u64, EntrySummary)> {
        let first = self.gone + 1;
        let Some(going) = counter.checked_sub(first) else { return Vec::new() };
        self.archived_bytes -= self.bytes_in(first..counter.min(self.first_retained_counter()));
        self.checkpoints.drain(..self.checkpoints.partition_point(|(_, first_kept)| *first_kept < counter));
        // A counter may exceed `usize`, especially on 32-bit targets.
        let going = usize::try_from(going).unwrap_or(usize::MAX).min(self.known.len());
        let going: Vec<_> = (first..).zip(self.known.drain(..going)).collect();
        self.bytes -= going.iter().map(|(_, known)| u64::from(known.bytes)).sum::<u64>();
        self.gone = counter - 1;
        self.early.retain(|early, _| *early >= counter);
        going
    }

    /// Removes the entries after counter `last`, and returns them with their counters.
    pub(super) fn truncate_after(&mut self, last: u64) -> Vec<(u64, EntrySummary)> {
        let staying = self.known.len().min(usize::try_from(last.saturating_sub(self.gone)).unwrap_or(usize::MAX));
        let first = self.gone + staying as u64 + 1;
        let going: Vec<_> = (first..).zip(self.known.drain(staying..)).collect();
        self.bytes -= going.iter().map(|(_, known)| u64::from(known.bytes)).sum::<u64>();
        self.legacy_format_end = self.legacy_format_end.min(self.last_counter());
        self.early.retain(|counter, _| *counter <= last);
        self.replaced.retain(|_, by| *by < first);
        self.checkpoints.retain(|(counter, _)| *counter < first);
        self.archived_bytes = self.bytes_in(0..self.first_retained_counter());
        going
    }

    /// Buffers an out-of-order entry until its predecessors arrive. One that is too far ahead is dropped and requested
    /// again later.
    pub(super) fn buffer_out_of_order(&mut self, entry: StoredEntry) {
        let bytes: usize = self.early.values().map(StoredEntry::wire_bytes).sum();
        if entry.id.counter <= self.last_counter() + EARLY_ENTRIES_MAX as u64
            && bytes + entry.wire_bytes() <= EARLY_BYTES_MAX
        {
            self.early.insert(entry.id.counter, entry);
        }
    }

    /// Takes the chain's next entry from the out-of-order buffer, if it is there.
    pub(super) fn take_next_buffered(&mut self) -> Option<StoredEntry> {
        let next = self.early.remove(&(self.last_counter() + 1))?;
        self.check_next(&next).is_ok().then_some(next)
    }

    /// Returns the highest counter for which a signed entry was seen, even if earlier entries are missing.
    pub(super) fn highest_seen_counter(&self) -> u64 {
        self.early.last_key_value().map_or(0, |(counter, _)| *counter).max(self.last_counter())
    }

    /// Counts the entries of this kind, including retracted ones.
    pub(super) fn count_of_kind(&self, kind: Kind) -> usize {
        self.summaries().filter(|(_, known)| known.kind == kind).count()
    }
}
