//! Functions on the bytes and bits of binary strings, and on sizes in bytes.

use super::arguments::{bytes_arg, int_arg, int4_value, invalid_parameter_error, overflow_error, text_arg};
use super::entry::{Call, Entry};
use super::string::{convert_from, convert_to};
use crate::datum::{Encoding, Numeric, Value, encode_binary};
use crate::error::{Result, SqlError, SqlState};

/// Returns the second argument as an index below `count`.
fn index_arg(a: &[Value], count: usize) -> Result<usize> {
    usize::try_from(int_arg(&a[1])).ok().filter(|at| *at < count).ok_or_else(|| {
        let message = format!("index {} out of valid range, 0..{}", int_arg(&a[1]), count as i64 - 1);
        SqlError::new(SqlState::ARRAY_SUBSCRIPT_ERROR, message)
    })
}

fn get_bit(a: &[Value], _: &Call<'_>) -> Result<Value> {
    let bytes = bytes_arg(&a[0]);
    index_arg(a, bytes.len() * 8).map(|at| Value::Int4(i32::from(bytes[at / 8] >> (at % 8) & 1)))
}

fn set_bit(a: &[Value], _: &Call<'_>) -> Result<Value> {
    let mut bytes = bytes_arg(&a[0]).to_vec();
    let at = index_arg(a, bytes.len() * 8)?;
    match int_arg(&a[2]) {
        0 => bytes[at / 8] &= !(1 << (at % 8)),
        1 => bytes[at / 8] |= 1 << (at % 8),
        _ => return Err(invalid_parameter_error("new bit must be 0 or 1")),
    }
    Ok(Value::bytes(bytes))
}

fn set_byte(a: &[Value], _: &Call<'_>) -> Result<Value> {
    let mut bytes = bytes_arg(&a[0]).to_vec();
    let at = index_arg(a, bytes.len())?;
    bytes[at] = int_arg(&a[2]) as u8;
    Ok(Value::bytes(bytes))
}

fn bit_count(a: &[Value], _: &Call<'_>) -> Result<Value> {
    Ok(Value::Int8(bytes_arg(&a[0]).iter().map(|byte| i64::from(byte.count_ones())).sum()))
}

fn trim(a: &[Value], start: bool, end: bool) -> Result<Value> {
    let (bytes, mut is_kept) = (bytes_arg(&a[0]), [true; 256]);
    bytes_arg(&a[1]).iter().for_each(|byte| is_kept[usize::from(*byte)] = false);
    let first = bytes.iter().position(|byte| !start || is_kept[usize::from(*byte)]);
    let last = bytes.iter().rposition(|byte| !end || is_kept[usize::from(*byte)]);
    Ok(Value::bytes(first.zip(last).map_or(&[][..], |(first, last)| &bytes[first..=last])))
}

fn position(a: &[Value], call: &Call<'_>) -> Result<Value> {
    let (bytes, part) = (bytes_arg(&a[0]), bytes_arg(&a[1]));
    for at in 0..=bytes.len() {
        call.context.check_cancel()?;
        if bytes[at..].starts_with(part) {
            return Ok(int4_value(at + 1));
        }
    }
    Ok(Value::Int4(0))
}

fn overlay(a: &[Value], _: &Call<'_>) -> Result<Value> {
    let (bytes, replacement, start) = (bytes_arg(&a[0]), bytes_arg(&a[1]), int_arg(&a[2]) - 1);
    if start < 0 {
        return Err(SqlError::new(SqlState::SUBSTRING_ERROR, "negative substring length not allowed"));
    }
    let offset = |at: i64| at.clamp(0, bytes.len() as i64) as usize;
    let end = start + a.get(3).map_or(replacement.len() as i64, int_arg);
    Ok(Value::bytes([&bytes[..offset(start)], replacement, &bytes[offset(end)..]].concat()))
}

fn length_in_encoding(a: &[Value], call: &Call<'_>) -> Result<Value> {
    Ok(int4_value(text_arg(&convert_from(a, call)?).chars().count()))
}

fn convert(a: &[Value], call: &Call<'_>) -> Result<Value> {
    convert_to(&[convert_from(a, call)?, a[2].clone()], call)
}

fn encoding_max_length(a: &[Value], _: &Call<'_>) -> Result<Value> {
    let bytes = |encoding: Encoding| Value::Int4(if encoding == Encoding::default() { 4 } else { 1 });
    Ok(Encoding::by_number(int_arg(&a[0])).map_or(Value::Null, bytes))
}

/// Implements `pg_column_size`: a type's fixed size, or else that of the value's binary format and a length field.
fn column_size(a: &[Value], call: &Call<'_>) -> Result<Value> {
    if call.types[0].length() > 0 {
        return Ok(Value::Int4(call.types[0].length().into()));
    }
    let mut bytes = Vec::new();
    encode_binary(&a[0], &call.types[0], &mut bytes);
    Ok(int4_value(bytes.len() + 4))
}

/// Implements `pg_size_bytes`, which reads a number with an optional unit.
fn size_bytes(a: &[Value], _: &Call<'_>) -> Result<Value> {
    let text = text_arg(&a[0]);
    let invalid = || invalid_parameter_error(format!("invalid size: \"{text}\""));
    let digits = text.trim().trim_end_matches(|c: char| c.is_ascii_alphabetic());
    let power = match text.trim()[digits.len()..].to_ascii_lowercase().as_str() {
        "" => 0,
        unit => ["bytes", "kb", "mb", "gb", "tb", "pb"].iter().position(|it| *it == unit).ok_or_else(invalid)?,
    };
    let size = Numeric::parse(digits)?.ok_or_else(invalid)?.multiply(&Numeric::from(1i64 << (10 * power)))?;
    size.to_i64().map(Value::Int8).ok_or_else(|| overflow_error("bigint"))
}

pub(super) const VERSION_6_FUNCTIONS: &[Entry] = &[
    Entry::scalar("get_bit", "bytea int8", "int4", get_bit),
    Entry::scalar("set_bit", "bytea int8 int4", "bytea", set_bit),
    Entry::scalar("set_byte", "bytea int4 int4", "bytea", set_byte),
    Entry::scalar("bit_count", "bytea", "int8", bit_count),
    Entry::scalar("bit_length", "bytea", "int4", |a, _| Ok(int4_value(bytes_arg(&a[0]).len() * 8))),
    Entry::scalar("btrim", "bytea bytea", "bytea", |a, _| trim(a, true, true)),
    Entry::scalar("ltrim", "bytea bytea", "bytea", |a, _| trim(a, true, false)),
    Entry::scalar("rtrim", "bytea bytea", "bytea", |a, _| trim(a, false, true)),
    Entry::scalar("position", "bytea bytea", "int4", position),
    Entry::scalar("overlay", "bytea bytea int4", "bytea", overlay),
    Entry::scalar("overlay", "bytea bytea int4 int4", "bytea", overlay),
    Entry::scalar("length", "bytea name", "int4", length_in_encoding).stable(),
    Entry::scalar("convert", "bytea name name", "bytea", convert).stable(),
    Entry::scalar("pg_encoding_max_length", "int4", "int4", encoding_max_length),
    Entry::scalar("pg_column_size", "any", "int4", column_size).stable(),
    Entry::scalar("pg_size_bytes", "text", "int8", size_bytes),
];
