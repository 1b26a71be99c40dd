//! Array functions and operators.

use std::sync::Arc;

use super::arguments::{array_arg, check_result_size, int_arg, int4_value, join_within_size_limit, text_arg};
use super::entry::{Call, Entry};
use crate::context::try_any;
use crate::datum::{Array, Type, Value, encode_text};
use crate::error::{Result, SqlError, SqlState};

fn incompatible_arrays_error() -> SqlError {
    SqlError::new(SqlState::ARRAY_SUBSCRIPT_ERROR, "cannot concatenate incompatible arrays")
}

fn not_one_dimensional() -> SqlError {
    SqlError::new(SqlState::DATA_EXCEPTION, "argument must be empty or one-dimensional array")
}

fn concatenate(left: &Array, right: &Array) -> Result<Value> {
    if left.dimensions.is_empty() {
        return Ok(Value::Array(Arc::new(right.clone())));
    }
    if right.dimensions.is_empty() {
        return Ok(Value::Array(Arc::new(left.clone())));
    }
    let mut dimensions = left.dimensions.clone();
    if left.dimensions.len() == right.dimensions.len() && left.dimensions[1..] == right.dimensions[1..] {
        dimensions[0].0 += right.dimensions[0].0;
    } else if left.dimensions[1..] == right.dimensions[..] {
        dimensions[0].0 += 1;
    } else if left.dimensions[..] == right.dimensions[1..] {
        dimensions = right.dimensions.clone();
        dimensions[0].0 += 1;
    } else {
        return Err(incompatible_arrays_error());
    }
    let values: Vec<Value> = left.values.iter().chain(&right.values).cloned().collect();
    check_result_size(values.len().saturating_mul(std::mem::size_of::<Value>()))?;
    Ok(Value::Array(Arc::new(Array { element: left.element.clone(), dimensions, values })))
}

/// Implements `array_cat`. If one array is NULL, the result is the other.
fn cat(a: &[Value], _: &Call<'_>) -> Result<Value> {
    match (&a[0], &a[1]) {
        (Value::Null, other) | (other, Value::Null) => Ok(other.clone()),
        (left, right) => concatenate(&array_arg(left), &array_arg(right)),
    }
}

fn result_element_type<'a>(call: &'a Call<'_>) -> &'a crate::datum::Type {
    call.result.element().unwrap_or(call.result)
}

fn append(a: &[Value], call: &Call<'_>) -> Result<Value> {
    let one = Array::flat(result_element_type(call).clone(), vec![a[1].clone()]);
    let before = if a[0].is_null() { Arc::new(Array::flat(one.element.clone(), Vec::new())) } else { array_arg(&a[0]) };
    if before.dimensions.len() > 1 {
        return Err(not_one_dimensional());
    }
    concatenate(&before, &one)
}

fn prepend(a: &[Value], call: &Call<'_>) -> Result<Value> {
    let one = Array::flat(result_element_type(call).clone(), vec![a[0].clone()]);
    let after = if a[1].is_null() { Arc::new(Array::flat(one.element.clone(), Vec::new())) } else { array_arg(&a[1]) };
    if after.dimensions.len() > 1 {
        return Err(not_one_dimensional());
    }
    match concatenate(&one, &after)? {
        // When prepending an element, keep the original array's lower bound.
        Value::Array(mut sum) if !after.dimensions.is_empty() => {
            let sum_mut = Arc::make_mut(&mut sum);
            sum_mut.dimensions[0].1 = after.dimensions[0].1;
            Ok(Value::Array(sum))
        }
        sum => Ok(sum),
    }
}

fn requested_dimension(a: &[Value]) -> Option<(usize, i32)> {
    let at = usize::try_from(int_arg(&a[1])).ok()?.checked_sub(1)?;
    array_arg(&a[0]).dimensions.get(at).copied()
}

fn length(a: &[Value], _: &Call<'_>) -> Result<Value> {
    Ok(requested_dimension(a).map_or(Value::Null, |(length, _)| int4_value(length)))
}

fn lower(a: &[Value], _: &Call<'_>) -> Result<Value> {
    Ok(requested_dimension(a).map_or(Value::Null, |(_, lower)| Value::Int4(lower)))
}

