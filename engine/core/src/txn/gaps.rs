//! A negative cache for point reads: key ranges in which a snapshot stores nothing.
//!
//! A bulk load checks that each new key is unused. Its keys mostly fall into one gap of each index, such as the one after
//! the last row, so two seeks answer all of those reads.

use super::reads::{after, index_prefix};
use crate::kv::{Direction, StoreError};
use crate::state::MvccView;
use std::ops::Range;

/// One in this many reads that find nothing in the store also measures the gap around its key.
const MISSES_PER_PROBE: usize = 61;
const GAPS_MAX: usize = 8;

/// The known gaps of one snapshot, at most one for each index.
#[derive(Default)]
pub(super) struct Gaps {
    ranges: Vec<Range<Vec<u8>>>,
    misses: usize,
}

impl Gaps {
    pub(super) fn get(&mut self, snapshot: &MvccView, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        if self.ranges.iter().any(|gap| gap.start.as_slice() <= key && key < gap.end.as_slice()) {
            return Ok(None);
        }
        let value = snapshot.get(key)?;
        if value.is_none() {
            self.misses += 1;
            if self.misses.is_multiple_of(MISSES_PER_PROBE) {
                self.probe(snapshot, key)?;
            }
        }
        Ok(value)
    }

    fn probe(&mut self, snapshot: &MvccView, key: &[u8]) -> Result<(), StoreError> {
        let index = index_prefix(key);
        let index_end = [index, &[u8::MAX]].concat();
        if key >= index_end.as_slice() {
            return Ok(());
        }
        let previous = snapshot.first_stored_key(index, key, Direction::Backward)?;
        let next = snapshot.first_stored_key(key, &index_end, Direction::Forward)?;
        self.ranges.retain(|gap| index_prefix(&gap.start) != index);
        self.ranges.truncate(GAPS_MAX - 1);
        self.ranges.insert(0, previous.map_or_else(|| index.to_vec(), |key| after(&key))..next.unwrap_or(index_end));
        Ok(())
    }
}
