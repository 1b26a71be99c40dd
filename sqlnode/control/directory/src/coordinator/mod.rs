//! A pool's coordinator: the state machine that maintains the roster and overlay tree, and relays WebRTC signalling.
//!
//! Its inputs are connections, pings, signals and database snapshots ([`PoolSnapshot`]). Its outputs are messages to
//! connections.
//!
//! * **Ordering.** Each roster change is one event with the lease epoch and the next sequence number, sent to all
//!   devices in that order. A newly connected device gets the whole roster instead. A device whose connection breaks
//!   keeps its seat for [`SILENCE_TIMEOUT`], so losing an intermediate node breaks no links between devices. If it
//!   reconnects in time, with a higher presence epoch, it gets the same seat.
//! * **Fencing.** Of two connections from one device, the one with the higher presence epoch wins. The database assigns
//!   the epochs, so arrival order does not matter.
//! * **Takeover.** A coordinator that replaces a failed one lets devices reclaim their previous seats for
//!   [`SEAT_RECLAIM_PERIOD`], first come, first served. It then fills the gaps in the tree. Devices that have
//!   not returned yet are [awaited](Coordinator::awaited), and stay listed.
//! * **Weak devices** sit at the leaves as long as other devices can relay. Seat changes are part of the event that
//!   causes them.
//!
//! By design, message content never passes through the coordinator, and it persists nothing.

mod messages;
mod takeover;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use rockpool_base::{Now, Time, TimerTable};
use rockpool_overlay::Tree;
use rockpool_proto::limits::{POOL_PRESENT_DEVICES_MAX, SIGNAL_BYTES_MAX};
use rockpool_proto::{AccountId, DeviceId, LeaseEpoch, PresenceEpoch};

pub use messages::{
    ConnectionId, DisconnectKind, EndReason, Identity, Input, Member, Message, Output, PoolSnapshot, PresenceRecord,
    Roster, RosterEvent, RosterNode, SeatClaim,
};

#[doc(hidden)]
pub use crate::aliases::coordinator::*;

/// How long a device may be silent before its presence ends: three pings missed.
pub const SILENCE_TIMEOUT: Duration = Duration::from_secs(15);
/// How long a device may be silent while the cluster is overloaded, and may be unable to let it back in.
pub const OVERLOAD_SILENCE_TIMEOUT: Duration = Duration::from_secs(60);
/// How long an overload still delays devices: the longest pause between their attempts, and one attempt.
const OVERLOAD_RECOVERY_TIME: Duration = Duration::from_secs(36);
/// How long a node that takes over a coordinator lets devices reclaim their previous seats in the overlay tree.
pub const SEAT_RECLAIM_PERIOD: Duration = Duration::from_secs(3);
/// The interval at which a node reports the pings that it has answered itself.
pub const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(1);
/// How long an empty coordinator keeps running, in case a device reconnects soon.
pub const EMPTY_TIMEOUT: Duration = Duration::from_secs(10);

/// The coordinator's timers. Timers that are due together fire in declaration order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Timer {
    /// The period for reclaiming seats after a takeover has ended.
    ReclaimEnded,
    /// The deadline for the previous owner's devices to reconnect has passed.
    ReconnectDeadline,
    /// A device was silent for too long.
    Silent(DeviceId),
    /// The coordinator has been empty long enough to stop.
    Empty,
}

/// A device that holds a seat in the pool's overlay tree.
#[derive(Debug)]
struct PresentDevice {
    account: AccountId,
    presence_epoch: PresenceEpoch,
    /// The device's connection, or `None` if its stream broke and its seat is reserved until it reconnects.
    connection: Option<ConnectionId>,
    last_seen: Time,
}

