//! Answers the requests of this device's downloads from parcels, as a seeder would.
//!
//! So a download resumes, picks files, reuses what is at hand and verifies in one way, wherever the bytes come from.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use bytes::Bytes;
use rockpool_proto::internal::meta::v1::ParcelPart;
use rockpool_trust::mailbox::parcels::{INDEX_BYTES_MAX, PART_BYTES, part_count};

use super::calls::{Calls, Sealed};
use super::packing::Index;
use crate::common::time::Time;
use crate::entry::FileOffer;
use crate::network::frame::{Frame, MANIFEST_PAGE_BYTES_MAX};
use crate::peer::transfers::{MAILBOX, Transfers};
use crate::transfer::seeder::validate_pieces;
use crate::transfer::{BulkFrame, GROUP_BYTES, ReadFailure, ReadPiece, ReadRange, Root, encode_range, range_bytes};

/// Enough for the largest index, beside the parts that are fetched ahead.
const CACHED_PARTS_MAX: usize = (INDEX_BYTES_MAX / PART_BYTES) as usize + 32;
/// The number of waiting pieces whose parts are fetched.
const PIECES_AHEAD: usize = 2;

/// The parcel's content is not what its offer says.
struct Damaged;

#[derive(Debug, Default)]
struct PartCache(VecDeque<((Root, u32), Bytes)>);

impl PartCache {
    fn get(&self, root: Root, index: u32) -> Option<&Bytes> {
        self.0.iter().rev().find(|(key, _)| *key == (root, index)).map(|(_, data)| data)
    }

    fn missing(&self, root: Root, bytes: Range<u64>) -> impl Iterator<Item = u32> {
        ((bytes.start / PART_BYTES) as u32..part_count(bytes.end)).filter(move |index| self.get(root, *index).is_none())
    }

    fn read(&self, root: Root, mut offset: u64, mut buffer: &mut [u8]) -> Option<()> {
        while !buffer.is_empty() {
            let start = (offset % PART_BYTES) as usize;
            let (head, rest) = buffer.split_at_mut(buffer.len().min(PART_BYTES as usize - start));
            head.copy_from_slice(self.get(root, (offset / PART_BYTES) as u32)?.get(start..start + head.len())?);
            (offset, buffer) = (offset + head.len() as u64, rest);
        }
        Some(())
    }
}

#[derive(Debug, Default)]
pub(super) struct ParcelSeeder {
    sources: BTreeMap<Root, (Sealed, FileOffer)>,
    indexes: BTreeMap<Root, Index>,
    cache: PartCache,
    requests: VecDeque<(Root, Frame)>,
}

impl ParcelSeeder {
    pub(super) fn set_sources(&mut self, sources: BTreeMap<Root, (Sealed, FileOffer)>) {
        let is_same = |root: &Root| {
            self.sources.get(root).zip(sources.get(root)).is_some_and(|(old, new)| old.0.content == new.0.content)
        };
        self.indexes.retain(|root, _| is_same(root));
        self.cache.0.retain(|((root, _), _)| is_same(root));
        self.requests.retain(|(root, _)| sources.contains_key(root));
        self.sources = sources;
    }

    pub(super) fn free_memory_if_idle(&mut self) {
        if self.requests.is_empty() {
            (self.indexes, self.cache) = Default::default();
        }
    }

    /// Returns false if the part is of one of the sources, and does not decrypt.
    pub(super) fn handle_part(&mut self, part: &ParcelPart) -> bool {
        let Some((root, (sealed, _))) = self.sources.iter().find(|(_, (sealed, _))| sealed.has(part)) else {
            return true;
        };
        let Some(data) = sealed.open(part.index, &part.data) else { return false };
        if self.cache.0.len() == CACHED_PARTS_MAX {
            self.cache.0.pop_front();
        }
        self.cache.0.push_back(((*root, part.index), data));
        true
    }

