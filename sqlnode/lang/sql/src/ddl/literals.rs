//! Pins the literals of definitions that are stored as text: views, policies with queries, and unquoted routine bodies.
//!
//! Each is evaluated when it is defined, and respelled in a form that every session reads alike: times in ISO format with
//! an offset, and names with their schema. A name, or each of a list, keeps its OID, so that it follows a rename.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use rockpool_binder::{Binder, SessionLiterals};
use rockpool_catalog::ViewSource;
use rockpool_parser::view_text::{is_keyword, record_call_sites, replace_ranges};
use rockpool_parser::{Source, tokenize};
use rockpool_plan::env::Runtime;
use rockpool_types::{
    CastContext, PG_CATALOG, Result, SqlError, TextContext, Type, Value, cast, encode_text, quote_identifier,
};
use sqlparser::tokenizer::Token;

pub(super) struct PinnedLiteral {
    pub(super) range: Range<usize>,
    pub(super) text: String,
    /// Set if the text is an [object constant](rockpool_catalog::Catalog::object_constant).
    pub(super) object: Option<u32>,
}

/// Returns the replacements for the literals of a text, in order.
pub(super) fn pin_literals(
    source: &Source,
    literals: SessionLiterals,
    runtime: &Runtime<'_>,
) -> Result<Vec<PinnedLiteral>> {
    let (tokens, mut pinned) = (if literals.is_empty() { vec![] } else { tokenize(source.text())? }, Vec::new());
    for (location, (written, types)) in literals {
        runtime.count_row_and_check_cancel()?;
        let start = source.byte_offset(location);
        let (Ok(at), Some(ty)) = (tokens.binary_search_by_key(&start, |(_, range)| range.start), widest(&types)) else {
            continue;
        };
        let eval = runtime.eval_context();
        let mut value = match cast(&Value::Text(written), &Type::Unknown, &ty, CastContext::Explicit, &eval) {
            // A dump can hold a definition of an earlier release, which needs the settings of the session that uses it.
            Err(_) if !checks_bodies(runtime) => continue,
            value => value?,
        };
        let continued = tokens[at + 1..].iter().take_while(|(token, _)| matches!(token, Token::SingleQuotedString(_)));
        let last = at + continued.count();
        if let Some((text, id)) = object_constant(&value, &ty, runtime) {
            let end = tokens[last + cast_length(&tokens[last + 1..], &ty)].1.end;
            pinned.push(PinnedLiteral { range: start..end, text, object: Some(id) });
            // No word may run into the type's name.
            if source.text()[end..].starts_with(|c: char| c.is_alphanumeric() || c == '_') {
                pinned.push(PinnedLiteral { range: end..end, text: " ".to_owned(), object: None });
            }
            continue;
        }
        if let Some(parts) = array_of_constants(&value, runtime) {
            let end = tokens[last].1.end;
            pinned.push(PinnedLiteral { range: start..end, text: " ARRAY[".to_owned(), object: None });
            pinned.extend(parts.into_iter().map(|(text, object)| PinnedLiteral { range: end..end, text, object }));
            continue;
        }
        qualify_names(&mut value, &ty, runtime);
        // The types without a zone ignore the offset, so they need the local time.
        let time_zone = if types.len() > 1 { eval.time_zone } else { "UTC" };
        let text = encode_text(&value, &ty, &TextContext { time_zone, ..TextContext::utc() });
        let text = format!("'{}'", text.replace('\'', "''"));
        pinned.push(PinnedLiteral { range: start..tokens[last].1.end, text, object: None });
    }
    Ok(pinned)
}

/// Returns the stored text of a view's or policy's query, and its constants. Adds the types and routines that those name
/// to `sources`.
pub(super) fn pin_query(
    source: &Source,
    binder: &mut Binder<'_>,
    sources: &mut Vec<ViewSource>,
    runtime: &Runtime<'_>,
) -> Result<(String, Vec<(String, u32)>)> {
    if runtime.session.cluster_version().is_none_or(|version| version >= 8) {
        record_call_sites(source.text(), &binder.routines.name_sites, sources)?;
    }
    let (pinned, catalog) = (pin_literals(source, binder.take_session_literals(), runtime)?, runtime.catalog);
    let constants: Vec<_> = pinned.iter().filter_map(|it| Some((it.text.clone(), it.object?))).collect();
    let query = replace_ranges(source.text(), pinned.into_iter().map(|it| (it.range, it.text)).collect());
    check_constants(&query, &constants, runtime)?;
    for (_, id) in BTreeSet::from_iter(&constants) {
        sources.extend(catalog.user_type(*id).and(catalog.type_by_oid(*id)).map(|ty| ViewSource::of_type(&[], &ty)));
        sources.extend(catalog.routines.by_id(*id).map(|_| ViewSource::of_routine(&[], *id)));
    }
    Ok((query, constants))
}

