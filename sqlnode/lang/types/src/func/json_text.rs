//! The operators and functions that take `json` apart. Each part keeps the text that it has in the document.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use super::aggregate::stack_arrays;
use super::arguments::{array_arg, int_arg, int4_value, invalid_parameter_error, text_arg};
use super::convert::field_name;
use super::entry::{Call, Entry, Rows};
use crate::datum::json::{check_escapes, write_string};
use crate::datum::json_text::{RawJson, json_source, json_value};
use crate::datum::size_limits::SizeCounter;
use crate::datum::{ARRAY_DIMENSIONS_MAX, Record, Type, Value, decode_text};
use crate::error::{Result, SqlError, SqlState};

/// Returns the text of the first argument. As in PostgreSQL, an invalid escape anywhere in it is an error.
fn document(a: &[Value]) -> Result<Cow<'_, str>> {
    let text = json_source(&a[0]);
    check_escapes(&text).map(|()| text)
}

/// Converts a part of a document to `json`, or else to text as `->>` does.
fn part_as(part: RawJson<'_>, ty: &Type, call: &Call<'_>) -> Result<Value> {
    match ty {
        Type::Json => json_value(part.text(), call.context.catalog),
        _ if part.is_null() => Ok(Value::Null),
        _ => part.unquoted().map(Value::text),
    }
}

fn result_or_null(part: Option<RawJson<'_>>, call: &Call<'_>) -> Result<Value> {
    part.map_or(Ok(Value::Null), |part| part_as(part, call.result, call))
}

fn member(a: &[Value], call: &Call<'_>) -> Result<Value> {
    result_or_null(RawJson::new(&document(a)?).member(text_arg(&a[1]))?, call)
}

fn element(a: &[Value], call: &Call<'_>) -> Result<Value> {
    result_or_null(RawJson::new(&document(a)?).element(int_arg(&a[1])), call)
}

fn follow_path(a: &[Value], path: &[Value], call: &Call<'_>) -> Result<Value> {
    let text = document(a)?;
    let mut found = Some(RawJson::new(&text));
    for key in path {
        call.context.check_cancel()?;
        let (Some(json), Some(key)) = (found, key.as_str()) else { return Ok(Value::Null) };
        found = match json.type_name() {
            "array" => key.trim_start().parse::<i32>().ok().and_then(|index| json.element(index.into())),
            _ => json.member(key)?,
        };
    }
    result_or_null(found, call)
}

fn path_in_array(a: &[Value], call: &Call<'_>) -> Result<Value> {
    follow_path(a, &array_arg(&a[1]).values, call)
}

fn path_in_arguments(a: &[Value], call: &Call<'_>) -> Result<Value> {
    follow_path(a, &a[1..], call)
}

fn type_name(a: &[Value], _: &Call<'_>) -> Result<Value> {
    Ok(Value::text(RawJson::new(&json_source(&a[0])).type_name()))
}

/// Returns the error for a value that is not the expected container: the message ends in what it is instead.
fn wrong_type_error(start: &str, json: RawJson<'_>) -> SqlError {
    let found = match json.type_name() {
        "object" => "a non-array",
        "array" => "an array",
        _ => "a scalar",
    };
    invalid_parameter_error(format!("{start} {found}"))
}

fn array_length(a: &[Value], _: &Call<'_>) -> Result<Value> {
    let text = json_source(&a[0]);
    let json = RawJson::new(&text);
    Ok(int4_value(json.elements().ok_or_else(|| wrong_type_error("cannot get array length of", json))?.count()))
}

fn collect_rows(rows: impl Iterator<Item = Result<Value>>, call: &Call<'_>) -> Result<Rows> {
    let mut size = SizeCounter::default();
    let rows = rows.map(|row| call.context.check_cancel().and_then(|()| size.count_element(row?)));
    Ok(Box::new(rows.collect::<Result<Vec<_>>>()?.into_iter().map(Ok)))
}

fn elements(a: &[Value], call: &Call<'_>) -> Result<Rows> {
    let text = json_source(&a[0]);
    let json = RawJson::new(&text);
    let elements = json.elements().ok_or_else(|| wrong_type_error("cannot call json_array_elements on", json))?;
    collect_rows(elements.map(|element| part_as(element, call.result, call)), call)
}

/// Returns a row for each member of an object.
fn members(a: &[Value], call: &Call<'_>, row: impl Fn(RawJson<'_>, RawJson<'_>) -> Result<Value>) -> Result<Rows> {
    let text = document(a)?;
    let json = RawJson::new(&text);
    let members = json.members().ok_or_else(|| match json.type_name() {
        "array" => invalid_parameter_error("cannot deconstruct an array as an object"),
        _ => invalid_parameter_error("cannot deconstruct a scalar"),
    })?;
    collect_rows(members.map(|(key, value)| row(key, value)), call)
}

