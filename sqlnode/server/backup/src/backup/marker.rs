//! Tests that all nodes see the same destination: one writes a marker file, and the others seek it.

use std::path::Path;
use std::time::Duration;

use futures::future::join_all;
use rockpool_cluster::cluster::NodeClient;
use rockpool_cluster::error::StartError;
use rockpool_database::database::{Environment, SystemEnvironment};
use rockpool_proto::NodeId;
use rockpool_proto::operations::v1::MarkerRequest;
use rockpool_proto::operations::v1::marker_request::Step;
use rockpool_proto::operations::v1::operations_client::OperationsClient;
use tokio::time::timeout;

use super::schedule::Schedule;
use super::storage::Storage;

const STEP_TIMEOUT: Duration = Duration::from_secs(5);

/// Performs a node's step, and returns whether the marker exists afterwards.
pub async fn run_marker_step(request: &MarkerRequest) -> Result<bool, StartError> {
    let storage = Storage::open(&Schedule::parse_destination(&request.destination)?)?;
    let name = marker_name(request.id);
    match request.step() {
        Step::Write => storage.create_atomically(&name, Vec::new()).await.map(|()| true),
        Step::Delete => storage.delete(&name).await.map(|()| false),
        Step::Seek => match storage.read(&name).await {
            Err(StartError::Damaged { .. }) => Ok(false),
            read => read.map(|_| true),
        },
    }
}

/// Fails if a node does not see what another writes. Nodes that are down, or of an earlier release, are passed over.
pub async fn check_shared(nodes: &[(NodeId, NodeClient)], destination: &str) -> Result<(), StartError> {
    let id = random_id();
    let call = async |node: &NodeClient, step: Step| request_step(node, destination, id, step).await;
    for (writer, client) in nodes {
        if call(client, Step::Write).await.is_none() {
            continue;
        }
        let seen = join_all(nodes.iter().map(|(_, node)| call(node, Step::Seek))).await;
        call(client, Step::Delete).await;
        let Some(((other, _), _)) = nodes.iter().zip(seen).find(|(_, seen)| *seen == Some(false)) else { break };
        return Err(StartError::Refused(format!(
            "{other} does not see what {writer} writes to {destination}. Use a folder that all nodes share, or a bucket"
        )));
    }
    Ok(())
}

/// Returns true if this process certainly does not see what `node` writes to a folder.
#[doc(hidden)]
pub async fn is_hidden_from_here(node: &NodeClient, folder: &str) -> bool {
    let id = random_id();
    let is_written = request_step(node, folder, id, Step::Write).await.is_some();
    let is_missing = matches!(Path::new(folder).join(marker_name(id)).try_exists(), Ok(false));
    request_step(node, folder, id, Step::Delete).await;
    is_written && is_missing
}

async fn request_step(node: &NodeClient, destination: &str, id: u64, step: Step) -> Option<bool> {
    let request = MarkerRequest { destination: destination.to_owned(), id, step: step.into() };
    let mut client = OperationsClient::new(node.clone().into_channel());
    timeout(STEP_TIMEOUT, client.marker(request)).await.ok()?.ok().map(|reply| reply.get_ref().exists)
}

fn random_id() -> u64 {
    let environment: &dyn Environment = &SystemEnvironment;
    u64::from_le_bytes(environment.random())
}

fn marker_name(id: u64) -> String {
    format!("rockpool-check-{id:016x}")
}
