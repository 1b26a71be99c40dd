//! The interface from an open pool to the cluster, and its production implementation.

use bytes::Bytes;
use futures::future::BoxFuture;
use n0_future::time::{Duration, Instant};
use rockpool_peer_core::live::Lease;
use rockpool_peer_core::{Call, CallError, CallHashes, CallId, ParcelCall, ParcelReply, StoredMessageReply};
use rockpool_proto::meta::v1 as meta;
use rockpool_proto::{DeviceId, PoolId};
use rockpool_trust::LedgerReply;
use tokio::sync::mpsc;

use crate::api::{ApiError, ErrorCode};
use crate::client::{Cluster, ClusterEvent, PoolResync, Signalling, SignallingHandle};

/// How long after an address change a reconnect to the cluster still triggers another check of the links. Signals sent
/// in between may have been lost.
const NETWORK_SETTLE_TIME: Duration = Duration::from_secs(30);

/// An open pool's interface to the cluster: signalling to other devices, and RPCs.
#[async_trait::async_trait]
pub trait ClusterPort: Send {
    /// Queues a signal, and returns `false` if the queue is full. Delivery is not guaranteed.
    fn signal(&self, to: DeviceId, payload: Bytes) -> bool;

    /// Makes one attempt at an RPC. A retry has the same `id`.
    fn call(&self, id: CallId, call: Call) -> BoxFuture<'static, Result<ClusterReply, CallError>>;

    /// Like [`call`](Self::call), with the hashes of the entries that the call names.
    #[doc(hidden)]
    fn call_with_hashes(
        &self,
        id: CallId,
        call: Call,
        _hashes: CallHashes,
    ) -> BoxFuture<'static, Result<ClusterReply, CallError>> {
        self.call(id, call)
    }

    /// Makes one attempt at a call for the mailbox's parcels.
    #[doc(hidden)]
    fn call_parcels(&self, call: ParcelCall) -> BoxFuture<'static, Result<ParcelReply, CallError>> {
        let cluster = self.cluster().cloned().ok_or_else(|| CallError::Refused("it has no parcels".into()));
        Box::pin(async move { cluster?.call_parcels(&call).await.map_err(to_call_error) })
    }

    /// Returns how far the time in the last ledger reply was ahead of the one that its node trusts.
    #[doc(hidden)]
    fn doubted_lead_ms(&self) -> i64 {
        0
    }

    /// Checks the connection after this device's addresses changed, and reconnects if it is broken.
    fn probe(&self) {}

    /// Fetches, verifies and stores the ledger of a pool that was upgraded. Returns whether the pool has one now.
    fn follow_upgrade(&self) -> BoxFuture<'static, bool> {
        Box::pin(async { false })
    }

    /// Erases this device's keys if the cluster confirms that it was revoked, and then fails with that reason.
    fn erase_keys_if_revoked(&self) -> BoxFuture<'static, Result<(), ApiError>> {
        Box::pin(async { Ok(()) })
    }

    /// Returns the pool's commits to a cluster that was restored from a backup, and what the pool still waits for.
    fn recovery_wait(&self) -> BoxFuture<'static, Result<Option<meta::RecoveryWait>, ApiError>> {
        Box::pin(async { Ok(None) })
    }

    /// Returns the client through which pipes are opened, if the port has one.
    #[doc(hidden)]
    fn cluster(&self) -> Option<&Cluster> {
        None
    }

    /// Ends this device's presence in the pool.
    async fn close(self: Box<Self>);
}

/// The cluster's unprocessed reply to a [`Call`].
#[derive(Debug)]
pub enum ClusterReply {
    Ledger(LedgerReply),
    Members(Vec<meta::Member>),
    Reported,
    Kept(StoredMessageReply),
    /// The reply to [`Call::Hold`].
    Held(Lease),
    Released,
    Removed,
}

/// A cluster connection: the port for outgoing calls and the receiver of incoming events.
pub type ClusterConnection = (Box<dyn ClusterPort>, mpsc::Receiver<ClusterEvent>);

/// Connects device `me` to the cluster and makes it present in `pool`. A `weak` device should not relay for others;
/// with `None` the device type decides.
pub fn connect_to_cluster(cluster: Cluster, pool: PoolId, me: DeviceId, weak: Option<bool>) -> ClusterConnection {
    let (signalling, events) = Signalling::start(cluster.clone(), pool, me, weak);
    (Box::new(GrpcClusterPort { signalling, cluster, pool }), events)
}

/// The production [`ClusterPort`]: a signalling stream plus unary RPCs.
struct GrpcClusterPort {
    signalling: SignallingHandle,
    cluster: Cluster,
    pool: PoolId,
}

#[async_trait::async_trait]
impl ClusterPort for GrpcClusterPort {
    fn signal(&self, to: DeviceId, payload: Bytes) -> bool {
        self.signalling.signal(to.as_bytes(), payload.to_vec())
    }

