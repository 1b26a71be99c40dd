//! Handlers for requests about how pools and people appear: invite previews, names, pictures and the pool's log.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::Deserialize;

use super::reply::{ServerReply, ServerValue};
use super::request_context::RequestContext;
use crate::api::ApiError;
use crate::operations::{invites, parse_id, pictures, pool_changes, pool_log};

/// Ids are in hex, and pictures are JPEG in base64.
#[derive(Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(tag = "kind", rename_all = "snake_case")]
#[cfg_attr(test, ts(rename = "PeopleRequest"))]
pub(super) enum Request {
    /// Describes an invite without using it. Needs no login.
    PreviewInvite {
        invite: String,
    },
    RenamePool {
        pool: String,
        name: String,
    },
    DeletePool {
        pool: String,
    },
    PoolLog {
        pool: String,
    },
    /// Lists the pictures of the account, of its pools and of the members of `pool`.
    Pictures {
        pool: Option<String>,
    },
    /// Returns the picture of a member of `pool`, of that pool, or with neither of the account.
    Picture {
        pool: Option<String>,
        account: Option<String>,
    },
    /// Sets or removes a pool's picture, or without `pool` the account's.
    SetPicture {
        pool: Option<String>,
        jpeg: Option<String>,
    },
}

pub(super) async fn handle_request(context: &RequestContext, request: Request) -> Result<ServerReply, ApiError> {
    let (cluster, warn) = (|| context.host.cluster(), &|text: String| context.warn(text));
    match request {
        Request::PreviewInvite { invite } => {
            let invite = context.parse_invite_and_add_cluster(&invite).await?;
            return Ok(ServerValue::InvitePreview(invites::preview(&cluster()?, &invite).await?).into());
        }
        Request::RenamePool { pool, name } => {
            pool_changes::rename(&cluster()?, parse_id(&pool)?, &name, warn).await?;
            context.reload_open_pool().await;
        }
        Request::DeletePool { pool } => {
            let deleted = pool_changes::delete(&cluster()?, parse_id(&pool)?, warn).await;
            // Also after a failure, which may have come after some removals.
            context.reload_open_pool().await;
            deleted?;
            if context.open_pool_status().await.is_some_and(|status| status.pool_id == pool) {
                context.close_open_pool().await;
            }
        }
        Request::PoolLog { pool } => {
            return Ok(ServerValue::PoolLog(pool_log::read(&cluster()?, parse_id(&pool)?, warn).await?).into());
        }
        Request::Pictures { pool } => {
            return Ok(ServerValue::Pictures(pictures::list(&cluster()?, optional_id(pool)?).await?).into());
        }
        Request::Picture { pool, account } => {
            let jpeg = pictures::get(&cluster()?, optional_id(pool)?, optional_id(account)?).await?;
            return Ok(ServerValue::Picture(jpeg.map(|jpeg| STANDARD.encode(jpeg))).into());
        }
        Request::SetPicture { pool, jpeg } => {
            let jpeg =
                jpeg.map(|text| STANDARD.decode(text)).transpose().map_err(|_| pictures::unfit_picture_error())?;
            pictures::set(&cluster()?, optional_id(pool)?, jpeg.as_deref()).await?;
        }
    }
    Ok(ServerReply::Done)
}

fn optional_id<Id: for<'a> TryFrom<&'a [u8]>>(text: Option<String>) -> Result<Option<Id>, ApiError> {
    text.map(|text| parse_id::<Id>(&text)).transpose()
}
