//! Extraction and truncation of date, time and interval fields: EXTRACT, `date_part` and `date_trunc`.

use super::arguments::{interval_arg, invalid_parameter_error, raw_time_arg, text_arg};
use super::entry::{Call, Entry};
use crate::datum::calendar::{
    CivilDateTime, DAY_MICROS, SECOND_MICROS, UNIX_OFFSET_SECONDS, Zone, date_from_days, days_from_date, is_finite,
};
use crate::datum::zoned_time::ZonedTime;
use crate::datum::{Interval, Numeric, Type, Value};
use crate::error::{Result, SqlError};

pub(super) fn session_zone(call: &Call<'_>) -> Zone {
    Zone::session(call.context.time_zone)
}

pub(super) fn zone_named(name: &str) -> Result<Zone> {
    Zone::posix_by_name(name).ok_or_else(|| invalid_parameter_error(format!("time zone \"{name}\" not recognized")))
}

/// Returns the day number of the Monday that starts a year's first ISO week.
pub(super) fn iso_year_start(year: i64) -> i64 {
    let fourth = days_from_date(year, 1, 4);
    fourth - days_since_monday(fourth)
}

/// Returns the weekday, with Monday as 0. 2000-01-01 was a Saturday.
pub(super) fn days_since_monday(days: i64) -> i64 {
    (days + 5).rem_euclid(7)
}

pub(super) fn iso_week(days: i64) -> (i64, i64) {
    let (year, ..) = date_from_days(days);
    let year = [year + 1, year, year - 1].into_iter().find(|year| iso_year_start(*year) <= days).unwrap_or(year);
    (year, (days - iso_year_start(year)) / 7 + 1)
}

/// Returns a unit's canonical name: `years`, `yr` and `y` all give `year`.
fn canonical_unit_name(name: &str) -> Option<&'static str> {
    Some(match name {
        "microseconds" | "microsecond" | "microsecon" | "usecond" | "useconds" | "usec" | "usecs" | "us" => {
            "microseconds"
        }
        "milliseconds" | "millisecond" | "millisecon" | "msecond" | "mseconds" | "msec" | "msecs" | "ms" => {
            "milliseconds"
        }
        "second" | "seconds" | "sec" | "secs" | "s" => "second",
        "minute" | "minutes" | "min" | "mins" | "m" => "minute",
        "hour" | "hours" | "hr" | "hrs" | "h" => "hour",
        "day" | "days" | "d" => "day",
        "week" | "weeks" | "w" => "week",
        "month" | "months" | "mon" | "mons" => "month",
        "quarter" | "qtr" => "quarter",
        "year" | "years" | "yr" | "yrs" | "y" => "year",
        "decade" | "decades" | "dec" | "decs" => "decade",
        "century" | "centuries" | "cent" | "c" => "century",
        "millennium" | "millennia" | "mil" | "mils" => "millennium",
        "dow" => "dow",
        "isodow" => "isodow",
        "doy" => "doy",
        "isoyear" => "isoyear",
        "julian" | "jd" | "j" => "julian",
        "epoch" => "epoch",
        "timezone" => "timezone",
        "timezone_h" | "timezone_hour" => "timezone_hour",
        "timezone_m" | "timezone_minute" => "timezone_minute",
        _ => return None,
    })
}

/// Builds the error for a unit that is unknown, or unsupported for the type.
fn unit_error(name: &str, ty: &Type) -> SqlError {
    match canonical_unit_name(name) {
        Some(_) => SqlError::unsupported_for(name, ty),
        None => invalid_parameter_error(format!("unit \"{name}\" not recognized for type {ty}")),
    }
}

