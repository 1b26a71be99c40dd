//! The operators and functions of `jsonb`.

use std::sync::Arc;

use super::arguments::{array_arg, bool_arg, int_arg, int4_value, invalid_parameter_error, json_arg, text_arg};
use super::convert::{json_to_sql_text, to_json, to_json_key};
use super::entry::{Call, Entry};
use crate::context::try_any;
use crate::datum::size_limits::SizeCounter;
use crate::datum::{Array, Json, Value};
use crate::error::{Result, SqlError, SqlState};

fn json_or_null(found: Option<&Json>) -> Value {
    found.map_or(Value::Null, |json| Value::json(json.clone()))
}

fn json_text_or_null(found: Option<&Json>) -> Value {
    found.map_or(Value::Null, json_to_sql_text)
}

fn get_member(a: &[Value], _: &Call<'_>) -> Result<Value> {
    Ok(json_or_null(json_arg(&a[0]).member(text_arg(&a[1]))))
}

fn get_member_as_text(a: &[Value], _: &Call<'_>) -> Result<Value> {
    Ok(json_text_or_null(json_arg(&a[0]).member(text_arg(&a[1]))))
}

fn get_element(a: &[Value], _: &Call<'_>) -> Result<Value> {
    Ok(json_or_null(json_arg(&a[0]).element_or_self(int_arg(&a[1]))))
}

fn get_element_as_text(a: &[Value], _: &Call<'_>) -> Result<Value> {
    Ok(json_text_or_null(json_arg(&a[0]).element_or_self(int_arg(&a[1]))))
}

fn child_by_key<'a>(json: &'a Json, key: &str) -> Option<&'a Json> {
    match json {
        Json::Object(_) => json.member(key),
        Json::Array(_) => json.element(key.trim().parse().ok()?),
        _ => None,
    }
}

fn follow_path<'a>(json: &'a Json, path: &[Value]) -> Option<&'a Json> {
    path.iter().try_fold(json, |json, key| child_by_key(json, key.as_str()?))
}

fn get_path(a: &[Value], _: &Call<'_>) -> Result<Value> {
    Ok(json_or_null(follow_path(json_arg(&a[0]), &array_arg(&a[1]).values)))
}

fn get_path_as_text(a: &[Value], _: &Call<'_>) -> Result<Value> {
    Ok(json_text_or_null(follow_path(json_arg(&a[0]), &array_arg(&a[1]).values)))
}

fn extract_path(a: &[Value], _: &Call<'_>) -> Result<Value> {
    Ok(json_or_null(follow_path(json_arg(&a[0]), &a[1..])))
}

fn extract_path_text(a: &[Value], _: &Call<'_>) -> Result<Value> {
    Ok(json_text_or_null(follow_path(json_arg(&a[0]), &a[1..])))
}

fn contains(a: &[Value], call: &Call<'_>) -> Result<Value> {
    json_arg(&a[0]).contains_checking(json_arg(&a[1]), &|| call.context.check_cancel()).map(Value::Bool)
}

fn is_contained_by(a: &[Value], call: &Call<'_>) -> Result<Value> {
    json_arg(&a[1]).contains_checking(json_arg(&a[0]), &|| call.context.check_cancel()).map(Value::Bool)
}

/// Returns whether `key` is an object's key, a string element of an array, or the string itself.
fn has_key(json: &Json, key: &str) -> bool {
    match json {
        Json::Object(_) => json.member(key).is_some(),
        Json::Array(values) => values.iter().any(|value| matches!(value, Json::String(text) if text == key)),
        Json::String(text) => text == key,
        _ => false,
    }
}

fn key_exists(a: &[Value], _: &Call<'_>) -> Result<Value> {
    Ok(Value::Bool(has_key(json_arg(&a[0]), text_arg(&a[1]))))
}

