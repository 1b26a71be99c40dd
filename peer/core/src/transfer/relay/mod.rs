//! A relay for one offer: a caching proxy that fetches the pieces that its clients request.
//!
//! ```text
//!   client --request--> waiting --not cached--> request to the best upstream --> worker verifies --> cache
//!   client <--frames--- worker encodes <-- the seeder's queue <-- cached ------------------------------'
//! ```
//!
//! To its upstream a relay is a downloader, and to its clients a seeder. It forwards nothing unverified, so a wrong byte
//! is always the fault of the device at the other end of the link. A piece that several clients want is fetched once.

mod cache;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use rockpool_proto::DeviceId;

use self::cache::{Cache, Key, cost, key};
use super::bulk::BulkFrame;
use super::download::request::{Holding, REQUESTS_IN_FLIGHT_MAX, SeederState};
use super::download::{REQUEST_BYTES_MAX, TransferCounters};
use super::manifest::Manifest;
use super::work::RelayedPiece;
use super::{ReadPiece, Ticket};
use crate::common::time::Time;
use crate::network::frame::{Frame, PIECES_PER_REQUEST_MAX, RefusedReason};

/// The most pieces that one client may wait for.
const PIECES_PER_CLIENT_MAX: usize = REQUESTS_IN_FLIGHT_MAX * PIECES_PER_REQUEST_MAX;

/// The linked devices that can supply an offer, each with the devices behind it. A seeder has none behind it.
pub(crate) type Upstreams = BTreeMap<DeviceId, Vec<DeviceId>>;

/// An output of a relay.
#[derive(Debug)]
pub(crate) enum RelayAction {
    Frame(DeviceId, Frame),
    /// Verify these pieces on a worker, and call [`Relay::handle_verified`].
    Verify(Ticket, Vec<Arc<RelayedPiece>>),
    /// These pieces of a client's request are cached. They stay so until [`Relay::take`] is called for them.
    Ready {
        client: DeviceId,
        request: u32,
        pieces: Vec<ReadPiece>,
    },
    /// The upstream cannot read a file of this client's request.
    Unreadable {
        client: DeviceId,
        request: u32,
    },
    /// This upstream provably sent wrong bytes.
    SentWrongBytes(DeviceId),
}

/// A piece that a client has requested and not yet been sent.
#[derive(Debug)]
struct Wanted {
    request: u32,
    piece: ReadPiece,
    is_ready: bool,
}

#[derive(Debug)]
pub(crate) struct Relay {
    manifest: Arc<Manifest>,
    paths: Upstreams,
    /// The state of every device that has been an upstream, so that failures are remembered.
    upstreams: BTreeMap<DeviceId, SeederState>,
    clients: BTreeMap<DeviceId, Vec<Wanted>>,
    cache: Cache,
    /// The files of refused requests. Each is requested alone, since a refusal names none.
    suspects: BTreeSet<u32>,
    /// The files that an upstream has refused alone.
    refused: BTreeSet<(u32, DeviceId)>,
    verifying: BTreeMap<Ticket, (DeviceId, Vec<Arc<RelayedPiece>>)>,
    /// The cache's bound at the last call of `advance`, or `None` if anything has changed since.
    advanced_with: Option<u64>,
    pub(crate) actions: VecDeque<RelayAction>,
}

impl Relay {
    pub(crate) fn new(manifest: Arc<Manifest>) -> Relay {
        let (paths, upstreams, clients, cache, suspects, refused, verifying, actions) = Default::default();
        Relay { manifest, paths, upstreams, clients, cache, suspects, refused, verifying, advanced_with: None, actions }
    }

    pub(crate) fn manifest(&self) -> &Arc<Manifest> {
        &self.manifest
    }

    pub(crate) fn cached_bytes(&self) -> u64 {
        self.cache.bytes()
    }

    // ---- Upstreams ---------------------------------------------------------------------------------------------------

    pub(crate) fn set_upstreams(&mut self, now: Time, paths: Upstreams) {
        if paths == self.paths {
            return;
        }
        for device in std::mem::take(&mut self.paths).into_keys().filter(|device| !paths.contains_key(device)) {
            self.cancel_requests_to(device);
            self.upstreams.entry(device).and_modify(|upstream| upstream.reachable = false);
        }
        for (device, path) in &paths {
            let upstream = self.upstreams.entry(*device).or_insert_with(|| SeederState::new(now));
            (upstream.reachable, upstream.holding) = (true, Holding::behind(path));
        }
        (self.paths, self.advanced_with) = (paths, None);
    }

