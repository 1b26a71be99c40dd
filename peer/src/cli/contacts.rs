//! The `contact` command: verifies members' identity keys. Keys come from pool ledgers; the cluster is not trusted for
//! them.

use std::io::IsTerminal;
use std::time::Duration;

use clap::{Args, Subcommand};
use qrcodegen::{QrCode, QrCodeEcc};
use rockpool_device::operations::pools::to_known_pool;
use rockpool_proto::PoolId;
use rockpool_trust::Fingerprint;
use serde_json::{Value, json};

use super::confirm::confirm;
use super::{Context, known_pools, print};
use crate::api::{ApiError, ErrorCode, Standing};
use crate::client::{Cluster, cluster_of};
use crate::home::contacts::{Contact, code_to_compare};

/// Width of the light margin around a QR code in modules, as the standard requires.
const QR_QUIET_ZONE_MODULES: i32 = 4;
/// How long `open --detach` waits for the ledger in order to warn about changed keys.
const KEY_WARNING_TIMEOUT: Duration = Duration::from_secs(2);

/// Subcommands of `rockpool contact`.
#[derive(Subcommand, Debug)]
pub(super) enum ContactCommand {
    /// List the members of your pools as verified, unverified or with a changed key
    Ls,
    /// Verify a person's key, face to face or in a call
    ///
    /// The result is stored on this device. If the key changes later, you are warned at once and at every `open` until you
    /// verify it again.
    #[command(
        after_help = "Both of you run it, each with the other's name, and must see the same words and the same QR code.\n\n\
Examples:\n  rockpool contact verify bob\n  rockpool contact verify bob --matches \"$(zbarcam --raw --oneshot)\""
    )]
    Verify(VerifyArgs),
}

#[derive(Args, Debug)]
pub(super) struct VerifyArgs {
    /// The person's login name, or a prefix of the id that `contact ls` shows
    who: String,
    /// Look in this pool only
    #[arg(long)]
    pool: Option<String>,
    /// What their screen shows: the QR code's text, or the twelve words next to "you"
    #[arg(long, value_name = "TEXT")]
    matches: Option<String>,
    /// Confirm that you compared the words and they match
    #[arg(long, conflicts_with = "matches")]
    yes: bool,
}

/// A member with one specific key, and the pools in which that key appears.
struct KnownContact {
    contact: Contact,
    fingerprint: Fingerprint,
    standing: Standing,
    pools: Vec<String>,
}

impl KnownContact {
    fn to_json(&self) -> Value {
        json!({
            "account_id": self.contact.account_id,
            "login_name": self.contact.name(),
            "words": self.fingerprint.to_string(),
            "state": self.standing,
            "pools": self.pools,
        })
    }
}

pub(super) async fn run(context: &Context, command: ContactCommand) -> Result<(), ApiError> {
    match command {
        ContactCommand::Ls => list(context).await,
        ContactCommand::Verify(args) => verify(context, args).await,
    }
}

/// Prints changed-key warnings for `open --detach`, where the user does not see the daemon's own warnings.
pub(super) async fn warn_of_changed_keys(context: &Context, cluster: &Cluster, pool: PoolId) {
    if context.home.has_ledger(pool).is_ok_and(|has| has)
        && let Ok(Ok(ledger)) = tokio::time::timeout(KEY_WARNING_TIMEOUT, cluster.ledger(pool)).await
    {
        context.home.key_warnings(&ledger).iter().for_each(|warning| note!("{warning}"));
    }
}

async fn list(context: &Context) -> Result<(), ApiError> {
    let all_contacts = all_contacts(context, None).await?;
    context.print(&all_contacts.iter().map(KnownContact::to_json).collect::<Vec<_>>(), |_| {
        for KnownContact { contact, standing, pools, .. } in &all_contacts {
            let state = match standing {
                Standing::Unverified => "unverified",
                Standing::Verified => "verified",
                Standing::Changed => "KEY CHANGED",
            };
            say!(
                "{:.12}  {state:11}  {}  in {}",
                contact.account_id,
                contact.name(),
                print::sanitize_line(&pools.join(", "))
            );
        }
    });
    Ok(())
}

