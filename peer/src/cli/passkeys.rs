//! Commands for listing and removing the account's passkeys.

use clap::Subcommand;
use rockpool_proto::meta::v1::Passkey;
use serde_json::{Value, json};

use super::{Context, print};
use crate::api::{ApiError, ErrorCode};
use crate::client::cluster_of;

/// Subcommands of `rockpool passkey`.
#[derive(Subcommand, Debug)]
pub(super) enum PasskeyCommand {
    /// List the passkeys that can log in to your account
    Ls,
    /// Remove a passkey; devices that logged in with it stay logged in
    #[command(alias = "remove")]
    Rm {
        /// The passkey's name, id or unique id prefix
        passkey: String,
    },
}

pub(super) async fn run(context: &Context, command: PasskeyCommand) -> Result<(), ApiError> {
    let cluster = cluster_of(&context.home)?;
    let passkeys = cluster.passkeys().await?;
    match command {
        PasskeyCommand::Ls => context.print(&Vec::from_iter(passkeys.iter().map(to_json)), |_| {
            if passkeys.is_empty() {
                say!("Your account has no passkeys");
            }
            passkeys.iter().for_each(print_passkey);
        }),
        PasskeyCommand::Rm { passkey } => {
            let passkey = find(&passkeys, &passkey)?;
            cluster.remove_passkey(&passkey.credential_id).await?;
            context.print(&to_json(passkey), |_| say!("{} is removed", print::sanitize_line(&passkey.name)));
        }
    }
    Ok(())
}

/// Returns a passkey's id: a hash of its credential id, which can be a kilobyte long and share a prefix with others.
fn id_of(passkey: &Passkey) -> String {
    hex::encode(&blake3::hash(&passkey.credential_id).as_bytes()[..16])
}

/// Finds a passkey by name or id prefix. Both count together, so that one's name cannot hide another's id.
fn find<'a>(passkeys: &'a [Passkey], text: &str) -> Result<&'a Passkey, ApiError> {
    let prefix = text.trim().to_ascii_lowercase();
    let is_meant = |it: &&Passkey| it.name == text || (!prefix.is_empty() && id_of(it).starts_with(&prefix));
    let (code, why) = match Vec::from_iter(passkeys.iter().filter(is_meant))[..] {
        [passkey] => return Ok(passkey),
        [] => (ErrorCode::NotFound, "no passkey of yours has that name or id prefix"),
        _ => (ErrorCode::Ambiguous, "that matches several passkeys; give more of the id"),
    };
    Err(ApiError::new(code, format!("{why} (rockpool passkey ls)")))
}

fn print_passkey(passkey: &Passkey) {
    let time = |us: i64| print::format_local_time(u64::try_from(us / 1_000).unwrap_or_default());
    let used = if passkey.used_at_us == 0 { "never used".into() } else { format!("used {}", time(passkey.used_at_us)) };
    let name = print::sanitize_line(&passkey.name);
    say!("{:.12}  {name}  added {}, {used}", id_of(passkey), time(passkey.created_at_us));
}

fn to_json(passkey: &Passkey) -> Value {
    json!({
        "passkey_id": id_of(passkey),
        "name": passkey.name,
        "created_at_us": passkey.created_at_us,
        "used_at_us": passkey.used_at_us,
    })
}
