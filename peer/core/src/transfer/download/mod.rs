//! The download state machine, which fetches an offer's files from several seeders.
//!
//! ```text
//!   Manifest --validated--> Preparing --folder ready--> Running --all items finished--> done
//!
//!   work:         requeued pieces first, then segments: in order, or rarest first if others download them too
//!   each seeder:  requests in flight up to its window, which follows its measured rate and round trip
//!   each request: pieces (file, groups); PROOF -> DATA.. -> stored; a piece that does not arrive is requeued
//! ```
//!
//! * Bad data is always attributable: a proof that does not lead to the root, or a group that does not match its proven
//!   hash, came from the device on that link. That device is not asked again in this download, and its other pieces are
//!   requeued.
//! * Requested bytes and bytes waiting for the disk share one budget, so a slow disk throttles requests.
//! * When no work is left, an idle seeder duplicates a slow seeder's request (the endgame).
//! * Losing all seeders loses no progress: the download waits for one.

pub(super) mod delta;
mod endgame;
mod manifest_fetch;
mod picker;
pub(crate) mod request;
mod scheduling;
mod served;
mod swarm;
mod throttle;
mod unreadable;
mod window;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use rockpool_proto::DeviceId;

use self::picker::Picker;
use self::request::{Holding, SEEDER_TIMEOUT, SeederState, piece_bytes};
use self::served::Served;
use super::Ticket;
use super::bulk::BulkFrame;
use super::journal::ItemProgress;
use super::rate_limit::RateLimit;
use super::segments::{Position, Segments};
use super::tree::range_bytes;
use super::{
    DownloadEvent, DownloadFailure, DownloadId, DownloadJournal, FileCommand, GroupRange, GroupSet, Root, StoreFailure,
    StoreRange,
};
use crate::common::time::Time;
use crate::entry::FileOffer;
use crate::network::frame::{Frame, RefusedReason};
use crate::transfer::manifest::Manifest;

/// The approximate bounds of the file bytes asked for in one request.
const REQUEST_BYTES_MIN: u64 = 1 << 20;
pub(crate) const REQUEST_BYTES_MAX: u64 = 4 << 20;
/// The maximum number of bytes requested but not yet written, over all downloads.
const UNSTORED_BYTES_MAX: u64 = 40 << 20;
/// No request is sent while this many received bytes of a download wait for the disk. More would only cost memory.
const WRITE_BACKLOG_BYTES_MAX: u64 = 8 << 20;
/// How long a download receives nothing before it counts as starved, and looks for relays.
const STARVED_AFTER: Duration = Duration::from_secs(6);
/// How often to check whether an idle seeder should duplicate a request. It is also the least age of such a request.
const ENDGAME_CHECK_EVERY: Duration = Duration::from_millis(250);
/// The number of stored bytes after which the download's progress journal is saved.
const CHECKPOINT_BYTES: u64 = 64 << 20;
const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(5);
const PROGRESS_REPORT_INTERVAL: Duration = Duration::from_millis(250);
/// The most items in one Finish command.
const FINISH_ITEMS_MAX: usize = 256;
/// The maximum number of manifest pages requested ahead, per download and over all downloads. The pages share the
/// control channel with chat messages.
const MANIFEST_PAGES_AHEAD: u64 = 8;
const MANIFEST_PAGES_AHEAD_TOTAL: u64 = 64;

/// An output of a download.
#[derive(Debug)]
pub(crate) enum DownloadAction {
    Frame(DeviceId, Frame),
    Files(FileCommand),
    Event(DownloadEvent),
    /// This seeder provably sent wrong bytes.
    SentWrongBytes(DeviceId),
    /// The download is complete, so this device can seed it.
    Complete(Arc<Manifest>),
}

/// The state of a throttled download's turn to send a request: running since the given time, or next due at the given
/// time.
#[derive(Clone, Copy, Debug)]
enum Turn {
    Since(Time),
    Next(Time),
}

