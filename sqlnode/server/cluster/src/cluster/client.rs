//! gRPC client for other nodes. Joining authenticates with a token, and all other calls with this node's certificate.

use std::time::{Duration, SystemTime};

use hyper_util::rt::TokioIo;
use rockpool_os::Connector;
use rockpool_proto::cluster::v1 as wire;
use rockpool_proto::cluster::v1::admin_client::AdminClient;
use rockpool_proto::cluster::v1::membership_client::MembershipClient;
use rockpool_proto::meta::v1::cluster_info_client::ClusterInfoClient;
use rockpool_proto::meta::v1::{DescribeReply, DescribeRequest};
use rockpool_proto::{ClusterVersion, NodeId};
use rockpool_runtime::ScrubReport;
use rockpool_runtime::VersionRange;
use tonic::metadata::AsciiMetadataValue;
use tonic::transport::{Certificate, Channel, ClientTlsConfig, Endpoint, Identity as TlsIdentity};
use tonic::{Code, Status};

use super::convert::{Addresses, JoinResult, MemberList, NodeReport, StatusReport, versions_to_wire};
use super::upgrade::Upgrade;
use super::{local_socket, trust};
use crate::error::StartError;
use crate::identity::{Authority, ClusterId, INTERNAL_NAME, JoinToken, Keyring, NodeKey, NodeTls};

const CONNECTOR: Connector = Connector(Duration::from_secs(3));
/// Timeout for calls that change state. It is longer than a node waits for a commit and its outcome.
const CALL_TIMEOUT: Duration = Duration::from_secs(30);
/// Timeout for the TLS handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(15);
/// Timeout for a node's status report.
const REPORT_TIMEOUT: Duration = Duration::from_secs(2);
/// The HTTP/2 window of a connection between nodes. Only streams are limited, so that a stalled pipe blocks no other call.
pub(crate) const NODE_CONNECTION_WINDOW_BYTES: u32 = i32::MAX as u32;
/// The error message for a node that was removed from the cluster but is still a Raft voter.
pub const REMOVED_BUT_VOTING: &str = "this node was removed, but votes until the others take it out of the Raft group";

/// The header in which a stateless node that joins names the cluster that it has found in its database.
pub(super) const STORE_CLUSTER_HEADER: &str = "rockpool-store-cluster";

/// A gRPC client for one node.
#[derive(Clone)]
pub struct NodeClient {
    address: String,
    channel: Channel,
}

fn endpoint(address: &str, tls: ClientTlsConfig) -> Result<Endpoint, StartError> {
    let invalid = |error: tonic::transport::Error| StartError::Unreachable(format!("{address}: {error}"));
    let endpoint = Endpoint::from_shared(format!("https://{address}")).map_err(invalid)?;
    endpoint
        // The kernel of a frozen node still completes the TCP handshake, so TLS needs its own timeout.
        .tls_config(tls.domain_name(INTERNAL_NAME).timeout(HANDSHAKE_TIMEOUT))
        .map_err(|error| StartError::Tls(error.to_string()))
        .map(|endpoint| endpoint.timeout(CALL_TIMEOUT).initial_connection_window_size(NODE_CONNECTION_WINDOW_BYTES))
}

/// Returns the root cause of a failed call: the last error in the source chain. Earlier ones only name transport
/// layers.
pub fn root_cause(status: &Status) -> String {
    let mut deepest: Option<&dyn std::error::Error> = std::error::Error::source(status);
    while let Some(source) = deepest.and_then(std::error::Error::source) {
        deepest = Some(source);
    }
    deepest.map_or_else(|| status.message().to_owned(), ToString::to_string)
}

fn call_error(address: &str, status: &Status) -> StartError {
    match status.code() {
        // A status without a source came over the wire, so the node is reachable.
        Code::Unavailable if std::error::Error::source(status).is_none() => {
            StartError::Undecided(format!("{address} answers: {}", status.message()))
        }
        Code::Unavailable | Code::DeadlineExceeded | Code::Unknown | Code::Cancelled => {
            StartError::Unreachable(format!("{address} doesn't answer: {}", root_cause(status)))
        }
        _ => StartError::Refused(status.message().to_owned()),
    }
}

fn announce_error(address: &str, status: &Status) -> StartError {
    match status.code() {
        // `NotFound` means that this node was removed, but is still served because it remains in the Raft group.
        Code::NotFound => StartError::Undecided(REMOVED_BUT_VOTING.to_owned()),
        Code::PermissionDenied => StartError::Removed(status.message().to_owned()),
        // That member has failed, which is no reason for this node to stop.
        Code::Internal | Code::DataLoss | Code::ResourceExhausted | Code::Aborted => {
            StartError::Undecided(format!("{address} answers: {}", status.message()))
        }
        _ => call_error(address, status),
    }
}

