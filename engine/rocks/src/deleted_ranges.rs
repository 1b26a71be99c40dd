//! Frees the disk space of deleted key ranges.
//!
//! A range deletion is one tombstone, and RocksDB would leave the data under it until other writes happen to cause a
//! compaction there. Compacting the range writes only the live pairs of the files that overlap it, so the free space
//! that it needs does not grow with the size of the range.

use rockpool_engine::SweptRange;
use rockpool_engine::kv::{WriteBatch, WriteOp};
use rocksdb::{CompactOptions, DB, Range};
use std::sync::{Mutex, MutexGuard, PoisonError};

/// The maximum number of remembered ranges. The garbage sweep finds any others later.
const RANGES_MAX: usize = 4_096;
/// A range that takes less disk space than this is not worth rewriting the files around it.
const COMPACTED_BYTES_MIN: u64 = 256 << 10;
/// The disk space by which a swept range may exceed twice its readable pairs before it is compacted.
const UNEXPLAINED_BYTES_MAX: u64 = 1 << 20;

struct DeletedRange {
    start: Vec<u8>,
    end: Vec<u8>,
    /// A RocksDB sequence number at which the deletion is visible.
    sequence: u64,
}

/// The ranges that were deleted since the store was opened, and may still take disk space.
#[derive(Default)]
pub(crate) struct DeletedRanges(Mutex<Vec<DeletedRange>>);

impl DeletedRanges {
    fn lock(&self) -> MutexGuard<'_, Vec<DeletedRange>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Remembers the range deletions of a batch that was just written.
    pub(crate) fn record(&self, db: &DB, batch: &WriteBatch) {
        for op in batch.ops() {
            if let WriteOp::DeleteRange(start, end) = op
                && start < end
            {
                self.push(DeletedRange {
                    start: start.clone(),
                    end: end.clone(),
                    sequence: db.latest_sequence_number(),
                });
            }
        }
    }

    fn push(&self, range: DeletedRange) {
        let mut ranges = self.lock();
        if ranges.len() < RANGES_MAX {
            ranges.push(range);
        }
    }

    /// Compacts the large ranges, which also flushes their tombstones. One that an open view can still read is left for
    /// a later call.
    pub(crate) fn compact(&self, db: &DB) {
        let ranges = std::mem::take(&mut *self.lock());
        // The property is 0 without a snapshot.
        let oldest_view = db.property_int_value("rocksdb.oldest-snapshot-sequence").ok().flatten().filter(|at| *at > 0);
        for range in ranges.into_iter().filter(|range| disk_bytes(db, &range.start, &range.end) >= COMPACTED_BYTES_MIN)
        {
            if oldest_view.is_some_and(|oldest| oldest < range.sequence) {
                self.push(range);
                continue;
            }
            let mut options = CompactOptions::default();
            options.set_exclusive_manual_compaction(false);
            db.compact_range_opt(Some(&range.start), Some(&range.end), &options);
        }
    }
}

/// Returns true if a swept range takes far more disk space than its readable pairs. That finds the ranges that were
/// deleted, but not yet compacted, before a restart.
pub(crate) fn hides_deleted_data(db: &DB, swept: &SweptRange) -> bool {
    disk_bytes(db, &swept.start, &swept.end) > 2 * swept.bytes as u64 + UNEXPLAINED_BYTES_MAX
}

pub(crate) fn disk_bytes(db: &DB, start: &[u8], end: &[u8]) -> u64 {
    db.get_approximate_sizes(&[Range::new(start, end)]).into_iter().sum()
}
