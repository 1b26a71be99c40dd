//! The `head` file: one sector, overwritten in place, that lists the log's segments. Without it, the loss of the newest
//! segment, or of its last writes, would go undetected.

use super::file::read_durable;
use super::sector::{SECTOR_BYTES, encode_sectors, scan_segment};
use crate::error::{corrupt, io_error};
use bytes::Buf;
use rockpool_engine::kv::StoreError;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;

pub(super) const HEAD_FILE: &str = "head";
/// The head file's temporary name while the log is being created.
pub(super) const HEAD_TEMP_FILE: &str = "head.new";
/// The magic number stamped into the `head` file's sector, which identifies the format of the whole log folder.
const FORMAT_MAGIC: u64 = u64::from_le_bytes(*b"rplog\0\0\x01");

/// The content of the `head` file.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Head {
    /// A random number chosen at creation, so that another log's segments are rejected.
    pub(super) salt: u64,
    /// The number of the oldest segment.
    pub(super) first: u64,
    /// The number of the newest segment.
    pub(super) last: u64,
    /// A lower bound on the sectors used in the newest segment. It is exact unless the machine crashed.
    pub(super) end: u64,
}

impl Head {
    /// Returns the stamp written into every sector of segment `number`.
    pub(super) fn segment_stamp(&self, number: u64) -> u64 {
        self.salt.wrapping_add(number)
    }

    pub(super) fn read(folder: &Path) -> Result<Head, StoreError> {
        let path = folder.join(HEAD_FILE);
        let bytes = read_durable(&path).map_err(|error| io_error(&path, &error))?;
        let parse = || {
            let mut write = scan_segment(FORMAT_MAGIC, &bytes).ok()?.writes.pop()?;
            let mut next = || write.try_get_u64_le().ok();
            let head = Head { salt: next()?, first: next()?, last: next()?, end: next()? };
            (head.first <= head.last && head.last < u64::MAX).then_some(head)
        };
        parse().ok_or_else(|| corrupt(format!("{} fails its check", path.display())))
    }

    pub(super) fn write(&self, file: &File) -> io::Result<()> {
        self.write_without_sync(file)?;
        file.sync_data()
    }

    pub(super) fn write_without_sync(&self, file: &File) -> io::Result<()> {
        let mut sector = [0; SECTOR_BYTES];
        encode_sectors(
            FORMAT_MAGIC,
            0,
            [self.salt, self.first, self.last, self.end].map(u64::to_le_bytes).as_flattened(),
            &mut sector,
        );
        file.write_all_at(&sector, 0)
    }
}
