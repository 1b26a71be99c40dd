//! RPCs for recovery keys and for replacing the account key.

use rockpool_proto::AccountId;
use rockpool_proto::meta::v1::recovery_client::RecoveryClient;
use rockpool_proto::meta::v1::{RecoverRequest, RegisterRecoveryRequest};
use rockpool_seal::RecoveryKey;
use rockpool_trust::identity::SigningContext;
use rockpool_trust::{AccountKeys, DeviceKeys};

use super::cluster::{Cluster, DeviceIdentity};
use super::{SecretUse, trim_password};
use crate::api::{ApiError, ErrorCode};
use crate::home::{LoginSession, random};

impl Cluster {
    /// Creates a recovery key that replaces the previous one. The key is not stored anywhere.
    pub async fn new_recovery_key(&self, password: &str) -> Result<RecoveryKey, ApiError> {
        let (recovery, _) = self.register_recovery(&self.account_keys().await?, password, false).await?;
        self.share_secrets(None).await;
        Ok(recovery)
    }

    /// Replaces the account key. Returns the new recovery key and the number of devices revoked.
    pub async fn new_account_key(&self, password: &str) -> Result<(RecoveryKey, u32), ApiError> {
        let keys = AccountKeys::new(self.home().account_id()?, &random()?);
        let registered = self.register_recovery(&keys, password, true).await?;
        self.home().save_account_secret(keys.id(), keys.secret())?;
        Ok(registered)
    }

    async fn register_recovery(
        &self,
        keys: &AccountKeys,
        password: &str,
        replaces_account_key: bool,
    ) -> Result<(RecoveryKey, u32), ApiError> {
        self.home().must_have_room_for_ticket()?;
        self.with_password(password, |password| async move {
            self.send_recovery(keys, &password, replaces_account_key).await
        })
        .await
    }

    async fn send_recovery(
        &self,
        keys: &AccountKeys,
        password: &str,
        replaces_account_key: bool,
    ) -> Result<(RecoveryKey, u32), ApiError> {
        let recovery = RecoveryKey::new(random()?);
        let public = *DeviceKeys::from_secret(&recovery.signing_secret()).public().as_bytes();
        let sealed = recovery.seal(random()?, &keys.id().0, keys.secret());
        let message = &RegisterRecoveryRequest {
            password: password.into(),
            account_key: keys.public().0.to_vec().into(),
            recovery_key: public.to_vec().into(),
            signature: keys.sign(SigningContext::RecoveryRecord, &[&keys.id().0, &public, &sealed]).to_vec().into(),
            sealed_secret: sealed.into(),
            replaces_account_key,
        };
        let reply = self.call_idempotent(|channel, request| async move {
            RecoveryClient::new(channel).register(request.wrap_request(message.clone())).await
        });
        Ok((recovery, self.then_renew_ticket(reply).await?.into_inner().revoked_devices))
    }

    /// Logs in with a recovery key, sets a new password and stores the account key.
    pub async fn recover(
        &self,
        recovery: &RecoveryKey,
        new_password: &str,
        device: &DeviceIdentity,
    ) -> Result<LoginSession, ApiError> {
        self.home().must_have_room_for_ticket()?;
        let (signing, challenge) = (DeviceKeys::from_secret(&recovery.signing_secret()), self.fetch_challenge().await?);
        let request = &RecoverRequest {
            recovery_key: signing.public().as_bytes().to_vec().into(),
            signature: signing.sign(SigningContext::Recovery, &[&device.signing_key, &challenge]).to_vec().into(),
            device: Some(device.signed_claim(challenge)),
            new_password: trim_password(new_password).to_string(),
        };
        let recover = |channel| async move { RecoveryClient::new(channel).recover(request.clone()).await };
        let reply = self.call_to_log_in(recover).await?.into_inner();
        let login = reply.login.unwrap_or_default();
        let account = login.account.as_ref().and_then(|account| account.account_id[..].try_into().ok()).map(AccountId);
        let opened = account.and_then(|account| Some((account, recovery.open(&account.0, &reply.sealed_secret)?)));
        let text = "the cluster returned a key that is not your account's, so it was rejected. Tell its operator";
        let (account, secret) = opened.ok_or_else(|| ApiError::new(ErrorCode::Denied, text))?;
        self.home().save_account_secret(account, &secret)?;
        let session = self.then_renew_ticket(self.store_login(login)).await?;
        // The recovery key is not stored, so its shares of rotated secrets can be decrypted only now.
        self.sync_secrets(SecretUse::Recover(recovery)).await?;
        Ok(session)
    }
}
