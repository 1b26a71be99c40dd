//! Extra connections for the file data of a link.
//!
//! A browser halves its rate at every loss, so on a lossy path several connections carry more than one. The sender opens
//! them as `growth` decides, and `assignment` spreads requests over them. Each carries data one way, is signalled over
//! the link's control channel, and ends with the link's Bulk connection. A failed one is not repaired.

mod assignment;
mod growth;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use rockpool_base::{Rate, RateLimiter};
use rockpool_proto::DeviceId;
use rockpool_proto::peer::v1::{self as wire, extra_connection::Kind};

use self::assignment::Assignment;
pub(super) use self::assignment::decode_mark;
use self::growth::{CONNECTIONS_MAX, Growth, Observation};
use super::channel::Channel;
use crate::api::event::Warning;
use crate::api::input::Input;
use crate::api::outbox::Outbox;
use crate::api::output::Output;
use crate::common::time::{Now, Time};
use crate::network::candidate::{CANDIDATES_MAX, filter_candidates, is_acceptable_candidate};
use crate::network::negotiation::{ChannelId, ConnectionId, LinkCommand};
use crate::network::signal::{Candidate, Fingerprint, Purpose, fingerprint_of_sdp};
use crate::transfer::bulk::{self, BulkFrame};

/// The most extra connections of a device in each direction, over all links.
const TOTAL_MAX: usize = 16;
const OFFER_RATE: Rate = Rate::one_per(16, Duration::from_secs(2));
/// How long the receiver keeps a connection that carries nothing. The sender closes it sooner.
const UNUSED_TIMEOUT: Duration = Duration::from_secs(30);
/// The bit that sets the generations of extra connections apart from those of Bulk connections.
const EXTRA_GENERATION_BIT: u64 = 1 << 63;

/// Work for the other parts of the peer.
#[derive(Debug, PartialEq)]
pub(crate) enum ExtraAction {
    Signal(DeviceId, wire::ExtraConnection),
    Received(DeviceId, BulkFrame),
    /// These bytes no longer wait to be sent.
    Sent(DeviceId, u64),
    /// Data of this request may be lost, so the receiver must ask again.
    Lost(DeviceId, u32),
}

#[derive(Debug)]
struct Connection {
    /// The Bulk connection that this one belongs to.
    bulk: ConnectionId,
    /// Whether this device opened the connection, and sends on it.
    is_outgoing: bool,
    channel: Channel,
    /// The fingerprint in the other side's description, once that has arrived.
    expected: Option<Fingerprint>,
    is_verified: bool,
    /// The local candidates that wait for the local description; `None` once that was sent.
    held_candidates: Option<Vec<Candidate>>,
    remote_candidates: usize,
    last_used: Time,
}

impl Connection {
    fn new(now: Time, id: ConnectionId, bulk: ConnectionId, is_outgoing: bool) -> Connection {
        Connection {
            bulk,
            is_outgoing,
            channel: Channel::new(id, now),
            expected: None,
            is_verified: false,
            held_candidates: Some(Vec::new()),
            remote_candidates: 0,
            last_used: now,
        }
    }

    /// Records the other side's description, and returns it without unacceptable candidates.
    fn take_description(&mut self, sdp: &str) -> Option<String> {
        self.expected = Some(fingerprint_of_sdp(sdp)?);
        let (sdp, candidates) = filter_candidates(sdp);
        self.remote_candidates = candidates;
        Some(sdp.into_owned())
    }

    fn unused_at(&self) -> Option<Time> {
        (!self.is_outgoing).then(|| self.last_used.after(UNUSED_TIMEOUT))
    }

    fn send(&mut self, outbox: &mut Outbox, frames: Vec<Bytes>) {
        self.channel.unsent_bytes += frames.iter().map(|frame| frame.len() as u64).sum::<u64>();
        outbox.push(Output::Send(self.channel.connection, ChannelId::Reliable, frames));
    }
}

/// The extra connections of all links.
#[derive(Debug)]
pub(crate) struct ExtraConnections {
    me: DeviceId,
    /// Whether this device opens connections. Every device accepts them.
    may_open: bool,
    last_number: u64,
    connections: BTreeMap<ConnectionId, Connection>,
    senders: BTreeMap<DeviceId, (Assignment, Growth)>,
    offer_limiter: RateLimiter<DeviceId>,
    actions: VecDeque<ExtraAction>,
}

