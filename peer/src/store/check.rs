//! Opens the store's file for inspection, after verifying every page's checksum. redb otherwise trusts its pages, and
//! panics on a damaged one.

use std::fs::{File, TryLockError};
use std::io::ErrorKind;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;

use redb::{Builder, Database, DatabaseError, StorageError};

use super::error::{Result, StoreError};
use super::overlay::Overlay;
use crate::private_file;

/// The size of redb's page cache.
const PAGE_CACHE_BYTES: usize = 16 * 1024 * 1024;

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
    open_file_unchanged(file).map(Some)
}

pub(super) fn open_file_unchanged(file: File) -> Result<Database> {
    let (overlay, damaged) = (Overlay::new(file)?, StoreError::Damaged("page"));
    match catch_unwind(AssertUnwindSafe(|| builder().set_check_integrity_on_open(true).create_with_backend(overlay))) {
        Ok(Ok(database)) => Ok(database),
        Ok(Err(DatabaseError::Storage(StorageError::Io(error)))) if error.raw_os_error().is_some() => Err(error.into()),
        Ok(Err(error)) => {
            tracing::info!(%error, "the store fails its check");
            Err(damaged)
        }
        Err(_) => Err(damaged),
    }
}
