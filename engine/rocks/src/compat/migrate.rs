//! Detects a Raft log in RocksDB, and migrates it to segment files.
//!
//! Builds for cluster version 1 can read only the RocksDB log, so it is retained while a downgrade is possible. After
//! that it is copied into segments in the same folder. The segments take effect once their `head` file exists, and only
//! then are RocksDB's files deleted. A crash at any point leaves one complete log.

use super::rocks_log::RocksLog;
use crate::current_file::DatabaseFiles;
use crate::error::io_error;
use crate::segments::{SegmentLog, sync_folder};
use rockpool_engine::VERSION_2;
use rockpool_engine::kv::{LogImage, LogStore, StoreError};
use rockpool_proto::ClusterVersion;
use std::path::Path;
use std::{fs, io};

/// The file that RocksDB reads first.
const ROCKSDB_CURRENT_FILE: &str = "CURRENT";
/// A guard against downgrades, written to `ROCKSDB_CURRENT_FILE` in a segment log's folder while the state's cluster
/// version would not stop an older build. RocksDB rejects this content, whereas it would treat a folder without that
/// file as an empty log.
const DOWNGRADE_GUARD_TEXT: &str = "This log is for builds that know cluster version 2.\n";

/// Returns the RocksDB log in `folder` if the cluster is still at version 1. Otherwise copies any such log into
/// segments, and returns `None`. `version` is the state's cluster version, or `None` if there is no state.
pub(crate) fn retain_or_migrate(
    folder: &Path,
    version: Option<ClusterVersion>,
) -> Result<Option<RocksLog>, StoreError> {
    if SegmentLog::exists_in(folder)? || !contains_rocksdb_files(folder)? {
        return Ok(None);
    }
    let mut old = RocksLog::open(folder)?;
    if version.is_some_and(allows_downgrade) {
        return Ok(Some(old));
    }
    SegmentLog::create(folder, &old.load()?)?;
    Ok(None)
}

/// Deletes what is left of a RocksDB log, and sets or removes the file that stops older builds from opening the folder.
/// Call it only after the segments in `folder` have been opened, which verifies them.
pub(crate) fn finish_migration(folder: &Path, version: Option<ClusterVersion>) -> Result<(), StoreError> {
    remove_rocksdb_files(folder)
        .and_then(|()| set_downgrade_guard(folder, version.is_none_or(allows_downgrade)))
        .map_err(|error| io_error(folder, &error))
}

/// Reads the RocksDB log in `folder`, if there is one, without changing any file.
pub(crate) fn read_rocks_log(folder: &Path) -> Result<Vec<LogImage>, StoreError> {
    if !contains_rocksdb_files(folder)? {
        return Ok(Vec::new());
    }
    RocksLog::read(folder)
}

fn allows_downgrade(version: ClusterVersion) -> bool {
    version < VERSION_2
}

fn set_downgrade_guard(folder: &Path, wanted: bool) -> io::Result<()> {
    let path = folder.join(ROCKSDB_CURRENT_FILE);
    match (wanted, path.try_exists()?) {
        (true, false) => fs::write(path, DOWNGRADE_GUARD_TEXT).and_then(|()| sync_folder(folder)),
        (false, true) => fs::remove_file(path),
        // A `ROCKSDB_CURRENT_FILE` that RocksDB itself wrote also stops older builds, once the manifest that it names
        // is deleted.
        _ => Ok(()),
    }
}

fn contains_rocksdb_files(folder: &Path) -> Result<bool, StoreError> {
    DatabaseFiles::list(folder).map(|files| files.has_manifest() || files.has_data())
}

fn remove_rocksdb_files(folder: &Path) -> io::Result<()> {
    for file in fs::read_dir(folder)? {
        let file = file?;
        let name = file.file_name().to_string_lossy().into_owned();
        if ["IDENTITY", "LOCK", "LOG", "MANIFEST-", "OPTIONS-"].iter().any(|start| name.starts_with(start))
            || [".log", ".sst", ".dbtmp"].iter().any(|end| name.ends_with(end))
        {
            fs::remove_file(file.path())?;
        }
    }
    Ok(())
}
