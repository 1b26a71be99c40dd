//! Asks the cluster whether this device was revoked, and erases its keys if so.
//!
//! An ended stream or a refused token is only a hint: a restored cluster, a suspension and a deleted account cause them
//! too. Keys are erased only on the cluster's explicit answer about this device's key.

use n0_future::time::{Duration, timeout};
use rockpool_proto::AccountId;
use rockpool_proto::meta::v1::revocations_client::RevocationsClient;
use rockpool_proto::meta::v1::{DeviceType, RevocationStatus};
use rockpool_trust::identity::device_id_of;

use super::{Cluster, DeviceIdentity};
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
        // The name and the type are required in a claim, but not used for this one.
        let device = DeviceIdentity::of(&self.home().device_secret()?, "device".into(), DeviceType::Unspecified);
        let Ok(Ok(status)) = timeout(CHECK_TIMEOUT, self.fetch_revocation(&device)).await else {
            return Ok(Standing::Unknown);
        };
        if status.revoked_at_us == 0 {
            return Ok(Standing::NotRevoked);
        }
        if let Ok(account) = AccountId::try_from(&status.account_id[..]) {
            self.home().erase_keys(account, device_id_of(&device.signing_key))?;
        }
        self.home().must_not_be_revoked().map(|()| Standing::Unknown)
    }

    async fn fetch_revocation(&self, device: &DeviceIdentity) -> Result<RevocationStatus, ApiError> {
        let claim = &device.signed_claim(self.fetch_challenge().await?);
        let check = |channel| async move { RevocationsClient::new(channel).check(claim.clone()).await };
        Ok(self.call_unauthenticated(true, check).await?.into_inner())
    }
}
