//! The storage encoding of a row: values tagged with their column ids.
//!
//! ```text
//!   row     := 01 { column }            columns in ascending order of their ids
//!   column  := varint(id * 2 + null) [ varint(length) value ]
//! ```
//!
//! A missing column was added after the row was written. The reader returns `None` for it, and the caller supplies the
//! default. A stored column that is not requested, such as a dropped one, is skipped using its length.

use std::sync::Arc;

use num_bigint::BigInt;
use uuid::Uuid;

use super::key::check_dimensions;
use super::record::{decode_record, stored_fields};
use crate::datum::{Array, Interval, JSON_DEPTH_MAX, Json, Numeric, Type, TypeKind, Value};
use crate::error::{Result, SqlError};

/// Identifies a column within its table. Ids are never reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ColumnId(pub u32);

const ROW_FORMAT_VERSION: u8 = 1;
/// The space reserved for each column of a row that is being encoded.
const TYPICAL_COLUMN_BYTES: usize = 12;

#[cold]
fn corrupted_row_error() -> SqlError {
    SqlError::corrupted("a stored row is malformed")
}

/// Encodes a row; the columns must come in ascending order of their ids.
pub fn encode_row<'a>(columns: impl IntoIterator<Item = (ColumnId, &'a Value)>) -> Result<Vec<u8>> {
    let columns = columns.into_iter();
    let mut out = Vec::with_capacity(columns.size_hint().1.unwrap_or(0).min(64) * TYPICAL_COLUMN_BYTES);
    out.push(ROW_FORMAT_VERSION);
    let mut before = None;
    for (id, value) in columns {
        debug_assert!(before < Some(id), "columns come in ascending order");
        before = Some(id);
        write_varint(u64::from(id.0) << 1 | u64::from(value.is_null()), &mut out);
        if !value.is_null() {
            encode_with_length(value, &mut out)?;
        }
    }
    Ok(out)
}

/// Appends a value's length and encoding. Most lengths take one byte, so the value is rarely moved.
fn encode_with_length(value: &Value, out: &mut Vec<u8>) -> Result<()> {
    let start = out.len();
    out.push(0);
    encode_value(value, out)?;
    let (length, end) = (out.len() - start - 1, out.len());
    out[start] = length as u8;
    if length >= 0x80 {
        out[start] |= 0x80;
        write_varint(length as u64 >> 7, out);
        let more = out.len() - end;
        out[start + 1..].rotate_right(more);
    }
    Ok(())
}

/// An iterator over the columns of a stored row.
pub struct RowReader<'a> {
    rest: &'a [u8],
}

impl<'a> RowReader<'a> {
    /// Checks the row's format version and starts at the first column.
    #[inline]
    pub fn new(bytes: &'a [u8]) -> Result<Self> {
        match bytes.split_first() {
            Some((&ROW_FORMAT_VERSION, rest)) => Ok(Self { rest }),
            _ => Err(corrupted_row_error()),
        }
    }

    /// Decodes the requested columns, which must be in ascending order of id. Yields `None` for a column that the row
    /// lacks.
    pub fn columns<'t>(mut self, wanted: impl IntoIterator<Item = (ColumnId, &'t Type)>) -> Result<Vec<Option<Value>>> {
        wanted.into_iter().map(|(id, ty)| self.column(id, ty)).collect()
    }

    /// Skips to a column and decodes it. Returns `None` if the row lacks it. Ids must ascend from call to call.
    #[inline]
    pub fn column(&mut self, id: ColumnId, ty: &Type) -> Result<Option<Value>> {
        let mut value = Value::Null;
        Ok(self.column_into(id, ty, &mut value)?.then_some(value))
    }

    /// Like [`column`](Self::column), but overwrites `value`. Returns false if the row lacks the column.
    #[inline]
    pub fn column_into(&mut self, id: ColumnId, ty: &Type, value: &mut Value) -> Result<bool> {
        // Most columns have an id and a length of one byte each.
        while let [head @ 0..0x80, length @ 0..0x80, rest @ ..] = self.rest
            && head & 1 == 0
            && u32::from(head >> 1) <= id.0
            && let Some((bytes, rest)) = rest.split_at_checked(usize::from(*length))
        {
            self.rest = rest;
            if u32::from(head >> 1) == id.0 {
                return decode_value_into(bytes, ty, value).map(|()| true);
            }
        }
        Ok(self.search_column(id, ty)?.map(|found| *value = found).is_some())
    }

    fn search_column(&mut self, id: ColumnId, ty: &Type) -> Result<Option<Value>> {
        loop {
            let before = self.rest;
            match self.next().transpose()? {
                Some((found, _)) if found < id => {}
                Some((found, None)) if found == id => return Ok(Some(Value::Null)),
                Some((found, Some(bytes))) if found == id => return decode_value(bytes, ty).map(Some),
                _ => {
                    self.rest = before;
                    return Ok(None);
                }
            }
        }
    }
}

