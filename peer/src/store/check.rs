//! Opens the store's file for inspection, after verifying every page's checksum. redb otherwise trusts its pages, and
//! panics on a damaged one.
//!
//! That reads the file twice. So a large one that nothing has touched since it was closed is verified only once a week,
//! which is more often than one that stays open.

use std::fs::{self, File, TryLockError};
use std::io::ErrorKind;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use redb::{Builder, Database, DatabaseError, StorageError};

use super::error::{Result, StoreError};
use super::overlay::Overlay;
use crate::files::FileStamp;
use crate::private_file;

/// The size of redb's page cache.
const PAGE_CACHE_BYTES: usize = 8 * 1024 * 1024;
/// A smaller file is verified in a moment.
const LARGE_FILE_BYTES: u64 = 32 << 20;
const CHECK_INTERVAL: Duration = Duration::from_secs(7 * 24 * 3_600);

/// When a store's file was last verified.
pub(crate) struct LastCheck {
    path: PathBuf,
    at: SystemTime,
}

impl LastCheck {
    /// Call it just before the store is opened, which verifies it unless that was done recently.
    pub(crate) fn before_opening(path: &Path) -> LastCheck {
        LastCheck { path: path.into(), at: recent_check(path).unwrap_or_else(SystemTime::now) }
    }

    /// Call it once the store has closed without an error. If nothing can be written, the next start verifies the file.
    pub(crate) fn record(self) {
        if let Some(stamp) = stamp_if_large(&self.path)
            && let Ok(file) = private_file::open(&self.path.with_extension("checked"))
        {
            let _ = file.set_len(0).map(|()| serde_json::to_writer(file, &(self.at, stamp)));
        }
    }
}

fn stamp_if_large(path: &Path) -> Option<(u64, i128, u64)> {
    let FileStamp { size_bytes, mtime_ns, inode, .. } = FileStamp::of(&path.metadata().ok()?);
    (size_bytes >= LARGE_FILE_BYTES).then_some((size_bytes, mtime_ns, inode))
}

fn recent_check(path: &Path) -> Option<SystemTime> {
    let (at, stamp): (SystemTime, (u64, i128, u64)) =
        serde_json::from_slice(&fs::read(path.with_extension("checked")).ok()?).ok()?;
    (stamp == stamp_if_large(path)? && at.elapsed().ok()? < CHECK_INTERVAL).then_some(at)
}

pub(super) fn builder() -> Builder {
    let mut builder = Database::builder();
    builder.set_cache_size(PAGE_CACHE_BYTES);
    builder
}

/// Opens a store's file so that changes stay in memory; `None` if the file is missing or empty.
pub(super) fn open_unchanged(path: &Path) -> Result<Option<Database>> {
    let file = match private_file::private_open_options().read(true).open(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        opened => opened?,
    };
    if file.metadata()?.len() == 0 {
        return Ok(None);
    }
    // A file that is being written would look damaged.
    if let Err(TryLockError::WouldBlock) = file.try_lock_shared() {
        return Err(DatabaseError::DatabaseAlreadyOpen.into());
    }
    open_file_unchanged(file, recent_check(path).is_none()).map(Some)
}

pub(super) fn open_file_unchanged(file: File, verifies: bool) -> Result<Database> {
    let (overlay, damaged) = (Overlay::new(file)?, StoreError::Damaged("page"));
    match catch_unwind(AssertUnwindSafe(|| {
        builder().set_check_integrity_on_open(verifies).create_with_backend(overlay)
    })) {
        Ok(Ok(database)) => Ok(database),
        Ok(Err(DatabaseError::Storage(StorageError::Io(error)))) if error.raw_os_error().is_some() => Err(error.into()),
        Ok(Err(error)) => {
            tracing::info!(%error, "the store fails its check");
            Err(damaged)
        }
        Err(_) => Err(damaged),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn check_is_spared_only_for_a_week_and_an_untouched_large_file() {
        let folder = tempfile::tempdir().unwrap();
        let (path, now) = (folder.path().join("store.redb"), SystemTime::now());
        let file = File::create(&path).unwrap();
        let large = LARGE_FILE_BYTES;
        for (bytes, at) in [(1, now), (large, now - CHECK_INTERVAL), (large, now + CHECK_INTERVAL), (large, now)] {
            file.set_len(bytes).unwrap();
            LastCheck { path: path.clone(), at }.record();
            assert_eq!(recent_check(&path).is_some(), (bytes, at) == (large, now));
        }
        LastCheck::before_opening(&path).record();
        assert_eq!(recent_check(&path), Some(now));
        file.set_modified(now + CHECK_INTERVAL).unwrap();
        assert_eq!(recent_check(&path), None);
    }
}
