//! The in-memory representation of SQL values, and their ordering.

use std::cmp::Ordering;
use std::sync::Arc;

use uuid::Uuid;

use super::{Json, Numeric, Type};

/// A SQL value. The variant is only its representation; the SQL type comes from the plan.
///
/// Values of one type have a total order, used by indexes and `ORDER BY`: NaN is above all numbers and equal to itself,
/// and NULL is above everything. Equal values group together even if they print differently (1.0 and 1.00).
#[derive(Clone, Debug)]
pub enum Value {
    Null,
    Bool(bool),
    /// A value of the single-byte `"char"` type.
    CharByte(u8),
    Int2(i16),
    Int4(i32),
    Int8(i64),
    Float4(f32),
    Float8(f64),
    Numeric(Numeric),
    /// A `text`, `varchar`, `char(n)` (without padding) or `name` value, an untyped literal, or a `json` value whose
    /// text differs from what its tree would print.
    Text(Arc<str>),
    /// A `bytea`, or the encoding of an `inet`, `cidr`, `bit`, `varbit`, `timetz`, `jsonpath`, `tsvector` or `tsquery`.
    Bytea(Arc<[u8]>),
    Uuid(Uuid),
    /// Microseconds since 2000-01-01 00:00 UTC; `i64::MAX` and `i64::MIN` are the infinities.
    Timestamptz(i64),
    /// Microseconds since 2000-01-01 00:00 local time; `i64::MAX` and `i64::MIN` are the infinities.
    Timestamp(i64),
    /// Days since 2000-01-01; `i32::MAX` and `i32::MIN` are the infinities.
    Date(i32),
    /// Microseconds since midnight.
    Time(i64),
    Interval(Interval),
    /// A `jsonb` value, or a `json` value whose text is what this tree prints.
    Jsonb(Arc<Json>),
    /// A value of `oid` or an alias type such as `regclass`.
    Oid(u32),
    Array(Arc<Array>),
    Record(Arc<Record>),
}

/// A composite value: typed fields, with names if it is a table row. Records compare by their field values only.
#[derive(Clone, Debug)]
pub struct Record {
    pub fields: Vec<(Type, Value)>,
    /// The field names, or `None` for an anonymous record.
    pub names: Option<Arc<[String]>>,
}

impl std::ops::Deref for Record {
    type Target = [(Type, Value)];

    fn deref(&self) -> &[(Type, Value)] {
        &self.fields
    }
}

/// A SQL interval. Its parts are stored separately because months and days have no fixed length.
#[derive(Clone, Copy, Debug, Default)]
pub struct Interval {
    pub months: i32,
    pub days: i32,
    pub micros: i64,
}

/// A SQL array, with its elements in row-major order.
#[derive(Clone, Debug)]
pub struct Array {
    /// The type of the elements.
    pub element: Type,
    /// Length and lower bound of each dimension; empty for an empty array.
    pub dimensions: Vec<(usize, i32)>,
    pub values: Vec<Value>,
}

impl Array {
    /// Creates a one-dimensional array with lower bound 1.
    pub fn flat(element: Type, values: Vec<Value>) -> Array {
        let dimensions = if values.is_empty() { Vec::new() } else { vec![(values.len(), 1)] };
        Array { element, dimensions, values }
    }
}

impl Value {
    pub fn text(text: impl AsRef<str>) -> Value {
        rockpool_budget::make_room(text.as_ref().len());
        Value::Text(Arc::from(text.as_ref()))
    }

    /// Creates a `bytea` value.
    pub fn bytes(bytes: impl AsRef<[u8]>) -> Value {
        rockpool_budget::make_room(bytes.as_ref().len());
        Value::Bytea(Arc::from(bytes.as_ref()))
    }

    /// Creates a `jsonb` value.
    pub fn json(json: Json) -> Value {
        Value::Jsonb(Arc::new(json))
    }

    /// Creates a one-dimensional array value.
    pub fn array(element: Type, values: Vec<Value>) -> Value {
        Value::Array(Arc::new(Array::flat(element, values)))
    }

    /// Creates an `int2vector` or `oidvector`, an array with lower bound 0.
    pub fn vector(element: Type, values: Vec<Value>) -> Value {
        let dimensions = if values.is_empty() { Vec::new() } else { vec![(values.len(), 0)] };
        Value::Array(Arc::new(Array { element, dimensions, values }))
    }

    #[inline]
    pub fn is_null(&self) -> bool {
        matches!(self, Value::Null)
    }

    /// Returns the Boolean, or `None` for NULL and for other types.
    #[inline]
    pub fn as_bool(&self) -> Option<bool> {
        match self {
            Value::Bool(value) => Some(*value),
            _ => None,
        }
    }

    #[inline]
    pub fn as_str(&self) -> Option<&str> {
        match self {
            Value::Text(text) => Some(text),
            _ => None,
        }
    }

