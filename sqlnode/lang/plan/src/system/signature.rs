//! Text forms of functions: `regproc` is a name, and `regprocedure` adds the argument types in parentheses.

use rockpool_types::{PG_CATALOG, Result, SqlError, SqlState, Type, name_parts, quote_identifier};

use super::operators::{find_procedure_oid, procedure_by_oid, type_name, type_oid, unique_function_oid};

/// Returns a function's name without its optional `pg_catalog` qualifier.
fn unqualified_name(name: &str) -> Option<String> {
    match name_parts(name)?.as_slice() {
        [(name, _)] => Some(name.clone()),
        [(schema, _), (name, _)] if schema == PG_CATALOG => Some(name.clone()),
        _ => None,
    }
}

/// Resolves a `regproc` text such as `now` or `pg_catalog.now` to an OID, unless the name is overloaded.
pub fn function_oid(text: &str) -> Option<u32> {
    unique_function_oid(&unqualified_name(text)?)
}

/// Resolves a `regprocedure` text such as `abs(integer)` to an OID.
pub fn procedure_oid(text: &str) -> Result<u32> {
    let invalid = |what: &str| SqlError::new(SqlState::INVALID_TEXT_REPRESENTATION, format!("expected a {what}"));
    let (name, rest) = text.split_once('(').ok_or_else(|| invalid("left parenthesis"))?;
    let arguments = rest.trim_end().strip_suffix(')').ok_or_else(|| invalid("right parenthesis"))?;
    let missing = || SqlError::new(SqlState::UNDEFINED_FUNCTION, format!("function \"{text}\" does not exist"));
    let name = unqualified_name(name).ok_or_else(missing)?;
    let types: Vec<u32> = match arguments.trim() {
        "" => Vec::new(),
        arguments => arguments.split(',').map(argument_type_oid).collect::<Result<_>>()?,
    };
    find_procedure_oid(&name, &types).ok_or_else(missing)
}

/// Resolves an argument type to its OID, including types such as `cstring` that only appear in signatures.
fn argument_type_oid(name: &str) -> Result<u32> {
    let listed = || Some(type_oid(name.trim())).filter(|oid| *oid != 0);
    Type::by_written_name(name).map(|ty| ty.oid()).or_else(listed).ok_or_else(|| {
        let message = format!("type \"{}\" does not exist", name.trim());
        SqlError::new(SqlState::UNDEFINED_OBJECT, message)
    })
}

fn format_type(oid: u32) -> String {
    let listed = || type_name(oid).map_or_else(|| oid.to_string(), str::to_owned);
    Type::from_oid(oid, -1).map_or_else(listed, |ty| ty.to_string())
}

fn format_types(oids: &[u32], separator: &str) -> String {
    oids.iter().copied().map(format_type).collect::<Vec<_>>().join(separator)
}

/// Formats a function OID as `regprocedure` text.
pub fn procedure_signature(oid: u32) -> Option<String> {
    let procedure = procedure_by_oid(oid)?;
    Some(format!("{}({})", quote_identifier(procedure.name), format_types(&procedure.arguments, ",")))
}

/// Returns a function's argument types as CREATE FUNCTION would list them.
pub fn function_arguments(oid: u32) -> Option<String> {
    let procedure = procedure_by_oid(oid)?;
    let mut types: Vec<String> = procedure.arguments.iter().copied().map(format_type).collect();
    types.last_mut().filter(|_| procedure.variadic != 0).into_iter().for_each(|last| last.insert_str(0, "VARIADIC "));
    Some(types.join(", "))
}

pub fn function_result(oid: u32) -> Option<String> {
    let procedure = procedure_by_oid(oid)?;
    Some(format!("{}{}", if procedure.set { "SETOF " } else { "" }, format_type(procedure.result)))
}
