//! The data channels of established connections: their handshakes, their send buffers, and the decoding of messages.

mod channel;
mod extra;
pub(super) mod tunnels;

use std::collections::BTreeMap;

use bytes::Bytes;
use rockpool_proto::DeviceId;
use rockpool_proto::limits::PEER_FRAME_BYTES_MAX;

use self::channel::Channel;
pub(super) use self::extra::ExtraAction;
use self::extra::ExtraConnections;
pub(super) use self::tunnels::{TunnelAction, TunnelContext, TunnelFrame};
use self::tunnels::{Tunnels, is_tunnel_message};
use super::membership::Membership;
use super::misbehaviour::MisbehaviourReports;
use crate::api::event::Warning;
use crate::api::outbox::Outbox;
use crate::api::output::Output;
use crate::common::local_device::LocalDevice;
use crate::common::time::{Now, Time};
use crate::compat::protocol::{FIRST_RELEASE_WARNING, REFUSED_BY_FIRST_RELEASE, is_first_release};
use crate::live::Congestion;
use crate::network::capabilities::{Capabilities, Features};
use crate::network::frame::{Frame, FrameError};
use crate::network::negotiation::{ChannelId, ConnectionId};
use crate::network::signal::Purpose;
use crate::transfer::bulk::{self, BulkFrame};

/// The number of unsent bytes above which a control channel counts as stuck.
const CONTROL_UNSENT_BYTES_MAX: u64 = 8 << 20;
/// The number of unsent bytes at which a control channel counts as congested.
const CONTROL_BUSY_BYTES: u64 = 1 << 20;
/// The maximum number of channels remembered as having opened before their connection's certificate was verified.
const EARLY_CHANNELS_MAX: usize = 64;
/// The difference between our clock and a linked device's above which the user is warned.
const CLOCK_SKEW_MS: i64 = 60_000;
/// The nonce reserved for the pings that measure a link's congestion.
const PACER_PING_NONCE: u64 = u64::MAX;
const FRAME_BEFORE_HELLO: &str = "it spoke before it greeted";

/// The state that receiving a message depends on.
pub(super) struct ReceiveContext<'a> {
    pub(super) now: Now,
    pub(super) local: &'a LocalDevice,
    pub(super) reports: &'a mut MisbehaviourReports,
    pub(super) outbox: &'a mut Outbox,
}

/// The meaning of a received message for the other parts of the peer.
#[derive(Debug)]
pub(super) enum Incoming {
    /// The message concerned only the channel, or comes from a later version.
    Handled,
    /// The message completed the channel's handshake, which negotiated these capabilities.
    Ready(Capabilities),
    Control(Frame),
    Bulk(BulkFrame),
    Tunnel(Bytes),
}

/// The channels to all devices that have a connection.
#[derive(Debug)]
pub(super) struct Links {
    /// The time in a neighbour's greeting, until the clock check takes it.
    pub(super) stated_time: Option<Now>,
    me: DeviceId,
    links: BTreeMap<DeviceId, Link>,
    pub(super) extra: ExtraConnections,
    pub(super) tunnels: Tunnels,
}

/// The Control and Bulk channels to one device.
#[derive(Debug, Default)]
struct Link {
    control: Option<Channel>,
    bulk: Option<Channel>,
    /// Connections whose channel opened before the certificate was verified.
    early: Vec<ConnectionId>,
}

impl Link {
    fn slot(&mut self, purpose: Purpose) -> &mut Option<Channel> {
        match purpose {
            Purpose::Control => &mut self.control,
            Purpose::Bulk => &mut self.bulk,
        }
    }

    fn ready_control(&self) -> Option<&Channel> {
        self.control.as_ref().filter(|channel| channel.is_ready())
    }

    fn ready_bulk(&self) -> Option<&Channel> {
        self.bulk.as_ref().filter(|channel| channel.is_ready())
    }
}

impl Links {
    pub(super) fn new(local: &LocalDevice) -> Links {
        let (me, tunnels) = (local.id, Tunnels::new(local));
        Links { stated_time: None, me, links: BTreeMap::new(), extra: ExtraConnections::new(me), tunnels }
    }

