//! Runs the downloads: tracks which devices can serve each one, and passes frames and disk results to it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use rockpool_proto::DeviceId;
use rockpool_trust::Misbehaviour;

use super::context::TransferContext;
use super::mailed::{self, MAILBOX, MailedFiles};
use super::routes::{RELAY_REQUEST_EVERY, RelayRoutes};
use super::swarms::Swarms;
use crate::api::event::Event;
use crate::api::output::{Output, Refusal};
use crate::common::segment_set::SegmentSet;
use crate::common::time::Time;
use crate::entry::{EntryId, FileOffer, Kind};
use crate::network::frame::{Frame, RefusedReason};
use crate::transfer::bulk::BulkFrame;
use crate::transfer::download::request::Holding;
use crate::transfer::download::{Download, DownloadAction, TransferCounters};
use crate::transfer::manifest::Manifest;
use crate::transfer::{DownloadEvent, DownloadId, DownloadJournal, Outboard, Root, StoreFailure, Ticket};

/// The most concurrent downloads.
const DOWNLOADS_MAX: usize = 64;
/// The maximum number of manifest roots remembered per device from its announcements of what it seeds.
const SEEDS_PER_DEVICE_MAX: usize = 100_000;
const RECENT_MANIFEST_LIFETIME: Duration = Duration::from_secs(60);

/// The running downloads, and the content that other devices seed.
#[derive(Debug, Default)]
pub(crate) struct Downloads {
    running: BTreeMap<DownloadId, (EntryId, Download)>,
    last_id: u64,
    /// The roots whose downloads have priority, oldest first.
    preferred: Vec<Root>,
    counters: TransferCounters,
    /// The roots that each device says it seeds, over a link or in reply to a search.
    announced: BTreeMap<DeviceId, BTreeSet<Root>>,
    /// The roots that each device has said it cannot serve whole. Otherwise an author is taken to have its files.
    disclaimed: BTreeMap<DeviceId, BTreeSet<Root>>,
    /// The readers who have said that they hold the files of a running download of a whisper.
    whisper_holders: BTreeSet<(EntryId, DeviceId)>,
    /// Devices whose announced roots date from an earlier link, and will be replaced.
    stale_announcers: BTreeSet<DeviceId>,
    /// Whether links, the roster or announcements have changed since the searches for seeders were last reviewed.
    have_seeders_changed: bool,
    /// Whether the driver runs range jobs, without which a device can neither serve an unfinished download nor relay.
    pub(super) is_sharing: bool,
    /// The running downloads of offers to the whole pool. Only these join swarms and ask for relays.
    public: BTreeSet<DownloadId>,
    pub(in crate::peer) mailed: MailedFiles,
    pub(super) swarms: Swarms,
    pub(super) routes: RelayRoutes,
    /// When the downloads' need for relays is next reviewed.
    ask_relays_at: Option<Time>,
    /// The running downloads that leave files out, and so are not seeded.
    partial: BTreeSet<DownloadId>,
    /// The manifest that was fetched last, and when it is dropped. Users list an offer and then download it.
    recent_manifest: Option<(Arc<Manifest>, Time)>,
}

impl Downloads {
    // ---- Queries -----------------------------------------------------------------------------------------------------

    pub(crate) fn poll_timeout(&self) -> Option<Time> {
        let downloads = self.running.values().filter_map(|(_, download)| download.poll_timeout());
        let downloads = downloads.chain(self.recent_manifest.as_ref().map(|(_, until)| *until));
        downloads
            .chain(self.ask_relays_at)
            .chain(self.routes.poll_timeout())
            .chain(self.counters.rate_limit.poll_timeout())
            .min()
    }

    pub(crate) fn preferred(&self) -> &[Root] {
        &self.preferred
    }

    pub(crate) fn manifest(&self, id: DownloadId) -> Option<&Manifest> {
        self.running.get(&id)?.1.manifest.as_deref()
    }

