//! Translates a comparison on a cast column into ranges of the column's own type, so that an index can be used.
//!
//! The ranges are computed with the comparison's own cast and ordering, so they can't disagree with a filter. For an
//! order-preserving cast, binary search finds the exact bounds. Otherwise the ranges are a superset, and the comparison
//! is rechecked on each row.

use std::cmp::Ordering;
use std::ops::Bound::{self, Excluded, Included, Unbounded};

use num_bigint::BigInt;
use rockpool_plan::{CompareOp, ComparisonCast, Conversion};
use rockpool_types::calendar::{Zone, is_finite};
use rockpool_types::{CastContext, DAY_MICROS, EvalContext, Numeric, SECOND_MICROS, Type, Value, cast};

/// A range of non-NULL values, as a lower and an upper bound.
pub(super) type ValueRange = (Bound<Value>, Bound<Value>);

/// Returns the unordered ranges of column values `x` for which `cast(x) op value` holds. `value` must not be NULL.
pub(super) fn matching_ranges(
    op: CompareOp,
    value: &Value,
    column: &Type,
    compared: &ComparisonCast,
    context: &EvalContext<'_>,
) -> Vec<ValueRange> {
    match (compared.conversion, value) {
        (Conversion::Same, Value::Text(text)) if matches!(column, Type::Char(_)) => {
            let trimmed = if matches!(compared.ty, Type::Char(_)) { text.trim_end_matches(' ') } else { text };
            ranges_without_cast(op, Value::text(trimmed))
        }
        (Conversion::Same, value) => ranges_without_cast(op, value.clone()),
        (Conversion::Ordered | Conversion::Wrapped, value) => monotonic_ranges(column, compared.conversion)
            .into_iter()
            .filter_map(|piece| bisect_matching_ranges(op, value, column, &compared.ty, piece, context))
            .collect(),
        (Conversion::Rounded, value) => float_rounding_range(op, value).into_iter().collect(),
        (Conversion::Trimmed, value) => vec![space_padded_range(op, value.as_str().unwrap_or_default())],
        (Conversion::Zoned, Value::Timestamptz(moment)) => {
            vec![local_time_range(op, *moment, &Zone::session(context.time_zone))]
        }
        (Conversion::Zoned, _) => vec![(Unbounded, Unbounded)],
    }
}

/// Returns the ranges that satisfy a comparison with a value of the column's own type.
fn ranges_without_cast(op: CompareOp, value: Value) -> Vec<ValueRange> {
    vec![match op {
        CompareOp::Eq => (Included(value.clone()), Included(value)),
        CompareOp::Lt => (Unbounded, Excluded(value)),
        CompareOp::LtEq => (Unbounded, Included(value)),
        CompareOp::Gt => (Excluded(value), Unbounded),
        CompareOp::GtEq => (Included(value), Unbounded),
        CompareOp::NotEq => return vec![(Unbounded, Excluded(value.clone())), (Excluded(value), Unbounded)],
    }]
}

const FLOAT4_NAN_ORDINAL: i64 = 0x7f80_0001;
const FLOAT8_NAN_ORDINAL: i64 = 0x7ff0_0000_0000_0001;

/// Returns the ranges of ordinals over which the cast preserves order. Ordinals number a type's values in sort order.
fn monotonic_ranges(column: &Type, conversion: Conversion) -> Vec<(i64, i64)> {
    let (low, high) = match column {
        Type::Int2 => (i64::from(i16::MIN), i64::from(i16::MAX)),
        Type::Int4 | Type::Date => (i64::from(i32::MIN), i64::from(i32::MAX)),
        Type::Oid => (0, i64::from(u32::MAX)),
        Type::Time(_) => (0, DAY_MICROS),
        Type::Float4 => (-(FLOAT4_NAN_ORDINAL - 1), FLOAT4_NAN_ORDINAL),
        // The ordinals of `bigint` and `timestamp` span the full `i64` range.
        _ => (i64::MIN, i64::MAX),
    };
    match (conversion, column) {
        (Conversion::Wrapped, Type::Int8) => vec![(0, i64::from(u32::MAX))],
        (Conversion::Wrapped, _) => vec![(low, -1), (0, high)],
        _ => vec![(low, high)],
    }
}

/// Returns the value of a type at an ordinal, which is the value's number in the type's sort order.
fn value_at_ordinal(column: &Type, number: i64) -> Value {
    match column {
        Type::Int2 => Value::Int2(number as i16),
        Type::Int4 => Value::Int4(number as i32),
        Type::Date => Value::Date(number as i32),
        Type::Oid => Value::Oid(number as u32),
        Type::Time(_) => Value::Time(number),
        Type::Timestamp(_) => Value::Timestamp(number),
        Type::Float4 if number == FLOAT4_NAN_ORDINAL => Value::Float4(f32::NAN),
        Type::Float4 => {
            let magnitude = f32::from_bits(number.unsigned_abs() as u32);
            Value::Float4(if number < 0 { -magnitude } else { magnitude })
        }
        _ => Value::Int8(number),
    }
}

