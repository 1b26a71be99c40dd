//! The node's relay: the driver of [`TurnServer`], and pipes.
//!
//! ```text
//!   UDP socket, TLS streams ──> TurnServer ──> a queue for the socket, each stream, and each other node
//! ```
//!
//! A full queue drops, as a router's does. The services say who may use the relay, and the listeners own the sockets.

mod pipes;
mod streams;

use std::collections::HashMap;
use std::sync::Arc;

use futures::StreamExt as _;
use futures::future::BoxFuture;
use futures::stream;
use parking_lot::Mutex;
use rockpool_base::Time;
use rockpool_proto::operations::v1::ForwardedDatagram;
use rockpool_proto::operations::v1::forwarding_client::ForwardingClient;
use rockpool_proto::{AccountId, NodeId, PoolId};
use rockpool_relay::{Claim, Client, Datagram, Keys, Output, RelayedAddress, TurnServer, Verdict};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{Duration, Instant, sleep, sleep_until};
use tonic::transport::Channel;

use crate::ice::IceServer;
use crate::log_targets;
pub(crate) use pipes::{Chunks, PipeName};

/// The packets that may wait for the UDP socket, or for another node.
pub const QUEUE_PACKETS_MAX: usize = 4_096;
const CONCURRENT_CHECKS_MAX: usize = 8;
/// Calls between nodes have a deadline, which also ends one to a node that has vanished.
const FORWARDING_CALL_LENGTH: Duration = Duration::from_secs(20);
const FORWARDING_RETRY_DELAY: Duration = Duration::from_secs(1);

/// A packet for a client.
pub type Packet = (Client, Vec<u8>);
type Claims = mpsc::UnboundedReceiver<Claim>;
type Channels = Box<dyn Fn(NodeId) -> Option<Channel> + Send + Sync>;

/// How devices reach a node's relay.
#[derive(Clone)]
pub struct RelaySettings {
    /// Its TURN URLs.
    pub urls: Vec<String>,
    /// The queue of the UDP socket, if there is one.
    pub udp: Option<mpsc::Sender<Packet>>,
}

pub struct Relay {
    settings: RelaySettings,
    keys: Keys,
    channels: Channels,
    started: Instant,
    /// Holds each claim at most once, so the allocations bound it.
    to_check: mpsc::UnboundedSender<Claim>,
    state: Mutex<State>,
    pipes: Mutex<pipes::Pipes>,
}

struct State {
    server: TurnServer,
    streams: streams::Queues,
    nodes: HashMap<NodeId, mpsc::Sender<ForwardedDatagram>>,
}

/// A relay's load, for metrics.
#[derive(Default)]
pub struct RelayUsage {
    pub allocations: usize,
    pub pipes: usize,
    pub bytes: u64,
}

fn used_up_text(whose: Option<AccountId>) -> String {
    let (whose, name) = if whose.is_some() { ("account", "relay_bytes") } else { ("node", "relay_node_bytes") };
    format!(
        "the {whose}'s daily relay allowance is used up, so files stall; the operator can raise {name} in the policy"
    )
}

impl Relay {
    /// Returns the relay, and the claims to pass to [`Relay::run`].
    pub(crate) fn new(node: NodeId, keys: Keys, settings: RelaySettings, channels: Channels) -> (Arc<Relay>, Claims) {
        let (to_check, claims) = mpsc::unbounded_channel();
        let server = TurnServer::new(node, keys.clone());
        let state = Mutex::new(State { server, streams: Default::default(), nodes: HashMap::new() });
        let relay =
            Relay { settings, keys, channels, started: Instant::now(), to_check, state, pipes: Mutex::default() };
        (Arc::new(relay), claims)
    }

    /// Runs the server's timer and checks its claims, forever.
    pub(crate) async fn run(self: Arc<Self>, mut claims: Claims, judge: impl Fn(Claim) -> BoxFuture<'static, Verdict>) {
        let mut checks = JoinSet::new();
        loop {
            let due = self.state.lock().server.poll_timeout();
            tokio::select! {
                () = sleep_until(self.started + due.since(Time::default())) => self.drive(TurnServer::handle_timeout),
                Some(claim) = claims.recv(), if checks.len() < CONCURRENT_CHECKS_MAX => {
                    let verdict = judge(claim);
                    checks.spawn(async move { (claim, verdict.await) });
                }
                Some(Ok((claim, verdict))) = checks.join_next() => self.drive(|server, _| server.handle_verdict(claim, verdict)),
            }
        }
    }

