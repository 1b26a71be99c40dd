//! What an address says about where it can be reached from.

use std::net::{IpAddr, SocketAddr};

/// Returns whether an address is in 240.0.0.0/4. A node's relay hands these out, and they exist only inside it.
pub(super) fn is_virtual(address: SocketAddr) -> bool {
    matches!(address.ip().to_canonical(), IpAddr::V4(ip) if ip.octets()[0] >= 240)
}

pub(crate) fn is_private(address: SocketAddr) -> bool {
    match address.ip() {
        // `100.64.0.0/10` is carrier-grade NAT space (RFC 6598).
        IpAddr::V4(ip) => ip.is_private() || ip.is_loopback() || matches!(ip.octets(), [100, 64..128, ..]),
        IpAddr::V6(ip) => ip.is_unique_local() || ip.is_loopback(),
    }
}

/// A remote address, with the local address that the routing table chooses for it, if it has a route.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Destination {
    pub(crate) address: SocketAddr,
    pub(crate) source: Option<IpAddr>,
}

impl Destination {
    /// Returns the sockets that may reach this destination, the routing table's choice first.
    pub(super) fn reachable_from(self, sockets: &[SocketAddr]) -> Vec<SocketAddr> {
        let remote = self.address;
        let family = sockets.iter().filter(|socket| socket.is_ipv4() == remote.is_ipv4() && !is_virtual(remote));
        // Firefox on this host answers a check from loopback to another address, but ignores that pair's nomination.
        let (suited, others): (Vec<SocketAddr>, _) =
            family.partition(|socket| socket.ip().is_loopback() == remote.ip().is_loopback());
        let mut sockets = if suited.is_empty() { others } else { suited };
        sockets.sort_by_key(|socket| Some(socket.ip()) != self.source);
        sockets
    }
}
