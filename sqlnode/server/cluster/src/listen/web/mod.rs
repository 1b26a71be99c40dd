//! The listener for browsers: the web app, and the device services over gRPC-web and WebSocket.
//!
//! ```text
//!   admission ──> TLS, or loopback ──> HTTP/1.1 or 2 ──> site ──┬── the app's files
//!                  files, or `acme`                             ├── gRPC-web ────────────┬──> ClientConnection ──> services
//!                                                               └── WebSocket: `attach` ─┘
//! ```
//!
//! Admission control and the memory limit on requests are shared with the gRPC listener, so a second port gives no
//! client a second quota.

mod acme;
mod attach;
mod renewal;
mod site;

pub use acme::acme_certificate_file;

use std::convert::Infallible;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use acme::AcmeClient;
use axum::body::Body;
use axum::extract::ws::WebSocket;
use futures::FutureExt;
use futures::future::BoxFuture;
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto;
use rockpool_database::database::SystemEnvironment;
use rockpool_database::log_target;
use rockpool_database::metrics::Metrics;
use site::WebSite;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;
use tokio_util::either::Either;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tonic::transport::server::{Connected, TcpConnectInfo};

use super::bind;
use super::certificate::{ACME_ALPN_PROTOCOL, CertificateFiles, CertificateResolver};
use super::client_connection::ClientConnection;
use super::grpc::{self, SharedListenerState};
use crate::admission::{ChunkedReader, ConnectionSlot, WriteTimeout};
use crate::config::{Config, DEFAULT_WEB_ADDRESS, WebAddress, WebUrl};
use crate::error::StartError;
use crate::identity::Fingerprint;

/// Maximum idle time between two HTTP/1.1 requests, including the time to send the second one's headers.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);

type Stream = ChunkedReader<WriteTimeout<Either<TcpStream, Box<TlsStream<TcpStream>>>>>;

/// The web listener after the two steps that can fail startup: binding its port and loading its certificate.
pub struct WebListener {
    listener: TcpListener,
    pub url: WebUrl,
    tls: Option<Tls>,
}

struct Tls {
    acceptor: TlsAcceptor,
    certificate: Arc<CertificateResolver>,
    /// Background task that keeps the certificate current.
    upkeep: BoxFuture<'static, ()>,
}

impl Tls {
    async fn open(Config { web, data, .. }: &Config) -> Result<Option<Tls>, StartError> {
        let certificate = Arc::<CertificateResolver>::default();
        let upkeep = if let (Some(chain), Some(key)) = (&web.cert, &web.key) {
            CertificateFiles::open(chain, key, Arc::clone(&certificate)).await?.reload_forever().boxed()
        } else if let (Some(directory), Some(url)) = (&web.acme, &web.url) {
            let acme = AcmeClient::open(directory, &url.host, web, data, Arc::clone(&certificate))?;
            acme.renew_forever(Arc::new(SystemEnvironment)).boxed()
        } else {
            return Ok(None);
        };
        let acceptor = certificate.acceptor(&[b"h2", b"http/1.1", ACME_ALPN_PROTOCOL])?;
        Ok(Some(Tls { acceptor, certificate, upkeep }))
    }
}

impl WebListener {
    /// Binds the web listener and loads its certificate. Returns `None` if this node does not serve browsers.
    pub async fn open(config: &Config) -> Result<Option<WebListener>, StartError> {
        let bound = match config.web.address {
            WebAddress::At(address) => Some(bind("--web", address).await?),
            // The default web listener was not explicitly requested, so failing to bind it is only a warning.
            WebAddress::Usual if config.grpc == Config::default().grpc => bind("--web", DEFAULT_WEB_ADDRESS)
                .await
                .inspect_err(|why| tracing::warn!(target: log_target!(), "browsers are not served: {why}"))
                .ok(),
            WebAddress::Usual | WebAddress::Off => None,
        };
        let Some((listener, address)) = bound else { return Ok(None) };
        let tls = Tls::open(config).await?;
        let url = config.web.url.clone().unwrap_or_else(|| default_public_url(address, tls.is_some(), config));
        tracing::info!(target: log_target!(), %address, %url, "serving browsers");
        if !rockpool_pages::TAB.is_built() {
            tracing::warn!(target: log_target!(), "{}", rockpool_pages::LEFT_OUT);
        }
        Ok(Some(WebListener { listener, url, tls }))
    }

    /// Registers the certificate expiry metric, if the listener uses TLS.
    pub fn register_metrics(&self, metrics: &Metrics) {
        if let Some(tls) = &self.tls {
            metrics.add_web_certificate(tls.certificate.expiry.clone());
        }
    }

