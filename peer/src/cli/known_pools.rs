//! The pools of this account as they were last seen, and which of them a name means.

use rockpool_proto::meta::v1::{Pool, Role};

use super::{Context, print};
use crate::api::{ApiError, ErrorCode};
use crate::client::Cluster;
use crate::home::{Home, KnownPool};

/// The pool that a name or the beginning of an id means: asked of the cluster, or of the last list when it is out of reach.
pub(super) async fn find(context: &Context, cluster: &Cluster, text: &str) -> Result<KnownPool, ApiError> {
    let pools: Vec<KnownPool> = match cluster.pools().await {
        Ok(pools) => {
            let pools: Vec<_> = pools.iter().map(known).collect();
            keep(&context.home, &pools);
            pools
        }
        Err(error) if error.code == ErrorCode::Unavailable => context.home.known_pools()?,
        Err(error) => return Err(error),
    };
    let by_name: Vec<_> = pools.iter().filter(|pool| pool.name == text).collect();
    let found = if by_name.is_empty() {
        pools.iter().filter(|pool| !text.is_empty() && pool.pool_id.starts_with(&text.to_ascii_lowercase())).collect()
    } else {
        by_name
    };
    match found[..] {
        [pool] => Ok(pool.clone()),
        [] => Err(ApiError::new(
            ErrorCode::NotFound,
            format!("no pool of yours is called {text} (see: rockpool pool ls)"),
        )),
        _ => Err(ApiError::new(
            ErrorCode::Ambiguous,
            format!("{text} means several pools; give more of the id (rockpool pool ls)"),
        )),
    }
}

/// The bytes of a pool's id.
pub(super) fn id_bytes(pool: &KnownPool) -> Result<[u8; 16], ApiError> {
    hex::decode(&pool.pool_id).ok().and_then(|bytes| bytes.try_into().ok()).ok_or_else(|| {
        ApiError::new(ErrorCode::Internal, format!("{} is not a pool's id", print::clean(&pool.pool_id)))
    })
}

pub(super) fn remember(home: &Home, pool: KnownPool) {
    let mut pools = home.known_pools().unwrap_or_default();
    pools.retain(|known| known.pool_id != pool.pool_id);
    pools.push(pool);
    keep(home, &pools);
}

/// Keeps the list for when the cluster is away. That it cannot be kept undoes nothing of what was asked for.
pub(super) fn keep(home: &Home, pools: &[KnownPool]) {
    if home.known_pools().is_ok_and(|known| known == pools) {
        return;
    }
    if let Err(error) = home.save_known_pools(pools) {
        note!("(the list of pools is not kept for when the cluster is away: {})", print::clean(&error.message));
    }
}

pub(super) fn known(pool: &Pool) -> KnownPool {
    KnownPool {
        pool_id: hex::encode(&pool.pool_id),
        name: pool.name.clone(),
        role: role_word(pool.my_role()).into(),
        members: pool.member_count,
    }
}

/// A role as it is shown.
pub(super) fn role_word(role: Role) -> &'static str {
    match role {
        Role::Owner => "owner",
        Role::Admin => "admin",
        Role::Member | Role::Unspecified => "member",
    }
}