fn upper(a: &[Value], _: &Call<'_>) -> Result<Value> {
    let upper = |(length, lower): (usize, i32)| i64::from(lower) + length as i64 - 1;
    Ok(requested_dimension(a).map_or(Value::Null, |d| Value::Int4(i32::try_from(upper(d)).unwrap_or(i32::MAX))))
}

fn dimensions(a: &[Value], _: &Call<'_>) -> Result<Value> {
    let count = array_arg(&a[0]).dimensions.len();
    Ok(if count == 0 { Value::Null } else { int4_value(count) })
}

fn cardinality(a: &[Value], _: &Call<'_>) -> Result<Value> {
    Ok(int4_value(array_arg(&a[0]).values.len()))
}

/// Implements `array_position`. NULL matches NULL here, unlike in `= ANY`.
fn position(a: &[Value], call: &Call<'_>) -> Result<Value> {
    if a[0].is_null() {
        return Ok(Value::Null);
    }
    let start = match a.get(2) {
        Some(Value::Null) => {
            return Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, "initial position must not be null"));
        }
        Some(start) => int_arg(start),
        None => i64::from(i32::MIN),
    };
    for subscript in matching_subscripts(&array_arg(&a[0]), &a[1], call)? {
        let subscript = subscript?;
        if i64::from(subscript) >= start {
            return Ok(Value::Int4(subscript));
        }
    }
    Ok(Value::Null)
}

/// Compares an element with a value, unless the statement is cancelled. One comparison of decimals can be slow.
fn equals(element: &Value, wanted: &Value, call: &Call<'_>) -> Result<bool> {
    call.context.check_cancel().map(|()| element == wanted)
}

/// Returns the subscripts at which a value occurs in a one-dimensional array.
fn matching_subscripts<'a>(
    array: &'a Array,
    wanted: &'a Value,
    call: &'a Call<'a>,
) -> Result<impl Iterator<Item = Result<i32>> + 'a> {
    if array.dimensions.len() > 1 {
        return Err(SqlError::unsupported("searching for elements in multidimensional arrays"));
    }
    let lower = array.dimensions.first().map_or(1, |(_, lower)| *lower);
    Ok(array.values.iter().enumerate().filter_map(move |(at, value)| {
        equals(value, wanted, call).map(|equal| equal.then(|| lower.saturating_add(at as i32))).transpose()
    }))
}

/// Implements `width_bucket` for an array: counts the sorted thresholds that are at most the value.
fn width_bucket(a: &[Value], _: &Call<'_>) -> Result<Value> {
    let bounds = array_arg(&a[1]);
    if bounds.dimensions.len() > 1 {
        return Err(SqlError::new(SqlState::ARRAY_SUBSCRIPT_ERROR, "thresholds must be one-dimensional array"));
    }
    if bounds.values.iter().any(Value::is_null) {
        return Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, "thresholds array must not contain NULLs"));
    }
    Ok(Value::Int4(bounds.values.partition_point(|bound| *bound <= a[0]) as i32))
}

fn positions(a: &[Value], call: &Call<'_>) -> Result<Value> {
    if a[0].is_null() {
        return Ok(Value::Null);
    }
    let array = array_arg(&a[0]);
    let subscripts = matching_subscripts(&array, &a[1], call)?.map(|subscript| subscript.map(Value::Int4));
    Ok(Value::array(Type::Int4, subscripts.collect::<Result<_>>()?))
}

/// Implements `array[lower:upper]...` for the binder. Bounds are clamped to the array's, and omitted dimensions are
/// taken whole.
fn slice(a: &[Value], _: &Call<'_>) -> Result<Value> {
    let (array, lowers, uppers) = (array_arg(&a[0]), array_arg(&a[1]), array_arg(&a[2]));
    if lowers.values.iter().chain(&uppers.values).any(Value::is_null) {
        return Ok(Value::Null);
    }
    let nothing = || Ok(Value::array(array.element.clone(), Vec::new()));
    if lowers.values.len() > array.dimensions.len() {
        return nothing();
    }
    // The offset and length of the slice in each dimension.
    let mut ranges = Vec::new();
    for (at, (length, lower)) in array.dimensions.iter().enumerate() {
        let lower = i64::from(*lower);
        let last = lower + *length as i64 - 1;
        let from = lowers.values.get(at).map_or(lower, int_arg).max(lower);
        let to = uppers.values.get(at).map_or(last, int_arg).min(last);
        if from > to {
            return nothing();
        }
        ranges.push(((from - lower) as usize, (to - from + 1) as usize));
    }
    let mut values = Vec::new();
    for (at, value) in array.values.iter().enumerate() {
        let mut rest = at;
        let inside = |(dimension, range): (&(usize, i32), &(usize, usize))| {
            let place = rest % dimension.0;
            rest /= dimension.0;
            (range.0..range.0 + range.1).contains(&place)
        };
        if array.dimensions.iter().zip(&ranges).rev().all(inside) {
            values.push(value.clone());
        }
    }
    let dimensions = ranges.iter().map(|(_, length)| (*length, 1)).collect();
    Ok(Value::Array(Arc::new(Array { element: array.element.clone(), dimensions, values })))
}

