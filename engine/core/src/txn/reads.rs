//! A transaction's read set, with bounded size.
//!
//! Beyond a limit, single keys are coalesced into covering spans, and spans into wider ones. This never misses a
//! conflict, but may report false ones. False conflicts between unrelated tables would be the worst, so keys of
//! different tables or indexes ([`INDEX_PREFIX_BYTES`]) are merged only as a last resort.

use crate::rare_branches::RareBranch;
use crate::request::{ReadSet, Span};
use rockpool_proto::limits::KEY_BYTES_MAX;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

/// The number of single keys tracked before they are coalesced into spans.
const READ_KEYS_MAX: usize = 4_096;
/// The total size of single keys tracked before they are coalesced into spans.
const READ_KEYS_BYTES_MAX: usize = 1 << 20;
/// The number of spans tracked before adjacent ones are merged.
const READ_SPANS_MAX: usize = 1_024;
/// The maximum total size of the spans sent to the leader.
const READ_SPANS_BYTES_MAX: usize = 4 << 20;
/// The length of the key prefix in which SQL stores the table and index ids. Keys that share this prefix form a
/// *region*.
const INDEX_PREFIX_BYTES: usize = 9;
/// The first byte and the length of the further prefix that SQL gives the rows of any database but the main one.
const DATABASE_TAG: u8 = 5;
const DATABASE_PREFIX_BYTES: usize = 5;
/// The number of consecutive keys coalesced into one span.
const KEYS_PER_SPAN: usize = 64;

/// Accumulates a transaction's read set.
#[derive(Clone, Debug, Default)]
pub(super) struct ReadSetBuilder {
    keys: BTreeSet<Vec<u8>>,
    keys_bytes: usize,
    /// Disjoint spans, as a map from start to end.
    spans: BTreeMap<Vec<u8>, Vec<u8>>,
}

impl ReadSetBuilder {
    /// Returns the number of keys and spans tracked.
    pub(super) fn count(&self) -> usize {
        self.keys.len() + self.spans.len()
    }

    /// Records a point read.
    pub(super) fn key(&mut self, key: &[u8]) {
        if self.is_covered_by_span(key) || !self.keys.insert(key.to_vec()) {
            return;
        }
        self.keys_bytes += key.len();
        if self.keys.len() > READ_KEYS_MAX || self.keys_bytes > READ_KEYS_BYTES_MAX {
            self.coalesce_keys();
        }
    }

    /// Returns true if one more point read would coalesce the keys.
    pub(super) fn is_full_of_keys(&self) -> bool {
        self.keys.len() >= READ_KEYS_MAX || self.keys_bytes + KEY_BYTES_MAX > READ_KEYS_BYTES_MAX
    }

    pub(super) fn coalesce_keys_if_half_full(&mut self) {
        if self.keys.len() > READ_KEYS_MAX / 2 || self.keys_bytes > READ_KEYS_BYTES_MAX / 2 {
            self.coalesce_keys();
        }
    }

    pub(super) fn remove_key(&mut self, key: &[u8]) {
        if self.keys.remove(key) {
            self.keys_bytes -= key.len();
        }
    }

    pub(super) fn retain_keys(&mut self, keep: impl FnMut(&Vec<u8>) -> bool) {
        self.keys.retain(keep);
        self.keys_bytes = self.keys.iter().map(Vec::len).sum();
    }

    /// Records a scan of `start <= key < end`.
    pub(super) fn span(&mut self, start: Vec<u8>, end: Vec<u8>) {
        if start >= end {
            return;
        }
        let (mut start, mut end) = (start, end);
        // Merge with overlapping or adjacent spans: one that starts earlier, and any that start inside.
        if let Some((before, before_end)) = self.spans.range::<Vec<u8>, _>(..=&start).next_back()
            && *before_end >= start
        {
            if *before_end >= end {
                return;
            }
            start = before.clone();
        }
        while let Some((inside, inside_end)) = self.spans.range::<Vec<u8>, _>(&start..=&end).next() {
            let (inside, inside_end) = (inside.clone(), inside_end.clone());
            self.spans.remove(&inside);
            end = end.max(inside_end);
        }
        self.spans.insert(start, end);
        if self.spans.len() > READ_SPANS_MAX {
            self.merge_spans();
        }
    }

    /// Merges another read set into this one.
    pub(super) fn merge(&mut self, mut other: ReadSetBuilder) {
        if self.count() < other.count() {
            std::mem::swap(self, &mut other);
        }
        other.spans.into_iter().for_each(|(start, end)| self.span(start, end));
        other.keys.iter().for_each(|key| self.key(key));
    }

    /// Returns true if the read set covers `key`.
    pub(super) fn contains(&self, key: &[u8]) -> bool {
        self.keys.contains(key) || self.is_covered_by_span(key)
    }

    pub(super) fn keys(&self) -> impl Iterator<Item = &Vec<u8>> {
        self.keys.iter()
    }

    pub(super) fn spans(&self) -> impl Iterator<Item = Span> {
        self.spans.iter().map(|(start, end)| Span { start: start.clone(), end: end.clone() })
    }

    /// Converts to the final read set: the spans, and the keys that no span covers.
    pub(super) fn into_set(mut self) -> ReadSet {
        let keys = std::mem::take(&mut self.keys);
        while self.spans.len() > 1 && self.spans_bytes() > READ_SPANS_BYTES_MAX {
            self.merge_spans();
        }
        let keys = keys.into_iter().filter(|key| !self.is_covered_by_span(key)).collect();
        let spans = self.spans.into_iter().map(|(start, end)| Span { start, end }).collect();
        ReadSet { keys, spans }
    }

