//! The `Recovery` service: registers an account's public key, and recovers the account with a printed recovery key.
//!
//! The tables hold only the recovery key's public half, and the account's secret encrypted with the printed key, so a
//! copy of them recovers nothing. Registering a recovery key requires both the password and the account's key, so
//! neither a stolen device nor a stolen password can silently replace it.

use rockpool_proto::AccountId;
use rockpool_proto::meta::v1::{self as wire, recovery_server::Recovery};
use rockpool_trust::identity::SigningContext;
use rockpool_trust::{AccountKey, DevicePublicKey};
use rockpool_types::Value;
use tonic::{Request, Response, Status};

use super::Services;
use super::accounts::confirm_password;
use super::passwordless::client_network;
use crate::coordinators::EndReason;
use crate::database::{DbError, Refusal, RefusalKind, Tx, time, uuid};
use crate::meta::model::Caller;
use crate::meta::passwords::ClientClass;
use crate::meta::presence::{self, EndedPresence};
use crate::meta::{
    account_wait, accounts, passkeys, recovery_keys, restore, secret_generations, sessions, unlinked_devices, validate,
};
use crate::rate_limits::CallKind;

#[tonic::async_trait]
impl Recovery for Services {
    async fn register(
        &self,
        request: Request<wire::RegisterRecoveryRequest>,
    ) -> Result<Response<wire::RegisterRecoveryReply>, Status> {
        let caller = self.authenticate_for(CallKind::Password, request.metadata()).await?;
        self.must_not_wait(&caller).await?;
        let request = request.into_inner();
        let key = AccountKey(validate::bytes("account's key", &request.account_key)?);
        let recovery_key: [u8; 32] = validate::bytes("recovery key", &request.recovery_key)?;
        let sealed: [u8; 64] = validate::bytes("sealed secret", &request.sealed_secret)?;
        if !key.has_signed(
            SigningContext::RecoveryRecord,
            &[&caller.account.0, &recovery_key, &sealed],
            &request.signature,
        ) {
            return Err(
                Refusal::new(RefusalKind::Invalid, "The account's key has not signed this recovery key.").into()
            );
        }
        let checked = self.verify_password(&caller, &request.password).await?;
        let registered = self.database().transaction(|tx| {
            confirm_password(tx, &caller, &checked)?;
            // After a restore the latest key wins, so the dates must rise whatever the clock does.
            let changed_us = recovery_keys::read(tx, caller.account)?.changed_at_us.saturating_add(1).max(tx.now_us());
            restore::record_renewal(tx, caller.account, restore::Secret::RecoveryKey)?;
            let account = uuid(&caller.account.0);
            let sql = "DELETE FROM meta.account_keys WHERE account_id = $1 RETURNING account_key";
            let before = tx.query_opt(sql, std::slice::from_ref(&account))?.map(|row| row.array(0)).transpose()?;
            let is_distrusted = unlinked_devices::is_distrusted(tx, caller.account, caller.device)?;
            match request.replaces_account_key {
                true if is_distrusted => self.retire_account_keys(tx, caller.account, before.map(AccountKey))?,
                true => {}
                false => unlinked_devices::must_be_trusted(tx, caller.account, caller.device)?,
            }
            unlinked_devices::must_not_be_retired(tx, caller.account, key)?;
            unlinked_devices::mark_linked(tx, caller.device)?;
            let is_another = is_distrusted || before.is_some_and(|before| before != key.0);
            if is_another && !request.replaces_account_key {
                let text = "Your account has another key than this device. Link this device again.";
                return Err(Refusal::new(RefusalKind::FailedPrecondition, text).into());
            }
            let made = tx.execute(
                "INSERT INTO meta.account_keys (account_id, account_key, recovery_key, sealed_secret, changed_at) \
                 VALUES ($1, $2, $3, $4, $5) ON CONFLICT DO NOTHING",
                &[account, Value::bytes(key.0), Value::bytes(recovery_key), Value::bytes(sealed), time(changed_us)],
            )?;
            if made == 0 {
                return Err(
                    Refusal::new(RefusalKind::AlreadyExists, "This recovery key is in use. Make another.").into()
                );
            }
            if is_another {
                secret_generations::delete_all(tx, caller.account)?;
            }
            match is_another {
                true => Ok((revoke_other_devices(tx, &caller)?, accounts::touch_pools(tx, caller.account)?)),
                false => Ok(Default::default()),
            }
        });
        let (revoked, pools) = registered.await?;
        let revoked_devices = revoked.len() as u32;
        revoked.into_iter().for_each(|withdrawn| self.coordinators().evict_withdrawn(withdrawn, EndReason::Revoked));
        self.coordinators().refresh(pools);
        Ok(Response::new(wire::RegisterRecoveryReply { revoked_devices }))
    }

