//! What a device stores in case its cluster is restored from a backup: the session ticket, and each pool's fork.
//!
//! The cluster can supply both again, so an unreadable file counts as missing.

use prost::Message as _;
use rockpool_proto::PoolId;
use rockpool_proto::peer::v1::{LedgerHead, LedgerNews};
use rockpool_trust::{Commit, Head};
use serde::{Deserialize, Serialize};

use super::Home;
use crate::api::ApiError;

const RESYNC_FILE: &str = "resync.json";
const FORMAT: u32 = 1;

#[derive(Serialize, Deserialize)]
struct Versioned<T> {
    format: u32,
    #[serde(flatten)]
    content: T,
}

/// The state of this device's exchanges with the `Resync` service. Tokens are named by [`token_fingerprint`].
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct ResyncState {
    /// The newest session ticket, in hex. It outlasts its session, as it may be the only record of a change.
    pub(crate) ticket: String,
    /// The cluster's latest restore after which this device has returned its commits, in hex; empty if none.
    pub(crate) restore_id: String,
    /// The access token with which the ticket was last renewed.
    pub(crate) renewed_with: String,
    /// A refresh token whose session the cluster has ended. It must stay so, even if a restore forgets that.
    pub(crate) ended_token: String,
    /// A refresh token that the restored cluster could not resume, because it does not know this device.
    pub(crate) unknown_token: String,
}

/// Identifies a token without storing it a second time.
pub(crate) fn token_fingerprint(token: &str) -> String {
    hex::encode(&blake3::derive_key("rockpool 2026 token fingerprint v1", token.as_bytes())[..16])
}

/// The state of a pool whose ledger has forked.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "state", rename_all = "snake_case")]
pub(crate) enum PoolFork {
    /// The open pool has a proof of the fork.
    Proved,
    /// The restored cluster has ordered this head, an encoded `LedgerHead` in hex, in place of one of ours.
    Diverged { cluster_head: String },
    /// The user has chosen the cluster's branch, which the pool follows when it is next opened.
    Resolved,
}

impl PoolFork {
    pub(crate) fn diverged_at(head: &Head) -> PoolFork {
        PoolFork::Diverged { cluster_head: hex::encode(head.to_wire().encode_to_vec()) }
    }

    pub(crate) fn cluster_head(&self) -> Option<Head> {
        let PoolFork::Diverged { cluster_head } = self else { return None };
        Head::from_wire(&LedgerHead::decode(&hex::decode(cluster_head).ok()?[..]).ok()?).ok()
    }
}

impl Home {
    pub(super) fn read_versioned<T: serde::de::DeserializeOwned>(&self, name: &str) -> Option<T> {
        let stored: Versioned<T> = serde_json::from_slice(&self.files.read(name).ok()??).ok()?;
        (stored.format == FORMAT).then_some(stored.content)
    }

    pub(super) fn write_versioned<T: Serialize>(&self, name: &str, content: T) -> Result<(), ApiError> {
        self.write_json(name, &Versioned { format: FORMAT, content })
    }

    pub(crate) fn resync_state(&self) -> ResyncState {
        self.read_versioned(RESYNC_FILE).unwrap_or_default()
    }

    /// Changes the stored state. A failure is only logged: it makes the device repeat an exchange.
    pub(crate) fn update_resync_state(&self, change: impl FnOnce(&mut ResyncState)) {
        if let Err(error) = self.try_update_resync_state(change) {
            tracing::debug!(%error, "could not store the session ticket");
        }
    }

    pub(crate) fn try_update_resync_state(&self, change: impl FnOnce(&mut ResyncState)) -> Result<(), ApiError> {
        let _held = self.files.lock("commits.lock")?;
        let mut state = self.resync_state();
        change(&mut state);
        self.write_versioned(RESYNC_FILE, state)
    }

    /// Refuses a new secret if its ticket could not be stored, since a restore would then bring the old one back.
    pub(crate) fn must_have_room_for_ticket(&self) -> Result<(), ApiError> {
        self.try_update_resync_state(|_| {})
            .map_err(|error| ApiError::new(error.code, format!("{}. Nothing was changed", error.message)))
    }

    /// Returns whether this device has seen its cluster restored from a backup.
    pub(crate) fn has_seen_restore(&self) -> bool {
        !self.resync_state().restore_id.is_empty()
    }

    /// Returns whether the restored cluster has not recognized this device's login session.
    pub(crate) fn is_unknown_to_cluster(&self) -> bool {
        let is_unknown = |token: &str| self.resync_state().unknown_token == token_fingerprint(token);
        self.session().ok().flatten().is_some_and(|session| is_unknown(&session.refresh_token))
    }

    pub(crate) fn fork(&self, pool: PoolId) -> Option<PoolFork> {
        self.read_versioned(&format!("{pool}.fork"))
    }

    pub(crate) fn save_fork(&self, pool: PoolId, fork: Option<PoolFork>) -> Result<(), ApiError> {
        let name = format!("{pool}.fork");
        fork.map_or_else(|| self.files.remove(&name), |fork| self.write_versioned(&name, fork))
    }

    /// Replaces a pool's stored commits with another branch of its ledger, and tells the pool to follow that.
    pub(crate) fn save_chosen_branch(&self, pool: PoolId, commits: &[Commit]) -> Result<(), ApiError> {
        let _held = self.files.lock("commits.lock")?;
        let stored = LedgerNews { commits: commits.iter().map(Commit::to_wire).collect(), ..LedgerNews::default() };
        self.files.replace(&format!("{pool}.commits"), &stored.encode_to_vec())?;
        self.save_fork(pool, Some(PoolFork::Resolved))
    }
}
