//! Opens RocksDB without creating, changing or deleting any file. A normal open does all three.

use crate::edition::folder_in_use;
use crate::error::{io_error, open_error, to_store_error};
use crate::state::common_options;
use rockpool_engine::kv::{Direction, Scan, StoreError, View};
use rocksdb::{DB, IteratorMode, Options, ReadOptions};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::path::Path;
use std::sync::Arc;

/// Returns a read-only view of the state in `folder`, or `None` if there is none. The store must have no writer.
pub fn read_state(folder: &Path) -> Result<Option<Arc<dyn View>>, StoreError> {
    let mut options = common_options();
    options.set_skip_stats_update_on_db_open(true);
    Ok(open_read_only(&folder_in_use(folder)?, options)?.map(|db| Arc::new(ReadOnlyState(db)) as Arc<dyn View>))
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
    if !folder.join("CURRENT").try_exists().map_err(|error| io_error(folder, &error))? {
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