    /// Serves until `stop`, then waits for open calls to end or their grace period to expire. `address` is this node's
    /// address for native devices.
    pub async fn serve(
        self,
        shared_state: SharedListenerState,
        address: String,
        fingerprint: impl Fn() -> Fingerprint + Send + Sync + 'static,
        stop: CancellationToken,
    ) {
        let tasks = TaskTracker::new();
        let (tls, upkeep) = self.tls.map(|tls| (tls.acceptor, tls.upkeep)).unzip();
        if let Some(upkeep) = upkeep {
            tasks.spawn(stop.clone().run_until_cancelled_owned(upkeep));
        }
        let cluster =
            Box::new(move || serde_json::json!({ "address": address, "fingerprint": fingerprint().to_string() }));
        let site = WebSite { url: self.url, has_tls: tls.is_some(), cluster };
        let server = Arc::new(Server { site, tls, shared_state, stop });
        let accept = |slot, socket, _| {
            tasks.spawn(Arc::clone(&server).serve_connection(Arc::new(slot), socket));
        };
        server.shared_state.admission.accept_loop(self.listener, &server.stop, accept).await;
        server.shared_state.admission.drain(&tasks, grpc::DRAIN_TIMEOUT).await;
    }
}

/// Derives the listener's public URL when `--web-url` is not set.
fn default_public_url(address: SocketAddr, secure: bool, config: &Config) -> WebUrl {
    let ip = address.ip();
    let advertised = ip.is_unspecified() || (!ip.is_loopback() && config.advertise.is_some());
    let host = if advertised { config.advertised_host().to_ascii_lowercase() } else { ip.to_string() };
    WebUrl { secure, host, port: address.port() }
}

struct Server {
    site: WebSite,
    tls: Option<TlsAcceptor>,
    shared_state: SharedListenerState,
    stop: CancellationToken,
}