    /// Returns the devices through which pieces are fetched now, ending with the seeder; none if there is no route.
    pub(crate) fn route(&self, now: Time) -> Vec<DeviceId> {
        let behind = |device| std::iter::once(device).chain(self.paths[&device].iter().copied());
        self.best_upstream(now).into_iter().flat_map(behind).collect()
    }

    pub(crate) fn has_working_seeder(&self) -> bool {
        self.upstreams.values().any(SeederState::is_working_seeder)
    }

    /// Returns the upstream whose route has the fewest known failures, and then the fewest relays.
    fn best_upstream(&self, now: Time) -> Option<DeviceId> {
        let failures =
            |device: &DeviceId| self.upstreams.get(device).map_or(0, |it| it.failures + u32::from(it.banned));
        let usable = self.paths.iter().filter(|(device, _)| self.upstreams[device].is_usable(now));
        let best =
            usable.min_by_key(|(device, path)| (path.iter().chain([*device]).map(failures).sum::<u32>(), path.len()));
        best.map(|(device, _)| *device)
    }

    pub(crate) fn owns_request(&self, device: DeviceId, request: u32) -> bool {
        self.upstreams.get(&device).is_some_and(|upstream| upstream.requests.contains_key(&request))
    }

    pub(crate) fn handle_bulk(&mut self, now: Time, from: DeviceId, frame: BulkFrame, counters: &mut TransferCounters) {
        let Some(upstream) = self.upstreams.get_mut(&from) else { return };
        let Some(done) = upstream.accept(now, &self.manifest, &frame) else { return self.ban(from) };
        if let BulkFrame::Proof { file, range, hashes, .. } = frame {
            self.cache.set_proof((file, range), hashes);
        }
        if done.is_empty() {
            return;
        }
        let pieces = done.into_iter().map(|piece| {
            let size_bytes = self.manifest.file(piece.file).map_or(0, |(size_bytes, _)| size_bytes);
            Arc::new(RelayedPiece { proof: self.cache.take_proof((piece.file, piece.range)), piece, size_bytes })
        });
        let (ticket, pieces) = (counters.next_ticket(), pieces.collect::<Vec<_>>());
        self.verifying.insert(ticket, (from, pieces.clone()));
        self.actions.push_back(RelayAction::Verify(ticket, pieces));
    }

    /// Handles a worker's verdict. A ticket of something else is ignored.
    pub(crate) fn handle_verified(&mut self, ticket: Ticket, is_intact: bool) {
        let Some((from, pieces)) = self.verifying.remove(&ticket) else { return };
        self.advanced_with = None;
        if is_intact {
            return pieces.into_iter().for_each(|piece| self.cache.fill(piece));
        }
        pieces.iter().for_each(|it| self.cache.remove((it.piece.file, it.piece.range)));
        self.ban(from);
    }

    /// Backs off from an upstream that has refused a request or timed out.
    pub(crate) fn handle_failure(&mut self, now: Time, device: DeviceId) {
        self.upstreams.entry(device).and_modify(|upstream| upstream.back_off(now));
        self.cancel_requests_to(device);
    }

    /// Passes the seeders' failure to read a file on to the clients, which then ask for the other files.
    pub(crate) fn handle_failed_read(&mut self, device: DeviceId, number: u32) {
        let Some(upstream) = self.upstreams.get_mut(&device) else { return };
        let Some(request) = upstream.requests.remove(&number) else { return };
        upstream.failures = upstream.failures.saturating_add(1);
        request.ranges().for_each(|key| self.cache.remove(key));
        let files = BTreeSet::from_iter(request.ranges().map(|(file, _)| file));
        let alone = files.first().copied().filter(|_| files.len() == 1);
        self.refused.extend(alone.map(|file| (file, device)));
        let mut seeders = self.upstreams.iter().filter(|(_, it)| it.is_working_seeder());
        let is_lost = alone.is_some_and(|file| seeders.all(|(seeder, _)| self.refused.contains(&(file, *seeder))));
        for (&client, wanted) in self.clients.iter_mut().filter(|_| is_lost) {
            let failed = wanted.iter().filter(|it| !it.is_ready && files.contains(&it.piece.file));
            let failed = BTreeSet::from_iter(failed.map(|it| it.request));
            wanted.retain(|it| !failed.contains(&it.request));
            self.actions.extend(failed.into_iter().map(|request| RelayAction::Unreadable { client, request }));
        }
        self.suspects.extend(files);
        self.advanced_with = None;
    }