/// Estimates a value's ordinal (its number in the type's sort order). A good estimate avoids a binary search.
fn guess_ordinal(column: &Type, value: &Value) -> Option<i64> {
    match (column, value) {
        (Type::Date, Value::Timestamp(t) | Value::Timestamptz(t)) => Some(t.div_euclid(DAY_MICROS)),
        (Type::Int2 | Type::Int4 | Type::Int8 | Type::Oid, value) => match value {
            Value::Float4(value) => Some(value.floor() as i64),
            Value::Float8(value) => Some(value.floor() as i64),
            Value::Numeric(value) => value.floor().ok()?.to_i64(),
            other => other.as_i64(),
        },
        _ => None,
    }
}

/// Casts the column value at an ordinal (its number in sort order), and compares the result with `value`.
fn compare_at_ordinal(
    number: i64,
    value: &Value,
    column: &Type,
    compared: &Type,
    context: &EvalContext<'_>,
) -> Ordering {
    match cast(&value_at_ordinal(column, number), column, compared, CastContext::Implicit, context) {
        Ok(converted) => converted.cmp(value),
        // A date outside the timestamp range still sorts between the two infinities.
        Err(_) => {
            let infinite = matches!(value, Value::Timestamp(t) | Value::Timestamptz(t) if !is_finite(*t));
            let above = matches!(value, Value::Timestamp(t) | Value::Timestamptz(t) if *t > 0);
            match (number < 0, infinite) {
                (true, false) => Ordering::Less,
                (false, false) => Ordering::Greater,
                (_, true) if above => Ordering::Less,
                (_, true) => Ordering::Greater,
            }
        }
    }
}

fn bisect_matching_ranges(
    op: CompareOp,
    value: &Value,
    column: &Type,
    compared: &Type,
    (low, high): (i64, i64),
    context: &EvalContext<'_>,
) -> Option<ValueRange> {
    let order = |number: i64| compare_at_ordinal(number, value, column, compared, context);
    // Binary search for the first ordinal at which a monotonic predicate holds, or one past the end if none does.
    let first = |holds: &dyn Fn(i64) -> bool| -> i128 {
        let (mut below, mut above) = (i128::from(low), i128::from(high) + 1);
        while below < above {
            let middle = (below + above).div_euclid(2);
            match holds(middle as i64) {
                true => above = middle,
                false => below = middle + 1,
            }
        }
        below
    };
    let near = guess_ordinal(column, value).filter(|near| (low..high).contains(near) && *near > low);
    let (equal, above) = match near.map(|near| (near, order(near - 1), order(near), order(near + 1))) {
        Some((near, Ordering::Less, Ordering::Equal, Ordering::Greater)) => (i128::from(near), i128::from(near) + 1),
        Some((near, _, Ordering::Less, Ordering::Greater)) => (i128::from(near) + 1, i128::from(near) + 1),
        _ => (first(&|number| order(number).is_ge()), first(&|number| order(number).is_gt())),
    };
    let (low, high) = (i128::from(low), i128::from(high));
    let (from, to) = match op {
        CompareOp::Eq => (equal, above - 1),
        CompareOp::Lt => (low, equal - 1),
        CompareOp::LtEq => (low, above - 1),
        CompareOp::Gt => (above, high),
        CompareOp::GtEq => (equal, high),
        CompareOp::NotEq => (low, high),
    };
    (from <= to)
        .then(|| (Included(value_at_ordinal(column, from as i64)), Included(value_at_ordinal(column, to as i64))))
}

/// Returns a float's ordinal in sort order, with NaN last.
fn float8_ordinal(value: f64) -> i64 {
    if value.is_nan() {
        return FLOAT8_NAN_ORDINAL;
    }
    let magnitude = (value.to_bits() & (u64::MAX >> 1)) as i64;
    if value.is_sign_negative() { -magnitude } else { magnitude }
}

fn float4_ordinal(value: f32) -> i64 {
    if value.is_nan() {
        return FLOAT4_NAN_ORDINAL;
    }
    let magnitude = i64::from(value.to_bits() & (u32::MAX >> 1));
    if value.is_sign_negative() { -magnitude } else { magnitude }
}

fn float8_at_ordinal(number: i64) -> f64 {
    if number == FLOAT8_NAN_ORDINAL {
        return f64::NAN;
    }
    let magnitude = f64::from_bits(number.unsigned_abs());
    if number < 0 { -magnitude } else { magnitude }
}

/// Converts a float to `numeric` exactly, whereas a cast would round.
fn exact_numeric(value: f64) -> Value {
    Value::Numeric(match value {
        value if value.is_nan() => Numeric::NaN,
        value if value.is_infinite() && value > 0.0 => Numeric::PositiveInfinity,
        value if value.is_infinite() => Numeric::NegativeInfinity,
        value => {
            let bits = value.to_bits();
            let fraction = (bits & ((1 << 52) - 1)) as i64;
            let (mantissa, exponent) = match (bits >> 52 & 0x7ff) as i32 {
                0 => (fraction, -1074),
                exponent => (fraction | 1 << 52, exponent - 1075),
            };
            let mantissa = BigInt::from(if value < 0.0 { -mantissa } else { mantissa });
            let power = exponent.unsigned_abs();
            match exponent < 0 {
                true => Numeric::Finite { digits: mantissa * BigInt::from(5u8).pow(power), scale: power },
                false => Numeric::Finite { digits: mantissa << power, scale: 0 },
            }
        }
    })
}

