//! Negotiates a connection, and passes datagrams between ICE, DTLS and SCTP.

use std::collections::VecDeque;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use rockpool_peer_core::ChannelId;
use rockpool_proto::limits::PEER_FRAME_BYTES_MAX;
use rockpool_sctp::{Association, Stats};
use rtc_ice::crypto::{RTCCryptoProvider, default_provider};
use rtc_shared::error::Error;

use super::address::Destination;
use super::channels::{ChannelEvent, Channels};
use super::checklist::{Addresses, Pair};
use super::description::{Description, Layout, LocalDescription, SCTP_PORT, Setup};
use super::dtls::{Handshake, Identity};
use super::gather::Inbound;
use super::ice::{Ice, IceEvent};
use super::io::{Request, ServerId, Transmit, Via};
use super::keys::random_bytes;
use super::record::{ALERT, OVERHEAD_BYTES, Records};
use super::session::Session;
use crate::error::LinkError;
use crate::path::Path;
use crate::servers::IceServer;
use crate::settings::SAME_HOST_PACKET_BYTES;

/// The largest IP packet that path MTU discovery tries between hosts.
const ETHERNET_MTU_BYTES: usize = 1500;

/// An ICE candidate in the form sent through signalling.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LinkCandidate {
    /// The candidate attribute (RFC 8839).
    pub candidate: String,
    /// The id of the candidate's SDP media section.
    pub sdp_mid: String,
    /// The index of the candidate's SDP media section.
    pub sdp_mline_index: u16,
}

/// An event for the application. See `LinkEvent`.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Event {
    Candidate(Option<LinkCandidate>),
    Connected([u8; 32]),
    Open { channel: ChannelId, frame_bytes_max: usize },
    Frame(ChannelId, Bytes),
    Disconnected,
    Closed(String),
}

/// The sizes that a connection starts with.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    /// A fixed SCTP packet size, instead of path MTU discovery.
    pub(crate) packet_bytes: Option<u32>,
    pub(crate) receive_window_bytes: usize,
    /// The window for senders that do not pace, which must fit into the socket's buffer.
    pub(crate) unpaced_receive_window_bytes: usize,
    /// The bytes under one key after which the connection ends, so that a new one takes its place.
    pub(crate) key_bytes_max: u64,
}

/// The peer, from its first description on.
struct Remote {
    description: Description,
    handshake: Handshake,
    /// Whether our ICE agent nominates the path.
    is_controlling: bool,
}

pub(crate) struct Connection {
    crypto: Arc<dyn RTCCryptoProvider>,
    limits: Limits,
    identity: Identity,
    session_id: u64,
    descriptions_made: u64,
    layout: Layout,
    /// Whether we made the first offer, and so open the channels.
    is_offerer: bool,
    awaits_answer: bool,
    ice: Ice,
    remote: Option<Remote>,
    session: Option<Session>,
    has_new_path: bool,
    has_reported_certificate: bool,
    events: VecDeque<Event>,
    /// Why the connection ended. It is reported after the frames that arrived before.
    closed: Option<String>,
}

impl Connection {
    pub(crate) fn new(now: Instant, limits: Limits) -> Result<Connection, LinkError> {
        let crypto = default_provider().map_err(|error| Error::Crypto(error.to_string()))?;
        Ok(Connection {
            limits,
            identity: Identity::generate(&*crypto)?,
            // RFC 8829 asks for a number below 2^63.
            session_id: u64::from_be_bytes(random_bytes(&*crypto)) >> 2,
            descriptions_made: 0,
            layout: Layout::default(),
            is_offerer: false,
            awaits_answer: false,
            ice: Ice::new(now, random_bytes(&*crypto)),
            remote: None,
            session: None,
            has_new_path: false,
            has_reported_certificate: false,
            events: VecDeque::new(),
            closed: None,
            crypto,
        })
    }

    /// Starts or restarts ICE. An offer or answer with the new credentials must follow.
    pub(crate) fn start_ice(&mut self, now: Instant, sockets: &[SocketAddr], servers: &[IceServer]) {
        self.events.retain(|event| !matches!(event, Event::Candidate(_)));
        self.ice.start(now, sockets, servers);
    }

