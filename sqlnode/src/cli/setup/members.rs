//! Asks the other members what they see of this node, and how they are set up.

use std::path::Path;
use std::time::{Duration, Instant};

use rockpool_cluster::cluster::describe_anonymously;
use rockpool_cluster::error::StartError;
use rockpool_proto::operations::v1::Empty;
use rockpool_proto::operations::v1::hosting_client::HostingClient;

use crate::cli::folder::KnownNodes;
use crate::cli::hosting::overview;

/// How long the members may take to learn of a new address.
const ANNOUNCEMENT_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) async fn any_relays(nodes: &KnownNodes) -> Result<bool, StartError> {
    for (_, node) in nodes.clients()? {
        if HostingClient::new(node.into_channel()).overview(Empty {}).await.is_ok_and(|it| it.get_ref().relays) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Tests the address that the node advertises. Without another member's word, a failure is only a warning.
pub(super) async fn check_address(nodes: &KnownNodes) -> Result<Option<String>, StartError> {
    let (deadline, address) = (Instant::now() + ANNOUNCEMENT_TIMEOUT, &nodes.own_addresses().grpc);
    while nodes.members().len() > 1 && Instant::now() < deadline {
        if is_reached(nodes).await? {
            return Ok(None);
        }
        tokio::time::sleep(Duration::from_millis(250)).await;
    }
    let is_silent = describe_anonymously(address, nodes.tls()).await.is_none();
    Ok(is_silent.then(|| format!("{address} does not lead to this node from this machine. Check --advertise.")))
}

/// Fails if the node answers here but not to the members. A start would then wait forever.
pub(super) async fn check_inbound(data: &Path) -> Result<(), StartError> {
    match KnownNodes::read(data) {
        Ok(nodes) if overview(&nodes).await.is_ok() => is_reached(&nodes).await.map(drop),
        _ => Ok(()),
    }
}

/// Returns whether a member reaches this node's present address, and fails if some have tried in vain.
async fn is_reached(nodes: &KnownNodes) -> Result<bool, StartError> {
    let (own, mut outcome) = (nodes.own_addresses(), Ok(false));
    for (member, client) in nodes.clients()?.into_iter().skip(1) {
        let mut seen = client.status().await.into_iter().flat_map(|status| status.nodes);
        let Some(status) = seen.find(|it| it.addresses == *own) else { continue };
        let why = match status.report.map(|report| report.addresses.node_id) {
            Ok(node) if node == own.node_id => return Ok(true),
            Ok(node) => format!("{node} answers there"),
            Err(why) => why,
        };
        outcome = Err(StartError::Unreachable(format!(
            "{member} can't reach this node at {} ({why}). Open that TCP port, or correct --advertise",
            own.grpc
        )));
    }
    outcome
}
