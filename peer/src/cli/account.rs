//! Commands for signing up, logging in, managing devices and choosing the cluster.

pub(super) mod guests;
pub(super) mod linking;
pub(super) mod recovery;
pub(super) mod revoke;

use super::secret::PasswordArgs;
use super::stranded::{self, Departure};
use super::{Context, pasted, pools, print};
use crate::api::{ApiError, ErrorCode};
use crate::client::{Cluster, DeviceIdentity, GivenAddress, Invite, add_server, cluster_of, host_name};
use crate::home::{DeviceSecret, KnownPool, LoginSession};
use clap::{Args, Subcommand, ValueEnum};
use rockpool_device::operations::account::{self as operations, device_type};
use rockpool_device::operations::device_names;
use rockpool_device::operations::export::device_json;
use rockpool_proto::meta::v1::{Device, DeviceType};
use rockpool_seal::RecoveryKey;
use serde_json::json;
use std::path::PathBuf;

#[derive(Args, Debug)]
pub(super) struct SignupArgs {
    /// Your login name
    name: String,
    /// Your display name [default: the login name]
    #[arg(long, value_name = "NAME")]
    display: Option<String>,
    /// Also join a pool, with the invite in this file; "-" reads standard input. A device without a cluster takes the
    /// invite's. Some clusters require an invite
    #[arg(long, value_name = "FILE", value_parser = super::paths::value_parser())]
    invite_file: Option<PathBuf>,
    #[command(flatten)]
    device: DeviceArgs,
    #[command(flatten)]
    password: PasswordArgs,
}

#[derive(Args, Debug)]
pub(super) struct LoginArgs {
    /// Your login name
    name: String,
    #[command(flatten)]
    device: DeviceArgs,
    #[command(flatten)]
    password: PasswordArgs,
}

