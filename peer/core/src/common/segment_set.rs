//! Sets of an offer's segments, the units in which downloaders announce what they have.

use bytes::Bytes;
use rockpool_proto::limits::SEGMENTS_PER_OFFER_MAX;

/// The number of copies from which all segments count as equally common.
const COPIES_COUNTED_MAX: usize = 4;

/// A set of segments, as a bitmap.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct SegmentSet {
    /// The bits, lowest first. The last word is never zero, so equal sets compare equal.
    words: Vec<u64>,
}

impl SegmentSet {
    /// Decodes a bitmap, or returns `None` if it is longer than any offer needs.
    pub(crate) fn decode(bitmap: &[u8]) -> Option<SegmentSet> {
        let word = |bytes: &[u8]| bytes.iter().rev().fold(0, |word, byte| word << 8 | u64::from(*byte));
        (bitmap.len() <= SEGMENTS_PER_OFFER_MAX / 8).then(|| SegmentSet::from_words(bitmap.chunks(8).map(word)))
    }

    pub(crate) fn encode(&self) -> Bytes {
        self.words.iter().flat_map(|word| word.to_le_bytes()).collect()
    }

    fn from_words(words: impl IntoIterator<Item = u64>) -> SegmentSet {
        let mut words: Vec<u64> = words.into_iter().collect();
        while words.pop_if(|word| *word == 0).is_some() {}
        SegmentSet { words }
    }

    /// Adds a segment, and returns whether it is new.
    pub(crate) fn insert(&mut self, segment: usize) -> bool {
        let is_new = !self.contains(segment);
        self.words.resize(self.words.len().max(segment / 64 + 1), 0);
        self.words[segment / 64] |= 1 << (segment % 64);
        is_new
    }

    pub(crate) fn remove(&mut self, segment: usize) {
        if let Some(word) = self.words.get_mut(segment / 64) {
            *word &= !(1 << (segment % 64));
        }
        while self.words.pop_if(|word| *word == 0).is_some() {}
    }

    pub(crate) fn contains(&self, segment: usize) -> bool {
        self.word(segment / 64) >> (segment % 64) & 1 == 1
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.words.is_empty()
    }

    pub(crate) fn len(&self) -> usize {
        self.words.iter().map(|word| word.count_ones() as usize).sum()
    }

    pub(crate) fn intersection(&self, other: &SegmentSet) -> SegmentSet {
        SegmentSet::from_words(self.words.iter().zip(&other.words).map(|(ours, theirs)| ours & theirs))
    }

    /// Returns the segments of this set that the fewest of `copies` contain.
    pub(crate) fn rarest<'a>(&self, copies: impl Iterator<Item = &'a SegmentSet>) -> SegmentSet {
        // Bit-sliced counters: `more_than[n]` marks the segments with more than n copies.
        let mut more_than = vec![vec![0; self.words.len()]; COPIES_COUNTED_MAX];
        for copy in copies {
            for (at, word) in copy.words.iter().enumerate().take(self.words.len()) {
                let mut carry = *word;
                for level in &mut more_than {
                    (level[at], carry) = (level[at] | carry, level[at] & carry);
                }
            }
        }
        let except = |level: &Vec<u64>| SegmentSet::from_words(self.words.iter().zip(level).map(|(it, not)| it & !not));
        more_than.iter().map(except).find(|set| !set.is_empty()).unwrap_or_else(|| self.clone())
    }

    /// Returns the segment with `n` lower ones in the set.
    pub(crate) fn nth(&self, mut n: usize) -> Option<usize> {
        for (at, word) in self.words.iter().enumerate() {
            match n.checked_sub(word.count_ones() as usize) {
                Some(rest) => n = rest,
                None => return (at * 64..at * 64 + 64).filter(|segment| self.contains(*segment)).nth(n),
            }
        }
        None
    }

    fn word(&self, at: usize) -> u64 {
        self.words.get(at).copied().unwrap_or(0)
    }
}

impl FromIterator<usize> for SegmentSet {
    fn from_iter<I: IntoIterator<Item = usize>>(segments: I) -> SegmentSet {
        let mut set = SegmentSet::default();
        segments.into_iter().for_each(|segment| _ = set.insert(segment));
        set
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rarest_segments_have_the_fewest_copies() {
        let set = |segments: &[usize]| SegmentSet::from_iter(segments.iter().copied());
        let copies = [set(&[1, 2, 70]), set(&[2, 70, 200]), set(&[2])];
        assert_eq!(set(&[0, 1, 2, 70]).rarest(copies.iter()), set(&[0]));
        assert_eq!(set(&[1, 2, 70, 200]).rarest(copies.iter()), set(&[1, 200]));
        assert_eq!(set(&[2, 70]).rarest(copies.iter()), set(&[70]));
        assert_eq!(set(&[2]).rarest(copies.iter().cycle().take(30)), set(&[2]));
        assert_eq!([0, 1, 2, 3].map(|n| copies[1].nth(n)), [Some(2), Some(70), Some(200), None]);
    }

    #[test]
    fn bitmaps_ignore_trailing_zeros_and_have_a_bound() {
        assert_eq!(SegmentSet::decode(&[2, 1, 0, 0, 0, 0, 0, 0, 0, 0]), Some(SegmentSet::from_iter([1, 8])));
        let last = SegmentSet::from_iter([SEGMENTS_PER_OFFER_MAX - 1]);
        assert_eq!(SegmentSet::decode(&last.encode()), Some(last));
        assert_eq!(SegmentSet::decode(&[0; SEGMENTS_PER_OFFER_MAX / 8 + 1]), None);
    }
}
