//! Open files and their metadata. Files have no permission bits here, and holes are not used.

use std::fs::{File, Metadata};
use std::io::{self, ErrorKind, IoSlice};
use std::num::NonZeroU64;
use std::os::windows::fs::{FileExt, MetadataExt};
use std::path::Path;

use super::win32::ERROR_STOPPED_ON_SYMLINK;

/// `ERROR_ACCESS_DENIED`, `ERROR_SHARING_VIOLATION` and `ERROR_LOCK_VIOLATION`: another program may hold the file.
pub(crate) const HELD_ERRORS: &[i32] = &[5, 32, 33];
/// The start of 1970 in the units of file times, which count 100 ns since 1601.
const UNIX_EPOCH_TICKS: i128 = 116_444_736_000_000_000;

/// Reads and writes at an offset. They move the file's cursor, but do not depend on it, so threads can share a file.
pub trait PositionedIo {
    /// Fills `buffer`, or fails with `UnexpectedEof`.
    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()>;
    /// Writes all of `bytes`.
    fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()>;
}

impl PositionedIo for File {
    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        let mut done = 0;
        while done < buffer.len() {
            match self.seek_read(&mut buffer[done..], offset + done as u64)? {
                0 => return Err(ErrorKind::UnexpectedEof.into()),
                some => done += some,
            }
        }
        Ok(())
    }

    fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        let mut done = 0;
        while done < bytes.len() {
            match self.seek_write(&bytes[done..], offset + done as u64)? {
                0 => return Err(ErrorKind::WriteZero.into()),
                some => done += some,
            }
        }
        Ok(())
    }
}

/// Opens a file for reading, unless it is a link. The flag for that is avoided, since it would also bypass the drivers
/// that fetch cloud files.
pub fn open_without_following(path: &Path) -> io::Result<File> {
    if path.symlink_metadata()?.is_symlink() {
        return Err(io::Error::from_raw_os_error(ERROR_STOPPED_ON_SYMLINK));
    }
    File::open(path)
}

/// Returns whether opening failed because the path is a symbolic link.
pub fn is_link_error(error: &io::Error) -> bool {
    error.raw_os_error() == Some(ERROR_STOPPED_ON_SYMLINK)
}

/// Writes all slices with one call. Windows gathers only unbuffered writes, so they are copied.
pub fn write_slices_at(file: &File, slices: &mut [IoSlice<'_>], offset: u64) -> io::Result<()> {
    let slices: Vec<&[u8]> = slices.iter().map(|slice| &slice[..]).collect();
    file.write_all_at(&slices.concat(), offset)
}

/// Returns `at`, so holes are read like data.
pub fn next_data_offset(_file: &File, at: u64) -> u64 {
    at
}

/// Returns `false`, so zeros are written.
pub fn punch_hole(_file: &File, _offset: u64, _length: u64) -> io::Result<bool> {
    Ok(false)
}

/// Does nothing: there is no such advice for a buffered file.
pub fn drop_cached_pages(_file: &File, _offset: u64, _length: Option<NonZeroU64>) {}

/// Sets a file's length, which reserves the space.
pub fn preallocate(file: &File, size_bytes: u64) -> io::Result<()> {
    file.set_len(size_bytes)
}

/// Returns the permission bits that a Unix receiver gets.
pub fn mode(metadata: &Metadata) -> u32 {
    if metadata.is_dir() { 0o755 } else { 0o644 }
}

/// Does nothing: a file inherits the access control list of its folder.
pub fn set_mode(_file: &File, _mode: u32) -> io::Result<()> {
    Ok(())
}

/// Returns the umask that matches [`mode`].
pub fn umask() -> u32 {
    0o022
}

/// Returns the modification time in nanoseconds since 1970.
pub fn modified_ns(metadata: &Metadata) -> i128 {
    (i128::from(metadata.last_write_time()) - UNIX_EPOCH_TICKS) * 100
}

/// Returns zero, since the metadata has no change time.
#[doc(hidden)]
pub fn change_mark(_metadata: &Metadata) -> i64 {
    0
}

/// Returns zeros, since the metadata of a folder's entries has no such numbers.
pub fn device_and_inode(_metadata: &Metadata) -> (u64, u64) {
    (0, 0)
}

/// Names the type of something that is no file, folder or symbolic link.
pub fn special_type_name(_metadata: &Metadata) -> &'static str {
    "a device"
}
