//! Decides which offers this device relays, and for whom.
//!
//! A device relays the open, public offers that it can read, unless it seeds or downloads them and so serves them anyway.
//! It fetches the manifest before it announces a route, since it must answer requests for the manifest at once.

use std::collections::{BTreeMap, VecDeque};

use rockpool_proto::DeviceId;
use rockpool_proto::limits::{MANIFEST_BYTES_MAX, RELAY_CACHE_BYTES_MAX, RELAYED_OFFERS_MAX, RELAYS_PER_ROUTE_MAX};
use rockpool_trust::Misbehaviour;

use super::context::TransferContext;
use super::downloads::Downloads;
use super::routes::RELAY_LEASE;
use super::seeding::Seeding;
use crate::api::range_job::RangeJob;
use crate::common::time::Time;
use crate::entry::{EntryId, FileOffer};
use crate::network::frame::{Frame, RefusedReason};
use crate::transfer::download::request::Holding;
use crate::transfer::download::{Download, DownloadAction, TransferCounters};
use crate::transfer::relay::{Relay, RelayAction, Upstreams};
use crate::transfer::work::RangeWork;
use crate::transfer::{DownloadEvent, DownloadId, Root};

/// The most offers that this device is asked to relay at once, including those for which it has no route.
const REQUESTED_OFFERS_MAX: usize = 64;

/// The offers that this device relays, or is asked to.
#[derive(Debug, Default)]
pub(super) struct Relaying(BTreeMap<EntryId, Relayed>);

#[derive(Debug)]
struct Relayed {
    offer: FileOffer,
    stage: Stage,
    /// The devices that asked for the relay, each with the end of its lease.
    clients: BTreeMap<DeviceId, Time>,
    /// The route that the clients know; empty if there is none.
    route: Vec<DeviceId>,
}

#[derive(Debug)]
enum Stage {
    /// No linked device supplies the offer, or too many others are relayed. So a download whose seeders are all gone
    /// takes no relay's resources.
    Waiting,
    /// A download fetches the manifest, and is dropped as soon as it has it.
    FetchingManifest(Box<Download>),
    Relaying(Box<Relay>),
}

impl Relayed {
    fn relay(&mut self) -> Option<&mut Relay> {
        match &mut self.stage {
            Stage::Relaying(relay) => Some(relay),
            Stage::Waiting | Stage::FetchingManifest(_) => None,
        }
    }

    fn has_working_seeder(&self) -> bool {
        match &self.stage {
            Stage::Relaying(relay) => relay.has_working_seeder(),
            Stage::FetchingManifest(download) => download.has_working_seeder(),
            Stage::Waiting => false,
        }
    }
}

/// The other parts of file transfer that relaying uses.
pub(super) struct RelayContext<'a, 'b> {
    pub(super) transfer: &'a mut TransferContext<'b>,
    pub(super) seeding: &'a mut Seeding,
    pub(super) downloads: &'a mut Downloads,
    pub(super) jobs: &'a mut VecDeque<RangeJob>,
}

impl RelayContext<'_, '_> {
    fn has_own_copy(&self, root: Root) -> bool {
        self.seeding.seeds_publicly(root) || self.downloads.swarms.contains(root)
    }
}

impl Relaying {
    pub(super) fn relays(&mut self) -> impl Iterator<Item = &mut Relay> {
        self.0.values_mut().filter_map(Relayed::relay)
    }

    /// Returns the relay through which a device may fetch `root`.
    pub(super) fn relay_for(&mut self, client: DeviceId, root: Root) -> Option<&mut Relay> {
        self.0
            .values_mut()
            .filter(|it| it.offer.manifest_root == root && it.clients.contains_key(&client))
            .find_map(Relayed::relay)
    }

    pub(super) fn has_root(&self, root: Root) -> bool {
        self.active().any(|it| it.offer.manifest_root == root)
    }

    /// Returns the downloads that fetch the manifest of `root` for a relay.
    pub(super) fn manifest_fetches(&self, root: Root) -> impl Iterator<Item = &Download> {
        self.0.values().filter_map(move |it| match &it.stage {
            Stage::FetchingManifest(download) if download.root() == root => Some(&**download),
            _ => None,
        })
    }

    pub(super) fn cached_bytes(&self) -> u64 {
        let bytes = |it: &Relayed| if let Stage::Relaying(relay) = &it.stage { relay.cached_bytes() } else { 0 };
        self.0.values().map(bytes).sum()
    }

