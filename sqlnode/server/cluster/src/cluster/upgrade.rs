//! Checks whether the cluster version can be raised, from the versions that each member supports.
//!
//! The engine checks again when it raises the version. This check tells the operator which nodes block the upgrade, and
//! why.

use rockpool_proto::ClusterVersion;

use super::convert::NodeStatus;

/// A change of cluster version. `from` equals `to` if there is no later version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Upgrade {
    /// The current cluster version.
    pub from: ClusterVersion,
    /// The newest version that any member supports.
    pub to: ClusterVersion,
}

impl Upgrade {
    /// Plans the upgrade from the members' reports. The error names the members that are not ready.
    pub(super) fn plan(members: &[NodeStatus]) -> Result<Upgrade, String> {
        let reports = || members.iter().filter_map(|member| member.report.as_ref().ok());
        let from = reports().filter_map(|report| report.cluster_version).max();
        let from = from.ok_or("no member that answers holds any state")?;
        let to = reports().map(|report| report.versions.newest).max().unwrap_or(from).max(from);
        if from == to {
            return Ok(Upgrade { from, to });
        }
        let lacks = members.iter().filter_map(|member| {
            let node = member.addresses.node_id;
            match &member.report {
                Err(why) => Some(format!("{node} can't be reached ({why})")),
                Ok(report) if report.versions.contains(to) => None,
                Ok(report) => Some(format!("{node} runs release {} and knows {}", report.version, report.versions)),
            }
        });
        let lacks: Vec<String> = lacks.collect();
        if lacks.is_empty() {
            return Ok(Upgrade { from, to });
        }
        Err(format!(
            "the cluster runs version {from}, and version {to} needs all members to know it: {}. Nothing was changed",
            lacks.join("; ")
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::{Addresses, NodeReport};
    use rockpool_proto::NodeId;
    use rockpool_runtime::VersionRange;

    /// Plans an upgrade of a version 1 cluster, given each member's newest supported version (`None` if unreachable).
    fn plan(newest: &[Option<u64>]) -> Result<(u64, u64), String> {
        let member = |(id, newest): (u64, &Option<u64>)| {
            let addresses =
                Addresses { node_id: NodeId(id), grpc: String::new(), pg: String::new(), http: String::new() };
            let report = newest.map(|newest| NodeReport {
                addresses: addresses.clone(),
                version: format!("0.{newest}"),
                disk_bytes: 0,
                disk_free_bytes: 0,
                disk_full: false,
                disk_reserve_bytes: 0,
                started_at_us: 0,
                replicas: Vec::new(),
                log_syncs: 0,
                log_sync_us: 0,
                backups: Vec::new(),
                external_store: None,
                sql_connections: 0,
                versions: VersionRange { oldest: ClusterVersion(1), newest: ClusterVersion(newest) },
                cluster_version: Some(ClusterVersion(1)),
            });
            NodeStatus { addresses, report: report.ok_or_else(|| "connection refused".to_owned()) }
        };
        let members: Vec<NodeStatus> = (1..).zip(newest).map(member).collect();
        Upgrade::plan(&members).map(|upgrade| (upgrade.from.0, upgrade.to.0))
    }

    #[test]
    fn upgrade_requires_all_members_to_support_newest_version() {
        assert_eq!(plan(&[Some(1), Some(1)]), Ok((1, 1)), "there is no later one");
        assert_eq!(plan(&[Some(1), None]), Ok((1, 1)), "no member has to be reachable");
        assert_eq!(plan(&[Some(2), Some(2)]), Ok((1, 2)));
        assert_eq!(plan(&[Some(3), Some(3)]), Ok((1, 3)), "versions in between are skipped");
        let refused = plan(&[Some(2), Some(1), None]).unwrap_err();
        assert!(refused.contains("n2 runs release 0.1 and knows only version 1; n3 can't be reached"), "{refused}");
        assert!(!refused.contains("n1"), "{refused}");
        plan(&[None]).unwrap_err();
    }
}
