//! Set-returning functions, such as `generate_series` and `unnest`.

use super::arguments::{
    array_arg, int_arg, interval_arg, invalid_parameter_error, json_arg, numeric_arg, raw_time_arg, text_arg,
};
use super::convert::json_to_sql_text;
use super::entry::{Call, Entry, Rows};
use super::pattern::{compile, flags_without_g, split_by_regex};
use crate::datum::calendar::{Zone, add_interval};
use crate::datum::{Interval, Json, Numeric, Record, Type, Value};
use crate::error::{Result, SqlError};

fn zero_step_error() -> SqlError {
    invalid_parameter_error("step size cannot equal zero")
}

fn rows_from_values(values: Vec<Value>) -> Result<Rows> {
    Ok(Box::new(values.into_iter().map(Ok)))
}

fn integer_series(a: &[Value], call: &Call<'_>) -> Result<Rows> {
    let (start, stop, step) = (int_arg(&a[0]), int_arg(&a[1]), a.get(2).map_or(1, int_arg));
    if step == 0 {
        return Err(zero_step_error());
    }
    let wide = *call.result == Type::Int8;
    let next = move |value: &i64| value.checked_add(step);
    let inside = move |value: &i64| if step > 0 { *value <= stop } else { *value >= stop };
    let value = move |value: i64| Ok(if wide { Value::Int8(value) } else { Value::Int4(value as i32) });
    Ok(Box::new(std::iter::successors(Some(start), next).take_while(inside).map(value)))
}

fn numeric_series(a: &[Value], _: &Call<'_>) -> Result<Rows> {
    let (start, stop) = (numeric_arg(&a[0]), numeric_arg(&a[1]));
    let step = a.get(2).map_or(Numeric::from(1), numeric_arg);
    for (what, number) in [("start value", &start), ("stop value", &stop), ("step size", &step)] {
        match number {
            Numeric::Finite { .. } => {}
            Numeric::NaN => return Err(invalid_parameter_error(format!("{what} cannot be NaN"))),
            _ => return Err(invalid_parameter_error(format!("{what} cannot be infinity"))),
        }
    }
    if step.signum() == 0 {
        return Err(zero_step_error());
    }
    let up = step.signum() > 0;
    let next = move |value: &Numeric| value.add(&step).ok();
    let inside = move |value: &Numeric| if up { *value <= stop } else { *value >= stop };
    Ok(Box::new(std::iter::successors(Some(start), next).take_while(inside).map(|value| Ok(Value::Numeric(value)))))
}

fn timestamp_series(a: &[Value], call: &Call<'_>) -> Result<Rows> {
    let step = interval_arg(&a[2]);
    let direction = step.total_micros().signum();
    if direction == 0 {
        return Err(zero_step_error());
    }
    let stop = raw_time_arg(&a[1]);
    let zoned = *call.result == Type::Timestamptz(None);
    let zone = Zone::session(call.context.time_zone);
    let add = move |time: i64, step: &Interval| {
        if zoned { super::datetime::add_interval_in_zone(&zone, time, step) } else { add_interval(time, step) }
    };
    let next = move |time: &i64| add(*time, &step).ok().filter(|after| (after > time) == (direction > 0));
    let inside = move |time: &i64| if direction > 0 { *time <= stop } else { *time >= stop };
    let value = move |time: i64| Ok(if zoned { Value::Timestamptz(time) } else { Value::Timestamp(time) });
    Ok(Box::new(std::iter::successors(Some(raw_time_arg(&a[0])), next).take_while(inside).map(value)))
}

fn unnest(a: &[Value], _: &Call<'_>) -> Result<Rows> {
    rows_from_values(array_arg(&a[0]).values.clone())
}

fn subscripts(a: &[Value], _: &Call<'_>) -> Result<Rows> {
    let at = usize::try_from(int_arg(&a[1])).unwrap_or(0).wrapping_sub(1);
    let Some((length, lower)) = array_arg(&a[0]).dimensions.get(at).copied() else {
        return rows_from_values(Vec::new());
    };
    let all = (0..length).map(|i| Value::Int4(lower.saturating_add(i as i32)));
    rows_from_values(if a.get(2) == Some(&Value::Bool(true)) { all.rev().collect() } else { all.collect() })
}

