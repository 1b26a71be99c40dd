//! The numeric methods of SQL/JSON paths, and the object ids of `.keyvalue()`.

use std::cell::{Cell, OnceCell};
use std::collections::BTreeMap;

use super::item::Item;
use crate::context::TextContext;
use crate::datum::json_path::Method;
use crate::datum::{Json, Numeric, Type, Value, decode_text, encode_binary};
use crate::error::{Result, SqlError, SqlState};

/// The distance between the ids of objects outside the document. It exceeds every offset within one.
const OUTSIDE_ID_STEP: i64 = 10_000_000_000;

pub(super) fn method_error(state: SqlState, method: &str, kind: &str) -> SqlError {
    SqlError::new(state, format!("jsonpath item method .{method}() can only be applied to {kind}"))
}

pub(super) fn apply_numeric_method(method: Method, item: &Item<'_>) -> Result<Numeric> {
    let invalid = |kind: &str| method_error(SqlState::NON_NUMERIC_SQL_JSON_ITEM, method.name(), kind);
    let to_double = |text: &str| match decode_text(text, &Type::Float8, &TextContext::utc()) {
        Ok(Value::Float8(number)) if number.is_finite() => Ok(number),
        _ => Err(invalid("a finite double precision number")),
    };
    match (method, item.json()) {
        (Method::Abs, Some(Json::Number(number))) => Ok(number.abs()),
        (Method::Floor, Some(Json::Number(number))) => number.floor(),
        (Method::Ceiling, Some(Json::Number(number))) => number.ceil(),
        (Method::Double, Some(Json::Number(number))) => to_double(&number.to_string()).map(|_| number.clone()),
        (Method::Double, Some(Json::String(text))) => Numeric::from_float(to_double(text)?, 15),
        (Method::Double, _) => Err(invalid("a string or numeric value")),
        _ => Err(invalid("a numeric value")),
    }
}

/// Identifies each object of a document by its offset in PostgreSQL's storage format, so that the ids agree.
#[derive(Default)]
pub(super) struct ObjectIds {
    offsets: OnceCell<BTreeMap<*const Json, usize>>,
    outside_count: Cell<i64>,
}

impl ObjectIds {
    pub(super) fn id_of(&self, object: &Json, document: &Json) -> i64 {
        let offsets = self.offsets.get_or_init(|| {
            let mut offsets = BTreeMap::new();
            lay_out(document, 0, &mut offsets);
            offsets
        });
        if let Some(offset) = offsets.get(&std::ptr::from_ref(object)) {
            return *offset as i64;
        }
        self.outside_count.set(self.outside_count.get() + 1);
        self.outside_count.get().saturating_mul(OUTSIDE_ID_STEP)
    }
}

/// Returns where a value ends that starts at `offset`. A container has one word for itself and one for each child.
fn lay_out(json: &Json, offset: usize, objects: &mut BTreeMap<*const Json, usize>) -> usize {
    const WORD: usize = 4;
    let aligned = offset.next_multiple_of(WORD);
    match json {
        Json::Null | Json::Bool(_) => offset,
        Json::String(text) => offset + text.len(),
        Json::Number(number) => {
            // The stored header is two bytes shorter than that of the wire format.
            let mut wire = Vec::new();
            encode_binary(&Value::Numeric(number.clone()), &Type::Numeric(None), &mut wire);
            aligned + wire.len() - 2
        }
        Json::Array(elements) => {
            elements.iter().fold(aligned + WORD * (1 + elements.len()), |at, element| lay_out(element, at, objects))
        }
        Json::Object(pairs) => {
            objects.insert(std::ptr::from_ref(json), aligned);
            let values = aligned + WORD + pairs.iter().map(|(key, _)| 2 * WORD + key.len()).sum::<usize>();
            pairs.iter().fold(values, |at, (_, value)| lay_out(value, at, objects))
        }
    }
}
