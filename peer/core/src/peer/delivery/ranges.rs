//! A set of counters, stored as sorted ranges.

use rockpool_proto::limits::RECEIPT_RANGES_MAX;

/// Inclusive ranges in ascending order, of which no two touch.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Ranges(Vec<(u64, u64)>);

impl Ranges {
    /// Returns the counters from `first` to `last`; none if `last` is lower.
    pub(super) fn span(first: u64, last: u64) -> Ranges {
        let mut ranges = Ranges::default();
        ranges.insert(first, last);
        ranges
    }

    /// Decodes pairs of first and last counters.
    pub(super) fn decode(bounds: &[u64]) -> Option<Ranges> {
        let (pairs, []) = bounds.as_chunks::<2>() else { return None };
        let mut ranges = Ranges::default();
        pairs.iter().take(RECEIPT_RANGES_MAX).for_each(|[first, last]| ranges.insert(*first, *last));
        Some(ranges)
    }

    pub(super) fn encode(&self) -> Vec<u64> {
        self.0.iter().flat_map(|(first, last)| [*first, *last]).collect()
    }

    pub(super) fn insert(&mut self, first: u64, last: u64) {
        if first > last {
            return;
        }
        let start = self.0.partition_point(|(_, end)| end.saturating_add(1) < first);
        let end = self.0.partition_point(|(start, _)| *start <= last.saturating_add(1));
        let merged = self.0[start..end].iter().fold((first, last), |all, one| (all.0.min(one.0), all.1.max(one.1)));
        self.0.splice(start..end, [merged]);
    }

    pub(super) fn add(&mut self, other: &Ranges) {
        other.0.iter().for_each(|(first, last)| self.insert(*first, *last));
    }

    /// Drops the oldest ranges beyond the limit.
    pub(super) fn trim(&mut self) {
        self.0.drain(..self.0.len().saturating_sub(RECEIPT_RANGES_MAX));
    }

    pub(super) fn up_to(&self, last: u64) -> Ranges {
        Ranges(self.0.iter().filter(|it| it.0 <= last).map(|it| (it.0, it.1.min(last))).collect())
    }

    pub(super) fn without(&self, other: &Ranges) -> Ranges {
        let mut rest = Vec::new();
        for &(first, last) in &self.0 {
            let mut next = Some(first);
            for &(start, end) in other.0.iter().filter(|it| it.0 <= last && it.1 >= first) {
                rest.extend(next.filter(|next| *next < start).map(|next| (next, start - 1)));
                next = end.checked_add(1);
            }
            rest.extend(next.filter(|next| *next <= last).map(|next| (next, last)));
        }
        Ranges(rest)
    }

    pub(super) fn contains(&self, counter: u64) -> bool {
        self.0.get(self.0.partition_point(|it| it.1 < counter)).is_some_and(|it| it.0 <= counter)
    }

    pub(super) fn counters(&self) -> impl DoubleEndedIterator<Item = u64> {
        self.0.iter().flat_map(|(first, last)| *first..=*last)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    fn with_model(pairs: &[(u64, u64)]) -> (Ranges, BTreeSet<u64>) {
        let bounds = Vec::from_iter(pairs.iter().flat_map(|it| [it.0, it.1]));
        (Ranges::decode(&bounds).unwrap(), pairs.iter().flat_map(|it| it.0..=it.1).collect())
    }

    proptest! {
        #[test]
        fn ranges_behave_like_a_set(
            base in prop_oneof![Just(0), Just(u64::MAX - 29)],
            pairs in vec((0..30u64, 0..30u64), 0..8),
        ) {
            let pairs = Vec::from_iter(pairs.iter().map(|it| (base + it.0, base + it.1)));
            let (left, right) = pairs.split_at(pairs.len() / 2);
            let ((mut one, first), (other, second)) = (with_model(left), with_model(right));
            assert!(one.without(&other).counters().eq(first.difference(&second).copied()));
            assert!(one.up_to(base + 15).counters().eq(first.range(..=base + 15).copied()));
            assert!((base..=base + 29).all(|counter| one.contains(counter) == first.contains(&counter)));
            one.add(&other);
            assert!(one.counters().eq(first.union(&second).copied()));
            assert_eq!(Ranges::decode(&one.encode()), Some(one));
        }
    }
}