    // ---- Queries -----------------------------------------------------------------------------------------------------

    /// Returns the devices that have a channel, ready or not.
    pub(super) fn devices(&self) -> impl Iterator<Item = DeviceId> {
        self.links.keys().copied()
    }

    /// Returns whether a device has a channel, ready or not.
    pub(super) fn contains(&self, device: DeviceId) -> bool {
        self.links.contains_key(&device)
    }

    /// Returns the devices whose control channel is ready.
    pub(super) fn linked(&self) -> impl Iterator<Item = DeviceId> {
        self.ready_controls().map(|channel| channel.connection.device)
    }

    pub(super) fn is_linked(&self, device: DeviceId) -> bool {
        self.ready_control(device).is_some()
    }

    /// Returns whether both channels to a device are ready, so that file data can be exchanged.
    pub(super) fn carries_bulk(&self, device: DeviceId) -> bool {
        self.links.get(&device).is_some_and(|link| link.ready_control().and(link.ready_bulk()).is_some())
    }

    /// Returns whether file data can be exchanged with a device, over its link or through a tunnel.
    pub(super) fn carries_files(&self, device: DeviceId) -> bool {
        self.carries_bulk(device) || self.tunnels.is_open(device)
    }

    /// Returns whether a tunnel to `device` through `carrier` is allowed, needed and possible.
    pub(super) fn may_tunnel(&self, membership: &Membership, device: DeviceId, carrier: DeviceId) -> bool {
        let is_allowed = !membership.is_excluded(device) && !membership.authority().is_forked();
        is_allowed && !self.is_linked(device) && self.carries_bulk(carrier)
    }

    pub(super) fn linked_with(&self, feature: Features) -> impl Iterator<Item = DeviceId> {
        self.channels_with(feature).map(|channel| channel.connection.device)
    }

    /// Returns whether a device's control channel is ready and not congested.
    pub(super) fn has_capacity(&self, device: DeviceId) -> bool {
        self.ready_control(device).is_some_and(|channel| channel.unsent_bytes < CONTROL_BUSY_BYTES)
    }

    pub(super) fn capabilities(&self, device: DeviceId) -> Option<Capabilities> {
        self.ready_control(device).map(Channel::agreed_capabilities)
    }

    /// Returns the linked devices that forward routed packets and are not congested.
    pub(super) fn routing_neighbours(&self) -> impl Iterator<Item = DeviceId> {
        let channels = self.channels_with(Features::ROUTED_PACKETS);
        channels.filter(|channel| channel.unsent_bytes < CONTROL_BUSY_BYTES).map(|channel| channel.connection.device)
    }

    /// Returns the linked devices that understand receipts and typing indicators.
    pub(super) fn receipt_neighbours(&self) -> impl Iterator<Item = DeviceId> {
        self.linked_with(Features::RECEIPTS)
    }

    /// Returns the linked devices that receive broadcasts, with the congestion of their media channels.
    pub(super) fn media_neighbours(&self, now: Time) -> impl Iterator<Item = (DeviceId, Congestion)> {
        self.channels_with(Features::LIVE_BROADCASTS).map(move |it| (it.connection.device, it.pacer.congestion(now)))
    }

    /// Returns whether a connection is current and verified.
    pub(super) fn has_channel(&self, connection: ConnectionId) -> bool {
        self.channel(connection).is_some()
    }

    /// Returns whether the other side's Hello has arrived, so that its messages may be processed.
    pub(super) fn has_hello(&self, connection: ConnectionId) -> bool {
        self.channel(connection).is_some_and(Channel::has_received_hello)
    }

    /// Returns the connections whose handshake has timed out.
    pub(super) fn timed_out(&self, now: Time) -> impl Iterator<Item = ConnectionId> {
        self.channels().filter(move |channel| channel.has_timed_out(now)).map(|channel| channel.connection)
    }

    pub(super) fn poll_timeout(&self) -> Option<Time> {
        self.channels().filter_map(Channel::poll_timeout).chain(self.extra.poll_timeout()).min()
    }

    // ---- Opening and closing -----------------------------------------------------------------------------------------

