//! Finding seeders beyond the neighbours, and choosing those to whom a download makes links of its own.
//!
//! ```text
//!   cid --SeedersRequest{offer}--> everybody        again, ever more rarely, while it has fewer than three
//!   cid <--SeederHere{offer}------ ann, dan, eve    addressed packages
//!   cid ===== links ===== three of them             who is of no use for 20 s makes room for the next
//! ```
//!
//! The search names the offer, not the root: who may not read an offer learns nothing by passing the question on. Bytes of
//! files are not relayed, so where no link can be made to anybody who has them, people are told.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use rockpool_proto::DeviceId;
use rockpool_proto::limits::{DOWNLOAD_LINKS_MAX, LINKS_PER_DOWNLOAD_MAX};

use super::Peer;
use super::links::Link;
use crate::entry::{EntryId, Kind};
use crate::event::Event;
use crate::frame::Frame;
use crate::time::Time;
use crate::transfer::DownloadId;

/// How long a seeder may be of no use before the others get their turn.
const TURN: Duration = Duration::from_secs(20);
/// Between two looks at the searches; and, doubling four times, between two questions.
const LOOK_EVERY: Duration = Duration::from_secs(4);

/// One download's search.
#[derive(Debug, Default)]
struct Search {
    ask_at: Time,
    asked: u32,
    /// Who has the content, in the order of their turns.
    queue: Vec<DeviceId>,
    /// Whose turn it is, and when it began or they were of use last.
    turns: BTreeMap<DeviceId, Time>,
    /// Who has had a turn in vain since anybody was linked.
    failed: BTreeSet<DeviceId>,
    /// People know that nobody can be reached.
    told: bool,
}

/// The searches of all downloads that lack something.
#[derive(Debug, Default)]
pub(super) struct Seeking {
    searches: BTreeMap<DownloadId, Search>,
    /// Links, the roster or who has what have changed since the last look.
    pub(super) changed: bool,
    pub(super) look_at: Option<Time>,
}

impl Search {
    /// Who was of no use for a whole turn goes to the end of the queue.
    fn line_up(&mut self, now: Time, mut holders: BTreeSet<DeviceId>, serving: &[DeviceId]) {
        self.turns.retain(|device, since| {
            if serving.contains(device) {
                *since = now;
            }
            let is_over = since.after(TURN) <= now;
            if is_over {
                self.failed.insert(*device);
                self.queue.sort_by_key(|other| other == device);
            }
            !is_over
        });
        self.failed.retain(|device| holders.contains(device));
        self.queue.retain(|device| holders.remove(device));
        self.queue.extend(holders);
        self.queue.sort_by_key(|device| (!serving.contains(device), self.failed.contains(device)));
    }
}

impl Peer {
    /// The devices to which downloads want links of their own; `None` if nothing has happened that could change it.
    pub(super) fn seek(&mut self, now: Time) -> Option<BTreeSet<DeviceId>> {
        let same = self.files.asking().map(|(id, ..)| id).eq(self.seeking.searches.keys().copied());
        if same && !self.seeking.changed && self.seeking.look_at.is_none_or(|at| at > now) {
            return None;
        }
        let mut before = std::mem::take(&mut self.seeking).searches;
        let asking = self.files.asking().map(|(id, offer, it)| (id, offer, it.root(), it.usable_seeders(now)));
        let mut called = BTreeSet::new();
        for (id, offer, root, serving) in asking.collect::<Vec<_>>() {
            let mut search = before.remove(&id).unwrap_or_default();
            let offerer = (!self.log.is_withdrawn(&self.directory, offer)).then_some(offer.device);
            let is_there = |device: &DeviceId| *device != self.device_id() && self.roster.node(*device).is_some();
            // That a whisper holds files, and which, is nobody else's business.
            let is_public = self.log.kind(offer) == Some(Kind::FileOffer);
            let holders = self.files.holders(root).filter(|_| is_public);
            search.line_up(now, holders.chain(offerer).filter(is_there).collect(), &serving);
            self.give_turns(now, &mut search, &mut called);
            self.tell_unreachable(id, &mut search, !serving.is_empty());
            let asks_all = self.wiring.overlay.relays() && is_public;
            if asks_all && serving.len() < LINKS_PER_DOWNLOAD_MAX && search.ask_at <= now {
                // Each time on another lane: a link may be missing on one.
                self.broadcast_package(search.asked as u8, Frame::SeedersRequest(offer));
                search.ask_at = now.after(LOOK_EVERY * (1 << search.asked.min(4)));
                search.asked += 1;
            }
            if asks_all || !search.queue.is_empty() {
                self.seeking.look_at = Some(now.after(LOOK_EVERY));
            }
            self.seeking.searches.insert(id, search);
        }
        Some(called)
    }

    /// To the first of the queue, as far as older downloads have left links. Neighbours cost none.
    fn give_turns(&self, now: Time, search: &mut Search, called: &mut BTreeSet<DeviceId>) {
        let (before, mut own) = (std::mem::take(&mut search.turns), 0);
        for device in &search.queue {
            if !self.wiring.neighbours.contains(device) {
                if own == LINKS_PER_DOWNLOAD_MAX || (called.len() == DOWNLOAD_LINKS_MAX && !called.contains(device)) {
                    continue;
                }
                called.insert(*device);
                own += 1;
            }
            search.turns.insert(*device, before.get(device).copied().unwrap_or(now));
        }
    }

    fn tell_unreachable(&mut self, download: DownloadId, search: &mut Search, is_served: bool) {
        let seeders = search.queue.len();
        if is_served || search.queue.iter().any(|device| self.links.get(device).is_some_and(Link::carries_bulk)) {
            search.failed.clear();
            search.told = false;
        } else if seeders == 0 {
            if std::mem::take(&mut search.told) {
                self.event(Event::DownloadWaiting(download));
            }
        } else if search.failed.len() == seeders && !std::mem::replace(&mut search.told, true) {
            self.event(Event::DownloadUnreachable { download, seeders });
        }
    }

    pub(super) fn handle_seeders_request(&mut self, asker: DeviceId, offer: EntryId) {
        let root =
            self.log.offer(offer).filter(|_| self.log.kind(offer) == Some(Kind::FileOffer)).map(|it| it.manifest_root);
        let served = root.filter(|root| self.files.seeder.manifest(*root).is_some());
        if served.is_some_and(|root| !self.roots_for(asker, vec![root]).is_empty()) {
            self.wiring.note_served(self.now, asker);
            self.send_package(asker, Frame::SeederHere(offer));
        }
    }

    pub(super) fn handle_seeder_here(&mut self, now: Time, seeder: DeviceId, offer: EntryId) {
        let root = self.files.asking().find(|(_, sought, _)| *sought == offer).map(|(.., download)| download.root());
        // What a device says over a link of ours is newer.
        if let Some(root) = root.filter(|_| !self.links.contains_key(&seeder)) {
            self.handle_seeding(now, seeder, &[root], &[]);
        }
    }
}