    pub(super) fn recent_manifest(&self, root: Root) -> Option<&Arc<Manifest>> {
        self.recent_manifest.as_ref().map(|(manifest, _)| manifest).filter(|manifest| manifest.root() == root)
    }

    /// Returns the downloads that need seeders, with their offers, oldest first.
    pub(super) fn needing_seeders(&self) -> impl Iterator<Item = (DownloadId, EntryId, &Download)> {
        let all = self.running.iter().map(|(id, (offer, download))| (*id, *offer, download));
        all.filter(|(.., download)| download.needs_seeders())
    }

    /// Returns the devices that have announced that they seed `root`.
    pub(super) fn announcers(&self, root: Root) -> impl Iterator<Item = DeviceId> {
        self.announced.iter().filter(move |(_, roots)| roots.contains(&root)).map(|(device, _)| *device)
    }

    pub(super) fn of_root(&self, root: Root) -> impl Iterator<Item = &Download> {
        self.running.values().map(|(_, download)| download).filter(move |download| download.root() == root)
    }

    pub(crate) fn is_waiting(&self, root: Root) -> bool {
        self.of_root(root).any(|download| download.needs_seeders() && download.is_waiting())
    }

    pub(crate) fn has_item(&self, root: Root, position: u32) -> bool {
        self.of_root(root).any(|download| download.has_item(position))
    }

    /// Returns the offers whose downloads have no seeder: for a while, unless no other device is present.
    pub(crate) fn stranded(&self, now: Time, is_alone: bool) -> impl Iterator<Item = EntryId> {
        let waiting =
            self.needing_seeders().filter(move |(.., it)| it.is_waiting() && (is_alone || it.is_starved(now)));
        waiting.map(|(_, offer, _)| offer)
    }

    /// Returns a value that changes when a download starts or ends.
    pub(crate) fn revision(&self) -> (u64, usize) {
        (self.last_id, self.running.len())
    }

    /// Returns whether a download needs files that `author` has whispered.
    pub(crate) fn awaits_whisper_of(&self, author: DeviceId) -> bool {
        self.needing_seeders().any(|(id, offer, _)| offer.device == author && !self.public.contains(&id))
    }

    pub(super) fn has_announced(&self, device: DeviceId, root: Root) -> bool {
        self.announced.get(&device).is_some_and(|roots| roots.contains(&root))
    }

    pub(super) fn has_disclaimed(&self, device: DeviceId, root: Root) -> bool {
        self.disclaimed.get(&device).is_some_and(|roots| roots.contains(&root))
    }

    pub(crate) fn unreadable_files(&self, id: DownloadId) -> BTreeSet<u32> {
        self.running.get(&id).map(|(_, download)| download.unreadable_files()).unwrap_or_default()
    }

    /// Returns the download that serves parts of `root` to other devices.
    pub(super) fn serving(&self, root: Root) -> Option<&Download> {
        let downloads = self.needing_seeders().map(|(.., download)| download);
        let serves = |it: &&Download| it.root() == root && it.held_segments().is_some_and(|held| !held.is_empty());
        downloads.filter(serves).last()
    }

    // ---- Commands ----------------------------------------------------------------------------------------------------

    pub(super) fn start(
        &mut self,
        ctx: &TransferContext<'_>,
        offer: EntryId,
        file_offer: &FileOffer,
        journal: Option<DownloadJournal>,
        served: Option<&Arc<Manifest>>,
    ) -> Result<DownloadId, Refusal> {
        if self.running.len() >= DOWNLOADS_MAX {
            return Err(Refusal::TooMany { what: "downloads", max: DOWNLOADS_MAX });
        }
        self.last_id += 1;
        let id = DownloadId(self.last_id);
        let mut download = Download::new(id, ctx.me(), file_offer, journal, ctx.now);
        if ctx.is_public(offer) {
            self.public.insert(id);
            if self.is_sharing {
                download.serve_others();
            }
        }
        if let Some(manifest) = self.recent_manifest(file_offer.manifest_root).or(served) {
            download.start_with_manifest(manifest.clone());
        }
        self.running.insert(id, (offer, download));
        self.counters.downloads = self.running.len() as u64;
        self.refresh_seeders(ctx);
        Ok(id)
    }

