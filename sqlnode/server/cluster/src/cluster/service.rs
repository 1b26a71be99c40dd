//! The cluster's gRPC services: `Membership` for nodes (join, announce, report) and `Admin` for operators (tokens,
//! status).

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use rockpool_database::address::{host_and_port, host_of, is_loopback};
use rockpool_database::audit::AuditLog;
use rockpool_database::database::{DbError, RefusalKind};
use rockpool_database::log_target;
use rockpool_proto::cluster::v1 as wire;
use rockpool_proto::cluster::v1::admin_server::{Admin, AdminServer};
use rockpool_proto::cluster::v1::membership_server::{Membership, MembershipServer};
use rockpool_proto::limits::CLIENT_RPC_BYTES_MAX;
use rockpool_proto::{ClusterVersion, NodeId};
use rockpool_runtime::ScrubReport;
use tokio::sync::{Notify, watch};
use tonic::{Code, Request, Response, Status};

use super::audited_call::AuditedCall;
use super::client::{NodeClient, STORE_CLUSTER_HEADER};
use super::convert::{Addresses, JoinResult, MemberList, NodeReport, NodeStatus, StatusReport, versions_from_wire};
use super::members::{Members, not_a_member_message};
use super::upgrade::Upgrade;
use crate::identity::{Authority, ClusterId, Fingerprint, Identity, Keyring, NodeTls, RootPassword};

/// Maximum length of an advertised address, in bytes.
const ADDRESS_BYTES_MAX: usize = 300;

/// The interface through which the cluster's services access the node that they run on.
#[tonic::async_trait]
pub trait LocalNode: Send + Sync + 'static {
    /// Returns the ids of the node and its cluster.
    fn identity(&self) -> Identity;

    /// Returns the node's status report.
    async fn report(&self) -> NodeReport;

    /// Adopts the cluster's current member list.
    fn take_members(&self, members: MemberList);

    /// Provisionally records the gRPC address that a member announced. `None` withdraws it, after the cluster refused
    /// to store it.
    fn hear(&self, node: NodeId, grpc: Option<&str>);

    /// Returns whether a node is in the Raft group's configuration.
    fn is_in_group(&self, node: NodeId) -> bool;

    /// Returns the last known members. Works without a majority.
    fn known_members(&self) -> Vec<Addresses>;

    /// Returns a client for each known member, this node included.
    #[doc(hidden)]
    fn member_clients(&self) -> Vec<(NodeId, NodeClient)> {
        Vec::new()
    }

    /// Starts a scrub (a check of this node's data against the other replicas), or polls the scrub numbered `pass`.
    /// After a short wait, returns its progress and whether it has ended.
    async fn scrub(&self, pass: Option<u64>) -> Result<(ScrubReport, bool), String>;

    /// Returns the cluster version, or `None` while the node holds no state.
    fn cluster_version(&self) -> Option<ClusterVersion>;

    /// Raises the cluster version. The error gives the reason for a refusal.
    async fn raise_version(&self, to: ClusterVersion) -> Result<(), String>;
}

/// Implements the gRPC service `rockpool.cluster.v1.Membership`.
#[derive(Clone)]
pub struct MembershipService {
    node: Arc<dyn LocalNode>,
    members: Members,
    keyring: watch::Receiver<Arc<Keyring>>,
    root_password: Arc<RootPassword>,
    /// Notified when a node announces itself, so that the maintenance task need not wait for its next round.
    changed: Arc<Notify>,
}

/// Implements the gRPC service `rockpool.cluster.v1.Admin`.
#[derive(Clone)]
pub struct AdminService {
    node: Arc<dyn LocalNode>,
    members: Members,
    keyring: watch::Receiver<Arc<Keyring>>,
    tls: watch::Receiver<NodeTls>,
    changed: Arc<Notify>,
    audit: Option<AuditLog>,
}

