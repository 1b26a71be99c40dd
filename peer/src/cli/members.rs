//! Who belongs to a pool, who may come in, and what its owners decided.

use std::time::Duration;

use clap::ValueEnum;
use rockpool_proto::PoolId;
use rockpool_proto::meta::v1::{Account, History, Invite, Member, PoolSettings, Retention, Role};
use serde_json::json;

use super::age::Keep;
use super::confirm::confirm;
use super::known_pools::{find, id_bytes, role_word};
use super::local::Local;
use super::{Context, print};
use crate::api::{ApiError, ErrorCode, Reply, Request};
use crate::client::Cluster;
use crate::home::KnownPool;

/// A role as it is typed.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub(super) enum RoleWord {
    /// Gives and takes roles, decides on the pool, removes admins and members
    Owner,
    /// Removes members and ends invites
    Admin,
    /// Talks and shares
    Member,
}

impl RoleWord {
    fn role(self) -> Role {
        match self {
            RoleWord::Owner => Role::Owner,
            RoleWord::Admin => Role::Admin,
            RoleWord::Member => Role::Member,
        }
    }
}

/// Who may invite, as it is typed.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub(super) enum InviterWord {
    /// Owners alone
    Owner,
    /// Admins and owners
    Admins,
    /// Every member
    Everybody,
}

/// What newcomers may read, as it is typed.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub(super) enum HistoryWord {
    /// All that is kept of the past
    All,
    /// What is said after they joined
    SinceJoining,
}

fn inviters_word(settings: &PoolSettings) -> &'static str {
    match settings.invites_from() {
        Role::Owner => "owner",
        Role::Admin => "admins",
        Role::Member | Role::Unspecified => "everybody",
    }
}

fn history_word(history: History) -> &'static str {
    match history {
        History::SinceJoining => "since-joining",
        History::All | History::Unspecified => "all",
    }
}

/// What somebody is told who joins, or asks.
pub(super) fn what_newcomers_read(history: History) -> &'static str {
    match history {
        History::SinceJoining => "Who joins reads what is said from then on, and nothing from before.",
        History::All | History::Unspecified => "Who joins reads all that is kept of the past.",
    }
}

fn say_settings(settings: &PoolSettings) {
    say!("invite    {}", inviters_word(settings));
    say!("history   {}. {}", history_word(settings.history()), what_newcomers_read(settings.history()));
    say!("kept      {}", Keep::of_pool(settings));
}

async fn settings_of(cluster: &Cluster, id: &[u8]) -> Result<PoolSettings, ApiError> {
    let pool = cluster.pools().await?.into_iter().find(|pool| pool.pool_id == id);
    Ok(pool.and_then(|pool| pool.settings).unwrap_or_default())
}

pub(super) async fn show(context: &Context, cluster: &Cluster, pool: &str) -> Result<(), ApiError> {
    let known = find(context, cluster, pool).await?;
    let id = id_bytes(&known)?;
    let members = cluster.members(&id).await?;
    let settings = settings_of(cluster, &id).await?;
    let keep_here = Keep(context.home.retention(PoolId(id))?.map(|keep| keep.as_secs()));
    let people: Vec<_> = members.iter().map(|member| (person(member), member.role())).collect();
    let value = json!({
        "pool_id": known.pool_id,
        "name": known.name,
        "role": known.role,
        "inviters": inviters_word(&settings),
        "history": history_word(settings.history()),
        "keep_seconds": Keep::of_pool(&settings).0,
        "keep_here_seconds": keep_here.0,
        "members": people.iter().map(|(person, role)| json!({
            "login_name": person.login_name,
            "display_name": person.display_name,
            "role": role_word(*role),
        })).collect::<Vec<_>>(),
    });
    context.print(&value, |_| {
        say!("pool      {} ({})", print::clean(&known.name), known.pool_id);
        say!("you are   {}", known.role);
        say_settings(&settings);
        if keep_here.0.is_some() {
            say!("          on this device {keep_here} at most");
        }
        for (person, role) in &people {
            say!("{:9} {}", role_word(*role), named(person));
        }
    });
    Ok(())
}

