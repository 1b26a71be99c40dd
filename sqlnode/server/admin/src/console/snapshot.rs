//! Cached snapshot of the cluster state that must be fetched from other nodes. It is refreshed at most once a second,
//! however many clients ask, and timeouts bound the wait for unreachable nodes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use rockpool_backup::backup::ScheduleState;
use rockpool_cluster::cluster::{NodeReport, StatusReport};
use rockpool_cluster::listen::ReadyState;
use rockpool_database::database::DbError;
use rockpool_proto::NodeId;
use rockpool_proto::cluster::v1::ResourceUsageReply;

use super::DataSources;
use super::locks::{self, LockGroup};

/// How long a snapshot is served from the cache.
const CACHE_TTL: Duration = Duration::from_secs(1);
/// Timeout for fetching the lock list from the leader.
const LOCKS_TIMEOUT: Duration = Duration::from_secs(2);

/// The cluster's state at one moment, as seen by this node.
pub(super) struct ClusterSnapshot {
    at: Instant,
    pub(super) status: StatusReport,
    /// The reason that this node is not ready, if any.
    pub(super) not_ready: Option<String>,
    /// The cluster's locks, or `None` without a leader.
    pub(super) locks: Option<Vec<LockGroup>>,
    /// The backup schedule in this node's replica, if there is one.
    pub(super) backup_schedule: Result<Option<ScheduleState>, DbError>,
    /// Each member's mean duration of a Raft log sync, over the latest interval between snapshots in which it synced.
    pub(super) sync_seconds: BTreeMap<NodeId, f64>,
    /// The CPU and memory use of each member that reports it.
    pub(super) resources: BTreeMap<NodeId, ResourceUsageReply>,
}

impl ClusterSnapshot {
    /// Returns the reports of the members that answered.
    pub(super) fn reports(&self) -> impl Iterator<Item = &NodeReport> {
        self.status.nodes.iter().filter_map(|node| node.report.as_ref().ok())
    }
}

#[derive(Default)]
pub(super) struct SnapshotCache(tokio::sync::Mutex<Option<Arc<ClusterSnapshot>>>);

impl SnapshotCache {
    pub(super) async fn get_or_refresh(&self, node: &DataSources) -> Arc<ClusterSnapshot> {
        let mut last = self.0.lock().await;
        if let Some(last) = last.as_ref().filter(|last| last.at.elapsed() < CACHE_TTL) {
            return Arc::clone(last);
        }
        let locks = tokio::time::timeout(LOCKS_TIMEOUT, locks::list_lock_groups(node));
        let (status, ready, locks, resources) =
            tokio::join!(node.admin.collect_status(), node.probe.ready(), locks, node.statistics.resources_of_all());
        let not_ready = match ready {
            ReadyState::Ready => None,
            ReadyState::NotReady(why) => Some(why),
        };
        let locks = locks.ok().and_then(Result::ok);
        let backup_schedule =
            if node.database.external().is_some() { Ok(None) } else { ScheduleState::read_stale(&node.database) };
        let mut snapshot = ClusterSnapshot {
            at: Instant::now(),
            status,
            not_ready,
            locks,
            backup_schedule,
            sync_seconds: BTreeMap::new(),
            resources,
        };
        let mean = |report: &NodeReport| Some((report.addresses.node_id, mean_fsync_time(report, last.as_deref())?));
        snapshot.sync_seconds = snapshot.reports().filter_map(mean).collect();
        Arc::clone(last.insert(Arc::new(snapshot)))
    }
}

fn mean_fsync_time(now: &NodeReport, last: Option<&ClusterSnapshot>) -> Option<f64> {
    let same_run = |then: &&NodeReport| then.addresses == now.addresses && then.started_at_us == now.started_at_us;
    let then = last.and_then(|last| last.reports().find(same_run));
    let (syncs, took_us) = then.map_or((0, 0), |then| (then.log_syncs, then.log_sync_us));
    match now.log_syncs.saturating_sub(syncs) {
        0 => last?.sync_seconds.get(&now.addresses.node_id).copied(),
        syncs => Some(now.log_sync_us.saturating_sub(took_us) as f64 / 1e6 / syncs as f64),
    }
}
