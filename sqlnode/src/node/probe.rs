//! A node's status reporting, for operators, other nodes and Prometheus.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use rockpool_backup::backup::BackupHistory;
use rockpool_cluster::cluster::{
    Addresses, ExternalStoreReport, LocalNode, MemberList, MemberTable, NodeReport, ReplicaReport, ReplicaRole,
};
use rockpool_cluster::identity::{DataFolder, Identity};
use rockpool_cluster::listen::{Probe, ReadyState};
use rockpool_database::clock::{Doubt, NodeClock};
use rockpool_database::database::Database;
use rockpool_database::metrics::{Metrics, ReplicaGauges};
use rockpool_pgwire::pg::PgServer;
use rockpool_runtime::{ClusterVersion, Engine, GroupStatus, NodeId, Role, ScrubReport, VersionRange};
use tokio::sync::watch;

use super::maintenance::{apply_member_list, is_in_group, record_announced_address};
use super::{NodeContext, NodeState, stateless};
use rockpool_cluster::cluster::NodeClient;

/// A node counts as ready only if it can begin a transaction within this time.
const READY_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a readiness result is cached, so that any number of probes costs one transaction per period.
const READY_CACHE_TTL: Duration = Duration::from_secs(1);

/// Implements health checks, metrics and status reports for the local node.
pub(super) struct NodeProbe {
    identity: Identity,
    table: Arc<MemberTable>,
    engine: Option<Engine>,
    database: Database,
    clock: Arc<NodeClock>,
    folder: Arc<DataFolder>,
    pg: Arc<PgServer>,
    metrics: Arc<Metrics>,
    served: Arc<BackupHistory>,
    ready: Arc<AtomicBool>,
    stage: watch::Receiver<NodeState>,
    stopping: tokio_util::sync::CancellationToken,
    started_at_us: i64,
    readiness: ReadinessCache,
}

impl NodeProbe {
    pub(super) fn new(
        context: &NodeContext,
        folder: &Arc<DataFolder>,
        pg: Arc<PgServer>,
        served: Arc<BackupHistory>,
    ) -> Self {
        NodeProbe {
            identity: context.identity,
            table: Arc::clone(&context.table),
            engine: context.engine.clone(),
            database: context.database.clone(),
            clock: Arc::clone(&context.clock),
            folder: Arc::clone(folder),
            pg,
            metrics: Arc::clone(&context.metrics),
            served,
            ready: Arc::clone(&context.ready),
            stage: context.stage.subscribe(),
            stopping: context.stopping.clone(),
            started_at_us: context.database.environment().now_us(),
            readiness: ReadinessCache::with_ttl(READY_CACHE_TTL),
        }
    }
}

/// Caches the result of the last readiness check for a short time.
struct ReadinessCache {
    ttl: Duration,
    last: tokio::sync::Mutex<Option<(Instant, ReadyState)>>,
}

impl ReadinessCache {
    fn with_ttl(ttl: Duration) -> ReadinessCache {
        ReadinessCache { ttl, last: tokio::sync::Mutex::default() }
    }

    /// Returns the cached result, or runs the check if that has expired. Concurrent callers wait for the same check.
    async fn get_or_check(&self, check: impl Future<Output = ReadyState>) -> ReadyState {
        let mut last = self.last.lock().await;
        if let Some((at, state)) = &*last
            && at.elapsed() < self.ttl
        {
            return state.clone();
        }
        let state = check.await;
        *last = Some((Instant::now(), state.clone()));
        state
    }
}

#[tonic::async_trait]
impl Probe for NodeProbe {
    async fn ready(&self) -> ReadyState {
        if self.stopping.is_cancelled() {
            return ReadyState::NotReady("the node is stopping".to_owned());
        }
        if let Some(cause) = self.engine.as_ref().and_then(Engine::write_refusal) {
            return ReadyState::NotReady(cause.to_string());
        }
        if !self.ready.load(Ordering::SeqCst) {
            return ReadyState::NotReady(match &*self.stage.borrow() {
                NodeState::Waiting(why) => why.clone(),
                NodeState::Failed(error) => error.to_string(),
                NodeState::Ready => "the node is starting".to_owned(),
            });
        }
        let verdict = self.clock.verdict();
        if let (Some(Doubt::Outvoted), Some(warning)) = (verdict.doubt, verdict.warning()) {
            return ReadyState::NotReady(warning);
        }
        let check = async {
            if let Some(store) = self.database.external() {
                return stateless::check_readiness(store, READY_TIMEOUT).await;
            }
            match tokio::time::timeout(READY_TIMEOUT, self.database.begin()).await {
                Ok(Ok(_)) => ReadyState::Ready,
                Ok(Err(error)) => ReadyState::NotReady(error.to_string()),
                Err(_) => {
                    ReadyState::NotReady("no transaction could be begun in time; is there a majority?".to_owned())
                }
            }
        };
        self.readiness.get_or_check(check).await
    }

    fn failure(&self) -> Option<String> {
        self.engine.as_ref()?.status().failure.as_ref().map(|failure| failure.to_string())
    }

    fn metrics(&self) -> String {
        self.metrics.set_connections(self.pg.connections());
        let Some(engine) = &self.engine else { return self.metrics.encode() };
        let status = engine.status();
        let scrub = engine.scrub_status();
        self.metrics.set_scrub(scrub.passes, scrub.repairs, scrub.damaged);
        self.metrics.set_disk(status.disk_bytes, status.log_writes.writes, status.log_writes.total_us);
        self.metrics.set_disk_space(engine.disk_space());
        for group in &status.groups {
            self.metrics.set_replica(&ReplicaGauges {
                group: group.group.0,
                leads: group.role == Role::Leader,
                term: group.term.0,
                committed: group.committed.0,
                applied: group.applied.0,
                voters: group.voters.len(),
                lags: group.followers.iter().map(|follower| (follower.node.0, follower.lag_entries)).collect(),
            });
        }
        self.metrics.encode()
    }
}

