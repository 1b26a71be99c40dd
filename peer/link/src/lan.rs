//! The multicast socket on which devices find each other while the cluster is unreachable.

use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddrV4};

use socket2::{Domain, SockRef, Socket, Type};
use tokio::net::UdpSocket;

use crate::network::reachable_addresses;

/// A group in the range for local use (RFC 2365).
const GROUP: SocketAddrV4 = SocketAddrV4::new(Ipv4Addr::new(239, 255, 74, 71), 7471);
/// More than any datagram of the protocol, so that a truncated one cannot pass for it.
const BUFFER_BYTES: usize = 2_048;

/// The interfaces that a [`LanSocket`] uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum LanScope {
    /// Only loopback, so nothing leaves this machine.
    Loopback,
    /// Loopback, and every interface with an IPv4 address.
    AllInterfaces,
}

impl LanScope {
    /// Returns the scope for a cluster with these `HOST:PORT` addresses. One that is known only on loopback has no
    /// devices on other machines.
    pub fn for_cluster(addresses: &[String]) -> LanScope {
        let is_loopback = |address: &String| {
            let host = address.rsplit_once(':').map_or(address.as_str(), |(host, _)| host).trim_matches(['[', ']']);
            let ip = host.parse::<IpAddr>().map(|ip| ip.to_canonical());
            host.eq_ignore_ascii_case("localhost") || ip.is_ok_and(|ip| ip.is_loopback() || ip.is_unspecified())
        };
        if addresses.iter().all(is_loopback) { LanScope::Loopback } else { LanScope::AllInterfaces }
    }

    fn interfaces(self) -> BTreeSet<Ipv4Addr> {
        let others = (self == LanScope::AllInterfaces).then(reachable_addresses).flatten().unwrap_or_default();
        let others =
            others.into_iter().filter_map(|address| if let IpAddr::V4(it) = address { Some(it) } else { None });
        others.chain([Ipv4Addr::LOCALHOST]).collect()
    }
}

/// A member of the multicast group. Its datagrams cross no router, and reach other processes on this machine too.
#[derive(Debug)]
pub struct LanSocket {
    socket: UdpSocket,
    interfaces: BTreeSet<Ipv4Addr>,
    buffer: Vec<u8>,
}

impl LanSocket {
    /// Joins the group on the interfaces that exist now. Open a new socket when they change.
    pub fn open(scope: LanScope) -> io::Result<LanSocket> {
        let socket = Socket::new(Domain::IPV4, Type::DGRAM, None)?;
        socket.set_reuse_address(true)?;
        socket.set_multicast_ttl_v4(1)?;
        socket.set_nonblocking(true)?;
        // Where it can, the socket takes no unicast datagrams, which could come from anywhere.
        socket.bind(&rockpool_os::network::multicast_bind_address(GROUP).into())?;
        let mut interfaces = scope.interfaces();
        // Joining fails for an interface's second address, which is then left out.
        interfaces.retain(|interface| {
            let joined = socket.join_multicast_v4(GROUP.ip(), interface);
            joined.inspect_err(|error| tracing::debug!(%error, %interface, "cannot join the LAN's group")).is_ok()
        });
        Ok(LanSocket { socket: UdpSocket::from_std(socket.into())?, interfaces, buffer: vec![0; BUFFER_BYTES] })
    }

    /// Sends a datagram on every interface that can take it at once.
    pub fn send(&self, datagram: &[u8]) {
        let raw = SockRef::from(&self.socket);
        for interface in &self.interfaces {
            if let Err(error) = raw.set_multicast_if_v4(interface).and_then(|()| raw.send_to(datagram, &GROUP.into())) {
                tracing::debug!(%error, %interface, "cannot send to the LAN");
            }
        }
    }

    /// Waits for the next datagram. Cancel-safe.
    pub async fn receive(&mut self) -> io::Result<Vec<u8>> {
        let bytes = self.socket.recv(&mut self.buffer).await?;
        Ok(self.buffer[..bytes].to_vec())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cluster_known_only_on_loopback_keeps_the_search_on_this_machine() {
        let scope =
            |addresses: &[&str]| LanScope::for_cluster(&Vec::from_iter(addresses.iter().map(ToString::to_string)));
        let local = scope(&["127.0.0.2:1", "[::1]:7400", "LocalHost:7400", "0.0.0.0:7400"]);
        assert_eq!(local.interfaces(), [Ipv4Addr::LOCALHOST].into());
        for other in ["192.168.1.10:7400", "pool.example.org:7400", "[2001:db8::1]:7400"] {
            assert_eq!(scope(&["127.0.0.1:7400", other]), LanScope::AllInterfaces);
        }
    }
}
