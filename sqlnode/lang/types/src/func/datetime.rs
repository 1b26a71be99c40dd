//! Functions and operators on dates, times and intervals.

use super::arguments::{
    division_by_zero, float_arg, int_arg, interval_arg, invalid_parameter_error, raw_time_arg, text_arg,
};
use super::datetime_fields::{session_zone, truncate_to_unit, zone_named};
use super::entry::{Call, Entry};
use crate::datum::calendar::{
    CivilDateTime, DAY_MICROS, SECOND_MICROS, UNIX_OFFSET_SECONDS, Zone, add_interval, check_date_range,
    check_timestamp_range, days_from_date, days_in_month, is_finite, out_of_range, parse_offset,
};
use crate::datum::{Interval, Type, Value};
use crate::error::{Result, SqlError, SqlState};

/// Adds two intervals field by field, and fails on overflow.
pub(super) fn interval_sum(a: &Interval, b: &Interval) -> Result<Interval> {
    let error = || out_of_range("interval");
    Ok(Interval {
        months: a.months.checked_add(b.months).ok_or_else(error)?,
        days: a.days.checked_add(b.days).ok_or_else(error)?,
        micros: a.micros.checked_add(b.micros).ok_or_else(error)?,
    })
}

fn negate_interval(a: &Interval) -> Result<Interval> {
    let error = || out_of_range("interval");
    Ok(Interval {
        months: a.months.checked_neg().ok_or_else(error)?,
        days: a.days.checked_neg().ok_or_else(error)?,
        micros: a.micros.checked_neg().ok_or_else(error)?,
    })
}

/// Scales an interval. Fractional months carry into days, and fractional days into the time.
fn interval_scale(a: &Interval, scale: impl Fn(f64) -> f64) -> Result<Interval> {
    let error = || out_of_range("interval");
    let months = scale(f64::from(a.months));
    let days = scale(f64::from(a.days));
    let fits = |field: f64| (f64::from(i32::MIN)..-f64::from(i32::MIN)).contains(&field);
    if !fits(months) || !fits(days) {
        return Err(error());
    }
    let month_rest = ((months - months.trunc()) * 30.0 * 1e6).round() / 1e6;
    let day_rest = ((days - days.trunc() + month_rest - month_rest.trunc()) * 86_400.0 * 1e6).round();
    let whole_days = days.trunc() + month_rest.trunc() + (day_rest / DAY_MICROS as f64).trunc();
    let micros = (scale(a.micros as f64) + day_rest % DAY_MICROS as f64).round_ties_even();
    if !(i64::MIN as f64..i64::MAX as f64).contains(&micros) || !fits(whole_days) {
        return Err(error());
    }
    Ok(Interval { months: months.trunc() as i32, days: whole_days as i32, micros: micros as i64 })
}

/// Divides an interval. Uses true division, not the reciprocal, so that 49 days / 49 is exactly one day.
pub(super) fn interval_quotient(a: &Interval, divisor: f64) -> Result<Interval> {
    if divisor == 0.0 { Err(division_by_zero()) } else { interval_scale(a, |part| part / divisor) }
}

/// Subtracts two timestamps, giving an interval of days and time.
fn timestamp_difference(a: i64, b: i64) -> Result<Value> {
    if !is_finite(a) || !is_finite(b) {
        return Err(SqlError::new(SqlState::DATETIME_FIELD_OVERFLOW, "cannot subtract infinite timestamps"));
    }
    let micros = a.checked_sub(b).ok_or_else(|| out_of_range("interval"))?;
    Ok(Value::Interval(Interval { months: 0, days: (micros / DAY_MICROS) as i32, micros: micros % DAY_MICROS }))
}