impl NodeClient {
    /// Creates a client that connects lazily, on its first call.
    pub fn new(address: &str, tls: &NodeTls) -> Result<NodeClient, StartError> {
        let config = ClientTlsConfig::new()
            .ca_certificate(Certificate::from_pem(tls.trusted_pem()))
            .identity(TlsIdentity::from_pem(tls.chain_pem(), tls.key_pem().as_bytes()));
        let (caller, target) = (NodeTls::node_of(&tls.certificate), address.to_owned());
        let connector = tower::service_fn(move |_| {
            let target = target.clone();
            async move { local_socket::connect(caller, &target, CONNECTOR.0).await.map(TokioIo::new) }
        });
        Ok(NodeClient {
            address: address.to_owned(),
            channel: endpoint(address, config)?.connect_with_connector_lazy(connector),
        })
    }

    /// Returns the underlying channel, for use with other gRPC services.
    pub fn into_channel(self) -> Channel {
        self.channel
    }

    /// Converts the status of a failed call on this client's channel into an error for the operator.
    #[doc(hidden)]
    pub fn to_operator_error(&self, status: &Status) -> StartError {
        call_error(&self.address, status)
    }

    /// Announces this node's addresses to the cluster, and returns the member list.
    pub async fn announce(&self, cluster_id: ClusterId, own: &Addresses) -> Result<MemberList, StartError> {
        let request = wire::AnnounceRequest {
            cluster_id: cluster_id.0.to_vec().into(),
            addresses: Some(own.clone().into()),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            versions: Some(versions_to_wire(VersionRange::KNOWN)),
        };
        let reply = MembershipClient::new(self.channel.clone()).announce(request).await;
        let reply = reply.map_err(|status| announce_error(&self.address, &status))?;
        let reply = reply.into_inner();
        Ok(MemberList { revision: reply.revision, nodes: reply.nodes.into_iter().map(Addresses::from).collect() })
    }

    /// Fetches the node's status report.
    pub async fn report(&self) -> Result<NodeReport, String> {
        Ok(self.report_with_time().await?.0)
    }

    /// Fetches the node's status report, and its clock to the second from the response's `Date` header.
    #[doc(hidden)]
    pub async fn report_with_time(&self) -> Result<(NodeReport, Option<SystemTime>), String> {
        let mut client = MembershipClient::new(self.channel.clone());
        let call = client.report(wire::ReportRequest {});
        match tokio::time::timeout(REPORT_TIMEOUT, call).await {
            Ok(Ok(reply)) => {
                let date = reply.metadata().get("date").and_then(|date| date.to_str().ok());
                let time = date.and_then(|date| httpdate::parse_http_date(date).ok());
                Ok((NodeReport::try_from(reply.into_inner())?, time))
            }
            Ok(Err(status)) => Err(root_cause(&status)),
            Err(_) => Err(format!("no answer within {} s", REPORT_TIMEOUT.as_secs())),
        }
    }

    /// Fetches root's password from the node.
    pub async fn root_password(&self) -> Result<zeroize::Zeroizing<String>, StartError> {
        let mut client = MembershipClient::new(self.channel.clone());
        let call = client.root_password(wire::RootPasswordRequest {});
        let reply = tokio::time::timeout(REPORT_TIMEOUT, call).await;
        let silent = |_| StartError::Unreachable(format!("{} doesn't answer", self.address));
        let reply = reply.map_err(silent)?.map_err(|status| call_error(&self.address, &status))?;
        Ok(reply.into_inner().password.into())
    }

    /// Requests a join token, and returns its text and its expiry (microseconds since 1970).
    pub async fn create_token(&self, ttl: Option<Duration>) -> Result<(String, i64), StartError> {
        let request = wire::CreateTokenRequest { ttl_seconds: ttl.map_or(0, |ttl| ttl.as_secs()) };
        let reply = AdminClient::new(self.channel.clone()).create_token(request).await;
        let reply = reply.map_err(|status| call_error(&self.address, &status))?.into_inner();
        Ok((reply.token, reply.expires_at_us))
    }

    /// Permanently removes a member from the cluster.
    pub async fn remove_node(&self, node: NodeId) -> Result<(), StartError> {
        let request = wire::RemoveNodeRequest { node_id: node.0 };
        let reply = AdminClient::new(self.channel.clone()).remove_node(request).await;
        reply.map(drop).map_err(|status| call_error(&self.address, &status))
    }

