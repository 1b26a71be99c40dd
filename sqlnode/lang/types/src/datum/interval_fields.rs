//! The fields of an interval type, as in `interval day to second(3)`.
//!
//! They share the byte of [`Type::Interval`] with the precision: the precision is in its low three bits, where 7 means
//! none, and the number of the fields' entry in [`RESTRICTIONS`], counted from 1, is above them.

use super::Type;
use super::interval::FieldRange;

const PRECISION_BITS: u8 = 3;
const NO_PRECISION: u8 = 7;
const ALL_FIELDS_MASK: i32 = 0x7fff;

/// Each restriction, with its mask in PostgreSQL's type modifier.
const RESTRICTIONS: [(&str, i32); 13] = [
    ("year", 0x4),
    ("month", 0x2),
    ("day", 0x8),
    ("hour", 0x400),
    ("minute", 0x800),
    ("second", 0x1000),
    ("year to month", 0x6),
    ("day to hour", 0x408),
    ("day to minute", 0xc08),
    ("day to second", 0x1c08),
    ("hour to minute", 0xc00),
    ("hour to second", 0x1c00),
    ("minute to second", 0x1800),
];

fn pack(restriction: Option<usize>, digits: Option<u8>) -> Type {
    let digits = digits.map(|digits| digits.min(6));
    Type::Interval(restriction.map(|at| ((at as u8 + 1) << PRECISION_BITS) | digits.unwrap_or(NO_PRECISION)).or(digits))
}

fn restriction(modifier: u8) -> Option<(&'static str, i32)> {
    RESTRICTIONS.get(usize::from(modifier >> PRECISION_BITS).checked_sub(1)?).copied()
}

pub(super) fn precision(modifier: u8) -> Option<u8> {
    Some(modifier & NO_PRECISION).filter(|digits| *digits != NO_PRECISION)
}

pub(super) fn to_typmod(modifier: u8) -> i32 {
    (restriction(modifier).map_or(ALL_FIELDS_MASK, |(_, mask)| mask) << 16)
        | precision(modifier).map_or(0xffff, i32::from)
}

pub(super) fn from_typmod(typmod: i32) -> Type {
    pack(RESTRICTIONS.iter().position(|(_, mask)| *mask == typmod >> 16), u8::try_from(typmod & 0xffff).ok())
}

impl Type {
    /// Returns the interval type with some fields, such as `day to second`, if SQL allows that combination.
    pub fn interval_with_fields(fields: &str, digits: Option<u8>) -> Option<Type> {
        let at = RESTRICTIONS.iter().position(|(name, _)| name.eq_ignore_ascii_case(fields))?;
        (digits.is_none() || RESTRICTIONS[at].0.ends_with("second")).then(|| pack(Some(at), digits))
    }

    /// Returns the fields to which an interval type is restricted.
    pub fn interval_fields(&self) -> Option<&'static str> {
        let Type::Interval(Some(modifier)) = self else { return None };
        restriction(*modifier).map(|(name, _)| name)
    }

    pub(super) fn field_range(&self) -> FieldRange {
        let ends = self.interval_fields().map(|name| name.split_once(" to ").unwrap_or((name, name)));
        ends.and_then(|(first, last)| FieldRange::named(first, last)).unwrap_or(FieldRange::UNRESTRICTED)
    }
}
