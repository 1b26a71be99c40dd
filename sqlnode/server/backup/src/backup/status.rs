//! Asks a node for the state of scheduled backups.

use rockpool_cluster::cluster::NodeClient;
use rockpool_proto::cluster::v1::{GetScheduleReply, GetScheduleRequest};
use rockpool_runtime::Timestamp;
use tonic::Status;

use super::take::backups_client;

/// The response header with the wall time of `restorable_until`. Earlier releases do not send it.
pub(super) const RESTORABLE_MS_HEADER: &str = "rockpool-restorable-ms";

pub struct BackupStatus {
    pub reply: GetScheduleReply,
    /// The latest time that can be restored, in milliseconds since 1970.
    pub restorable_ms: u64,
}

impl BackupStatus {
    pub async fn fetch(node: &NodeClient) -> Result<BackupStatus, Status> {
        let (headers, reply, _) = backups_client(node).get_schedule(GetScheduleRequest {}).await?.into_parts();
        let stated = headers.get(RESTORABLE_MS_HEADER).and_then(|ms| ms.to_str().ok()?.parse().ok());
        Ok(BackupStatus { restorable_ms: stated.unwrap_or(Timestamp(reply.restorable_until).wall_ms()), reply })
    }
}
