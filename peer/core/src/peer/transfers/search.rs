//! Seeder discovery beyond the neighbours, and the choice of seeders that a download links to directly.
//!
//! ```text
//!   cid --SeedersRequest{offer}--> everybody        repeated with backoff while cid has fewer than three seeders
//!   cid <--SeederHere{offer}------ ann, dan, eve    routed packets
//!   cid ===== links ===== three of them             a seeder that is useless for 20 s is replaced by the next
//! ```
//!
//! The search names the offer rather than its root, so a relay that may not read the offer learns nothing. The user is
//! notified if no seeder can be linked to and no other device supplies the download. Links that are left over go to other
//! downloaders of the same offer, which their own searches reveal.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use rockpool_proto::DeviceId;
use rockpool_proto::limits::{DOWNLOAD_LINKS_MAX, LINKS_PER_DOWNLOAD_MAX, SWARM_LINKS_PER_DOWNLOAD_MAX};

use super::downloads::Downloads;
use crate::api::event::Event;
use crate::common::time::Time;
use crate::entry::{EntryId, Kind};
use crate::log::MessageLog;
use crate::network::frame::Frame;
use crate::peer::connections::{ConnectionContext, Connections};
use crate::peer::sender::Sender;
use crate::transfer::DownloadId;

/// How long a seeder may deliver nothing before the next one is tried.
const SEEDER_TURN: Duration = Duration::from_secs(20);
/// The interval between reviews of the seeder searches. It is also the initial interval between a search's requests,
/// which doubles four times.
const REVIEW_EVERY: Duration = Duration::from_secs(4);

/// The state that the search for seeders borrows.
pub(in crate::peer) struct SearchContext<'a> {
    pub(in crate::peer) log: &'a MessageLog,
    /// Routes the search through the overlay, using `connection`.
    pub(in crate::peer) connections: &'a mut Connections,
    pub(in crate::peer) connection: ConnectionContext<'a>,
}

/// The seeder searches of all incomplete downloads.
#[derive(Debug, Default)]
pub(super) struct SeederSearches {
    searches: BTreeMap<DownloadId, Search>,
    review_at: Option<Time>,
}

impl SeederSearches {
    pub(super) fn poll_timeout(&self) -> Option<Time> {
        self.review_at
    }

    pub(super) fn holders(&self, id: DownloadId) -> &[DeviceId] {
        self.searches.get(&id).map_or(&[], |search| &search.queue)
    }

    /// Advances the searches, and returns the devices that downloads want direct links to; `None` if that cannot have
    /// changed.
    pub(super) fn review(
        &mut self,
        ctx: &mut SearchContext<'_>,
        downloads: &Downloads,
        have_seeders_changed: bool,
    ) -> Option<BTreeSet<DeviceId>> {
        let (now, membership) = (ctx.connection.sender.now.time, ctx.connection.sender.membership);
        let has_same_downloads = downloads.needing_seeders().map(|(id, ..)| id).eq(self.searches.keys().copied());
        if has_same_downloads && !have_seeders_changed && self.review_at.is_none_or(|at| at > now) {
            return None;
        }
        let (mut before, mut targets) = (std::mem::take(self).searches, BTreeSet::new());
        for (id, offer, download) in downloads.needing_seeders() {
            let (mut search, serving) = (before.remove(&id).unwrap_or_default(), download.usable_seeders(now));
            let author = (!ctx.log.is_withdrawn(membership.directory(), offer)).then_some(offer.device);
            // Other devices must not learn that a whisper offers files, or which.
            let is_public = ctx.log.kind(offer) == Some(Kind::FileOffer);
            let holders = downloads.announcers(download.root()).filter(|_| is_public).chain(author);
            let readers = if is_public { Vec::new() } else { ask_readers(ctx, downloads, offer) };
            // In a tree, a reader can be asked only once a link is made for that. Others can notice it, so the author goes first.
            let tries_all = ctx.connections.topology.overlay().is_multi_hop()
                && (download.is_starved(now) || !membership.is_in_roster(offer.device));
            let holders =
                holders.chain(readers.iter().copied().filter(|it| tries_all || downloads.holds_whisper(*it, offer)));
            let present = holders.filter(|device| *device != membership.me() && membership.is_in_roster(*device));
            search.update_queue(now, present.collect(), &serving);
            search.assign_turns(now, |device| ctx.connections.topology.is_neighbour(device), &mut targets);
            search.report_reachability(&mut ctx.connection.sender, id, download.is_supplied(now));
            let asks_all = ctx.connections.topology.overlay().is_multi_hop() && is_public;
            if asks_all && serving.len() < LINKS_PER_DOWNLOAD_MAX && search.ask_at <= now {
                // Send each search request over a different overlay route (lane), in case a link is down on one.
                ctx.connections.broadcast_routed(&mut ctx.connection, search.asked as u8, Frame::SeedersRequest(offer));
                search.ask_at = now.after(REVIEW_EVERY * (1 << search.asked.min(4)));
                search.asked += 1;
            }
            if asks_all || !search.queue.is_empty() || !readers.is_empty() {
                self.review_at = Some(now.after(REVIEW_EVERY));
            }
            self.searches.insert(id, search);
        }
        for (.., download) in downloads.needing_seeders() {
            let candidates = downloads.swarms.link_candidates(now, membership.me(), download.root()).into_iter();
            let distant =
                candidates.filter(|it| membership.is_in_roster(*it) && !ctx.connections.topology.is_neighbour(*it));
            let free = DOWNLOAD_LINKS_MAX.saturating_sub(targets.len());
            targets.extend(distant.take(SWARM_LINKS_PER_DOWNLOAD_MAX.min(free)));
        }
        Some(targets)
    }
}