/// State shared by all downloads: id counters, so that ids are unique across links, and the memory budget.
#[derive(Debug, Default)]
pub(crate) struct TransferCounters {
    request: u32,
    ticket: u64,
    /// The number of running downloads.
    pub(crate) downloads: u64,
    /// The number of running downloads that some device supplies, which share the memory budget.
    pub(crate) supplied_downloads: u64,
    /// The user's limit on the rate of requested bytes.
    pub(crate) rate_limit: RateLimit,
    /// The download that sent the latest request, so that a limited rate is shared in turns.
    pub(crate) last_requester: Option<DownloadId>,
    /// The number of extra connections that each seeder has opened to this device, unless it is zero.
    pub(crate) extra_connections: BTreeMap<DeviceId, usize>,
}

impl TransferCounters {
    pub(crate) fn next_ticket(&mut self) -> Ticket {
        self.ticket += 1;
        Ticket(self.ticket)
    }

    pub(crate) fn next_request_id(&mut self) -> u32 {
        self.request = self.request.wrapping_add(1);
        self.request
    }

    /// Returns one download's budget of bytes requested but not yet written.
    fn unstored_bytes_max(&self) -> u64 {
        (UNSTORED_BYTES_MAX / self.supplied_downloads.max(1)).max(REQUEST_BYTES_MIN)
    }

    /// Returns how many manifest pages one download may request ahead.
    fn manifest_pages_ahead(&self) -> u64 {
        (MANIFEST_PAGES_AHEAD_TOTAL / self.downloads.max(1)).clamp(1, MANIFEST_PAGES_AHEAD)
    }
}

#[derive(Debug, Default)]
struct ItemState {
    stored: GroupSet,
    finished: bool,
    finishing: bool,
    /// Set if the file has a base, and so chooses its own pieces.
    delta: Option<Box<delta::Delta>>,
}

#[derive(Debug)]
enum Phase {
    Manifest { from: Option<DeviceId>, received: BytesMut, asked: u64, progress_at: Time },
    Preparing,
    Running,
}

#[derive(Debug)]
struct PendingWrite {
    device: DeviceId,
    bytes: u64,
    pieces: Vec<(u32, GroupRange)>,
}

#[derive(Debug)]
pub(crate) struct Download {
    id: DownloadId,
    root: Root,
    manifest_bytes: u64,
    /// The file count and total size stated in the offer.
    offered: (u32, u64),
    pub(crate) manifest: Option<Arc<Manifest>>,
    journal: Option<DownloadJournal>,
    phase: Phase,
    paused: bool,
    waiting: bool,
    /// The throttling state; set only while this download yields to a preferred one.
    turn: Option<Turn>,
    seeders: BTreeMap<DeviceId, SeederState>,
    items: Vec<ItemState>,
    segments: Segments,
    picker: Picker,
    /// What the download can serve to other devices, if it does so.
    served: Option<Served>,
    /// When a seeder last sent something, or else when the download was started or resumed.
    received_at: Time,
    storing: BTreeMap<Ticket, PendingWrite>,
    /// The starts of the pieces in `storing`.
    being_stored: BTreeSet<Position>,
    unstored_bytes: u64,
    to_finish: Vec<u32>,
    done_bytes: u64,
    finished_items: u32,
    finished_files: u32,
    unsaved_bytes: u64,
    saved_at: Time,
    reported_at: Option<Time>,
    has_unreported: bool,
    endgame_checked_at: Time,
    ended: bool,
    pub(crate) steps: VecDeque<DownloadAction>,
}

