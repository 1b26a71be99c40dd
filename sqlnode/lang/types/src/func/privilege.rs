//! The `has_..._privilege` functions.
//!
//! The catalog answers for its own objects. Every role may read and use the built-in ones.

use super::arguments::{int_arg, text_arg};
use super::entry::{Call, Entry};
use crate::acl::{AclItem, Privileges};
use crate::context::{DATABASE_OID, RelationKind, Role};
use crate::datum::{Type, Value, decode_text};
use crate::error::{Result, SqlError, SqlState};

/// The privilege names that are valid for a table.
const TABLE_PRIVILEGES: &[&str] =
    &["SELECT", "INSERT", "UPDATE", "DELETE", "TRUNCATE", "REFERENCES", "TRIGGER", "RULE"];
const COLUMN_PRIVILEGES: &[&str] = &["SELECT", "INSERT", "UPDATE", "REFERENCES"];
const SEQUENCE_PRIVILEGES: &[&str] = &["USAGE", "SELECT", "UPDATE"];
const SCHEMA_PRIVILEGES: &[&str] = &["CREATE", "USAGE"];
const DATABASE_PRIVILEGES: &[&str] = &["CREATE", "CONNECT", "TEMPORARY", "TEMP"];
const FUNCTION_PRIVILEGES: &[&str] = &["EXECUTE"];
const USAGE_ONLY_PRIVILEGES: &[&str] = &["USAGE"];
const CREATE_ONLY_PRIVILEGES: &[&str] = &["CREATE"];
const ROLE_PRIVILEGES: &[&str] = &["MEMBER", "USAGE"];

pub(super) fn unrecognized_privilege_error(word: &str) -> SqlError {
    SqlError::new(SqlState::INVALID_PARAMETER_VALUE, format!("unrecognized privilege type: \"{word}\""))
}

/// Splits a list such as `SELECT, INSERT WITH GRANT OPTION` into keywords, each with whether it asks for the option.
fn parse_keywords<'a>(list: &str, known: &[&'a str]) -> Result<Vec<(&'a str, bool)>> {
    let keyword = |word: &str| {
        rockpool_budget::checkpoint();
        let upper = word.trim().to_ascii_uppercase();
        let bare = upper.trim_end_matches(" WITH GRANT OPTION").trim_end_matches(" WITH ADMIN OPTION").trim_end();
        let found =
            known.iter().find(|known| **known == bare).ok_or_else(|| unrecognized_privilege_error(word.trim()))?;
        Ok((*found, bare != upper))
    };
    list.split(',').map(keyword).collect()
}

fn parse_privilege_list(list: &str, known: &[&str]) -> Result<Privileges> {
    let asked = |(name, option)| Privileges::by_name(name).map(|it| if option { it.options() } else { it });
    Ok(parse_keywords(list, known)?.into_iter().filter_map(asked).collect())
}

fn is_name_argument(ty: &Type) -> bool {
    ty.is_text()
}

/// Looks up a role by name or OID. Returns `None` for an unknown OID.
fn resolve_role_arg(value: &Value, ty: &Type, call: &Call<'_>) -> Result<Option<Role>> {
    let roles = call.context.catalog.try_roles(call.context.store)?;
    if is_name_argument(ty) {
        let name = text_arg(value);
        if name == "public" {
            return Ok(Some(Role { name: AclItem::PUBLIC.to_owned(), ..Role::default() }));
        }
        let found = roles.into_iter().find(|role| role.name == name);
        return found
            .map(Some)
            .ok_or_else(|| SqlError::new(SqlState::UNDEFINED_OBJECT, format!("role \"{name}\" does not exist")));
    }
    let oid = int_arg(value) as u32;
    Ok(roles.into_iter().find(|role| role.oid == oid))
}

/// Returns the session's current role.
fn current_role(call: &Call<'_>) -> Result<Role> {
    let roles = call.context.catalog.try_roles(call.context.store)?;
    let name = call.context.user;
    let unknown = || Role { name: name.to_string(), login: true, ..Role::default() };
    Ok(roles.into_iter().find(|role| role.name == name).unwrap_or_else(unknown))
}

/// The arguments of a privilege function: the role, and the remaining values with their types.
type PrivilegeArguments<'a> = (Option<Role>, &'a [Value], &'a [Type]);

/// Splits off the optional leading role argument, which is present if there are more than `needs` arguments.
fn split_role_arg<'a>(a: &'a [Value], needs: usize, call: &'a Call<'a>) -> Result<PrivilegeArguments<'a>> {
    match a.len() > needs {
        true => Ok((resolve_role_arg(&a[0], &call.types[0], call)?, &a[1..], &call.types[1..])),
        false => Ok((Some(current_role(call)?), a, call.types)),
    }
}

/// Looks up a relation by name or OID. Returns `None` for an unknown OID.
pub(super) fn resolve_relation_arg(value: &Value, ty: &Type, call: &Call<'_>) -> Result<Option<(u32, RelationKind)>> {
    let catalog = call.context.catalog;
    let oid = match is_name_argument(ty) {
        true => catalog.relation_oid(text_arg(value)).ok_or_else(|| {
            let message = format!("relation \"{}\" does not exist", text_arg(value));
            SqlError::new(SqlState::UNDEFINED_TABLE, message)
        })?,
        false => int_arg(value) as u32,
    };
    Ok(catalog.relation_kind(oid).map(|kind| (oid, kind)))
}

