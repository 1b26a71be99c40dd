//! `join`: from an invite to a pool in one step, as a guest where nobody is logged in. And a guest who signs up.

use std::io::IsTerminal;

use clap::Args;
use rockpool_proto::PoolId;
use rockpool_proto::meta::v1::{Account, AccountKind};
use rockpool_trust::Act;

use super::{DeviceArgs, SignupArgs, add_server, identity, recovery, welcome};
use crate::api::{ApiError, ErrorCode};
use crate::cli::{Context, known_pools, local, pools, print, secret};
use crate::client::{Cluster, Invite, ServerAddress};
use crate::home::LoginSession;

// `join`.
#[derive(Args, Debug)]
#[command(
    after_help = "Examples:\n  rockpool join                       asks for the invite, and for your name\n  wl-paste | rockpool join - --as Gus\n\n\
A guest needs no password, and stays for a while only. \"rockpool signup NAME\" makes it for good."
)]
pub(in crate::cli) struct JoinArgs {
    /// The invite's link; "-" reads standard input, where other users of this host can't see it [default: ask]
    invite: Option<String>,
    /// What others call you, as a guest [default: ask]
    #[arg(long = "as", value_name = "NAME")]
    name: Option<String>,
    #[command(flatten)]
    device: DeviceArgs,
}

pub(in crate::cli) async fn join(context: &Context, args: JoinArgs) -> Result<(), ApiError> {
    let invite = Invite::parse(&secret::given_or_asked(args.invite, "the invite")?)?;
    if let Some(address) = invite.server.as_deref().map(str::parse::<ServerAddress>).transpose()? {
        know_cluster(context, &address).await?;
    }
    let cluster = Cluster::new(&context.home)?;
    let pool = match context.home.session()? {
        Some(session) => {
            if args.name.is_some_and(|name| name != session.display_name) {
                note!("You are logged in, and join as {}.", print::clean(&session.display_name));
            }
            cluster.join_by(&invite).await?
        }
        None => {
            if args.name.is_none() && !std::io::stdin().is_terminal() {
                return Err(ApiError::new(
                    ErrorCode::Invalid,
                    "nobody is logged in here. To come as a guest, add: --as NAME",
                ));
            }
            let name = secret::given_or_asked(args.name, "your name, as others will see it")?;
            let device = identity(&context.home.device_secret()?, args.device);
            cluster.visit(&name, &invite.ticket, &device).await?;
            cluster.join_by(&invite).await?
        }
    };
    let account = cluster.profile().await?;
    context.print(&pools::joined(context, &pool), |pool| {
        pools::say_joined(pool);
        say_stay(&account);
    });
    Ok(())
}

/// A link never replaces the cluster that a home knows: the next `login` would take the password there.
async fn know_cluster(context: &Context, address: &ServerAddress) -> Result<(), ApiError> {
    match context.home.server()? {
        None => add_server(context, address).await,
        Some(known) if known.fingerprint == address.fingerprint => Ok(()),
        Some(_) => Err(ApiError::new(
            ErrorCode::Denied,
            "this invite is to another cluster than this device uses. Give it another --home",
        )),
    }
}

/// Tells a guest when it ends.
pub(in crate::cli) fn say_stay(account: &Account) {
    if account.kind() == AccountKind::Guest {
        let until = print::time(u64::try_from(account.expires_at_us / 1_000).unwrap_or_default());
        say!("You are a guest until {until}. To stay, before then: rockpool signup NAME");
    }
}

/// `signup` where somebody is logged in, which only a guest may.
pub(super) async fn upgrade(
    context: &Context,
    cluster: &Cluster,
    session: &LoginSession,
    args: SignupArgs,
) -> Result<(), ApiError> {
    let is_guest = match cluster.profile().await {
        Err(error) if error.code == ErrorCode::Unavailable => return Err(error),
        account => account.is_ok_and(|account| account.kind() == AccountKind::Guest),
    };
    if !is_guest {
        // Finishes an upgrade that was cut short; the refusal is the same either way.
        tell_pools(context, cluster).await.ok();
        let text =
            format!("{} is logged in here. Log out first, or give the new account another --home", session.login_name);
        return Err(ApiError::new(ErrorCode::Denied, text));
    }
    if args.invite_file.is_some() {
        return Err(ApiError::new(ErrorCode::Invalid, "a guest signs up without an invite. Afterwards: rockpool join"));
    }
    let password = args.password.read(true)?;
    if let Some(name) = &args.display {
        cluster.rename_account(name).await?;
    }
    cluster.upgrade_guest(&args.name, &password).await?;
    if let Err(error) = tell_pools(context, cluster).await {
        note!("Some pools still take you for a guest ({}). Run this again to tell them", print::clean(&error.message));
    }
    welcome(context, &context.home.must_session()?, None, recovery::first_key(cluster, &password).await);
    Ok(())
}

/// Writes the login name into each ledger that lacks it.
async fn tell_pools(context: &Context, cluster: &Cluster) -> Result<(), ApiError> {
    let (name, mut outcome) = (context.home.must_session()?.login_name, Ok(()));
    for pool in cluster.pools().await? {
        let pool = PoolId(known_pools::id_bytes(&known_pools::known(&pool))?);
        outcome = outcome.and(cluster.act(pool, Act::Name(name.clone())).await.map(drop));
    }
    local::reload(&context.home).await;
    outcome
}
