//! The `ClusterInfo` service: public information about the cluster, available without logging in. Devices learn
//! of a new certificate authority from it, and confirm that through `PinnedAuthority`.

use bytes::Bytes;
use rockpool_proto::meta::v1::{
    self as wire, cluster_info_server::ClusterInfo, pinned_authority_server::PinnedAuthority,
};
use tonic::{Request, Response, Status};

use super::Services;
use crate::meta::pinned_authorities;

#[tonic::async_trait]
impl ClusterInfo for Services {
    async fn describe(
        &self,
        _request: Request<wire::DescribeRequest>,
    ) -> Result<Response<wire::DescribeReply>, Status> {
        let nodes = self.coordinators().nodes();
        // Devices fail over along this list. In one fixed order, all of a failed node's would go to the same other one.
        let mut addresses = nodes.addresses();
        if let Some(others) = addresses.get_mut(1..).filter(|others| !others.is_empty()) {
            let first = usize::from(u16::from_le_bytes(self.database().environment().random())) % others.len();
            others.rotate_left(first);
        }
        Ok(Response::new(wire::DescribeReply {
            cluster_id: Bytes::copy_from_slice(&nodes.cluster_id()),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            addresses,
            now_us: self.database().environment().now_us(),
            web_url: self.passwordless.web_url.clone().or_else(|| Some(nodes.other_site()?.0)).unwrap_or_default(),
            ..nodes.describe_authorities()
        }))
    }
}

#[tonic::async_trait]
impl PinnedAuthority for Services {
    async fn confirm(
        &self,
        request: Request<wire::ConfirmAuthorityRequest>,
    ) -> Result<Response<wire::ConfirmAuthorityReply>, Status> {
        let device = self.authenticate(request.metadata()).await?.device;
        let fingerprint = <[u8; 32]>::try_from(&request.get_ref().fingerprint[..])
            .map_err(|_| Status::invalid_argument("A fingerprint has 32 bytes."))?;
        self.database().transaction(|tx| pinned_authorities::record(tx, device, fingerprint)).await?;
        Ok(Response::new(wire::ConfirmAuthorityReply {}))
    }
}
