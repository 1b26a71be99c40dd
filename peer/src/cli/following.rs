//! Keeps `send --follow` from sharing the private files that other commands write.

use std::path::{Path, PathBuf};

use super::daemon_commands::absolute_path;
use super::{Context, print};
use crate::api::ApiError;

/// Ends all following that covers these files, and says so. Call it before writing them.
pub(super) fn end_following(context: &Context, files: impl IntoIterator<Item: AsRef<Path>>) -> Result<(), ApiError> {
    let resolved = |file: &Path| Ok(resolve(&absolute_path(file)?).to_string_lossy().into_owned());
    let paths: Result<Vec<_>, ApiError> = files.into_iter().map(|file| resolved(file.as_ref())).collect();
    for path in context.home.end_followings(&paths?)? {
        note!("Warning: your offer of {} is no longer followed", print::sanitize_line(&path));
    }
    Ok(())
}

/// Resolves the links in as much of a path as exists.
pub(super) fn resolve(path: &Path) -> PathBuf {
    let from = |top: &Path| Some(rockpool_os::name::canonicalize(top).ok()?.join(path.strip_prefix(top).ok()?));
    path.ancestors().find_map(from).unwrap_or_else(|| path.to_owned())
}
