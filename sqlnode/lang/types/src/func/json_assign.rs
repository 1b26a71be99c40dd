//! Assignment to a part of a `jsonb` value, as in `UPDATE t SET doc['a'][0] = '1'`.

use std::sync::Arc;

use super::arguments::{array_arg, bool_arg, check_result_size, invalid_parameter_error, json_arg};
use super::entry::{Call, Entry};
use crate::datum::json::compare_object_keys;
use crate::datum::{JSON_DEPTH_MAX, Json, Value};
use crate::error::{Result, SqlError, SqlState};

fn empty_container(is_array: bool) -> Json {
    if is_array { Json::Array(vec![]) } else { Json::Object(vec![]) }
}

/// Returns a member or element of a container, which gets `missing` there if it has none.
fn enter<'a>(container: &'a mut Json, step: &str, missing: Json, added: &mut usize) -> Result<&'a mut Json> {
    match container {
        Json::Object(pairs) => {
            let found = pairs.binary_search_by(|(key, _)| compare_object_keys(key, step));
            let (Ok(at) | Err(at)) = found;
            if found.is_err() {
                pairs.insert(at, (step.to_owned(), missing));
            }
            Ok(&mut pairs[at].1)
        }
        Json::Array(values) => {
            let not_integer = |_| {
                SqlError::new(
                    SqlState::INVALID_TEXT_REPRESENTATION,
                    format!("path element \"{step}\" is not an integer"),
                )
            };
            let index: i32 = step.parse().map_err(not_integer)?;
            let at = usize::try_from(index).ok().or_else(|| values.len().checked_sub(index.unsigned_abs() as usize));
            let at = at.ok_or_else(|| invalid_parameter_error(format!("path element {index} is out of range")))?;
            if at >= values.len() {
                *added += at - values.len();
                check_result_size(added.saturating_mul(size_of::<Json>()))?;
                values.resize(at, Json::Null);
                values.push(missing);
            }
            Ok(&mut values[at])
        }
        _ => Err(invalid_parameter_error(format!("cannot assign to \"{step}\" inside a scalar value"))),
    }
}

/// Takes the document, the path, the new value, and whether a NULL document stands for an array.
pub(super) fn assign(before: Value, a: &[Value], _: &Call<'_>) -> Result<Value> {
    let steps = array_arg(&a[1]);
    let Some(path) = steps.values.iter().map(Value::as_str).collect::<Option<Vec<_>>>() else {
        return Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, "jsonb subscript in assignment must not be null"));
    };
    if path.len() > JSON_DEPTH_MAX {
        return Err(SqlError::new(SqlState::STATEMENT_TOO_COMPLEX, "too many jsonb subscripts"));
    }
    let mut document = match before {
        Value::Jsonb(json) => Arc::unwrap_or_clone(json),
        _ => empty_container(bool_arg(&a[3])),
    };
    let (mut place, mut added) = (&mut document, 0);
    for (at, step) in path.iter().enumerate() {
        let missing = empty_container(path.get(at + 1).is_some_and(|next| next.parse::<i32>().is_ok()));
        place = enter(place, step, missing, &mut added)?;
    }
    *place = if a[2].is_null() { Json::Null } else { json_arg(&a[2]).clone() };
    Ok(Value::json(document))
}

pub(super) const FUNCTIONS: &[Entry] = &[Entry {
    strict: false,
    ..Entry::scalar("_jsonb_assign", "jsonb text[] jsonb bool", "jsonb", |a, call| assign(a[0].clone(), a, call))
}];