async fn verify(context: &Context, args: VerifyArgs) -> Result<(), ApiError> {
    let own = Fingerprint::of(context.home.must_account_keys()?.public());
    let mut entry = find_contact(all_contacts(context, args.pool.as_deref()).await?, &args.who)?;
    let (name, theirs) = (entry.contact.name(), entry.fingerprint);
    let code = code_to_compare(own, theirs);
    if entry.standing == Standing::Changed {
        note!("{}", entry.contact.warning());
    }
    if !context.json && args.matches.is_none() {
        qr_lines(&code).iter().for_each(|line| say!("{line}"));
        say!("you: {own}\n{name}: {theirs}");
    }
    let is_compared = match args.matches {
        Some(seen) => check_typed_code_matches(&seen, [&code, &theirs.to_string()]).map(|()| true)?,
        None if context.json || !std::io::stdin().is_terminal() => args.yes,
        None => confirm(context, &format!("Does {name} see the same two lines?"), args.yes).map(|()| true)?,
    };
    if is_compared {
        context.home.save_verified(&entry.contact)?;
        entry.standing = Standing::Verified;
    }
    let mut value = entry.to_json();
    (value["own_words"], value["qr"]) = (json!(own.to_string()), json!(code));
    context.print(&value, |_| match entry.standing {
        Standing::Verified => say!("{name} is verified on this device"),
        _ => say!("If {name} sees the same two lines, run this again with --yes"),
    });
    Ok(())
}

fn check_typed_code_matches(seen: &str, right: [&str; 2]) -> Result<(), ApiError> {
    // Quotes, commas, line breaks and invisible characters from copying must not raise the alarm.
    let letters = |text: &str| {
        String::from_iter(rockpool_text::Pasted::new(text).chars_from(0).filter(char::is_ascii_alphanumeric))
    };
    let seen = letters(seen);
    if seen.is_empty() {
        return Err(ApiError::new(ErrorCode::Invalid, "--matches is empty, so nothing was compared"));
    }
    if right.iter().any(|right| letters(right).eq_ignore_ascii_case(&seen)) {
        return Ok(());
    }
    let text = "THE KEYS DIFFER. Unless that was copied wrongly, this member is not the person before you. Tell the pool's owner";
    Err(ApiError::new(ErrorCode::Denied, text))
}

/// Returns the other members of one pool, or of all pools.
async fn all_contacts(context: &Context, only: Option<&str>) -> Result<Vec<KnownContact>, ApiError> {
    let cluster = cluster_of(&context.home)?;
    let pools = match only {
        Some(pool) => vec![known_pools::find_pool(&cluster, pool).await?],
        None => cluster.pools().await?.iter().map(to_known_pool).collect(),
    };
    let mut all_contacts: Vec<KnownContact> = Vec::new();
    for pool in pools {
        let id = PoolId(known_pools::id_bytes(&pool)?);
        let ledger = cluster.ledger(id).await?;
        for (person, contact, standing) in context.home.check_contacts(&ledger)? {
            let (pool, fingerprint) = (ledger.current_name().to_owned(), Fingerprint::of(person.key));
            match all_contacts.iter_mut().find(|entry| entry.contact == contact) {
                Some(entry) => entry.pools.push(pool),
                None => all_contacts.push(KnownContact { contact, fingerprint, standing, pools: vec![pool] }),
            }
        }
    }
    Ok(all_contacts)
}

fn find_contact(all_contacts: Vec<KnownContact>, who: &str) -> Result<KnownContact, ApiError> {
    let names = Vec::from_iter(all_contacts.iter().map(|entry| entry.contact.name()));
    let meant = rockpool_text::best_matches(who, &names, |name| name);
    let (mut found, others): (Vec<_>, Vec<_>) =
        all_contacts.into_iter().partition(|entry| meant.contains(&&entry.contact.name()));
    if found.is_empty() && !who.is_empty() {
        found
            .extend(others.into_iter().filter(|entry| entry.contact.account_id.starts_with(&who.to_ascii_lowercase())));
    }
    if found.len() > 1 {
        let text = format!(
            "{who} stands for SEVERAL KEYS in your pools (see: rockpool contact ls). Name one pool with --pool"
        );
        return Err(ApiError::new(ErrorCode::Ambiguous, text));
    }
    let text = format!("nobody else in your pools logs in as {who} (see: rockpool contact ls)");
    found.pop().ok_or_else(|| ApiError::new(ErrorCode::NotFound, text))
}

/// Renders a QR code with two module rows per text line. Light modules are drawn; on a terminal the colours are forced
/// to white on black.
fn qr_lines(text: &str) -> Vec<String> {
    let code = QrCode::encode_text(text, QrCodeEcc::Medium).expect("57 characters fit");
    let (colours, usual) = if std::io::stdout().is_terminal() { ("\x1b[97;40m", "\x1b[0m") } else { ("", "") };
    let side = -QR_QUIET_ZONE_MODULES..code.size() + QR_QUIET_ZONE_MODULES;
    let block = |x, y| match (code.get_module(x, y), code.get_module(x, y + 1)) {
        (false, false) => '█',
        (false, true) => '▀',
        (true, false) => '▄',
        (true, true) => ' ',
    };
    let line = |y| format!("{colours}{}{usual}", side.clone().map(|x| block(x, y)).collect::<String>());
    side.clone().step_by(2).map(line).collect()
}
