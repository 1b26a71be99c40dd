//! Pool coordinators, which track the devices present in each pool and relay their WebRTC signals.
//!
//! ```text
//!   device --stream--> signalling (any node) --route--> host (the pool's owner) --> coordinator (state machine)
//!                          |                               ^
//!                          | presence, leases (SQL)        | lease_driver: heartbeats, detects changes and lost leases
//! ```
//!
//! The state machines are in `rockpool-directory`, and this module drives them: `host` runs one coordinator,
//! `signalling` one device's stream, and `lease_driver` this node's leases. `node_service` accepts the streams that
//! other nodes relay, and `pool_state` reads a coordinator's input from the tables. `keepalives` passes on the pings
//! that a node answers itself, for which `peers` has the state of each owner and `streams` reaches each stream. The
//! tables in `meta` record who owns each coordinator and who is present.
//!
//! A service's committed change reaches a live stream in two ways: immediately but best-effort, by
//! [`Coordinators::evict_withdrawn`] and [`Coordinators::refresh`]; and reliably by the pool's change number, which the
//! owner reads at every heartbeat.

mod convert;
mod host;
mod join_gate;
mod keepalives;
mod lease_driver;
mod node_service;
pub mod nodes;
mod outbox;
mod peers;
mod pool_state;
mod route;
mod signalling;
mod streams;

use std::collections::HashMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use rockpool_base::{Now, Time};
use rockpool_directory::balance::Balancer;
pub use rockpool_directory::coordinator::EndReason;
use rockpool_directory::coordinator::PresenceRecord;
use rockpool_directory::ownership::{
    self, Heartbeat, HeartbeatMonitor, Incarnation, LeaseManager, LeaseOutcome, Owner,
};
use rockpool_directory::signalling::AttachRequest;
use rockpool_proto::cluster::v1::rooms_client::RoomsClient;
use rockpool_proto::cluster::v1::{EvictRequest, RefreshRequest};
use rockpool_proto::limits::NODE_MESSAGE_BYTES_MAX;
use rockpool_proto::{ChangeNumber, DeviceId, LeaseEpoch, PoolId, PresenceEpoch};
use rockpool_relay::Claim;
use tokio::sync::{Notify, mpsc, oneshot};
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;
use tonic::transport::Channel;

use crate::database::{Backend, DbError, Tx};
use crate::ice::IceServers;
use crate::log_targets;
use crate::meta::convert::id;
use crate::meta::leases;
use crate::meta::model::Caller;
use crate::meta::presence::EndedPresence;
use crate::rate_limits::RateLimits;
use crate::relay::Relay;
use convert::Input;
use host::{Attachment, DeviceArrival, HostMessage};
use join_gate::JoinGate;
pub use nodes::Nodes;
use peers::Peers;
use pool_state::{JoinHints, PoolUpdate};
use route::Route;
use streams::Streams;

#[doc(hidden)]
pub use crate::aliases::coordinators::*;

/// Delay before retrying a coordinator's owner that could not be reached.
const OWNER_RETRY_DELAY: Duration = Duration::from_millis(100);
/// Timeout for a best-effort notification to a coordinator's owner. Its next heartbeat picks up the change anyway.
const NOTIFY_TIMEOUT: Duration = Duration::from_secs(1);
/// Retry interval for a write that must eventually succeed.
const COMMIT_RETRY_DELAY: Duration = Duration::from_secs(2);
/// Number of striped locks that serialize ownership claims, so that different pools rarely wait for each other.
const CLAIM_LOCK_STRIPES: usize = 64;

/// The pool coordinators that a node hosts, and its routes to those on other nodes. Cheap to clone; clones share
/// everything.
#[derive(Clone)]
pub struct Coordinators {
    shared: Arc<Shared>,
}

