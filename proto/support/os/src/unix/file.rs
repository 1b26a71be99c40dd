//! Open files and their metadata: positioned I/O, holes and permission bits.

use std::fs::{File, Metadata, OpenOptions};
use std::io::{self, IoSlice};
use std::os::unix::fs::{FileTypeExt, MetadataExt, OpenOptionsExt};
use std::path::Path;
use std::sync::OnceLock;

use rustix::fs::{FallocateFlags, Mode, OFlags, RawMode, SeekFrom};
use rustix::io::Errno;

use super::errors::is_unsupported;
use super::kernel::reported_umask;
pub use super::kernel::{drop_cached_pages, punch_hole};

/// `read_exact_at` and `write_all_at`. Callers must not rely on the file's cursor afterwards.
pub use std::os::unix::fs::FileExt as PositionedIo;

/// No call fails because another program has a file open.
pub(crate) const HELD_ERRORS: &[i32] = &[];

/// Opens a file for reading, without following a symbolic link or blocking on a pipe.
pub fn open_without_following(path: &Path) -> io::Result<File> {
    let flags = OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
    OpenOptions::new().read(true).custom_flags(flags.bits() as i32).open(path)
}

/// Returns whether opening failed because the path is a symbolic link.
pub fn is_link_error(error: &io::Error) -> bool {
    error.raw_os_error() == Some(Errno::LOOP.raw_os_error())
}

/// Writes all slices, one after the other. One large call lets the kernel allocate pages in large chunks.
pub fn write_slices_at(file: &File, mut slices: &mut [IoSlice<'_>], mut offset: u64) -> io::Result<()> {
    while !slices.is_empty() {
        let written = rustix::io::retry_on_intr(|| rustix::io::pwritev(file, slices, offset))?;
        if written == 0 {
            return Err(io::ErrorKind::WriteZero.into());
        }
        IoSlice::advance_slices(&mut slices, written);
        offset += written as u64;
    }
    Ok(())
}

/// Returns the offset of the first data at or after `at`, or `at` itself if the file system reports no holes.
pub fn next_data_offset(file: &File, at: u64) -> u64 {
    match rustix::fs::seek(file, SeekFrom::Data(at)) {
        Ok(data) => data.max(at),
        // The rest of the file is a hole.
        Err(Errno::NXIO) => u64::MAX,
        Err(_) => at,
    }
}

/// Sets a file's length, and reserves the space if the file system can.
pub fn preallocate(file: &File, size_bytes: u64) -> io::Result<()> {
    match rustix::fs::fallocate(file, FallocateFlags::empty(), 0, size_bytes) {
        Err(error) if !is_unsupported(error) => Err(error.into()),
        _ => file.set_len(size_bytes),
    }
}

/// Returns the permission bits, with those for set-id and sticky.
pub fn mode(metadata: &Metadata) -> u32 {
    metadata.mode() & 0o7777
}

/// Sets the permission bits, if the file system has any.
pub fn set_mode(file: &File, mode: u32) -> io::Result<()> {
    match rustix::fs::fchmod(file, Mode::from_raw_mode(mode as RawMode)) {
        Err(error) if [Errno::PERM, Errno::OPNOTSUPP, Errno::NOTSUP, Errno::NOSYS].contains(&error) => Ok(()),
        other => other.map_err(io::Error::from),
    }
}

/// Returns the permission bits that new files lack. Setting the umask to read it is the last resort, since that races
/// with threads that create files.
#[allow(clippy::useless_conversion)] // `RawMode` has 16 bits on some systems.
pub fn umask() -> u32 {
    static UMASK: OnceLock<u32> = OnceLock::new();
    *UMASK.get_or_init(|| {
        reported_umask().unwrap_or_else(|| {
            let mask = rustix::process::umask(Mode::RWXG | Mode::RWXO);
            rustix::process::umask(mask);
            u32::from(mask.as_raw_mode())
        })
    })
}

/// Returns the modification time in nanoseconds since 1970.
pub fn modified_ns(metadata: &Metadata) -> i128 {
    i128::from(metadata.mtime()) * 1_000_000_000 + i128::from(metadata.mtime_nsec())
}

/// Returns a number that changes with each write, even if the modification time is put back.
#[doc(hidden)]
pub fn change_mark(metadata: &Metadata) -> i64 {
    metadata.ctime().wrapping_mul(1_000_000_000).wrapping_add(metadata.ctime_nsec())
}

/// Returns the numbers that change when a file is replaced by another, or zeros on a system without them.
pub fn device_and_inode(metadata: &Metadata) -> (u64, u64) {
    (metadata.dev(), metadata.ino())
}

/// Names the type of something that is no file, folder or symbolic link.
pub fn special_type_name(metadata: &Metadata) -> &'static str {
    match metadata.file_type() {
        kind if kind.is_fifo() => "a pipe",
        kind if kind.is_socket() => "a socket",
        _ => "a device",
    }
}
