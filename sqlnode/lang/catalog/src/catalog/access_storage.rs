//! The keys and binary format of access control.
//!
//! ```text
//!   01 10               settings of the whole cluster
//!   01 11 <oid>         grants, options and policies of an object
//!   01 12 <role name>   attributes, memberships and default privileges of a role
//!   01 13               written when a role may have lost a privilege
//! ```
//!
//! Every database has these keys, but only the main one stores the [shared part](AccessControl::with_shared_part).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use rockpool_types::codec::prefix_end;
use rockpool_types::{AclItem, DatabaseId, DatabaseStore, Privileges, Result, SqlError, Store};

use super::access::{
    AccessControl, Acl, ClusterAccess, DefaultAcl, Membership, ObjectAccess, ObjectClass, Policy, PolicyCondition,
    RoleAccess,
};
use super::bytes::{Reader, Writer};
use super::codec::{read_expression, write_expression};
use super::database::main_database;
use super::{Catalog, View, decode_stored_row, index_prefix};

const CLUSTER_TAG: u8 = 0x10;
const OBJECT_TAG: u8 = 0x11;
const ROLE_TAG: u8 = 0x12;
/// Statements of ordinary roles read this key, so their transactions cannot commit after a revocation.
pub const REVOCATION_KEY: &[u8] = &[1, 0x13];

fn damaged() -> SqlError {
    SqlError::corrupted("an access control entry is damaged")
}

impl AccessControl {
    pub(super) fn read(store: &dyn Store, catalog: &Catalog) -> Result<Self> {
        let (main, mut access) = (main_database(store), Self::read_entries(store)?);
        if !store.database().is_main() {
            access = access.with_shared_part(&Self::read_entries(&main)?);
        }
        Ok(AccessControl { superusers: read_superusers(&main, catalog)?, ..access })
    }

    fn read_entries(store: &dyn Store) -> Result<Self> {
        let mut access = AccessControl::default();
        for pair in store.peek_scan(&[1, CLUSTER_TAG], REVOCATION_KEY)? {
            let (key, bytes) = pair?;
            let r = &mut Reader::new(&bytes)?;
            match key[1] {
                CLUSTER_TAG => {
                    access.cluster = ClusterAccess { is_strict: r.read_bool()?, has_dropped_closed: r.read_bool()? }
                }
                OBJECT_TAG => {
                    let id = u32::from_be_bytes(key[2..].try_into().map_err(|_| damaged())?);
                    access.objects.insert(id, read_object(r)?);
                }
                _ => *access.role_mut(std::str::from_utf8(&key[2..]).map_err(|_| damaged())?) = read_role(r)?,
            }
        }
        Ok(access)
    }

    /// Writes the changes that the store's database keeps itself, and returns true if there are any.
    pub fn write_changes(self, before: &Self, store: &mut dyn Store) -> Result<bool> {
        if store.database().is_main() {
            return self.write_entries(before, store);
        }
        let none = AccessControl::default();
        self.with_shared_part(&none).write_entries(&before.clone().with_shared_part(&none), store)
    }

    /// Writes the changes that another database leaves to the main one, and returns true if there are any.
    pub fn write_shared_changes(&self, store: &mut dyn Store) -> Result<bool> {
        if store.database().is_main() {
            return Ok(false);
        }
        let mut main = DatabaseStore::new(store, DatabaseId::MAIN);
        let before = Self::read_entries(&main)?;
        before.clone().with_shared_part(self).write_entries(&before, &mut main)
    }

    fn write_entries(mut self, before: &Self, store: &mut dyn Store) -> Result<bool> {
        self.remove_default_entries();
        if self.cluster != before.cluster {
            let mut w = Writer::new();
            w.write_bool(self.cluster.is_strict);
            w.write_bool(self.cluster.has_dropped_closed);
            store.put(vec![1, CLUSTER_TAG], w.finish())?;
        }
        let object_key = |id: &u32| [&[1, OBJECT_TAG][..], &id.to_be_bytes()].concat();
        write_map_changes(store, [&before.objects, &self.objects], object_key, write_object)?;
        let role_key = |name: &String| [&[1, ROLE_TAG][..], name.as_bytes()].concat();
        write_map_changes(store, [&before.roles, &self.roles], role_key, write_role)?;
        Ok(self != *before)
    }
}

fn write_map_changes<K: Ord, V: PartialEq>(
    store: &mut dyn Store,
    [before, after]: [&BTreeMap<K, V>; 2],
    key_of: impl Fn(&K) -> Vec<u8>,
    write: fn(&mut Writer, &V),
) -> Result<()> {
    before.keys().filter(|key| !after.contains_key(key)).try_for_each(|key| store.delete(key_of(key)))?;
    for (key, entry) in after.iter().filter(|(key, entry)| before.get(key) != Some(entry)) {
        let mut w = Writer::new();
        write(&mut w, entry);
        store.put(key_of(key), w.finish())?;
    }
    Ok(())
}

fn read_superusers(store: &dyn Store, catalog: &Catalog) -> Result<BTreeSet<String>> {
    let mut names = BTreeSet::new();
    let Some(table) = &catalog.roles_table else { return Ok(names) };
    let (Some(name), Some(flag)) = (table.column_position("name"), table.column_position("superuser")) else {
        return Ok(names);
    };
    let prefix = index_prefix(table.id, table.primary_index().id);
    for pair in store.peek_scan(&prefix, &prefix_end(&prefix))? {
        // A damaged row must not make the whole catalog unreadable.
        let Ok(row) = decode_stored_row(table, &pair?.1) else { continue };
        names.extend(row[name].as_str().filter(|_| row[flag].as_bool() == Some(true)).map(str::to_owned));
    }
    Ok(names)
}

