//! Decides which devices to connect to, and exchanges the signals that set those connections up.
//!
//! ```text
//!   roster -> `topology`: wanted links -> negotiation <-> `signalling` <-> the cluster, a link, `routing` or `lan`
//!                        missing links -> `detours` through members, or `notes` about the mailbox
//! ```

mod detours;
mod lan;
mod notes;
mod routing;
mod signalling;
mod topology;

use std::collections::BTreeSet;

use rockpool_proto::limits::FULL_MESH_DEVICES_MAX;
use rockpool_proto::{DeviceId, PresenceEpoch};
use rockpool_trust::DevicePublicKey;

pub use self::detours::Detour;
pub(super) use self::detours::Detours;
use self::lan::{Lan, LanEvent};
use self::notes::Notes;
pub(super) use self::notes::UnverifiedNote;
use self::routing::{Routing, RoutingContext};
use self::signalling::Signalling;
use self::topology::{Topology, TopologyContext};
use super::links::Links;
use super::membership::Membership;
use super::sender::Sender;
use crate::api::event::Warning;
use crate::api::output::Output;
use crate::common::local_device::LocalDevice;
use crate::common::time::Time;
use crate::network::frame::Frame;
use crate::network::negotiation::{Action, ConnectionId, LinkCommand, Negotiation};
use crate::network::packet::RoutedPacket;
use crate::network::signal::{Purpose, Signal, SignalError};

/// The maximum number of devices that may have open connections although the roster does not call for them, for example
/// because of an older roster.
const UNWANTED_DEVICES_MAX: usize = FULL_MESH_DEVICES_MAX;

/// The state that connection management borrows.
pub(super) struct ConnectionContext<'a> {
    pub(super) local: &'a LocalDevice,
    pub(super) sender: Sender<'a>,
}

/// A connection that was established or lost.
#[derive(Clone, Copy, Debug)]
pub(super) enum ConnectionChange {
    Up(ConnectionId),
    Down(ConnectionId),
}

/// The device that a signal claims to be from, and how the signal arrived.
#[derive(Clone, Copy, Debug)]
pub(super) enum SignalSource {
    /// Through the cluster or other devices.
    Relayed(DeviceId),
    /// On the control channel of the device's own link.
    Link(DeviceId),
}

/// The state machines that set up and close connections.
#[derive(Debug)]
pub(super) struct Connections {
    pub(super) negotiation: Negotiation,
    pub(super) topology: Topology,
    pub(super) signalling: Signalling,
    pub(super) lan: Lan,
    pub(super) detours: Detours,
    pub(super) notes: Notes,
    routing: Routing,
}

impl Connections {
    pub(super) fn new(local: &LocalDevice) -> Connections {
        let (topology, signalling, detours, notes, routing) = Default::default();
        let (negotiation, lan) = (Negotiation::new(local.id), Lan::new(local));
        Connections { negotiation, topology, signalling, lan, detours, notes, routing }
    }

    pub(super) fn needed(&self) -> impl Iterator<Item = DeviceId> {
        self.negotiation.wanted().filter(|device| !self.topology.is_optional(*device))
    }

    /// Returns the devices to which a link is needed but not yet up.
    pub(super) fn connecting(&self, links: &Links) -> impl Iterator<Item = DeviceId> {
        self.needed().filter(move |device| !links.is_linked(*device))
    }

    // ---- Missing links -----------------------------------------------------------------------------------------------

    /// Returns the known way to a device that has no link.
    pub(super) fn detour_to(&self, device: DeviceId) -> Option<Detour> {
        let member = self.detours.member_towards(device).map(Detour::Member);
        member.or_else(|| self.notes.reaches(device).then_some(Detour::Mailbox))
    }

    /// Returns whether this device has failed to link to any neighbour in a tree, which cuts it off from all devices.
    pub(super) fn is_isolated(&self, now: Time, links: &Links) -> bool {
        self.topology.overlay().is_multi_hop()
            && links.linked().next().is_none()
            && self.detours.unreachable(now).next().is_some()
    }

    /// Follows the missing links. Returns whether other devices than before are reached through the mailbox.
    pub(super) fn update_detours(&mut self, ctx: &mut ConnectionContext<'_>, carries_tunnels: bool) -> bool {
        let missing = self.connecting(ctx.sender.links).collect();
        self.detours.update(&mut ctx.sender, &self.topology, missing, carries_tunnels);
        let is_isolated = self.is_isolated(ctx.sender.now.time, ctx.sender.links);
        self.notes.update(ctx.sender.membership, self.detours.cut_off(), is_isolated)
    }

    // ---- Opening and closing -----------------------------------------------------------------------------------------

    /// Closes the links to suspended devices, and recomputes the wanted links.
    pub(super) fn handle_roster_change(&mut self, ctx: &mut ConnectionContext<'_>) {
        let membership = ctx.sender.membership;
        self.signalling.record_epochs(membership.roster());
        for device in ctx.sender.links.devices() {
            if membership.directory().is_suspended(membership.roster(), device) {
                self.negotiation.drop_device(device);
            }
        }
        self.with_topology(ctx, Topology::update);
    }