impl<'a> Iterator for RowReader<'a> {
    type Item = Result<(ColumnId, Option<&'a [u8]>)>;

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        if self.rest.is_empty() {
            return None;
        }
        let mut column = || {
            let head = read_varint(&mut self.rest)?;
            let id = ColumnId(u32::try_from(head >> 1).map_err(|_| corrupted_row_error())?);
            if head & 1 == 1 {
                return Ok((id, None));
            }
            let length = usize::try_from(read_varint(&mut self.rest)?).map_err(|_| corrupted_row_error())?;
            let (bytes, rest) = self.rest.split_at_checked(length).ok_or_else(corrupted_row_error)?;
            self.rest = rest;
            Ok((id, Some(bytes)))
        };
        let column = column();
        if column.is_err() {
            self.rest = &[];
        }
        Some(column)
    }
}

#[inline]
fn write_varint(mut value: u64, out: &mut Vec<u8>) {
    while value >= 0x80 {
        out.push(value as u8 | 0x80);
        value >>= 7;
    }
    out.push(value as u8);
}

#[inline]
fn read_varint(bytes: &mut &[u8]) -> Result<u64> {
    let mut value = 0u64;
    for shift in (0..64).step_by(7) {
        let (byte, rest) = bytes.split_first().ok_or_else(corrupted_row_error)?;
        *bytes = rest;
        let part = u64::from(byte & 0x7f);
        if shift == 63 && part > 1 {
            return Err(corrupted_row_error());
        }
        value |= part << shift;
        if byte & 0x80 == 0 {
            return Ok(value);
        }
    }
    Err(corrupted_row_error())
}

fn write_zigzag_varint(value: i64, out: &mut Vec<u8>) {
    write_varint(((value << 1) ^ (value >> 63)) as u64, out);
}

#[inline]
fn read_zigzag_varint(bytes: &mut &[u8]) -> Result<i64> {
    let value = read_varint(bytes)?;
    Ok((value >> 1) as i64 ^ -((value & 1) as i64))
}

/// Appends the encoding of one non-NULL value. It is not self-delimiting, so the caller must store its length.
pub fn encode_value(value: &Value, out: &mut Vec<u8>) -> Result<()> {
    match value {
        Value::Null => return Err(SqlError::internal("NULL has no encoding of its own")),
        Value::Bool(value) => out.push(u8::from(*value)),
        Value::CharByte(byte) => out.push(*byte),
        Value::Int2(value) => write_zigzag_varint(i64::from(*value), out),
        Value::Int4(value) | Value::Date(value) => write_zigzag_varint(i64::from(*value), out),
        Value::Int8(value) => write_zigzag_varint(*value, out),
        Value::Timestamptz(value) | Value::Timestamp(value) | Value::Time(value) => out.extend(value.to_be_bytes()),
        Value::Float4(value) => out.extend(value.to_be_bytes()),
        Value::Float8(value) => out.extend(value.to_be_bytes()),
        Value::Numeric(value) => encode_numeric(value, out),
        Value::Text(text) => out.extend(text.as_bytes()),
        Value::Bytea(bytes) => out.extend(bytes.iter()),
        Value::Uuid(value) => out.extend(value.as_bytes()),
        Value::Interval(value) => {
            write_zigzag_varint(i64::from(value.months), out);
            write_zigzag_varint(i64::from(value.days), out);
            write_zigzag_varint(value.micros, out);
        }
        Value::Jsonb(json) => encode_json(json, out),
        Value::Oid(oid) => write_varint(u64::from(*oid), out),
        Value::Array(array) => {
            write_varint(array.dimensions.len() as u64, out);
            for (length, lower) in &array.dimensions {
                write_varint(*length as u64, out);
                write_zigzag_varint(i64::from(*lower), out);
            }
            write_varint(array.values.len() as u64, out);
            encode_parts(array.values.iter(), out)?;
        }
        Value::Record(record) => encode_parts(stored_fields(record), out)?,
    }
    Ok(())
}