impl ExtraConnections {
    pub(super) fn new(me: DeviceId) -> ExtraConnections {
        let (connections, senders, offer_limiter, actions) = Default::default();
        ExtraConnections { me, may_open: false, last_number: 0, connections, senders, offer_limiter, actions }
    }

    pub(crate) fn enable_opening(&mut self) {
        self.may_open = true;
    }

    pub(crate) fn poll_action(&mut self) -> Option<ExtraAction> {
        self.actions.pop_front()
    }

    pub(super) fn poll_timeout(&self) -> Option<Time> {
        let connections = self.connections.values().flat_map(|it| [it.channel.poll_timeout(), it.unused_at()]);
        let senders = self.senders.values().flat_map(|it| [it.0.poll_timeout(), it.1.poll_timeout()]);
        connections.chain(senders).flatten().min()
    }

    /// Counts the ready connections on which each device sends to this one.
    pub(crate) fn incoming_counts(&self) -> BTreeMap<DeviceId, usize> {
        let mut counts = BTreeMap::new();
        for (id, _) in self.connections.iter().filter(|(_, it)| !it.is_outgoing && it.channel.is_ready()) {
            *counts.entry(id.device).or_default() += 1;
        }
        counts
    }

    /// Returns whether this device has or may open extra connections.
    pub(super) fn is_in_use(&self) -> bool {
        self.may_open || !self.connections.is_empty()
    }

    /// Opens and closes connections as is due. `bulks` are the ready Bulk connections of the links that have the feature.
    pub(super) fn update(&mut self, now: Now, outbox: &mut Outbox, bulks: &[ConnectionId]) {
        self.senders.retain(|_, (assignment, _)| bulks.contains(&assignment.bulk));
        let mut ended = Vec::new();
        for (id, connection) in &mut self.connections {
            let is_unused = connection.unused_at().is_some_and(|at| at <= now.time);
            if is_unused || connection.channel.has_timed_out(now.time) || !bulks.contains(&connection.bulk) {
                ended.push(*id);
            } else if connection.channel.take_due_hello(now.time) {
                connection.send(outbox, vec![bulk::encode_hello()]);
            }
        }
        ended.into_iter().for_each(|id| self.close(outbox, id));
        if self.may_open {
            bulks.iter().for_each(|bulk| self.update_sender(now, outbox, *bulk));
        }
    }

    /// Sends the frames that go over extra connections, and returns those for the Bulk connection.
    pub(super) fn send(&mut self, outbox: &mut Outbox, bulk: ConnectionId, frames: Vec<Bytes>) -> Vec<Bytes> {
        let Some((assignment, _)) = self.senders.get_mut(&bulk.device).filter(|it| it.0.bulk == bulk) else {
            return frames;
        };
        let mut batches = assignment.assign(frames);
        let rest = batches.remove(&bulk).unwrap_or_default();
        for (id, frames) in batches {
            self.connections.get_mut(&id).expect("a closed connection is not assigned").send(outbox, frames);
        }
        rest
    }

    /// Confirms that everything before a MARK frame has arrived.
    pub(super) fn handle_mark(&mut self, connection: ConnectionId, count: u64) {
        self.signal(connection, Kind::ReceivedBytes(count));
    }

    /// Handles a signal from the link that `bulk` belongs to. One about an unknown connection is late, and is ignored.
    pub(super) fn handle_signal(
        &mut self,
        now: Time,
        outbox: &mut Outbox,
        bulk: ConnectionId,
        signal: wire::ExtraConnection,
    ) {
        let id = ConnectionId { generation: signal.generation, ..bulk };
        match (signal.kind, self.connections.get_mut(&id)) {
            (Some(Kind::Offer(offer)), None) => self.accept_offer(now, outbox, id, bulk, &offer.sdp),
            (Some(Kind::Answer(answer)), Some(it)) if it.expected.is_none() => match it.take_description(&answer.sdp) {
                Some(sdp) => outbox.push(Output::Link(LinkCommand::AcceptAnswer { connection: id, sdp })),
                None => self.close(outbox, id),
            },
            (Some(Kind::Candidate(wire::IceCandidate { candidate, sdp_mid, sdp_mline_index })), Some(it)) => {
                if it.expected.is_some()
                    && it.remote_candidates < CANDIDATES_MAX
                    && is_acceptable_candidate(&candidate)
                    && let Ok(sdp_mline_index) = u16::try_from(sdp_mline_index)
                {
                    it.remote_candidates += 1;
                    let candidate = Some(Candidate { candidate, sdp_mid, sdp_mline_index });
                    outbox.push(Output::Link(LinkCommand::AddCandidate { connection: id, candidate }));
                }
            }
            (Some(Kind::Close(_)), Some(_)) => self.close(outbox, id),
            (Some(Kind::ReceivedBytes(count)), _) => {
                if let Some((assignment, _)) = self.senders.get_mut(&id.device) {
                    assignment.handle_receipt(id, count);
                }
            }
            _ => {}
        }
    }

