//! The graph of role memberships, and the predefined roles.

use std::collections::BTreeSet;

use rockpool_types::{Result, SqlError, SqlState};

use crate::catalog::{AccessControl, DEFAULT_OWNER, Membership};

pub const OPEN_ACCESS: &str = "pg_open_access";
pub const READ_ALL_DATA: &str = "pg_read_all_data";
pub const WRITE_ALL_DATA: &str = "pg_write_all_data";
/// The roles whose members see what all sessions do.
pub const MONITORING_ROLES: [&str; 2] = ["pg_monitor", "pg_read_all_stats"];

/// The roles that exist without being stored, with their OIDs.
pub const PREDEFINED_ROLES: [(&str, u32); 6] = [
    (MONITORING_ROLES[0], 3373),
    (OPEN_ACCESS, 13_901),
    (READ_ALL_DATA, 6181),
    ("pg_read_all_settings", 3374),
    (MONITORING_ROLES[1], 3375),
    (WRITE_ALL_DATA, 6182),
];

pub fn is_predefined(role: &str) -> bool {
    PREDEFINED_ROLES.iter().any(|(name, _)| *name == role)
}

/// Root always counts as a superuser, because the node's own statements run as root.
pub fn is_superuser(access: &AccessControl, role: &str) -> bool {
    role == DEFAULT_OWNER || access.superusers.contains(role)
}

fn reachable<'a>(access: &'a AccessControl, role: &'a str, only_inherited: bool) -> BTreeSet<&'a str> {
    let (mut found, mut open) = (BTreeSet::from([role]), vec![role]);
    while let Some(member) = open.pop() {
        if let Some(entry) = access.roles.get(member).filter(|entry| !(only_inherited && entry.no_inherit)) {
            open.extend(entry.member_of.keys().map(String::as_str).filter(|group| found.insert(group)));
        }
    }
    found
}

/// Returns a role and all that it is a direct or indirect member of.
pub fn member_roles<'a>(access: &'a AccessControl, role: &'a str) -> BTreeSet<&'a str> {
    reachable(access, role, false)
}

/// Returns a role and all whose privileges it has without `SET ROLE`.
pub fn inherited_roles<'a>(access: &'a AccessControl, role: &'a str) -> BTreeSet<&'a str> {
    reachable(access, role, true)
}

/// Returns true if a role is a superuser or can switch to one.
pub fn reaches_superuser(access: &AccessControl, role: &str) -> bool {
    member_roles(access, role).into_iter().any(|role| is_superuser(access, role))
}

/// Returns true if a role has open access when it logs in.
pub fn has_open_access(access: &AccessControl, role: &str) -> bool {
    let roles = member_roles(access, role);
    let is_restricted = |name: &&str| access.roles.get(*name).is_some_and(|entry| entry.is_restricted);
    roles.contains(OPEN_ACCESS) || !(access.cluster.is_strict || is_predefined(role) || roles.iter().any(is_restricted))
}

/// Returns false once no role has open access, and no new one gets it.
pub fn is_open_access_in_use(access: &AccessControl) -> bool {
    !access.cluster.is_strict || access.roles.values().any(|entry| entry.member_of.contains_key(OPEN_ACCESS))
}

/// Makes `member` a member of `group`. Returns false if that changes nothing.
pub fn add_member(access: &mut AccessControl, group: &str, member: &str, membership: Membership) -> Result<bool> {
    if member_roles(access, group).contains(member) {
        let message = format!("role \"{group}\" is a member of role \"{member}\"");
        return Err(SqlError::new(SqlState::INVALID_GRANT_OPERATION, message));
    }
    let groups = &mut access.role_mut(member).member_of;
    let is_new = groups.get(group).is_none_or(|known| membership.is_admin && !known.is_admin);
    if is_new {
        groups.insert(group.to_owned(), membership);
    }
    Ok(is_new)
}

/// Ends a membership, if there is one. Leaving a restricted group gives no open access.
pub fn remove_member(access: &mut AccessControl, group: &str, member: &str) -> Option<Membership> {
    let was_restricted = !has_open_access(access, member);
    let entry = access.roles.get_mut(member)?;
    let removed = entry.member_of.remove(group)?;
    entry.is_restricted |= was_restricted;
    Some(removed)
}
