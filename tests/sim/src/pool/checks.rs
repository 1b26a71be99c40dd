//! Safety invariants that are checked throughout a pool run.
//!
//! * **Presence is fenced.** No presence epoch is issued twice, and soon after a device moves to another pool, the old
//!   pool stops accepting its messages.
//! * **A pool has one coordinator.** No lease epoch has two owners, whether two nodes or two incarnations of one, and
//!   soon after a takeover the old coordinator stops accepting messages.
//! * **Roster events** reach a device in order and without gaps.
//!
//! Messages are checked in `delivery`, keys in `secrecy`, votes in `ledger_model`, and the final state in `final_checks`.

use super::delivery::IssuedCommand;
use super::marks::MarkFacts;
use crate::world::Failure;
use rockpool_directory::coordinator::RosterEvent;
use rockpool_engine::{NodeId, Time};
use rockpool_peer_core::{CommandId, EntryId};
use rockpool_proto::{LeaseEpoch, PresenceEpoch};
use std::collections::{BTreeMap, BTreeSet};

/// The deadline by which a device's old connection must be fenced after it moves to another pool, and likewise a
/// replaced coordinator. A coordinator that cannot reach the database gives up after 5 s, and a node may be paused for
/// 10 s.
const FENCED_WITHIN_US: u64 = 20_000_000;
/// The prefix of all message texts, used to detect plaintext leaks.
pub(super) const PLAINTEXT_MARKER: &str = "in-plain-";

/// The observations accumulated for invariant checking.
#[derive(Default)]
pub(super) struct Checks {
    /// The coordinator's node and start time, by pool and lease epoch.
    coordinators: BTreeMap<(u64, LeaseEpoch), (NodeId, Time)>,
    /// The pool and start time of each presence (a device's connection to a pool), by device and presence epoch.
    presences: BTreeMap<usize, BTreeMap<PresenceEpoch, (u64, Time)>>,
    pub(super) commands: BTreeMap<CommandId, IssuedCommand>,
    /// The devices that show each message and since when, by pool and message.
    pub(super) shown: BTreeMap<(u64, EntryId), BTreeMap<usize, Time>>,
    /// The devices that show each announcement and since when, by pool and message.
    pub(super) noticed: BTreeMap<(u64, EntryId), BTreeMap<usize, Time>>,
    pub(super) marks: MarkFacts,
    /// Every epoch key that any device has held.
    pub(super) keys: BTreeSet<[u8; 32]>,
    /// Whether the rollback test has begun, which checks the devices' events by itself.
    pub(super) is_rolling_back: bool,
}

impl Checks {
    pub(super) fn record_coordinator_opened(
        &mut self,
        pool: u64,
        epoch: LeaseEpoch,
        node: NodeId,
        now: Time,
    ) -> Result<(), Failure> {
        match self.coordinators.insert((pool, epoch), (node, now)) {
            None => Ok(()),
            Some((other, _)) => Err(format!("{other} and {node} both coordinate pool {pool} under epoch {epoch}")),
        }
    }

    pub(super) fn on_presence_began(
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

    /// Checks that a coordinator does not accept a message from a presence (a device's connection to a pool) that was
    /// superseded long ago.
    pub(super) fn check_presence_not_fenced(
        &self,
        device: usize,
        epoch: PresenceEpoch,
        pool: u64,
        now: Time,
    ) -> Result<(), Failure> {
        let newer = self.presences.get(&device).and_then(|presences| {
            let mut newer = presences.range(epoch.next()..);
            newer.find(|(_, (other, since))| *other != pool && now.since_us(*since) > FENCED_WITHIN_US)
        });
        match newer {
            None => Ok(()),
            Some((epoch, (other, since))) => Err(format!(
                "d{device} is still accepted in pool {pool}, but is in pool {other} since {since} (epoch {epoch})"
            )),
        }
    }

    /// Checks that a coordinator that accepts a message was not replaced long ago.
    pub(super) fn check_coordinator_not_replaced(
        &self,
        pool: u64,
        epoch: LeaseEpoch,
        now: Time,
    ) -> Result<(), Failure> {
        let newer = self.coordinators.range((pool, epoch.next())..=(pool, LeaseEpoch(u64::MAX))).next();
        match (self.coordinators.get(&(pool, epoch)), newer) {
            (Some((old, _)), Some(((_, epoch), (new, since)))) if now.since_us(*since) > FENCED_WITHIN_US => {
                Err(format!("{old} acts in pool {pool}, which {new} has coordinated since {since} (epoch {epoch})"))
            }
            _ => Ok(()),
        }
    }

    /// Checks that a roster event directly follows `before`, the previous one on the same stream.
    pub(super) fn check_roster_event_order(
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

    /// Forgets which messages a crashed device showed after `since`. Other devices' entries are shown before they are
    /// durable, so the device may show them again.
    pub(super) fn forget_shown_after(&mut self, device: usize, since: Time) {
        for shown in self.shown.values_mut().chain(self.noticed.values_mut()) {
            shown.retain(|by, at| *by != device || *at < since);
        }
    }
}