/// The coordinator state machine of one pool. `C` is a member's profile: see [`Member`].
#[derive(Debug)]
pub struct Coordinator<C> {
    /// The version of the latest roster change.
    event: RosterEvent,
    tree: Tree,
    /// Present devices that should not relay traffic for others.
    weak: BTreeSet<DeviceId>,
    present: BTreeMap<DeviceId, PresentDevice>,
    connections: BTreeMap<ConnectionId, DeviceId>,
    snapshot: PoolSnapshot<C>,
    /// The devices that were present under the previous owner, with their presence epochs. Nothing else would record
    /// the end of these presences. `None` until the first database snapshot arrives.
    inherited_presences: Option<BTreeMap<DeviceId, PresenceEpoch>>,
    /// Those of the inherited presences that have neither returned nor ended.
    awaited: BTreeMap<DeviceId, PresenceEpoch>,
    /// Whether a device has claimed a seat, which shows that the inherited presences are recent.
    lists_awaited: bool,
    started: Time,
    /// The time until which silence may be due to an overload.
    overloaded_until: Time,
    timers: TimerTable<Timer>,
    outputs: VecDeque<Output<C>>,
}

impl<C: Clone + PartialEq> Coordinator<C> {
    /// Creates an empty coordinator under a lease. `succeeds` means that the previous owner failed, so devices may
    /// return to reclaim their seats.
    pub fn new(now: Now, lease_epoch: LeaseEpoch, succeeds: bool) -> Self {
        let mut coordinator = Self {
            event: RosterEvent { lease_epoch, sequence: 0 },
            tree: Tree::default(),
            weak: BTreeSet::new(),
            present: BTreeMap::new(),
            connections: BTreeMap::new(),
            snapshot: PoolSnapshot::default(),
            inherited_presences: None,
            awaited: BTreeMap::new(),
            lists_awaited: false,
            started: now.time,
            overloaded_until: Time::default(),
            timers: TimerTable::default(),
            outputs: VecDeque::new(),
        };
        if succeeds {
            coordinator.timers.set(Timer::ReclaimEnded, now.time.after(SEAT_RECLAIM_PERIOD));
            coordinator.timers.set(Timer::ReconnectDeadline, now.time.after(SILENCE_TIMEOUT));
        }
        coordinator.update_empty_timer(now);
        coordinator
    }

    /// Handles an input. No data from a device can make this fail.
    pub fn handle_input(&mut self, now: Now, input: Input<C>) {
        match input {
            Input::Timeout => self.handle_timeout(now),
            Input::Facts(snapshot) => self.handle_snapshot(now, snapshot),
            Input::Presence { device, fact } => {
                let known = self.snapshot.presence.entry(device).or_insert(fact);
                *known = known.merge(fact);
            }
            Input::Attach { connection, identity, presence_epoch, claim, weak } => {
                self.handle_attach(now, connection, identity, presence_epoch, claim, weak);
            }
            Input::Ping { connection, nonce } => {
                if self.record_activity(now, connection).is_some() {
                    self.send(connection, Message::Pong { nonce });
                }
            }
            Input::Signal { connection, to, payload } => self.handle_signal(now, connection, to, payload),
            Input::Detach { connection, ending } => self.handle_detach(now, connection, ending),
            Input::Evict { device, presence_epoch_max, reason } => {
                if self.present.get(&device).is_some_and(|it| it.presence_epoch <= presence_epoch_max) {
                    self.evict_device(now, device, reason);
                }
                self.retain_awaited(|awaited, epoch| awaited != device || epoch > presence_epoch_max);
            }
            Input::Close => {
                for connection in std::mem::take(&mut self.connections).into_keys() {
                    self.close_connection(connection, EndReason::Moved);
                }
                self.present.values_mut().for_each(|occupant| occupant.connection = None);
            }
        }
        self.update_empty_timer(now);
    }