    pub(super) fn poll_timeout(&self) -> Option<Time> {
        let deadlines = self.0.values().flat_map(|relayed| {
            let stage = match &relayed.stage {
                Stage::FetchingManifest(download) => download.poll_timeout(),
                Stage::Relaying(relay) => relay.poll_timeout(),
                Stage::Waiting => None,
            };
            relayed.clients.values().copied().chain(stage)
        });
        deadlines.min()
    }

    /// Starts or renews a client's lease, and passes the request on if no linked seeder works.
    pub(super) fn handle_request(&mut self, ctx: RelayContext<'_, '_>, client: DeviceId, id: EntryId, relays_max: u32) {
        let is_open = ctx.transfer.is_public(id) && !ctx.transfer.is_withdrawn(id);
        let Some(offer) = ctx.transfer.log.offer(id).filter(|offer| is_open && offer.manifest_bytes > 0) else {
            return;
        };
        let root = offer.manifest_root;
        if ctx.has_own_copy(root) || ctx.transfer.roots_readable_by(client, vec![root]).is_empty() {
            return;
        }
        if !self.0.contains_key(&id) && self.0.len() >= REQUESTED_OFFERS_MAX {
            return;
        }
        let waiting =
            || Relayed { offer: offer.clone(), stage: Stage::Waiting, clients: BTreeMap::new(), route: Vec::new() };
        self.0.entry(id).or_insert_with(waiting).clients.insert(client, ctx.transfer.now.after(RELAY_LEASE));
        self.update_upstreams(ctx.transfer, ctx.downloads, id);
        let relayed = &self.0[&id];
        if !relayed.route.is_empty() {
            ctx.transfer.sender.send(client, Frame::RelayRoute { offer: id, path: relayed.route.clone() });
        }
        if relays_max > 1 && (!relayed.has_working_seeder() || relayed.route.last() == Some(&client)) {
            ctx.downloads.routes.ask(ctx.transfer, id, relays_max - 1);
        }
    }

    /// Makes the next flush end all leases, and tell the clients so.
    pub(super) fn expire_leases(&mut self, now: Time) {
        self.0.values_mut().flat_map(|relayed| relayed.clients.values_mut()).for_each(|until| *until = now);
    }

    pub(super) fn handle_manifest_page(
        &mut self,
        now: Time,
        from: DeviceId,
        (root, offset, data): (Root, u64, &[u8]),
        counters: &mut TransferCounters,
    ) {
        for relayed in self.0.values_mut().filter(|relayed| relayed.offer.manifest_root == root) {
            if let Stage::FetchingManifest(download) = &mut relayed.stage {
                download.handle_manifest_page(now, from, offset, data, counters);
            }
        }
    }

    /// Ends the leases and relays that are over, and executes the actions of the others. Returns whether there were any.
    pub(super) fn flush(&mut self, mut ctx: RelayContext<'_, '_>) -> bool {
        let (share, mut has_acted) = (RELAY_CACHE_BYTES_MAX / self.active().count().max(1) as u64, false);
        for id in Vec::from_iter(self.0.keys().copied()) {
            let has_upstream = self.update_upstreams(ctx.transfer, ctx.downloads, id);
            let cached_bytes = if has_upstream { self.cached_bytes() } else { 0 };
            let relayed = self.0.get_mut(&id).expect("the key comes from this map");
            relayed.end_leases(&mut ctx, id);
            relayed.advance_manifest_fetch(&mut ctx, id);
            let is_over = relayed.clients.is_empty();
            if let Some(relay) = relayed.relay() {
                // Another relay may still hold more than its share.
                let others_bytes = cached_bytes.saturating_sub(relay.cached_bytes());
                let bytes_max = share.min(RELAY_CACHE_BYTES_MAX.saturating_sub(others_bytes));
                match is_over {
                    true => relay.close(),
                    false => relay.advance(ctx.transfer.now, bytes_max, ctx.downloads.counters_mut()),
                }
                has_acted |= execute_actions(&mut ctx, relay);
            }
            relayed.announce_route(&mut ctx, id);
            if is_over {
                self.0.remove(&id);
            } else if !has_upstream {
                relayed.stage = Stage::Waiting;
            }
        }
        has_acted
    }

    fn active(&self) -> impl Iterator<Item = &Relayed> {
        self.0.values().filter(|relayed| !matches!(relayed.stage, Stage::Waiting))
    }