#[tonic::async_trait]
impl LocalNode for NodeProbe {
    fn identity(&self) -> Identity {
        self.identity
    }

    fn member_clients(&self) -> Vec<(NodeId, NodeClient)> {
        let own = NodeClient::new(&self.table.own().grpc, &self.table.tls()).ok().map(|it| (self.identity.node_id, it));
        let others =
            self.known_members().into_iter().map(|member| member.node_id).filter(|it| *it != self.identity.node_id);
        own.into_iter().chain(others.filter_map(|node| Some((node, self.table.client(node)?)))).collect()
    }

    async fn report(&self) -> NodeReport {
        let free = rustix::fs::statvfs(self.folder.path());
        let mut report = NodeReport {
            addresses: self.table.own().clone(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            disk_bytes: 0,
            // If the free space is unknown, report the disk as full.
            disk_free_bytes: free.map_or(0, |free| free.f_bavail.saturating_mul(free.f_frsize)),
            disk_full: false,
            disk_reserve_bytes: 0,
            started_at_us: self.started_at_us,
            replicas: Vec::new(),
            sql_connections: self.pg.connections() as u64,
            versions: VersionRange::KNOWN,
            cluster_version: self.cluster_version(),
            log_syncs: 0,
            log_sync_us: 0,
            backups: self.served.recent_backups(),
            external_store: self
                .database
                .external()
                .map(|store| ExternalStoreReport::new(store.url().to_string(), store.problem())),
        };
        if let Some(engine) = &self.engine {
            let (status, space) = (engine.status(), engine.disk_space());
            (report.disk_bytes, report.disk_full) = (status.disk_bytes, space.full);
            report.disk_reserve_bytes = space.reserve_bytes;
            report.replicas = status.groups.iter().map(|group| replica_report(group, self.identity)).collect();
            (report.log_syncs, report.log_sync_us) = (status.log_writes.writes, status.log_writes.total_us);
        }
        report
    }

    fn take_members(&self, members: MemberList) {
        if let Err(error) = apply_member_list(&self.table, self.engine.as_ref(), members) {
            tracing::warn!(%error, "the new member list could not be applied; the next refresh retries");
        }
    }

    fn hear(&self, node: NodeId, grpc: Option<&str>) {
        if let Err(error) = record_announced_address(&self.table, self.engine.as_ref(), node, grpc) {
            tracing::warn!(%node, ?grpc, %error, "the address can't be used");
        }
    }

    fn is_in_group(&self, node: NodeId) -> bool {
        is_in_group(self.engine.as_ref(), node)
    }

    fn known_members(&self) -> Vec<Addresses> {
        self.table.all().to_vec()
    }

    async fn scrub(&self, pass: Option<u64>) -> Result<(ScrubReport, bool), String> {
        const PROGRESS_PERIOD: std::time::Duration = std::time::Duration::from_secs(1);
        let engine =
            self.engine.as_ref().ok_or("its data is in an external database: check it with that one's tools")?;
        let pass = pass.unwrap_or_else(|| engine.begin_scrub());
        match tokio::time::timeout(PROGRESS_PERIOD, engine.wait_for_scrub(pass)).await {
            Ok(ended) => ended.map(|report| (report, true)).map_err(|error| error.to_string()),
            Err(_) => Ok((ScrubReport { pass, ..engine.scrub_status().current }, false)),
        }
    }

    fn cluster_version(&self) -> Option<ClusterVersion> {
        self.database.applied_version()
    }

    async fn raise_version(&self, to: ClusterVersion) -> Result<(), String> {
        match &self.engine {
            Some(engine) => engine.upgrade(to).await.map_err(|error| error.to_string()),
            None => stateless::raise_version(&self.database, to).await.map_err(|error| error.to_string()),
        }
    }
}

fn replica_report(group: &GroupStatus, own: Identity) -> ReplicaReport {
    let role = match group.role {
        Role::Leader => ReplicaRole::Leader,
        _ if group.learners.contains(&own.node_id) => ReplicaRole::Learner,
        // A replica that is not in the Raft group yet is waiting to be added, not following.
        _ if !group.voters.contains(&own.node_id) => ReplicaRole::Unknown,
        Role::Follower => ReplicaRole::Follower,
        Role::Candidate | Role::PreCandidate => ReplicaRole::Candidate,
    };
    ReplicaReport {
        group_id: group.group.0,
        role,
        term: group.term.0,
        leader: group.leader,
        commit_index: group.committed.0,
        applied_index: group.applied.0,
        last_index: group.last_index.0,
        voters: group.voters.clone(),
        learners: group.learners.clone(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::AtomicUsize;

    #[tokio::test]
    async fn concurrent_readiness_probes_share_one_check() {
        let (checks, readiness) = (AtomicUsize::new(0), ReadinessCache::with_ttl(Duration::from_secs(3_600)));
        let ask = || {
            readiness.get_or_check(async {
                tokio::task::yield_now().await;
                checks.fetch_add(1, Ordering::SeqCst);
                ReadyState::Ready
            })
        };
        futures::future::join_all((0..100).map(|_| ask())).await;
        assert_eq!((ask().await, checks.load(Ordering::SeqCst)), (ReadyState::Ready, 1));
        let readiness = ReadinessCache::with_ttl(Duration::ZERO);
        for why in ["one", "two"] {
            let state = ReadyState::NotReady(why.to_owned());
            assert_eq!(readiness.get_or_check(async { state.clone() }).await, state, "an expired result is not reused");
        }
    }
}
