//! The pictures of accounts and pools. The cluster stores them in the clear, as it does display names.

use rockpool_proto::limits::{PICTURE_BYTES_MAX, PICTURE_SIDE_MAX};
use rockpool_proto::{AccountId, PoolId};
use serde::Serialize;

use super::jpeg;
use crate::api::{ApiError, ErrorCode};
use crate::client::Cluster;

/// A picture that can be fetched.
#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub(crate) struct PictureView {
    /// The id of the pool or the account, in hex.
    subject: String,
    is_pool: bool,
    /// Changes with the picture.
    hash: String,
}

/// Sets a pool's picture, or without `pool` the account's, after removing its metadata. `None` removes the picture.
pub async fn set(cluster: &Cluster, pool: Option<PoolId>, picture: Option<&[u8]>) -> Result<(), ApiError> {
    let sanitized = picture.map(|bytes| sanitize(bytes).ok_or_else(unfit_picture_error)).transpose()?;
    cluster.set_picture(pool, &sanitized.unwrap_or_default()).await
}

/// Returns a picture without its metadata, or `None` unless it is a whole JPEG within the limits.
pub fn sanitize(picture: &[u8]) -> Option<Vec<u8>> {
    jpeg::sanitize(picture)
}

/// Returns the error for a file that cannot be a picture.
pub fn unfit_picture_error() -> ApiError {
    let (side, kib) = (PICTURE_SIDE_MAX, PICTURE_BYTES_MAX / 1024);
    let text = format!(
        "a picture must be a JPEG of at most {side} by {side} pixels and {kib} KiB. Make it smaller, or choose it in \
         the web app, which converts it"
    );
    ApiError::new(ErrorCode::Invalid, text)
}

/// Lists the pictures of the account, of its pools and of the members of `pool`.
pub(crate) async fn list(cluster: &Cluster, pool: Option<PoolId>) -> Result<Vec<PictureView>, ApiError> {
    let views = cluster.pictures(pool).await?.into_iter().map(|listed| PictureView {
        subject: hex::encode(listed.subject_id),
        is_pool: listed.is_pool,
        hash: hex::encode(listed.hash),
    });
    Ok(views.collect())
}

/// Fetches the picture of a member of `pool`, of that pool, or with neither of the account. One beyond the limits counts
/// as none: a small file can claim a size whose decoding exhausts the memory.
pub(crate) async fn get(
    cluster: &Cluster,
    pool: Option<PoolId>,
    member: Option<AccountId>,
) -> Result<Option<Vec<u8>>, ApiError> {
    Ok(sanitize(&cluster.picture(pool, member).await?))
}
