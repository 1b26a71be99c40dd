//! The functions of enum types. Most use only their argument's type, so it may be NULL.

use super::aggregate::{max_accumulator, min_accumulator};
use super::entry::{Call, Entry};
use crate::datum::{EnumLabels, Value};
use crate::error::{Result, SqlError, SqlState};

fn values<'a>(call: &Call<'a>) -> impl DoubleEndedIterator<Item = Value> + use<'a> {
    call.types[0].enum_labels().into_iter().flat_map(EnumLabels::values)
}

fn require_value(value: Option<Value>, call: &Call<'_>) -> Result<Value> {
    value.ok_or_else(|| {
        SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, format!("enum {} contains no values", call.result))
    })
}

/// Returns the values from `first` to `last`. NULL leaves that end open.
fn range(first: &Value, last: &Value, call: &Call<'_>) -> Result<Value> {
    let within = values(call).filter(|value| (first.is_null() || value >= first) && value <= last);
    Ok(Value::array(call.types[0].clone(), within.collect()))
}

pub(super) const VERSION_7_FUNCTIONS: &[Entry] = &[
    Entry::scalar("enum_first", "anyenum", "anyenum", |_, call| require_value(values(call).next(), call))
        .stable()
        .non_strict(),
    Entry::scalar("enum_last", "anyenum", "anyenum", |_, call| require_value(values(call).next_back(), call))
        .stable()
        .non_strict(),
    Entry::scalar("enum_range", "anyenum", "anyarray", |_, call| range(&Value::Null, &Value::Null, call))
        .stable()
        .non_strict(),
    Entry::scalar("enum_range", "anyenum anyenum", "anyarray", |a, call| range(&a[0], &a[1], call))
        .stable()
        .non_strict(),
    Entry::aggregate("min", "anyenum", "anyenum", min_accumulator),
    Entry::aggregate("max", "anyenum", "anyenum", max_accumulator),
];
