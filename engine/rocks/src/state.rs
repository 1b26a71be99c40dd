//! The state store: RocksDB without a write-ahead log, in one column family.
//!
//! A batch is atomic in the memtable, a flush carries whole memtables, and memtables are flushed in the order they were
//! filled. So what a crash leaves is always a prefix of the batches, and one value in them (the applied index) says how
//! long the prefix is. A second column family would flush on its own and break that; whoever adds one turns atomic flush
//! on as well.
//!
//! Bloom filters, in the memtable and in each table file, are over the keys' stems, so a read of a key at a timestamp
//! passes over what has no version of it. Scans go in total order and ask no filter. A table file says what its filter
//! was made of, and one that was made otherwise is searched without it.

use crate::error::{open_error, store_error};
use rockpool_engine::kv::{
    Direction, KIND_BYTES, Pair, Scan, StateStore, StoreError, View, WriteBatch, WriteOp, after_stem, stem,
};
use rocksdb::{
    BlockBasedOptions, Cache, DB, DBCompressionType, FlushOptions, IteratorMode, LruCacheOptions, Options, ReadOptions,
    ReadTier, SliceTransform, Snapshot, WriteOptions,
};
use rustix::process::{Resource, getrlimit};
use std::path::Path;
use std::sync::Arc;

/// Sizes of a [`RocksState`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StateOptions {
    /// Bytes of uncompressed blocks kept in memory.
    pub block_cache_bytes: usize,
    /// Bytes of writes gathered before they are flushed.
    pub write_buffer_bytes: usize,
}

impl Default for StateOptions {
    fn default() -> Self {
        Self { block_cache_bytes: 128 << 20, write_buffer_bytes: 32 << 20 }
    }
}

/// Bits per key of the bloom filters: about one wrong answer in a hundred.
const BLOOM_BITS_PER_KEY: f64 = 10.0;
/// The share of a memtable's bytes that its bloom filter takes: 16 bits for a pair of 100 bytes.
const MEMTABLE_BLOOM_RATIO: f64 = 0.02;
/// Memtables at most: one that fills and two on their way to the disk.
const MEMTABLES_MAX: i32 = 3;
/// Bytes of a table file. Its filter and index are read and cached whole, so they are to stay small.
const TABLE_BYTES: u64 = 32 << 20;
/// The block cache has two to the power of this many parts: few, so that a filter does not crowd out all else in its part.
const CACHE_SHARD_BITS: i32 = 3;

/// An ordered key/value store on disk.
pub struct RocksState {
    db: Arc<DB>,
    /// Whether reads and writes may wait for the disk.
    waits: bool,
    writing: WriteOptions,
}

impl RocksState {
    /// Opens the store in `folder`, which is made when it does not exist.
    pub fn open(folder: &Path, options: StateOptions) -> Result<Self, StoreError> {
        let mut cache = LruCacheOptions::default();
        cache.set_capacity(options.block_cache_bytes);
        cache.set_num_shard_bits(CACHE_SHARD_BITS);
        let mut table = BlockBasedOptions::default();
        table.set_block_cache(&Cache::new_lru_cache_opts(&cache));
        table.set_bloom_filter(BLOOM_BITS_PER_KEY, false);
        table.set_whole_key_filtering(false);
        table.set_optimize_filters_for_memory(true);
        table.set_cache_index_and_filter_blocks(true);
        table.set_pin_l0_filter_and_index_blocks_in_cache(true);
        table.set_format_version(5);

        // An insert starts its search where the last one of its kind ended. The option has no setter.
        let hints = format!("memtable_insert_with_hint_prefix_extractor=rocksdb.CappedPrefix.{KIND_BYTES}");
        let mut db = common_options().get_options_from_string(hints).map_err(store_error)?;
        db.set_allow_concurrent_memtable_write(false);
        db.set_prefix_extractor(SliceTransform::create("rockpool.stem.1", stem, None));
        db.set_memtable_prefix_bloom_ratio(MEMTABLE_BLOOM_RATIO);
        db.set_target_file_size_base(TABLE_BYTES);
        db.set_skip_stats_update_on_db_open(true);
        // Else the reader that is the last to use a table file deletes it.
        db.set_avoid_unnecessary_blocking_io(true);
        db.set_block_based_table_factory(&table);
        db.set_compression_type(DBCompressionType::Lz4);
        db.set_write_buffer_size(options.write_buffer_bytes);
        db.set_max_write_buffer_number(MEMTABLES_MAX);
        db.set_level_compaction_dynamic_level_bytes(true);
        let db = DB::open(&db, folder).map_err(|error| open_error(folder, error))?;
        Ok(Self::over(Arc::new(db), true))
    }

