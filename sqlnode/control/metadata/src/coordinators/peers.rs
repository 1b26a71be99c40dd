//! This node's state for each node that hosts coordinators for its streams, itself included.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use parking_lot::Mutex;
use rockpool_directory::ownership::Heartbeat;
use rockpool_proto::{DeviceId, NodeId, PoolId, PresenceEpoch};

/// The devices that have pinged, with their presences.
pub(super) type Batch = HashMap<DeviceId, (PoolId, PresenceEpoch)>;

#[derive(Default)]
pub(super) struct Peers(Mutex<BTreeMap<NodeId, Arc<Peer>>>);

impl Peers {
    pub(super) fn get(&self, node: NodeId) -> Arc<Peer> {
        Arc::clone(self.0.lock().entry(node).or_default())
    }

    pub(super) fn all(&self) -> BTreeMap<NodeId, Arc<Peer>> {
        self.0.lock().clone()
    }
}

#[derive(Default)]
pub(super) struct Peer {
    routes: AtomicUsize,
    /// The next batch of keepalives.
    pub(super) batch: Mutex<Batch>,
    /// Whether a batch is on its way.
    pub(super) is_sending: AtomicBool,
    /// Whether the latest batch was delivered.
    pub(super) is_answering: AtomicBool,
    /// The heartbeat at which the node was last found to have failed.
    pub(super) stalled_at: Mutex<Option<Heartbeat>>,
}

impl Peer {
    /// Returns whether the latest batch was delivered.
    pub(super) fn answers(&self) -> bool {
        self.is_answering.load(Ordering::Relaxed)
    }

    pub(super) fn has_routes(&self) -> bool {
        self.routes.load(Ordering::Relaxed) > 0
    }
}

/// The node at which a stream's route ends. It counts as one of that node's routes until it is dropped.
pub(super) struct RouteTarget {
    pub(super) node: NodeId,
    peer: Arc<Peer>,
}

impl RouteTarget {
    pub(super) fn new(peers: &Peers, node: NodeId) -> Self {
        let peer = peers.get(node);
        peer.routes.fetch_add(1, Ordering::Relaxed);
        Self { node, peer }
    }

    pub(super) fn is_batching(&self) -> bool {
        self.peer.answers()
    }

    pub(super) fn add_keepalive(&self, device: DeviceId, presence: (PoolId, PresenceEpoch)) {
        self.peer.batch.lock().insert(device, presence);
    }
}

impl Drop for RouteTarget {
    fn drop(&mut self) {
        self.peer.routes.fetch_sub(1, Ordering::Relaxed);
    }
}