fn write_each<T>(w: &mut Writer, items: impl ExactSizeIterator<Item = T>, write: impl Fn(&mut Writer, T)) {
    w.write_count(items.len());
    items.for_each(|item| write(w, item));
}

fn write_acl(w: &mut Writer, acl: &Acl) {
    write_each(w, acl.iter(), |w, item| {
        w.write_text(&item.grantee);
        w.write_text(&item.grantor);
        w.write_u32(item.privileges.0);
    });
}

fn read_acl(r: &mut Reader<'_>) -> Result<Acl> {
    r.read_list(|r| {
        Ok(AclItem { grantee: r.read_text()?, grantor: r.read_text()?, privileges: Privileges(r.read_u32()?) })
    })
}

fn write_object(w: &mut Writer, entry: &ObjectAccess) {
    w.write_text(&entry.owner);
    w.write_optional(entry.acl.as_ref(), write_acl);
    write_each(w, entry.columns.iter(), |w, (at, acl)| {
        w.write_count(*at);
        write_acl(w, acl);
    });
    [entry.is_revoked, entry.row_security, entry.forces_row_security].into_iter().for_each(|flag| w.write_bool(flag));
    for option in [entry.security_invoker, entry.security_barrier] {
        w.write_optional(option.as_ref(), |w, flag| w.write_bool(*flag));
    }
    write_each(w, entry.policies.iter(), |w, (name, policy)| {
        w.write_text(name);
        write_policy(w, policy);
    });
}

fn read_object(r: &mut Reader<'_>) -> Result<ObjectAccess> {
    Ok(ObjectAccess {
        owner: r.read_text()?,
        acl: r.read_optional(read_acl)?,
        columns: r.read_list(|r| Ok((r.read_count()?, read_acl(r)?)))?.into_iter().collect(),
        is_revoked: r.read_bool()?,
        row_security: r.read_bool()?,
        forces_row_security: r.read_bool()?,
        security_invoker: r.read_optional(Reader::read_bool)?,
        security_barrier: r.read_optional(Reader::read_bool)?,
        policies: r.read_list(|r| Ok((r.read_text()?, read_policy(r)?)))?.into_iter().collect(),
    })
}

fn write_policy(w: &mut Writer, policy: &Policy) {
    w.write_u32(policy.id);
    w.write_optional(policy.command.as_ref(), |w, command| w.write_u32(command.0));
    w.write_bool(policy.is_permissive);
    write_each(w, policy.roles.iter(), |w, role| w.write_text(role));
    for condition in [&policy.using, &policy.check] {
        w.write_optional(condition.as_ref(), |w, condition| {
            w.write_bool(matches!(condition, PolicyCondition::Query(_)));
            match condition {
                PolicyCondition::Bound(stored) => write_expression(w, stored),
                PolicyCondition::Query(view) => view.write(w),
            }
        });
    }
    w.write_optional(policy.comment.as_ref(), |w, comment| w.write_text(comment));
}

fn read_policy(r: &mut Reader<'_>) -> Result<Policy> {
    let condition = |r: &mut Reader<'_>| match r.read_bool()? {
        true => View::read(r).map(|view| PolicyCondition::Query(Arc::new(view))),
        false => read_expression(r).map(PolicyCondition::Bound),
    };
    Ok(Policy {
        id: r.read_u32()?,
        command: r.read_optional(Reader::read_u32)?.map(Privileges),
        is_permissive: r.read_bool()?,
        roles: r.read_list(Reader::read_text)?,
        using: r.read_optional(condition)?,
        check: r.read_optional(condition)?,
        comment: r.read_optional(Reader::read_text)?,
    })
}

fn write_role(w: &mut Writer, role: &RoleAccess) {
    for flag in [role.is_restricted, role.no_inherit, role.create_role, role.create_db, role.bypass_rls] {
        w.write_bool(flag);
    }
    write_each(w, role.member_of.iter(), |w, (group, membership)| {
        w.write_text(group);
        w.write_text(&membership.grantor);
        w.write_bool(membership.is_admin);
    });
    write_each(w, role.defaults.iter(), |w, ((schema, class), default)| {
        w.write_u32(*schema);
        w.write_byte(class.code());
        w.write_u32(default.id);
        write_acl(w, &default.acl);
        w.write_bool(default.is_revoked);
    });
}

fn read_role(r: &mut Reader<'_>) -> Result<RoleAccess> {
    let membership =
        |r: &mut Reader<'_>| Ok((r.read_text()?, Membership { grantor: r.read_text()?, is_admin: r.read_bool()? }));
    let default = |r: &mut Reader<'_>| {
        let (schema, code) = (r.read_u32()?, r.read_byte()?);
        let class = ObjectClass::ALL.into_iter().find(|class| class.code() == code).ok_or_else(damaged)?;
        Ok(((schema, class), DefaultAcl { id: r.read_u32()?, acl: read_acl(r)?, is_revoked: r.read_bool()? }))
    };
    Ok(RoleAccess {
        is_restricted: r.read_bool()?,
        no_inherit: r.read_bool()?,
        create_role: r.read_bool()?,
        create_db: r.read_bool()?,
        bypass_rls: r.read_bool()?,
        member_of: r.read_list(membership)?.into_iter().collect(),
        defaults: r.read_list(default)?.into_iter().collect(),
    })
}
