//! The state store: RocksDB with one column family and no write-ahead log.
//!
//! A batch is atomic in the memtable, and whole memtables are flushed in the order they were filled. A crash therefore
//! always leaves a prefix of the batches, and the applied index stored in them identifies that prefix. A second column
//! family would flush independently and break this, unless atomic flush is enabled.
//!
//! The Bloom filters in the memtable and table files are over key stems (keys without their timestamp), so a point read
//! skips files with no version of the key. Scans use total order and no filter. Each table file records how its filter
//! was built, and an incompatible filter is ignored.

use crate::compaction_filter::GarbageHorizon;
use crate::deleted_ranges::{DeletedRanges, hides_deleted_data};
use crate::disk::file_bytes_max;
use crate::edition::Edition;
use crate::error::{is_recoverable, to_store_error};
use crate::segments::sync_folder;
use crate::version_cache::{CachedView, VersionCache};
use crate::view::RocksView;
use rockpool_engine::kv::{KIND_BYTES, Rebuild, StateStore, StoreError, View, WriteBatch, WriteOp, stem};
use rockpool_engine::{GarbageRule, GroupId, Sweep};
use rocksdb::{
    BlockBasedOptions, Cache, CompactOptions, DBCompressionType, LruCacheOptions, Options, ReadOptions, ReadTier,
    SliceTransform, WriteOptions,
};
use rustix::process::{Resource, getrlimit};
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// Memory settings for a [`RocksState`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StateOptions {
    /// The size of the cache of uncompressed blocks.
    pub block_cache_bytes: usize,
    /// The memtable size.
    pub write_buffer_bytes: usize,
}

impl Default for StateOptions {
    fn default() -> Self {
        Self { block_cache_bytes: 128 << 20, write_buffer_bytes: 32 << 20 }
    }
}

/// Bloom filter bits per key, for about 1% false positives.
const BLOOM_BITS_PER_KEY: f64 = 10.0;
/// The share of a memtable's bytes that its bloom filter takes: 16 bits for a pair of 100 bytes.
const MEMTABLE_BLOOM_RATIO: f64 = 0.02;
/// The maximum number of memtables: one active and two being flushed.
const MEMTABLES_MAX: i32 = 3;
/// The target size of a table file. It is small because each file's filter and index are read and cached whole.
const SST_FILE_TARGET_BYTES: usize = 32 << 20;
/// With a smaller block cache, the target shrinks down to this.
const SST_FILE_BYTES_MIN: usize = 4 << 20;
/// The size of the first level below the memtable flushes, in table files.
const BASE_LEVEL_FILES: usize = 8;
/// The base-2 logarithm of the number of block cache shards. There are few shards, so that one Bloom filter block
/// cannot evict a whole shard.
const CACHE_SHARD_BITS: i32 = 3;
/// The delay before RocksDB rewrites a bottommost file that no snapshot needs, which would otherwise happen at once. By
/// then most such files have been compacted anyway.
const REWRITE_DELAY_SECONDS: u32 = 3_600;
/// The number of bytes that one call of `collect` scans for garbage.
const GC_SWEEP_BYTES_PER_CALL: usize = 32 << 20;
/// The same limit in table files. It applies on a small file system, which has little room for a compaction.
const GC_SWEEP_FILES_PER_CALL: usize = 4;
/// A key range that the garbage sweep has scanned is compacted immediately if more than one in this many bytes is
/// garbage.
const COMPACT_GARBAGE_ONE_IN: usize = 4;

/// An ordered key/value store on disk.
pub struct RocksState {
    shared: Arc<SharedState>,
    /// False if reads and writes must fail rather than block on the disk.
    waits: bool,
    writing: WriteOptions,
}

struct SharedState {
    edition: Mutex<Arc<Edition>>,
    /// The database copy being rebuilt, if any. The lock is held throughout each write.
    next: Mutex<Option<Arc<Edition>>>,
    options: Options,
    sweep_bytes: usize,
    horizon: GarbageHorizon,
    newest: Arc<VersionCache>,
    deleted: DeletedRanges,
    /// A cached view, shared by all readers until the next write.
    latest: Mutex<Option<Arc<CachedView<RocksView>>>>,
    /// Each group's garbage sweep, with the garbage rule in force at the last compaction that the sweep triggered.
    sweeps: Mutex<BTreeMap<GroupId, (Sweep, Option<GarbageRule>)>>,
}

