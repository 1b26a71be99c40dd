//! `/health`, `/ready`, `/metrics`: plain HTTP, read only, nothing secret.
//!
//! A connection is good for one request, and for all of it there is little time: who watches a node asks again anyway.

use std::convert::Infallible;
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
use tokio::net::{TcpListener, TcpStream};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tonic::codegen::Service;

use crate::door::{Door, Places, Visit};

/// How long a connection may take for everything: its request, the answer, and taking it.
const CONNECTION_MAX: Duration = Duration::from_secs(15);
/// How long requests may go on when the listener closes.
const DRAIN: Duration = Duration::from_millis(500);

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

/// Serves the three endpoints until `stop`, on as many connections as `places` has room for those who are pending.
pub async fn serve_http(probe: Arc<dyn Probe>, places: Places, listener: TcpListener, stop: CancellationToken) {
    let (router, door, connections) = (router(probe), Door::new("HTTP", places), TaskTracker::new());
    let accept = |visit, socket, _| {
        connections.spawn(connection(visit, socket, router.clone()));
    };
    door.receive(listener, &stop, accept).await;
    connections.close();
    // Whoever began a request and never ended it is not waited for.
    if tokio::time::timeout(DRAIN, connections.wait()).await.is_err() {
        door.close();
        connections.wait().await;
    }
}

async fn connection(visit: Visit, socket: TcpStream, router: Router) {
    let service = service_fn(move |request: hyper::Request<Incoming>| {
        let mut router = router.clone();
        async move { Ok::<_, Infallible>(router.call(request.map(Body::new)).await.into_response()) }
    });
    let mut settings = http1::Builder::new();
    settings.timer(TokioTimer::new()).header_read_timeout(CONNECTION_MAX).keep_alive(false);
    let serving = settings.serve_connection(TokioIo::new(socket), service);
    tokio::select! {
        served = tokio::time::timeout(CONNECTION_MAX, visit.tab.paced(serving)) => match served {
            Ok(Ok(())) => {}
            Ok(Err(error)) => tracing::debug!(%error, "an HTTP connection ended"),
            Err(_) => tracing::debug!("an HTTP connection took too long"),
        },
        () = visit.told_to_leave() => {}
    }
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