/// Encodes elements or fields. Each has a prefix, which is 0 for NULL and its length plus one otherwise.
fn encode_parts<'a>(parts: impl Iterator<Item = &'a Value>, out: &mut Vec<u8>) -> Result<()> {
    let mut payload = Vec::new();
    for value in parts {
        if value.is_null() {
            write_varint(0, out);
            continue;
        }
        payload.clear();
        encode_value(value, &mut payload)?;
        write_varint(payload.len() as u64 + 1, out);
        out.extend(&payload);
    }
    Ok(())
}

fn decode_part(rest: &mut &[u8], ty: &Type) -> Result<Value> {
    let Some(length) = read_varint(rest)?.checked_sub(1) else { return Ok(Value::Null) };
    let length = usize::try_from(length).map_err(|_| corrupted_row_error())?;
    let (bytes, after) = rest.split_at_checked(length).ok_or_else(corrupted_row_error)?;
    *rest = after;
    decode_value(bytes, ty)
}

/// Encodes a numeric as a kind byte, followed for finite numbers by the scale and the digits in two's complement.
fn encode_numeric(value: &Numeric, out: &mut Vec<u8>) {
    match value {
        Numeric::NegativeInfinity => out.push(1),
        Numeric::PositiveInfinity => out.push(2),
        Numeric::NaN => out.push(3),
        Numeric::Finite { digits, scale } => {
            out.push(0);
            write_varint(u64::from(*scale), out);
            match i64::try_from(digits) {
                Ok(small) => {
                    let redundant_sign_bits = (small ^ (small >> 63)).leading_zeros() - 1;
                    out.extend(&small.to_be_bytes()[redundant_sign_bits as usize / 8..]);
                }
                Err(_) => out.extend(digits.to_signed_bytes_be()),
            }
        }
    }
}

fn encode_json(json: &Json, out: &mut Vec<u8>) {
    let string = |text: &str, out: &mut Vec<u8>| {
        write_varint(text.len() as u64, out);
        out.extend(text.as_bytes());
    };
    match json {
        Json::Null => out.push(0),
        Json::Bool(false) => out.push(1),
        Json::Bool(true) => out.push(2),
        Json::Number(number) => {
            out.push(3);
            let mut payload = Vec::new();
            encode_numeric(number, &mut payload);
            write_varint(payload.len() as u64, out);
            out.extend(payload);
        }
        Json::String(text) => {
            out.push(4);
            string(text, out);
        }
        Json::Array(values) => {
            out.push(5);
            write_varint(values.len() as u64, out);
            values.iter().for_each(|value| encode_json(value, out));
        }
        Json::Object(pairs) => {
            out.push(6);
            write_varint(pairs.len() as u64, out);
            for (key, value) in pairs {
                string(key, out);
                encode_json(value, out);
            }
        }
    }
}

fn exact_bytes<const N: usize>(bytes: &[u8]) -> Result<[u8; N]> {
    bytes.try_into().map_err(|_| corrupted_row_error())
}

/// Like [`decode_value`], but reuses what it can of `value`, which in a scan comes from the row before.
#[inline]
fn decode_value_into(bytes: &[u8], ty: &Type, value: &mut Value) -> Result<()> {
    let mut rest = bytes;
    match (ty, &mut *value) {
        (Type::Int4, Value::Int4(number)) | (Type::Date, Value::Date(number)) => {
            *number = read_zigzag_varint(&mut rest)?.try_into().map_err(|_| corrupted_row_error())?;
        }
        (Type::Int8, Value::Int8(number)) => *number = read_zigzag_varint(&mut rest)?,
        (_, Value::Text(text)) if ty.is_text() && text.as_bytes() == bytes => return Ok(()),
        _ => return decode_value(bytes, ty).map(|decoded| *value = decoded),
    }
    if rest.is_empty() { Ok(()) } else { Err(corrupted_row_error()) }
}