/// Returns whether any key in an array is `present` in a JSON value or, if that is false, is missing from it.
fn any_key_is(a: &[Value], present: bool, call: &Call<'_>) -> Result<bool> {
    let keys = array_arg(&a[1]);
    try_any(keys.values.iter().filter_map(Value::as_str), |key| {
        call.context.check_cancel().map(|()| has_key(json_arg(&a[0]), key) == present)
    })
}

fn any_key_exists(a: &[Value], call: &Call<'_>) -> Result<Value> {
    any_key_is(a, true, call).map(Value::Bool)
}

fn all_keys_exist(a: &[Value], call: &Call<'_>) -> Result<Value> {
    any_key_is(a, false, call).map(|missing| Value::Bool(!missing))
}

/// Implements `jsonb || jsonb`. Two objects are merged, and any other operands are concatenated into an array.
fn concatenate(a: &[Value], _: &Call<'_>) -> Result<Value> {
    let items = |json: &Json| match json {
        Json::Array(values) => values.clone(),
        other => vec![other.clone()],
    };
    Ok(Value::json(match (json_arg(&a[0]), json_arg(&a[1])) {
        (Json::Object(left), Json::Object(right)) => Json::object(left.iter().chain(right).cloned().collect()),
        (left, right) => Json::Array([items(left), items(right)].concat()),
    }))
}

fn delete_from_scalar_error() -> SqlError {
    invalid_parameter_error("cannot delete from scalar")
}

fn delete_key(a: &[Value], _: &Call<'_>) -> Result<Value> {
    let key = text_arg(&a[1]);
    Ok(Value::json(match json_arg(&a[0]) {
        Json::Object(pairs) => Json::Object(pairs.iter().filter(|pair| pair.0 != key).cloned().collect()),
        Json::Array(values) => {
            let kept = values.iter().filter(|value| !matches!(value, Json::String(text) if text == key));
            Json::Array(kept.cloned().collect())
        }
        _ => return Err(delete_from_scalar_error()),
    }))
}

fn keys_arg(value: &Value) -> Result<Arc<Array>> {
    let keys = Some(array_arg(value)).filter(|keys| keys.dimensions.len() <= 1);
    keys.ok_or_else(|| SqlError::new(SqlState::ARRAY_SUBSCRIPT_ERROR, "wrong number of array subscripts"))
}

fn delete_keys(a: &[Value], call: &Call<'_>) -> Result<Value> {
    keys_arg(&a[1])?.values.iter().filter(|key| !key.is_null()).try_fold(a[0].clone(), |json, key| {
        call.context.check_cancel()?;
        delete_key(&[json, key.clone()], call)
    })
}

fn delete_element(a: &[Value], _: &Call<'_>) -> Result<Value> {
    match json_arg(&a[0]) {
        Json::Array(values) => {
            let index = int_arg(&a[1]);
            let index = if index < 0 { index + values.len() as i64 } else { index };
            let kept = values.iter().enumerate().filter(|(i, _)| *i as i64 != index).map(|(_, value)| value.clone());
            Ok(Value::json(Json::Array(kept.collect())))
        }
        Json::Object(_) => Err(invalid_parameter_error("cannot delete from object using integer index")),
        _ => Err(delete_from_scalar_error()),
    }
}

