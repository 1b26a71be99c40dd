//! Encoding and decoding of PostgreSQL's binary wire format.

use std::borrow::Cow;
use std::sync::Arc;

use num_bigint::{BigInt, Sign};
use uuid::Uuid;

use super::array_text::ARRAY_DIMENSIONS_MAX;
use super::calendar::{DAY_MICROS, check_date_range, check_timestamp_range, is_finite};
use super::derived_binary::{read_derived, write_derived};
use super::expansion::ExpansionLimit;
use super::network::Network;
use super::size_limits::SizeCounter;
use super::text::{fit_text_to_length, round_fractional_seconds};
use super::text_search::wire::{read_query, read_vector, write_query, write_vector};
use super::zoned_time::ZonedTime;
use super::{Array, Interval, Json, Numeric, Type, Value, bits, decode_text, encode_text};
use crate::context::TextContext;
use crate::error::{Result, SqlError, SqlState};

const NUMERIC_NEGATIVE: u16 = 0x4000;
const NUMERIC_NAN: u16 = 0xc000;
const NUMERIC_POSITIVE_INFINITY: u16 = 0xd000;
const NUMERIC_NEGATIVE_INFINITY: u16 = 0xf000;
const IPV4_FAMILY: u8 = 2;
const IPV6_FAMILY: u8 = 3;
const JSONPATH_VERSION: u8 = 1;

/// Appends a value in binary format. NULL appends nothing, since the protocol marks it with a length of -1.
pub fn encode_binary(value: &Value, ty: &Type, out: &mut Vec<u8>) {
    write_binary(value, ty, &TextContext::utc(), out).expect("UTF-8 has every character");
}

/// Appends a value in binary format, with its text in the client's encoding.
pub(super) fn write_binary(value: &Value, ty: &Type, context: &TextContext<'_>, out: &mut Vec<u8>) -> Result<()> {
    let encode =
        |text: String| if text.is_ascii() { Ok(text.into_bytes()) } else { context.client_encoding().encode(text) };
    match value {
        Value::Null => {}
        _ if ty.kind().is_some() => write_derived(value, ty, context, out)?,
        Value::Bool(value) => out.push(u8::from(*value)),
        Value::CharByte(byte) => out.push(*byte),
        Value::Int2(value) => out.extend(value.to_be_bytes()),
        Value::Int4(value) => out.extend(value.to_be_bytes()),
        Value::Int8(value) | Value::Timestamptz(value) | Value::Timestamp(value) | Value::Time(value) => {
            out.extend(value.to_be_bytes());
        }
        Value::Float4(value) => out.extend(value.to_be_bytes()),
        Value::Float8(value) => out.extend(value.to_be_bytes()),
        Value::Numeric(value) => encode_numeric(value, out),
        Value::Text(_) => out.extend(encode(encode_text(value, ty, context))?),
        Value::Bytea(_) if matches!(ty, Type::Inet | Type::Cidr) => {
            let network = Network::of(value);
            let family = if network.width == 32 { IPV4_FAMILY } else { IPV6_FAMILY };
            out.extend([family, network.prefix, u8::from(*ty == Type::Cidr), network.width / 8]);
            out.extend(network.octets());
        }
        Value::Bytea(_) if matches!(ty, Type::Bit(_) | Type::Varbit(_)) => {
            let bits = bits::bits_of(value);
            out.extend((bits.len() as u32).to_be_bytes().into_iter().chain(bits::pack(&bits)));
        }
        Value::Bytea(_) if *ty == Type::Jsonpath => {
            out.push(JSONPATH_VERSION);
            out.extend(encode(encode_text(value, ty, context))?);
        }
        Value::Bytea(bytes) if *ty == Type::Tsvector => write_vector(bytes, context.client_encoding(), out)?,
        Value::Bytea(bytes) if *ty == Type::Tsquery => write_query(bytes, context.client_encoding(), out)?,
        Value::Bytea(_) if matches!(ty, Type::Timetz(_)) => {
            let time = ZonedTime::of(value);
            out.extend(time.micros.to_be_bytes().into_iter().chain((-time.seconds_east).to_be_bytes()));
        }
        Value::Bytea(bytes) => out.extend(bytes.iter()),
        Value::Uuid(value) => out.extend(value.as_bytes()),
        Value::Date(days) => out.extend(days.to_be_bytes()),
        Value::Interval(value) => {
            out.extend(value.micros.to_be_bytes());
            out.extend(value.days.to_be_bytes());
            out.extend(value.months.to_be_bytes());
        }
        Value::Jsonb(json) => {
            if *ty != Type::Json {
                out.push(1);
            }
            out.extend(encode(json.to_string())?);
        }
        Value::Oid(oid) => out.extend(oid.to_be_bytes()),
        Value::Array(array) => {
            out.extend((array.dimensions.len() as u32).to_be_bytes());
            out.extend(u32::from(array.values.iter().any(Value::is_null)).to_be_bytes());
            out.extend(array.element.oid().to_be_bytes());
            for (length, lower) in &array.dimensions {
                out.extend((*length as u32).to_be_bytes());
                out.extend(lower.to_be_bytes());
            }
            for value in &array.values {
                encode_length_prefixed(value, &array.element, context, out)?;
            }
        }
        Value::Record(fields) => {
            out.extend((fields.len() as u32).to_be_bytes());
            for (ty, value) in fields.iter() {
                out.extend(ty.oid().to_be_bytes());
                encode_length_prefixed(value, ty, context, out)?;
            }
        }
    }
    Ok(())
}

