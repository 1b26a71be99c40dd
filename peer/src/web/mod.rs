//! The web server of `rockpool web`, which serves this device's page to browsers on this machine.
//!
//! ```text
//!   browser --> admission --> /, /NAME   the page's static files, which are public
//!                             /enter     exchanges a one-time token (see ticket) for a cookie and a secret
//!                             /unsent    drafts, and messages and files that are not sent yet
//!                             /lines     WebSocket --> API server --> host --> relay --.
//!                             /files     uploads and file downloads -------------------+--> local socket --> daemon
//! ```
//!
//! The open pool is always reached through the local socket, so it does not matter which process runs the daemon.

mod admission;
mod files;
mod host;
mod relay;
mod ticket;
mod unsent;

use std::io::ErrorKind;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::extract::ws::{Message, WebSocket, WebSocketUpgrade};
use axum::http::{HeaderMap, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use futures::{SinkExt as _, StreamExt as _};
use hyper_util::rt::{TokioIo, TokioTimer};
use rockpool_device::server;
use rockpool_pages::PAGE;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, mpsc};
use tokio::task::JoinSet;
use tower::ServiceExt as _;

use crate::api::{ApiError, ErrorCode, LINE_BYTES_MAX};
use admission::Admission;
pub(crate) use host::Device;
use host::PageHost;
pub(crate) use ticket::{LoginTokens, ServerClaim};

/// The default port. It is fixed because browsers store a page's preferences per origin.
const DEFAULT_PORT: u16 = 7460;
/// Maximum number of concurrent HTTP connections; further ones wait.
const CONNECTIONS_MAX: usize = 128;
/// Maximum number of connected pages. Each uses a local socket connection, and CLI commands need some too.
const PAGES_MAX: usize = 16;
/// The timeout for reading a request's headers.
const HEADER_READ_TIMEOUT: Duration = Duration::from_secs(10);
/// Queue capacity in each direction between a WebSocket and its API server.
const LINES_QUEUED_MAX: usize = 16;
/// The back-off after a failed `accept`, which usually means that file descriptors ran out.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

/// Listens on loopback at `port`, or else at the default port, falling back to any free one.
pub(crate) async fn listen(port: Option<u16>) -> Result<(TcpListener, u16), ApiError> {
    let wanted = port.unwrap_or(DEFAULT_PORT);
    let listener = match TcpListener::bind((Ipv4Addr::LOCALHOST, wanted)).await {
        Err(error) if error.kind() == ErrorKind::AddrInUse && port.is_none() => {
            TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await
        }
        bound => bound,
    };
    listener.and_then(|listener| listener.local_addr().map(|at| (listener, at.port()))).map_err(|error| {
        let text = format!("cannot listen at 127.0.0.1:{wanted}: {error}. Name another --port, or 0 for any");
        ApiError::new(ErrorCode::Unavailable, text)
    })
}

/// Serves HTTP connections until the future is dropped.
pub(crate) async fn serve(listener: TcpListener, tokens: LoginTokens, device: Arc<Device>) {
    let pages = Arc::new(Semaphore::new(PAGES_MAX));
    let inside = files::routes(device.home.clone())
        .merge(unsent::routes(device.home.clone()))
        .route("/lines", get(move |upgrade| upgrade_to_websocket(upgrade, device, pages)));
    let routes = Admission::guard_routes(inside, Router::new().fallback(get(serve_page_asset)), tokens);
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            Some(_) = connections.join_next() => {}
            accepted = listener.accept(), if connections.len() < CONNECTIONS_MAX => match accepted {
                Ok((stream, _)) => _ = connections.spawn(serve_one(stream, routes.clone())),
                Err(error) => {
                    tracing::warn!(%error, "cannot accept an HTTP connection");
                    tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
                }
            },
        }
    }
}

async fn serve_one(stream: TcpStream, routes: Router) {
    let _ = stream.set_nodelay(true);
    let service = hyper::service::service_fn(move |request: hyper::Request<hyper::body::Incoming>| {
        routes.clone().oneshot(request)
    });
    let mut http = hyper::server::conn::http1::Builder::new();
    http.timer(TokioTimer::new()).header_read_timeout(HEADER_READ_TIMEOUT);
    if let Err(error) = http.serve_connection(TokioIo::new(stream), service).with_upgrades().await {
        tracing::debug!(%error, "an HTTP connection failed");
    }
}

async fn serve_page_asset(uri: Uri, headers: HeaderMap) -> Response {
    PAGE.serve(uri.path(), &headers).map(Body::from)
}

async fn upgrade_to_websocket(upgrade: WebSocketUpgrade, device: Arc<Device>, pages: Arc<Semaphore>) -> Response {
    let Ok(one) = pages.try_acquire_owned() else { return StatusCode::TOO_MANY_REQUESTS.into_response() };
    let upgrade = upgrade
        .protocols([admission::WEBSOCKET_SUBPROTOCOL])
        .max_message_size(LINE_BYTES_MAX)
        .max_frame_size(LINE_BYTES_MAX);
    upgrade.on_upgrade(|socket| async move {
        serve_websocket(socket, device).await;
        drop(one);
    })
}

/// Connects a page's WebSocket to its own API server.
async fn serve_websocket(socket: WebSocket, device: Arc<Device>) {
    let (mut to_page, mut from_page) = socket.split();
    let (asked, requests) = mpsc::channel(LINES_QUEUED_MAX);
    let (replies, mut answered) = mpsc::channel::<String>(LINES_QUEUED_MAX);
    let read = async {
        while let Some(Ok(message)) = from_page.next().await {
            match message {
                Message::Text(line) => _ = asked.send(line.as_str().to_owned()).await,
                Message::Ping(_) | Message::Pong(_) => {}
                Message::Binary(_) | Message::Close(_) => return,
            }
        }
    };
    let write = async {
        while let Some(line) = answered.recv().await {
            if to_page.send(Message::text(line)).await.is_err() {
                return;
            }
        }
    };
    tokio::select! {
        () = read => {}
        () = write => {}
        () = server::serve(Arc::new(PageHost::new(device)), requests, replies) => {}
    }
}
