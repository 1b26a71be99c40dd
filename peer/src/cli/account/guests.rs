//! The `join` command, which joins a pool from an invite (as a guest if not logged in), and guest sign-up.

use std::io::IsTerminal;

use clap::Args;
use rockpool_device::operations::account as operations;
use rockpool_device::operations::invites::{self, InvitePreview};
use rockpool_proto::meta::v1::{Account, AccountKind};

use super::{DeviceArgs, SignupArgs, device_identity, print_login, recovery};
use crate::api::{ApiError, ErrorCode};
use crate::cli::{Context, local_client, pasted, pools, print};
use crate::client::{Cluster, Invite, add_server, cluster_of};

#[derive(Args, Debug)]
#[command(
    after_help = "Examples:\n  rockpool join                       asks for the invite, and for your name\n  wl-paste | rockpool join - --as Gus\n\n\
A guest needs no password, but expires. `rockpool signup NAME` turns a guest into a permanent account."
)]
pub(in crate::cli) struct JoinArgs {
    /// The invite link; "-" reads standard input, which hides it from other users of this machine [default: ask]
    invite: Option<String>,
    /// Your display name as a guest [default: ask]
    #[arg(long = "as", value_name = "NAME")]
    name: Option<String>,
    /// Only show the pool and who invites you, without joining or using the invite up
    #[arg(long)]
    preview: bool,
    #[command(flatten)]
    device: DeviceArgs,
}

pub(in crate::cli) async fn join(context: &Context, args: JoinArgs) -> Result<(), ApiError> {
    let invite = pasted::from_argument(args.invite.as_deref(), "the invite", Invite::parse)?;
    let cluster = cluster_of_invite(context, &invite).await?;
    if args.preview {
        let text = "this cluster cannot describe invites. Ask its operator to upgrade it";
        let preview =
            invites::preview(&cluster, &invite).await?.ok_or_else(|| ApiError::new(ErrorCode::Invalid, text))?;
        context.print(&preview, |preview| say!("{}", format_preview(preview)));
        return Ok(());
    }
    let pool = match context.home.session()? {
        Some(session) => {
            if args.name.is_some_and(|name| name != session.display_name) {
                note!("You are logged in, and join as {}.", print::sanitize_line(&session.display_name));
            }
            cluster.join_by(&invite).await?
        }
        None => {
            if args.name.is_none() && invite.is_for_accounts_only() {
                let text = "this invite is for people with an account. Run: rockpool signup NAME --invite-file -   (or \
                            link this device to your account, and join again)";
                return Err(ApiError::new(ErrorCode::Invalid, text));
            }
            if args.name.is_none() && !std::io::stdin().is_terminal() {
                return Err(ApiError::new(
                    ErrorCode::Invalid,
                    "nobody is logged in here. To join as a guest, add: --as NAME",
                ));
            }
            describe_before_prompting(context, &cluster, &invite).await?;
            let name = pasted::from_argument(args.name.as_deref(), "your name, as others will see it", |name| {
                Ok(name.to_owned())
            })?;
            let device = device_identity(&context.home.device_secret()?, args.device);
            cluster.join_as_guest(&name, &invite.ticket, &device).await?;
            cluster.join_by(&invite).await?
        }
    };
    let account = cluster.profile().await?;
    context.print(&pools::record_joined_pool(context, &pool), |pool| {
        pools::print_joined(pool);
        print_guest_expiry(&account);
    });
    Ok(())
}

/// On a terminal, says what an invite is for, or fails if it no longer works.
pub(super) async fn describe_before_prompting(
    context: &Context,
    cluster: &Cluster,
    invite: &Invite,
) -> Result<(), ApiError> {
    if !context.json
        && std::io::stdin().is_terminal()
        && let Some(preview) = invites::preview(cluster, invite).await?
    {
        note!("{}", format_preview(&preview));
    }
    Ok(())
}

fn format_preview(preview: &InvitePreview) -> String {
    if preview.members == 0 {
        return "This invite lets you create an account. It leads to no pool".to_owned();
    }
    let pool = print::sanitize_line(&preview.pool);
    let Some(inviter) = &preview.inviter else { return format!("You are in {pool} already") };
    let members = print::plural(preview.members as usize, "member", "members");
    let inviter = print::format_person_name(&inviter.name, &inviter.login_name);
    format!("{inviter} invites you to {pool}, which has {} {members}", preview.members)
}

/// Returns the client of an invite's cluster, and adds that cluster if this device has none.
pub(in crate::cli) async fn cluster_of_invite(context: &Context, invite: &Invite) -> Result<Cluster, ApiError> {
    if operations::server_to_add(&context.home, invite).is_err()
        && let Ok(cluster) = cluster_of(&context.home)
    {
        // The invite may name a CA that this device has not learned yet.
        let _ = cluster.describe().await;
    }
    if let Some(address) = operations::server_to_add(&context.home, invite)? {
        add_server(&context.home, &address).await?;
        // This stores the other nodes, in case that one fails.
        let _ = cluster_of(&context.home)?.describe().await;
    }
    cluster_of(&context.home)
}

/// Prints when a guest account expires.
pub(in crate::cli) fn print_guest_expiry(account: &Account) {
    if account.kind() == AccountKind::Guest {
        let until = print::format_local_time(u64::try_from(account.expires_at_us / 1_000).unwrap_or_default());
        say!("You are a guest until {until}. To stay, create an account before then: rockpool signup NAME");
    }
}

/// Handles `signup` while logged in, which turns a guest into a permanent account and is refused otherwise.
pub(super) async fn upgrade_guest_account(
    context: &Context,
    cluster: &Cluster,
    args: SignupArgs,
) -> Result<(), ApiError> {
    if let Err(refusal) = operations::must_be_guest(cluster).await {
        local_client::request_daemon_reload(&context.home).await;
        return Err(refusal);
    }
    if args.invite_file.is_some() {
        return Err(ApiError::new(ErrorCode::Invalid, "a guest signs up without an invite. Afterwards: rockpool join"));
    }
    let password = args.password.read(true)?;
    operations::upgrade(cluster, &args.name, args.display.as_deref(), &password, &print::warn).await?;
    local_client::request_daemon_reload(&context.home).await;
    print_login(
        context,
        &context.home.must_session()?,
        None,
        recovery::create_first_recovery_key(cluster, &password).await,
    );
    Ok(())
}
