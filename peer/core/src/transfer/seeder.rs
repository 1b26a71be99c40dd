//! Seeding: serves other devices' range requests round-robin.
//!
//! ```text
//!   requests of ann  [r1: 4 blocks] [r2: 300 small files]     one part of one request is read at a time,
//!   requests of bob  [r9: 1 block ]                           devices in turn
//! ```
//!
//! The bytes read for a device but not yet accepted by its channel are bounded, so a slow link uses little memory and
//! delays no other device. A device with too many queued requests is told to retry later.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use rockpool_proto::DeviceId;

use super::content_index::ContentIndex;
use super::download::TransferCounters;
use super::tree::{is_block_range, range_bytes};
use super::{GroupRange, ReadFailure, ReadPiece, ReadRange, Root, Ticket};
use crate::network::frame::RefusedReason;
use crate::transfer::manifest::Manifest;

/// The most bytes read for one device but not yet accepted by its channel.
const UNSENT_BYTES_MAX: u64 = 8 << 20;
/// The unsent bytes of all devices together, above which only a device with less than one read's worth is served.
const UNSENT_TOTAL_BYTES_MAX: u64 = 24 << 20;
/// The most concurrent reads, over all devices.
const CONCURRENT_READS_MAX: usize = 8;
/// The approximate size of one read.
const READ_CHUNK_BYTES: u64 = 1 << 20;
/// The most pieces in one read.
const READ_PIECES_MAX: usize = 256;
/// The most queued requests per device.
const REQUESTS_PER_DEVICE_MAX: usize = 64;

#[derive(Debug)]
struct QueuedRequest {
    request: u32,
    root: Root,
    pieces: VecDeque<ReadPiece>,
}

#[derive(Debug, Default)]
struct DeviceQueue {
    requests: VecDeque<QueuedRequest>,
    unsent_bytes: u64,
}

#[derive(Debug)]
struct PendingRead {
    device: DeviceId,
    request: u32,
    root: Root,
    bytes: u64,
    cancelled: bool,
}

/// The manifests that this device serves in the pool, and the queued requests for them.
#[derive(Debug, Default)]
pub(crate) struct Seeder {
    pub(crate) content: ContentIndex,
    queues: BTreeMap<DeviceId, DeviceQueue>,
    /// The device whose request was served last.
    turn: Option<DeviceId>,
    reads: BTreeMap<Ticket, PendingRead>,
}

/// The outcome of a completed read.
#[derive(Debug)]
pub(crate) enum ReadOutcome {
    Frames(DeviceId, Root, Vec<Bytes>),
    Failed { device: DeviceId, request: u32, root: Root, failure: ReadFailure },
    Nothing,
}

impl Seeder {
    pub(crate) fn add_manifest(&mut self, manifest: Arc<Manifest>) {
        self.content.insert(manifest);
    }

    /// Stops serving `root`, and returns the requests that will not be answered.
    pub(crate) fn remove_manifest(&mut self, root: Root) -> Vec<(DeviceId, u32)> {
        self.content.remove(root);
        let mut refused = Vec::new();
        for (device, queue) in &mut self.queues {
            queue.requests.retain(|waiting| {
                if waiting.root == root {
                    refused.push((*device, waiting.request));
                }
                waiting.root != root
            });
        }
        self.reads.values_mut().filter(|reading| reading.root == root).for_each(|reading| reading.cancelled = true);
        refused
    }

    pub(crate) fn manifest(&self, root: Root) -> Option<&Arc<Manifest>> {
        self.content.manifest(root)
    }

    pub(crate) fn roots(&self) -> impl Iterator<Item = Root> {
        self.content.roots()
    }

    pub(crate) fn handle_request(
        &mut self,
        device: DeviceId,
        request: u32,
        root: Root,
        pieces: Vec<(u32, GroupRange)>,
    ) -> Result<(), RefusedReason> {
        let manifest = self.content.manifest(root).ok_or(RefusedReason::NotSeeded)?;
        self.queue_request(device, request, root, validate_pieces(manifest, pieces)?)
    }

    /// Queues a request whose pieces are valid, even if its content is incomplete here.
    pub(crate) fn queue_request(
        &mut self,
        device: DeviceId,
        request: u32,
        root: Root,
        pieces: VecDeque<ReadPiece>,
    ) -> Result<(), RefusedReason> {
        let queue = self.queues.entry(device).or_default();
        if queue.requests.len() >= REQUESTS_PER_DEVICE_MAX {
            return Err(RefusedReason::Busy);
        }
        queue.requests.push_back(QueuedRequest { request, root, pieces });
        Ok(())
    }

    /// Queues more pieces of a relayed request. The relay's cache bounds their number.
    pub(crate) fn queue_relayed(&mut self, device: DeviceId, request: u32, root: Root, pieces: Vec<ReadPiece>) {
        let requests = &mut self.queues.entry(device).or_default().requests;
        match requests.iter_mut().find(|waiting| (waiting.request, waiting.root) == (request, root)) {
            Some(waiting) => waiting.pieces.extend(pieces),
            None => requests.push_back(QueuedRequest { request, root, pieces: pieces.into() }),
        }
    }

    /// Returns the device that a read in progress is for.
    pub(crate) fn reader(&self, ticket: Ticket) -> Option<DeviceId> {
        self.reads.get(&ticket).map(|reading| reading.device)
    }

