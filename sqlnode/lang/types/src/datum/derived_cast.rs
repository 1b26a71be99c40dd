//! Casts from and to enums, domains, composite types, ranges and multiranges.

use super::base::{BaseType, cast_base, find_base_cast, role};
use super::range::{ranges_of, value_of_ranges};
use super::{CastContext, Record, Type, TypeKind, Value, can_cast, cast, decode_text, encode_text, find_cast};
use crate::context::EvalContext;
use crate::error::{Result, SqlError, SqlState};

/// Like [`find_cast`], for two different types of which at least one is derived.
pub(super) fn find_derived_cast(from: &Type, to: &Type) -> Option<CastContext> {
    match (from.kind(), to.kind()) {
        _ if from.is_domain() || to.is_domain() => find_cast(from.without_domain(), to.without_domain()),
        (Some(TypeKind::Composite(_)), _) if *to == Type::Record => Some(CastContext::Implicit),
        (_, Some(TypeKind::Composite(_))) if *from == Type::Record => Some(CastContext::Implicit),
        (_, Some(TypeKind::Multirange(range))) if range == from => Some(CastContext::Explicit),
        _ if from.is_text() => Some(CastContext::Explicit),
        _ if to.is_text() && *to != Type::Unknown => Some(CastContext::Assignment),
        _ => find_base_cast(from, to),
    }
}

/// Like [`cast`], for a value other than NULL. The constraints of domains are left to the caller.
pub(super) fn cast_derived(
    value: &Value,
    from: &Type,
    to: &Type,
    how: CastContext,
    context: &EvalContext<'_>,
) -> Result<Value> {
    match value {
        _ if from.without_domain() == to.without_domain() => Ok(value.clone()),
        _ if from.is_domain() || to.is_domain() => {
            cast(value, from.without_domain(), to.without_domain(), how, context)
        }
        _ if to.is_text() => {
            cast(&Value::text(encode_text(value, from, &context.text())), &Type::Text, to, how, context)
        }
        Value::Text(text) if to.base_type() == Some(BaseType::Regrole) => {
            role::find(text, context.catalog, context.store)
        }
        Value::Text(text) => decode_text(text, to, &context.text()),
        _ if find_derived_cast(from, to).is_none() => Err(super::cast::cast_error(from, to)),
        _ if find_base_cast(from, to).is_some() => cast_base(value, from, to, context),
        Value::Record(_) if *to == Type::Record => Ok(value.clone()),
        Value::Record(record) if *from == Type::Record => cast_record(record, to, how, context),
        _ => Ok(value_of_ranges(&ranges_of(value, from), to)),
    }
}

fn cast_record(record: &Record, to: &Type, how: CastContext, context: &EvalContext<'_>) -> Result<Value> {
    let fields = to.fields().ok_or_else(|| super::cast::cast_error(&Type::Record, to))?;
    let given: Vec<Type> =
        record.iter().map(|(ty, value)| if value.is_null() { Type::Unknown } else { ty.clone() }).collect();
    check_record_cast(&given, to, how)?;
    let values = record
        .iter()
        .zip(fields.types())
        .map(|((from, value), to)| if from == to { Ok(value.clone()) } else { cast(value, from, to, how, context) });
    Ok(fields.value(values.collect::<Result<Vec<_>>>()?))
}

/// Checks that a record with fields of the `given` types can be cast to a composite type.
pub fn check_record_cast(given: &[Type], to: &Type, how: CastContext) -> Result<()> {
    let wanted = to.fields().map_or(&[][..], |fields| fields.types());
    let detail = match given.iter().zip(wanted).position(|(from, to)| !can_cast(from, to, how)) {
        Some(at) => format!("Cannot cast type {} to {} in column {}.", given[at], wanted[at], at + 1),
        None if given.len() < wanted.len() => "Input has too few columns.".to_owned(),
        None if given.len() > wanted.len() => "Input has too many columns.".to_owned(),
        None => return Ok(()),
    };
    Err(SqlError::new(SqlState::CANNOT_COERCE, format!("cannot cast type record to {to}")).with_detail(detail))
}
