//! The functions and aggregates that build `json`. Each has the spacing that it has in PostgreSQL.

use super::arguments::{bool_arg, check_result_size, invalid_parameter_error};
use super::convert::{field_name, is_range, scalar_text, to_json_key};
use super::entry::{Accumulator, Call, Entry};
use super::json::object_pairs;
use crate::context::EvalContext;
use crate::datum::json::write_string;
use crate::datum::json_text::{json_source, json_value};
use crate::datum::{Type, Value};
use crate::error::Result;

/// Appends a value as JSON. `comma` separates the parts of its outermost array or record.
fn write_value(value: &Value, ty: &Type, comma: &str, out: &mut String, context: &EvalContext<'_>) -> Result<()> {
    context.check_cancel()?;
    match value {
        Value::Null => out.push_str("null"),
        _ if matches!(ty.without_domain(), Type::Json | Type::Jsonb) => out.push_str(&json_source(value)),
        Value::Array(array) => write_array(&array.values, &array.dimensions, &array.element, comma, out, context)?,
        Value::Record(record) if !is_range(ty) => {
            out.push('{');
            for (at, (ty, field)) in record.iter().enumerate() {
                out.push_str(if at > 0 { comma } else { "" });
                write_string(out, &field_name(record, at));
                out.push(':');
                write_value(field, ty, ",", out, context)?;
            }
            out.push('}');
        }
        Value::Bool(_) | Value::Int2(_) | Value::Int4(_) | Value::Int8(_) => {
            out.push_str(&scalar_text(value, ty, context));
        }
        scalar => {
            let text = scalar_text(scalar, ty, context);
            let is_number = matches!(scalar, Value::Float4(_) | Value::Float8(_) | Value::Numeric(_));
            // NaN and the infinities are strings.
            if is_number && text.ends_with(|c: char| c.is_ascii_digit()) {
                out.push_str(&text);
            } else {
                write_string(out, &text);
            }
        }
    }
    check_result_size(out.len())
}

fn write_array(
    values: &[Value],
    dimensions: &[(usize, i32)],
    element: &Type,
    comma: &str,
    out: &mut String,
    context: &EvalContext<'_>,
) -> Result<()> {
    out.push('[');
    let inner = dimensions.get(1..).unwrap_or_default();
    let stride: usize = inner.iter().map(|(length, _)| length).product();
    for (at, part) in values.chunks(stride.max(1)).enumerate() {
        out.push_str(if at > 0 { comma } else { "" });
        match inner {
            [] => write_value(&part[0], element, ",", out, context)?,
            _ => write_array(part, inner, element, ",", out, context)?,
        }
    }
    out.push(']');
    Ok(())
}

fn write_member(pair: &[Value], types: &[Type], out: &mut String, context: &EvalContext<'_>) -> Result<()> {
    if pair[0].is_null() {
        return Err(invalid_parameter_error("field name must not be null"));
    }
    write_string(out, &to_json_key(&pair[0], &types[0], context)?);
    out.push_str(" : ");
    write_value(&pair[1], &types[1], ",", out, context)
}

/// Implements `to_json`, `array_to_json` and `row_to_json`. A second argument asks for line breaks.
fn to_json(a: &[Value], call: &Call<'_>) -> Result<Value> {
    let (mut out, comma) = (String::new(), if a.get(1).is_some_and(bool_arg) { ",\n " } else { "," });
    write_value(&a[0], &call.types[0], comma, &mut out, call.context)?;
    json_value(&out, call.context.catalog)
}

fn build_array(a: &[Value], call: &Call<'_>) -> Result<Value> {
    let mut out = String::from("[");
    for (at, (value, ty)) in a.iter().zip(call.types).enumerate() {
        out.push_str(if at > 0 { ", " } else { "" });
        write_value(value, ty, ",", &mut out, call.context)?;
    }
    json_value(&(out + "]"), call.context.catalog)
}

fn build_object(a: &[Value], call: &Call<'_>) -> Result<Value> {
    if a.len() % 2 == 1 {
        return Err(invalid_parameter_error("argument list must have even number of elements")
            .with_hint("The arguments of json_build_object() must consist of alternating keys and values."));
    }
    let mut out = String::from("{");
    for (at, (pair, types)) in a.chunks(2).zip(call.types.chunks(2)).enumerate() {
        if pair[0].is_null() {
            return Err(invalid_parameter_error(format!("argument {} cannot be null", 2 * at + 1)));
        }
        out.push_str(if at > 0 { ", " } else { "" });
        write_member(pair, types, &mut out, call.context)?;
    }
    json_value(&(out + "}"), call.context.catalog)
}

fn object(a: &[Value], call: &Call<'_>) -> Result<Value> {
    let mut out = String::from("{");
    for (at, (key, value)) in object_pairs(a)?.iter().enumerate() {
        out.push_str(if at > 0 { ", " } else { "" });
        write_string(&mut out, key);
        out.extend([" : ", &value.to_string()]);
    }
    json_value(&(out + "}"), call.context.catalog)
}

/// Accumulator for `json_agg`, which has one argument, and `json_object_agg`, which has two.
struct JsonAgg {
    content: String,
    types: Vec<Type>,
}

impl Accumulator for JsonAgg {
    fn keeps_rows(&self) -> bool {
        true
    }

    fn update(&mut self, arguments: &[Value], context: &EvalContext<'_>) -> Result<()> {
        if !self.content.is_empty() {
            let starts_line = matches!(arguments, [Value::Array(_) | Value::Record(_)]) && !is_range(&self.types[0]);
            self.content.push_str(if starts_line { ", \n " } else { ", " });
        }
        match arguments {
            [value] => write_value(value, &self.types[0], ",", &mut self.content, context),
            pair => write_member(pair, &self.types, &mut self.content, context),
        }
    }

    fn finish(&mut self, context: &EvalContext<'_>) -> Result<Value> {
        match (self.content.as_str(), self.types.len()) {
            ("", _) => Ok(Value::Null),
            (elements, 1) => json_value(&format!("[{elements}]"), context.catalog),
            (members, _) => json_value(&format!("{{ {members} }}"), context.catalog),
        }
    }
}

fn accumulator(arguments: &[Type], _: &Type) -> Box<dyn Accumulator> {
    Box::new(JsonAgg { content: String::new(), types: arguments.to_vec() })
}

pub(super) const FUNCTIONS: &[Entry] = &[
    Entry::scalar("to_json", "any", "json", to_json).stable(),
    Entry::scalar("array_to_json", "anyarray", "json", to_json).stable(),
    Entry::scalar("row_to_json", "record", "json", to_json).stable(),
    Entry::scalar("json_build_array", "", "json", build_array),
    Entry::scalar("json_build_array", "variadic any", "json", build_array).stable().non_strict(),
    Entry::scalar("json_build_object", "", "json", build_object),
    Entry::scalar("json_build_object", "variadic any", "json", build_object).stable().non_strict(),
    Entry::scalar("json_object", "text[]", "json", object),
    Entry::scalar("json_object", "text[] text[]", "json", object),
    Entry::aggregate("json_agg", "any", "json", accumulator),
    Entry::aggregate("json_object_agg", "any any", "json", accumulator),
];

pub(super) const VERSION_6_FUNCTIONS: &[Entry] = &[
    Entry::scalar("array_to_json", "anyarray bool", "json", to_json).stable(),
    Entry::scalar("row_to_json", "record bool", "json", to_json).stable(),
];
