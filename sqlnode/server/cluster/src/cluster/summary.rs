//! Aggregates the members' status reports, for the `status` command and the console.

use rockpool_proto::{ClusterVersion, NodeId};

use super::convert::{ExternalStoreReport, NodeStatus, ReplicaReport, ReplicaRole, StatusReport};

/// The state of the Raft group, aggregated from the members' reports.
pub struct ClusterSummary {
    pub leader: Option<NodeId>,
    pub term: u64,
    pub commit_index: u64,
    /// The cluster version. `newest_known` is the newest version that any member supports.
    pub version: Option<ClusterVersion>,
    pub newest_known: Option<ClusterVersion>,
}

impl StatusReport {
    /// Returns the database of a cluster of stateless nodes, as a member reports it that can use it, if one can.
    #[doc(hidden)]
    pub fn external_store(&self) -> Option<&ExternalStoreReport> {
        self.nodes.iter().filter_map(NodeStatus::external_store).min_by_key(|store| store.problem.is_some())
    }

    #[doc(hidden)]
    pub fn summary(&self) -> ClusterSummary {
        let reports = || self.nodes.iter().filter_map(|node| node.report.as_ref().ok());
        let replicas = || self.nodes.iter().filter_map(|node| Some((node.addresses.node_id, node.replica()?)));
        let term = replicas().map(|(_, replica)| replica.term).max().unwrap_or(0);
        // Only accept a leader of the highest Raft term, since one of an older term may not know yet that it was
        // replaced.
        let leader = replicas().find(|(_, replica)| replica.role == ReplicaRole::Leader && replica.term == term);
        let reported =
            || replicas().filter(|(_, replica)| replica.term == term).find_map(|(_, replica)| replica.leader);
        ClusterSummary {
            leader: leader.map(|(node, _)| node).or_else(reported),
            term,
            commit_index: replicas().map(|(_, replica)| replica.commit_index).max().unwrap_or(0),
            version: reports().filter_map(|own| own.cluster_version).max(),
            newest_known: reports().map(|own| own.versions.newest).max(),
        }
    }
}

impl NodeStatus {
    #[doc(hidden)]
    pub fn replica(&self) -> Option<&ReplicaReport> {
        self.report.as_ref().ok()?.replicas.first()
    }

    #[doc(hidden)]
    pub fn external_store(&self) -> Option<&ExternalStoreReport> {
        self.report.as_ref().ok()?.external_store.as_ref()
    }

    /// Returns the node's role as one word, for display.
    #[doc(hidden)]
    pub fn role(&self) -> &'static str {
        if let Some(store) = self.external_store() {
            return if store.problem.is_none() { "stateless" } else { "disconnected" };
        }
        match (&self.report, self.replica().map(|replica| replica.role)) {
            (Err(_), _) => "unreachable",
            (_, Some(ReplicaRole::Leader)) => "leader",
            (_, Some(ReplicaRole::Follower)) => "follower",
            (_, Some(ReplicaRole::Candidate)) => "candidate",
            (_, Some(ReplicaRole::Learner)) => "learner",
            (_, Some(ReplicaRole::Unknown) | None) => "joining",
        }
    }
}