/// Asks a whisper's linked readers whether they hold its files, and returns all readers that are in reach.
fn ask_readers(ctx: &mut SearchContext<'_>, downloads: &Downloads, offer: EntryId) -> Vec<DeviceId> {
    let sender = &mut ctx.connection.sender;
    let membership = sender.membership;
    let mut readers = BTreeSet::from_iter(membership.roster().nodes().map(|it| it.device).chain(sender.links.linked()));
    readers.retain(|it| {
        ![membership.me(), offer.device].contains(it) && ctx.log.is_whispered_to(membership.directory(), offer, *it)
    });
    for reader in readers.iter().filter(|it| !downloads.holds_whisper(**it, offer)) {
        sender.send(*reader, Frame::SeedersRequest(offer));
    }
    Vec::from_iter(readers)
}

/// One download's search for seeders.
#[derive(Debug, Default)]
struct Search {
    ask_at: Time,
    asked: u32,
    /// The devices that have the content, in the order in which they are tried.
    queue: Vec<DeviceId>,
    /// The seeders being tried, each with the time when the attempt began or the seeder was last useful.
    turns: BTreeMap<DeviceId, Time>,
    /// The seeders tried without success since this download last had a link to any seeder.
    failed: BTreeSet<DeviceId>,
    /// Whether the user was told that no seeder is reachable.
    reported: bool,
}

impl Search {
    /// Updates the seeder queue. A seeder that has delivered nothing for `SEEDER_TURN` moves to the end.
    fn update_queue(&mut self, now: Time, mut holders: BTreeSet<DeviceId>, serving: &[DeviceId]) {
        self.turns.retain(|device, since| {
            if serving.contains(device) {
                *since = now;
            }
            let is_over = since.after(SEEDER_TURN) <= now;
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

    /// Chooses the first seeders in the queue to be tried, within the link budget that older downloads have left in
    /// `targets`. Overlay neighbours need no extra link.
    fn assign_turns(&mut self, now: Time, is_neighbour: impl Fn(DeviceId) -> bool, targets: &mut BTreeSet<DeviceId>) {
        let (before, mut own_links) = (std::mem::take(&mut self.turns), 0);
        for device in &self.queue {
            if !is_neighbour(*device) {
                if own_links == LINKS_PER_DOWNLOAD_MAX
                    || (targets.len() == DOWNLOAD_LINKS_MAX && !targets.contains(device))
                {
                    continue;
                }
                targets.insert(*device);
                own_links += 1;
            }
            self.turns.insert(*device, before.get(device).copied().unwrap_or(now));
        }
    }

    /// Notifies the user once all seeders have proved unreachable, and again if none of them is present any more.
    fn report_reachability(&mut self, sender: &mut Sender<'_>, download: DownloadId, is_served: bool) {
        let seeders = self.queue.len();
        if is_served || self.queue.iter().any(|device| sender.links.carries_bulk(*device)) {
            self.failed.clear();
            self.reported = false;
        } else if seeders == 0 {
            if std::mem::take(&mut self.reported) {
                sender.outbox.event(Event::DownloadWaiting(download));
            }
        } else if self.failed.len() == seeders && !std::mem::replace(&mut self.reported, true) {
            sender.outbox.event(Event::DownloadUnreachable { download, seeders });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn useless_seeder_gives_its_link_to_the_next_in_the_queue() {
        let seeders: Vec<_> = (0..=LINKS_PER_DOWNLOAD_MAX as u8).map(|n| DeviceId([n; 16])).collect();
        let mut search = Search::default();
        let mut targets_at = |now: Time| {
            let mut targets = BTreeSet::new();
            search.update_queue(now, seeders.iter().copied().collect(), &seeders[1..LINKS_PER_DOWNLOAD_MAX]);
            search.assign_turns(now, |_| false, &mut targets);
            Vec::from_iter(targets)
        };
        assert_eq!(targets_at(Time(0)), seeders[..LINKS_PER_DOWNLOAD_MAX]);
        assert_eq!(targets_at(Time(0).after(SEEDER_TURN)), seeders[1..]);
    }
}
