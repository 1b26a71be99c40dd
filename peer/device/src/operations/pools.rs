//! Operations on an account's pools and their members. The ledger is authoritative; the cluster's tables follow it.

use rockpool_peer_core::Member;
use rockpool_peer_core::names::sanitize_for_display;
use rockpool_proto::meta::v1::{self as meta, Pool};
use rockpool_proto::{AccountId, PoolId};
use rockpool_trust::{Action, InviteId, Ledger, Role};
use serde::Deserialize;

use super::{Warn, parse_id};
use crate::api::{ApiError, ErrorCode, MemberView, Remedy};
use crate::client::{Cluster, UpgradeEvidence};
use crate::home::{Home, KnownPool};

#[doc(hidden)]
pub use crate::aliases::operations_pools::*;

/// A role as the user enters it.
#[derive(Clone, Copy, Debug, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[cfg_attr(feature = "clap", derive(clap::ValueEnum))]
#[serde(rename_all = "lowercase")]
pub enum RoleName {
    /// Changes roles and settings, removes admins and members
    Owner,
    /// Removes members and revokes invites
    Admin,
    /// Chats and shares files
    Member,
}

impl RoleName {
    /// Returns the role in the ledger's and the cluster's representations.
    pub fn roles(self) -> (Role, meta::Role) {
        match self {
            RoleName::Owner => (Role::Owner, meta::Role::Owner),
            RoleName::Admin => (Role::Admin, meta::Role::Admin),
            RoleName::Member => (Role::Member, meta::Role::Member),
        }
    }
}

/// Returns a role's display name.
pub fn role_name(role: meta::Role) -> &'static str {
    match role {
        meta::Role::Owner => "owner",
        meta::Role::Admin => "admin",
        meta::Role::Member | meta::Role::Unspecified => "member",
    }
}

/// Converts a pool to the record cached in the home.
pub fn to_known_pool(pool: &Pool) -> KnownPool {
    KnownPool {
        pool_id: hex::encode(&pool.pool_id),
        name: pool.name.clone(),
        role: role_name(pool.my_role()).into(),
        members: pool.member_count,
    }
}

/// Returns the account's pools and whether the list is fresh. Falls back to the cached list if the cluster is
/// unreachable.
pub async fn list(cluster: &Cluster, warn: Warn<'_>) -> Result<(Vec<KnownPool>, bool), ApiError> {
    match cluster.pools().await {
        Ok(pools) => {
            let pools = with_current_names(cluster, &pools).await;
            cache_pool_list(cluster.home(), &pools, warn);
            Ok((pools, true))
        }
        Err(error) if error.code == ErrorCode::Unavailable => Ok((cluster.home().known_pools()?, false)),
        Err(error) => Err(error),
    }
}

/// Converts the cluster's list of pools. A new name is taken only from the pool's ledger, which is fetched when the
/// cluster's hint differs from the cached name.
pub(super) async fn with_current_names(cluster: &Cluster, listed: &[Pool]) -> Vec<KnownPool> {
    let (cached, mut pools) = (cluster.home().known_pools().unwrap_or_default(), Vec::new());
    for listed in listed {
        let mut pool = to_known_pool(listed);
        let hint = if listed.renamed_to.is_empty() { &listed.name } else { &listed.renamed_to };
        let cached =
            cached.iter().find(|known| known.pool_id == pool.pool_id).map_or(&listed.name, |known| &known.name);
        if cached == hint {
            pool.name.clone_from(hint);
        } else if let Ok(id) = PoolId::try_from(&listed.pool_id[..]) {
            if let Err(error) = Box::pin(cluster.ledger(id)).await {
                tracing::debug!(%error, "could not fetch the ledger for a pool's new name");
            }
            pool.name = stored_new_name(cluster.home(), id).unwrap_or(pool.name);
        }
        pools.push(pool);
    }
    pools
}

/// Returns a pool's name by its stored ledger, if it was renamed.
pub fn stored_new_name(home: &Home, pool: PoolId) -> Option<String> {
    let mut ledger = Ledger::new(pool);
    home.commits(pool).ok()?.iter().try_for_each(|commit| ledger.restore(commit).map(drop)).ok()?;
    ledger.renames().last().map(|rename| rename.name.clone())
}

/// Changes a pool's name in the cached list.
pub(super) fn cache_name(home: &Home, pool: PoolId, name: &str, warn: Warn<'_>) {
    let mut pools = home.known_pools().unwrap_or_default();
    if let Some(known) = pools.iter_mut().find(|known| known.pool_id == pool.to_string()) {
        name.clone_into(&mut known.name);
        cache_pool_list(home, &pools, warn);
    }
}

/// Adds a newly created or joined pool to the cached list.
pub fn remember(home: &Home, pool: &Pool, warn: Warn<'_>) -> KnownPool {
    let new_name = PoolId::try_from(&pool.pool_id[..]).ok().and_then(|id| stored_new_name(home, id));
    let pool = KnownPool { name: new_name.unwrap_or_else(|| pool.name.clone()), ..to_known_pool(pool) };
    let mut pools = known_pools_except(home, &pool.pool_id);
    pools.push(pool.clone());
    cache_pool_list(home, &pools, warn);
    pool
}