pub(super) fn encode_length_prefixed(
    value: &Value,
    ty: &Type,
    context: &TextContext<'_>,
    out: &mut Vec<u8>,
) -> Result<()> {
    if value.is_null() {
        out.extend((-1i32).to_be_bytes());
        return Ok(());
    }
    let at = out.len();
    out.extend([0; 4]);
    write_binary(value, ty, context, out)?;
    let length = (out.len() - at - 4) as u32;
    out[at..at + 4].copy_from_slice(&length.to_be_bytes());
    Ok(())
}

fn encode_numeric(value: &Numeric, out: &mut Vec<u8>) {
    let (groups, weight, sign, scale) = match value {
        Numeric::NaN => (Vec::new(), 0, NUMERIC_NAN, 0),
        Numeric::PositiveInfinity => (Vec::new(), 0, NUMERIC_POSITIVE_INFINITY, 0),
        Numeric::NegativeInfinity => (Vec::new(), 0, NUMERIC_NEGATIVE_INFINITY, 0),
        Numeric::Finite { digits, scale } => {
            let text = digits.magnitude().to_string();
            let scale_digits = *scale as usize;
            let padded = format!("{text:0>width$}", width = scale_digits + 1);
            let (whole, fraction) = padded.split_at(padded.len() - scale_digits);
            let whole = format!("{}{whole}", "0".repeat((4 - whole.len() % 4) % 4));
            let fraction = format!("{fraction}{}", "0".repeat((4 - fraction.len() % 4) % 4));
            let mut weight = (whole.len() / 4) as i32 - 1;
            let groups = whole.as_bytes().chunks(4).chain(fraction.as_bytes().chunks(4));
            let mut groups: Vec<u16> =
                groups.map(|group| group.iter().fold(0, |sum, b| sum * 10 + u16::from(b - b'0'))).collect();
            let leading = groups.iter().take_while(|group| **group == 0).count();
            groups.drain(..leading);
            weight -= leading as i32;
            groups.truncate(groups.iter().rposition(|group| *group != 0).map_or(0, |last| last + 1));
            let weight = if groups.is_empty() { 0 } else { weight };
            let sign = if digits.sign() == Sign::Minus { NUMERIC_NEGATIVE } else { 0 };
            (groups, weight, sign, *scale as u16)
        }
    };
    out.extend((groups.len() as u16).to_be_bytes());
    out.extend((weight as i16).to_be_bytes());
    out.extend(sign.to_be_bytes());
    out.extend(scale.to_be_bytes());
    out.extend(groups.iter().flat_map(|group| group.to_be_bytes()));
}

pub(super) fn malformed_binary_error(ty: &Type) -> SqlError {
    SqlError::new(SqlState::INVALID_BINARY_REPRESENTATION, format!("incorrect binary data format for type {ty}"))
}

/// A cursor that reads fields from the front of a binary value.
pub(super) struct BinaryReader<'a> {
    bytes: &'a [u8],
    ty: &'a Type,
    context: &'a TextContext<'a>,
    expansion: ExpansionLimit,
}