    fn ban(&mut self, device: DeviceId) {
        self.cancel_requests_to(device);
        if self.upstreams.get_mut(&device).is_some_and(|upstream| !std::mem::replace(&mut upstream.banned, true)) {
            self.actions.push_back(RelayAction::SentWrongBytes(device));
        }
    }

    fn cancel_requests_to(&mut self, device: DeviceId) {
        let Some(upstream) = self.upstreams.get_mut(&device) else { return };
        for (number, request) in std::mem::take(&mut upstream.requests) {
            request.ranges().for_each(|key| self.cache.remove(key));
            self.actions.push_back(RelayAction::Frame(device, Frame::RangesCancel { request: number }));
        }
        self.advanced_with = None;
    }

    pub(crate) fn poll_timeout(&self) -> Option<Time> {
        self.upstreams.values().filter_map(|upstream| upstream.deadline().or(upstream.backoff_until)).min()
    }

    fn handle_timeouts(&mut self, now: Time) {
        let late = self.upstreams.iter().filter(|(_, upstream)| upstream.deadline().is_some_and(|at| at <= now));
        for device in Vec::from_iter(late.map(|(device, _)| *device)) {
            self.handle_failure(now, device);
        }
        for upstream in self.upstreams.values_mut() {
            if upstream.backoff_until.take_if(|until| *until <= now).is_some() {
                self.advanced_with = None;
            }
        }
    }

    // ---- Clients -----------------------------------------------------------------------------------------------------

    pub(crate) fn handle_request(
        &mut self,
        client: DeviceId,
        request: u32,
        pieces: impl ExactSizeIterator<Item = ReadPiece>,
    ) -> Result<(), RefusedReason> {
        let wanted = self.clients.entry(client).or_default();
        if wanted.len() + pieces.len() > PIECES_PER_CLIENT_MAX {
            return Err(RefusedReason::Busy);
        }
        wanted.extend(pieces.map(|piece| Wanted { request, piece, is_ready: false }));
        self.advanced_with = None;
        Ok(())
    }

    /// Forgets a client's request. Its pieces that are on their way still go into the cache, for a later request.
    pub(crate) fn handle_cancel(&mut self, client: DeviceId, request: u32) {
        self.clients.entry(client).and_modify(|wanted| wanted.retain(|it| it.request != request));
        self.advanced_with = None;
    }

    /// Forgets a client, and returns its requests that will not be answered.
    pub(crate) fn drop_client(&mut self, client: DeviceId) -> BTreeSet<u32> {
        self.advanced_with = None;
        self.clients.remove(&client).into_iter().flatten().map(|wanted| wanted.request).collect()
    }

    /// Returns the data of pieces that were reported as ready, to send them now.
    pub(crate) fn take(
        &mut self,
        client: DeviceId,
        request: u32,
        pieces: &[ReadPiece],
    ) -> Option<Vec<Arc<RelayedPiece>>> {
        // A request may repeat a piece. Each repetition waits until it is sent, or the seeder's queue would have no bound.
        let mut counts: BTreeMap<Key, usize> = BTreeMap::new();
        pieces.iter().for_each(|piece| *counts.entry(key(piece)).or_default() += 1);
        self.clients.get_mut(&client)?.retain(|wanted| match counts.get_mut(&key(&wanted.piece)) {
            Some(count) if *count > 0 && wanted.is_ready && wanted.request == request => {
                *count -= 1;
                false
            }
            _ => true,
        });
        self.advanced_with = None;
        pieces.iter().map(|piece| self.cache.get(key(piece))).collect()
    }

    // ---- Progress ----------------------------------------------------------------------------------------------------