/// Leaves a pool and removes it from the cached list.
pub async fn leave(cluster: &Cluster, pool: PoolId, warn: Warn<'_>) -> Result<(), ApiError> {
    cluster.leave_pool(pool).await?;
    cache_pool_list(cluster.home(), &known_pools_except(cluster.home(), &pool.to_string()), warn);
    Ok(())
}

fn known_pools_except(home: &Home, pool_id: &str) -> Vec<KnownPool> {
    home.known_pools().unwrap_or_default().into_iter().filter(|known| known.pool_id != pool_id).collect()
}

fn cache_pool_list(home: &Home, pools: &[KnownPool], warn: Warn<'_>) {
    if home.known_pools().is_ok_and(|known| known == pools) {
        return;
    }
    if let Err(error) = home.save_known_pools(pools) {
        warn(format!("(could not save the list of pools for offline use: {error})"));
    }
}

/// Checks that a pool is safe to open, after following any upgrade. Fails if the ledger contradicts the cluster's list,
/// or if the pool has no ledger, unless `unsigned` is set or this device knew the pool before ledgers existed.
pub async fn ensure_trusted(cluster: &Cluster, pool: &KnownPool, unsigned: bool) -> Result<(), ApiError> {
    let (home, id, name) = (cluster.home(), parse_id(&pool.pool_id)?, sanitize_for_display(&pool.name));
    let evidence = if unsigned { UpgradeEvidence::TrustCluster } else { UpgradeEvidence::None };
    let mut is_signed = cluster.follow_pool_upgrade(id, evidence).await?;
    if is_signed && home.commits(id)?.is_empty() {
        if home.must_account_keys().is_ok_and(|keys| keys.public().is_founder_of(id)) {
            cluster.write_first_commit(id, &pool.name).await?;
        }
        // If the ledger is still empty, the pool has none and its id only looks as if it did.
        is_signed = cluster.ledger(id).await?.epoch().0 > 0;
    }
    if !is_signed {
        if !unsigned && !home.unsigned_pool(id)?.is_some_and(|known| known.is_format_1) {
            let text = format!(
                "{name} was made by an earlier version, or made up by the cluster: nobody signs for its members, so the \
                 cluster's operator could join and read"
            );
            let advice = ". Ask its owner to run \"rockpool pool upgrade\", or add --trust-cluster";
            return Err(ApiError::new(ErrorCode::Denied, text).with_remedy(Remedy::UpgradePool, advice));
        }
        return cluster.record_owners(id).await;
    }
    let ledger = cluster.stored_ledger(id)?;
    if !ledger.has_had_name(&pool.name) {
        let text = format!("the cluster lists another pool under the name {name}. Ask its operator");
        return Err(ApiError::new(ErrorCode::Damaged, text));
    }
    if !ledger.is_upgraded() || !ledger.admits(cluster.device_keys()?.device_id()) {
        return home.must_account_keys().map(drop);
    }
    // Not fatal: this device needs no account key in this pool, and the next open retries.
    if let Err(error) = cluster.publish_account_key(id).await {
        tracing::debug!(%error, "the account's key is not in the ledger yet");
    }
    Ok(())
}

/// Returns the members that the cluster lists, unverified.
pub(super) async fn members_listed_by_cluster(cluster: &Cluster, pool: PoolId) -> Result<Vec<Member>, ApiError> {
    Ok(cluster.members(&pool.0).await?.iter().filter_map(|member| Member::from_wire(member).ok()).collect())
}

/// Returns the members in the ledger, followed by those that only the cluster lists.
pub async fn members(cluster: &Cluster, pool: PoolId) -> Result<Vec<MemberView>, ApiError> {
    let (claimed, ledger) = (members_listed_by_cluster(cluster, pool).await?, cluster.ledger(pool).await?);
    crate::members::list_members(
        cluster.home(),
        cluster.home().has_ledger(pool)?.then_some(&ledger),
        claimed.iter().collect(),
    )
}

/// Removes another member from a pool.
pub async fn remove(cluster: &Cluster, pool: PoolId, account: AccountId) -> Result<(), ApiError> {
    if account == cluster.home().account_id()? {
        return Err(ApiError::new(ErrorCode::Invalid, "that is you")
            .with_remedy(Remedy::LeavePool, ". To go, run: rockpool pool leave POOL"));
    }
    if !cluster.act(pool, Action::Remove { account, since_ms: None }).await? {
        cluster.remove_member(&pool.0, &account.0, None).await?;
    }
    Ok(())
}

pub async fn set_role(cluster: &Cluster, pool: PoolId, account: AccountId, role: RoleName) -> Result<(), ApiError> {
    let (signed, told) = role.roles();
    if !cluster.act(pool, Action::SetRole(account, signed)).await? {
        cluster.set_role(&pool.0, &account.0, told).await?;
    }
    Ok(())
}

/// Revokes an invite, in the ledger and on the cluster.
pub async fn end_invite(cluster: &Cluster, pool: PoolId, invite: &[u8]) -> Result<(), ApiError> {
    if let Ok(signed) = invite.try_into() {
        cluster.act(pool, Action::EndInvite(InviteId(signed))).await?;
    }
    cluster.end_invite(&pool.0, invite).await
}