fn require_json_array(json: &Json) -> Result<&[Json]> {
    match json {
        Json::Array(values) => Ok(values),
        Json::Object(_) => Err(invalid_parameter_error("cannot extract elements from an object")),
        _ => Err(invalid_parameter_error("cannot extract elements from a scalar")),
    }
}

fn json_elements(a: &[Value], _: &Call<'_>) -> Result<Rows> {
    rows_from_values(require_json_array(json_arg(&a[0]))?.iter().cloned().map(Value::json).collect())
}

fn json_elements_text(a: &[Value], _: &Call<'_>) -> Result<Rows> {
    rows_from_values(require_json_array(json_arg(&a[0]))?.iter().map(json_to_sql_text).collect())
}

fn json_keys(a: &[Value], _: &Call<'_>) -> Result<Rows> {
    match json_arg(&a[0]) {
        Json::Object(pairs) => rows_from_values(pairs.iter().map(|(key, _)| Value::text(key)).collect()),
        Json::Array(_) => Err(invalid_parameter_error("cannot call jsonb_object_keys on an array")),
        _ => Err(invalid_parameter_error("cannot call jsonb_object_keys on a scalar")),
    }
}

fn require_json_object(json: &Json) -> Result<&[(String, Json)]> {
    match json {
        Json::Object(pairs) => Ok(pairs),
        _ => Err(invalid_parameter_error("cannot call jsonb_each on a non-object")),
    }
}

fn json_values(a: &[Value], _: &Call<'_>) -> Result<Rows> {
    rows_from_values(
        require_json_object(json_arg(&a[0]))?.iter().map(|(_, value)| Value::json(value.clone())).collect(),
    )
}

fn json_values_text(a: &[Value], _: &Call<'_>) -> Result<Rows> {
    rows_from_values(require_json_object(json_arg(&a[0]))?.iter().map(|(_, value)| json_to_sql_text(value)).collect())
}

/// Implements `json_each` and its variants, which return an object's keys and values as rows.
fn json_each(a: &[Value], ty: Type, value: fn(&Json) -> Value) -> Result<Rows> {
    let names: std::sync::Arc<[String]> = ["key".to_string(), "value".to_string()].into();
    let row = |(key, json): &(String, Json)| {
        let fields = vec![(Type::Text, Value::text(key)), (ty.clone(), value(json))];
        Value::Record(std::sync::Arc::new(Record { fields, names: Some(names.clone()) }))
    };
    rows_from_values(require_json_object(json_arg(&a[0]))?.iter().map(row).collect())
}

fn split_rows(a: &[Value], call: &Call<'_>) -> Result<Rows> {
    let flags = flags_without_g(a, 2, "regexp_split_to_table")?;
    rows_from_values(split_by_regex(text_arg(&a[0]), &*compile(text_arg(&a[1]), flags, call)?, call.context)?)
}

fn string_rows(a: &[Value], _: &Call<'_>) -> Result<Rows> {
    rows_from_values(super::string::split_string(a)?)
}

fn partition_ancestors(a: &[Value], call: &Call<'_>) -> Result<Rows> {
    rows_from_values(
        call.context.catalog.partition_ancestors(int_arg(&a[0]) as u32).into_iter().map(Value::Oid).collect::<Vec<_>>(),
    )
}

/// The field names of the records returned by [`expand_array`].
static EXPAND_ARRAY_FIELDS: std::sync::LazyLock<std::sync::Arc<[String]>> =
    std::sync::LazyLock::new(|| ["x", "n"].map(str::to_string).to_vec().into());

