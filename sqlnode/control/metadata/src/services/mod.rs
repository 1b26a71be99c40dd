//! The metadata services: the gRPC API that devices call.
//!
//! ```text
//!   accounts, auth, devices, pools, info    one file each: validate, one or two transactions, reply
//!   links, recovery, passkeys, profiles     logins without a password; `passwordless` has their shared code
//!   mailbox, parcels, push                  entries and files for absent devices, and Web Push to wake them
//!   relay                                   who may use the relay; the calls for pipes and between nodes
//!   resync                                  takes back from devices what a restore has lost
//!   login_throttle, sign_ups                rate limits on password guesses and on new accounts
//! ```
//!
//! Their data is in the tables of [`crate::meta`], shared with the coordinators. Changes that must reach a device's
//! live stream go through [`crate::coordinators`] after the commit. The commit alone suffices within a second, because
//! a coordinator's owner polls its pool's change number.

mod accounts;
mod auth;
mod broadcasts;
mod checkup;
mod compat;
mod devices;
mod info;
mod invite_previews;
mod ledgers;
mod links;
mod login_throttle;
mod mailbox;
mod parcels;
mod passkeys;
mod passwordless;
mod pictures;
mod pools;
mod profiles;
mod push;
mod recovery;
mod relay;
mod reports;
mod resync;
mod revocations;
mod sign_ups;
mod stored_messages;

use std::sync::Arc;

use rockpool_proto::internal::meta::v1::kept_server::KeptServer;
use rockpool_proto::internal::meta::v1::ledgers_server::LedgersServer;
use rockpool_proto::internal::meta::v1::mailbox_server::MailboxServer;
use rockpool_proto::internal::meta::v1::parcels_server::ParcelsServer;
use rockpool_proto::internal::meta::v1::relay_server::RelayServer;
use rockpool_proto::limits::CLIENT_RPC_BYTES_MAX;
use rockpool_proto::meta::v1::accounts_server::AccountsServer;
use rockpool_proto::meta::v1::auth_server::AuthServer;
use rockpool_proto::meta::v1::broadcasts_server::BroadcastsServer;
use rockpool_proto::meta::v1::checkup_server::CheckupServer;
use rockpool_proto::meta::v1::cluster_info_server::ClusterInfoServer;
use rockpool_proto::meta::v1::devices_server::DevicesServer;
use rockpool_proto::meta::v1::invite_previews_server::InvitePreviewsServer;
use rockpool_proto::meta::v1::links_server::LinksServer;
use rockpool_proto::meta::v1::passkeys_server::PasskeysServer;
use rockpool_proto::meta::v1::pictures_server::PicturesServer;
use rockpool_proto::meta::v1::pinned_authority_server::PinnedAuthorityServer;
use rockpool_proto::meta::v1::pools_server::PoolsServer;
use rockpool_proto::meta::v1::profiles_server::ProfilesServer;
use rockpool_proto::meta::v1::push_server::PushServer;
use rockpool_proto::meta::v1::recovery_server::RecoveryServer;
use rockpool_proto::meta::v1::reports_server::ReportsServer;
use rockpool_proto::meta::v1::resync_server::ResyncServer;
use rockpool_proto::meta::v1::revocations_server::RevocationsServer;
use rockpool_proto::operations::v1::forwarding_server::ForwardingServer;
use rockpool_proto::{AccountId, DeviceId};
use rockpool_trust::Sequencer;
use tonic::metadata::MetadataMap;
use tonic::service::Routes;

use crate::coordinators::Coordinators;
use crate::database::{Backend, DbError};
use crate::meta::ledgers::LedgerCache;
use crate::meta::mailbox_usage::ClusterQuota;
use crate::meta::model::{Caller, SignUpRule};
use crate::meta::passwords::PasswordHasher;
use crate::meta::schema;
use crate::meta::secrets::Challenger;
use crate::meta::session_tickets::TicketCipher;
use crate::rate_limits::CallKind;
use crate::web_push::Pusher;
#[doc(hidden)]
pub use parcels::{PartStore, reconcile_parts};
pub use passwordless::PasswordlessSettings;
use sign_ups::SignUps;

#[doc(hidden)]
pub use crate::aliases::services::*;

/// The metadata services of one node. Cheap to clone; clones share everything.
#[derive(Clone)]
pub struct Services {
    shared: Arc<Shared>,
    passwordless: Arc<PasswordlessSettings>,
    pusher: Option<Arc<Pusher>>,
    mailbox_quota: Arc<ClusterQuota>,
    parcels: Option<Arc<parcels::ParcelStorage>>,
    sign_up_setting: Option<SignUpRule>,
}

struct Shared {
    database: Box<dyn Backend>,
    challenger: Challenger,
    hasher: PasswordHasher,
    sequencer: Sequencer,
    tickets: TicketCipher,
    ledgers: LedgerCache,
    sign_ups: SignUps,
    coordinators: Coordinators,
}

impl Services {
    /// Migrates the metadata tables and creates the services. The coordinators must use the same database. `sign_ups`
    /// is the policy for new accounts, and `sign_ups_per_hour` their rate limit per address.
    pub async fn open(
        database: impl Backend,
        coordinators: Coordinators,
        sign_ups: SignUpRule,
        sign_ups_per_hour: u32,
    ) -> Result<Self, DbError> {
        schema::migrate(&database).await?;
        let challenger = auth::load_challenger(&database).await?;
        let secret = schema::cluster_secret(&database, "sequencer").await?;
        let (sequencer, tickets) = (Sequencer::new(&secret), TicketCipher::new(&secret));
        let ledgers = LedgerCache::default();
        let hasher = PasswordHasher::new(&**database.environment());
        Ok(Self {
            sign_up_setting: Some(sign_ups),
            passwordless: Arc::default(),
            pusher: None,
            mailbox_quota: Arc::default(),
            parcels: None,
            shared: Arc::new(Shared {
                database: Box::new(database),
                challenger,
                hasher,
                sequencer,
                tickets,
                ledgers,
                sign_ups: SignUps::new(sign_ups_per_hour),
                coordinators,
            }),
        })
    }

