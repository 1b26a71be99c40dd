//! What the routers between this device and the internet do to UDP, found out as RFC 5780 says.
//!
//! ```text
//!   no server answers                                  UDP blocked
//!   seen under the device's own address                no NAT
//!   two servers see one socket under two addresses     symmetric
//!   an answer from another address gets in             full cone
//!   one from another port does                         address-restricted
//!   neither                                            port-restricted
//! ```
//!
//! The last three take a server with two addresses, the third that or two servers. What can't be told apart is said so.

use std::collections::BTreeSet;
use std::net::{SocketAddr, UdpSocket as PlainSocket};
use std::time::Duration;

use futures::future::join_all;
use rockpool_proto::stun::{self, AnswerFrom, Binding};
use serde::Serialize;
use tokio::net::{UdpSocket, lookup_host};

use crate::link::Endpoint;

/// Silence counts after so many questions, so far apart.
const ASKS: usize = 5;
const ASK_EVERY: Duration = Duration::from_millis(300);
/// Servers of one address family that are asked.
const SERVERS_MAX: usize = 8;

/// What lies between a device and the internet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Nat {
    /// Nothing that changes addresses.
    None,
    /// One outer address for a socket, open to all.
    FullCone,
    /// Open to the addresses that it has sent to.
    AddressRestricted,
    /// Open to the addresses and ports that it has sent to.
    PortRestricted,
    /// One of those three.
    Cone,
    /// Another outer address for each destination.
    Symmetric,
    /// Some NAT: only one server answered.
    Unclassified,
    /// No server answered.
    UdpBlocked,
}

/// For IPv4 and IPv6; `None` where there is no server that this device has a route to.
pub(super) async fn classify(servers: &[Endpoint]) -> [Option<Nat>; 2] {
    let resolved = join_all(servers.iter().map(|server| lookup_host((server.host.as_str(), server.port)))).await;
    let addresses: BTreeSet<SocketAddr> = resolved.into_iter().flatten().flatten().collect();
    let (four, six) = addresses.into_iter().partition(SocketAddr::is_ipv4);
    tokio::join!(of_family(four), of_family(six)).into()
}

async fn of_family(servers: Vec<SocketAddr>) -> Option<Nat> {
    let routed = servers.into_iter().filter_map(|server| Some((server, socket_towards(server)?))).take(SERVERS_MAX);
    let asked = join_all(routed.map(|(server, socket)| async move {
        ask(&socket, server, AnswerFrom::Same).await.map(|seen| (server, socket, seen))
    }));
    let answers = Some(asked.await).filter(|answers| !answers.is_empty())?;
    let mut answers: Vec<_> = answers.into_iter().flatten().collect();
    answers.sort_by_key(|(_, _, seen)| seen.other.is_none());
    let Some((server, socket, seen)) = answers.first() else { return Some(Nat::UdpBlocked) };
    if socket.local_addr().is_ok_and(|own| own == seen.mapped) {
        return Some(Nat::None);
    }
    // Who gets in is tried first: asking the second address opens the router to it.
    if let Some(other) = seen.other.filter(|other| other.ip() != server.ip()) {
        let cone = if ask(socket, *server, AnswerFrom::OtherAddress).await.is_some() {
            Nat::FullCone
        } else if ask(socket, *server, AnswerFrom::OtherPort).await.is_some() {
            Nat::AddressRestricted
        } else {
            Nat::PortRestricted
        };
        // Not at the port that was just turned away: some routers remember that, and map anew.
        if let Some(again) = ask(socket, SocketAddr::new(other.ip(), server.port()), AnswerFrom::Same).await {
            return Some(if again.mapped == seen.mapped { cone } else { Nat::Symmetric });
        }
    }
    for (second, ..) in &answers[1..] {
        if let Some(again) = ask(socket, *second, AnswerFrom::Same).await {
            return Some(if again.mapped == seen.mapped { Nat::Cone } else { Nat::Symmetric });
        }
    }
    Some(Nat::Unclassified)
}

/// A socket on the address from which the system reaches `server`, that hears everybody.
fn socket_towards(server: SocketAddr) -> Option<UdpSocket> {
    let scout = PlainSocket::bind(if server.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" }).ok()?;
    scout.connect(server).ok()?;
    let socket = PlainSocket::bind((scout.local_addr().ok()?.ip(), 0)).ok()?;
    socket.set_nonblocking(true).ok()?;
    UdpSocket::from_std(socket).ok()
}

/// The answer, if one comes from where it was to come.
async fn ask(socket: &UdpSocket, server: SocketAddr, wanted: AnswerFrom) -> Option<Binding> {
    let id = crate::home::random().ok()?;
    let mut datagram = [0; 1500];
    for _ in 0..ASKS {
        socket.send_to(&stun::request(id, wanted), server).await.ok()?;
        let until = tokio::time::Instant::now() + ASK_EVERY;
        while let Ok(Ok((length, from))) = tokio::time::timeout_at(until, socket.recv_from(&mut datagram)).await {
            let fits = match wanted {
                AnswerFrom::Same => from == server,
                AnswerFrom::OtherPort => from.port() != server.port(),
                AnswerFrom::OtherAddress => from.ip() != server.ip(),
            };
            if let Some(seen) = Binding::read(&datagram[..length]).filter(|seen| fits && seen.id == id) {
                return Some(seen);
            }
        }
    }
    None
}