    fn spans_bytes(&self) -> usize {
        self.spans.iter().map(|(start, end)| start.len() + end.len()).sum()
    }

    fn is_covered_by_span(&self, key: &[u8]) -> bool {
        let upto = (Bound::Unbounded, Bound::Included(key));
        self.spans.range::<[u8], _>(upto).next_back().is_some_and(|(_, end)| key < end.as_slice())
    }

    fn coalesce_keys(&mut self) {
        RareBranch::ReadsGathered.reached();
        let keys: Vec<Vec<u8>> = std::mem::take(&mut self.keys).into_iter().collect();
        self.keys_bytes = 0;
        let regions = keys.chunk_by(|one, next| index_prefix(one) == index_prefix(next));
        for run in regions.flat_map(|region| region.chunks(KEYS_PER_SPAN)) {
            if let (Some(first), Some(last)) = (run.first(), run.last()) {
                self.span(first.clone(), after(last));
            }
        }
    }

    fn merge_spans(&mut self) {
        let before = self.spans.len();
        self.merge_adjacent_pairs(|start, next| index_prefix(start) == index_prefix(next));
        if self.spans.len() > before / 4 * 3 {
            self.merge_adjacent_pairs(|_, _| true);
        }
    }

    fn merge_adjacent_pairs(&mut self, together: impl Fn(&[u8], &[u8]) -> bool) {
        let spans: Vec<(Vec<u8>, Vec<u8>)> = std::mem::take(&mut self.spans).into_iter().collect();
        for pair in spans.chunk_by(|(one, _), (next, _)| together(one, next)).flat_map(|run| run.chunks(2)) {
            if let (Some((start, _)), Some((_, end))) = (pair.first(), pair.last()) {
                self.spans.insert(start.clone(), end.clone());
            }
        }
    }
}

/// Returns the prefix of `key` that identifies its table and index. A key too short for that has the empty prefix.
pub(crate) fn index_prefix(key: &[u8]) -> &[u8] {
    let database_bytes = if key.first() == Some(&DATABASE_TAG) { DATABASE_PREFIX_BYTES } else { 0 };
    key.get(..database_bytes + INDEX_PREFIX_BYTES).unwrap_or_default()
}

/// Returns the smallest key greater than `key`.
pub(super) fn after(key: &[u8]) -> Vec<u8> {
    let mut next = Vec::with_capacity(key.len() + 1);
    next.extend_from_slice(key);
    next.push(0);
    next
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn a_read_set_covers_what_was_read(
            ops in proptest::collection::vec((0u8..40, 0u8..40, any::<bool>()), 0..60),
        ) {
            let mut reads = ReadSetBuilder::default();
            let mut expected = BTreeSet::new();
            for (a, b, single) in ops {
                if single {
                    reads.key(&[a]);
                    expected.insert(a);
                } else {
                    reads.span(vec![a], vec![b]);
                    expected.extend(a..b);
                }
            }
            let set = reads.into_set();
            for window in set.spans.windows(2) {
                prop_assert!(window[0].end < window[1].start, "disjoint and in order");
            }
            for key in 0..40u8 {
                let spanned = set.spans.iter().any(|span| span.start <= vec![key] && vec![key] < span.end);
                prop_assert_eq!(spanned || set.keys.contains(&vec![key]), expected.contains(&key));
                prop_assert!(!(spanned && set.keys.contains(&vec![key])), "a key is not listed twice");
            }
        }
    }

    #[test]
    fn spans_are_merged_to_fit_the_byte_limit() {
        let mut reads = ReadSetBuilder::default();
        let key = |number: u16| [&number.to_be_bytes()[..], &[7; 16_000]].concat();
        for number in 0..1_000 {
            reads.span(key(2 * number), key(2 * number + 1));
        }
        let set = reads.into_set();
        let bytes: usize = set.spans.iter().map(|span| span.start.len() + span.end.len()).sum();
        assert!(bytes <= READ_SPANS_BYTES_MAX && set.spans.len() > 1, "{bytes}");
        assert!(
            (0..1_000)
                .all(|number| set.spans.iter().any(|span| span.start <= key(2 * number) && key(2 * number) < span.end))
        );
    }

    #[test]
    fn coalescing_does_not_cover_unread_tables() {
        let key = |table: u8, row: u32| [&[3, 0, 0, 0, table, 0, 0, 0, 1][..], &row.to_be_bytes()].concat();
        for rows in [5_000, 200_000] {
            let mut reads = ReadSetBuilder::default();
            (0..10).for_each(|row| reads.key(&key(1, row)));
            (0..rows).for_each(|row| reads.key(&key(9, row)));
            let set = reads.into_set();
            let read = |key: &[u8]| set.spans.iter().any(|span| *span.start <= *key && *key < *span.end);
            assert!(read(&key(9, rows / 2)) && !read(&key(5, 1)), "{rows} rows");
        }
    }

    #[test]
    fn many_point_reads_coalesce_into_few_spans() {
        let mut reads = ReadSetBuilder::default();
        for key in 0..100_000u32 {
            reads.key(&(key * 7).to_be_bytes());
        }
        let set = reads.into_set();
        assert!(set.keys.len() <= READ_KEYS_MAX && set.spans.len() <= READ_SPANS_MAX);
        for key in (0..100_000u32).map(|key| (key * 7).to_be_bytes().to_vec()) {
            let spanned = set.spans.iter().any(|span| span.start <= key && key < span.end);
            assert!(spanned || set.keys.contains(&key));
        }
    }
}
