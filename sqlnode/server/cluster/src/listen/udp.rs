//! The UDP listener: STUN, which tells a client its public address, and TURN if the node relays.
//!
//! A datagram's source address can be spoofed. To prevent amplification, responses to clients without an allocation are
//! short, and rate-limited per address. A response leaves from the address that its request was sent to.

use std::io::{self, IoSliceMut};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use quinn_udp::{RecvMeta, Transmit, UdpSocketState};
use rockpool_base::{Rate, RateLimiter, Time};
use rockpool_database::address::Network;
use rockpool_metadata::relay::{Packet, QUEUE_PACKETS_MAX};
use rockpool_proto::stun;
use rockpool_relay::Client;
use tokio::io::Interest;
use tokio::net::UdpSocket;
use tokio::sync::mpsc;

use super::LateRelay;

/// Rate limit on responses per address. It allows for an office behind one NAT, which opens hundreds of peer connections
/// at once.
const RESPONSE_RATE: Rate = Rate::one_per(1_000, Duration::from_millis(10));
/// Maximum number of addresses tracked for rate limiting. An address with one request is forgotten after 10 ms, so only
/// a flood reaches this limit.
const RATE_LIMITED_ADDRESSES_MAX: usize = 16_384;
const SOCKET_BUFFER_BYTES: usize = 4 << 20;
/// The messages of one `recvmmsg`, and the size of each, which may hold many coalesced datagrams.
const RECEIVE_SLOTS: usize = 16;
const SLOT_BYTES: usize = 64 << 10;
/// The most datagrams in one send, which must stay below 64 KiB.
const SEGMENTS_MAX: usize = 30;

pub struct UdpListener {
    socket: UdpSocket,
    offload: UdpSocketState,
    pub address: SocketAddr,
    /// Takes the packets to send.
    pub queue: mpsc::Sender<Packet>,
    queued: mpsc::Receiver<Packet>,
    started: Instant,
    answered: RateLimiter<Network>,
}

impl UdpListener {
    pub fn bind(address: SocketAddr) -> io::Result<UdpListener> {
        let socket = std::net::UdpSocket::bind(address)?;
        socket.set_nonblocking(true)?;
        rockpool_os::network::enlarge_buffers(&socket, SOCKET_BUFFER_BYTES);
        let (queue, queued) = mpsc::channel(QUEUE_PACKETS_MAX);
        Ok(UdpListener {
            offload: UdpSocketState::new((&socket).into())?,
            address: socket.local_addr()?,
            socket: UdpSocket::from_std(socket)?,
            queue,
            queued,
            started: Instant::now(),
            answered: RateLimiter::default(),
        })
    }

    /// Serves forever.
    pub async fn serve(mut self, relay: LateRelay) {
        let (mut buffer, mut packets) = (vec![0; RECEIVE_SLOTS * SLOT_BYTES], Vec::new());
        loop {
            tokio::select! {
                biased;
                _ = self.queued.recv_many(&mut packets, QUEUE_PACKETS_MAX) => {}
                _ = self.socket.readable() => {}
            }
            self.send(&mut packets);
            self.receive(&mut buffer, &relay);
            tokio::task::consume_budget().await;
        }
    }

    fn receive(&mut self, buffer: &mut [u8], relay: &LateRelay) {
        let mut slots = Vec::from_iter(buffer.chunks_mut(SLOT_BYTES).map(IoSliceMut::new));
        let mut messages = [RecvMeta::default(); RECEIVE_SLOTS];
        let read = || self.offload.recv((&self.socket).into(), &mut slots, &mut messages);
        let Ok(count) = self.socket.try_io(Interest::READABLE, read) else { return };
        let datagrams = slots.iter().zip(&messages[..count]).flat_map(|(slot, message)| {
            let client = Client::Udp { remote: message.addr, local: message.dst_ip };
            slot[..message.len].chunks(message.stride.max(1)).map(move |datagram| (client, datagram))
        });
        if let Some(relay) = relay.get() {
            return relay.drive(|server, now| {
                for (client, datagram) in datagrams {
                    if server.has_allocation(client) || self.may_answer(client, datagram) {
                        server.handle_packet(now, client, datagram);
                    }
                }
            });
        }
        for (client, datagram) in datagrams {
            if let Some(answer) = stun::answer(datagram, client.remote()).filter(|_| self.may_answer(client, datagram))
            {
                let _ = self.queue.try_send((client, answer));
            }
        }
    }

    /// Charges a request to its address. A transfer that has lost its allocation must not use up that address's limit.
    fn may_answer(&mut self, client: Client, datagram: &[u8]) -> bool {
        let (now, network) = (Time::default().after(self.started.elapsed()), Network::of(client.remote().ip()));
        rockpool_relay::wire::is_request(datagram)
            && self.answered.has_space_for(now, &network, RATE_LIMITED_ADDRESSES_MAX)
            && self.answered.try_take(now, network, RESPONSE_RATE, 1).is_ok()
    }

    /// Sends each run of equally long packets for one client in one system call.
    fn send(&self, packets: &mut Vec<Packet>) {
        packets.sort_by_key(|(client, _)| *client);
        let runs = packets.chunk_by(|(first, one), (second, other)| first == second && one.len() == other.len());
        let mut contents = Vec::new();
        for run in runs.flat_map(|run| run.chunks(self.offload.max_gso_segments().min(SEGMENTS_MAX))) {
            let (Client::Udp { remote, local }, first) = &run[0] else { continue };
            contents.clear();
            run.iter().for_each(|(_, packet)| contents.extend_from_slice(packet));
            let segment_size = (run.len() > 1).then_some(first.len());
            let transmit =
                Transmit { destination: *remote, ecn: None, contents: &contents, segment_size, src_ip: *local };
            // The client retransmits what is lost.
            let _ = self.offload.try_send((&self.socket).into(), &transmit);
        }
        packets.clear();
    }
}
