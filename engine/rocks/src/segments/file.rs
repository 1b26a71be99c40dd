//! One segment file of the log, written with direct I/O where the file system supports it.
//!
//! Direct writes are whole blocks from aligned memory. A write that starts inside a block rewrites the preceding
//! sectors with identical bytes, so a crash cannot change them.

use super::sector::{SECTOR_BYTES, SegmentScan, encode_sectors, sectors_for};
use rustix::fs::{Advice, OFlags, fadvise};
use std::fs::File;
use std::io::{self, ErrorKind, Read, Seek, SeekFrom};
use std::ops::Range;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

/// The alignment of a direct write's offset, length and memory address.
pub(super) const BLOCK_BYTES: usize = 4096;
/// The size of each write when zero-filling a segment, small enough not to delay a commit.
const ZERO_FILL_CHUNK_BYTES: usize = 256 << 10;

pub(super) fn segment_path(folder: &Path, number: u64) -> PathBuf {
    folder.join(format!("{number:012}.segment"))
}

/// Lists the numbers of the segment files in `folder`.
pub(super) fn segment_numbers(folder: &Path) -> io::Result<Vec<u64>> {
    let mut numbers = Vec::new();
    for file in std::fs::read_dir(folder)? {
        numbers.extend(file?.file_name().to_str().and_then(|name| name.strip_suffix(".segment")?.parse::<u64>().ok()));
    }
    Ok(numbers)
}

/// Syncs a folder, making its directory entries durable.
pub(crate) fn sync_folder(folder: &Path) -> io::Result<()> {
    File::open(folder)?.sync_all()
}

/// Reads only the durable content of a file, by syncing it and dropping its cached pages first. A killed process may
/// have left unsynced writes, and a failed sync leaves cached pages that never reach the disk.
pub(super) fn read_durable(path: &Path) -> io::Result<Vec<u8>> {
    let (mut file, mut bytes) = (File::open(path)?, Vec::new());
    file.sync_data()?;
    // Errors from dropping the file's cached pages are ignored: a file system that rejects `fadvise` has no such cache.
    let _ = fadvise(&file, 0, None, Advice::DontNeed);
    file.read_to_end(&mut bytes)?;
    let _ = fadvise(&file, 0, None, Advice::DontNeed);
    Ok(bytes)
}

