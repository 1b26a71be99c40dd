//! Admission control for every listener: gRPC, web, SQL and HTTP.
//!
//! ```text
//!   listener ── accept ──> AdmissionPolicy ──> ConnectionSlot ──> the listener's handler
//!      │                   policy: whom to evict        admit, begin_response: the client's activity
//!      │                   descriptors: the limits      evicted: the slot is needed for another client
//!      └ out of file descriptors: pause, and evict an idle connection
//! ```
//!
//! Anyone can connect without an account or sending a byte, and every connection takes a file descriptor, which the
//! store and the links to other nodes need too. So there are fewer slots than descriptors, and a silent connection
//! loses its slot when another client needs it. Each listener sets its own idle timeouts, since it knows its protocol.
//! `cpu_throttle` limits a connection's CPU time until it has authenticated, and `handshake_queue` paces TLS handshakes.

mod cpu_throttle;
mod descriptors;
mod handshake_queue;
mod pending;
mod policy;
mod uploads;
mod write_timeout;

pub(crate) use cpu_throttle::ChunkedReader;
pub use cpu_throttle::thread_cpu_time;
pub use descriptors::DescriptorBudget;
pub(crate) use handshake_queue::JoinService;
pub use policy::ConnectionLimits;
pub(crate) use uploads::{Upload, UploadTracker};
pub use write_timeout::WriteTimeout;

use std::collections::VecDeque;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use cpu_throttle::{CpuAccount, CpuThrottle};
use handshake_queue::{HandshakePermit, HandshakeQueue};
use parking_lot::Mutex;
use pending::ConnectionId;
use policy::{AdmissionPolicy, CloseSignals, ListenerFull};
use rockpool_database::address::Network;
use rockpool_database::log_target;
use tokio::io::Interest;
use tokio::net::{TcpListener, TcpStream};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

/// Pause after `accept` fails.
pub(crate) const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);
/// How long to wait for an evicted connection to close. It is signalled immediately and does no further work.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);
/// The least average time between evictions, so that pending clients have time to send a request.
const EVICTION_INTERVAL: Duration = Duration::from_micros(500);
/// The limit on pending connections divided by this may be evicted in a burst, and be closing at once. Waiting for each
/// one would let the listen backlog grow on a busy node, until its clients had given up before they were accepted.
const EVICTION_BURST_DIVISOR: usize = 16;
/// The login step of a connection whose TLS handshake has started.
const HANDSHAKE_STEP: u8 = 1;
/// Minimum interval between log messages about evictions.
const EVICTION_LOG_INTERVAL: Duration = Duration::from_secs(10);

/// Admission control for one listener.
pub struct AdmissionControl {
    /// The listener's name in log messages.
    name: &'static str,
    policy: Mutex<AdmissionPolicy>,
    /// Trusted addresses, from which a client has authenticated, are served apart from all others.
    trusted: AddressClass,
    untrusted: AddressClass,
    joins: OnceLock<Arc<dyn JoinService>>,
    eviction_burst: usize,
    evictions: Mutex<EvictionLog>,
}

/// What the unauthenticated connections from one class of addresses share.
struct AddressClass {
    throttle: Arc<CpuThrottle>,
    handshakes: HandshakeQueue,
}

impl Default for AddressClass {
    fn default() -> Self {
        Self { throttle: CpuThrottle::new(), handshakes: HandshakeQueue::default() }
    }
}

/// Evictions that have not been logged yet.
#[derive(Default)]
struct EvictionLog {
    count: u64,
    logged_at: Option<Instant>,
}

impl AdmissionControl {
    pub fn new(name: &'static str, limits: ConnectionLimits) -> Arc<AdmissionControl> {
        Arc::new(AdmissionControl {
            name,
            policy: Mutex::new(AdmissionPolicy::new(limits)),
            trusted: AddressClass::default(),
            untrusted: AddressClass::default(),
            joins: OnceLock::new(),
            eviction_burst: (limits.pending / EVICTION_BURST_DIVISOR).max(1),
            evictions: Mutex::default(),
        })
    }

    /// Makes handshakes wait while this service is busy. Only the first call counts.
    pub(crate) fn set_join_service(&self, service: Arc<dyn JoinService>) {
        self.joins.get_or_init(|| service);
    }

    fn class(&self, is_trusted: bool) -> &AddressClass {
        if is_trusted { &self.trusted } else { &self.untrusted }
    }

