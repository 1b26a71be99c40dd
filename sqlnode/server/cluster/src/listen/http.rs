//! The HTTP listener: `/health`, `/ready` and `/metrics`, which are read-only and hold no secrets, and the console. The
//! port accepts both plain HTTP and TLS, distinguished by the first byte.
//!
//! Each connection serves one request under a short deadline, since monitoring clients poll again anyway.

use std::convert::Infallible;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::IntoResponse;
use axum::routing::get;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use rockpool_database::log_target;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use tokio_util::either::Either;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tonic::codegen::Service;

use crate::admission::{AdmissionControl, ConnectionLimits, ConnectionSlot};

/// Deadline for a whole connection: receiving the request, handling it, and sending the response.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(15);
/// Grace period for open requests when the listener shuts down.
const DRAIN_TIMEOUT: Duration = Duration::from_millis(500);
/// The first byte of a TLS handshake. No HTTP method starts with it.
const TLS_HANDSHAKE_FIRST_BYTE: u8 = 22;

/// The result of a readiness check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReadyState {
    /// Transactions can begin and the services are installed.
    Ready,
    /// The node cannot serve, for the given reason.
    NotReady(String),
}

/// The node state behind the health, readiness and metrics endpoints.
#[tonic::async_trait]
pub trait Probe: Send + Sync + 'static {
    /// Checks whether the node can serve now.
    async fn ready(&self) -> ReadyState;

    /// Returns the reason that the node has failed permanently, if it has.
    fn failure(&self) -> Option<String>;

    /// Returns all metrics in the Prometheus text format.
    fn metrics(&self) -> String;
}

/// The sender of an HTTP request, stored in the request's extensions.
#[derive(Clone)]
pub struct HttpClient {
    pub from: IpAddr,
    /// Whether the connection uses TLS.
    pub secure: bool,
    pub slot: Arc<ConnectionSlot>,
}

/// Serves `/health`, `/ready`, `/metrics` and the routes in `more` until `stop`. Connections are limited to
/// `limits.pending`.
pub async fn serve_http(
    probe: Arc<dyn Probe>,
    more: Router,
    tls: TlsAcceptor,
    limits: ConnectionLimits,
    listener: TcpListener,
    stop: CancellationToken,
) {
    let (router, admission, connections) =
        (router(probe).merge(more), AdmissionControl::new("HTTP", limits), TaskTracker::new());
    let accept = |slot, socket, from: SocketAddr| {
        connections.spawn(connection(Arc::new(slot), socket, from.ip(), tls.clone(), router.clone()));
    };
    admission.accept_loop(listener, &stop, accept).await;
    connections.close();
    // Do not wait for clients that started a request and never finished it.
    if timeout(DRAIN_TIMEOUT, connections.wait()).await.is_err() {
        admission.close_all();
        connections.wait().await;
    }
}

async fn connection(slot: Arc<ConnectionSlot>, socket: TcpStream, from: IpAddr, tls: TlsAcceptor, router: Router) {
    let serving = async {
        // Browsers open connections in advance, so a request's deadline starts at its first byte.
        let mut first = [0];
        timeout(CONNECTION_TIMEOUT, socket.peek(&mut first)).await??;
        socket.set_nodelay(true)?;
        let client = HttpClient { from, secure: first == [TLS_HANDSHAKE_FIRST_BYTE], slot: Arc::clone(&slot) };
        let answering = async {
            let stream = if client.secure { Either::Left(tls.accept(socket).await?) } else { Either::Right(socket) };
            serve_http_stream(stream, client, router).await.map_err(std::io::Error::other)
        };
        timeout(CONNECTION_TIMEOUT, slot.cpu.run_throttled(answering)).await?
    };
    tokio::select! {
            served = serving => served.unwrap_or_else(|error| tracing::debug!(target: log_target!(), %error, "an HTTP connection ended")),
            () = slot.wait_for_eviction() => {}
    }
}

async fn serve_http_stream(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    client: HttpClient,
    router: Router,
) -> hyper::Result<()> {
    let service = service_fn(move |mut request: hyper::Request<Incoming>| {
        request.extensions_mut().insert(client.clone());
        let mut router = router.clone();
        async move { Ok::<_, Infallible>(router.call(request.map(Body::new)).await.into_response()) }
    });
    let mut settings = http1::Builder::new();
    settings.timer(TokioTimer::new()).header_read_timeout(CONNECTION_TIMEOUT).keep_alive(false);
    settings.serve_connection(TokioIo::new(stream), service).await
}

fn router(probe: Arc<dyn Probe>) -> Router {
    Router::new()
        .route("/health", get(health))
        .route("/ready", get(ready))
        .route("/metrics", get(metrics))
        .with_state(probe)
}

async fn health(State(probe): State<Arc<dyn Probe>>) -> impl IntoResponse {
    match probe.failure() {
        None => (StatusCode::OK, "ok\n".to_owned()),
        Some(why) => (StatusCode::INTERNAL_SERVER_ERROR, format!("{why}\n")),
    }
}

async fn ready(State(probe): State<Arc<dyn Probe>>) -> impl IntoResponse {
    match probe.ready().await {
        ReadyState::Ready => (StatusCode::OK, "ready\n".to_owned()),
        ReadyState::NotReady(why) => (StatusCode::SERVICE_UNAVAILABLE, format!("{why}\n")),
    }
}

async fn metrics(State(probe): State<Arc<dyn Probe>>) -> impl IntoResponse {
    let kind = "application/openmetrics-text; version=1.0.0; charset=utf-8";
    ([(header::CONTENT_TYPE, kind)], probe.metrics())
}