/// The modification to apply at the end of a JSON path.
enum Change<'a> {
    Set { value: &'a Json, create: bool },
    Insert { value: &'a Json, after: bool },
    Delete,
}

/// Applies a change at the rest of a path, of which `depth` elements have been followed.
fn apply_path_edit(json: Json, path: &[Value], depth: usize, what: &Change<'_>) -> Result<Json> {
    let edit_child = |child: &mut Json, rest: &[Value]| {
        apply_path_edit(std::mem::replace(child, Json::Null), rest, depth + 1, what).map(|edited| *child = edited)
    };
    let Some((key, rest)) = path.split_first() else { return Ok(json) };
    let key = key.as_str().ok_or_else(|| {
        SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, format!("path element at position {} is null", depth + 1))
    })?;
    match json {
        Json::Object(mut pairs) => {
            let at = pairs.iter().position(|pair| pair.0 == key);
            match (at, rest.is_empty(), what) {
                (Some(at), false, _) => edit_child(&mut pairs[at].1, rest)?,
                (Some(at), true, Change::Set { value, .. }) => pairs[at].1 = (*value).clone(),
                (Some(at), true, Change::Delete) => {
                    pairs.remove(at);
                }
                (Some(_), true, Change::Insert { .. }) => {
                    return Err(invalid_parameter_error("cannot replace existing key"));
                }
                (None, true, Change::Set { value, create: true } | Change::Insert { value, .. }) => {
                    pairs.push((key.to_string(), (*value).clone()));
                }
                _ => {}
            }
            Ok(Json::object(pairs))
        }
        Json::Array(mut values) => {
            let index: i64 = key.trim().parse().map_err(|_| {
                let message = format!("path element at position {} is not an integer: \"{key}\"", depth + 1);
                SqlError::new(SqlState::INVALID_TEXT_REPRESENTATION, message)
            })?;
            let length = values.len() as i64;
            let position = if index < 0 { index + length } else { index };
            let inside = (0..length).contains(&position);
            let at = position.clamp(0, length) as usize;
            match (inside, rest.is_empty(), what) {
                (true, false, _) => edit_child(&mut values[at], rest)?,
                (true, true, Change::Set { value, .. }) => values[at] = (*value).clone(),
                (true, true, Change::Delete) => {
                    values.remove(at);
                }
                (true, true, Change::Insert { value, after }) => {
                    values.insert(at + usize::from(*after), (*value).clone())
                }
                (false, true, Change::Set { value, create: true } | Change::Insert { value, .. }) => {
                    values.insert(at, (*value).clone());
                }
                _ => {}
            }
            Ok(Json::Array(values))
        }
        other => Ok(other),
    }
}

fn edit_at_path_arg(a: &[Value], what: &Change<'_>) -> Result<Value> {
    let path = keys_arg(&a[1])?;
    // An empty container is returned unchanged, without validating the path, unless the change can add to it.
    let creates = !matches!(what, Change::Delete | Change::Set { create: false, .. });
    let empty = match json_arg(&a[0]) {
        Json::Array(values) => values.is_empty(),
        Json::Object(pairs) => pairs.is_empty(),
        _ => false,
    };
    if empty && !creates {
        return Ok(a[0].clone());
    }

    if !matches!(json_arg(&a[0]), Json::Object(_) | Json::Array(_)) {
        return Err(invalid_parameter_error("cannot set path in scalar"));
    }
    Ok(Value::json(apply_path_edit(json_arg(&a[0]).clone(), &path.values, 0, what)?))
}

fn set(a: &[Value], _: &Call<'_>) -> Result<Value> {
    edit_at_path_arg(a, &Change::Set { value: json_arg(&a[2]), create: a.get(3).is_none_or(bool_arg) })
}

fn insert(a: &[Value], _: &Call<'_>) -> Result<Value> {
    edit_at_path_arg(a, &Change::Insert { value: json_arg(&a[2]), after: a.get(3).is_some_and(bool_arg) })
}

fn delete_path(a: &[Value], _: &Call<'_>) -> Result<Value> {
    edit_at_path_arg(a, &Change::Delete)
}

fn strip_nulls(a: &[Value], _: &Call<'_>) -> Result<Value> {
    fn strip_nulls_recursively(json: &Json) -> Json {
        match json {
            Json::Object(pairs) => {
                let kept = pairs.iter().filter(|pair| !matches!(pair.1, Json::Null));
                Json::Object(kept.map(|(key, value)| (key.clone(), strip_nulls_recursively(value))).collect())
            }
            Json::Array(values) => Json::Array(values.iter().map(strip_nulls_recursively).collect()),
            other => other.clone(),
        }
    }
    Ok(Value::json(strip_nulls_recursively(json_arg(&a[0]))))
}

