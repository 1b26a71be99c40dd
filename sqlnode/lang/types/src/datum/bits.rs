//! The types `bit` and `varbit`. A value is a [`Value::Bytea`] whose bytes sort like the bit string.
//!
//! ```text
//!   bits   := { group 33 } group count        count is the number of bits used in the last group
//!   group  := 32 bits, filled up with zeros
//! ```

use super::size_limits::check_result_size;
use super::{Type, Value};
use crate::error::{Result, SqlError, SqlState};

const GROUP_BITS: usize = 32;
const GROUP_BYTES: usize = GROUP_BITS / 8;
/// The count of a group that another one follows.
const CONTINUED: u8 = GROUP_BITS as u8 + 1;

/// Packs bits into bytes, the first into the highest bit.
pub(super) fn pack(bits: &[bool]) -> impl Iterator<Item = u8> {
    bits.chunks(8).map(|byte| byte.iter().enumerate().fold(0, |all, (at, bit)| all | u8::from(*bit) << (7 - at)))
}

pub(super) fn unpack(bytes: &[u8]) -> impl Iterator<Item = bool> {
    bytes.iter().flat_map(|byte| (0..8).rev().map(move |at| byte >> at & 1 == 1))
}

/// Appends the sortable form of a bit string, which shows where it ends.
pub(super) fn write_sortable(mut bits: &[bool], out: &mut Vec<u8>) {
    loop {
        let group;
        (group, bits) = bits.split_at(bits.len().min(GROUP_BITS));
        out.extend(pack(group).chain([0; GROUP_BYTES]).take(GROUP_BYTES));
        if bits.is_empty() {
            return out.push(group.len() as u8);
        }
        out.push(CONTINUED);
    }
}

pub(crate) fn bits_value(bits: &[bool]) -> Value {
    let mut bytes = Vec::new();
    write_sortable(bits, &mut bytes);
    Value::Bytea(bytes.into())
}

pub(crate) fn bits_of(value: &Value) -> Vec<bool> {
    let Value::Bytea(bytes) = value else { return Vec::new() };
    rockpool_budget::make_room(bytes.len() * 8);
    let groups = bytes.chunks_exact(GROUP_BYTES + 1);
    groups.flat_map(|group| unpack(&group[..GROUP_BYTES]).take(group[GROUP_BYTES].into())).collect()
}

pub(super) fn print(value: &Value) -> String {
    bits_of(value).into_iter().map(|bit| if bit { '1' } else { '0' }).collect()
}

/// Parses binary digits, which may follow a `B`, or hexadecimal digits after an `X`.
pub(super) fn parse(text: &str) -> Result<Vec<bool>> {
    let (digits, width, name) = match text.strip_prefix(['x', 'X']) {
        Some(digits) => (digits, 4, "hexadecimal"),
        None => (text.strip_prefix(['b', 'B']).unwrap_or(text), 1, "binary"),
    };
    check_result_size(digits.len() * width)?;
    let mut bits = Vec::new();
    for c in digits.chars() {
        let invalid =
            || SqlError::new(SqlState::INVALID_TEXT_REPRESENTATION, format!("\"{c}\" is not a valid {name} digit"));
        let digit = c.to_digit(1 << width).ok_or_else(invalid)?;
        bits.extend((0..width).rev().map(|at| digit >> at & 1 == 1));
    }
    Ok(bits)
}

/// Applies a type's length. Only an explicit cast cuts or pads.
pub(super) fn fit(mut bits: Vec<bool>, ty: &Type, is_explicit: bool) -> Result<Value> {
    let length = match ty {
        Type::Bit(Some(length)) => *length as usize,
        Type::Varbit(Some(length)) => bits.len().min(*length as usize),
        _ => bits.len(),
    };
    if length != bits.len() && !is_explicit {
        return Err(match ty {
            Type::Bit(_) => {
                let message = format!("bit string length {} does not match type {ty}", bits.len());
                SqlError::new(SqlState::STRING_DATA_LENGTH_MISMATCH, message)
            }
            _ => SqlError::new(SqlState::STRING_DATA_RIGHT_TRUNCATION, format!("bit string too long for type {ty}")),
        });
    }
    check_result_size(length)?;
    bits.resize(length, false);
    Ok(bits_value(&bits))
}

/// Returns the lowest bits of an integer, with its sign repeated if there are too few.
pub(super) fn from_integer(number: i64, length: u32) -> Result<Value> {
    check_result_size(length as usize)?;
    Ok(bits_value(&(0..length).rev().map(|at| number >> at.min(63) & 1 == 1).collect::<Vec<_>>()))
}

/// Reads at most `width` bits as an integer.
pub(super) fn to_integer(value: &Value, width: usize) -> Option<i64> {
    let bits = bits_of(value);
    (bits.len() <= width).then(|| bits.iter().fold(0, |number, bit| number << 1 | i64::from(*bit)))
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn values_round_trip_and_sort_like_their_bits(
            shared in vec(prop::bool::weighted(0.1), 0..70),
            ends in [vec(any::<bool>(), 0..3), vec(any::<bool>(), 0..3)],
        ) {
            let [a, b] = ends.map(|end| [shared.clone(), end].concat());
            prop_assert_eq!(bits_value(&a).cmp(&bits_value(&b)), a.cmp(&b));
            prop_assert_eq!(bits_of(&bits_value(&a)), a);
        }
    }
}