impl Download {
    pub(crate) fn new(
        id: DownloadId,
        me: DeviceId,
        offer: &FileOffer,
        journal: Option<DownloadJournal>,
        now: Time,
    ) -> Download {
        let root = offer.manifest_root;
        let seed = me.0.iter().fold(now.0, |seed, byte| rockpool_base::mix(seed, u64::from(*byte)));
        Download {
            id,
            root,
            manifest_bytes: offer.manifest_bytes,
            offered: (offer.file_count, offer.size_bytes),
            manifest: None,
            journal: journal.filter(|journal| journal.manifest_root == root),
            phase: Phase::Manifest { from: None, received: BytesMut::new(), asked: 0, progress_at: now },
            paused: false,
            waiting: false,
            turn: None,
            seeders: BTreeMap::new(),
            items: Vec::new(),
            segments: Segments::default(),
            picker: Picker::new(seed),
            served: None,
            received_at: now,
            storing: BTreeMap::new(),
            being_stored: BTreeSet::new(),
            unstored_bytes: 0,
            to_finish: Vec::new(),
            done_bytes: 0,
            finished_items: 0,
            finished_files: 0,
            unsaved_bytes: 0,
            saved_at: now,
            reported_at: None,
            has_unreported: false,
            endgame_checked_at: now,
            ended: false,
            steps: VecDeque::new(),
        }
    }

    pub(crate) fn root(&self) -> Root {
        self.root
    }

    /// Returns whether the download has finished, failed or been cancelled, and can be dropped.
    pub(crate) fn is_ended(&self) -> bool {
        self.ended
    }

    /// Returns whether data is missing that no device can supply at present.
    pub(crate) fn is_waiting(&self) -> bool {
        self.waiting && self.is_missing_data()
    }

    pub(crate) fn has_item(&self, position: u32) -> bool {
        self.items.get(position as usize).is_some_and(|item| item.finished)
    }

    /// Returns whether the download needs seeders: it is neither paused nor ended.
    pub(crate) fn needs_seeders(&self) -> bool {
        !self.paused && !self.ended
    }

    /// Returns the seeders that have the whole content and can be sent requests now.
    pub(crate) fn usable_seeders(&self, now: Time) -> Vec<DeviceId> {
        let usable =
            self.seeders.iter().filter(|(_, seeder)| seeder.is_usable(now) && seeder.holding == Holding::Whole);
        usable.map(|(device, _)| *device).collect()
    }

    /// Returns whether this download has `request` in flight to `device`.
    pub(crate) fn owns_request(&self, device: DeviceId, request: u32) -> bool {
        self.seeders.get(&device).is_some_and(|seeder| seeder.requests.contains_key(&request))
    }

    pub(crate) fn owns_ticket(&self, ticket: Ticket) -> bool {
        self.storing.contains_key(&ticket)
    }

    pub(crate) fn poll_timeout(&self) -> Option<Time> {
        if self.ended {
            return None;
        }
        let manifest = match &self.phase {
            Phase::Manifest { from: Some(_), progress_at, .. } => Some(progress_at.after(SEEDER_TIMEOUT)),
            _ => None,
        };
        let seeders = self.seeders.values().filter(|seeder| seeder.reachable && !seeder.banned);
        let is_idle = self.seeders.values().all(|seeder| seeder.requests.is_empty());
        // Wake up to report that other downloaders, the only source, have stopped delivering.
        let has_whole = seeders.clone().any(|it| it.holding.segments().is_none() && it.backoff_until.is_none());
        let may_starve = is_idle && !has_whole && !self.paused && !self.waiting && self.is_missing_data();
        let starved = may_starve.then(|| self.received_at.after(STARVED_AFTER));
        let seeders =
            seeders.filter_map(|it| it.deadline().or(it.backoff_until.filter(|_| !self.paused))).chain(starved);
        let show = self.reported_at.filter(|_| self.has_unreported).map(|at| at.after(PROGRESS_REPORT_INTERVAL));
        let save = (self.unsaved_bytes > 0).then(|| self.saved_at.after(CHECKPOINT_INTERVAL));
        let help = (self.seeders.len() > 1 && !is_idle).then(|| self.endgame_checked_at.after(ENDGAME_CHECK_EVERY));
        seeders.chain(manifest).chain(show).chain(save).chain(help).chain(self.throttle_resume_time()).min()
    }

