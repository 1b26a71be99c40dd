//! Migrates a cluster's SQL catalog from the first release's format, and decides when that is safe.
//!
//! Nodes of that release cannot read the migrated catalog, so the migration waits while one of them is reachable. It
//! also waits until a majority is known to be upgraded, since an unreachable node may be old. A member that is down
//! meanwhile loses no data, and is told to upgrade when it returns.

use futures::future::join_all;
use rockpool_database::database::{Database, DbError};
use rockpool_database::locks;
use rockpool_database::log_target;
use rockpool_metadata::database::Executor as _;
use rockpool_proto::NodeId;
use rockpool_runtime::{ClusterVersion, VersionRange};
use rockpool_sql::CatalogFormat;

use crate::cluster::MemberTable;

/// Releases that support this cluster version can read the current catalog format.
const READS_CURRENT_CATALOG: ClusterVersion = ClusterVersion(2);

/// Progress of the rolling upgrade from the first release.
#[derive(Debug, PartialEq, Eq)]
pub enum Rollout {
    /// These members run the first release.
    OldMembers(Vec<NodeId>),
    /// No old member is reachable, but neither is a majority of upgraded ones.
    NoMajority,
    /// The catalog can be migrated.
    Done,
}

impl Rollout {
    /// Determines the rollout's progress from each member's supported versions (`None` if it did not answer).
    fn from_member_versions(members: &[(NodeId, Option<VersionRange>)]) -> Rollout {
        let answers = || members.iter().filter_map(|(node, versions)| Some((*node, (*versions)?)));
        let old = answers().filter(|(_, versions)| versions.newest < READS_CURRENT_CATALOG);
        match old.map(|(node, _)| node).collect::<Vec<_>>() {
            old if !old.is_empty() => Rollout::OldMembers(old),
            _ if answers().count() * 2 > members.len() => Rollout::Done,
            _ => Rollout::NoMajority,
        }
    }
}

/// Asks every member which versions it supports.
pub async fn query_rollout_progress(table: &MemberTable) -> Rollout {
    let members = table.all();
    Rollout::from_member_versions(
        &join_all(members.iter().map(|member| query_supported_versions(table, member.node_id))).await,
    )
}

async fn query_supported_versions(table: &MemberTable, node: NodeId) -> (NodeId, Option<VersionRange>) {
    let versions = match table.client(node) {
        _ if node == table.own().node_id => Some(VersionRange::KNOWN),
        Some(client) => client.report().await.ok().map(|report| report.versions),
        None => None,
    };
    (node, versions)
}

/// Returns whether the catalog still has entries in an earlier format.
pub async fn is_catalog_outdated(database: &Database) -> Result<bool, DbError> {
    Ok(database.engine_transaction(|executor| executor.catalog_format()).await? == CatalogFormat::Outdated)
}

/// Rewrites an outdated catalog in bounded transactions. Any number of nodes may do so at once, and resume after a crash.
pub async fn migrate(database: &Database) -> Result<(), DbError> {
    loop {
        let batch = database.engine_transaction(|executor| {
            if executor.catalog_format()? != CatalogFormat::Outdated {
                return Ok(None);
            }
            let left = executor.migrate_catalog()?;
            if left == 0 {
                // Create the system tables for locks. In a newer cluster the first node does this, but a migrated
                // cluster may have lost its first node.
                executor.execute_script(locks::SCHEMA)?;
            }
            Ok(Some(left))
        });
        match batch.await? {
            Some(0) => tracing::info!(target: log_target!(), "the catalog was migrated to the current format"),
            Some(left) => tracing::info!(target: log_target!(), entries_left = left, "migrating the catalog"),
            None => return Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Evaluates a rollout, given the newest supported version of members 1, 2, ... (0 if unreachable).
    fn rollout_of(newest: &[u64]) -> Rollout {
        let range = |newest| VersionRange { oldest: ClusterVersion(1), newest: ClusterVersion(newest) };
        let member = |(node, &newest): (u64, &u64)| (NodeId(node), (newest > 0).then(|| range(newest)));
        Rollout::from_member_versions(&(1..).zip(newest).map(member).collect::<Vec<_>>())
    }

    #[test]
    fn catalog_migration_needs_upgraded_majority_and_no_old_member() {
        assert_eq!(rollout_of(&[2]), Rollout::Done);
        assert_eq!(rollout_of(&[2, 2, 0]), Rollout::Done);
        assert_eq!(rollout_of(&[2, 2, 1]), Rollout::OldMembers(vec![NodeId(3)]));
        assert_eq!(rollout_of(&[2, 0, 0]), Rollout::NoMajority);
        assert_eq!(rollout_of(&[2, 0]), Rollout::NoMajority);
    }
}
