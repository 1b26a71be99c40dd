//! Creates invites with the link that works in browsers and in the program.

use std::time::Duration;

use rockpool_proto::PoolId;

use crate::api::ApiError;
use crate::client::{Cluster, Invite};

/// An invite that was just created.
#[non_exhaustive]
pub struct CreatedInvite {
    pub invite: Invite,
    /// The link for browsers and the program, if the cluster serves the web app.
    pub web_link: Option<String>,
    /// The expiry, in microseconds since 1970 UTC.
    pub expires_at_us: i64,
}

/// Creates an invite to a pool.
pub async fn create(cluster: &Cluster, pool: PoolId, uses: u32, ttl: Duration) -> Result<CreatedInvite, ApiError> {
    let site = Some(cluster.describe().await?.web_url).filter(|url| !url.is_empty());
    let (mut invite, expires_at_us) = cluster.make_invite(pool, uses, ttl).await?;
    invite.accounts_only = !cluster.stored_ledger(pool)?.rules().admits_guests;
    Ok(CreatedInvite { web_link: site.map(|url| invite.web_link(&url)), invite, expires_at_us })
}