pub(super) async fn set(
    context: &Context,
    cluster: &Cluster,
    pool: &str,
    inviters: Option<InviterWord>,
    history: Option<HistoryWord>,
    keep: Option<Keep>,
    yes: bool,
) -> Result<(), ApiError> {
    let known = find(context, cluster, pool).await?;
    if let Some(keep @ Keep(Some(seconds))) = keep
        && Keep::of_pool(&settings_of(cluster, &id_bytes(&known)?).await?).0.is_some_and(|before| seconds < before)
    {
        let name = print::clean(&known.name);
        confirm(
            context,
            &format!("Keep the messages of {name} only {keep}, and erase older ones on every device?"),
            yes,
        )?;
    }
    let invites_from = inviters.map_or(Role::Unspecified, |inviters| match inviters {
        InviterWord::Owner => Role::Owner,
        InviterWord::Admins => Role::Admin,
        InviterWord::Everybody => Role::Member,
    });
    let history = history.map_or(History::Unspecified, |history| match history {
        HistoryWord::All => History::All,
        HistoryWord::SinceJoining => History::SinceJoining,
    });
    let retention = keep.map(|keep| Retention { keep_seconds: keep.0.unwrap_or_default(), since_us: 0 });
    let wanted = PoolSettings { invites_from: invites_from.into(), history: history.into(), retention };
    let settings = cluster.change_pool(&id_bytes(&known)?, wanted).await?.settings.unwrap_or_default();
    let value = json!({
        "inviters": inviters_word(&settings),
        "history": history_word(settings.history()),
        "keep_seconds": Keep::of_pool(&settings).0,
    });
    context.print(&value, |_| {
        say_settings(&settings);
    });
    Ok(())
}

pub(super) async fn remove(
    context: &Context,
    cluster: &Cluster,
    pool: &str,
    name: &str,
    yes: bool,
) -> Result<(), ApiError> {
    let known = find(context, cluster, pool).await?;
    let id = id_bytes(&known)?;
    let members = match cluster.members(&id).await {
        Err(error) if error.code == ErrorCode::Unavailable => {
            return remove_without_cluster(context, &known, name, yes, error).await;
        }
        members => members?,
    };
    let person = find_person(&members, name)?;
    let question = format!(
        "Remove {} from {}? Their devices are cut off at once, and a new invite is needed to come back.",
        named(&person),
        print::clean(&known.name)
    );
    confirm(context, &question, yes)?;
    cluster.remove_member(&id, &person.account_id, None).await?;
    context.print(&json!({ "removed": person.login_name }), |_| say!("{} is out", named(&person)));
    if !context.json && cluster.invites(&id).await.is_ok_and(|invites| !invites.is_empty()) {
        note!(
            "The pool has open invites. Whoever knows one can come in with another account (see: rockpool pool invites)"
        );
    }
    Ok(())
}

/// The devices of an open pool tell each other, and the cluster when it is back.
async fn remove_without_cluster(
    context: &Context,
    known: &KnownPool,
    name: &str,
    yes: bool,
    error: ApiError,
) -> Result<(), ApiError> {
    let Some(mut local) = Local::try_connect(&context.home).await? else { return Err(error) };
    match local.ask(Request::Status, drop).await? {
        Reply::Status(status) if status.pool_id == known.pool_id => {}
        _ => return Err(error),
    }
    let (person, pool) = (print::clean(name), print::clean(&known.name));
    let question =
        format!("The cluster is out of reach. Have the devices that are connected put {person} out of {pool}?");
    confirm(context, &question, yes)?;
    local.ask(Request::Remove { person: name.to_owned() }, drop).await?;
    context.print(&json!({ "removed": name, "cluster_told": false }), |_| {
        say!(
            "{person} is out for all who are connected. The cluster is told when it is back, if this pool is open then"
        );
    });
    Ok(())
}

pub(super) async fn role(
    context: &Context,
    cluster: &Cluster,
    pool: &str,
    name: &str,
    role: RoleWord,
) -> Result<(), ApiError> {
    let known = find(context, cluster, pool).await?;
    let id = id_bytes(&known)?;
    let members = cluster.members(&id).await?;
    let person = find_person(&members, name)?;
    cluster.set_role(&id, &person.account_id, role.role()).await?;
    let word = role_word(role.role());
    let value = json!({ "login_name": person.login_name, "role": word });
    context.print(&value, |_| say!("{} is {word} of {} now", named(&person), print::clean(&known.name)));
    Ok(())
}

pub(super) async fn invites(context: &Context, cluster: &Cluster, pool: &str) -> Result<(), ApiError> {
    let known = find(context, cluster, pool).await?;
    let invites = cluster.invites(&id_bytes(&known)?).await?;
    let value: Vec<_> = invites
        .iter()
        .map(|invite| {
            json!({
                "invite_id": hex::encode(&invite.invite_id),
                "made_by": invite.made_by.clone().unwrap_or_default().login_name,
                "uses_left": invite.uses_left,
                "uses": invite.uses,
                "created_at_us": invite.created_at_us,
                "expires_at_us": invite.expires_at_us,
            })
        })
        .collect();
    context.print(&value, |_| {
        for invite in &invites {
            say!(
                "{}  by {}, {} of {} {} left, until {}",
                &hex::encode(&invite.invite_id)[..12],
                named(&invite.made_by.clone().unwrap_or_default()),
                invite.uses_left,
                invite.uses,
                print::plural(invite.uses as usize, "use", "uses"),
                print::time(u64::try_from(invite.expires_at_us / 1000).unwrap_or_default())
            );
        }
        if invites.is_empty() {
            say!("No invite lets anybody in");
        }
    });
    Ok(())
}