    /// Accepts connections and passes each to `serve`, until `stop`. The handler must drop the socket before its slot.
    pub async fn accept_loop(
        self: &Arc<Self>,
        listener: TcpListener,
        stop: &CancellationToken,
        mut serve: impl FnMut(ConnectionSlot, TcpStream, SocketAddr),
    ) {
        let mut closing = VecDeque::new();
        let (mut evictions_until, burst) = (Instant::now(), EVICTION_INTERVAL * self.eviction_burst as u32);
        loop {
            let accepted = tokio::select! {
                () = stop.cancelled() => return,
                accepted = listener.accept() => accepted,
            };
            match accepted {
                Ok((socket, from)) => {
                    let (slot, victim) = self.register_connection(from.ip());
                    serve(slot, socket, from);
                    if let Some(signals) = victim {
                        self.record_eviction();
                        // An evicted connection's slot is free only once its descriptor is closed.
                        closing.push_back(signals.closed);
                        if closing.len() >= self.eviction_burst
                            && let Some(oldest) = closing.pop_front()
                        {
                            let _ = tokio::time::timeout(CLOSE_TIMEOUT, oldest.cancelled()).await;
                        }
                        let now = Instant::now();
                        evictions_until = evictions_until.max(now) + EVICTION_INTERVAL;
                        if evictions_until > now + burst {
                            tokio::time::sleep(evictions_until - (now + burst)).await;
                        }
                    }
                }
                // The client disconnected before it was accepted.
                Err(error) if error.kind() == std::io::ErrorKind::ConnectionAborted => {}
                Err(error) => {
                    tracing::warn!(target: log_target!(), %error, listener = self.name, "no connection can be accepted");
                    if self.policy.lock().evict_least_active().is_some() {
                        self.record_eviction();
                    }
                    tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
                }
            }
        }
    }

    fn register_connection(self: &Arc<Self>, from: IpAddr) -> (ConnectionSlot, Option<CloseSignals>) {
        let mut policy = self.policy.lock();
        let network = Network::of(from);
        let is_trusted = policy.is_trusted(network);
        let cpu = CpuAccount::new(&self.class(is_trusted).throttle);
        let (id, signals, victim) = policy.register(from);
        (ConnectionSlot { admission: Arc::clone(self), id, network, is_trusted, signals, cpu }, victim)
    }

    /// Registers a connection from the local socket.
    pub(crate) fn register_local(self: &Arc<Self>) -> ConnectionSlot {
        self.register_connection(std::net::Ipv4Addr::LOCALHOST.into()).0
    }

    /// Registers a connection without a socket, for tests.
    #[cfg(test)]
    pub(crate) fn slot_for_test(self: &Arc<Self>, from: IpAddr) -> ConnectionSlot {
        self.register_connection(from).0
    }

    /// Waits for the remaining `connections` to end, and evicts those still open after `within`.
    pub async fn drain(&self, connections: &TaskTracker, within: Duration) {
        connections.close();
        if tokio::time::timeout(within, connections.wait()).await.is_err() {
            self.close_all();
            connections.wait().await;
        }
    }

    /// Signals all connections to close.
    pub(crate) fn close_all(&self) {
        self.policy.lock().close_all();
    }

    /// Returns the number of connections that have made a request, excluding nodes.
    pub fn admitted_count(&self) -> usize {
        self.policy.lock().admitted_count()
    }

    fn record_eviction(&self) {
        let mut evictions = self.evictions.lock();
        evictions.count += 1;
        if evictions.logged_at.is_none_or(|logged_at| logged_at.elapsed() >= EVICTION_LOG_INTERVAL) {
            let count = std::mem::take(&mut evictions.count);
            evictions.logged_at = Some(Instant::now());
            tracing::warn!(target: log_target!(), count, listener = self.name, "idle connections were evicted to admit new ones");
        }
    }
}

/// A connection's slot at its listener. Dropping it frees the slot.
pub struct ConnectionSlot {
    admission: Arc<AdmissionControl>,
    id: ConnectionId,
    network: Network,
    /// Whether the address was trusted when the connection arrived.
    is_trusted: bool,
    signals: CloseSignals,
    pub cpu: Arc<CpuAccount>,
}

impl ConnectionSlot {
    /// Waits for the client's first bytes, and then for its turn to start a TLS handshake. Returns `None` if the client
    /// has gone or would have too little time left.
    pub(crate) async fn wait_for_handshake(&self, socket: &TcpStream) -> Option<HandshakePermit> {
        if has_closed(socket).await {
            return None;
        }
        let admission = &self.admission;
        let is_node_address = admission.policy.lock().is_node_address(self.network);
        let joins = admission.joins.get().map(Arc::as_ref);
        let permit = admission.class(self.is_trusted).handshakes.wait(self.network, is_node_address, joins).await?;
        if has_closed(socket).await {
            return None;
        }
        self.reach_login_step(HANDSHAKE_STEP);
        Some(permit)
    }

