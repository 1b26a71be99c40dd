//! Changes to one access control list.

use std::collections::BTreeSet;

use rockpool_types::{AclItem, Privileges, Result, SqlError, SqlState};

use super::membership::inherited_roles;
use crate::catalog::{AccessControl, Acl};

/// Returns what a list grants to PUBLIC and to any of `roles`.
pub fn granted_to(acl: &[AclItem], roles: &BTreeSet<&str>) -> Privileges {
    let items = acl.iter().filter(|item| item.grantee == AclItem::PUBLIC || roles.contains(item.grantee.as_str()));
    items.map(|item| item.privileges).collect()
}

pub fn mentions(acl: &[AclItem], role: &str) -> bool {
    acl.iter().any(|item| item.grantee == role || item.grantor == role)
}

fn position(acl: &[AclItem], item: &AclItem) -> Option<usize> {
    acl.iter().position(|other| other.grantee == item.grantee && other.grantor == item.grantor)
}

pub fn add(acl: &mut Acl, item: AclItem) {
    match position(acl, &item) {
        Some(at) => acl[at].privileges = acl[at].privileges | item.privileges,
        None if item.privileges.is_empty() => {}
        None => acl.push(item),
    }
}

/// Passes what one role holds and has granted to another.
pub fn replace_role(acl: &mut Acl, old: &str, new: &str) {
    let renamed = |name: String| if name == old { new.to_owned() } else { name };
    for AclItem { grantee, grantor, privileges } in std::mem::take(acl) {
        add(acl, AclItem { grantee: renamed(grantee), grantor: renamed(grantor), privileges });
    }
}

/// Changes lists so that every grant stays backed by a chain of grant options from the owner.
pub struct AclEditor<'a> {
    pub access: &'a AccessControl,
    pub owner: &'a str,
}

impl AclEditor<'_> {
    /// Returns those of `wanted` that a role may grant.
    fn grantable_by(&self, acl: &[AclItem], role: &str, wanted: Privileges) -> Privileges {
        let roles = inherited_roles(self.access, role);
        if roles.contains(self.owner) { wanted } else { granted_to(acl, &roles).grantable() & wanted }
    }

    pub fn grant(&self, acl: &mut Acl, item: AclItem) -> Result<()> {
        let options = item.privileges.grantable();
        if !options.is_empty() && item.grantor != self.owner {
            // A cycle of grant options would survive the revocation of the one that it began with.
            let mut without = acl.clone();
            self.revoke_all(&mut without, &item.grantee)?;
            if self.grantable_by(&without, &item.grantor, options) != options {
                let message = "grant options cannot be granted back to your own grantor";
                return Err(SqlError::new(SqlState::INVALID_GRANT_OPERATION, message));
            }
        }
        add(acl, item);
        Ok(())
    }

    pub fn revoke(&self, acl: &mut Acl, item: AclItem, cascade: bool) -> Result<()> {
        let mut open = vec![item];
        while let Some(item) = open.pop() {
            let Some(at) = position(acl, &item) else { continue };
            let lost = (acl[at].privileges & item.privileges).grantable();
            acl[at].privileges = acl[at].privileges - item.privileges;
            let lost = lost - self.grantable_by(acl, &item.grantee, lost);
            let dependent =
                acl.iter().filter(|other| other.grantor == item.grantee && other.privileges.intersects(lost));
            open.extend(dependent.map(|other| AclItem { privileges: lost.with_options(), ..other.clone() }));
            if !open.is_empty() && !cascade {
                return Err(SqlError::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, "dependent privileges exist")
                    .with_hint("Add CASCADE to revoke them as well."));
            }
        }
        acl.retain(|item| !item.privileges.is_empty());
        Ok(())
    }

    /// Revokes what anybody has granted to a role, and what depends on that.
    pub fn revoke_all(&self, acl: &mut Acl, role: &str) -> Result<()> {
        let held: Acl = acl.iter().filter(|item| item.grantee == role).cloned().collect();
        held.into_iter().try_for_each(|item| self.revoke(acl, item, true))
    }
}
