//! The listeners other than PostgreSQL's: gRPC for devices and nodes, web for browsers, HTTP for monitoring, and UDP for
//! STUN and the relay.

mod certificate;
mod client_connection;
mod cluster_tls;
mod grpc;
mod http;
mod instrument;
mod local;
pub mod udp;
pub mod web;

pub use cluster_tls::http_acceptor;
pub use grpc::{GrpcServer, LateRoutes};
pub use http::HttpClient;
pub use http::{Probe, ReadyState, serve_http};
pub use instrument::with_instrumentation;

use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};

use rockpool_metadata::relay::Relay;
use tokio::net::{TcpListener, TcpSocket};

use crate::error::StartError;

/// The node's relay, which starts after the listeners, if at all.
pub type LateRelay = Arc<OnceLock<Arc<Relay>>>;

/// The TCP listen backlog. It is large so that during a flood new connections queue instead of being dropped.
const LISTEN_BACKLOG: u32 = 4_096;

/// Binds a TCP listener, and returns it with its actual address, which matters for port 0.
pub async fn bind(flag: &'static str, address: SocketAddr) -> Result<(TcpListener, SocketAddr), StartError> {
    let failed = |source| StartError::Listen { flag, address, source };
    let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }.map_err(failed)?;
    socket.set_reuseaddr(true).and_then(|()| socket.bind(address)).map_err(failed)?;
    let listener = socket.listen(LISTEN_BACKLOG).map_err(failed)?;
    let address = listener.local_addr().map_err(failed)?;
    Ok((listener, address))
}
