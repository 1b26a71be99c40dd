//! Pools: making, listing, inviting, joining, leaving. What concerns others who belong to one is in `members`.

use super::age::{Keep, duration};
use super::known_pools::{find, id_bytes, keep, known, remember};
use super::members::{HistoryWord, InviterWord, RoleWord};
use super::{Context, members, print, secret};
use crate::api::{ApiError, ErrorCode};
use crate::client::Cluster;
use crate::home::KnownPool;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use clap::Subcommand;
use rockpool_proto::meta::v1::Pool;
use serde_json::json;
use std::io::IsTerminal;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// What an invite begins with when people pass it on.
const INVITE_PREFIX: &str = "rockpool-invite:";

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
    /// Decide who may invite, what newcomers may read, and how long messages are kept. For owners
    #[command(
        after_help = "Examples:\n  rockpool pool set reef --inviters admins\n  rockpool pool set reef --history since-joining\n  rockpool pool set reef --keep 30d"
    )]
    #[command(group = clap::ArgGroup::new("setting").args(["inviters", "history", "keep"]).required(true).multiple(true))]
    Set {
        /// The pool's name, or its id or an unambiguous beginning of it
        pool: String,
        /// Who may make invites; those of others end
        #[arg(long, value_enum)]
        inviters: Option<InviterWord>,
        /// What those who join from now on may read; "all" holds for everybody who is there, too
        #[arg(long, value_enum)]
        history: Option<HistoryWord>,
        /// When every device erases a message: 12h, 30d, or "forever". What was said before this was switched on stays
        #[arg(long, value_name = "AGE")]
        keep: Option<Keep>,
        /// Don't ask before a shorter time erases messages
        #[arg(long, short)]
        yes: bool,
    },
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
    let cluster = Cluster::new(&context.home)?;
    match command {
        PoolCommand::Create { name } => {
            let pool = known(&cluster.create_pool(&name).await?);
            remember(&context.home, pool.clone());
            context.print(&pool, |pool| say!("Made {} ({})", print::clean(&pool.name), pool.pool_id));
        }
        PoolCommand::Ls => {
            let (pools, fresh) = match cluster.pools().await {
                Ok(pools) => {
                    let pools: Vec<KnownPool> = pools.iter().map(known).collect();
                    keep(&context.home, &pools);
                    (pools, true)
                }
                Err(error) if error.code == ErrorCode::Unavailable => (context.home.known_pools()?, false),
                Err(error) => return Err(error),
            };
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
            let pool = find(context, &cluster, &pool).await?;
            let reply = cluster.invite(&id_bytes(&pool)?, uses, ttl).await?;
            let invite = format!("{INVITE_PREFIX}{}", URL_SAFE_NO_PAD.encode(&reply.invite));
            let value = json!({
                "invite": invite,
                "invite_id": hex::encode(&reply.invite[..reply.invite.len().min(16)]),
                "uses": reply.uses,
                "expires_at_us": reply.expires_at_us,
            });
            context.print(&value, |_| say!("{invite}"));
        }
        PoolCommand::Join { invite } => {
            let pool = joined(context, &cluster.join(&read_invite(invite.as_deref())?).await?);
            context.print(&pool, say_joined);
        }
        PoolCommand::Leave { pool } => {
            let pool = find(context, &cluster, &pool).await?;
            cluster.leave(&id_bytes(&pool)?).await?;
            let known = context.home.known_pools().unwrap_or_default();
            let left: Vec<_> = known.into_iter().filter(|known| known.pool_id != pool.pool_id).collect();
            keep(&context.home, &left);
            context.print(&pool, |pool| say!("You left {}", print::clean(&pool.name)));
        }
        PoolCommand::Show { pool } => members::show(context, &cluster, &pool).await?,
        PoolCommand::Set { pool, inviters, history, keep, yes } => {
            members::set(context, &cluster, &pool, inviters, history, keep, yes).await?;
        }
        PoolCommand::Keep { pool, age, yes } => {
            members::keep_here(context, &find(context, &cluster, &pool).await?, age, yes).await?;
        }
        PoolCommand::Remove { pool, person, yes } => members::remove(context, &cluster, &pool, &person, yes).await?,
        PoolCommand::Role { pool, person, role } => members::role(context, &cluster, &pool, &person, role).await?,
        PoolCommand::Invites { pool } => members::invites(context, &cluster, &pool).await?,
        PoolCommand::Uninvite { pool, invite } => members::uninvite(context, &cluster, &pool, &invite).await?,
    }
    Ok(())
}