    /// Returns whether an input is an event of an extra connection.
    pub(crate) fn owns(&self, input: &Input) -> bool {
        connection_of(input).is_some_and(|id| self.connections.contains_key(&id))
    }

    pub(in crate::peer) fn handle_input(&mut self, now: Time, outbox: &mut Outbox, input: Input) {
        let Some((id, it)) = connection_of(&input).and_then(|id| Some((id, self.connections.get_mut(&id)?))) else {
            return;
        };
        match input {
            Input::LocalDescription { sdp, .. } => {
                let (held, is_offer) = (it.held_candidates.take().unwrap_or_default(), it.is_outgoing);
                let kind =
                    if is_offer { Kind::Offer(wire::SdpOffer { sdp }) } else { Kind::Answer(wire::SdpAnswer { sdp }) };
                [kind].into_iter().chain(held.into_iter().map(candidate_signal)).for_each(|it| self.signal(id, it));
            }
            Input::LocalCandidate { candidate: Some(candidate), .. } => match &mut it.held_candidates {
                Some(held) => held.push(candidate),
                None => self.signal(id, candidate_signal(candidate)),
            },
            Input::Connected { remote, .. } if it.expected == Some(remote) => it.is_verified = true,
            Input::Connected { .. } => {
                outbox.warn(Warning::FingerprintMismatch(id.device));
                self.close(outbox, id);
            }
            Input::ChannelOpen(_, ChannelId::Reliable) => it.channel.handle_open(now),
            Input::Frame(_, ChannelId::Reliable, message) if it.is_verified => {
                self.handle_message(now, outbox, id, message);
            }
            Input::Sent(_, ChannelId::Reliable, bytes) => {
                it.channel.unsent_bytes = it.channel.unsent_bytes.saturating_sub(bytes);
                self.actions.push_back(ExtraAction::Sent(id.device, bytes));
            }
            Input::Disconnected(_) | Input::Closed(_) | Input::ConnectionError { .. } => self.close(outbox, id),
            _ => {}
        }
    }

    fn handle_message(&mut self, now: Time, outbox: &mut Outbox, id: ConnectionId, message: Bytes) {
        if let Some(count) = decode_mark(&message) {
            return self.handle_mark(id, count);
        }
        let Some(it) = self.connections.get_mut(&id) else { return };
        match BulkFrame::decode(message) {
            Ok(BulkFrame::Hello) if it.channel.unsent_bytes == 0 || !it.channel.is_ready() => {
                it.channel.handle_hello();
                it.send(outbox, vec![bulk::encode_hello_ack()]);
            }
            Ok(BulkFrame::HelloAck) => _ = it.channel.handle_hello_ack(),
            Ok(BulkFrame::Hello | BulkFrame::Unknown) => {}
            Ok(frame) if !it.is_outgoing && it.channel.has_received_hello() => {
                it.last_used = now;
                self.actions.push_back(ExtraAction::Received(id.device, frame));
            }
            Ok(_) | Err(_) => self.close(outbox, id),
        }
    }

    fn accept_offer(&mut self, now: Time, outbox: &mut Outbox, id: ConnectionId, bulk: ConnectionId, sdp: &str) {
        if id == bulk || id.generation != generation(id.generation >> 1, id.device, self.me) {
            return;
        }
        let incoming = || self.connections.iter().filter(|(_, it)| !it.is_outgoing);
        let has_room = incoming().count() < TOTAL_MAX
            && incoming().filter(|(other, _)| other.device == id.device).count() + 1 < CONNECTIONS_MAX;
        let is_admitted = has_room && self.offer_limiter.try_take(now, id.device, OFFER_RATE, 1).is_ok();
        let mut connection = Connection::new(now, id, bulk, false);
        match is_admitted.then(|| connection.take_description(sdp)).flatten() {
            Some(sdp) => {
                self.connections.insert(id, connection);
                outbox.push(Output::Link(LinkCommand::AcceptOffer { connection: id, sdp }));
            }
            None => self.signal(id, Kind::Close(wire::Goodbye {})),
        }
    }

