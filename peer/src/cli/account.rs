//! Accounts, devices, and the cluster.

pub(super) mod guests;
mod linking;
pub(super) mod recovery;

use super::secret::{self, PasswordArgs};
use super::{Context, pools, print};
use crate::api::{ApiError, ErrorCode};
use crate::client::{Cluster, DeviceIdentity, ServerAddress, fetch_authority};
use crate::home::{DeviceSecret, KnownPool, LoginSession, Server};
use clap::{Args, Subcommand, ValueEnum};
use rockpool_peer_core::identity::DeviceKeys;
use rockpool_proto::meta::v1::{Device, DeviceType, KeyRecord};
use rockpool_seal::RecoveryKey;
use serde_json::json;
use std::path::PathBuf;
use std::sync::Arc;

// `signup`.
#[derive(Args, Debug)]
pub(super) struct SignupArgs {
    /// What you log in with
    name: String,
    /// What others see [default: NAME]
    #[arg(long, value_name = "NAME")]
    display: Option<String>,
    /// Join the pool of the invite on the first line of this file; "-" reads standard input. Some clusters make accounts only
    /// for who is invited
    #[arg(long, value_name = "FILE", value_parser = super::paths::parser())]
    invite_file: Option<PathBuf>,
    #[command(flatten)]
    device: DeviceArgs,
    #[command(flatten)]
    password: PasswordArgs,
}

// `login`.
#[derive(Args, Debug)]
pub(super) struct LoginArgs {
    /// What you log in with
    name: String,
    #[command(flatten)]
    device: DeviceArgs,
    #[command(flatten)]
    password: PasswordArgs,
}