/// Returns the id of the calling node, from the client certificate that TLS verified.
pub fn require_node<T>(request: &Request<T>) -> Result<NodeId, Status> {
    let certificates = request.peer_certs();
    let node = certificates.as_ref().and_then(|chain| chain.first()).and_then(|first| NodeTls::node_of(first));
    node.ok_or_else(|| {
        Status::unauthenticated("this call is for nodes of the cluster, which must present a certificate from its CA")
    })
}

/// Returns the id of the calling node if it is a current member. The member list is checked because a certificate
/// outlives its node's membership.
pub fn require_member<T>(node: &dyn LocalNode, request: &Request<T>) -> Result<NodeId, Status> {
    let caller = require_node(request)?;
    if node.known_members().iter().any(|member| member.node_id == caller) {
        return Ok(caller);
    }
    Err(Status::permission_denied(not_a_member_message(caller)))
}

/// Rejects a node whose release cannot run the cluster version, before it is given anything.
fn check_versions(node: &dyn LocalNode, members: &Members, versions: Option<wire::VersionRange>) -> Result<(), Status> {
    let Some(version) = node.cluster_version() else { return Ok(()) };
    // A node that sends no version range runs the first release, which can't read the current catalog format.
    if versions.is_none() && members.has_current_catalog() {
        return Err(Status::failed_precondition(
            "the cluster's catalog has a format that this node's program can't read: upgrade rockpool-node and start it \
             again on the same folder",
        ));
    }
    versions_from_wire(versions).check(version).map_err(|unknown| Status::failed_precondition(unknown.to_string()))
}

/// Rejects a joining node that would store the data elsewhere than the members do.
fn check_store<T>(members: &Members, request: &Request<T>) -> Result<(), Status> {
    let stated = request.metadata().get(STORE_CLUSTER_HEADER).and_then(|cluster| cluster.to_str().ok());
    let expected = members.is_stateless().then(|| members.cluster_id().to_string());
    if stated == expected.as_deref() {
        return Ok(());
    }
    Err(Status::failed_precondition(match expected {
        Some(_) => "its data is in an external database: start this node with the same --store as the members",
        None => "its data is on its nodes: start this node without --store",
    }))
}

fn validate_addresses(addresses: Option<wire::NodeAddresses>) -> Result<Addresses, Status> {
    let addresses = Addresses::from(addresses.ok_or_else(|| Status::invalid_argument("addresses are missing"))?);
    for address in [&addresses.grpc, &addresses.pg, &addresses.http] {
        let port = address.rsplit_once(':').and_then(|(_, port)| port.parse::<u16>().ok());
        if address.len() > ADDRESS_BYTES_MAX || port.is_none_or(|port| port == 0) || host_and_port(address).is_err() {
            return Err(Status::invalid_argument("an address is HOST:PORT"));
        }
    }
    Ok(addresses)
}

fn fixed_keyring(authority: Arc<Authority>) -> watch::Receiver<Arc<Keyring>> {
    watch::channel(Arc::new(Arc::unwrap_or_clone(authority).into())).1
}

impl MembershipService {
    pub fn new(
        node: Arc<dyn LocalNode>,
        members: Members,
        authority: Arc<Authority>,
        root_password: Arc<RootPassword>,
        changed: Arc<Notify>,
    ) -> Self {
        MembershipService { node, members, keyring: fixed_keyring(authority), root_password, changed }
    }

    /// Makes the service follow rotations of the CA.
    #[doc(hidden)]
    pub fn following(self, keyring: watch::Receiver<Arc<Keyring>>) -> Self {
        MembershipService { keyring, ..self }
    }

    /// Wraps the service in a gRPC server with the message size limit.
    pub fn server(self) -> MembershipServer<Self> {
        MembershipServer::new(self).max_decoding_message_size(CLIENT_RPC_BYTES_MAX)
    }
}