/// Returns the calendar difference of two timestamps in years, months, days and time.
fn age_between(a: i64, b: i64) -> Result<Interval> {
    if !is_finite(a) || !is_finite(b) {
        return Err(SqlError::new(SqlState::DATETIME_FIELD_OVERFLOW, "cannot subtract infinite timestamps"));
    }
    let negative = a < b;
    let (late, early) = if negative { (b, a) } else { (a, b) };
    let (late, early) = (CivilDateTime::from_timestamp(late), CivilDateTime::from_timestamp(early));
    let mut micros = late.micros - early.micros;
    let mut days = late.day - early.day;
    let mut months = (late.year - early.year) * 12 + late.month - early.month;
    if micros < 0 {
        micros += DAY_MICROS;
        days -= 1;
    }
    if days < 0 {
        // If the day difference is negative, borrow one month, with the length of the earlier date's month.
        days += days_in_month(early.year, early.month);
        months -= 1;
    }
    let age = Interval { months: months as i32, days: days as i32, micros };
    if negative { negate_interval(&age) } else { Ok(age) }
}

fn add_interval_in_session_zone(call: &Call<'_>, time: i64, step: &Interval) -> Result<Value> {
    Ok(Value::Timestamptz(add_interval_in_zone(&session_zone(call), time, step)?))
}

/// Adds an interval to a `timestamptz`. The time part is elapsed time, while days and months follow local time.
pub(super) fn add_interval_in_zone(zone: &Zone, time: i64, step: &Interval) -> Result<i64> {
    if !is_finite(time) {
        return Ok(time);
    }
    // Without days or months, skip the conversion to local time, which is ambiguous in the repeated hour at the end of
    // daylight saving time.
    let mut moved = time;
    for (months, days) in [(step.months, 0), (0, step.days)].into_iter().filter(|part| *part != (0, 0)) {
        moved = zone.to_utc(add_interval(zone.to_local(moved), &Interval { months, days, micros: 0 })?);
    }
    add_interval(moved, &Interval { months: 0, days: 0, micros: step.micros })
}

fn negated_interval_arg(value: &Value) -> Result<Interval> {
    negate_interval(&interval_arg(value))
}

fn add_to_zoned(a: &[Value], call: &Call<'_>) -> Result<Value> {
    add_interval_in_session_zone(call, raw_time_arg(&a[0]), &interval_arg(&a[1]))
}

fn interval_plus_timestamptz(a: &[Value], call: &Call<'_>) -> Result<Value> {
    add_interval_in_session_zone(call, raw_time_arg(&a[1]), &interval_arg(&a[0]))
}

fn subtract_from_zoned(a: &[Value], call: &Call<'_>) -> Result<Value> {
    add_interval_in_session_zone(call, raw_time_arg(&a[0]), &negated_interval_arg(&a[1])?)
}

fn add_to_timestamp(a: &[Value], _: &Call<'_>) -> Result<Value> {
    Ok(Value::Timestamp(add_interval(raw_time_arg(&a[0]), &interval_arg(&a[1]))?))
}

fn interval_plus_timestamp(a: &[Value], _: &Call<'_>) -> Result<Value> {
    Ok(Value::Timestamp(add_interval(raw_time_arg(&a[1]), &interval_arg(&a[0]))?))
}

fn date_to_midnight_micros(date: &Value) -> Result<i64> {
    match date {
        Value::Date(i32::MAX) => Ok(i64::MAX),
        Value::Date(i32::MIN) => Ok(i64::MIN),
        date => raw_time_arg(date).checked_mul(DAY_MICROS).ok_or_else(|| out_of_range("timestamp")),
    }
}

fn add_to_date(a: &[Value], _: &Call<'_>) -> Result<Value> {
    Ok(Value::Timestamp(add_interval(date_to_midnight_micros(&a[0])?, &interval_arg(&a[1]))?))
}

fn interval_plus_date(a: &[Value], _: &Call<'_>) -> Result<Value> {
    Ok(Value::Timestamp(add_interval(date_to_midnight_micros(&a[1])?, &interval_arg(&a[0]))?))
}

fn subtract_from_date(a: &[Value], _: &Call<'_>) -> Result<Value> {
    Ok(Value::Timestamp(add_interval(date_to_midnight_micros(&a[0])?, &negated_interval_arg(&a[1])?)?))
}

fn subtract_from_timestamp(a: &[Value], _: &Call<'_>) -> Result<Value> {
    Ok(Value::Timestamp(add_interval(raw_time_arg(&a[0]), &negated_interval_arg(&a[1])?)?))
}