/// Returns a range that covers the `numeric` values satisfying a comparison with a float. Every decimal that rounds to
/// that float lies between the two adjacent floats.
fn float_rounding_range(op: CompareOp, value: &Value) -> Option<ValueRange> {
    let (own, before, after) = match value {
        Value::Float8(value) => {
            let number = float8_ordinal(*value);
            let before = (number > -(FLOAT8_NAN_ORDINAL - 1)).then(|| float8_at_ordinal(number - 1));
            (*value, before, (number < FLOAT8_NAN_ORDINAL).then(|| float8_at_ordinal(number + 1)))
        }
        Value::Float4(value) => {
            let number = float4_ordinal(*value);
            let at = |number: i64| match value_at_ordinal(&Type::Float4, number) {
                Value::Float4(value) => f64::from(value),
                _ => f64::NAN,
            };
            let before = (number > -(FLOAT4_NAN_ORDINAL - 1)).then(|| at(number - 1));
            (f64::from(*value), before, (number < FLOAT4_NAN_ORDINAL).then(|| at(number + 1)))
        }
        _ => return Some((Unbounded, Unbounded)),
    };
    let outside = |neighbour: Option<f64>| neighbour.map_or(Unbounded, |value| Excluded(exact_numeric(value)));
    Some(match op {
        CompareOp::Eq => (outside(before), outside(after)),
        CompareOp::Lt => (Unbounded, Excluded(exact_numeric(own))),
        CompareOp::LtEq => (Unbounded, outside(after)),
        CompareOp::Gt => (Excluded(exact_numeric(own)), Unbounded),
        CompareOp::GtEq => (outside(before), Unbounded),
        CompareOp::NotEq => (Unbounded, Unbounded),
    })
}

/// Returns a range that covers the strings satisfying a comparison that ignores trailing spaces.
fn space_padded_range(op: CompareOp, text: &str) -> ValueRange {
    let text = text.trim_end_matches(' ');
    // Appending `!`, the character after space, gives a bound that sorts just after `text` with any number of trailing
    // spaces.
    let behind = |text: &str| format!("{text}!");
    // If the text contains a control character, the part before that character can sort after the whole text once it is
    // padded with spaces.
    let shorter = text.char_indices().filter(|(_, c)| *c < ' ').map(|(at, _)| behind(&text[..at]));
    let top = shorter.chain([behind(text)]).max().unwrap_or_default();
    let own = || Value::text(text);
    match op {
        CompareOp::Eq => (Included(own()), Excluded(Value::text(behind(text)))),
        CompareOp::Lt | CompareOp::LtEq => (Unbounded, Excluded(Value::text(top))),
        CompareOp::Gt | CompareOp::GtEq => (Included(own()), Unbounded),
        CompareOp::NotEq => (Unbounded, Unbounded),
    }
}

/// Hours on each side of an instant to search for UTC offsets and clock changes that can affect its local time.
const ZONE_SEARCH_WINDOW_HOURS: i64 = 44;

/// Returns a range that covers the local timestamps satisfying a comparison with an instant, under every UTC offset in
/// effect near that instant.
fn local_time_range(op: CompareOp, moment: i64, zone: &Zone) -> ValueRange {
    if !is_finite(moment) {
        let own = || Value::Timestamp(moment);
        return match op {
            CompareOp::Eq => (Included(own()), Included(own())),
            CompareOp::Lt => (Unbounded, Excluded(own())),
            CompareOp::LtEq => (Unbounded, Included(own())),
            CompareOp::Gt => (Excluded(own()), Unbounded),
            CompareOp::GtEq => (Included(own()), Unbounded),
            CompareOp::NotEq => (Unbounded, Unbounded),
        };
    }
    let hour = 3600 * SECOND_MICROS;
    let offsets = (-ZONE_SEARCH_WINDOW_HOURS..=ZONE_SEARCH_WINDOW_HOURS)
        .step_by(2)
        .map(|hours| zone.offset_at(moment.saturating_add(hours * hour)));
    let (least, most) = offsets.fold((i32::MAX, i32::MIN), |(least, most), it| (least.min(it), most.max(it)));
    let local = |offset: i32| Value::Timestamp(moment.saturating_add(i64::from(offset) * SECOND_MICROS));
    match op {
        CompareOp::Eq => (Included(local(least)), Included(local(most))),
        CompareOp::Lt | CompareOp::LtEq => (Unbounded, Included(local(most))),
        CompareOp::Gt | CompareOp::GtEq => (Included(local(least)), Unbounded),
        CompareOp::NotEq => (Unbounded, Unbounded),
    }
}