    pub(crate) fn set_paused(&mut self, now: Time, id: DownloadId, paused: bool) -> Result<(), Refusal> {
        let (_, download) = self.running.get_mut(&id).ok_or(Refusal::NotFound("download"))?;
        match download.set_paused(now, paused, &mut self.counters) || !paused {
            true => Ok(()),
            false => Err(Refusal::NotFound("download that lacks anything")),
        }
    }

    pub(crate) fn set_preferred(&mut self, root: Root, is_preferred: bool) {
        self.preferred.retain(|preferred| *preferred != root);
        self.preferred.extend(is_preferred.then_some(root));
        if self.preferred.len() > DOWNLOADS_MAX {
            self.preferred.remove(0);
        }
    }

    pub(super) fn set_bases(&mut self, id: DownloadId, bases: BTreeMap<u32, Outboard>) {
        self.running.entry(id).and_modify(|(_, download)| download.set_bases(bases));
    }

    pub(super) fn mark_partial(&mut self, id: DownloadId) {
        self.partial.extend(self.running.contains_key(&id).then_some(id));
    }

    pub(crate) fn cancel(&mut self, id: DownloadId) -> Result<(), Refusal> {
        let (_, download) = self.running.get_mut(&id).ok_or(Refusal::NotFound("download"))?;
        download.cancel();
        Ok(())
    }

    // ---- Seeders -----------------------------------------------------------------------------------------------------

    /// Records that `device` will announce its roots again. Its earlier announcement stays valid until then.
    pub(crate) fn expect_announcement(&mut self, device: DeviceId) {
        self.stale_announcers.insert(device);
    }

    pub(crate) fn handle_announcement(
        &mut self,
        ctx: &TransferContext<'_>,
        device: DeviceId,
        started: &[Root],
        stopped: &[Root],
    ) {
        if self.stale_announcers.remove(&device) {
            self.announced.remove(&device);
            self.disclaimed.remove(&device);
        }
        let disclaimed = self.disclaimed.entry(device).or_default();
        disclaimed.extend(stopped.iter().take(SEEDS_PER_DEVICE_MAX.saturating_sub(disclaimed.len())));
        started.iter().for_each(|root| _ = disclaimed.remove(root));
        let announced = self.announced.entry(device).or_default();
        for root in stopped {
            announced.remove(root);
        }
        let free = SEEDS_PER_DEVICE_MAX.saturating_sub(announced.len());
        let started: BTreeSet<Root> = started.iter().take(free).copied().collect();
        announced.extend(&started);
        for (_, download) in self.running.values_mut().filter(|(_, download)| started.contains(&download.root())) {
            download.handle_seeding_announcement(device);
        }
        self.refresh_seeders(ctx);
    }

    /// Handles a seeder's routed reply to a search for an offer's content.
    pub(crate) fn handle_search_reply(&mut self, ctx: &TransferContext<'_>, seeder: DeviceId, offer: EntryId) {
        let root = self.needing_seeders().find(|(_, sought, _)| *sought == offer).map(|(.., download)| download.root());
        // Ignore the search reply if the seeder is linked, since its announcements over the direct link are more
        // recent.
        if let Some(root) = root.filter(|_| !ctx.sender.links.contains(seeder)) {
            self.handle_announcement(ctx, seeder, &[root], &[]);
        }
    }

    /// Handles a linked device's word that it holds a whisper's files.
    pub(crate) fn handle_whisper_holder(&mut self, ctx: &TransferContext<'_>, holder: DeviceId, offer: EntryId) {
        let is_sought = self.needing_seeders().any(|(_, sought, _)| sought == offer);
        if is_sought
            && ctx.log.is_whispered_to(ctx.directory, offer, holder)
            && self.whisper_holders.insert((offer, holder))
        {
            self.refresh_seeders(ctx);
        }
    }

