//! UDP sockets that send and receive many datagrams per system call (GSO, GRO, `recvmmsg`), and never fragment.

use std::cell::RefCell;
use std::io::{self, IoSliceMut};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, ToSocketAddrs, UdpSocket};
use std::sync::OnceLock;
use std::task::{Context, Poll};

use quinn_udp::{RecvMeta, Transmit, UdpSocketState};
use socket2::SockRef;
use tokio::io::Interest;

use crate::connection::Destination;
use crate::network::reachable_addresses;

/// The requested size of both the send and the receive buffer. The kernel's default of 208 KiB overflows whenever the
/// driver is a few milliseconds late.
const SOCKET_BUFFER_BYTES: usize = 4 * 1024 * 1024;
/// The number of messages per `recvmmsg`, and the size of each, which may hold many coalesced datagrams.
const RECEIVE_SLOTS: usize = 16;
const SLOT_BYTES: usize = 64 * 1024;

thread_local! {
    /// Shared by all links, since datagrams are handled before the next read.
    static RECEIVE_BUFFER: RefCell<Vec<u8>> = RefCell::new(vec![0; RECEIVE_SLOTS * SLOT_BYTES]);
}

pub(super) struct Socket {
    socket: tokio::net::UdpSocket,
    offload: UdpSocketState,
    pub(super) address: SocketAddr,
    pub(super) receive_buffer_bytes: usize,
}

/// Asks the routing table for the source address towards `address`. Connecting a UDP socket sends nothing.
pub(super) fn find_route(address: SocketAddr) -> Destination {
    let any: IpAddr = if address.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let source =
        UdpSocket::bind((any, 0)).and_then(|socket| socket.connect(address).and_then(|()| socket.local_addr()));
    Destination { address, source: source.ok().map(|source| source.ip()) }
}

/// Adds sockets for `LinkConfig::listen`, and returns their addresses. One with a fixed port may be there already.
/// Fails only if none can be bound.
pub(super) fn bind_all(listen: &[String], sockets: &mut Vec<Socket>) -> io::Result<Vec<SocketAddr>> {
    let (interfaces, mut wanted) = (reachable_addresses(), Vec::new());
    for text in listen {
        for address in text.to_socket_addrs()? {
            match &interfaces {
                Some(interfaces) if address.ip().is_unspecified() => {
                    let family = interfaces.iter().filter(|ip| ip.is_ipv4() == address.is_ipv4());
                    wanted.extend(family.map(|ip| SocketAddr::new(*ip, address.port())));
                }
                _ => wanted.push(address),
            }
        }
    }
    let mut error = io::Error::new(io::ErrorKind::AddrNotAvailable, "this device has no network address to listen on");
    let mut bound = Vec::new();
    for (_, address) in wanted.iter().enumerate().filter(|(index, address)| !wanted[..*index].contains(address)) {
        match sockets.iter().all(|open| open.address != *address).then(|| Socket::bind(*address)) {
            Some(Ok(socket)) => {
                bound.push(socket.address);
                sockets.push(socket);
            }
            Some(Err(cause)) => {
                tracing::debug!(%cause, %address, "cannot bind a UDP socket");
                error = io::Error::new(cause.kind(), format!("cannot bind {address}: {cause}"));
            }
            None => bound.push(*address),
        }
    }
    if bound.is_empty() { Err(error) } else { Ok(bound) }
}

impl Socket {
    fn bind(address: SocketAddr) -> io::Result<Socket> {
        let socket = UdpSocket::bind(address)?;
        socket.set_nonblocking(true)?;
        Ok(Socket {
            address: socket.local_addr()?,
            receive_buffer_bytes: enlarge_buffers(&socket),
            offload: UdpSocketState::new((&socket).into())?,
            socket: tokio::net::UdpSocket::from_std(socket)?,
        })
    }

    /// Sends datagrams of `segment_bytes` from the start of `bytes`, and returns how many bytes it took.
    pub(super) fn send(&self, destination: SocketAddr, bytes: &[u8], segment_bytes: usize) -> io::Result<usize> {
        let contents = &bytes[..bytes.len().min(segment_bytes * self.offload.max_gso_segments())];
        if contents.len() <= segment_bytes {
            // Not through `offload`, which takes the error of an impossible candidate pair for a lack of GSO.
            SockRef::from(&self.socket).send_to(contents, &destination.into())?;
        } else {
            let batch = Transmit { destination, ecn: None, contents, segment_size: Some(segment_bytes), src_ip: None };
            self.offload.try_send((&self.socket).into(), &batch)?;
        }
        Ok(contents.len())
    }

    /// Reads once and passes on each datagram with its sender. If it returns false, `context` is woken when more come.
    pub(super) fn receive(&self, context: &mut Context<'_>, mut handle: impl FnMut(SocketAddr, &mut [u8])) -> bool {
        let Poll::Ready(Ok(())) = self.socket.poll_recv_ready(context) else { return false };
        RECEIVE_BUFFER.with_borrow_mut(|buffer| {
            let mut chunks = buffer.chunks_mut(SLOT_BYTES);
            let mut slots: [_; RECEIVE_SLOTS] =
                std::array::from_fn(|_| IoSliceMut::new(chunks.next().unwrap_or_default()));
            let mut messages = [RecvMeta::default(); RECEIVE_SLOTS];
            let mut count = 0;
            let read = self.socket.try_io(Interest::READABLE, || {
                count = self.offload.recv((&self.socket).into(), &mut slots, &mut messages)?;
                // A short read has emptied the socket, and saying so saves a system call. Without `recvmmsg`, a full
                // read is one message.
                if count < RECEIVE_SLOTS.min(quinn_udp::BATCH_SIZE) {
                    Err(io::ErrorKind::WouldBlock.into())
                } else {
                    Ok(())
                }
            });
            if let Some(error) = read.err().filter(|error| error.kind() != io::ErrorKind::WouldBlock) {
                tracing::debug!(%error, address = %self.address, "cannot read a UDP socket");
            }
            for (slot, message) in slots.iter_mut().zip(&messages[..count]) {
                // Without the scope and flow label, as in candidates.
                let from = SocketAddr::new(message.addr.ip(), message.addr.port());
                slot[..message.len].chunks_mut(message.stride.max(1)).for_each(|datagram| handle(from, datagram));
            }
        });
        true
    }
}

/// Enlarges a socket's buffers, by force where privileged, and returns its receive buffer size. Failures are ignored,
/// since they only slow the link.
fn enlarge_buffers(socket: &UdpSocket) -> usize {
    static HAS_ADVISED: OnceLock<()> = OnceLock::new();
    let granted = rockpool_os::network::enlarge_buffers(socket, SOCKET_BUFFER_BYTES);
    if granted < SOCKET_BUFFER_BYTES && HAS_ADVISED.set(()).is_ok() {
        tracing::info!(
            granted_bytes = granted,
            wanted_bytes = SOCKET_BUFFER_BYTES,
            "the kernel limits UDP buffers; transfers are faster with sysctl net.core.rmem_max and wmem_max raised"
        );
    }
    granted
}
