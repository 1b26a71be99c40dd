//! Account recovery after losing devices or the password: by recovery key, or as a last resort with a new account key.

use std::path::PathBuf;

use clap::Args;
use rockpool_device::operations::account::parse_recovery_key;
use rockpool_seal::RecoveryKey;
use serde_json::json;

use super::{DeviceArgs, device_identity, print_new_login};
use crate::api::ApiError;
use crate::cli::confirm::confirm;
use crate::cli::secret::{self, PasswordArgs};
use crate::cli::{Context, paths, print};
use crate::client::{Cluster, cluster_of};

#[derive(Args, Debug)]
#[command(
    after_help = "Asks for the recovery key and a new password, and restores the account's key on this device. All other logins \
and all passkeys end. Revoke the devices that you have lost.\n\n\
If you still have another device, use `rockpool device link` instead. If you only have the password, use \
`rockpool login NAME` and then `rockpool account new-key`."
)]
pub(in crate::cli) struct RecoverArgs {
    /// Read the recovery key from the first line of this file and the new password from the second; "-" reads standard input
    /// [default: ask]
    #[arg(long, value_name = "FILE", value_parser = paths::value_parser())]
    secrets_file: Option<PathBuf>,
    #[command(flatten)]
    device: DeviceArgs,
}

pub(in crate::cli) const NEW_KEY_WARNING: &str = "\
If your account has a key already: your other devices are revoked, your recovery key and saved messages are lost, each of your
pools has to remove you (an owner by vote) and invite you again, and everybody who knows you is warned that your key has changed.";

pub(in crate::cli) async fn recover(context: &Context, args: RecoverArgs) -> Result<(), ApiError> {
    let cluster = cluster_of(&context.home)?;
    let [key, password] = secret::read_secret_and_new_password(args.secrets_file.as_deref(), "Recovery key: ")?;
    let key = parse_recovery_key(&key)?;
    let device = device_identity(&context.home.device_secret()?, args.device);
    print_new_login(context, &cluster, cluster.recover(&key, &password, &device).await?).await;
    note!(
        "The password is changed. Revoke any devices that you have lost: rockpool device ls, rockpool device revoke NAME"
    );
    Ok(())
}

/// Creates a new account's first recovery key. A failure only prints a warning, since the account already exists.
pub(super) async fn create_first_recovery_key(cluster: &Cluster, password: &str) -> Option<RecoveryKey> {
    let complain = |error: &ApiError| {
        note!(
            "You have no recovery key yet ({}). Run: rockpool account recovery-key",
            print::sanitize_line(&error.message)
        );
    };
    cluster.new_recovery_key(password).await.inspect_err(complain).ok()
}

pub(in crate::cli) async fn replace_recovery_key(context: &Context, password: PasswordArgs) -> Result<(), ApiError> {
    let cluster = cluster_of(&context.home)?;
    cluster.account_keys().await?;
    let key = cluster.new_recovery_key(&password.read(false)?).await?;
    context.print(&json!({ "recovery_key": key.text() }), |_| {
        say!("Any earlier recovery key no longer works.");
        print_recovery_key(&key);
    });
    Ok(())
}

pub(in crate::cli) async fn new_account_key(
    context: &Context,
    password: PasswordArgs,
    yes: bool,
) -> Result<(), ApiError> {
    let cluster = cluster_of(&context.home)?;
    context.home.must_session()?;
    confirm(context, &format!("{NEW_KEY_WARNING}\nMake a new key?"), yes)?;
    let (key, revoked) = cluster.new_account_key(&password.read(false)?).await?;
    context.print(&json!({ "recovery_key": key.text(), "revoked_devices": revoked }), |_| {
        say!("Your account has a new key. Devices revoked: {revoked}. Others get the key by: rockpool device link");
        print_recovery_key(&key);
    });
    Ok(())
}

pub(super) fn print_recovery_key(key: &RecoveryKey) {
    say!("\nYour recovery key:  {}\n", key.text());
    say!(
        "Write it down: it is not shown again. With it, \"rockpool recover\" brings your account back when devices and"
    );
    say!("password are lost. Whoever has it can do the same.");
}