    /// Records that a device has pinged its own node within the last [`KEEPALIVE_INTERVAL`]. This has no outputs.
    pub fn handle_keepalive(&mut self, now: Now, device: DeviceId, presence_epoch: PresenceEpoch) {
        let Some(occupant) = self.present.get_mut(&device).filter(|it| it.presence_epoch == presence_epoch) else {
            return;
        };
        let heard = Time(now.time.0.saturating_sub(KEEPALIVE_INTERVAL.as_micros() as u64));
        occupant.last_seen = occupant.last_seen.max(heard);
        self.timers.set(Timer::Silent(device), now.time.after(SILENCE_TIMEOUT));
    }

    /// Records when this node last made devices wait. Silent ones then keep their seats for longer, since a departure
    /// would end their links to other devices, and add a commit to the load.
    pub fn handle_overload(&mut self, at: Time) {
        self.overloaded_until = self.overloaded_until.max(at.after(OVERLOAD_RECOVERY_TIME));
    }

    /// Returns the next pending output, if any.
    pub fn poll_output(&mut self) -> Option<Output<C>> {
        self.outputs.pop_front()
    }

    /// Returns the time at which [`Input::Timeout`] is due.
    pub fn poll_timeout(&self) -> Option<Time> {
        self.timers.next()
    }

    fn handle_timeout(&mut self, now: Now) {
        while let Some(timer) = self.timers.expire(now.time) {
            if let Some(deadline) = self.deadline_under_overload(timer).filter(|deadline| now.time < *deadline) {
                self.timers.set(timer, deadline);
                self.timers.stop(Timer::Empty);
                continue;
            }
            match timer {
                Timer::ReclaimEnded => {
                    let filled = self.tree.settle();
                    if !self.move_weak_to_leaves().is_empty() || filled {
                        self.send_whole_roster();
                    }
                }
                Timer::ReconnectDeadline => self.expire_missing_devices(),
                Timer::Silent(device) => {
                    if let Some(presence_epoch) = self.present.get(&device).map(|occupant| occupant.presence_epoch) {
                        self.mark_ended(device, presence_epoch);
                    }
                    self.evict_device(now, device, EndReason::Moved);
                }
                Timer::Empty => self.outputs.push_back(Output::Vacated),
            }
            self.update_empty_timer(now);
        }
    }

    fn deadline_under_overload(&self, timer: Timer) -> Option<Time> {
        let silent_since = match timer {
            Timer::Silent(device) => self.present.get(&device)?.last_seen,
            Timer::ReconnectDeadline => self.started,
            Timer::ReclaimEnded | Timer::Empty => return None,
        };
        Some(self.overloaded_until.min(silent_since.after(OVERLOAD_SILENCE_TIMEOUT)))
    }

