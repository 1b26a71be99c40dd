//! Two connections on a simulated network, in virtual time.

mod cases;
mod paths;
mod turn_server;

use std::collections::{BTreeSet, VecDeque};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use bytes::Bytes;
use rockpool_base::Rng;
use rockpool_peer_core::ChannelId;

use self::turn_server::TurnServer;
use super::address::is_virtual;
use super::*;
use crate::servers::IceServer;

const FRAME_BYTES: usize = 50_000;
const BITS_PER_SECOND: u64 = 100_000_000;
const ONE_WAY_DELAY: Duration = Duration::from_millis(15);
const QUEUE_DELAY_MAX: Duration = Duration::from_millis(30);
const IP_AND_UDP_BYTES: usize = 28;

struct End {
    connection: Connection,
    /// The socket that has a route.
    address: SocketAddr,
    /// Sockets that lead nowhere, such as those on Docker's bridges.
    dead_ends: Vec<SocketAddr>,
    blocks_udp: bool,
    /// The open streams, and where they lead.
    streams: Vec<(ServerId, SocketAddr)>,
    datagrams_sent: usize,
    servers: Vec<IceServer>,
    /// Events other than candidates and frames.
    events: Vec<Event>,
    candidates: Vec<Option<String>>,
    /// The lookups of names, which the test answers.
    requests: Vec<Request>,
    frames_received: usize,
    frames_sent: usize,
    frames_to_send: usize,
    /// Signals this name instead of its address, as a browser does.
    local_name: Option<&'static str>,
    /// If set, the only addresses that its firewall lets in: those that it has sent to.
    firewall: Option<BTreeSet<SocketAddr>>,
    /// Datagrams on their way here, with their arrival time.
    incoming: VecDeque<(Instant, Via, Vec<u8>)>,
    uplink_free_at: Instant,
}

impl End {
    fn new(now: Instant, address: &str, key_bytes_max: u64) -> End {
        let limits = Limits {
            packet_bytes: None,
            receive_window_bytes: 8 << 20,
            unpaced_receive_window_bytes: 1 << 20,
            key_bytes_max,
        };
        End {
            connection: Connection::new(now, limits).unwrap(),
            address: address.parse().unwrap(),
            dead_ends: Vec::new(),
            blocks_udp: false,
            streams: Vec::new(),
            datagrams_sent: 0,
            servers: Vec::new(),
            events: Vec::new(),
            candidates: Vec::new(),
            requests: Vec::new(),
            frames_received: 0,
            frames_sent: 0,
            frames_to_send: 0,
            local_name: None,
            firewall: None,
            incoming: VecDeque::new(),
            uplink_free_at: now,
        }
    }

    fn start_ice(&mut self, now: Instant) {
        self.connection.start_ice(now, &[&self.dead_ends[..], &[self.address]].concat(), &self.servers);
    }

    fn can_use(&self, via: Via) -> bool {
        match via {
            Via::Socket { local, .. } => local.ip() == self.address.ip() && !self.blocks_udp,
            Via::Stream(_) => true,
        }
    }

    fn answer_requests(&mut self, now: Instant) {
        let route = |address| Destination { address, source: Some(self.address.ip()) };
        while let Some(request) = self.connection.poll_request() {
            match request {
                Request::FindRoute(address) => self.connection.handle_route(now, route(address)),
                Request::Resolve(id, endpoint) if endpoint.host == turn_server::NAME => {
                    self.connection.handle_resolved(now, id, &turn_server::addresses().map(route));
                }
                Request::OpenStream(id, _, at) => self.streams.push((id, at.unwrap_or(turn_server::addresses()[0]))),
                other => self.requests.push(other),
            }
        }
    }

    fn is_open(&self) -> bool {
        self.events.iter().filter(|event| matches!(event, Event::Open { .. })).count() == 2
    }

    fn closed(&self) -> Option<&str> {
        match self.events.last()? {
            Event::Closed(reason) => Some(reason),
            _ => None,
        }
    }
}

fn frame(number: usize) -> Bytes {
    number.to_be_bytes().repeat(FRAME_BYTES / size_of::<usize>()).into()
}

struct Network {
    now: Instant,
    /// The offerer and the answerer.
    ends: [End; 2],
    server: TurnServer,
    has_direct_path: bool,
    rng: Rng,
    loss_permille: u64,
    mtu_bytes: usize,
    /// The most datagrams in one transmission.
    batch_max: usize,
    buffer: Vec<u8>,
}

impl Network {
    fn new() -> Network {
        Network::with_key_limit(KEY_BYTES_MAX)
    }

    /// Gives only the answerer this limit.
    fn with_key_limit(bytes: u64) -> Network {
        let now = Instant::now();
        let ends = [End::new(now, "192.0.2.1:1000", u64::MAX / 2), End::new(now, "192.0.2.2:2000", bytes)];
        let (rng, buffer) = (Rng::new(1, "network"), vec![0; TRANSMIT_BUFFER_BYTES]);
        let server = TurnServer::default();
        Network {
            now,
            ends,
            server,
            has_direct_path: true,
            rng,
            loss_permille: 0,
            mtu_bytes: 1500,
            batch_max: 0,
            buffer,
        }
    }

    fn connected() -> Network {
        let mut network = Network::new();
        network.negotiate(|_, sdp| sdp);
        network.run_until_open();
        network
    }

    /// Exchanges descriptions, each of which passes through `edit` with the index of its author.
    fn negotiate(&mut self, edit: impl Fn(usize, String) -> String) {
        let (now, [offerer, answerer]) = (self.now, &mut self.ends);
        offerer.start_ice(now);
        let offer = Description::parse(&edit(0, offerer.connection.create_offer())).unwrap();
        assert!(answerer.connection.offer_starts_ice(&offer).unwrap());
        answerer.start_ice(now);
        let answer = edit(1, answerer.connection.accept_offer(now, offer).unwrap());
        offerer.connection.apply_answer(now, Description::parse(&answer).unwrap()).unwrap();
    }

