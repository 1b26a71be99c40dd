//! One connection to the web port: finds out what it speaks, and serves that.

use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::http::Extensions;
use futures::FutureExt;
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto;
use ipnet::IpNet;
use rockpool_database::log_target;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio_rustls::{LazyConfigAcceptor, TlsAcceptor};
use tokio_util::sync::CancellationToken;
use tonic::transport::server::TcpConnectInfo;

use super::site::{Upgraded, WebSite};
use super::{attach, forwarded, tunnel};
use crate::admission::{ChunkedReader, ConnectionSlot, WriteTimeout};
use crate::identity::INTERNAL_NAME;
use crate::listen::LateRelay;
use crate::listen::certificate::ACME_ALPN_PROTOCOL;
use crate::listen::client_connection::ClientConnection;
use crate::listen::grpc::{self, Io, SharedListenerState};

/// Maximum idle time between two HTTP/1.1 requests, including the time to send the second one's headers.
pub(super) const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
const TLS_HANDSHAKE_RECORD: u8 = 22;
/// What a tunnel may make the node buffer before its handshake is over.
const TUNNEL_HANDSHAKE_BYTES: usize = 128 * 1024;

pub(super) struct Server {
    pub(super) site: WebSite,
    pub(super) tls: Option<TlsAcceptor>,
    pub(super) trusted_proxies: Vec<IpNet>,
    pub(super) shared_state: SharedListenerState,
    pub(super) relay: LateRelay,
    pub(super) stop: CancellationToken,
}

#[derive(Clone, Copy, PartialEq)]
enum Protocol {
    Http,
    /// HTTP without the TLS that this port has.
    PlainHttp,
    /// gRPC under the cluster's own certificate.
    Native,
    Turn,
}

/// What the parts of one connection share.
struct Connection {
    server: Arc<Server>,
    slot: Arc<ConnectionSlot>,
    client: Arc<ClientConnection>,
    from: SocketAddr,
}

impl Server {
    /// Serves a connection in one task, even after a WebSocket upgrade, so that its connection slot, CPU throttling and
    /// deadlines still apply.
    pub(super) async fn serve_connection(
        self: Arc<Self>,
        slot: Arc<ConnectionSlot>,
        socket: TcpStream,
        from: SocketAddr,
    ) {
        let client = self.shared_state.new_client_connection(&slot);
        let mut permit = None;
        if self.tls.is_some() {
            permit = tokio::select! {
                permit = Box::pin(slot.wait_for_handshake(&socket)) => permit,
                _ = client.wait_for_close_reason() => None,
                () = self.stop.cancelled() => None,
            };
            if permit.is_none() {
                return;
            }
        } else if !from.ip().to_canonical().is_loopback() && !forwarded::is_trusted(&self.trusted_proxies, from.ip()) {
            let _ = tokio::time::timeout(Duration::from_secs(1), refuse_stranger(socket, from)).await;
            return;
        }
        let connection = Connection { server: self, slot, client, from };
        let serving = async {
            drop(permit);
            if let Err(error) = connection.serve(socket).await {
                tracing::debug!(target: log_target!(), %error, "a connection to the web port failed");
            }
        };
        tokio::select! {
            () = connection.slot.cpu.run_throttled(Box::pin(serving)) => {}
            why = connection.client.wait_for_close_reason() => {
                tracing::debug!(target: log_target!(), ?from, why, "a browser's connection was ended");
            }
        }
    }

    /// Performs the TLS handshake, if any. Returns `None` if it was only an ACME challenge.
    async fn handshake(&self, socket: TcpStream) -> io::Result<Option<(Protocol, Box<dyn Io>)>> {
        // Ignore a failure to set `TCP_NODELAY`, which only affects latency.
        let _ = socket.set_nodelay(true);
        let Some(tls) = &self.tls else { return Ok(Some((Protocol::Http, Box::new(socket)))) };
        let mut first = [0];
        socket.peek(&mut first).await?;
        if first != [TLS_HANDSHAKE_RECORD] {
            return Ok(Some((Protocol::PlainHttp, Box::new(socket))));
        }
        let hello = LazyConfigAcceptor::new(Default::default(), socket).await?;
        if hello.client_hello().server_name() == Some(INTERNAL_NAME) {
            let config = Arc::clone((self.shared_state.cluster_tls)().config());
            return Ok(Some((Protocol::Native, Box::new(hello.into_stream(config).await?))));
        }
        let mut stream = Box::new(hello.into_stream(Arc::clone(tls.config())).await?);
        if stream.get_ref().1.alpn_protocol() == Some(ACME_ALPN_PROTOCOL) {
            return Ok(None);
        }
        // Browsers don't announce TURN by ALPN. Its requests start with a zero, and HTTP's with a letter.
        let protocol = if stream.fill_buf().await?.first() == Some(&0) { Protocol::Turn } else { Protocol::Http };
        Ok(Some((protocol, stream)))
    }
}

/// Tells a client without TLS that it is no trusted proxy.
async fn refuse_stranger(mut socket: TcpStream, from: SocketAddr) -> io::Result<()> {
    // Closing with an unread request would reset the connection.
    let _length = socket.read(&mut vec![0; grpc::HEADER_BYTES_MAX as usize]).await?;
    let text = format!("{} is not one of this node's trusted_proxies.", from.ip().to_canonical());
    let head = format!("HTTP/1.1 403 Forbidden\r\nconnection: close\r\ncontent-length: {}\r\n\r\n", text.len());
    socket.write_all((head + &text).as_bytes()).await
}

