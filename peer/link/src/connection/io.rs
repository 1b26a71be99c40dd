//! What a connection exchanges with its driver, apart from events.

use std::net::SocketAddr;

use crate::servers::Endpoint;

/// Identifies one STUN or TURN endpoint of one ICE generation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ServerId {
    pub(super) generation: u64,
    pub(super) index: usize,
}

/// Where a datagram leaves or enters this host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Via {
    /// The UDP socket bound to `local`.
    Socket { local: SocketAddr, remote: SocketAddr },
    /// The TCP or TLS stream to a TURN server.
    Stream(ServerId),
}

/// A datagram that waits to be sent.
pub(super) type Datagram = (Via, Vec<u8>);

/// Datagrams at the start of the driver's buffer. All have `segment_bytes`, except that the last may be shorter.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Transmit {
    pub(crate) via: Via,
    pub(crate) bytes: usize,
    pub(crate) segment_bytes: usize,
    /// Whether to wait for a full socket. Other datagrams are dropped, so that a dead interface delays nothing.
    pub(crate) may_wait: bool,
}

/// Work that the driver does in the background, so that the connection never waits for it.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Request {
    /// Look up a server's addresses in the DNS.
    Resolve(ServerId, Endpoint),
    /// Look up a `.local` name by multicast DNS.
    ResolveLocal(String),
    /// Look up an address in the routing table.
    FindRoute(SocketAddr),
    /// Connect to a TURN server over TCP or TLS, at another address than its name's if one is given.
    OpenStream(ServerId, Endpoint, Option<SocketAddr>),
}
