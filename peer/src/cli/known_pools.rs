//! Resolves a pool name or id prefix to one of the account's pools.

use rockpool_device::operations::pools;

use super::print;
use crate::api::{ApiError, ErrorCode};
use crate::client::Cluster;
use crate::home::KnownPool;

/// Finds a pool by name or id prefix, using the cached pool list if the cluster is unreachable.
pub(super) async fn find_pool(cluster: &Cluster, text: &str) -> Result<KnownPool, ApiError> {
    let (pools, _) = pools::list(cluster, &print::warn).await?;
    let by_name = rockpool_text::best_matches(text, &pools, |pool| &pool.name);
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
            format!("{text} matches several pools; give more of the id (rockpool pool ls)"),
        )),
    }
}

pub(super) async fn only_pool(cluster: &Cluster) -> Result<KnownPool, ApiError> {
    match &pools::list(cluster, &print::warn).await?.0[..] {
        [only] => Ok(only.clone()),
        [] => Err(ApiError::new(
            ErrorCode::Invalid,
            "you are in no pool yet. Join one, or run: rockpool pool create NAME",
        )),
        _ => Err(ApiError::new(ErrorCode::Invalid, "you are in several pools: name one (see: rockpool pool ls)")),
    }
}

/// Decodes a pool's hex id.
pub(super) fn id_bytes(pool: &KnownPool) -> Result<[u8; 16], ApiError> {
    hex::decode(&pool.pool_id).ok().and_then(|bytes| bytes.try_into().ok()).ok_or_else(|| {
        ApiError::new(ErrorCode::Internal, format!("{} is not a pool's id", print::sanitize_line(&pool.pool_id)))
    })
}
