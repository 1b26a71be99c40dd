//! `regrole`. A value is an OID followed by the role's name, because output has no store to read the roles from.

use super::bytes_of;
use crate::context::CatalogLookup;
use crate::datum::{Value, name_parts, quote_identifier};
use crate::error::{Result, SqlError, SqlState};
use crate::store::Store;

pub(super) fn oid(value: &Value) -> u32 {
    bytes_of(value).first_chunk().map_or(0, |oid| u32::from_be_bytes(*oid))
}

pub(super) fn print(value: &Value) -> String {
    match (oid(value), bytes_of(value).get(4..).unwrap_or_default()) {
        (0, _) => "-".to_owned(),
        (oid, []) => oid.to_string(),
        (_, name) => quote_identifier(&String::from_utf8_lossy(name)),
    }
}

/// Looks up a role by its name or OID.
pub(crate) fn find(text: &str, catalog: &dyn CatalogLookup, store: Option<&dyn Store>) -> Result<Value> {
    let oid = if text == "-" { Some(0) } else { text.parse::<u32>().ok() };
    let name = match name_parts(text).as_deref() {
        _ if oid.is_some() => String::new(),
        Some([(name, _)]) => name.clone(),
        _ => return Err(SqlError::new(SqlState::INVALID_NAME, "invalid name syntax")),
    };
    match (catalog.try_roles(store)?.into_iter().find(|role| Some(role.oid) == oid || role.name == name), oid) {
        (Some(role), _) => Ok(Value::bytes([&role.oid.to_be_bytes()[..], role.name.as_bytes()].concat())),
        (None, Some(oid)) if store.is_some() || oid == 0 => Ok(Value::bytes(oid.to_be_bytes())),
        _ if store.is_none() => {
            Err(SqlError::unsupported("this input of regrole").with_hint("Pass the name as text, and cast that."))
        }
        _ => Err(SqlError::new(SqlState::UNDEFINED_OBJECT, format!("role \"{name}\" does not exist"))),
    }
}