    pub(crate) fn create_offer(&mut self) -> String {
        self.is_offerer |= self.remote.is_none();
        self.awaits_answer = true;
        self.describe(Setup::Either)
    }

    /// Returns whether ICE must be started before this offer is accepted, or an error if it cannot be accepted.
    pub(crate) fn offer_starts_ice(&self, offer: &Description) -> Result<bool, LinkError> {
        if self.awaits_answer {
            return Err(LinkError::refused("an offer, where an answer is expected"));
        }
        self.check_fingerprint(offer)?;
        Ok(!self.ice.has_remote_credentials(&offer.credentials))
    }

    pub(crate) fn accept_offer(&mut self, now: Instant, offer: Description) -> Result<String, LinkError> {
        self.layout = offer.layout.clone();
        let is_client = offer.setup != Setup::Active;
        let is_client = self.set_remote(now, offer, is_client)?;
        Ok(self.describe(if is_client { Setup::Active } else { Setup::Passive }))
    }

    pub(crate) fn apply_answer(&mut self, now: Instant, answer: Description) -> Result<(), LinkError> {
        if !self.awaits_answer {
            return Err(LinkError::refused("an answer, but no offer is open"));
        }
        self.check_fingerprint(&answer)?;
        self.awaits_answer = false;
        let is_client = answer.setup == Setup::Passive;
        self.set_remote(now, answer, is_client).map(drop)
    }

    fn check_fingerprint(&self, description: &Description) -> Result<(), LinkError> {
        match &self.remote {
            Some(remote) if remote.description.fingerprint != description.fingerprint => {
                Err(LinkError::refused("the certificate has changed"))
            }
            _ => Ok(()),
        }
    }

    /// Applies a description and returns whether we are the DTLS client. The first one fixes the roles.
    fn set_remote(&mut self, now: Instant, description: Description, is_client: bool) -> Result<bool, LinkError> {
        let (credentials, candidates) = (description.credentials.clone(), description.candidates.clone());
        let remote = match self.remote.take() {
            Some(remote) => remote,
            None => Remote {
                handshake: Handshake::new(self.crypto.clone(), &self.identity, is_client, description.fingerprint)?,
                is_controlling: self.is_offerer || description.is_ice_lite,
                description,
            },
        };
        let remote = self.remote.insert(remote);
        self.ice.set_remote(now, remote.is_controlling, credentials, &candidates);
        Ok(remote.handshake.is_client)
    }

    fn describe(&mut self, setup: Setup) -> String {
        self.descriptions_made += 1;
        let description = LocalDescription {
            session_id: self.session_id,
            version: self.descriptions_made,
            layout: &self.layout,
            credentials: &self.ice.newest().agent.local,
            fingerprint: self.identity.fingerprint,
            setup,
        };
        description.to_sdp()
    }

    pub(crate) fn add_candidate(&mut self, candidate: &str) -> Result<(), LinkError> {
        self.ice.add_candidate(candidate)
    }

    /// Answers [`Request::Resolve`], with no addresses if the lookup failed.
    pub(crate) fn handle_resolved(&mut self, now: Instant, server: ServerId, found: &[Destination]) {
        self.ice.update_all(|generation| generation.gatherer.handle_resolved(now, server, found));
    }

    /// Answers [`Request::FindRoute`].
    pub(crate) fn handle_route(&mut self, now: Instant, destination: Destination) {
        self.ice.update_all(|generation| generation.handle_route(now, destination));
    }

    /// Answers [`Request::ResolveLocal`].
    pub(crate) fn handle_local_name(&mut self, name: &str, address: Option<IpAddr>) {
        self.ice.update_all(|generation| generation.handle_local_name(name, address));
    }

    /// Reports that a send failed for lack of a route, or that a stream has ended.
    pub(crate) fn handle_unreachable(&mut self, via: Via) {
        self.ice.update_all(|generation| generation.gatherer.handle_unreachable(via));
    }

    /// Returns whether the driver must keep a socket open.
    pub(crate) fn needs_socket(&self, socket: SocketAddr) -> bool {
        self.ice.hosts().any(|host| host == socket)
            || self.ice.relay_routes().any(|via| matches!(via, Via::Socket { local, .. } if local == socket))
    }

