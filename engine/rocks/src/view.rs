//! Read snapshots of the RocksDB state store.

use crate::compaction_filter::GarbageRules;
use crate::deleted_ranges::disk_bytes;
use crate::edition::Edition;
use rockpool_engine::kv::{Cursor, Direction, Pair, PairRef, Scan, StoreError, View, after_stem};
use rocksdb::{DBRawIterator, ReadOptions, ReadTier, Snapshot};
use std::sync::Arc;

self_cell::self_cell!(
    /// A snapshot together with the database that it borrows.
    struct SnapshotCell {
        owner: Arc<Edition>,
        #[covariant]
        dependent: Snapshot,
    }
);

/// A RocksDB snapshot that keeps its database open.
pub(crate) struct RocksView {
    cell: SnapshotCell,
    waits: bool,
    /// Stops the compaction filter from dropping versions that this view can read.
    _rules: GarbageRules,
}

impl RocksView {
    pub(crate) fn new(rules: GarbageRules, edition: Arc<Edition>, waits: bool) -> Self {
        RocksView { cell: SnapshotCell::new(edition, |edition| edition.db.snapshot()), waits, _rules: rules }
    }

    fn convert_error(&self, error: rocksdb::Error) -> StoreError {
        self.cell.borrow_owner().convert_error_and_flag_damage(error)
    }

    fn open_cursor(&self, start: &[u8], end: &[u8], direction: Direction, mut options: ReadOptions) -> RocksCursor<'_> {
        let mut cursor = RocksCursor { view: self, pairs: None, direction, has_started: false };
        if start < end {
            options.set_total_order_seek(true);
            options.set_iterate_lower_bound(start);
            options.set_iterate_upper_bound(end);
            cursor.pairs = Some(self.cell.borrow_dependent().raw_iterator_opt(options));
        }
        cursor
    }

    fn scan_pairs(&self, start: &[u8], end: &[u8], direction: Direction, options: ReadOptions) -> Scan<'_> {
        let mut cursor = self.open_cursor(start, end, direction, options);
        Box::new(std::iter::from_fn(move || {
            let pair = cursor.next_pair().transpose()?.map(|(key, value)| (key.to_vec(), value.to_vec()));
            if pair.is_err() {
                cursor.pairs = None;
            }
            Some(pair)
        }))
    }

    fn read_options(&self) -> ReadOptions {
        let mut options = ReadOptions::default();
        if !self.waits {
            options.set_read_tier(ReadTier::BlockCache);
        }
        options
    }
}

impl View for RocksView {
    fn file_bytes(&self, start: &[u8], end: &[u8]) -> u64 {
        if start < end { disk_bytes(&self.cell.borrow_owner().db, start, end) } else { 0 }
    }

    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        self.cell.borrow_dependent().get_opt(key, self.read_options()).map_err(|error| self.convert_error(error))
    }

    fn version_from(&self, version: &[u8]) -> Result<Option<Pair>, StoreError> {
        let mut options = self.read_options();
        options.set_prefix_same_as_start(true);
        options.set_iterate_upper_bound(after_stem(version));
        let mut versions = self.cell.borrow_dependent().raw_iterator_opt(options);
        versions.seek(version);
        versions.status().map_err(|error| self.convert_error(error))?;
        Ok(versions.item().map(|(key, value)| (key.to_vec(), value.to_vec())))
    }

    fn scan<'a>(&'a self, start: &[u8], end: &[u8], direction: Direction) -> Scan<'a> {
        self.scan_pairs(start, end, direction, self.read_options())
    }

    fn cursor<'a>(&'a self, start: &[u8], end: &[u8], direction: Direction) -> Box<dyn Cursor + 'a> {
        Box::new(self.open_cursor(start, end, direction, self.read_options()))
    }

    fn scan_once<'a>(&'a self, start: &[u8], end: &[u8]) -> Scan<'a> {
        let mut options = self.read_options();
        options.fill_cache(false);
        self.scan_pairs(start, end, Direction::Forward, options)
    }
}

/// Lends pairs from RocksDB's own blocks and memtables.
struct RocksCursor<'a> {
    view: &'a RocksView,
    /// `None` if there is nothing to read.
    pairs: Option<DBRawIterator<'a>>,
    direction: Direction,
    has_started: bool,
}

impl Cursor for RocksCursor<'_> {
    fn next_pair(&mut self) -> Result<Option<PairRef<'_>>, StoreError> {
        let view = self.view;
        let Some(pairs) = &mut self.pairs else { return Ok(None) };
        match (std::mem::replace(&mut self.has_started, true), self.direction) {
            (true, Direction::Forward) => pairs.next(),
            (true, Direction::Backward) => pairs.prev(),
            (false, Direction::Forward) => pairs.seek_to_first(),
            (false, Direction::Backward) => pairs.seek_to_last(),
        }
        let pair = pairs.item();
        if pair.is_none() {
            pairs.status().map_err(|error| view.convert_error(error))?;
        }
        Ok(pair)
    }
}
