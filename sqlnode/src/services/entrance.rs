//! What the ways in without a password have in common: by a link, a recovery key, a passkey, or as a guest.

use std::time::Duration;

use rockpool_proto::AccountId;
use rockpool_proto::limits::GUEST_STAY_SECONDS;
use rockpool_proto::meta::v1 as wire;
use tonic::Request;

use super::Services;
use super::auth::{Claim, login_reply};
use crate::address::Network;
use crate::database::{DbError, Tx};
use crate::meta::accounts;
use crate::meta::model::SessionId;
use crate::meta::sessions::{self, Tokens};
use crate::meta::webauthn::RelyingParty;
use crate::rooms::EndReason;

/// What the operator has decided about these ways in.
#[derive(Clone, Debug)]
pub struct Entrances {
    /// How long a guest's account lasts.
    pub guest_stay: Duration,
    /// The page on which passkeys are used; none: there are no passkeys.
    pub passkey_origin: Option<RelyingParty>,
    /// Where this node serves the app, with a `/` at its end.
    pub web_url: Option<String>,
}

impl Default for Entrances {
    fn default() -> Self {
        Self { guest_stay: Duration::from_secs(GUEST_STAY_SECONDS), passkey_origin: None, web_url: None }
    }
}

/// Where a call comes from.
pub(super) fn network_of<T>(request: &Request<T>) -> Option<Network> {
    request.remote_addr().map(|address| Network::of(address.ip()))
}

impl Services {
    /// Logs a device in to the account that `entitled` names, in one transaction with whatever that checks and changes.
    pub(super) async fn let_in<T: Send>(
        &self,
        claim: &Claim,
        address: Option<Network>,
        mut entitled: impl FnMut(&mut Tx<'_>) -> Result<(AccountId, T), DbError> + Send,
    ) -> Result<(wire::LoginReply, T), DbError> {
        let environment = self.database().environment();
        let (session, tokens) = (SessionId(environment.random()), Tokens::fresh(&**environment));
        let begun = self.database().transaction(|tx| {
            let (account, more) = entitled(tx)?;
            let (device, news) = accounts::admit_device(tx, account, &claim.proof, &claim.name, claim.kind)?;
            let withdrawn = sessions::begin(tx, session, account, device.id, &tokens, address)?;
            Ok((login_reply(accounts::account(tx, account)?, device, &tokens), more, withdrawn, news))
        });
        let (reply, more, withdrawn, news) = begun.await?;
        self.rooms().evict_withdrawn(withdrawn, EndReason::Expired);
        self.rooms().refresh(news);
        Ok((reply, more))
    }
}
