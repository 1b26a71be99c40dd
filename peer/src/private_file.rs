//! Opens files with owner-only permissions and without following symbolic links.
//!
//! A link planted in place of a home file would otherwise redirect its contents to a file of an attacker's choice.

use std::fs::File;
use std::io::Read;
use std::path::Path;

pub(crate) use rockpool_os::private::options_without_following as private_open_options;

/// Opens a file for reading and writing, creating it if needed.
pub(crate) fn open(path: &Path) -> std::io::Result<File> {
    private_open_options().read(true).write(true).create(true).truncate(false).open(path)
}

/// Reads a whole file without following a symbolic link.
pub(crate) fn read(path: &Path) -> std::io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    private_open_options().read(true).open(path)?.read_to_end(&mut bytes)?;
    Ok(bytes)
}
