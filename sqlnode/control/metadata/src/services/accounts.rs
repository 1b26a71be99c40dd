//! The `Accounts` service: changing the password, listing logins, and deleting the account.
//!
//! Operations that could take over the account require the password as well as an access token, so that an unattended
//! logged-in device is not enough.

use bytes::Bytes;
use rockpool_proto::PoolId;
use rockpool_proto::meta::v1::{self as wire, accounts_server::Accounts, pools_server::Pools};
use tonic::metadata::MetadataMap;
use tonic::{Extensions, Request, Response, Status};

use super::Services;
use super::login_throttle::{self, ThrottleSubject};
use crate::coordinators::EndReason;
use crate::database::{DbError, Refusal, RefusalKind, Tx};
use crate::meta::model::Caller;
use crate::meta::passwords::{ClientClass, PasswordHash};
use crate::meta::presence::EndedPresence;
use crate::meta::{account_wait, accounts, guests, passkeys, presence, restore, sessions, unlinked_devices, validate};
use crate::rate_limits::CallKind;

#[tonic::async_trait]
impl Accounts for Services {
    async fn change_password(
        &self,
        request: Request<wire::ChangePasswordRequest>,
    ) -> Result<Response<wire::ChangePasswordReply>, Status> {
        let caller = self.authenticate_for(CallKind::Password, request.metadata()).await?;
        let request = request.into_inner();
        let new = validate::new_password(&request.new_password).map_err(DbError::from)?;
        let checked = self.verify_password(&caller, &request.password).await?;
        let permit = self.hasher().acquire_permit(ClientClass::Device, None).await?;
        let hash = self.hasher().hash(permit, &**self.database().environment(), &new).await?;
        // Clients verify the password by setting it again, which must end nothing.
        let is_new = *new != *validate::password(&request.password).map_err(DbError::from)?;
        let changed = self.database().transaction(|tx| {
            confirm_password(tx, &caller, &checked)?;
            if is_new || request.end_other_sessions {
                account_wait::must_be_over(tx, &self.shared.ledgers, caller.account)?;
                restore::record_renewal(tx, caller.account, restore::Secret::Password)?;
            } else if account_wait::awaited(tx, &self.shared.ledgers, caller.account)?.is_some() {
                // A later date on this password would keep a lost one from returning.
                return Ok((0, Vec::new()));
            }
            accounts::set_password(tx, caller.account, &hash)?;
            if is_new {
                passkeys::delete_all(tx, caller.account)?;
            }
            match request.end_other_sessions {
                true => sessions::end_others(tx, &caller, "password"),
                false if is_new => end_distrusted_sessions(tx, &caller),
                false => Ok((0, Vec::new())),
            }
        });
        let (ended_sessions, withdrawn) = changed.await?;
        for withdrawn in withdrawn {
            self.coordinators().evict_withdrawn(Some(withdrawn), EndReason::Expired);
        }
        Ok(Response::new(wire::ChangePasswordReply { ended_sessions }))
    }

    async fn logins(&self, request: Request<wire::LoginsRequest>) -> Result<Response<wire::LoginsReply>, Status> {
        let caller = self.authenticate(request.metadata()).await?;
        let logins = self.database().transaction(|tx| sessions::list_logins(tx, caller.account)).await?;
        let logins = logins.into_iter().map(|login| wire::AccountLogin {
            device_id: Bytes::copy_from_slice(login.device.as_bytes()),
            at_us: login.at_us,
            network: login.network.unwrap_or_default(),
            ended_at_us: login.ended_at_us.unwrap_or_default(),
        });
        Ok(Response::new(wire::LoginsReply { logins: logins.collect() }))
    }

