//! The web port: one address for browsers, native devices and the relay.
//!
//! ```text
//!   admission ──┬── TLS for the cluster's internal name ─────────────────────┬──> gRPC ──┐
//!               └── TLS for browsers, or a proxy ──┬── HTTP: `site` ──┬── `tunnel`       ├──> ClientConnection ──> services
//!                   files, `acme` or `lan_ca`      └── TURN           ├── gRPC-web ──────┤
//!                                                                     ├── `attach` ──────┘
//!                                                                     └── the app's files
//! ```
//!
//! Admission control and the memory limit on requests are shared with the gRPC listener, so a second port gives no
//! client a second quota.

mod acme;
mod attach;
mod connection;
mod forwarded;
mod lan_ca;
mod renewal;
mod site;
mod trust;
mod tunnel;

pub use acme::acme_certificate_file;
pub use lan_ca::{lan_authority_file, read_lan_authorities};

use std::net::SocketAddr;
use std::sync::Arc;

use acme::AcmeClient;
use connection::Server;
use futures::FutureExt;
use futures::future::BoxFuture;
use ipnet::IpNet;
use lan_ca::LanAuthority;
use rockpool_database::database::SystemEnvironment;
use rockpool_database::log_target;
use rockpool_database::metrics::Metrics;
use rockpool_proto::operations::v1::WebCertificate;
use rustls_pki_types::CertificateDer;
use site::WebSite;
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::certificate::{ACME_ALPN_PROTOCOL, CertificateFiles, CertificateResolver};
use super::grpc::{self, SharedListenerState};
use super::{LateRelay, bind};
use crate::config::{Config, DEFAULT_WEB_ADDRESS, NodeConfig, WebAddress, WebUrl};
use crate::error::StartError;
use crate::identity::Fingerprint;

/// The web listener after the two steps that can fail startup: binding its port and loading its certificate.
pub struct WebListener {
    listener: TcpListener,
    pub url: WebUrl,
    tls: Option<Tls>,
    trusted_proxies: Vec<IpNet>,
}

struct Tls {
    acceptor: TlsAcceptor,
    status: CertificateStatus,
    lan_authority: Option<CertificateDer<'static>>,
    /// Background task that keeps the certificate current.
    upkeep: BoxFuture<'static, ()>,
}

/// A view of the certificate that browsers get.
#[derive(Clone)]
pub struct CertificateStatus {
    source: &'static str,
    certificate: Arc<CertificateResolver>,
}

impl CertificateStatus {
    pub fn to_wire(&self) -> WebCertificate {
        let problem = self.certificate.problem.lock().clone().unwrap_or_default();
        WebCertificate { source: self.source.to_owned(), expires_at_s: self.certificate.expiry.get(), problem }
    }
}

impl Tls {
    async fn open(config: &NodeConfig) -> Result<Option<Tls>, StartError> {
        let (Config { web, data, .. }, certificate) = (&config.released, Arc::<CertificateResolver>::default());
        let mut lan_authority = None;
        let (source, upkeep) = if let (Some(chain), Some(key)) = (&web.cert, &web.key) {
            ("files", CertificateFiles::open(chain, key, Arc::clone(&certificate)).await?.reload_forever().boxed())
        } else if let (Some(directory), Some(url)) = (&web.acme, &web.url) {
            let acme = AcmeClient::open(directory, &url.host, web, data, Arc::clone(&certificate))?;
            ("acme", acme.renew_forever(Arc::new(SystemEnvironment)).boxed())
        } else if let (true, Some(url)) = (config.access.lan_ca, &web.url) {
            let authority = LanAuthority::open(data, &url.host)?;
            lan_authority = Some(authority.certificate.clone());
            ("lan", authority.renew_forever(Arc::clone(&certificate)).boxed())
        } else {
            return Ok(None);
        };
        let acceptor = certificate.acceptor(&[b"h2", b"http/1.1", b"stun.turn", ACME_ALPN_PROTOCOL])?;
        Ok(Some(Tls { acceptor, status: CertificateStatus { source, certificate }, lan_authority, upkeep }))
    }
}

impl WebListener {
    /// Binds the web listener and loads its certificate. Returns `None` if this node does not serve browsers.
    pub async fn open(config: &NodeConfig) -> Result<Option<WebListener>, StartError> {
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
        Ok(Some(WebListener { listener, url, tls, trusted_proxies: config.access.trusted_proxies.clone() }))
    }

    /// Registers the certificate expiry metric, if the listener uses TLS.
    pub fn register_metrics(&self, metrics: &Metrics) {
        if let Some(tls) = &self.tls {
            metrics.add_web_certificate(tls.status.certificate.expiry.clone());
        }
    }

    pub fn certificate_status(&self) -> CertificateStatus {
        let source = if self.url.secure { "proxy" } else { "none" };
        self.tls
            .as_ref()
            .map_or_else(|| CertificateStatus { source, certificate: Arc::default() }, |tls| tls.status.clone())
    }

    /// Returns the site that invites name. With a LAN CA it is the page for trusting that, which leads on to the app.
    pub fn invite_site(&self) -> String {
        let has_lan_ca = self.tls.as_ref().is_some_and(|tls| tls.lan_authority.is_some());
        WebUrl { secure: self.url.secure && !has_lan_ca, ..self.url.clone() }.to_string()
    }

    /// Returns the URL for TURN over this port, unless a proxy ends its TLS.
    pub fn turn_url(&self) -> Option<String> {
        self.tls.as_ref().map(|_| format!("turns:{}?transport=tcp", self.url.address()))
    }

    /// Serves until `stop`, then waits for open calls to end or their grace period to expire. `address` is this node's
    /// address for native devices.
    pub async fn serve(
        self,
        shared_state: SharedListenerState,
        address: String,
        fingerprint: impl Fn() -> Fingerprint + Send + Sync + 'static,
        relay: LateRelay,
        stop: CancellationToken,
    ) {
        let (tasks, lan_authority) = (TaskTracker::new(), self.tls.as_ref().and_then(|tls| tls.lan_authority.clone()));
        let (tls, upkeep) = self.tls.map(|tls| (tls.acceptor, tls.upkeep)).unzip();
        if let Some(upkeep) = upkeep {
            tasks.spawn(stop.clone().run_until_cancelled_owned(upkeep));
        }
        let cluster =
            Box::new(move || serde_json::json!({ "address": address, "fingerprint": fingerprint().to_string() }));
        let site = WebSite { url: self.url, has_tls: tls.is_some(), lan_authority, cluster };
        let server = Arc::new(Server { site, tls, trusted_proxies: self.trusted_proxies, shared_state, relay, stop });
        let accept = |slot, socket, from| {
            tasks.spawn(Arc::clone(&server).serve_connection(Arc::new(slot), socket, from));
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

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::connection::IDLE_TIMEOUT;
    use super::*;
    use crate::admission::{AdmissionControl, ConnectionLimits, UploadTracker};
    use crate::listen::client_connection::ClientTimeouts;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpStream;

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
            cluster_tls: Box::new(|| Arc::<CertificateResolver>::default().acceptor(&[]).unwrap()),
        };
        let web = WebListener {
            listener,
            url: "https://pools.example.org".parse().unwrap(),
            tls: None,
            trusted_proxies: Vec::new(),
        };
        tokio::spawn(web.serve(
            shared_state,
            String::new(),
            || Fingerprint([0; 32]),
            LateRelay::default(),
            CancellationToken::new(),
        ));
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
