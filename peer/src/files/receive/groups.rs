//! Writes chunk groups to a `.part` file: one system call per run of data, and holes for runs of zeros.

use std::fs::File;
use std::io::{self, IoSlice};

use bytes::Bytes;
use rockpool_os::file::{PositionedIo, punch_hole, write_slices_at};
use rockpool_peer_core::transfer::{GROUP_BYTES, ZERO_GROUP, is_zeros};

/// Writes whole chunk groups, at most 1 MiB in total. All-zero groups become holes.
pub(super) fn write_groups(part: &File, mut offset: u64, data: &[Bytes]) -> io::Result<()> {
    let groups: Vec<_> = data.iter().flat_map(|data| data.chunks(GROUP_BYTES)).map(|it| (is_zeros(it), it)).collect();
    for run in groups.chunk_by(|one, next| one.0 == next.0) {
        let length = run.iter().map(|(_, group)| group.len() as u64).sum();
        if run[0].0 {
            write_zeros(part, offset, length)?;
        } else {
            write_slices_at(part, &mut Vec::from_iter(run.iter().map(|(_, group)| IoSlice::new(group))), offset)?;
        }
        offset += length;
    }
    Ok(())
}

/// Punches a hole over a range, or writes zeros if the file system cannot.
fn write_zeros(part: &File, offset: u64, length: u64) -> io::Result<()> {
    if punch_hole(part, offset, length)? {
        return Ok(());
    }
    for at in (offset..offset + length).step_by(GROUP_BYTES) {
        let some = (offset + length - at).min(GROUP_BYTES as u64);
        part.write_all_at(&ZERO_GROUP[..some as usize], at)?;
    }
    Ok(())
}