/// Implements `array_dims`, which returns text such as `[1:2][0:3]`.
fn bounds(a: &[Value], _: &Call<'_>) -> Result<Value> {
    let printed: String = array_arg(&a[0])
        .dimensions
        .iter()
        .map(|(length, lower)| format!("[{lower}:{}]", i64::from(*lower) + *length as i64 - 1))
        .collect();
    Ok(if printed.is_empty() { Value::Null } else { Value::text(printed) })
}

/// Implements `array_fill`, which builds an array of one repeated value.
fn fill(a: &[Value], call: &Call<'_>) -> Result<Value> {
    let null_value = |message: &str| SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, message);
    if a[1].is_null() || a.get(2).is_some_and(Value::is_null) {
        return Err(null_value("dimension array or low bound array cannot be null"));
    }
    if matches!(call.types[0], Type::Array(_)) {
        let message = format!("could not find array type for data type {}", call.types[0]);
        return Err(SqlError::new(SqlState::UNDEFINED_OBJECT, message));
    }
    let lengths = array_arg(&a[1]);
    if lengths.dimensions.len() > 1 || lengths.values.len() > 6 {
        return Err(SqlError::new(SqlState::ARRAY_SUBSCRIPT_ERROR, "wrong number of array subscripts"));
    }
    let lowers = a.get(2).map(array_arg);
    if lowers.as_ref().is_some_and(|lowers| lowers.values.len() != lengths.values.len()) {
        return Err(SqlError::new(SqlState::ARRAY_SUBSCRIPT_ERROR, "wrong number of array subscripts"));
    }
    let mut dimensions = Vec::new();
    for (at, length) in lengths.values.iter().enumerate() {
        let lower = lowers.as_ref().map_or(&Value::Int4(1), |lowers| &lowers.values[at]);
        if length.is_null() || lower.is_null() {
            return Err(null_value("dimension values cannot be null"));
        }
        if int_arg(length) < 0 || int_arg(lower) + int_arg(length) > i64::from(i32::MAX) {
            return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, "array bounds are out of range"));
        }
        dimensions.push((int_arg(length) as usize, int_arg(lower) as i32));
    }
    let count = dimensions.iter().fold(1usize, |count, (length, _)| count.saturating_mul(*length));
    let element = result_element_type(call).clone();
    if count == 0 || dimensions.is_empty() {
        return Ok(Value::array(element, Vec::new()));
    }
    check_result_size(count.saturating_mul(std::mem::size_of::<Value>()))?;
    Ok(Value::Array(Arc::new(Array { element, dimensions, values: vec![a[0].clone(); count] })))
}

fn remove(a: &[Value], call: &Call<'_>) -> Result<Value> {
    if a[0].is_null() {
        return Ok(Value::Null);
    }
    let array = array_arg(&a[0]);
    if array.dimensions.len() > 1 {
        return Err(SqlError::unsupported("removing elements from multidimensional arrays"));
    }
    let mut kept = Vec::new();
    for value in &array.values {
        if !equals(value, &a[1], call)? {
            kept.push(value.clone());
        }
    }
    let mut left = Array::flat(array.element.clone(), kept);
    if let (Some(dimension), Some(before)) = (left.dimensions.first_mut(), array.dimensions.first()) {
        dimension.1 = before.1;
    }
    Ok(Value::Array(Arc::new(left)))
}