    /// The same store for a thread that must not wait for the disk. A read of what is not in memory, a write that would be
    /// held up, a flush: each fails with [`StoreError::Io`] and has done nothing. Its views fail so too, whoever holds them.
    pub fn without_waiting(&self) -> Arc<dyn StateStore> {
        Arc::new(Self::over(self.db.clone(), false))
    }

    fn over(db: Arc<DB>, waits: bool) -> Self {
        let mut writing = WriteOptions::default();
        writing.disable_wal(true);
        writing.set_no_slowdown(!waits);
        Self { db, waits, writing }
    }

    fn may_wait(&self) -> Result<(), StoreError> {
        self.waits
            .then_some(())
            .ok_or_else(|| StoreError::Io { text: "it would wait for the disk".into(), full: false })
    }
}

/// Table files that one database keeps open where descriptors are many: opening them again costs time.
const TABLES_OPEN_MAX: u64 = 512;

/// Table files that one database keeps open. Two of them stay within half of the descriptors that the process may have,
/// which is what a node keeps for them.
fn tables_open_max() -> i32 {
    let descriptors = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
    (descriptors / 5).min(TABLES_OPEN_MAX) as i32
}

/// What both databases have in common.
pub(crate) fn common_options() -> Options {
    let mut options = Options::default();
    options.create_if_missing(true);
    options.set_paranoid_checks(true);
    options.set_max_background_jobs(2);
    options.set_bytes_per_sync(1 << 20);
    options.set_max_open_files(tables_open_max());
    // RocksDB's own diary, not a write-ahead log.
    options.set_keep_log_file_num(3);
    options.set_max_log_file_size(4 << 20);
    options
}

impl StateStore for RocksState {
    fn view(&self) -> Result<Arc<dyn View>, StoreError> {
        Ok(Arc::new(RocksView { cell: SnapshotCell::new(self.db.clone(), |db| db.snapshot()), waits: self.waits }))
    }

    fn write(&self, batch: &WriteBatch) -> Result<(), StoreError> {
        let mut writes = rocksdb::WriteBatch::with_capacity_bytes(batch.size_bytes() + 16 * batch.ops().len());
        for op in batch.ops() {
            match op {
                WriteOp::Put(key, value) => writes.put(key, value),
                WriteOp::Delete(key) => writes.delete(key),
                // RocksDB refuses bounds in the wrong order; to us they are an empty range.
                WriteOp::DeleteRange(start, end) if start < end => writes.delete_range(start, end),
                WriteOp::DeleteRange(..) => {}
            }
        }
        self.db.write_opt(writes, &self.writing).map_err(store_error)
    }

    fn flush(&self) -> Result<(), StoreError> {
        self.may_wait()?;
        let mut options = FlushOptions::default();
        options.set_wait(true);
        self.db.flush_opt(&options).map_err(store_error)
    }

    fn get_durable(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        self.may_wait()?;
        let mut options = ReadOptions::default();
        options.set_read_tier(ReadTier::Persisted);
        self.db.get_opt(key, &options).map_err(store_error)
    }
}

self_cell::self_cell!(
    /// A snapshot together with the database that it borrows.
    struct SnapshotCell {
        owner: Arc<DB>,
        #[covariant]
        dependent: Snapshot,
    }
);

/// A consistent picture: a RocksDB snapshot that keeps its database open.
struct RocksView {
    cell: SnapshotCell,
    waits: bool,
}

impl RocksView {
    fn reading(&self) -> ReadOptions {
        let mut options = ReadOptions::default();
        if !self.waits {
            options.set_read_tier(ReadTier::BlockCache);
        }
        options
    }
}

impl View for RocksView {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        self.cell.borrow_dependent().get_opt(key, self.reading()).map_err(store_error)
    }

    fn version_from(&self, version: &[u8]) -> Result<Option<Pair>, StoreError> {
        let mut options = self.reading();
        options.set_prefix_same_as_start(true);
        options.set_iterate_upper_bound(after_stem(version));
        let mut versions = self.cell.borrow_dependent().raw_iterator_opt(options);
        versions.seek(version);
        versions.status().map_err(store_error)?;
        Ok(versions.item().map(|(key, value)| (key.to_vec(), value.to_vec())))
    }

    fn scan<'a>(&'a self, start: &[u8], end: &[u8], direction: Direction) -> Scan<'a> {
        if start >= end {
            return Box::new(std::iter::empty());
        }
        let mut options = self.reading();
        options.set_total_order_seek(true);
        options.set_iterate_lower_bound(start);
        options.set_iterate_upper_bound(end);
        let mode = match direction {
            Direction::Forward => IteratorMode::Start,
            Direction::Backward => IteratorMode::End,
        };
        let pairs = self.cell.borrow_dependent().iterator_opt(mode, options);
        Box::new(pairs.map(|pair| pair.map(|(key, value)| (key.into_vec(), value.into_vec())).map_err(store_error)))
    }
}
