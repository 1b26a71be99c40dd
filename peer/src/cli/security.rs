//! Account security commands: change the password, list logins, replace keys and delete the account.

use super::account::recovery;
use super::secret::{self, PasswordArgs};
use super::stranded::{self, Departure};
use super::{Context, print, profile};
use crate::api::ApiError;
use crate::client::cluster_of;
use clap::{Args, Subcommand};
use rockpool_device::operations::account as operations;
use rockpool_proto::meta::v1::{AccountLogin, Device};
use serde_json::json;
use std::path::PathBuf;

#[derive(Args, Debug)]
pub(super) struct ChangeArgs {
    /// Log out your other devices; they will need the new password
    #[arg(long)]
    end_others: bool,
    /// Read the old password from the first line of this file and the new one from the second; "-" reads standard input
    /// [default: ask]
    #[arg(long, value_name = "FILE", value_parser = super::paths::value_parser())]
    passwords_file: Option<PathBuf>,
}

/// Subcommands of `rockpool account`.
#[derive(Subcommand, Debug)]
pub(super) enum AccountCommand {
    /// Replace your recovery key and print the new one; asks for the password
    RecoveryKey {
        #[command(flatten)]
        password: PasswordArgs,
    },
    /// Replace your account's key: the last resort when all devices and the recovery key are lost
    ///
    /// It also gives an account from before account keys its first one.
    #[command(after_help = recovery::NEW_KEY_WARNING)]
    NewKey {
        #[command(flatten)]
        password: PasswordArgs,
        /// Do not ask for confirmation
        #[arg(long, short)]
        yes: bool,
    },
    /// Print your profile, devices, pools, logins and contacts as JSON, without secrets
    Export,
    /// Delete your account permanently; asks for the password
    #[command(after_help = DELETION_NOTICE)]
    Delete {
        #[command(flatten)]
        password: PasswordArgs,
    },
}

const DELETION_NOTICE: &str = "\
Deleted: your account, all your devices and logins, your membership in every pool, and whatever of yours still waits in
a pool's mailbox, including retractions and withdrawals.
Not deleted: messages and files that others have, and the names and public keys of your devices, by which others check who
wrote them. Nobody else can ever have your login name.";

pub(super) async fn change_password(context: &Context, args: ChangeArgs) -> Result<(), ApiError> {
    let cluster = cluster_of(&context.home)?;
    context.home.must_session()?;
    let [old, new] = secret::read_secret_and_new_password(args.passwords_file.as_deref(), "Old password: ")?;
    let ended = cluster.change_password(&old, &new, args.end_others).await?;
    context.print(&json!({ "changed": true, "ended_sessions": ended }), |_| {
        say!("The password is changed");
        match (args.end_others, ended) {
            (false, _) => say!("Your other devices stay logged in. To end that: rockpool password --end-others"),
            (true, 0) => say!("No other device was logged in"),
            (true, ended) => {
                let devices = print::plural(ended as usize, "device has", "devices have");
                say!("{ended} other {devices} to log in again");
            }
        }
    });
    Ok(())
}

pub(super) async fn run_account_command(context: &Context, command: AccountCommand) -> Result<(), ApiError> {
    match command {
        AccountCommand::RecoveryKey { password } => recovery::replace_recovery_key(context, password).await,
        AccountCommand::NewKey { password, yes } => recovery::new_account_key(context, password, yes).await,
        AccountCommand::Export => profile::export_account_data(context).await,
        AccountCommand::Delete { password } => delete(context, password).await,
    }
}

async fn delete(context: &Context, password: PasswordArgs) -> Result<(), ApiError> {
    let cluster = cluster_of(&context.home)?;
    let session = context.home.must_session()?;
    if !context.json {
        note!("This deletes the account {} for good.\n{DELETION_NOTICE}", print::sanitize_line(&session.login_name));
    }
    let stranded = stranded::deliver_or_warn(context, Departure::DeleteAccount).await;
    let password = password.read(false)?;
    operations::delete(&cluster, &password).await?;
    context.print(&stranded.add_to(json!({ "deleted": true })), |_| {
        say!("The account is deleted. This device's keys and history stay in {}", context.home.root().display());
    });
    Ok(())
}

pub(super) async fn list_logins(context: &Context) -> Result<(), ApiError> {
    let cluster = cluster_of(&context.home)?;
    let (logins, devices) = (cluster.logins().await?, cluster.devices().await?);
    let own = context.home.must_session()?.device_id;
    let device = |login: &AccountLogin| devices.iter().find(|device| device.device_id == login.device_id);
    let name = |login: &AccountLogin| device(login).map_or_else(String::new, |device: &Device| device.name.clone());
    let value = logins.iter().map(|login| {
        json!({
            "device_id": hex::encode(&login.device_id),
            "device": name(login),
            "this_device": hex::encode(&login.device_id) == own,
            "at_us": login.at_us,
            "network": login.network,
            "ended_at_us": login.ended_at_us,
        })
    });
    context.print(&value.collect::<Vec<_>>(), |_| {
        for login in &logins {
            let at = print::format_local_time(u64::try_from(login.at_us / 1_000).unwrap_or_default());
            let from = if login.network.is_empty() { "an unknown address" } else { &login.network };
            let state = match (login.ended_at_us != 0, hex::encode(&login.device_id) == own) {
                (true, _) => "  ended",
                (false, true) => "  this device",
                (false, false) => "",
            };
            say!("{at}  {}  from {}{state}", print::sanitize_line(&name(login)), print::sanitize_line(from));
        }
    });
    Ok(())
}