#[tonic::async_trait]
impl Membership for MembershipService {
    async fn join(&self, request: Request<wire::JoinRequest>) -> Result<Response<wire::JoinReply>, Status> {
        let (from, here) = (request.remote_addr(), request.local_addr());
        let is_remote =
            from.is_some_and(|from| !from.ip().is_loopback() && here.is_none_or(|here| here.ip() != from.ip()));
        check_store(&self.members, &request)?;
        let request = request.into_inner();
        check_versions(&*self.node, &self.members, request.versions)?;
        let addresses = validate_addresses(request.addresses)?;
        // Check the token first, so that no certificate request is parsed or signed for an unauthenticated caller.
        self.members.validate_token(&request.token_id, &request.token_secret).await?;
        if is_remote && is_loopback(&host_of(&addresses.grpc)) {
            let text = format!(
                "the node would be known as {}, a loopback address that other hosts can't reach: start it with \
                 --grpc 0.0.0.0:PORT and --advertise HOST, its name or address for the others",
                addresses.grpc
            );
            return Err(Status::invalid_argument(text));
        }
        // Do a trial signing first, so that an invalid certificate request does not consume the token.
        let host = host_of(&addresses.grpc);
        let keyring = Arc::clone(&self.keyring.borrow());
        let issue = |node| keyring.current().issue(&request.certificate_request, node, &host);
        issue(NodeId(u64::MAX)).map_err(|error| Status::invalid_argument(error.to_string()))?;

        let admitted = self.members.admit(&request.token_id, &request.token_secret, &addresses, &request.version).await;
        let (node_id, nodes) = admitted?;
        let certificate = issue(node_id).map_err(|error| Status::internal(error.to_string()))?;
        tracing::info!(target: log_target!(), node = %node_id, grpc = %addresses.grpc, "a node joins");
        let joined = JoinResult {
            cluster_id: self.members.cluster_id(),
            node_id,
            authority_certificate: keyring.current().certificate().to_vec(),
            authority_key: keyring.current().key().to_vec().into(),
            certificate: certificate.to_vec(),
            root_password: self.root_password.current(),
            nodes,
        };
        Ok(Response::new(wire::JoinReply { keyring: keyring.encode().to_string(), ..joined.into() }))
    }

    async fn announce(&self, request: Request<wire::AnnounceRequest>) -> Result<Response<wire::AnnounceReply>, Status> {
        let caller = require_node(&request)?;
        let request = request.into_inner();
        let cluster_id = ClusterId::try_from(&request.cluster_id[..]).map_err(Status::invalid_argument)?;
        let addresses = validate_addresses(request.addresses)?;
        if addresses.node_id != caller {
            return Err(Status::permission_denied(format!(
                "{caller} can't announce the addresses of {}",
                addresses.node_id
            )));
        }
        check_versions(&*self.node, &self.members, request.versions)?;
        // Start using the announced address before it is committed, because the commit may need the announcing member's
        // vote.
        if cluster_id == self.members.cluster_id() {
            self.node.hear(caller, Some(&addresses.grpc));
        }
        let announced = self.members.announce(cluster_id, &addresses, &request.version).await;
        if let Err(DbError::Refused(refusal)) = &announced {
            if refusal.kind == RefusalKind::NotFound && self.node.is_in_group(caller) {
                return Err(Status::unavailable(format!("{caller} is being taken out of the cluster")));
            }
            self.node.hear(caller, None);
        }
        let members = announced?;
        // Adopt the new member list now: the announcing node may be needed for a majority before the next maintenance
        // round.
        self.node.take_members(members.clone());
        self.changed.notify_one();
        let MemberList { revision, nodes } = members;
        Ok(Response::new(wire::AnnounceReply { nodes: nodes.into_iter().map(Into::into).collect(), revision }))
    }

    async fn report(&self, request: Request<wire::ReportRequest>) -> Result<Response<wire::NodeReport>, Status> {
        require_node(&request)?;
        Ok(Response::new(self.node.report().await.into()))
    }

