//! Code shared by the passwordless logins: device linking, recovery keys, passkeys and guests.

use std::time::Duration;

use rockpool_proto::AccountId;
use rockpool_proto::limits::GUEST_STAY_SECONDS;
use rockpool_proto::meta::v1 as wire;
use tonic::Request;

use super::Services;
use super::auth::{VerifiedDevice, login_reply};
use crate::coordinators::EndReason;
use crate::database::{DbError, Tx};
use crate::meta::accounts;
use crate::meta::model::SessionId;
use crate::meta::sessions::{self, Tokens};
use crate::meta::webauthn::RelyingParty;
use crate::network::Network;

/// The operator's settings for passwordless logins.
#[derive(Clone, Debug)]
pub struct PasswordlessSettings {
    /// Lifetime of a guest account.
    pub guest_stay: Duration,
    /// The web origin for passkeys. `None` disables passkeys.
    pub passkey_origin: Option<RelyingParty>,
    /// The URL at which this node serves the web app, with a trailing `/`.
    pub web_url: Option<String>,
}

impl Default for PasswordlessSettings {
    fn default() -> Self {
        Self { guest_stay: Duration::from_secs(GUEST_STAY_SECONDS), passkey_origin: None, web_url: None }
    }
}

/// Returns the network address that a request came from.
pub(super) fn client_network<T>(request: &Request<T>) -> Option<Network> {
    request.remote_addr().map(|address| Network::of(address.ip()))
}

impl Services {
    /// Logs a device in to the account that the callback `entitled` returns. The callback runs in the same transaction
    /// as the login.
    pub(super) async fn log_in_device<T: Send>(
        &self,
        claim: &VerifiedDevice,
        address: Option<Network>,
        mut entitled: impl FnMut(&mut Tx<'_>) -> Result<(AccountId, T), DbError> + Send,
    ) -> Result<(wire::LoginReply, T), DbError> {
        let environment = self.database().environment();
        let (session, tokens) = (SessionId(environment.random()), Tokens::fresh(&**environment));
        let begun = self.database().transaction(|tx| {
            let (account, more) = entitled(tx)?;
            let (device, changed_pools) = accounts::admit_device(tx, account, &claim.proof, &claim.name, claim.kind)?;
            let withdrawn = sessions::begin_session(tx, session, account, device.id, &tokens, address)?;
            Ok((login_reply(accounts::account(tx, account)?, device, &tokens), more, withdrawn, changed_pools))
        });
        let (reply, more, withdrawn, changed_pools) = begun.await?;
        self.coordinators().evict_withdrawn(withdrawn, EndReason::Expired);
        self.coordinators().refresh(changed_pools);
        Ok((reply, more))
    }
}