    /// Closes the connections to excluded devices. That includes those still being set up, or they would come up
    /// afterwards.
    pub(super) fn drop_excluded(&mut self, membership: &Membership, links: &Links) {
        let mut devices = self.negotiation.open_devices();
        devices.extend(links.devices());
        for device in devices.into_iter().filter(|device| membership.is_excluded(*device)) {
            self.negotiation.drop_device(device);
        }
    }

    pub(super) fn set_download_targets(&mut self, ctx: &mut ConnectionContext<'_>, seeders: BTreeSet<DeviceId>) {
        self.with_topology(ctx, |topology, ctx| topology.set_download_targets(ctx, seeders));
    }

    pub(super) fn set_forked_authors(&mut self, ctx: &mut ConnectionContext<'_>, authors: BTreeSet<DeviceId>) {
        self.with_topology(ctx, |topology, ctx| topology.set_forked_authors(ctx, authors));
    }

    pub(super) fn trim_spare_links(&mut self, ctx: &mut ConnectionContext<'_>) {
        self.with_topology(ctx, Topology::trim_spare_links);
    }

    pub(super) fn close_expired_spare_links(&mut self, ctx: &mut ConnectionContext<'_>) {
        self.with_topology(ctx, Topology::close_expired_spare_links);
    }

    /// Sends Goodbye on all links, and closes them.
    pub(super) fn leave(&mut self, ctx: &mut ConnectionContext<'_>) {
        let sender = &mut ctx.sender;
        for device in Vec::from_iter(sender.links.linked()) {
            sender.send(device, Frame::Goodbye);
        }
        self.negotiation.set_cluster(sender.now, false);
        sender.links.devices().for_each(|device| self.negotiation.drop_device(device));
        self.negotiation.set_wanted(sender.now, Vec::new());
    }

    /// Executes an action of the connection negotiation. If a connection was established or lost, returns that change
    /// for the other parts of the peer.
    pub(super) fn execute(&mut self, ctx: &mut ConnectionContext<'_>, action: Action) -> Option<ConnectionChange> {
        let sender = &mut ctx.sender;
        match action {
            Action::Up(connection) => return Some(ConnectionChange::Up(connection)),
            Action::Down(connection) => return Some(ConnectionChange::Down(connection)),
            Action::Command(command) => {
                if let LinkCommand::Close(connection) = &command {
                    sender.links.forget_early_channel(*connection);
                }
                sender.outbox.push(Output::Link(command));
            }
            Action::Signal { to, purpose, generation, round, kind } => {
                let (PresenceEpoch(from_epoch), PresenceEpoch(to_epoch), sequence) = self.signalling.next_header(to);
                let (pool, from) = (ctx.local.pool, ctx.local.id);
                let signal =
                    Signal { pool, from, to, from_epoch, to_epoch, sequence, purpose, generation, round, kind };
                self.send_signal(ctx, signal);
            }
            Action::Probe(connection) => sender.links.probe(sender.outbox, connection),
            Action::Mismatch(device) => sender.outbox.warn(Warning::FingerprintMismatch(device)),
        }
        None
    }

