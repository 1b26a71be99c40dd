//! The `Broadcasts` service, which allows one broadcast per pool. Listeners check the speaker's role themselves, but it
//! is also checked here so that an unauthorized device cannot hold the lease.

use rockpool_proto::PoolId;
use rockpool_proto::meta::v1::{self as wire, broadcasts_server::Broadcasts};
use rockpool_trust as trust;
use tonic::{Request, Response, Status};

use super::Services;
use crate::database::{DbError, Refusal, RefusalKind};
use crate::meta::model::Role;
use crate::meta::{broadcasts, pools, reports, validate};
use crate::rate_limits::CallKind;

#[tonic::async_trait]
impl Broadcasts for Services {
    async fn hold(
        &self,
        request: Request<wire::HoldBroadcastRequest>,
    ) -> Result<Response<wire::BroadcastLease>, Status> {
        let caller = self.authenticate_for(CallKind::Broadcast, request.metadata()).await?;
        let request = request.into_inner();
        let pool = PoolId(validate::bytes("pool's id", &request.pool_id).map_err(DbError::from)?);
        let held = self.database().transaction(|tx| {
            let role = pools::must_belong(tx, pool, caller.account)?;
            reports::must_not_be_suspended(tx, pool, caller.device)?;
            match (role, self.load_ledger(tx, pool)?.rules().announces_from) {
                (Role::Owner, _) | (Role::Admin, trust::Role::Admin) | (_, trust::Role::Member) => {
                    broadcasts::hold(tx, pool, caller.device, request.broadcast_id)
                }
                _ => {
                    let text = "Only those who may announce in this pool may broadcast. Ask an owner.";
                    Err(Refusal::new(RefusalKind::Forbidden, text).into())
                }
            }
        });
        let (holder, since_us) = held.await?;
        Ok(Response::new(wire::BroadcastLease { device_id: holder.0.to_vec().into(), since_us }))
    }

    async fn release(
        &self,
        request: Request<wire::ReleaseBroadcastRequest>,
    ) -> Result<Response<wire::ReleaseBroadcastReply>, Status> {
        let caller = self.authenticate_for(CallKind::Broadcast, request.metadata()).await?;
        let request = request.into_inner();
        let pool = PoolId(validate::bytes("pool's id", &request.pool_id).map_err(DbError::from)?);
        self.database().transaction(|tx| broadcasts::release(tx, pool, caller.device, request.broadcast_id)).await?;
        Ok(Response::new(wire::ReleaseBroadcastReply {}))
    }
}
