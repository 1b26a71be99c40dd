//! Ranges and multiranges, and their representation as records that sort in PostgreSQL's order.
//!
//! ```text
//!   range       (0 empty | 1 no lower bound | 2, lower bound, is it excluded, upper bound or NULL, is it included)
//!   multirange  (range, ..., the empty range)
//! ```

use std::sync::Arc;

use super::calendar::check_date_range;
use super::text::out_of_range;
use super::{Record, Type, TypeKind, Value};
use crate::error::{Result, SqlError, SqlState};

/// The approximate memory of one range in a multirange.
pub(super) const RANGE_MEMORY_BYTES: usize = 6 * size_of::<(Type, Value)>();

/// A bound as a place between values. Lower and upper bounds then compare alike.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Bound {
    BelowAll,
    /// Just below a value, or just above it.
    Beside {
        value: Value,
        above: bool,
    },
    AboveAll,
}

impl Bound {
    /// NULL means that there is no bound.
    pub(crate) fn lower(value: Value, included: bool) -> Bound {
        if value.is_null() { Bound::BelowAll } else { Bound::Beside { value, above: !included } }
    }

    pub(crate) fn upper(value: Value, included: bool) -> Bound {
        if value.is_null() { Bound::AboveAll } else { Bound::Beside { value, above: included } }
    }

    pub(crate) fn value(&self) -> &Value {
        match self {
            Bound::Beside { value, .. } => value,
            _ => &Value::Null,
        }
    }

    /// In a discrete type, the place above a value is the place below the next.
    fn canonical(self) -> Result<Bound> {
        let Bound::Beside { value, above: true } = &self else { return Ok(self) };
        let value = match *value {
            Value::Int4(number) => Value::Int4(number.checked_add(1).ok_or_else(|| out_of_range(&Type::Int4))?),
            Value::Int8(number) => Value::Int8(number.checked_add(1).ok_or_else(|| out_of_range(&Type::Int8))?),
            Value::Date(i32::MIN | i32::MAX) => return Ok(self),
            Value::Date(days) => Value::Date(check_date_range(i64::from(days) + 1)?),
            _ => return Ok(self),
        };
        Ok(Bound::Beside { value, above: false })
    }
}

/// A range that is not empty. The empty one is `None`.
#[derive(Clone, Debug)]
pub(crate) struct Range {
    pub(crate) lower: Bound,
    pub(crate) upper: Bound,
}

impl Range {
    /// Checks the bounds that a user gave, and brings them into canonical form.
    pub(crate) fn new(lower: Bound, upper: Bound) -> Result<Option<Range>> {
        if lower != Bound::BelowAll && lower.value() > upper.value() {
            let message = "range lower bound must be less than or equal to range upper bound";
            return Err(SqlError::new(SqlState::DATA_EXCEPTION, message));
        }
        if lower >= upper { Ok(None) } else { Ok(Range::between(&lower.canonical()?, &upper.canonical()?)) }
    }

    pub(crate) fn between(lower: &Bound, upper: &Bound) -> Option<Range> {
        (lower < upper).then(|| Range { lower: lower.clone(), upper: upper.clone() })
    }

    pub(crate) fn includes_lower(&self) -> bool {
        matches!(self.lower, Bound::Beside { above: false, .. })
    }

    pub(crate) fn includes_upper(&self) -> bool {
        matches!(self.upper, Bound::Beside { above: true, .. })
    }

    pub(crate) fn of(value: &Value) -> Option<Range> {
        let Value::Record(record) = value else { return None };
        let [_, (_, lower), (_, Value::Bool(excluded)), (_, upper), (_, Value::Bool(included))] = &record.fields[..]
        else {
            return None;
        };
        Some(Range { lower: Bound::lower(lower.clone(), !excluded), upper: Bound::upper(upper.clone(), *included) })
    }
}

/// Returns the type of a field of the record that represents a range.
pub(crate) fn range_field_type(subtype: &Type, at: usize) -> Option<&Type> {
    [&Type::Int2, subtype, &Type::Bool, subtype, &Type::Bool].get(at).copied()
}

pub(crate) fn range_value(range: Option<&Range>, subtype: &Type) -> Value {
    let values = range.map_or_else(
        || vec![Value::Int2(0)],
        |range| {
            vec![
                Value::Int2(if range.lower == Bound::BelowAll { 1 } else { 2 }),
                range.lower.value().clone(),
                Value::Bool(!range.includes_lower()),
                range.upper.value().clone(),
                Value::Bool(range.includes_upper()),
            ]
        },
    );
    let fields = (0..).map_while(|at| range_field_type(subtype, at).cloned()).zip(values).collect();
    Value::Record(Arc::new(Record { fields, names: None }))
}

/// Returns the ranges in a range or multirange, in order. A value of another type is a range of only that value.
pub(crate) fn ranges_of(value: &Value, ty: &Type) -> Vec<Range> {
    match (ty.kind(), value) {
        (Some(TypeKind::Multirange(_)), Value::Record(ranges)) => {
            ranges.iter().filter_map(|(_, it)| Range::of(it)).collect()
        }
        (Some(_), _) => Range::of(value).into_iter().collect(),
        (None, _) => vec![Range { lower: Bound::lower(value.clone(), true), upper: Bound::upper(value.clone(), true) }],
    }
}

/// Sorts ranges, and joins those that overlap or touch.
pub(crate) fn normalize(mut ranges: Vec<Range>) -> Vec<Range> {
    ranges.sort_by(|a, b| a.lower.cmp(&b.lower));
    ranges.dedup_by(|next, kept| {
        let joins = next.lower <= kept.upper;
        if joins && next.upper >= kept.upper {
            kept.upper = next.upper.clone();
        }
        joins
    });
    ranges
}

/// Builds a multirange from normalized ranges, or a range from the only one.
pub(crate) fn value_of_ranges(ranges: &[Range], ty: &Type) -> Value {
    let subtype = ty.range_subtype().unwrap_or(ty);
    let Some(TypeKind::Multirange(range_type)) = ty.kind() else { return range_value(ranges.first(), subtype) };
    let fields = ranges.iter().map(Some).chain([None]).map(|it| (range_type.clone(), range_value(it, subtype)));
    Value::Record(Arc::new(Record { fields: fields.collect(), names: None }))
}
