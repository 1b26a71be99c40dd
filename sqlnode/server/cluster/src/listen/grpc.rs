//! The gRPC listener: one TLS port for devices and nodes, with client certificates for nodes.
//!
//! ```text
//!   admission ──> TLS ──┬── node certificate ──> the engine's link; or gRPC with many streams and no deadlines
//!                       └── none ──> ClientConnection: few streams, deadlines, a memory limit on incomplete requests
//! ```
//!
//! The engine's messages must flow before there is a majority, and the metadata services need a majority to read their
//! tables. So the listener starts with the former, and the latter are installed when they are ready. Until then their
//! callers get UNAVAILABLE.

use std::convert::Infallible;
use std::io;
use std::pin::pin;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::Extensions;
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use hyper::body::Incoming;
use hyper::server::conn::http2;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use rockpool_database::log_target;
use rockpool_proto::NodeId;
use rockpool_runtime::{LINK_PROTOCOL, LinkAcceptor};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream, UnixListener};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tonic::Status;
use tonic::codegen::Service;
use tonic::service::Routes;
use tonic::transport::server::{Connected, TcpConnectInfo, TlsConnectInfo};

use super::client_connection::{ClientConnection, ClientTimeouts};
use super::cluster_tls::{GrpcAcceptor, wait_until_untrusted};
use super::local::LocalStream;
use crate::admission::{AdmissionControl, ChunkedReader, ConnectionLimits, ConnectionSlot, JoinService, UploadTracker};
use crate::cluster::{MemberTable, NODE_CONNECTION_WINDOW_BYTES, local_socket, not_a_member_message};
use crate::error::StartError;
use crate::identity::NodeTls;

/// Idle time after which an HTTP/2 keepalive ping is sent.
pub(super) const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(10);
/// The connection is closed if a keepalive ping is not answered within this time.
const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum concurrent HTTP/2 streams from another node. A node forwards one stream per device to the node that hosts
/// the pool's coordinator, all on one connection, so this is more than the devices that a node admits.
const NODE_STREAMS_MAX: u32 = 65_536;
/// Maximum concurrent streams from any other client. A device has one stream and a few calls.
pub(super) const CLIENT_STREAMS_MAX: u32 = 128;
/// HTTP/2 flow control windows for clients that are not nodes: per stream, and per connection.
pub(super) const CLIENT_WINDOW_BYTES: (u32, u32) = (64 * 1024, 256 * 1024);
/// Maximum buffered bytes of one response to a client that is not a node.
pub(super) const CLIENT_SEND_BUFFER_BYTES: usize = 64 * 1024;
/// Memory limit for all incomplete requests from clients that are not nodes.
const INCOMPLETE_REQUESTS_BYTES_MAX: usize = 64 * 1024 * 1024;
/// Memory charged to an incomplete request before any body arrives, for its task, headers and buffers.
const REQUEST_OVERHEAD_BYTES: usize = 32 * 1024;
/// Maximum size of a call's headers.
pub(super) const HEADER_BYTES_MAX: u32 = 16 * 1024;
/// Grace period for open calls when the listener shuts down.
pub(super) const DRAIN_TIMEOUT: Duration = Duration::from_secs(2);

/// The peer's address and certificates, as passed to the services.
type PeerInfo = TlsConnectInfo<TcpConnectInfo>;

/// Routes that are installed after the listener has started.
#[derive(Clone, Default)]
pub struct LateRoutes(Arc<OnceLock<Router>>);

impl LateRoutes {
    /// Installs the routes. Must be called only once.
    pub fn put(&self, routes: Routes) {
        let put = self.0.set(routes.prepare().into_axum_router());
        debug_assert!(put.is_ok(), "late routes are put in once");
    }

    async fn dispatch_request(self, request: Request) -> Response {
        match self.0.get() {
            Some(router) => match router.clone().call(request).await {
                Ok(response) => response,
                Err(never) => match never {},
            },
            None => {
                let text = "this node is starting and waits for a majority of the cluster; try another, or again soon";
                Status::unavailable(text).into_http::<tonic::body::Body>().into_response()
            }
        }
    }
}

/// Returns the id of the node whose client certificate was presented, if any.
fn node_id_from_certificate(info: &PeerInfo) -> Option<NodeId> {
    info.peer_certs()?.first().and_then(|first| NodeTls::node_of(first))
}

