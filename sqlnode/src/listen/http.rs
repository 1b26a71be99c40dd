//! `/health`, `/ready`, `/metrics`: read only, nothing secret; and beside them the console. The port speaks plain HTTP and TLS
//! alike: the first byte tells which.
//!
//! A connection is good for one request, and for all of it there is little time: who watches a node asks again anyway.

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
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use tokio_util::either::Either;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tonic::codegen::Service;

use crate::door::{Door, Places, Visit};

/// How long a connection may take for everything: its request, the answer, and taking it.
const CONNECTION_MAX: Duration = Duration::from_secs(15);
/// How long requests may go on when the listener closes.
const DRAIN: Duration = Duration::from_millis(500);
/// The first byte of TLS, with which no method of HTTP begins.
const TLS_HANDSHAKE: u8 = 22;

/// Whether the node can do its work.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReadyState {
    /// A transaction can be begun and the services are open.
    Ready,
    /// It can't; the sentence says why.
    NotReady(String),
}

/// What the endpoints ask of the node.
#[tonic::async_trait]
pub trait Probe: Send + Sync + 'static {
    /// Whether it can do its work now.
    async fn ready(&self) -> ReadyState;

    /// Why it never will again without help, if so.
    fn failure(&self) -> Option<String>;

    /// Everything counted, in Prometheus' text format.
    fn metrics(&self) -> String;
}

/// Who sent a request: among its extensions.
#[derive(Clone)]
pub(crate) struct HttpClient {
    pub(crate) from: IpAddr,
    /// Whether it came by TLS.
    pub(crate) secure: bool,
    pub(crate) visit: Arc<Visit>,
}

/// Serves the three endpoints and `more` until `stop`, on as many connections as `places` has room for those who are pending.
pub async fn serve_http(
    probe: Arc<dyn Probe>,
    more: Router,
    tls: TlsAcceptor,
    places: Places,
    listener: TcpListener,
    stop: CancellationToken,
) {
    let (router, door, connections) = (router(probe).merge(more), Door::new("HTTP", places), TaskTracker::new());
    let accept = |visit, socket, from: SocketAddr| {
        connections.spawn(connection(Arc::new(visit), socket, from.ip(), tls.clone(), router.clone()));
    };
    door.receive(listener, &stop, accept).await;
    connections.close();
    // Whoever began a request and never ended it is not waited for.
    if timeout(DRAIN, connections.wait()).await.is_err() {
        door.close();
        connections.wait().await;
    }
}

async fn connection(visit: Arc<Visit>, socket: TcpStream, from: IpAddr, tls: TlsAcceptor, router: Router) {
    let serving = async {
        // Browsers connect ahead of their need, so a request's time counts from its first byte.
        let mut first = [0];
        timeout(CONNECTION_MAX, socket.peek(&mut first)).await??;
        socket.set_nodelay(true)?;
        let client = HttpClient { from, secure: first == [TLS_HANDSHAKE], visit: Arc::clone(&visit) };
        let answering = async {
            let stream = if client.secure { Either::Left(tls.accept(socket).await?) } else { Either::Right(socket) };
            answer(stream, client, router).await.map_err(std::io::Error::other)
        };
        timeout(CONNECTION_MAX, visit.tab.paced(answering)).await?
    };
    tokio::select! {
            served = serving => served.unwrap_or_else(|error| tracing::debug!(%error, "an HTTP connection ended")),
            () = visit.told_to_leave() => {}
    }
}

async fn answer(stream: impl AsyncRead + AsyncWrite + Unpin, client: HttpClient, router: Router) -> hyper::Result<()> {
    let service = service_fn(move |mut request: hyper::Request<Incoming>| {
        request.extensions_mut().insert(client.clone());
        let mut router = router.clone();
        async move { Ok::<_, Infallible>(router.call(request.map(Body::new)).await.into_response()) }
    });
    let mut settings = http1::Builder::new();
    settings.timer(TokioTimer::new()).header_read_timeout(CONNECTION_MAX).keep_alive(false);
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
