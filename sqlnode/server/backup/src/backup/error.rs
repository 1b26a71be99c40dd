//! Constructors for the errors of backups.

use std::io;
use std::path::Path;

use rockpool_cluster::error::{ConfigError, StartError};

/// Error message for a file whose checksum is wrong.
pub(super) const BAD_CHECKSUM_MESSAGE: &str =
    "the file is damaged: it doesn't match its checksum. Fetch it from another copy, or use another backup";
pub(super) const MISSING_FILE_MESSAGE: &str = "the file is missing: this is not a backup, or it is incomplete";
pub(super) const MALFORMED_FILE_MESSAGE: &str = "its checksum is right, but not its content; use another backup";
pub(super) const TOO_NEW_MESSAGE: &str =
    "a later release of rockpool-node has written this backup; use that release, or a later one";

/// Returns the error for a backup, or a file of one, that can't be used.
pub(super) fn backup_error(path: &Path, reason: impl Into<String>) -> StartError {
    StartError::Damaged { path: path.to_owned(), reason: reason.into() }
}

/// Returns the error for an invalid argument or setting.
pub fn usage_error(text: impl Into<String>) -> StartError {
    ConfigError::Combination(text.into()).into()
}

/// Wraps an I/O error on a backup file. It omits the advice that errors in a node's data folder carry, which does not
/// apply to a backup.
pub(super) fn io_error(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> StartError {
    move |error| StartError::io(action, path)(io::Error::other(error))
}
