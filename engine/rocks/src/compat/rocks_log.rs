//! The Raft log store for cluster version 1: RocksDB with a synced write-ahead log. It cannot store a log identity.
//!
//! Each [`LogStore::write`] is one RocksDB batch and one sync, regardless of the number of groups and entries. The sync
//! is skipped if the write only truncates a flushed prefix: losing that is harmless, and the next synced write persists
//! it, since the write-ahead log is ordered.
//!
//! Loading verifies every record's checksum and that entries are consecutive. RocksDB is configured to tolerate a torn
//! final record, which was never acknowledged, and to reject any other corruption.

use super::record::{self, RecordKind};
use crate::current_file::database_exists;
use crate::error::{corrupt, open_error, to_store_error};
use crate::read_only::open_read_only;
use crate::state::common_options;
use rockpool_engine::kv::{HardState, LogBatch, LogImage, LogStore, StoreError, check_entries};
use rockpool_proto::{GroupId, LogIndex, Term};
use rocksdb::{DB, DBCompressionType, DBRecoveryMode, IteratorMode, Options, WriteBatch, WriteOptions};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

/// The memtable size.
const WRITE_BUFFER_BYTES: usize = 64 << 20;

/// The Raft logs of a node's groups, on disk.
pub struct RocksLog {
    db: DB,
    groups: BTreeMap<GroupId, LogBounds>,
    /// The logs read during `open`, cached for the first `load`.
    opened: Option<Vec<LogImage>>,
    /// The error from an earlier write. The disk state after a failed sync is unknown, so all later writes fail too.
    failed: Option<StoreError>,
}

/// The cached hard state and index range of a group's log.
#[derive(Clone, Copy, Debug, Default)]
struct LogBounds {
    hard_state: HardState,
    truncated_to: (LogIndex, Term),
    last_index: LogIndex,
    /// The term of the log's last entry, needed when the log is truncated up to that entry.
    last_term: Term,
}

impl LogBounds {
    fn of(image: &LogImage) -> Self {
        LogBounds {
            hard_state: image.hard_state,
            truncated_to: image.truncated_to,
            last_index: image.last_index(),
            last_term: image.entries.last().map_or(image.truncated_to.1, |entry| entry.term),
        }
    }
}

impl RocksLog {
    /// Opens or creates the store in `folder`, and verifies all of it.
    pub fn open(folder: &Path) -> Result<Self, StoreError> {
        let mut options = Self::options();
        options.create_if_missing(!database_exists(folder)?);
        let db = DB::open(&options, folder).map_err(|error| open_error(folder, error))?;
        let mut log = Self { db, groups: BTreeMap::new(), opened: None, failed: None };
        let images = Self::images(&log.db)?;
        log.groups = images.iter().map(|image| (image.group, LogBounds::of(image))).collect();
        log.opened = Some(images);
        Ok(log)
    }

    /// Reads and checks the logs in `folder` without changing any file.
    pub(super) fn read(folder: &Path) -> Result<Vec<LogImage>, StoreError> {
        open_read_only(folder, Self::options())?.map_or(Ok(Vec::new()), |db| Self::images(&db))
    }

    fn options() -> Options {
        let mut options = common_options();
        options.set_wal_recovery_mode(DBRecoveryMode::TolerateCorruptedTailRecords);
        options.set_track_and_verify_wals_in_manifest(true);
        options.set_compression_type(DBCompressionType::None);
        options.set_write_buffer_size(WRITE_BUFFER_BYTES);
        options
    }

    /// Reads and checks every group's log.
    fn images(db: &DB) -> Result<Vec<LogImage>, StoreError> {
        let mut images: Vec<LogImage> = Vec::new();
        // Keys sort by group and then kind, so the truncation record precedes the entries.
        for pair in db.iterator(IteratorMode::Start) {
            let (key, value) = pair.map_err(to_store_error)?;
            let (group, kind, index) = record::parse_key(&key)?;
            if images.last().is_none_or(|image| image.group != group) {
                images.push(LogImage::new(group));
            }
            let image = images.last_mut().expect("one was just pushed when there was none");
            match kind {
                RecordKind::HardState => image.hard_state = record::decode_hard_state(&key, &value)?,
                RecordKind::Truncation => image.truncated_to = record::decode_truncation(&key, &value)?,
                RecordKind::Entry => {
                    let due = image.last_index().next();
                    if index != due {
                        return Err(corrupt(format!(
                            "Raft log of {group}: entry {index} found where {due} was expected"
                        )));
                    }
                    image.entries.push(record::decode_entry(&key, index, &value)?);
                }
            }
        }
        Ok(images)
    }

