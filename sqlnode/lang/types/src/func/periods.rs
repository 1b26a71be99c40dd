//! The function behind `(start, end) OVERLAPS (start, end)`.

use super::datetime::add_interval_in_zone;
use super::entry::{Call, Entry};
use crate::datum::Value;
use crate::datum::calendar::{DAY_MICROS, Zone, add_interval};
use crate::error::Result;

/// Returns the period at two arguments with its earlier or only known end first. The second may be a length.
fn period(a: &[Value], at: usize, call: &Call<'_>) -> Result<(Value, Value)> {
    let start = a[at].clone();
    let end = match (&start, &a[at + 1]) {
        (Value::Timestamptz(time), Value::Interval(length)) => {
            Value::Timestamptz(add_interval_in_zone(&Zone::session(call.context.time_zone), *time, length)?)
        }
        (Value::Timestamp(time), Value::Interval(length)) => Value::Timestamp(add_interval(*time, length)?),
        (Value::Time(time), Value::Interval(length)) => {
            Value::Time((time + length.micros % DAY_MICROS).rem_euclid(DAY_MICROS))
        }
        (_, Value::Interval(_)) => Value::Null,
        (_, end) => end.clone(),
    };
    // NULL sorts last.
    Ok(if start <= end { (start, end) } else { (end, start) })
}

fn overlaps(a: &[Value], call: &Call<'_>) -> Result<Value> {
    let mut periods = [period(a, 0, call)?, period(a, 2, call)?];
    periods.sort_by(|one, other| one.0.cmp(&other.0));
    let [(first_start, first_end), (second_start, second_end)] = periods;
    Ok(if second_start.is_null() || first_end.is_null() {
        Value::Null
    } else if second_start < first_end && first_start < second_start {
        Value::Bool(true)
    } else if second_end.is_null() {
        Value::Null
    } else {
        Value::Bool(first_start == second_start)
    })
}

macro_rules! table {
    ($($ty:literal),*) => {
        &[Entry::scalar("overlaps", "timetz timetz timetz timetz", "bool", overlaps).non_strict(), $(
            Entry::scalar("overlaps", concat!($ty, " ", $ty, " ", $ty, " ", $ty), "bool", overlaps).non_strict(),
            Entry::scalar("overlaps", concat!($ty, " interval ", $ty, " ", $ty), "bool", overlaps).stable().non_strict(),
            Entry::scalar("overlaps", concat!($ty, " ", $ty, " ", $ty, " interval"), "bool", overlaps).stable().non_strict(),
            Entry::scalar("overlaps", concat!($ty, " interval ", $ty, " interval"), "bool", overlaps).stable().non_strict(),
        )*]
    };
}

pub(super) const VERSION_6_FUNCTIONS: &[Entry] = table!("timestamptz", "timestamp", "time");
