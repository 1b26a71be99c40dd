//! Gathers local ICE candidates from sockets, STUN servers and TURN servers, and keeps the TURN allocations.
//!
//! Host candidates are ready at once. Each server adds its candidates when its name is resolved and it has answered,
//! so a slow resolver or a dead server delays nothing else. A server is asked from one socket per address family.

use std::collections::{BTreeSet, VecDeque};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::{Duration, Instant};

use rockpool_proto::stun::{self, AnswerFrom, Binding};
use rtc_ice::candidate::candidate_host::CandidateHostConfig;
use rtc_ice::candidate::candidate_relay::CandidateRelayConfig;
use rtc_ice::candidate::candidate_server_reflexive::CandidateServerReflexiveConfig;
use rtc_ice::candidate::{Candidate, CandidateConfig, CandidateType};
use rtc_stun::message::TransactionId;

use super::address::{Destination, is_virtual};
use super::checklist::{End, Pair};
use super::io::{Datagram, Request, ServerId, Via};
use super::relay::{Relay, RelayEvent};
use crate::servers::{Endpoint, IceServer, IceTransport};

/// The head start of each transport to a TURN server over the next, in the order UDP, TCP, TLS.
const NEXT_TRANSPORT_DELAY: Duration = Duration::from_millis(400);
/// The wait for the first answer of a STUN server. It doubles with each attempt.
const BINDING_TIMEOUT: Duration = Duration::from_millis(250);
const BINDING_ATTEMPTS_MAX: u32 = 5;
/// If a server has not answered the routing table's choice after this long, so many other sockets try it.
const OTHER_SOCKETS_DELAY: Duration = Duration::from_millis(600);
const OTHER_SOCKETS_MAX: usize = 3;
/// The time after which gathering is reported as complete, whatever is still outstanding.
const GATHERING_TIMEOUT: Duration = Duration::from_secs(10);
/// The host candidates of each address family that are signalled at once. A peer accepts only 64 candidates, and the
/// relayed ones come last. Other sockets follow when a route leads through them, while there are fewer than the second
/// number of candidates.
const FIRST_HOSTS_MAX: usize = 16;
const HOSTS_MAX: usize = 40;
const REDIRECTS_MAX: u32 = 3;

pub(super) enum Gathered {
    Candidate(Box<Candidate>),
    Complete,
}

/// What a received datagram turned out to be.
pub(super) enum Inbound {
    /// A message of a server, which has been handled.
    Handled,
    /// A peer's datagram to the relayed address `local`.
    Relayed { local: SocketAddr, remote: SocketAddr, bytes: Vec<u8> },
    /// Not from a server.
    Other,
}

#[derive(Clone)]
struct Server {
    endpoint: Endpoint,
    account: IceServer,
    state: ServerState,
    /// The number of redirects that led here.
    redirects: u32,
}

#[derive(Clone, Copy, PartialEq)]
enum ServerState {
    Resolving,
    ConnectsAt(Instant),
    Done,
}

/// A STUN Binding request that has no answer yet.
struct PendingBinding {
    id: TransactionId,
    via: Via,
    attempts: u32,
    due: Instant,
}

/// The gathering of one ICE generation. The default one does nothing.
#[derive(Default)]
pub(super) struct Gatherer {
    pub(super) generation: u64,
    pub(super) hosts: Vec<End>,
    servers: Vec<Server>,
    bindings: Vec<PendingBinding>,
    relays: Vec<Relay>,
    pub(super) candidates: Vec<Candidate>,
    /// Why the last allocation that failed did so.
    pub(super) relay_failure: Option<String>,
    /// `None` once completion has been reported.
    deadline: Option<Instant>,
    pub(super) gathered: VecDeque<Gathered>,
    pub(super) requests: VecDeque<Request>,
    datagrams: VecDeque<Datagram>,
}

