//! The shape of a pool: which devices link to which, and whom a message goes on to. `rockpool-overlay` answers; this hands
//! it the roster.
//!
//! ```text
//!   up to 8 present    everybody links to everybody, and a message is one step away from all
//!   more               by the tree of seats: six links at most, and a message goes on from link to link
//! ```
//!
//! All devices with the same roster work out the same shape, so both ends want the same links.

use std::collections::BTreeSet;

use rockpool_overlay::{SEATS, Seated, Seating, mesh};
use rockpool_proto::DeviceId;
use rockpool_proto::limits::{FULL_MESH_DEVICES_MAX, OVERLAY_LINKS_MAX};

pub use rockpool_overlay::Role;

use crate::roster::{Roster, RosterNode};

/// A link that ought to stand.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WantedLink {
    /// The other end.
    pub device: DeviceId,
    /// The other end's presence.
    pub presence_epoch: u64,
    /// Our part.
    pub role: Role,
}

/// The shape of the pool.
#[derive(Clone, Debug, Default)]
pub enum Overlay {
    /// Everybody links to everybody.
    #[default]
    Mesh,
    /// Devices link as they are seated.
    Tree(Seating),
}

impl Overlay {
    /// The shape for those who are present.
    pub fn of(roster: &Roster) -> Overlay {
        if roster.nodes().count() <= FULL_MESH_DEVICES_MAX {
            return Overlay::Mesh;
        }
        let seated = |node: &RosterNode| {
            // Who joined first matters only to the owner of the tree.
            let seat = Seated { address: node.place?, join_number: 0, placement_number: node.placement_number };
            Some((node.device, seat))
        };
        Overlay::Tree(roster.nodes().filter_map(seated).collect())
    }

    /// Whether messages go on from link to link.
    pub(crate) fn relays(&self) -> bool {
        matches!(self, Overlay::Tree(_))
    }

    /// The links that `me` should have. None if `me` isn't in the roster.
    pub fn wanted_links(&self, roster: &Roster, me: DeviceId) -> Vec<WantedLink> {
        let links = match self {
            Overlay::Mesh => mesh::links(roster.nodes().map(|node| (node.placement_number, node.device)), me),
            Overlay::Tree(seating) => seating.links(me),
        };
        let present = links.into_iter().filter_map(|link| Some((link, roster.node(link.device)?.presence_epoch)));
        // Only a tree with holes, which a new owner is still gathering, asks for more.
        present
            .take(OVERLAY_LINKS_MAX)
            .map(|(link, presence_epoch)| WantedLink { device: link.device, presence_epoch, role: link.role })
            .collect()
    }

    /// To which of the `linked` devices `me` gives a package for `to`, and on which lane it goes on. Where the link of its
    /// lane is missing it changes lanes, or goes through a neighbour of its destination.
    pub(crate) fn step(&self, me: DeviceId, to: DeviceId, lane: u8, linked: &[DeviceId]) -> Option<(DeviceId, u8)> {
        let beside: Vec<DeviceId> = match self {
            Overlay::Mesh => linked.to_vec(),
            Overlay::Tree(seating) => {
                let lanes = (0..SEATS).map(|step| (lane + step) % SEATS);
                let mut steps = lanes.filter_map(|lane| Some((seating.towards(me, to, lane)?, lane)));
                if let Some(step) = steps.find(|(next, _)| linked.contains(next)) {
                    return Some(step);
                }
                seating.links(to).into_iter().map(|link| link.device).filter(|it| linked.contains(it)).collect()
            }
        };
        let detour = beside.iter().cycle().nth(usize::from(lane));
        Some((if linked.contains(&to) { to } else { *detour? }, lane))
    }

    /// Links that a package may pass: the longest way, and some for detours and rosters that differ.
    pub(crate) fn hops_max(&self) -> u32 {
        let levels = match self {
            Overlay::Mesh => None,
            Overlay::Tree(seating) => seating.panels().map(|path| path.level() as u32).max(),
        };
        2 * levels.unwrap_or(0) + 4
    }

    /// To whom `me` passes on what it has just heard for the first time: `author` said it, and `from` sent it.
    pub fn onward(&self, me: DeviceId, author: DeviceId, from: DeviceId) -> Vec<DeviceId> {
        let Overlay::Tree(seating) = self else {
            // Its author has sent it to everybody.
            return Vec::new();
        };
        match seating.nodes().get(&author) {
            Some(seated) => seating.flood(me, &seated.address.path(), Some(from)),
            // Gone since: nobody knows from which side it comes.
            None => seating.links(me).into_iter().map(|link| link.device).filter(|device| *device != from).collect(),
        }
    }
}

/// Links that stand or are being made though neither the seat nor a download asks for them, oldest first. They carry
/// messages while the links of a new seat come up, as far as there is room.
#[derive(Debug, Default)]
pub struct Spares(Vec<DeviceId>);

impl Spares {
    /// Takes those that are spare now, beside so many `wanted` links. Answers which have to end at once.
    pub fn trim(&mut self, wanted: usize, mut spare: BTreeSet<DeviceId>) -> Vec<DeviceId> {
        self.0.retain(|device| spare.remove(device));
        self.0.extend(spare);
        let excess = self.0.len().saturating_sub(OVERLAY_LINKS_MAX.saturating_sub(wanted));
        self.0.drain(..excess).collect()
    }
}
