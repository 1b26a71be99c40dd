//! Converts parameters and rows between our values and PostgreSQL's binary format.

use std::error::Error;
use std::fmt;

use bytes::BytesMut;
use rockpool_metadata::database::DbError;
use rockpool_types::{Type, Value, decode_binary, encode_binary};
use tokio_postgres::Row;
use tokio_postgres::types::{FromSql, IsNull, ToSql, Type as WireType, to_sql_checked};

/// The first and the last timestamp that PostgreSQL accepts, in microseconds since 2000.
const TIMESTAMP_MIN: i64 = -211_813_488_000_000_000;
const TIMESTAMP_MAX: i64 = 9_223_371_331_199_999_999;

type WireError = Box<dyn Error + Sync + Send>;

/// An encoded parameter, or `None` for NULL.
pub(super) struct Parameter(Option<Vec<u8>>);

/// Shows nothing, because the driver logs parameters at the level `debug`.
impl fmt::Debug for Parameter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("_")
    }
}

impl ToSql for Parameter {
    fn to_sql(&self, _: &WireType, out: &mut BytesMut) -> Result<IsNull, WireError> {
        let Some(bytes) = &self.0 else { return Ok(IsNull::Yes) };
        out.extend_from_slice(bytes);
        Ok(IsNull::No)
    }

    fn accepts(_: &WireType) -> bool {
        true
    }

    to_sql_checked!();
}

/// Encodes values as the types that the server has inferred for a statement's parameters.
pub(super) fn encode_parameters(values: &[Value], types: &[WireType]) -> Result<Vec<Parameter>, DbError> {
    if values.len() != types.len() {
        return Err(DbError::Fatal(format!("{} parameters were given for {}", values.len(), types.len())));
    }
    let encoded = values.iter().zip(types).map(|(value, ty)| {
        encode(value, ty.oid()).ok_or_else(|| DbError::Fatal(format!("a parameter does not fit the type {ty}")))
    });
    encoded.collect()
}

fn encode(value: &Value, oid: u32) -> Option<Parameter> {
    if value.is_null() {
        return Some(Parameter(None));
    }
    let ty = Type::from_oid(oid, -1)?;
    let value = match (value, &ty) {
        // Databases differ in the widths that they infer, and in that of `integer`.
        (_, Type::Int2) => Value::Int2(i16::try_from(value.as_i64()?).ok()?),
        (_, Type::Int4) => Value::Int4(i32::try_from(value.as_i64()?).ok()?),
        (_, Type::Int8) => Value::Int8(value.as_i64()?),
        // The services use saturated times as open bounds.
        (Value::Timestamptz(us), Type::Timestamptz(_)) => Value::Timestamptz((*us).clamp(TIMESTAMP_MIN, TIMESTAMP_MAX)),
        (Value::Bool(_), Type::Bool) | (Value::Bytea(_), Type::Bytea) | (Value::Uuid(_), Type::Uuid) => value.clone(),
        (Value::Text(_), _) if ty.is_text() => value.clone(),
        (Value::Array(array), _) if ty.element() == Some(&array.element) => value.clone(),
        _ => return None,
    };
    let mut bytes = Vec::new();
    encode_binary(&value, &ty, &mut bytes);
    Some(Parameter(Some(bytes)))
}

/// A column's value in the binary format.
struct Encoded<'a>(&'a [u8]);

impl<'a> FromSql<'a> for Encoded<'a> {
    fn from_sql(_: &WireType, raw: &'a [u8]) -> Result<Self, WireError> {
        Ok(Encoded(raw))
    }

    fn accepts(_: &WireType) -> bool {
        true
    }
}

pub(super) fn decode_row(row: &Row) -> Result<Vec<Value>, DbError> {
    let mut values = Vec::with_capacity(row.len());
    for (at, column) in row.columns().iter().enumerate() {
        let value = match row.try_get::<_, Option<Encoded<'_>>>(at) {
            Ok(None) => Some(Value::Null),
            Ok(Some(Encoded(bytes))) => {
                Type::from_oid(column.type_().oid(), -1).and_then(|ty| decode_binary(bytes, &ty).ok())
            }
            Err(_) => None,
        };
        let unreadable =
            || DbError::Fatal(format!("column {} of type {} can't be read", column.name(), column.type_()));
        values.push(value.ok_or_else(unreadable)?);
    }
    Ok(values)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn encoded(value: Value, ty: WireType) -> Option<Vec<u8>> {
        encode_parameters(&[value], &[ty]).ok()?.pop()?.0
    }

    #[test]
    fn parameters_take_the_inferred_width_and_never_another_type() {
        assert_eq!(encoded(Value::Int4(7), WireType::INT8), Some(7i64.to_be_bytes().to_vec()));
        assert_eq!(encoded(Value::Int8(7), WireType::INT2), Some(7i16.to_be_bytes().to_vec()));
        assert_eq!(encoded(Value::Int8(1 << 40), WireType::INT4), None);
        assert_eq!(encoded(Value::Int8(7), WireType::TIMESTAMPTZ), None);
        assert_eq!(encoded(Value::text("7"), WireType::BYTEA), None);
        let latest = encoded(Value::Timestamptz(i64::MAX), WireType::TIMESTAMPTZ);
        assert_eq!(latest, Some(TIMESTAMP_MAX.to_be_bytes().to_vec()));
    }

    #[test]
    fn parameters_are_not_logged() {
        let parameters = encode_parameters(&[Value::text("swordfish")], &[WireType::TEXT]).unwrap();
        assert_eq!(format!("{parameters:?}"), "[_]");
    }
}
