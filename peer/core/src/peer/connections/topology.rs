//! Topology management: which links should be open.
//!
//! ```text
//!   overlay: ann - bob - cid          bob forwards ann's entries to cid
//!   cid downloads from ann            a direct link for the duration of the download
//! ```
//!
//! Downloads, forks and a person's own devices need links beyond the overlay's. A link that is no longer needed is closed by the
//! side that offered it, after a delay that lets its replacements come up first. But a device never has more than eight links
//! besides those: at the limit, the oldest spare link is closed at once.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use rockpool_proto::DeviceId;

use crate::common::time::{Now, Time};
use crate::network::negotiation::Negotiation;
use crate::network::overlay::{Overlay, Role, SpareLinks, WantedLink};
use crate::peer::links::Links;
use crate::peer::membership::Membership;
use crate::roster::Roster;

/// How long the overlay tree ignores roster changes after the pool's coordinator changes: a little longer than the
/// devices take to reach the new coordinator. Most devices return to their old positions, so following each
/// intermediate roster would close links that are needed again a moment later.
const TREE_FREEZE_DURATION: Duration = Duration::from_secs(4);
/// How long an unneeded link stays open.
const SPARE_LINK_TTL: Duration = Duration::from_secs(30);
/// The most links to the authors of forks.
const FORK_LINKS_MAX: usize = 2;

/// The state that topology management borrows.
pub(super) struct TopologyContext<'a> {
    pub(super) now: Now,
    pub(super) membership: &'a Membership,
    pub(super) links: &'a Links,
    pub(super) negotiation: &'a mut Negotiation,
}

impl TopologyContext<'_> {
    /// Returns the unneeded links for which this device made the SDP offer. Links to devices that are merely missing
    /// from the cluster's roster are excluded.
    fn spare_links(&self) -> impl Iterator<Item = DeviceId> {
        self.links.linked().filter(move |device| {
            self.membership.is_attached()
                && self.membership.is_in_roster(*device)
                && !self.negotiation.wants(*device)
                && self.negotiation.offered(*device)
        })
    }
}

/// The pool's overlay, and this device's additional links.
#[derive(Debug, Default)]
pub(crate) struct Topology {
    overlay: Overlay,
    /// Until when the overlay ignores roster changes.
    frozen_until: Option<Time>,
    /// The devices that the overlay wants links to.
    neighbours: BTreeSet<DeviceId>,
    /// The devices on the LAN that this one links to while the cluster is unreachable. They count as neighbours.
    lan_links: BTreeSet<DeviceId>,
    spares: SpareLinks,
    /// The devices that download from this one, and until when their links count as download links.
    served: BTreeMap<DeviceId, Time>,
    /// The seeders that our downloads want direct links to.
    download_targets: BTreeSet<DeviceId>,
    /// The devices that need a direct link to see our branch of their chain.
    forked_authors: BTreeSet<DeviceId>,
    /// The account's present devices before and after this one by id. Read positions pass along this line, where no other
    /// member sees them.
    previous_own: Option<DeviceId>,
    next_own: Option<DeviceId>,
    /// Without this, the link to `next_own` would hide that both are cut off from the pool.
    has_linked_neighbour: bool,
    /// When to close unneeded links.
    spare_until: Option<Time>,
}

impl Topology {
    pub(crate) fn overlay(&self) -> &Overlay {
        &self.overlay
    }

    pub(crate) fn is_neighbour(&self, device: DeviceId) -> bool {
        self.neighbours.contains(&device)
    }

    /// Returns whether a link is wanted only for read positions. Nothing waits for it, and its failure is no problem to report.
    pub(crate) fn is_optional(&self, device: DeviceId) -> bool {
        self.next_own == Some(device)
            && [&self.neighbours, &self.download_targets, &self.forked_authors].iter().all(|it| !it.contains(&device))
    }

    pub(crate) fn poll_timeout(&self) -> Option<Time> {
        self.spare_until.into_iter().chain(self.frozen_until).min()
    }

    /// Freezes the tree for a while if a new stream's roster comes from a different coordinator.
    pub(crate) fn handle_coordinator_change(&mut self, now: Time, before: &Roster, after: &Roster) {
        if self.overlay.is_multi_hop() && before.lease_epoch() != after.lease_epoch() {
            self.frozen_until.get_or_insert(now.after(TREE_FREEZE_DURATION));
        }
    }

    /// Lets the overlay follow roster changes again if its freeze has expired. Returns whether it had, in which case
    /// the caller must apply the roster.
    pub(crate) fn unfreeze_if_due(&mut self, now: Time) -> bool {
        self.frozen_until.take_if(|until| *until <= now).is_some()
    }

    /// Records that a device has requested files, so that its link stays open.
    pub(crate) fn record_file_request(&mut self, now: Time, device: DeviceId) {
        self.served.insert(device, now.after(SPARE_LINK_TTL));
    }

    /// Recomputes the overlay and the wanted links after the roster or the members changed.
    pub(super) fn update(&mut self, ctx: TopologyContext<'_>) {
        if self.frozen_until.is_none() || ctx.links.devices().next().is_none() {
            self.overlay = Overlay::of(ctx.membership.roster());
        }
        self.request_links(ctx);
    }

