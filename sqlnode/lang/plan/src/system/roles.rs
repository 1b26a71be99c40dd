//! Reads roles from the `system.roles` table, which the authentication layer creates. Until it exists, only `root` and
//! the session's own role are listed.

use std::collections::BTreeMap;

use rockpool_catalog::access::membership::{PREDEFINED_ROLES, is_predefined};
use rockpool_catalog::session::SessionInfo;
use rockpool_catalog::{Catalog, Table, decode_stored_row, index_prefix, main_database};
use rockpool_types::codec::{KeyOrder, encode_key, prefix_end};
use rockpool_types::{Array, Direction, EvalContext, Result, Role, SqlError, SqlState, Store, Value};

use super::row::ROOT_ROLE_OID;

/// The built-in superuser role.
const ROOT_ROLE_NAME: &str = "root";
/// The first OID for roles, above those of all other objects.
const FIRST_ROLE_OID: u32 = 1 << 30;
/// Maximum number of roles that are listed.
const ROLES_MAX: usize = 10_000;

/// Derives a role's OID from its name, since no OID is stored.
pub(super) fn role_oid(name: &str) -> u32 {
    if name == ROOT_ROLE_NAME {
        return ROOT_ROLE_OID;
    }
    if let Some((_, oid)) = PREDEFINED_ROLES.iter().find(|(known, _)| *known == name) {
        return *oid;
    }
    let hash = name.bytes().fold(0x811c_9dc5_u32, |hash, byte| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193));
    FIRST_ROLE_OID | (hash >> 2)
}

/// Returns a function that gives the OID of an object's owner. `root` stands in for a role that does not exist, on which
/// `pg_dump` would fail.
pub(super) fn owner_oids(context: &EvalContext<'_>) -> Result<impl Fn(&str) -> u32> {
    let roles = context.catalog.try_roles(context.store)?.into_iter().map(|role| (role.name, role.oid));
    let oids: BTreeMap<String, u32> = roles.collect();
    Ok(move |name: &str| oids.get(name).copied().unwrap_or(ROOT_ROLE_OID))
}

/// Builds a role with default values for all other attributes.
fn role_with_defaults(name: &str, login: bool, superuser: bool) -> Role {
    Role { oid: role_oid(name), name: name.to_string(), login, superuser, ..Role::default() }
}

/// A role as read from the store, with its raw row for detecting changes.
#[derive(Clone, Debug)]
pub struct StoredRole {
    /// The role's attributes and privileges.
    pub role: Role,
    /// The creation time, which distinguishes a role from a later one with the same name.
    pub made: Value,
    key: Vec<u8>,
    bytes: Vec<u8>,
}

impl StoredRole {
    /// Returns true if a transaction sees this role's row unchanged, and adds the row to its read set. This is cheaper
    /// than a full role lookup.
    pub fn is_unchanged(&self, store: &dyn Store) -> Result<bool> {
        Ok(main_database(store).get(&self.key)?.is_some_and(|bytes| bytes == self.bytes))
    }
}

/// Looks up a role in this transaction. The row enters the read set, so a concurrent change to the role causes a
/// conflict.
pub fn stored_role(name: &str, store: &dyn Store, catalog: &Catalog) -> Result<Option<StoredRole>> {
    let Some(table) = &catalog.roles_table else { return Ok(None) };
    let mut key = index_prefix(table.id, table.primary_index().id);
    encode_key(&Value::text(name), KeyOrder::ASCENDING, &mut key)?;
    let Some(bytes) = main_database(store).get(&key)? else { return Ok(None) };
    let row = decode_stored_row(table, &bytes)?;
    let made = table.column_position("created_at").map_or(Value::Null, |at| row[at].clone());
    Ok(Some(StoredRole { role: decode_role(table, &row)?, made, key, bytes }))
}

pub fn role_exists(name: &str, store: &dyn Store, catalog: &Catalog) -> Result<bool> {
    Ok(name == ROOT_ROLE_NAME || is_predefined(name) || stored_role(name, store, catalog)?.is_some())
}

/// Reads a role's own row, which unlike the catalog's copy also follows changes by older nodes.
pub fn is_stored_superuser(name: &str, store: &dyn Store, catalog: &Catalog) -> Result<bool> {
    Ok(stored_role(name, store, catalog)?.map_or(name == ROOT_ROLE_NAME, |stored| stored.role.superuser))
}

pub fn undefined_role_error(name: &str) -> SqlError {
    SqlError::new(SqlState::UNDEFINED_OBJECT, format!("role \"{name}\" does not exist"))
}

/// Decodes a row of `system.roles`.
fn decode_role(table: &Table, row: &[Value]) -> Result<Role> {
    let value = |name: &str| table.column_position(name).map(|at| &row[at]);
    let is = |name: &str| value(name).and_then(Value::as_bool) == Some(true);
    let texts = |array: &Array| array.values.iter().filter_map(|text| Some(text.as_str()?.to_string())).collect();
    let name = value("name").and_then(Value::as_str).ok_or_else(|| SqlError::corrupted("a stored role has no name"))?;
    Ok(Role {
        connection_limit: value("connection_limit").and_then(Value::as_i64).and_then(|limit| i32::try_from(limit).ok()),
        settings: match value("settings") {
            Some(Value::Array(array)) => texts(array),
            _ => vec![],
        },
        ..role_with_defaults(name, is("login"), is("superuser"))
    })
}

/// Returns all roles: `root` first, then the stored ones by name, the predefined ones once access control is in use,
/// and the session's own if it is missing.
pub fn list_roles(catalog: &Catalog, store: Option<&dyn Store>, session: &SessionInfo) -> Result<Vec<Role>> {
    let mut roles = read_role_rows(catalog, store, decode_role)?;
    let root = roles.iter().position(|role| role.name == ROOT_ROLE_NAME).map(|at| roles.remove(at));
    roles.insert(0, root.unwrap_or_else(|| role_with_defaults(ROOT_ROLE_NAME, true, true)));
    if !catalog.access.is_unused() {
        roles.extend(PREDEFINED_ROLES.map(|(name, _)| role_with_defaults(name, false, false)));
    }
    if roles.iter().all(|role| role.name != session.user) {
        roles.push(role_with_defaults(&session.user, true, false));
    }
    Ok(roles)
}

/// Returns a function that gives the `VALID UNTIL` of the role with an OID, or NULL.
pub(super) fn expiries(catalog: &Catalog, context: &EvalContext<'_>) -> Result<impl Fn(u32) -> Value> {
    let times = BTreeMap::from_iter(read_role_rows(catalog, context.store, |table, row| {
        Ok((decode_role(table, row)?.oid, table.column_position("valid_until").map(|at| row[at].clone())))
    })?);
    Ok(move |oid: u32| times.get(&oid).cloned().flatten().unwrap_or(Value::Null))
}

/// Decodes the rows of `system.roles`, if there is a store and it has that table.
fn read_role_rows<T>(
    catalog: &Catalog,
    store: Option<&dyn Store>,
    decode: fn(&Table, &[Value]) -> Result<T>,
) -> Result<Vec<T>> {
    let (Some(table), Some(main)) = (&catalog.roles_table, store.map(main_database)) else { return Ok(vec![]) };
    let prefix = index_prefix(table.id, table.primary_index().id);
    let rows = main.scan(&prefix, &prefix_end(&prefix), Direction::Forward)?;
    rows.take(ROLES_MAX).map(|pair| decode(table, &decode_stored_row(table, &pair?.1)?)).collect()
}