    pub(super) fn holds_whisper(&self, device: DeviceId, offer: EntryId) -> bool {
        self.whisper_holders.contains(&(offer, device))
    }

    /// Forgets the announcements of devices that are neither present nor linked. While a device is present its link may
    /// recover, and it may have the last copy of a withdrawn offer.
    pub(crate) fn forget_absent_seeders(&mut self, ctx: &TransferContext<'_>) {
        let sender = &ctx.sender;
        self.announced.retain(|device, _| sender.membership.is_in_roster(*device) || sender.links.is_linked(*device));
        self.disclaimed.retain(|device, _| self.announced.contains_key(device));
        self.stale_announcers.retain(|device| self.announced.contains_key(device));
        self.refresh_seeders(ctx);
    }

    /// Gives each download its current list of reachable seeders.
    pub(crate) fn refresh_seeders(&mut self, ctx: &TransferContext<'_>) {
        let links = &*ctx.sender.links;
        for (offer, download) in self.running.values_mut() {
            *offer = ctx.log.current_offer_id(*offer, download.root()).map_or(*offer, |id| ctx.open_equivalent(id));
            let (root, is_open) = (download.root(), !ctx.is_withdrawn(*offer));
            // Ask only their readers for whispered files, since a request would reveal them to other devices.
            let is_whispered = ctx.log.kind(*offer) == Some(Kind::Whisper);
            let seeds_it = |roots: &BTreeSet<Root>| !is_whispered && roots.contains(&root);
            // A device that has lost one of several files may have the others.
            let may_have_some = is_open && ctx.log.offer(*offer).is_some_and(|it| it.file_count > 1);
            let can_serve = |device: &DeviceId| {
                (may_have_some && self.disclaimed.get(device).is_some_and(seeds_it))
                    || self.announced.get(device).is_some_and(seeds_it)
                    || (is_open && (*device == offer.device || self.whisper_holders.contains(&(*offer, *device))))
            };
            let mut seeders = BTreeMap::new();
            if !is_whispered {
                seeders.extend(self.swarms.members(root).map(|(it, held)| (*it, Holding::Segments(held.clone()))));
                seeders.extend(self.routes.of(*offer).map(|(relay, path)| (*relay, Holding::behind(path))));
            }
            seeders.extend(links.linked().filter(can_serve).map(|seeder| (seeder, Holding::Whole)));
            seeders.retain(|device, _| links.carries_bulk(*device));
            if is_whispered && is_open && links.tunnels.is_open(offer.device) {
                seeders.insert(offer.device, Holding::Whole);
            }
            if is_open && self.mailed.serves(ctx.log, *offer, root) {
                seeders.insert(MAILBOX, mailed::HOLDING);
            }
            if !is_open && !self.announced.values().any(seeds_it) {
                download.handle_withdrawn();
            }
            download.set_seeders(ctx.now, &seeders, &mut self.counters);
        }
        self.have_seeders_changed = true;
    }

    pub(super) fn take_seeders_changed(&mut self) -> bool {
        std::mem::take(&mut self.have_seeders_changed)
    }

    // ---- Swarms and relays -------------------------------------------------------------------------------------------

    /// Handles another downloader's segments, or with `None` that it has stopped. Returns whether this device downloads
    /// the same content.
    pub(crate) fn handle_segments_held(
        &mut self,
        ctx: &mut TransferContext<'_>,
        from: DeviceId,
        root: Root,
        held: Option<SegmentSet>,
        wants_reply: bool,
    ) -> bool {
        if self.swarms.handle_held(ctx, from, root, held.clone(), wants_reply) {
            self.refresh_seeders(ctx);
        } else if let Some(held) = held {
            for (_, download) in self.running.values_mut().filter(|(_, download)| download.root() == root) {
                download.set_held_by(ctx.now, from, &held, &mut self.counters);
            }
        }
        self.swarms.contains(root)
    }