impl RocksState {
    /// Opens or creates the store in `folder`.
    pub fn open(folder: &Path, options: StateOptions) -> Result<Self, StoreError> {
        let mut cache = LruCacheOptions::default();
        cache.set_capacity(options.block_cache_bytes);
        cache.set_num_shard_bits(CACHE_SHARD_BITS);
        let mut table = BlockBasedOptions::default();
        table.set_block_cache(&Cache::new_lru_cache_opts(&cache));
        table.set_optimize_filters_for_memory(true);
        table.set_cache_index_and_filter_blocks(true);
        table.set_pin_l0_filter_and_index_blocks_in_cache(true);
        table.set_format_version(5);

        // With memtable insert hints, an insert searches from the previous insert with the same key prefix. Space that
        // RocksDB reserves ahead of its writes could be the last on the disk. These options have no setter method.
        let hints = format!("memtable_insert_with_hint_prefix_extractor=rocksdb.CappedPrefix.{KIND_BYTES}");
        let by_name = format!("{hints};allow_fallocate=false;bottommost_file_compaction_delay={REWRITE_DELAY_SECONDS}");
        let mut db = common_options().get_options_from_string(by_name).map_err(to_store_error)?;
        db.set_allow_concurrent_memtable_write(false);
        db.set_memtable_prefix_bloom_ratio(MEMTABLE_BLOOM_RATIO);
        let share_bytes = file_bytes_max(folder);
        let file_bytes =
            share_bytes.min((options.block_cache_bytes / 4).clamp(SST_FILE_BYTES_MIN, SST_FILE_TARGET_BYTES));
        db.set_target_file_size_base(file_bytes as u64);
        db.set_max_bytes_for_level_base((BASE_LEVEL_FILES * file_bytes) as u64);
        db.set_skip_stats_update_on_db_open(true);
        // Delete obsolete table files in the background, not on the last reader's thread.
        db.set_avoid_unnecessary_blocking_io(true);
        set_stem_filter(&mut db, table);
        db.set_compression_type(DBCompressionType::Lz4);
        db.set_write_buffer_size(options.write_buffer_bytes.min(share_bytes));
        db.set_max_write_buffer_number(MEMTABLES_MAX);
        db.set_level_compaction_dynamic_level_bytes(true);
        let horizon = GarbageHorizon::default();
        db.set_compaction_filter_factory(horizon.clone());
        let edition = Mutex::new(Arc::new(Edition::open_active(folder, &db)?));
        let shared = SharedState {
            edition,
            next: Mutex::default(),
            options: db,
            sweep_bytes: GC_SWEEP_BYTES_PER_CALL.min(GC_SWEEP_FILES_PER_CALL * file_bytes),
            horizon,
            newest: VersionCache::new(options.block_cache_bytes / 4),
            deleted: DeletedRanges::default(),
            latest: Mutex::default(),
            sweeps: Mutex::default(),
        };
        Ok(Self::from_shared(Arc::new(shared), true))
    }

    /// Returns a non-blocking handle to this store. A cache miss, a stalled write or a flush fails with
    /// [`StoreError::Io`] and has no effect. Its views behave the same way on any thread.
    pub fn without_waiting(&self) -> Arc<dyn StateStore> {
        Arc::new(Self::from_shared(self.shared.clone(), false))
    }

    fn from_shared(shared: Arc<SharedState>, waits: bool) -> Self {
        let mut writing = WriteOptions::default();
        writing.disable_wal(true);
        writing.set_no_slowdown(!waits);
        Self { shared, waits, writing }
    }

    fn require_blocking_allowed(&self) -> Result<(), StoreError> {
        self.waits.then_some(()).ok_or_else(would_block_error)
    }

    fn active_copy(&self) -> Arc<Edition> {
        lock_ignoring_poison(&self.shared.edition).clone()
    }

    fn write_to_copy(&self, edition: &Edition, batch: &WriteBatch) -> Result<(), StoreError> {
        let mut writes = rocksdb::WriteBatch::with_capacity_bytes(batch.size_bytes() + 16 * batch.ops().len());
        for op in batch.ops() {
            match op {
                WriteOp::Put(key, value) => writes.put(key, value),
                WriteOp::Delete(key) => writes.delete(key),
                // RocksDB rejects reversed bounds, which the engine treats as an empty range.
                WriteOp::DeleteRange(start, end) if start < end => writes.delete_range(start, end),
                WriteOp::DeleteRange(..) => {}
            }
        }
        edition.db.write_opt(writes, &self.writing).map_err(|error| edition.convert_error_and_flag_damage(error))
    }
}

