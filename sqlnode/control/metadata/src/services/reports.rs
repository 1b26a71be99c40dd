//! The `Reports` service: verifies and counts signed reports of misbehaving devices. Anyone can verify a report in the
//! same way.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use rockpool_proto::limits::REPORTS_LISTED_MAX;
use rockpool_proto::meta::v1::{self as wire, reports_server::Reports};
use rockpool_proto::{DeviceId, PoolId};
use rockpool_trust::{DevicePublicKey, Report, Strikes};
use tonic::{Request, Response, Status};

use super::Services;
use crate::coordinators::EndReason;
use crate::database::{DbError, Refusal, RefusalKind, Tx};
use crate::meta::model::Role;
use crate::meta::{accounts, pools, presence, reports, validate};
use crate::rate_limits::CallKind;

#[tonic::async_trait]
impl Reports for Services {
    async fn file(&self, request: Request<wire::FileReportRequest>) -> Result<Response<wire::Strikes>, Status> {
        let caller = self.authenticate_for(CallKind::Report, request.metadata()).await?;
        let report =
            Report::from_wire(request.into_inner().report.unwrap_or_default()).map_err(invalid_report_error)?;
        if report.accused == caller.device {
            return Err(invalid_report_error("a device can't report itself").into());
        }
        let pool = report.pool;
        let filed = self.database().transaction(|tx| {
            pools::must_belong(tx, pool, caller.account)?;
            reports::must_not_be_suspended(tx, pool, caller.device)?;
            let (reporter, _) = member_device_key_and_role(tx, pool, caller.device)?;
            let (accused, _) = member_device_key_and_role(tx, pool, report.accused)?;
            report.verify(&reporter, &accused).map_err(invalid_report_error)?;
            let kind = accounts::account(tx, caller.account)?.kind;
            let strikes = reports::file(tx, caller.account, kind, &report)?;
            let is_out = strikes.suspended_until_ms.is_some();
            Ok((strikes, presence::withdraw(tx, report.accused, |present| is_out && present.pool == pool)?))
        });
        let (strikes, withdrawn) = filed.await?;
        if strikes.suspended_until_ms.is_some() {
            // Ending the stream with `Moved` makes the suspended device reconnect. The refusal of that connection then
            // explains the suspension.
            self.coordinators().evict_withdrawn(withdrawn, EndReason::Moved);
            self.coordinators().refresh(vec![pool]);
        }
        Ok(Response::new(to_wire(strikes)))
    }

    async fn list(
        &self,
        request: Request<wire::ListReportsRequest>,
    ) -> Result<Response<wire::ListReportsReply>, Status> {
        let caller = self.authenticate_for(CallKind::Report, request.metadata()).await?;
        let pool = PoolId(validate::bytes("pool's id", &request.get_ref().pool_id).map_err(DbError::from)?);
        let listed = self.database().transaction(|tx| {
            pools::must_belong(tx, pool, caller.account)?;
            let open = reports::open(tx, pool, REPORTS_LISTED_MAX + 1)?;
            let mut reply = wire::ListReportsReply { reports: Vec::new(), and_more: open.len() > REPORTS_LISTED_MAX };
            let mut known = BTreeMap::new();
            for open in open.into_iter().take(REPORTS_LISTED_MAX) {
                let of_accused = Some(match known.entry(open.accused) {
                    Entry::Occupied(known) => *known.get(),
                    Entry::Vacant(new) => *new.insert(to_wire(reports::strikes(tx, pool, open.accused)?)),
                });
                reply.reports.push(wire::OpenReport {
                    report: Some(open.signed),
                    expires_at_us: open.expires_us,
                    of_accused,
                });
            }
            Ok(reply)
        });
        Ok(Response::new(listed.await?))
    }

    async fn dismiss(&self, request: Request<wire::DismissReportsRequest>) -> Result<Response<wire::Strikes>, Status> {
        let caller = self.authenticate_for(CallKind::Report, request.metadata()).await?;
        let request = request.into_inner();
        let pool = PoolId(validate::bytes("pool's id", &request.pool_id).map_err(DbError::from)?);
        let device = DeviceId(validate::bytes("device's id", &request.device_id).map_err(DbError::from)?);
        let dismissed = self.database().transaction(|tx| {
            match (pools::must_belong(tx, pool, caller.account)?, member_device_key_and_role(tx, pool, device)?.1) {
                (Role::Owner, _) | (Role::Admin, Role::Member) => reports::dismiss(tx, pool, device),
                _ => {
                    let text =
                        "Only an owner can dismiss reports, or an admin those of a plain member's device. Ask one.";
                    Err(Refusal::new(RefusalKind::Forbidden, text).into())
                }
            }
        });
        let strikes = dismissed.await?;
        self.coordinators().refresh(vec![pool]);
        Ok(Response::new(to_wire(strikes)))
    }
}

/// Returns the signing key of a pool member's device, and that member's role.
fn member_device_key_and_role(tx: &mut Tx<'_>, pool: PoolId, id: DeviceId) -> Result<(DevicePublicKey, Role), DbError> {
    if let Some(device) = accounts::device(tx, id)?
        && let Some(role) = pools::role_of(tx, pool, device.account)?
    {
        return Ok((DevicePublicKey::from_bytes(&device.signing_key).map_err(invalid_report_error)?, role));
    }
    Err(Refusal::new(RefusalKind::NotFound, "No member of this pool has such a device.").into())
}

fn invalid_report_error(why: impl std::fmt::Display) -> DbError {
    Refusal::new(RefusalKind::Invalid, format!("The report was rejected: {why}.")).into()
}

fn to_wire(strikes: Strikes) -> wire::Strikes {
    wire::Strikes {
        strikes: u32::try_from(strikes.count).unwrap_or(u32::MAX),
        suspended_until_us: strikes.suspended_until_ms.unwrap_or_default().cast_signed().saturating_mul(1_000),
    }
}
