//! What macOS has in place of the calls in `linux.rs`. The standard library's syncs already flush the drive's cache.

use std::fs::File;
use std::io;
use std::net::UdpSocket;
use std::num::NonZeroU64;

use cap_std::fs::Dir;
use rustix::net::sockopt;

/// The program that opens a file in the user's browser.
pub const BROWSER_COMMAND: &str = "open";
/// Whether services can be systemd units.
pub const HAS_SYSTEMD: bool = false;

/// Has no values: `sync` neither waits nor reports errors here.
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

/// Returns `false`: rustix has no call for `F_PUNCHHOLE`.
pub fn punch_hole(_file: &File, _offset: u64, _length: u64) -> io::Result<bool> {
    Ok(false)
}

/// Does nothing: there is no `posix_fadvise`.
pub fn drop_cached_pages(_file: &File, _offset: u64, _length: Option<NonZeroU64>) {}

/// Does nothing: `nice` would slow the whole process.
pub fn lower_thread_priority(_niceness: i32) {}

pub(super) fn disable_huge_pages() {}

pub(super) fn reported_umask() -> Option<u32> {
    None
}

/// Returns `None`: the figure needs Mach calls.
pub fn available_memory_bytes() -> Option<u64> {
    None
}

/// Returns `None`, so links within this machine use the packet sizes of a network.
pub fn loopback_identity() -> Option<Vec<u8>> {
    None
}

/// Asks for send and receive buffers of this size. Returns the receive buffer's size.
pub fn enlarge_buffers(socket: &UdpSocket, bytes: usize) -> usize {
    let _ = sockopt::set_socket_recv_buffer_size(socket, bytes);
    let _ = sockopt::set_socket_send_buffer_size(socket, bytes);
    sockopt::socket_recv_buffer_size(socket).unwrap_or(0)
}

/// Returns `None`, since no node runs on this system.
pub(crate) fn total_memory_bytes() -> Option<u64> {
    None
}
