//! Converts values between the columns of a foreign key, whose types may differ.

use rockpool_plan::env::Context;
use rockpool_types::{CastContext, Numeric, Result, Type, Value, cast};

/// Returns the integer that a number equals, if there is one.
fn exact_integer(value: &Value) -> Option<i64> {
    match value {
        Value::Numeric(number) => number.to_i64().filter(|whole| Value::Numeric(Numeric::from(*whole)) == *value),
        Value::Float8(number) => Some(*number as i64).filter(|whole| *whole as f64 == *number),
        other => other.as_i64(),
    }
}

/// Converts a number to the type of the column being searched, since key encoding depends on the type. Returns `None`
/// if that type has no equal value, so that no row can match.
pub(super) fn cast_to_key_type(value: &Value, ty: &Type) -> Option<Value> {
    let is_integer = matches!(value, Value::Int2(_) | Value::Int4(_) | Value::Int8(_));
    Some(match ty.without_domain() {
        _ if value.is_null() => Value::Null,
        Type::Int2 => Value::Int2(exact_integer(value)?.try_into().ok()?),
        Type::Int4 => Value::Int4(exact_integer(value)?.try_into().ok()?),
        Type::Int8 => Value::Int8(exact_integer(value)?),
        Type::Numeric(_) if is_integer => Value::Numeric(value.as_i64()?.into()),
        Type::Float8 if is_integer => Value::Float8(value.as_i64()? as f64),
        _ => value.clone(),
    })
}

/// Converts the value that an action assigns, since the referenced column may be wider, and checks its domain.
pub(super) fn fit_to_column(value: &mut Value, ty: &Type, ctx: &Context<'_>) -> Result<()> {
    if let base @ (Type::Int2 | Type::Int4 | Type::Int8 | Type::Varchar(Some(_))) = ty.without_domain() {
        let from = match value {
            Value::Numeric(_) => Type::Numeric(None),
            Value::Float8(_) => Type::Float8,
            _ => base.clone(),
        };
        *value = cast(value, &from, base, CastContext::Assignment, &ctx.eval)?;
    }
    super::check_domains(value, ty, ctx)
}