impl<'a> BinaryReader<'a> {
    pub(super) fn take_array<const N: usize>(&mut self) -> Result<[u8; N]> {
        let (head, rest) = self.bytes.split_first_chunk::<N>().ok_or_else(|| malformed_binary_error(self.ty))?;
        self.bytes = rest;
        Ok(*head)
    }

    fn take_slice(&mut self, length: usize) -> Result<&'a [u8]> {
        let (head, rest) = self.bytes.split_at_checked(length).ok_or_else(|| malformed_binary_error(self.ty))?;
        self.bytes = rest;
        Ok(head)
    }

    fn read_int2(&mut self) -> Result<i16> {
        Ok(i16::from_be_bytes(self.take_array()?))
    }

    pub(super) fn read_int4(&mut self) -> Result<i32> {
        Ok(i32::from_be_bytes(self.take_array()?))
    }

    fn read_int8(&mut self) -> Result<i64> {
        Ok(i64::from_be_bytes(self.take_array()?))
    }

    pub(super) fn take_rest(&mut self) -> &'a [u8] {
        std::mem::take(&mut self.bytes)
    }

    pub(super) fn read_rest_as_text(&mut self) -> Result<Cow<'a, str>> {
        self.context.client_encoding().decode(self.take_rest())
    }

    pub(super) fn read_length_prefixed(&mut self, ty: &Type) -> Result<Value> {
        let length = self.read_int4()?;
        if length == -1 {
            return Ok(Value::Null);
        }
        let length = usize::try_from(length).map_err(|_| malformed_binary_error(self.ty))?;
        let value = read_binary(self.take_slice(length)?, ty, self.context)?;
        self.expansion.count_element(value, length)
    }
}

/// Checks that a timestamp is infinite or within the supported range.
fn check_timestamp(micros: i64) -> Result<i64> {
    if is_finite(micros) { check_timestamp_range(micros) } else { Ok(micros) }
}

/// Decodes a value from binary format. Trailing bytes are an error.
pub fn decode_binary(bytes: &[u8], ty: &Type) -> Result<Value> {
    read_binary(bytes, ty, &TextContext::utc())
}

