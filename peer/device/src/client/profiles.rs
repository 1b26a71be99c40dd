//! RPCs for display names and guest accounts.

use rockpool_proto::meta::v1::profiles_client::ProfilesClient;
use rockpool_proto::meta::v1::{Account, Pool, RenameAccountRequest, UpgradeGuestRequest, VisitRequest};
use rockpool_text::trim;

use super::cluster::{Cluster, DeviceIdentity};
use super::trim_password;
use crate::api::ApiError;
use crate::home::{LoginSession, random};

impl Cluster {
    /// Fetches the logged-in account, and updates its names in the stored session.
    pub async fn profile(&self) -> Result<Account, ApiError> {
        self.store_account_names(self.who_am_i().await?.account.unwrap_or_default()).await
    }

    /// Changes the account's display name.
    pub async fn rename_account(&self, display_name: &str) -> Result<Account, ApiError> {
        let renamed = self.call_idempotent(|channel, request| async move {
            ProfilesClient::new(channel)
                .rename(request.wrap_request(RenameAccountRequest { display_name: trim(display_name).into() }))
                .await
        });
        self.store_account_names(renamed.await?.into_inner()).await
    }

    /// Creates a guest account for this device and adds it to the ticket's pool on the cluster. The caller must still
    /// join the pool's ledger.
    pub async fn join_as_guest(
        &self,
        display_name: &str,
        ticket: &[u8],
        device: &DeviceIdentity,
    ) -> Result<Pool, ApiError> {
        let device = Some(device.signed_claim(self.fetch_challenge().await?));
        let request = &VisitRequest { display_name: trim(display_name).into(), invite: ticket.to_vec().into(), device };
        let visit = |channel| async move { ProfilesClient::new(channel).visit(request.clone()).await };
        let mut login = self.call_unauthenticated(false, visit).await?.into_inner();
        let pool = login.pool.take().unwrap_or_default();
        self.store_login(login).await?;
        self.home().save_account_secret(self.home().account_id()?, &random()?)?;
        Ok(pool)
    }

    /// Converts the logged-in guest to a regular account.
    pub async fn upgrade_guest(&self, login_name: &str, password: &str) -> Result<Account, ApiError> {
        let upgraded = self.call_once(|channel, request| async move {
            let message = UpgradeGuestRequest {
                login_name: trim(login_name).into(),
                password: trim_password(password).to_string(),
            };
            ProfilesClient::new(channel).upgrade(request.wrap_request(message)).await
        });
        self.then_renew_ticket(self.store_account_names(upgraded.await?.into_inner())).await
    }

    async fn store_account_names(&self, account: Account) -> Result<Account, ApiError> {
        let _held = self.home().lock_session().await?;
        let before = self.home().must_session()?;
        let (login_name, display_name) = (account.login_name.clone(), account.display_name.clone());
        let after = LoginSession { login_name, display_name, ..before.clone() };
        if after != before {
            self.home().save_session(&after)?;
        }
        Ok(account)
    }
}