#[derive(Args, Debug)]
pub(super) struct DeviceArgs {
    /// What this device is called [default: the host's name]
    #[arg(id = "device_name", long = "device", value_name = "NAME")]
    name: Option<String>,
    /// What this device is
    #[arg(long = "device-type", value_enum, default_value = "desktop")]
    kind: DeviceKind,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum DeviceKind {
    Desktop,
    Mobile,
    Server,
}

/// `device`.
#[derive(Subcommand, Debug)]
pub(super) enum DeviceCommand {
    /// List them
    Ls,
    /// Make this a device of your account: shows a code to confirm on one that you have
    #[command(after_help = linking::HELP)]
    Link(DeviceArgs),
    /// Let in the new device that shows this code
    #[command(after_help = linking::HELP)]
    Confirm {
        /// What "device link" shows; "-" reads standard input [default: ask]
        code: Option<String>,
        /// Don't ask whether the device is yours
        #[arg(long)]
        yes: bool,
    },
    /// Give one another name
    Rename {
        /// Its name, or its id or an unambiguous beginning of it
        device: String,
        /// The new name
        name: String,
    },
    /// Throw one out: its sessions end and it is cut off everywhere
    Revoke {
        /// Its name, or its id or an unambiguous beginning of it
        device: String,
    },
}

/// `server`.
#[derive(Subcommand, Debug)]
pub(super) enum ServerCommand {
    /// Use this cluster. The operator hands out the address
    #[command(after_help = "Example:\n  rockpool server add rockpool://node1.example.org:7400/#FINGERPRINT")]
    Add {
        /// rockpool://HOST:7400/#FINGERPRINT
        address: String,
    },
    /// Which cluster is used, and whether it answers
    Show,
}

pub(super) async fn signup(context: &Context, args: SignupArgs) -> Result<(), ApiError> {
    let cluster = Cluster::new(&context.home)?;
    if let Some(session) = context.home.session()? {
        return guests::upgrade(context, &cluster, &session, args).await;
    }
    let invite = match &args.invite_file {
        Some(file) => Some(crate::client::Invite::parse(&secret::line_from(Some(file), "the invite")?)?),
        None => None,
    };
    let password = args.password.read(true)?;
    let device = identity(&context.home.device_secret()?, args.device);
    let display = args.display.as_deref().unwrap_or(&args.name);
    let ticket = invite.as_ref().map_or(&[][..], |invite| &invite.ticket);
    let (session, pool) = cluster.sign_up(&args.name, display, &password, &device, ticket).await?;
    if let Some(invite) = &invite {
        cluster.accept(invite, Some(session.login_name.clone())).await?;
    }
    let pool = pool.map(|pool| pools::joined(context, &pool));
    welcome(context, &session, pool.as_ref(), recovery::first_key(&cluster, &password).await);
    Ok(())
}

pub(super) async fn login(context: &Context, args: LoginArgs) -> Result<(), ApiError> {
    let cluster = Cluster::new(&context.home)?;
    let password = args.password.read(false)?;
    let device = identity(&context.home.device_secret()?, args.device);
    let session = cluster.login(&args.name, &password, &device).await?;
    welcome(context, &session, None, None);
    if let Err(lack) = context.home.must_account_keys() {
        note!("To open pools, {}", lack.message);
    }
    Ok(())
}

pub(super) async fn logout(context: &Context) -> Result<(), ApiError> {
    Cluster::new(&context.home)?.logout().await?;
    context.print(&json!({ "logged_out": true }), |_| {
        say!("Logged out. Keys and history stay in {}", context.home.root().display())
    });
    Ok(())
}

pub(super) async fn whoami(context: &Context) -> Result<(), ApiError> {
    let session = context.home.must_session()?;
    let reply = Cluster::new(&context.home)?.who_am_i().await?;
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
            print::clean(&account.display_name),
            print::clean(&account.login_name),
            print::clean(&device.name)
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

pub(super) async fn device(context: &Context, command: DeviceCommand) -> Result<(), ApiError> {
    let cluster = Cluster::new(&context.home)?;
    match command {
        DeviceCommand::Link(device) => linking::link(context, &cluster, device).await?,
        DeviceCommand::Confirm { code, yes } => linking::confirm(context, &cluster, code, yes).await?,
        DeviceCommand::Ls => {
            let devices = cluster.devices().await?;
            let own = context.home.must_session()?.device_id;
            let value: Vec<_> = devices.iter().map(|device| device_json(device, &own)).collect();
            context.print(&value, |_| {
                for device in &devices {
                    let id = hex::encode(&device.device_id);
                    let state = match (device.revoked_at_us != 0, id == own) {
                        (true, _) => "  revoked",
                        (false, true) => "  this device",
                        (false, false) => "",
                    };
                    say!("{}  {}  {}{state}", &id[..12], print::clean(&device.name), device_type(device));
                }
            });
        }
        DeviceCommand::Rename { device, name } => {
            let devices = cluster.devices().await?;
            let device = find(&devices, &device)?;
            let renamed = cluster.rename_device(&device.device_id, &name).await?;
            let session = context.home.must_session()?;
            if session.device_id == hex::encode(&renamed.device_id) {
                context.home.save_session(&LoginSession { device_name: renamed.name.clone(), ..session.clone() })?;
            }
            context.print(&device_json(&renamed, &session.device_id), |_| {
                say!("It is called {} now", print::clean(&renamed.name))
            });
        }
        DeviceCommand::Revoke { device } => {
            let devices = cluster.devices().await?;
            let device = find(&devices, &device)?;
            let own = context.home.must_session()?.device_id;
            let revoked = pools::revoke_device(context, &cluster, &device.device_id).await?;
            context.print(&device_json(&revoked, &own), |_| say!("{} is thrown out", print::clean(&revoked.name)));
        }
    }
    Ok(())
}

pub(super) async fn server(context: &Context, command: ServerCommand) -> Result<(), ApiError> {
    match command {
        ServerCommand::Add { address } => add_server(context, &address.parse()?).await?,
        ServerCommand::Show => {}
    }
    let described = Cluster::new(&context.home)?.describe().await?;
    let server = context.home.must_server()?;
    let value = json!({
        "cluster_id": server.cluster_id,
        "addresses": server.addresses,
        "fingerprint": server.fingerprint,
        "version": described.version,
    });
    context.print(&value, |_| {
        say!("cluster   {} (version {})", server.cluster_id, print::clean(&described.version));
        say!("nodes     {}", print::clean(&server.addresses.join(", ")));
    });
    Ok(())
}

async fn add_server(context: &Context, address: &ServerAddress) -> Result<(), ApiError> {
    let authority_pem = fetch_authority(address).await?;
    if let Some(known) = context.home.server()?
        && known.fingerprint != address.fingerprint
        && let Some(session) = context.home.session()?
    {
        return Err(ApiError::new(
            ErrorCode::Denied,
            format!(
                "{} is logged in on another cluster here. Log out first, or give this cluster another --home",
                session.login_name
            ),
        ));
    }
    context.home.save_server(&Server {
        addresses: vec![address.address.clone()],
        fingerprint: address.fingerprint.clone(),
        authority_pem,
        cluster_id: String::new(),
    })
}

fn welcome(context: &Context, session: &LoginSession, pool: Option<&KnownPool>, key: Option<RecoveryKey>) {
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
        say!("Logged in as {} on {}.", print::clean(&session.login_name), print::clean(&session.device_name));
        pool.into_iter().for_each(pools::say_joined);
        key.iter().for_each(recovery::say_key);
    });
}