/// Extracts a field from a local timestamp, or returns `None` for an unknown field.
fn timestamp_field(name: &str, civil: CivilDateTime) -> Option<Numeric> {
    let days = civil.days_since_2000();
    let whole = |value: i64| Some(Numeric::from(value));
    let shown_year = if civil.year > 0 { civil.year } else { civil.year - 1 };
    match canonical_unit_name(name)? {
        "year" => whole(shown_year),
        "month" => whole(civil.month),
        "day" => whole(civil.day),
        name @ ("hour" | "minute" | "second" | "milliseconds" | "microseconds") => {
            time_of_day_field(name, civil.micros)
        }
        "dow" => whole((days_since_monday(days) + 1) % 7),
        "isodow" => whole(days_since_monday(days) + 1),
        "doy" => whole(days - days_from_date(civil.year, 1, 1) + 1),
        "week" => whole(iso_week(days).1),
        "isoyear" => whole(match iso_week(days).0 {
            year @ ..=0 => year - 1,
            year => year,
        }),
        "quarter" => whole((civil.month - 1) / 3 + 1),
        "decade" => whole(civil.year.div_euclid(10)),
        "century" => whole(if shown_year > 0 { (shown_year + 99) / 100 } else { -((99 - shown_year) / 100) }),
        "millennium" => whole(if shown_year > 0 { (shown_year + 999) / 1000 } else { -((999 - shown_year) / 1000) }),
        "julian" => {
            let noon = Numeric::from(days + 2_451_545);
            let fraction = Numeric::from(civil.micros).divide(&Numeric::from(DAY_MICROS)).ok()?;
            noon.add(&fraction).ok()
        }
        _ => None,
    }
}

/// Extracts a field from a time of day.
fn time_of_day_field(name: &str, micros: i64) -> Option<Numeric> {
    let minute = 60 * SECOND_MICROS;
    Some(match name {
        "hour" => Numeric::from(micros / (60 * minute)),
        "minute" => Numeric::from(micros / minute % 60),
        "second" => Numeric::Finite { digits: (micros % minute).into(), scale: 6 },
        "milliseconds" => Numeric::Finite { digits: (micros % minute).into(), scale: 3 },
        "microseconds" => Numeric::from(micros % minute),
        "epoch" => Numeric::Finite { digits: micros.into(), scale: 6 },
        _ => return None,
    })
}

fn offset_field(name: &str, seconds_east: i32) -> Option<Numeric> {
    Some(Numeric::from(i64::from(match name {
        "timezone" => seconds_east,
        "timezone_hour" => seconds_east / 3600,
        "timezone_minute" => seconds_east / 60 % 60,
        _ => return None,
    })))
}

fn unix_epoch_seconds(micros_since_2000: i64) -> Numeric {
    let micros = i128::from(micros_since_2000) + i128::from(UNIX_OFFSET_SECONDS) * i128::from(SECOND_MICROS);
    Numeric::Finite { digits: micros.into(), scale: 6 }
}

fn interval_field(name: &str, interval: &Interval) -> Option<Numeric> {
    let whole = |value: i64| Some(Numeric::from(value));
    let years = i64::from(interval.months / 12);
    match canonical_unit_name(name).unwrap_or(name) {
        "year" => whole(years),
        "month" => whole(i64::from(interval.months % 12)),
        "day" => whole(i64::from(interval.days)),
        name @ ("hour" | "minute" | "second" | "milliseconds" | "microseconds") => {
            time_of_day_field(name, interval.micros)
        }
        "quarter" => whole(i64::from(interval.months % 12 / 3 + 1)),
        "decade" => whole(years / 10),
        "century" => whole(years / 100),
        "millennium" => whole(years / 1000),
        // For `epoch`, a year counts as 365.25 days and a month as 30.
        "epoch" => {
            let quarter_days =
                i128::from(years) * 1461 + i128::from(interval.months % 12) * 120 + i128::from(interval.days) * 4;
            let micros = quarter_days * i128::from(DAY_MICROS / 4) + i128::from(interval.micros);
            Some(Numeric::Finite { digits: micros.into(), scale: 6 })
        }
        _ => None,
    }
}

