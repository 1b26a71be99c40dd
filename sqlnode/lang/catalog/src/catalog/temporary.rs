//! Names of temporary schemas. Each session keeps its temporary objects in a schema of its own, which is on its
//! effective search path and on no other.

use rockpool_types::{Result, SqlError, SqlState};

/// The name by which a session refers to its own temporary schema. The real names add a number.
pub const TEMPORARY_ALIAS: &str = "pg_temp";

/// What happens to a temporary table when a transaction commits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnCommit {
    PreserveRows,
    DeleteRows,
    Drop,
}

pub fn is_temporary_schema(name: &str) -> bool {
    name.strip_prefix(TEMPORARY_ALIAS).is_some_and(|rest| rest.starts_with('_'))
}

/// Replaces the alias with the session's temporary schema, and refuses that of another session.
pub(super) fn resolve_schema_name<'a>(name: &'a str, search_path: &'a [String]) -> Result<&'a str> {
    let own = search_path.iter().map(String::as_str).find(|schema| is_temporary_schema(schema));
    if is_temporary_schema(name) && own != Some(name) {
        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, "cannot access temporary tables of other sessions"));
    }
    Ok(own.filter(|_| name == TEMPORARY_ALIAS).unwrap_or(name))
}
