//! The `Devices` service: listing, renaming and revoking the caller's own devices.

use rockpool_proto::DeviceId;
use rockpool_proto::meta::v1::{self as wire, devices_server::Devices};
use rockpool_types::Value;
use tonic::{Request, Response, Status};

use super::Services;
use crate::coordinators::EndReason;
use crate::database::{DbError, Tx, time, uuid};
use crate::meta::{account_wait, accounts, invites, passkeys, presence, sessions, validate};
use crate::rate_limits::CallKind;

#[tonic::async_trait]
impl Devices for Services {
    async fn list(
        &self,
        request: Request<wire::ListDevicesRequest>,
    ) -> Result<Response<wire::ListDevicesReply>, Status> {
        let caller = self.authenticate(request.metadata()).await?;
        let devices = self.database().transaction(|tx| accounts::devices(tx, caller.account)).await?;
        Ok(Response::new(wire::ListDevicesReply { devices: devices.into_iter().map(Into::into).collect() }))
    }

    async fn rename(&self, request: Request<wire::RenameDeviceRequest>) -> Result<Response<wire::Device>, Status> {
        let caller = self.authenticate_for(CallKind::Rename, request.metadata()).await?;
        let request = request.into_inner();
        let id = DeviceId(validate::bytes("device's id", &request.device_id).map_err(DbError::from)?);
        let name = validate::display_name("device's name", &request.name).map_err(DbError::from)?;
        if id != caller.device {
            self.must_not_wait(&caller).await?;
        }
        let renamed = self.database().transaction(|tx| {
            let mut device = accounts::own_device(tx, caller.account, id)?;
            tx.execute(
                "UPDATE meta.devices SET name = $2 WHERE device_id = $1",
                &[uuid(id.as_bytes()), Value::text(&name)],
            )?;
            device.name.clone_from(&name);
            Ok((device, accounts::touch_pools(tx, caller.account)?))
        });
        let (device, pools) = renamed.await?;
        self.coordinators().refresh(pools);
        Ok(Response::new(device.into()))
    }

    async fn revoke(&self, request: Request<wire::RevokeDeviceRequest>) -> Result<Response<wire::Device>, Status> {
        let caller = self.authenticate(request.metadata()).await?;
        let request = request.into_inner();
        let id = DeviceId(validate::bytes("device's id", &request.device_id).map_err(DbError::from)?);
        let revoked = self.database().transaction(|tx| {
            let mut device = accounts::own_device(tx, caller.account, id)?;
            if device.revoked_at_us.is_some() {
                return Ok((device, None, Vec::new()));
            }
            if id != caller.device {
                account_wait::must_be_over(tx, &self.shared.ledgers, caller.account)?;
            }
            device.revoked_at_us = Some(tx.now_us());
            let withdrawn = revoke_device(tx, id)?;
            Ok((device, withdrawn, accounts::touch_pools(tx, caller.account)?))
        });
        let (device, withdrawn, pools) = revoked.await?;
        self.coordinators().evict_withdrawn(withdrawn, EndReason::Revoked);
        self.coordinators().refresh(pools);
        Ok(Response::new(device.into()))
    }
}

/// Revokes a device, ending its sessions, its presence, its invites and the passkeys that it registered.
pub(super) fn revoke_device(tx: &mut Tx<'_>, id: DeviceId) -> Result<Option<presence::EndedPresence>, DbError> {
    tx.execute("UPDATE meta.devices SET revoked_at = $2 WHERE device_id = $1", &[uuid(&id.0), time(tx.now_us())])?;
    crate::meta::push_subscriptions::forget_device(tx, id)?;
    invites::end_those_of(tx, id)?;
    passkeys::delete_registered_by(tx, id)?;
    sessions::end_all(tx, id, "revoked")?;
    presence::withdraw(tx, id, |_| true)
}
