//! Batches of keepalives between nodes: the sender, which also detects a silent node, and the gRPC service.
//!
//! Each reply has the node's load, so the same timer drives the [`Balancer`](rockpool_directory::balance::Balancer).

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use rockpool_directory::balance::{DIFFERENCE_TOLERATED, Load};
use rockpool_directory::coordinator::KEEPALIVE_INTERVAL;
use rockpool_directory::ownership::ConnectFailure;
use rockpool_proto::cluster::v1::keepalives_client::KeepalivesClient;
use rockpool_proto::cluster::v1::keepalives_server::{Keepalives, KeepalivesServer};
use rockpool_proto::cluster::v1::{Keepalive, KeepaliveBatch, KeepaliveReply};
use rockpool_proto::limits::CLIENT_RPC_BYTES_MAX;
use rockpool_proto::{DeviceId, NodeId, PoolId, PresenceEpoch};
use tokio::time::{sleep, timeout};
use tonic::{Code, Request, Response, Status};

use super::Coordinators;
use super::node_service::malformed_id_status;
use super::nodes::require_node;
use super::peers::{Batch, Peer};
use super::streams::{Command, Streams};
use crate::log_targets;
use crate::meta::convert::id;
use crate::meta::leases;

const DELIVERY_TIMEOUT: Duration = Duration::from_secs(2);
/// How long the database may take to answer, an election included, before this node counts as the one that is cut off.
const ISOLATION_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a node takes no part in balancing after connections had to wait at its listener.
const BACKLOG_PAUSE: Duration = Duration::from_secs(2);
/// The parts in which the redirects of one round are sent.
const REDIRECT_SLICES: u32 = 16;
/// The most keepalives in one call, at up to 49 bytes each. A message is decoded before its caller is checked, so it
/// may be no larger than a client's.
const KEEPALIVES_PER_CALL_MAX: usize = CLIENT_RPC_BYTES_MAX / 64;

impl Coordinators {
    pub(crate) fn keepalive_server(&self) -> KeepalivesServer<Coordinators> {
        KeepalivesServer::new(self.clone()).max_decoding_message_size(CLIENT_RPC_BYTES_MAX)
    }

    /// Spawns the task that sends the batches, which ends when the coordinators stop.
    pub(super) fn spawn_keepalive_timer(&self) {
        let coordinators = self.clone();
        tokio::spawn(async move {
            loop {
                tokio::select! {
                    () = sleep(KEEPALIVE_INTERVAL) => coordinators.run_round(),
                    () = coordinators.stopping().cancelled() => break,
                }
            }
        });
    }

    fn load(&self) -> Load {
        let has_backlog = self.last_overload().is_some_and(|at| self.now().time.since(at) < BACKLOG_PAUSE);
        let is_available = !self.stopping().is_cancelled() && !self.has_waiting_joins() && !has_backlog;
        Load { devices: self.shared.streams.count(), is_available }
    }

    fn run_round(&self) {
        if self.has_waiting_joins() {
            self.record_connection_backlog();
        }
        let load = self.load();
        let candidates = if load.devices > DIFFERENCE_TOLERATED { self.nodes().other_members() } else { Vec::new() };
        let moves = self.shared.balancer.lock().plan(self.now().time, load);
        let mut peers = self.shared.peers.all();
        peers.extend(candidates.iter().map(|(node, _)| (*node, self.shared.peers.get(*node))));
        for (node, peer) in peers {
            if !peer.has_routes() && candidates.iter().all(|(candidate, _)| *candidate != node) {
                peer.is_answering.store(false, Ordering::Relaxed);
                peer.batch.lock().clear();
            } else if !peer.is_sending.swap(true, Ordering::Relaxed) {
                let count = moves.iter().find(|(target, _)| *target == node).map(|(_, count)| *count);
                let address = candidates.iter().find(|(target, _)| *target == node).map(|(_, address)| address.clone());
                tokio::spawn(self.clone().send_batch(node, peer, count.zip(address)));
            }
        }
    }

