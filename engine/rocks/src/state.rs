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

use crate::edition::Edition;
use crate::error::{passes, store_error};
use crate::filter::Horizon;
use crate::newest::{CachedView, Newest};
use crate::view::RocksView;
use rockpool_engine::kv::{KIND_BYTES, Rebuild, StateStore, StoreError, View, WriteBatch, WriteOp, stem};
use rockpool_engine::{Garbage, GroupId, Sweep};
use rocksdb::{
    BlockBasedOptions, Cache, CompactOptions, DBCompressionType, LruCacheOptions, Options, ReadOptions, ReadTier,
    SliceTransform, WriteOptions,
};
use rustix::process::{Resource, getrlimit};
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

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
/// RocksDB writes a file with nothing below it once more as soon as no view is older than it, which here is at once. So long
/// it waits with that: by then most such files have been compacted anyway.
const REWRITE_DELAY_SECONDS: u32 = 3_600;
/// Bytes of pairs that one call of `collect` sweeps.
const SWEEP_BYTES: usize = 32 << 20;
/// What was swept is compacted at once when more than one byte in so many is garbage.
const GARBAGE_ONE_IN: usize = 4;

/// An ordered key/value store on disk.
pub struct RocksState {
    shared: Arc<Shared>,
    /// Whether reads and writes may wait for the disk.
    waits: bool,
    writing: WriteOptions,
}

struct Shared {
    edition: Mutex<Arc<Edition>>,
    /// The edition in the making, if any. Locked for the length of a write.
    next: Mutex<Option<Arc<Edition>>>,
    options: Options,
    horizon: Horizon,
    newest: Arc<Newest>,
    /// One view serves all who come before the next write.
    latest: Mutex<Option<Arc<CachedView<RocksView>>>>,
    /// Each with the rule that was in force at the last compaction that it caused.
    sweeps: Mutex<BTreeMap<GroupId, (Sweep, Option<Garbage>)>>,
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

