//! Types of the cluster services, and their conversions to and from the generated protobuf types.

use rockpool_proto::cluster::v1 as wire;
use rockpool_proto::{ClusterVersion, NodeId};
use rockpool_runtime::VersionRange;

use crate::identity::ClusterId;

/// A node's advertised addresses, each as `HOST:PORT`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Addresses {
    /// The node's id, or zero if it has none yet.
    pub node_id: NodeId,
    /// The address for devices and other nodes.
    pub grpc: String,
    /// The address for PostgreSQL clients.
    pub pg: String,
    /// The address for health checks and metrics.
    pub http: String,
}

/// The cluster's member list with its revision number. The number is needed because lists arrive by several routes and
/// in any order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberList {
    /// Revision number, incremented by every change of the member list.
    pub revision: u64,
    /// The members' addresses, ordered by node id.
    pub nodes: Vec<Addresses>,
}

/// The identity, credentials and member list that a node receives when it joins.
pub struct JoinResult {
    pub cluster_id: ClusterId,
    pub node_id: NodeId,
    /// The CA's certificate, in DER.
    pub authority_certificate: Vec<u8>,
    /// The CA's private key, in PKCS #8.
    pub authority_key: zeroize::Zeroizing<Vec<u8>>,
    /// The new node's certificate, in DER.
    pub certificate: Vec<u8>,
    /// Root's password, for the new node's pgpass file.
    pub root_password: zeroize::Zeroizing<String>,
    /// The existing members.
    pub nodes: Vec<Addresses>,
}

/// A replica's Raft role.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ReplicaRole {
    #[default]
    Unknown,
    Leader,
    Follower,
    Candidate,
    /// A non-voting replica.
    Learner,
}

/// The Raft status of one replica on a node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReplicaReport {
    /// The Raft group that the replica belongs to.
    pub group_id: u64,
    pub role: ReplicaRole,
    /// The replica's current Raft term.
    pub term: u64,
    /// The Raft leader, if known.
    pub leader: Option<NodeId>,
    /// Highest log index known to be committed.
    pub commit_index: u64,
    /// Highest log index applied to the state.
    pub applied_index: u64,
    /// Highest index in the log.
    pub last_index: u64,
    /// The voting members of the Raft group.
    pub voters: Vec<NodeId>,
    /// The non-voting members of the Raft group.
    pub learners: Vec<NodeId>,
}

/// A node's report of its own status.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeReport {
    pub addresses: Addresses,
    /// The version of the node's program.
    pub version: String,
    /// Size of the node's data folder.
    pub disk_bytes: u64,
    /// Free space on the data folder's file system.
    pub disk_free_bytes: u64,
    /// True while the node has released its reserve, and accepts only commits that free space.
    pub disk_full: bool,
    /// The disk space that the node holds back for getting out of a full disk.
    pub disk_reserve_bytes: u64,
    /// The node's start time, in microseconds since 1970.
    pub started_at_us: i64,
    /// One entry for each replica on the node.
    pub replicas: Vec<ReplicaReport>,
    /// Number of open PostgreSQL connections.
    pub sql_connections: u64,
    /// The cluster versions that the program can run.
    pub versions: VersionRange,
    /// The cluster version, or `None` while the node holds no state.
    pub cluster_version: Option<ClusterVersion>,
    /// Number of Raft log writes since the node started, each with one fsync.
    pub log_syncs: u64,
    /// Total time spent in Raft log writes, in microseconds.
    pub log_sync_us: u64,
    /// The backups that the node sent most recently, oldest first.
    pub backups: Vec<ServedBackup>,
    /// The database, if the node is stateless.
    pub external_store: Option<ExternalStoreReport>,
}

/// A stateless node's view of its database.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ExternalStoreReport {
    /// The URL, which holds no password.
    pub url: String,
    /// Why the node can't use the database, if it can't.
    pub problem: Option<String>,
}

impl ExternalStoreReport {
    #[doc(hidden)]
    pub fn new(url: String, problem: Option<String>) -> Self {
        Self { url, problem }
    }
}

impl NodeReport {
    /// Returns the nodes that count for no majority, because the Raft group has all the voters that it takes.
    #[doc(hidden)]
    pub fn permanent_learners(&self) -> Vec<NodeId> {
        let full = self.replicas.iter().filter(|replica| replica.voters.len() >= rockpool_proto::limits::VOTERS_MAX);
        full.flat_map(|replica| replica.learners.iter().copied()).collect()
    }
}