/// Decodes one value of a type; the bytes must be exactly its encoding.
pub fn decode_value(bytes: &[u8], ty: &Type) -> Result<Value> {
    let mut rest = bytes;
    let text = || std::str::from_utf8(bytes).map_err(|_| corrupted_row_error());
    let value = match ty {
        ty if ty.is_text() || *ty == Type::NodeTree => return Ok(Value::text(text()?)),
        // The encoding of a tree starts with a tag below any character that JSON text can start with.
        Type::Json if bytes.first().is_some_and(|first| *first >= b'\t') => return Ok(Value::text(text()?)),
        ty if ty.is_bytes() => return Ok(Value::bytes(bytes)),
        Type::Bool => return Ok(Value::Bool(exact_bytes::<1>(bytes)?[0] != 0)),
        Type::CharByte => return Ok(Value::CharByte(exact_bytes::<1>(bytes)?[0])),
        Type::Uuid => return Ok(Value::Uuid(Uuid::from_bytes(exact_bytes(bytes)?))),
        Type::Timestamptz(_) => return Ok(Value::Timestamptz(i64::from_be_bytes(exact_bytes(bytes)?))),
        Type::Timestamp(_) => return Ok(Value::Timestamp(i64::from_be_bytes(exact_bytes(bytes)?))),
        Type::Time(_) => return Ok(Value::Time(i64::from_be_bytes(exact_bytes(bytes)?))),
        Type::Float4 => return Ok(Value::Float4(f32::from_be_bytes(exact_bytes(bytes)?))),
        Type::Float8 => return Ok(Value::Float8(f64::from_be_bytes(exact_bytes(bytes)?))),
        Type::Numeric(_) => return Ok(Value::Numeric(decode_numeric(bytes)?)),
        Type::Int2 => Value::Int2(read_zigzag_varint(&mut rest)?.try_into().map_err(|_| corrupted_row_error())?),
        Type::Int4 => Value::Int4(read_zigzag_varint(&mut rest)?.try_into().map_err(|_| corrupted_row_error())?),
        Type::Date => Value::Date(read_zigzag_varint(&mut rest)?.try_into().map_err(|_| corrupted_row_error())?),
        Type::Int8 => Value::Int8(read_zigzag_varint(&mut rest)?),
        Type::Interval(_) => Value::Interval(Interval {
            months: read_zigzag_varint(&mut rest)?.try_into().map_err(|_| corrupted_row_error())?,
            days: read_zigzag_varint(&mut rest)?.try_into().map_err(|_| corrupted_row_error())?,
            micros: read_zigzag_varint(&mut rest)?,
        }),
        Type::Jsonb | Type::Json => Value::json(decode_json(&mut rest, 0)?),
        ty if ty.is_oid() => Value::Oid(read_varint(&mut rest)?.try_into().map_err(|_| corrupted_row_error())?),
        Type::Derived(_) if ty.is_domain() => return decode_value(bytes, ty.without_domain()),
        // A value of an unresolved type stays encoded, to be decoded again once the type is known.
        Type::Derived(derived) if matches!(derived.kind, TypeKind::Enum(_) | TypeKind::Unresolved) => {
            return Ok(Value::bytes(bytes));
        }
        Type::Derived(_) => {
            decode_record(ty, |field| (!rest.is_empty()).then(|| decode_part(&mut rest, field)).transpose())?
        }
        Type::Array(element) => decode_array(&mut rest, element)?,
        Type::Int2vector => decode_array(&mut rest, &Type::Int2)?,
        Type::Oidvector => decode_array(&mut rest, &Type::Oid)?,
        _ => return Err(corrupted_row_error()),
    };
    if rest.is_empty() { Ok(value) } else { Err(corrupted_row_error()) }
}

fn decode_array(rest: &mut &[u8], element: &Type) -> Result<Value> {
    let mut dimensions = Vec::new();
    for _ in 0..read_varint(rest)? {
        let length = usize::try_from(read_varint(rest)?).map_err(|_| corrupted_row_error())?;
        let lower = i32::try_from(read_zigzag_varint(rest)?).map_err(|_| corrupted_row_error())?;
        dimensions.push((length, lower));
    }
    let mut values = Vec::new();
    for _ in 0..read_varint(rest)? {
        values.push(decode_part(rest, element)?);
    }
    check_dimensions(&dimensions, values.len())?;
    Ok(Value::Array(Arc::new(Array { element: element.clone(), dimensions, values })))
}