impl Server {
    /// Serves a connection in one task, even after a WebSocket upgrade, so that its connection slot, CPU throttling and
    /// deadlines still apply.
    async fn serve_connection(self: Arc<Self>, slot: Arc<ConnectionSlot>, socket: TcpStream) {
        let (client, info) = (self.shared_state.new_client_connection(&slot), socket.connect_info());
        let from = info.remote_addr();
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
        }
        let serving = async {
            drop(permit);
            let Some(Some(stream)) = self.stop.run_until_cancelled(self.handshake(&slot, socket)).await else { return };
            let (upgraded, mut sockets) = mpsc::channel(1);
            self.serve_http(stream, info, &slot, &client, upgraded).await;
            if let Some(socket) = sockets.recv().await {
                attach::serve_socket(socket, &client).await;
            }
        };
        tokio::select! {
            () = slot.cpu.run_throttled(Box::pin(serving)) => {}
            why = client.wait_for_close_reason() => tracing::debug!(target: log_target!(), ?from, why, "a browser's connection was ended"),
        }
    }

    /// Performs the TLS handshake, if any. Returns `None` if it failed or was only an ACME challenge.
    async fn handshake(&self, slot: &ConnectionSlot, socket: TcpStream) -> Option<Stream> {
        // Ignore a failure to set `TCP_NODELAY`, which only affects latency.
        let _ = socket.set_nodelay(true);
        let stream = match &self.tls {
            None => Either::Left(socket),
            Some(tls) => {
                let handshake = tls.accept(socket).await;
                let stream = handshake
                    .inspect_err(|error| tracing::debug!(target: log_target!(), %error, "a TLS handshake failed"))
                    .ok()?;
                if stream.get_ref().1.alpn_protocol() == Some(ACME_ALPN_PROTOCOL) {
                    return None;
                }
                Either::Right(Box::new(stream))
            }
        };
        Some(ChunkedReader::new(WriteTimeout::new(stream, self.shared_state.timeouts.reading), &slot.cpu))
    }

    /// Serves HTTP until the connection ends or is upgraded to a WebSocket.
    async fn serve_http(
        self: &Arc<Self>,
        stream: Stream,
        info: TcpConnectInfo,
        slot: &ConnectionSlot,
        client: &Arc<ClientConnection>,
        upgraded: mpsc::Sender<WebSocket>,
    ) {
        let shared = (Arc::clone(self), Arc::clone(client), Arc::clone(&slot.cpu), upgraded);
        let service = service_fn(move |mut request: hyper::Request<Incoming>| {
            request.extensions_mut().insert(info.clone());
            let (server, client, cpu, upgraded) = shared.clone();
            async move {
                // Only HTTP/2 requests need separate CPU accounting. HTTP/1.1 is served in the connection's task, whose
                // CPU time is already counted.
                let has_own_task = request.version() == hyper::Version::HTTP_2;
                let answer = server.site.handle_request(request.map(Body::new), client, upgraded).boxed();
                Ok::<_, Infallible>(if has_own_task { cpu.run_charging_cpu(answer).await } else { answer.await })
            }
        });
        let settings = http_settings();
        let mut connection = pin!(settings.serve_connection_with_upgrades(TokioIo::new(stream), service));
        let ended = tokio::select! {
            ended = &mut connection => ended,
            () = self.stop.cancelled() => {
                connection.as_mut().graceful_shutdown();
                connection.await
            }
        };
        if let Err(error) = ended {
            tracing::debug!(target: log_target!(), %error, "a browser's connection ended");
        }
    }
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::admission::{AdmissionControl, ConnectionLimits, UploadTracker};
    use crate::listen::client_connection::ClientTimeouts;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    const SHORT_TIMEOUT: Duration = Duration::from_millis(50);
    const LONG_TIMEOUT: Duration = Duration::from_secs(3_600);
    const LONG_TIMEOUTS: ClientTimeouts =
        ClientTimeouts { first_call: LONG_TIMEOUT, answer: LONG_TIMEOUT, reading: LONG_TIMEOUT };
    const WEBSOCKET_UPGRADE_REQUEST: &str = "GET /attach HTTP/1.1\r\nhost: localhost\r\nconnection: upgrade\r\nupgrade: websocket\r\n\
        sec-websocket-version: 13\r\nsec-websocket-key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n";
    const HALF_A_CALL: &str = "POST /rockpool.meta.v1.Auth/Login HTTP/1.1\r\nhost: localhost\r\n\
        content-type: application/grpc-web\r\ncontent-length: 99\r\n\r\n\0";

    /// Starts a web listener as if behind a proxy, with room for `admitted` connections. Its memory limit allows only
    /// one WebSocket that has not sent its token yet.
    async fn start_listener(admitted: usize, timeouts: ClientTimeouts) -> SocketAddr {
        let (listener, address) = bind("--web", ([127, 0, 0, 1], 0).into()).await.unwrap();
        let shared_state = SharedListenerState {
            router: axum::Router::new().fallback(|all: bytes::Bytes| async { all }),
            uploads: UploadTracker::new(100_000, 0),
            admission: AdmissionControl::new(
                "test",
                ConnectionLimits { pending: 2, admitted, admitted_per_address: admitted },
            ),
            timeouts,
        };
        let web = WebListener { listener, url: "https://pools.example.org".parse().unwrap(), tls: None };
        tokio::spawn(web.serve(shared_state, String::new(), || Fingerprint([0; 32]), CancellationToken::new()));
        address
    }

    async fn send_text(address: SocketAddr, text: &str) -> TcpStream {
        let mut socket = TcpStream::connect(address).await.unwrap();
        socket.write_all(text.as_bytes()).await.unwrap();
        socket
    }

    /// Reads until `text` or the end of the stream, and returns whether `text` arrived. Panics on a timeout.
    async fn read_until_text(socket: &mut TcpStream, text: &str) -> bool {
        let mut received = Vec::new();
        while !received.ends_with(text.as_bytes()) {
            let byte = tokio::time::timeout(IDLE_TIMEOUT / 2, socket.read_u8()).await.expect(text);
            let Ok(byte) = byte else { return false };
            received.push(byte);
        }
        true
    }

    #[tokio::test]
    async fn partial_headers_partial_call_and_tokenless_websocket_time_out() {
        let address = start_listener(8, ClientTimeouts { first_call: SHORT_TIMEOUT, ..LONG_TIMEOUTS }).await;
        assert!(!read_until_text(&mut send_text(address, "GET / HTTP/1.1\r\nho").await, "HTTP").await);
        let address = start_listener(8, ClientTimeouts { answer: SHORT_TIMEOUT, ..LONG_TIMEOUTS }).await;
        assert!(read_until_text(&mut send_text(address, HALF_A_CALL).await, "grpc-status: 4").await);
        assert!(read_until_text(&mut send_text(address, WEBSOCKET_UPGRADE_REQUEST).await, r#""code":4"#).await);
    }

    #[tokio::test]
    async fn tokenless_websocket_is_evicted_for_slots_or_memory() {
        // A WebSocket that is evicted to free its connection slot is closed without a gRPC status, unlike one that is
        // aborted to free memory.
        for (limits, gets_status) in [(1, false), (8, true)] {
            let address = start_listener(limits, LONG_TIMEOUTS).await;
            let mut first = send_text(address, WEBSOCKET_UPGRADE_REQUEST).await;
            assert!(read_until_text(&mut first, "101 Switching").await);
            let mut second = send_text(address, WEBSOCKET_UPGRADE_REQUEST).await;
            assert!(read_until_text(&mut second, "101 Switching").await);
            assert_eq!(read_until_text(&mut first, r#""code":8"#).await, gets_status);
        }
    }

    #[tokio::test]
    async fn accepts_public_or_loopback_host_header_behind_proxy() {
        let address = start_listener(8, LONG_TIMEOUTS).await;
        for (host, status) in [("pools.example.org", 200), ("127.0.0.1:7470", 200), ("other.example.org", 421)] {
            let request =
                format!("GET /cluster.json HTTP/1.0\r\nhost: {host}\r\norigin: https://pools.example.org\r\n\r\n");
            assert!(
                read_until_text(&mut send_text(address, &request).await, &format!("HTTP/1.0 {status}")).await,
                "{host}"
            );
        }
    }
}
