//! The switch with which a pool refuses relay servers.

use rockpool_proto::PoolId;
use rockpool_trust::{Action, Role};
use serde::Serialize;

use super::settings::Settings;
use crate::api::{ApiError, ErrorCode, Remedy};
use crate::client::Cluster;

/// The successor of [`Settings`].
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(rename = "Settings"))]
pub struct AllSettings {
    #[serde(flatten)]
    pub basic: Settings,
    /// Whether links may use relay servers.
    pub relay: bool,
    /// Whether the mailbox holds files.
    pub mailbox_files: bool,
}

impl AllSettings {
    pub async fn of(cluster: &Cluster, pool: PoolId) -> Result<AllSettings, ApiError> {
        let basic = Settings::of(cluster, pool).await?;
        let ledger = cluster.stored_ledger(pool)?;
        Ok(AllSettings { basic, relay: ledger.allows_relay(), mailbox_files: ledger.mailbox_files_since().is_some() })
    }
}

/// Allows or refuses relay servers, as the pool's owner.
pub async fn switch(cluster: &Cluster, pool: PoolId, allowed: bool) -> Result<(), ApiError> {
    if !allowed && !cluster.has_ledger(pool).await? {
        let error = ApiError::new(ErrorCode::Invalid, "a pool of an earlier version cannot refuse relay servers");
        return Err(error.with_remedy(Remedy::UpgradePool, ". Its owner can change that: rockpool pool upgrade"));
    }
    let ledger = cluster.ledger(pool).await?;
    if ledger.allows_relay() == allowed {
        return Ok(());
    }
    if ledger.member(cluster.home().account_id()?).is_none_or(|me| me.role != Role::Owner) {
        return Err(ApiError::new(ErrorCode::Denied, "only an owner can allow or refuse relay servers"));
    }
    if ledger.unblock_relay_setting().is_some() {
        cluster.act_by(pool, &|ledger, _| ledger.unblock_relay_setting()).await?;
    }
    cluster
        .act_by(pool, &|ledger, _| (ledger.allows_relay() != allowed).then(|| Action::set_relay(allowed)))
        .await
        .map(drop)
}
