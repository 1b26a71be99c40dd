//! Executes DROP OWNED and REASSIGN OWNED.

use std::collections::BTreeSet;

use rockpool_catalog::access::acl::AclEditor;
use rockpool_catalog::access::{Securable, denied_error};
use rockpool_catalog::{
    DEFAULT_OWNER, FIRST_USER_OID, ObjectClass, Schema, Sequence, Table, UserType, is_temporary_schema,
};
use rockpool_types::{Result, SqlError, SqlState};
use sqlparser::ast::Owner;

use super::defaults::remove_void_defaults;
use crate::ddl::Ddl;
use crate::ddl::drop::dependent_objects_error;

impl<'a> Ddl<'a> {
    /// Resolves roles whose objects the user may dispose of, and returns them with those objects.
    fn owned_by(&mut self, roles: &[Owner]) -> Result<(BTreeSet<String>, Vec<Securable<'a>>)> {
        let names = roles.iter().map(|role| self.existing_role(role)).collect::<Result<BTreeSet<_>>>()?;
        if let Some(name) = names.iter().find(|name| !self.authority().inherits(name)) {
            return Err(denied_error(format!("permission denied for the objects of role \"{name}\"")));
        }
        if names.contains(DEFAULT_OWNER) {
            let message = format!("the objects of role \"{DEFAULT_OWNER}\" are required by the system");
            return Err(SqlError::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message));
        }
        let objects: Vec<_> = Securable::all(self.catalog).filter(|it| names.contains(it.owner)).collect();
        objects.iter().try_for_each(|object| self.authority().require_owner(object))?;
        Ok((names, objects))
    }

    pub(super) fn reassign_owned(&mut self, roles: &[Owner], to: &Owner) -> Result<&'static str> {
        let ((names, objects), owner) = (self.owned_by(roles)?, self.existing_role(to)?);
        self.authority().require_membership(&owner)?;
        for object in objects {
            self.check_new_owner(&object, to)?;
            self.set_owner(&object, owner.clone())?;
        }
        self.reassign_databases(&names, to).map(|()| "REASSIGN OWNED")
    }

    fn set_owner(&mut self, object: &Securable<'_>, owner: String) -> Result<()> {
        if let Some(collation) = self.catalog.collations.get(&object.id) {
            return self.writer.put_collation(&rockpool_catalog::Collation { owner, ..collation.clone() });
        }
        if let Some(table) = self.catalog.table_by_id(object.id) {
            return self.writer.put_table(&Table { owner, ..Table::clone(table) });
        }
        if let Some(sequence) = self.catalog.sequence_by_id(object.id) {
            return self.writer.put_sequence_keeping_values(&Sequence { owner, ..Sequence::clone(sequence) });
        }
        if let Some(routine) = self.catalog.routines.by_id(object.id) {
            return self.writer.put_routine(&rockpool_catalog::Routine { owner, ..routine.as_ref().clone() });
        }
        if let Some(entry) = self.catalog.user_type(object.id) {
            return self.writer.put_type(&UserType { owner, ..entry.clone() });
        }
        self.writer.put_schema(&Schema { id: object.id, name: object.name.to_owned(), owner })
    }

    pub(super) fn drop_owned(&mut self, roles: &[Owner], cascade: bool) -> Result<&'static str> {
        let (names, owned) = self.owned_by(roles)?;
        names.iter().try_for_each(|role| self.revoke_everything(role))?;
        self.announce_revocation()?;
        let (schemas, mut objects): (Vec<_>, Vec<_>) =
            owned.into_iter().partition(|it| it.class == ObjectClass::Schema);
        for schema in schemas.iter().filter(|schema| schema.id >= FIRST_USER_OID && !is_temporary_schema(schema.name)) {
            for other in Securable::all(self.catalog).filter(|it| it.schema == schema.name && !names.contains(it.owner))
            {
                if !cascade {
                    let detail = format!("{} {} depends on schema {}", other.noun, other.name, schema.name);
                    return Err(dependent_objects_error("schema", schema.name, detail));
                }
                objects.push(other);
            }
            self.writer.drop_schema(schema.id)?;
        }
        for collation in objects.iter().filter_map(|it| self.catalog.collations.get(&it.id)) {
            self.drop_unused_collation(collation, &|table| objects.iter().any(|it| it.id == table.id), cascade)?;
        }
        let tables: Vec<_> =
            objects.iter().filter_map(|it| Some(Table::clone(self.catalog.table_by_id(it.id)?))).collect();
        let sequences: Vec<_> = objects.iter().filter_map(|it| self.catalog.sequence_by_id(it.id).cloned()).collect();
        self.dropped_together = objects.iter().map(|it| it.id).collect();
        self.drop_routines(
            &Vec::from_iter(objects.iter().filter(|it| it.class == ObjectClass::Function).map(|it| it.id)),
            cascade,
        )?;
        self.drop_types(&Vec::from_iter(objects.iter().filter_map(|it| self.catalog.user_type(it.id))), cascade)?;
        self.drop_relations(&tables, &sequences, cascade).map(|()| "DROP OWNED")
    }

    /// Removes a role from all grants, default privileges and policies.
    fn revoke_everything(&mut self, role: &str) -> Result<()> {
        let (catalog, authority) = (self.catalog, self.authority());
        let access = self.access_mut();
        for object in catalog.access.objects.keys().filter_map(|id| Securable::by_id(catalog, *id)) {
            let (entry, editor) = (object.entry(access), AclEditor { access: &catalog.access, owner: object.owner });
            for acl in entry.lists_mut().filter(|_| object.owner != role) {
                editor.revoke_all(acl, role)?;
                acl.retain(|item| item.grantor != role);
            }
            // A role must not be able to shed a restrictive policy by itself.
            for policy in entry.policies.values_mut().filter(|policy| policy.is_permissive || authority.owns(&object)) {
                policy.roles.retain(|named| named != role);
            }
            entry.policies.retain(|_, policy| !policy.roles.is_empty());
        }
        access.role_mut(role).defaults.clear();
        for default in access.roles.values_mut().flat_map(|entry| entry.defaults.values_mut()) {
            default.acl.retain(|item| item.grantee != role);
        }
        remove_void_defaults(access);
        Ok(())
    }
}