    /// Adds the channel of a connection whose certificate was verified.
    pub(super) fn connection_up(&mut self, now: Time, connection: ConnectionId) {
        let link = self.links.entry(connection.device).or_default();
        let mut channel = Channel::new(connection, now);
        if link.early.contains(&connection) {
            channel.handle_open(now);
        }
        link.early.retain(|early| early.purpose != connection.purpose);
        *link.slot(connection.purpose) = Some(channel);
    }

    /// Removes a connection's channel. Returns whether it had one.
    pub(super) fn connection_down(&mut self, connection: ConnectionId) -> bool {
        let link = self.links.get_mut(&connection.device);
        link.and_then(|link| link.slot(connection.purpose).take_if(|it| it.connection == connection)).is_some()
    }

    pub(super) fn handle_channel_open(&mut self, now: Time, connection: ConnectionId) {
        if let Some(channel) = self.channel_mut(connection) {
            return channel.handle_open(now);
        }
        let early = &mut self.links.entry(connection.device).or_default().early;
        if early.len() < EARLY_CHANNELS_MAX {
            early.push(connection);
        }
    }

    /// Forgets that a connection's channel has opened, because the connection is closed before it was verified.
    pub(super) fn forget_early_channel(&mut self, connection: ConnectionId) {
        if let Some(link) = self.links.get_mut(&connection.device) {
            link.early.retain(|early| *early != connection);
        }
    }

    /// Forgets the devices that have no channel left.
    pub(super) fn prune(&mut self) {
        self.links.retain(|_, link| link.control.is_some() || link.bulk.is_some() || !link.early.is_empty());
    }

    pub(super) fn send_due_hellos(&mut self, now: Now, local: &LocalDevice, outbox: &mut Outbox) {
        let channels = self.links.values_mut().flat_map(|link| link.control.iter_mut().chain(&mut link.bulk));
        let due: Vec<_> = channels.filter_map(|it| it.take_due_hello(now.time).then_some(it.connection)).collect();
        for connection in due {
            let message = match connection.purpose {
                Purpose::Bulk => bulk::encode_hello(),
                Purpose::Control => encode_hello(now, local, Capabilities::SUPPORTED),
            };
            self.send(outbox, connection, vec![message]);
        }
    }

    /// Opens and closes extra connections as is due.
    pub(super) fn update_extra(&mut self, now: Now, outbox: &mut Outbox) {
        if self.extra.is_in_use() {
            let links = self.channels_with(Features::EXTRA_CONNECTIONS);
            let bulks = Vec::from_iter(links.filter_map(|it| self.bulk_connection(it.connection.device)));
            self.extra.update(now, outbox, &bulks);
        }
    }

    pub(super) fn advance_tunnels(&mut self, now: Time, membership: &Membership) {
        for (device, carrier) in self.tunnels.routes() {
            match self.may_tunnel(membership, device, carrier) {
                true => self.tunnels.advance(now, device),
                false => self.tunnels.close(device),
            }
        }
    }

    // ---- Sending -----------------------------------------------------------------------------------------------------

    /// Sends a frame if the device's control channel is ready. The caller has checked that the device may get it.
    pub(super) fn send_control(&mut self, outbox: &mut Outbox, device: DeviceId, frame: Frame) {
        if let Some(connection) = self.ready_control(device).map(|channel| channel.connection) {
            self.send(outbox, connection, vec![frame.encode(self.me)]);
        }
    }

    /// Sends bulk frames. They are dropped if the channel is gone, since the requester then asks again.
    pub(super) fn send_bulk(&mut self, outbox: &mut Outbox, device: DeviceId, frames: Vec<Bytes>) {
        let Some(connection) = self.bulk_connection(device) else {
            return frames.into_iter().for_each(|frame| self.tunnels.send(device, Purpose::Bulk, frame));
        };
        // A tunnel's records must stay in order, so they take no extra connection.
        let (mut frames, ranges): (Vec<_>, _) = frames.into_iter().partition(|frame| is_tunnel_message(frame));
        frames.extend(self.extra.send(outbox, connection, ranges));
        if !frames.is_empty() {
            self.send(outbox, connection, frames);
        }
    }

