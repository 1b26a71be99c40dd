//! Writing groups into a `.part` file: runs of data in one call each, runs of zeros as holes.

use std::fs::File;
use std::io::{self, IoSlice};
use std::os::unix::fs::FileExt;

use bytes::Bytes;
use rockpool_peer_core::transfer::{GROUP_BYTES, ZERO_GROUP, is_zeros};
use rustix::fs::FallocateFlags;
use rustix::io::Errno;

/// Writes whole groups, of at most a block; of zeros among them it makes holes.
pub(super) fn write_groups(part: &File, mut offset: u64, data: &[Bytes]) -> io::Result<()> {
    let groups: Vec<_> = data.iter().flat_map(|data| data.chunks(GROUP_BYTES)).map(|it| (is_zeros(it), it)).collect();
    for run in groups.chunk_by(|one, next| one.0 == next.0) {
        let length = run.iter().map(|(_, group)| group.len() as u64).sum();
        if run[0].0 {
            make_hole(part, offset, length)?;
        } else {
            write_all(part, offset, &mut Vec::from_iter(run.iter().map(|(_, group)| IoSlice::new(group))))?;
        }
        offset += length;
    }
    Ok(())
}

/// One call for a whole block lets the kernel take its pages in large pieces.
fn write_all(part: &File, mut offset: u64, mut slices: &mut [IoSlice<'_>]) -> io::Result<()> {
    while !slices.is_empty() {
        let written = rustix::io::retry_on_intr(|| rustix::io::pwritev(part, slices, offset))?;
        if written == 0 {
            return Err(io::ErrorKind::WriteZero.into());
        }
        IoSlice::advance_slices(&mut slices, written);
        offset += written as u64;
    }
    Ok(())
}

/// Zeros that take no room, whatever lay there.
fn make_hole(part: &File, offset: u64, length: u64) -> io::Result<()> {
    match rustix::fs::fallocate(part, FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE, offset, length) {
        Err(Errno::OPNOTSUPP | Errno::NOSYS | Errno::INVAL) => {
            let mut at = offset;
            while at < offset + length {
                let some = (offset + length - at).min(GROUP_BYTES as u64);
                part.write_all_at(&ZERO_GROUP[..some as usize], at)?;
                at += some;
            }
            Ok(())
        }
        other => other.map_err(io::Error::from),
    }
}
