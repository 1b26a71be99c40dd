//! Opens RocksDB without creating, changing or deleting any file. A normal open does all three.

use crate::current_file::database_exists;
use crate::edition::folder_in_use;
use crate::error::{corrupt, open_error, to_store_error};
use crate::state::{common_options, set_stem_filter};
use rockpool_engine::kv::{Direction, Scan, StoreError, View};
use rocksdb::{BlockBasedOptions, DB, IteratorMode, Options, ReadOptions};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::path::Path;
use std::sync::Arc;

/// Returns a read-only view of the state in `folder`, or `None` if there is none. The store must have no writer.
pub fn read_state(folder: &Path) -> Result<Option<Arc<dyn View>>, StoreError> {
    let mut options = common_options();
    options.set_skip_stats_update_on_db_open(true);
    // With the same filters as a running node, a lookup reads no block that the node would not read.
    set_stem_filter(&mut options, BlockBasedOptions::default());
    let folder = folder_in_use(folder)?;
    let Some(db) = open_read_only(&folder, options)? else { return Ok(None) };
    // RocksDB opens only a few table files at first. A manifest that has lost its end lists deleted files, and a normal
    // open would delete the files that replaced them.
    for file in db.live_files().map_err(to_store_error)? {
        let path = folder.join(file.name.trim_start_matches('/'));
        if matches!(path.try_exists(), Ok(false)) {
            return Err(corrupt(format!("{}: the file is missing", path.display())));
        }
    }
    Ok(Some(Arc::new(ReadOnlyState(db))))
}

/// Like [`read_state`], but a missing or corrupt table file fails only the reads that need it, and the store may have a
/// writer. It raises the process's limit on open files.
pub fn salvage_state(folder: &Path) -> Result<Option<Arc<dyn View>>, StoreError> {
    let mut options = common_options();
    options.set_skip_stats_update_on_db_open(true);
    options.set_paranoid_checks(false);
    // Every table file stays open, so that it remains readable after a running node has deleted it. If the limit
    // cannot be raised, reads report the files that could not be opened.
    options.set_max_open_files(-1);
    let limit = getrlimit(Resource::Nofile);
    let _ = setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit });
    Ok(open_read_only(&folder_in_use(folder)?, options)?.map(|db| Arc::new(ReadOnlyState(db)) as Arc<dyn View>))
}

/// Opens the database in `folder`, or returns `None` if there is none.
pub(crate) fn open_read_only(folder: &Path, mut options: Options) -> Result<Option<DB>, StoreError> {
    if !database_exists(folder)? {
        return Ok(None);
    }
    options.create_if_missing(false);
    DB::open_for_read_only(&options, folder, false).map(Some).map_err(|error| open_error(folder, error))
}

struct ReadOnlyState(DB);

impl View for ReadOnlyState {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        self.0.get(key).map_err(to_store_error)
    }

    fn scan<'a>(&'a self, start: &[u8], end: &[u8], direction: Direction) -> Scan<'a> {
        if start >= end {
            return Box::new(std::iter::empty());
        }
        let mut options = ReadOptions::default();
        options.set_total_order_seek(true);
        options.set_iterate_lower_bound(start);
        options.set_iterate_upper_bound(end);
        let mode = match direction {
            Direction::Forward => IteratorMode::Start,
            Direction::Backward => IteratorMode::End,
        };
        let pairs = self.0.iterator_opt(mode, options);
        Box::new(pairs.map(|pair| pair.map(|(key, value)| (key.into_vec(), value.into_vec())).map_err(to_store_error)))
    }
}