/// The most table files that one database keeps open, if the descriptor limit allows. Reopening them is slow.
const TABLES_OPEN_MAX: u64 = 512;

/// Returns the maximum number of open table files for one database. Two databases together stay within half of the
/// process's file descriptors, which is the share that a node reserves for its stores.
fn tables_open_max() -> i32 {
    let descriptors = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
    (descriptors / 5).min(TABLES_OPEN_MAX) as i32
}

/// Sets the table options, with Bloom filters over key stems.
pub(crate) fn set_stem_filter(options: &mut Options, mut table: BlockBasedOptions) {
    table.set_bloom_filter(BLOOM_BITS_PER_KEY, false);
    table.set_whole_key_filtering(false);
    options.set_block_based_table_factory(&table);
    options.set_prefix_extractor(SliceTransform::create("rockpool.stem.1", stem, None));
}

/// Returns the RocksDB options shared by the state and log databases.
pub(crate) fn common_options() -> Options {
    let mut options = Options::default();
    options.create_if_missing(true);
    options.set_paranoid_checks(true);
    options.set_max_background_jobs(2);
    options.set_bytes_per_sync(1 << 20);
    options.set_max_open_files(tables_open_max());
    // The limits on log file count and size apply to RocksDB's info log, not to a write-ahead log.
    options.set_keep_log_file_num(3);
    options.set_max_log_file_size(4 << 20);
    // Otherwise an idle database appends its statistics to that log every ten minutes.
    options.set_stats_dump_period_sec(0);
    options.set_stats_persist_period_sec(0);
    options
}

fn would_block_error() -> StoreError {
    StoreError::Io { text: "the operation would block on the disk".to_owned(), full: false }
}

/// Locks a mutex, ignoring poisoning. A panic cannot leave the values behind this store's mutexes half updated.
fn lock_ignoring_poison<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

fn flush_memtables(edition: &Edition) -> Result<(), StoreError> {
    edition.check_is_durable()?;
    // After running out of space, RocksDB resumes only once its background threads are idle, and each flush that it
    // refuses occupies one for a second. Retries would keep it from ever resuming, so an empty write asks first.
    let mut probe = WriteOptions::default();
    probe.disable_wal(true);
    probe.set_no_slowdown(true);
    if let Err(error @ StoreError::Io { full: true, .. }) =
        edition.db.write_opt(rocksdb::WriteBatch::default(), &probe).map_err(to_store_error)
    {
        return Err(error);
    }
    edition.db.flush().map_err(|error| edition.convert_error_and_flag_damage(error))
}

impl StateStore for RocksState {
    fn view(&self) -> Result<Arc<dyn View>, StoreError> {
        let SharedState { newest, horizon, latest, .. } = &*self.shared;
        let holds = newest.last_write_number();
        let take = || {
            let view = RocksView::new(horizon.pin_rules(), self.active_copy(), self.waits);
            Arc::new(CachedView { newest: newest.clone(), holds, view })
        };
        if !self.waits {
            return Ok(take());
        }
        let mut latest = lock_ignoring_poison(latest);
        latest.take_if(|latest| latest.holds < holds);
        Ok(latest.get_or_insert_with(take).clone())
    }

    fn write(&self, batch: &WriteBatch) -> Result<(), StoreError> {
        let mut next = match self.waits {
            true => lock_ignoring_poison(&self.shared.next),
            false => self.shared.next.try_lock().ok().filter(|next| next.is_none()).ok_or_else(would_block_error)?,
        };
        self.shared.newest.write_through(batch, || self.write_to_copy(&self.active_copy(), batch))?;
        self.shared.deleted.record(&self.active_copy().db, batch);
        // Abandon a rebuild of the store if this write to the new copy fails. The rebuild's `finish` then reports the
        // failure.
        next.take_if(|next| self.write_to_copy(next, batch).is_err());
        Ok(())
    }

    fn flush(&self) -> Result<(), StoreError> {
        self.require_blocking_allowed()?;
        flush_memtables(&self.active_copy())
    }

    fn recovers_from(&self, error: &StoreError) -> bool {
        is_recoverable(error)
    }

