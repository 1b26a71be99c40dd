//! Accessors for function arguments. Overload resolution has fixed the argument types, so the fallback values are never
//! used.

use std::borrow::Cow;
use std::sync::Arc;

use super::entry::Call;
use crate::context::EvalContext;
pub(super) use crate::datum::size_limits::check_result_size;
use crate::datum::{Array, Interval, Json, Numeric, Type, Value, encode_text};
use crate::error::{Result, SqlError, SqlState};

/// Maximum length of a template for `to_char` and its inverses, whose work cannot be cancelled.
const TEMPLATE_BYTES_MAX: usize = 64 << 10;

pub(super) fn check_template_size(template: &str) -> Result<()> {
    if template.len() > TEMPLATE_BYTES_MAX {
        let message = format!("a format template may have at most {TEMPLATE_BYTES_MAX} bytes");
        return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
    }
    Ok(())
}

pub(super) fn text_arg(value: &Value) -> &str {
    value.as_str().unwrap_or("")
}

/// Returns the first argument's text, with padding if it is a `char(n)`.
pub(super) fn padded_arg<'a>(a: &'a [Value], call: &Call<'_>) -> Cow<'a, str> {
    match &call.types[0] {
        ty @ Type::Char(Some(_)) => Cow::Owned(encode_text(&a[0], ty, &call.context.text())),
        _ => Cow::Borrowed(text_arg(&a[0])),
    }
}

pub(super) fn int_arg(value: &Value) -> i64 {
    match value {
        Value::Int4(value) => i64::from(*value),
        other => other.as_i64().unwrap_or(0),
    }
}

pub(super) fn float_arg(value: &Value) -> f64 {
    match value {
        Value::Float8(value) => *value,
        Value::Float4(value) => f64::from(*value),
        _ => 0.0,
    }
}

pub(super) fn bool_arg(value: &Value) -> bool {
    value.as_bool().unwrap_or(false)
}

pub(super) fn numeric_arg(value: &Value) -> Numeric {
    match value {
        Value::Numeric(value) => value.clone(),
        other => Numeric::from(other.as_i64().unwrap_or(0)),
    }
}

pub(super) fn bytes_arg(value: &Value) -> &[u8] {
    match value {
        Value::Bytea(bytes) => bytes,
        _ => &[],
    }
}

pub(super) fn json_arg(value: &Value) -> &Json {
    match value {
        Value::Jsonb(json) => json,
        _ => &Json::Null,
    }
}

pub(super) fn interval_arg(value: &Value) -> Interval {
    match value {
        Value::Interval(interval) => *interval,
        _ => Interval::default(),
    }
}

/// Returns the microseconds of a timestamp or time, or the days of a date.
pub(super) fn raw_time_arg(value: &Value) -> i64 {
    match value {
        Value::Timestamptz(t) | Value::Timestamp(t) | Value::Time(t) => *t,
        Value::Date(days) => i64::from(*days),
        _ => 0,
    }
}

pub(super) fn array_arg(value: &Value) -> Arc<Array> {
    match value {
        Value::Array(array) => array.clone(),
        _ => Arc::new(Array::flat(Type::Text, Vec::new())),
    }
}

pub(super) fn int4_value(value: usize) -> Value {
    Value::Int4(i32::try_from(value).unwrap_or(i32::MAX))
}

/// Builds an "invalid parameter value" error (22023).
pub(super) fn invalid_parameter_error(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
}

pub(super) fn overflow_error(ty: &str) -> SqlError {
    SqlError::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, format!("{ty} out of range"))
}

pub(super) fn division_by_zero() -> SqlError {
    SqlError::new(SqlState::DIVISION_BY_ZERO, "division by zero")
}

/// Joins strings with a separator, enforcing the size limit on values.
pub(super) fn join_within_size_limit(
    parts: impl Iterator<Item = String>,
    separator: &str,
    context: &EvalContext<'_>,
) -> Result<Value> {
    let mut all = String::new();
    for (at, part) in parts.enumerate() {
        context.check_cancel()?;
        let separator = if at == 0 { "" } else { separator };
        check_result_size(all.len() + separator.len() + part.len())?;
        all.extend([separator, &part]);
    }
    Ok(Value::text(all))
}
