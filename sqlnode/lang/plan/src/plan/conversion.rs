//! Classifies the casts on an indexed column through which a comparison can still use the index.
//!
//! `int_column = 5::bigint` casts the column to bigint, while the index stores integers. Because the cast preserves
//! order, the integers that satisfy the comparison are contiguous. `exec::cast_ranges` computes that range once the
//! value is known. Casting the value back would be wrong: 5.5 equals no integer but is above 5, and several bigints
//! become 2^53 as floats.

use rockpool_types::Type;

/// How a cast applied to a column affects the order of its values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Conversion {
    /// The cast preserves the value and so its order: `varchar` to `text`.
    Same,
    /// The cast preserves order, and the column's type is enumerable: `integer` to `numeric`, `date` to `timestamp`.
    Ordered,
    /// Integer to OID: negative values wrap around and sort after all others.
    Wrapped,
    /// `numeric` to float: values round to the nearest float.
    Rounded,
    /// String to `char`, which ignores trailing spaces. Equal values need not be adjacent: bytewise, `'a'` < `'a\t'` <
    /// `'a '`.
    Trimmed,
    /// `timestamp` to `timestamptz`: local times skipped by a clock change map to later instants, which breaks the
    /// order.
    Zoned,
}

/// The number of characters that always fit in the 63 bytes of a `name`.
const NAME_TYPE_SAFE_CHARS: u32 = 15;

fn is_integer(ty: &Type) -> bool {
    matches!(ty, Type::Int2 | Type::Int4 | Type::Int8)
}

fn is_float(ty: &Type) -> bool {
    matches!(ty, Type::Float4 | Type::Float8)
}

impl Conversion {
    /// Classifies the cast from a column's type to the compared type. Returns `None` if it prevents index use.
    pub fn classify_cast(column: &Type, compared: &Type) -> Option<Conversion> {
        use Type::{Char, Date, Float4, Float8, Int2, Int4, Int8, Interval, Name, Numeric, Oid};
        use Type::{Text, Time, Timestamp, Timestamptz, Varchar};
        if column == compared {
            return Some(Conversion::Same);
        }
        // A cast to a type with a modifier truncates or rounds, so it prevents index use.
        if *compared != compared.base() {
            return None;
        }
        if column.same_base(compared) {
            return Some(Conversion::Same);
        }
        Some(match (column, compared) {
            (Varchar(_) | Char(_) | Name | Text, Text | Varchar(None)) => Conversion::Same,
            // String types with such a small maximum length are never truncated by the cast to `name`.
            (Varchar(Some(length)) | Char(Some(length)), Name) if *length <= NAME_TYPE_SAFE_CHARS => Conversion::Same,
            (Type::Cidr, Type::Inet) | (Type::Bit(_), Type::Varbit(None)) | (Type::Varbit(_), Type::Bit(None)) => {
                Conversion::Same
            }
            (Type::Derived(_), Type::Record) => Conversion::Same,
            (Varchar(_) | Text, Char(None)) => Conversion::Trimmed,
            (Int2, Int4 | Int8) | (Int4, Int8) | (Float4, Float8) => Conversion::Ordered,
            (column, Numeric(None)) if is_integer(column) => Conversion::Ordered,
            (column, float) if is_integer(column) && is_float(float) => Conversion::Ordered,
            (Numeric(_), float) if is_float(float) => Conversion::Rounded,
            (column, oid) if is_integer(column) && oid.is_oid() => Conversion::Wrapped,
            (column, oid) if column.is_oid() && oid.is_oid() => Conversion::Same,
            (Oid, Int8) => Conversion::Ordered,
            (Date, Timestamp(None) | Timestamptz(None)) | (Timestamp(_), Date) => Conversion::Ordered,
            (Timestamp(_), Timestamptz(None)) => Conversion::Zoned,
            (Time(_), Interval(None)) => Conversion::Ordered,
            _ => return None,
        })
    }

    /// Returns true if the key ranges match the comparison exactly, rather than a superset that needs a recheck.
    pub fn is_exact(self) -> bool {
        matches!(self, Conversion::Same | Conversion::Ordered | Conversion::Wrapped)
    }

    /// Returns true if the cast is injective: no two column values map to the same result.
    pub fn is_one_to_one(self, column: &Type, compared: &Type) -> bool {
        use Type::{Date, Float4, Float8, Int4, Int8, Timestamp, Timestamptz};
        match self {
            Conversion::Same | Conversion::Wrapped => true,
            Conversion::Ordered => !matches!(
                (column, compared),
                (Int8, Float4 | Float8) | (Int4, Float4) | (Date, Timestamptz(_)) | (Timestamp(_), Date)
            ),
            Conversion::Rounded | Conversion::Trimmed | Conversion::Zoned => false,
        }
    }
}
