//! Account operations: sign-up, guest upgrade and device management.

use rockpool_proto::DeviceId;
use rockpool_proto::meta::v1::{AccountKind, Device, DeviceType, Pool};
use rockpool_seal::RecoveryKey;
use rockpool_seal::link::LinkCode;
use rockpool_text::Pasted;
use rockpool_trust::Action;

use super::{Warn, WarnWithRemedy, parse_id};
use crate::api::{ApiError, ErrorCode, Remedy, WarningView};
use crate::client::{Cluster, DeviceIdentity, Invite, SecretUse, ServerAddress};
use crate::home::{DeviceSecret, Home, LoginSession};

#[doc(hidden)]
pub use crate::aliases::operations_account::*;

/// Builds the identity that a device with these keys presents to the cluster.
pub fn identity(secret: &DeviceSecret, name: String, kind: DeviceType) -> DeviceIdentity {
    DeviceIdentity::of(secret, name, kind)
}

/// Returns the cluster that must be added to use an invite, if any. An invite never replaces a configured cluster,
/// because the next login would send the password to the new one.
pub fn server_to_add(home: &Home, invite: &Invite) -> Result<Option<ServerAddress>, ApiError> {
    match (invite.server.as_deref().map(str::parse::<ServerAddress>).transpose()?, home.server()?) {
        (Some(named), Some(known)) if !home.fingerprints_of(&known).contains(&named.fingerprint) => {
            let error = ApiError::new(ErrorCode::Denied, "this invite is to another cluster than this device uses");
            Err(error.with_remedy(Remedy::NewDevice, ". Give it another --home"))
        }
        (_, Some(_)) => Ok(None),
        (named, None) => Ok(named),
    }
}

/// Creates an account. With an invite, also joins its pool, on the cluster and in the ledger.
pub async fn sign_up(
    cluster: &Cluster,
    login_name: &str,
    display_name: &str,
    password: &str,
    device: &DeviceIdentity,
    invite: Option<&Invite>,
) -> Result<(LoginSession, Option<Pool>), ApiError> {
    let ticket = invite.map_or(&[][..], |invite| &invite.ticket);
    let (session, pool) = cluster.sign_up(login_name, display_name, password, device, ticket).await?;
    if let Some(invite) = invite.filter(|invite| !invite.is_for_sign_up_only()) {
        cluster.accept(invite, Some(session.login_name.clone())).await?;
    }
    Ok((session, pool))
}

/// Rejects a sign-up unless the logged-in account is a guest.
pub async fn ensure_guest(cluster: &Cluster) -> Result<(), ApiError> {
    match cluster.profile().await {
        Err(error) if error.code == ErrorCode::Unavailable => return Err(error),
        // An expired guest needs the cluster's advice: logging out would not help.
        Err(error) if cluster.home().must_session()?.is_guest() => return Err(error),
        Ok(account) if account.kind() == AccountKind::Guest => return Ok(()),
        _ => {}
    }
    // Finish any interrupted conversion of a guest to a regular account. The sign-up is rejected either way.
    publish_login_name(cluster).await.ok();
    let name = cluster.home().must_session()?.login_name;
    let error = ApiError::new(ErrorCode::Denied, format!("{name} is logged in here"));
    Err(error.with_remedy(Remedy::NewDevice, ". A device belongs to one account: give the new account another --home"))
}

/// Converts a guest to a regular account, preserving its pool memberships.
pub async fn upgrade(
    cluster: &Cluster,
    login_name: &str,
    display_name: Option<&str>,
    password: &str,
    warn: Warn<'_>,
) -> Result<(), ApiError> {
    upgrade_with_remedies(cluster, login_name, display_name, password, &|warning| warn(warning.text)).await
}

