//! The `Checkup` service behind `rockpool doctor`: lists the STUN and TURN servers to test, and transfers bytes to
//! measure bandwidth.

use bytes::Bytes;
use rockpool_proto::limits::BALLAST_BYTES_MAX;
use rockpool_proto::meta::v1::{self as wire, checkup_server::Checkup};
use tonic::{Request, Response, Status};

use super::Services;
use crate::rate_limits::CallKind;

#[tonic::async_trait]
impl Checkup for Services {
    async fn ways(&self, request: Request<wire::WaysRequest>) -> Result<Response<wire::IceServers>, Status> {
        let caller = self.authenticate(request.metadata()).await?;
        Ok(Response::new(wire::IceServers { servers: self.coordinators().ice_servers(&caller, None) }))
    }

    async fn carry(&self, request: Request<wire::CarryRequest>) -> Result<Response<wire::CarryReply>, Status> {
        self.authenticate_for(CallKind::MeasureBandwidth, request.metadata()).await?;
        let wanted = request.get_ref().reply_bytes as usize;
        if wanted.max(request.get_ref().ballast.len()) > BALLAST_BYTES_MAX {
            return Err(Status::invalid_argument(format!("At most {BALLAST_BYTES_MAX} bytes are carried at once.")));
        }
        Ok(Response::new(wire::CarryReply { ballast: Bytes::from(vec![0; wanted]) }))
    }
}
