//! Opens TCP connections through the HTTP proxy in `HTTPS_PROXY` or `ALL_PROXY`, except to hosts in `NO_PROXY`.

use std::io;
use std::net::IpAddr;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use http::Uri;
use hyper_util::client::legacy::connect::proxy::Tunnel;
use hyper_util::client::proxy::matcher::{Intercept, Matcher};
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;
use tower::ServiceExt as _;

use crate::connect::{Connector, address_of, connect};
use crate::resolve;

/// Like [`connect`], but tries the environment's proxy first. Many proxies allow only port 443, so a direct connection
/// is tried next. Each attempt gets `timeout`.
pub async fn connect_via_proxy(address: &str, timeout: Duration) -> io::Result<TcpStream> {
    connect_with(&Matcher::from_env(), address, timeout).await
}

async fn connect_with(proxies: &Matcher, address: &str, timeout: Duration) -> io::Result<TcpStream> {
    let target = format!("https://{address}").parse::<Uri>().ok().filter(|target| !is_loopback(target));
    let Some((proxy, target)) = target.and_then(|target| Some((proxies.intercept(&target)?, target))) else {
        return connect(address, timeout).await;
    };
    match open_tunnel(&proxy, target, timeout).await {
        Ok(socket) => Ok(socket),
        Err(refusal) => connect(address, timeout).await.map_err(|direct| {
            let text = format!("through the proxy {}: {refusal}; directly: {direct}", address_of(proxy.uri()));
            io::Error::new(direct.kind(), text)
        }),
    }
}

async fn open_tunnel(proxy: &Intercept, target: Uri, timeout: Duration) -> io::Result<TcpStream> {
    if proxy.uri().scheme_str() != Some("http") {
        return Err(io::Error::other("only http:// proxies are supported"));
    }
    // The first lookup of a name may take longer than the timeout.
    resolve(&address_of(proxy.uri())).await?;
    let mut tunnel = Tunnel::new(proxy.uri().clone(), Connector(timeout));
    if let Some(credentials) = proxy.basic_auth() {
        tunnel = tunnel.with_auth(credentials.clone());
    }
    match tokio::time::timeout(timeout, tunnel.oneshot(target)).await {
        Ok(opened) => opened.map(TokioIo::into_inner).map_err(|error| match error.to_string() {
            // The library's error type is private, and it drops the proxy's status.
            text if text.ends_with("unsuccessful") => {
                io::Error::other("it refuses the password or that address, or can't reach it")
            }
            _ => io::Error::other(error),
        }),
        Err(_) => Err(io::Error::new(io::ErrorKind::TimedOut, "no answer in time")),
    }
}

fn is_loopback(uri: &Uri) -> bool {
    let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
    host.eq_ignore_ascii_case("localhost") || host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback())
}

/// [`connect_via_proxy`] as a connector for HTTP clients. Plain `http://` requests never go through the proxy.
#[derive(Clone, Copy, Debug)]
pub struct ProxyConnector(pub Duration);

impl tower::Service<Uri> for ProxyConnector {
    type Response = TokioIo<TcpStream>;
    type Error = io::Error;
    type Future = Pin<Box<dyn Future<Output = io::Result<Self::Response>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        let timeout = self.0;
        match uri.scheme_str() {
            Some("http") => Connector(timeout).call(uri),
            _ => Box::pin(async move { connect_via_proxy(&address_of(&uri), timeout).await.map(TokioIo::new) }),
        }
    }
}

#[cfg(unix)]
#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpListener;
    use tokio::task::JoinHandle;

    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(30);

    /// Starts a proxy that answers one request with `status`, and returns that request.
    async fn start_proxy(status: &'static str) -> (Matcher, JoinHandle<String>) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let proxies = Matcher::builder().https(format!("http://ann:secret@{}", listener.local_addr().unwrap())).build();
        let request = tokio::spawn(async move {
            let (mut socket, mut request) = (listener.accept().await.unwrap().0, String::new());
            while !request.ends_with("\r\n\r\n") {
                request.push(socket.read_u8().await.unwrap().into());
            }
            socket.write_all(format!("HTTP/1.1 {status}\r\n\r\n").as_bytes()).await.unwrap();
            request
        });
        (proxies, request)
    }

    #[tokio::test]
    async fn proxy_gets_the_name_and_the_credentials() {
        let (proxies, request) = start_proxy("200 OK").await;
        connect_with(&proxies, "pools.invalid:443", TIMEOUT).await.unwrap();
        let request = request.await.unwrap();
        assert!(request.starts_with("CONNECT pools.invalid:443 ") && request.contains("YW5uOnNlY3JldA=="), "{request}");
    }

    #[tokio::test]
    async fn refusal_names_its_likely_causes() {
        let (proxies, _request) = start_proxy("401 Unauthorized").await;
        let error = connect_with(&proxies, "0.0.0.0:0", TIMEOUT).await.unwrap_err().to_string();
        assert!(error.contains("refuses the password"), "{error}");
    }

    #[tokio::test]
    async fn refusal_leads_to_a_direct_connection_and_errors_hold_no_password() {
        let server = TcpListener::bind("127.0.0.1:0").await.unwrap();
        // Linux connects this address to loopback, but it is not exempt from the proxy.
        let address = format!("0.0.0.0:{}", server.local_addr().unwrap().port());
        let (proxies, request) = start_proxy("403 Forbidden").await;
        let socket = connect_with(&proxies, &address, TIMEOUT).await.unwrap();
        assert_eq!(socket.peer_addr().unwrap(), server.local_addr().unwrap());
        request.await.unwrap();
        let error = connect_with(&proxies, "0.0.0.0:0", TIMEOUT).await.unwrap_err().to_string();
        assert!(error.contains("through the proxy 127.0.0.1:") && !error.contains("secret"), "{error}");
    }
}