    /// Sets the linked devices that can send the content, or parts of it.
    pub(crate) fn set_seeders(
        &mut self,
        now: Time,
        devices: &BTreeMap<DeviceId, Holding>,
        counters: &mut TransferCounters,
    ) {
        for (device, holding) in devices {
            self.seeders.entry(*device).or_insert_with(|| SeederState::new(now)).holding.clone_from(holding);
        }
        for device in self.seeders.keys().copied().collect::<Vec<_>>() {
            let reachable = devices.contains_key(&device);
            let seeder = self.seeders.get_mut(&device).expect("the key comes from this map");
            if seeder.reachable && !reachable {
                self.requeue_seeder_requests(device);
                if let Phase::Manifest { from, .. } = &mut self.phase
                    && *from == Some(device)
                {
                    *from = None;
                }
            }
            let seeder = self.seeders.get_mut(&device).expect("nothing removes seeders");
            if !seeder.reachable && reachable {
                (seeder.failures, seeder.backoff_until) = (0, None);
            }
            seeder.reachable = reachable;
        }
        self.make_progress(now, counters);
    }

    /// Clears a seeder's backoff after it announced the content again.
    pub(crate) fn handle_seeding_announcement(&mut self, device: DeviceId) {
        if let Some(seeder) = self.seeders.get_mut(&device) {
            (seeder.failures, seeder.backoff_until) = (0, None);
            self.picker.requeued.extend(std::mem::take(&mut seeder.unreadable).set_aside);
        }
    }

    /// Cancels the requests to a seeder, and requeues their pieces.
    fn requeue_seeder_requests(&mut self, device: DeviceId) {
        let Some(seeder) = self.seeders.get_mut(&device) else { return };
        self.picker.requeued.extend(std::mem::take(&mut seeder.unreadable).set_aside);
        for (number, request) in std::mem::take(&mut seeder.requests) {
            self.steps.push_back(DownloadAction::Frame(device, Frame::RangesCancel { request: number }));
            self.unstored_bytes -= request.bytes;
            self.picker.requeued.extend(request.ranges());
        }
    }

    fn ban_seeder(&mut self, device: DeviceId, file: u32) {
        self.requeue_seeder_requests(device);
        if let Some(seeder) = self.seeders.get_mut(&device)
            && !std::mem::replace(&mut seeder.banned, true)
        {
            // Do not report the seeder as misbehaving for a bad manifest, since the offer's author may have lied about
            // the manifest's length.
            if self.manifest.is_some() {
                self.steps.push_back(DownloadAction::SentWrongBytes(device));
            }
            self.steps.push_back(DownloadAction::Event(DownloadEvent::WrongBytes { device, file }));
        }
    }

    /// Pauses or resumes the download. Returns whether data is still missing; a fully received download completes
    /// anyway.
    pub(crate) fn set_paused(&mut self, now: Time, paused: bool, counters: &mut TransferCounters) -> bool {
        (self.paused, self.received_at) = (paused, now);
        if paused {
            for device in self.seeders.keys().copied().collect::<Vec<_>>() {
                self.requeue_seeder_requests(device);
            }
            self.save_journal(now);
        }
        // After a pause the open requests are cancelled, so all unstored bytes are already in memory, waiting for the
        // disk.
        let coming_bytes = if paused { self.unstored_bytes } else { 0 };
        let lacks_data = self.manifest.as_ref().is_none_or(|it| self.done_bytes + coming_bytes < it.size_bytes());
        self.make_progress(now, counters);
        lacks_data
    }

    /// Cancels the download and discards its partial files.
    pub(crate) fn cancel(&mut self) {
        for device in self.seeders.keys().copied().collect::<Vec<_>>() {
            self.requeue_seeder_requests(device);
        }
        self.discard_partial_files();
        self.fail_with(DownloadFailure::Cancelled);
    }

