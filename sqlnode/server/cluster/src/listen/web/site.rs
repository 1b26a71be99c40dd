//! Request routing and origin checks for the web listener.
//!
//! There are no cookies, so another site could not use a visitor's credentials. But that site could use its visitors'
//! IP addresses, and their access to a node on loopback or a private network. So `Host` and `Origin` are checked, and
//! CORS is never granted.

use std::convert::Infallible;
use std::sync::Arc;

use axum::body::Body;
use axum::extract::ws::{WebSocket, WebSocketUpgrade};
use axum::extract::{FromRequest, Request};
use axum::http::{HeaderName, HeaderValue, Method, StatusCode, header};
use axum::response::{IntoResponse, Response};
use rockpool_database::address::is_loopback;
use rustls_pki_types::CertificateDer;
use tokio::sync::mpsc;
use tonic::transport::server::TcpConnectInfo;
use tonic_web::GrpcWebLayer;
use tower::{Layer, ServiceExt};

use super::{attach, trust};
use crate::config::WebUrl;
use crate::listen::client_connection::{ClientConnection, DEVICE_SERVICES_PREFIX};

/// The HSTS header value: browsers use only HTTPS for this host for a year.
const HSTS: HeaderValue = HeaderValue::from_static("max-age=31536000");

/// A connection that has become a WebSocket.
pub(super) enum Upgraded {
    /// It carries the streaming call with this path.
    Call(WebSocket, &'static str),
    /// It carries the cluster's TLS, for this client.
    Tunnel(WebSocket, Option<TcpConnectInfo>),
}

/// The configuration and request handler of the web site.
pub(super) struct WebSite {
    pub(super) url: WebUrl,
    /// Whether this node terminates TLS itself.
    pub(super) has_tls: bool,
    /// The CA of its certificate, if that is the node's own.
    pub(super) lan_authority: Option<CertificateDer<'static>>,
    /// Builds the body of `/cluster.json`: the address and fingerprint that an invite must give native devices.
    pub(super) cluster: Box<dyn Fn() -> serde_json::Value + Send + Sync>,
}

impl WebSite {
    /// Handles one request. If it upgrades the connection, the WebSocket is sent to `upgraded`.
    pub(super) async fn handle_request(
        &self,
        request: Request,
        client: Arc<ClientConnection>,
        upgraded: mpsc::Sender<Upgraded>,
    ) -> Response {
        let requested = self.requested_origin(&request);
        let mut response = match &requested {
            None => {
                let text = "This node does not serve that name. Its operator can give it one with --web-url.";
                (StatusCode::MISDIRECTED_REQUEST, text).into_response()
            }
            Some(requested) if self.is_cross_origin(&request, requested) => {
                (StatusCode::FORBIDDEN, "Pages of other sites may not use this node.").into_response()
            }
            Some(_) if is_grpc_web_call(&request) => handle_grpc_web_call(request, client).await,
            Some(_) => match client.admit() {
                Ok(()) => client.with_read_timeout(self.handle_get(request, upgraded).await),
                Err(full) => (StatusCode::SERVICE_UNAVAILABLE, full.message().to_owned()).into_response(),
            },
        };
        rockpool_pages::protect(response.headers_mut());
        // No HSTS on loopback: it applies to all ports of a host, and other programs use those. With a LAN CA it
        // would block the page for trusting that.
        if self.lan_authority.is_none()
            && requested.is_some_and(|requested| requested.secure && !is_loopback(&requested.host))
        {
            response.headers_mut().insert(header::STRICT_TRANSPORT_SECURITY, HSTS);
        }
        response
    }

    /// Handles a request that came without the TLS that this port has.
    pub(super) fn handle_plain_request(&self, request: &Request) -> Response {
        let mut response = trust::respond(request.uri().path(), &self.url, self.lan_authority.as_ref());
        rockpool_pages::protect(response.headers_mut());
        response
    }

    /// Returns the origin that the browser requested, if it is acceptable. With TLS, the browser has verified the host
    /// name. Without TLS, the name is checked here to prevent DNS rebinding.
    fn requested_origin(&self, request: &Request) -> Option<WebUrl> {
        let authority = request.uri().authority().map_or_else(|| header_text(request, header::HOST), |it| it.as_str());
        let by_proxy =
            || WebUrl::from_authority(self.url.secure, authority).filter(|requested| requested.host == self.url.host);
        WebUrl::from_authority(self.has_tls, authority).or_else(by_proxy)
    }

    fn is_cross_origin(&self, request: &Request, requested: &WebUrl) -> bool {
        let is_own = |origin: WebUrl| origin == *requested || origin == self.url;
        request.headers().contains_key(header::ORIGIN)
            && !header_text(request, header::ORIGIN).parse().is_ok_and(is_own)
    }

    async fn handle_get(&self, request: Request, upgraded: mpsc::Sender<Upgraded>) -> Response {
        let method = request.method().clone();
        if method != Method::GET && method != Method::HEAD {
            let text =
                "Here are the app, and the services for devices by gRPC-web. All else is on the node's gRPC port.";
            return (StatusCode::METHOD_NOT_ALLOWED, [(header::ALLOW, "GET, HEAD")], text).into_response();
        }
        let response = match request.uri().path() {
            "/cluster.json" => axum::Json((self.cluster)()).into_response(),
            "/trusted" if self.lan_authority.is_some() => trust::confirm(),
            "/attach" => {
                upgrade(request, upgraded, |it| Upgraded::Call(it, "/rockpool.meta.v1.Signalling/Attach")).await
            }
            "/pipe" => upgrade(request, upgraded, |it| Upgraded::Call(it, "/rockpool.meta.v1.Relay/Pipe")).await,
            "/tunnel" => {
                let caller = request.extensions().get().cloned();
                upgrade(request, upgraded, |it| Upgraded::Tunnel(it, caller)).await
            }
            path => rockpool_pages::TAB.serve(path, request.headers()).map(Body::from),
        };
        if method == Method::HEAD { response.map(|_| Body::empty()) } else { response }
    }
}

async fn upgrade(
    request: Request,
    upgraded: mpsc::Sender<Upgraded>,
    purpose: impl FnOnce(WebSocket) -> Upgraded + Send + 'static,
) -> Response {
    match WebSocketUpgrade::from_request(request, &()).await {
        // Handing the WebSocket to the connection's task fails only if the connection was evicted.
        Ok(upgrade) => {
            attach::with_limits(upgrade).on_upgrade(async move |socket| drop(upgraded.try_send(purpose(socket))))
        }
        Err(rejection) => rejection.into_response(),
    }
}

fn header_text(request: &Request, name: HeaderName) -> &str {
    request.headers().get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
}

/// Returns whether a request is a gRPC-web call to a device service.
fn is_grpc_web_call(request: &Request) -> bool {
    request.method() == Method::POST
        && request.uri().path().starts_with(DEVICE_SERVICES_PREFIX)
        && matches!(header_text(request, header::CONTENT_TYPE), "application/grpc-web" | "application/grpc-web+proto")
}

async fn handle_grpc_web_call(request: Request, client: Arc<ClientConnection>) -> Response {
    let grpc = tower::service_fn(move |request: Request<tonic::body::Body>| {
        let answer = Arc::clone(&client).answer_in_task(request.map(Body::new));
        async move { Ok::<_, Infallible>(answer.await) }
    });
    GrpcWebLayer::new().layer(grpc).oneshot(request).await.into_response()
}