fn decode_numeric(bytes: &[u8]) -> Result<Numeric> {
    let (kind, mut rest) = bytes.split_first().ok_or_else(corrupted_row_error)?;
    match kind {
        1 => Ok(Numeric::NegativeInfinity),
        2 => Ok(Numeric::PositiveInfinity),
        3 => Ok(Numeric::NaN),
        0 => {
            let scale = u32::try_from(read_varint(&mut rest)?).map_err(|_| corrupted_row_error())?;
            if scale > crate::datum::NUMERIC_SCALE_MAX || rest.is_empty() {
                return Err(corrupted_row_error());
            }
            if rest.len() <= size_of::<i64>() {
                let small = rest[1..].iter().fold(i64::from(rest[0] as i8), |high, byte| high << 8 | i64::from(*byte));
                return Ok(Numeric::Finite { digits: BigInt::from(small), scale });
            }
            Numeric::new(BigInt::from_signed_bytes_be(rest), scale).map_err(|_| corrupted_row_error())
        }
        _ => Err(corrupted_row_error()),
    }
}

fn decode_json(rest: &mut &[u8], depth: usize) -> Result<Json> {
    if depth > JSON_DEPTH_MAX + 1 {
        return Err(corrupted_row_error());
    }
    let piece = |rest: &mut &[u8]| {
        let length = usize::try_from(read_varint(rest)?).map_err(|_| corrupted_row_error())?;
        let (bytes, after) = rest.split_at_checked(length).ok_or_else(corrupted_row_error)?;
        *rest = after;
        Ok::<Vec<u8>, SqlError>(bytes.to_vec())
    };
    let string = |rest: &mut &[u8]| String::from_utf8(piece(rest)?).map_err(|_| corrupted_row_error());
    let (kind, after) = rest.split_first().ok_or_else(corrupted_row_error)?;
    *rest = after;
    Ok(match kind {
        0 => Json::Null,
        1 => Json::Bool(false),
        2 => Json::Bool(true),
        3 => Json::Number(decode_numeric(&piece(rest)?)?),
        4 => Json::String(string(rest)?),
        5 => {
            let count = read_varint(rest)?;
            Json::Array((0..count).map(|_| decode_json(rest, depth + 1)).collect::<Result<_>>()?)
        }
        6 => {
            let mut pairs = Vec::new();
            for _ in 0..read_varint(rest)? {
                let key = string(rest)?;
                pairs.push((key, decode_json(rest, depth + 1)?));
            }
            Json::object(pairs)
        }
        _ => return Err(corrupted_row_error()),
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::codec::testing::{arbitrary_typed_pair, storable_types};
    use crate::context::TextContext;
    use crate::datum::encode_text;

    #[test]
    fn columns_may_be_missing_or_unknown() {
        let row = encode_row([
            (ColumnId(1), &Value::Int4(-5)),
            (ColumnId(3), &Value::Null),
            (ColumnId(7), &Value::text("x")),
        ]);
        let row = row.unwrap();
        let wanted = [
            (ColumnId(1), &Type::Int8),
            (ColumnId(2), &Type::Text),
            (ColumnId(3), &Type::Text),
            (ColumnId(9), &Type::Text),
        ];
        let columns = RowReader::new(&row).unwrap().columns(wanted).unwrap();
        assert_eq!(columns, [Some(Value::Int8(-5)), None, Some(Value::Null), None]);
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(2000))]

        #[test]
        fn row_round_trip_preserves_text_form((ty, a, b) in arbitrary_typed_pair()) {
            let row = encode_row([(ColumnId(1), &a), (ColumnId(200), &b)]).unwrap();
            let back = RowReader::new(&row).unwrap().columns([(ColumnId(1), &ty), (ColumnId(200), &ty)]).unwrap();
            let print = |value: &Value| encode_text(value, &ty, &TextContext::utc());
            prop_assert_eq!(print(back[0].as_ref().unwrap()), print(&a));
            prop_assert_eq!(print(back[1].as_ref().unwrap()), print(&b));
        }

        #[test]
        fn decoding_arbitrary_bytes_never_panics(bytes in proptest::collection::vec(any::<u8>(), 0..60)) {
            for ty in storable_types() {
                let _ = decode_value(&bytes, &ty);
                let row = [&[ROW_FORMAT_VERSION], bytes.as_slice()].concat();
                let _ = RowReader::new(&row).unwrap().columns([(ColumnId(1), &ty), (ColumnId(2), &ty)]);
            }
        }
    }
}