fn keys(a: &[Value], call: &Call<'_>) -> Result<Rows> {
    members(a, call, |key, _| part_as(key, &Type::Text, call))
}

fn values(a: &[Value], call: &Call<'_>) -> Result<Rows> {
    members(a, call, |_, value| part_as(value, call.result, call))
}

fn each(a: &[Value], ty: &Type, call: &Call<'_>) -> Result<Rows> {
    let names: Arc<[String]> = ["key".to_string(), "value".to_string()].into();
    members(a, call, |key, value| {
        let fields = vec![(Type::Text, part_as(key, &Type::Text, call)?), (ty.clone(), part_as(value, ty, call)?)];
        Ok(Value::Record(Arc::new(Record { fields, names: Some(names.clone()) })))
    })
}

fn write_without_nulls(json: RawJson<'_>, out: &mut String, call: &Call<'_>) -> Result<()> {
    call.context.check_cancel()?;
    if let Some(members) = json.members() {
        out.push('{');
        for (at, (key, value)) in members.filter(|(_, value)| !value.is_null()).enumerate() {
            out.push_str(if at > 0 { "," } else { "" });
            write_string(out, &key.unquoted()?);
            out.push(':');
            write_without_nulls(value, out, call)?;
        }
        out.push('}');
    } else if let Some(elements) = json.elements() {
        out.push('[');
        for (at, element) in elements.enumerate() {
            out.push_str(if at > 0 { "," } else { "" });
            write_without_nulls(element, out, call)?;
        }
        out.push(']');
    } else if json.type_name() == "string" {
        write_string(out, &json.unquoted()?);
    } else {
        out.push_str(json.text());
    }
    Ok(())
}

fn strip_nulls(a: &[Value], call: &Call<'_>) -> Result<Value> {
    let mut out = String::new();
    write_without_nulls(RawJson::new(&json_source(&a[0])), &mut out, call)?;
    json_value(&out, call.context.catalog)
}

/// Implements a column of `json_to_record`: converts an object's member to the type of the last argument.
fn field(a: &[Value], call: &Call<'_>) -> Result<Value> {
    if a[0].is_null() {
        return Ok(Value::Null);
    }
    let text = document(a)?;
    let json = RawJson::new(&text);
    if json.type_name() != "object" {
        return Err(wrong_type_error("cannot call populate_composite on", json));
    }
    json.member(text_arg(&a[1]))?.map_or(Ok(Value::Null), |member| convert_field(member, call.result, call))
}

fn convert_field(json: RawJson<'_>, ty: &Type, call: &Call<'_>) -> Result<Value> {
    call.context.check_cancel()?;
    match ty.without_domain() {
        _ if json.is_null() => Ok(Value::Null),
        _ if ty.fields().is_some() && json.type_name() != "string" => populate(&Value::Null, json, ty, call),
        Type::Json | Type::Jsonb => decode_text(json.text(), ty, &call.context.text()),
        Type::Array(element) if json.type_name() != "string" => {
            // The first element at each level decides how many dimensions there are.
            let firsts = std::iter::successors(Some(json), |json| json.element(0));
            let dimensions = firsts.take_while(|json| json.type_name() == "array").take(ARRAY_DIMENSIONS_MAX + 1);
            convert_array(json, dimensions.count(), element, call)
        }
        _ => decode_text(&json.unquoted()?, ty, &call.context.text()),
    }
}

/// Replaces the fields of a row with the members of an object that have their names.
fn populate(base: &Value, json: RawJson<'_>, ty: &Type, call: &Call<'_>) -> Result<Value> {
    let base = ty.fields().filter(|_| base.is_null()).map_or_else(|| base.clone(), |fields| fields.value([]));
    let mut record = match base {
        Value::Record(record) if ty.fields().is_some() || *ty == Type::Record => Arc::unwrap_or_clone(record),
        _ if *ty == Type::Record => return Err(SqlError::unsupported("populating a row of unknown type")),
        _ => return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, "first argument must be a row type")),
    };
    let members = json.members().ok_or_else(|| wrong_type_error("cannot call populate_composite on", json))?;
    let members = members
        .map(|(key, value)| {
            call.context.check_cancel()?;
            Ok((key.unquoted()?.to_string(), value))
        })
        .collect::<Result<BTreeMap<_, _>>>()?;
    let mut size = SizeCounter::default();
    for at in 0..record.len() {
        let Some(&member) = members.get(&field_name(&record, at)) else { continue };
        let (ty, field) = &mut record.fields[at];
        *field = size.count_element(match ty.fields() {
            Some(_) if member.type_name() == "object" => populate(field, member, ty, call)?,
            _ => convert_field(member, ty, call)?,
        })?;
    }
    Ok(Value::Record(Arc::new(record)))
}

