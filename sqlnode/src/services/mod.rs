//! The metadata services: what a device asks of the cluster by gRPC.
//!
//! ```text
//!   accounts, auth, devices, pools, info    one file each: validate, one or two transactions, reply
//!   links, recovery, passkeys, profiles     the same, for ways in without a password; `entrance` is what they share
//!   throttle, sign_ups                      slowing down those who guess, and those who want many accounts
//! ```
//!
//! What they keep stands in the tables of [`crate::meta`], where they share it with the rooms. What has to reach a device's
//! live stream goes through [`crate::rooms`] after the commit; the commit alone suffices within a second, because the owner
//! of a room watches its pool's change number.

mod accounts;
mod auth;
mod broadcasts;
mod checkup;
mod devices;
mod entrance;
mod info;
mod kept;
mod ledgers;
mod links;
mod passkeys;
mod pools;
mod profiles;
mod recovery;
mod reports;
mod sign_ups;
mod throttle;

use std::sync::Arc;

use rockpool_proto::limits::CLIENT_RPC_BYTES_MAX;
use rockpool_proto::meta::v1::accounts_server::AccountsServer;
use rockpool_proto::meta::v1::auth_server::AuthServer;
use rockpool_proto::meta::v1::broadcasts_server::BroadcastsServer;
use rockpool_proto::meta::v1::checkup_server::CheckupServer;
use rockpool_proto::meta::v1::cluster_info_server::ClusterInfoServer;
use rockpool_proto::meta::v1::devices_server::DevicesServer;
use rockpool_proto::meta::v1::kept_server::KeptServer;
use rockpool_proto::meta::v1::ledgers_server::LedgersServer;
use rockpool_proto::meta::v1::links_server::LinksServer;
use rockpool_proto::meta::v1::passkeys_server::PasskeysServer;
use rockpool_proto::meta::v1::pools_server::PoolsServer;
use rockpool_proto::meta::v1::profiles_server::ProfilesServer;
use rockpool_proto::meta::v1::recovery_server::RecoveryServer;
use rockpool_proto::meta::v1::reports_server::ReportsServer;
use rockpool_proto::{AccountId, DeviceId};
use rockpool_trust::Sequencer;
use tonic::metadata::MetadataMap;
use tonic::service::Routes;

use crate::budgets::Call;
use crate::database::{Database, DbError};
use crate::meta::ledgers::Ledgers;
use crate::meta::model::{Caller, SignUpRule};
use crate::meta::passwords::PasswordHasher;
use crate::meta::schema;
use crate::meta::secrets::Challenger;
use crate::rooms::Rooms;
pub use entrance::Entrances;
use sign_ups::SignUps;

/// The services of one node. Cheap to clone; clones share everything.
#[derive(Clone)]
pub struct Services {
    shared: Arc<Shared>,
    entrances: Arc<Entrances>,
}

struct Shared {
    database: Database,
    challenger: Challenger,
    hasher: PasswordHasher,
    sequencer: Sequencer,
    ledgers: Ledgers,
    sign_ups: SignUps,
    rooms: Rooms,
}

impl Services {
    /// Brings the tables to this version's shape and makes the services ready. `rooms` was started on the same database.
    /// `sign_ups` may make accounts, an address `sign_ups_per_hour` of them.
    pub async fn open(
        database: Database,
        rooms: Rooms,
        sign_ups: SignUpRule,
        sign_ups_per_hour: u32,
    ) -> Result<Self, DbError> {
        schema::migrate(&database).await?;
        let challenger = auth::challenger(&database).await?;
        let sequencer = Sequencer::new(&schema::cluster_secret(&database, "sequencer").await?);
        let ledgers = Ledgers::default();
        let hasher = PasswordHasher::new(&**database.environment());
        let sign_ups = SignUps::new(sign_ups, sign_ups_per_hour);
        Ok(Self {
            entrances: Arc::default(),
            shared: Arc::new(Shared { database, challenger, hasher, sequencer, ledgers, sign_ups, rooms }),
        })
    }

    /// The same services with the operator's settings for guests and passkeys.
    pub fn with_entrances(self, entrances: Entrances) -> Self {
        Self { entrances: Arc::new(entrances), ..self }
    }

    /// All services that clients call, signalling included, and the one for other nodes, which asks for their certificate:
    /// to be mounted on the node's gRPC listener.
    pub fn routes(&self) -> Routes {
        let this = self.clone();
        Routes::new(AuthServer::new(this.clone()).max_decoding_message_size(CLIENT_RPC_BYTES_MAX))
            .add_service(LinksServer::new(this.clone()).max_decoding_message_size(CLIENT_RPC_BYTES_MAX))
            .add_service(PasskeysServer::new(this.clone()).max_decoding_message_size(CLIENT_RPC_BYTES_MAX))
            .add_service(ProfilesServer::new(this.clone()).max_decoding_message_size(CLIENT_RPC_BYTES_MAX))
            .add_service(RecoveryServer::new(this.clone()).max_decoding_message_size(CLIENT_RPC_BYTES_MAX))
            .add_service(AccountsServer::new(this.clone()).max_decoding_message_size(CLIENT_RPC_BYTES_MAX))
            .add_service(CheckupServer::new(this.clone()).max_decoding_message_size(CLIENT_RPC_BYTES_MAX))
            .add_service(BroadcastsServer::new(this.clone()).max_decoding_message_size(CLIENT_RPC_BYTES_MAX))
            .add_service(ReportsServer::new(this.clone()).max_decoding_message_size(CLIENT_RPC_BYTES_MAX))
            .add_service(DevicesServer::new(this.clone()).max_decoding_message_size(CLIENT_RPC_BYTES_MAX))
            .add_service(KeptServer::new(this.clone()).max_decoding_message_size(CLIENT_RPC_BYTES_MAX))
            .add_service(LedgersServer::new(this.clone()).max_decoding_message_size(CLIENT_RPC_BYTES_MAX))
            .add_service(PoolsServer::new(this.clone()).max_decoding_message_size(CLIENT_RPC_BYTES_MAX))
            .add_service(ClusterInfoServer::new(this).max_decoding_message_size(CLIENT_RPC_BYTES_MAX))
            .add_service(self.rooms().signalling_server())
            .add_service(self.rooms().node_server())
    }

    fn database(&self) -> &Database {
        &self.shared.database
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

    /// The rooms of this node.
    pub fn rooms(&self) -> &Rooms {
        &self.shared.rooms
    }

    /// Who makes a call that has no budget of its own.
    async fn caller(&self, metadata: &MetadataMap) -> Result<Caller, DbError> {
        self.caller_for(Call::Any, metadata).await
    }

    /// Who makes that call, if they have not spent their budget for it.
    async fn caller_for(&self, call: Call, metadata: &MetadataMap) -> Result<Caller, DbError> {
        let caller = crate::meta::caller(self.database(), metadata).await?;
        self.spend(call, caller.account, caller.device)?;
        Ok(caller)
    }

    fn spend(&self, call: Call, account: AccountId, device: DeviceId) -> Result<(), DbError> {
        let now_us = self.database().environment().now_us();
        Ok(self.rooms().budgets().take(now_us, call, account, device)?)
    }
}
