//! Opens TCP connections, with a timeout that does not include the name lookup.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use http::Uri;
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;
use tokio::task::JoinSet;

use crate::resolve;

/// The head start that each address gets over the next, so that a dead one does not use up the timeout (RFC 8305).
const ATTEMPT_DELAY: Duration = Duration::from_millis(250);

/// Connects to a `host:port`, and disables Nagle's algorithm. `timeout` starts once the name is resolved.
pub async fn connect(address: &str, timeout: Duration) -> io::Result<TcpStream> {
    let mut addresses = resolve(address).await?.into_iter();
    let race = async {
        let (mut attempts, mut error) = (JoinSet::new(), io::Error::from(io::ErrorKind::AddrNotAvailable));
        loop {
            attempts.extend(addresses.next().map(TcpStream::connect));
            match tokio::time::timeout(ATTEMPT_DELAY, attempts.join_next()).await {
                Ok(Some(attempt)) => match attempt? {
                    Ok(socket) => return Ok(socket),
                    Err(failure) => error = failure,
                },
                Ok(None) => return Err(error),
                Err(_) => {}
            }
        }
    };
    let late = |_| io::Error::new(io::ErrorKind::TimedOut, "no answer in time");
    let socket = tokio::time::timeout(timeout, race).await.map_err(late)??;
    socket.set_nodelay(true)?;
    Ok(socket)
}

/// [`connect`] as a connector for gRPC channels.
#[derive(Clone, Copy, Debug)]
pub struct Connector(pub Duration);

impl tower::Service<Uri> for Connector {
    type Response = TokioIo<TcpStream>;
    type Error = io::Error;
    type Future = Pin<Box<dyn Future<Output = io::Result<Self::Response>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        let (address, timeout) = (address_of(&uri), self.0);
        Box::pin(async move { connect(&address, timeout).await.map(TokioIo::new) })
    }
}

/// Returns a URI's `host:port`.
pub(crate) fn address_of(uri: &Uri) -> String {
    let default_port = if uri.scheme_str() == Some("http") { 80 } else { 443 };
    format!("{}:{}", uri.host().unwrap_or_default(), uri.port_u16().unwrap_or(default_port))
}