/// Decodes a value from binary format, with its text in the client's encoding.
pub(super) fn read_binary(bytes: &[u8], ty: &Type, context: &TextContext<'_>) -> Result<Value> {
    let mut reader = BinaryReader { bytes, ty, context, expansion: ExpansionLimit::default() };
    let value = match ty {
        Type::Bool => Value::Bool(reader.take_array::<1>()?[0] != 0),
        Type::CharByte => Value::CharByte(reader.take_array::<1>()?[0]),
        Type::Int2 => Value::Int2(reader.read_int2()?),
        Type::Int4 => Value::Int4(reader.read_int4()?),
        Type::Int8 => Value::Int8(reader.read_int8()?),
        Type::Float4 => Value::Float4(f32::from_be_bytes(reader.take_array()?)),
        Type::Float8 => Value::Float8(f64::from_be_bytes(reader.take_array()?)),
        Type::Numeric(modifier) => {
            let number = decode_numeric(&mut reader)?;
            Value::Numeric(match modifier {
                Some((precision, scale)) => number.fit(*precision, *scale)?,
                None => number,
            })
        }
        Type::Varchar(Some(length)) | Type::Char(Some(length)) => {
            Value::Text(fit_text_to_length(&reader.read_rest_as_text()?, *length, ty, false)?)
        }
        ty if ty.is_text() => decode_text(&reader.read_rest_as_text()?, ty, &TextContext::utc())?,
        Type::Bytea => Value::bytes(reader.take_rest()),
        Type::Uuid => Value::Uuid(Uuid::from_bytes(reader.take_array()?)),
        Type::Timestamptz(_) => Value::Timestamptz(check_timestamp(reader.read_int8()?)?),
        Type::Timestamp(_) => Value::Timestamp(check_timestamp(reader.read_int8()?)?),
        Type::Date => Value::Date(match reader.read_int4()? {
            infinite @ (i32::MAX | i32::MIN) => infinite,
            days => check_date_range(i64::from(days))?,
        }),
        Type::Time(_) => Value::Time(read_time(&mut reader)?),
        Type::Timetz(_) => {
            let (micros, west) = (read_time(&mut reader)?, reader.read_int4()?);
            if west.unsigned_abs() >= 16 * 3600 {
                let message = "time zone displacement out of range";
                return Err(SqlError::new(SqlState::INVALID_TIME_ZONE_DISPLACEMENT_VALUE, message));
            }
            round_fractional_seconds(ZonedTime { micros, seconds_east: -west }.to_value(), ty)?
        }
        Type::Inet | Type::Cidr => read_network(&mut reader)?.to_value(),
        Type::Bit(_) | Type::Varbit(_) => {
            let length = usize::try_from(reader.read_int4()?).map_err(|_| malformed_binary_error(ty))?;
            let bytes = reader.take_slice(length.div_ceil(8))?;
            SizeCounter::default().add(length)?;
            bits::fit(bits::unpack(bytes).take(length).collect(), ty, false)?
        }
        Type::Interval(_) => {
            let (micros, days, months) = (reader.read_int8()?, reader.read_int4()?, reader.read_int4()?);
            Value::Interval(Interval { months, days, micros })
        }
        Type::Jsonb => {
            let version = reader.take_array::<1>()?[0];
            if version != 1 {
                return Err(malformed_binary_error(ty));
            }
            Value::json(Json::parse(&reader.read_rest_as_text()?)?)
        }
        Type::Jsonpath => match reader.take_array()? {
            [JSONPATH_VERSION] => decode_text(&reader.read_rest_as_text()?, ty, context)?,
            _ => return Err(malformed_binary_error(ty)),
        },
        Type::Tsvector => Value::bytes(read_vector(&mut reader.bytes, context.client_encoding())?),
        Type::Tsquery => Value::bytes(read_query(&mut reader.bytes, context.client_encoding())?),
        Type::Json => decode_text(&reader.read_rest_as_text()?, ty, context)?,
        ty if ty.is_oid() => Value::Oid(u32::from_be_bytes(reader.take_array()?)),
        Type::Array(element) => decode_array(&mut reader, element)?,
        Type::Int2vector | Type::Oidvector => decode_array(&mut reader, ty.element().unwrap_or(&Type::Int2))?,
        Type::Derived(_) => read_derived(&mut reader, ty, context)?,
        Type::Record => {
            let count = usize::try_from(reader.read_int4()?).map_err(|_| malformed_binary_error(ty))?;
            let mut fields = Vec::new();
            for _ in 0..count {
                let field = Type::from_oid(reader.read_int4()? as u32, -1).ok_or_else(|| malformed_binary_error(ty))?;
                // Reject nested records: the client chooses the field types, and could nest records until the stack
                // overflows.
                if *field.element().unwrap_or(&field) == Type::Record {
                    return Err(SqlError::unsupported("a nested record as a parameter"));
                }
                let value = reader.read_length_prefixed(&field)?;
                fields.push((field, value));
            }
            Value::Record(Arc::new(super::Record { fields, names: None }))
        }
        _ => Value::text(""),
    };
    if reader.bytes.is_empty() { Ok(value) } else { Err(malformed_binary_error(ty)) }
}

fn read_time(reader: &mut BinaryReader<'_>) -> Result<i64> {
    let micros = Some(reader.read_int8()?).filter(|micros| (0..=DAY_MICROS).contains(micros));
    micros.ok_or_else(|| SqlError::new(SqlState::DATETIME_FIELD_OVERFLOW, "time out of range"))
}

fn read_network(reader: &mut BinaryReader<'_>) -> Result<Network> {
    let ([IPV4_FAMILY, prefix @ ..=32, _, length @ 4] | [IPV6_FAMILY, prefix @ ..=128, _, length @ 16]) =
        reader.take_array()?
    else {
        return Err(malformed_binary_error(reader.ty));
    };
    let network = Network::from_octets(reader.take_slice(length.into())?, prefix);
    let is_valid = *reader.ty == Type::Inet || network == network.without_host();
    if is_valid { Ok(network) } else { Err(malformed_binary_error(reader.ty)) }
}

