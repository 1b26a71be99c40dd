//! What must hold while a pool's run goes on, whatever has happened.
//!
//! * **Presence is fenced.** No presence epoch is given twice, and soon after a device went to another pool nobody hears it
//!   in the one before.
//! * **A room has one owner.** No lease epoch has two, whether at two nodes or in two runs of one, and soon after a room was
//!   taken over nobody is heard in the one before.
//! * **Events of the roster** reach a device in their order, without a gap.
//!
//! What must hold of messages is in `delivery`, of keys in `secrecy`, of votes in `chronicle`, and in the end in `verdict`.

use super::delivery::Said;
use crate::world::Failure;
use rockpool_directory::room::RosterEvent;
use rockpool_engine::{NodeId, Time};
use rockpool_peer_core::{CommandId, EntryId};
use rockpool_proto::{LeaseEpoch, PresenceEpoch};
use std::collections::{BTreeMap, BTreeSet};

/// After how long a device that went elsewhere must not be heard any more, nor an owner act whose room was taken over: one
/// that can't reach the database gives up after 5 s, and a node may stand still for 10.
const FENCED_WITHIN_US: u64 = 20_000_000;
/// All that people say begins with this.
pub(super) const MARKER: &str = "in-plain-";

/// What was seen so far.
#[derive(Default)]
pub(super) struct Checks {
    /// By pool and lease: whose room it is, and since when.
    rooms: BTreeMap<(u64, LeaseEpoch), (NodeId, Time)>,
    /// By device: in which pool each presence is, and since when.
    presences: BTreeMap<usize, BTreeMap<PresenceEpoch, (u64, Time)>>,
    pub(super) said: BTreeMap<CommandId, Said>,
    /// By pool and message: who shows it, and since when.
    pub(super) shown: BTreeMap<(u64, EntryId), BTreeMap<usize, Time>>,
    /// The same of announcements.
    pub(super) noticed: BTreeMap<(u64, EntryId), BTreeMap<usize, Time>>,
    /// All keys of epochs that any device has had.
    pub(super) keys: BTreeSet<[u8; 32]>,
}

impl Checks {
    pub(super) fn room_opened(&mut self, pool: u64, epoch: LeaseEpoch, node: NodeId, now: Time) -> Result<(), Failure> {
        match self.rooms.insert((pool, epoch), (node, now)) {
            None => Ok(()),
            Some((other, _)) => Err(format!("{other} and {node} both own the room of pool {pool} under epoch {epoch}")),
        }
    }

    pub(super) fn presence_began(
        &mut self,
        device: usize,
        epoch: PresenceEpoch,
        pool: u64,
        now: Time,
    ) -> Result<(), Failure> {
        match self.presences.entry(device).or_default().insert(epoch, (pool, now)) {
            None => Ok(()),
            Some((other, _)) => Err(format!("d{device} is in pools {other} and {pool} under presence epoch {epoch}")),
        }
    }

    /// A room took something from a device in good faith.
    pub(super) fn heard(&self, device: usize, epoch: PresenceEpoch, pool: u64, now: Time) -> Result<(), Failure> {
        let newer = self.presences.get(&device).and_then(|presences| {
            let mut newer = presences.range(epoch.next()..);
            newer.find(|(_, (other, since))| *other != pool && now.since_us(*since) > FENCED_WITHIN_US)
        });
        match newer {
            None => Ok(()),
            Some((epoch, (other, since))) => {
                Err(format!("d{device} is heard in pool {pool}, but is in pool {other} since {since} (epoch {epoch})"))
            }
        }
    }

    /// A room takes something from a device.
    pub(super) fn acts(&self, pool: u64, epoch: LeaseEpoch, now: Time) -> Result<(), Failure> {
        let newer = self.rooms.range((pool, epoch.next())..=(pool, LeaseEpoch(u64::MAX))).next();
        match (self.rooms.get(&(pool, epoch)), newer) {
            (Some((old, _)), Some(((_, epoch), (new, since)))) if now.since_us(*since) > FENCED_WITHIN_US => {
                Err(format!("{old} acts in pool {pool}, whose room is {new}'s since {since} (epoch {epoch})"))
            }
            _ => Ok(()),
        }
    }

    /// A device was told an event of the roster, on the same stream as the one `before`.
    pub(super) fn roster_event(
        &self,
        device: usize,
        before: Option<RosterEvent>,
        event: RosterEvent,
    ) -> Result<(), Failure> {
        let Some(before) = before else { return Ok(()) };
        if event.lease_epoch == before.lease_epoch && event.sequence == before.sequence + 1 {
            return Ok(());
        }
        Err(format!("d{device} was told {event:?} of the roster after {before:?}"))
    }

    /// What somebody else wrote is shown before it is durable: who dies in between has never had it.
    pub(super) fn forget_shown(&mut self, device: usize, since: Time) {
        for shown in self.shown.values_mut().chain(self.noticed.values_mut()) {
            shown.retain(|by, at| *by != device || *at < since);
        }
    }
}