    /// Gives an offer its upstreams, and starts to relay it if the limits allow that. Returns whether there are any.
    fn update_upstreams(&mut self, ctx: &TransferContext<'_>, downloads: &mut Downloads, id: EntryId) -> bool {
        let offer = &self.0[&id].offer;
        let upstreams = find_upstreams(ctx, downloads, id, offer.manifest_root);
        let has_any = !upstreams.is_empty();
        let manifests_bytes =
            || self.active().fold(offer.manifest_bytes, |sum, it| sum.saturating_add(it.offer.manifest_bytes));
        let may_start =
            has_any && self.active().count() < RELAYED_OFFERS_MAX && manifests_bytes() <= MANIFEST_BYTES_MAX as u64;
        let relayed = self.0.get_mut(&id).expect("the offer was just found");
        if may_start && matches!(relayed.stage, Stage::Waiting) {
            let download = Download::new(DownloadId(0), ctx.me(), &relayed.offer, None, ctx.now);
            relayed.stage = Stage::FetchingManifest(Box::new(download));
        }
        relayed.set_upstreams(ctx, downloads, upstreams);
        has_any
    }
}

impl Relayed {
    fn end_leases(&mut self, ctx: &mut RelayContext<'_, '_>, offer: EntryId) {
        let (has_own_copy, transfer) = (ctx.has_own_copy(self.offer.manifest_root), &*ctx.transfer);
        let is_over = |client: &DeviceId, until: &mut Time| {
            has_own_copy || *until <= transfer.now || !transfer.sender.links.carries_bulk(*client)
        };
        for (client, _) in Vec::from_iter(self.clients.extract_if(.., is_over)) {
            self.refuse_requests(ctx, client);
            if !self.route.is_empty() {
                ctx.transfer.sender.send(client, Frame::RelayRoute { offer, path: Vec::new() });
            }
        }
    }

    fn refuse_requests(&mut self, ctx: &mut RelayContext<'_, '_>, client: DeviceId) {
        for request in self.relay().map(|relay| relay.drop_client(client)).unwrap_or_default() {
            ctx.seeding.handle_cancel(client, request);
            ctx.transfer.sender.send(client, Frame::RangesRefused { request, reason: RefusedReason::Busy });
        }
    }

    fn set_upstreams(&mut self, ctx: &TransferContext<'_>, downloads: &mut Downloads, mut upstreams: Upstreams) {
        // A seeder is a client too while it downloads its content again, and cannot use a route that leads back to it.
        let ends_at_client =
            |first: &DeviceId, path: &[DeviceId]| self.clients.contains_key(path.last().unwrap_or(first));
        if !upstreams.iter().all(|(first, path)| ends_at_client(first, path)) {
            upstreams.retain(|first, path| !ends_at_client(first, path));
        }
        match &mut self.stage {
            Stage::Waiting => {}
            Stage::Relaying(relay) => relay.set_upstreams(ctx.now, upstreams),
            Stage::FetchingManifest(download) => {
                let holdings = upstreams.iter().map(|(device, path)| (*device, Holding::behind(path))).collect();
                download.set_seeders(ctx.now, &holdings, downloads.counters_mut());
            }
        }
    }

    fn advance_manifest_fetch(&mut self, ctx: &mut RelayContext<'_, '_>, offer: EntryId) {
        let Stage::FetchingManifest(download) = &mut self.stage else { return };
        download.handle_timeout(ctx.transfer.now, ctx.downloads.counters_mut());
        for action in std::mem::take(&mut download.steps) {
            match action {
                DownloadAction::Frame(device, frame) => ctx.transfer.sender.send(device, frame),
                DownloadAction::Event(DownloadEvent::Started(manifest)) => {
                    self.stage = Stage::Relaying(Box::new(Relay::new(manifest)));
                    let upstreams = find_upstreams(ctx.transfer, ctx.downloads, offer, self.offer.manifest_root);
                    self.set_upstreams(ctx.transfer, ctx.downloads, upstreams);
                }
                // The user has asked for nothing, so an invalid manifest is not reported. It is never relayed.
                _ => {}
            }
        }
    }

    fn announce_route(&mut self, ctx: &mut RelayContext<'_, '_>, offer: EntryId) {
        let route = self.relay().map(|relay| relay.route(ctx.transfer.now)).unwrap_or_default();
        if route == self.route {
            return;
        }
        for client in Vec::from_iter(self.clients.keys().copied()) {
            if route.is_empty() {
                self.refuse_requests(ctx, client);
            }
            ctx.transfer.sender.send(client, Frame::RelayRoute { offer, path: route.clone() });
        }
        self.route = route;
    }
}

