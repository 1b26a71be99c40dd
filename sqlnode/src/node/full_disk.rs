//! Makes a leader with a full disk hand over to a voter that has room. If all are full, it stays.

use std::convert::Infallible;
use std::time::Duration;

use futures::future::join_all;
use rockpool_cluster::cluster::{NodeReport, ReplicaRole};
use rockpool_runtime::{Engine, NodeId, Role};
use tokio::time::sleep;

use super::NodeContext;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// An attempt interrupts writes, so a failed one is not repeated at once.
const RETRY_DELAY: Duration = Duration::from_secs(5);

pub(super) async fn hand_over_when_full(context: &NodeContext, engine: &Engine) -> Infallible {
    loop {
        sleep(CHECK_INTERVAL).await;
        let leads_others = engine.status().groups.iter().any(|it| it.role == Role::Leader && it.voters.len() > 1);
        if !leads_others || !engine.disk_space().full {
            continue;
        }
        let clients: Vec<_> = context.table.all().iter().filter_map(|it| context.table.client(it.node_id)).collect();
        let reports = join_all(clients.iter().map(|client| client.report())).await;
        if let Some(to) = choose_successor(reports.into_iter().flatten()) {
            let outcome = engine.transfer_leadership(Some(to)).await;
            tracing::warn!(?outcome, "hands over to {to} because the disk is full");
            sleep(RETRY_DELAY).await;
        }
    }
}

fn choose_successor(reports: impl Iterator<Item = NodeReport>) -> Option<NodeId> {
    let candidates = reports.filter(|report| !report.disk_full).filter_map(|report| {
        let replica = report.replicas.iter().find(|replica| replica.role == ReplicaRole::Follower)?;
        Some((replica.last_index, report.disk_free_bytes, report.addresses.node_id))
    });
    candidates.max().map(|(.., node)| node)
}
