//! Pools: making, listing, inviting, joining, leaving. What concerns others who belong to one is in `members`.

use super::age::{Keep, duration};
use super::known_pools::{find, id_bytes};
use super::{Context, local, members, print, secret, settings};
use crate::api::{ApiError, ErrorCode};
use crate::client::{Invite, cluster_of};
use crate::home::KnownPool;
use clap::Subcommand;
use rockpool_device::deeds::pools::{self, RoleWord};
use rockpool_proto::PoolId;
use rockpool_proto::meta::v1::Pool;
use serde_json::json;
use std::io::IsTerminal;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// `pool`.
#[derive(Subcommand, Debug)]
pub(super) enum PoolCommand {
    /// Make a pool
    Create {
        /// What it is called
        name: String,
    },
    /// List the pools you belong to
    Ls,
    /// Make an invite. Whoever has it can join, as often as it has uses
    #[command(after_help = "Examples:\n  rockpool pool invite reef\n  rockpool pool invite reef --uses 20 --ttl 7d")]
    Invite {
        /// The pool's name, or its id or an unambiguous beginning of it
        pool: String,
        /// How many people may use it
        #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..))]
        uses: u32,
        /// How long it lasts: 90s, 15m, 12h, 7d; at most 30d
        #[arg(long, default_value = "1d", value_parser = duration)]
        ttl: Duration,
    },
    /// Join a pool
    #[command(
        after_help = "Examples:\n  rockpool pool join                asks for the invite\n  wl-paste | rockpool pool join -\n\nThe invite is no argument: every process on this host could read it."
    )]
    Join {
        /// File whose first line is the invite; "-" reads standard input [default: ask]
        #[arg(value_name = "FILE", value_parser = super::paths::parser())]
        invite: Option<PathBuf>,
    },
    /// Leave a pool for good
    Leave {
        /// The pool's name, or its id or an unambiguous beginning of it
        pool: String,
    },
    /// Who belongs to a pool, and what its owners decided
    Show {
        /// The pool's name, or its id or an unambiguous beginning of it
        pool: String,
    },
    /// Who belongs to a pool by its members' own signatures, and who is banned
    Members {
        /// The pool's name, or its id or an unambiguous beginning of it
        pool: String,
    },
    /// Who may invite and announce, guests, what newcomers read, how long messages are kept. Owners change it
    #[command(alias = "set")]
    Settings(settings::SettingsArgs),
    /// Keep a pool's messages on this device for a shorter time than the pool does
    #[command(after_help = "Examples:\n  rockpool pool keep reef 7d\n  rockpool pool keep reef forever")]
    Keep {
        /// The pool's name, or its id or an unambiguous beginning of it
        pool: String,
        /// When this device erases a message: 12h, 30d, or "forever"
        age: Keep,
        /// Don't ask
        #[arg(long)]
        yes: bool,
    },
    /// Remove somebody from a pool. For admins and owners
    Remove {
        /// The pool's name, or its id or an unambiguous beginning of it
        pool: String,
        /// What the person logs in with, or is called
        person: String,
        /// Don't ask
        #[arg(long)]
        yes: bool,
    },
    /// Give somebody a role, or give up your own. For owners
    #[command(
        after_help = "Examples:\n  rockpool pool role reef bob admin\n  rockpool pool role reef bob owner    then \"pool leave reef\" hands the pool over"
    )]
    Role {
        /// The pool's name, or its id or an unambiguous beginning of it
        pool: String,
        /// What the person logs in with, or is called
        person: String,
        /// What the person may do
        #[arg(value_enum)]
        role: RoleWord,
    },
    /// List the invites that can still be used
    Invites {
        /// The pool's name, or its id or an unambiguous beginning of it
        pool: String,
    },
    /// End an invite. For who made it, admins and owners
    Uninvite {
        /// The pool's name, or its id or an unambiguous beginning of it
        pool: String,
        /// The invite's id, as "pool invites" lists it, or an unambiguous beginning of it
        invite: String,
    },
}