fn populate_record(a: &[Value], call: &Call<'_>) -> Result<Value> {
    if a[1].is_null() {
        Ok(a[0].clone())
    } else {
        populate(&a[0], RawJson::new(&document(&a[1..])?), call.result, call)
    }
}

fn populate_recordset(a: &[Value], call: &Call<'_>) -> Result<Rows> {
    let text = if a[1].is_null() { Cow::Borrowed("[]") } else { document(&a[1..])? };
    let json = RawJson::new(&text);
    let objects = json.elements().ok_or_else(|| wrong_type_error("cannot populate a set of rows from", json))?;
    collect_rows(objects.map(|object| populate(&a[0], object, call.result, call)), call)
}

fn convert_array(json: RawJson<'_>, dimensions: usize, element: &Type, call: &Call<'_>) -> Result<Value> {
    let malformed = |message: &str| SqlError::new(SqlState::INVALID_TEXT_REPRESENTATION, message);
    let mut size = SizeCounter::default();
    let convert = |part| match dimensions {
        0 | 1 => size.count_element(convert_field(part, element, call)?),
        _ => size.count_element(convert_array(part, dimensions - 1, element, call)?),
    };
    let values: Vec<Value> =
        json.elements().ok_or_else(|| malformed("expected JSON array"))?.map(convert).collect::<Result<_>>()?;
    if dimensions <= 1 {
        return Ok(Value::array(element.clone(), values));
    }
    if values.iter().all(|value| array_arg(value).values.is_empty()) {
        return Ok(Value::array(element.clone(), Vec::new()));
    }
    stack_arrays(element.clone(), &values).map_err(|error| match error.state {
        SqlState::ARRAY_SUBSCRIPT_ERROR => malformed("malformed JSON array"),
        _ => error,
    })
}

pub(super) const FUNCTIONS: &[Entry] = &[
    Entry::scalar("json_typeof", "json", "text", type_name),
    Entry::scalar("json_array_length", "json", "int4", array_length),
    Entry::scalar("json_extract_path", "json variadic text", "json", path_in_arguments),
    Entry::scalar("json_extract_path_text", "json variadic text", "text", path_in_arguments),
    Entry::scalar("json_strip_nulls", "json", "json", strip_nulls),
    Entry::set_returning("json_object_keys", "json", "text", keys),
    Entry::set_returning("json_object_values", "json", "json", values),
    Entry::set_returning("json_object_values_text", "json", "text", values),
    Entry::set_returning("json_each", "json", "record", |a, call| each(a, &Type::Json, call)),
    Entry::set_returning("json_each_text", "json", "record", |a, call| each(a, &Type::Text, call)),
    Entry::set_returning("json_array_elements", "json", "json", elements),
    Entry::set_returning("json_array_elements_text", "json", "text", elements),
];

pub(super) const VERSION_6_FUNCTIONS: &[Entry] = &[
    Entry::scalar("_json_field", "json text anyelement", "anyelement", field).stable().non_strict(),
    Entry::scalar("_json_field", "jsonb text anyelement", "anyelement", field).stable().non_strict(),
];

pub(super) const POPULATE_FUNCTIONS: &[Entry] = &[
    Entry::scalar("json_populate_record", "anyelement json", "anyelement", populate_record).stable().non_strict(),
    Entry::scalar("jsonb_populate_record", "anyelement jsonb", "anyelement", populate_record).stable().non_strict(),
    Entry::set_returning("json_populate_recordset", "anyelement json", "anyelement", populate_recordset)
        .stable()
        .non_strict(),
    Entry::set_returning("jsonb_populate_recordset", "anyelement jsonb", "anyelement", populate_recordset)
        .stable()
        .non_strict(),
];

pub(super) const OPERATORS: &[Entry] = &[
    Entry::scalar("->", "json text", "json", member),
    Entry::scalar("->", "json int4", "json", element),
    Entry::scalar("->>", "json text", "text", member),
    Entry::scalar("->>", "json int4", "text", element),
    Entry::scalar("#>", "json text[]", "json", path_in_array),
    Entry::scalar("#>>", "json text[]", "text", path_in_array),
];