pub(super) fn check_constants(query: &str, constants: &[(String, u32)], runtime: &Runtime<'_>) -> Result<()> {
    let mut counts = BTreeMap::new();
    constants.iter().for_each(|constant| *counts.entry(constant).or_insert(0) += 1);
    for ((text, _), count) in counts {
        runtime.count_row_and_check_cancel()?;
        // After a rename the constants are replaced as text, which must not reach into a string or a comment.
        if query.matches(text).count() != count {
            return Err(SqlError::unsupported(
                "a definition that repeats one of its regclass constants in a string or comment",
            ));
        }
    }
    Ok(())
}

/// Returns false while a dump is restored.
pub(super) fn checks_bodies(runtime: &Runtime<'_>) -> bool {
    runtime.session.settings.get("check_function_bodies").is_none_or(|value| value != "off" && value != "false")
}

/// Returns the type whose text the others can read too.
fn widest(types: &BTreeSet<Type>) -> Option<Type> {
    let rank = |ty: &&Type| match ty {
        Type::Timestamptz(_) => 2,
        Type::Timestamp(_) | Type::Timetz(_) => 1,
        _ => 0,
    };
    types.iter().max_by_key(rank).cloned()
}

fn object_constant(value: &Value, ty: &Type, runtime: &Runtime<'_>) -> Option<(String, u32)> {
    let (&Value::Oid(id), catalog) = (value, runtime.catalog) else { return None };
    if *ty != Type::Regclass {
        runtime.session.require_version(8, "a constant that follows a rename").ok()?;
    }
    // An array type goes with its element.
    let element = catalog.type_by_oid(id).and_then(|named| Some(named.user_defined()?.oid));
    Some((catalog.object_constant(id, ty)?, element.unwrap_or(id)))
}

/// Returns what follows `ARRAY[` for a plain list of names, so that each can follow a rename.
fn array_of_constants(value: &Value, runtime: &Runtime<'_>) -> Option<Vec<(String, Option<u32>)>> {
    let Value::Array(array) = value else { return None };
    let constant = |item| object_constant(item, &array.element, runtime);
    if !matches!(array.dimensions[..], [(_, 1)]) || array.values.iter().all(|item| constant(item).is_none()) {
        return None;
    }
    let mut parts = Vec::new();
    for item in &array.values {
        let mut name = item.clone();
        qualify_names(&mut name, &array.element, runtime);
        parts.push(match (constant(item), name) {
            (Some((text, id)), _) => (text, Some(id)),
            (None, Value::Text(name)) => (format!("'{}'", name.replace('\'', "''")), None),
            _ => ("NULL".to_owned(), None),
        });
        parts.push((", ".to_owned(), None));
    }
    parts.last_mut()?.0 = "]".to_owned();
    Some(parts)
}

/// Returns the number of tokens in a leading cast to this type, which would otherwise be repeated by each dump.
fn cast_length(tokens: &[(Token, Range<usize>)], ty: &Type) -> usize {
    let token = |at: usize| tokens.get(at).map_or(&Token::EOF, |(token, _)| token);
    let name = if is_keyword(token(1), &[PG_CATALOG]) { 3 } else { 1 };
    if *token(0) == Token::DoubleColon && is_keyword(token(name), &[&ty.to_string()]) { name + 1 } else { 0 }
}

/// Replaces the OIDs in a value with names that do not depend on the search path.
fn qualify_names(value: &mut Value, ty: &Type, runtime: &Runtime<'_>) {
    rockpool_budget::checkpoint();
    match value {
        Value::Array(array) => {
            let array = Arc::make_mut(array);
            array.values.iter_mut().for_each(|item| qualify_names(item, &array.element, runtime));
        }
        Value::Record(row) => {
            Arc::make_mut(row).fields.iter_mut().for_each(|(ty, field)| qualify_names(field, ty, runtime))
        }
        &mut Value::Oid(id) => {
            let (ty, context) = (ty.without_domain(), runtime.eval_context().text());
            // Of the built-in objects, only relations can be hidden by others.
            let is_bare = *ty == Type::Regclass && context.catalog.relation_is_visible(id) == Some(true);
            let schema =
                context.catalog.schema_of(id).filter(|_| is_bare).map(|schema| quote_identifier(&schema) + ".");
            let built_in = || schema.unwrap_or_default() + &encode_text(&Value::Oid(id), ty, &context);
            *value = Value::text(runtime.catalog.qualified_object_name(id, ty).unwrap_or_else(built_in));
        }
        _ => {}
    }
}