impl Gatherer {
    pub(super) fn start(now: Instant, generation: u64, sockets: &[SocketAddr], accounts: &[IceServer]) -> Gatherer {
        let hosts = sockets.iter().enumerate().map(|(rank, it)| End::local(*it, CandidateType::Host, rank)).collect();
        let mut this = Gatherer { generation, hosts, deadline: Some(now + GATHERING_TIMEOUT), ..Gatherer::default() };
        for is_ipv4 in [true, false] {
            let family = sockets.iter().filter(|socket| socket.is_ipv4() == is_ipv4);
            family.take(FIRST_HOSTS_MAX).for_each(|socket| this.signal_host(*socket));
        }
        let relays = accounts.iter().flat_map(IceServer::endpoints).filter(|endpoint| endpoint.relays);
        let carriers: BTreeSet<_> = relays.map(|endpoint| endpoint.carrier).collect();
        for account in accounts {
            for endpoint in account.endpoints() {
                let state = match endpoint.carrier {
                    _ if this.servers.iter().any(|known| known.endpoint == endpoint) => continue,
                    IceTransport::Udp => {
                        this.requests.push_back(Request::Resolve(this.id(this.servers.len()), endpoint.clone()));
                        ServerState::Resolving
                    }
                    _ if !endpoint.relays => continue,
                    it => ServerState::ConnectsAt(now + NEXT_TRANSPORT_DELAY * carriers.range(..it).count() as u32),
                };
                this.servers.push(Server { endpoint, account: account.clone(), state, redirects: 0 });
            }
        }
        this
    }

    fn id(&self, index: usize) -> ServerId {
        ServerId { generation: self.generation, index }
    }

    /// Returns whether any server can tell us our public address. Every TURN server over UDP can.
    pub(super) fn has_stun(&self) -> bool {
        self.servers.iter().any(|server| server.endpoint.carrier == IceTransport::Udp)
    }

    /// Returns the transport to the server of a relayed address, or `None` for any other address.
    pub(super) fn relay_carrier(&self, local: SocketAddr) -> Option<IceTransport> {
        let relay = self.relays.iter().find(|relay| relay.address == Some(local))?;
        Some(self.servers[relay.server.index].endpoint.carrier)
    }

    /// Returns the sockets and streams that lead to an allocation.
    pub(super) fn relay_routes(&self) -> impl Iterator<Item = Via> {
        self.relays.iter().map(|relay| relay.via)
    }

    /// Returns the sockets to try towards a destination, the best first, and makes sure that the peer knows that one.
    pub(super) fn choose_sockets(&mut self, destination: Destination) -> Vec<SocketAddr> {
        let sockets = destination.reachable_from(&Vec::from_iter(self.hosts.iter().map(|host| host.address)));
        sockets.first().into_iter().for_each(|best| self.signal_host(*best));
        sockets
    }

    fn signal_host(&mut self, socket: SocketAddr) {
        let host = self.hosts.iter().find(|host| host.address == socket);
        if let Some(&host) = host.filter(|_| self.candidates.len() < HOSTS_MAX) {
            self.add_candidate(host, socket);
        }
    }

    fn add_candidate(&mut self, End { address, kind, priority }: End, base: SocketAddr) {
        let (network, port, address) = ("udp".to_owned(), address.port(), address.ip().to_string());
        let base_config = CandidateConfig { network, address, port, priority, component: 1, ..Default::default() };
        let (rel_addr, rel_port, url) = (base.ip().to_string(), base.port(), None);
        let candidate = match kind {
            CandidateType::Host => CandidateHostConfig { base_config, ..Default::default() }.new_candidate_host(),
            CandidateType::Relay => CandidateRelayConfig { base_config, rel_addr, rel_port, url }.new_candidate_relay(),
            _ => {
                CandidateServerReflexiveConfig { base_config, rel_addr, rel_port, url }.new_candidate_server_reflexive()
            }
        };
        match candidate {
            Ok(candidate) if self.candidates.iter().any(|known| known.equal(&candidate)) => {}
            Ok(candidate) => {
                self.candidates.push(candidate.clone());
                self.gathered.push_back(Gathered::Candidate(Box::new(candidate)));
            }
            Err(error) => tracing::debug!(%error, "cannot build a local ICE candidate"),
        }
    }