pub(super) async fn uninvite(context: &Context, cluster: &Cluster, pool: &str, invite: &str) -> Result<(), ApiError> {
    let known = find(context, cluster, pool).await?;
    let id = id_bytes(&known)?;
    let invites = cluster.invites(&id).await?;
    let invite = find_invite(&invites, invite)?;
    cluster.end_invite(&id, &invite.invite_id).await?;
    let ended = hex::encode(&invite.invite_id);
    context.print(&json!({ "ended": ended }), |_| say!("The invite {} lets nobody in any more", &ended[..12]));
    Ok(())
}

fn person(member: &Member) -> Account {
    member.account.clone().unwrap_or_default()
}

fn named(person: &Account) -> String {
    print::named(&person.display_name, &person.login_name)
}

/// The member that a name means: the login name, which is nobody else's, goes first.
fn find_person(members: &[Member], name: &str) -> Result<Account, ApiError> {
    let people = || members.iter().map(person);
    let by_login = people().find(|person| person.login_name.to_lowercase() == name.to_lowercase());
    if let Some(person) = by_login {
        return Ok(person);
    }
    let called: Vec<_> = people().filter(|person| person.display_name == name).collect();
    match &called[..] {
        [person] => Ok(person.clone()),
        [] => Err(ApiError::new(
            ErrorCode::NotFound,
            format!("nobody called {name} belongs to the pool (see: rockpool pool show)"),
        )),
        _ => Err(ApiError::new(
            ErrorCode::Ambiguous,
            format!("several people are called {name}; give what they log in with (rockpool pool show)"),
        )),
    }
}

fn find_invite<'a>(invites: &'a [Invite], text: &str) -> Result<&'a Invite, ApiError> {
    let text = text.to_ascii_lowercase();
    let found: Vec<_> =
        invites.iter().filter(|it| !text.is_empty() && hex::encode(&it.invite_id).starts_with(&text)).collect();
    match found[..] {
        [invite] => Ok(invite),
        [] => Err(ApiError::new(
            ErrorCode::NotFound,
            "no open invite of the pool has an id that begins so (see: rockpool pool invites)",
        )),
        _ => Err(ApiError::new(ErrorCode::Ambiguous, "several invites begin so; give more of the id")),
    }
}

/// `pool keep`.
pub(super) async fn keep_here(context: &Context, pool: &KnownPool, keep: Keep, yes: bool) -> Result<(), ApiError> {
    let name = print::clean(&pool.name);
    if keep.0.is_some() {
        confirm(context, &format!("Keep the messages of {name} on this device {keep}, and erase older ones?"), yes)?;
    }
    context.home.save_retention(PoolId(id_bytes(pool)?), keep.0.map(Duration::from_secs))?;
    if let Some(mut local) = Local::try_connect(&context.home).await? {
        local.ask(Request::Reload, drop).await?;
    }
    context.print(&json!({ "keep_here_seconds": keep.0 }), |_| match keep.0 {
        Some(_) => say!("This device keeps the messages of {name} {keep}"),
        None => say!("This device keeps the messages of {name} as long as the pool does"),
    });
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(login_name: &str, display_name: &str) -> Member {
        let account =
            Account { login_name: login_name.into(), display_name: display_name.into(), ..Default::default() };
        Member { account: Some(account), ..Default::default() }
    }

    #[test]
    fn a_login_name_can_not_be_taken_by_a_display_name() {
        let members = [member("mallory", "bob"), member("bob", "Robert"), member("cid", "Sid"), member("sid", "Sid")];
        let found = |name| find_person(&members, name).map(|person| person.login_name).map_err(|error| error.code);
        assert_eq!(found("Bob"), Ok("bob".into()));
        assert_eq!(found("Robert"), Ok("bob".into()));
        assert_eq!(found("sid"), Ok("sid".into()));
        assert_eq!(found("eve"), Err(ErrorCode::NotFound));
        let twins = [member("a", "Sid"), member("b", "Sid")];
        assert_eq!(find_person(&twins, "Sid").unwrap_err().code, ErrorCode::Ambiguous);
    }
}