    /// Fails the download because its offer was withdrawn and no other device seeds it. The journal is saved first,
    /// since a new version of the offer can use the partial files.
    pub(crate) fn handle_withdrawn(&mut self) {
        if !self.ended && self.is_missing_data() {
            self.save_journal(self.saved_at);
            self.discard_partial_files();
            self.fail_with(DownloadFailure::Withdrawn);
        }
    }

    fn discard_partial_files(&mut self) {
        if !matches!(self.phase, Phase::Manifest { .. }) {
            self.steps.push_back(DownloadAction::Files(FileCommand::Discard(self.id)));
        }
    }

    fn fail_with(&mut self, reason: DownloadFailure) {
        self.ended = true;
        self.steps.push_back(DownloadAction::Event(DownloadEvent::Failed(reason)));
    }

    /// Fails the download after a disk error, saving its progress for a retry.
    fn fail_on_disk_error(&mut self, now: Time, reason: String) {
        for device in self.seeders.keys().copied().collect::<Vec<_>>() {
            self.requeue_seeder_requests(device);
        }
        self.save_journal(now);
        self.fail_with(DownloadFailure::Disk(reason));
    }

    // ---- Requests
    // ----------------------------------------------------------------------------------------------------

    /// Finishes complete files, and sends as many requests as the current phase allows.
    fn make_progress(&mut self, now: Time, counters: &mut TransferCounters) {
        if self.ended {
            return;
        }
        self.endgame_checked_at = now;
        self.finalize_complete_files();
        match self.phase {
            Phase::Manifest { .. } if !self.paused => self.request_manifest(now, counters),
            Phase::Running if !self.paused => self.send_requests(now, counters),
            _ => {}
        }
        let any = self.is_supplied(now);
        let idle = self.seeders.values().all(|seeder| seeder.requests.is_empty());
        if !any && idle && !self.paused && !self.waiting && self.is_missing_data() {
            self.waiting = true;
            self.steps.push_back(DownloadAction::Event(DownloadEvent::Waiting));
        }
        self.waiting &= !any;
    }

    fn is_missing_data(&self) -> bool {
        match &self.manifest {
            None => true,
            Some(manifest) => self.done_bytes < manifest.size_bytes(),
        }
    }

    // ---- Replies
    // -----------------------------------------------------------------------------------------------------

    pub(crate) fn handle_bulk_frame(
        &mut self,
        now: Time,
        device: DeviceId,
        frame: BulkFrame,
        counters: &mut TransferCounters,
    ) {
        let Some(manifest) = self.manifest.clone() else { return };
        let Some(seeder) = self.seeders.get_mut(&device) else { return };
        let had_room = seeder.has_room();
        let Some(mut done) = seeder.accept(now, &manifest, &frame) else {
            let file = match frame {
                BulkFrame::Proof { file, .. } | BulkFrame::Data { file, .. } | BulkFrame::Zeros { file, .. } => file,
                BulkFrame::Small { files, .. } => files.first().map_or(0, |(file, _)| *file),
                BulkFrame::Hello | BulkFrame::HelloAck | BulkFrame::Unknown => return,
            };
            // The frame is invalid, so the seeder is not used again.
            self.ban_seeder(device, file);
            return self.make_progress(now, counters);
        };
        self.received_at = now;
        let has_gained_room = !had_room && seeder.has_room();
        if let BulkFrame::Proof { file, range, hashes, .. } = &frame {
            self.compare_with_base(*file, *range, hashes);
            if let (Some(served), Some((size_bytes, _))) = (&mut self.served, manifest.file(*file)) {
                served.trees.insert(*file, size_bytes, *range, hashes);
            }
        }
        if done.is_empty() && !has_gained_room {
            return;
        }
        // Received bytes move from the request to the disk queue, and still count against the budget of bytes requested
        // but not yet written. The second copy of a piece, from the endgame, is dropped.
        let mut bytes = 0;
        done.retain(|piece| {
            let is_stored = self.items[piece.file as usize].stored.contains(piece.range.first);
            let is_new = !is_stored && self.being_stored.insert((piece.file, piece.range.first));
            let size_bytes = piece_bytes(&manifest, piece.file, piece.range);
            match is_new {
                true => bytes += size_bytes,
                false => self.unstored_bytes -= size_bytes,
            }
            is_new
        });
        if done.is_empty() {
            return self.make_progress(now, counters);
        }
        let ticket = counters.next_ticket();
        let pieces = done.iter().map(|piece| (piece.file, piece.range)).collect();
        self.storing.insert(ticket, PendingWrite { device, bytes, pieces });
        let range = StoreRange { download: self.id, pieces: done };
        self.steps.push_back(DownloadAction::Files(FileCommand::Store(ticket, range)));
        self.make_progress(now, counters);
    }

