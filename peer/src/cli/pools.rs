//! Commands to create, list, invite to, join and leave pools. Managing other members is in `members`.

use super::account::guests::cluster_of_invite;
use super::durations::{RetentionPeriod, parse_duration};
use super::known_pools::{find_pool, id_bytes};
use super::loopback_invites::{LOOPBACK_REMEDY, loopback_limit};
use super::stranded::{self, Departure};
use super::{Context, confirm, local_client, mailbox, members, pasted, print, settings, stored_pools};
use crate::api::{ApiError, ErrorCode};
use crate::client::cluster_of;
use crate::compat::AnyInvite;
use crate::home::KnownPool;
use clap::Subcommand;
use rockpool_device::operations::account::server_to_add;
use rockpool_device::operations::invites;
use rockpool_device::operations::pools::{self, RoleName};
use rockpool_proto::PoolId;
use rockpool_proto::meta::v1::Pool;
use serde_json::json;
use std::io::IsTerminal;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Subcommands of `rockpool pool`.
#[derive(Subcommand, Debug)]
pub(super) enum PoolCommand {
    /// Create a pool
    Create {
        /// The pool's name
        name: String,
        /// Whether the cluster holds messages, encrypted, for devices that are offline [default: off]
        #[arg(long, value_name = "on|off", value_parser = clap::builder::BoolishValueParser::new(), hide_possible_values = true)]
        mailbox: Option<bool>,
        /// Whether it also holds the files of offers up to 100 MiB; "on" switches the mailbox on too [default: off]
        #[arg(long, value_name = "on|off", value_parser = clap::builder::BoolishValueParser::new(), hide_possible_values = true)]
        mailbox_files: Option<bool>,
    },
    /// List your pools, with what waits unread in each
    ///
    /// While the cluster is unreachable it shows the last known list, and says so.
    Ls {
        /// List the pools on this device's disk instead, including those that you have left; needs no cluster or login
        #[arg(long)]
        local: bool,
    },
    /// Create an invite link; anyone who has it can join
    ///
    /// If the cluster serves the web app, the link works in a browser too.
    #[command(after_help = "Examples:\n  rockpool pool invite reef\n  rockpool pool invite reef --uses 20 --ttl 7d")]
    Invite {
        /// The pool's name, id or unique id prefix
        pool: String,
        /// How many people may use it
        #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..))]
        uses: u32,
        /// How long it is valid: 90s, 15m, 12h, 7d; at most 30d
        #[arg(long, default_value = "1d", value_parser = parse_duration)]
        ttl: Duration,
    },
    /// Join a pool with an invite
    #[command(
        after_help = "Examples:\n  rockpool pool join                asks for the invite\n  wl-paste | rockpool pool join -\n\nThe invite itself is also accepted as the argument, with a warning: other users of this machine could read it."
    )]
    Join {
        /// File that contains the invite; "-" reads standard input [default: ask]
        #[arg(value_name = "FILE", value_parser = super::paths::value_parser())]
        invite: Option<PathBuf>,
    },
    /// Leave a pool permanently
    ///
    /// On a terminal it asks first. The history stays on this device: see `history --pool` and `pool erase`.
    Leave {
        /// The pool's name, id or unique id prefix
        pool: String,
        /// Do not ask for confirmation
        #[arg(long, short)]
        yes: bool,
    },
    /// Rename a pool (owners)
    ///
    /// Devices of earlier releases go on showing its first name.
    Rename {
        /// The pool's name, id or unique id prefix
        pool: String,
        /// The new name
        name: String,
    },
    /// Delete a pool for all its members (its only owner)
    ///
    /// It ends the invites and removes everybody. The history stays on each device until `pool erase` is run there.
    Delete {
        /// The pool's name, id or unique id prefix
        pool: String,
        /// Do not ask for confirmation
        #[arg(long, short)]
        yes: bool,
    },
    /// Show who joined and left a pool, and who renamed it
    Log {
        /// The pool's name, id or unique id prefix
        pool: String,
    },
    /// Erase a pool's history from this device
    ///
    /// It needs no cluster or login, and does not change who is a member. Downloaded files stay.
    Erase {
        /// The pool's name, id or unique id prefix, from `pool ls --local`
        pool: String,
        /// Do not ask for confirmation
        #[arg(long, short)]
        yes: bool,
    },
    /// Give a pool of the first release signed membership (owners only)
    #[command(
        after_help = "Example:\n  rockpool pool upgrade reef\n\nShows the members and devices that you sign for, and asks. The pool's name, members, roles and history stay."
    )]
    Upgrade {
        /// The pool's name, id or unique id prefix
        pool: String,
        /// Don't ask for confirmation
        #[arg(long, short)]
        yes: bool,
    },
    /// Get a pool going again after its cluster was restored from a backup
    ///
    /// If the pool waits for devices that will not return, an owner ends the wait. If the pool went on without changes
    /// that this device has, this device gives them up. Shows what is lost, and asks.
    #[command(after_help = "Example:\n  rockpool pool resume reef")]
    Resume {
        /// The pool's name, id or unique id prefix
        pool: String,
        /// Do not ask for confirmation
        #[arg(long, short)]
        yes: bool,
    },
    /// Show a pool's members, roles and settings
    Show {
        /// The pool's name, id or unique id prefix
        pool: String,
    },
    /// List a pool's members according to its signed membership log, and its bans
    ///
    /// People whom only the cluster lists are marked as unsigned.
    Members {
        /// The pool's name, id or unique id prefix
        pool: String,
    },
    /// Show a pool's settings, or change them as an owner
    #[command(alias = "set")]
    Settings(settings::SettingsArgs),
    /// Delete a pool's messages on this device sooner than the pool does
    ///
    /// This includes existing messages, and happens while the pool is open. Other devices keep their copies.
    #[command(after_help = "Examples:\n  rockpool pool keep reef 7d\n  rockpool pool keep reef forever")]
    Keep {
        /// The pool's name, id or unique id prefix
        pool: String,
        /// The age at which this device deletes a message: 12h, 30d, or "forever"
        age: RetentionPeriod,
        /// Do not ask for confirmation
        #[arg(long, short)]
        yes: bool,
    },
    /// Remove a person from a pool (admins and owners)
    ///
    /// Their devices are disconnected at once, even while the cluster is unreachable if the pool is open here. Earlier
    /// invites do not let them back in.
    Remove {
        /// The pool's name, id or unique id prefix
        pool: String,
        /// The person's login name, or a display name that only one member has
        person: String,
        /// Do not ask for confirmation
        #[arg(long, short)]
        yes: bool,
    },
    /// Change a member's role, or give up your own (owners)
    #[command(
        after_help = "Examples:\n  rockpool pool role reef bob admin\n  rockpool pool role reef bob owner    then \"pool leave reef\" hands the pool over"
    )]
    Role {
        /// The pool's name, id or unique id prefix
        pool: String,
        /// The person's login name, or a display name that only one member has
        person: String,
        /// The new role
        #[arg(value_enum)]
        role: RoleName,
    },
    /// List the invites that can still be used
    Invites {
        /// The pool's name, id or unique id prefix
        pool: String,
    },
    /// Revoke an invite (its creator, admins and owners)
    Uninvite {
        /// The pool's name, id or unique id prefix
        pool: String,
        /// The invite's id or unique id prefix, from `pool invites`
        invite: String,
    },
}