    /// Gives the server inputs, and executes its outputs.
    pub fn drive<T>(&self, input: impl FnOnce(&mut TurnServer, Time) -> T) -> T {
        let mut state = self.state.lock();
        let result = input(&mut state.server, Time::default().after(self.started.elapsed()));
        while let Some(output) = state.server.poll_output() {
            match output {
                Output::Send(Client::Stream { id, .. }, packet) => state.streams.push(id, packet),
                Output::Send(client, packet) => {
                    drop(self.settings.udp.as_ref().map(|udp| udp.try_send((client, packet))))
                }
                Output::Forward(datagram) => self.forward(&mut state, datagram),
                Output::Authorize(claim) => drop(self.to_check.send(claim)),
            }
        }
        while let Some(whose) = state.server.quotas().poll_used_up() {
            let account = whose.map(tracing::field::display);
            tracing::warn!(target: log_targets::RELAY, account, "{}", used_up_text(whose));
        }
        result
    }

    /// Returns whether the node's own allowance holds traffic back.
    pub fn is_used_up(&self) -> bool {
        self.drive(|server, now| server.quotas().is_used_up(now, None))
    }

    /// Fails if an allowance holds this account's traffic back.
    pub(crate) fn check_allowances(&self, account: AccountId) -> Result<(), tonic::Status> {
        let is_used_up = |whose: &_| self.drive(|server, now| server.quotas().is_used_up(now, *whose));
        let used_up = [Some(account), None].into_iter().find(is_used_up);
        used_up.map_or(Ok(()), |whose| Err(tonic::Status::out_of_range(used_up_text(whose))))
    }

    fn forward(&self, state: &mut State, Datagram { pool, from, to, data }: Datagram<Vec<u8>>) {
        if state.nodes.get(&to.node).is_none_or(mpsc::Sender::is_closed) {
            let Some(channel) = (self.channels)(to.node) else { return };
            let (queue, datagrams) = mpsc::channel(QUEUE_PACKETS_MAX);
            state.nodes.insert(to.node, queue);
            tokio::spawn(send_to_node(channel, datagrams));
        }
        let (pool_id, from, data) = (pool.0.to_vec().into(), from.to_wire(), data.into());
        let _ = state.nodes[&to.node].try_send(ForwardedDatagram { pool_id, from, to: to.to_wire(), data });
    }

    pub(crate) fn deliver(&self, ForwardedDatagram { pool_id, from, to, data }: &ForwardedDatagram) {
        let Ok(pool) = PoolId::try_from(&pool_id[..]) else { return };
        let [from, to] = [*from, *to].map(RelayedAddress::from_wire);
        self.drive(|server, _| server.deliver(Datagram { pool, from, to, data }));
    }

    pub(crate) fn ice_server(&self, claim: Claim, random: [u8; 12]) -> Option<IceServer> {
        let (user, credential) = self.keys.issue(claim, random);
        let urls = self.settings.urls.clone();
        (!urls.is_empty()).then_some(IceServer { urls, user, credential, expires_us: None })
    }

    pub fn usage(&self) -> RelayUsage {
        let (allocations, bytes) = self.drive(|server, _| (server.allocation_count(), server.quotas().relayed_bytes()));
        RelayUsage { allocations, bytes, pipes: self.pipes.lock().count() }
    }
}

/// Streams datagrams to another node. After a failure the queue stays open for a while, so that not each packet retries.
async fn send_to_node(channel: Channel, datagrams: mpsc::Receiver<ForwardedDatagram>) {
    let (mut node, queue) = (ForwardingClient::new(channel), Arc::new(Mutex::new(datagrams)));
    while !queue.lock().is_closed() {
        let shared = Arc::clone(&queue);
        let datagrams = stream::poll_fn(move |cx| shared.lock().poll_recv(cx));
        if let Err(status) = node.datagrams(datagrams.take_until(sleep(FORWARDING_CALL_LENGTH))).await {
            tracing::debug!(target: log_targets::RELAY, %status, "relayed datagrams can't be passed to another node");
            sleep(FORWARDING_RETRY_DELAY).await;
            queue.lock().close();
        }
    }
}
