//! The listeners besides PostgreSQL's: gRPC for devices and nodes, the web for browsers, HTTP for whoever watches the node, STUN.

mod calls;
mod certificate;
mod grpc;
mod guest;
mod http;
pub(crate) mod stun;
pub(crate) mod web;

pub(crate) use calls::watched;
pub use grpc::{GrpcServer, LateRoutes};
pub(crate) use http::HttpClient;
pub use http::{Probe, ReadyState, serve_http};

use std::net::SocketAddr;

use tokio::net::{TcpListener, TcpSocket};

use crate::error::StartError;

/// Connections that the system holds until they are accepted: during a flood a newcomer waits there instead of being dropped.
const BACKLOG: u32 = 4_096;

/// Opens a listener. Its address is the real one when port 0 was asked for.
pub async fn bind(flag: &'static str, address: SocketAddr) -> Result<(TcpListener, SocketAddr), StartError> {
    let failed = |source| StartError::Listen { flag, address, source };
    let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }.map_err(failed)?;
    socket.set_reuseaddr(true).and_then(|()| socket.bind(address)).map_err(failed)?;
    let listener = socket.listen(BACKLOG).map_err(failed)?;
    let address = listener.local_addr().map_err(failed)?;
    Ok((listener, address))
}
