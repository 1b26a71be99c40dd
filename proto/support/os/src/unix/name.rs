//! Names and paths from the bytes that are stored or sent. `OsStr::as_encoded_bytes` is the reverse.

use std::ffi::OsStr;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

/// Whether the system itself refuses what Windows forbids in names, whatever the file system.
pub const HAS_WINDOWS_RULES: bool = false;

/// Converts a path that this device has stored.
pub fn path(bytes: &[u8]) -> &Path {
    Path::new(OsStr::from_bytes(bytes))
}

/// Converts one name without a slash. If this system would take it for more than one name, the result is a name that
/// every file operation refuses.
pub fn component(bytes: &[u8]) -> &OsStr {
    OsStr::from_bytes(bytes)
}

/// Returns the absolute path without symbolic links, in the form that people type.
pub fn canonicalize(path: &Path) -> io::Result<PathBuf> {
    path.canonicalize()
}