    /// Starts on a server whose lookup has ended. `found` is empty if it failed.
    pub(super) fn handle_resolved(&mut self, now: Instant, id: ServerId, found: &[Destination]) {
        let server = self.servers.get_mut(id.index).filter(|_| id.generation == self.generation);
        let Some(server) = server.filter(|server| server.state == ServerState::Resolving) else { return };
        server.state = ServerState::Done;
        let relays = server.endpoint.relays;
        for is_ipv4 in [true, false] {
            let Some(&destination) = found.iter().find(|it| it.address.is_ipv4() == is_ipv4) else { continue };
            for (rank, local) in self.choose_sockets(destination).into_iter().enumerate().take(1 + OTHER_SOCKETS_MAX) {
                let via = Via::Socket { local, remote: destination.address };
                if !self.bindings.iter().any(|binding| binding.via == via) {
                    let due = if rank == 0 { now } else { now + OTHER_SOCKETS_DELAY };
                    self.bindings.push(PendingBinding { id: TransactionId::new(), via, attempts: 0, due });
                }
                if relays && rank == 0 {
                    self.allocate(now, id, via);
                }
            }
        }
    }

    fn allocate(&mut self, now: Instant, id: ServerId, via: Via) {
        if !self.relays.iter().any(|relay| relay.via == via) {
            self.relays.push(Relay::allocate(now, id, via, self.servers[id.index].account.clone()));
        }
    }

    /// Gives up on a server that cannot be reached. An allocation over UDP survives, since the route may come back.
    pub(super) fn handle_unreachable(&mut self, via: Via) {
        self.bindings.retain(|binding| binding.via != via);
        self.relays.retain(|relay| relay.via != via || (relay.address.is_some() && matches!(via, Via::Socket { .. })));
    }

    pub(super) fn handle_datagram(&mut self, now: Instant, via: Via, datagram: &[u8]) -> Inbound {
        if let Via::Socket { local, remote } = via
            && !self.bindings.is_empty()
            && let Some(Binding { id, mapped, .. }) = Binding::read(datagram)
            && let Some(index) = self.bindings.iter().position(|binding| binding.id.0 == id && binding.via == via)
        {
            self.bindings.swap_remove(index);
            self.add_candidate(End::local(mapped, CandidateType::ServerReflexive, self.candidates.len()), local);
            // This socket reaches the server, so no other has to.
            let is_same_server = |via| matches!(via, Via::Socket { remote: other, .. } if other == remote);
            self.bindings.retain(|binding| binding.attempts > 0 || !is_same_server(binding.via));
            if let Some(relay) = self.relays.iter_mut().find(|it| is_same_server(it.via) && !it.has_answered()) {
                relay.via = via;
            }
            return Inbound::Handled;
        }
        let Some(relay) = self.relays.iter_mut().find(|relay| relay.via == via) else { return Inbound::Other };
        match relay.handle_datagram(now, datagram).zip(relay.address) {
            Some(((remote, bytes), local)) => Inbound::Relayed { local, remote, bytes },
            None => Inbound::Handled,
        }
    }

    /// Queues a datagram from a socket, or through the TURN server of a relayed address.
    pub(super) fn send(&mut self, now: Instant, pair: Pair, datagram: &[u8]) {
        let (local, remote) = pair.addresses();
        if !pair.local.is_relayed() {
            self.datagrams.push_back((Via::Socket { local, remote }, datagram.into()));
        } else if let Some(relay) = self.relays.iter_mut().find(|relay| relay.address == Some(local)) {
            relay.send(now, remote, datagram);
        }
    }

    /// Stops gathering, and gives up all sockets and allocations but those with these addresses.
    pub(super) fn release_except(&mut self, now: Instant, kept: &[SocketAddr]) {
        self.bindings.clear();
        self.servers.iter_mut().for_each(|server| server.state = ServerState::Done);
        self.hosts.retain(|host| kept.contains(&host.address));
        let unused = self.relays.iter_mut().filter(|relay| relay.address.is_none_or(|it| !kept.contains(&it)));
        unused.for_each(|relay| relay.release(now));
    }

    /// Returns whether no allocation is left, and nothing waits to be sent.
    pub(super) fn is_idle(&self) -> bool {
        self.relays.is_empty() && self.datagrams.is_empty()
    }

    pub(super) fn poll_datagram(&mut self) -> Option<Datagram> {
        let relayed = || self.relays.iter_mut().find_map(|relay| Some((relay.via, relay.datagrams.pop_front()?)));
        self.datagrams.pop_front().or_else(relayed)
    }

