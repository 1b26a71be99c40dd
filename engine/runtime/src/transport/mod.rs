//! Messages between nodes: one *link* to each, a connection under mutual TLS that carries both directions.
//!
//! ```text
//!   the machine's thread:   send ─► SendQueue(node, class) ─► frames ─► Link ~~~ network ~~~ Link ─► inputs
//!                                    full: dropped                       ▲                    ▲
//!   handshakes, elsewhere:                                  dial, on its own thread    the node's listener
//! ```
//!
//! Links are read and written by the machine's thread itself ([`Links`]): what a turn has to say to a node leaves in one
//! write, nobody is woken for it, and no load on the runtime of SQL holds it up. They arrive at the gRPC port, where TLS
//! tells them apart by their [`LINK_PROTOCOL`]; the certificates say who is at either end. With a node of an earlier build,
//! messages travel as gRPC streams.
//!
//! The runtime is told addresses with [`Engine::set_peers`](crate::Engine::set_peers) and knows nothing of membership.

mod dial;
mod frames;
mod grpc_sender;
mod grpc_service;
mod link;
mod links;
mod queue;

pub use grpc_service::TransportService;
pub(crate) use links::Links;

use crate::error::EngineError;
use crate::inbox::Inbox;
use crate::status::PeerStatus;
use bytes::Bytes;
use frames::CLASSES;
use link::Link;
use parking_lot::{Mutex, RwLock};
use queue::{Pushed, SendQueue};
use rockpool_engine::{Class, Input, NodeId};
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tonic::transport::Endpoint;

/// How nodes reach each other.
#[derive(Clone, Debug, Default)]
pub struct TransportOptions {
    /// Certificates. Without them a node is alone: it reaches no other, and takes nothing from any.
    pub tls: Option<TlsOptions>,
}

/// What a node shows to others and checks them against.
#[derive(Clone)]
pub struct TlsOptions {
    /// The cluster's certificate authority, PEM.
    pub authority_pem: String,
    /// This node's certificate, PEM.
    pub certificate_pem: String,
    /// Its key, PEM.
    pub key_pem: String,
    /// The name that every node's certificate carries, whatever its address.
    pub server_name: String,
    /// Which node a verified certificate (DER) belongs to.
    pub node_of: fn(&[u8]) -> Option<NodeId>,
}

impl fmt::Debug for TlsOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "TlsOptions({})", self.server_name)
    }
}

impl TlsOptions {
    /// The node at the other end of a connection. rustls has verified its chain against the authority, or there is none.
    fn certified(&self, session: &rustls::CommonState) -> Option<NodeId> {
        (self.node_of)(session.peer_certificates()?.first()?)
    }
}

/// The name of links in TLS's negotiation of protocols (RFC 7301). A listener offers it before `h2`.
pub const LINK_PROTOCOL: &[u8] = b"rockpool-link/1";
/// Links that may wait for the machine's thread.
const LINKS_WAITING_MAX: usize = 64;

/// Takes over what a listener has accepted with [`LINK_PROTOCOL`].
#[derive(Clone)]
pub struct LinkAcceptor(pub(crate) Arc<Transport>);

impl LinkAcceptor {
    /// Hands a connection to the engine; it is closed unless it showed another node's certificate. The listener must have
    /// verified that against the cluster's authority.
    pub fn accept(&self, stream: tokio_rustls::server::TlsStream<tokio::net::TcpStream>) {
        let (transport, (socket, session)) = (&self.0, stream.into_inner());
        let node = transport.tls.as_ref().and_then(|tls| tls.certified(&session));
        let Some(node) = node.filter(|node| *node != transport.node) else { return };
        match Link::new(node, socket, session.into()) {
            Ok(link) => transport.link_opened(link),
            Err(error) => tracing::debug!(%node, %error, "a link could not be taken"),
        }
    }
}

/// The ways to all other nodes.
pub(crate) struct Transport {
    node: NodeId,
    tls: Option<TlsOptions>,
    inbox: Arc<Inbox>,
    peers: RwLock<BTreeMap<NodeId, Arc<Peer>>>,
    /// Ends every stream, in both directions.
    stop: CancellationToken,
    /// New links, and nodes whose links are to end, until the machine's thread takes them.
    changes: Mutex<(Vec<Link>, Vec<NodeId>)>,
    /// The node of each link that is open.
    linked: watch::Sender<Vec<NodeId>>,
    runtime: tokio::runtime::Handle,
}

/// The way to one node.
struct Peer {
    node: NodeId,
    address: String,
    endpoint: Endpoint,
    queues: [SendQueue; CLASSES.len()],
    connector: tokio_rustls::TlsConnector,
    /// Whether gRPC streams to it are open.
    streaming: AtomicBool,
    last_error: Mutex<Option<String>>,
    stop: CancellationToken,
}