    /// Admits the connection when it makes a request, or fails if the listener is full.
    pub(crate) fn admit(&self) -> Result<(), ListenerFull> {
        self.admission.policy.lock().admit(Instant::now(), self.id)
    }

    /// Counts a reverse proxy's connection towards the client for which it makes a request.
    pub(crate) fn reassign(&self, client: IpAddr) {
        self.admission.policy.lock().reassign(self.id, Network::of(client));
    }

    /// Admits the connection only if fewer than `limit` are admitted, so that it evicts none.
    pub fn admit_within(&self, limit: usize) -> Result<(), ListenerFull> {
        let mut policy = self.admission.policy.lock();
        if policy.admitted_count() < limit { policy.admit(Instant::now(), self.id) } else { Err(ListenerFull) }
    }

    /// Records how far a pending connection has come with its login. Connections that stall at one step evict only each
    /// other.
    pub fn reach_login_step(&self, step: u8) {
        self.admission.policy.lock().reach_login_step(self.id, step);
    }

    /// Marks a response as in progress. The connection is not evicted while any response is.
    pub fn begin_response(self: &Arc<Self>) -> ResponseGuard {
        self.admission.policy.lock().begin_response(self.id);
        ResponseGuard(Arc::clone(self))
    }

    /// Marks the connection as authenticated, which ends its CPU throttling and makes its address trusted.
    pub fn mark_authenticated(&self) {
        if !self.cpu.is_authenticated() {
            self.cpu.mark_authenticated();
            self.admission.policy.lock().mark_authenticated(self.id);
        }
    }

    /// Marks the connection as having presented a certificate of one of this cluster's nodes.
    pub(crate) fn mark_as_node(&self) {
        self.mark_authenticated();
        self.admission.policy.lock().mark_as_node(self.id);
    }

    /// Returns whether the connection has yet to make its first request.
    pub(crate) fn is_pending(&self) -> bool {
        self.admission.policy.lock().is_pending(self.id)
    }

    /// Resolves when the connection is evicted.
    pub async fn wait_for_eviction(&self) {
        self.signals.evicted.cancelled().await;
    }
}

/// Waits until a socket is readable, and returns whether its client has closed it.
async fn has_closed(socket: &TcpStream) -> bool {
    !socket.ready(Interest::READABLE).await.is_ok_and(|ready| !ready.is_read_closed())
}

impl Drop for ConnectionSlot {
    fn drop(&mut self) {
        self.admission.policy.lock().remove(self.id);
        self.signals.closed.cancel();
    }
}

/// Guard that marks a response as in progress until it is dropped.
pub struct ResponseGuard(Arc<ConnectionSlot>);

impl Drop for ResponseGuard {
    fn drop(&mut self) {
        self.0.admission.policy.lock().end_response(Instant::now(), self.0.id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    /// Starts a server that echoes one byte. Silent connections stay open until they are evicted.
    async fn start_echo_server(limits: ConnectionLimits) -> (SocketAddr, CancellationToken) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (address, stop) = (listener.local_addr().unwrap(), CancellationToken::new());
        let (admission, until) = (AdmissionControl::new("test", limits), stop.clone());
        tokio::spawn(async move {
            let serve = |slot: ConnectionSlot, mut socket: TcpStream, _| {
                tokio::spawn(async move {
                    let echo = async {
                        let byte = socket.read_u8().await?;
                        socket.write_u8(byte).await
                    };
                    tokio::select! {
                        _ = echo => {}
                        () = slot.wait_for_eviction() => {}
                    }
                    drop(socket);
                });
            };
            admission.accept_loop(listener, &until, serve).await;
        });
        (address, stop)
    }

    #[tokio::test]
    async fn silent_connections_are_evicted_for_new_clients() {
        let (address, _stop) =
            start_echo_server(ConnectionLimits { pending: 8, admitted: 1, admitted_per_address: 1 }).await;
        let mut silent = Vec::new();
        for _ in 0..100 {
            silent.push(TcpStream::connect(address).await.unwrap());
        }
        let mut client = TcpStream::connect(address).await.unwrap();
        client.write_u8(7).await.unwrap();
        assert_eq!(client.read_u8().await.unwrap(), 7);
        // All but the newest silent connections have been closed.
        for mut old in silent.drain(..90) {
            assert_eq!(old.read(&mut [0]).await.unwrap_or(0), 0);
        }
    }
}
