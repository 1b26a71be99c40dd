//! Opens or reads the Raft log in a data folder.

use crate::compat;
use crate::current_file::repair_current_file;
use crate::edition::folder_in_use;
use crate::segments::{FlushedState, SegmentLog};
use rockpool_engine::kv::{LogImage, LogStore, StoreError};
use rockpool_proto::ClusterVersion;
use std::path::{Path, PathBuf};

/// Opens the Raft log in `folder`, migrating it if allowed. `version` is the state's cluster version, or `None` if
/// there is no state.
pub fn open_log(folder: &Path, version: Option<ClusterVersion>) -> Result<Box<dyn LogStore>, StoreError> {
    Ok(open_log_after(folder, version, &FlushedState::default())?.0)
}

/// Like [`open_log`], but loads only what the state needs: see [`SegmentLog::open_after`]. Also returns the damage that
/// it repaired, if any.
pub fn open_log_after(
    folder: &Path,
    version: Option<ClusterVersion>,
    flushed: &FlushedState,
) -> Result<(Box<dyn LogStore>, Option<StoreError>), StoreError> {
    if let Some(retained) = compat::retain_or_migrate(folder, version)? {
        return Ok((Box::new(retained), None));
    }
    let log = SegmentLog::open_after(folder, flushed)?;
    compat::finish_migration(folder, version)?;
    let repaired = log.repaired_damage().cloned();
    Ok((Box::new(log), repaired))
}

/// Reads the Raft logs in `folder`, in either format, without changing any file. The store must have no writer.
pub fn read_log(folder: &Path) -> Result<Vec<LogImage>, StoreError> {
    read_log_after(folder, &FlushedState::default())
}

/// Returns the logs that [`open_log_after`] would load, without changing any file. The store must have no writer.
pub fn read_log_after(folder: &Path, flushed: &FlushedState) -> Result<Vec<LogImage>, StoreError> {
    if SegmentLog::exists_in(folder)? { SegmentLog::read(folder, flushed) } else { compat::read_rocks_log(folder) }
}

/// Repairs the files of a state and a log that only point to other files. Returns the folders that needed it. The stores
/// must have no writer.
pub fn repair_current_files(state: &Path, log: &Path) -> Result<Vec<PathBuf>, StoreError> {
    let mut folders = vec![folder_in_use(state)?];
    // A segment log's folder has a `CURRENT` that is meant to be unusable, and what is left of a migrated log is garbage.
    folders.extend(matches!(SegmentLog::exists_in(log), Ok(false)).then(|| log.to_owned()));
    let repaired = |folder: PathBuf| repair_current_file(&folder).map(|done| done.then_some(folder)).transpose();
    folders.into_iter().filter_map(repaired).collect()
}