    /// Cancels a request, including its reads in progress.
    pub(crate) fn handle_cancel(&mut self, device: DeviceId, request: u32) {
        if let Some(queue) = self.queues.get_mut(&device) {
            queue.requests.retain(|waiting| waiting.request != request);
        }
        let reads = self.reads.values_mut().filter(|reading| reading.device == device && reading.request == request);
        reads.for_each(|reading| reading.cancelled = true);
    }

    /// Drops all of a device's requests after its bulk connection closed.
    pub(crate) fn drop_device(&mut self, device: DeviceId) {
        self.queues.remove(&device);
        for reading in self.reads.values_mut().filter(|reading| reading.device == device) {
            // The bytes of a read in progress were counted in the device's queue, which was just removed.
            (reading.cancelled, reading.bytes) = (true, 0);
        }
    }

    /// Counts bytes that were not read here as unsent, if they fit. They may exceed what stops reads, or reads would starve them.
    pub(crate) fn reserve(&mut self, device: DeviceId, bytes: u64) -> bool {
        let queue = self.queues.entry(device).or_default();
        let fits = queue.unsent_bytes < 2 * UNSENT_BYTES_MAX;
        queue.unsent_bytes += if fits { bytes } else { 0 };
        fits
    }

    /// Records that a device's channel has accepted `bytes`.
    pub(crate) fn handle_sent(&mut self, device: DeviceId, bytes: u64) {
        if let Some(queue) = self.queues.get_mut(&device) {
            queue.unsent_bytes = queue.unsent_bytes.saturating_sub(bytes);
        }
    }

    /// Returns the next read to start, if the limits allow one. A device whose bulk channel is not ready
    /// (`carries_bulk`) waits, because data read for it could not be sent and would count as unsent for ever.
    pub(crate) fn poll_read(
        &mut self,
        counters: &mut TransferCounters,
        carries_bulk: impl Fn(DeviceId) -> bool,
    ) -> Option<(Ticket, ReadRange)> {
        if self.reads.len() >= CONCURRENT_READS_MAX {
            return None;
        }
        let is_tight = self.queues.values().map(|queue| queue.unsent_bytes).sum::<u64>() >= UNSENT_TOTAL_BYTES_MAX;
        let unsent_bytes_max = if is_tight { READ_CHUNK_BYTES } else { UNSENT_BYTES_MAX };
        let ready = |(device, queue): &(&DeviceId, &DeviceQueue)| {
            !queue.requests.is_empty() && queue.unsent_bytes < unsent_bytes_max && carries_bulk(**device)
        };
        let after = self.queues.iter().filter(|(device, _)| Some(**device) > self.turn);
        let device = *after.chain(self.queues.iter()).find(ready)?.0;
        self.turn = Some(device);
        let queue = self.queues.get_mut(&device)?;
        let waiting = queue.requests.front_mut()?;
        let (request, root) = (waiting.request, waiting.root);
        let (mut pieces, mut bytes) = (Vec::new(), 0);
        while bytes < READ_CHUNK_BYTES && pieces.len() < READ_PIECES_MAX {
            let Some(piece) = waiting.pieces.pop_front() else { break };
            bytes += range_bytes(piece.range, piece.size_bytes);
            pieces.push(piece);
        }
        if waiting.pieces.is_empty() {
            queue.requests.pop_front();
        }
        queue.unsent_bytes += bytes;
        let ticket = counters.next_ticket();
        self.reads.insert(ticket, PendingRead { device, request, root, bytes, cancelled: false });
        Some((ticket, ReadRange { manifest_root: root, request, pieces }))
    }

    pub(crate) fn handle_read(&mut self, ticket: Ticket, result: Result<Vec<Bytes>, ReadFailure>) -> ReadOutcome {
        let Some(reading) = self.reads.remove(&ticket) else { return ReadOutcome::Nothing };
        let Some(queue) = self.queues.get_mut(&reading.device) else { return ReadOutcome::Nothing };
        queue.unsent_bytes = queue.unsent_bytes.saturating_sub(reading.bytes);
        if reading.cancelled {
            return ReadOutcome::Nothing;
        }
        match result {
            Ok(frames) => {
                queue.unsent_bytes += frames.iter().map(|frame| frame.len() as u64).sum::<u64>();
                ReadOutcome::Frames(reading.device, reading.root, frames)
            }
            Err(failure) => {
                queue.requests.retain(|waiting| waiting.request != reading.request);
                ReadOutcome::Failed { device: reading.device, request: reading.request, root: reading.root, failure }
            }
        }
    }
}

/// Checks that each piece of a request lies within one block of a file.
pub(crate) fn validate_pieces(
    manifest: &Manifest,
    pieces: Vec<(u32, GroupRange)>,
) -> Result<VecDeque<ReadPiece>, RefusedReason> {
    let piece = |(file, range): (u32, GroupRange)| {
        let (size_bytes, root) = manifest.file(file).ok_or(RefusedReason::Invalid)?;
        match size_bytes > 0 && is_block_range(range, size_bytes) {
            true => Ok(ReadPiece { file, range, size_bytes, root }),
            false => Err(RefusedReason::Invalid),
        }
    };
    pieces.into_iter().map(piece).collect()
}
