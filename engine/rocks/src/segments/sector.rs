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

fn read_sector(stamp: u64, file: &[u8], place: usize) -> Sector<'_> {
    let Some(sector) = file.get(place * SECTOR_BYTES..(place + 1) * SECTOR_BYTES) else { return Sector::Unwritten };
    if sector == [0; SECTOR_BYTES] {
        return Sector::Unwritten;
    }
    let mut rest = sector;
    if rest.get_u32_le() != checksum(place, sector) {
        return Sector::Damaged;
    }
    if rest.get_u64_le() != stamp {
        return Sector::Unwritten;
    }
    Sector::Written { first: rest.get_u32_le() as usize, write_bytes: rest.get_u32_le() as usize, payload: rest }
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

/// Decodes all writes in a file. The error describes where it is corrupt.
pub(super) fn scan_segment(stamp: u64, file: &[u8]) -> Result<SegmentScan, String> {
    let (mut writes, mut end) = (Vec::new(), 0);
    while let Some(write) = decode_write_at(stamp, file, end)? {
        end += sectors_for(write.len());
        writes.push(write);
    }
    let mut dirty_end = end;
    for place in end..file.len() / SECTOR_BYTES {
        match read_sector(stamp, file, place) {
            Sector::Unwritten => {}
            // A write starts only once the previous one is durable, so a later write after a gap means data loss.
            Sector::Written { first, .. } if first != end => {
                return Err(format!("the write at byte {} is missing, and later ones are there", end * SECTOR_BYTES));
            }
            Sector::Written { .. } | Sector::Damaged => dirty_end = place + 1,
        }
    }
    Ok(SegmentScan { writes, end, dirty_end })
}

/// Decodes the write that starts at sector `start`. Returns `None` if it is incomplete.
pub(super) fn decode_write_at(stamp: u64, file: &[u8], start: usize) -> Result<Option<Bytes>, String> {
    let (mut write, mut place) = (Vec::new(), start);
    loop {
        match read_sector(stamp, file, place) {
            Sector::Unwritten => return Ok(None),
            Sector::Written { first, write_bytes, payload } if first == start && write_bytes > write.len() => {
                let lacking = write_bytes - write.len();
                write.reserve_exact(lacking.min(file.len()));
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
