//! Asks the cluster whether this device was revoked, and erases its keys if so.
//!
//! An ended stream or a refused token is only a hint: a restored cluster, a suspension and a deleted account cause them
//! too. Keys are erased only on the cluster's explicit answer about this device's key.

use n0_future::time::{Duration, timeout};
use rockpool_proto::AccountId;
use rockpool_proto::meta::v1::revocations_client::RevocationsClient;
use rockpool_proto::meta::v1::{DeviceClaim, KeyRecord, RevocationStatus};
use rockpool_seal::ExchangeSecret;
use rockpool_trust::DeviceKeys;

use super::Cluster;
use crate::api::ApiError;

/// How long to wait for the answer. Without one, the device asks again when it is next refused.
const CHECK_TIMEOUT: Duration = Duration::from_secs(10);

/// What is known about a device whose keys were not erased.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Standing {
    NotRevoked,
    /// The cluster did not answer, as a node of an earlier release does not.
    Unknown,
}

impl Cluster {
    /// Erases this device's keys if the cluster confirms that it was revoked, and then fails with that reason.
    pub(crate) async fn erase_keys_if_revoked(&self) -> Result<Standing, ApiError> {
        let secret = self.home().device_secret()?;
        let (keys, exchange) = (DeviceKeys::from_secret(&secret.signing), ExchangeSecret::new(secret.exchange));
        let Ok(Ok(status)) = timeout(CHECK_TIMEOUT, self.fetch_revocation(&keys, exchange.public())).await else {
            return Ok(Standing::Unknown);
        };
        if status.revoked_at_us == 0 {
            return Ok(Standing::NotRevoked);
        }
        if let Ok(account) = AccountId::try_from(&status.account_id[..]) {
            self.home().erase_keys(account, keys.device_id())?;
        }
        self.home().must_not_be_revoked().map(|()| Standing::Unknown)
    }

    async fn fetch_revocation(&self, keys: &DeviceKeys, exchange_key: [u8; 32]) -> Result<RevocationStatus, ApiError> {
        let challenge = self.fetch_challenge().await?;
        let signature = keys.sign_exchange_key(1, &exchange_key).to_vec().into();
        let claim = &DeviceClaim {
            name: keys.device_id().to_string(),
            signing_key: keys.public().as_bytes().to_vec().into(),
            proof: keys.registration_proof(&challenge, &exchange_key).to_vec().into(),
            challenge: challenge.into(),
            key_record: Some(KeyRecord { number: 1, exchange_key: exchange_key.to_vec().into(), signature }),
            ..DeviceClaim::default()
        };
        let check = |channel| async move { RevocationsClient::new(channel).check(claim.clone()).await };
        Ok(self.call_unauthenticated(true, check).await?.into_inner())
    }
}
