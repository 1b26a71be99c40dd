//! Which links ought to stand, and what goes on over them.
//!
//! ```text
//!   overlay: ann - bob - cid          what ann says, bob passes on to cid
//!   cid downloads from ann            a link of their own for as long as that takes
//! ```
//!
//! Downloads ask for links beyond those of the overlay (`seeking`). Links that nobody here needs any more go after a while,
//! so that new ones stand before; who offered one ends it. But a device never has more than eight beside those of downloads:
//! the oldest spare one makes room at once.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use rockpool_proto::DeviceId;

use super::Peer;
use super::links::Link;
use crate::entry::StoredEntry;
use crate::overlay::{Overlay, Role, Spares, WantedLink};
use crate::roster::Roster;
use crate::time::{Now, Time};

/// How long a tree is kept when the pool has a new owner: a little longer than that gathers the devices. Most of them come
/// back to their seats, and following each roster in between would end links that are wanted again a moment later.
const HOLD_FOR: Duration = Duration::from_secs(4);
/// How long a link that nobody wants any more is kept.
const SPARE_FOR: Duration = Duration::from_secs(30);

/// The shape of the pool, and what deviates from it.
#[derive(Debug, Default)]
pub(super) struct Wiring {
    pub(super) overlay: Overlay,
    /// Until when the shape doesn't follow the roster.
    hold_until: Option<Time>,
    /// Devices to which the shape asks for links.
    pub(super) neighbours: BTreeSet<DeviceId>,
    spares: Spares,
    /// Devices that download from this one, and until when their links count as those of downloads.
    served: BTreeMap<DeviceId, Time>,
    /// Devices whose files are being downloaded.
    called: BTreeSet<DeviceId>,
    /// When links that nobody wants are ended.
    spare_until: Option<Time>,
}

impl Wiring {
    pub(super) fn poll_timeout(&self) -> Option<Time> {
        self.spare_until.into_iter().chain(self.hold_until).min()
    }

    /// A new stream's roster replaces the one before.
    pub(super) fn note_owner(&mut self, now: Time, before: &Roster, after: &Roster) {
        if self.overlay.relays() && before.lease_epoch() != after.lease_epoch() {
            self.hold_until.get_or_insert(now.after(HOLD_FOR));
        }
    }

    /// A member's device has asked for files.
    pub(super) fn note_served(&mut self, now: Time, device: DeviceId) {
        self.served.insert(device, now.after(SPARE_FOR));
    }
}

impl Peer {
    /// The roster has changed, or who may be linked with.
    pub(super) fn rewire(&mut self, now: Now) {
        if self.wiring.hold_until.is_none() || self.links.is_empty() {
            self.wiring.overlay = Overlay::of(&self.roster);
        }
        self.want_links(now);
    }

    fn want_links(&mut self, now: Now) {
        let mut wanted = self.wiring.overlay.wanted_links(&self.roster, self.device_id());
        self.wiring.neighbours = wanted.iter().map(|link| link.device).collect();
        for device in &self.wiring.called {
            if let Some(node) = self.roster.node(*device).filter(|_| wanted.iter().all(|link| link.device != *device)) {
                // The other end doesn't know that it is called, so this one offers.
                wanted.push(WantedLink { device: *device, presence_epoch: node.presence_epoch, role: Role::Offers });
            }
        }
        wanted.retain(|link| !self.is_out(link.device) && !self.left);
        self.negotiation.set_wanted(now, wanted);
    }

    /// Calls for links that downloads need, and looks for those that nobody needs.
    pub(super) fn settle_wiring(&mut self, now: Now) {
        if let Some(called) = self.seek(now.time).filter(|called| *called != self.wiring.called) {
            self.wiring.called = called;
            self.want_links(now);
        }
        let Wiring { neighbours, spares, served, called, .. } = &mut self.wiring;
        served.retain(|_, until| *until > now.time);
        let mut spare = self.negotiation.open_devices();
        spare.retain(|it| !neighbours.contains(it) && !called.contains(it) && !served.contains_key(it));
        for device in spares.trim(neighbours.len(), spare) {
            self.negotiation.drop_device(device);
        }
        let is_any_spare = self.spare_links().next().is_some();
        let until = self.wiring.spare_until.unwrap_or(now.time.after(SPARE_FOR));
        self.wiring.spare_until = is_any_spare.then_some(until);
    }

    /// Links that we offered and have no use for any more. Those to a device of which the cluster has merely lost sight are
    /// none of these.
    fn spare_links(&self) -> impl Iterator<Item = DeviceId> {
        let up = self.links.iter().filter(move |(_, link)| self.attached && link.is_up()).map(|(device, _)| *device);
        up.filter(move |device| {
            self.roster.node(*device).is_some() && !self.negotiation.wants(*device) && self.negotiation.offered(*device)
        })
    }

    pub(super) fn handle_wiring_timeout(&mut self, now: Now) {
        if self.wiring.hold_until.take_if(|until| *until <= now.time).is_some() {
            self.roster_changed(now);
        }
        if self.wiring.spare_until.take_if(|until| *until <= now.time).is_some() {
            self.end_spare_links();
        }
    }

    /// Ends links that nobody wants, if there is any other one.
    fn end_spare_links(&mut self) {
        let stands = |(device, link): (&DeviceId, &Link)| link.is_up() && self.negotiation.wants(*device);
        if self.links.iter().any(stands) {
            for device in self.spare_links().collect::<Vec<_>>() {
                self.negotiation.drop_device(device);
            }
        }
    }

    /// Devices to which a link ought to stand and doesn't yet.
    pub fn connecting(&self) -> impl Iterator<Item = DeviceId> {
        self.negotiation.wanted().filter(move |device| !self.links.get(device).is_some_and(Link::is_up))
    }

    /// Passes on what was said just now, where its author has no link to everybody.
    pub(super) fn pass_on(&mut self, from: DeviceId, entered: &[Arc<StoredEntry>]) {
        let Some(first) = entered.first() else { return };
        let onward = self.wiring.overlay.onward(self.device_id(), first.id.device, from);
        if onward.is_empty() {
            return;
        }
        // As the log has them: the words of some may have been taken back before they came.
        let entries: Vec<_> = entered.iter().filter_map(|entry| self.log.entry(entry.id)).collect();
        let mut targets = self.push_targets();
        targets.retain(|device| onward.contains(device));
        self.exchange.push(&targets, &entries);
    }

    /// What the others who are present have said, a neighbour has, too, where messages go on from link to link.
    pub(super) fn hear_through_neighbours(&mut self) {
        if self.wiring.overlay.relays() && self.exchange.has_compared_with_anybody() {
            let roster = &self.roster;
            self.unheard.remove(|device| roster.node(device).is_some());
        }
    }
}
