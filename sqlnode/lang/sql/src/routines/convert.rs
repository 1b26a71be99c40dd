//! Converts values to the types of variables and results.

use std::sync::Arc;

use rockpool_binder::Shape;
use rockpool_executor::{check_domains, check_record_depth};
use rockpool_types::func::RecordFields;
use rockpool_types::{CastContext, Record, Result, Type, Value, can_cast, cast, encode_text};

use super::executor::Executor;

/// A value with its type.
pub(super) type Typed = (Type, Value);

/// Applies an assignment cast. Where there is none, PL/pgSQL converts through text, and rows field by field.
pub(super) fn convert((from, value): Typed, to: &Type, executor: &dyn Executor) -> Result<Value> {
    if (from == *to || value.is_null()) && !to.has_domain() {
        return Ok(value);
    }
    let (from, value) = match (&value, Shape::of(to).fields) {
        (Value::Record(record), Some(fields)) if from != *to && is_row(&from) => {
            (to.clone(), convert_row(record.iter().cloned(), &fields, executor)?)
        }
        _ => (from, value),
    };
    executor.evaluate(&|ctx| {
        let how = CastContext::Assignment;
        let value = match () {
            () if from == *to || value.is_null() => value.clone(),
            () if can_cast(&from, to, how) => cast(&value, &from, to, how, &ctx.eval)?,
            () => cast(&Value::text(encode_text(&value, &from, &ctx.eval.text())), &Type::Unknown, to, how, &ctx.eval)?,
        };
        check_domains(&value, to, ctx)?;
        value.bounded()
    })
}

/// Builds a record with these fields. Missing values are NULL, and extra ones are ignored.
pub(super) fn convert_row(
    values: impl Iterator<Item = Typed>,
    fields: &RecordFields,
    executor: &dyn Executor,
) -> Result<Value> {
    let values = values.chain(std::iter::repeat((Type::Unknown, Value::Null))).zip(fields.iter());
    record(fields, values.map(|(value, (_, ty))| convert(value, ty, executor)).collect::<Result<_>>()?)
}

/// Builds a record from values that have the types of its fields.
pub(super) fn record(fields: &RecordFields, values: Vec<Value>) -> Result<Value> {
    check_record_depth(&values)?;
    let names = Some(fields.iter().map(|(name, _)| name.clone()).collect());
    Value::Record(Arc::new(Record { fields: with_types(fields, values).collect(), names })).bounded()
}

pub(super) fn with_types(columns: &RecordFields, row: Vec<Value>) -> impl Iterator<Item = Typed> {
    columns.iter().map(|(_, ty)| ty.clone()).zip(row)
}

pub(super) fn is_row(ty: &Type) -> bool {
    *ty == Type::Record || ty.fields().is_some()
}

/// Returns a value as its type prints it, or `None` for NULL.
pub(super) fn format_value((ty, value): &Typed, executor: &dyn Executor) -> Result<Option<String>> {
    if value.is_null() {
        return Ok(None);
    }
    let text = executor.evaluate(&|ctx| Value::text(encode_text(value, ty, &ctx.eval.text())).bounded())?;
    Ok(text.as_str().map(str::to_owned))
}
