//! Assignment to array elements and slices, as in `SET a[2] = x` and `SET a[2:3] = y`.

use std::sync::Arc;

use super::arguments::{array_arg, check_result_size, int_arg};
use super::entry::{Call, Entry};
use crate::datum::{Array, Value};
use crate::error::{Result, SqlError, SqlState};

fn subscript_error(message: &str) -> SqlError {
    SqlError::new(SqlState::ARRAY_SUBSCRIPT_ERROR, message)
}

/// Extracts an assignment's subscripts, and fails if any is NULL.
fn non_null_subscripts(value: &Value) -> Result<Vec<i64>> {
    let list = array_arg(value);
    if list.values.iter().any(Value::is_null) {
        let message = "array subscript in assignment must not be null";
        return Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, message));
    }
    Ok(list.values.iter().map(int_arg).collect())
}

/// Returns the array being assigned to, or an empty array if it is NULL.
fn target_array(value: Value, call: &Call<'_>) -> Array {
    match value {
        Value::Array(array) => Arc::unwrap_or_clone(array),
        _ => Array::flat(call.result.element().unwrap_or(call.result).clone(), Vec::new()),
    }
}

/// Extends an empty or one-dimensional array with NULLs until it covers the subscripts `from` to `to`.
fn extend_to_cover(array: &mut Array, from: i64, to: i64) -> Result<()> {
    let (length, lower) = array.dimensions.first().copied().unwrap_or((0, 1));
    let (lower, last) = match length {
        0 => (from, from - 1),
        length => (i64::from(lower), i64::from(lower) + length as i64 - 1),
    };
    let (first, last_wanted) = (lower.min(from), last.max(to));
    let wanted = usize::try_from(last_wanted - first + 1).unwrap_or(usize::MAX);
    check_result_size(wanted.saturating_mul(std::mem::size_of::<Value>()))?;
    let in_front = usize::try_from(lower - first).unwrap_or(0);
    array.values.resize(wanted, Value::Null);
    array.values.rotate_right(in_front);
    let first = i32::try_from(first).map_err(|_| subscript_error("array subscript out of range"))?;
    array.dimensions = vec![(wanted, first)];
    Ok(())
}

/// Converts one subscript per dimension to a row-major index, or `None` if out of bounds.
fn flat_index(array: &Array, offsets: &[i64]) -> Option<usize> {
    let mut at = 0usize;
    for ((length, lower), offset) in array.dimensions.iter().zip(offsets) {
        let inside = usize::try_from(offset - i64::from(*lower)).ok().filter(|inside| inside < length)?;
        at = at * length + inside;
    }
    Some(at)
}

pub(super) fn assign_element(before: Value, a: &[Value], call: &Call<'_>) -> Result<Value> {
    let (mut array, at) = (target_array(before, call), non_null_subscripts(&a[2])?);
    if array.dimensions.is_empty() && at.len() > 1 {
        // Assigning into an empty array creates a single element, with one dimension per subscript.
        let lower = |at: &i64| {
            i32::try_from(*at).map(|at| (1, at)).map_err(|_| subscript_error("array subscript out of range"))
        };
        let dimensions = at.iter().map(lower).collect::<Result<_>>()?;
        return Ok(Value::Array(Arc::new(Array { element: array.element, dimensions, values: vec![a[1].clone()] })));
    }
    if array.dimensions.len() <= 1 && at.len() == 1 {
        extend_to_cover(&mut array, at[0], at[0])?;
    }
    if at.is_empty() || array.dimensions.len() != at.len() {
        return Err(subscript_error("wrong number of array subscripts"));
    }
    let place = flat_index(&array, &at).ok_or_else(|| subscript_error("array subscript out of range"))?;
    array.values[place] = a[1].clone();
    Ok(Value::Array(Arc::new(array)))
}