    /// Does what is due. No stream is opened once a pair works.
    pub(super) fn advance(&mut self, now: Instant, has_valid_pair: bool) {
        self.bindings.retain(|binding| now < binding.due || binding.attempts < BINDING_ATTEMPTS_MAX);
        for binding in self.bindings.iter_mut().filter(|binding| binding.due <= now) {
            self.datagrams.push_back((binding.via, stun::request(binding.id.0, AnswerFrom::Same)));
            binding.due = now + BINDING_TIMEOUT * (1 << binding.attempts);
            binding.attempts += 1;
        }
        (0..self.relays.len()).rev().for_each(|index| self.advance_relay(now, index));
        for index in 0..self.servers.len() {
            if matches!(self.servers[index].state, ServerState::ConnectsAt(at) if at <= now) {
                self.servers[index].state = ServerState::Done;
                // An allocation elsewhere is not enough: a node's relay reaches only its own clients.
                let host = |index: usize| &self.servers[index].endpoint.host;
                let is_served = |relay: &Relay| relay.address.is_some() && host(relay.server.index) == host(index);
                if !has_valid_pair && !self.relays.iter().any(is_served) {
                    self.open_stream(now, self.id(index), None);
                }
            }
        }
        let is_finished = self.bindings.is_empty()
            && self.servers.iter().all(|server| server.state == ServerState::Done)
            && self.relays.iter().all(|relay| relay.address.is_some());
        self.gathered.extend(self.deadline.take_if(|at| is_finished || *at <= now).map(|_| Gathered::Complete));
    }

    fn open_stream(&mut self, now: Instant, id: ServerId, address: Option<SocketAddr>) {
        self.requests.push_back(Request::OpenStream(id, self.servers[id.index].endpoint.clone(), address));
        self.allocate(now, id, Via::Stream(id));
    }

    /// Handles a relay's timers and events, and removes it if it has ended.
    fn advance_relay(&mut self, now: Instant, index: usize) {
        self.relays[index].advance(now);
        let Relay { server, via, .. } = self.relays[index];
        while let Some(event) = self.relays[index].events.pop_front() {
            let outcome = match event {
                RelayEvent::Allocated(address) => {
                    let rank = ((self.servers[server.index].endpoint.carrier as usize) << 8) + self.candidates.len();
                    let base =
                        if let Via::Socket { local, .. } = via { local } else { (Ipv4Addr::UNSPECIFIED, 0).into() };
                    self.add_candidate(End::local(address, CandidateType::Relay, rank), base);
                    continue;
                }
                RelayEvent::Redirected(to, name) => self.follow_redirect(now, index, to, name),
                RelayEvent::Failed(reason) => Err(reason),
                RelayEvent::Released => Ok(()),
            };
            if let Err(reason) = outcome {
                tracing::info!(
                    reason,
                    server = self.servers[server.index].endpoint.url(),
                    "a TURN server does not relay"
                );
                self.relay_failure = Some(reason);
            }
            self.relays.remove(index);
            return;
        }
    }

    /// Asks the server that a relay's server has named, over the same transport (RFC 8489, section 10).
    fn follow_redirect(
        &mut self,
        now: Instant,
        index: usize,
        to: SocketAddr,
        name: Option<String>,
    ) -> Result<(), String> {
        let Relay { server, via, .. } = self.relays[index];
        let mut server = self.servers[server.index].clone();
        let (ip, host) = (to.ip(), &server.endpoint.host);
        let is_on_this_host = host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
        if ip.is_unspecified() || ip.is_multicast() || is_virtual(to) || (ip.is_loopback() && !is_on_this_host) {
            return Err(format!("it redirects to {to}, where no server can be"));
        }
        if server.redirects == REDIRECTS_MAX || matches!(via, Via::Socket { remote, .. } if remote == to) {
            return Err("its redirects do not end".into());
        }
        server.redirects += 1;
        if let Some(name) = name.filter(|_| server.endpoint.carrier == IceTransport::Tls) {
            server.endpoint.host = name;
        }
        let id = self.id(self.servers.len());
        self.servers.push(server);
        match via {
            Via::Socket { local, .. } => self.allocate(now, id, Via::Socket { local, remote: to }),
            Via::Stream(_) => self.open_stream(now, id, Some(to)),
        }
        Ok(())
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        let streams = self.servers.iter().filter_map(|server| match server.state {
            ServerState::ConnectsAt(at) => Some(at),
            _ => None,
        });
        let bindings = self.bindings.iter().map(|binding| binding.due);
        streams.chain(bindings).chain(self.relays.iter().filter_map(Relay::poll_timeout)).chain(self.deadline).min()
    }
}
