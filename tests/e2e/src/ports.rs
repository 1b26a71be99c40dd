//! Ports that a node can be restarted on. The node's own tests include this file too.

use std::net::{Ipv4Addr, TcpListener};
use std::ops::Range;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr as UnixAddress, UnixDatagram};
use std::sync::{Mutex, PoisonError};

/// Returns a free loopback port that no other test process gets while this one lives.
///
/// It lies below the kernel's ephemeral range, so that no outgoing connection takes it before a node binds it, or while
/// the node is down.
pub(crate) fn claim_port() -> Option<u16> {
    const PORTS: Range<u32> = 26_000..32_768;
    /// An abstract socket for each port in use, whose name is the claim.
    static CLAIMS: Mutex<Vec<UnixDatagram>> = Mutex::new(Vec::new());
    let count = PORTS.end - PORTS.start;
    for offset in 0..count {
        let port = u16::try_from(PORTS.start + (std::process::id() % count * 61 + offset) % count).ok()?;
        let name = UnixAddress::from_abstract_name(format!("rockpool-test-port-{port}")).ok()?;
        if let Ok(claim) = UnixDatagram::bind_addr(&name)
            && TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_ok()
        {
            CLAIMS.lock().unwrap_or_else(PoisonError::into_inner).push(claim);
            return Some(port);
        }
    }
    None
}