    /// Sends a message that the other side answers if the connection is alive.
    pub(super) fn probe(&mut self, outbox: &mut Outbox, connection: ConnectionId) {
        match connection.purpose {
            Purpose::Control => self.send_control(outbox, connection.device, Frame::Ping { nonce: 0 }),
            Purpose::Bulk => self.send_bulk(outbox, connection.device, vec![bulk::encode_hello()]),
        }
    }

    /// Returns the linked devices to push new entries to. A congested link gets them by sync once it has drained.
    pub(super) fn push_targets(&mut self) -> Vec<DeviceId> {
        let channels = self.links.values_mut().filter_map(|link| link.control.as_mut()).filter(|it| it.is_ready());
        let idle = channels.filter_map(|channel| {
            channel.owes_entries |= channel.unsent_bytes >= CONTROL_BUSY_BYTES;
            (!channel.owes_entries).then_some(channel.connection.device)
        });
        idle.collect()
    }

    /// Records that a reliable channel has accepted bytes. Returns whether a channel that missed pushed entries has
    /// now drained.
    pub(super) fn handle_sent(&mut self, connection: ConnectionId, bytes: u64) -> bool {
        self.channel_mut(connection).is_some_and(|channel| {
            channel.unsent_bytes = channel.unsent_bytes.saturating_sub(bytes);
            channel.unsent_bytes < CONTROL_BUSY_BYTES && std::mem::take(&mut channel.owes_entries)
        })
    }

    /// Sends on a connection's reliable channel, ready or not.
    fn send(&mut self, outbox: &mut Outbox, connection: ConnectionId, frames: Vec<Bytes>) {
        let Some(channel) = self.channel_mut(connection) else { return };
        channel.unsent_bytes += frames.iter().map(|frame| frame.len() as u64).sum::<u64>();
        outbox.push(Output::Send(connection, ChannelId::Reliable, frames));
    }

    // ---- Media -------------------------------------------------------------------------------------------------------

    pub(super) fn queue_media(&mut self, device: DeviceId, message: Bytes) {
        let control = self.links.get_mut(&device).and_then(|link| link.control.as_mut());
        if let Some(channel) = control.filter(|channel| channel.is_ready()) {
            channel.pacer.push(message);
        }
    }

    pub(super) fn drop_queued_pictures(&mut self) {
        self.links.values_mut().filter_map(|link| link.control.as_mut()).for_each(|it| it.pacer.drop_pictures());
    }

    /// Sends the queued media that each link's pacer allows, and the pings that the pacers ask for.
    pub(super) fn flush_media(&mut self, now: Time, outbox: &mut Outbox) {
        let mut to_ping = Vec::new();
        for channel in self.links.values_mut().filter_map(|link| link.control.as_mut()) {
            if let Some((batch, wants_ping)) = channel.pacer.poll_batch(now) {
                outbox.push(Output::Send(channel.connection, ChannelId::Unreliable, batch));
                to_ping.extend(wants_ping.then_some(channel.connection.device));
            }
        }
        for device in to_ping {
            self.send_control(outbox, device, Frame::Ping { nonce: PACER_PING_NONCE });
        }
    }

    pub(super) fn handle_media_sent(&mut self, connection: ConnectionId, bytes: u64) {
        if let Some(channel) = self.channel_mut(connection) {
            channel.pacer.handle_sent(bytes);
        }
    }

    // ---- Receiving ---------------------------------------------------------------------------------------------------

