//! The socket on which a node takes calls from its own host, which may be unable to reach the advertised address.
//!
//! It carries the same TLS as the gRPC port. Its name is in Linux's abstract namespace, so no file outlives a crash.

use std::io;
use std::time::Duration;

use rockpool_proto::NodeId;
use tokio::net::{TcpStream, UnixListener, UnixStream};
use tokio_util::either::Either;

const SYSTEM_UID_MAX: u32 = 999;

fn name(node: NodeId, address: &str) -> String {
    format!("\0rockpool-node/{node}/{:.32}", blake3::hash(address.as_bytes()).to_hex())
}

/// Listens as the node that advertises `address`.
pub(crate) fn listen(node: NodeId, address: &str) -> io::Result<UnixListener> {
    UnixListener::bind(name(node, address))
}

/// Connects the holder of `caller`'s certificate to `address`, by the local socket if that address is its own node's.
pub(super) async fn connect(
    caller: Option<NodeId>,
    address: &str,
    timeout: Duration,
) -> io::Result<Either<UnixStream, TcpStream>> {
    // Any user can take such a name, and must not cut a node off by that. Root runs commands for the service's user.
    let me = rustix::process::geteuid();
    if let Some(caller) = caller
        && let Ok(socket) = UnixStream::connect(name(caller, address)).await
        && socket
            .peer_cred()
            .is_ok_and(|listener| (me.is_root() && listener.uid() <= SYSTEM_UID_MAX) || listener.uid() == me.as_raw())
    {
        return Ok(Either::Left(socket));
    }
    rockpool_os::connect(address, timeout).await.map(Either::Right)
}
