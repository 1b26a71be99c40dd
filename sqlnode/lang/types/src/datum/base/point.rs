//! `point`, whose value is its two big-endian coordinates.

use super::bytes_of;
use crate::context::TextContext;
use crate::datum::{Type, Value, decode_text, encode_text};
use crate::error::Result;

pub(crate) fn coordinates(point: &Value) -> [f64; 2] {
    let bytes = bytes_of(point);
    [bytes.first_chunk(), bytes.last_chunk()].map(|half| half.map_or(0.0, |half| f64::from_be_bytes(*half)))
}

pub(crate) fn point_at(coordinates: [f64; 2]) -> Value {
    Value::bytes(coordinates.map(f64::to_be_bytes).concat())
}

pub(super) fn parse(text: &str, context: &TextContext<'_>) -> Result<Option<Value>> {
    let inside = text.strip_prefix('(').map_or(Some(text), |rest| rest.strip_suffix(')'));
    let Some((x, y)) = inside.and_then(|pair| pair.split_once(',')) else { return Ok(None) };
    Ok(match (decode_text(x, &Type::Float8, context)?, decode_text(y, &Type::Float8, context)?) {
        (Value::Float8(x), Value::Float8(y)) => Some(point_at([x, y])),
        _ => None,
    })
}

pub(super) fn print(point: &Value, context: &TextContext<'_>) -> String {
    let [x, y] = coordinates(point).map(|number| encode_text(&Value::Float8(number), &Type::Float8, context));
    format!("({x},{y})")
}