/// A home keeps one exchange key for good. Whatever replaces that key has to count on.
const EXCHANGE_KEY_NUMBER: u64 = 1;

fn identity(secret: &DeviceSecret, args: DeviceArgs) -> DeviceIdentity {
    let keys = Arc::new(DeviceKeys::from_secret(&secret.signing));
    let exchange_key = *x25519_dalek::PublicKey::from(&x25519_dalek::StaticSecret::from(secret.exchange)).as_bytes();
    DeviceIdentity {
        name: args.name.unwrap_or_else(host_name),
        kind: match args.kind {
            DeviceKind::Desktop => DeviceType::Desktop,
            DeviceKind::Mobile => DeviceType::Mobile,
            DeviceKind::Server => DeviceType::Server,
        },
        signing_key: *keys.public().as_bytes(),
        key_record: KeyRecord {
            number: EXCHANGE_KEY_NUMBER,
            exchange_key: exchange_key.to_vec().into(),
            signature: keys.sign_exchange_key(EXCHANGE_KEY_NUMBER, &exchange_key).to_vec().into(),
        },
        prove: Arc::new(move |challenge| keys.registration_proof(challenge, &exchange_key).to_vec()),
    }
}

fn host_name() -> String {
    let name = rustix::system::uname().nodename().to_string_lossy().into_owned();
    if name.is_empty() { "device".into() } else { name }
}

/// The device that a name or the beginning of an id means.
fn find<'a>(devices: &'a [Device], text: &str) -> Result<&'a Device, ApiError> {
    let live = || devices.iter().filter(|device| device.revoked_at_us == 0);
    let by_name: Vec<_> = live().filter(|device| device.name == text).collect();
    let found = if by_name.is_empty() {
        live().filter(|device| hex::encode(&device.device_id).starts_with(&text.to_ascii_lowercase())).collect()
    } else {
        by_name
    };
    match found[..] {
        [device] => Ok(device),
        [] => Err(ApiError::new(
            ErrorCode::NotFound,
            format!("no device of yours is called {text} or has an id that begins so"),
        )),
        _ => Err(ApiError::new(
            ErrorCode::Ambiguous,
            format!("{text} means several devices; give more of the id (rockpool device ls)"),
        )),
    }
}

pub(super) fn device_json(device: &Device, own: &str) -> serde_json::Value {
    let id = hex::encode(&device.device_id);
    json!({
        "this_device": id == own,
        "device_id": id,
        "device": device.name,
        "type": device_type(device),
        "created_at_us": device.created_at_us,
        "last_seen_us": device.last_seen_us,
        "revoked": device.revoked_at_us != 0,
    })
}

fn device_type(device: &Device) -> &'static str {
    match device.r#type() {
        DeviceType::Desktop => "desktop",
        DeviceType::Mobile => "mobile",
        DeviceType::Browser => "browser",
        DeviceType::Server => "server",
        DeviceType::Unspecified => "unknown",
    }
}
