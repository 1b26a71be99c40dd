//! Maps RocksDB and I/O errors to `StoreError`, by how the caller must react.

use rockpool_engine::kv::StoreError;
use rocksdb::{Error, ErrorKind};
use std::io;
use std::path::Path;

/// Classifies a RocksDB error as corruption, a full disk or another I/O error.
pub(crate) fn to_store_error(error: Error) -> StoreError {
    let kind = error.kind();
    let text = error.into_string();
    match kind {
        // RocksDB's corruption message already names the file and offset.
        ErrorKind::Corruption => StoreError::Corrupt { what: text },
        _ => StoreError::Io { full: is_disk_full_message(&text), text },
    }
}

/// Classifies an error from opening a database. A missing file, or one that RocksDB does not understand, is corruption
/// too. Adds `folder`, since RocksDB does not always name the file.
pub(crate) fn open_error(folder: &Path, error: Error) -> StoreError {
    let is_damage = match error.kind() {
        ErrorKind::Corruption | ErrorKind::NotFound | ErrorKind::NotSupported | ErrorKind::InvalidArgument => true,
        _ => error.as_ref().contains("No such file or directory"),
    };
    if is_damage { corrupt(format!("{}: {error}", folder.display())) } else { to_store_error(error) }
}

/// Converts an I/O error on a file that this crate manages itself.
pub(crate) fn io_error(path: &Path, error: &io::Error) -> StoreError {
    let full = matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded);
    StoreError::Io { text: format!("{}: {error}", path.display()), full }
}

/// Detects ENOSPC and EDQUOT by their message text, which is all that RocksDB exposes.
fn is_disk_full_message(text: &str) -> bool {
    text.contains("No space left on device") || text.contains("Disk quota exceeded")
}

/// Returns true if RocksDB recovers from this error by itself. When out of space, it retains its memtables, checks for
/// space every five seconds, and then writes them to new files. It also defers a flush while it is behind. After any
/// other error it stops writing.
pub(crate) fn is_recoverable(error: &StoreError) -> bool {
    matches!(error, StoreError::Io { text, .. } if text.contains("No space left on device") || text.contains("Try again"))
}

/// Builds an error for corruption detected by this crate's own checks.
pub(crate) fn corrupt(what: impl Into<String>) -> StoreError {
    StoreError::Corrupt { what: what.into() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn detects_full_disk_errors() {
        assert!(is_disk_full_message("IO error: No space left on device: While appending to file: /x/000012.log"));
        assert!(!is_disk_full_message("IO error: While lock file: /x/LOCK: Resource temporarily unavailable"));
    }
}