/// Middleware that rejects removed nodes, whose certificates outlive their membership.
async fn reject_removed_nodes(State(table): State<Arc<MemberTable>>, request: Request, next: Next) -> Response {
    match request.extensions().get::<PeerInfo>().and_then(node_id_from_certificate) {
        Some(node) if table.is_former(node) => {
            Status::permission_denied(not_a_member_message(node)).into_http::<tonic::body::Body>().into_response()
        }
        _ => next.run(request).await,
    }
}

/// The gRPC listener's device routes and limits, for another listener to share.
pub struct SharedListenerState {
    pub(super) router: Router,
    pub(super) uploads: Arc<UploadTracker>,
    pub(super) admission: Arc<AdmissionControl>,
    pub(super) timeouts: ClientTimeouts,
    /// Returns the current acceptor under the cluster's CA.
    pub(super) cluster_tls: Box<dyn Fn() -> TlsAcceptor + Send + Sync>,
}

impl SharedListenerState {
    pub(super) fn new_client_connection(&self, slot: &Arc<ConnectionSlot>) -> Arc<ClientConnection> {
        Arc::new(ClientConnection::new(self.router.clone(), Arc::clone(slot), Arc::clone(&self.uploads), self.timeouts))
    }
}

/// The gRPC listener, with its routes, TLS configuration and admission control.
pub struct GrpcServer {
    router: Router,
    tls: Arc<GrpcAcceptor>,
    local: Option<UnixListener>,
    table: Arc<MemberTable>,
    admission: Arc<AdmissionControl>,
    uploads: Arc<UploadTracker>,
    timeouts: ClientTimeouts,
    links: Option<LinkAcceptor>,
}

impl GrpcServer {
    /// Creates a server that serves `routes` from the start and `late` once installed. It rejects nodes that `table`
    /// lists as removed, and limits device connections to `limits`.
    pub fn new(
        routes: Routes,
        late: LateRoutes,
        tls: &NodeTls,
        table: Arc<MemberTable>,
        limits: ConnectionLimits,
    ) -> Result<GrpcServer, StartError> {
        let router = routes
            .into_axum_router()
            .fallback(move |request: Request| late.clone().dispatch_request(request))
            .layer(axum::middleware::from_fn_with_state(Arc::clone(&table), reject_removed_nodes));
        Ok(GrpcServer {
            router,
            tls: Arc::new(GrpcAcceptor::new(tls, table.subscribe_tls())?),
            local: None,
            table,
            admission: AdmissionControl::new("gRPC", limits),
            uploads: UploadTracker::new(
                rockpool_os::memory::budgeted(INCOMPLETE_REQUESTS_BYTES_MAX),
                REQUEST_OVERHEAD_BYTES,
            ),
            timeouts: ClientTimeouts::default(),
            links: None,
        })
    }

    /// Passes incoming Raft links from other nodes to the engine.
    pub fn with_links(self, links: LinkAcceptor) -> GrpcServer {
        GrpcServer { links: Some(links), ..self }
    }

    /// Also takes the calls of this node's own host on a local socket.
    #[doc(hidden)]
    pub fn with_local_socket(self) -> GrpcServer {
        let local = local_socket::listen(self.table.own().node_id, &self.table.own().grpc).inspect_err(
            |error| tracing::warn!(target: log_target!(), %error, "there is no local socket; commands use the advertised address"),
        );
        GrpcServer { local: local.ok(), ..self }
    }

    /// Makes TLS handshakes wait while this service is busy.
    #[doc(hidden)]
    pub fn with_join_service(self, service: Arc<dyn JoinService>) -> GrpcServer {
        self.admission.set_join_service(service);
        self
    }

    /// Returns the shared state for a listener that serves only the `late` routes, and not the engine, membership or
    /// admin services.
    #[doc(hidden)]
    pub fn shared_state(&self, late: LateRoutes) -> SharedListenerState {
        let router = Router::new().fallback(move |request: Request| late.clone().dispatch_request(request));
        let tls = Arc::clone(&self.tls);
        SharedListenerState {
            cluster_tls: Box::new(move || tls.current()),
            router,
            uploads: Arc::clone(&self.uploads),
            admission: Arc::clone(&self.admission),
            timeouts: self.timeouts,
        }
    }