    pub(super) fn set_download_targets(&mut self, ctx: TopologyContext<'_>, seeders: BTreeSet<DeviceId>) {
        if seeders != self.download_targets {
            self.download_targets = seeders;
            self.request_links(ctx);
        }
    }

    pub(super) fn set_forked_authors(&mut self, ctx: TopologyContext<'_>, authors: BTreeSet<DeviceId>) {
        let authors = authors.into_iter().take(FORK_LINKS_MAX).collect();
        if authors != self.forked_authors {
            self.forked_authors = authors;
            self.request_links(ctx);
        }
    }

    pub(super) fn set_lan_links(&mut self, ctx: TopologyContext<'_>, devices: BTreeSet<DeviceId>) {
        self.lan_links = devices;
        self.request_links(ctx);
    }

    /// Closes the spare links beyond the limit, and starts the timer for the others.
    pub(super) fn trim_spare_links(&mut self, ctx: TopologyContext<'_>) {
        self.update_own_link(TopologyContext { negotiation: &mut *ctx.negotiation, ..ctx });
        let Topology { neighbours, spares, served, download_targets, forked_authors, previous_own, next_own, .. } =
            self;
        served.retain(|_, until| *until > ctx.now.time);
        let mut spare = ctx.negotiation.open_devices();
        spare.retain(|it| !neighbours.contains(it) && !download_targets.contains(it) && !served.contains_key(it));
        spare.retain(|it| !forked_authors.contains(it) && ![*previous_own, *next_own].contains(&Some(*it)));
        for device in spares.trim(neighbours.len(), spare) {
            ctx.negotiation.drop_device(device);
        }
        let until = self.spare_until.unwrap_or(ctx.now.time.after(SPARE_LINK_TTL));
        self.spare_until = ctx.spare_links().next().map(|_| until);
    }

    /// Closes the unneeded links once their time is up, provided that a wanted link is up.
    pub(super) fn close_expired_spare_links(&mut self, ctx: TopologyContext<'_>) {
        if self.spare_until.take_if(|until| *until <= ctx.now.time).is_some()
            && ctx.links.linked().any(|device| ctx.negotiation.wants(device))
        {
            for device in Vec::from_iter(ctx.spare_links()) {
                ctx.negotiation.drop_device(device);
            }
        }
    }

    fn update_own_link(&mut self, ctx: TopologyContext<'_>) {
        let has_one = self.neighbours.iter().any(|it| ctx.links.is_linked(*it));
        let has_changed = std::mem::replace(&mut self.has_linked_neighbour, has_one) != has_one;
        if let Some(next) = self.next_own.filter(|it| has_changed && self.is_optional(*it)) {
            if !has_one && !self.served.contains_key(&next) {
                ctx.negotiation.drop_device(next);
            }
            self.request_links(ctx);
        }
    }

    fn request_links(&mut self, ctx: TopologyContext<'_>) {
        let (membership, roster) = (ctx.membership, ctx.membership.roster());
        let mut wanted = self.overlay.wanted_links(roster, membership.me());
        // Device ids decide the roles on the LAN, since a restarted device has no roster.
        wanted.retain(|link| !self.lan_links.contains(&link.device));
        wanted.extend(self.lan_links.iter().map(|&device| WantedLink {
            device,
            presence_epoch: roster.node(device).map_or(0, |node| node.presence_epoch),
            role: if membership.me() > device { Role::Offers } else { Role::Answers },
        }));
        self.neighbours = wanted.iter().map(|link| link.device).collect();
        let own = roster.nodes().map(|node| node.device).filter(|_| self.overlay.is_multi_hop());
        let own = BTreeSet::from_iter(own.filter(|it| membership.is_own_account(*it) && !membership.is_excluded(*it)));
        self.previous_own = own.range(..membership.me()).next_back().copied();
        self.next_own = own.into_iter().find(|it| *it > membership.me());
        let mut direct = &self.download_targets | &self.forked_authors;
        direct.extend(self.next_own.filter(|_| self.has_linked_neighbour));
        for node in direct.difference(&self.neighbours).filter_map(|device| roster.node(*device)) {
            // The other side does not know that we want a link, so we make the offer.
            wanted.push(WantedLink { device: node.device, presence_epoch: node.presence_epoch, role: Role::Offers });
        }
        wanted.retain(|link| !membership.is_excluded(link.device) && !membership.has_left());
        ctx.negotiation.set_wanted(ctx.now, wanted);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::peer::test_fixture::{BOB, CID, Fixture, account, device};

    fn wanted_links(f: &Fixture) -> BTreeSet<DeviceId> {
        let mut negotiation = Negotiation::new(f.local.id);
        let ctx =
            TopologyContext { now: f.now, membership: &f.membership, links: &f.links, negotiation: &mut negotiation };
        Topology::default().update(ctx);
        negotiation.wanted().collect()
    }

    #[test]
    fn wants_no_link_to_a_removed_member_and_none_after_leaving() {
        let mut f = Fixture::new();
        assert_eq!(wanted_links(&f), [BOB, CID].map(device).into());
        f.append(f.membership.removal_body(account(BOB)).unwrap());
        f.membership.apply_removals(&mut f.log);
        assert_eq!(wanted_links(&f), [device(CID)].into());
        f.membership.leave();
        assert_eq!(wanted_links(&f), BTreeSet::new());
    }
}
