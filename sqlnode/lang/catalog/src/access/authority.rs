//! What one role may do.

use std::collections::BTreeSet;

use rockpool_types::{AclItem, Privileges, Result, RoleMembership, SqlError, SqlState};

use super::acl::granted_to;
use super::membership::{
    OPEN_ACCESS, READ_ALL_DATA, WRITE_ALL_DATA, has_open_access, inherited_roles, is_superuser, member_roles,
    reaches_superuser,
};
use super::meta;
use super::object::Securable;
use crate::catalog::{Catalog, ObjectClass, Policy, RoleAccess, Table, is_temporary_schema};
use crate::session::{SessionInfo, SessionRoles, search_path};

pub fn denied_error(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message)
}

impl Catalog {
    /// Returns the session's search path without the schemas that its role may not use.
    pub fn usable_search_path(&self, session: &SessionInfo) -> Vec<String> {
        let mut path = search_path(session);
        if !self.access.is_unused() || session.has_switched_role() {
            let authority = Authority::current(self, session);
            // The cluster's own schemas have their own check, which tells the user more than a missing table would.
            path.retain(|schema| {
                meta::is_internal_schema(schema) || authority.require_on_schema(schema, Privileges::USAGE).is_ok()
            });
        }
        path
    }
}

pub struct Authority<'a> {
    catalog: &'a Catalog,
    pub role: &'a str,
    /// The role and those whose privileges it inherits.
    pub roles: BTreeSet<&'a str>,
    pub is_superuser: bool,
    pub has_open_access: bool,
}

impl<'a> Authority<'a> {
    pub fn current(catalog: &'a Catalog, session: &'a SessionInfo) -> Self {
        Self::of(catalog, session, &session.user)
    }

    /// Returns a role's authority within a session. `role` may be PUBLIC.
    pub fn of(catalog: &'a Catalog, session: &SessionInfo, role: &'a str) -> Self {
        let access = &catalog.access;
        // A session without open access does not get it from the owner of a view or function either.
        let is_open = |roles: &SessionRoles| {
            !roles.is_switched()
                && (roles.login == role || is_superuser(access, &roles.login) || has_open_access(access, &roles.login))
        };
        let has_open_access = match session.roles().as_deref().is_none_or(is_open) {
            true => role != AclItem::PUBLIC && has_open_access(access, role),
            false => member_roles(access, role).contains(OPEN_ACCESS),
        };
        Authority {
            catalog,
            role,
            roles: inherited_roles(access, role),
            is_superuser: is_superuser(access, role),
            has_open_access,
        }
    }

    /// Returns true for a superuser, or if the role itself has an attribute. Attributes are not inherited.
    pub fn has_attribute(&self, attribute: fn(&RoleAccess) -> bool) -> bool {
        self.is_superuser || self.catalog.access.roles.get(self.role).is_some_and(attribute)
    }

    pub fn inherits(&self, role: &str) -> bool {
        self.is_superuser || self.roles.contains(role)
    }

    pub fn membership_in(&self, group: &str) -> Option<RoleMembership> {
        let (access, roles) = (&self.catalog.access, member_roles(&self.catalog.access, self.role));
        let mut direct = roles.iter().filter_map(|role| access.roles.get(*role)?.member_of.get(group));
        let is_admin = self.is_superuser || direct.any(|membership| membership.is_admin);
        (self.is_superuser || roles.contains(group))
            .then(|| RoleMembership { inherits: self.inherits(group), is_admin })
    }

    pub fn require_membership(&self, group: &str) -> Result<()> {
        self.membership_in(group).map(drop).ok_or_else(|| denied_error(format!("must be member of role \"{group}\"")))
    }

    /// Fails unless the role may change who is a member of `group`.
    pub fn require_admin(&self, group: &str) -> Result<()> {
        if !self.is_superuser && (group == OPEN_ACCESS || reaches_superuser(&self.catalog.access, group)) {
            return Err(denied_error(format!("must be superuser to change the members of role \"{group}\"")));
        }
        match self.has_attribute(|it| it.create_role) || self.membership_in(group).is_some_and(|it| it.is_admin) {
            true => Ok(()),
            false => Err(denied_error(format!("must have admin option on role \"{group}\""))),
        }
    }

    /// Returns true if the role's open access extends to an object. It never does to code, which others run.
    pub fn is_open(&self, object: &Securable<'_>) -> bool {
        self.has_open_access
            && !matches!(object.class, ObjectClass::Function | ObjectClass::Type)
            && !object.is_internal()
            && !object.is_system_catalog()
            && !object.is_closed(self.catalog)
    }

    pub fn owns(&self, object: &Securable<'_>) -> bool {
        self.is_superuser || (self.roles.contains(object.owner) && !object.is_internal())
    }

    pub fn require_owner(&self, object: &Securable<'_>) -> Result<()> {
        match self.owns(object) {
            true => Ok(()),
            false => Err(denied_error(format!("must be owner of {} {}", object.noun, object.name))),
        }
    }

