//! Write-behind for large downloads, so that they do not fill the page cache.
//!
//! Writeback of each range starts as soon as it is written, and its pages are dropped a few ranges later. A download
//! therefore evicts nothing else from memory, its syncs have little left to do, and it reuses the same few pages, which
//! costs less CPU than fresh ones.
//!
//! This is only advice to the kernel. It makes nothing durable, and dirty pages are never dropped.

use std::collections::VecDeque;
use std::fs::File;
use std::num::NonZeroU64;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

/// The minimum file size for write-behind. Smaller files stay in the page cache, since they may be opened or requested
/// soon.
pub(super) const FILE_BYTES_MIN: u64 = 64 * 1024 * 1024;
/// The number of most recently written ranges (each at most 1 MiB) whose pages stay in the page cache.
const RANGES_KEPT_IN_CACHE: usize = 8;

/// The most recently written ranges, as file, offset and length. Weak references avoid keeping files open.
#[derive(Debug, Default)]
pub(super) struct WriteBehind(Mutex<VecDeque<(Weak<File>, u64, NonZeroU64)>>);

impl WriteBehind {
    pub(super) fn record_write(&self, file: &Arc<File>, offset: u64, length: u64) {
        let Some(length) = NonZeroU64::new(length) else { return };
        let old = {
            let mut ranges = self.0.lock();
            ranges.push_back((Arc::downgrade(file), offset, length));
            if ranges.len() > RANGES_KEPT_IN_CACHE { ranges.pop_front() } else { None }
        };
        let old = old.and_then(|(file, offset, length)| Some((file.upgrade()?, offset, length)));
        for (file, offset, length) in [(file.clone(), offset, length)].into_iter().chain(old) {
            rockpool_os::file::drop_cached_pages(&file, offset, Some(length));
        }
    }
}
