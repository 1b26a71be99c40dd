//! Commands for pool membership and invites. The ledger is authoritative; the cluster's tables mirror it.

use std::time::Duration;

use rockpool_device::operations::parse_id;
use rockpool_device::operations::pools::{self, RoleName, role_name};
use rockpool_device::operations::relay::AllSettings;
use rockpool_proto::meta::v1::{Account, Invite};
use rockpool_proto::{AccountId, PoolId};
use serde_json::json;

use super::confirm::confirm;
use super::durations::RetentionPeriod;
use super::known_pools::{find_pool, id_bytes};
use super::local_client::LocalClient;
use super::{Context, print, settings};
use crate::api::{ApiError, ErrorCode, MemberView, Reply, Request};
use crate::client::Cluster;
use crate::home::KnownPool;

/// One row of the member list.
#[derive(Debug, serde::Serialize)]
struct MemberRow {
    login_name: String,
    display_name: String,
    role: String,
    devices: usize,
    #[serde(skip)]
    account: AccountId,
}

/// Returns the members according to the ledger, followed by those that only the cluster lists.
async fn load_member_rows(cluster: &Cluster, pool: PoolId) -> Result<Vec<MemberRow>, ApiError> {
    let listed = |MemberView { account_id, login_name, display_name, role, devices, .. }| {
        Ok(MemberRow { login_name, display_name, role, devices: devices.len(), account: parse_id(&account_id)? })
    };
    pools::members(cluster, pool).await?.into_iter().map(listed).collect()
}

impl MemberRow {
    fn display_and_login_name(&self) -> String {
        print::format_person_name(&self.display_name, &self.login_name)
    }
}

fn print_members(people: &[MemberRow]) {
    for person in people {
        say!(
            "{:9} {}, {} {}",
            person.role,
            person.display_and_login_name(),
            person.devices,
            print::plural(person.devices, "device", "devices")
        );
    }
    if people.iter().any(|person| person.role == "deleted") {
        note!("Deleted accounts receive no messages. To take one off this list: rockpool pool remove POOL NAME");
    }
    if people.iter().any(|person| person.role == "unsigned") {
        note!(
            "Unsigned members are listed only by the cluster, and receive no messages. They may not have finished joining"
        );
    }
}

pub(super) async fn list_members(context: &Context, cluster: &Cluster, pool: &str) -> Result<(), ApiError> {
    let id = PoolId(id_bytes(&find_pool(cluster, pool).await?)?);
    context.print(&load_member_rows(cluster, id).await?, |people| print_members(people));
    Ok(())
}

pub(super) async fn show_pool(context: &Context, cluster: &Cluster, pool: &str) -> Result<(), ApiError> {
    let known = find_pool(cluster, pool).await?;
    let id = PoolId(id_bytes(&known)?);
    let (people, settings) = (load_member_rows(cluster, id).await?, AllSettings::of(cluster, id).await?);
    let local_retention = RetentionPeriod(context.home.retention(id)?.map(|keep| keep.as_secs()));
    let mut value = json!(settings);
    value["pool_id"] = json!(known.pool_id);
    value["name"] = json!(known.name);
    value["role"] = json!(known.role);
    value["keep_here_seconds"] = json!(local_retention.0);
    value["members"] = json!(people);
    context.print(&value, |_| {
        say!("pool      {} ({})", print::sanitize_line(&known.name), known.pool_id);
        say!("you are   {}", known.role);
        settings::print_settings(&settings);
        if local_retention.0.is_some() {
            say!("          on this device {local_retention} at most");
        }
        print_members(&people);
    });
    Ok(())
}

pub(super) async fn remove_member(
    context: &Context,
    cluster: &Cluster,
    pool: &str,
    name: &str,
    yes: bool,
) -> Result<(), ApiError> {
    let known = find_pool(cluster, pool).await?;
    let id = id_bytes(&known)?;
    let members = match load_member_rows(cluster, PoolId(id)).await {
        Err(error) if error.code == ErrorCode::Unavailable => {
            return remove_without_cluster(context, &known, name, yes, error).await;
        }
        members => members?,
    };
    let person = find_person(&members, name)?;
    let question = format!(
        "Remove {} from {}? Their devices are cut off at once, and a new invite is needed to come back.",
        person.display_and_login_name(),
        print::sanitize_line(&known.name)
    );
    confirm(context, &question, yes)?;
    pools::remove(cluster, PoolId(id), person.account).await?;
    context.print(&json!({ "removed": person.login_name }), |_| say!("{} is out", person.display_and_login_name()));
    if !context.json && cluster.invites(&id).await.is_ok_and(|invites| !invites.is_empty()) {
        note!(
            "The pool has open invites. Whoever knows one can come in with another account (see: rockpool pool invites POOL)"
        );
    }
    Ok(())
}

/// Removes a member through the open pool's connected devices, which notify the cluster once it is reachable.
async fn remove_without_cluster(
    context: &Context,
    known: &KnownPool,
    name: &str,
    yes: bool,
    error: ApiError,
) -> Result<(), ApiError> {
    let Some(mut local) = LocalClient::try_connect(&context.home).await? else { return Err(error) };
    match local.request_and_wait(Request::Status, drop).await? {
        Reply::Status(status) if status.pool_id == known.pool_id => {}
        _ => return Err(error),
    }
    let (person, pool) = (print::sanitize_line(name), print::sanitize_line(&known.name));
    let question = format!("The cluster is unreachable. Remove {person} from {pool} on the connected devices?");
    confirm(context, &question, yes)?;
    local.request_and_wait(Request::Remove { person: name.to_owned() }, drop).await?;
    context.print(&json!({ "removed": name, "cluster_told": false }), |_| {
        say!(
            "{person} is removed on all connected devices. The cluster is updated when it is back, if this pool is open then"
        );
    });
    Ok(())
}

