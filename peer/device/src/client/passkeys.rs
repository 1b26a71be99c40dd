//! RPCs for listing and removing the account's passkeys.

use rockpool_proto::meta::v1::passkeys_client::PasskeysClient;
use rockpool_proto::meta::v1::{ListPasskeysRequest, Passkey, RemovePasskeyRequest};

use super::Cluster;
use crate::api::ApiError;

impl Cluster {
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