    /// Decodes a message from a reliable channel, and handles it if it is part of the handshake, a ping or a pong. An
    /// error means that the other side violated the protocol.
    pub(super) fn receive(
        &mut self,
        ctx: ReceiveContext<'_>,
        connection: ConnectionId,
        message: Bytes,
    ) -> Result<Incoming, String> {
        match connection.purpose {
            Purpose::Control => self.receive_control(ctx, connection, message),
            Purpose::Bulk if let Some(count) = extra::decode_mark(&message) => {
                self.extra.handle_mark(connection, count);
                Ok(Incoming::Handled)
            }
            Purpose::Bulk if is_tunnel_message(&message) => Ok(Incoming::Tunnel(message)),
            Purpose::Bulk => match BulkFrame::decode(message).map_err(|error| error.to_string())? {
                BulkFrame::Hello => Ok(self.handle_hello(ctx.outbox, connection)),
                BulkFrame::HelloAck => Ok(self.advance_handshake(connection, Channel::handle_hello_ack)),
                BulkFrame::Unknown => Ok(Incoming::Handled),
                _ if !self.has_hello(connection) => Err(FRAME_BEFORE_HELLO.into()),
                frame => Ok(Incoming::Bulk(frame)),
            },
        }
    }

    fn receive_control(
        &mut self,
        ReceiveContext { now, local, reports, outbox }: ReceiveContext<'_>,
        connection: ConnectionId,
        message: Bytes,
    ) -> Result<Incoming, String> {
        let (device, has_hello) = (connection.device, self.has_hello(connection));
        if self.channel(connection).is_some_and(|channel| channel.unsent_bytes > CONTROL_UNSENT_BYTES_MAX) {
            return Err("it doesn't read what it asked for".into());
        }
        let frame = match Frame::decode(message, device) {
            Ok(frame) => frame,
            Err(FrameError::Unknown) => return Ok(Incoming::Handled),
            Err(error) => return Err(error.to_string()),
        };
        if !has_hello && !matches!(frame, Frame::Hello { .. } | Frame::HelloAck { .. }) {
            return Err(FRAME_BEFORE_HELLO.into());
        }
        reports.track_received(now.time, device, &frame);
        match frame {
            Frame::Hello { speaks, .. } if !has_hello && is_first_release(speaks) => {
                outbox.warn_refused(now.time, device, FIRST_RELEASE_WARNING);
                self.send(outbox, connection, vec![encode_hello(now, local, REFUSED_BY_FIRST_RELEASE)]);
            }
            Frame::HelloAck(speaks) if !has_hello && is_first_release(speaks) => {}
            Frame::Hello { speaks, device: named, pool, wall_ms, .. } => {
                if named != device || pool != local.pool {
                    return Err("it greeted as another device, or for another pool".into());
                }
                self.negotiate(connection, speaks)?;
                self.stated_time = Some(Now { wall_ms, ..now });
                let ahead_ms = wall_ms.cast_signed().saturating_sub(now.wall_ms.cast_signed());
                if !has_hello && ahead_ms.saturating_abs() > CLOCK_SKEW_MS {
                    outbox.warn(Warning::ClockSkew { device, ahead_ms });
                }
                return Ok(self.handle_hello(outbox, connection));
            }
            Frame::HelloAck(speaks) => {
                self.negotiate(connection, speaks)?;
                return Ok(self.advance_handshake(connection, Channel::handle_hello_ack));
            }
            Frame::Ping { nonce } => self.send_control(outbox, device, Frame::Pong { nonce }),
            Frame::Pong { nonce: PACER_PING_NONCE } if let Some(channel) = self.channel_mut(connection) => {
                channel.pacer.handle_pong(now.time);
            }
            Frame::Pong { .. } => {}
            Frame::ExtraConnection(signal) => {
                if let Some(bulk) = self.bulk_connection(device) {
                    self.extra.handle_signal(now.time, outbox, bulk, signal);
                }
            }
            frame => return Ok(Incoming::Control(frame)),
        }
        Ok(Incoming::Handled)
    }

    /// Negotiates version and features with the other side. Fails if its version is too old.
    fn negotiate(&mut self, connection: ConnectionId, theirs: Capabilities) -> Result<(), String> {
        match self.channel_mut(connection).is_none_or(|channel| channel.negotiate_capabilities(theirs)) {
            true => Ok(()),
            false => Err(format!(
                "it speaks version {} of the protocol, which is too old: rockpool must be upgraded on that device",
                theirs.version
            )),
        }
    }