    fn get_durable(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        self.require_blocking_allowed()?;
        let mut options = ReadOptions::default();
        options.set_read_tier(ReadTier::Persisted);
        let edition = self.active_copy();
        edition.db.get_opt(key, &options).map_err(|error| edition.convert_error_and_flag_damage(error))
    }

    fn collect(&self, group: GroupId) -> Result<(), StoreError> {
        self.require_blocking_allowed()?;
        if self.is_damaged() {
            return Ok(());
        }
        // Drop the cached view, which may be older than a range deletion.
        lock_ignoring_poison(&self.shared.latest).take();
        self.shared.deleted.compact(&self.active_copy().db);
        let mut sweeps = lock_ignoring_poison(&self.shared.sweeps);
        let (sweep, compacted_by) = sweeps.entry(group).or_default();
        let swept = sweep.step(self, group, self.shared.sweep_bytes)?;
        let garbage_range = swept.filter(|swept| {
            swept.garbage_bytes > swept.bytes / COMPACT_GARBAGE_ONE_IN
                || hides_deleted_data(&self.active_copy().db, swept)
        });
        if garbage_range.is_some() {
            // Flush, since nothing else makes the safe point durable on an idle node.
            self.flush()?;
        }
        if let Some(rule) = GarbageRule::read(group, |key| self.get_durable(key))? {
            self.shared.horizon.publish(group, rule);
            // Drop the cached view, which would pin the old garbage rule.
            lock_ignoring_poison(&self.shared.latest).take();
        }
        let Some(garbage_range) = garbage_range else { return Ok(()) };
        let effective_rules = self.shared.horizon.effective_rules().get(&group).copied();
        if effective_rules != Some(garbage_range.rule) {
            // An open view pins an older garbage rule, so sweep again later. A second compaction under that older rule
            // would gain nothing.
            sweep.schedule_round();
            if effective_rules == *compacted_by {
                return Ok(());
            }
        }
        *compacted_by = effective_rules;
        let mut options = CompactOptions::default();
        options.set_exclusive_manual_compaction(false);
        self.active_copy().db.compact_range_opt(Some(&garbage_range.start), Some(&garbage_range.end), &options);
        Ok(())
    }

    fn is_damaged(&self) -> bool {
        self.active_copy().is_damaged()
    }

    fn rebuild(&self, start: &[u8], end: &[u8]) -> Result<Box<dyn Rebuild>, StoreError> {
        self.require_blocking_allowed()?;
        let edition = Arc::new(self.active_copy().create_next(&self.shared.options)?);
        // Block writers while copying the data outside the range that the caller supplies. That data is small but
        // mutable.
        let mut next = lock_ignoring_poison(&self.shared.next);
        let view = self.view()?;
        for pair in view.scan_once(&[], start).chain(view.scan_once(end, &[0xff; KIND_BYTES])) {
            let (key, value) = pair?;
            edition.db.put_opt(key, value, &self.writing).map_err(to_store_error)?;
        }
        *next = Some(edition.clone());
        Ok(Box::new(NextEdition { store: Self::from_shared(self.shared.clone(), true), edition }))
    }
}

/// A rebuild of the store into new files.
struct NextEdition {
    store: RocksState,
    edition: Arc<Edition>,
}

impl Rebuild for NextEdition {
    fn write(&self, batch: &WriteBatch) -> Result<(), StoreError> {
        self.store.write_to_copy(&self.edition, batch)
    }

    fn finish(self: Box<Self>) -> Result<(), StoreError> {
        // Flush most of the rebuilt database before blocking writers.
        flush_memtables(&self.edition)?;
        let old = self.store.active_copy();
        let mut next = lock_ignoring_poison(&self.store.shared.next);
        next.take()
            .ok_or_else(|| StoreError::Io { text: "a write to the new files failed".to_owned(), full: false })?;
        flush_memtables(&self.edition)?;
        let replaced = self.edition.make_active(&old, sync_folder);
        if self.edition.is_active() {
            let shared = &self.store.shared;
            shared.newest.invalidate_all_during(|| *lock_ignoring_poison(&shared.edition) = self.edition.clone());
            lock_ignoring_poison(&shared.latest).take();
        }
        replaced
    }
}

impl Drop for NextEdition {
    fn drop(&mut self) {
        lock_ignoring_poison(&self.store.shared.next).take();
    }
}
