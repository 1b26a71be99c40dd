//! Creates invites with the link that works in browsers and in the program, and describes one before it is used.

use std::time::Duration;

use rockpool_proto::PoolId;
use serde::Serialize;

use crate::api::{ApiError, PersonView};
use crate::client::{Cluster, Invite, ServerAddress};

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
    let described = cluster.describe().await?;
    let site = Some(described.web_url).filter(|url| !url.is_empty());
    let (mut invite, expires_at_us) = cluster.make_invite(pool, uses, ttl).await?;
    if let Some(address) = address_for_newcomers(&described.addresses, site.as_deref()) {
        let fingerprint = cluster.home().must_server()?.fingerprint;
        invite.server = Some(ServerAddress { address: address.clone(), fingerprint }.to_string());
    }
    invite.accounts_only = !cluster.stored_ledger(pool)?.rules().admits_guests;
    Ok(CreatedInvite { web_link: site.map(|url| invite.web_link(&url)), invite, expires_at_us })
}

/// Returns the address that the site shares, or else that of the node that has just answered. A stored one may be down.
fn address_for_newcomers<'a>(addresses: &'a [String], site: Option<&str>) -> Option<&'a String> {
    let host = site.and_then(|site| site.split('/').nth(2)).unwrap_or_default();
    addresses.iter().find(|it| *it == host || it.strip_suffix(":443") == Some(host)).or(addresses.first())
}

/// What an invite is for. Only a member can verify it.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[non_exhaustive]
pub struct InvitePreview {
    /// The pool's name.
    pub pool: String,
    /// 0 for an operator's invite, which leads to no pool.
    pub members: u32,
    /// `None` if this account is in the pool already.
    pub inviter: Option<PersonView>,
    /// Whether the invite can be used without an account.
    pub admits_guests: bool,
}

/// Describes an invite without using it, and fails if it no longer works. Returns `None` if the node is too old to say.
pub async fn preview(cluster: &Cluster, invite: &Invite) -> Result<Option<InvitePreview>, ApiError> {
    let known = if cluster.home().session()?.is_some() { cluster.home().known_pools()? } else { Vec::new() };
    // A member may open a used-up invite again.
    if let Some(pool) = known.into_iter().find(|known| known.pool_id == invite.pool.to_string()) {
        return Ok(Some(InvitePreview { pool: pool.name, members: pool.members, inviter: None, admits_guests: false }));
    }
    Ok(cluster.preview_invite(&invite.ticket).await?.map(|reply| InvitePreview {
        pool: reply.pool_name,
        members: reply.member_count,
        inviter: Some(PersonView { login_name: reply.inviter_login_name, name: reply.inviter_display_name }),
        admits_guests: reply.admits_guests,
    }))
}
