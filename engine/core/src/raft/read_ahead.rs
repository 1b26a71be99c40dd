//! Read-ahead buffers for followers that need log entries which are no longer in memory.
//!
//! A follower's buffer starts at the first entry that it has not acknowledged, and has a maximum size. That bounds both
//! the leader's memory and the data in flight, and a lost message is resent without another read.

use ::raft::prelude::Entry;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// The memory accounted per entry in addition to its data.
const ENTRY_OVERHEAD_BYTES: usize = 64;

pub(super) fn entry_size_bytes(entry: &Entry) -> usize {
    entry.data.len() + entry.context.len() + ENTRY_OVERHEAD_BYTES
}

/// Consecutive entries read for one follower.
#[derive(Default)]
struct Buffer {
    entries: VecDeque<Entry>,
    bytes: usize,
    /// The index after the last entry.
    next: u64,
}

impl Buffer {
    fn first(&self) -> u64 {
        self.next - self.entries.len() as u64
    }

    fn start_at(&mut self, index: u64) {
        if !(self.first()..=self.next).contains(&index) {
            *self = Buffer { next: index, ..Buffer::default() };
        }
        while let Some(entry) = self.entries.pop_front_if(|entry| entry.index < index) {
            self.bytes -= entry_size_bytes(&entry);
        }
    }
}

/// The read-ahead buffers, by follower.
#[derive(Default)]
pub(super) struct ReadAhead {
    buffers: BTreeMap<u64, Buffer>,
    /// The followers with a read in progress.
    reading: BTreeSet<u64>,
}

impl ReadAhead {
    pub(super) fn is_empty(&self) -> bool {
        self.buffers.is_empty()
    }

    /// Moves each follower's buffer to the index in `needs`, and drops all other buffers. Returns the reads to start, as
    /// follower and first index.
    pub(super) fn plan_reads(&mut self, needs: BTreeMap<u64, u64>, last: u64, bytes_max: usize) -> Vec<(u64, u64)> {
        self.buffers.retain(|follower, _| needs.contains_key(follower));
        let mut reads = Vec::new();
        for (follower, index) in needs {
            let buffer = self.buffers.entry(follower).or_default();
            buffer.start_at(index);
            if buffer.next <= last && buffer.bytes < bytes_max && self.reading.insert(follower) {
                reads.push((follower, buffer.next));
            }
        }
        reads
    }

    /// Ends a follower's read, and adds the entries that continue its buffer.
    pub(super) fn finish_read(&mut self, follower: u64, entries: Vec<Entry>) {
        self.reading.remove(&follower);
        let Some(buffer) = self.buffers.get_mut(&follower) else { return };
        for entry in entries {
            if entry.index == buffer.next {
                buffer.next += 1;
                buffer.bytes += entry_size_bytes(&entry);
                buffer.entries.push_back(entry);
            }
        }
    }

    /// Returns the buffered entries from `index` on, which may be none.
    pub(super) fn entries_from(&self, index: u64) -> impl Iterator<Item = &Entry> {
        let buffer = self.buffers.values().find(|buffer| (buffer.first()..buffer.next).contains(&index));
        buffer.into_iter().flat_map(move |buffer| buffer.entries.range((index - buffer.first()) as usize..))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entries(indexes: std::ops::Range<u64>) -> Vec<Entry> {
        indexes.map(|index| Entry { index, ..Entry::default() }).collect()
    }

    #[test]
    fn buffer_is_bounded_and_follows_acknowledgements() {
        let mut ahead = ReadAhead::default();
        let plan = |ahead: &mut ReadAhead, index| ahead.plan_reads([(2, index)].into(), 99, 4 * ENTRY_OVERHEAD_BYTES);
        assert_eq!(plan(&mut ahead, 10), [(2, 10)]);
        assert_eq!(plan(&mut ahead, 10), [], "one read at a time");
        ahead.finish_read(2, entries(10..14));
        assert_eq!(plan(&mut ahead, 10), [], "the buffer is full");
        assert_eq!(plan(&mut ahead, 12), [(2, 14)]);
        assert_eq!([11, 12, 14].map(|index| ahead.entries_from(index).count()), [0, 2, 0]);

        assert_eq!(plan(&mut ahead, 5), []);
        ahead.finish_read(2, entries(14..18));
        assert_eq!(plan(&mut ahead, 5), [(2, 5)], "the follower needs earlier entries than those that were read");
        ahead.plan_reads(BTreeMap::new(), 99, 1);
        assert!(ahead.is_empty());
    }
}