pub(super) fn assign_slice(before: Value, a: &[Value], call: &Call<'_>) -> Result<Value> {
    let (lowers, uppers) = (non_null_subscripts(&a[2])?, non_null_subscripts(&a[3])?);
    if lowers.is_empty() || lowers.len() != uppers.len() {
        return Err(subscript_error("wrong number of array subscripts"));
    }
    if a[1].is_null() {
        return Ok(before);
    }
    let mut target = target_array(before, call);
    let source = array_arg(&a[1]);
    if !target.dimensions.is_empty() && lowers.iter().zip(&uppers).any(|(lower, upper)| lower > upper) {
        return Err(subscript_error("upper bound cannot be less than lower bound"));
    }
    let open = |bound: &i64| *bound == i64::from(i32::MIN) || *bound == i64::from(i32::MAX);
    if target.dimensions.is_empty() {
        if lowers.iter().chain(&uppers).any(open) {
            let message = "array slice subscript must provide both boundaries";
            return Err(subscript_error(message).with_detail(
                "When assigning to a slice of an empty array value, slice boundaries must be fully specified.",
            ));
        }
        if lowers.len() > 1 {
            let mut dimensions = Vec::new();
            for (lower, upper) in lowers.iter().zip(&uppers) {
                let length =
                    usize::try_from(upper - lower + 1).map_err(|_| subscript_error("source array too small"))?;
                dimensions.push((length, i32::try_from(*lower).unwrap_or(1)));
            }
            let wanted = dimensions.iter().map(|(length, _)| *length).fold(1usize, usize::saturating_mul);
            if source.values.len() < wanted {
                return Err(subscript_error("source array too small"));
            }
            let values = source.values[..wanted].to_vec();
            return Ok(Value::Array(Arc::new(Array { element: target.element, dimensions, values })));
        }
    }
    if target.dimensions.len() > 1 && target.dimensions.len() < lowers.len() {
        return Err(subscript_error("wrong number of array subscripts"));
    }
    // An omitted slice bound defaults to the array's own bound.
    let whole = |at: usize| {
        let (length, lower) = target.dimensions.get(at).copied().unwrap_or((0, 1));
        (i64::from(lower), i64::from(lower) + length as i64 - 1)
    };
    let mut ranges = Vec::new();
    for at in 0..target.dimensions.len().max(1) {
        let (first, last) = whole(at);
        let lower = lowers.get(at).filter(|bound| !open(bound)).copied().unwrap_or(first);
        let upper = uppers.get(at).filter(|bound| !open(bound)).copied().unwrap_or(last);
        if lower > upper + 1 || (lower > upper && target.dimensions.len() > 1) {
            return Err(subscript_error("upper bound cannot be less than lower bound"));
        }
        ranges.push((lower, upper));
    }
    let wanted: i64 = ranges.iter().map(|(lower, upper)| (upper - lower + 1).max(0)).fold(1, i64::saturating_mul);
    if (source.values.len() as i64) < wanted {
        return Err(subscript_error("source array too small"));
    }
    if let [(lower, upper)] = ranges[..]
        && target.dimensions.len() <= 1
        && wanted > 0
    {
        extend_to_cover(&mut target, lower, upper)?;
    }
    let mut offsets: Vec<i64> = ranges.iter().map(|(lower, _)| *lower).collect();
    for value in source.values.iter().take(usize::try_from(wanted).unwrap_or(0)) {
        let place = flat_index(&target, &offsets).ok_or_else(|| subscript_error("array subscript out of range"))?;
        target.values[place] = value.clone();
        for at in (0..offsets.len()).rev() {
            offsets[at] += 1;
            if offsets[at] <= ranges[at].1 {
                break;
            }
            offsets[at] = ranges[at].0;
        }
    }
    Ok(Value::Array(Arc::new(target)))
}

pub(super) const FUNCTIONS: &[Entry] = &[
    Entry::scalar("array_assign", "anyarray anyelement int4[]", "anyarray", |a, call| {
        assign_element(a[0].clone(), a, call)
    })
    .non_strict(),
    Entry::scalar("array_assign_slice", "anyarray anyarray int4[] int4[]", "anyarray", |a, call| {
        assign_slice(a[0].clone(), a, call)
    })
    .non_strict(),
];
