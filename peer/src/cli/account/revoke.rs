//! `device revoke`: revokes a device, and leads to a new password.

use std::io::IsTerminal;
use std::path::PathBuf;

use clap::Args;
use rockpool_device::operations::account as operations;

use super::{device_json, find_device};
use crate::api::{ApiError, ErrorCode};
use crate::cli::stranded::{self, Departure, Stranded};
use crate::cli::{Context, confirm, paths, print, secret};
use crate::client::Cluster;
use crate::home::HomeFolder;
use crate::local_client;
use crate::store::Store;

#[derive(Args, Debug)]
#[command(after_help = "\
The device's logins and the passkeys that it registered end, and it erases its keys when it next reaches the cluster. A copy of \
its keys can no longer add a device or read newly saved messages. On a terminal, the command then offers to change your \
password: do that if anybody else may know it.

Files that only that device has can no longer be fetched. If you still have it, download them first.")]
pub(in crate::cli) struct RevokeArgs {
    /// The device's name, id or unique id prefix
    device: String,
    /// Also change the password: read the old one from the first line of this file and the new one from the second; "-"
    /// reads standard input
    #[arg(long, value_name = "FILE", value_parser = paths::value_parser())]
    passwords_file: Option<PathBuf>,
    /// Do not ask anything, not even before revoking this device itself
    #[arg(long, short)]
    yes: bool,
}

const OWN_DEVICE_QUESTION: &str = "That is the device you are on. It will erase its keys and can never log in again; \
without another device or your recovery key, your pools are lost. Revoke it?";

pub(super) async fn run(context: &Context, cluster: &Cluster, args: RevokeArgs) -> Result<(), ApiError> {
    let (devices, session) = (cluster.devices().await?, context.home.must_session()?);
    let device = find_device(&devices, &args.device)?;
    let is_own = hex::encode(&device.device_id) == session.device_id;
    let may_ask = !args.yes && !context.json && std::io::stdin().is_terminal();
    let read_passwords = |file| secret::read_secret_and_new_password(file, "Old password: ");
    let mut passwords = args.passwords_file.as_deref().map(|file| read_passwords(Some(file))).transpose()?;
    if is_own && passwords.is_some() {
        let text = "a revoked device can't change the password. Run `rockpool password` first; nothing was changed";
        return Err(ApiError::new(ErrorCode::Invalid, text));
    }
    let stranded =
        if is_own { stranded::deliver_or_warn(context, Departure::Revoke).await } else { Stranded::default() };
    if is_own && may_ask {
        confirm::confirm(context, OWN_DEVICE_QUESTION, false)?;
    }
    let is_older = devices
        .iter()
        .any(|it| hex::encode(&it.device_id) == session.device_id && it.created_at_us > device.created_at_us);
    // Only the other device knows what it has not handed over.
    if is_older && device.revoked_at_us == 0 && !context.json {
        note!(
            "Warning: {} may have messages, files and keys that this device lacks. If you still have it, first open each \
             pool on both until they show the same",
            print::sanitize_line(&device.name)
        );
        confirm::confirm(context, "Revoke it now?", !(may_ask && confirm::is_typed()))?;
    }
    let reload = local_client::request_daemon_reload(&context.home);
    let revoked = operations::revoke_device(cluster, &device.device_id, reload, &print::warn).await?;
    if !context.json {
        say!("{} is revoked", print::sanitize_line(&revoked.name));
    }

    let has_password = !is_own && !session.is_guest();
    let question = "Whoever has that device may know your password. Change it now?";
    if has_password && may_ask && passwords.is_none() && confirm::ask_default_yes(question) {
        passwords = Some(read_passwords(None).map_err(password_unchanged)?);
    }
    if let Some([old, new]) = &passwords {
        cluster.change_password(old, new, false).await.map_err(password_unchanged)?;
    }
    let mut value = stranded.add_to(device_json(&revoked, &session.device_id));
    value["password_changed"] = passwords.is_some().into();
    context.print(&value, |_| match (is_own, passwords.is_some()) {
        (true, _) => say!("Its keys are erased. Its history stays in {}", context.home.root().display()),
        (false, true) => say!("The password is changed. Check that the rest are yours: rockpool device ls"),
        (false, false) if has_password => say!("If it was lost or stolen, change your password now: rockpool password"),
        (false, false) => {}
    });
    Ok(())
}

fn password_unchanged(error: ApiError) -> ApiError {
    let text = format!(
        "the device is revoked, but the password is not changed ({}). Run: rockpool password",
        error.message.trim_end_matches('.')
    );
    ApiError::new(error.code, text)
}

/// Removes a revoked device's signing key from its store, which only the holder of the home's lock may open. It runs
/// after every command, so a failure is only logged.
pub(in crate::cli) fn finish_erasing_keys(home: &HomeFolder) {
    if home.revoked_device().is_ok_and(|revoked| revoked.is_some())
        && home.store_path().is_file()
        && let Ok(_lock) = home.lock_daemon()
        && let Err(error) = Store::open(&home.store_path()).and_then(Store::erase_mls_states)
    {
        tracing::warn!(%error, "the revoked device's key stays in its store");
    }
}