    /// Serves until `stop`, then waits for open calls to end or their grace period to expire.
    pub async fn serve(mut self, listener: TcpListener, stop: CancellationToken) {
        let local = self.local.take();
        let (this, connections) = (Arc::new(self), TaskTracker::new());
        let admission = Arc::clone(&this.admission);
        let accept = |slot, socket, _| {
            connections.spawn(Arc::clone(&this).serve_connection(Arc::new(slot), socket, stop.clone()));
        };
        let accept_local = async {
            let Some(local) = local else { return };
            while let Some(socket) = stop.run_until_cancelled(LocalStream::accept(&local)).await {
                connections.spawn(Arc::clone(&this).serve_local(
                    Arc::new(admission.register_local()),
                    socket,
                    stop.clone(),
                ));
            }
        };
        tokio::join!(admission.accept_loop(listener, &stop, accept), accept_local);
        admission.drain(&connections, DRAIN_TIMEOUT).await;
    }

    async fn serve_local(self: Arc<Self>, slot: Arc<ConnectionSlot>, socket: LocalStream, stop: CancellationToken) {
        let handshake = tokio::select! {
            handshake = tokio::time::timeout(self.timeouts.first_call, self.tls.current().accept(socket)) => handshake,
            () = slot.wait_for_eviction() => return,
        };
        let Ok(Ok(stream)) = handshake else { return };
        let info = stream.connect_info();
        if node_id_from_certificate(&info).is_some() {
            tokio::select! {
                () = wait_until_untrusted(self.table.subscribe_tls(), info.peer_certs()) => {}
                () = self.serve_node(&slot, Box::new(stream), info, &stop) => {}
            }
        }
    }

    async fn serve_connection(self: Arc<Self>, slot: Arc<ConnectionSlot>, socket: TcpStream, stop: CancellationToken) {
        let from = socket.peer_addr().ok();
        // Ignore a failure to set `TCP_NODELAY`, which only affects latency.
        let _ = socket.set_nodelay(true);
        let acceptor = self.tls.current();
        // A task has the size of its largest state for as long as it lives, and each nested future holds a copy of its
        // arguments. So the handshake and the TLS stream are boxed.
        let handshake = Box::pin(async {
            let permit = slot.wait_for_handshake(&socket).await.ok_or(io::ErrorKind::TimedOut)?;
            let accepting = async move {
                drop(permit);
                acceptor.accept(socket).await.map(Box::new)
            };
            slot.cpu.run_throttled(accepting).await
        });
        let handshake = tokio::select! {
            handshake = tokio::time::timeout(self.timeouts.first_call, handshake) => handshake,
            () = slot.wait_for_eviction() => return,
            () = stop.cancelled() => return,
        };
        let stream = match handshake {
            Ok(Ok(stream)) => stream,
            Ok(Err(error)) => return tracing::debug!(target: log_target!(), ?from, %error, "a TLS handshake failed"),
            Err(_) => return tracing::debug!(target: log_target!(), ?from, "a TLS handshake took too long"),
        };
        let presented = stream.connect_info().peer_certs();
        tokio::select! {
            biased;
            () = wait_until_untrusted(self.table.subscribe_tls(), presented) => {
                tracing::info!(target: log_target!(), ?from, "a connection was ended, because its certificate is from a retired CA");
            }
            () = self.serve_stream(slot, stream, stop) => {}
        }
    }

    async fn serve_stream(
        &self,
        slot: Arc<ConnectionSlot>,
        stream: Box<TlsStream<TcpStream>>,
        stop: CancellationToken,
    ) {
        let (from, info) = (stream.get_ref().0.peer_addr().ok(), stream.connect_info());
        let is_node = node_id_from_certificate(&info).is_some_and(|node| !self.table.is_former(node));
        if stream.get_ref().1.alpn_protocol() == Some(LINK_PROTOCOL) {
            if is_node && let Some(links) = &self.links {
                slot.mark_as_node();
                links.accept(*stream);
            }
        } else if is_node {
            self.serve_node(&slot, stream, info, &stop).await;
        } else {
            let client =
                ClientConnection::new(self.router.clone(), Arc::clone(&slot), Arc::clone(&self.uploads), self.timeouts);
            let (client, stream) = (Arc::new(client), ChunkedReader::new(stream, &slot.cpu));
            tokio::select! {
                () = slot.cpu.run_throttled(Box::pin(serve_client(&client, &slot, stream, extensions(info), &stop))) => {}
                why = client.wait_for_close_reason() => tracing::debug!(target: log_target!(), ?from, why, "a connection was ended"),
            }
        }
    }

