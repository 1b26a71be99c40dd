//! Client side of the backup service. The command writes a backup's files itself, with its own rights and credentials.

use rockpool_cluster::cluster::NodeClient;
use rockpool_cluster::error::StartError;
use rockpool_proto::cluster::v1 as wire;
use rockpool_proto::cluster::v1::backup_part::Part;
use rockpool_proto::cluster::v1::backups_client::BackupsClient;
use rockpool_proto::{ClusterVersion, NodeId};
use rockpool_runtime::Timestamp;
use tonic::transport::Channel;
use tonic::{Code, Status};

use super::archive::{BackupTarget, BackupWriter};
use super::manifest::{Manifest, Summary};
use super::{IDLE_TIMEOUT, MESSAGE_BYTES_MAX, Progress};

/// Returns a client for a node's backup service.
pub fn backups_client(node: &NodeClient) -> BackupsClient<Channel> {
    BackupsClient::new(node.clone().into_channel()).max_decoding_message_size(MESSAGE_BYTES_MAX)
}

/// Writes a snapshot of the node's store as a new backup. On failure its files are deleted.
pub async fn take_backup(
    node: NodeClient,
    target: &BackupTarget,
    progress: Progress<'_>,
) -> Result<Manifest, StartError> {
    let mut writer = BackupWriter::create(target).await?;
    let written = receive_backup(&node, &mut writer, progress).await;
    writer.discard_unfinished().await;
    written
}

async fn receive_backup(
    node: &NodeClient,
    writer: &mut BackupWriter<'_>,
    progress: Progress<'_>,
) -> Result<Manifest, StartError> {
    // `Unavailable` makes the caller try the next cluster member.
    let elsewhere = |why: &str| node.to_operator_error(&Status::unavailable(why));
    let mut client = backups_client(node);
    let reply = client.read(wire::BackupRequest {}).await.map_err(|status| match status.code() {
        Code::Unimplemented => elsewhere("its release does not support backups; upgrade it to this release"),
        Code::ResourceExhausted => elsewhere(status.message()),
        _ => node.to_operator_error(&status),
    })?;
    let mut parts = reply.into_inner();
    let broken = |why: &str| elsewhere(&format!("the backup broke off ({why}); nothing was kept, take it again"));
    loop {
        let part = tokio::time::timeout(IDLE_TIMEOUT, parts.message()).await.map_err(|_| broken("timed out"))?;
        match part.map_err(|status| broken(status.message()))?.and_then(|part| part.part) {
            Some(Part::Records(records)) => progress("written", writer.append_records(&records).await?),
            Some(Part::Summary(summary)) => {
                let summary = from_wire(&summary).ok_or_else(|| broken("a malformed summary"))?;
                let written = writer.finish(summary, Vec::new()).await;
                if written.is_err() {
                    // The node has recorded the backup once its stream ends. Errors are ignored: the failure to write
                    // is the one to report, and an older node has no such call.
                    let _ = tokio::time::timeout(IDLE_TIMEOUT, parts.message()).await;
                    let _ = client.discard(wire::DiscardBackupRequest { taken_at_us: summary.taken_at_us }).await;
                }
                return written;
            }
            None => return Err(broken("the node is stopping, or timed out")),
        }
    }
}

fn from_wire(summary: &wire::BackupSummary) -> Option<Summary> {
    Some(Summary {
        cluster: summary.cluster_id[..].try_into().ok()?,
        cluster_version: ClusterVersion(summary.cluster_version),
        highest_node: NodeId(summary.highest_node),
        timestamp: Timestamp(summary.timestamp),
        taken_at_us: summary.taken_at_us,
        fingerprint: blake3::Hash::from_bytes(summary.fingerprint[..].try_into().ok()?),
    })
}