    /// Acknowledges and records the other side's Hello.
    fn handle_hello(&mut self, outbox: &mut Outbox, connection: ConnectionId) -> Incoming {
        let Some(channel) = self.channel(connection) else { return Incoming::Handled };
        let ack = match connection.purpose {
            Purpose::Bulk => bulk::encode_hello_ack(),
            Purpose::Control => Frame::HelloAck(channel.agreed_capabilities()).encode(self.me),
        };
        self.send(outbox, connection, vec![ack]);
        self.advance_handshake(connection, Channel::handle_hello)
    }

    fn advance_handshake(&mut self, connection: ConnectionId, step: fn(&mut Channel) -> bool) -> Incoming {
        let ready =
            self.channel_mut(connection).and_then(|channel| step(channel).then(|| channel.agreed_capabilities()));
        ready.map_or(Incoming::Handled, Incoming::Ready)
    }

    // ---- Lookups -----------------------------------------------------------------------------------------------------

    fn channels(&self) -> impl Iterator<Item = &Channel> {
        self.links.values().flat_map(|link| link.control.iter().chain(&link.bulk))
    }

    fn ready_controls(&self) -> impl Iterator<Item = &Channel> {
        self.links.values().filter_map(Link::ready_control)
    }

    fn channels_with(&self, feature: Features) -> impl Iterator<Item = &Channel> {
        self.ready_controls().filter(move |channel| channel.agreed_capabilities().features.contains(feature))
    }

    fn ready_control(&self, device: DeviceId) -> Option<&Channel> {
        self.links.get(&device)?.ready_control()
    }

    fn bulk_connection(&self, device: DeviceId) -> Option<ConnectionId> {
        self.links.get(&device)?.ready_bulk().map(|channel| channel.connection)
    }

    fn channel(&self, connection: ConnectionId) -> Option<&Channel> {
        let link = self.links.get(&connection.device)?;
        link.control.iter().chain(&link.bulk).find(|channel| channel.connection == connection)
    }

    fn channel_mut(&mut self, connection: ConnectionId) -> Option<&mut Channel> {
        let slot = self.links.get_mut(&connection.device)?.slot(connection.purpose);
        slot.as_mut().filter(|channel| channel.connection == connection)
    }
}

fn encode_hello(now: Now, local: &LocalDevice, speaks: Capabilities) -> Bytes {
    let frame_bytes_max = PEER_FRAME_BYTES_MAX as u32;
    Frame::Hello { speaks, device: local.id, pool: local.pool, frame_bytes_max, wall_ms: now.wall_ms }.encode(local.id)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::peer::test_fixture::{BOB, Fixture, connection, device};

    #[test]
    fn frame_before_hello_is_a_violation_and_the_handshake_times_out() {
        let (mut f, control) = (Fixture::new(), connection(BOB, Purpose::Control));
        f.links.connection_up(f.now.time, control);
        assert_eq!(f.receive(control, Frame::Goodbye.encode(device(BOB))).err(), Some(FRAME_BEFORE_HELLO.into()));
        assert_eq!(f.links.timed_out(f.now.time).count(), 0);
        assert_eq!(Vec::from_iter(f.links.timed_out(f.links.poll_timeout().unwrap())), [control]);
    }

    #[test]
    fn channel_that_opens_before_verification_still_sends_hello() {
        let (mut f, control) = (Fixture::new(), connection(BOB, Purpose::Control));
        f.links.handle_channel_open(f.now.time, control);
        f.links.send_due_hellos(f.now, &f.local, &mut f.outbox);
        assert!(f.frames().is_empty());
        f.links.connection_up(f.now.time, control);
        f.links.send_due_hellos(f.now, &f.local, &mut f.outbox);
        assert!(matches!(f.frames()[..], [Frame::Hello { .. }]));
    }

    #[test]
    fn congested_link_gets_no_pushes_until_it_has_drained() {
        let (mut f, control) = (Fixture::new(), connection(BOB, Purpose::Control));
        f.link(BOB);
        f.links.send(&mut f.outbox, control, vec![vec![0; CONTROL_BUSY_BYTES as usize].into()]);
        assert_eq!(f.links.push_targets(), []);
        assert!(f.links.handle_sent(control, CONTROL_BUSY_BYTES));
        assert_eq!(f.links.push_targets(), [device(BOB)]);
    }
}