pub(crate) async fn upgrade_with_remedies(
    cluster: &Cluster,
    login_name: &str,
    display_name: Option<&str>,
    password: &str,
    warn: WarnWithRemedy<'_>,
) -> Result<(), ApiError> {
    if let Some(name) = display_name {
        cluster.rename_account(name).await?;
    }
    cluster.upgrade_guest(login_name, password).await?;
    if let Err(error) = publish_login_name(cluster).await {
        warn(
            WarningView::from(error)
                .in_context(|why| format!("Some pools still list you as a guest ({why}). Run this again to tell them")),
        );
    }
    Ok(())
}

/// Writes the login name into each ledger that lacks it.
async fn publish_login_name(cluster: &Cluster) -> Result<(), ApiError> {
    let (name, mut outcome) = (cluster.home().must_session()?.login_name, Ok(()));
    for pool in cluster.pools().await? {
        let pool = parse_id(&hex::encode(pool.pool_id))?;
        outcome = outcome.and(cluster.act(pool, Action::Name(name.clone())).await.map(drop));
    }
    outcome
}

/// Leaves every pool and deletes the account for good.
pub async fn delete(cluster: &Cluster, password: &str) -> Result<(), ApiError> {
    // Leaving pools is irreversible, so verify the password first.
    cluster.change_password(password, password, false).await?;
    cluster.leave_all_ledgers().await?;
    cluster.delete_account(password).await
}

/// Finds a recovery key in typed or pasted text.
pub fn parse_recovery_key(typed: &str) -> Result<RecoveryKey, ApiError> {
    let text = "that is not a recovery key, or it has a typo: one has eight groups of four characters. Try again";
    find_code(typed, 8, RecoveryKey::parse).ok_or_else(|| ApiError::new(ErrorCode::Invalid, text))
}

/// Finds a device link code in typed or pasted text.
pub fn parse_link_code(typed: &str) -> Result<LinkCode, ApiError> {
    let text = "that is not a code, or it has a typo: one has three groups of four characters. Try again";
    find_code(typed, 3, LinkCode::parse).ok_or_else(|| ApiError::new(ErrorCode::Invalid, text))
}

/// Returns the only code of `groups` groups in a text that `parse` accepts.
fn find_code<T>(typed: &str, groups: usize, parse: impl Fn(&str) -> Option<T>) -> Option<T> {
    parse(typed).or_else(|| {
        let mut found = Pasted::new(typed).grouped_codes(groups).into_iter().filter_map(|code| parse(&code));
        found.next().filter(|_| found.next().is_none())
    })
}

/// Renames a device, and updates the stored session if it is this one.
pub async fn rename_device(cluster: &Cluster, id: &[u8], name: &str) -> Result<Device, ApiError> {
    let (renamed, home) = (cluster.rename_device(id, name).await?, cluster.home());
    let _held = home.lock_session().await?;
    let session = home.must_session()?;
    if session.device_id == hex::encode(&renamed.device_id) {
        home.save_session(&LoginSession { device_name: renamed.name.clone(), ..session })?;
    }
    Ok(renamed)
}

/// Revokes a device in two places: on the cluster, which is fast, and in every pool's ledger, which the cluster cannot
/// undo. It also rotates the account's secret. `reload` notifies the open pool. If the device revokes itself, `reload`
/// runs before the cluster disconnects the pool, and the device then erases its keys.
pub async fn revoke_device(
    cluster: &Cluster,
    id: &[u8],
    reload: impl Future<Output = ()>,
    warn: Warn<'_>,
) -> Result<Device, ApiError> {
    revoke_device_with_remedies(cluster, id, reload, &|warning| warn(warning.text)).await
}

/// Returns how the names of a device's further devices end, which have their homes inside its own.
#[doc(hidden)]
pub fn further_device_suffix(device_id: &str) -> String {
    format!(" (mirror of {device_id:.12})")
}