    fn handle_snapshot(&mut self, now: Now, mut snapshot: PoolSnapshot<C>) {
        // Snapshots can arrive out of order. Members are ordered by the change number, presence by its epoch.
        for (device, read) in &mut snapshot.presence {
            if let Some(known) = self.snapshot.presence.get(device) {
                *read = read.merge(*known);
            }
        }
        if snapshot.change_number >= self.snapshot.change_number {
            let before = std::mem::replace(&mut self.snapshot, snapshot);
            let changed = self.snapshot.members.iter().filter(|(account, it)| before.members.get(account) != Some(*it));
            let changed = changed.map(|(_, member)| Message::Member(member.card.clone()));
            let former = before.members.iter().filter(|(account, _)| !self.snapshot.members.contains_key(account));
            let former = former.map(|(account, member)| {
                Message::FormerMember(self.snapshot.former.get(account).unwrap_or(&member.card).clone())
            });
            let mut messages = Vec::from_iter(changed.chain(former));
            if messages.is_empty() && self.snapshot.change_number > before.change_number {
                // A setting has changed. Any member's card makes devices fetch the ledger.
                messages.extend(self.snapshot.members.values().next().map(|it| Message::Member(it.card.clone())));
            }
            for message in messages {
                self.send_to_all(None, message);
            }
        } else {
            self.snapshot.presence = snapshot.presence;
        }
        if self.inherited_presences.is_none() && self.timers.get(Timer::ReconnectDeadline).is_some() {
            let here = self.snapshot.presence.iter().filter(|(_, fact)| fact.here);
            self.awaited = here.map(|(device, fact)| (*device, fact.epoch)).collect();
            self.inherited_presences = Some(self.awaited.clone());
        }
        self.forget_ended_presences();
        let (mut unwelcome, mut fenced) = (Vec::new(), Vec::new());
        for (device, occupant) in &self.present {
            let identity = Identity { account: occupant.account, device: *device };
            let presence = self.snapshot.presence.get(device);
            let superseded = presence.filter(|fact| fact.epoch > occupant.presence_epoch);
            // If a newer presence in this pool superseded the device's, its new connection is about to arrive and will
            // need the seat.
            let returns = superseded.is_some_and(|fact| fact.here);
            let withdrawn = presence.is_some_and(|fact| fact.epoch == occupant.presence_epoch && !fact.here);
            let reason = match self.check_membership(identity) {
                Err(reason) => Some(reason),
                Ok(()) if returns => {
                    fenced.extend(occupant.connection);
                    None
                }
                Ok(()) if superseded.is_some() => Some(EndReason::Fenced),
                Ok(()) if withdrawn => Some(EndReason::Expired),
                Ok(()) => None,
            };
            unwelcome.extend(reason.map(|reason| (*device, reason)));
        }
        for (device, reason) in unwelcome {
            self.evict_device(now, device, reason);
        }
        for connection in fenced {
            self.close_connection(connection, EndReason::Fenced);
            self.handle_detach(now, connection, DisconnectKind::Broken);
        }
    }

    /// Reports as departed the previous owner's devices that did not reconnect.
    fn expire_missing_devices(&mut self) {
        self.retain_awaited(|_, _| false);
        let devices = self.inherited_presences.take().unwrap_or_default();
        for (device, presence_epoch) in devices {
            if !self.present.contains_key(&device) {
                self.mark_ended(device, presence_epoch);
                self.outputs.push_back(Output::Departed { device, presence_epoch, silent_for: None });
            }
        }
    }

    /// Notes the end of a presence before the database has it, so that its stream cannot resume in between.
    fn mark_ended(&mut self, device: DeviceId, epoch: PresenceEpoch) {
        let ended = PresenceRecord { epoch, here: false };
        let known = self.snapshot.presence.entry(device).or_insert(ended);
        *known = known.merge(ended);
    }

    /// Checks that the account is a member and the device is not revoked.
    fn check_membership(&self, identity: Identity) -> Result<(), EndReason> {
        let member = self.snapshot.members.get(&identity.account).ok_or(EndReason::Left)?;
        if member.devices.contains(&identity.device) { Ok(()) } else { Err(EndReason::Revoked) }
    }

