//! Disk errors that stop a download.

use std::io;
use std::path::PathBuf;

/// The advice appended to disk-full errors.
const DISK_FULL_ADVICE: &str = "What has arrived is kept: make room, then get it again";

/// A disk error that stopped a download.
#[derive(Debug, thiserror::Error)]
pub enum DiskError {
    /// The check for free space before the download failed.
    #[error(
        "the disk is full: {needed_bytes} more bytes are needed in {}. It has {free_bytes} free, and \
         {reserve_bytes} must stay free for other programs. {DISK_FULL_ADVICE}",
        folder.display()
    )]
    Full {
        /// The folder that lacks space.
        folder: PathBuf,
        /// The space needed to finish the download.
        needed_bytes: u64,
        /// The space available to this user.
        free_bytes: u64,
        /// The part of the free space reserved for other programs.
        reserve_bytes: u64,
    },
    /// An existing file or link blocks a target path.
    #[error("{path}: {why}")]
    InTheWay {
        /// The path, relative to the download's folder.
        path: String,
        /// A description of the conflict.
        why: String,
    },
    /// The disk filled up after the check for free space, because other programs write to it too.
    #[error("the disk is full: {path} could not be written ({error}). {DISK_FULL_ADVICE}")]
    Filled {
        /// The path, relative to the download's folder.
        path: String,
        /// The operating system's error.
        error: io::Error,
    },
    /// Any other I/O error.
    #[error("{path}: {error}")]
    Io {
        /// The path, relative to the download's folder.
        path: String,
        /// The operating system's error.
        error: io::Error,
    },
}

impl DiskError {
    /// Wraps an I/O error, distinguishing a full disk, which the user can fix.
    pub(super) fn from_io(path: String, error: io::Error) -> DiskError {
        match error.kind() {
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => DiskError::Filled { path, error },
            _ => DiskError::Io { path, error },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn disk_full_errors_include_advice() {
        let said = |kind: io::ErrorKind| DiskError::from_io("a".into(), kind.into()).to_string();
        assert!(said(io::ErrorKind::StorageFull).contains(DISK_FULL_ADVICE));
        assert!(said(io::ErrorKind::QuotaExceeded).contains(DISK_FULL_ADVICE));
        assert!(!said(io::ErrorKind::PermissionDenied).contains(DISK_FULL_ADVICE));
    }
}
