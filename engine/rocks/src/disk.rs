//! Scales the stores' files to the file system that holds them.

use std::path::Path;

const FILE_BYTES_MIN: u64 = 256 << 10;
/// A file takes at most one part in this many of its file system, so that a compaction fits into a node's reserve.
const FILE_ONE_IN: u64 = 128;

/// Returns the total and the free bytes of the file system that holds `path` or will hold it, if it reports them.
pub fn file_system_bytes(path: &Path) -> Option<(u64, u64)> {
    let found = path.ancestors().find_map(|path| rustix::fs::statvfs(path).ok()).filter(|found| found.f_blocks > 0)?;
    Some((found.f_blocks.saturating_mul(found.f_frsize), found.f_bavail.saturating_mul(found.f_frsize)))
}

/// Returns the largest size that a store in `folder` should give its files and memtables.
pub(crate) fn file_bytes_max(folder: &Path) -> usize {
    let share = file_system_bytes(folder).map_or(u64::MAX, |(total, _)| total / FILE_ONE_IN);
    usize::try_from(share.max(FILE_BYTES_MIN)).unwrap_or(usize::MAX)
}
