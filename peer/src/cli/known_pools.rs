//! Which of this account's pools a name means.

use rockpool_device::deeds::pools;

use super::print;
use crate::api::{ApiError, ErrorCode};
use crate::client::Cluster;
use crate::home::KnownPool;

/// The pool that a name or the beginning of an id means: asked of the cluster, or of the last list when it is out of reach.
pub(super) async fn find(cluster: &Cluster, text: &str) -> Result<KnownPool, ApiError> {
    let (pools, _) = pools::list(cluster, &print::warn).await?;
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
