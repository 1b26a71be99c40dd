//! Resolves the `.local` names behind which browsers hide their addresses, by multicast DNS (RFC 6762).
//!
//! Without the address a device cannot send first, and a host firewall then drops the browser's connectivity checks.
//! A socket exists only during a lookup, and nothing is ever answered or announced.

use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddrV4};
use std::time::Duration;

use socket2::{Domain, SockRef, Socket, Type};
use tokio::net::UdpSocket;

const GROUP: SocketAddrV4 = SocketAddrV4::new(Ipv4Addr::new(224, 0, 0, 251), 5353);
/// How long to wait after each query. Queries must be a second apart, and then twice that.
const WAITS: [Duration; 3] = [Duration::from_secs(1), Duration::from_secs(2), Duration::from_secs(2)];
const MESSAGE_BYTES_MAX: usize = 9_000;
const HEADER_BYTES: usize = 12;
const NAME_BYTES_MAX: usize = 255;
const TYPE_A: u8 = 1;
const TYPE_AAAA: u8 = 28;

/// Asks the networks of these interface addresses for a name. Returns `None` if nobody answers or multicast is barred.
pub(super) async fn resolve(name: &str, interfaces: &[Ipv4Addr]) -> Option<IpAddr> {
    resolve_in(GROUP, name, interfaces).await
}

async fn resolve_in(group: SocketAddrV4, name: &str, interfaces: &[Ipv4Addr]) -> Option<IpAddr> {
    let name = encode_name(name)?;
    let socket = open(group, interfaces).inspect_err(|error| tracing::debug!(%error, "no multicast DNS")).ok()?;
    let mut buffer = vec![0; MESSAGE_BYTES_MAX];
    for wait in WAITS {
        for (interface, kind) in interfaces.iter().flat_map(|it| [(it, TYPE_A), (it, TYPE_AAAA)]) {
            let raw = SockRef::from(&socket);
            let query = [&[0, 0, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0][..], &name, &[0, kind, 0, 1]].concat();
            if let Err(error) = raw.set_multicast_if_v4(interface).and_then(|()| raw.send_to(&query, &group.into())) {
                tracing::debug!(%error, %interface, "cannot send a multicast DNS query");
            }
        }
        let answer = async {
            loop {
                let bytes = socket.recv(&mut buffer).await.ok()?;
                if let Some(address) = find_address(&buffer[..bytes], &name) {
                    return Some(address);
                }
            }
        };
        if let Ok(outcome) = tokio::time::timeout(wait, answer).await {
            return outcome;
        }
    }
    None
}

/// Opens a socket on the group's port if that can be shared, since firewalls let in the multicast answers sent there.
/// Queries from any other port are answered by unicast.
fn open(group: SocketAddrV4, interfaces: &[Ipv4Addr]) -> io::Result<UdpSocket> {
    let socket = Socket::new(Domain::IPV4, Type::DGRAM, None)?;
    socket.set_reuse_address(true)?;
    socket.set_multicast_ttl_v4(255)?;
    socket.set_nonblocking(true)?;
    // Where it can, the socket takes no unicast datagrams from the system's own responder.
    if socket.bind(&rockpool_os::network::multicast_bind_address(group).into()).is_ok() {
        for interface in interfaces {
            if let Err(error) = socket.join_multicast_v4(group.ip(), interface) {
                tracing::debug!(%error, %interface, "cannot join the multicast DNS group");
            }
        }
    }
    UdpSocket::from_std(socket.into())
}

/// Encodes a name of the form `label.local`. Others are refused (draft-ietf-mmusic-mdns-ice-candidates).
fn encode_name(name: &str) -> Option<Vec<u8>> {
    let label = name.strip_suffix(".local").filter(|label| (1..64).contains(&label.len()) && !label.contains('.'))?;
    Some([&[u8::try_from(label.len()).ok()?], label.as_bytes(), b"\x05local\0"].concat())
}

