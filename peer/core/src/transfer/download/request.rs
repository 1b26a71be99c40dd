//! Range requests to a seeder, and validation of the frames that answer them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use rockpool_proto::DeviceId;

use super::unreadable::Unreadable;
use super::window::{Issued, Window};
use crate::common::segment_set::SegmentSet;
use crate::common::time::Time;
use crate::transfer::bulk::BulkFrame;
use crate::transfer::manifest::Manifest;
use crate::transfer::tree::{self, check_proof, range_bytes};
use crate::transfer::{GroupHash, GroupRange, StorePiece};

/// How long a seeder with open requests may send nothing before it is backed off from.
pub(super) const SEEDER_TIMEOUT: Duration = Duration::from_secs(8);
/// The time added to the timeout for each relay on the route, so that the device next to a stall notices it first.
const TIMEOUT_PER_RELAY: Duration = Duration::from_secs(4);
const BACKOFF_MAX: Duration = Duration::from_secs(30);
/// The most requests that a download has in flight to one seeder.
pub(crate) const REQUESTS_IN_FLIGHT_MAX: usize = 16;

/// What a linked device can send of some content.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Holding {
    /// The device has all of it.
    Whole,
    /// The device fetches any piece on request, over a route with this many relays.
    Relayed(u32),
    /// The device downloads it too, and has these segments.
    Segments(SegmentSet),
}

impl Holding {
    /// Returns what a device can send, given the devices behind it on the route to a seeder.
    pub(crate) fn behind(path: &[DeviceId]) -> Holding {
        if path.is_empty() { Holding::Whole } else { Holding::Relayed(path.len() as u32) }
    }

    /// Returns the segments that the device is limited to, if any.
    pub(super) fn segments(&self) -> Option<&SegmentSet> {
        match self {
            Holding::Segments(segments) => Some(segments),
            Holding::Whole | Holding::Relayed(_) => None,
        }
    }
}

/// A device that ranges are requested from.
#[derive(Debug)]
pub(crate) struct SeederState {
    pub(crate) requests: BTreeMap<u32, Request>,
    pub(super) window: Window,
    progress_at: Time,
    pub(crate) holding: Holding,
    /// The segments that the seeder was recently asked for, if it has said that other devices download from it.
    pub(super) assigned: Option<SegmentSet>,
    /// The number of consecutive failed attempts to download from this seeder.
    pub(crate) failures: u32,
    pub(crate) backoff_until: Option<Time>,
    pub(super) unreadable: Unreadable,
    /// The files that it could not read before its last rest.
    pub(super) lacked: BTreeSet<u32>,
    pub(crate) banned: bool,
    /// Whether the seeder's link is up.
    pub(crate) reachable: bool,
}

impl SeederState {
    pub(crate) fn new(now: Time) -> SeederState {
        SeederState {
            requests: BTreeMap::new(),
            window: Window::default(),
            progress_at: now,
            holding: Holding::Whole,
            assigned: None,
            failures: 0,
            backoff_until: None,
            unreadable: Unreadable::default(),
            lacked: BTreeSet::new(),
            banned: false,
            reachable: false,
        }
    }

    pub(crate) fn is_usable(&self, now: Time) -> bool {
        let has_any = self.holding.segments().is_none_or(|segments| !segments.is_empty());
        self.reachable && !self.banned && has_any && self.backoff_until.is_none_or(|until| until <= now)
    }

    /// Returns whether the device has the whole content, and has not failed since it last delivered.
    pub(crate) fn is_working_seeder(&self) -> bool {
        self.reachable && !self.banned && self.failures == 0 && self.holding == Holding::Whole
    }

    pub(super) fn unreceived_bytes(&self) -> u64 {
        self.requests.values().map(|request| request.unreceived_bytes).sum()
    }

    /// Returns whether the window allows another request.
    pub(super) fn has_room(&self) -> bool {
        self.requests.len() < REQUESTS_IN_FLIGHT_MAX && self.unreceived_bytes() < self.window.bytes()
    }

    /// Returns when the open requests time out.
    pub(crate) fn deadline(&self) -> Option<Time> {
        let relays = if let Holding::Relayed(relays) = self.holding { relays } else { 0 };
        (!self.requests.is_empty()).then(|| self.progress_at.after(SEEDER_TIMEOUT + TIMEOUT_PER_RELAY * relays))
    }