        // An insert starts its search where the last one of its kind ended. These two options have no setter.
        let hints = format!("memtable_insert_with_hint_prefix_extractor=rocksdb.CappedPrefix.{KIND_BYTES}");
        let by_name = format!("{hints};bottommost_file_compaction_delay={REWRITE_DELAY_SECONDS}");
        let mut db = common_options().get_options_from_string(by_name).map_err(store_error)?;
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
        let horizon = Horizon::default();
        db.set_compaction_filter_factory(horizon.clone());
        let edition = Mutex::new(Arc::new(Edition::in_use(folder, &db)?));
        let shared = Shared {
            edition,
            next: Mutex::default(),
            options: db,
            horizon,
            newest: Newest::new(),
            latest: Mutex::default(),
            sweeps: Mutex::default(),
        };
        Ok(Self::over(Arc::new(shared), true))
    }

    /// The same store for a thread that must not wait for the disk. A read of what is not in memory, a write that would be
    /// held up, a flush: each fails with [`StoreError::Io`] and has done nothing. Its views fail so too, whoever holds them.
    pub fn without_waiting(&self) -> Arc<dyn StateStore> {
        Arc::new(Self::over(self.shared.clone(), false))
    }

    fn over(shared: Arc<Shared>, waits: bool) -> Self {
        let mut writing = WriteOptions::default();
        writing.disable_wal(true);
        writing.set_no_slowdown(!waits);
        Self { shared, waits, writing }
    }

    fn may_wait(&self) -> Result<(), StoreError> {
        self.waits.then_some(()).ok_or_else(would_wait)
    }

    fn edition(&self) -> Arc<Edition> {
        lock(&self.shared.edition).clone()
    }

    fn write_to(&self, edition: &Edition, batch: &WriteBatch) -> Result<(), StoreError> {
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
        edition.db.write_opt(writes, &self.writing).map_err(|error| edition.error(error))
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

fn would_wait() -> StoreError {
    StoreError::Io { text: "it would wait for the disk".to_owned(), full: false }
}

/// Whoever panicked has left whole values behind.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

fn flush(edition: &Edition) -> Result<(), StoreError> {
    edition.db.flush().map_err(|error| edition.error(error))
}

impl StateStore for RocksState {
    fn view(&self) -> Result<Arc<dyn View>, StoreError> {
        let Shared { newest, horizon, latest, .. } = &*self.shared;
        let holds = newest.written();
        let take = || {
            let view = RocksView::new(horizon.hold(), self.edition(), self.waits);
            Arc::new(CachedView { newest: newest.clone(), holds, view })
        };
        if !self.waits {
            return Ok(take());
        }
        let mut latest = lock(latest);
        latest.take_if(|latest| latest.holds < holds);
        Ok(latest.get_or_insert_with(take).clone())
    }

    fn write(&self, batch: &WriteBatch) -> Result<(), StoreError> {
        let mut next = match self.waits {
            true => lock(&self.shared.next),
            false => self.shared.next.try_lock().ok().filter(|next| next.is_none()).ok_or_else(would_wait)?,
        };
        self.shared.newest.write(batch, || self.write_to(&self.edition(), batch))?;
        // A copy that missed a write is given up; its maker hears of it.
        next.take_if(|next| self.write_to(next, batch).is_err());
        Ok(())
    }

    fn flush(&self) -> Result<(), StoreError> {
        self.may_wait()?;
        flush(&self.edition())
    }

    fn recovers_from(&self, error: &StoreError) -> bool {
        passes(error)
    }

    fn get_durable(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        self.may_wait()?;
        let mut options = ReadOptions::default();
        options.set_read_tier(ReadTier::Persisted);
        let edition = self.edition();
        edition.db.get_opt(key, &options).map_err(|error| edition.error(error))
    }

    fn collect(&self, group: GroupId) -> Result<(), StoreError> {
        self.may_wait()?;
        if self.is_damaged() {
            return Ok(());
        }
        let mut sweeps = lock(&self.shared.sweeps);
        let (sweep, compacted_by) = sweeps.entry(group).or_default();
        let swept = sweep.step(self, group, SWEEP_BYTES)?;
        let littered = swept.filter(|swept| swept.garbage_bytes > swept.bytes / GARBAGE_ONE_IN);
        if littered.is_some() {
            // On an idle node nothing else makes the safe point durable.
            self.flush()?;
        }
        if let Some(rule) = Garbage::read(group, |key| self.get_durable(key))? {
            self.shared.horizon.publish(group, rule);
            // It would hold the filter back.
            lock(&self.shared.latest).take();
        }
        let Some(littered) = littered else { return Ok(()) };
        let in_force = self.shared.horizon.in_force().get(&group).copied();
        if in_force != Some(littered.rule) {
            // A view holds the filter back. While it is the same one, compacting again would gain nothing.
            sweep.again();
            if in_force == *compacted_by {
                return Ok(());
            }
        }
        *compacted_by = in_force;
        let mut options = CompactOptions::default();
        options.set_exclusive_manual_compaction(false);
        self.edition().db.compact_range_opt(Some(&littered.start), Some(&littered.end), &options);
        Ok(())
    }

    fn is_damaged(&self) -> bool {
        self.edition().is_damaged()
    }

    fn rebuild(&self, start: &[u8], end: &[u8]) -> Result<Box<dyn Rebuild>, StoreError> {
        self.may_wait()?;
        let edition = Arc::new(self.edition().next(&self.shared.options)?);
        // What lies outside is little and gets overwritten, so writers wait while it is copied.
        let mut next = lock(&self.shared.next);
        let view = self.view()?;
        for pair in view.scan_once(&[], start).chain(view.scan_once(end, &[0xff; KIND_BYTES])) {
            let (key, value) = pair?;
            edition.db.put_opt(key, value, &self.writing).map_err(store_error)?;
        }
        *next = Some(edition.clone());
        Ok(Box::new(NextEdition { store: Self::over(self.shared.clone(), true), edition }))
    }
}

/// The store being written anew.
struct NextEdition {
    store: RocksState,
    edition: Arc<Edition>,
}

impl Rebuild for NextEdition {
    fn write(&self, batch: &WriteBatch) -> Result<(), StoreError> {
        self.store.write_to(&self.edition, batch)
    }

    fn finish(self: Box<Self>) -> Result<(), StoreError> {
        // Most of it, before writers have to wait.
        flush(&self.edition)?;
        let old = self.store.edition();
        let mut next = lock(&self.store.shared.next);
        next.take()
            .ok_or_else(|| StoreError::Io { text: "a write to the new files failed".to_owned(), full: false })?;
        flush(&self.edition)?;
        let replaced = self.edition.replace(&old);
        if self.edition.is_named() {
            let shared = &self.store.shared;
            shared.newest.replace(|| *lock(&shared.edition) = self.edition.clone());
            lock(&shared.latest).take();
        }
        replaced
    }
}

impl Drop for NextEdition {
    fn drop(&mut self) {
        lock(&self.store.shared.next).take();
    }
}
