//! What has to be asked of other nodes. However many look, it is asked once a second at most, and no silence holds it up long.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use rockpool_proto::NodeId;

use super::Sources;
use super::locks::{self, LockGroup};
use crate::cluster::{NodeReport, StatusReport};
use crate::listen::ReadyState;

/// For so long a survey answers all who ask.
const HOLDS: Duration = Duration::from_secs(1);
/// How long the leader may take to list the locks.
const LOCKS_WITHIN: Duration = Duration::from_secs(2);

/// The cluster at one moment, as this node sees it.
pub(super) struct Survey {
    at: Instant,
    pub(super) status: StatusReport,
    /// Why this node can't work, if so.
    pub(super) not_ready: Option<String>,
    /// Nothing without a leader.
    pub(super) locks: Option<Vec<LockGroup>>,
    /// What each member's syncs took on average, between the last two surveys that saw it sync.
    pub(super) sync_seconds: BTreeMap<NodeId, f64>,
}

impl Survey {
    /// Of the members that answered.
    pub(super) fn reports(&self) -> impl Iterator<Item = &NodeReport> {
        self.status.nodes.iter().filter_map(|node| node.report.as_ref().ok())
    }
}

#[derive(Default)]
pub(super) struct Surveyor(tokio::sync::Mutex<Option<Arc<Survey>>>);

impl Surveyor {
    pub(super) async fn recent(&self, node: &Sources) -> Arc<Survey> {
        let mut last = self.0.lock().await;
        if let Some(last) = last.as_ref().filter(|last| last.at.elapsed() < HOLDS) {
            return Arc::clone(last);
        }
        let locks = tokio::time::timeout(LOCKS_WITHIN, locks::list(node));
        let (status, ready, locks) = tokio::join!(node.admin.survey(), node.probe.ready(), locks);
        let not_ready = match ready {
            ReadyState::Ready => None,
            ReadyState::NotReady(why) => Some(why),
        };
        let locks = locks.ok().and_then(Result::ok);
        let mut survey = Survey { at: Instant::now(), status, not_ready, locks, sync_seconds: BTreeMap::new() };
        let mean = |report: &NodeReport| Some((report.addresses.node_id, mean_sync(report, last.as_deref())?));
        survey.sync_seconds = survey.reports().filter_map(mean).collect();
        Arc::clone(last.insert(Arc::new(survey)))
    }
}

fn mean_sync(now: &NodeReport, last: Option<&Survey>) -> Option<f64> {
    let same_run = |then: &&NodeReport| then.addresses == now.addresses && then.started_at_us == now.started_at_us;
    let then = last.and_then(|last| last.reports().find(same_run));
    let (syncs, took_us) = then.map_or((0, 0), |then| (then.log_syncs, then.log_sync_us));
    match now.log_syncs.saturating_sub(syncs) {
        0 => last?.sync_seconds.get(&now.addresses.node_id).copied(),
        syncs => Some(now.log_sync_us.saturating_sub(took_us) as f64 / 1e6 / syncs as f64),
    }
}