    async fn root_password(
        &self,
        request: Request<wire::RootPasswordRequest>,
    ) -> Result<Response<wire::RootPasswordReply>, Status> {
        require_member(&*self.node, &request)?;
        Ok(Response::new(wire::RootPasswordReply { password: self.root_password.current().to_string() }))
    }
}

impl AdminService {
    pub fn new(
        node: Arc<dyn LocalNode>,
        members: Members,
        authority: Arc<Authority>,
        tls: NodeTls,
        changed: Arc<Notify>,
    ) -> Self {
        let (keyring, tls) = (fixed_keyring(authority), watch::channel(tls).1);
        AdminService { node, members, keyring, tls, changed, audit: None }
    }

    /// Makes the service follow rotations of the CA.
    #[doc(hidden)]
    pub fn following(self, keyring: watch::Receiver<Arc<Keyring>>, tls: watch::Receiver<NodeTls>) -> Self {
        AdminService { keyring, tls, ..self }
    }

    fn fingerprint(&self) -> Fingerprint {
        self.keyring.borrow().current().fingerprint()
    }

    #[doc(hidden)]
    pub fn with_audit_log(self, log: AuditLog) -> Self {
        AdminService { audit: Some(log), ..self }
    }

    /// Checks that the caller is a member, and begins the call's audit record.
    fn begin_call<T>(&self, request: &Request<T>, action: &str, subject: &str) -> Result<AuditedCall, Status> {
        AuditedCall::begin(self.audit.as_ref(), require_member(&*self.node, request), request, action, subject)
    }

    /// Wraps the service in a gRPC server with the message size limit.
    pub fn server(self) -> AdminServer<Self> {
        AdminServer::new(self).max_decoding_message_size(CLIENT_RPC_BYTES_MAX)
    }

    /// Collects the status of every member, as seen from this node.
    #[doc(hidden)]
    pub async fn collect_status(&self) -> StatusReport {
        let Identity { cluster_id, node_id } = self.node.identity();
        StatusReport { cluster_id, answered_by: node_id, nodes: self.fetch_all_statuses().await }
    }

    /// Creates a join token on behalf of this node, and returns it with its expiry.
    #[doc(hidden)]
    pub async fn create_own_token(&self) -> Result<(String, i64), Status> {
        let by = self.node.identity().node_id;
        let (token, expires_at_us) = self.members.create_token(self.fingerprint(), None, by).await?;
        Ok((token.to_string(), expires_at_us))
    }

    /// Permanently removes a member from the cluster.
    #[doc(hidden)]
    pub async fn remove_member(&self, node: NodeId) -> Result<(), Status> {
        if !self.members.is_stateless() {
            self.check_majority_without(node).await?;
        }
        self.node.take_members(self.members.remove(node).await?);
        self.changed.notify_one();
        Ok(())
    }

    /// Refuses to remove a node if the remaining members would lack a reachable majority, which would be irreversible.
    async fn check_majority_without(&self, node: NodeId) -> Result<(), Status> {
        let left = self.node.known_members().into_iter().filter(|member| member.node_id != node);
        let mut asked = join_all(left.map(|addresses| self.fetch_status(addresses))).await;
        let non_voting = self.node.report().await.permanent_learners();
        asked.retain(|status| !non_voting.contains(&status.addresses.node_id));
        let up = |status: &&NodeStatus| status.report.as_ref().is_ok_and(|report| !report.replicas.is_empty());
        let answering = asked.iter().filter(up).count();
        if answering * 2 > asked.len() {
            return Ok(());
        }
        let unreachable: Vec<String> =
            asked.iter().filter(|status| !up(status)).map(|status| status.addresses.node_id.to_string()).collect();
        Err(Status::failed_precondition(format!(
            "without {node} only {answering} of the remaining {} members would answer, and the cluster could decide nothing \
             any more. Nothing was changed. Bring {} back first, or remove what is lost for good before what runs",
            asked.len(),
            unreachable.join(" and ")
        )))
    }

