//! The record of what an unfinished download can serve to other devices.

use crate::common::segment_set::SegmentSet;
use crate::transfer::GroupRange;
use crate::transfer::partial_tree::PartialTrees;
use crate::transfer::segments::Segments;

/// The segments that a download can serve. Those stored before a restart are not among them, since their proofs were
/// held only in memory.
#[derive(Debug, Default)]
pub(super) struct Served {
    pub(super) trees: PartialTrees,
    /// The bytes stored of each segment.
    stored_bytes: Vec<u64>,
    pub(super) held: SegmentSet,
}

impl Served {
    pub(super) fn record_stored(&mut self, segments: &Segments, file: u32, range: GroupRange, bytes: u64) {
        let segment = segments.containing(file, range);
        self.stored_bytes.resize(segments.count(), 0);
        self.stored_bytes[segment] += bytes;
        if self.stored_bytes[segment] == segments.size_bytes(segment) {
            self.held.insert(segment);
        }
    }
}