pub(super) async fn set_member_role(
    context: &Context,
    cluster: &Cluster,
    pool: &str,
    name: &str,
    role: RoleName,
) -> Result<(), ApiError> {
    let known = find_pool(cluster, pool).await?;
    let id = id_bytes(&known)?;
    let members = load_member_rows(cluster, PoolId(id)).await?;
    let person = find_person(&members, name)?;
    pools::set_role(cluster, PoolId(id), person.account, role).await?;
    let word = role_name(role.roles().1);
    let value = json!({ "login_name": person.login_name, "role": word });
    context.print(&value, |_| {
        say!("{} is {word} of {} now", person.display_and_login_name(), print::sanitize_line(&known.name))
    });
    Ok(())
}

pub(super) async fn list_invites(context: &Context, cluster: &Cluster, pool: &str) -> Result<(), ApiError> {
    let known = find_pool(cluster, pool).await?;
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
                display_and_login_name(&invite.made_by.clone().unwrap_or_default()),
                invite.uses_left,
                invite.uses,
                print::plural(invite.uses as usize, "use", "uses"),
                print::format_local_time(u64::try_from(invite.expires_at_us / 1000).unwrap_or_default())
            );
        }
        if invites.is_empty() {
            say!("There are no open invites");
        }
    });
    Ok(())
}

pub(super) async fn revoke_invite(
    context: &Context,
    cluster: &Cluster,
    pool: &str,
    invite: &str,
) -> Result<(), ApiError> {
    let known = find_pool(cluster, pool).await?;
    let id = id_bytes(&known)?;
    let invites = cluster.invites(&id).await?;
    let invite = find_invite(&invites, invite)?;
    pools::end_invite(cluster, PoolId(id), &invite.invite_id).await?;
    let ended = hex::encode(&invite.invite_id);
    context.print(&json!({ "ended": ended }), |_| say!("The invite {} is revoked", &ended[..12]));
    Ok(())
}

fn display_and_login_name(person: &Account) -> String {
    print::format_person_name(&person.display_name, &person.login_name)
}

/// Finds a member by name. Login names are unique, so they take precedence over display names.
fn find_person<'a>(members: &'a [MemberRow], name: &str) -> Result<&'a MemberRow, ApiError> {
    let mut called = rockpool_text::best_matches(name, members, |person| &person.login_name);
    if called.is_empty() {
        called = rockpool_text::best_matches(name, members, |person| &person.display_name);
    }
    match &called[..] {
        [person] => Ok(person),
        [] => Err(ApiError::new(
            ErrorCode::NotFound,
            format!("nobody called {name} belongs to the pool (see: rockpool pool show POOL)"),
        )),
        _ => Err(ApiError::new(
            ErrorCode::Ambiguous,
            format!("several people are called {name}; give the login name (rockpool pool show POOL)"),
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
            "no open invite of the pool has that id prefix (see: rockpool pool invites POOL)",
        )),
        _ => Err(ApiError::new(ErrorCode::Ambiguous, "several invites match; give more of the id")),
    }
}

/// Implements `pool keep`, which sets this device's own retention limit.
pub(super) async fn set_local_retention(
    context: &Context,
    pool: &KnownPool,
    keep: RetentionPeriod,
    yes: bool,
) -> Result<(), ApiError> {
    let name = print::sanitize_line(&pool.name);
    if keep.0.is_some() {
        confirm(context, &format!("Keep the messages of {name} on this device {keep}, and erase older ones?"), yes)?;
    }
    context.home.save_retention(PoolId(id_bytes(pool)?), keep.0.map(Duration::from_secs))?;
    context.print(&json!({ "keep_here_seconds": keep.0 }), |_| match keep.0 {
        Some(_) => say!("This device keeps the messages of {name} {keep}"),
        None => say!("This device keeps the messages of {name} as long as the pool does"),
    });
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(login_name: &str, display_name: &str) -> MemberRow {
        MemberRow {
            login_name: login_name.into(),
            display_name: display_name.into(),
            role: "member".into(),
            devices: 1,
            account: AccountId([0; 16]),
        }
    }

    #[test]
    fn login_names_take_precedence_over_display_names() {
        let members = [member("mallory", "bob"), member("bob", "Robert"), member("cid", "Sid"), member("sid", "Sid")];
        let found =
            |name| find_person(&members, name).map(|person| person.login_name.clone()).map_err(|error| error.code);
        assert_eq!(found("Bob"), Ok("bob".into()));
        assert_eq!(found("Robert"), Ok("bob".into()));
        assert_eq!(found("sid"), Ok("sid".into()));
        assert_eq!(found("eve"), Err(ErrorCode::NotFound));
        let twins = [member("a", "Sid"), member("b", "Sid")];
        assert_eq!(find_person(&twins, "Sid").unwrap_err().code, ErrorCode::Ambiguous);
    }
}
