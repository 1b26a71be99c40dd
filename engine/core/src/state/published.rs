//! Reads of staged writes, and a view in which a published transaction's blocks appear as MVCC versions.
//!
//! A publish makes all of a transaction's writes visible at once, but merging its blocks into versions takes many log
//! entries. Meanwhile each write is either a version or still in a block, and the view hides the difference.

use super::merge_sorted::merge_sorted;
use super::mvcc::decode_version_key;
use crate::codec::{Block, StagedTxn, StateKeys, StateMeta, Version, decode_stored_block};
use crate::kv::{Direction, Pair, Scan, StoreError, View};
use crate::request::Timestamp;
use std::sync::Arc;

/// Returns a view with every version up to the last commit, merged or not. Whatever reads versions from a store of
/// cluster version 4 must use it.
pub(crate) fn with_published_writes(view: Arc<dyn View>, keys: StateKeys, meta: &StateMeta) -> Arc<dyn View> {
    let published: Vec<_> = meta.staged.iter().filter_map(|staged| Some((staged.published?, staged.clone()))).collect();
    if published.is_empty() { view } else { Arc::new(PublishedView { stored: view, keys, published }) }
}

/// Returns the stored pair of the version that a write creates.
pub(super) fn version_pair(keys: StateKeys, key: &[u8], timestamp: Timestamp, value: Option<&[u8]>) -> Pair {
    let full = keys.version_key(key, timestamp);
    let stored = Version::of(value).stored_under(&full);
    (full, stored)
}

/// Looks up `key` in the unmerged blocks of a published transaction. The inner `None` is a deletion.
pub(super) fn find_staged_write(
    view: &dyn View,
    keys: StateKeys,
    staged: &StagedTxn,
    key: &[u8],
) -> Result<Option<Option<Vec<u8>>>, StoreError> {
    let bound = keys.block_bound(key);
    if bound <= staged.cursor {
        return Ok(None);
    }
    let (start, end) = (keys.staged_block(&staged.txn, &bound), keys.staged_blocks_end(&staged.txn));
    let Some((full, value)) = view.scan(&start, &end, Direction::Forward).next().transpose()? else { return Ok(None) };
    let (_, block) = decode_stored_block(&full, value)?;
    let found = block.writes().find(|(written, _)| *written == key);
    Ok(found.map(|(_, value)| value.map(<[u8]>::to_vec)))
}

struct PublishedView {
    stored: Arc<dyn View>,
    keys: StateKeys,
    /// The transactions with unmerged blocks, and their commit timestamps.
    published: Vec<(Timestamp, StagedTxn)>,
}

impl PublishedView {
    /// Iterates over the unmerged blocks that may hold a version with `start <= store key < end`.
    fn blocks(
        &self,
        staged: &StagedTxn,
        (start, end): (&[u8], &[u8]),
        direction: Direction,
    ) -> Box<dyn Iterator<Item = Result<Block, StoreError>> + '_> {
        let (start, end) = (self.keys.clamped_suffix(start).max(&staged.cursor), self.keys.clamped_suffix(end));
        if start >= end {
            return Box::new(std::iter::empty());
        }
        let (start, end) = (self.keys.staged_block(&staged.txn, start), self.keys.staged_block(&staged.txn, end));
        let inside = self.stored.scan(&start, &end, direction);
        // A block is stored under its last key, so one more block may begin before `end`.
        let last = self.stored.scan(&end, &self.keys.staged_blocks_end(&staged.txn), Direction::Forward).take(1);
        let decode = |pair: Result<Pair, StoreError>| {
            let (key, value) = pair?;
            Ok(decode_stored_block(&key, value)?.1)
        };
        match direction {
            Direction::Forward => Box::new(inside.chain(last).map(decode)),
            Direction::Backward => Box::new(last.chain(inside).map(decode)),
        }
    }

    /// Merges the unmerged versions with `start <= key < end` into a scan of the stored ones.
    fn overlay<'a>(&'a self, stored: Scan<'a>, start: &[u8], end: &[u8], direction: Direction) -> Scan<'a> {
        self.published.iter().fold(stored, |lower, (timestamp, staged)| {
            let range = start.to_vec()..end.to_vec();
            let versions = self.blocks(staged, (start, end), direction).flat_map(move |block| {
                let block = match block {
                    Ok(block) => block,
                    Err(error) => return vec![Err(error)],
                };
                let pairs = block.writes().map(|(key, value)| version_pair(self.keys, key, *timestamp, value));
                let mut pairs: Vec<_> = pairs.filter(|(full, _)| range.contains(full)).map(Ok).collect();
                if direction == Direction::Backward {
                    pairs.reverse();
                }
                pairs
            });
            Box::new(merge_sorted(versions, lower, direction))
        })
    }
}

impl View for PublishedView {
    fn file_bytes(&self, start: &[u8], end: &[u8]) -> u64 {
        self.stored.file_bytes(start, end)
    }

    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        if decode_version_key(self.keys, key).is_err() {
            return self.stored.get(key);
        }
        Ok(self.version_from(key)?.filter(|(found, _)| found == key).map(|(_, value)| value))
    }

    fn scan<'a>(&'a self, start: &[u8], end: &[u8], direction: Direction) -> Scan<'a> {
        self.overlay(self.stored.scan(start, end, direction), start, end, direction)
    }

    fn scan_once<'a>(&'a self, start: &[u8], end: &[u8]) -> Scan<'a> {
        self.overlay(self.stored.scan_once(start, end), start, end, Direction::Forward)
    }

    fn version_from(&self, version: &[u8]) -> Result<Option<Pair>, StoreError> {
        let mut newest = self.stored.version_from(version)?;
        let (key, at) = decode_version_key(self.keys, version)?;
        for (timestamp, staged) in self.published.iter().filter(|(timestamp, _)| *timestamp <= at) {
            if let Some(value) = find_staged_write(&*self.stored, self.keys, staged, &key)? {
                // Newer versions sort first.
                newest = newest.into_iter().chain([version_pair(self.keys, &key, *timestamp, value.as_deref())]).min();
            }
        }
        Ok(newest)
    }
}