    pub(crate) fn needs_stream(&self, server: ServerId) -> bool {
        self.ice.relay_routes().any(|via| via == Via::Stream(server))
    }

    /// Returns whether any allocation is held, or its release is unconfirmed.
    pub(crate) fn has_allocations(&self) -> bool {
        self.ice.relay_routes().next().is_some()
    }

    /// Returns why a TURN server granted no allocation.
    pub(crate) fn relay_failure(&self) -> Option<String> {
        self.ice.newest().gatherer.relay_failure.clone()
    }

    /// Handles a received datagram, which it may overwrite.
    pub(crate) fn handle_datagram(&mut self, now: Instant, via: Via, datagram: &mut [u8]) {
        if self.closed.is_some() {
            // The release of an allocation may have to be repeated with a new nonce.
            self.ice.handle_server_datagram(now, via, datagram);
            return;
        }
        match via {
            Via::Socket { local, remote } if is_dtls(datagram) => self.handle_dtls(now, (local, remote), datagram),
            _ => match (self.ice.handle_server_datagram(now, via, datagram), via) {
                (Inbound::Relayed { local, remote, mut bytes }, _) if is_dtls(&bytes) => {
                    self.handle_dtls(now, (local, remote), &mut bytes);
                }
                (Inbound::Relayed { local, remote, bytes }, _) => self.ice.handle_stun(now, (local, remote), &bytes),
                (Inbound::Other, Via::Socket { local, remote }) => self.ice.handle_stun(now, (local, remote), datagram),
                (Inbound::Handled | Inbound::Other, _) => {}
            },
        }
    }

    fn handle_dtls(&mut self, now: Instant, addresses: Addresses, datagram: &mut [u8]) {
        if let Some(session) = &mut self.session {
            let contents = session.handle_datagram(now, datagram);
            if contents.is_authentic {
                self.ice.handle_data(now, addresses);
            }
            if !contents.has_handshake {
                return;
            }
        }
        // Handshake records are not authenticated, so they are taken only from the peer's candidates.
        let Some(peer) = self.remote.as_mut().filter(|_| self.ice.knows_pair(addresses)) else { return };
        match peer.handshake.handle_datagram(now, datagram) {
            // From here on, the library only repeats its last flight.
            _ if self.session.is_some() => {}
            Ok(progress) => {
                self.session = progress.records.and_then(|records| self.start_session(now, records));
                if let Some(session) = &mut self.session {
                    progress.early_data.iter().for_each(|it| session.channels.sctp.handle_packet(Duration::ZERO, it));
                }
            }
            Err(reason) => self.close(now, &reason),
        }
    }

    fn start_session(&self, now: Instant, records: Records) -> Option<Session> {
        let remote = self.remote.as_ref()?;
        let mut config = rockpool_sctp::Config::default();
        (config.local_port, config.remote_port) = (SCTP_PORT, remote.description.sctp_port);
        config.max_receive_message_bytes = PEER_FRAME_BYTES_MAX;
        config.receive_window_bytes = self.limits.receive_window_bytes;
        config.unpaced_receive_window_bytes = self.limits.unpaced_receive_window_bytes;
        config.max_packet_bytes = self.limits.packet_bytes.unwrap_or(SAME_HOST_PACKET_BYTES) as usize;
        if self.limits.packet_bytes.is_some() {
            config.base_packet_bytes = config.max_packet_bytes;
        }
        let mut channels = Channels::new(Association::new(config, random_bytes(&*self.crypto)));
        channels.sctp.set_max_packet_bytes(self.ice.pair().map_or(0, |pair| self.probed_packet_bytes_max(pair)));
        // Both sides start the association (RFC 8841, section 9.3).
        channels.sctp.connect(Duration::ZERO);
        if self.is_offerer {
            channels.open(Duration::ZERO, remote.handshake.is_client);
        }
        Some(Session::new(now, records, channels))
    }

