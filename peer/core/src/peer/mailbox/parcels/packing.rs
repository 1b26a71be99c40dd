//! The plaintext of a parcel of files, and its making from the files on this device.
//!
//! ```text
//!   | the files, in manifest order | manifest | group hashes of files over one group | each item's time |
//!                                  |<-------------------------- the index --------------------------->|
//! ```
//!
//! The index comes last, because the hashes are known only once the files have been read.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use rockpool_trust::mailbox::parcels::PART_BYTES;

use crate::entry::FileOffer;
use crate::network::frame::PIECES_PER_REQUEST_MAX;
use crate::transfer::bulk::HASH_BYTES;
use crate::transfer::manifest::Manifest;
use crate::transfer::{
    BLOCK_GROUPS, BulkFrame, GROUP_BYTES, GroupRange, Outboard, ReadPiece, ReadRange, Root, Ticket, check_proof,
    group_count, range_bytes,
};

fn hash_bytes(size_bytes: u64) -> u64 {
    if size_bytes > GROUP_BYTES as u64 { group_count(size_bytes) * HASH_BYTES as u64 } else { 0 }
}

fn files(manifest: &Manifest, first: u32) -> impl Iterator<Item = (u32, u64, Root)> {
    let items = first..manifest.items().len() as u32;
    items
        .filter_map(|item| manifest.file(item).filter(|it| it.0 > 0).map(|(size_bytes, root)| (item, size_bytes, root)))
}

#[derive(Debug)]
pub(super) struct Packer {
    pub(super) manifest: Arc<Manifest>,
    times: Vec<u8>,
    /// The item and group to read next; `None` once the index has been added.
    next: Option<(u32, u64)>,
    pub(super) reading: Option<Ticket>,
    buffer: BytesMut,
    hashes: Vec<u8>,
}

impl Packer {
    pub(super) fn new(manifest: Arc<Manifest>, times: &[i64]) -> Packer {
        let times = times.iter().take(manifest.items().len()).flat_map(|time| time.to_be_bytes()).collect();
        Packer { manifest, times, next: Some((0, 0)), reading: None, buffer: BytesMut::new(), hashes: Vec::new() }
    }

    pub(super) fn total_bytes(&self) -> u64 {
        let data: u64 = files(&self.manifest, 0).map(|(_, size_bytes, _)| size_bytes + hash_bytes(size_bytes)).sum();
        data + (self.manifest.encoded().len() + self.times.len()) as u64
    }

    pub(super) fn is_done(&self) -> bool {
        self.next.is_none() && self.buffer.is_empty()
    }

    pub(super) fn next_part(&mut self) -> Option<Bytes> {
        let length = self.buffer.len().min(PART_BYTES as usize);
        (length == PART_BYTES as usize || (length > 0 && self.next.is_none()))
            .then(|| self.buffer.split_to(length).freeze())
    }

    /// Returns the range to read if the buffer runs low. After the last one it adds the index.
    pub(super) fn poll_read(&mut self) -> Option<ReadRange> {
        let (item, mut first) =
            self.next.filter(|_| self.reading.is_none() && self.buffer.len() < PART_BYTES as usize)?;
        let (mut pieces, mut bytes) = (Vec::new(), 0);
        for (file, size_bytes, root) in files(&self.manifest, item).take(PIECES_PER_REQUEST_MAX) {
            let range = GroupRange { first, count: (group_count(size_bytes) - first).min(BLOCK_GROUPS) as u32 };
            pieces.push(ReadPiece { file, range, size_bytes, root });
            self.next = Some(if range.end() < group_count(size_bytes) { (file, range.end()) } else { (file + 1, 0) });
            (first, bytes) = (0, bytes + range_bytes(range, size_bytes));
            if bytes >= PART_BYTES {
                break;
            }
        }
        if pieces.is_empty() {
            self.next = None;
            [&self.manifest.encoded()[..], &self.hashes, &self.times]
                .iter()
                .for_each(|it| self.buffer.extend_from_slice(it));
            return None;
        }
        Some(ReadRange { manifest_root: self.manifest.root(), request: 0, pieces })
    }

    /// Takes the frames that the driver has read and verified.
    pub(super) fn handle_read(&mut self, frames: Vec<Bytes>) -> Option<()> {
        self.reading = None;
        // Small files come in frames of their own, out of order.
        let mut runs = BTreeMap::new();
        for frame in frames {
            match BulkFrame::decode(frame).ok()? {
                BulkFrame::Proof { file, range, hashes, .. } => {
                    let (size_bytes, root) = self.manifest.file(file)?;
                    self.hashes.extend(check_proof(root, size_bytes, range, &hashes)?.as_flattened());
                }
                BulkFrame::Data { file, range, data, .. } => _ = runs.insert((file, range.first), data),
                BulkFrame::Zeros { file, range, .. } => {
                    runs.insert(
                        (file, range.first),
                        vec![0; range_bytes(range, self.manifest.file(file)?.0) as usize].into(),
                    );
                }
                BulkFrame::Small { files, .. } => runs.extend(files.into_iter().map(|(file, data)| ((file, 0), data))),
                BulkFrame::Hello | BulkFrame::HelloAck | BulkFrame::Unknown => return None,
            }
        }
        runs.values().for_each(|data| self.buffer.extend_from_slice(data));
        Some(())
    }
}

/// A parcel's index, verified against its offer.
#[derive(Debug)]
pub(super) struct Index {
    pub(super) manifest: Manifest,
    /// Where each file begins in the parcel.
    pub(super) offsets: BTreeMap<u32, u64>,
    pub(super) outboards: BTreeMap<u32, Outboard>,
    pub(super) times: Vec<i64>,
}

impl Index {
    pub(super) fn parse(offer: &FileOffer, mut bytes: Bytes) -> Option<Index> {
        let mut take = |count: u64| (count <= bytes.len() as u64).then(|| bytes.split_to(count as usize));
        let encoded = take(offer.manifest_bytes).filter(|it| Root::of(it) == offer.manifest_root)?;
        let manifest =
            Manifest::decode(offer.manifest_root, encoded).ok().filter(|it| it.size_bytes() == offer.size_bytes)?;
        let (mut offsets, mut outboards, mut offset) = (BTreeMap::new(), BTreeMap::new(), 0);
        for (file, size_bytes, root) in files(&manifest, 0) {
            offsets.insert(file, offset);
            offset += size_bytes;
            if hash_bytes(size_bytes) > 0 {
                outboards.insert(file, Outboard::new(size_bytes, root, take(hash_bytes(size_bytes))?).ok()?);
            }
        }
        let times = bytes.as_chunks().0.iter().take(manifest.items().len()).copied().map(i64::from_be_bytes).collect();
        Some(Index { manifest, offsets, outboards, times })
    }
}