    async fn serve_node(&self, slot: &ConnectionSlot, stream: impl Io, info: PeerInfo, stop: &CancellationToken) {
        slot.mark_as_node();
        let answer = |request: Request| {
            let mut router = self.router.clone();
            async move { router.call(request).await.into_response() }
        };
        let mut settings = http2_settings();
        // A node may cancel many calls that are still queued here, which by default ends the connection as abuse.
        settings.max_concurrent_streams(NODE_STREAMS_MAX).max_pending_accept_reset_streams(NODE_STREAMS_MAX as usize);
        settings.initial_connection_window_size(NODE_CONNECTION_WINDOW_BYTES);
        tokio::select! {
            () = Box::pin(serve_http2(&settings, slot, stream, extensions(info), answer, stop)) => {}
            () = slot.wait_for_eviction() => {}
        }
    }
}

/// A connection's byte stream.
pub(super) trait Io: AsyncRead + AsyncWrite + Unpin + Send + 'static {}

impl<T: AsyncRead + AsyncWrite + Unpin + Send + 'static> Io for T {}

/// Returns what tells the services who the caller is.
fn extensions(info: PeerInfo) -> Extensions {
    let mut extensions = Extensions::new();
    extensions.insert(info.get_ref().clone());
    extensions.insert(info);
    extensions
}

/// Serves gRPC to a client that is not a node.
pub(super) async fn serve_client(
    client: &Arc<ClientConnection>,
    slot: &ConnectionSlot,
    stream: impl Io,
    caller: Extensions,
    stop: &CancellationToken,
) {
    let mut settings = http2_settings();
    settings
        .max_concurrent_streams(CLIENT_STREAMS_MAX)
        .initial_stream_window_size(CLIENT_WINDOW_BYTES.0)
        .initial_connection_window_size(CLIENT_WINDOW_BYTES.1)
        .max_send_buf_size(CLIENT_SEND_BUFFER_BYTES);
    serve_http2(&settings, slot, stream, caller, |request| Arc::clone(client).serve_call(request), stop).await;
}

/// Returns the HTTP/2 settings common to nodes and other clients.
fn http2_settings() -> http2::Builder<TokioExecutor> {
    let mut settings = http2::Builder::new(TokioExecutor::new());
    settings
        .timer(TokioTimer::new())
        .keep_alive_interval(KEEPALIVE_INTERVAL)
        .keep_alive_timeout(KEEPALIVE_TIMEOUT)
        .max_header_list_size(HEADER_BYTES_MAX);
    settings
}

