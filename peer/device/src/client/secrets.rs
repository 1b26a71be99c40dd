//! Fetches, rotates and shares the generations of the account's secret. [`Keyring`] decides what to send.
//!
//! A device stores only the first secret, and fetches the later generations at each use. So it never encrypts with one
//! that a revoked device knows, however long it was offline.

use bytes::Bytes;
use n0_future::time::{Duration, Instant, sleep};
use rockpool_peer_core::{EntryId, SavedMessage};
use rockpool_proto::meta::v1::revocations_client::RevocationsClient;
use rockpool_proto::meta::v1::{SyncSecretsReply, SyncSecretsRequest};
use rockpool_proto::{DeviceId, PoolId};
use rockpool_seal::{ExchangeSecret, RecoveryKey};
use tonic::Code;

use super::Cluster;
use super::keyring::Keyring;
use crate::api::{ApiError, ErrorCode};
use crate::home::random;

/// The most calls of one synchronization. The largest account needs 17 to send all shares.
const SYNC_CALLS_MAX: usize = 32;
/// How long a device that has granted a link waits for the new device to log in.
const NEW_DEVICE_TIMEOUT: Duration = Duration::from_secs(20);
const NEW_DEVICE_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The reason for a synchronization.
#[derive(Clone, Copy)]
pub(crate) enum SecretUse<'a> {
    Read,
    /// Encrypting, which needs the newest generation.
    Write,
    /// Taking over the shares of the recovery key.
    Recover(&'a RecoveryKey),
}

impl Cluster {
    /// Returns the account's secrets, after rotating them if a device was revoked and sharing them with every linked
    /// device that lacks one.
    pub(crate) async fn sync_secrets(&self, purpose: SecretUse<'_>) -> Result<Keyring, ApiError> {
        self.sync_secrets_with_reply(purpose).await.map(|(keyring, _)| keyring)
    }

    async fn sync_secrets_with_reply(&self, purpose: SecretUse<'_>) -> Result<(Keyring, SyncSecretsReply), ApiError> {
        let mut keyring = Keyring::new(self.home().must_account_keys()?);
        let mut openers = vec![ExchangeSecret::new(self.home().device_secret()?.exchange)];
        if let SecretUse::Recover(recovery) = purpose {
            openers.push(recovery.exchange_secret());
        }
        let mut request = SyncSecretsRequest::default();
        for _ in 0..SYNC_CALLS_MAX {
            let reply = self.call_sync_secrets(&request).await?;
            keyring.absorb(&reply, &openers);
            match keyring.next_request(&reply, matches!(purpose, SecretUse::Write))? {
                Some(next) => request = next,
                None => return Ok((keyring, reply)),
            }
        }
        Err(ApiError::new(ErrorCode::Unavailable, "the cluster does not store the account's new secret. Try again"))
    }

    async fn call_sync_secrets(&self, message: &SyncSecretsRequest) -> Result<SyncSecretsReply, ApiError> {
        self.call_idempotent(|channel, request| async move {
            match RevocationsClient::new(channel).sync_secrets(request.wrap_request(message.clone())).await {
                // A node of an earlier release stores no generations, so the first secret stays in use.
                Err(status) if status.code() == Code::Unimplemented => Ok(SyncSecretsReply::default()),
                reply => reply.map(tonic::Response::into_inner),
            }
        })
        .await
    }

    /// Encrypts a saved message with the newest secret. The open pool's state machine knows only the first.
    pub(super) async fn reseal_saved_message(
        &self,
        pool: PoolId,
        id: EntryId,
        sealed: &[u8],
    ) -> Result<Bytes, ApiError> {
        let keys = self.sync_secrets(SecretUse::Write).await?.newest_first();
        let text = "the account's key has changed since the pool was opened. Close it and open it again";
        let message = keys.last().and_then(|first| SavedMessage::open_with_recipient(first, pool, id, sealed));
        let (message, to) = message.ok_or_else(|| ApiError::new(ErrorCode::Denied, text))?;
        Ok(message.seal_with_recipient(to, &keys[0], pool, id, random()?).into())
    }

    /// Shares the secrets with a new recovery key, or with a device that is about to finish linking. A failure is only
    /// logged, because the next synchronization by any device makes up for it.
    pub(super) async fn share_secrets(&self, newcomer: Option<DeviceId>) {
        if let Err(error) = self.try_share_secrets(newcomer).await {
            tracing::warn!(%error, "could not share the account's rotated secrets");
        }
    }

    async fn try_share_secrets(&self, newcomer: Option<DeviceId>) -> Result<(), ApiError> {
        let deadline = Instant::now() + NEW_DEVICE_TIMEOUT;
        loop {
            let (_, reply) = self.sync_secrets_with_reply(SecretUse::Read).await?;
            let Some(newcomer) = newcomer.filter(|_| !reply.generations.is_empty()) else { return Ok(()) };
            let listed = self.devices().await?.into_iter().find(|device| device.device_id == newcomer.0[..]);
            let key = listed.and_then(|device| device.key_record).map(|record| record.exchange_key);
            if reply.recipients.iter().any(|recipient| Some(&recipient.key) == key.as_ref()) {
                return Ok(());
            }
            if Instant::now() >= deadline {
                return Err(ApiError::new(ErrorCode::Unavailable, "the new device has not logged in"));
            }
            sleep(NEW_DEVICE_POLL_INTERVAL).await;
        }
    }
}