    fn call(&self, id: CallId, call: Call) -> BoxFuture<'static, Result<ClusterReply, CallError>> {
        self.call_with_hashes(id, call, CallHashes::default())
    }

    fn call_with_hashes(
        &self,
        id: CallId,
        call: Call,
        hashes: CallHashes,
    ) -> BoxFuture<'static, Result<ClusterReply, CallError>> {
        tracing::debug!(?id, ?call, "asking the cluster");
        let (cluster, pool) = (self.cluster.clone(), self.pool);
        Box::pin(async move {
            match call {
                Call::Ledger(request) => {
                    cluster.exchange(pool, &request).await.map(ClusterReply::Ledger).map_err(to_call_error)
                }
                Call::Members => {
                    cluster.members(pool.as_bytes()).await.map(ClusterReply::Members).map_err(to_call_error)
                }
                Call::Report(report) => {
                    cluster.report(&report).await.map(|_| ClusterReply::Reported).map_err(to_call_error)
                }
                Call::Kept(call) => {
                    let reply = cluster.stored_message_call_with_hashes(pool, call, hashes).await;
                    reply.map(ClusterReply::Kept).map_err(to_call_error)
                }
                Call::Hold(broadcast) => {
                    cluster.hold_broadcast(pool, broadcast).await.map(ClusterReply::Held).map_err(to_call_error)
                }
                Call::Release(broadcast) => cluster
                    .release_broadcast(pool, broadcast)
                    .await
                    .map(|()| ClusterReply::Released)
                    .map_err(to_call_error),
                Call::Remove { account, since_ms } => {
                    let left_at_us = i64::try_from(since_ms.saturating_mul(1_000)).ok();
                    let removed = cluster.remove_member(pool.as_bytes(), account.as_bytes(), left_at_us).await;
                    removed.map(|()| ClusterReply::Removed).map_err(to_call_error)
                }
            }
        })
    }

    fn probe(&self) {
        self.signalling.probe();
    }

    fn follow_upgrade(&self) -> BoxFuture<'static, bool> {
        let (cluster, pool) = (self.cluster.clone(), self.pool);
        Box::pin(async move { cluster.has_ledger(pool).await.unwrap_or(false) })
    }

    fn erase_keys_if_revoked(&self) -> BoxFuture<'static, Result<(), ApiError>> {
        let cluster = self.cluster.clone();
        Box::pin(async move { cluster.erase_keys_if_revoked().await.map(drop) })
    }

    fn recovery_wait(&self) -> BoxFuture<'static, Result<Option<meta::RecoveryWait>, ApiError>> {
        let (cluster, pool) = (self.cluster.clone(), self.pool);
        Box::pin(async move {
            Ok(match cluster.resync_pool(pool).await? {
                PoolResync::Waiting(wait) => Some(wait),
                PoolResync::Ready | PoolResync::Forked => None,
            })
        })
    }

    fn doubted_lead_ms(&self) -> i64 {
        self.cluster.doubted_lead_ms()
    }

    fn cluster(&self) -> Option<&Cluster> {
        Some(&self.cluster)
    }

    async fn close(self: Box<Self>) {
        self.signalling.close().await;
    }
}

/// Classifies an RPC error as retryable or permanent.
fn to_call_error(error: ApiError) -> CallError {
    match error.code {
        ErrorCode::Unavailable | ErrorCode::Limit | ErrorCode::Internal => CallError::Unavailable,
        _ => CallError::Refused(error.bare_cause().to_owned()),
    }
}

type CompletedCall = (CallId, Result<ClusterReply, CallError>);

/// An open pool's cluster connection, with the replies to its RPCs.
pub(super) struct Uplink {
    pub(super) port: Box<dyn ClusterPort>,
    pub(super) events: mpsc::Receiver<ClusterEvent>,
    network_changed_at: Option<Instant>,
    /// RPC replies. The queue is bounded by the state machine's calls in flight.
    pub(super) answers: mpsc::UnboundedReceiver<CompletedCall>,
    answered: mpsc::UnboundedSender<CompletedCall>,
}

impl Uplink {
    pub(super) fn new((port, events): ClusterConnection) -> Uplink {
        let (answered, answers) = mpsc::unbounded_channel();
        Uplink { port, events, network_changed_at: None, answers, answered }
    }

    /// Spawns an RPC in a task that outlives the open pool, because the RPC may be using a single-use refresh token.
    pub(super) fn spawn_call(&self, id: CallId, call: Call, hashes: CallHashes) {
        let (answer, answered) = (self.port.call_with_hashes(id, call, hashes), self.answered.clone());
        n0_future::task::spawn(async move { drop(answered.send((id, answer.await))) });
    }

    pub(super) fn handle_network_changed(&mut self) {
        self.network_changed_at = Some(Instant::now());
        self.port.probe();
    }

    /// Returns whether the network changed recently. True at most once per change.
    pub(super) fn take_recent_change(&mut self) -> bool {
        self.network_changed_at.take().is_some_and(|at| at.elapsed() < NETWORK_SETTLE_TIME)
    }

    pub(super) async fn close(self) {
        self.port.close().await;
    }
}