fn type_name(a: &[Value], _: &Call<'_>) -> Result<Value> {
    Ok(Value::text(json_arg(&a[0]).type_name()))
}

fn array_length(a: &[Value], _: &Call<'_>) -> Result<Value> {
    match json_arg(&a[0]) {
        Json::Array(values) => Ok(int4_value(values.len())),
        Json::Object(_) => Err(invalid_parameter_error("cannot get array length of a non-array")),
        _ => Err(invalid_parameter_error("cannot get array length of a scalar")),
    }
}

fn build_array(a: &[Value], call: &Call<'_>) -> Result<Value> {
    let a = SizeCounter::collect_within_limit(a.iter().cloned())?;
    let values = a.iter().zip(call.types).map(|(value, ty)| to_json(value, ty, call.context));
    Ok(Value::json(Json::Array(values.collect::<Result<_>>()?)))
}

fn build_object(a: &[Value], call: &Call<'_>) -> Result<Value> {
    if a.len() % 2 == 1 {
        return Err(invalid_parameter_error("argument list must have even number of elements")
            .with_hint("The arguments of jsonb_build_object() must consist of alternating keys and values."));
    }
    let mut pairs = Vec::new();
    for (i, pair) in SizeCounter::collect_within_limit(a.iter().cloned())?.chunks(2).enumerate() {
        if pair[0].is_null() {
            return Err(invalid_parameter_error(format!("argument {}: key must not be null", i * 2 + 1)));
        }
        let key = to_json_key(&pair[0], &call.types[i * 2], call.context)?;
        pairs.push((key, to_json(&pair[1], &call.types[i * 2 + 1], call.context)?));
    }
    Ok(Value::json(Json::object(pairs)))
}

/// Returns the keys and values in the arguments of `json_object`: an array of alternating keys and values, a two-column
/// array, or two arrays.
pub(super) fn object_pairs(a: &[Value]) -> Result<Vec<(String, Json)>> {
    let (first, second) = (array_arg(&a[0]), a.get(1).map(array_arg));
    let error = |message: &str| Err(SqlError::new(SqlState::ARRAY_SUBSCRIPT_ERROR, message));
    let pair = |key: &Value, value: &Value| match key.as_str() {
        Some(key) => Ok((key.to_string(), value.as_str().map_or(Json::Null, |text| Json::String(text.to_string())))),
        None => Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, "null value not allowed for object key")),
    };
    match (first.dimensions.as_slice(), &second) {
        ([] | [_], Some(second)) if second.dimensions.len() == first.dimensions.len() => {
            if first.values.len() != second.values.len() {
                return error("mismatched array dimensions");
            }
            first.values.iter().zip(&second.values).map(|(key, value)| pair(key, value)).collect()
        }
        ([(length, _)], None) if length % 2 == 1 => error("array must have even number of elements"),
        ([] | [_] | [_, (2, _)], None) => first.values.chunks(2).map(|two| pair(&two[0], &two[1])).collect(),
        ([_, _], None) => error("array must have two columns"),
        _ => error("wrong number of array subscripts"),
    }
}

fn object(a: &[Value], _: &Call<'_>) -> Result<Value> {
    Ok(Value::json(Json::object(object_pairs(a)?)))
}

/// Implements `jsonb_set_lax`, whose last argument says what a new value of NULL means.
fn set_lax(a: &[Value], call: &Call<'_>) -> Result<Value> {
    if a[0].is_null() || a[1].is_null() || a.get(3).is_some_and(Value::is_null) {
        return Ok(Value::Null);
    }
    match a.get(4).map_or(Some("use_json_null"), Value::as_str) {
        Some(_) if !a[2].is_null() => set(a, call),
        Some("use_json_null") => set(a, call),
        Some("delete_key") => delete_path(a, call),
        Some("return_target") => Ok(a[0].clone()),
        Some("raise_exception") => Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, "JSON value must not be null")),
        _ => Err(invalid_parameter_error(
            "null_value_treatment must be \"delete_key\", \"return_target\", \"use_json_null\", or \"raise_exception\"",
        )),
    }
}

