//! Default privileges: ALTER DEFAULT PRIVILEGES, and their use for new objects.

use rockpool_catalog::access::Securable;
use rockpool_catalog::access::acl::{self, AclEditor};
use rockpool_catalog::{ANY_SCHEMA, AccessControl, Acl, Catalog, DefaultAcl, ObjectClass};
use rockpool_parser::Grant;
use rockpool_parser::name::case_fold_ident;
use rockpool_types::{AclItem, Privileges, Result};
use sqlparser::ast::{Ident, Owner};

use super::grant::{edit_acl, invalid_grant_error, resolve_privilege};
use crate::ddl::Ddl;

/// Puts a list into the order of the built-in defaults, so that the two can be compared.
fn sort(acl: &mut Acl) {
    acl.sort_by_cached_key(|item| {
        (item.grantee != AclItem::PUBLIC, item.grantee != item.grantor, item.grantee.clone())
    });
}

pub(super) fn remove_void_defaults(access: &mut AccessControl) {
    for (role, entry) in &mut access.roles {
        entry.defaults.retain(|(schema, class), default| {
            default.is_revoked || default.acl != class.unchanged_default_acl(role, *schema)
        });
    }
}

/// Gives a new object the default privileges of its owner.
pub(super) fn apply_defaults(object: &Securable<'_>, catalog: &Catalog, access: &mut AccessControl) {
    let Some(owner) = catalog.access.roles.get(object.owner).filter(|_| !object.is_internal()) else { return };
    let general = owner.defaults.get(&(ANY_SCHEMA, object.class));
    let local = catalog.schema(object.schema).and_then(|schema| owner.defaults.get(&(schema.id, object.class)));
    let mut acl = general.map_or_else(|| object.initial_acl(), |default| default.acl.clone());
    local.iter().flat_map(|default| &default.acl).for_each(|item| acl::add(&mut acl, item.clone()));
    sort(&mut acl);
    let entry = object.entry(access);
    entry.acl = Some(acl).filter(|acl| *acl != object.initial_acl());
    entry.is_revoked = general.iter().chain(&local).any(|default| default.is_revoked);
}

impl Ddl<'_> {
    pub(super) fn alter_default_privileges(
        &mut self,
        roles: &[Owner],
        schemas: &[Ident],
        class: ObjectClass,
        grant: &Grant,
    ) -> Result<&'static str> {
        let grantees = self.manage_grantees(&grant.grantees)?;
        let privilege = |(name, columns): &(Option<Ident>, Vec<Ident>)| match columns.is_empty() {
            true => resolve_privilege(name.as_ref(), class.privileges(), "this kind of object"),
            false => Err(invalid_grant_error("default privileges cannot be set for columns")),
        };
        let privileges = grant.items.iter().map(privilege).collect::<Result<Privileges>>()?;
        let schemas = self.schemas_of_defaults(schemas, class)?;
        let can_be_open =
            !matches!(class, ObjectClass::Function | ObjectClass::Type) && !self.catalog.access.cluster.is_strict;
        let closes = can_be_open && grant.is_revoke && !grant.option && self.would_keep_open_access(&grantees);
        for role in roles.iter().chain(roles.is_empty().then_some(&Owner::CurrentUser)) {
            let role = self.existing_role(role)?;
            self.authority().require_membership(&role)?;
            let editor = AclEditor { access: &self.catalog.access, owner: &role };
            for key in schemas.iter().map(|schema| (*schema, class)) {
                self.runtime.count_row_and_check_cancel()?;
                let known = self.access_mut().role_mut(&role).defaults.remove(&key);
                let mut default = known.unwrap_or_else(|| DefaultAcl {
                    id: self.writer.allocate_oid(),
                    acl: class.unchanged_default_acl(&role, key.0),
                    is_revoked: false,
                });
                for grantee in &grantees {
                    edit_acl(&editor, &mut default.acl, grant, AclItem::new(grantee, &role, privileges))?;
                }
                sort(&mut default.acl);
                default.is_revoked |= closes;
                self.access_mut().role_mut(&role).defaults.insert(key, default);
            }
        }
        remove_void_defaults(self.access_mut());
        Ok("ALTER DEFAULT PRIVILEGES")
    }

    fn schemas_of_defaults(&self, names: &[Ident], class: ObjectClass) -> Result<Vec<u32>> {
        let resolve = |name: &Ident| match self.resolve_schema_target(&case_fold_ident(name))? {
            _ if class == ObjectClass::Schema => {
                Err(invalid_grant_error("default privileges on schemas take no IN SCHEMA"))
            }
            schema if schema.is_internal() => {
                Err(invalid_grant_error("the cluster's own schemas take no default privileges"))
            }
            schema => Ok(schema.id),
        };
        if names.is_empty() { Ok(vec![ANY_SCHEMA]) } else { names.iter().map(resolve).collect() }
    }
}
