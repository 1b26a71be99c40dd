//! Swarm membership: which linked devices download the same content, and which segments each of them has.
//!
//! ```text
//!   bob --SegmentsHeld{wants_reply}--> each linked device      when his download starts, and on each new link
//!   bob <--SegmentsHeld-------------- ann                      if she downloads the same content
//!   bob <--SegmentsHeld-------------> ann                      whenever either has another segment
//! ```
//!
//! Whispered files have no swarm, since any of these frames would reveal them.

use std::collections::{BTreeMap, BTreeSet};

use rockpool_base::mix;
use rockpool_proto::DeviceId;

use super::context::TransferContext;
use crate::common::segment_set::SegmentSet;
use crate::common::time::Time;
use crate::network::frame::Frame;
use crate::transfer::Root;

/// How long the choice of distant downloaders to link to stays the same, while they do not answer.
const CANDIDATE_TURN_US: u64 = 20_000_000;

/// The swarms of this device's running downloads.
#[derive(Debug, Default)]
pub(super) struct Swarms(BTreeMap<Root, Swarm>);

#[derive(Debug, Default)]
struct Swarm {
    /// The segments that the members know this device to have.
    announced: SegmentSet,
    /// The linked devices that have been considered for a first announcement.
    greeted: BTreeSet<DeviceId>,
    members: BTreeMap<DeviceId, SegmentSet>,
    /// The devices that have searched for seeders of the content, and so probably download it.
    searchers: BTreeSet<DeviceId>,
}

impl Swarms {
    pub(super) fn members(&self, root: Root) -> impl Iterator<Item = (&DeviceId, &SegmentSet)> {
        self.0.get(&root).into_iter().flat_map(|swarm| &swarm.members)
    }

    pub(super) fn contains(&self, root: Root) -> bool {
        self.0.contains_key(&root)
    }

    /// Returns the other downloaders, in the order in which links to them are wanted: members first, and then an order
    /// that differs between devices, so that no downloader gets all the links.
    pub(super) fn link_candidates(&self, now: Time, me: DeviceId, root: Root) -> Vec<DeviceId> {
        let Some(swarm) = self.0.get(&root) else { return Vec::new() };
        let rank = |device: &DeviceId| {
            let is_member = swarm.members.contains_key(device);
            let turn = if is_member { 0 } else { now.0 / CANDIDATE_TURN_US };
            (!is_member, me.0.iter().chain(&device.0).fold(turn, |hash, byte| mix(hash, u64::from(*byte))))
        };
        let mut candidates = Vec::from_iter(swarm.searchers.iter().copied());
        candidates.sort_by_cached_key(rank);
        candidates
    }

    pub(super) fn record_searcher(&mut self, root: Root, device: DeviceId) {
        self.0.entry(root).and_modify(|swarm| _ = swarm.searchers.insert(device));
    }

    /// Records another device's segments, or with `None` that it has stopped. Returns whether it joined or left.
    pub(super) fn handle_held(
        &mut self,
        ctx: &mut TransferContext<'_>,
        from: DeviceId,
        root: Root,
        held: Option<SegmentSet>,
        wants_reply: bool,
    ) -> bool {
        let Some(swarm) = self.0.get_mut(&root) else { return false };
        let Some(held) = held else {
            swarm.searchers.remove(&from);
            return swarm.members.remove(&from).is_some();
        };
        if wants_reply {
            ctx.sender
                .send(from, Frame::SegmentsHeld { root, held: Some(swarm.announced.clone()), wants_reply: false });
        }
        swarm.members.insert(from, held).is_none()
    }

    /// Joins and leaves swarms to match `downloads`, and announces new segments.
    pub(super) fn update(&mut self, ctx: &mut TransferContext<'_>, downloads: &BTreeMap<Root, &SegmentSet>) {
        for (root, swarm) in self.0.extract_if(.., |root, _| !downloads.contains_key(root)) {
            for member in swarm.members.into_keys() {
                ctx.sender.send(member, Frame::SegmentsHeld { root, held: None, wants_reply: false });
            }
        }
        for (&root, &held) in downloads {
            let swarm = self.0.entry(root).or_default();
            let frame = |wants_reply| Frame::SegmentsHeld { root, held: Some(held.clone()), wants_reply };
            swarm.members.retain(|device, _| ctx.shares_ranges(*device));
            swarm.greeted.retain(|device| ctx.shares_ranges(*device));
            if swarm.announced != *held {
                swarm.announced.clone_from(held);
                swarm.members.keys().for_each(|member| ctx.sender.send(*member, frame(false)));
            }
            for device in ctx.sharing_devices() {
                if swarm.greeted.insert(device) && !ctx.roots_readable_by(device, vec![root]).is_empty() {
                    ctx.sender.send(device, frame(true));
                }
            }
        }
    }
}