struct Shared {
    database: Box<dyn Backend>,
    nodes: Arc<dyn Nodes>,
    ice: IceServers,
    relay: OnceLock<Arc<Relay>>,
    rate_limits: RateLimits,
    me: Owner,
    started: Instant,
    hosted: Mutex<HashMap<PoolId, HostedCoordinator>>,
    /// Serializes claims per pool, so that two arriving devices do not both take ownership.
    claiming: Vec<tokio::sync::Mutex<()>>,
    /// Tracks the heartbeats of other owners, to detect failures.
    heartbeats: Mutex<HeartbeatMonitor>,
    balancer: Mutex<Balancer>,
    joins: JoinGate,
    /// When connections were last waiting for their handshake, or joins for their transaction.
    backlog_seen_at: Mutex<Option<Time>>,
    peers: Peers,
    streams: Arc<Streams>,
    lease_manager: Mutex<LeaseManager>,
    /// Notified when the lease state machine has had an input, so that its timer is reset.
    lease_changed: Notify,
    stopping: CancellationToken,
}

/// Handle of a coordinator hosted on this node.
#[derive(Clone)]
struct HostedCoordinator {
    lease_epoch: LeaseEpoch,
    mailbox: mpsc::Sender<HostMessage>,
    keepalives: host::PendingKeepalives,
}

impl Coordinators {
    /// Starts a node's coordinator hosting, initially with no pools. Connecting devices are sent the `ice` servers.
    /// Needs a tokio runtime.
    pub fn start(database: impl Backend, nodes: Arc<dyn Nodes>, ice: IceServers) -> Self {
        let incarnation = Incarnation(database.environment().random());
        let me = Owner { node: nodes.me(), incarnation };
        let coordinators = Self {
            shared: Arc::new(Shared {
                database: Box::new(database),
                nodes,
                ice,
                relay: OnceLock::new(),
                rate_limits: RateLimits::default(),
                me,
                started: Instant::now(),
                hosted: Mutex::default(),
                claiming: (0..CLAIM_LOCK_STRIPES).map(|_| tokio::sync::Mutex::default()).collect(),
                heartbeats: Mutex::default(),
                balancer: Mutex::default(),
                joins: JoinGate::default(),
                backlog_seen_at: Mutex::default(),
                peers: Peers::default(),
                streams: Arc::default(),
                lease_manager: Mutex::default(),
                lease_changed: Notify::new(),
                stopping: CancellationToken::new(),
            }),
        };
        lease_driver::spawn_lease_timer(&coordinators);
        coordinators.spawn_keepalive_timer();
        coordinators
    }

    /// Ends all of this node's streams with `MOVED` and releases its coordinators, so that other nodes can take them
    /// over immediately.
    pub async fn drain(&self) {
        self.shared.stopping.cancel();
        let coordinators: Vec<HostedCoordinator> = self.shared.hosted.lock().values().cloned().collect();
        for coordinator in coordinators {
            coordinator.mailbox.send(HostMessage::Close).await.ok();
        }
        let me = self.shared.me;
        if let Err(error) = self.database().transaction(|tx| leases::release_all(tx, me)).await {
            tracing::warn!(
                target: log_targets::COORDINATORS, %error,
                "this node's coordinator leases could not be released; they will expire"
            );
        }
    }

    /// Ends a presence at its pool's coordinator, on whichever node, in the background.
    pub fn evict_withdrawn(&self, withdrawn: Option<EndedPresence>, reason: EndReason) {
        let Some(EndedPresence { device, pool, presence_epoch }) = withdrawn else { return };
        let coordinators = self.clone();
        tokio::spawn(async move {
            coordinators.evict_from_local_coordinator(pool, device, presence_epoch, reason).await;
            let Some(mut owner) = coordinators.remote_owner_client(pool).await else { return };
            let request = EvictRequest {
                pool_id: id(pool.as_bytes()),
                device_id: id(device.as_bytes()),
                presence_epoch_max: presence_epoch.0,
                reason: convert::end_reason_to_wire(reason).into(),
            };
            timeout(NOTIFY_TIMEOUT, owner.evict(request)).await.ok();
        });
    }

