//! Calls about the lease on a pool's broadcast. Each may be repeated.

use rockpool_peer_core::live::Lease;
use rockpool_proto::meta::v1::{self as meta, broadcasts_client::BroadcastsClient};
use rockpool_proto::{DeviceId, PoolId};
use tonic::{Code, Status};

use super::Cluster;
use crate::api::ApiError;

impl Cluster {
    /// Takes the lease or prolongs it. Answers who has it, which may be another device.
    pub async fn hold_broadcast(&self, pool: PoolId, broadcast_id: u64) -> Result<Lease, ApiError> {
        self.read(|channel, request| async move {
            let message = meta::HoldBroadcastRequest { pool_id: pool.0.to_vec().into(), broadcast_id };
            let held = BroadcastsClient::new(channel).hold(request.put(message)).await.map_err(too_old)?.into_inner();
            let source =
                DeviceId::try_from(&held.device_id[..]).map_err(|error| Status::internal(error.to_string()))?;
            Ok(Lease { source, since_us: held.since_us.cast_unsigned() })
        })
        .await
    }

    /// Gives the lease back, if it is this broadcast's.
    pub async fn release_broadcast(&self, pool: PoolId, broadcast_id: u64) -> Result<(), ApiError> {
        self.read(|channel, request| async move {
            let message = meta::ReleaseBroadcastRequest { pool_id: pool.0.to_vec().into(), broadcast_id };
            BroadcastsClient::new(channel).release(request.put(message)).await.map(drop)
        })
        .await
    }
}

fn too_old(status: Status) -> Status {
    match status.code() {
        Code::Unimplemented => {
            Status::failed_precondition("This node knows no broadcasts yet. Ask its operator to upgrade it.")
        }
        _ => status,
    }
}
