//! Ways around the links that are wanted but missing, as between two NATs that let nothing through.
//!
//! ```text
//!   ann --Reach{missing: cid}--> bob === cid      from now on bob forwards new entries between ann and cid
//!   ann <--Reach{linked: cid}--- bob              ann gives bob her receipts and tunnels for cid
//! ```
//!
//! A `Reach` is state, sent only when it changes, so a fully linked pool sends none.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use rockpool_proto::DeviceId;

use super::topology::Topology;
use crate::common::time::Time;
use crate::network::capabilities::Features;
use crate::network::frame::{Frame, REACH_DEVICES_MAX, Reach};
use crate::peer::sender::Sender;

/// How long a link of the overlay is missing before the neighbours are told. Most come up sooner.
const ANNOUNCE_DELAY: Duration = Duration::from_millis(500);
/// How long a link is missing before its device counts as unreachable. By then ICE has tried relay servers too.
const UNREACHABLE_DELAY: Duration = Duration::from_secs(10);
/// Commits come over links. A device that lacks one asks the cluster this often, as a new setting may be the remedy.
const LEDGER_POLL_INTERVAL: Duration = Duration::from_secs(5);

/// How messages get to a device to which no link can be made.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Detour {
    /// Through this device, which is linked to both.
    Member(DeviceId),
    Mailbox,
}

#[derive(Debug, Default)]
pub(crate) struct Detours {
    missing_since: BTreeMap<DeviceId, Time>,
    /// The last `Reach` from each neighbour.
    heard: BTreeMap<DeviceId, Reach>,
    /// The last `Reach` to each neighbour.
    told: BTreeMap<DeviceId, Reach>,
    wake_at: Option<Time>,
    ledger_poll_at: Option<Time>,
}

impl Detours {
    pub(crate) fn poll_timeout(&self) -> Option<Time> {
        self.wake_at.into_iter().chain(self.ledger_poll_at).min()
    }

    /// Returns whether it is time to ask the cluster for commits that no link can bring.
    pub(crate) fn take_ledger_poll(&mut self, now: Time, is_online: bool) -> bool {
        let is_needed = is_online && self.cut_off().next().is_some();
        let is_due = self.ledger_poll_at.take_if(|at| *at <= now).is_some();
        self.ledger_poll_at = is_needed.then(|| self.ledger_poll_at.unwrap_or(now.after(LEDGER_POLL_INTERVAL)));
        is_needed && is_due
    }

    /// Returns the devices whose links have been missing for too long to be on their way.
    pub(crate) fn unreachable(&self, now: Time) -> impl Iterator<Item = DeviceId> {
        self.missing_since.iter().filter(move |(_, since)| now.since(**since) >= UNREACHABLE_DELAY).map(|(it, _)| *it)
    }

    /// Returns the devices to which a link is missing, and which no neighbour reaches either.
    pub(crate) fn cut_off(&self) -> impl Iterator<Item = DeviceId> {
        self.missing_since.keys().copied().filter(|device| self.member_towards(*device).is_none())
    }

    /// Returns a neighbour that is linked to a device to which our own link is missing.
    pub(crate) fn member_towards(&self, device: DeviceId) -> Option<DeviceId> {
        self.neighbours_linked_to(device).next().map(|(neighbour, _)| *neighbour)
    }

    /// Returns the neighbours that would carry a tunnel to a device.
    pub(crate) fn carriers_towards(&self, device: DeviceId) -> impl Iterator<Item = DeviceId> {
        self.neighbours_linked_to(device).filter(|(_, reach)| reach.carries_tunnels).map(|(neighbour, _)| *neighbour)
    }

    /// Returns whether either device has said that its link to the other is missing. One of an earlier release says nothing.
    pub(crate) fn are_apart(&self, one: DeviceId, other: DeviceId) -> bool {
        let misses = |device, other| self.heard.get(&device).is_some_and(|reach| reach.missing.contains(&other));
        misses(one, other) || misses(other, one)
    }

    /// Records a neighbour's state. Returns the devices that it did not miss before.
    pub(crate) fn handle_reach(&mut self, from: DeviceId, reach: Reach) -> BTreeSet<DeviceId> {
        let before = self.heard.insert(from, reach).unwrap_or_default();
        &self.heard[&from].missing - &before.missing
    }

    pub(crate) fn link_down(&mut self, device: DeviceId) {
        self.heard.remove(&device);
        self.told.remove(&device);
    }

    /// Takes the links that are missing now, and tells each neighbour what has changed for it.
    pub(super) fn update(
        &mut self,
        sender: &mut Sender<'_>,
        topology: &Topology,
        missing: Vec<DeviceId>,
        carries_tunnels: bool,
    ) {
        let now = sender.now.time;
        let since = |device| (device, self.missing_since.get(&device).copied().unwrap_or(now));
        self.missing_since = missing.into_iter().map(since).collect();
        let deadlines =
            self.missing_since.values().flat_map(|since| [since.after(ANNOUNCE_DELAY), since.after(UNREACHABLE_DELAY)]);
        self.wake_at = deadlines.filter(|at| *at > now).min();
        // A link beyond the overlay reveals a download, so it is named only once it has failed.
        let delay = |device| if topology.is_neighbour(device) { ANNOUNCE_DELAY } else { UNREACHABLE_DELAY };
        let due = self.missing_since.iter().filter(|(device, since)| now.since(**since) >= delay(**device));
        let missing = BTreeSet::from_iter(due.map(|(device, _)| *device).take(REACH_DEVICES_MAX));
        for neighbour in Vec::from_iter(sender.links.linked_with(Features::DETOURS)) {
            let sought = self.heard.get(&neighbour).into_iter().flat_map(|reach| &reach.missing);
            let linked = BTreeSet::from_iter(sought.copied().filter(|device| sender.links.is_linked(*device)));
            let reach =
                Reach { missing: missing.clone(), carries_tunnels: carries_tunnels && !linked.is_empty(), linked };
            let told = self.told.entry(neighbour).or_default();
            if *told != reach {
                *told = reach.clone();
                sender.send(neighbour, Frame::Reach(reach));
            }
        }
    }

    fn neighbours_linked_to(&self, device: DeviceId) -> impl Iterator<Item = (&DeviceId, &Reach)> {
        // A neighbour must not attract what is meant for a device that we never asked about.
        let is_missing = self.missing_since.contains_key(&device);
        self.heard.iter().filter(move |(_, reach)| is_missing && reach.linked.contains(&device))
    }
}
