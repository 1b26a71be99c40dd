//! RPCs for the account's passkeys, and for logging in with one.

use rockpool_proto::meta::v1::passkeys_client::PasskeysClient;
use rockpool_proto::meta::v1::{
    ListPasskeysRequest, Passkey, PasskeyLoginRequest, PasskeyOptions, PasskeyOptionsRequest, RegisterPasskeyRequest,
    RemovePasskeyRequest,
};

use super::{Cluster, DeviceIdentity};
use crate::api::ApiError;
use crate::home::LoginSession;

impl Cluster {
    /// Returns what an authenticator needs, with a fresh challenge. Fails if the operator has not enabled passkeys.
    pub(crate) async fn passkey_options(&self) -> Result<PasskeyOptions, ApiError> {
        let options = |channel| async move { PasskeysClient::new(channel).options(PasskeyOptionsRequest {}).await };
        Ok(self.call_unauthenticated(true, options).await?.into_inner())
    }

    /// Registers a passkey. The request holds the password as it was typed.
    pub(crate) async fn register_passkey(&self, registration: &RegisterPasskeyRequest) -> Result<(), ApiError> {
        self.with_password(&registration.password, |password| async move {
            let message = &RegisterPasskeyRequest { password: password.to_string(), ..registration.clone() };
            self.call_once(|channel, request| async move {
                PasskeysClient::new(channel).register(request.wrap_request(message.clone())).await.map(drop)
            })
            .await
        })
        .await
    }

    /// Logs this device in with an authenticator's assertion. Like a password, that brings no account key.
    pub(crate) async fn log_in_with_passkey(
        &self,
        device: &DeviceIdentity,
        challenge: &[u8],
        assertion: PasskeyLoginRequest,
    ) -> Result<LoginSession, ApiError> {
        let request = &PasskeyLoginRequest { device: Some(device.signed_claim(challenge.to_vec())), ..assertion };
        let log_in = |channel| async move { PasskeysClient::new(channel).login(request.clone()).await };
        let reply = self.call_to_log_in(log_in).await?.into_inner();
        self.then_renew_ticket(self.store_login(reply)).await
    }

    /// Lists the account's passkeys, oldest first.
    pub async fn passkeys(&self) -> Result<Vec<Passkey>, ApiError> {
        let reply = self.call_idempotent(|channel, request| async move {
            PasskeysClient::new(channel).list(request.wrap_request(ListPasskeysRequest {})).await
        });
        Ok(reply.await?.into_inner().passkeys)
    }

    /// Removes a passkey. The sessions that it opened continue.
    pub async fn remove_passkey(&self, credential_id: &[u8]) -> Result<(), ApiError> {
        let reply = self.call_once(|channel, request| async move {
            let message = RemovePasskeyRequest { credential_id: credential_id.to_vec().into() };
            PasskeysClient::new(channel).remove(request.wrap_request(message)).await
        });
        reply.await.map(drop)
    }
}