fn decode_numeric(reader: &mut BinaryReader<'_>) -> Result<Numeric> {
    let count = reader.read_int2()?;
    let weight = i64::from(reader.read_int2()?);
    let sign = reader.read_int2()? as u16;
    let scale = i64::from(reader.read_int2()?);
    let count = usize::try_from(count).map_err(|_| malformed_binary_error(reader.ty))?;
    let mut text = String::with_capacity(count * 4);
    for _ in 0..count {
        let group = reader.read_int2()?;
        if !(0..10_000).contains(&group) {
            return Err(malformed_binary_error(reader.ty));
        }
        text.push_str(&format!("{group:04}"));
    }
    match sign {
        NUMERIC_NAN => return Ok(Numeric::NaN),
        NUMERIC_POSITIVE_INFINITY => return Ok(Numeric::PositiveInfinity),
        NUMERIC_NEGATIVE_INFINITY => return Ok(Numeric::NegativeInfinity),
        0 | NUMERIC_NEGATIVE if (0..=16_383).contains(&scale) => {}
        _ => return Err(malformed_binary_error(reader.ty)),
    }
    let digits = BigInt::parse_bytes(text.as_bytes(), 10).unwrap_or_default();
    let digits = if sign == NUMERIC_NEGATIVE { -digits } else { digits };
    // The number of fractional digits that the base-10,000 groups cover.
    let have = (count as i64 - 1 - weight) * 4;
    let number = if have < 0 {
        Numeric::new(digits * super::numeric::power_of_ten(have.unsigned_abs() as u32), 0)?
    } else {
        Numeric::Finite { digits, scale: have as u32 }
    };
    number.truncate(scale as i32)
}