    pub(crate) fn back_off(&mut self, now: Time) {
        let rest = Duration::from_secs(1 << self.failures.min(5)).min(BACKOFF_MAX);
        self.failures = self.failures.saturating_add(1);
        self.backoff_until = Some(now.after(rest));
        self.window.shrink();
    }

    /// Backs off from a seeder that cannot serve the content. Its next announcement or a new link ends that.
    pub(super) fn back_off_long(&mut self, now: Time) {
        self.failures = self.failures.max(4);
        self.back_off(now);
    }

    /// Records a request for pieces that do not overlap, and returns their size in bytes.
    pub(crate) fn add_request(
        &mut self,
        now: Time,
        number: u32,
        manifest: &Manifest,
        pieces: &[(u32, GroupRange)],
    ) -> u64 {
        if self.requests.is_empty() {
            self.progress_at = now;
        }
        let bytes = pieces.iter().map(|(file, range)| piece_bytes(manifest, *file, *range)).sum();
        let (issued, pieces) = (self.window.issue(now), pieces.iter().copied().map(Piece::keyed).collect());
        let request =
            Request { issued, is_answered: false, is_duplicated: false, bytes, unreceived_bytes: bytes, pieces };
        self.requests.insert(number, request);
        bytes
    }

    /// Accepts a frame that answers a request, and returns the pieces that it completes. `None` means that the seeder
    /// misbehaved.
    pub(crate) fn accept(&mut self, now: Time, manifest: &Manifest, frame: &BulkFrame) -> Option<Vec<StorePiece>> {
        let number = frame.request()?;
        let request = self.requests.get_mut(&number)?;
        let (done, bytes) = match frame {
            BulkFrame::Proof { file, range, hashes, .. } => {
                (accept_proof(manifest, request, *file, *range, hashes).map(|()| Vec::new())?, 0)
            }
            BulkFrame::Data { file, range, data, .. } => {
                (accept_data(manifest, request, *file, *range, data.clone())?, data.len() as u64)
            }
            BulkFrame::Zeros { file, range, .. } => {
                (accept_zeros(manifest, request, *file, *range)?, piece_bytes(manifest, *file, *range))
            }
            // A frame without files is no progress, or a seeder could stall for ever.
            BulkFrame::Small { files, .. } if files.is_empty() => return Some(Vec::new()),
            BulkFrame::Small { files, .. } => {
                (accept_small_files(manifest, request, files)?, files.iter().map(|(_, data)| data.len() as u64).sum())
            }
            BulkFrame::Hello | BulkFrame::HelloAck | BulkFrame::Unknown => return None,
        };
        self.progress_at = now;
        if !std::mem::replace(&mut request.is_answered, true) {
            self.window.record_first_reply(now, request.issued);
        }
        self.window.record_delivery(now, request.issued, bytes);
        request.unreceived_bytes -= bytes;
        request.bytes -= done.iter().map(|piece| piece_bytes(manifest, piece.file, piece.range)).sum::<u64>();
        if request.pieces.is_empty() {
            self.requests.remove(&number);
            (self.failures, self.backoff_until) = (0, None);
        }
        Some(done)
    }
}

pub(super) fn piece_bytes(manifest: &Manifest, file: u32, range: GroupRange) -> u64 {
    manifest.file(file).map_or(0, |(size_bytes, _)| range_bytes(range, size_bytes))
}

#[derive(Debug)]
struct Piece {
    range: GroupRange,
    /// The verified hashes of the piece's chunk groups, known once its Merkle proof has arrived.
    hashes: Option<Vec<GroupHash>>,
    next: u64,
    data: Vec<Bytes>,
}

impl Piece {
    /// Returns a piece of which nothing has arrived, with its key in a request.
    fn keyed((file, range): (u32, GroupRange)) -> ((u32, u64), Piece) {
        ((file, range.first), Piece { range, hashes: None, next: range.first, data: Vec::new() })
    }
}