    pub(crate) fn handle_segments_assigned(&mut self, from: DeviceId, root: Root, assigned: &SegmentSet) {
        for (_, download) in self.running.values_mut().filter(|(_, download)| download.root() == root) {
            download.set_assigned_by(from, assigned);
        }
    }

    /// Records that a device searches for an offer's seeders, and so is worth a link if we download the offer too.
    pub(crate) fn handle_search(&mut self, searcher: DeviceId, offer: EntryId) {
        let root = self.needing_seeders().find(|(_, sought, _)| *sought == offer).map(|(.., download)| download.root());
        if let Some(root) = root.filter(|_| self.is_sharing) {
            self.swarms.record_searcher(root, searcher);
        }
    }

    pub(crate) fn handle_route(
        &mut self,
        ctx: &TransferContext<'_>,
        from: DeviceId,
        offer: EntryId,
        path: Vec<DeviceId>,
    ) {
        if self.routes.handle_route(ctx.me(), from, offer, path) {
            self.refresh_seeders(ctx);
        }
    }

    /// Announces the downloads' segments, and asks for relays for those that have starved and have no working seeder.
    /// Returns whether routes have expired, which can give the downloads work.
    pub(super) fn share(&mut self, ctx: &mut TransferContext<'_>) -> bool {
        self.public.retain(|id| self.running.contains_key(id));
        let public = self.public.iter().map(|id| &self.running[id]).filter(|(_, download)| download.needs_seeders());
        let (none, mut held) = (SegmentSet::default(), BTreeMap::new());
        for (_, download) in public.clone() {
            // A listing of an offer's contents can run beside its download, and has no segments.
            let known = held.entry(download.root()).or_insert(&none);
            *known = download.held_segments().filter(|segments| !segments.is_empty()).unwrap_or(known);
        }
        self.swarms.update(ctx, &held);
        if self.ask_relays_at.take_if(|at| *at <= ctx.now).is_some() {
            let (me, links) = (ctx.me(), &ctx.sender.links);
            let links_to_all =
                ctx.sender.membership.roster().nodes().all(|it| it.device == me || links.carries_bulk(it.device));
            // A device that is linked to all others knows every seeder, so without one no relay can help.
            let may_help =
                |it: &Download| !links_to_all || self.announced.values().any(|roots| roots.contains(&it.root()));
            for (offer, download) in public.filter(|(_, download)| !download.has_working_seeder() && may_help(download))
            {
                // Each request that brings no data reaches twice as far.
                match (self.routes.relays_max(*offer), download.is_starved(ctx.now)) {
                    (None, false) => {}
                    (None, true) => self.routes.ask(ctx, *offer, 1),
                    (Some(relays_max), false) => self.routes.ask(ctx, *offer, relays_max),
                    (Some(relays_max), true) => self.routes.ask(ctx, *offer, 2 * relays_max),
                }
            }
        }
        let next = self.ask_relays_at.unwrap_or(ctx.now.after(RELAY_REQUEST_EVERY));
        self.ask_relays_at = (!held.is_empty()).then_some(next);
        let has_expired = self.routes.expire(ctx);
        if has_expired {
            self.refresh_seeders(ctx);
        }
        has_expired
    }

    // ---- Frames, disk results and timers -----------------------------------------------------------------------------

    pub(crate) fn handle_manifest_page(&mut self, now: Time, from: DeviceId, root: Root, offset: u64, data: &[u8]) {
        for (_, download) in self.running.values_mut().filter(|(_, download)| download.root() == root) {
            download.handle_manifest_page(now, from, offset, data, &mut self.counters);
        }
    }