fn decode_array(reader: &mut BinaryReader<'_>, element: &Type) -> Result<Value> {
    let dimension_count = usize::try_from(reader.read_int4()?).map_err(|_| malformed_binary_error(reader.ty))?;
    let _has_null = reader.read_int4()?;
    let oid = reader.read_int4()? as u32;
    if dimension_count > ARRAY_DIMENSIONS_MAX {
        return Err(malformed_binary_error(reader.ty));
    }
    if oid != element.oid() && element.user_defined().is_none() {
        return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, "wrong element type"));
    }
    let mut dimensions = Vec::new();
    let mut count = usize::from(dimension_count > 0);
    for _ in 0..dimension_count {
        let length = usize::try_from(reader.read_int4()?).map_err(|_| malformed_binary_error(reader.ty))?;
        let lower = reader.read_int4()?;
        lower.checked_add(length as i32).ok_or_else(|| malformed_binary_error(reader.ty))?;
        dimensions.push((length, lower));
        count = count.checked_mul(length).ok_or_else(|| malformed_binary_error(reader.ty))?;
    }
    // Reject an element count that the input cannot hold: each array element takes at least the four bytes of its
    // length.
    if count > reader.bytes.len() / 4 {
        return Err(malformed_binary_error(reader.ty));
    }
    let values = (0..count).map(|_| reader.read_length_prefixed(element)).collect::<Result<Vec<_>>>()?;
    if values.is_empty() {
        dimensions.clear();
    }
    Ok(Value::Array(Arc::new(Array { element: element.clone(), dimensions, values })))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn assert_round_trip(text: &str, ty: &Type) {
        let context = TextContext::utc();
        let value = decode_text(text, ty, &context).unwrap();
        let mut bytes = Vec::new();
        encode_binary(&value, ty, &mut bytes);
        let back = decode_binary(&bytes, ty).unwrap();
        assert_eq!(encode_text(&back, ty, &context), encode_text(&value, ty, &context), "{ty}");
        for cut in 0..bytes.len() {
            let _ = decode_binary(&bytes[..cut], ty);
        }
    }

    #[test]
    fn binary_format_round_trips() {
        for (ty, text) in [
            (Type::Numeric(None), "-12345.67800"),
            (Type::Numeric(None), "0.00"),
            (Type::Numeric(None), "100000000"),
            (Type::Numeric(None), "0.00001234"),
            (Type::Numeric(None), "NaN"),
            (Type::Numeric(None), "-Infinity"),
            (Type::Float8, "1.5"),
            (Type::Timestamptz(None), "2024-01-02 03:04:05.6+00"),
            (Type::Date, "2024-01-02"),
            (Type::Interval(None), "1 mon -2 days 03:00:00"),
            (Type::Uuid, "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11"),
            (Type::Jsonb, r#"{"a": [1, null]}"#),
            (Type::array_of(Type::Text), "{{a,NULL},{\"\",d}}"),
            (Type::Bytea, "\\x00ff"),
            (Type::Char(Some(4)), "ab"),
        ] {
            assert_round_trip(text, &ty);
        }
    }

    /// The expected bytes were recorded from PostgreSQL 15's `_send` functions.
    #[test]
    fn binary_format_matches_postgresql() {
        let context = TextContext::utc();
        for (ty, text, bytes) in [
            ("numeric", "12345.678", "0003000100000003000109291a7c"),
            ("numeric", "-0.0001", "0001ffff400000040001"),
            ("numeric", "0.00", "0000000000000002"),
            ("numeric", "100000000", "00010002000000000001"),
            ("numeric", "NaN", "00000000c0000000"),
            ("numeric", "99999999999999.9900", "00050003000000040063270f270f270f26ac"),
            ("int2", "-2", "fffe"),
            ("int4", "7", "00000007"),
            ("int8", "-9", "fffffffffffffff7"),
            ("float4", "1.5", "3fc00000"),
            ("float8", "-0.1", "bfb999999999999a"),
            ("bool", "t", "01"),
            ("text", "hé", "68c3a9"),
            ("bytea", r#"\x00ff"#, "00ff"),
            ("uuid", "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11", "a0eebc999c0b4ef8bb6d6bb9bd380a11"),
            ("timestamptz", "2024-01-02 03:04:05.6+00", "0002b0ec851f1b00"),
            ("timestamp", "infinity", "7fffffffffffffff"),
            ("date", "2024-01-02", "0000223f"),
            ("time", "10:20:30.5", "00000008ab1c58a0"),
            ("interval", "1 mon -2 days +03:00:00", "0000000283baec00fffffffe00000001"),
            ("jsonb", r#"{"a": [1, null]}"#, "017b2261223a205b312c206e756c6c5d7d"),
            ("oid", "4294967295", "ffffffff"),
            (
                "int4[]",
                "{1,NULL,3}",
                "00000001000000010000001700000003000000010000000400000001ffffffff0000000400000003",
            ),
            (
                "text[]",
                "{{a,b},{c,d}}",
                "000000020000000000000019000000020000000100000002000000010000000161000000016200000001630000000164",
            ),
            ("int2[]", "[0:1]={5,6}", "0000000100000000000000150000000200000000000000020005000000020006"),
            ("name", "abc", "616263"),
            ("inet", "10.1.2.3/8", "020800040a010203"),
            ("cidr", "2001:db8::/32", "0320011020010db8000000000000000000000000"),
            ("varbit", "1010000011", "0000000aa0c0"),
            ("timetz", "10:20:30.5-03:30", "00000008ab1c58a000003138"),
        ] {
            let ty = Type::by_name(ty).unwrap();
            let value = decode_text(text, &ty, &context).unwrap();
            let mut out = Vec::new();
            encode_binary(&value, &ty, &mut out);
            assert_eq!(hex::encode(&out), bytes, "{ty} {text}");
            let back = decode_binary(&out, &ty).unwrap();
            assert_eq!(encode_text(&back, &ty, &context), text, "{ty}");
        }
    }

    proptest! {
        #[test]
        fn decoding_arbitrary_bytes_never_panics(bytes in proptest::collection::vec(any::<u8>(), 0..40)) {
            for ty in Type::all() {
                let _ = decode_binary(&bytes, &ty);
                let _ = decode_binary(&bytes, &Type::array_of(ty));
            }
        }
    }

    #[test]
    fn rejects_invalid_addresses_offsets_and_bit_counts() {
        for (ty, bytes) in [
            (Type::Inet, "022100040a010203"),
            (Type::Inet, "030800040a010203"),
            (Type::Cidr, "020801040a010203"),
            (Type::Timetz(None), "000000000000000080000000"),
            (Type::Varbit(None), "00000009ff"),
        ] {
            assert!(decode_binary(&hex::decode(bytes).unwrap(), &ty).is_err(), "{ty} {bytes}");
        }
    }

    #[test]
    fn rejects_deeply_nested_records() {
        let levels = (0..200_000).rev().flat_map(|left| [1, Type::Record.oid(), 12 * left + 4]).chain([0]);
        let bytes: Vec<u8> = levels.flat_map(u32::to_be_bytes).collect();
        assert_eq!(decode_binary(&bytes, &Type::Record).unwrap_err().state, SqlState::FEATURE_NOT_SUPPORTED);
    }
}