impl Connection {
    async fn serve(&self, socket: TcpStream) -> io::Result<()> {
        let Connection { server, slot, client, from } = self;
        let handshake = server.stop.run_until_cancelled(Box::pin(server.handshake(socket))).await;
        let Some((protocol, stream)) = handshake.transpose()?.flatten() else { return Ok(()) };
        let stream = ChunkedReader::new(WriteTimeout::new(stream, server.shared_state.timeouts.reading), &slot.cpu);
        match protocol {
            Protocol::Native => self.serve_native(Box::new(stream), Some(connect_info(*from))).await,
            Protocol::Turn => Box::pin(self.serve_turn(stream)).await?,
            Protocol::Http | Protocol::PlainHttp => match self.serve_http(stream, protocol).await {
                Some(Upgraded::Call(socket, path)) => attach::serve_socket(socket, path, client).await,
                Some(Upgraded::Tunnel(socket, caller)) => {
                    let handshake = Box::pin((server.shared_state.cluster_tls)().accept(tunnel::into_stream(socket)));
                    let stream = client.receive_within_limits(TUNNEL_HANDSHAKE_BYTES, handshake).await;
                    self.serve_native(Box::new(stream.map_err(io::Error::other)??), caller).await;
                }
                None => {}
            },
        }
        Ok(())
    }

    /// The services are told of no client certificate, so nobody is a node on this port.
    async fn serve_native(&self, stream: Box<dyn Io>, from: Option<TcpConnectInfo>) {
        let mut caller = Extensions::new();
        from.and_then(|from| caller.insert(from));
        grpc::serve_client(&self.client, &self.slot, stream, caller, &self.server.stop).boxed().await;
    }

    async fn serve_turn(&self, stream: impl Io) -> io::Result<()> {
        let Some(relay) = self.server.relay.get() else { return Ok(()) };
        let admit = || {
            self.slot.admit().ok()?;
            self.slot.mark_authenticated();
            Some(self.slot.begin_response())
        };
        self.server.stop.run_until_cancelled(relay.serve_stream(stream, self.from, admit)).await.unwrap_or(Ok(()))
    }

    /// Serves HTTP until the connection ends or is upgraded to a WebSocket.
    async fn serve_http(&self, stream: impl Io, protocol: Protocol) -> Option<Upgraded> {
        let (upgraded, mut sockets) = mpsc::channel(1);
        let (shared, from) =
            ((Arc::clone(&self.server), Arc::clone(&self.client), Arc::clone(&self.slot), upgraded), self.from);
        let service = service_fn(move |request: hyper::Request<Incoming>| {
            let ((server, client, slot, upgraded), mut request) = (shared.clone(), request.map(Body::new));
            async move {
                if protocol == Protocol::PlainHttp {
                    return Ok(server.site.handle_plain_request(&request));
                }
                let address = forwarded::client_address(&server.trusted_proxies, from.ip(), request.headers());
                slot.reassign(address);
                request.extensions_mut().insert(connect_info((address, from.port()).into()));
                // Only HTTP/2 requests need separate CPU accounting. HTTP/1.1 is served in the connection's task, whose
                // CPU time is already counted.
                let has_own_task = request.version() == hyper::Version::HTTP_2;
                let answer = server.site.handle_request(request, client, upgraded).boxed();
                Ok::<_, Infallible>(if has_own_task { slot.cpu.run_charging_cpu(answer).await } else { answer.await })
            }
        });
        {
            let settings = http_settings();
            let mut connection = pin!(settings.serve_connection_with_upgrades(TokioIo::new(stream), service));
            let ended = tokio::select! {
                ended = &mut connection => ended,
                () = self.server.stop.cancelled() => {
                    connection.as_mut().graceful_shutdown();
                    connection.await
                }
            };
            if let Err(error) = ended {
                tracing::debug!(target: log_target!(), %error, "a browser's connection ended");
            }
        }
        sockets.recv().await
    }
}

fn connect_info(from: SocketAddr) -> TcpConnectInfo {
    TcpConnectInfo { local_addr: None, remote_addr: Some(from) }
}

/// Returns the HTTP settings, with the same limits as for clients of the gRPC listener.
fn http_settings() -> auto::Builder<TokioExecutor> {
    let mut settings = auto::Builder::new(TokioExecutor::new());
    settings
        .http1()
        .timer(TokioTimer::new())
        .header_read_timeout(IDLE_TIMEOUT)
        .max_buf_size(grpc::HEADER_BYTES_MAX as usize);
    settings
        .http2()
        .timer(TokioTimer::new())
        .keep_alive_interval(grpc::KEEPALIVE_INTERVAL)
        // Use a long keepalive timeout: on a slow link a ping queues behind megabytes of the web app's files.
        .keep_alive_timeout(IDLE_TIMEOUT)
        .max_header_list_size(grpc::HEADER_BYTES_MAX)
        .max_concurrent_streams(grpc::CLIENT_STREAMS_MAX)
        .initial_stream_window_size(grpc::CLIENT_WINDOW_BYTES.0)
        .initial_connection_window_size(grpc::CLIENT_WINDOW_BYTES.1)
        .max_send_buf_size(grpc::CLIENT_SEND_BUFFER_BYTES);
    settings
}