/// Returns the linked seeders of an offer, and the linked relays whose routes have room for one more.
fn find_upstreams(ctx: &TransferContext<'_>, downloads: &Downloads, offer: EntryId, root: Root) -> Upstreams {
    let relays = downloads.routes.of(offer).filter(|(_, path)| path.len() < RELAYS_PER_ROUTE_MAX);
    // An author that has lost some files no longer announces the others.
    let is_last_hope = downloads.announcers(root).next().is_none() && downloads.has_disclaimed(offer.device, root);
    let seeders =
        downloads.announcers(root).chain(is_last_hope.then_some(offer.device)).map(|seeder| (seeder, Vec::new()));
    let all = relays.map(|(relay, path)| (*relay, path.clone())).chain(seeders);
    all.filter(|(device, _)| ctx.sender.links.carries_bulk(*device)).collect()
}

/// Executes a relay's actions, and returns whether there were any.
fn execute_actions(ctx: &mut RelayContext<'_, '_>, relay: &mut Relay) -> bool {
    let (root, has_actions, sender) = (relay.manifest().root(), !relay.actions.is_empty(), &mut ctx.transfer.sender);
    for action in relay.actions.drain(..) {
        match action {
            RelayAction::Frame(device, frame) => sender.send(device, frame),
            RelayAction::Verify(ticket, pieces) => ctx.jobs.push_back(RangeJob::new(ticket, RangeWork::Verify(pieces))),
            RelayAction::Ready { client, request, pieces } => {
                ctx.seeding.seeder.queue_relayed(client, request, root, pieces)
            }
            RelayAction::Unreadable { client, request } => {
                ctx.seeding.handle_cancel(client, request);
                sender.send(client, Frame::RangesRefused { request, reason: RefusedReason::ReadFailed });
            }
            RelayAction::SentWrongBytes(device) => {
                sender.reports.record_violation(sender.now.time, device, Misbehaviour::WrongBytes);
                sender.warn_refused(device, "wrong bytes of a file that this device relays");
            }
        }
    }
    has_actions
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::entry::Body;
    use crate::peer::test_fixture::{BOB, CID, Fixture, device, offered_folder, written_by};

    /// Returns what a relay sends for a repeated request of `client`, while `seeders` announce the content.
    fn answer_to(client: u8, seeders: &[u8]) -> Vec<Frame> {
        let (mut f, mut relaying, (offer, manifest)) = (Fixture::new(), Relaying::default(), offered_folder("docs"));
        let (seeding, downloads, jobs) = (&mut Seeding::default(), &mut Downloads::default(), &mut VecDeque::new());
        let entry = written_by(BOB, [Body::FileOffer(offer)]).remove(0);
        f.log.insert(f.membership.directory(), (*entry).clone(), f.now.wall_ms);
        f.link(BOB);
        f.link(CID);
        let mut queue = f.write_queue();
        let transfer = &mut f.transfer_context(&mut queue);
        for seeder in seeders {
            downloads.handle_announcement(transfer, device(*seeder), &[manifest.root()], &[]);
        }
        for relays_max in [1, 2] {
            let ctx = RelayContext { transfer, seeding, downloads, jobs };
            relaying.handle_request(ctx, device(client), entry.id, relays_max);
            for seeder in seeders {
                let page = (manifest.root(), 0, &manifest.encoded()[..]);
                relaying.handle_manifest_page(transfer.now, device(*seeder), page, downloads.counters_mut());
            }
            relaying.flush(RelayContext { transfer, seeding, downloads, jobs });
        }
        f.frames()
    }

    #[test]
    fn client_that_also_seeds_gets_a_route_to_another_seeder() {
        for (client, other) in [(BOB, CID), (CID, BOB)] {
            let frames = answer_to(client, &[BOB, CID]);
            assert!(
                matches!(frames.last(), Some(Frame::RelayRoute { path, .. }) if *path == [device(other)]),
                "{frames:?}"
            );
        }
    }

    #[test]
    fn request_of_a_client_that_also_seeds_is_passed_on() {
        let frames = answer_to(CID, &[CID]);
        assert!(frames.iter().any(|frame| matches!(frame, Frame::RelayRequest { relays_max: 1, .. })), "{frames:?}");
    }
}