/// Extracts the named field from any date, time or interval value.
fn extract_field(a: &[Value], call: &Call<'_>) -> Result<Option<Numeric>> {
    let given = text_arg(&a[0]).to_ascii_lowercase();
    let name = canonical_unit_name(&given).ok_or_else(|| unit_error(&given, &call.types[1]))?;
    let value = &a[1];
    let infinite = match value {
        Value::Timestamptz(t) | Value::Timestamp(t) => !is_finite(*t),
        Value::Date(days) => *days == i32::MAX || *days == i32::MIN,
        _ => false,
    };
    let is_of_time = || name != "epoch" && time_of_day_field(name, 0).or(offset_field(name, 0)).is_some();
    // EXTRACT rejects time fields on a date, but `date_part` accepts them because it casts to a timestamp.
    if matches!(value, Value::Date(_)) && is_of_time() && *call.result != Type::Float8 {
        return Err(unit_error(&given, &call.types[1]));
    }
    if infinite {
        // For an infinite input, monotonically increasing fields are infinite and the others are NULL.
        let grows = ["epoch", "year", "isoyear", "decade", "century", "millennium", "julian"].contains(&name);
        let positive = raw_time_arg(value) > 0;
        return Ok(grows.then_some(if positive { Numeric::PositiveInfinity } else { Numeric::NegativeInfinity }));
    }
    let found = match value {
        Value::Interval(interval) => interval_field(name, interval),
        Value::Time(micros) => time_of_day_field(name, *micros),
        Value::Bytea(_) => {
            let time = ZonedTime::of(value);
            let micros = if name == "epoch" { time.utc_micros() } else { time.micros };
            offset_field(name, time.seconds_east).or_else(|| time_of_day_field(name, micros))
        }
        Value::Timestamptz(t) if name == "epoch" => Some(unix_epoch_seconds(*t)),
        Value::Timestamptz(t) => {
            let zone = session_zone(call);
            offset_field(name, zone.offset_at(*t))
                .or_else(|| timestamp_field(name, CivilDateTime::from_timestamp(zone.to_local(*t))))
        }
        Value::Timestamp(t) if name == "epoch" => Some(unix_epoch_seconds(*t)),
        Value::Timestamp(t) => timestamp_field(name, CivilDateTime::from_timestamp(*t)),
        Value::Date(days) if name == "epoch" => Some(Numeric::from((i64::from(*days)) * 86_400 + UNIX_OFFSET_SECONDS)),
        Value::Date(days) if name == "julian" => Some(Numeric::from(i64::from(*days) + 2_451_545)),
        Value::Date(days) => {
            let (year, month, day) = date_from_days(i64::from(*days));
            timestamp_field(name, CivilDateTime { year, month, day, micros: 0 })
        }
        _ => None,
    };
    found.map(Some).ok_or_else(|| unit_error(&given, &call.types[1]))
}

pub(super) fn extract(a: &[Value], call: &Call<'_>) -> Result<Value> {
    Ok(extract_field(a, call)?.map_or(Value::Null, Value::Numeric))
}

pub(super) fn date_part(a: &[Value], call: &Call<'_>) -> Result<Value> {
    Ok(extract_field(a, call)?.map_or(Value::Null, |number| Value::Float8(number.to_f64())))
}

/// Truncates a local timestamp to the start of the given unit.
pub(super) fn truncate_to_unit(given: &str, local: i64, ty: &Type) -> Result<i64> {
    let given = given.to_ascii_lowercase();
    let unit = canonical_unit_name(&given).ok_or_else(|| unit_error(&given, ty))?;
    if !is_finite(local) {
        return Ok(local);
    }
    let mut civil = CivilDateTime::from_timestamp(local);
    let step = match unit {
        "microseconds" => 1,
        "milliseconds" => 1000,
        "second" => SECOND_MICROS,
        "minute" => 60 * SECOND_MICROS,
        "hour" => 3600 * SECOND_MICROS,
        _ => DAY_MICROS,
    };
    civil.micros -= civil.micros % step;
    if step < DAY_MICROS {
        return civil.timestamp_micros();
    }
    let year = civil.year;
    // Centuries and millennia count from year 1, whereas decades count from year 0.
    let span = |length: i64| (year - 1).div_euclid(length) * length + 1;
    let start = |year: i64| (year, 1, 1);
    (civil.year, civil.month, civil.day) = match unit {
        "day" => (civil.year, civil.month, civil.day),
        "week" => date_from_days(civil.days_since_2000() - days_since_monday(civil.days_since_2000())),
        "month" => (civil.year, civil.month, 1),
        "quarter" => (civil.year, (civil.month - 1) / 3 * 3 + 1, 1),
        "year" => start(year),
        "decade" => start(year.div_euclid(10) * 10),
        "century" => start(span(100)),
        "millennium" => start(span(1000)),
        "timezone" | "timezone_hour" | "timezone_minute" => return Err(unit_error(&given, ty)),
        _ => return Err(invalid_parameter_error(format!("unit \"{given}\" not recognized for type {ty}"))),
    };
    civil.timestamp_micros()
}