pub(super) async fn run(context: &Context, command: PoolCommand) -> Result<(), ApiError> {
    match command {
        PoolCommand::Ls { local: true } => stored_pools::list(context).await,
        PoolCommand::Erase { pool, yes } => stored_pools::erase(context, &pool, yes).await,
        PoolCommand::Join { invite } => join(context, invite.as_deref()).await,
        command => run_with_cluster(context, command).await,
    }
}

async fn join(context: &Context, file: Option<&Path>) -> Result<(), ApiError> {
    context.home.check_device_key()?;
    let pool = match read_invite(file)? {
        AnyInvite::Link(invite) if context.home.server()?.is_none() => {
            cluster_of_invite(context, &invite).await?.join_by(&invite).await?
        }
        // The cluster decides, since an invite may name a CA of it that this device has never seen.
        AnyInvite::Link(invite) => cluster_of(&context.home)?.join_by(&invite).await.map_err(|error| {
            match server_to_add(&context.home, &invite) {
                Err(mismatch) if error.code == ErrorCode::NotFound => ApiError { code: error.code, ..mismatch },
                _ => error,
            }
        })?,
        AnyInvite::Ticket(ticket) => cluster_of(&context.home)?.join(&ticket).await?,
    };
    context.print(&record_joined_pool(context, &pool), print_joined);
    local_client::request_daemon_reload(&context.home).await;
    Ok(())
}