/// Serves HTTP/2 on one connection until either side closes it. After `stop`, no new calls are accepted.
async fn serve_http2<A: Future<Output = Response> + Send + 'static>(
    settings: &http2::Builder<TokioExecutor>,
    slot: &ConnectionSlot,
    stream: impl Io,
    caller: Extensions,
    answer: impl Fn(Request) -> A,
    stop: &CancellationToken,
) {
    let service = service_fn(move |request: hyper::Request<Incoming>| {
        let mut request = request.map(Body::new);
        request.extensions_mut().extend(caller.clone());
        let (answer, cpu) = (answer(request), Arc::clone(&slot.cpu));
        // The call's task lasts as long as its response streams, and would keep an unboxed future's memory.
        Box::pin(async move { Ok::<_, Infallible>(cpu.run_charging_cpu(answer).await) })
    });
    let mut connection = pin!(settings.serve_connection(TokioIo::new(stream), service));
    let ended = tokio::select! {
        ended = &mut connection => ended,
        () = stop.cancelled() => {
            connection.as_mut().graceful_shutdown();
            connection.await
        }
    };
    if let Err(error) = ended {
        tracing::debug!(target: log_target!(), %error, "a gRPC connection ended");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::{Addresses, NodeClient};
    use crate::identity::{Authority, ClusterId, INTERNAL_NAME, Identity, NodeKey};
    use futures::{FutureExt, stream};
    use rockpool_proto::meta::v1::cluster_info_client::ClusterInfoClient;
    use rockpool_proto::meta::v1::cluster_info_server::{ClusterInfo, ClusterInfoServer};
    use rockpool_proto::meta::v1::signalling_client::SignallingClient;
    use rockpool_proto::meta::v1::signalling_server::{Signalling, SignallingServer};
    use rockpool_proto::meta::v1::{DescribeReply, DescribeRequest, FromCluster, ToCluster};
    use tokio::io::AsyncReadExt;
    use tonic::Code;
    use tonic::transport::{Certificate, Channel, ClientTlsConfig, Endpoint};

    /// Test service with one call that answers immediately, and one stream that never ends.
    struct Service;

    #[tonic::async_trait]
    impl ClusterInfo for Service {
        async fn describe(
            &self,
            request: tonic::Request<DescribeRequest>,
        ) -> Result<tonic::Response<DescribeReply>, Status> {
            assert!(request.remote_addr().is_some());
            let version = if request.peer_certs().is_some() { "node" } else { "guest" };
            Ok(tonic::Response::new(DescribeReply { version: version.to_owned(), ..Default::default() }))
        }
    }

    #[tonic::async_trait]
    impl Signalling for Service {
        type AttachStream = stream::Pending<Result<FromCluster, Status>>;

        async fn attach(
            &self,
            _: tonic::Request<tonic::Streaming<ToCluster>>,
        ) -> Result<tonic::Response<Self::AttachStream>, Status> {
            Ok(tonic::Response::new(stream::pending()))
        }
    }

    struct Listener {
        address: String,
        tls: NodeTls,
        stop: CancellationToken,
        _folder: tempfile::TempDir,
    }

    async fn start_listener(limits: ConnectionLimits, timeouts: ClientTimeouts) -> Listener {
        let authority = Authority::generate("test").unwrap();
        let key = NodeKey::generate().unwrap();
        let certificate = authority.issue(&key.request, NodeId(1), "127.0.0.1").unwrap();
        let tls = key.with_certificate(&authority, certificate);
        let folder = tempfile::tempdir().unwrap();
        let identity = Identity { cluster_id: ClusterId([7; 16]), node_id: NodeId(1) };
        let [grpc, pg, http] = ["a:1", "a:2", "a:3"].map(str::to_owned);
        let own = Addresses { node_id: NodeId(1), grpc, pg, http };
        let table = MemberTable::open(folder.path(), identity, own, tls.clone(), vec![]).unwrap();
        let routes = Routes::new(ClusterInfoServer::new(Service)).add_service(SignallingServer::new(Service));
        let mut server = GrpcServer::new(routes, LateRoutes::default(), &tls, Arc::new(table), limits).unwrap();
        server.timeouts = timeouts;
        let socket = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (address, stop) = (socket.local_addr().unwrap().to_string(), CancellationToken::new());
        tokio::spawn(server.serve(socket, stop.clone()));
        Listener { address, tls, stop, _folder: folder }
    }

    impl Listener {
        /// Returns a channel without a client certificate.
        fn anonymous_channel(&self) -> Channel {
            let authority = Certificate::from_pem(self.tls.authority_pem());
            let tls = ClientTlsConfig::new().ca_certificate(authority).domain_name(INTERNAL_NAME);
            let endpoint = Endpoint::from_shared(format!("https://{}", self.address)).unwrap();
            endpoint.tls_config(tls).unwrap().connect_lazy()
        }

        fn node_channel(&self) -> Channel {
            NodeClient::new(&self.address, &self.tls).unwrap().into_channel()
        }
    }

    async fn call_describe(channel: &Channel) -> Result<String, Code> {
        let reply = ClusterInfoClient::new(channel.clone()).describe(DescribeRequest {}).await;
        reply.map(|reply| reply.into_inner().version).map_err(|status| status.code())
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn new_clients_do_not_displace_nodes_or_open_streams() {
        let listener = start_listener(
            ConnectionLimits { pending: 8, admitted: 1, admitted_per_address: 1 },
            ClientTimeouts::default(),
        )
        .await;
        let mut silent = Vec::new();
        for _ in 0..40 {
            silent.push(TcpStream::connect(&listener.address).await.unwrap());
        }
        let attached = SignallingClient::new(listener.anonymous_channel()).attach(stream::pending::<ToCluster>()).await;
        let mut attached = attached.expect("silent connections take no admitted slot").into_inner();
        assert_eq!(call_describe(&listener.anonymous_channel()).await, Err(Code::Unavailable));
        assert_eq!(call_describe(&listener.node_channel()).await.as_deref(), Ok("node"));
        assert!(attached.message().now_or_never().is_none(), "the stream lives on");
        listener.stop.cancel();
        assert!(attached.message().await.is_err(), "the stream does not delay shutdown");
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn incomplete_tls_handshake_times_out() {
        let short = ClientTimeouts { first_call: Duration::from_millis(50), ..ClientTimeouts::default() };
        let listener =
            start_listener(ConnectionLimits { pending: 8, admitted: 1, admitted_per_address: 1 }, short).await;
        let mut silent = TcpStream::connect(&listener.address).await.unwrap();
        assert_eq!(silent.read(&mut [0]).await.unwrap_or(0), 0);
    }
}