fn empty_object(_: &[Value], _: &Call<'_>) -> Result<Value> {
    Ok(Value::json(Json::Object(Vec::new())))
}

fn empty_array(_: &[Value], _: &Call<'_>) -> Result<Value> {
    Ok(Value::json(Json::Array(Vec::new())))
}

pub(super) const FUNCTIONS: &[Entry] = &[
    Entry::scalar("jsonb_build_array", "", "jsonb", empty_array),
    Entry::scalar("jsonb_build_array", "variadic any", "jsonb", build_array).stable().non_strict(),
    Entry::scalar("jsonb_build_object", "", "jsonb", empty_object),
    Entry::scalar("jsonb_build_object", "variadic any", "jsonb", build_object).stable().non_strict(),
    Entry::scalar("jsonb_typeof", "jsonb", "text", type_name),
    Entry::scalar("jsonb_array_length", "jsonb", "int4", array_length),
    Entry::scalar("jsonb_extract_path", "jsonb variadic text", "jsonb", extract_path),
    Entry::scalar("jsonb_extract_path_text", "jsonb variadic text", "text", extract_path_text),
    Entry::scalar("jsonb_object", "text[]", "jsonb", object),
    Entry::scalar("jsonb_object", "text[] text[]", "jsonb", object),
    Entry::scalar("jsonb_set", "jsonb text[] jsonb", "jsonb", set),
    Entry::scalar("jsonb_set", "jsonb text[] jsonb bool", "jsonb", set),
    Entry::scalar("jsonb_insert", "jsonb text[] jsonb", "jsonb", insert),
    Entry::scalar("jsonb_insert", "jsonb text[] jsonb bool", "jsonb", insert),
    Entry::scalar("jsonb_strip_nulls", "jsonb", "jsonb", strip_nulls),
];

pub(super) const VERSION_6_FUNCTIONS: &[Entry] = &[
    Entry::scalar("jsonb_set_lax", "jsonb text[] jsonb", "jsonb", set_lax).non_strict(),
    Entry::scalar("jsonb_set_lax", "jsonb text[] jsonb bool", "jsonb", set_lax).non_strict(),
    Entry::scalar("jsonb_set_lax", "jsonb text[] jsonb bool text", "jsonb", set_lax).non_strict(),
];

pub(super) const OPERATORS: &[Entry] = &[
    Entry::scalar("->", "jsonb text", "jsonb", get_member),
    Entry::scalar("->", "jsonb int4", "jsonb", get_element),
    Entry::scalar("->>", "jsonb text", "text", get_member_as_text),
    Entry::scalar("->>", "jsonb int4", "text", get_element_as_text),
    Entry::scalar("#>", "jsonb text[]", "jsonb", get_path),
    Entry::scalar("#>>", "jsonb text[]", "text", get_path_as_text),
    Entry::scalar("@>", "jsonb jsonb", "bool", contains),
    Entry::scalar("<@", "jsonb jsonb", "bool", is_contained_by),
    Entry::scalar("?", "jsonb text", "bool", key_exists),
    Entry::scalar("?|", "jsonb text[]", "bool", any_key_exists),
    Entry::scalar("?&", "jsonb text[]", "bool", all_keys_exist),
    Entry::scalar("||", "jsonb jsonb", "jsonb", concatenate),
    Entry::scalar("-", "jsonb text", "jsonb", delete_key),
    Entry::scalar("-", "jsonb text[]", "jsonb", delete_keys),
    Entry::scalar("-", "jsonb int4", "jsonb", delete_element),
    Entry::scalar("#-", "jsonb text[]", "jsonb", delete_path),
];