    /// Answers what it can, and fetches what is needed next. Returns whether it answered, or the id of a damaged upload.
    pub(super) fn advance(&mut self, now: Time, transfers: &mut Transfers, calls: &mut Calls) -> Result<bool, Bytes> {
        for frame in transfers.downloads.mailed.frames.drain(..) {
            match frame {
                Frame::ManifestRequest { root, .. } | Frame::RangesRequest { root, .. }
                    if self.sources.contains_key(&root) && self.requests.iter().all(|(_, queued)| *queued != frame) =>
                {
                    self.requests.push_back((root, frame));
                }
                Frame::RangesCancel { request: cancelled } => {
                    self.requests
                        .retain(|(_, it)| !matches!(it, Frame::RangesRequest { request, .. } if *request == cancelled));
                }
                _ => {}
            }
        }
        let Some(&(root, _)) = self.requests.front() else { return Ok(false) };
        self.answer_first(now, root, transfers, calls)
            .map_err(|Damaged| self.sources[&root].0.content.upload_id.clone())
    }

    fn answer_first(
        &mut self,
        now: Time,
        root: Root,
        transfers: &mut Transfers,
        calls: &mut Calls,
    ) -> Result<bool, Damaged> {
        let ((sealed, offer), cache) = (&self.sources[&root], &self.cache);
        let mut fetch = |bytes| cache.missing(root, bytes).inspect(|part| calls.get(now, sealed, *part)).count();
        let Some(index) = self.indexes.get(&root) else {
            let length = sealed
                .content
                .bytes
                .checked_sub(offer.size_bytes)
                .filter(|it| *it <= INDEX_BYTES_MAX)
                .ok_or(Damaged)?;
            if fetch(offer.size_bytes..sealed.content.bytes) > 0 {
                return Ok(false);
            }
            let mut bytes = vec![0; length as usize];
            cache.read(root, offer.size_bytes, &mut bytes).ok_or(Damaged)?;
            self.indexes.insert(root, Index::parse(offer, bytes.into()).ok_or(Damaged)?);
            return Ok(true);
        };
        match &mut self.requests[0].1 {
            &mut Frame::ManifestRequest { offset, .. } => {
                let rest = index.manifest.encoded().get(offset as usize..).unwrap_or_default();
                if offset == 0 {
                    transfers.handle_file_times(MAILBOX, root, 0, index.times.clone());
                }
                transfers.handle_manifest_page(
                    now,
                    MAILBOX,
                    root,
                    offset,
                    &rest[..rest.len().min(MANIFEST_PAGE_BYTES_MAX)],
                );
            }
            Frame::RangesRequest { request, pieces: asked, .. } => {
                let span = |piece: &ReadPiece| {
                    let start = index.offsets[&piece.file] + piece.range.first * GROUP_BYTES as u64;
                    start..start + range_bytes(piece.range, piece.size_bytes)
                };
                let mut pieces = Vec::from(validate_pieces(&index.manifest, asked.clone()).map_err(|_| Damaged)?);
                let at_hand = pieces.iter().take_while(|it| cache.missing(root, span(it)).next().is_none()).count();
                pieces.drain(at_hand..).take(PIECES_AHEAD).for_each(|piece| _ = fetch(span(&piece)));
                asked.drain(..at_hand);
                let read_at = |file, offset, buffer: &mut [u8]| {
                    cache.read(root, index.offsets[&file] + offset, buffer).ok_or(ReadFailure::SourceChanged)
                };
                let range = ReadRange { manifest_root: root, request: *request, pieces };
                for frame in encode_range(&range, |file| index.outboards.get(&file), read_at).map_err(|_| Damaged)? {
                    transfers.handle_bulk(now, MAILBOX, BulkFrame::decode(frame).map_err(|_| Damaged)?);
                }
                if !asked.is_empty() {
                    return Ok(at_hand > 0);
                }
            }
            _ => {}
        }
        self.requests.pop_front();
        Ok(true)
    }
}
