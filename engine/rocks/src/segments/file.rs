//! One file of the log, written past the page cache where the file system allows that.
//!
//! Such writes are whole blocks from aligned memory. A write that begins inside a block repeats the sectors before it, byte
//! for byte, so whichever of them a crash lets through, they stay what they were.

use super::sector::{Found, SECTOR_BYTES, sectors_for, spread};
use rustix::fs::{Advice, OFlags, fadvise};
use std::fs::File;
use std::io::{self, ErrorKind, Read};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

/// What offset, length and address of a write are multiples of, in bytes.
const BLOCK_BYTES: usize = 4096;
/// Bytes of zeros in one call: few enough not to keep a commit waiting for the disk.
const FILL_BYTES: usize = 256 << 10;

/// Where a segment is.
pub(super) fn segment_path(folder: &Path, number: u64) -> PathBuf {
    folder.join(format!("{number:012}.segment"))
}

/// The numbers of the segments in a folder.
pub(super) fn segment_numbers(folder: &Path) -> io::Result<Vec<u64>> {
    let mut numbers = Vec::new();
    for file in std::fs::read_dir(folder)? {
        numbers.extend(file?.file_name().to_str().and_then(|name| name.strip_suffix(".segment")?.parse::<u64>().ok()));
    }
    Ok(numbers)
}

/// Makes the names in a folder durable.
pub(crate) fn sync_folder(folder: &Path) -> io::Result<()> {
    File::open(folder)?.sync_all()
}

/// What the disk holds of a file. A killed process may have left a write unsynced, and a failed sync leaves pages in the cache
/// that never reach the disk: neither may pass for durable.
pub(super) fn read_durable(path: &Path) -> io::Result<Vec<u8>> {
    let (mut file, mut bytes) = (File::open(path)?, Vec::new());
    file.sync_data()?;
    // Advice: a file system that takes none has no such cache.
    let _ = fadvise(&file, 0, None, Advice::DontNeed);
    file.read_to_end(&mut bytes)?;
    let _ = fadvise(&file, 0, None, Advice::DontNeed);
    Ok(bytes)
}

/// A file that writes are appended to.
pub(super) struct SegmentFile {
    path: PathBuf,
    file: File,
    stamp: u64,
    /// Bytes that can be written without the file growing.
    pub(super) size_bytes: usize,
    /// The sector after the last durable write.
    pub(super) end: usize,
    /// The sector after what a torn or failed write may have left.
    soiled_end: usize,
    /// The written sectors of the block that `end` lies in.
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
        Ok(SegmentFile { path, file, stamp, size_bytes, end: 0, soiled_end: 0, tail: Vec::new(), buffer: Vec::new() })
    }

    /// Makes a file of this size ready, new or recycled. Zeros are really written: into space that is only reserved, each
    /// write would change the file system's own records, and each sync would wait for its journal.
    pub(super) fn prepare(path: PathBuf, stamp: u64, size_bytes: usize) -> io::Result<Self> {
        let mut segment = Self::open(path, stamp)?;
        for offset in (segment.size_bytes..size_bytes).step_by(FILL_BYTES) {
            segment.put(offset, FILL_BYTES.min(size_bytes - offset), |_| ())?;
        }
        if segment.size_bytes > size_bytes {
            segment.file.set_len(size_bytes as u64)?;
        }
        segment.file.sync_all()?;
        segment.size_bytes = size_bytes;
        Ok(segment)
    }

    /// Goes on in a file that holds `bytes`, in which `found` was found.
    pub(super) fn resume(path: PathBuf, stamp: u64, bytes: &[u8], found: &Found) -> io::Result<Self> {
        let end_bytes = found.end * SECTOR_BYTES;
        let tail = bytes[end_bytes - end_bytes % BLOCK_BYTES..end_bytes].to_vec();
        Ok(SegmentFile { end: found.end, soiled_end: found.soiled_end, tail, ..Self::open(path, stamp)? })
    }

    /// Bytes in use after one more write of this length.
    pub(super) fn used_after(&self, write_bytes: usize) -> usize {
        (self.end + sectors_for(write_bytes)) * SECTOR_BYTES
    }

    /// Appends a write and makes it durable. After a failure the next one takes its place.
    pub(super) fn append(&mut self, write: &[u8]) -> io::Result<()> {
        self.wipe()?;
        self.soiled_end = self.end + sectors_for(write.len());
        self.write_at_end(write)
    }

    /// Puts zeros where a torn or failed write went, so that no later crash can mix its sectors with another's.
    pub(super) fn wipe(&mut self) -> io::Result<()> {
        if self.soiled_end > self.end {
            let sectors = (self.file.metadata()?.len() as usize).div_ceil(SECTOR_BYTES);
            self.soiled_end = self.soiled_end.min(sectors).max(self.end);
            self.write_at_end(&[])?;
        }
        Ok(())
    }

    /// Writes and syncs everything up to `soiled_end`: `write`, then zeros.
    fn write_at_end(&mut self, write: &[u8]) -> io::Result<()> {
        let (stamp, first, tail) = (self.stamp, self.end, std::mem::take(&mut self.tail));
        let offset = first * SECTOR_BYTES - tail.len();
        let length = (self.soiled_end * SECTOR_BYTES).next_multiple_of(BLOCK_BYTES) - offset;
        let written = self.put(offset, length, |blocks| {
            blocks[..tail.len()].copy_from_slice(&tail);
            spread(stamp, first, write, &mut blocks[tail.len()..]);
        });
        self.tail = tail;
        let start = written?;
        self.file.sync_data()?;
        self.end += sectors_for(write.len());
        self.soiled_end = self.end;
        let used = self.end * SECTOR_BYTES - offset;
        self.tail.clear();
        self.tail.extend_from_slice(&self.buffer[start..][used - used % BLOCK_BYTES..used]);
        Ok(())
    }

    /// Writes what `fill` makes of so many zeros. Returns where they begin in the buffer.
    fn put(&mut self, offset: usize, length: usize, fill: impl FnOnce(&mut [u8])) -> io::Result<usize> {
        if self.buffer.len() < length + BLOCK_BYTES {
            self.buffer = vec![0; length + BLOCK_BYTES];
        }
        let start = self.buffer.as_ptr().addr().wrapping_neg() % BLOCK_BYTES;
        let blocks = &mut self.buffer[start..start + length];
        blocks.fill(0);
        fill(blocks);
        match self.file.write_all_at(blocks, offset as u64) {
            // Some file systems say only now that they want the page cache, or larger blocks.
            Err(error) if error.kind() == ErrorKind::InvalidInput => {
                self.file = File::options().read(true).write(true).open(&self.path)?;
                self.file.write_all_at(blocks, offset as u64)?;
            }
            written => written?,
        }
        Ok(start)
    }
}
