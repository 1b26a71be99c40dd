//! Backup storage in a local folder. The calls block, and what they write is durable when they return.

use std::fs::{self, DirBuilder, File};
use std::io::{self, ErrorKind, Read, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::Path;

use super::listing::Listing;
use crate::backup::FILE_BYTES_MAX;

/// The suffix of a file that is still being written.
pub(crate) const TEMPORARY_SUFFIX: &str = ".tmp";

pub(super) fn if_exists<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        other => other.map(Some),
    }
}

/// Reads a file. An oversized one is truncated just past the limit, so that its checksum fails.
pub(super) fn read(path: &Path) -> io::Result<Option<Vec<u8>>> {
    let mut content = Vec::new();
    let read = File::open(path).and_then(|file| file.take(FILE_BYTES_MAX + 1).read_to_end(&mut content));
    Ok(if_exists(read)?.map(|_| content))
}

/// Creates a folder and its missing parents.
fn create_folder(folder: &Path) -> io::Result<()> {
    if folder.is_dir() {
        return Ok(());
    }
    if let Some(parent) = folder.parent().filter(|parent| !parent.as_os_str().is_empty()) {
        create_folder(parent)?;
    }
    DirBuilder::new().recursive(true).mode(0o700).create(folder)?;
    File::open(folder.join(".."))?.sync_all()
}

/// Writes a file that does not exist yet, and removes it again if that fails.
pub(super) fn create(folder: &Path, name: &str, content: &[u8]) -> io::Result<()> {
    create_folder(folder)?;
    let path = folder.join(name);
    let mut file = File::options().write(true).create_new(true).mode(0o600).open(&path)?;
    let written = file.write_all(content).and_then(|()| file.sync_all()).and_then(|()| File::open(folder)?.sync_all());
    // The failure to write is the one to report.
    written.inspect_err(|_| drop(fs::remove_file(&path)))
}

/// Writes a file so that its name appears only with all of its content.
pub(super) fn create_atomically(folder: &Path, name: &str, content: &[u8]) -> io::Result<()> {
    let temporary = format!("{name}{TEMPORARY_SUFFIX}");
    create(folder, &temporary, content)?;
    fs::rename(folder.join(temporary), folder.join(name))?;
    File::open(folder)?.sync_all()
}

pub(super) fn delete(path: &Path) -> io::Result<()> {
    if_exists(fs::remove_file(path)).map(drop)
}

/// Lists a folder. A missing one is empty.
pub(super) fn list(folder: &Path) -> io::Result<Listing> {
    let mut listing = Listing::default();
    for entry in if_exists(fs::read_dir(folder))?.into_iter().flatten() {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        match if_exists(fs::metadata(entry.path()))? {
            // The destination may be the root of a file system.
            Some(_) if name == "lost+found" => {}
            Some(metadata) if metadata.is_dir() => drop(listing.folders.insert(name)),
            Some(metadata) => drop(listing.files.insert(name, metadata.len())),
            None => {}
        }
    }
    Ok(listing)
}