pub(super) async fn run(context: &Context, command: PoolCommand) -> Result<(), ApiError> {
    let cluster = cluster_of(&context.home)?;
    match command {
        PoolCommand::Create { name } => {
            let pool = pools::remember(&context.home, &cluster.create_pool(&name).await?, &print::warn);
            context.print(&pool, |pool| say!("Made {} ({})", print::clean(&pool.name), pool.pool_id));
        }
        PoolCommand::Ls => {
            let (pools, fresh) = pools::list(&cluster, &print::warn).await?;
            context.print(&pools, |pools| {
                for pool in pools {
                    let members = print::plural(pool.members as usize, "member", "members");
                    say!(
                        "{}  {}  {}, {} {members}",
                        &pool.pool_id[..12],
                        print::clean(&pool.name),
                        pool.role,
                        pool.members
                    );
                }
            });
            if !fresh {
                note!("(the cluster is out of reach: this is the list as last seen)");
            }
        }
        PoolCommand::Invite { pool, uses, ttl } => {
            let pool = find(&cluster, &pool).await?;
            let (invite, expires_at_us) = cluster.make_invite(PoolId(id_bytes(&pool)?), uses, ttl).await?;
            let value = json!({
                "invite": invite.link(),
                "invite_id": hex::encode(invite.id().0),
                "uses": uses,
                "expires_at_us": expires_at_us,
            });
            context.print(&value, |_| say!("{}", invite.link()));
        }
        PoolCommand::Join { invite } => {
            let pool = joined(context, &cluster.join_by(&read_invite(invite.as_deref())?).await?);
            context.print(&pool, say_joined);
        }
        PoolCommand::Leave { pool } => {
            let pool = find(&cluster, &pool).await?;
            pools::leave(&cluster, PoolId(id_bytes(&pool)?), &print::warn).await?;
            context.print(&pool, |pool| say!("You left {}", print::clean(&pool.name)));
        }
        PoolCommand::Show { pool } => members::show(context, &cluster, &pool).await?,
        PoolCommand::Members { pool } => members::list(context, &cluster, &pool).await?,
        PoolCommand::Settings(args) => settings::run(context, &cluster, args).await?,
        PoolCommand::Keep { pool, age, yes } => {
            members::keep_here(context, &find(&cluster, &pool).await?, age, yes).await?;
        }
        PoolCommand::Remove { pool, person, yes } => members::remove(context, &cluster, &pool, &person, yes).await?,
        PoolCommand::Role { pool, person, role } => members::role(context, &cluster, &pool, &person, role).await?,
        PoolCommand::Invites { pool } => members::invites(context, &cluster, &pool).await?,
        PoolCommand::Uninvite { pool, invite } => members::uninvite(context, &cluster, &pool, &invite).await?,
    }
    local::reload(&context.home).await;
    Ok(())
}

/// Remembers a pool that was joined, and says what can be read there.
pub(super) fn joined(context: &Context, pool: &Pool) -> KnownPool {
    let settings = pool.settings.unwrap_or_default();
    note!("{}", settings::what_newcomers_read(settings.history()));
    if settings.retention.is_some() {
        note!("Messages are kept {}.", Keep::of_pool(&settings));
    }
    pools::remember(&context.home, pool, &print::warn)
}

pub(super) fn say_joined(pool: &KnownPool) {
    say!("You belong to {} now. Open it with: rockpool open {}", print::clean(&pool.name), &pool.pool_id[..12]);
}

fn read_invite(file: Option<&Path>) -> Result<Invite, ApiError> {
    if file.is_some_and(|file| file.to_string_lossy().contains("://")) {
        let text = "an invite is a secret, and every process on this host can read arguments. Run: rockpool pool join   and \
                    paste it when asked";
        return Err(ApiError::new(ErrorCode::Invalid, text));
    }
    let asks = file.is_none_or(|file| file.as_os_str() == "-") && std::io::stdin().is_terminal();
    if asks {
        note!("Paste the invite:");
    }
    Invite::parse(&secret::line_from(file, "the invite")?)
}

#[cfg(test)]
mod tests {
    use base64::Engine as _;
    use base64::engine::general_purpose::URL_SAFE_NO_PAD;

    use super::*;

    #[test]
    fn an_invite_is_read_from_a_file_and_is_no_argument() {
        let code = URL_SAFE_NO_PAD.encode([&[0; 64], &blake3::hash(&[0; 64]).as_bytes()[..2]].concat());
        let folder = tempfile::tempdir().unwrap();
        let (file, link) = (folder.path().join("invite"), format!("rockpool://host/#ab/invite/{code}"));
        std::fs::write(&file, format!("{link}\n")).unwrap();
        assert_eq!(read_invite(Some(&file)).unwrap().link(), link);
        assert!(read_invite(Some(Path::new(&link))).unwrap_err().message.contains("secret"));
    }
}