#[derive(Args, Debug)]
pub(super) struct DeviceArgs {
    /// This device's name [default: the host name]
    #[arg(id = "device_name", long = "device", value_name = "NAME")]
    name: Option<String>,
    /// This device's type
    #[arg(long = "device-type", value_enum, default_value = "desktop")]
    kind: DeviceKind,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum DeviceKind {
    Desktop,
    Mobile,
    Server,
}

/// Subcommands of `rockpool device`.
#[derive(Subcommand, Debug)]
pub(super) enum DeviceCommand {
    /// List your devices
    Ls,
    /// Add this device to your account; shows a code to confirm on an existing device
    #[command(after_help = linking::HELP)]
    Link(DeviceArgs),
    /// Approve the new device that shows this code
    #[command(after_help = linking::HELP)]
    Confirm {
        /// The code that `device link` shows; "-" reads standard input [default: ask]
        code: Option<String>,
        /// Don't ask whether the device is yours
        #[arg(long, short)]
        yes: bool,
    },
    /// Rename a device
    Rename {
        /// The device's name, id or unique id prefix
        device: String,
        /// The new name
        name: String,
    },
    /// Revoke a device: end its logins and disconnect it everywhere
    Revoke(revoke::RevokeArgs),
}

/// Subcommands of `rockpool server`.
#[derive(Subcommand, Debug)]
pub(super) enum ServerCommand {
    /// Use the cluster at this address, which its operator gives you
    ///
    /// The node must present the CA certificate with the fingerprint in the address. For an https:// address, the
    /// site's certificate vouches for that fingerprint.
    #[command(after_help = "Example:\n  rockpool server add rockpool://node1.example.org:7400/#FINGERPRINT")]
    Add {
        /// The cluster's address, as https://HOST or rockpool://HOST:7400/#FINGERPRINT, or an invite; "-" reads standard input
        address: String,
    },
    /// Show the cluster and its nodes, and whether it is reachable
    Show,
}

pub(super) async fn signup(context: &Context, args: SignupArgs) -> Result<(), ApiError> {
    if context.home.session()?.is_some() {
        return guests::upgrade_guest_account(context, &cluster_of(&context.home)?, args).await;
    }
    let read_invite = |file| pasted::from_file(Some(file), "the invite", Invite::parse);
    let invite = args.invite_file.as_deref().map(read_invite).transpose()?;
    let cluster = match &invite {
        Some(invite) => guests::cluster_of_invite(context, invite).await?,
        None => cluster_of(&context.home)?,
    };
    if let Some(invite) = &invite {
        guests::describe_before_prompting(context, &cluster, invite).await?;
    }
    let password = args.password.read(true)?;
    let device = device_identity(&context.home.device_secret()?, args.device);
    let display = args.display.as_deref().unwrap_or(&args.name);
    let (session, pool) =
        operations::sign_up(&cluster, &args.name, display, &password, &device, invite.as_ref()).await?;
    let pool = pool.map(|pool| pools::record_joined_pool(context, &pool));
    print_login(context, &session, pool.as_ref(), recovery::create_first_recovery_key(&cluster, &password).await);
    Ok(())
}

pub(super) async fn login(context: &Context, args: LoginArgs) -> Result<(), ApiError> {
    let cluster = cluster_of(&context.home)?;
    let password = args.password.read(false)?;
    let device = device_identity(&context.home.device_secret()?, args.device);
    let session = cluster.login(&args.name, &password, &device).await?;
    print_new_login(context, &cluster, session).await;
    if let Err(lack) = context.home.must_account_keys() {
        note!("To open pools, {}", lack.message);
    }
    Ok(())
}

pub(super) async fn logout(context: &Context) -> Result<(), ApiError> {
    let stranded = stranded::deliver_or_warn(context, Departure::LogOut).await;
    cluster_of(&context.home)?.logout().await?;
    super::mirror_devices::warn_of_remaining(&context.home, None);
    context.print(&stranded.add_to(json!({ "logged_out": true })), |_| {
        say!("Logged out. Keys and history stay in {}", context.home.root().display())
    });
    Ok(())
}

pub(super) async fn whoami(context: &Context) -> Result<(), ApiError> {
    let session = context.home.must_session()?;
    let reply = cluster_of(&context.home)?.who_am_i().await?;
    let account = reply.account.unwrap_or_default();
    let device = reply.device.unwrap_or_default();
    let value = json!({
        "account_id": hex::encode(&account.account_id),
        "login_name": account.login_name,
        "display_name": account.display_name,
        "device_id": hex::encode(&device.device_id),
        "device": device.name,
    });
    context.print(&value, |_| {
        say!(
            "{} ({}) on {}",
            print::sanitize_line(&account.display_name),
            print::sanitize_line(&account.login_name),
            print::sanitize_line(&device.name)
        );
    });
    if device.name != session.device_name || account.display_name != session.display_name {
        context.home.save_session(&LoginSession {
            device_name: device.name,
            display_name: account.display_name,
            ..context.home.must_session()?
        })?;
    }
    Ok(())
}

pub(super) async fn run_device_command(context: &Context, command: DeviceCommand) -> Result<(), ApiError> {
    let cluster = cluster_of(&context.home)?;
    match command {
        DeviceCommand::Link(device) => linking::link_this_device(context, &cluster, device).await?,
        DeviceCommand::Confirm { code, yes } => linking::confirm_new_device(context, &cluster, code, yes).await?,
        DeviceCommand::Ls => {
            let devices = cluster.devices().await?;
            let own = context.home.must_session()?.device_id;
            let value: Vec<_> = devices.iter().map(|device| device_json(device, &own)).collect();
            context.print(&value, |_| {
                for device in &devices {
                    let id = hex::encode(&device.device_id);
                    let state = match (device.revoked_at_us != 0, id == own) {
                        (true, _) => "  revoked".to_owned(),
                        (false, true) => "  this device".to_owned(),
                        (false, false) => match u64::try_from(device.last_seen_us / 1_000) {
                            Ok(ms @ 1..) => format!("  last seen {}", print::format_local_time(ms)),
                            _ => String::new(),
                        },
                    };
                    say!("{}  {}  {}{state}", &id[..12], print::sanitize_line(&device.name), device_type(device));
                }
            });
        }
        DeviceCommand::Rename { device, name } => {
            let devices = cluster.devices().await?;
            let device = find_device(&devices, &device)?;
            let renamed = operations::rename_device(&cluster, &device.device_id, &name).await?;
            let session = context.home.must_session()?;
            context.print(&device_json(&renamed, &session.device_id), |_| {
                say!("The device is now named {}", print::sanitize_line(&renamed.name))
            });
        }
        DeviceCommand::Revoke(args) => revoke::run(context, &cluster, args).await?,
    }
    Ok(())
}

pub(super) async fn run_server_command(context: &Context, command: ServerCommand) -> Result<(), ApiError> {
    match command {
        ServerCommand::Add { address } => {
            let given: GivenAddress = pasted::from_argument(Some(&address), "the address", str::parse)?;
            add_server(&context.home, &given.resolve().await?).await?;
        }
        ServerCommand::Show => {}
    }
    let described = cluster_of(&context.home)?.describe().await?;
    let server = context.home.must_server()?;
    let value = json!({
        "cluster_id": server.cluster_id,
        "addresses": server.addresses,
        "fingerprint": server.fingerprint,
        "version": described.version,
    });
    context.print(&value, |_| {
        say!("cluster   {} (version {})", server.cluster_id, print::sanitize_line(&described.version));
        say!("nodes     {}", print::sanitize_line(&server.addresses.join(", ")));
    });
    Ok(())
}

/// Prints a login to an existing account, after numbering a default device name that another of its devices has.
async fn print_new_login(context: &Context, cluster: &Cluster, session: LoginSession) {
    // The pool may have been closed for lack of this login.
    if context.home.ending().is_some_and(|it| it.reason.is_some() && it.read) {
        context.home.set_ending(None);
    }
    print_login(context, &device_names::make_distinct(cluster, session, &host_name()).await, None, None);
}

fn print_login(context: &Context, session: &LoginSession, pool: Option<&KnownPool>, key: Option<RecoveryKey>) {
    let mut value = json!({
        "account_id": session.account_id,
        "login_name": session.login_name,
        "display_name": session.display_name,
        "device_id": session.device_id,
        "device": session.device_name,
    });
    if let Some(key) = &key {
        value["recovery_key"] = json!(key.text());
    }
    if let Some(pool) = pool {
        value["pool"] = json!(pool);
    }
    context.print(&value, |_| {
        say!(
            "Logged in as {} on {}.",
            print::sanitize_line(&session.login_name),
            print::sanitize_line(&session.device_name)
        );
        pool.into_iter().for_each(pools::print_joined);
        key.iter().for_each(recovery::print_recovery_key);
    });
}

fn device_identity(secret: &DeviceSecret, args: DeviceArgs) -> DeviceIdentity {
    let kind = match args.kind {
        DeviceKind::Desktop => DeviceType::Desktop,
        DeviceKind::Mobile => DeviceType::Mobile,
        DeviceKind::Server => DeviceType::Server,
    };
    operations::identity(secret, args.name.unwrap_or_else(host_name), kind)
}

/// Finds an unrevoked device by name or id prefix.
fn find_device<'a>(devices: &'a [Device], text: &str) -> Result<&'a Device, ApiError> {
    let live = || devices.iter().filter(|device| device.revoked_at_us == 0);
    let by_name = rockpool_text::best_matches(text, live(), |device| &device.name);
    let found = if by_name.is_empty() {
        live().filter(|device| hex::encode(&device.device_id).starts_with(&text.to_ascii_lowercase())).collect()
    } else {
        by_name
    };
    match found[..] {
        [device] => Ok(device),
        [] => Err(ApiError::new(
            ErrorCode::NotFound,
            format!("no device of yours is called {text} or has that id prefix"),
        )),
        _ => Err(ApiError::new(
            ErrorCode::Ambiguous,
            format!("{text} matches several devices; give more of the id (rockpool device ls)"),
        )),
    }
}