    /// Makes these pools' coordinators reload their members, in the background.
    pub fn refresh(&self, pools: Vec<PoolId>) {
        let coordinators = self.clone();
        tokio::spawn(async move {
            for pool in pools {
                coordinators.refresh_local_coordinator(pool).await;
                let Some(mut owner) = coordinators.remote_owner_client(pool).await else { continue };
                let request = RefreshRequest { pool_id: id(pool.as_bytes()) };
                timeout(NOTIFY_TIMEOUT, owner.refresh(request)).await.ok();
            }
        });
    }

    /// Returns whether joins are waiting for their transaction, so that a listener should admit new devices slowly.
    pub fn has_waiting_joins(&self) -> bool {
        self.shared.joins.is_busy()
    }

    /// Records that devices are waiting to get in. For a while, this node then holds seats and takes no part in balancing.
    pub fn record_connection_backlog(&self) {
        *self.shared.backlog_seen_at.lock() = Some(self.now().time);
    }

    fn last_overload(&self) -> Option<Time> {
        *self.shared.backlog_seen_at.lock()
    }

    /// Returns this node's rate limiters for accounts and devices.
    pub(crate) fn rate_limits(&self) -> &RateLimits {
        &self.shared.rate_limits
    }

    /// Returns the STUN and TURN servers for a device, with fresh credentials.
    pub(crate) fn ice_servers(
        &self,
        caller: &Caller,
        pool: Option<PoolId>,
    ) -> Vec<rockpool_proto::meta::v1::IceServer> {
        let environment = self.database().environment();
        let mut servers = self.shared.ice.for_device(environment.now_us(), caller.device);
        let claim = Claim { session: caller.session.0, pool };
        servers.extend(self.relay().get().and_then(|relay| relay.ice_server(claim, environment.random())));
        convert::ice_servers_to_wire(servers)
    }

    /// Returns this node's relay, which is set at the start if the operator has switched it on.
    pub(crate) fn relay(&self) -> &OnceLock<Arc<Relay>> {
        &self.shared.relay
    }

    /// Returns this node's view of the cluster's nodes.
    pub fn nodes(&self) -> &Arc<dyn Nodes> {
        &self.shared.nodes
    }

    fn database(&self) -> &dyn Backend {
        &*self.shared.database
    }