    fn run_until_open(&mut self) -> Duration {
        self.run_until(|ends| ends.iter().all(End::is_open))
    }

    /// Sends this many more frames from the offerer, and returns how long they take.
    fn transfer(&mut self, frames: usize) -> Duration {
        self.ends[0].frames_to_send += frames;
        self.run_until(|ends| ends[1].frames_received == ends[0].frames_to_send)
    }

    fn run_for(&mut self, duration: Duration) {
        let end = self.now + duration;
        while self.now < end {
            self.step();
        }
    }

    fn run_until(&mut self, is_done: impl Fn(&[End; 2]) -> bool) -> Duration {
        let start = self.now;
        while !is_done(&self.ends) {
            assert!(self.now < start + Duration::from_secs(60), "{:?}", self.ends.each_ref().map(|end| &end.events));
            self.step();
        }
        self.now - start
    }

    /// Advances by a millisecond, which is the resolution of the real driver's timer.
    fn step(&mut self) {
        self.now += Duration::from_millis(1);
        for side in [0, 1] {
            self.receive(side);
            self.handle_events(side);
            self.transmit(side);
        }
    }

    fn receive(&mut self, side: usize) {
        let (now, end) = (self.now, &mut self.ends[side]);
        while let Some((_, via, mut datagram)) = end.incoming.pop_front_if(|(arrival, ..)| *arrival <= now) {
            let is_open = match via {
                Via::Socket { local, remote } => {
                    end.connection.needs_socket(local) && end.firewall.as_ref().is_none_or(|it| it.contains(&remote))
                }
                Via::Stream(id) => end.connection.needs_stream(id),
            };
            if is_open && end.can_use(via) {
                end.connection.handle_datagram(now, via, &mut datagram);
            }
        }
        if end.connection.poll_timeout().is_some_and(|due| due <= now) {
            end.connection.handle_timeout(now);
        }
    }

    fn handle_events(&mut self, side: usize) {
        let [end, other] = self.ends.get_disjoint_mut([side, 1 - side]).unwrap();
        while end.closed().is_none()
            && let Some(event) = end.connection.poll_event(self.now)
        {
            match event {
                Event::Candidate(found) => {
                    if let Some(LinkCandidate { candidate, .. }) = &found {
                        let address = end.address.ip().to_string();
                        let signalled = candidate.replace(&address, end.local_name.unwrap_or(&address));
                        other.connection.add_candidate(&signalled).unwrap();
                    }
                    end.candidates.push(found.map(|found| found.candidate));
                }
                Event::Frame(channel, received) => {
                    assert!(channel == ChannelId::Reliable && received == frame(end.frames_received));
                    end.frames_received += 1;
                }
                other => end.events.push(other),
            }
        }
        end.answer_requests(self.now);
        while end.frames_sent < end.frames_to_send
            && !end.connection.is_channel_closed(ChannelId::Reliable)
            && end.connection.unsent_bytes(ChannelId::Reliable) < 1 << 20
        {
            end.connection.send(self.now, ChannelId::Reliable, frame(end.frames_sent));
            end.frames_sent += 1;
        }
    }

    /// Sends through a drop-tail queue. Port 3478 of any address is the server's.
    fn transmit(&mut self, side: usize) {
        let (now, [end, other]) = (self.now, self.ends.get_disjoint_mut([side, 1 - side]).unwrap());
        while let Some(Transmit { via, bytes, segment_bytes, .. }) = end.connection.poll_transmit(now, &mut self.buffer)
        {
            let (local, remote) = match via {
                Via::Socket { local, remote } => (local, remote),
                Via::Stream(id) => (end.address, end.streams.iter().find(|it| it.0 == id).unwrap().1),
            };
            assert!(!is_virtual(remote), "{remote} exists only inside a relay");
            let datagrams = self.buffer[..bytes].chunks(segment_bytes);
            end.datagrams_sent += datagrams.len();
            self.batch_max = self.batch_max.max(datagrams.len());
            // The kernel refuses a whole write if its segments are too large.
            if segment_bytes + IP_AND_UDP_BYTES > self.mtu_bytes {
                assert!(datagrams.len() == 1 || self.mtu_bytes < 1280, "a probe goes alone");
                continue;
            }
            if !end.can_use(via) {
                continue;
            }
            end.firewall.iter_mut().for_each(|open| open.extend([remote]));
            for datagram in datagrams {
                if end.uplink_free_at >= now + QUEUE_DELAY_MAX || self.rng.permille(self.loss_permille) {
                    continue;
                }
                let bits = 8 * (datagram.len() + IP_AND_UDP_BYTES) as u64;
                let sending = Duration::from_nanos(bits * 1_000_000_000 / BITS_PER_SECOND);
                end.uplink_free_at = end.uplink_free_at.max(now) + sending;
                let arrival = end.uplink_free_at + ONE_WAY_DELAY;
                if remote.port() == 3478 {
                    if let Some(((to, via), answer)) = self.server.handle(now, (side, via), remote, datagram) {
                        let incoming = if to == side { &mut end.incoming } else { &mut other.incoming };
                        incoming.push_back((arrival + ONE_WAY_DELAY, via, answer));
                    }
                } else if self.has_direct_path {
                    other.incoming.push_back((
                        arrival,
                        Via::Socket { local: remote, remote: local },
                        datagram.to_vec(),
                    ));
                }
            }
        }
        assert!(
            end.connection.poll_timeout().is_none_or(|due| due >= now),
            "a timer in the past makes the driver spin"
        );
    }
}