    fn write_all(&mut self, batches: &[LogBatch]) -> Result<(), StoreError> {
        self.opened = None;
        let mut writes = WriteBatch::default();
        let mut must_sync = false;
        // The groups with log entries in `writes` that are not yet in RocksDB. A truncation cannot look up those
        // entries' terms until they are written.
        let mut staged = BTreeSet::new();
        for batch in batches {
            if batch.truncate_to.is_some() && staged.contains(&batch.group) {
                self.commit(std::mem::take(&mut writes), false)?;
                staged.clear();
            }
            let mut bounds = self.groups.get(&batch.group).copied().unwrap_or_default();
            must_sync |= self.stage(&mut writes, &mut bounds, batch)?;
            self.groups.insert(batch.group, bounds);
            if !batch.entries.is_empty() {
                staged.insert(batch.group);
            }
        }
        self.commit(writes, must_sync)
    }

    fn commit(&self, writes: WriteBatch, sync: bool) -> Result<(), StoreError> {
        let mut options = WriteOptions::default();
        options.set_sync(sync);
        self.db.write_opt(writes, &options).map_err(to_store_error)
    }

    /// Adds a log batch to `writes`. Returns true if it must be synced.
    fn stage(&self, writes: &mut WriteBatch, bounds: &mut LogBounds, batch: &LogBatch) -> Result<bool, StoreError> {
        let group = batch.group;
        if batch.identity.is_some() {
            return Err(corrupt(format!("Raft log of {group}: a log of cluster version 1 can't hold an identity")));
        }
        let mut must_sync = !batch.entries.is_empty();
        if let Some(hard_state) = batch.hard_state {
            must_sync |= hard_state != bounds.hard_state;
            bounds.hard_state = hard_state;
            let key = record::record_key(group, RecordKind::HardState, LogIndex(0));
            writes.put(key, record::encode_hard_state(&key, &hard_state));
        }
        if let Some((index, term)) = batch.truncate_to
            && index > bounds.truncated_to.0
        {
            let keeps_rest = self.term_at(group, bounds, index)? == Some(term);
            let end = if keeps_rest { index } else { bounds.last_index };
            let from = record::record_key(group, RecordKind::Entry, bounds.truncated_to.0.next());
            writes.delete_range(from, record::record_key(group, RecordKind::Entry, end.next()));
            if !keeps_rest {
                (bounds.last_index, bounds.last_term) = (index, term);
                must_sync = true;
            }
            bounds.truncated_to = (index, term);
            let key = record::record_key(group, RecordKind::Truncation, LogIndex(0));
            writes.put(key, record::encode_truncation(&key, (index, term)));
        }
        check_entries(batch, bounds.truncated_to.0, bounds.last_index)?;
        for entry in &batch.entries {
            let key = record::record_key(group, RecordKind::Entry, entry.index);
            writes.put(key, record::encode_entry(&key, entry));
        }
        if let Some(last) = batch.entries.last() {
            if last.index < bounds.last_index {
                let from = record::record_key(group, RecordKind::Entry, last.index.next());
                writes.delete_range(from, record::record_key(group, RecordKind::Entry, bounds.last_index.next()));
            }
            (bounds.last_index, bounds.last_term) = (last.index, last.term);
        }
        Ok(must_sync)
    }

    /// Returns the term of the entry at `index`, if the log has it.
    fn term_at(&self, group: GroupId, bounds: &LogBounds, index: LogIndex) -> Result<Option<Term>, StoreError> {
        if index >= bounds.last_index {
            return Ok((index == bounds.last_index).then_some(bounds.last_term));
        }
        let key = record::record_key(group, RecordKind::Entry, index);
        let Some(value) = self.db.get_pinned(key).map_err(to_store_error)? else {
            return Ok(None);
        };
        Ok(Some(record::decode_entry(&key, index, &value)?.term))
    }
}

impl LogStore for RocksLog {
    fn recovers_from(&self, _: &StoreError) -> bool {
        false
    }

    fn load(&mut self) -> Result<Vec<LogImage>, StoreError> {
        match self.opened.take() {
            Some(images) => Ok(images),
            None => Self::images(&self.db),
        }
    }

    fn write(&mut self, batches: &[LogBatch]) -> Result<(), StoreError> {
        if let Some(error) = &self.failed {
            return Err(error.clone());
        }
        let result = self.write_all(batches);
        self.failed = result.as_ref().err().cloned();
        result
    }
}
