//! Limits on the size and nesting depth of a value.
//!
//! Values share their parts, so a short statement can build one that uses little memory until it is printed, stored or
//! converted to JSON. Traversing a value also uses one stack frame per nesting level. Every computed value therefore
//! passes through [`Value::bounded`], which measures it as if nothing were shared and stops at the limit.

use super::{ARRAY_DIMENSIONS_MAX, JSON_DEPTH_MAX, Json, Numeric, Type, Value};
use crate::error::{Result, SqlError, SqlState};

/// Maximum size of one value, counting shared parts each time they occur.
pub(crate) const VALUE_BYTES_MAX: usize = 64 << 20;

/// Work on a smaller value needs no checkpoints.
pub(super) const UNCHECKED_BYTES_MAX: usize = 16 << 10;

/// Rejects a result that is too large for a value or for the statement's memory, before it is allocated.
pub(crate) fn check_result_size(bytes: usize) -> Result<()> {
    if bytes > VALUE_BYTES_MAX {
        return Err(too_large_error());
    }
    rockpool_budget::make_room(bytes);
    Ok(())
}

impl Value {
    /// Returns the size of a shallow copy, if that is known without a traversal.
    #[inline]
    pub(crate) fn copy_bytes(&self) -> usize {
        match self {
            Value::Text(text) => text.len(),
            Value::Bytea(bytes) => bytes.len(),
            Value::Array(array) => size_of_val(array.values.as_slice()),
            _ => 0,
        }
    }

    /// Returns the value unchanged, or fails with SQLSTATE `54000` if it is too large or `54001` if it is nested too
    /// deeply.
    #[inline]
    pub fn bounded(self) -> Result<Value> {
        match self {
            Value::Null | Value::Bool(_) | Value::Int4(_) | Value::Int8(_) | Value::Float8(_) | Value::Date(_) => {
                Ok(self)
            }
            _ => SizeCounter::default().count_value(&self, 0).map(|()| self),
        }
    }
}

/// The running size of one value's parts in bytes, checked against the limit.
#[derive(Default)]
pub(crate) struct SizeCounter(usize);

impl SizeCounter {
    pub(crate) fn add(&mut self, bytes: usize) -> Result<()> {
        self.0 = self.0.saturating_add(bytes);
        if self.0 > VALUE_BYTES_MAX {
            return Err(too_large_error());
        }
        if self.0 > UNCHECKED_BYTES_MAX {
            rockpool_budget::checkpoint();
        }
        Ok(())
    }

    /// Counts an element's size and returns the element.
    pub(crate) fn count_element(&mut self, value: Value) -> Result<Value> {
        self.count_nested(&value, &Type::Text, 0).map(|()| value)
    }

    /// Collects elements into a vector, and fails once their total size exceeds the limit.
    pub(crate) fn collect_within_limit(parts: impl Iterator<Item = Value>) -> Result<Vec<Value>> {
        let mut size = SizeCounter::default();
        parts.map(|part| size.count_element(part)).collect()
    }

    /// Counts a value's size. `depth` is the number of enclosing arrays and records.
    fn count_value(&mut self, value: &Value, depth: u32) -> Result<()> {
        let bytes = match value {
            Value::Text(text) => text.len(),
            Value::Bytea(bytes) => bytes.len(),
            Value::Numeric(number) => number_bytes(number),
            Value::Jsonb(json) => json_bytes(json, 0)?,
            Value::Array(array) if array.dimensions.len() > ARRAY_DIMENSIONS_MAX => {
                let message =
                    format!("number of array dimensions exceeds the maximum allowed ({ARRAY_DIMENSIONS_MAX})");
                return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
            }
            Value::Array(array) => {
                return array.values.iter().try_for_each(|it| self.count_nested(it, &array.element, depth));
            }
            Value::Record(row) => return row.iter().try_for_each(|(ty, field)| self.count_nested(field, ty, depth)),
            _ => return Ok(()),
        };
        self.add(quoted_size(bytes, depth.saturating_sub(1)))
    }

    fn count_nested(&mut self, part: &Value, ty: &Type, depth: u32) -> Result<()> {
        let padding = if let Type::Char(Some(width)) = ty.without_domain() { *width as usize } else { 0 };
        self.add(quoted_size(2, depth).max(size_of::<Value>() + padding))?;
        self.count_value(part, depth + 1)
    }
}

/// Returns the worst-case size after quoting. In the text of a record or array, each nesting level doubles the inner
/// quotes.
fn quoted_size(bytes: usize, levels: u32) -> usize {
    bytes.saturating_mul(2usize.saturating_pow(levels))
}

fn number_bytes(number: &Numeric) -> usize {
    number.memory_bytes() + number.scale() as usize
}

/// Estimates a JSON value's size, including the indentation that `jsonb_pretty` would add.
fn json_bytes(json: &Json, depth: usize) -> Result<usize> {
    if depth > JSON_DEPTH_MAX {
        return Err(SqlError::new(SqlState::STATEMENT_TOO_COMPLEX, "JSON is nested too deeply"));
    }
    let content_bytes = match json {
        Json::String(text) => text.len(),
        Json::Number(number) => number_bytes(number),
        Json::Array(values) => values.iter().map(|value| json_bytes(value, depth + 1)).sum::<Result<_>>()?,
        Json::Object(pairs) => {
            pairs.iter().map(|(key, value)| Ok(key.len() + json_bytes(value, depth + 1)?)).sum::<Result<_>>()?
        }
        _ => 0,
    };
    Ok(size_of::<Json>().max(4 * depth) + content_bytes)
}

#[cold]
fn too_large_error() -> SqlError {
    SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, "requested length too large")
}