/// Record of a backup that a node has sent. Only the `backup` command knows where it was stored.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct ServedBackup {
    /// The backup's start time, in microseconds since 1970.
    pub taken_at_us: i64,
    /// The node whose data folder the `backup` command was run with.
    pub by_node: u64,
    /// Total size of the records sent.
    pub bytes: u64,
    /// The backup's duration, in microseconds.
    pub took_us: u64,
    /// The hash of the backup's records as `backup verify` prints it, or `None` if the backup was aborted.
    pub fingerprint: Option<String>,
}

/// The status of one member, as seen by the queried node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeStatus {
    /// The member's addresses in the cluster's member list.
    pub addresses: Addresses,
    /// The member's own report, or the reason that it was unreachable.
    pub report: Result<NodeReport, String>,
}

/// The status of the whole cluster, as seen by one node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StatusReport {
    pub cluster_id: ClusterId,
    /// The node that answered.
    pub answered_by: NodeId,
    pub nodes: Vec<NodeStatus>,
}

impl From<Addresses> for wire::NodeAddresses {
    fn from(addresses: Addresses) -> Self {
        let Addresses { node_id, grpc, pg, http } = addresses;
        Self { node_id: node_id.0, grpc, pg, http }
    }
}

impl From<wire::NodeAddresses> for Addresses {
    fn from(wire: wire::NodeAddresses) -> Self {
        Self { node_id: NodeId(wire.node_id), grpc: wire.grpc, pg: wire.pg, http: wire.http }
    }
}

impl TryFrom<wire::JoinReply> for JoinResult {
    type Error = String;

    fn try_from(wire: wire::JoinReply) -> Result<Self, String> {
        if wire.node_id == 0 {
            return Err("the cluster gave no node number".to_owned());
        }
        Ok(JoinResult {
            cluster_id: ClusterId::try_from(&wire.cluster_id[..])?,
            node_id: NodeId(wire.node_id),
            authority_certificate: wire.authority_certificate.to_vec(),
            authority_key: wire.authority_key.to_vec().into(),
            certificate: wire.certificate.to_vec(),
            root_password: wire.root_password.into(),
            nodes: wire.nodes.into_iter().map(Addresses::from).collect(),
        })
    }
}

impl From<JoinResult> for wire::JoinReply {
    fn from(joined: JoinResult) -> Self {
        Self {
            cluster_id: joined.cluster_id.0.to_vec().into(),
            node_id: joined.node_id.0,
            authority_certificate: joined.authority_certificate.into(),
            authority_key: joined.authority_key.to_vec().into(),
            certificate: joined.certificate.into(),
            root_password: joined.root_password.to_string(),
            nodes: joined.nodes.into_iter().map(Into::into).collect(),
            keyring: String::new(),
        }
    }
}

impl From<ReplicaReport> for wire::ReplicaReport {
    fn from(report: ReplicaReport) -> Self {
        let role = match report.role {
            ReplicaRole::Unknown => wire::ReplicaRole::Unspecified,
            ReplicaRole::Leader => wire::ReplicaRole::Leader,
            ReplicaRole::Follower => wire::ReplicaRole::Follower,
            ReplicaRole::Candidate => wire::ReplicaRole::Candidate,
            ReplicaRole::Learner => wire::ReplicaRole::Learner,
        };
        Self {
            group_id: report.group_id,
            role: role.into(),
            term: report.term,
            leader_id: report.leader.map_or(0, |node| node.0),
            commit_index: report.commit_index,
            applied_index: report.applied_index,
            last_index: report.last_index,
            voters: report.voters.into_iter().map(|node| node.0).collect(),
            learners: report.learners.into_iter().map(|node| node.0).collect(),
        }
    }
}

impl From<wire::ReplicaReport> for ReplicaReport {
    fn from(wire: wire::ReplicaReport) -> Self {
        let role = match wire.role() {
            wire::ReplicaRole::Unspecified => ReplicaRole::Unknown,
            wire::ReplicaRole::Leader => ReplicaRole::Leader,
            wire::ReplicaRole::Follower => ReplicaRole::Follower,
            wire::ReplicaRole::Candidate => ReplicaRole::Candidate,
            wire::ReplicaRole::Learner => ReplicaRole::Learner,
        };
        Self {
            group_id: wire.group_id,
            role,
            term: wire.term,
            leader: Some(wire.leader_id).filter(|id| *id > 0).map(NodeId),
            commit_index: wire.commit_index,
            applied_index: wire.applied_index,
            last_index: wire.last_index,
            voters: wire.voters.into_iter().map(NodeId).collect(),
            learners: wire.learners.into_iter().map(NodeId).collect(),
        }
    }
}