/// Revokes a device and its further devices, since whoever has its disk has theirs.
pub(crate) async fn revoke_device_with_remedies(
    cluster: &Cluster,
    id: &[u8],
    reload: impl Future<Output = ()>,
    warn: WarnWithRemedy<'_>,
) -> Result<Device, ApiError> {
    let (suffix, own) = (further_device_suffix(&hex::encode(id)), cluster.home().must_session()?.device_id);
    // A thief's device goes first, and this one last, since it signs the others.
    if hex::encode(id) == own {
        revoke_further_devices(cluster, &suffix, &own, warn).await?;
        return revoke_one_device(cluster, id, reload, warn).await;
    }
    let revoked = revoke_one_device(cluster, id, reload, warn).await?;
    if let Err(error) = revoke_further_devices(cluster, &suffix, &own, warn).await {
        warn(
            WarningView::from(error)
                .in_context(|why| format!("If a device's name ends in{suffix}, revoke it too ({why})")),
        );
    }
    Ok(revoked)
}

async fn revoke_further_devices(
    cluster: &Cluster,
    suffix: &str,
    own: &str,
    warn: WarnWithRemedy<'_>,
) -> Result<(), ApiError> {
    for other in cluster.devices().await?.iter().filter(|it| it.revoked_at_us == 0 && it.name.ends_with(suffix)) {
        if other.r#type() == DeviceType::Server && hex::encode(&other.device_id) != own {
            revoke_one_device(cluster, &other.device_id, async {}, warn).await?;
            let name = rockpool_peer_core::names::sanitize_for_display(&other.name);
            warn(format!("{name} is on the same machine, and is revoked too").into());
        }
    }
    Ok(())
}

async fn revoke_one_device(
    cluster: &Cluster,
    id: &[u8],
    reload: impl Future<Output = ()>,
    warn: WarnWithRemedy<'_>,
) -> Result<Device, ApiError> {
    let device = DeviceId::try_from(id).map_err(|error| ApiError::new(ErrorCode::Damaged, error.to_string()))?;
    let (home, account) = (cluster.home(), cluster.home().account_id()?);
    let is_own = home.must_session()?.device_id == device.to_string();
    // A device that revokes itself needs its session until the ledgers are updated.
    if !is_own {
        cluster.revoke_device(id).await?;
        // Any device with the account's key rotates before it next uses the secret, so this need not succeed.
        if home.account_secret(account)?.is_some()
            && let Err(error) = cluster.sync_secrets(SecretUse::Write).await
        {
            tracing::warn!(%error, "the account's secret is not rotated yet");
        }
    }
    for (pool, error) in cluster.revoke_in_pools(device).await? {
        let outcome = "The members refuse it already, and your next device that opens the pool signs the revocation";
        warn(
            WarningView::from(error)
                .in_context(|why| format!("The ledger of {pool} is not updated ({why}). {outcome}")),
        );
    }
    reload.await;
    let revoked = cluster.revoke_device(id).await?;
    if is_own {
        home.erase_keys(account, device)?;
    }
    Ok(revoked)
}

/// Returns the display name of a device's type.
pub fn device_type(device: &Device) -> &'static str {
    match device.r#type() {
        DeviceType::Desktop => "desktop",
        DeviceType::Mobile => "mobile",
        DeviceType::Browser => "browser",
        DeviceType::Server => "server",
        DeviceType::Unspecified => "unknown",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn recovery_key_is_found_in_what_was_copied_with_it() {
        let [key, other] = [7, 9].map(|byte| RecoveryKey::new([byte; 31]).text());
        for text in [
            format!("Your recovery key:  {key}\n\nWrite it down: it is not shown again."),
            format!("\u{feff}“{}”.", key.replace('-', " – ")),
            format!("> {}\r\n> {}", &key[..22], &key[22..]),
        ] {
            assert_eq!(parse_recovery_key(&text).map(|it| it.text()).as_ref(), Ok(&key), "{text}");
        }
        assert!(parse_recovery_key(&format!("old: {other} new: {key}")).is_err());
        assert!(parse_link_code(&key).is_err());
    }
}