    pub(crate) fn handle_refused(&mut self, now: Time, from: DeviceId, request: u32, reason: RefusedReason) {
        if let Some((_, download)) =
            self.running.values_mut().find(|(_, download)| download.owns_request(from, request))
        {
            download.handle_refused(now, from, request, reason, &mut self.counters);
        }
    }

    pub(crate) fn handle_bulk(&mut self, now: Time, from: DeviceId, request: u32, frame: BulkFrame) {
        // A frame that matches no download answers a request that was cancelled while the frame was in flight.
        if let Some((_, download)) =
            self.running.values_mut().find(|(_, download)| download.owns_request(from, request))
        {
            download.handle_bulk_frame(now, from, frame, &mut self.counters);
        }
    }

    pub(crate) fn handle_stored(&mut self, now: Time, ticket: Ticket, result: Result<(), StoreFailure>) {
        if let Some((_, download)) = self.running.values_mut().find(|(_, download)| download.owns_ticket(ticket)) {
            download.handle_stored(now, ticket, result, &mut self.counters);
        }
    }

    pub(crate) fn handle_prepared(&mut self, now: Time, id: DownloadId, result: Result<(), String>) {
        if let Some((_, download)) = self.running.get_mut(&id) {
            download.handle_prepared(now, result, &mut self.counters);
        }
    }

    pub(crate) fn handle_finished(&mut self, now: Time, id: DownloadId, items: &[u32], result: Result<(), String>) {
        if let Some((_, download)) = self.running.get_mut(&id) {
            download.handle_files_finalized(now, items, result);
        }
    }

    pub(crate) fn handle_timeout(&mut self, now: Time) {
        self.counters.rate_limit.handle_timeout(now);
        self.recent_manifest.take_if(|(_, until)| *until <= now);
        let mut in_turn = Vec::from_iter(self.running.iter_mut());
        in_turn.sort_by_key(|(id, _)| Some(**id) <= self.counters.last_requester);
        for (_, (_, download)) in in_turn {
            download.handle_timeout(now, &mut self.counters);
        }
    }

    // ---- Outputs -----------------------------------------------------------------------------------------------------

    /// Returns the downloads' id counters. Seeding shares them, so that every file operation has a unique ticket.
    pub(super) fn counters_mut(&mut self) -> &mut TransferCounters {
        &mut self.counters
    }

    /// Executes the downloads' actions, drops the downloads that have ended, and adds the content that may now be
    /// seeded to `completed`. Returns whether there was any action.
    pub(super) fn flush(
        &mut self,
        ctx: &mut TransferContext<'_>,
        completed: &mut Vec<(EntryId, Arc<Manifest>)>,
    ) -> bool {
        self.apply_priorities(ctx.now);
        let mut actions = Vec::new();
        self.running.retain(|id, (offer, download)| {
            actions.extend(download.steps.drain(..).map(|action| (*id, *offer, action)));
            !download.is_ended()
        });
        self.counters.downloads = self.running.len() as u64;
        self.counters.supplied_downloads =
            self.needing_seeders().filter(|(.., it)| it.is_supplied(ctx.now)).count() as u64;
        let has_acted = !actions.is_empty();
        for (id, offer, action) in actions {
            match action {
                DownloadAction::Frame(MAILBOX, frame) => self.mailed.frames.push_back(frame),
                DownloadAction::Frame(device, frame) => ctx.sender.send(device, frame),
                DownloadAction::Files(command) => ctx.sender.outbox.push(Output::Files(command)),
                DownloadAction::Event(event) => {
                    if let DownloadEvent::Started(manifest) = &event {
                        self.recent_manifest = Some((manifest.clone(), ctx.now.after(RECENT_MANIFEST_LIFETIME)));
                    }
                    ctx.sender.outbox.event(Event::of_download(id, event));
                }
                DownloadAction::Complete(manifest) => {
                    self.set_preferred(manifest.root(), false);
                    let (root, is_public) = (manifest.root(), ctx.is_public(offer));
                    let is_whole = !self.partial.contains(&id);
                    completed.extend(is_whole.then_some((offer, manifest)));
                    if !is_public || !is_whole {
                        let holders = self.whisper_holders.iter().filter(|it| it.0 == offer).map(|it| it.1);
                        let incomplete = self.disclaimed.keys().copied().filter(|it| self.has_disclaimed(*it, root));
                        let public = self.announcers(root).chain(incomplete).filter(|_| is_public);
                        // No announcement follows from which the seeders could learn it.
                        for seeder in BTreeSet::from_iter(public.chain(holders).chain([offer.device])) {
                            ctx.send_detail(seeder, Frame::DownloadDone(root));
                        }
                    }
                }
                DownloadAction::SentWrongBytes(device) => {
                    ctx.sender.reports.record_violation(ctx.now, device, Misbehaviour::WrongBytes);
                }
            }
        }
        self.whisper_holders.retain(|(offer, _)| self.running.values().any(|(sought, _)| sought == offer));
        self.partial.retain(|id| self.running.contains_key(id));
        has_acted
    }

