//! Folders and their entries. Most calls take a path, which an open `Dir` keeps valid: it forbids renaming its folder.

use std::ffi::OsStr;
use std::fs::{self, File, Metadata, OpenOptions};
use std::io::{self, ErrorKind};
use std::os::windows::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use cap_std::fs::Dir;
use winsafe::co;

use super::name::component;
use super::win32::{FILE_FLAG_BACKUP_SEMANTICS, io_error, is_unsupported};

/// The content of the stream that marks a file as coming from the Internet zone.
const INTERNET_ZONE: &str = "[ZoneTransfer]\r\nZoneId=3\r\n";

/// Has no values: only administrators may flush a volume.
#[derive(Debug)]
pub enum FileSystem {}

impl FileSystem {
    /// Returns `None`, so files are synced one by one.
    pub fn of(_folder: &Dir) -> Option<FileSystem> {
        None
    }

    /// Cannot be called.
    pub fn sync(&self) -> io::Result<()> {
        match *self {}
    }
}

/// Returns the folder's path with the `\\?\` prefix, which lifts the length limit.
fn path_of(folder: &Dir) -> io::Result<PathBuf> {
    winx::file::get_file_path(&folder.try_clone()?.into_std_file())
}

fn entry_path(folder: &Dir, name: &OsStr) -> io::Result<PathBuf> {
    Ok(path_of(folder)?.join(component(name.as_encoded_bytes())))
}

fn text(path: &Path) -> io::Result<&str> {
    path.to_str().ok_or_else(|| io::Error::new(ErrorKind::InvalidFilename, "the path is not valid Unicode"))
}

fn folder_options() -> OpenOptions {
    let mut options = OpenOptions::new();
    options.custom_flags(FILE_FLAG_BACKUP_SEMANTICS);
    options
}

/// Makes the creations, renames and removals in a folder durable, where the file system can flush a folder.
pub fn sync(folder: &Dir) -> io::Result<()> {
    sync_path(&path_of(folder)?)
}

/// Like [`sync`], for a path.
pub fn sync_path(folder: &Path) -> io::Result<()> {
    match folder_options().write(true).open(folder).and_then(|folder| folder.sync_all()) {
        // Network drives refuse with either.
        Err(error) if is_unsupported(&error) || error.kind() == ErrorKind::PermissionDenied => Ok(()),
        other => other,
    }
}

/// Does nothing: a folder inherits the access control list of its parent.
pub fn set_mode(_folder: &Dir, _mode: u32) -> io::Result<()> {
    Ok(())
}

/// Returns the disk space that this user may still fill.
pub fn free_bytes(folder: &Dir) -> io::Result<u64> {
    free_bytes_at(&path_of(folder)?)
}

/// Like [`free_bytes`], for a path.
pub fn free_bytes_at(folder: &Path) -> io::Result<u64> {
    // The path of a share must end with a backslash.
    let (folder, mut free) = (format!("{}\\", text(folder)?.trim_end_matches('\\')), 0);
    winsafe::GetDiskFreeSpaceEx(Some(&folder), Some(&mut free), None, None).map_err(io_error)?;
    Ok(free)
}

/// Returns the limit in UTF-16 units, of which a name never has more than it has bytes in UTF-8.
pub fn name_bytes_max(_folder: &Dir) -> io::Result<usize> {
    Ok(255)
}

/// Creates a subfolder, which is as private as its parent.
pub fn create(folder: &Dir, name: &OsStr, _is_private: bool) -> io::Result<()> {
    folder.create_dir(name)
}

/// Opens a file for reading and writing. A new one is as private as its folder.
pub fn open_or_create_file(folder: &Dir, name: &OsStr) -> io::Result<File> {
    Ok(folder.open_with(name, cap_std::fs::OpenOptions::new().read(true).write(true).create(true))?.into_std())
}

/// Opens a file for reading, unless it is a symbolic link.
pub fn open_without_following(folder: &Dir, name: &OsStr) -> io::Result<File> {
    if !folder.symlink_metadata(name)?.is_file() {
        return Err(io::Error::new(ErrorKind::InvalidInput, "not an ordinary file"));
    }
    Ok(folder.open(name)?.into_std())
}

/// Marks a file as a browser marks its downloads, so that Windows asks before it runs it. Only NTFS and ReFS can.
pub fn mark_as_downloaded(folder: &Dir, name: &OsStr) -> io::Result<()> {
    let (path, mut features) = (entry_path(folder, name)?, co::FILE_VOL::default());
    let volume = path.ancestors().last().map(text).transpose()?;
    let described = winsafe::GetVolumeInformation(volume, None, None, None, Some(&mut features), None);
    if described.is_err() || !features.has(co::FILE_VOL::NAMED_STREAMS) {
        return Ok(());
    }
    fs::write(format!("{}:Zone.Identifier", text(&path)?), INTERNET_ZONE)
}

/// Returns a file's length, all of which is allocated.
pub fn allocated_bytes(folder: &Dir, name: &OsStr) -> io::Result<u64> {
    Ok(folder.symlink_metadata(name)?.len())
}

/// Returns a number that is equal for all names of one file on a file system.
pub fn file_number(folder: &Dir, path: &Path) -> io::Result<u64> {
    Ok(volume_and_index(&path_of(folder)?.join(path))?.1)
}

/// Returns numbers that are equal for all paths of a folder, or `None` for anything else.
pub fn identity(path: &Path, metadata: &Metadata) -> Option<(u64, u64)> {
    if metadata.is_dir() { volume_and_index(path).ok() } else { None }
}

/// Asks for no access, so that no other program's open handle can get in the way.
fn volume_and_index(path: &Path) -> io::Result<(u64, u64)> {
    let found = winapi_util::file::information(folder_options().access_mode(0).open(path)?)?;
    Ok((found.volume_serial_number(), found.file_index()))
}

/// Renames a file, and fails with `AlreadyExists` instead of replacing another. Every file system can.
pub fn rename_without_replacing(folder: &Dir, from: &OsStr, to: &OsStr) -> io::Result<bool> {
    let (from, to) = (entry_path(folder, from)?, entry_path(folder, to)?);
    let (from, to) = (text(&from)?, text(&to)?);
    crate::retry_while_held(|| winsafe::MoveFileEx(from, Some(to), co::MOVEFILE::default()).map_err(io_error))?;
    Ok(true)
}

/// Returns `false`: names cannot be swapped atomically.
pub fn exchange(_folder: &Dir, _one: &OsStr, _other: &OsStr) -> io::Result<bool> {
    Ok(false)
}

/// Waits for a folder's lock. Folders cannot be locked, so it is that of the file `FOLDER.lock` beside it.
pub fn lock(folder: &Path) -> io::Result<File> {
    folder.metadata()?;
    let file = OpenOptions::new().write(true).create(true).truncate(false).open(folder.with_added_extension("lock"))?;
    file.lock()?;
    Ok(file)
}

/// Opens a folder, which marks it as in use. Unlike other `Dir`s, this one allows the folder to be removed.
pub fn open_in_use(folder: &Path) -> io::Result<Dir> {
    folder_options().read(true).open(folder).map(Dir::from_std_file)
}

/// Returns whether a folder exists that no process has open: only then can it be opened without sharing.
pub fn is_unused(folder: &Path) -> bool {
    folder_options().read(true).share_mode(0).open(folder).is_ok()
}