    /// Returns the value of any integer or OID variant.
    #[inline]
    pub fn as_i64(&self) -> Option<i64> {
        match self {
            Value::Int2(value) => Some(i64::from(*value)),
            Value::Int4(value) => Some(i64::from(*value)),
            Value::Int8(value) => Some(*value),
            Value::Oid(value) => Some(i64::from(*value)),
            _ => None,
        }
    }

    fn variant_sort_rank(&self) -> u8 {
        match self {
            Value::Bool(_) => 0,
            Value::CharByte(_) => 1,
            Value::Int2(_) => 2,
            Value::Int4(_) => 3,
            Value::Int8(_) => 4,
            Value::Float4(_) => 5,
            Value::Float8(_) => 6,
            Value::Numeric(_) => 7,
            Value::Text(_) => 8,
            Value::Bytea(_) => 9,
            Value::Uuid(_) => 10,
            Value::Timestamptz(_) => 11,
            Value::Timestamp(_) => 12,
            Value::Date(_) => 13,
            Value::Time(_) => 14,
            Value::Interval(_) => 15,
            Value::Jsonb(_) => 16,
            Value::Oid(_) => 17,
            Value::Array(_) => 18,
            Value::Record(_) => 19,
            Value::Null => 20,
        }
    }
}

/// Compares floats in SQL order: NaN equals itself and is above everything, and -0 equals 0.
#[inline]
fn compare_floats(a: f64, b: f64) -> Ordering {
    a.partial_cmp(&b).unwrap_or_else(|| a.is_nan().cmp(&b.is_nan()))
}

/// As in PostgreSQL, an empty array is the least document, although a nested one sorts after the scalars.
fn compare_documents(a: &Json, b: &Json) -> Ordering {
    let is_empty_array = |json: &Json| matches!(json, Json::Array(items) if items.is_empty());
    is_empty_array(b).cmp(&is_empty_array(a)).then_with(|| a.cmp(b))
}

impl PartialEq for Value {
    #[inline]
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other) == Ordering::Equal
    }
}

impl Eq for Value {}

impl PartialOrd for Value {
    #[inline]
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Value {
    #[inline]
    fn cmp(&self, other: &Self) -> Ordering {
        use Value::*;
        match (self, other) {
            (Bool(a), Bool(b)) => a.cmp(b),
            (CharByte(a), CharByte(b)) => a.cmp(b),
            (Int2(a), Int2(b)) => a.cmp(b),
            (Int4(a), Int4(b)) => a.cmp(b),
            (Int8(a), Int8(b)) => a.cmp(b),
            (Float4(a), Float4(b)) => compare_floats(f64::from(*a), f64::from(*b)),
            (Float8(a), Float8(b)) => compare_floats(*a, *b),
            (Numeric(a), Numeric(b)) => a.cmp(b),
            (Text(a), Text(b)) => a.as_bytes().cmp(b.as_bytes()),
            (Bytea(a), Bytea(b)) => a.cmp(b),
            (Uuid(a), Uuid(b)) => a.cmp(b),
            (Timestamptz(a), Timestamptz(b)) | (Timestamp(a), Timestamp(b)) | (Time(a), Time(b)) => a.cmp(b),
            (Date(a), Date(b)) => a.cmp(b),
            (Interval(a), Interval(b)) => a.cmp(b),
            (Jsonb(a), Jsonb(b)) => compare_documents(a, b),
            (Oid(a), Oid(b)) => a.cmp(b),
            (Array(a), Array(b)) => a.values.cmp(&b.values).then_with(|| a.dimensions.cmp(&b.dimensions)),
            (Record(a), Record(b)) => {
                let fields = a.iter().zip(b.iter()).map(|(x, y)| x.1.cmp(&y.1));
                fields.fold(Ordering::Equal, Ordering::then).then(a.len().cmp(&b.len()))
            }
            _ => self.variant_sort_rank().cmp(&other.variant_sort_rank()),
        }
    }
}

impl PartialEq for Interval {
    #[inline]
    fn eq(&self, other: &Self) -> bool {
        self.total_micros() == other.total_micros()
    }
}

impl Eq for Interval {}

impl PartialOrd for Interval {
    #[inline]
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Interval {
    #[inline]
    fn cmp(&self, other: &Self) -> Ordering {
        self.total_micros().cmp(&other.total_micros())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nan_is_above_numbers_and_null_above_all() {
        assert!(Value::Float8(f64::NAN) > Value::Float8(f64::INFINITY));
        assert_eq!(Value::Float8(f64::NAN), Value::Float8(-f64::NAN));
        assert_eq!(Value::Float8(-0.0), Value::Float8(0.0));
        assert!(Value::Null > Value::Record(Arc::new(super::Record { fields: vec![], names: None })));
        let month = Value::Interval(Interval { months: 1, days: 0, micros: 0 });
        assert_eq!(month, Value::Interval(Interval { months: 0, days: 30, micros: 0 }));
    }
}