/// Returns whether a role has any of the `asked` privileges on an object.
fn has_any_privilege(role: &Role, oid: u32, column: Option<usize>, asked: Privileges, call: &Call<'_>) -> Value {
    let built_in = if role.superuser { asked } else { Privileges::SELECT | Privileges::USAGE | Privileges::EXECUTE };
    Value::Bool(call.context.catalog.privileges(&role.name, oid, column).unwrap_or(built_in).intersects(asked))
}

fn has_relation_privilege(a: &[Value], call: &Call<'_>, known: &[&str]) -> Result<Value> {
    let (role, rest, types) = split_role_arg(a, 2, call)?;
    let found = resolve_relation_arg(&rest[0], &types[0], call)?;
    let asked = parse_privilege_list(text_arg(&rest[1]), known)?;
    let (Some(role), Some((oid, _))) = (role, found) else { return Ok(Value::Null) };
    Ok(has_any_privilege(&role, oid, (known == COLUMN_PRIVILEGES).then_some(0), asked, call))
}

fn has_table_privilege(a: &[Value], call: &Call<'_>) -> Result<Value> {
    has_relation_privilege(a, call, TABLE_PRIVILEGES)
}

fn has_any_column_privilege(a: &[Value], call: &Call<'_>) -> Result<Value> {
    has_relation_privilege(a, call, COLUMN_PRIVILEGES)
}

fn has_sequence_privilege(a: &[Value], call: &Call<'_>) -> Result<Value> {
    let (_, rest, types) = split_role_arg(a, 2, call)?;
    if let Some((oid, kind)) = resolve_relation_arg(&rest[0], &types[0], call)?
        && kind != RelationKind::Sequence
    {
        let name = call.context.catalog.relation_name(oid).unwrap_or_default();
        return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, format!("\"{name}\" is not a sequence")));
    }
    has_relation_privilege(a, call, SEQUENCE_PRIVILEGES)
}

fn has_column_privilege(a: &[Value], call: &Call<'_>) -> Result<Value> {
    let (role, rest, types) = split_role_arg(a, 3, call)?;
    let found = resolve_relation_arg(&rest[0], &types[0], call)?;
    let asked = parse_privilege_list(text_arg(&rest[2]), COLUMN_PRIVILEGES)?;
    let (Some(role), Some((oid, _))) = (role, found) else { return Ok(Value::Null) };
    let catalog = call.context.catalog;
    let number = match is_name_argument(&types[1]) {
        true => catalog.column_number(oid, text_arg(&rest[1])).ok_or_else(|| {
            let (name, relation) = (text_arg(&rest[1]), catalog.relation_name(oid).unwrap_or_default());
            SqlError::new(
                SqlState::UNDEFINED_COLUMN,
                format!("column \"{name}\" of relation \"{relation}\" does not exist"),
            )
        })?,
        false if catalog.has_column(oid, int_arg(&rest[1]) as i32) => int_arg(&rest[1]) as i32,
        false => return Ok(Value::Null),
    };
    Ok(has_any_privilege(&role, oid, Some(number as usize), asked, call))
}

/// Checks a privilege on an object other than a relation, which the second last argument gives by name or by OID.
fn has_object_privilege(
    a: &[Value],
    call: &Call<'_>,
    known: &[&str],
    by_name: impl Fn(&str) -> Result<u32>,
    exists: impl Fn(u32) -> bool,
) -> Result<Value> {
    let (role, rest, types) = split_role_arg(a, 2, call)?;
    let oid = match is_name_argument(&types[0]) {
        true => Some(by_name(text_arg(&rest[0]))?),
        false => Some(int_arg(&rest[0]) as u32).filter(|oid| exists(*oid)),
    };
    let asked = parse_privilege_list(text_arg(&rest[1]), known)?;
    // A row type has the OID of its table, but is as public as a built-in type.
    let is_row_type = |oid| known == USAGE_ONLY_PRIVILEGES && call.context.catalog.relation_kind(oid).is_some();
    let oid = oid.map(|oid| if is_row_type(oid) { 0 } else { oid });
    Ok(role.zip(oid).map_or(Value::Null, |(role, oid)| has_any_privilege(&role, oid, None, asked, call)))
}

fn has_schema_privilege(a: &[Value], call: &Call<'_>) -> Result<Value> {
    let catalog = call.context.catalog;
    let missing =
        |name: &str| SqlError::new(SqlState::INVALID_SCHEMA_NAME, format!("schema \"{name}\" does not exist"));
    let by_name = |name: &str| catalog.schema_oid(name).ok_or_else(|| missing(name));
    has_object_privilege(a, call, SCHEMA_PRIVILEGES, by_name, |oid| catalog.schema_name(oid).is_some())
}