    /// Requests a status report from every member.
    async fn fetch_all_statuses(&self) -> Vec<NodeStatus> {
        join_all(self.node.known_members().into_iter().map(|addresses| self.fetch_status(addresses))).await
    }

    async fn fetch_status(&self, addresses: Addresses) -> NodeStatus {
        let report = if addresses.node_id == self.node.identity().node_id {
            Ok(self.node.report().await)
        } else {
            let tls = self.tls.borrow().clone();
            match NodeClient::new(&addresses.grpc, &tls) {
                Ok(client) => client.report().await,
                Err(error) => Err(error.to_string()),
            }
        };
        NodeStatus { addresses, report }
    }
}

#[tonic::async_trait]
impl Admin for AdminService {
    async fn create_token(
        &self,
        request: Request<wire::CreateTokenRequest>,
    ) -> Result<Response<wire::CreateTokenReply>, Status> {
        let call = self.begin_call(&request, "token.create", "a join token")?;
        let seconds = request.into_inner().ttl_seconds;
        let ttl = (seconds > 0).then(|| Duration::from_secs(seconds));
        let created = self.members.create_token(self.fingerprint(), ttl, call.by).await;
        let (token, expires_at_us) = call.finish(created.map_err(Status::from)).await?;
        Ok(Response::new(wire::CreateTokenReply { token: token.to_string(), expires_at_us }))
    }

    async fn remove_node(
        &self,
        request: Request<wire::RemoveNodeRequest>,
    ) -> Result<Response<wire::RemoveNodeReply>, Status> {
        let node = NodeId(request.get_ref().node_id);
        let call = self.begin_call(&request, "node.remove", &node.to_string())?;
        let by = call.by;
        call.finish(self.remove_member(node).await).await?;
        tracing::info!(target: log_target!(), %node, %by, "a node was removed");
        Ok(Response::new(wire::RemoveNodeReply {}))
    }

    async fn scrub(&self, request: Request<wire::ScrubRequest>) -> Result<Response<wire::ScrubReply>, Status> {
        let code = if self.members.is_stateless() { Code::FailedPrecondition } else { Code::Unavailable };
        let failed = |why: String| Status::new(code, why);
        let (report, ended) = match request.get_ref().pass {
            0 => {
                let call = self.begin_call(&request, "scrub.start", &self.node.identity().node_id.to_string())?;
                call.finish(self.node.scrub(None).await.map_err(failed)).await?
            }
            pass => {
                require_member(&*self.node, &request)?;
                self.node.scrub(Some(pass)).await.map_err(failed)?
            }
        };
        let ScrubReport { pass, pairs, bytes, repairs, findings, failure } = report;
        Ok(Response::new(wire::ScrubReply { pass, ended, pairs, bytes, repairs, findings, failure }))
    }

    async fn upgrade(&self, request: Request<wire::UpgradeRequest>) -> Result<Response<wire::UpgradeReply>, Status> {
        let plan = async { Upgrade::plan(&self.fetch_all_statuses().await).map_err(Status::failed_precondition) };
        if request.get_ref().check {
            require_member(&*self.node, &request)?;
            let Upgrade { from, to } = plan.await?;
            return Ok(Response::new(wire::UpgradeReply { from: from.0, to: to.0 }));
        }
        let call = self.begin_call(&request, "cluster.upgrade", "the cluster version")?;
        let by = call.by;
        let raised = async {
            let upgrade = plan.await?;
            self.node.raise_version(upgrade.to).await.map(|()| upgrade).map_err(Status::unavailable)
        };
        let Upgrade { from, to } = call.finish(raised.await).await?;
        tracing::info!(target: log_target!(), %from, %to, %by, "the cluster version is up to date");
        Ok(Response::new(wire::UpgradeReply { from: from.0, to: to.0 }))
    }

    async fn status(&self, request: Request<wire::StatusRequest>) -> Result<Response<wire::StatusReply>, Status> {
        require_member(&*self.node, &request)?;
        Ok(Response::new(self.collect_status().await.into()))
    }
}