async fn run_with_cluster(context: &Context, command: PoolCommand) -> Result<(), ApiError> {
    let cluster = cluster_of(&context.home)?;
    context.home.check_device_key()?;
    match command {
        PoolCommand::Erase { .. } | PoolCommand::Join { .. } => unreachable!("these work without a configured cluster"),
        PoolCommand::Create { name, mailbox: wanted, mailbox_files } => {
            mailbox::check_flags(wanted, mailbox_files)?;
            let pool = pools::remember(&context.home, &cluster.create_pool(&name).await?, &print::warn);
            mailbox::offer(context, &cluster, &pool, wanted, mailbox_files).await?;
            context.print(&pool, |pool| say!("Created {} ({})", print::sanitize_line(&pool.name), pool.pool_id));
        }
        PoolCommand::Ls { .. } => {
            let (pools, fresh) = pools::list(&cluster, &print::warn).await?;
            mailbox::print_pools(context, &cluster, &pools, fresh).await;
            if !fresh {
                note!("(the cluster is unreachable: this is the cached list)");
            }
        }
        PoolCommand::Invite { pool, uses, ttl } => {
            let pool = find_pool(&cluster, &pool).await?;
            let created = invites::create(&cluster, PoolId(id_bytes(&pool)?), uses, ttl).await?;
            let link = created.invite.link();
            let limit = loopback_limit(&link, created.web_link.as_deref());
            let value = json!({
                "invite": link,
                "web_link": created.web_link,
                "invite_id": hex::encode(created.invite.id().0),
                "names_loopback": limit.is_some(),
                "uses": uses,
                "expires_at_us": created.expires_at_us,
            });
            context.print(&value, |_| say!("{}", print::sanitize_line(created.web_link.as_ref().unwrap_or(&link))));
            if let Some(limit) = limit.filter(|_| !context.json) {
                note!("This invite names a loopback address, so {limit} on this machine only. {LOOPBACK_REMEDY}");
            }
        }
        PoolCommand::Leave { pool, yes } => {
            let pool = find_pool(&cluster, &pool).await?;
            let name = print::sanitize_line(&pool.name);
            let question = match pool.members {
                1 => format!("Leave {name}? You are its only member, so nobody can invite you back."),
                _ => format!(
                    "Leave {name} on all your devices? What they have not sent stays unsent. You need a new invite to come back."
                ),
            };
            let stranded = stranded::deliver_or_warn(context, Departure::Leave(PoolId(id_bytes(&pool)?))).await;
            // Scripts are not asked.
            confirm::confirm(context, &question, yes || context.json || !std::io::stdin().is_terminal())?;
            pools::leave(&cluster, PoolId(id_bytes(&pool)?), &print::warn).await?;
            context.print(&stranded.add_to(json!(pool)), |_| {
                say!("You left {name}. Its history stays on this device: rockpool history --pool {:.12}", pool.pool_id);
            });
        }
        PoolCommand::Rename { pool, name } => super::pool_changes::rename(context, &cluster, &pool, &name).await?,
        PoolCommand::Delete { pool, yes } => super::pool_changes::delete(context, &cluster, &pool, yes).await?,
        PoolCommand::Log { pool } => super::pool_changes::print_log(context, &cluster, &pool).await?,
        PoolCommand::Upgrade { pool, yes } => super::pool_upgrade::run(context, &cluster, &pool, yes).await?,
        PoolCommand::Resume { pool, yes } => super::pool_resume::run(context, &cluster, &pool, yes).await?,
        PoolCommand::Show { pool } => members::show_pool(context, &cluster, &pool).await?,
        PoolCommand::Members { pool } => members::list_members(context, &cluster, &pool).await?,
        PoolCommand::Settings(args) => settings::run(context, &cluster, args).await?,
        PoolCommand::Keep { pool, age, yes } => {
            members::set_local_retention(context, &find_pool(&cluster, &pool).await?, age, yes).await?;
        }
        PoolCommand::Remove { pool, person, yes } => {
            members::remove_member(context, &cluster, &pool, &person, yes).await?
        }
        PoolCommand::Role { pool, person, role } => {
            members::set_member_role(context, &cluster, &pool, &person, role).await?
        }
        PoolCommand::Invites { pool } => members::list_invites(context, &cluster, &pool).await?,
        PoolCommand::Uninvite { pool, invite } => members::revoke_invite(context, &cluster, &pool, &invite).await?,
    }
    local_client::request_daemon_reload(&context.home).await;
    Ok(())
}