    /// Fails unless the role may alter an object, as its owner or by open access.
    pub fn require_control(&self, object: &Securable<'_>) -> Result<()> {
        // Whoever controls a schema can drop what it contains.
        let contains_closed =
            || Securable::all(self.catalog).any(|it| it.schema == object.name && it.is_closed(self.catalog));
        match self.is_open(object) && !(object.class == ObjectClass::Schema && contains_closed()) {
            true => Ok(()),
            false => self.require_owner(object),
        }
    }

    /// Fails unless the role may drop an object, which the owner of its schema may too.
    pub fn require_drop(&self, object: &Securable<'_>) -> Result<()> {
        match self.catalog.schema(object.schema).is_some_and(|schema| self.owns(&Securable::schema(schema))) {
            true => Ok(()),
            false => self.require_control(object),
        }
    }

    /// Returns the role's privileges on a whole object by PostgreSQL's rules, that is without open access.
    pub fn granted(&self, object: &Securable<'_>) -> Privileges {
        use Privileges as P;
        let all = object.class.privileges();
        if self.is_superuser {
            return all.with_options();
        }
        let listed = granted_to(&object.acl(&self.catalog.access), &self.roles);
        let (reading, writing) = match object.class {
            ObjectClass::Schema if object.is_internal() => return listed & P::USAGE,
            _ if object.is_internal() => return P::NONE,
            // Only its own session can name a temporary schema, whichever role has created it.
            ObjectClass::Schema if is_temporary_schema(object.name) => return all,
            ObjectClass::Schema => (P::USAGE, P::USAGE),
            _ => (P::SELECT & all, (P::INSERT | P::UPDATE | P::DELETE) & all),
        };
        let implied = [(READ_ALL_DATA, reading), (WRITE_ALL_DATA, writing), (object.owner, all.options())];
        listed | implied.into_iter().filter(|(role, _)| self.roles.contains(role)).map(|(_, it)| it).collect()
    }

    pub fn privileges(&self, object: &Securable<'_>) -> Privileges {
        self.granted(object) | if self.is_open(object) { object.class.privileges() } else { Privileges::NONE }
    }

    /// Returns what was granted on a column alone, besides the privileges on its table.
    pub fn granted_on_column(&self, table: &Table, at: usize) -> Privileges {
        let object = Securable::table(table);
        let acl = object.stored_acl(&self.catalog.access, Some(at));
        let granted = acl.map_or(Privileges::NONE, |acl| granted_to(&acl, &self.roles));
        match object.is_internal() {
            true if meta::is_grantable(table, at) => granted & Privileges::SELECT,
            true => Privileges::NONE,
            false => granted,
        }
    }

    pub fn granted_on_any_column(&self, table: &Table) -> Privileges {
        let columns = self.catalog.access.objects.get(&table.id).into_iter().flat_map(|entry| entry.columns.keys());
        columns.map(|at| self.granted_on_column(table, *at)).collect()
    }

    /// Fails unless the role has one of the `wanted` privileges.
    pub fn require(&self, object: &Securable<'_>, wanted: Privileges) -> Result<()> {
        match self.is_open(object) || self.granted(object).intersects(wanted) {
            true => Ok(()),
            false => Err(denied_error(format!("permission denied for {} {}", object.noun, object.name))),
        }
    }

    pub fn require_on_database(&self, wanted: Privileges) -> Result<()> {
        self.require(&Securable::database(&self.catalog.database), wanted)
    }

    pub fn require_on_columns(&self, table: &Table, columns: &[usize], wanted: Privileges) -> Result<()> {
        match !columns.is_empty() && columns.iter().all(|at| self.granted_on_column(table, *at).intersects(wanted)) {
            true => Ok(()),
            false => self.require(&Securable::table(table), wanted),
        }
    }

    /// Like [`require`](Self::require), but leaves it to the statement to report a missing schema.
    pub fn require_on_schema(&self, name: &str, wanted: Privileges) -> Result<()> {
        self.catalog.schema(name).map_or(Ok(()), |schema| self.require(&Securable::schema(schema), wanted))
    }

    pub fn is_subject_to_policies(&self, table: &Table) -> bool {
        let Some(entry) = self.catalog.access.objects.get(&table.id).filter(|entry| entry.row_security) else {
            return false;
        };
        !self.has_attribute(|it| it.bypass_rls) && (entry.forces_row_security || !self.inherits(&table.owner))
    }

    pub fn is_named_by(&self, policy: &Policy) -> bool {
        policy.roles.iter().any(|role| role == AclItem::PUBLIC || self.roles.contains(role.as_str()))
    }

    /// Returns true if an error message may show the role these columns of any row.
    pub fn may_see(&self, table: &Table, columns: &[usize]) -> bool {
        !self.is_subject_to_policies(table) && self.require_on_columns(table, columns, Privileges::SELECT).is_ok()
    }
}