    /// Handles timeouts, reports the cached pieces that clients wait for, and fetches others within `bytes_max`.
    pub(crate) fn advance(&mut self, now: Time, bytes_max: u64, counters: &mut TransferCounters) {
        self.handle_timeouts(now);
        if self.advanced_with.replace(bytes_max) == Some(bytes_max) {
            return;
        }
        self.clients.retain(|_, wanted| !wanted.is_empty());
        self.report_ready();
        let missing = self.missing_pieces(bytes_max / self.clients.len().max(1) as u64);
        let wanted = self.clients.values().flatten().map(|wanted| key(&wanted.piece));
        self.cache.evict(bytes_max.saturating_sub(missing.iter().map(cost).sum()), wanted);
        if let Some(upstream) = self.best_upstream(now) {
            self.fetch(now, upstream, missing, bytes_max, counters);
        }
    }

    /// Cancels the requests to all upstreams.
    pub(crate) fn close(&mut self) {
        Vec::from_iter(self.upstreams.keys().copied()).into_iter().for_each(|device| self.cancel_requests_to(device));
    }

    fn report_ready(&mut self) {
        for (client, wanted) in &mut self.clients {
            for wanted in wanted.chunk_by_mut(|one, next| one.request == next.request) {
                let request = wanted[0].request;
                let cached = wanted.iter_mut().filter(|it| !it.is_ready && self.cache.is_verified(key(&it.piece)));
                let mut pieces = Vec::new();
                for wanted in cached {
                    wanted.is_ready = true;
                    pieces.push(wanted.piece);
                }
                if !pieces.is_empty() {
                    self.actions.push_back(RelayAction::Ready { client: *client, request, pieces });
                }
            }
        }
    }

    /// Returns the pieces to fetch next. Only about the first `share` bytes that each client waits for count, so a
    /// client that reads slowly cannot fill the cache.
    fn missing_pieces(&self, share: u64) -> Vec<ReadPiece> {
        let mut missing = Vec::new();
        for wanted in self.clients.values() {
            let mut bytes = 0;
            for Wanted { piece, .. } in wanted {
                if bytes >= share {
                    break;
                }
                bytes += cost(piece);
                missing.extend((!self.cache.is_reserved(key(piece))).then_some(*piece));
            }
        }
        missing
    }

    fn fetch(
        &mut self,
        now: Time,
        from: DeviceId,
        missing: Vec<ReadPiece>,
        bytes_max: u64,
        counters: &mut TransferCounters,
    ) {
        let upstream = self.upstreams.get_mut(&from).expect("routes lead through known upstreams");
        let mut missing = missing.into_iter().peekable();
        while upstream.requests.len() < 2 * REQUESTS_IN_FLIGHT_MAX {
            // The pieces of one request must not overlap, or an honest reply would look like a wrong one.
            let (mut pieces, mut bytes) = (BTreeMap::<(u32, u64), Key>::new(), 0);
            while bytes < REQUEST_BYTES_MAX && pieces.len() < PIECES_PER_REQUEST_MAX {
                let may_join = |next: &ReadPiece| {
                    pieces.keys().next().is_none_or(|&(file, _)| {
                        file == next.file || ![file, next.file].iter().any(|it| self.suspects.contains(it))
                    })
                };
                let Some(piece) = missing.next_if(may_join) else { break };
                let fits = self.cache.bytes() + cost(&piece) <= bytes_max;
                let first = (piece.file, piece.range.first);
                let overlaps = pieces.range(..(piece.file, piece.range.end())).next_back();
                let overlaps = overlaps.is_some_and(|(_, (file, range)): (_, &Key)| (*file, range.end()) > first);
                if fits && !overlaps && !self.cache.is_reserved(key(&piece)) {
                    self.cache.reserve(&piece);
                    pieces.insert(first, key(&piece));
                    bytes += cost(&piece);
                }
            }
            if pieces.is_empty() {
                return;
            }
            let (request, root, pieces) =
                (counters.next_request_id(), self.manifest.root(), Vec::from_iter(pieces.into_values()));
            upstream.add_request(now, request, &self.manifest, &pieces);
            self.actions.push_back(RelayAction::Frame(from, Frame::RangesRequest { request, root, pieces }));
        }
    }
}