fn subtract_timestamps(a: &[Value], _: &Call<'_>) -> Result<Value> {
    timestamp_difference(raw_time_arg(&a[0]), raw_time_arg(&a[1]))
}

fn add_days(date: i64, days: i64) -> Result<Value> {
    if date == i64::from(i32::MAX) || date == i64::from(i32::MIN) {
        return Ok(Value::Date(date as i32));
    }
    Ok(Value::Date(check_date_range(date + days)?))
}

fn date_plus_days(a: &[Value], _: &Call<'_>) -> Result<Value> {
    add_days(raw_time_arg(&a[0]), int_arg(&a[1]))
}

fn days_plus_date(a: &[Value], _: &Call<'_>) -> Result<Value> {
    add_days(raw_time_arg(&a[1]), int_arg(&a[0]))
}

fn date_minus_days(a: &[Value], _: &Call<'_>) -> Result<Value> {
    add_days(raw_time_arg(&a[0]), -int_arg(&a[1]))
}

fn subtract_dates(a: &[Value], _: &Call<'_>) -> Result<Value> {
    if a.iter().any(|date| matches!(date, Value::Date(i32::MAX | i32::MIN))) {
        return Err(SqlError::new(SqlState::DATETIME_FIELD_OVERFLOW, "cannot subtract infinite dates"));
    }
    Ok(Value::Int4((raw_time_arg(&a[0]) - raw_time_arg(&a[1])) as i32))
}

fn date_plus_time(a: &[Value], _: &Call<'_>) -> Result<Value> {
    let midnight = date_to_midnight_micros(&a[0])?;
    if !is_finite(midnight) {
        return Ok(Value::Timestamp(midnight));
    }
    let sum = midnight.checked_add(raw_time_arg(&a[1])).ok_or_else(|| out_of_range("timestamp"))?;
    Ok(Value::Timestamp(check_timestamp_range(sum)?))
}

fn time_plus_date(a: &[Value], call: &Call<'_>) -> Result<Value> {
    date_plus_time(&[a[1].clone(), a[0].clone()], call)
}

fn interval_plus_time(a: &[Value], call: &Call<'_>) -> Result<Value> {
    time_plus_interval(&[a[1].clone(), a[0].clone()], call)
}

fn time_plus_interval(a: &[Value], _: &Call<'_>) -> Result<Value> {
    Ok(Value::Time((raw_time_arg(&a[0]) + interval_arg(&a[1]).micros % DAY_MICROS).rem_euclid(DAY_MICROS)))
}

fn time_minus_interval(a: &[Value], _: &Call<'_>) -> Result<Value> {
    Ok(Value::Time((raw_time_arg(&a[0]) - interval_arg(&a[1]).micros % DAY_MICROS).rem_euclid(DAY_MICROS)))
}

fn subtract_times(a: &[Value], _: &Call<'_>) -> Result<Value> {
    Ok(Value::Interval(Interval { months: 0, days: 0, micros: raw_time_arg(&a[0]) - raw_time_arg(&a[1]) }))
}

fn add_intervals(a: &[Value], _: &Call<'_>) -> Result<Value> {
    Ok(Value::Interval(interval_sum(&interval_arg(&a[0]), &interval_arg(&a[1]))?))
}

fn subtract_intervals(a: &[Value], _: &Call<'_>) -> Result<Value> {
    Ok(Value::Interval(interval_sum(&interval_arg(&a[0]), &negated_interval_arg(&a[1])?)?))
}

fn interval_unary_minus(a: &[Value], _: &Call<'_>) -> Result<Value> {
    Ok(Value::Interval(negated_interval_arg(&a[0])?))
}

fn interval_times_float(a: &[Value], _: &Call<'_>) -> Result<Value> {
    Ok(Value::Interval(interval_scale(&interval_arg(&a[0]), |part| part * float_arg(&a[1]))?))
}

fn float_times_interval(a: &[Value], _: &Call<'_>) -> Result<Value> {
    Ok(Value::Interval(interval_scale(&interval_arg(&a[1]), |part| part * float_arg(&a[0]))?))
}

