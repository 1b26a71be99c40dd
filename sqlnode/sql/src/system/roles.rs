//! The roles. They are kept in a table of the cluster's own, which whoever keeps passwords makes; where it is not there
//! yet, the first role and the session's own are known.

use rockpool_types::codec::{KeyOrder, encode_key, prefix_end};
use rockpool_types::{Array, Direction, Result, Role, Store, Value};

use super::row::ROOT;
use crate::catalog::{Catalog, Relation, Table, decode_stored, index_prefix};
use crate::session::SessionInfo;

/// The role that is there from the start.
const ROOT_NAME: &str = "root";
/// Where roles are kept.
const TABLE: (&str, &str) = ("system", "roles");
/// Oids of roles begin here, above those of any object.
const FIRST_ROLE: u32 = 1 << 30;
/// Roles that are read.
const ROLES_MAX: usize = 10_000;

/// The oid of a role: made from its name, as nothing else of it is kept.
pub(crate) fn role_id(name: &str) -> u32 {
    if name == ROOT_NAME {
        return ROOT;
    }
    let hash = name.bytes().fold(0x811c_9dc5_u32, |hash, byte| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193));
    FIRST_ROLE | (hash >> 2)
}

/// A role of which nothing else is known.
fn role(name: &str, login: bool, superuser: bool) -> Role {
    Role { oid: role_id(name), name: name.to_string(), login, superuser, ..Role::default() }
}

/// A role as it was found.
#[derive(Clone, Debug)]
pub struct StoredRole {
    /// What it may do.
    pub role: Role,
    /// When it was made: one of the same name that was made later is another.
    pub made: Value,
    key: Vec<u8>,
    bytes: Vec<u8>,
}

impl StoredRole {
    /// Whether a transaction sees the very same, and depends on that from now on. Cheaper than looking the role up.
    pub fn is_unchanged(&self, store: &dyn Store) -> Result<bool> {
        Ok(store.get(&self.key)?.is_some_and(|bytes| bytes == self.bytes))
    }
}

/// A role as the transaction sees it; nothing if it is not there. The transaction depends on
/// it: whoever changes the role has it fail.
pub(crate) fn stored_role(name: &str, store: &dyn Store, catalog: &Catalog) -> Result<Option<StoredRole>> {
    let Some(Relation::Table(table)) = catalog.relation(TABLE.0, TABLE.1) else { return Ok(None) };
    let mut key = index_prefix(table.id, table.primary().id);
    encode_key(&Value::text(name), KeyOrder::ASCENDING, &mut key)?;
    let Some(bytes) = store.get(&key)? else { return Ok(None) };
    let row = decode_stored(table, &bytes)?;
    let made = table.column("created_at").map_or(Value::Null, |at| row[at].clone());
    Ok(role_of(table, &row).map(|role| StoredRole { role, made, key, bytes }))
}

/// The role of a row.
fn role_of(table: &Table, row: &[Value]) -> Option<Role> {
    let value = |name: &str| table.column(name).map(|at| &row[at]);
    let is = |name: &str| value(name).and_then(Value::as_bool) == Some(true);
    let texts = |array: &Array| array.values.iter().filter_map(|text| Some(text.as_str()?.to_string())).collect();
    Some(Role {
        connection_limit: value("connection_limit").and_then(Value::as_i64).and_then(|limit| i32::try_from(limit).ok()),
        settings: match value("settings") {
            Some(Value::Array(array)) => texts(array),
            _ => vec![],
        },
        ..role(value("name")?.as_str()?, is("login"), is("superuser"))
    })
}

/// All roles, by name behind the first one.
pub(crate) fn roles(catalog: &Catalog, store: Option<&dyn Store>, session: &SessionInfo) -> Vec<Role> {
    let mut roles = stored(catalog, store).unwrap_or_default();
    let root = roles.iter().position(|role| role.name == ROOT_NAME).map(|at| roles.remove(at));
    roles.insert(0, root.unwrap_or_else(|| role(ROOT_NAME, true, true)));
    if roles.iter().all(|role| role.name != session.user) {
        roles.push(role(&session.user, true, false));
    }
    roles
}

/// The roles of the table, if it can be read.
fn stored(catalog: &Catalog, store: Option<&dyn Store>) -> Option<Vec<Role>> {
    let Some(Relation::Table(table)) = catalog.relation(TABLE.0, TABLE.1) else { return None };
    let prefix = index_prefix(table.id, table.primary().id);
    let rows = store?.scan(&prefix, &prefix_end(&prefix), Direction::Forward).ok()?;
    rows.take(ROLES_MAX).map(|pair| role_of(table, &decode_stored(table, &pair.ok()?.1).ok()?)).collect()
}
