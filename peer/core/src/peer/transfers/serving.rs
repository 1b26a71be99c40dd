//! Answers other devices' requests from whatever this device has: a whole copy, a download in progress, or a relay.

use rockpool_proto::DeviceId;

use super::Transfers;
use super::context::TransferContext;
use super::relaying::RelayContext;
use crate::api::output::Output;
use crate::api::range_job::RangeJob;
use crate::common::time::Time;
use crate::entry::EntryId;
use crate::network::frame::{Frame, RefusedReason};
use crate::transfer::bulk::BulkFrame;
use crate::transfer::seeder::validate_pieces;
use crate::transfer::work::RangeWork;
use crate::transfer::{FileCommand, GroupRange, ReadFailure, ReadRange, Root, StoreFailure, Ticket};

impl Transfers {
    // ---- Requests ----------------------------------------------------------------------------------------------------

    pub(in crate::peer) fn serve_manifest(
        &mut self,
        ctx: &mut TransferContext<'_>,
        device: DeviceId,
        root: Root,
        offset: u64,
    ) {
        if self.seeding.may_download(ctx, device, root) {
            return self.seeding.serve_manifest(ctx, device, root, offset);
        }
        let partial = self.downloads.serving(root).and_then(|download| download.manifest.as_ref());
        let manifest = partial.or_else(|| self.relaying.relay_for(device, root).map(|relay| relay.manifest()));
        self.seeding.send_manifest_page(ctx, device, root, offset, manifest.map(|manifest| &**manifest));
    }

    /// Queues or refuses a request for ranges. Returns whether the device may download the content at all.
    pub(in crate::peer) fn serve_ranges(
        &mut self,
        ctx: &mut TransferContext<'_>,
        device: DeviceId,
        request: u32,
        root: Root,
        pieces: Vec<(u32, GroupRange)>,
    ) -> bool {
        let queued = if ctx.sender.membership.authority().is_forked() {
            Err(RefusedReason::NotSeeded)
        } else if self.seeding.may_download(ctx, device, root) {
            self.seeding.queue_ranges(ctx, device, request, root, pieces)
        } else if let Some((download, manifest)) =
            self.downloads.serving(root).and_then(|it| Some((it, it.manifest.as_ref()?)))
        {
            validate_pieces(manifest, pieces).and_then(|pieces| {
                match pieces.iter().all(|piece| download.holds(piece)) {
                    true => self.seeding.seeder.queue_request(device, request, root, pieces),
                    false => Err(RefusedReason::NotSeeded),
                }
            })
        } else if let Some(relay) = self.relaying.relay_for(device, root) {
            validate_pieces(relay.manifest(), pieces)
                .and_then(|it| relay.handle_request(device, request, it.into_iter()))
        } else {
            Err(RefusedReason::NotSeeded)
        };
        if let Err(reason) = queued {
            ctx.sender.send(device, Frame::RangesRefused { request, reason });
        }
        queued != Err(RefusedReason::NotSeeded)
    }

    pub(in crate::peer) fn handle_cancel(&mut self, device: DeviceId, request: u32) {
        self.seeding.handle_cancel(device, request);
        self.relaying.relays().for_each(|relay| relay.handle_cancel(device, request));
    }

    pub(in crate::peer) fn handle_relay_request(
        &mut self,
        transfer: &mut TransferContext<'_>,
        client: DeviceId,
        offer: EntryId,
        relays_max: u32,
    ) {
        if self.relays_for_others() && transfer.sender.links.carries_bulk(client) {
            let Transfers { seeding, downloads, jobs, relaying, .. } = self;
            relaying.handle_request(RelayContext { transfer, seeding, downloads, jobs }, client, offer, relays_max);
        }
    }

    /// Starts the reads of the ranges that can be sent next. Returns whether there were any.
    pub(super) fn start_reads(&mut self, ctx: &mut TransferContext<'_>) -> bool {
        let mut has_read = false;
        while let Some((ticket, range)) = self
            .seeding
            .seeder
            .poll_read(self.downloads.counters_mut(), |device| ctx.sender.links.carries_files(device))
        {
            has_read = true;
            match self.find_work(ticket, range) {
                Ok(work) => self.jobs.push_back(RangeJob::new(ticket, work)),
                Err(range) if self.seeding.serves(range.manifest_root) => {
                    ctx.sender.outbox.push(Output::Files(FileCommand::Read(ticket, range)));
                }
                Err(_) => self.handle_range_read(ctx, ticket, Err(ReadFailure::Failed("no longer served".into()))),
            }
        }
        has_read
    }

    /// Returns the job that serves a range from a relay's cache or an unfinished download, or else the range.
    fn find_work(&mut self, ticket: Ticket, range: ReadRange) -> Result<RangeWork, ReadRange> {
        let (root, client) = (range.manifest_root, self.seeding.seeder.reader(ticket));
        let cached = client.and_then(|it| self.relaying.relay_for(it, root)?.take(it, range.request, &range.pieces));
        if let Some(pieces) = cached {
            return Ok(RangeWork::ReadRelayed(range, pieces));
        }
        match self.downloads.serving(root).and_then(|download| download.siblings(&range.pieces)) {
            Some(siblings) => Ok(RangeWork::ReadPartial(range, siblings)),
            None => Err(range),
        }
    }

    // ---- Replies, for a download or a relay ----------------------------------------------------------------------------

    pub(in crate::peer) fn handle_manifest_page(
        &mut self,
        now: Time,
        from: DeviceId,
        root: Root,
        offset: u64,
        data: &[u8],
    ) {
        self.downloads.handle_manifest_page(now, from, root, offset, data);
        self.relaying.handle_manifest_page(now, from, (root, offset, data), self.downloads.counters_mut());
    }

    pub(in crate::peer) fn handle_bulk(&mut self, now: Time, from: DeviceId, frame: BulkFrame) {
        let Some(request) = frame.request() else { return };
        match self.relaying.relays().find(|relay| relay.owns_request(from, request)) {
            Some(relay) => relay.handle_bulk(now, from, frame, self.downloads.counters_mut()),
            None => self.downloads.handle_bulk(now, from, request, frame),
        }
    }

    pub(in crate::peer) fn handle_refused(&mut self, now: Time, from: DeviceId, request: u32, reason: RefusedReason) {
        match self.relaying.relays().find(|relay| relay.owns_request(from, request)) {
            Some(relay) if reason == RefusedReason::ReadFailed => relay.handle_failed_read(from, request),
            Some(relay) => relay.handle_failure(now, from),
            None => self.downloads.handle_refused(now, from, request, reason),
        }
    }

    pub(in crate::peer) fn handle_stored(&mut self, now: Time, ticket: Ticket, result: Result<(), StoreFailure>) {
        self.relaying.relays().for_each(|relay| relay.handle_verified(ticket, result.is_ok()));
        self.downloads.handle_stored(now, ticket, result);
    }
}