fn divide_interval(a: &[Value], _: &Call<'_>) -> Result<Value> {
    Ok(Value::Interval(interval_quotient(&interval_arg(&a[0]), float_arg(&a[1]))?))
}

fn now(_: &[Value], call: &Call<'_>) -> Result<Value> {
    Ok(Value::Timestamptz(call.context.transaction_time))
}

fn statement_time(_: &[Value], call: &Call<'_>) -> Result<Value> {
    Ok(Value::Timestamptz(call.context.statement_time))
}

pub(super) fn clock_time(_: &[Value], call: &Call<'_>) -> Result<Value> {
    let now = call.context.backends().map(|backends| backends.now_us() - crate::datum::UNIX_OFFSET_MICROS);
    Ok(Value::Timestamptz(now.unwrap_or(call.context.clock_time)))
}

/// Rounds the current time to a given precision, for `current_timestamp(digits)` and similar functions.
pub(super) fn now_with_precision(
    now: fn(&[Value], &Call<'_>) -> Result<Value>,
    a: &[Value],
    call: &Call<'_>,
) -> Result<Value> {
    let digits = u8::try_from(int_arg(&a[0])).map_err(|_| invalid_parameter_error("precision must not be negative"))?;
    let ty = call.result.with_fraction(digits).unwrap_or_else(|| call.result.clone());
    crate::datum::cast(&now(&[], call)?, call.result, &ty, crate::datum::CastContext::Explicit, call.context)
}

fn local_timestamp(_: &[Value], call: &Call<'_>) -> Result<Value> {
    Ok(Value::Timestamp(session_zone(call).to_local(call.context.transaction_time)))
}

fn today(_: &[Value], call: &Call<'_>) -> Result<Value> {
    let local = session_zone(call).to_local(call.context.transaction_time);
    Ok(Value::Date(local.div_euclid(DAY_MICROS) as i32))
}

fn local_time(_: &[Value], call: &Call<'_>) -> Result<Value> {
    Ok(Value::Time(session_zone(call).to_local(call.context.transaction_time).rem_euclid(DAY_MICROS)))
}

fn age(a: &[Value], _: &Call<'_>) -> Result<Value> {
    Ok(Value::Interval(age_between(raw_time_arg(&a[0]), raw_time_arg(&a[1]))?))
}

fn age_timestamptz(a: &[Value], call: &Call<'_>) -> Result<Value> {
    let zone = session_zone(call);
    Ok(Value::Interval(age_between(zone.to_local(raw_time_arg(&a[0])), zone.to_local(raw_time_arg(&a[1])))?))
}

/// Implements the one-argument `age`, which measures from today's midnight.
fn age_from_today(a: &[Value], call: &Call<'_>) -> Result<Value> {
    let zone = session_zone(call);
    let today = truncate_to_unit("day", zone.to_local(call.context.transaction_time), &Type::Timestamp(None))?;
    let then =
        if matches!(a[0], Value::Timestamptz(_)) { zone.to_local(raw_time_arg(&a[0])) } else { raw_time_arg(&a[0]) };
    Ok(Value::Interval(age_between(today, then)?))
}

fn to_timestamp(a: &[Value], _: &Call<'_>) -> Result<Value> {
    let seconds = float_arg(&a[0]);
    let micros = ((seconds - UNIX_OFFSET_SECONDS as f64) * 1e6).round_ties_even();
    if seconds.is_infinite() {
        return Ok(Value::Timestamptz(if seconds > 0.0 { i64::MAX } else { i64::MIN }));
    }
    if seconds.is_nan() {
        return Err(out_of_range("timestamp"));
    }
    Ok(Value::Timestamptz(CivilDateTime::from_timestamp(micros as i64).timestamp_micros()?))
}

fn at_time_zone(a: &[Value], call: &Call<'_>) -> Result<Value> {
    let zone = match &a[0] {
        Value::Interval(offset) if (offset.months, offset.days) != (0, 0) => {
            return Err(invalid_parameter_error("interval time zone must not include months or days"));
        }
        Value::Interval(offset) => Zone::Fixed((offset.micros / SECOND_MICROS) as i32),
        name => zone_named(text_arg(name))?,
    };
    Ok(match &a[1] {
        Value::Timestamptz(t) if is_finite(*t) => Value::Timestamp(check_timestamp_range(zone.to_local(*t))?),
        Value::Timestamp(t) if is_finite(*t) => Value::Timestamptz(check_timestamp_range(zone.to_utc(*t))?),
        Value::Timestamptz(t) => Value::Timestamp(*t),
        Value::Timestamp(t) => Value::Timestamptz(*t),
        _ => return Err(SqlError::internal(format!("no time zone for {}", call.types[1]))),
    })
}

fn make_date(a: &[Value], _: &Call<'_>) -> Result<Value> {
    let (year, month, day) = (int_arg(&a[0]), int_arg(&a[1]), int_arg(&a[2]));
    let year_zero = if year < 0 { year + 1 } else { year };
    if year == 0 || !(1..=12).contains(&month) || day < 1 || day > days_in_month(year_zero, month) {
        return Err(SqlError::new(
            SqlState::DATETIME_FIELD_OVERFLOW,
            format!("date field value out of range: {year}-{month:02}-{day:02}"),
        ));
    }
    Ok(Value::Date(check_date_range(days_from_date(year_zero, month, day))?))
}

/// Converts hour, minute and seconds to microseconds since midnight.
fn time_from_parts(hour: i64, minute: i64, seconds: f64) -> Result<i64> {
    let error = || {
        let message = format!("time field value out of range: {hour}:{minute:02}:{seconds:02}");
        SqlError::new(SqlState::DATETIME_FIELD_OVERFLOW, message)
    };
    if !(0..=24).contains(&hour) || !(0..60).contains(&minute) || !(0.0..=60.0).contains(&seconds) {
        return Err(error());
    }
    let micros = (hour * 3600 + minute * 60) * SECOND_MICROS + (seconds * 1e6).round() as i64;
    if micros > DAY_MICROS { Err(error()) } else { Ok(micros) }
}

fn make_time(a: &[Value], _: &Call<'_>) -> Result<Value> {
    Ok(Value::Time(time_from_parts(int_arg(&a[0]), int_arg(&a[1]), float_arg(&a[2]))?))
}

fn local_micros_from_args(a: &[Value], call: &Call<'_>) -> Result<i64> {
    let days = raw_time_arg(&make_date(&a[..3], call)?);
    let micros = time_from_parts(int_arg(&a[3]), int_arg(&a[4]), float_arg(&a[5]))?;
    days.checked_mul(DAY_MICROS)
        .and_then(|midnight| midnight.checked_add(micros))
        .ok_or_else(|| out_of_range("timestamp"))
        .and_then(check_timestamp_range)
}

fn make_timestamp(a: &[Value], call: &Call<'_>) -> Result<Value> {
    Ok(Value::Timestamp(local_micros_from_args(a, call)?))
}

fn make_timestamptz(a: &[Value], call: &Call<'_>) -> Result<Value> {
    // In `make_timestamptz` a positive offset is east of UTC, unlike in `AT TIME ZONE`.
    let zone = match a.get(6).map(text_arg) {
        Some(name)
            if name.starts_with(|c: char| c.is_ascii_digit())
                || (name.starts_with(['+', '-']) && parse_offset(name).is_none()) =>
        {
            return Err(invalid_parameter_error(format!("invalid numeric time zone: \"{name}\"")));
        }
        Some(name) => Zone::by_name(name)
            .ok_or_else(|| invalid_parameter_error(format!("time zone \"{name}\" not recognized")))?,
        None => session_zone(call),
    };
    Ok(Value::Timestamptz(check_timestamp_range(zone.to_utc(local_micros_from_args(a, call)?))?))
}

/// Implements `date_bin`: rounds a timestamp down to a multiple of the stride, counted from the origin.
fn date_bin(a: &[Value], call: &Call<'_>) -> Result<Value> {
    let (stride, time, origin) = (interval_arg(&a[0]), raw_time_arg(&a[1]), raw_time_arg(&a[2]));
    let error = |message: &str| Err(SqlError::new(SqlState::DATETIME_FIELD_OVERFLOW, message));
    if !is_finite(time) {
        return Ok(a[1].clone());
    }
    if !is_finite(origin) {
        return error("origin out of range");
    }
    if stride.months != 0 {
        return Err(SqlError::unsupported("a stride of date_bin with months or years"));
    }
    let step = stride.total_micros();
    if step <= 0 {
        return error("stride must be greater than zero");
    }
    let start = i128::from(origin) + (i128::from(time) - i128::from(origin)).div_euclid(step) * step;
    let start = check_timestamp_range(i64::try_from(start).map_err(|_| out_of_range("timestamp"))?)?;
    Ok(if matches!(call.result, Type::Timestamptz(_)) { Value::Timestamptz(start) } else { Value::Timestamp(start) })
}

fn make_interval(a: &[Value], _: &Call<'_>) -> Result<Value> {
    let part = |i: usize| a.get(i).map_or(0, int_arg);
    let error = || out_of_range("interval");
    let months = i32::try_from(part(0) * 12 + part(1)).map_err(|_| error())?;
    let days = i32::try_from(part(2) * 7 + part(3)).map_err(|_| error())?;
    let seconds = a.get(6).map_or(0.0, float_arg) * 1e6;
    if seconds.is_nan() || seconds.abs() > 9e18 {
        return Err(error());
    }
    let whole = (i128::from(part(4)) * 3600 + i128::from(part(5)) * 60) * i128::from(SECOND_MICROS);
    let micros = i64::try_from(whole + seconds.round() as i128).map_err(|_| error())?;
    Ok(Value::Interval(Interval { months, days, micros }))
}

/// Implements `justify_hours`: converts each 24 hours to a day, and gives days and time the same sign.
fn justified_hours(span: &Interval) -> Result<Interval> {
    let moved = Interval { months: 0, days: (span.micros / DAY_MICROS) as i32, micros: 0 };
    let mut span = interval_sum(&Interval { micros: span.micros % DAY_MICROS, ..*span }, &moved)?;
    if span.days > 0 && span.micros < 0 {
        (span.days, span.micros) = (span.days - 1, span.micros + DAY_MICROS);
    } else if span.days < 0 && span.micros > 0 {
        (span.days, span.micros) = (span.days + 1, span.micros - DAY_MICROS);
    }
    Ok(span)
}

/// Implements `justify_days`: converts each 30 days to a month, and gives months and days the same sign.
fn justified_days(span: &Interval) -> Result<Interval> {
    let moved = Interval { months: span.days / 30, days: 0, micros: 0 };
    let mut span = interval_sum(&Interval { days: span.days % 30, ..*span }, &moved)?;
    if span.months > 0 && span.days < 0 {
        (span.months, span.days) = (span.months - 1, span.days + 30);
    } else if span.months < 0 && span.days > 0 {
        (span.months, span.days) = (span.months + 1, span.days - 30);
    }
    Ok(span)
}

/// Implements `justify_interval`: normalizes hours and days, and gives all fields the same sign.
fn justified(span: &Interval) -> Result<Interval> {
    // Moving days to months first leaves room for the days that the hours add.
    let span = if i64::from(span.days.signum()) == span.micros.signum() { &justified_days(span)? } else { span };
    let mut span = justified_days(&justified_hours(span)?)?;
    let later_negative = |span: &Interval| span.days < 0 || (span.days == 0 && span.micros < 0);
    let later_positive = |span: &Interval| span.days > 0 || (span.days == 0 && span.micros > 0);
    if span.months > 0 && later_negative(&span) {
        (span.months, span.days) = (span.months - 1, span.days + 30);
    } else if span.months < 0 && later_positive(&span) {
        (span.months, span.days) = (span.months + 1, span.days - 30);
    }
    if span.days > 0 && span.micros < 0 {
        (span.days, span.micros) = (span.days - 1, span.micros + DAY_MICROS);
    } else if span.days < 0 && span.micros > 0 {
        (span.days, span.micros) = (span.days + 1, span.micros - DAY_MICROS);
    }
    Ok(span)
}

fn apply_justify(a: &[Value], justified: fn(&Interval) -> Result<Interval>) -> Result<Value> {
    Ok(Value::Interval(justified(&interval_arg(&a[0]))?))
}

fn is_finite_value(a: &[Value], _: &Call<'_>) -> Result<Value> {
    Ok(Value::Bool(match &a[0] {
        Value::Timestamptz(t) | Value::Timestamp(t) => is_finite(*t),
        Value::Date(days) => *days != i32::MAX && *days != i32::MIN,
        _ => true,
    }))
}

fn date_of_value(a: &[Value], call: &Call<'_>) -> Result<Value> {
    crate::datum::cast(&a[0], &call.types[0], &Type::Date, crate::datum::CastContext::Explicit, call.context)
}

pub(super) const FUNCTIONS: &[Entry] = &[
    Entry::scalar("now", "", "timestamptz", now).stable(),
    Entry::scalar("transaction_timestamp", "", "timestamptz", now).stable(),
    Entry::scalar("current_timestamp", "", "timestamptz", now).stable(),
    Entry::scalar("statement_timestamp", "", "timestamptz", statement_time).stable(),
    Entry::scalar("clock_timestamp", "", "timestamptz", clock_time).volatile(),
    Entry::scalar("localtimestamp", "", "timestamp", local_timestamp).stable(),
    Entry::scalar("current_timestamp", "int4", "timestamptz", |a, call| now_with_precision(now, a, call)).stable(),
    Entry::scalar("localtimestamp", "int4", "timestamp", |a, call| now_with_precision(local_timestamp, a, call))
        .stable(),
    Entry::scalar("localtime", "int4", "time", |a, call| now_with_precision(local_time, a, call)).stable(),
    Entry::scalar("current_time", "int4", "time", |a, call| now_with_precision(local_time, a, call)).stable(),
    Entry::scalar("current_date", "", "date", today).stable(),
    Entry::scalar("localtime", "", "time", local_time).stable(),
    Entry::scalar("current_time", "", "time", local_time).stable(),
    Entry::scalar("age", "timestamptz timestamptz", "interval", age_timestamptz).stable(),
    Entry::scalar("age", "timestamp timestamp", "interval", age),
    Entry::scalar("age", "timestamptz", "interval", age_from_today).stable(),
    Entry::scalar("age", "timestamp", "interval", age_from_today).stable(),
    Entry::scalar("to_timestamp", "float8", "timestamptz", to_timestamp),
    Entry::scalar("timezone", "text timestamptz", "timestamp", at_time_zone),
    Entry::scalar("timezone", "text timestamp", "timestamptz", at_time_zone),
    Entry::scalar("timezone", "interval timestamptz", "timestamp", at_time_zone),
    Entry::scalar("timezone", "interval timestamp", "timestamptz", at_time_zone),
    Entry::scalar("make_date", "int4 int4 int4", "date", make_date),
    Entry::scalar("make_interval", "int4 int4 int4 int4 int4 int4 float8", "interval", make_interval),
    Entry::scalar("make_interval", "", "interval", make_interval),
    Entry::scalar("make_interval", "int4", "interval", make_interval),
    Entry::scalar("make_interval", "int4 int4", "interval", make_interval),
    Entry::scalar("make_interval", "int4 int4 int4", "interval", make_interval),
    Entry::scalar("make_interval", "int4 int4 int4 int4", "interval", make_interval),
    Entry::scalar("make_interval", "int4 int4 int4 int4 int4", "interval", make_interval),
    Entry::scalar("make_interval", "int4 int4 int4 int4 int4 int4", "interval", make_interval),
    Entry::scalar("make_time", "int4 int4 float8", "time", make_time),
    Entry::scalar("make_timestamp", "int4 int4 int4 int4 int4 float8", "timestamp", make_timestamp),
    Entry::scalar("make_timestamptz", "int4 int4 int4 int4 int4 float8", "timestamptz", make_timestamptz).stable(),
    Entry::scalar("make_timestamptz", "int4 int4 int4 int4 int4 float8 text", "timestamptz", make_timestamptz),
    Entry::scalar("date_bin", "interval timestamp timestamp", "timestamp", date_bin),
    Entry::scalar("date_bin", "interval timestamptz timestamptz", "timestamptz", date_bin),
    Entry::scalar("justify_hours", "interval", "interval", |a, _| apply_justify(a, justified_hours)),
    Entry::scalar("justify_days", "interval", "interval", |a, _| apply_justify(a, justified_days)),
    Entry::scalar("justify_interval", "interval", "interval", |a, _| apply_justify(a, justified)),
    Entry::scalar("isfinite", "interval", "bool", is_finite_value),
    Entry::scalar("isfinite", "timestamptz", "bool", is_finite_value),
    Entry::scalar("isfinite", "timestamp", "bool", is_finite_value),
    Entry::scalar("isfinite", "date", "bool", is_finite_value),
    Entry::scalar("date", "timestamptz", "date", date_of_value).stable(),
    Entry::scalar("date", "timestamp", "date", date_of_value),
];

pub(super) const OPERATORS: &[Entry] = &[
    Entry::scalar("+", "timestamptz interval", "timestamptz", add_to_zoned).stable(),
    Entry::scalar("+", "interval timestamptz", "timestamptz", interval_plus_timestamptz).stable(),
    Entry::scalar("-", "timestamptz interval", "timestamptz", subtract_from_zoned).stable(),
    Entry::scalar("+", "timestamp interval", "timestamp", add_to_timestamp),
    Entry::scalar("+", "interval timestamp", "timestamp", interval_plus_timestamp),
    Entry::scalar("-", "timestamp interval", "timestamp", subtract_from_timestamp),
    Entry::scalar("+", "date interval", "timestamp", add_to_date),
    Entry::scalar("+", "interval date", "timestamp", interval_plus_date),
    Entry::scalar("-", "date interval", "timestamp", subtract_from_date),
    Entry::scalar("-", "timestamptz timestamptz", "interval", subtract_timestamps),
    Entry::scalar("-", "timestamp timestamp", "interval", subtract_timestamps),
    Entry::scalar("+", "date int4", "date", date_plus_days),
    Entry::scalar("+", "int4 date", "date", days_plus_date),
    Entry::scalar("-", "date int4", "date", date_minus_days),
    Entry::scalar("-", "date date", "int4", subtract_dates),
    Entry::scalar("+", "date time", "timestamp", date_plus_time),
    Entry::scalar("+", "time date", "timestamp", time_plus_date),
    Entry::scalar("+", "time interval", "time", time_plus_interval),
    Entry::scalar("+", "interval time", "time", interval_plus_time),
    Entry::scalar("-", "time interval", "time", time_minus_interval),
    Entry::scalar("-", "time time", "interval", subtract_times),
    Entry::scalar("+", "interval interval", "interval", add_intervals),
    Entry::scalar("-", "interval interval", "interval", subtract_intervals),
    Entry::scalar("-", "interval", "interval", interval_unary_minus),
    Entry::scalar("*", "interval float8", "interval", interval_times_float),
    Entry::scalar("*", "float8 interval", "interval", float_times_interval),
    Entry::scalar("/", "interval float8", "interval", divide_interval),
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn adds_intervals_across_the_repeated_dst_hour() {
        let berlin = Zone::by_name("Europe/Berlin").unwrap();
        // 2024-10-27 00:30 UTC is the first of the two times that Berlin's clocks show 02:30.
        let first = CivilDateTime { year: 2024, month: 10, day: 27, micros: 30 * 60 * SECOND_MICROS }
            .timestamp_micros()
            .unwrap();
        let minutes = |count: i64| Interval { months: 0, days: 0, micros: count * 60 * SECOND_MICROS };
        for count in [0, 5, 30, 60, 120] {
            let sum = add_interval_in_zone(&berlin, first, &minutes(count)).unwrap();
            assert_eq!(sum - first, count * 60 * SECOND_MICROS);
        }
        // Adding one calendar day across the transition adds 25 hours.
        let day = Interval { months: 0, days: 1, micros: 0 };
        let midnight = first - 150 * 60 * SECOND_MICROS;
        assert_eq!(add_interval_in_zone(&berlin, midnight, &day).unwrap() - midnight, 25 * 3600 * SECOND_MICROS);
    }
}