impl From<NodeReport> for wire::NodeReport {
    fn from(report: NodeReport) -> Self {
        let (store_url, store_problem) =
            report.external_store.map(|store| (store.url, store.problem.unwrap_or_default())).unwrap_or_default();
        Self {
            store_url,
            store_problem,
            addresses: Some(report.addresses.into()),
            version: report.version,
            disk_bytes: report.disk_bytes,
            disk_free_bytes: report.disk_free_bytes,
            disk_full: report.disk_full,
            disk_reserve_bytes: report.disk_reserve_bytes,
            started_at_us: report.started_at_us,
            replicas: report.replicas.into_iter().map(Into::into).collect(),
            sql_connections: report.sql_connections,
            versions: Some(versions_to_wire(report.versions)),
            cluster_version: report.cluster_version.map_or(0, |version| version.0),
            log_syncs: report.log_syncs,
            log_sync_us: report.log_sync_us,
            backups: report.backups.into_iter().map(Into::into).collect(),
        }
    }
}

impl TryFrom<wire::NodeReport> for NodeReport {
    type Error = String;

    fn try_from(wire: wire::NodeReport) -> Result<Self, String> {
        let problem = Some(wire.store_problem).filter(|problem| !problem.is_empty());
        Ok(Self {
            external_store: Some(ExternalStoreReport { url: wire.store_url, problem })
                .filter(|store| !store.url.is_empty()),
            addresses: wire.addresses.ok_or("a report without addresses")?.into(),
            version: wire.version,
            disk_bytes: wire.disk_bytes,
            disk_free_bytes: wire.disk_free_bytes,
            disk_full: wire.disk_full,
            disk_reserve_bytes: wire.disk_reserve_bytes,
            started_at_us: wire.started_at_us,
            replicas: wire.replicas.into_iter().map(Into::into).collect(),
            sql_connections: wire.sql_connections,
            versions: versions_from_wire(wire.versions),
            cluster_version: Some(ClusterVersion(wire.cluster_version)).filter(|version| version.0 > 0),
            log_syncs: wire.log_syncs,
            log_sync_us: wire.log_sync_us,
            backups: wire.backups.into_iter().map(Into::into).collect(),
        })
    }
}

impl From<ServedBackup> for wire::ServedBackup {
    fn from(ServedBackup { taken_at_us, by_node, bytes, took_us, fingerprint }: ServedBackup) -> Self {
        Self { taken_at_us, by_node, bytes, took_us, fingerprint: fingerprint.unwrap_or_default() }
    }
}

impl From<wire::ServedBackup> for ServedBackup {
    fn from(wire::ServedBackup { taken_at_us, by_node, bytes, took_us, fingerprint }: wire::ServedBackup) -> Self {
        Self { taken_at_us, by_node, bytes, took_us, fingerprint: Some(fingerprint).filter(|it| !it.is_empty()) }
    }
}

pub(super) fn versions_to_wire(versions: VersionRange) -> wire::VersionRange {
    wire::VersionRange { oldest: versions.oldest.0, newest: versions.newest.0 }
}

/// Converts a version range from the wire. A release that sends none predates cluster versions, and supports only
/// version 1.
pub(super) fn versions_from_wire(versions: Option<wire::VersionRange>) -> VersionRange {
    let wire::VersionRange { oldest, newest } = versions.unwrap_or(wire::VersionRange { oldest: 1, newest: 1 });
    VersionRange { oldest: ClusterVersion(oldest), newest: ClusterVersion(newest) }
}

impl From<NodeStatus> for wire::NodeStatus {
    fn from(status: NodeStatus) -> Self {
        let (report, unreachable) = match status.report {
            Ok(report) => (Some(report.into()), String::new()),
            Err(why) => (None, why),
        };
        Self { addresses: Some(status.addresses.into()), report, unreachable }
    }
}

impl TryFrom<wire::NodeStatus> for NodeStatus {
    type Error = String;

    fn try_from(wire: wire::NodeStatus) -> Result<Self, String> {
        let report = match wire.report {
            Some(report) => Ok(NodeReport::try_from(report)?),
            None => Err(wire.unreachable),
        };
        Ok(Self { addresses: wire.addresses.ok_or("a status without addresses")?.into(), report })
    }
}

impl From<StatusReport> for wire::StatusReply {
    fn from(report: StatusReport) -> Self {
        Self {
            cluster_id: report.cluster_id.0.to_vec().into(),
            answered_by: report.answered_by.0,
            nodes: report.nodes.into_iter().map(Into::into).collect(),
        }
    }
}

impl TryFrom<wire::StatusReply> for StatusReport {
    type Error = String;

    fn try_from(wire: wire::StatusReply) -> Result<Self, String> {
        Ok(Self {
            cluster_id: ClusterId::try_from(&wire.cluster_id[..])?,
            answered_by: NodeId(wire.answered_by),
            nodes: wire.nodes.into_iter().map(NodeStatus::try_from).collect::<Result<_, _>>()?,
        })
    }
}
