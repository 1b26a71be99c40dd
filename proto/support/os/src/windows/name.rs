//! Names and paths from the bytes that are stored or sent. Only UTF-8 converts.

use std::ffi::OsStr;
use std::io;
use std::path::{Path, PathBuf};

/// Whether the system itself refuses what Windows forbids in names, whatever the file system.
pub const HAS_WINDOWS_RULES: bool = true;

/// No Windows file system allows these brackets.
const INVALID_NAME: &str = "<invalid name>";

/// Converts a path that this device has stored. One that is not Unicode becomes a path that cannot exist.
pub fn path(bytes: &[u8]) -> &Path {
    Path::new(str::from_utf8(bytes).unwrap_or(INVALID_NAME))
}

/// Converts one name. A backslash would make it a path or a server, and a colon a drive or a stream.
pub fn component(bytes: &[u8]) -> &OsStr {
    OsStr::new(str::from_utf8(bytes).ok().filter(|name| !name.contains(['\\', '/', ':'])).unwrap_or(INVALID_NAME))
}

/// Returns the absolute path without symbolic links, and without the `\\?\` prefix unless it needs that.
pub fn canonicalize(path: &Path) -> io::Result<PathBuf> {
    dunce::canonicalize(path)
}