    pub(crate) fn handle_refused(
        &mut self,
        now: Time,
        device: DeviceId,
        number: u32,
        reason: RefusedReason,
        counters: &mut TransferCounters,
    ) {
        if reason == RefusedReason::SourceChanged {
            self.steps.push_back(DownloadAction::Event(DownloadEvent::SourceChanged(device)));
        }
        let Some(seeder) = self.seeders.get_mut(&device) else { return };
        if reason == RefusedReason::Busy {
            seeder.back_off(now);
            if let Some(request) = seeder.requests.remove(&number) {
                self.unstored_bytes -= request.bytes;
                self.picker.requeued.extend(request.ranges());
            }
        } else if reason == RefusedReason::ReadFailed && seeder.holding.segments().is_none() {
            self.handle_failed_read(device, number, &mut counters.rate_limit);
        } else {
            seeder.back_off_long(now);
            self.requeue_seeder_requests(device);
        }
        self.make_progress(now, counters);
    }

    pub(crate) fn handle_stored(
        &mut self,
        now: Time,
        ticket: Ticket,
        result: Result<(), StoreFailure>,
        counters: &mut TransferCounters,
    ) {
        let Some(storing) = self.storing.remove(&ticket) else { return };
        self.unstored_bytes -= storing.bytes;
        storing.pieces.iter().for_each(|(file, range)| _ = self.being_stored.remove(&(*file, range.first)));
        if self.ended {
            return;
        }
        match result {
            Ok(()) => {
                let Some(manifest) = self.manifest.clone() else { return };
                for (file, range) in storing.pieces {
                    let Some((size_bytes, _)) = manifest.file(file) else { continue };
                    let state = &mut self.items[file as usize];
                    state.stored.insert(range);
                    if let Some(served) = &mut self.served {
                        served.record_stored(&self.segments, file, range, range_bytes(range, size_bytes));
                    }
                    if state.stored.is_whole(size_bytes) {
                        state.delta = None;
                        self.to_finish.push(file);
                    }
                }
                self.cancel_overtaken_requests(now);
                self.done_bytes += storing.bytes;
                self.unsaved_bytes += storing.bytes;
                self.has_unreported = true;
                if self.unsaved_bytes >= CHECKPOINT_BYTES {
                    self.save_journal(now);
                }
                self.report_progress(now);
            }
            Err(StoreFailure::WrongBytes { file, .. }) => {
                self.picker.requeued.extend(storing.pieces);
                self.ban_seeder(storing.device, file);
            }
            Err(StoreFailure::Disk(reason)) => return self.fail_on_disk_error(now, reason),
        }
        self.make_progress(now, counters);
    }

    fn finalize_complete_files(&mut self) {
        if !matches!(self.phase, Phase::Running) {
            return;
        }
        let mut items = std::mem::take(&mut self.to_finish);
        items.retain(|item| !std::mem::replace(&mut self.items[*item as usize].finishing, true));
        for items in items.chunks(FINISH_ITEMS_MAX) {
            let command = FileCommand::Finish { download: self.id, items: items.to_vec() };
            self.steps.push_back(DownloadAction::Files(command));
        }
    }