    fn update_sender(&mut self, now: Now, outbox: &mut Outbox, bulk: ConnectionId) {
        let sender = self.senders.entry(bulk.device).or_insert_with(|| (Assignment::new(bulk), Growth::default()));
        sender.0.find_finished(now.time).into_iter().for_each(|id| self.close(outbox, id));

        let Some((assignment, growth)) = self.senders.get_mut(&bulk.device) else { return };
        let (mut wanted, mut is_changing) = (Vec::new(), false);
        for (id, it) in self.connections.iter().filter(|(_, it)| it.is_outgoing && it.bulk == bulk) {
            if it.channel.is_ready() {
                assignment.add(*id);
            }
            is_changing |= !it.channel.is_ready() || assignment.is_draining(*id);
            wanted.extend(Some(*id).filter(|id| !assignment.is_draining(*id)));
        }
        let (delivered_bytes, is_busy) = (assignment.delivered_bytes, assignment.is_busy());
        growth.update(now.time, Observation { delivered_bytes, is_busy, is_changing });

        wanted.iter().skip(growth.extra_connections()).for_each(|id| assignment.drain(*id));
        for _ in wanted.len()..growth.extra_connections() {
            if self.connections.values().filter(|it| it.is_outgoing).count() >= TOTAL_MAX {
                growth.handle_loss();
                continue;
            }
            // Wall time keeps the numbers of a restarted tab apart from its earlier ones.
            self.last_number = now.wall_ms.max(self.last_number + 1);
            let generation = generation(self.last_number, self.me, bulk.device);
            let id = ConnectionId { device: bulk.device, purpose: Purpose::Bulk, generation };
            self.connections.insert(id, Connection::new(now.time, id, bulk, true));
            outbox.push(Output::Link(LinkCommand::CreateOffer { connection: id, ice_restart: false }));
        }
        assignment.find_finished(now.time).into_iter().for_each(|id| self.close(outbox, id));
    }

    fn close(&mut self, outbox: &mut Outbox, id: ConnectionId) {
        let Some(connection) = self.connections.remove(&id) else { return };
        outbox.push(Output::Link(LinkCommand::Close(id)));
        self.signal(id, Kind::Close(wire::Goodbye {}));
        if let Some((assignment, growth)) = self.senders.get_mut(&id.device).filter(|_| connection.is_outgoing) {
            if !assignment.is_draining(id) {
                growth.handle_loss();
            }
            self.actions.push_back(ExtraAction::Sent(id.device, connection.channel.unsent_bytes));
            self.actions.extend(assignment.remove(id).into_iter().map(|request| ExtraAction::Lost(id.device, request)));
        }
    }

    fn signal(&mut self, id: ConnectionId, kind: Kind) {
        let signal = wire::ExtraConnection { generation: id.generation, kind: Some(kind) };
        self.actions.push_back(ExtraAction::Signal(id.device, signal));
    }
}

/// Returns the generation of a sender's connection. Its lowest bit tells the two directions of a link apart.
fn generation(number: u64, sender: DeviceId, receiver: DeviceId) -> u64 {
    EXTRA_GENERATION_BIT | number << 1 | u64::from(sender > receiver)
}

fn candidate_signal(Candidate { candidate, sdp_mid, sdp_mline_index }: Candidate) -> Kind {
    Kind::Candidate(wire::IceCandidate { candidate, sdp_mid, sdp_mline_index: sdp_mline_index.into() })
}

fn connection_of(input: &Input) -> Option<ConnectionId> {
    match input {
        Input::LocalDescription { connection, .. }
        | Input::LocalCandidate { connection, .. }
        | Input::ConnectionError { connection, .. }
        | Input::Connected { connection, .. }
        | Input::Disconnected(connection)
        | Input::Closed(connection)
        | Input::ChannelOpen(connection, _)
        | Input::Frame(connection, ..)
        | Input::Sent(connection, ..) => Some(*connection),
        _ => None,
    }
}