    /// Raises the cluster version to the newest that a member supports. With `check`, only reports whether that is
    /// possible.
    pub async fn upgrade(&self, check: bool) -> Result<Upgrade, StartError> {
        let reply = AdminClient::new(self.channel.clone()).upgrade(wire::UpgradeRequest { check }).await;
        let reply = reply.map_err(|status| call_error(&self.address, &status))?.into_inner();
        Ok(Upgrade { from: ClusterVersion(reply.from), to: ClusterVersion(reply.to) })
    }

    /// Starts a scrub (a check of the node's data against the other replicas), or polls the scrub numbered `pass`.
    /// Returns its progress and whether it has ended.
    pub async fn scrub(&self, pass: Option<u64>) -> Result<(ScrubReport, bool), StartError> {
        let reply = AdminClient::new(self.channel.clone()).scrub(wire::ScrubRequest { pass: pass.unwrap_or(0) }).await;
        let wire::ScrubReply { pass, ended, pairs, bytes, repairs, findings, failure } =
            reply.map_err(|status| call_error(&self.address, &status))?.into_inner();
        Ok((ScrubReport { pass, pairs, bytes, repairs, findings, failure }, ended))
    }

    /// Fetches the status of every member through this node.
    pub async fn status(&self) -> Result<StatusReport, StartError> {
        let reply = AdminClient::new(self.channel.clone()).status(wire::StatusRequest {}).await;
        let reply = reply.map_err(|status| call_error(&self.address, &status))?;
        StatusReport::try_from(reply.into_inner()).map_err(StartError::Unreachable)
    }
}

/// Fetches a node's public description of the cluster, without presenting a certificate.
pub async fn describe_anonymously(address: &str, tls: &NodeTls) -> Option<DescribeReply> {
    let config = ClientTlsConfig::new().ca_certificate(Certificate::from_pem(tls.trusted_pem()));
    let channel = endpoint(address, config).ok()?.connect_with_connector_lazy(CONNECTOR);
    ClusterInfoClient::new(channel).describe(DescribeRequest {}).await.ok().map(tonic::Response::into_inner)
}

/// Joins a cluster, exchanging a token for a node id and certificates.
pub async fn join(address: &str, token: &JoinToken, key: &NodeKey, own: &Addresses) -> Result<JoinResult, StartError> {
    Ok(join_with_keyring(address, token, key, own, None).await?.0)
}

/// `store_cluster` is the cluster in a stateless node's database.
pub async fn join_with_keyring(
    address: &str,
    token: &JoinToken,
    key: &NodeKey,
    own: &Addresses,
    store_cluster: Option<ClusterId>,
) -> Result<(JoinResult, Keyring), StartError> {
    let authority = trust::fetch_ca_certificate(address, token.fingerprint).await?;
    let pem = NodeTls::pem_of(&authority);
    let config = ClientTlsConfig::new().ca_certificate(Certificate::from_pem(pem));
    let channel = endpoint(address, config)?.connect_with_connector(CONNECTOR).await.map_err(|error| {
        StartError::Unreachable(format!(
            "can't reach {address} to join: {error}; is a node of the cluster running there?"
        ))
    })?;
    let request = wire::JoinRequest {
        token_id: token.id.to_vec().into(),
        token_secret: token.secret.to_vec().into(),
        certificate_request: key.request.clone().into(),
        addresses: Some(own.clone().into()),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        versions: Some(versions_to_wire(VersionRange::KNOWN)),
    };
    let mut request = tonic::Request::new(request);
    if let Some(cluster) = store_cluster.and_then(|cluster| AsciiMetadataValue::try_from(cluster.to_string()).ok()) {
        request.metadata_mut().insert(STORE_CLUSTER_HEADER, cluster);
    }
    let reply = MembershipClient::new(channel).join(request).await.map_err(|status| call_error(address, &status))?;
    let mut reply = reply.into_inner();
    let keyring = zeroize::Zeroizing::new(std::mem::take(&mut reply.keyring));
    let joined = JoinResult::try_from(reply).map_err(StartError::Unreachable)?;
    let keyring = match keyring.as_str() {
        // Earlier releases send only the one CA that they can have.
        "" => Authority::from_parts(joined.authority_certificate.clone(), joined.authority_key.to_vec())?.into(),
        text => Keyring::decode(text).ok_or_else(|| StartError::Tls("the node sent damaged keys".to_owned()))?,
    };
    if !keyring.descends_from(token.fingerprint) {
        return Err(StartError::Foreign("the node's certificate authority does not match the token".to_owned()));
    }
    Ok((joined, keyring))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_refusal_of_its_announcement_stops_a_node() {
        let failure = Status::from(rockpool_database::database::DbError::Fatal("a bad block".into()));
        assert!(matches!(announce_error("n2:7400", &failure), StartError::Undecided(_)));
        let refusal = Status::failed_precondition("another cluster");
        assert!(matches!(announce_error("n2:7400", &refusal), StartError::Refused(_)));
    }
}