/// Reads some sectors of a file, or fewer if it ends before. It drops the file's cached pages first, because read-ahead
/// may have cached sectors before a direct write changed them.
pub(super) fn read_sectors(path: &Path, sectors: Range<usize>) -> io::Result<Vec<u8>> {
    let (mut file, length) = (File::open(path)?, sectors.len() * SECTOR_BYTES);
    let _ = fadvise(&file, 0, None, Advice::DontNeed);
    let _ = fadvise(&file, 0, None, Advice::Random);
    file.seek(SeekFrom::Start((sectors.start * SECTOR_BYTES) as u64))?;
    let mut bytes = Vec::with_capacity(length);
    file.take(length as u64).read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// A segment file that is open for appending.
pub(super) struct SegmentFile {
    path: PathBuf,
    pub(super) file: File,
    stamp: u64,
    /// The preallocated size of the file.
    pub(super) size_bytes: usize,
    /// The sector after the last durable write.
    pub(super) end: usize,
    /// The sector after any data left by a torn or failed write.
    dirty_end: usize,
    /// A copy of the written sectors in the block that contains `end`.
    tail: Vec<u8>,
    buffer: Vec<u8>,
}

impl SegmentFile {
    fn open(path: PathBuf, stamp: u64) -> io::Result<Self> {
        let mut options = File::options();
        options.read(true).write(true).create(true).truncate(false);
        let file = match options.clone().custom_flags(OFlags::DIRECT.bits() as i32).open(&path) {
            Err(error) if error.kind() == ErrorKind::InvalidInput => options.open(&path),
            opened => opened,
        }?;
        let size_bytes = file.metadata()?.len() as usize / BLOCK_BYTES * BLOCK_BYTES;
        Ok(SegmentFile { path, file, stamp, size_bytes, end: 0, dirty_end: 0, tail: Vec::new(), buffer: Vec::new() })
    }

    /// Preallocates a new or recycled segment file. It writes real zeros, because a write into merely reserved space
    /// changes file system metadata, and each sync would then wait for the journal.
    pub(super) fn preallocate(path: PathBuf, stamp: u64, size_bytes: usize) -> io::Result<Self> {
        let mut segment = Self::open(path, stamp)?;
        for offset in (segment.size_bytes..size_bytes).step_by(ZERO_FILL_CHUNK_BYTES) {
            segment.write_aligned(offset, ZERO_FILL_CHUNK_BYTES.min(size_bytes - offset), |_| ())?;
        }
        if segment.size_bytes > size_bytes {
            segment.file.set_len(size_bytes as u64)?;
        }
        segment.file.sync_all()?;
        segment.size_bytes = size_bytes;
        Ok(segment)
    }

    /// Reopens an existing segment for appending. `bytes` is its content and `found` the result of scanning it.
    pub(super) fn reopen_for_append(path: PathBuf, stamp: u64, bytes: &[u8], found: &SegmentScan) -> io::Result<Self> {
        let end_bytes = found.end * SECTOR_BYTES;
        let tail = bytes[end_bytes - end_bytes % BLOCK_BYTES..end_bytes].to_vec();
        Ok(SegmentFile { end: found.end, dirty_end: found.dirty_end, tail, ..Self::open(path, stamp)? })
    }

    /// Returns the bytes in use after appending a write of `write_bytes`.
    pub(super) fn used_bytes_after(&self, write_bytes: usize) -> usize {
        (self.end + sectors_for(write_bytes)) * SECTOR_BYTES
    }

    /// Appends a write and syncs it. After a failure, the next write overwrites it.
    pub(super) fn append(&mut self, write: &[u8]) -> io::Result<()> {
        self.zero_torn_write()?;
        self.dirty_end = self.end + sectors_for(write.len());
        self.write_at_end(write)
    }

    /// Zeroes the sectors of a torn or failed write, so that a later crash cannot mix them with another write's.
    pub(super) fn zero_torn_write(&mut self) -> io::Result<()> {
        if self.dirty_end > self.end {
            let sectors = (self.file.metadata()?.len() as usize).div_ceil(SECTOR_BYTES);
            self.dirty_end = self.dirty_end.min(sectors).max(self.end);
            self.write_at_end(&[])?;
        }
        Ok(())
    }

    /// Writes `write` at the end of the segment, pads it with zeros up to `dirty_end`, and syncs.
    fn write_at_end(&mut self, write: &[u8]) -> io::Result<()> {
        let (stamp, first, tail) = (self.stamp, self.end, std::mem::take(&mut self.tail));
        let offset = first * SECTOR_BYTES - tail.len();
        let length = (self.dirty_end * SECTOR_BYTES).next_multiple_of(BLOCK_BYTES) - offset;
        let written = self.write_aligned(offset, length, |blocks| {
            blocks[..tail.len()].copy_from_slice(&tail);
            encode_sectors(stamp, first, write, &mut blocks[tail.len()..]);
        });
        self.tail = tail;
        let start = written?;
        self.file.sync_data()?;
        self.end += sectors_for(write.len());
        self.dirty_end = self.end;
        let used = self.end * SECTOR_BYTES - offset;
        self.tail.clear();
        self.tail.extend_from_slice(&self.buffer[start..][used - used % BLOCK_BYTES..used]);
        Ok(())
    }

    /// Writes `length` bytes from an aligned, zeroed buffer that `fill` populates. Returns their offset in the buffer.
    fn write_aligned(&mut self, offset: usize, length: usize, fill: impl FnOnce(&mut [u8])) -> io::Result<usize> {
        if self.buffer.len() < length + BLOCK_BYTES {
            self.buffer = vec![0; length + BLOCK_BYTES];
        }
        let start = self.buffer.as_ptr().addr().wrapping_neg() % BLOCK_BYTES;
        let blocks = &mut self.buffer[start..start + length];
        blocks.fill(0);
        fill(blocks);
        match self.file.write_all_at(blocks, offset as u64) {
            // Some file systems reject direct I/O or this alignment only on write. Fall back to buffered I/O.
            Err(error) if error.kind() == ErrorKind::InvalidInput => {
                self.file = File::options().read(true).write(true).open(&self.path)?;
                self.file.write_all_at(blocks, offset as u64)?;
            }
            written => written?,
        }
        Ok(start)
    }
}
