//! Conversions between Rust and SQL values: statement parameters, and result rows with typed accessors.

use rockpool_types::Value;
use uuid::Uuid;

use super::DbError;

/// The SQL timestamp epoch (2000-01-01 UTC), in microseconds since 1970.
const SQL_EPOCH_US: i64 = 946_684_800_000_000;

/// Makes a `timestamptz` parameter from microseconds since 1970.
pub fn time(unix_us: i64) -> Value {
    Value::Timestamptz(unix_us.saturating_sub(SQL_EPOCH_US))
}

/// Makes a `uuid` parameter from the 16-byte id of an account, pool or device.
pub fn uuid(bytes: &[u8; 16]) -> Value {
    Value::Uuid(Uuid::from_bytes(*bytes))
}

/// Makes a `bigint` parameter from a counter, saturating at `i64::MAX`, which no counter reaches.
pub fn count(number: u64) -> Value {
    Value::Int8(i64::try_from(number).unwrap_or(i64::MAX))
}

/// A result row with typed accessors. A column of an unexpected type is an internal error.
#[derive(Clone, Debug)]
pub struct Row(pub(super) Vec<Value>);

impl Row {
    /// Returns the value of a column, counted from 0.
    pub fn value(&self, column: usize) -> Result<&Value, DbError> {
        self.0.get(column).ok_or_else(|| DbError::Fatal(format!("a row without column {column}")))
    }

    fn typed<'a, T>(
        &'a self,
        column: usize,
        wanted: &str,
        read: impl Fn(&'a Value) -> Option<T>,
    ) -> Result<T, DbError> {
        let value = self.value(column)?;
        read(value).ok_or_else(|| DbError::Fatal(format!("column {column} holds {value:?} and not {wanted}")))
    }

    /// Reads a `text` column.
    pub fn text(&self, column: usize) -> Result<&str, DbError> {
        self.typed(column, "a text", |value| match value {
            Value::Text(text) => Some(&**text),
            _ => None,
        })
    }

    /// Reads a `bytea` column.
    pub fn bytes(&self, column: usize) -> Result<&[u8], DbError> {
        self.typed(column, "bytes", |value| match value {
            Value::Bytea(bytes) => Some(&**bytes),
            _ => None,
        })
    }

    /// Reads a `bytea` column of a fixed length.
    pub fn array<const N: usize>(&self, column: usize) -> Result<[u8; N], DbError> {
        self.bytes(column)?
            .try_into()
            .map_err(|_| DbError::Fatal(format!("column {column} holds bytes of another length than {N}")))
    }

    /// Reads a `uuid` column as 16 bytes.
    pub fn uuid(&self, column: usize) -> Result<[u8; 16], DbError> {
        self.typed(column, "a uuid", |value| match value {
            Value::Uuid(uuid) => Some(uuid.into_bytes()),
            _ => None,
        })
    }

    /// Reads a nullable `uuid` column as 16 bytes.
    pub fn uuid_opt(&self, column: usize) -> Result<Option<[u8; 16]>, DbError> {
        if self.value(column)?.is_null() { Ok(None) } else { self.uuid(column).map(Some) }
    }

    /// Reads an integer column of any width.
    pub fn int(&self, column: usize) -> Result<i64, DbError> {
        self.typed(column, "an integer", |value| match value {
            Value::Int2(number) => Some(i64::from(*number)),
            Value::Int4(number) => Some(i64::from(*number)),
            Value::Int8(number) => Some(*number),
            _ => None,
        })
    }

    /// Reads a non-negative integer column.
    pub fn count(&self, column: usize) -> Result<u64, DbError> {
        u64::try_from(self.int(column)?).map_err(|_| DbError::Fatal(format!("column {column} is negative")))
    }

    /// Reads a `boolean` column.
    pub fn bool(&self, column: usize) -> Result<bool, DbError> {
        self.typed(column, "a boolean", |value| match value {
            Value::Bool(truth) => Some(*truth),
            _ => None,
        })
    }

    /// Reads a `timestamptz` column as microseconds since 1970.
    pub fn time_us(&self, column: usize) -> Result<i64, DbError> {
        self.typed(column, "a time", |value| match value {
            Value::Timestamptz(us) => Some(us.saturating_add(SQL_EPOCH_US)),
            _ => None,
        })
    }

    /// Reads a nullable `timestamptz` column as microseconds since 1970.
    pub fn time_us_opt(&self, column: usize) -> Result<Option<i64>, DbError> {
        if self.value(column)?.is_null() { Ok(None) } else { self.time_us(column).map(Some) }
    }
}
