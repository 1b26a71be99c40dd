//! The terms and sizes of log entries that were evicted from memory and remain in the log store.

use std::collections::VecDeque;

/// The size at which a run of entries ends. It bounds the error of size estimates.
const RUN_BYTES_MAX: usize = 1 << 20;

/// Consecutive entries of one term.
struct Run {
    first: u64,
    last: u64,
    term: u64,
    bytes: usize,
}

impl Run {
    /// Estimates the size of the entries after `index`, assuming that all have the same size.
    fn bytes_after(&self, index: u64) -> usize {
        let count = self.last - self.first + 1;
        (self.bytes as u64 * self.last.saturating_sub(index).min(count) / count) as usize
    }
}

/// The part of the log between its truncation point and the first entry in memory. It is empty if they meet.
pub(super) struct EvictedEntries {
    /// The index and term of the entry just before the log's first.
    truncated_to: (u64, u64),
    runs: VecDeque<Run>,
    bytes: usize,
}

impl EvictedEntries {
    pub(super) fn new(truncated_to: (u64, u64)) -> Self {
        EvictedEntries { truncated_to, runs: VecDeque::new(), bytes: 0 }
    }

    pub(super) fn truncated_index(&self) -> u64 {
        self.truncated_to.0
    }

    /// Returns the index just before the first entry in memory.
    pub(super) fn last(&self) -> u64 {
        self.runs.back().map_or(self.truncated_to.0, |run| run.last)
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Records the eviction of the next entry.
    pub(super) fn push(&mut self, term: u64, bytes: usize) {
        let index = self.last() + 1;
        self.bytes += bytes;
        match self.runs.back_mut().filter(|run| run.term == term && run.bytes + bytes <= RUN_BYTES_MAX) {
            Some(run) => (run.last, run.bytes) = (index, run.bytes + bytes),
            None => self.runs.push_back(Run { first: index, last: index, term, bytes }),
        }
    }

    /// Returns the term of an evicted entry, or of the last truncated one.
    pub(super) fn term(&self, index: u64) -> Option<u64> {
        if index <= self.truncated_to.0 {
            return (index == self.truncated_to.0).then_some(self.truncated_to.1);
        }
        self.runs.get(self.runs.partition_point(|run| run.last < index)).map(|run| run.term)
    }

    /// Estimates the size of the evicted entries after `index`.
    pub(super) fn bytes_after(&self, index: u64) -> usize {
        self.runs.iter().rev().take_while(|run| run.last > index).map(|run| run.bytes_after(index)).sum()
    }

    /// Drops the entries up to and including `index`. Returns its term, or `None` if it is no evicted entry.
    pub(super) fn truncate_through(&mut self, index: u64) -> Option<u64> {
        let term = self.term(index).filter(|_| index > self.truncated_to.0)?;
        while let Some(run) = self.runs.pop_front_if(|run| run.last <= index) {
            self.bytes -= run.bytes;
        }
        if let Some(run) = self.runs.front_mut() {
            let left = run.bytes_after(index);
            self.bytes -= run.bytes - left;
            (run.first, run.bytes) = (index + 1, left);
        }
        self.truncated_to = (index, term);
        Some(term)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn terms_and_sizes_survive_eviction_and_truncation() {
        let mut evicted = EvictedEntries::new((3, 1));
        for (term, bytes) in [(1, 100), (1, 100), (2, 10), (2, RUN_BYTES_MAX), (2, 10), (2, 10)] {
            evicted.push(term, bytes);
        }
        let terms: Vec<_> = (2..=10).map(|index| evicted.term(index).unwrap_or(0)).collect();
        assert_eq!(terms, [0, 1, 1, 1, 2, 2, 2, 2, 0]);
        assert_eq!(
            [3, 4, 7, 8, 9].map(|index| evicted.bytes_after(index)),
            [RUN_BYTES_MAX + 230, RUN_BYTES_MAX + 130, 20, 10, 0]
        );
        assert_eq!([3, 10, 8].map(|index| evicted.truncate_through(index)), [None, None, Some(2)]);
        assert_eq!((evicted.term(7), evicted.term(8), evicted.last(), evicted.bytes()), (None, Some(2), 9, 10));
    }
}