/// Records a newly joined pool, and prints its history visibility and retention.
pub(super) fn record_joined_pool(context: &Context, pool: &Pool) -> KnownPool {
    let settings = pool.settings.unwrap_or_default();
    note!("{}", settings::describe_history_access(settings.history()));
    if settings.retention.is_some() {
        note!("Messages are kept {}.", RetentionPeriod::from_pool_settings(&settings));
    }
    pools::remember(&context.home, pool, &print::warn)
}

pub(super) fn print_joined(pool: &KnownPool) {
    say!("You joined {}. Open it with: rockpool open {}", print::sanitize_line(&pool.name), &pool.pool_id[..12]);
}

/// Reads the invite from a file, standard input or the terminal. The argument may also be the invite itself.
fn read_invite(file: Option<&Path>) -> Result<AnyInvite, ApiError> {
    let argument = file.filter(|file| !file.exists()).and_then(Path::to_str);
    if let Some(text) = argument.filter(|text| AnyInvite::looks_like_invite(text)) {
        note!(
            "Warning: an invite is a secret, and other users of this host can read arguments. Next time run \"rockpool pool \
             join\" and paste it when asked"
        );
        return AnyInvite::parse(text);
    }
    pasted::from_file(file, "the invite", AnyInvite::parse)
}

#[cfg(test)]
mod tests {
    use base64::Engine as _;
    use base64::engine::general_purpose::URL_SAFE_NO_PAD;

    use super::*;

    #[test]
    fn an_invite_is_read_from_a_file_or_the_argument() {
        let code = URL_SAFE_NO_PAD.encode([&[0; 64], &blake3::hash(&[0; 64]).as_bytes()[..2]].concat());
        let folder = tempfile::tempdir().unwrap();
        let (file, link) =
            (folder.path().join("invite"), format!("rockpool://host:7400/#{}/invite/{code}", "ab".repeat(32)));
        std::fs::write(&file, format!("{link}\n")).unwrap();
        for argument in [&file, Path::new(&link)] {
            assert!(matches!(read_invite(Some(argument)), Ok(AnyInvite::Link(invite)) if invite.link() == link));
        }
        let ticket = URL_SAFE_NO_PAD.encode([7; 32]);
        for argument in [format!("rockpool-invite:{ticket}"), format!("Use <rockpool-invite:{ticket}>."), ticket] {
            assert!(matches!(read_invite(Some(Path::new(&argument))), Ok(AnyInvite::Ticket(it)) if it == [7; 32]));
        }
        let cut = read_invite(Some(Path::new("rockpool-invite:abc")));
        assert!(cut.is_err_and(|error| error.message.contains("not an invite")));
    }
}