    fn handle_attach(
        &mut self,
        now: Now,
        connection: ConnectionId,
        identity: Identity,
        presence_epoch: PresenceEpoch,
        claim: Option<SeatClaim>,
        weak: bool,
    ) {
        let device = identity.device;
        if let Err(reason) =
            self.check_membership(identity).and_then(|()| self.check_presence_is_current(device, presence_epoch))
        {
            return self.reject_connection(connection, device, presence_epoch, reason);
        }
        match self.present.get(&device).map(|older| (older.presence_epoch, older.connection)) {
            Some((epoch, _)) if epoch > presence_epoch => return self.close_connection(connection, EndReason::Fenced),
            // A retry of the same stream: the forwarding node timed out on its first connection to the coordinator.
            Some((epoch, Some(older))) if epoch == presence_epoch => {
                self.connections.remove(&older);
                self.outputs.push_back(Output::Drop { connection: older });
            }
            Some((_, Some(older))) => {
                self.connections.remove(&older);
                self.close_connection(older, EndReason::Fenced);
            }
            Some((_, None)) => {}
            None => {
                let full = self.present.len() >= POOL_PRESENT_DEVICES_MAX;
                if full || !self.assign_seat(device, claim) {
                    return self.reject_connection(connection, device, presence_epoch, EndReason::Unspecified);
                }
            }
        }
        self.handle_return(device, claim.is_some());
        let occupant = PresentDevice {
            account: identity.account,
            presence_epoch,
            connection: Some(connection),
            last_seen: now.time,
        };
        self.present.insert(device, occupant);
        self.timers.set(Timer::Silent(device), now.time.after(SILENCE_TIMEOUT));
        self.event.sequence += 1;
        if weak {
            self.weak.insert(device);
        } else {
            self.weak.remove(&device);
        }
        let moved = self.move_weak_to_leaves().into_iter().filter(|other| *other != device);
        let moved = moved.filter_map(|other| self.roster_node(other)).collect();
        if let Some(node) = self.roster_node(device) {
            self.send_to_all(None, Message::Joined { event: self.event, node, moved });
        }
        self.connections.insert(connection, device);
        let members = self.snapshot.members.values().map(|member| &member.card);
        let members = members.chain(self.snapshot.former.values()).cloned().collect();
        self.send(connection, Message::Welcome { presence_epoch, roster: self.roster(), members });
    }

    /// Checks that a presence is still current. The device may have connected to another pool after the database
    /// created the presence, but before its stream arrived here. The resulting eviction would then have found no
    /// connection to close.
    fn check_presence_is_current(&self, device: DeviceId, presence_epoch: PresenceEpoch) -> Result<(), EndReason> {
        match self.snapshot.presence.get(&device) {
            Some(fact) if fact.epoch > presence_epoch => Err(EndReason::Fenced),
            Some(fact) if fact.epoch == presence_epoch && !fact.here => Err(EndReason::Expired),
            _ => Ok(()),
        }
    }

    /// Rejects a connection that got no seat, and reports its presence as ended, which nothing else would record.
    fn reject_connection(
        &mut self,
        connection: ConnectionId,
        device: DeviceId,
        presence_epoch: PresenceEpoch,
        reason: EndReason,
    ) {
        self.close_connection(connection, reason);
        self.outputs.push_back(Output::Departed { device, presence_epoch, silent_for: Some(Duration::ZERO) });
    }

    fn assign_seat(&mut self, device: DeviceId, claim: Option<SeatClaim>) -> bool {
        let reclaiming = self.is_reclaim_period();
        let reclaimed = claim.is_some_and(|claim| {
            claim.lease_epoch <= self.event.lease_epoch
                && self.tree.reclaim(device, claim.address, claim.join_number, reclaiming)
        });
        reclaimed || self.tree.join(device).is_some()
    }

    /// Moves weak devices to the leaves and returns the devices that changed seats. Does nothing while seats are being
    /// reclaimed, since the tree's shape is not yet known.
    fn move_weak_to_leaves(&mut self) -> Vec<DeviceId> {
        if self.is_reclaim_period() { Vec::new() } else { self.tree.move_weak_to_leaves(&self.weak) }
    }

    fn handle_signal(&mut self, now: Now, connection: ConnectionId, to: DeviceId, payload: Bytes) {
        let Some(from) = self.record_activity(now, connection) else { return };
        // Drop the signal if the recipient is not connected. Signals may be lost, and peers resend them.
        let receiver = self.present.get(&to).and_then(|occupant| occupant.connection);
        if let Some(receiver) = receiver.filter(|_| payload.len() <= SIGNAL_BYTES_MAX) {
            self.send(receiver, Message::Signal { from, to, payload });
        }
    }

    fn handle_detach(&mut self, now: Now, connection: ConnectionId, ending: DisconnectKind) {
        let Some(device) = self.connections.remove(&connection) else { return };
        let Some(occupant) = self.present.get_mut(&device) else { return };
        match ending {
            DisconnectKind::Closed => {
                occupant.last_seen = now.time;
                self.remove_device(now, device);
            }
            DisconnectKind::Broken => occupant.connection = None,
        }
    }

