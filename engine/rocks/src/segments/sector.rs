//! Sectors: the pieces that a disk writes whole or not at all, each with a checksum of its own.
//!
//! ```text
//!   0        4         12             16               20                512
//!   | CRC32C | stamp   | first sector | bytes of the   | the write's bytes |
//!   |        |         | of the write | whole write    |                   |
//! ```
//!
//! The checksum covers the sector's place in its file too. The stamp differs for each segment of each log, so what a
//! recycled file still holds is sound and plainly not ours.
//!
//! That is what tells a crash from damage. A crash leaves each sector of the last write either new or as it was: zeros, or
//! sound under another stamp. A sector that is none of these was damaged, and its write may have been acknowledged.

use bytes::{Buf, BufMut, Bytes};

/// Bytes of a sector.
pub(super) const SECTOR_BYTES: usize = 512;
const HEADER_BYTES: usize = 20;
const PAYLOAD_BYTES: usize = SECTOR_BYTES - HEADER_BYTES;

/// Sectors that a write of so many bytes takes.
pub(super) fn sectors_for(bytes: usize) -> usize {
    bytes.div_ceil(PAYLOAD_BYTES)
}

fn checksum(place: usize, sector: &[u8]) -> u32 {
    crc32c::crc32c_append(place as u32, &sector[4..])
}

/// Spreads a write that begins at sector `first` over `into`, which holds zeros.
pub(super) fn spread(stamp: u64, first: usize, write: &[u8], into: &mut [u8]) {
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

fn look(stamp: u64, file: &[u8], place: usize) -> Sector<'_> {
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

/// What a file holds.
pub(super) struct Found {
    /// The whole writes, in order.
    pub(super) writes: Vec<Bytes>,
    /// The sector after them.
    pub(super) end: usize,
    /// The sector after what a torn write left; `end` if there was none.
    pub(super) soiled_end: usize,
}

/// Reads a file's writes, or says where it is damaged.
pub(super) fn gather(stamp: u64, file: &[u8]) -> Result<Found, String> {
    let (mut writes, mut end) = (Vec::new(), 0);
    while let Some(write) = write_at(stamp, file, end)? {
        end += sectors_for(write.len());
        writes.push(write);
    }
    let mut soiled_end = end;
    for place in end..file.len() / SECTOR_BYTES {
        match look(stamp, file, place) {
            Sector::Unwritten => {}
            // A write begins only when the one before it is durable.
            Sector::Written { first, .. } if first != end => {
                return Err(format!("the write at byte {} is missing, and later ones are there", end * SECTOR_BYTES));
            }
            Sector::Written { .. } | Sector::Damaged => soiled_end = place + 1,
        }
    }
    Ok(Found { writes, end, soiled_end })
}

/// The write that begins at a sector; none if it was not finished.
fn write_at(stamp: u64, file: &[u8], start: usize) -> Result<Option<Bytes>, String> {
    let (mut write, mut place) = (Vec::new(), start);
    loop {
        match look(stamp, file, place) {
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