    /// Returns the largest SCTP packet to probe for, or 0 for no probing.
    fn probed_packet_bytes_max(&self, pair: Pair) -> usize {
        // A TURN server fragments what it forwards, so a probe would pass whatever the path's MTU is.
        if pair.is_relayed() {
            return 0;
        }
        let is_same_host = self.remote.as_ref().is_some_and(|remote| remote.description.is_same_host);
        if is_same_host && self.ice.hosts().any(|own| own.ip() == pair.remote.address.ip()) {
            return SAME_HOST_PACKET_BYTES as usize;
        }
        let ip_and_udp_bytes = if pair.remote.address.is_ipv4() { 28 } else { 48 };
        ETHERNET_MTU_BYTES - ip_and_udp_bytes - OVERHEAD_BYTES
    }

    /// Passes each layer's outputs on to the next.
    fn advance(&mut self, now: Instant) {
        while let Some(event) = self.ice.poll_event(now) {
            match event {
                _ if self.closed.is_some() => {}
                IceEvent::Candidate(found) => self.events.push_back(Event::Candidate(found.map(|candidate| {
                    let (sdp_mid, sdp_mline_index) = (self.layout.data_mid().to_owned(), self.layout.data_index);
                    LinkCandidate { candidate, sdp_mid, sdp_mline_index }
                }))),
                IceEvent::Connected => self.handle_new_path(now),
                IceEvent::Selected => self.has_new_path = true,
                IceEvent::Disconnected if self.events.back() == Some(&Event::Disconnected) => {}
                IceEvent::Disconnected => self.events.push_back(Event::Disconnected),
                IceEvent::Failed => self.close(now, "no path to the other device works"),
            }
        }
        self.send_handshake(now);
        self.session.iter_mut().for_each(|session| session.limit_key_use(now, self.limits.key_bytes_max));
        if let Some(reason) = self.session.as_mut().and_then(Session::poll_closed) {
            self.close(now, &reason);
        }
    }

    fn send_handshake(&mut self, now: Instant) {
        let (Some(remote), Some(_)) = (&mut self.remote, self.ice.pair()) else { return };
        while let Some(datagram) = remote.handshake.poll_datagram() {
            // After the handshake the library sees only unauthenticated records, and those must not end the link.
            if self.session.is_none() || datagram.first() != Some(&ALERT) {
                self.ice.send(now, &datagram);
            }
        }
    }

    fn handle_new_path(&mut self, now: Instant) {
        let Some(pair) = self.ice.pair() else { return };
        let packet_bytes_max = self.probed_packet_bytes_max(pair);
        if let Some(session) = &mut self.session {
            let clock = session.clock(now);
            session.channels.sctp.set_max_packet_bytes(packet_bytes_max);
            session.channels.sctp.handle_path_change(clock);
        } else if let Some(Err(reason)) = self.remote.as_mut().map(|remote| remote.handshake.start(now)) {
            self.close(now, &reason);
        }
    }

    /// Ends the connection, and queues the datagrams that tell the peer and the TURN servers.
    pub(crate) fn close(&mut self, now: Instant, reason: &str) {
        if self.closed.is_some() {
            return;
        }
        self.closed = Some(reason.to_owned());
        // A failed handshake leaves an alert to send.
        self.send_handshake(now);
        if let Some(session) = &mut self.session {
            for datagram in session.close(now) {
                self.ice.send(now, &datagram);
            }
        }
        self.ice.close(now);
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.closed.is_some()
    }

    /// Queues a frame on an open channel.
    pub(crate) fn send(&mut self, now: Instant, channel: ChannelId, frame: Bytes) {
        if let Some(session) = &mut self.session {
            session.channels.send(session.clock(now), channel, frame);
        }
    }

    pub(crate) fn is_channel_closed(&self, channel: ChannelId) -> bool {
        self.is_closed() || self.session.as_ref().is_some_and(|session| session.channels.is_closed(channel))
    }

    pub(crate) fn unsent_bytes(&self, channel: ChannelId) -> usize {
        self.session.as_ref().map_or(0, |session| session.channels.unsent_bytes(channel))
    }

    pub(crate) fn has_unacknowledged(&self) -> bool {
        self.stats().is_some_and(|stats| stats.unsent_bytes + stats.unacked_bytes > 0)
    }