    async fn delete(
        &self,
        request: Request<wire::DeleteAccountRequest>,
    ) -> Result<Response<wire::DeleteAccountReply>, Status> {
        let caller = self.authenticate_for(CallKind::Password, request.metadata()).await?;
        self.must_not_wait(&caller).await?;
        let (metadata, _, request) = request.into_parts();
        let checked = self.verify_password(&caller, &request.password).await?;
        // Before deleting the account, check that it may leave each of its pools, so that a refusal changes nothing.
        let pools = self.database().transaction(|tx| {
            let pools = accounts::list_account_pools(tx, caller.account)?;
            pools.iter().try_for_each(|pool| super::pools::check_can_leave(tx, *pool, caller.account))?;
            Ok(pools)
        });
        for pool in pools.await? {
            self.leave(leave_request(&metadata, pool)).await?;
        }
        let closed = self.database().transaction(|tx| {
            if !accounts::list_account_pools(tx, caller.account)?.is_empty() {
                let text = "Your account joined a pool while it was being deleted, so it is still there. Try again.";
                return Err(Refusal::new(RefusalKind::Aborted, text).into());
            }
            must_be_unchanged(accounts::read_password_hash(tx, caller.account)?, &checked)?;
            accounts::close_account(tx, caller.account)
        });
        closed.await?;
        Ok(Response::new(wire::DeleteAccountReply {}))
    }
}

/// Ends the sessions that rest on the old password alone, if the account has revoked a device: its thief may have opened
/// them. Returns their number and the presences that ended.
fn end_distrusted_sessions(tx: &mut Tx<'_>, caller: &Caller) -> Result<(u32, Vec<EndedPresence>), DbError> {
    let (mut ended, mut withdrawn) = (0, Vec::new());
    for login in sessions::list_logins(tx, caller.account)? {
        let is_other = login.ended_at_us.is_none() && login.device != caller.device;
        if is_other && unlinked_devices::is_distrusted(tx, caller.account, login.device)? {
            sessions::end_all(tx, login.device, "password")?;
            withdrawn.extend(presence::withdraw(tx, login.device, |_| true)?);
            ended += 1;
        }
    }
    Ok((ended, withdrawn))
}

/// Builds a request to leave a pool, with the current caller's credentials.
fn leave_request(metadata: &MetadataMap, pool: PoolId) -> Request<wire::LeaveRequest> {
    let message = wire::LeaveRequest { pool_id: Bytes::copy_from_slice(pool.as_bytes()) };
    Request::from_parts(metadata.clone(), Extensions::default(), message)
}

/// Confirms that a password checked earlier is still the account's, and clears the device's failed attempts. Call it in
/// the transaction that acts on the password.
pub(super) fn confirm_password(tx: &mut Tx<'_>, caller: &Caller, checked: &PasswordHash) -> Result<(), DbError> {
    accounts::must_not_be_revoked(tx, caller.account, caller.device)?;
    must_be_unchanged(accounts::read_password_hash(tx, caller.account)?, checked)?;
    login_throttle::refund_attempt(tx, &[ThrottleSubject::Device(caller.device)])
}

fn must_be_unchanged(now: Option<PasswordHash>, checked: &PasswordHash) -> Result<(), DbError> {
    if now.as_ref() == Some(checked) {
        return Ok(());
    }
    let text =
        "The password was changed from another device just now. Nothing else was done. Try again with the new one.";
    Err(Refusal::new(RefusalKind::Forbidden, text).into())
}

impl Services {
    /// Verifies the caller's password, and returns the hash that it matches. Failures are counted against the device.
    pub(super) async fn verify_password(&self, caller: &Caller, password: &str) -> Result<PasswordHash, DbError> {
        let password = validate::password(password)?;
        let counted = self.database().transaction(|tx| {
            guests::must_not_be_guest(tx, caller.account)?;
            login_throttle::count_attempt(tx, &[ThrottleSubject::Device(caller.device)])?;
            accounts::read_password_hash(tx, caller.account)
        });
        let hash = counted.await?;
        let permit = self.hasher().acquire_permit(ClientClass::Device, None).await?;
        let right = self.hasher().verify(permit, &password, hash.as_ref()).await?;
        hash.filter(|_| right).ok_or_else(|| {
            let text = "The password is wrong, so nothing was changed. Check it; after several wrong tries you will have to wait.";
            Refusal::new(RefusalKind::Forbidden, text).into()
        })
    }
}