/// Returns the first address that a response gives for an encoded name, if a peer could have it.
pub fn find_address(message: &[u8], wanted: &[u8]) -> Option<IpAddr> {
    let header = message.first_chunk::<HEADER_BYTES>().filter(|header| header[2] & 0x80 != 0)?;
    let count = |at: usize| usize::from(u16::from_be_bytes([header[at], header[at + 1]]));
    let mut offset = HEADER_BYTES;
    for _ in 0..count(4) {
        offset = read_name(message, offset)?.1 + 4;
    }
    for _ in 0..count(6) + count(8) + count(10) {
        let (name, end) = read_name(message, offset)?;
        let (fields, rest) = message.get(end..)?.split_first_chunk::<10>()?;
        let data = rest.get(..usize::from(u16::from_be_bytes([fields[8], fields[9]])))?;
        offset = end + fields.len() + data.len();
        let address = match fields[..2] {
            [0, TYPE_A] => IpAddr::from(<[u8; 4]>::try_from(data).ok()?),
            [0, TYPE_AAAA] => IpAddr::from(<[u8; 16]>::try_from(data).ok()?).to_canonical(),
            _ => continue,
        };
        let is_withdrawn = fields[4..8] == [0; 4];
        let is_unicast = !address.is_unspecified() && !address.is_multicast() && address != Ipv4Addr::BROADCAST;
        if name.eq_ignore_ascii_case(wanted) && !is_withdrawn && is_unicast {
            return Some(address);
        }
    }
    None
}

/// Returns the name at `offset` without compression, and the offset after it.
fn read_name(message: &[u8], mut offset: usize) -> Option<(Vec<u8>, usize)> {
    let (mut name, mut end) = (Vec::new(), None);
    // The bound ends loops of pointers.
    for _ in 0..NAME_BYTES_MAX {
        let length = usize::from(*message.get(offset)?);
        if length >= 0xc0 {
            end.get_or_insert(offset + 2);
            offset = (length & 0x3f) << 8 | usize::from(*message.get(offset + 1)?);
            continue;
        }
        name.extend_from_slice(message.get(offset..=offset + length).filter(|_| name.len() < NAME_BYTES_MAX)?);
        offset += 1 + length;
        if length == 0 {
            return Some((name, end.unwrap_or(offset)));
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    const NAME: &[u8] = b"\x03tab\x05local\0";

    /// Returns a response that repeats the question, and names its answer by a pointer to it.
    fn response(address: [u8; 4]) -> Vec<u8> {
        let (header, answer) = ([0, 0, 0x84, 0, 0, 1, 0, 1, 0, 0, 0, 0], [0xc0, 12, 0, 1, 0x80, 1, 0, 0, 0, 120, 0, 4]);
        [&header[..], b"\x03TAB\x05local\0", &[0, 1, 0, 1], &answer, &address].concat()
    }

    #[test]
    fn takes_only_a_unicast_address_of_the_name_asked_for() {
        let good = response([192, 0, 2, 7]);
        assert_eq!(find_address(&good, NAME), Some([192, 0, 2, 7].into()));
        assert_eq!(find_address(&good, b"\x03tub\x05local\0"), None);
        for address in [[0; 4], [255; 4], [224, 0, 0, 1]] {
            assert_eq!(find_address(&response(address), NAME), None);
        }
        assert!((0..good.len()).all(|bytes| find_address(&good[..bytes], NAME).is_none()));
        assert_eq!(find_address(&[&good[..HEADER_BYTES], &[0xc0, 12]].concat(), NAME), None, "a loop of pointers");
        assert!(["a.b.local", ".local", "example.com"].into_iter().all(|name| encode_name(name).is_none()));
    }

    /// Uses loopback and a port of its own, so that no real responder is asked.
    #[tokio::test]
    async fn resolves_a_name_from_a_multicast_answer() {
        let interfaces = [Ipv4Addr::LOCALHOST];
        let responder = open(SocketAddrV4::new(*GROUP.ip(), 0), &interfaces).unwrap();
        let group = SocketAddrV4::new(*GROUP.ip(), responder.local_addr().unwrap().port());
        SockRef::from(&responder).set_multicast_if_v4(&interfaces[0]).unwrap();
        let responding = tokio::spawn(async move {
            let mut query = [0; 64];
            responder.recv(&mut query).await.unwrap();
            assert!(query[HEADER_BYTES..].starts_with(NAME));
            responder.send_to(&response([127, 0, 0, 9]), group).await.unwrap();
        });
        assert_eq!(resolve_in(group, "tab.local", &interfaces).await, Some([127, 0, 0, 9].into()));
        responding.await.unwrap();
    }
}