    /// Returns the association's measurements, once it exists.
    pub(crate) fn stats(&self) -> Option<Stats> {
        Some(self.session.as_ref()?.channels.sctp.stats())
    }

    /// Sets the receive window for a sender that paces.
    pub(crate) fn set_receive_window(&mut self, bytes: usize) {
        if let Some(session) = &mut self.session {
            session.channels.sctp.set_receive_window(bytes);
        }
    }

    pub(crate) fn path(&self) -> Option<Path> {
        self.ice.path()
    }

    /// Returns whether ICE has found a path since the last call.
    pub(crate) fn take_new_path(&mut self) -> bool {
        std::mem::take(&mut self.has_new_path)
    }

    pub(crate) fn poll_request(&mut self) -> Option<Request> {
        self.ice.poll_request()
    }

    /// Returns the next event. The driver stops after `Closed`, and pauses to apply back-pressure.
    pub(crate) fn poll_event(&mut self, now: Instant) -> Option<Event> {
        self.advance(now);
        if let Some(event) = self.events.pop_front() {
            return Some(event);
        }
        let event = self.session.as_mut().and_then(|session| session.channels.poll_event(session.clock(now)));
        match event.zip(self.remote.as_ref()) {
            Some((ChannelEvent::Frame(channel, frame), _)) => return Some(Event::Frame(channel, frame)),
            Some((ChannelEvent::Open(channel), Remote { description, .. })) => {
                if !std::mem::replace(&mut self.has_reported_certificate, true) {
                    self.events.push_back(Event::Connected(description.fingerprint));
                }
                let frame_bytes_max = description.message_bytes_max.min(PEER_FRAME_BYTES_MAX);
                self.events.push_back(Event::Open { channel, frame_bytes_max });
                return self.events.pop_front();
            }
            Some((ChannelEvent::Closed, _)) => self.close(now, "the other device closed the channel"),
            None => {}
        }
        self.closed.clone().map(Event::Closed)
    }

    /// Writes the next datagrams to the start of `buffer`, which must have `TRANSMIT_BUFFER_BYTES`.
    pub(crate) fn poll_transmit(&mut self, now: Instant, buffer: &mut [u8]) -> Option<Transmit> {
        self.advance(now);
        loop {
            if let Some((via, datagram)) = self.ice.poll_datagram() {
                let bytes = datagram.len();
                buffer[..bytes].copy_from_slice(&datagram);
                return Some(Transmit { via, bytes, segment_bytes: bytes, may_wait: false });
            }
            let (session, pair) = self.session.as_mut().zip(self.ice.pair())?;
            if !pair.local.is_relayed() {
                let (bytes, segment_bytes) = session.poll_batch(now, buffer)?;
                let via = Via::Socket { local: pair.local.address, remote: pair.remote.address };
                return Some(Transmit { via, bytes, segment_bytes, may_wait: !self.ice.is_checking() });
            }
            let bytes = session.poll_record(now, buffer)?;
            self.ice.send(now, &buffer[..bytes]);
        }
    }

    pub(crate) fn handle_timeout(&mut self, now: Instant) {
        self.advance(now);
        if self.ice.pair().is_none() {
            return;
        }
        if let Some(session) = &mut self.session {
            let clock = session.clock(now);
            session.channels.sctp.handle_timeout(clock);
        } else if let Some(Err(reason)) = self.remote.as_mut().map(|remote| remote.handshake.handle_timeout(now)) {
            self.close(now, &reason);
        }
    }

    /// Returns when to call `handle_timeout`. The timers of DTLS and SCTP rest while there is no path.
    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        let above_ice = self.ice.pair().and_then(|_| match &self.session {
            Some(session) => session.poll_timeout(),
            None => self.remote.as_ref()?.handshake.poll_timeout(),
        });
        self.ice.poll_timeout().into_iter().chain(above_ice).min()
    }
}

/// Tells DTLS from STUN and TURN by the first byte (RFC 7983).
fn is_dtls(datagram: &[u8]) -> bool {
    matches!(datagram.first(), Some(20..=63))
}