fn trunc_timestamp(a: &[Value], call: &Call<'_>) -> Result<Value> {
    Ok(Value::Timestamp(truncate_to_unit(text_arg(&a[0]), raw_time_arg(&a[1]), &call.types[1])?))
}

fn trunc_timestamptz(a: &[Value], call: &Call<'_>) -> Result<Value> {
    let zone = if a.len() > 2 { zone_named(text_arg(&a[2]))? } else { session_zone(call) };
    let time = raw_time_arg(&a[1]);
    let local = if is_finite(time) { zone.to_local(time) } else { time };
    let given = text_arg(&a[0]).to_ascii_lowercase();
    let start = truncate_to_unit(&given, local, &call.types[1])?;
    Ok(Value::Timestamptz(match local.saturating_sub(start) {
        _ if !is_finite(time) => time,
        // Truncating to an hour or less keeps the UTC offset.
        rest if time_of_day_field(canonical_unit_name(&given).unwrap_or(""), 0).is_some() => time - rest,
        _ => zone.to_utc(start),
    }))
}

fn trunc_interval(a: &[Value], call: &Call<'_>) -> Result<Value> {
    let mut span = interval_arg(&a[1]);
    let given = text_arg(&a[0]).to_ascii_lowercase();
    let micros = |span: &mut Interval, step: i64| span.micros -= span.micros % step;
    let months = |span: &mut Interval, step: i32| {
        (span.months, span.days, span.micros) = (span.months - span.months % step, 0, 0)
    };
    match canonical_unit_name(&given).unwrap_or("") {
        "microseconds" => {}
        "milliseconds" => micros(&mut span, 1000),
        "second" => micros(&mut span, SECOND_MICROS),
        "minute" => micros(&mut span, 60 * SECOND_MICROS),
        "hour" => micros(&mut span, 3600 * SECOND_MICROS),
        "day" => span.micros = 0,
        "month" => months(&mut span, 1),
        "quarter" => months(&mut span, 3),
        "year" => months(&mut span, 12),
        "decade" => months(&mut span, 120),
        "century" => months(&mut span, 1200),
        "millennium" => months(&mut span, 12_000),
        _ => return Err(unit_error(&given, &call.types[1])),
    }
    Ok(Value::Interval(span))
}

pub(super) const FUNCTIONS: &[Entry] = &[
    Entry::scalar("extract", "text timestamptz", "numeric", extract).stable(),
    Entry::scalar("extract", "text timestamp", "numeric", extract),
    Entry::scalar("extract", "text date", "numeric", extract),
    Entry::scalar("extract", "text time", "numeric", extract),
    Entry::scalar("extract", "text interval", "numeric", extract),
    Entry::scalar("date_part", "text timestamptz", "float8", date_part).stable(),
    Entry::scalar("date_part", "text timestamp", "float8", date_part),
    Entry::scalar("date_part", "text date", "float8", date_part),
    Entry::scalar("date_part", "text time", "float8", date_part),
    Entry::scalar("date_part", "text interval", "float8", date_part),
    Entry::scalar("date_trunc", "text timestamptz", "timestamptz", trunc_timestamptz).stable(),
    Entry::scalar("date_trunc", "text timestamptz text", "timestamptz", trunc_timestamptz).stable(),
    Entry::scalar("date_trunc", "text timestamp", "timestamp", trunc_timestamp),
    Entry::scalar("date_trunc", "text interval", "interval", trunc_interval),
];
