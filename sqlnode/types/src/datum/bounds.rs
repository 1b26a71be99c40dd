//! How large and how deep a value may become.
//!
//! Parts of values are shared, so a short statement can make one that takes little memory until it is printed, stored or turned
//! into JSON; and whatever walks a value takes a level of the stack for each of its own. So every value that a statement makes
//! passes [`Value::bounded`], which weighs it as if nothing were shared, and stops at the limit.

use super::{ARRAY_DIMENSIONS_MAX, JSON_DEPTH_MAX, Json, Numeric, Type, Value};
use crate::error::{Result, SqlError, SqlState};

/// What one value may weigh.
pub(crate) const VALUE_BYTES_MAX: usize = 64 << 20;

impl Value {
    /// The value itself; `54000` if it is too large, `54001` if it is too deep.
    #[inline]
    pub fn bounded(self) -> Result<Value> {
        Weight::default().value(&self, 0).map(|()| self)
    }
}

/// The weight of the parts of one value, in bytes.
#[derive(Default)]
pub(crate) struct Weight(usize);

impl Weight {
    pub(crate) fn add(&mut self, bytes: usize) -> Result<()> {
        self.0 = self.0.saturating_add(bytes);
        if self.0 > VALUE_BYTES_MAX { Err(too_large()) } else { Ok(()) }
    }

    /// Adds a part, and hands it back.
    pub(crate) fn part(&mut self, value: Value) -> Result<Value> {
        self.within(&value, &Type::Text, 0).map(|()| value)
    }

    /// Takes parts until they are too much together.
    pub(crate) fn collect(parts: impl Iterator<Item = Value>) -> Result<Vec<Value>> {
        let mut weight = Weight::default();
        parts.map(|part| weight.part(part)).collect()
    }

    /// `depth` is the number of arrays and rows around it.
    fn value(&mut self, value: &Value, depth: u32) -> Result<()> {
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
                return array.values.iter().try_for_each(|it| self.within(it, &array.element, depth));
            }
            Value::Record(row) => return row.iter().try_for_each(|(ty, field)| self.within(field, ty, depth)),
            _ => return Ok(()),
        };
        self.add(quoted(bytes, depth.saturating_sub(1)))
    }

    fn within(&mut self, part: &Value, ty: &Type, depth: u32) -> Result<()> {
        let padding = if let Type::Char(Some(width)) = ty { *width as usize } else { 0 };
        self.add(quoted(2, depth).max(size_of::<Value>() + padding))?;
        self.value(part, depth + 1)
    }
}

/// In the text of a row or array, each level doubles the quotes of the levels within it.
fn quoted(bytes: usize, levels: u32) -> usize {
    bytes.saturating_mul(2usize.saturating_pow(levels))
}

fn number_bytes(number: &Numeric) -> usize {
    number.memory_bytes() + number.scale() as usize
}

/// With the indentation of `jsonb_pretty`.
fn json_bytes(json: &Json, depth: usize) -> Result<usize> {
    if depth > JSON_DEPTH_MAX {
        return Err(SqlError::new(SqlState::STATEMENT_TOO_COMPLEX, "JSON is nested too deeply"));
    }
    let beside = match json {
        Json::String(text) => text.len(),
        Json::Number(number) => number_bytes(number),
        Json::Array(values) => values.iter().map(|value| json_bytes(value, depth + 1)).sum::<Result<_>>()?,
        Json::Object(pairs) => {
            pairs.iter().map(|(key, value)| Ok(key.len() + json_bytes(value, depth + 1)?)).sum::<Result<_>>()?
        }
        _ => 0,
    };
    Ok(size_of::<Json>().max(4 * depth) + beside)
}

#[cold]
fn too_large() -> SqlError {
    SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, "requested length too large")
}