fn has_database_privilege(a: &[Value], call: &Call<'_>) -> Result<Value> {
    let catalog = call.context.catalog;
    let by_name = |name: &str| match catalog.database_oid(name) {
        Some(oid) => Ok(oid),
        None if name == call.context.database => Ok(DATABASE_OID),
        None => Err(SqlError::new(SqlState::INVALID_CATALOG_NAME, format!("database \"{name}\" does not exist"))),
    };
    let exists = |oid| oid == DATABASE_OID || catalog.database_comment(oid).is_some();
    has_object_privilege(a, call, DATABASE_PRIVILEGES, by_name, exists)
}

fn has_function_privilege(a: &[Value], call: &Call<'_>) -> Result<Value> {
    let catalog = call.context.catalog;
    // Not every built-in function has an OID.
    let is_built_in =
        |name: &str| name.split('(').next().and_then(|name| super::function_kind(name.rsplit('.').next()?)).is_some();
    let by_name =
        |name: &str| catalog.procedure_oid(name).or_else(|error| if is_built_in(name) { Ok(0) } else { Err(error) });
    has_object_privilege(a, call, FUNCTION_PRIVILEGES, by_name, |oid| catalog.function_name(oid).is_some())
}

fn has_type_privilege(a: &[Value], call: &Call<'_>) -> Result<Value> {
    let by_name = |name: &str| Ok(int_arg(&decode_text(name, &Type::Regtype, &call.context.text())?) as u32);
    let exists = |oid| Type::from_oid(oid, -1).is_some() || call.context.catalog.user_type_name(oid).is_some();
    has_object_privilege(a, call, USAGE_ONLY_PRIVILEGES, by_name, exists)
}

fn has_language_privilege(a: &[Value], call: &Call<'_>) -> Result<Value> {
    has_object_privilege(a, call, USAGE_ONLY_PRIVILEGES, |_| Ok(0), |_| true)
}

fn has_tablespace_privilege(a: &[Value], call: &Call<'_>) -> Result<Value> {
    has_object_privilege(a, call, CREATE_ONLY_PRIVILEGES, |_| Ok(0), |_| true)
}

fn has_role(a: &[Value], call: &Call<'_>) -> Result<Value> {
    let (who, rest, types) = split_role_arg(a, 2, call)?;
    let whose = resolve_role_arg(&rest[0], &types[0], call)?;
    let asked = parse_keywords(text_arg(&rest[1]), ROLE_PRIVILEGES)?;
    let (Some(who), Some(whose)) = (who, whose) else { return Ok(Value::Null) };
    let Some(membership) = call.context.catalog.membership(&who, &whose.name) else { return Ok(Value::Bool(false)) };
    let holds = |(name, option): (&str, bool)| {
        if option { membership.is_admin } else { name == "MEMBER" || membership.inherits }
    };
    Ok(Value::Bool(asked.into_iter().any(holds)))
}

pub(super) const FUNCTIONS: &[Entry] = &[
    Entry::scalar("has_table_privilege", "any text", "bool", has_table_privilege).stable(),
    Entry::scalar("has_table_privilege", "any any text", "bool", has_table_privilege).stable(),
    Entry::scalar("has_any_column_privilege", "any text", "bool", has_any_column_privilege).stable(),
    Entry::scalar("has_any_column_privilege", "any any text", "bool", has_any_column_privilege).stable(),
    Entry::scalar("has_column_privilege", "any any text", "bool", has_column_privilege).stable(),
    Entry::scalar("has_column_privilege", "any any any text", "bool", has_column_privilege).stable(),
    Entry::scalar("has_sequence_privilege", "any text", "bool", has_sequence_privilege).stable(),
    Entry::scalar("has_sequence_privilege", "any any text", "bool", has_sequence_privilege).stable(),
    Entry::scalar("has_schema_privilege", "any text", "bool", has_schema_privilege).stable(),
    Entry::scalar("has_schema_privilege", "any any text", "bool", has_schema_privilege).stable(),
    Entry::scalar("has_database_privilege", "any text", "bool", has_database_privilege).stable(),
    Entry::scalar("has_database_privilege", "any any text", "bool", has_database_privilege).stable(),
    Entry::scalar("has_function_privilege", "any text", "bool", has_function_privilege).stable(),
    Entry::scalar("has_function_privilege", "any any text", "bool", has_function_privilege).stable(),
    Entry::scalar("has_type_privilege", "any text", "bool", has_type_privilege).stable(),
    Entry::scalar("has_type_privilege", "any any text", "bool", has_type_privilege).stable(),
    Entry::scalar("has_language_privilege", "any text", "bool", has_language_privilege).stable(),
    Entry::scalar("has_language_privilege", "any any text", "bool", has_language_privilege).stable(),
    Entry::scalar("has_tablespace_privilege", "any text", "bool", has_tablespace_privilege).stable(),
    Entry::scalar("has_tablespace_privilege", "any any text", "bool", has_tablespace_privilege).stable(),
    Entry::scalar("pg_has_role", "any text", "bool", has_role).stable(),
    Entry::scalar("pg_has_role", "any any text", "bool", has_role).stable(),
];