    /// Throttles the downloads that are not preferred, but only while a preferred one is making progress.
    fn apply_priorities(&mut self, now: Time) {
        let is_preferred = |download: &Download| self.preferred.contains(&download.root());
        let is_taken =
            self.running.values().any(|(_, download)| is_preferred(download) && download.has_bytes_in_flight());
        for (_, download) in self.running.values_mut() {
            download.set_throttled(now, is_taken && !is_preferred(download), &mut self.counters);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::entry::Body;
    use crate::peer::test_fixture::{BOB, CID, Fixture, device, offered_folder, written_by};

    #[test]
    fn download_waits_until_a_linked_device_announces_its_content() {
        let (mut f, mut downloads, (offer, manifest)) = (Fixture::new(), Downloads::default(), offered_folder("docs"));
        f.link(CID);
        let entry = written_by(BOB, [Body::FileOffer(offer.clone())]).remove(0);
        f.log.insert(f.membership.directory(), (*entry).clone(), f.now.wall_ms);
        let mut queue = f.write_queue();
        downloads.start(&f.transfer_context(&mut queue), entry.id, &offer, None, None).unwrap();
        downloads.flush(&mut f.transfer_context(&mut queue), &mut Vec::new());
        assert!(f.frames().is_empty());
        downloads.handle_announcement(&f.transfer_context(&mut queue), device(CID), &[manifest.root()], &[]);
        downloads.flush(&mut f.transfer_context(&mut queue), &mut Vec::new());
        assert!(matches!(f.frames()[..], [Frame::ManifestRequest { .. }]));
    }

    #[test]
    fn download_after_a_listing_does_not_fetch_the_manifest_again() {
        let (mut f, mut downloads, (offer, manifest)) = (Fixture::new(), Downloads::default(), offered_folder("docs"));
        f.link(BOB);
        let entry = written_by(BOB, [Body::FileOffer(offer.clone())]).remove(0);
        f.log.insert(f.membership.directory(), (*entry).clone(), f.now.wall_ms);
        let (mut queue, now) = (f.write_queue(), f.now.time);
        let listing = downloads.start(&f.transfer_context(&mut queue), entry.id, &offer, None, None).unwrap();
        downloads.handle_manifest_page(now, device(BOB), manifest.root(), 0, manifest.encoded());
        downloads.cancel(listing).unwrap();
        downloads.flush(&mut f.transfer_context(&mut queue), &mut Vec::new());
        let download = downloads.start(&f.transfer_context(&mut queue), entry.id, &offer, None, None).unwrap();
        assert_eq!(downloads.manifest(download).map(Manifest::root), Some(manifest.root()));
        downloads.handle_timeout(now.after(RECENT_MANIFEST_LIFETIME));
        assert!(downloads.recent_manifest(manifest.root()).is_none());
    }
}