/// Remembers a pool that was joined, and says what can be read there.
pub(super) fn joined(context: &Context, pool: &Pool) -> KnownPool {
    let settings = pool.settings.unwrap_or_default();
    note!("{}", members::what_newcomers_read(settings.history()));
    if settings.retention.is_some() {
        note!("Messages are kept {}.", Keep::of_pool(&settings));
    }
    let pool = known(pool);
    remember(&context.home, pool.clone());
    pool
}

pub(super) fn say_joined(pool: &KnownPool) {
    say!("You belong to {} now. Open it with: rockpool open {}", print::clean(&pool.name), &pool.pool_id[..12]);
}

fn read_invite(file: Option<&Path>) -> Result<Vec<u8>, ApiError> {
    if file.is_some_and(|file| file.as_os_str().as_encoded_bytes().starts_with(INVITE_PREFIX.as_bytes())) {
        let text = "an invite is a secret, and every process on this host can read arguments. Run: rockpool pool join   and \
                    paste it when asked";
        return Err(ApiError::new(ErrorCode::Invalid, text));
    }
    let asks = file.is_none_or(|file| file.as_os_str() == "-") && std::io::stdin().is_terminal();
    if asks {
        note!("Paste the invite:");
    }
    parse_invite(&secret::line_from(file, "the invite")?)
}

pub(super) fn parse_invite(text: &str) -> Result<Vec<u8>, ApiError> {
    let code = text.trim();
    let code = code.strip_prefix(INVITE_PREFIX).unwrap_or(code);
    URL_SAFE_NO_PAD.decode(code).ok().filter(|bytes| bytes.len() == 32).ok_or_else(|| {
        ApiError::new(
            ErrorCode::Invalid,
            format!("that is not an invite: one is {INVITE_PREFIX} and 43 letters and digits. Was it copied whole?"),
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invites_are_read_with_and_without_their_prefix() {
        let code = URL_SAFE_NO_PAD.encode([7u8; 32]);
        assert_eq!(parse_invite(&format!("{INVITE_PREFIX}{code}\n")).unwrap(), [7; 32]);
        assert_eq!(parse_invite(&code).unwrap(), [7; 32]);
        for bad in ["", "rockpool-invite:", &code[1..], "rockpool-invite:***"] {
            assert_eq!(parse_invite(bad).unwrap_err().code, ErrorCode::Invalid, "{bad}");
        }
    }

    #[test]
    fn an_invite_is_read_from_a_file_and_is_no_argument() {
        let folder = tempfile::tempdir().unwrap();
        let (file, code) = (folder.path().join("invite"), URL_SAFE_NO_PAD.encode([7u8; 32]));
        std::fs::write(&file, format!("{INVITE_PREFIX}{code}\n")).unwrap();
        assert_eq!(read_invite(Some(&file)).unwrap(), [7; 32]);
        let error = read_invite(Some(Path::new(&format!("{INVITE_PREFIX}{code}")))).unwrap_err();
        assert!(error.message.contains("is a secret") && !error.message.contains(&code), "{error}");
    }

    #[test]
    fn durations_need_a_unit() {
        assert_eq!(duration("7d"), Ok(Duration::from_secs(604_800)));
        for bad in ["", "7", "d", "0s", "1w", "99999999999999999999d"] {
            assert!(duration(bad).is_err(), "{bad}");
        }
    }
}