    fn with_topology(&mut self, ctx: &ConnectionContext<'_>, step: impl FnOnce(&mut Topology, TopologyContext<'_>)) {
        let Sender { now, membership, links, .. } = &ctx.sender;
        step(&mut self.topology, TopologyContext { now: *now, membership, links, negotiation: &mut self.negotiation });
    }

    // ---- Signals -----------------------------------------------------------------------------------------------------

    /// Verifies a signal with `open`, and returns it if its sender may connect.
    pub(super) fn admit_signal(
        &mut self,
        ctx: &mut ConnectionContext<'_>,
        source: SignalSource,
        open: impl FnOnce(&DevicePublicKey) -> Result<Signal, SignalError>,
    ) -> Option<Signal> {
        let (SignalSource::Relayed(from) | SignalSource::Link(from)) = source;
        let (now, membership) = (ctx.sender.now.time, ctx.sender.membership);
        let key = &membership.directory().device(from)?.key;
        let verified = match source {
            SignalSource::Relayed(_) => self.signalling.verify(now, ctx.local, from, || open(key)),
            SignalSource::Link(_) => self.signalling.verify_from_link(now, ctx.local, from, || open(key)),
        };
        let signal = match verified? {
            Ok(signal) => signal,
            Err(SignalError::Unknown) => return None,
            Err(error) => {
                ctx.sender.warn_refused(from, error.to_string());
                return None;
            }
        };
        if membership.has_left() || membership.is_excluded(from) || !self.has_slot_for(from) {
            return None;
        }
        self.signalling.record_epoch(from, PresenceEpoch(signal.from_epoch));
        Some(signal)
    }

    /// Returns whether a device may connect. Wanted devices always may; the others share a limited number of slots.
    fn has_slot_for(&self, device: DeviceId) -> bool {
        let open = self.negotiation.open_devices();
        let unwanted = open.iter().filter(|device| !self.negotiation.wants(**device)).count();
        unwanted < UNWANTED_DEVICES_MAX || open.contains(&device) || self.negotiation.wants(device)
    }

    fn send_signal(&mut self, ctx: &mut ConnectionContext<'_>, signal: Signal) {
        let (to, keys) = (signal.to, &ctx.local.keys);
        // Either device may have lost the cluster without knowing it yet, and the link may have lost its path.
        if signal.purpose == Purpose::Control && signal.is_for_restart() && self.negotiation.restarts_over_link(to) {
            ctx.sender.send(to, Frame::Signal(signal.seal_to_wire(keys)));
        }
        if signal.purpose == Purpose::Bulk && ctx.sender.links.is_linked(to) {
            ctx.sender.send(to, Frame::Signal(signal.seal_to_wire(keys)));
        } else if self.lan.neighbours().any(|neighbour| neighbour == to) {
            self.lan.send_signal(ctx.sender.now.time, ctx.local, signal);
        } else if !ctx.sender.membership.is_attached() || self.signalling.is_detached(to) {
            self.send_routed(ctx, to, Frame::Signal(signal.seal_to_wire(keys)));
        } else {
            ctx.sender.outbox.push(Output::SendSignal { to, payload: signal.seal(keys) });
        }
    }

    // ---- The LAN -----------------------------------------------------------------------------------------------------

    pub(super) fn handle_lan_event(&mut self, ctx: &mut ConnectionContext<'_>, event: LanEvent) {
        match event {
            LanEvent::Found { device, has_restarted } => {
                // This also ends the backoff of attempts that had no way to reach the device.
                if has_restarted || !ctx.sender.links.contains(device) {
                    self.negotiation.drop_device(device);
                }
                self.update_lan_links(ctx);
            }
            LanEvent::Signal(signal) => {
                let (now, from) = (ctx.sender.now, signal.from);
                if let Some(Ok(signal)) = self.signalling.open_within_limit(now.time, from, || Ok(signal))
                    && self.has_slot_for(from)
                {
                    self.negotiation.handle_signal(now, signal);
                }
            }
        }
    }

    /// Recomputes the wanted links after the neighbours on the LAN changed.
    pub(super) fn update_lan_links(&mut self, ctx: &mut ConnectionContext<'_>) {
        let devices = self.lan.wanted_links(ctx.local.id);
        self.with_topology(ctx, |topology, ctx| topology.set_lan_links(ctx, devices));
    }

    // ---- Routed packets ----------------------------------------------------------------------------------------------

    /// Sends a frame to a device through the overlay, over as many hops as needed.
    pub(super) fn send_routed(&mut self, ctx: &mut ConnectionContext<'_>, to: DeviceId, frame: Frame) {
        self.with_routing(ctx, |routing, ctx| routing.send(ctx, to, frame));
    }

    /// Sends a frame to all devices, without retransmission.
    pub(super) fn broadcast_routed(&mut self, ctx: &mut ConnectionContext<'_>, lane: u8, frame: Frame) {
        self.with_routing(ctx, |routing, ctx| routing.broadcast(ctx, lane, frame));
    }

    /// Forwards a routed packet. Returns its source and frame if it is addressed to this device.
    pub(super) fn handle_packet(
        &mut self,
        ctx: &mut ConnectionContext<'_>,
        from: DeviceId,
        packet: RoutedPacket,
    ) -> Option<(DeviceId, Frame)> {
        self.with_routing(ctx, |routing, ctx| routing.handle_packet(ctx, from, packet))
    }

    pub(super) fn routing_timeout(&self) -> Option<Time> {
        self.routing.poll_timeout()
    }

    /// Retransmits the routed packets that are due, and lets the negotiation use the overlay or the LAN in place of
    /// the cluster.
    pub(super) fn update_routing(&mut self, ctx: &mut ConnectionContext<'_>) {
        self.with_routing(ctx, Routing::retransmit);
        let Sender { now, membership, links, .. } = &ctx.sender;
        let needs_relay = !membership.is_attached() && !membership.has_left();
        let has_relay = links.routing_neighbours().next().is_some() || self.lan.has_neighbours();
        self.negotiation.set_relay_available(*now, needs_relay && has_relay);
    }

    fn with_routing<T>(
        &mut self,
        ctx: &mut ConnectionContext<'_>,
        step: impl FnOnce(&mut Routing, RoutingContext<'_, '_>) -> T,
    ) -> T {
        let (epoch, overlay) = (self.signalling.oldest_own_epoch(), self.topology.overlay());
        step(&mut self.routing, RoutingContext { local: ctx.local, epoch, overlay, sender: &mut ctx.sender })
    }
}
