//! Folders and their entries: durability, renames, free space and locks. A `name` is one path component.

use std::ffi::OsStr;
use std::fs::{File, Metadata};
use std::io;
use std::path::Path;

use cap_std::fs::{Dir, MetadataExt, OpenOptions, OpenOptionsExt};
use rustix::fs::{Mode, OFlags, RenameFlags, StatVfs};

use super::errors::is_unsupported;
use super::file;
pub use super::kernel::FileSystem;

/// Makes the creations, renames and removals in a folder durable.
pub fn sync(folder: &Dir) -> io::Result<()> {
    reopen(folder)?.sync_all()
}

/// Like [`sync`], for a path.
pub fn sync_path(folder: &Path) -> io::Result<()> {
    File::open(folder)?.sync_all()
}

/// Sets the permission bits, if the file system has any.
pub fn set_mode(folder: &Dir, mode: u32) -> io::Result<()> {
    file::set_mode(&reopen(folder)?, mode)
}

/// A `Dir` may be a path-only handle, which supports neither `fsync` nor `fchmod`.
fn reopen(folder: &Dir) -> io::Result<File> {
    folder.open(".").map(cap_std::fs::File::into_std)
}

/// Returns the disk space that this user may still fill.
pub fn free_bytes(folder: &Dir) -> io::Result<u64> {
    Ok(available_bytes(&rustix::fs::fstatvfs(folder)?))
}

/// Like [`free_bytes`], for a path.
pub fn free_bytes_at(folder: &Path) -> io::Result<u64> {
    Ok(available_bytes(&rustix::fs::statvfs(folder)?))
}

fn available_bytes(disk: &StatVfs) -> u64 {
    disk.f_bavail.saturating_mul(disk.f_frsize)
}

/// Returns the maximum length of a name, as the file system reports it.
pub fn name_bytes_max(folder: &Dir) -> io::Result<usize> {
    Ok(usize::try_from(rustix::fs::fstatvfs(folder)?.f_namemax).unwrap_or(usize::MAX))
}

/// Creates a subfolder. A private one is closed to others until [`set_mode`].
pub fn create(folder: &Dir, name: &OsStr, is_private: bool) -> io::Result<()> {
    let mode = if is_private { Mode::RWXU } else { Mode::RWXU | Mode::RWXG | Mode::RWXO };
    Ok(rustix::fs::mkdirat(folder, name, mode)?)
}

/// Opens a file for reading and writing. A new one is closed to others until its mode is set.
pub fn open_or_create_file(folder: &Dir, name: &OsStr) -> io::Result<File> {
    Ok(folder.open_with(name, OpenOptions::new().read(true).write(true).create(true).mode(0o600))?.into_std())
}

/// Opens a file for reading, without following a symbolic link or blocking on a pipe.
pub fn open_without_following(folder: &Dir, name: &OsStr) -> io::Result<File> {
    let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
    Ok(rustix::fs::openat(folder, name, flags, Mode::empty())?.into())
}

/// Makes a system without execute bits ask before it runs this file. May change the modification time.
pub fn mark_as_downloaded(_folder: &Dir, _name: &OsStr) -> io::Result<()> {
    Ok(())
}

/// Returns the disk space that a file occupies.
pub fn allocated_bytes(folder: &Dir, name: &OsStr) -> io::Result<u64> {
    Ok(folder.symlink_metadata(name)?.blocks().saturating_mul(512))
}

/// Returns a number that is equal for all names of one file on a file system.
pub fn file_number(folder: &Dir, path: &Path) -> io::Result<u64> {
    Ok(folder.symlink_metadata(path)?.ino())
}

/// Returns numbers that are equal for all paths of the folder that has this path and metadata.
pub fn identity(_path: &Path, metadata: &Metadata) -> Option<(u64, u64)> {
    Some(file::device_and_inode(metadata))
}

/// Renames a file, and fails with `AlreadyExists` instead of replacing another. Returns `false` if the file system has
/// no such call.
pub fn rename_without_replacing(folder: &Dir, from: &OsStr, to: &OsStr) -> io::Result<bool> {
    rename_with(folder, from, to, RenameFlags::NOREPLACE)
}

/// Swaps two names atomically. Returns `false` if the file system cannot.
pub fn exchange(folder: &Dir, one: &OsStr, other: &OsStr) -> io::Result<bool> {
    rename_with(folder, one, other, RenameFlags::EXCHANGE)
}

fn rename_with(folder: &Dir, from: &OsStr, to: &OsStr, flags: RenameFlags) -> io::Result<bool> {
    match rustix::fs::renameat_with(folder, from, folder, to, flags) {
        Ok(()) => Ok(true),
        Err(error) if is_unsupported(error) => Ok(false),
        Err(error) => Err(error.into()),
    }
}

/// Waits for a folder's exclusive, advisory lock, which lasts until the result is dropped.
pub fn lock(folder: &Path) -> io::Result<File> {
    let folder = File::open(folder)?;
    folder.lock()?;
    Ok(folder)
}

/// Opens a folder, and marks it as in use until the result is dropped or the process ends.
pub fn open_in_use(folder: &Path) -> io::Result<Dir> {
    lock(folder).map(Dir::from_std_file)
}

/// Returns whether a folder exists that no process holds with [`open_in_use`].
pub fn is_unused(folder: &Path) -> bool {
    File::open(folder).is_ok_and(|folder| folder.try_lock().is_ok())
}