    async fn recover(&self, request: Request<wire::RecoverRequest>) -> Result<Response<wire::RecoverReply>, Status> {
        let (address, request) = (client_network(&request), request.into_inner());
        let password = validate::new_password(&request.new_password)?;
        let challenge = request.device.as_ref().map(|device| device.challenge.clone()).unwrap_or_default();
        let claim = self.verify_device_claim(request.device)?;
        DevicePublicKey::from_bytes(&request.recovery_key)
            .and_then(|key| {
                key.verify(SigningContext::Recovery, &[&claim.proof.signing_key, &challenge], &request.signature)
            })
            .map_err(|_| unknown_recovery_key_error())?;
        // Look up the recovery key first, so that a made-up one does not cost a password hash.
        let (account, _) = self.database().transaction(|tx| find_by_recovery_key(tx, &request.recovery_key)).await?;
        self.charge_rate_limit(CallKind::Recover, account, claim.proof.id)?;
        let permit = self.hasher().acquire_permit(ClientClass::Device, address).await?;
        let hash = self.hasher().hash(permit, &**self.database().environment(), &password).await?;
        let entered = self.log_in_device(&claim, address, |tx| {
            let (account, sealed) = find_by_recovery_key(tx, &request.recovery_key)?;
            accounts::set_password(tx, account, &hash)?;
            account_wait::end(tx, account)?;
            restore::record_renewal(tx, account, restore::Secret::Password)?;
            unlinked_devices::mark_linked(tx, claim.proof.id)?;
            Ok((account, (sealed, revoke_access(tx, account)?)))
        });
        let (login, (sealed, withdrawn)) = entered.await?;
        withdrawn.into_iter().for_each(|withdrawn| self.coordinators().evict_withdrawn(withdrawn, EndReason::Expired));
        Ok(Response::new(wire::RecoverReply { login: Some(login), sealed_secret: sealed.into() }))
    }
}

impl Services {
    /// Retires every key that the account is known by. Otherwise a thief with the password could replace the key to
    /// have a device trusted, and then use the stolen key on it.
    fn retire_account_keys(
        &self,
        tx: &mut Tx<'_>,
        account: AccountId,
        registered: Option<AccountKey>,
    ) -> Result<(), DbError> {
        let mut keys = Vec::from_iter(registered);
        for pool in accounts::list_account_pools(tx, account)? {
            keys.extend(self.load_ledger(tx, pool)?.people().get(&account).map(|person| person.key));
        }
        keys.into_iter().try_for_each(|key| unlinked_devices::retire_key(tx, account, key))
    }
}

fn unknown_recovery_key_error() -> DbError {
    let text = "This recovery key is not known here. Only the one that was printed last works, and only with its own cluster. \
         If the cluster was restored from a backup, connect the device that printed it first.";
    Refusal::new(RefusalKind::Unauthenticated, text).into()
}

/// Returns the account that owns a recovery key, and its encrypted secret.
fn find_by_recovery_key(tx: &mut Tx<'_>, recovery_key: &[u8]) -> Result<(AccountId, Vec<u8>), DbError> {
    let sql = "SELECT account_id, sealed_secret FROM meta.account_keys WHERE recovery_key = $1";
    let row = tx.query_opt(sql, &[Value::bytes(recovery_key)])?.ok_or_else(unknown_recovery_key_error)?;
    Ok((AccountId(row.uuid(0)?), row.bytes(1)?.to_vec()))
}

/// Revokes all access that does not need the new password: sessions, passkeys and pending device links.
fn revoke_access(tx: &mut Tx<'_>, account: AccountId) -> Result<Vec<Option<EndedPresence>>, DbError> {
    passkeys::delete_all(tx, account)?;
    let mut withdrawn = Vec::new();
    for device in accounts::devices(tx, account)?.iter().filter(|device| device.revoked_at_us.is_none()) {
        sessions::end_all(tx, device.id, "password")?;
        tx.execute("DELETE FROM meta.links WHERE sponsor = $1", &[uuid(&device.id.0)])?;
        withdrawn.push(presence::withdraw(tx, device.id, |_| true)?);
    }
    Ok(withdrawn)
}

/// Revokes all of the account's devices except the caller's, and returns each one's ended presence, if any.
fn revoke_other_devices(tx: &mut Tx<'_>, caller: &Caller) -> Result<Vec<Option<EndedPresence>>, DbError> {
    let devices = accounts::devices(tx, caller.account)?;
    let others = devices.iter().filter(|device| device.revoked_at_us.is_none() && device.id != caller.device);
    others.map(|device| super::devices::revoke_device(tx, device.id)).collect()
}