    /// Retries an idempotent transaction until it commits or this node stops. Used to record the end of a presence,
    /// which nothing else would record.
    async fn retry_until_committed<T: Send>(
        &self,
        mut work: impl FnMut(&mut Tx<'_>) -> Result<T, DbError> + Send,
    ) -> Result<T, DbError> {
        loop {
            match self.database().transaction(&mut work).await {
                Err(error) if error.is_retryable() || matches!(error, DbError::OutcomeUnknown(_)) => {
                    tokio::select! {
                        () = tokio::time::sleep(COMMIT_RETRY_DELAY) => {}
                        () = self.stopping().cancelled() => return Err(error),
                    }
                }
                outcome => return outcome,
            }
        }
    }

    pub(crate) fn stopping(&self) -> &CancellationToken {
        &self.shared.stopping
    }

    fn now(&self) -> Now {
        let wall_ms = u64::try_from(self.database().environment().now_us() / 1_000).unwrap_or(0);
        Now { time: Time::default().after(self.shared.started.elapsed()), wall_ms }
    }

    fn to_instant(&self, time: Time) -> Instant {
        self.shared.started + time.since(Time::default())
    }

    fn client(&self, channel: Channel) -> RoomsClient<Channel> {
        // A Welcome for a large pool is far larger than any message that a client sends.
        RoomsClient::new(channel).max_decoding_message_size(NODE_MESSAGE_BYTES_MAX)
    }

    fn hosted_coordinator(&self, pool: PoolId) -> Option<HostedCoordinator> {
        self.shared.hosted.lock().get(&pool).cloned()
    }

    fn remove_hosted_coordinator(&self, pool: PoolId, lease_epoch: LeaseEpoch) -> Option<HostedCoordinator> {
        let mut hosted = self.shared.hosted.lock();
        if hosted.get(&pool)?.lease_epoch == lease_epoch { hosted.remove(&pool) } else { None }
    }

    async fn remote_owner_client(&self, pool: PoolId) -> Option<RoomsClient<Channel>> {
        let owner = self.database().transaction(|tx| leases::owner(tx, pool)).await.ok().flatten()?;
        if owner == self.shared.me {
            return None;
        }
        self.nodes().channel(owner.node).map(|channel| self.client(channel))
    }

    async fn evict_from_local_coordinator(
        &self,
        pool: PoolId,
        device: DeviceId,
        presence_epoch_max: PresenceEpoch,
        reason: EndReason,
    ) {
        if let Some(coordinator) = self.hosted_coordinator(pool) {
            let input = Input::Evict { device, presence_epoch_max, reason };
            coordinator.mailbox.send(HostMessage::from(input)).await.ok();
        }
    }

    async fn refresh_local_coordinator(&self, pool: PoolId) {
        let Some(coordinator) = self.hosted_coordinator(pool) else { return };
        match self.database().transaction(|tx| pool_state::read_pool_state(tx, pool)).await {
            Ok(facts) => {
                // Record a pool's change number as delivered only after the send to the coordinator, which may be
                // cancelled while the mailbox is full.
                let change_number = facts.change_number;
                if coordinator.mailbox.send(HostMessage::from(Input::Facts(facts))).await.is_ok() {
                    let lease_epoch = coordinator.lease_epoch;
                    self.drive_leases(ownership::Input::Told { pool, lease_epoch, change_number });
                }
            }
            Err(error) => {
                tracing::warn!(
                    target: log_targets::COORDINATORS, %pool, %error,
                    "a pool's members could not be read; the next heartbeat retries"
                )
            }
        }
    }

    /// Opens a route to a pool's coordinator, finding its owner or becoming it.
    async fn open_route(&self, request: &AttachRequest, hints: JoinHints) -> Result<Route, DbError> {
        let JoinHints { change_number, owner } = hints;
        // An owner that is known to answer is asked without a look at its heartbeat.
        if let Some(node) = owner.filter(|node| *node != self.shared.me.node && self.shared.peers.get(*node).answers())
            && let Ok(route) = Route::open_remote(self, node, request, change_number).await
        {
            return Ok(route);
        }
        let mut stopped = None;
        loop {
            let heartbeat = match self.find_owner(request.pool, stopped.take()).await? {
                Location::Here(coordinator) => match self.attach_to_hosted(&coordinator, request, change_number).await?
                {
                    Some(attachment) => return Ok(Route::Here(attachment)),
                    None => continue,
                },
                Location::There(heartbeat) => heartbeat,
            };
            // Thousands of streams may look for a failed owner. Only the first ones wait for its answer.
            let peer = self.shared.peers.get(heartbeat.owner.node);
            if *peer.stalled_at.lock() == Some(heartbeat) {
                stopped = Some(heartbeat);
                continue;
            }
            // Start watching the heartbeat now, so that it has time to advance while the owner is contacted.
            self.shared.heartbeats.lock().see(self.now().time, heartbeat);
            let failure = match Route::open_remote(self, heartbeat.owner.node, request, change_number).await {
                Ok(route) => return Ok(route),
                Err(failure) => failure,
            };
            if self.shared.heartbeats.lock().is_gone(self.now().time, heartbeat, failure) {
                tracing::info!(
                    target: log_targets::COORDINATORS, node = %heartbeat.owner.node, pool = %request.pool, ?failure,
                    "taking over a pool's coordinator"
                );
                *peer.stalled_at.lock() = Some(heartbeat);
                stopped = Some(heartbeat);
            } else {
                tokio::time::sleep(OWNER_RETRY_DELAY).await;
            }
        }
    }

    /// Attaches a device to a local coordinator, if this node owns the pool or can take it.
    async fn attach_locally_or_claim(
        &self,
        request: &AttachRequest,
        change_number: Option<ChangeNumber>,
    ) -> Result<Option<Attachment>, DbError> {
        match self.find_owner(request.pool, None).await? {
            Location::Here(coordinator) => self.attach_to_hosted(&coordinator, request, change_number).await,
            Location::There(_) => Ok(None),
        }
    }

    async fn find_owner(&self, pool: PoolId, stopped: Option<Heartbeat>) -> Result<Location, DbError> {
        if self.stopping().is_cancelled() {
            return Err(DbError::Stopping);
        }
        // The lease of a hosted coordinator is not read again. If it was lost, the next heartbeat closes the coordinator.
        if let Some(coordinator) = self.hosted_coordinator(pool) {
            return Ok(Location::Here(coordinator));
        }
        let lock = usize::from(pool.as_bytes()[0]) % CLAIM_LOCK_STRIPES;
        let _claiming = self.shared.claiming[lock].lock().await;
        if let Some(coordinator) = self.hosted_coordinator(pool) {
            return Ok(Location::Here(coordinator));
        }
        let me = self.shared.me;
        match self.database().transaction(|tx| leases::claim(tx, me, pool, None, stopped)).await? {
            LeaseOutcome::There(heartbeat) => Ok(Location::There(heartbeat)),
            LeaseOutcome::Here => {
                Err(DbError::Fatal("a lease is held for a coordinator that is not hosted here".into()))
            }
            LeaseOutcome::Taken { lease_epoch, succeeds } => {
                tracing::info!(
                    target: log_targets::COORDINATORS, %pool, %lease_epoch, succeeds,
                    "this node now hosts the pool's coordinator"
                );
                let keepalives = host::PendingKeepalives::default();
                let mailbox =
                    host::spawn_coordinator(self.clone(), pool, lease_epoch, succeeds, Arc::clone(&keepalives));
                let coordinator = HostedCoordinator { lease_epoch, mailbox, keepalives };
                self.shared.hosted.lock().insert(pool, coordinator.clone());
                self.drive_leases(ownership::Input::Opened { pool, lease_epoch });
                Ok(Location::Here(coordinator))
            }
        }
    }

    /// Attaches a device to a local coordinator, or returns `None` if that is shutting down. `seen` is the pool's change
    /// number when the presence was opened.
    async fn attach_to_hosted(
        &self,
        coordinator: &HostedCoordinator,
        request: &AttachRequest,
        seen: Option<ChangeNumber>,
    ) -> Result<Option<Attachment>, DbError> {
        // The pool's state up to the last delivered change number is already in the coordinator's mailbox, ahead of
        // this device's arrival.
        let delivered = self.shared.lease_manager.lock().delivered_change(request.pool);
        let device = request.identity.device;
        let (change_number, update) = if seen.is_some_and(|seen| seen <= delivered) {
            // Whatever ends this presence raises the change number, so the coordinator learns of it in any case.
            (delivered, PoolUpdate::Presence(PresenceRecord { epoch: request.presence_epoch, here: true }))
        } else {
            self.database().transaction(|tx| pool_state::read_pool_update(tx, request.pool, device, delivered)).await?
        };
        let (reply, attached) = oneshot::channel();
        let arrival = DeviceArrival {
            identity: request.identity,
            presence_epoch: request.presence_epoch,
            claim: request.claim,
            weak: request.weak,
            update,
            reply,
        };
        if coordinator.mailbox.send(HostMessage::Attach(Box::new(arrival))).await.is_err() {
            return Ok(None);
        }
        self.drive_leases(ownership::Input::Told {
            pool: request.pool,
            lease_epoch: coordinator.lease_epoch,
            change_number,
        });
        Ok(attached.await.ok())
    }
}

/// The location of a pool's coordinator: on this node, or on the node that wrote the given heartbeat record.
enum Location {
    Here(HostedCoordinator),
    There(Heartbeat),
}