/// Implements `_pg_expandarray`: returns each array element with its 1-based position.
fn expand_array(a: &[Value], _: &Call<'_>) -> Result<Rows> {
    let array = array_arg(&a[0]).clone();
    Ok(Box::new((0..array.values.len()).map(move |at| {
        let fields = vec![(array.element.clone(), array.values[at].clone()), (Type::Int4, Value::Int4(at as i32 + 1))];
        Ok(Value::Record(std::sync::Arc::new(Record { fields, names: Some(EXPAND_ARRAY_FIELDS.clone()) })))
    })))
}

/// Extracts a field of a `_pg_expandarray` record as an integer. An integer suffices because the expanded arrays hold
/// the column numbers of keys.
fn expand_array_field(a: &[Value], _: &Call<'_>) -> Result<Value> {
    let Value::Record(record) = &a[0] else { return Ok(Value::Null) };
    if record.names.as_ref() != Some(&*EXPAND_ARRAY_FIELDS) {
        return Err(SqlError::unsupported("selecting a field of an anonymous record"));
    }
    let at = record.names.as_ref().and_then(|names| names.iter().position(|name| name == text_arg(&a[1])));
    let number = at.and_then(|at| record.get(at)).and_then(|(_, value)| value.as_i64());
    Ok(number.and_then(|number| i32::try_from(number).ok()).map_or(Value::Null, Value::Int4))
}

pub(super) const FUNCTIONS: &[Entry] = &[
    Entry::set_returning("pg_partition_ancestors", "regclass", "regclass", partition_ancestors).stable(),
    Entry::set_returning("generate_series", "int4 int4", "int4", integer_series),
    Entry::set_returning("generate_series", "int4 int4 int4", "int4", integer_series),
    Entry::set_returning("generate_series", "int8 int8", "int8", integer_series),
    Entry::set_returning("generate_series", "int8 int8 int8", "int8", integer_series),
    Entry::set_returning("generate_series", "numeric numeric", "numeric", numeric_series),
    Entry::set_returning("generate_series", "numeric numeric numeric", "numeric", numeric_series),
    Entry::set_returning("generate_series", "timestamp timestamp interval", "timestamp", timestamp_series),
    Entry::set_returning("generate_series", "timestamptz timestamptz interval", "timestamptz", timestamp_series)
        .stable(),
    Entry::set_returning("generate_subscripts", "anyarray int4", "int4", subscripts),
    Entry::set_returning("generate_subscripts", "anyarray int4 bool", "int4", subscripts),
    Entry::set_returning("unnest", "anyarray", "anyelement", unnest),
    // `information_schema` uses `_pg_expandarray` to number key columns, and one client library calls it directly.
    Entry::set_returning("_pg_expandarray", "anyarray", "record", expand_array),
    Entry::set_returning("_pg_expandarray_x", "anyarray", "anyelement", unnest),
    Entry::set_returning("_pg_expandarray_n", "anyarray", "int4", |a, _| {
        Ok(Box::new((1..=array_arg(&a[0]).values.len()).map(|number| Ok(Value::Int4(number as i32)))))
    }),
    Entry::scalar("_pg_expanded_number", "record text", "int4", expand_array_field),
    Entry::set_returning("jsonb_array_elements", "jsonb", "jsonb", json_elements),
    Entry::set_returning("jsonb_array_elements_text", "jsonb", "text", json_elements_text),
    Entry::set_returning("jsonb_object_keys", "jsonb", "text", json_keys),
    Entry::set_returning("jsonb_object_values", "jsonb", "jsonb", json_values),
    Entry::set_returning("jsonb_object_values_text", "jsonb", "text", json_values_text),
    Entry::set_returning("jsonb_each", "jsonb", "record", |a, _| {
        json_each(a, Type::Jsonb, |json| Value::json(json.clone()))
    }),
    Entry::set_returning("jsonb_each_text", "jsonb", "record", |a, _| json_each(a, Type::Text, json_to_sql_text)),
    Entry::set_returning("regexp_split_to_table", "text text", "text", split_rows),
    Entry::set_returning("regexp_split_to_table", "text text text", "text", split_rows),
    Entry::set_returning("string_to_table", "text text", "text", string_rows).non_strict(),
    Entry::set_returning("string_to_table", "text text text", "text", string_rows).non_strict(),
];