    /// Sends a node its keepalives, and then `redirects`: a number of devices, and the node's address.
    async fn send_batch(self, node: NodeId, peer: Arc<Peer>, redirects: Option<(usize, String)>) {
        let batch = std::mem::take(&mut *peer.batch.lock());
        let delivered = if node == self.shared.me.node {
            self.deliver_keepalives(batch);
            Ok(())
        } else {
            let call = timeout(DELIVERY_TIMEOUT, self.send_to_other_node(node, batch)).await;
            call.unwrap_or(Err(Code::DeadlineExceeded))
        };
        peer.is_answering.store(delivered.is_ok(), Ordering::Relaxed);
        // The node may have failed since the last round. A device that was sent there would lose its stream, and decline
        // all further redirects.
        if let Some((count, address)) = redirects.filter(|_| delivered.is_ok()) {
            tokio::spawn(redirect_gradually(Arc::clone(&self.shared.streams), count, address));
        }
        // A node of an earlier release has no such service.
        if delivered.is_err_and(|code| code != Code::Unimplemented) && peer.has_routes() {
            self.end_routes_if_failed(node, &peer).await;
        }
        peer.is_sending.store(false, Ordering::Relaxed);
    }

    async fn send_to_other_node(&self, node: NodeId, batch: Batch) -> Result<(), Code> {
        let mut client = KeepalivesClient::new(self.nodes().channel(node).ok_or(Code::Unavailable)?);
        let mut unsent: Vec<Keepalive> = batch.into_iter().map(keepalive_to_wire).collect();
        loop {
            let keepalives = unsent.split_off(unsent.len().saturating_sub(KEEPALIVES_PER_CALL_MAX));
            let reply = client.deliver(KeepaliveBatch { keepalives }).await.map_err(|status| status.code())?;
            if unsent.is_empty() {
                let KeepaliveReply { devices, available } = reply.into_inner();
                let load = Load { devices: devices as usize, is_available: available };
                self.shared.balancer.lock().record(self.now().time, node, load);
                return Ok(());
            }
        }
    }

    /// Tells the streams that a node which does not answer has failed, if its heartbeat has stopped too. A node that is
    /// only slow keeps its routes, since opening them all again would add to its load.
    async fn end_routes_if_failed(&self, node: NodeId, peer: &Peer) {
        let read = self.database().transaction(|tx| leases::challenge_node(tx, node));
        let heartbeat = match timeout(ISOLATION_TIMEOUT, read).await {
            Ok(Ok(heartbeat)) => heartbeat,
            Ok(Err(_)) => return,
            Err(_) => return self.shared.streams.send_to_all(&Command::Isolated(node)),
        };
        let now = self.now().time;
        if heartbeat
            .is_none_or(|heartbeat| self.shared.heartbeats.lock().is_gone(now, heartbeat, ConnectFailure::Silent))
        {
            tracing::info!(target: log_targets::ROUTE, %node, "a node has failed; its pools get new coordinators");
            *peer.stalled_at.lock() = heartbeat;
            self.shared.streams.send_to_all(&Command::OwnerFailed(node));
        }
    }

    fn deliver_keepalives(&self, batch: Batch) {
        let (now, hosted) = (self.now(), self.shared.hosted.lock());
        for (device, (pool, presence_epoch)) in batch {
            if let Some(coordinator) = hosted.get(&pool) {
                coordinator.keepalives.lock().insert((device, presence_epoch), now);
            }
        }
    }
}

/// Spreads a round's redirects over its time, so that they do not overload the other node at once.
async fn redirect_gradually(streams: Arc<Streams>, count: usize, address: String) {
    let slice = count.div_ceil(REDIRECT_SLICES as usize).max(1);
    for sent in (0..count).step_by(slice) {
        streams.redirect(slice.min(count - sent), &address);
        sleep(KEEPALIVE_INTERVAL / REDIRECT_SLICES).await;
    }
}

fn keepalive_to_wire((device, (pool, presence_epoch)): (DeviceId, (PoolId, PresenceEpoch))) -> Keepalive {
    Keepalive { pool_id: id(pool.as_bytes()), device_id: id(device.as_bytes()), presence_epoch: presence_epoch.0 }
}

#[tonic::async_trait]
impl Keepalives for Coordinators {
    async fn deliver(&self, request: Request<KeepaliveBatch>) -> Result<Response<KeepaliveReply>, Status> {
        require_node(&**self.nodes(), &request)?;
        let mut batch = Batch::new();
        for keepalive in request.into_inner().keepalives {
            let pool = PoolId::try_from(&keepalive.pool_id[..]).map_err(malformed_id_status)?;
            let device = DeviceId::try_from(&keepalive.device_id[..]).map_err(malformed_id_status)?;
            batch.insert(device, (pool, PresenceEpoch(keepalive.presence_epoch)));
        }
        self.deliver_keepalives(batch);
        let Load { devices, is_available } = self.load();
        Ok(Response::new(KeepaliveReply { devices: devices.try_into().unwrap_or(u32::MAX), available: is_available }))
    }
}