impl Transport {
    /// Starts the thread that calls other nodes; [`Transport::cancel`] ends it.
    pub(crate) fn new(node: NodeId, options: TransportOptions, inbox: Arc<Inbox>) -> std::io::Result<Arc<Self>> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let transport = Transport {
            node,
            tls: options.tls,
            inbox,
            peers: RwLock::default(),
            stop: CancellationToken::new(),
            changes: Mutex::default(),
            linked: watch::Sender::default(),
            runtime: runtime.handle().clone(),
        };
        let stopped = transport.stop.clone().cancelled_owned();
        std::thread::Builder::new().name("engine-dial".to_owned()).spawn(move || runtime.block_on(stopped))?;
        Ok(Arc::new(transport))
    }

    /// Takes over who listens where. Links to nodes that are no longer named end.
    pub(crate) fn set_peers(self: &Arc<Self>, addresses: &BTreeMap<NodeId, String>) -> Result<(), EngineError> {
        // Checked as a whole before anything changes.
        let mut endpoints = BTreeMap::new();
        for (node, address) in addresses.iter().filter(|(node, _)| **node != self.node) {
            let wrong = |why: String| EngineError::Address { node: *node, why: format!("{address}: {why}") };
            let tls =
                self.tls.as_ref().ok_or_else(|| wrong("this node has no certificate to show there".to_owned()))?;
            let endpoint = grpc_sender::endpoint(address, tls).map_err(|error| wrong(error.to_string()))?;
            endpoints.insert(*node, (address, endpoint, tls));
        }
        let mut peers = self.peers.write();
        peers.retain(|node, peer| {
            let stays = endpoints.get(node).is_some_and(|(address, ..)| **address == peer.address);
            if !stays {
                peer.stop.cancel();
            }
            if !endpoints.contains_key(node) {
                self.changes.lock().1.push(*node);
            }
            stays
        });
        endpoints.retain(|node, _| !peers.contains_key(node));
        for (node, (address, endpoint, tls)) in endpoints {
            let unusable = |error| EngineError::Address { node, why: format!("this node's certificate: {error}") };
            let peer = Arc::new(Peer {
                node,
                address: address.clone(),
                endpoint,
                queues: CLASSES.map(SendQueue::new),
                connector: dial::connector(tls).map_err(unusable)?,
                streaming: AtomicBool::new(false),
                last_error: Mutex::default(),
                stop: self.stop.child_token(),
            });
            peers.insert(node, peer.clone());
            let (transport, tls) = (self.clone(), tls.clone());
            self.runtime.spawn(async move { peer.stop.run_until_cancelled(dial::run(&transport, &peer, &tls)).await });
        }
        Ok(())
    }

    /// Adds one node to those that are known.
    pub(crate) fn add_peer(self: &Arc<Self>, node: NodeId, address: String) -> Result<(), EngineError> {
        let mut addresses: BTreeMap<_, _> =
            self.peers.read().iter().map(|(node, peer)| (*node, peer.address.clone())).collect();
        addresses.insert(node, address);
        self.set_peers(&addresses)
    }

    /// Hands a message over. False when the machine should know that messages to this node get lost.
    pub(crate) fn send(&self, to: NodeId, class: Class, message: Bytes) -> bool {
        let peers = self.peers.read();
        // A node whose address is not known yet: the machine tries again by itself.
        let Some(peer) = peers.get(&to) else { return true };
        peer.queues[class as usize].push(message) != Pushed::DroppedFirst
    }

    fn peer(&self, node: NodeId) -> Option<Arc<Peer>> {
        self.peers.read().get(&node).cloned()
    }

    fn link_opened(&self, link: Link) {
        let (opened, _) = &mut *self.changes.lock();
        if opened.len() < LINKS_WAITING_MAX {
            self.linked.send_modify(|linked| linked.push(link.node));
            opened.push(link);
            self.inbox.push_answer(Input::Timeout);
        }
    }

    fn link_closed(&self, node: NodeId, why: &str) {
        tracing::debug!(%node, why, "a link ended");
        if let Some(peer) = self.peer(node) {
            *peer.last_error.lock() = Some(why.to_owned());
        }
        self.linked.send_modify(|linked| {
            if let Some(at) = linked.iter().position(|other| *other == node) {
                linked.swap_remove(at);
            }
        });
    }

    /// Returns when there is a link to the node, or when there is none.
    async fn until_linked(&self, node: NodeId, wanted: bool) {
        // The sender lives as long as `self`.
        let _ = self.linked.subscribe().wait_for(|linked| linked.contains(&node) == wanted).await;
    }

    fn take_changes(&self) -> (Vec<Link>, Vec<NodeId>) {
        std::mem::take(&mut self.changes.lock())
    }

    pub(crate) fn status(&self) -> BTreeMap<NodeId, PeerStatus> {
        let linked = self.linked.borrow().clone();
        self.peers.read().iter().map(|(node, peer)| (*node, peer.status(linked.contains(node)))).collect()
    }

    /// Calls nobody any more, and ends all streams. Links end with the machine's thread.
    pub(crate) fn cancel(&self) {
        self.stop.cancel();
    }
}

impl Drop for Transport {
    fn drop(&mut self) {
        self.cancel();
    }
}

impl Peer {
    fn status(&self, linked: bool) -> PeerStatus {
        let connected = linked || self.streaming.load(Ordering::Relaxed);
        PeerStatus {
            address: self.address.clone(),
            connected,
            messages_dropped: self.queues.iter().map(SendQueue::dropped).sum(),
            last_error: self.last_error.lock().clone().filter(|_| !connected),
        }
    }
}