    pub(crate) fn handle_files_finalized(&mut self, now: Time, items: &[u32], result: Result<(), String>) {
        if self.ended {
            return;
        }
        if let Err(reason) = result {
            return self.fail_on_disk_error(now, reason);
        }
        let Some(manifest) = self.manifest.clone() else { return };
        for item in items {
            let Some(state) = self.items.get_mut(*item as usize) else { continue };
            if state.finishing && !std::mem::replace(&mut state.finished, true) {
                self.finished_items += 1;
                self.finished_files += u32::from(manifest.file(*item).is_some());
                self.has_unreported = true;
            }
        }
        self.report_progress(now);
        self.complete_if_done();
    }

    fn complete_if_done(&mut self) {
        let Some(manifest) = self.manifest.clone() else { return };
        if self.ended || (self.finished_items as usize) < manifest.items().len() {
            return;
        }
        self.ended = true;
        self.report_progress_now();
        self.steps.push_back(DownloadAction::Files(FileCommand::Complete(self.id)));
        self.steps.push_back(DownloadAction::Event(DownloadEvent::Finished));
        self.steps.push_back(DownloadAction::Complete(manifest));
    }

    // ---- Time --------------------------------------------------------------------------------------------------------

    pub(crate) fn handle_timeout(&mut self, now: Time, counters: &mut TransferCounters) {
        if self.ended {
            return;
        }
        if let Phase::Manifest { from: from @ Some(_), progress_at, .. } = &mut self.phase
            && progress_at.after(SEEDER_TIMEOUT) <= now
            && let Some(seeder) = from.take().and_then(|device| self.seeders.get_mut(&device))
        {
            seeder.back_off(now);
        }
        for device in self.seeders.keys().copied().collect::<Vec<_>>() {
            let seeder = self.seeders.get_mut(&device).expect("the key comes from this map");
            if seeder.deadline().is_some_and(|at| at <= now) {
                seeder.back_off(now);
                self.requeue_seeder_requests(device);
            } else if seeder.backoff_until.is_some_and(|until| until <= now) {
                seeder.backoff_until = None;
            }
        }
        if self.unsaved_bytes > 0 && self.saved_at.after(CHECKPOINT_INTERVAL) <= now {
            self.save_journal(now);
        }
        self.report_progress(now);
        self.make_progress(now, counters);
    }

    fn save_journal(&mut self, now: Time) {
        self.saved_at = now;
        if std::mem::take(&mut self.unsaved_bytes) > 0 {
            let journal = self.build_journal();
            self.steps.push_back(DownloadAction::Files(FileCommand::Checkpoint(self.id, journal)));
        }
    }

    fn build_journal(&self) -> DownloadJournal {
        let mut journal = DownloadJournal::new(self.root);
        for (index, state) in self.items.iter().enumerate() {
            if state.finished {
                journal.items.insert(index as u32, ItemProgress::Finished);
            } else if !state.stored.is_empty() {
                journal.items.insert(index as u32, ItemProgress::Partial(state.stored.clone()));
            }
        }
        journal
    }

    fn report_progress(&mut self, now: Time) {
        if self.has_unreported && self.reported_at.is_none_or(|at| at.after(PROGRESS_REPORT_INTERVAL) <= now) {
            self.reported_at = Some(now);
            self.report_progress_now();
        }
    }

    fn report_progress_now(&mut self) {
        self.has_unreported = false;
        let Some(manifest) = &self.manifest else { return };
        self.steps.push_back(DownloadAction::Event(DownloadEvent::Progress {
            done_bytes: self.done_bytes,
            total_bytes: manifest.size_bytes(),
            done_files: self.finished_files,
            seeders: self.seeders.values().filter(|seeder| !seeder.requests.is_empty()).count() as u32,
        }));
    }
}
