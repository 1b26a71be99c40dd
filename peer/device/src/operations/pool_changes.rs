//! Renaming and deleting a pool, in ways that devices and nodes of earlier releases can follow.

use rockpool_peer_core::names::is_invisible;
use rockpool_proto::PoolId;
use rockpool_proto::limits::{DISPLAY_NAME_CHARS_MAX, NAME_BRACKETS};

use super::{Warn, parse_id, pools};
use crate::api::{ApiError, ErrorCode, Remedy};
use crate::client::Cluster;

/// Renames a pool, and returns the name as it was stored. Owners only.
pub async fn rename(cluster: &Cluster, pool: PoolId, name: &str, warn: Warn<'_>) -> Result<String, ApiError> {
    let name = validate_name(name)?;
    if !cluster.has_ledger(pool).await? {
        let error = ApiError::new(ErrorCode::Invalid, "a pool of the first release cannot be renamed");
        return Err(error.with_remedy(Remedy::UpgradePool, ". Its owner can run: rockpool pool upgrade POOL"));
    }
    cluster.commit_rename(pool, name).await?;
    pools::cache_name(cluster.home(), pool, name, warn);
    Ok(name.to_owned())
}

fn validate_name(typed: &str) -> Result<&str, ApiError> {
    let name = rockpool_text::trim(typed);
    // Some scripts and many emoji need the zero-width joiners.
    let is_joiner = |c: char| matches!(c, '\u{200c}' | '\u{200d}');
    let text = if name.chars().all(|c| c.is_whitespace() || is_joiner(c)) {
        "the pool's name is empty. Give it at least one visible character".to_owned()
    } else if name.chars().count() > DISPLAY_NAME_CHARS_MAX {
        format!("the pool's name has {} characters. Use at most {DISPLAY_NAME_CHARS_MAX}", name.chars().count())
    } else if name.chars().any(|c| c.is_control() || (is_invisible(c) && !is_joiner(c))) {
        "the pool's name contains invisible or control characters. Leave them out".to_owned()
    } else if let Some(bracket) = name.chars().find(|c| NAME_BRACKETS.contains(*c)) {
        format!("the pool's name can't contain {bracket}. Leave it out, or use ( and )")
    } else {
        return Ok(name);
    };
    Err(ApiError::new(ErrorCode::Invalid, text))
}

/// Deletes a pool, as its only owner: ends its invites, removes every member and leaves. The cluster deletes a pool that
/// has no members. After an interruption, a second call does the rest.
pub async fn delete(cluster: &Cluster, pool: PoolId, warn: Warn<'_>) -> Result<(), ApiError> {
    let mut owners = pools::members(cluster, pool).await?;
    owners.retain(|member| member.role == "owner");
    if !owners.iter().any(|owner| owner.me) {
        return Err(ApiError::new(ErrorCode::Denied, "only a pool's owner can delete it. You can leave it instead"));
    }
    if let Some(other) = owners.iter().find(|owner| !owner.me) {
        let text = format!("{} owns this pool too. Ask them to leave it or to give up that role", other.login_name);
        return Err(ApiError::new(ErrorCode::Denied, text));
    }
    // Invites end first, so that nobody joins after the members are listed.
    for invite in cluster.invites(&pool.0).await? {
        pools::end_invite(cluster, pool, &invite.invite_id).await?;
    }
    for member in pools::members(cluster, pool).await? {
        if !member.me && member.role != "banned" {
            pools::remove(cluster, pool, parse_id(&member.account_id)?).await?;
        }
    }
    pools::leave(cluster, pool, warn).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn name_is_trimmed_and_must_be_visible() {
        assert_eq!(validate_name("\u{feff} Summer trip\r\n"), Ok("Summer trip"));
        assert!(validate_name("\u{1f468}\u{200d}\u{1f467}").is_ok());
        for bad in [" ", "\u{200d}", "a\nb", "a\u{202e}b", "reef [2]", "x".repeat(51).as_str()] {
            assert!(validate_name(bad).is_err(), "{bad:?}");
        }
    }
}
