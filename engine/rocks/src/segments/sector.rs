//! The log's sector format. A disk writes each 512-byte sector atomically, and each has its own checksum.
//!
//! ```text
//!   0        4         12             16               20                512
//!   | CRC32C | stamp   | first sector | bytes of the   | the write's bytes |
//!   |        |         | of the write | whole write    |                   |
//! ```
//!
//! The checksum also covers the sector's position in its file. The stamp is unique to each segment of each log, so old
//! data in a recycled file has a valid checksum but is recognizably stale.
//!
//! This distinguishes a crash from corruption. After a crash, each sector of the last write is either new or unchanged:
//! zeros, or valid with another stamp. Any other sector is corrupt, and its write may have been acknowledged.

use bytes::{Buf, BufMut, Bytes};

pub(super) const SECTOR_BYTES: usize = 512;
const HEADER_BYTES: usize = 20;
const PAYLOAD_BYTES: usize = SECTOR_BYTES - HEADER_BYTES;

/// Returns the number of sectors that a write of `bytes` occupies.
pub(super) fn sectors_for(bytes: usize) -> usize {
    bytes.div_ceil(PAYLOAD_BYTES)
}

fn checksum(place: usize, sector: &[u8]) -> u32 {
    crc32c::crc32c_append(place as u32, &sector[4..])
}

/// Encodes a write that starts at sector `first` into the zeroed buffer `into`.
pub(super) fn encode_sectors(stamp: u64, first: usize, write: &[u8], into: &mut [u8]) {
    for (place, (piece, sector)) in (first..).zip(write.chunks(PAYLOAD_BYTES).zip(into.chunks_mut(SECTOR_BYTES))) {
        let mut rest = &mut sector[4..];
        rest.put_u64_le(stamp);
        rest.put_u32_le(first as u32);
        rest.put_u32_le(write.len() as u32);
        rest.put_slice(piece);
        let sum = checksum(place, sector);
        sector[..4].copy_from_slice(&sum.to_le_bytes());
    }
}

enum Sector<'a> {
    Written { first: usize, write_bytes: usize, payload: &'a [u8] },
    Unwritten,
    Damaged,
}

/// The result of scanning a segment file.
pub(super) struct SegmentScan {
    /// The complete writes, in order.
    pub(super) writes: Vec<Bytes>,
    /// The sector after the last complete write.
    pub(super) end: usize,
    /// The sector after the remains of a torn write, or `end` if there was none.
    pub(super) dirty_end: usize,
}

/// A write that is corrupt or missing.
pub(super) struct Damage {
    /// The write's first sector.
    pub(super) sector: usize,
    pub(super) what: String,
}

/// Decodes all writes in a file. The error describes where it is corrupt.
pub(super) fn scan_segment(stamp: u64, file: &[u8]) -> Result<SegmentScan, String> {
    Sectors { stamp, first: 0, bytes: file }.scan(0).map_err(|damage| damage.what)
}

/// Decodes the write that starts at sector `start`. Returns `None` if it is incomplete.
pub(super) fn decode_write_at(stamp: u64, file: &[u8], start: usize) -> Result<Option<Bytes>, String> {
    Sectors { stamp, first: 0, bytes: file }.decode_write(start)
}

/// Consecutive sectors of a segment file.
pub(super) struct Sectors<'a> {
    pub(super) stamp: u64,
    /// The position in the file of the sector at which `bytes` begins.
    pub(super) first: usize,
    pub(super) bytes: &'a [u8],
}

impl Sectors<'_> {
    fn end(&self) -> usize {
        self.first + self.bytes.len() / SECTOR_BYTES
    }

    fn read(&self, place: usize) -> Sector<'_> {
        let offset = (place - self.first) * SECTOR_BYTES;
        let Some(sector) = self.bytes.get(offset..offset + SECTOR_BYTES) else { return Sector::Unwritten };
        if sector == [0; SECTOR_BYTES] {
            return Sector::Unwritten;
        }
        let mut rest = sector;
        if rest.get_u32_le() != checksum(place, sector) {
            return Sector::Damaged;
        }
        if rest.get_u64_le() != self.stamp {
            return Sector::Unwritten;
        }
        Sector::Written { first: rest.get_u32_le() as usize, write_bytes: rest.get_u32_le() as usize, payload: rest }
    }

    /// Decodes all writes from the one at sector `start` on.
    pub(super) fn scan(&self, start: usize) -> Result<SegmentScan, Damage> {
        let (mut writes, mut end) = (Vec::new(), start);
        while let Some(write) = self.decode_write(end).map_err(|what| Damage { sector: end, what })? {
            end += sectors_for(write.len());
            writes.push(write);
        }
        let mut dirty_end = end;
        for place in end..self.end() {
            match self.read(place) {
                Sector::Unwritten => {}
                // A write starts only once the previous one is durable, so a later write after a gap means data loss.
                Sector::Written { first, .. } if first != end => {
                    let what = format!("the write at byte {} is missing, and later ones are there", end * SECTOR_BYTES);
                    return Err(Damage { sector: end, what });
                }
                Sector::Written { .. } | Sector::Damaged => dirty_end = place + 1,
            }
        }
        Ok(SegmentScan { writes, end, dirty_end })
    }

    /// Returns the first sector after `place` that begins a write.
    pub(super) fn next_write_after(&self, place: usize) -> Option<usize> {
        (place + 1..self.end())
            .find(|place| matches!(self.read(*place), Sector::Written { first, .. } if first == *place))
    }

    fn decode_write(&self, start: usize) -> Result<Option<Bytes>, String> {
        let (mut write, mut place) = (Vec::new(), start);
        loop {
            match self.read(place) {
                Sector::Unwritten => return Ok(None),
                Sector::Written { first, write_bytes, payload } if first == start && write_bytes > write.len() => {
                    let lacking = write_bytes - write.len();
                    write.reserve_exact(lacking.min(self.bytes.len()));
                    write.extend_from_slice(&payload[..lacking.min(PAYLOAD_BYTES)]);
                    if write.len() == write_bytes {
                        return Ok(Some(write.into()));
                    }
                }
                _ => return Err(format!("the sector at byte {} fails its check", place * SECTOR_BYTES)),
            }
            place += 1;
        }
    }
}
