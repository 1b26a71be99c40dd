//! The calls that only Linux has.

use std::fs::File;
use std::io;
use std::net::UdpSocket;
use std::num::NonZeroU64;
use std::os::unix::fs::MetadataExt;

use cap_std::fs::Dir;
use rustix::fs::{Advice, FallocateFlags};
use rustix::net::sockopt;

use super::cgroup::memory_limit_bytes;
use super::errors::is_unsupported;

/// The program that opens a file in the user's browser.
pub const BROWSER_COMMAND: &str = "xdg-open";
/// Whether services can be systemd units.
pub const HAS_SYSTEMD: bool = true;

/// A handle that syncs a whole file system. It reports the errors that occurred since it was opened.
#[derive(Debug)]
pub struct FileSystem(io::Result<File>);

impl FileSystem {
    /// Returns the file system that holds `folder`, or `None` on a system that can only sync single files.
    pub fn of(folder: &Dir) -> Option<FileSystem> {
        Some(FileSystem(folder.open(".").map(cap_std::fs::File::into_std)))
    }

    /// Makes all files and folders durable.
    pub fn sync(&self) -> io::Result<()> {
        let handle = self.0.as_ref().map_err(|error| io::Error::from(error.kind()))?;
        Ok(rustix::fs::syncfs(handle)?)
    }
}

/// Frees a range of a file, which then reads as zeros. Returns `false` if the file system cannot.
pub fn punch_hole(file: &File, offset: u64, length: u64) -> io::Result<bool> {
    match rustix::fs::fallocate(file, FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE, offset, length) {
        Ok(()) => Ok(true),
        Err(error) if is_unsupported(error) => Ok(false),
        Err(error) => Err(error.into()),
    }
}

/// Advises the kernel to start writing a range's dirty pages and to drop its clean ones. `None` means up to the end.
pub fn drop_cached_pages(file: &File, offset: u64, length: Option<NonZeroU64>) {
    let _ = rustix::fs::fadvise(file, offset, length, Advice::DontNeed);
}

/// Adds to the nice value of the calling thread alone. A failure only affects performance.
pub fn lower_thread_priority(niceness: i32) {
    let _ = rustix::process::nice(niceness);
}

/// With transparent huge pages, the allocator's sparsely used arenas cost 30 MiB more and transfers are no faster.
pub(super) fn disable_huge_pages() {
    if let Err(error) = rustix::thread::disable_transparent_huge_pages(true) {
        tracing::debug!(%error, "cannot disable huge pages");
    }
}

/// Reads the umask without setting it.
pub(super) fn reported_umask() -> Option<u32> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    u32::from_str_radix(status.lines().find_map(|line| line.strip_prefix("Umask:"))?.trim(), 8).ok()
}

/// Returns the available memory, or the cgroup limit if that is lower.
pub fn available_memory_bytes() -> Option<u64> {
    limited_memory_bytes("MemAvailable:")
}

pub(crate) fn total_memory_bytes() -> Option<u64> {
    limited_memory_bytes("MemTotal:").or_else(memory_limit_bytes)
}

fn limited_memory_bytes(label: &str) -> Option<u64> {
    let info = std::fs::read_to_string("/proc/meminfo").ok()?;
    let kib: u64 = info.split_once(label)?.1.split_whitespace().next()?.parse().ok()?;
    Some(kib.saturating_mul(1024).min(memory_limit_bytes().unwrap_or(u64::MAX)))
}

/// Returns bytes that are equal exactly for processes that share a loopback interface: the boot id and the network
/// namespace.
pub fn loopback_identity() -> Option<Vec<u8>> {
    let boot = std::fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?;
    let namespace = std::fs::metadata("/proc/self/ns/net").ok()?.ino();
    Some([boot.trim().as_bytes(), namespace.to_be_bytes().as_slice()].concat())
}

/// Asks for send and receive buffers of this size, by force where privileged. Returns the receive buffer's size.
pub fn enlarge_buffers(socket: &UdpSocket, bytes: usize) -> usize {
    let _ = sockopt::set_socket_recv_buffer_size_force(socket, bytes)
        .or_else(|_| sockopt::set_socket_recv_buffer_size(socket, bytes));
    let _ = sockopt::set_socket_send_buffer_size_force(socket, bytes)
        .or_else(|_| sockopt::set_socket_send_buffer_size(socket, bytes));
    // Linux reports twice the requested size; the other half is kernel bookkeeping.
    sockopt::socket_recv_buffer_size(socket).map_or(0, |reported| reported / 2)
}