#[derive(Debug)]
pub(crate) struct Request {
    pub(super) issued: Issued,
    /// Whether any frame of the reply has arrived.
    pub(super) is_answered: bool,
    /// Whether the endgame has asked another seeder for the same pieces.
    pub(super) is_duplicated: bool,
    /// The size of the outstanding pieces, including their parts that have arrived.
    pub(super) bytes: u64,
    pub(super) unreceived_bytes: u64,
    /// The outstanding pieces, by file and first group. Each is removed when it is complete.
    pieces: BTreeMap<(u32, u64), Piece>,
}

impl Request {
    /// Returns the outstanding pieces.
    pub(crate) fn ranges(&self) -> impl Iterator<Item = (u32, GroupRange)> {
        self.pieces.iter().map(|((file, _), piece)| (*file, piece.range))
    }
}

/// Verifies the Merkle proof for a requested piece of a file. `None` means that the seeder misbehaved.
fn accept_proof(manifest: &Manifest, request: &mut Request, file: u32, range: GroupRange, hashes: &[u8]) -> Option<()> {
    let piece = request.pieces.get_mut(&(file, range.first))?;
    if piece.range != range || piece.hashes.is_some() {
        return None;
    }
    let (size_bytes, root) = manifest.file(file)?;
    piece.hashes = Some(check_proof(root, size_bytes, range, hashes)?);
    Some(())
}

/// Accepts the next chunk groups of a piece whose Merkle proof was verified, and returns the piece once it is complete.
/// `None` means that the seeder misbehaved.
fn accept_data(
    manifest: &Manifest,
    request: &mut Request,
    file: u32,
    range: GroupRange,
    data: Bytes,
) -> Option<Vec<StorePiece>> {
    let (size_bytes, _) = manifest.file(file)?;
    if data.len() as u64 != range_bytes(range, size_bytes) {
        return None;
    }
    add_received_groups(request, file, range, vec![data])
}

/// Accepts a run of all-zero chunk groups, which is sent without data. Returns the piece once it is complete; `None`
/// means that the seeder misbehaved.
fn accept_zeros(manifest: &Manifest, request: &mut Request, file: u32, range: GroupRange) -> Option<Vec<StorePiece>> {
    let (size_bytes, _) = manifest.file(file)?;
    if !tree::is_block_range(range, size_bytes) {
        return None;
    }
    let bytes = |group| range_bytes(GroupRange { first: group, count: 1 }, size_bytes) as usize;
    let zeros = (range.first..range.end()).map(|group| Bytes::from_static(&tree::ZERO_GROUP[..bytes(group)]));
    add_received_groups(request, file, range, zeros.collect())
}

fn add_received_groups(
    request: &mut Request,
    file: u32,
    range: GroupRange,
    data: Vec<Bytes>,
) -> Option<Vec<StorePiece>> {
    let (key, piece) = request.pieces.range_mut(..=(file, range.first)).next_back()?;
    let key = *key;
    let follows = key.0 == file && piece.next == range.first && range.end() <= piece.range.end();
    if !follows || piece.hashes.is_none() {
        return None;
    }
    piece.data.extend(data);
    piece.next = range.end();
    if piece.next < piece.range.end() {
        return Some(Vec::new());
    }
    let piece = request.pieces.remove(&key)?;
    Some(vec![StorePiece { file, range: piece.range, hashes: piece.hashes?, data: piece.data }])
}

/// Accepts whole files of one group each. `None` means that the seeder misbehaved and nothing was accepted.
fn accept_small_files(manifest: &Manifest, request: &mut Request, files: &[(u32, Bytes)]) -> Option<Vec<StorePiece>> {
    let mut done: Vec<StorePiece> = Vec::with_capacity(files.len());
    for (file, data) in files.iter().cloned() {
        let expected = manifest
            .file(file)
            .filter(|(size_bytes, _)| tree::group_count(*size_bytes) == 1 && data.len() as u64 == *size_bytes);
        let piece = expected.and_then(|_| request.pieces.remove(&(file, 0)));
        let (Some((_, root)), Some(piece)) = (expected, piece) else {
            // Put back the pieces already taken from this frame, so that another seeder is asked for them.
            request.pieces.extend(done.iter().map(|piece| Piece::keyed((piece.file, piece.range))));
            return None;
        };
        done.push(StorePiece { file, range: piece.range, hashes: vec![root.0], data: vec![data] });
    }
    Some(done)
}
