//! The hashing and copying that partial seeding and relaying need, as values for the driver's worker threads.

use std::sync::Arc;

use bytes::Bytes;

use super::bulk::{GROUP_BYTES, GroupHash, HASH_BYTES, SmallBatch};
use super::partial_tree::{Siblings, block_of};
use super::tree::{encode_groups, group_count, range_bytes, verify_piece};
use super::{ReadFailure, ReadPiece, ReadRange, StoreFailure, StorePiece};

/// A piece that a relay has received, with the proof that came with it.
#[derive(Debug)]
pub(crate) struct RelayedPiece {
    pub(crate) piece: StorePiece,
    pub(crate) size_bytes: u64,
    /// The verified proof; empty for a file of one group.
    pub(crate) proof: Bytes,
}

/// One job for a worker thread. Its lists have one element for each piece of the range.
#[derive(Debug)]
pub(crate) enum RangeWork {
    /// Reads and encodes pieces of an unfinished download.
    ReadPartial(ReadRange, Vec<Siblings>),
    /// Encodes verified pieces from a relay's cache.
    ReadRelayed(ReadRange, Vec<Arc<RelayedPiece>>),
    /// Verifies pieces before a relay caches them.
    Verify(Vec<Arc<RelayedPiece>>),
}

pub(crate) fn read_partial(
    range: &ReadRange,
    siblings: &[Siblings],
    mut read_at: impl FnMut(u32, u64, &mut [u8]) -> Result<(), String>,
) -> Result<Vec<Bytes>, ReadFailure> {
    let (mut encoder, mut data) = (Encoder::new(range.request), Vec::new());
    for (piece, siblings) in range.pieces.iter().zip(siblings) {
        let block = block_of(piece.size_bytes, piece.range);
        data.resize(range_bytes(block, piece.size_bytes) as usize, 0);
        read_at(piece.file, block.first * GROUP_BYTES as u64, &mut data).map_err(ReadFailure::Failed)?;
        let changed = || ReadFailure::Failed("a part of an unfinished download has changed on disk".into());
        let proof = siblings.prove(piece, &data).ok_or_else(changed)?;
        let groups = data.chunks(GROUP_BYTES).skip((piece.range.first - block.first) as usize);
        encoder.push(piece, &proof, groups)?;
    }
    Ok(encoder.finish())
}

pub(crate) fn read_relayed(range: &ReadRange, cached: &[Arc<RelayedPiece>]) -> Result<Vec<Bytes>, ReadFailure> {
    let mut encoder = Encoder::new(range.request);
    for (piece, cached) in range.pieces.iter().zip(cached) {
        let groups = cached.piece.data.iter().flat_map(|data| data.chunks(GROUP_BYTES));
        encoder.push(piece, cached.proof.as_chunks::<HASH_BYTES>().0, groups)?;
    }
    Ok(encoder.finish())
}

pub(crate) fn verify(pieces: &[Arc<RelayedPiece>]) -> Result<(), StoreFailure> {
    pieces.iter().try_for_each(|it| verify_piece(&it.piece, it.size_bytes))
}

/// Encodes verified pieces as the frames that answer a request.
struct Encoder {
    request: u32,
    small: SmallBatch,
    frames: Vec<Bytes>,
}

impl Encoder {
    fn new(request: u32) -> Encoder {
        Encoder { request, small: SmallBatch::new(request), frames: Vec::new() }
    }

    /// Adds a piece. `groups` yields the bytes of its chunk groups, in order.
    fn push<'a>(
        &mut self,
        piece: &ReadPiece,
        proof: &[GroupHash],
        mut groups: impl Iterator<Item = &'a [u8]>,
    ) -> Result<(), ReadFailure> {
        let mut fill = |_: u32, _: u64, buffer: &mut [u8]| {
            buffer.chunks_mut(GROUP_BYTES).zip(&mut groups).for_each(|(to, from)| to.copy_from_slice(from));
            Ok(())
        };
        match group_count(piece.size_bytes) {
            1 => fill(piece.file, 0, self.small.reserve_file(piece.file, piece.size_bytes as usize, &mut self.frames)),
            _ => encode_groups(self.request, piece, proof, |_, _| true, &mut fill, &mut self.frames),
        }
    }

    fn finish(mut self) -> Vec<Bytes> {
        self.small.flush(&mut self.frames);
        self.frames
    }
}