    /// Resets a connection's silence timer and returns its device, or `None` if the connection is no longer current.
    fn record_activity(&mut self, now: Now, connection: ConnectionId) -> Option<DeviceId> {
        let device = *self.connections.get(&connection)?;
        self.present.get_mut(&device)?.last_seen = now.time;
        self.timers.set(Timer::Silent(device), now.time.after(SILENCE_TIMEOUT));
        Some(device)
    }

    fn evict_device(&mut self, now: Now, device: DeviceId, reason: EndReason) {
        if let Some(connection) = self.present.get(&device).and_then(|occupant| occupant.connection) {
            self.connections.remove(&connection);
            self.close_connection(connection, reason);
        }
        self.remove_device(now, device);
    }

    /// Removes a device from the roster and notifies the others.
    fn remove_device(&mut self, now: Now, device: DeviceId) {
        let Some(occupant) = self.present.remove(&device) else { return };
        self.timers.stop(Timer::Silent(device));
        self.weak.remove(&device);
        let mut moved = self.tree.remove(device, self.is_reclaim_period());
        let changed = self.move_weak_to_leaves();
        moved.retain(|device| !changed.contains(device));
        moved.extend(changed);
        let moved = moved.into_iter().filter_map(|device| self.roster_node(device)).collect();
        self.event.sequence += 1;
        self.send_to_all(Some(device), Message::Removed { event: self.event, device, moved });
        let PresentDevice { presence_epoch, last_seen, .. } = occupant;
        self.outputs.push_back(Output::Departed {
            device,
            presence_epoch,
            silent_for: Some(now.time.since(last_seen)),
        });
    }

    /// Sends the reason to the device and closes its connection.
    fn close_connection(&mut self, connection: ConnectionId, reason: EndReason) {
        self.send(connection, Message::Ended(reason));
        self.outputs.push_back(Output::Drop { connection });
    }

    fn send(&mut self, connection: ConnectionId, message: Message<C>) {
        self.outputs.push_back(Output::Send { connections: vec![connection], message });
    }

    fn send_to_all(&mut self, except: Option<DeviceId>, message: Message<C>) {
        let others = self.connections.iter().filter(|(_, device)| Some(**device) != except);
        let connections: Vec<_> = others.map(|(connection, _)| *connection).collect();
        if !connections.is_empty() {
            self.outputs.push_back(Output::Send { connections, message });
        }
    }

    fn send_whole_roster(&mut self) {
        self.event.sequence += 1;
        let roster = self.roster();
        self.send_to_all(None, Message::Roster(roster));
    }

    fn roster_node(&self, device: DeviceId) -> Option<RosterNode> {
        let presence_epoch = self.present.get(&device)?.presence_epoch;
        Some(RosterNode { device, presence_epoch, seated: *self.tree.nodes().get(&device)? })
    }

    fn roster(&self) -> Roster {
        let nodes = self.present.keys().filter_map(|device| self.roster_node(*device)).collect();
        Roster { event: self.event, nodes }
    }

    fn is_reclaim_period(&self) -> bool {
        self.timers.get(Timer::ReclaimEnded).is_some()
    }

    /// Starts or stops the timer that shuts down an empty coordinator. It never fires before the previous owner's
    /// devices have been accounted for.
    fn update_empty_timer(&mut self, now: Now) {
        if !self.present.is_empty() {
            self.timers.stop(Timer::Empty);
        } else if self.timers.get(Timer::Empty).is_none() {
            let awaited_until = self.timers.get(Timer::ReconnectDeadline).unwrap_or_default();
            self.timers.set(Timer::Empty, now.time.after(EMPTY_TIMEOUT).max(awaited_until));
        }
    }
}
