//! Why a download stopped at the disk.

use std::io;
use std::path::PathBuf;

/// What to do about a full disk.
const MAKE_ROOM: &str = "What has arrived is kept: make room, then get it again";

/// Why a download stopped at the disk.
#[derive(Debug, thiserror::Error)]
pub enum DiskError {
    /// There is not enough room.
    #[error(
        "the disk is full: {needed_bytes} more bytes are needed in {}, and of the {free_bytes} that are free \
         {reserve_bytes} stay free, for everything else that writes there. {MAKE_ROOM}",
        folder.display()
    )]
    Full {
        /// The folder that lacks space.
        folder: PathBuf,
        /// To finish the download.
        needed_bytes: u64,
        /// The space available to this user.
        free_bytes: u64,
        /// Of these, left to others.
        reserve_bytes: u64,
    },
    /// Something is in the way of a name.
    #[error("{path}: {why}")]
    InTheWay {
        /// The path, relative to the download's folder.
        path: String,
        /// Describes what is in the way.
        why: String,
    },
    /// There was not enough room, though it had looked so: others write to the same disk.
    #[error("the disk is full: {path} could not be written ({error}). {MAKE_ROOM}")]
    Filled {
        /// The path, relative to the download's folder.
        path: String,
        /// What the system said.
        error: io::Error,
    },
    /// The system refused.
    #[error("{path}: {error}")]
    Io {
        /// The path, relative to the download's folder.
        path: String,
        /// The operating system's error.
        error: io::Error,
    },
}

impl DiskError {
    /// What the system said, told apart by what a person can do about it.
    pub(super) fn system(path: String, error: io::Error) -> DiskError {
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
    fn a_write_without_room_says_what_to_do() {
        let said = |kind: io::ErrorKind| DiskError::system("a".into(), kind.into()).to_string();
        assert!(said(io::ErrorKind::StorageFull).contains(MAKE_ROOM));
        assert!(said(io::ErrorKind::QuotaExceeded).contains(MAKE_ROOM));
        assert!(!said(io::ErrorKind::PermissionDenied).contains(MAKE_ROOM));
    }
}