    /// Applies the operator's settings for guests and passkeys.
    pub fn with_passwordless(self, passwordless: PasswordlessSettings) -> Self {
        Self { passwordless: Arc::new(passwordless), ..self }
    }

    /// Returns the routes to mount on the node's gRPC listener: all client services including signalling, and the
    /// node-to-node service, which requires a certificate.
    pub fn routes(&self) -> Routes {
        let this = self.clone();
        Routes::new(AuthServer::new(this.clone()).max_decoding_message_size(CLIENT_RPC_BYTES_MAX))
            .add_service(LinksServer::new(this.clone()).max_decoding_message_size(CLIENT_RPC_BYTES_MAX))
            .add_service(PasskeysServer::new(this.clone()).max_decoding_message_size(CLIENT_RPC_BYTES_MAX))
            .add_service(ProfilesServer::new(this.clone()).max_decoding_message_size(CLIENT_RPC_BYTES_MAX))
            .add_service(PicturesServer::new(this.clone()).max_decoding_message_size(CLIENT_RPC_BYTES_MAX))
            .add_service(InvitePreviewsServer::new(this.clone()).max_decoding_message_size(CLIENT_RPC_BYTES_MAX))
            .add_service(RecoveryServer::new(this.clone()).max_decoding_message_size(CLIENT_RPC_BYTES_MAX))
            .add_service(AccountsServer::new(this.clone()).max_decoding_message_size(CLIENT_RPC_BYTES_MAX))
            .add_service(CheckupServer::new(this.clone()).max_decoding_message_size(CLIENT_RPC_BYTES_MAX))
            .add_service(BroadcastsServer::new(this.clone()).max_decoding_message_size(CLIENT_RPC_BYTES_MAX))
            .add_service(ReportsServer::new(this.clone()).max_decoding_message_size(CLIENT_RPC_BYTES_MAX))
            .add_service(RevocationsServer::new(this.clone()).max_decoding_message_size(CLIENT_RPC_BYTES_MAX))
            .add_service(DevicesServer::new(this.clone()).max_decoding_message_size(CLIENT_RPC_BYTES_MAX))
            .add_service(KeptServer::new(this.clone()).max_decoding_message_size(CLIENT_RPC_BYTES_MAX))
            .add_service(MailboxServer::new(this.clone()).max_decoding_message_size(CLIENT_RPC_BYTES_MAX))
            .add_service(ParcelsServer::new(this.clone()).max_decoding_message_size(CLIENT_RPC_BYTES_MAX))
            .add_service(PushServer::new(this.clone()).max_decoding_message_size(CLIENT_RPC_BYTES_MAX))
            .add_service(LedgersServer::new(this.clone()).max_decoding_message_size(CLIENT_RPC_BYTES_MAX))
            .add_service(ResyncServer::new(this.clone()).max_decoding_message_size(CLIENT_RPC_BYTES_MAX))
            .add_service(PinnedAuthorityServer::new(this.clone()).max_decoding_message_size(CLIENT_RPC_BYTES_MAX))
            .add_service(PoolsServer::new(this.clone()).max_decoding_message_size(CLIENT_RPC_BYTES_MAX))
            .add_service(RelayServer::new(this.clone()).max_decoding_message_size(relay::MESSAGE_BYTES_MAX))
            .add_service(ForwardingServer::new(this.clone()).max_decoding_message_size(relay::MESSAGE_BYTES_MAX))
            .add_service(ClusterInfoServer::new(this).max_decoding_message_size(CLIENT_RPC_BYTES_MAX))
            .add_service(self.coordinators().signalling_server())
            .add_service(self.coordinators().node_server())
            .add_service(self.coordinators().keepalive_server())
    }

    fn database(&self) -> &dyn Backend {
        &*self.shared.database
    }

    fn challenger(&self) -> &Challenger {
        &self.shared.challenger
    }

    fn hasher(&self) -> &PasswordHasher {
        &self.shared.hasher
    }

    fn sign_ups(&self) -> &SignUps {
        &self.shared.sign_ups
    }

    /// Returns this node's pool coordinators.
    pub fn coordinators(&self) -> &Coordinators {
        &self.shared.coordinators
    }

    /// Authenticates a call, and charges it to the general rate limit.
    async fn authenticate(&self, metadata: &MetadataMap) -> Result<Caller, DbError> {
        self.authenticate_for(CallKind::Any, metadata).await
    }

    /// Authenticates a call, and charges it to the rate limit for its kind.
    async fn authenticate_for(&self, call: CallKind, metadata: &MetadataMap) -> Result<Caller, DbError> {
        let caller = crate::meta::caller(self.database(), metadata).await?;
        self.charge_rate_limit(call, caller.account, caller.device)?;
        Ok(caller)
    }

    /// Refuses a change that a revocation would not undo, while a restore may have lost one.
    async fn must_not_wait(&self, caller: &Caller) -> Result<(), DbError> {
        let ledgers = &self.shared.ledgers;
        self.database().transaction(|tx| crate::meta::account_wait::must_be_over(tx, ledgers, caller.account)).await
    }

    fn charge_rate_limit(&self, call: CallKind, account: AccountId, device: DeviceId) -> Result<(), DbError> {
        let now = self.database().environment().wall_time();
        Ok(self.coordinators().rate_limits().charge_call(now, call, account, device)?)
    }
}
