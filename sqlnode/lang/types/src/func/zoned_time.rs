//! The operators and functions of `timetz`.

use super::aggregate::{max_accumulator, min_accumulator};
use super::arguments::{interval_arg, invalid_parameter_error, raw_time_arg, text_arg};
use super::datetime::now_with_precision;
use super::datetime_fields::{date_part, extract, session_zone, zone_named};
use super::entry::{Call, Entry};
use crate::datum::Value;
use crate::datum::calendar::{DAY_MICROS, SECOND_MICROS, check_timestamp_range, out_of_range};
use crate::datum::zoned_time::ZonedTime;
use crate::error::Result;

/// Adds an interval's time part, or subtracts it for a `sign` of -1.
fn add(time: &Value, interval: &Value, sign: i64) -> Result<Value> {
    let time = ZonedTime::of(time);
    Ok(ZonedTime::at(time.utc_micros() + interval_arg(interval).micros % DAY_MICROS * sign, time.seconds_east)
        .to_value())
}

fn on_date(date: &Value, time: &Value) -> Result<Value> {
    Ok(Value::Timestamptz(match date {
        Value::Date(i32::MAX) => i64::MAX,
        Value::Date(i32::MIN) => i64::MIN,
        date => {
            let midnight = raw_time_arg(date).checked_mul(DAY_MICROS);
            let instant = midnight.and_then(|midnight| midnight.checked_add(ZonedTime::of(time).utc_micros()));
            check_timestamp_range(instant.ok_or_else(|| out_of_range("date"))?)?
        }
    }))
}

/// Implements `AT TIME ZONE`. A named zone has the offset that it has now.
fn at_time_zone(a: &[Value], call: &Call<'_>) -> Result<Value> {
    let seconds_east = match &a[0] {
        Value::Interval(offset)
            if (offset.months, offset.days) == (0, 0) && offset.micros.unsigned_abs() < DAY_MICROS as u64 =>
        {
            (offset.micros / SECOND_MICROS) as i32
        }
        Value::Interval(_) => return Err(invalid_parameter_error("interval time zone must be less than a day")),
        name => zone_named(text_arg(name))?.offset_at(call.context.transaction_time),
    };
    Ok(ZonedTime::at(ZonedTime::of(&a[1]).utc_micros(), seconds_east).to_value())
}

fn current_time(_: &[Value], call: &Call<'_>) -> Result<Value> {
    let now = call.context.transaction_time;
    Ok(ZonedTime::at(now, session_zone(call).offset_at(now)).to_value())
}

/// SQL's `CURRENT_TIME`. The function `current_time` has no zone, and stored expressions may call it.
pub(super) const VERSION_7_FUNCTIONS: &[Entry] = &[
    Entry::scalar("_current_time", "", "timetz", current_time).stable(),
    Entry::scalar("_current_time", "int4", "timetz", |a, call| now_with_precision(current_time, a, call)).stable(),
];

pub(super) const VERSION_6_FUNCTIONS: &[Entry] = &[
    Entry::scalar("extract", "text timetz", "numeric", extract),
    Entry::scalar("date_part", "text timetz", "float8", date_part),
    Entry::scalar("timezone", "text timetz", "timetz", at_time_zone).stable(),
    Entry::scalar("timezone", "interval timetz", "timetz", at_time_zone),
    Entry::aggregate("min", "timetz", "timetz", min_accumulator),
    Entry::aggregate("max", "timetz", "timetz", max_accumulator),
];

pub(super) const VERSION_6_OPERATORS: &[Entry] = &[
    Entry::scalar("+", "timetz interval", "timetz", |a, _| add(&a[0], &a[1], 1)),
    Entry::scalar("+", "interval timetz", "timetz", |a, _| add(&a[1], &a[0], 1)),
    Entry::scalar("-", "timetz interval", "timetz", |a, _| add(&a[0], &a[1], -1)),
    Entry::scalar("+", "date timetz", "timestamptz", |a, _| on_date(&a[0], &a[1])),
    Entry::scalar("+", "timetz date", "timestamptz", |a, _| on_date(&a[1], &a[0])),
];
