//! Conversion of SQL values to `jsonb`, and of `jsonb` to text.

use super::arguments::{invalid_parameter_error, json_arg};
use super::entry::{Call, Entry};
use crate::context::EvalContext;
use crate::datum::calendar::{Zone, print_date, print_timestamp};
use crate::datum::{Array, Json, Numeric, Record, Type, Value, encode_text};
use crate::error::Result;

/// Converts a value to JSON. Numbers, Booleans, arrays and records map to their JSON counterparts, and other types to
/// strings.
pub(super) fn to_json(value: &Value, ty: &Type, context: &EvalContext<'_>) -> Result<Json> {
    rockpool_budget::checkpoint();
    Ok(match value {
        Value::Null => Json::Null,
        Value::Bool(value) => Json::Bool(*value),
        Value::Int2(_) | Value::Int4(_) | Value::Int8(_) => Json::Number(Numeric::from(value.as_i64().unwrap_or(0))),
        Value::Numeric(number @ Numeric::Finite { .. }) => Json::Number(number.clone()),
        Value::Float4(_) | Value::Float8(_) => {
            let printed = encode_text(value, ty, &context.text());
            match Numeric::parse(&printed) {
                Ok(Some(number @ Numeric::Finite { .. })) => Json::Number(number),
                _ => Json::String(printed),
            }
        }
        Value::Jsonb(json) => (**json).clone(),
        Value::Text(text) if *ty.without_domain() == Type::Json => Json::parse(text)?,
        Value::Array(array) => array_to_json(array, 0, &mut 0, context)?,
        Value::Record(fields) if !is_range(ty) => {
            let pair =
                |(at, (ty, value)): (usize, &(Type, Value))| Ok((field_name(fields, at), to_json(value, ty, context)?));
            Json::object(fields.iter().enumerate().map(pair).collect::<Result<_>>()?)
        }
        other => Json::String(scalar_text(other, ty, context)),
    })
}

/// True for ranges and multiranges, which are records in memory but strings in JSON.
pub(super) fn is_range(ty: &Type) -> bool {
    ty.without_domain().range_subtype().is_some()
}

pub(super) fn field_name(record: &Record, at: usize) -> String {
    record.names.as_ref().and_then(|names| names.get(at).cloned()).unwrap_or_else(|| format!("f{}", at + 1))
}

/// Returns a scalar's text in JSON. Dates and timestamps follow ISO 8601, whatever `DateStyle` says.
pub(super) fn scalar_text(value: &Value, ty: &Type, context: &EvalContext<'_>) -> String {
    match value {
        Value::Bool(value) => value.to_string(),
        Value::Date(days) => print_date(*days),
        Value::Timestamp(time) => print_timestamp(*time, None).replacen(' ', "T", 1),
        Value::Timestamptz(time) => {
            let printed = print_timestamp(*time, Some(&Zone::session(context.time_zone))).replacen(' ', "T", 1);
            let (moment, era) = printed.split_at(printed.find(' ').unwrap_or(printed.len()));
            let has_only_hours = moment.rfind(['+', '-']) == moment.len().checked_sub(3);
            format!("{moment}{}{era}", if has_only_hours { ":00" } else { "" })
        }
        other => encode_text(other, ty, &context.text()),
    }
}

/// Converts a scalar value to a JSON object key.
pub(super) fn to_json_key(value: &Value, ty: &Type, context: &EvalContext<'_>) -> Result<String> {
    if (matches!(value, Value::Array(_) | Value::Record(_) | Value::Jsonb(_)) && !is_range(ty)) || *ty == Type::Json {
        return Err(invalid_parameter_error("key value must be scalar, not array, composite, or json"));
    }
    Ok(scalar_text(value, ty, context))
}

fn array_to_json(array: &Array, depth: usize, at: &mut usize, context: &EvalContext<'_>) -> Result<Json> {
    let length = array.dimensions.get(depth).map_or(0, |(length, _)| *length);
    let item = |_| {
        if depth + 1 < array.dimensions.len() {
            return array_to_json(array, depth + 1, at, context);
        }
        let value = array.values.get(*at).unwrap_or(&Value::Null);
        *at += 1;
        to_json(value, &array.element, context)
    };
    (0..length).map(item).collect::<Result<_>>().map(Json::Array)
}

/// Converts JSON to the result of `->>`: a string's content, SQL NULL for null, and JSON text otherwise.
pub(super) fn json_to_sql_text(json: &Json) -> Value {
    match json {
        Json::Null => Value::Null,
        Json::String(text) => Value::text(text),
        other => Value::text(other.to_string()),
    }
}

fn any_to_json(a: &[Value], call: &Call<'_>) -> Result<Value> {
    to_json(&a[0], &call.types[0], call.context).map(Value::json)
}

fn typeof_name(_: &[Value], call: &Call<'_>) -> Result<Value> {
    Ok(Value::Oid(call.types[0].oid()))
}

fn pretty(a: &[Value], _: &Call<'_>) -> Result<Value> {
    Ok(Value::text(json_arg(&a[0]).pretty()))
}

pub(super) const FUNCTIONS: &[Entry] = &[
    Entry::scalar("to_jsonb", "any", "jsonb", any_to_json).stable(),
    Entry::scalar("jsonb_pretty", "jsonb", "text", pretty),
    Entry::scalar("pg_typeof", "any", "regtype", typeof_name).non_strict(),
];
