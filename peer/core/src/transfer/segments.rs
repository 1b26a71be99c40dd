//! Segments: the units in which downloaders announce what they have, and choose what to fetch next.
//!
//! ```text
//!   files      | film                              | a | b | c | song          |
//!   blocks     |   0    |   1    |   2    |   3  | 0 | 0 | 0 |   0    |  1   |
//!   segments   |   0    |   1    |   2    |        3         |   4    |  5   |
//! ```
//!
//! A segment is a run of whole blocks, in manifest order, of at least 1 MiB. Large offers have larger segments, so a set
//! of segments is a bitmap of at most 1 KiB. Every device derives the same segments from the manifest: the rule is part
//! of the protocol.

use rockpool_proto::limits::SEGMENTS_PER_OFFER_MAX;

use super::manifest::Manifest;
use super::tree::BLOCK_GROUPS;
use super::{GROUP_BYTES, GroupRange};

const BLOCK_BYTES: u64 = BLOCK_GROUPS * GROUP_BYTES as u64;
/// The size that a smaller file counts as, which limits the number of files in a segment.
const FILE_WEIGHT_MIN: u64 = 4 << 10;

/// A file's index in the manifest, and one of its chunk groups.
pub(crate) type Position = (u32, u64);

/// The division of an offer's files into segments.
#[derive(Debug, Default)]
pub(crate) struct Segments {
    starts: Vec<Position>,
    sizes_bytes: Vec<u64>,
}

impl Segments {
    pub(crate) fn of(manifest: &Manifest) -> Segments {
        let files = (0..manifest.items().len() as u32).filter_map(|file| Some((file, manifest.file(file)?.0)));
        Segments::of_files(files.filter(|(_, size_bytes)| *size_bytes > 0))
    }

    fn of_files(files: impl Iterator<Item = (u32, u64)> + Clone) -> Segments {
        let total: u128 = files.clone().map(|(_, size_bytes)| u128::from(size_bytes.max(FILE_WEIGHT_MIN))).sum();
        let target = (total.div_ceil(SEGMENTS_PER_OFFER_MAX as u128) as u64).max(BLOCK_BYTES);
        let (mut segments, mut lacking) = (Segments::default(), 0);
        for (file, size_bytes) in files {
            let mut offset = 0;
            while offset < size_bytes {
                if lacking == 0 {
                    segments.starts.push((file, offset / GROUP_BYTES as u64));
                    segments.sizes_bytes.push(0);
                    lacking = target;
                }
                let bytes = lacking.next_multiple_of(BLOCK_BYTES).min(size_bytes - offset);
                *segments.sizes_bytes.last_mut().expect("a segment was started") += bytes;
                lacking = lacking.saturating_sub(if size_bytes < FILE_WEIGHT_MIN { FILE_WEIGHT_MIN } else { bytes });
                offset += bytes;
            }
        }
        segments
    }

    pub(crate) fn count(&self) -> usize {
        self.starts.len()
    }

    /// Returns a segment's first position. After the last segment, that is a position beyond all files.
    pub(crate) fn start(&self, segment: usize) -> Position {
        self.starts.get(segment).copied().unwrap_or((u32::MAX, 0))
    }

    pub(crate) fn size_bytes(&self, segment: usize) -> u64 {
        self.sizes_bytes[segment]
    }

    /// Returns the segment of a valid piece.
    pub(crate) fn containing(&self, file: u32, range: GroupRange) -> usize {
        self.starts.partition_point(|start| *start <= (file, range.first)).saturating_sub(1)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn segments_of(sizes: &[u64]) -> Segments {
        Segments::of_files((0..).zip(sizes.iter().copied()))
    }

    /// Other releases derive the same segments, so these must never change.
    #[test]
    fn segments_are_runs_of_blocks_of_at_least_one_mebibyte() {
        let segments = segments_of(&[(3 << 20) + 5, 10, 1 << 20, 100]);
        assert_eq!(segments.starts, [(0, 0), (0, 64), (0, 128), (0, 192), (3, 0)]);
        assert_eq!(segments.size_bytes(3), 15 + (1 << 20));
        assert_eq!(segments.containing(2, GroupRange { first: 7, count: 1 }), 3);
        assert_eq!(segments_of(&[1; 600]).starts, [(0, 0), (256, 0), (512, 0)]);
        assert_eq!(segments_of(&[20 << 30]).starts[..2], [(0, 0), (0, 192)]);
    }

    proptest! {
        #[test]
        fn any_offer_has_a_bounded_number_of_segments(sizes in prop::collection::vec((0u32..46, 1u64..1 << 46), 1..40)) {
            let sizes: Vec<u64> = sizes.into_iter().map(|(shift, size)| (size >> shift).max(1)).collect();
            let segments = segments_of(&sizes);
            prop_assert!(segments.count() <= SEGMENTS_PER_OFFER_MAX);
            prop_assert_eq!(segments.sizes_bytes.iter().sum::<u64>(), sizes.iter().sum::<u64>());
        }
    }
}
