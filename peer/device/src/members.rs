//! A pool's member list. The ledger defines membership; the cluster only supplies display and device names.

use std::collections::{BTreeMap, BTreeSet};

use rockpool_peer_core::{DeviceType, Member, MembershipStatus, Peer};
use rockpool_proto::DeviceId;
use rockpool_trust::{Ledger, Role};

use crate::api::{ApiError, MemberDeviceView, MemberView};
use crate::home::Home;

/// Returns the members in the ledger, if there is one, followed by those that only the cluster lists.
pub(crate) fn list_members(
    home: &Home,
    ledger: Option<&Ledger>,
    mut claimed: Vec<&Member>,
) -> Result<Vec<MemberView>, ApiError> {
    let former = claimed.extract_if(.., |member| !matches!(member.standing, MembershipStatus::Member(_)));
    let former = BTreeSet::from_iter(former.map(|member| member.account));
    let (me, mut people) = (home.account_id()?, Vec::new());
    if let Some(ledger) = ledger {
        // An unreadable contact store must not prevent removing a member, so ignore the error. An open pool warns about
        // it.
        let met = home.check_contacts(ledger).unwrap_or_default().into_iter();
        let standings: BTreeMap<_, _> = met.map(|(_, contact, standing)| (contact.account_id, standing)).collect();
        for (account, signed) in ledger.people().iter().filter(|(_, it)| it.left.is_none() || it.banned) {
            let claim = claimed.extract_if(.., |member| member.account == *account).next();
            let role = match signed.role {
                _ if signed.banned => "banned",
                // A guest whom the cluster no longer lists has an expired account, so skip them.
                _ if signed.login_name.is_none() && claim.is_none() => continue,
                _ if signed.login_name.is_none() => "guest",
                _ if former.contains(account)
                    || (claim.is_none()
                        && signed.devices.iter().any(|key| ledger.barred().contains(&key.device_id()))) =>
                {
                    "deleted"
                }
                Role::Owner => "owner",
                Role::Admin => "admin",
                Role::Member => "member",
            };
            let (account_id, login_name) = (hex::encode(account.0), signed.name(*account));
            let admitted = signed.devices.iter().map(|key| key.device_id()).filter(|id| ledger.admits(*id));
            people.push(MemberView {
                display_name: claim.map_or(&login_name, |claim| &claim.display_name).clone(),
                standing: standings.get(&account_id).copied(),
                account_id,
                login_name,
                role: role.into(),
                me: *account == me,
                devices: admitted.map(|id| member_device_view(claim, id)).collect(),
            });
        }
    }
    for member in claimed {
        let role = match member.standing {
            _ if ledger.is_some() => "unsigned",
            MembershipStatus::Member(Role::Owner) => "owner",
            MembershipStatus::Member(Role::Admin) => "admin",
            _ => "member",
        };
        let live = member.devices.iter().filter(|device| device.revoked_at_ms.is_none());
        people.push(MemberView {
            account_id: hex::encode(member.account.0),
            login_name: member.login_name.clone(),
            display_name: member.display_name.clone(),
            role: role.into(),
            me: member.account == me,
            standing: None,
            devices: live.map(|it| member_device_view(Some(member), it.key.device_id())).collect(),
        });
    }
    Ok(people)
}

/// Returns an open pool's members, omitting those removed by a signed entry that the ledger does not reflect yet.
pub(crate) fn of_open_pool(home: &Home, peer: &Peer) -> Result<Vec<MemberView>, ApiError> {
    let directory = peer.directory();
    let (claimed, out): (Vec<_>, Vec<_>) = directory.members().partition(|member| directory.belongs(member.account));
    let out: BTreeSet<_> = out.iter().map(|member| hex::encode(member.account.0)).collect();
    let mut people = list_members(home, peer.ledger(), claimed)?;
    people.retain(|person| person.role == "banned" || !out.contains(&person.account_id));
    Ok(people)
}

fn member_device_view(owner: Option<&Member>, id: DeviceId) -> MemberDeviceView {
    let named = owner.and_then(|owner| owner.devices.iter().find(|device| device.key.device_id() == id));
    let kind = match named.map(|device| device.device_type) {
        Some(DeviceType::Desktop) => "desktop",
        Some(DeviceType::Mobile) => "mobile",
        Some(DeviceType::Browser) => "browser",
        Some(DeviceType::Server) => "server",
        _ => "unknown",
    };
    let device_id = id.to_string();
    let name = named.map_or_else(|| format!("{device_id:.8}"), |device| device.name.clone());
    MemberDeviceView { device_id, name, kind: kind.into() }
}