fn replace(a: &[Value], call: &Call<'_>) -> Result<Value> {
    if a[0].is_null() {
        return Ok(Value::Null);
    }
    let mut changed = (*array_arg(&a[0])).clone();
    for value in &mut changed.values {
        if equals(value, &a[1], call)? {
            *value = a[2].clone();
        }
    }
    Ok(Value::Array(Arc::new(changed)))
}

/// Returns whether any element of `part` is in `whole` or, if `wanted` is false, is missing from it.
fn any_element_in(whole: &Value, part: &Value, wanted: bool, call: &Call<'_>) -> Result<bool> {
    let whole = array_arg(whole);
    for value in &array_arg(part).values {
        let candidates = if value.is_null() { &[] } else { &whole.values[..] };
        if try_any(candidates, |candidate| equals(candidate, value, call))? == wanted {
            return Ok(true);
        }
    }
    Ok(false)
}

fn contains(a: &[Value], call: &Call<'_>) -> Result<Value> {
    Ok(Value::Bool(!any_element_in(&a[0], &a[1], false, call)?))
}

fn is_contained_by(a: &[Value], call: &Call<'_>) -> Result<Value> {
    Ok(Value::Bool(!any_element_in(&a[1], &a[0], false, call)?))
}

fn overlaps(a: &[Value], call: &Call<'_>) -> Result<Value> {
    any_element_in(&a[1], &a[0], true, call).map(Value::Bool)
}

fn to_text(a: &[Value], call: &Call<'_>) -> Result<Value> {
    if a[0].is_null() || a[1].is_null() {
        return Ok(Value::Null);
    }
    let array = array_arg(&a[0]);
    let instead = a.get(2).and_then(Value::as_str);
    let parts = array.values.iter().filter_map(|value| match value {
        Value::Null => instead.map(str::to_owned),
        value => Some(encode_text(value, &array.element, &call.context.text())),
    });
    join_within_size_limit(parts, text_arg(&a[1]), call.context)
}

pub(super) const FUNCTIONS: &[Entry] = &[
    Entry::scalar("array_length", "anyarray int4", "int4", length),
    Entry::scalar("array_lower", "anyarray int4", "int4", lower),
    Entry::scalar("array_upper", "anyarray int4", "int4", upper),
    Entry::scalar("array_ndims", "anyarray", "int4", dimensions),
    Entry::scalar("cardinality", "anyarray", "int4", cardinality),
    Entry::scalar("array_append", "anyarray anyelement", "anyarray", append).non_strict(),
    Entry::scalar("array_prepend", "anyelement anyarray", "anyarray", prepend).non_strict(),
    Entry::scalar("array_cat", "anyarray anyarray", "anyarray", cat).non_strict(),
    Entry::scalar("array_position", "anyarray anyelement", "int4", position).non_strict(),
    Entry::scalar("array_position", "anyarray anyelement int4", "int4", position).non_strict(),
    Entry::scalar("array_positions", "anyarray anyelement", "int4[]", positions).non_strict(),
    Entry::scalar("array_slice", "anyarray int4[] int4[]", "anyarray", slice),
    Entry::scalar("array_dims", "anyarray", "text", bounds),
    Entry::scalar("array_fill", "anyelement int4[]", "anyarray", fill).non_strict(),
    Entry::scalar("array_fill", "anyelement int4[] int4[]", "anyarray", fill).non_strict(),
    Entry::scalar("width_bucket", "anyelement anyarray", "int4", width_bucket),
    Entry::scalar("array_remove", "anyarray anyelement", "anyarray", remove).non_strict(),
    Entry::scalar("array_replace", "anyarray anyelement anyelement", "anyarray", replace).non_strict(),
    Entry::scalar("array_to_string", "anyarray text", "text", to_text).stable().non_strict(),
    Entry::scalar("array_to_string", "anyarray text text", "text", to_text).stable().non_strict(),
];

pub(super) const OPERATORS: &[Entry] = &[
    Entry::scalar("||", "anyarray anyarray", "anyarray", cat).non_strict(),
    Entry::scalar("||", "anyarray anyelement", "anyarray", append).non_strict(),
    Entry::scalar("||", "anyelement anyarray", "anyarray", prepend).non_strict(),
    Entry::scalar("@>", "anyarray anyarray", "bool", contains),
    Entry::scalar("<@", "anyarray anyarray", "bool", is_contained_by),
    Entry::scalar("&&", "anyarray anyarray", "bool", overlaps),
];
