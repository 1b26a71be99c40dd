//! The binary wire formats of enums, domains, composite types, ranges and multiranges.

use super::binary::{BinaryReader, encode_length_prefixed, malformed_binary_error, read_binary, write_binary};
use super::range::{Bound, RANGE_MEMORY_BYTES, Range, normalize, range_value, ranges_of, value_of_ranges};
use super::size_limits::SizeCounter;
use super::{CompositeFields, Type, TypeKind, Value, decode_text, encode_text};
use crate::context::TextContext;
use crate::error::{Result, SqlError, SqlState};

// The flags in the first byte of a range.
const EMPTY: u8 = 1;
const INCLUDES_LOWER: u8 = 2;
const INCLUDES_UPPER: u8 = 4;
const NO_LOWER: u8 = 8;
const NO_UPPER: u8 = 16;

pub(super) fn write_derived(value: &Value, ty: &Type, context: &TextContext<'_>, out: &mut Vec<u8>) -> Result<()> {
    match ty.kind() {
        Some(TypeKind::Enum(_)) => {
            write_binary(&Value::text(encode_text(value, ty, context)), &Type::Text, context, out)
        }
        Some(TypeKind::Base(base)) => {
            base.write_binary(value, out);
            Ok(())
        }
        Some(TypeKind::Domain(base)) => write_binary(value, base, context, out),
        Some(TypeKind::Range(subtype)) => write_range(Range::of(value), subtype, context, out),
        Some(TypeKind::Multirange(range_type)) => {
            let ranges = ranges_of(value, ty);
            out.extend((ranges.len() as u32).to_be_bytes());
            ranges
                .chunks(1)
                .try_for_each(|one| encode_length_prefixed(&value_of_ranges(one, range_type), range_type, context, out))
        }
        _ => write_binary(value, &Type::Record, context, out),
    }
}

fn write_range(range: Option<Range>, subtype: &Type, context: &TextContext<'_>, out: &mut Vec<u8>) -> Result<()> {
    let Some(range) = range else {
        out.push(EMPTY);
        return Ok(());
    };
    let (lower, upper) = (range.lower.value(), range.upper.value());
    let flags = [
        (range.includes_lower(), INCLUDES_LOWER),
        (range.includes_upper(), INCLUDES_UPPER),
        (lower.is_null(), NO_LOWER),
        (upper.is_null(), NO_UPPER),
    ];
    out.push(flags.into_iter().filter_map(|(is_set, flag)| is_set.then_some(flag)).sum());
    let mut bounds = [lower, upper].into_iter().filter(|bound| !bound.is_null());
    bounds.try_for_each(|bound| encode_length_prefixed(bound, subtype, context, out))
}

pub(super) fn read_derived(reader: &mut BinaryReader<'_>, ty: &Type, context: &TextContext<'_>) -> Result<Value> {
    match ty.kind() {
        Some(TypeKind::Base(base)) => base.read_binary(reader.take_rest(), context),
        Some(TypeKind::Domain(base)) => read_binary(reader.take_rest(), base, context),
        Some(TypeKind::Composite(fields)) => read_composite(reader, fields),
        Some(TypeKind::Range(subtype)) => Ok(range_value(read_range(reader, subtype)?.as_ref(), subtype)),
        Some(TypeKind::Multirange(range_type)) => {
            let count = usize::try_from(reader.read_int4()?).map_err(|_| malformed_binary_error(ty))?;
            SizeCounter::default().add(count.saturating_mul(RANGE_MEMORY_BYTES))?;
            let mut ranges = Vec::new();
            for _ in 0..count {
                ranges.extend(Range::of(&read_non_null(reader, range_type)?));
            }
            Ok(value_of_ranges(&normalize(ranges), ty))
        }
        _ => decode_text(&reader.read_rest_as_text()?, ty, context),
    }
}

fn read_non_null(reader: &mut BinaryReader<'_>, ty: &Type) -> Result<Value> {
    Some(reader.read_length_prefixed(ty)?).filter(|value| !value.is_null()).ok_or_else(|| malformed_binary_error(ty))
}

fn read_range(reader: &mut BinaryReader<'_>, subtype: &Type) -> Result<Option<Range>> {
    let [flags] = reader.take_array()?;
    if flags & EMPTY != 0 {
        return Ok(None);
    }
    let mut bound = |absent: u8| if flags & absent == 0 { read_non_null(reader, subtype) } else { Ok(Value::Null) };
    let lower = Bound::lower(bound(NO_LOWER)?, flags & INCLUDES_LOWER != 0);
    Range::new(lower, Bound::upper(bound(NO_UPPER)?, flags & INCLUDES_UPPER != 0))
}

fn read_composite(reader: &mut BinaryReader<'_>, fields: &CompositeFields) -> Result<Value> {
    let mismatch = |message: String| Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message));
    let (count, expected) = (reader.read_int4()?, fields.types().len());
    if usize::try_from(count) != Ok(expected) {
        return mismatch(format!("wrong number of columns: {count}, expected {expected}"));
    }
    let mut values = Vec::with_capacity(expected);
    for ty in fields.types() {
        let oid = reader.read_int4()? as u32;
        // The OID of a user-defined type differs between databases, and the data may come from another.
        if oid != ty.oid() && ty.user_defined().is_none() {
            return mismatch(format!("binary data has type {oid} instead of {ty} in field {}", values.len() + 1));
        }
        values.push(reader.read_length_prefixed(ty)?);
    }
    Ok(fields.value(values))
}
