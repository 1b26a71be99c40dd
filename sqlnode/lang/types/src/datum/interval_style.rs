//! PostgreSQL's four output formats for intervals (`IntervalStyle`), and their effect on parsing.
//!
//! | style | `1 year 2 mons 3 days 04:05:06` |
//! |---|---|
//! | `postgres` | `1 year 2 mons 3 days 04:05:06` |
//! | `postgres_verbose` | `@ 1 year 2 mons 3 days 4 hours 5 mins 6 secs` |
//! | `sql_standard` | `+1-2 +3 +4:05:06` |
//! | `iso_8601` | `P1Y2M3DT4H5M6S` |

use std::fmt::Write;

use super::Interval;
use super::calendar::{SECOND_MICROS, print_interval, write_fraction};
use super::interval::{FieldRange, parse_interval_within};
use crate::context::IntervalStyle;
use crate::error::Result;

impl IntervalStyle {
    /// Parses an interval. In the `sql_standard` style, a leading minus applies to all fields if it is the only sign.
    pub(crate) fn parse_interval(self, text: &str, fields: FieldRange) -> Result<Interval> {
        if self == IntervalStyle::SqlStandard
            && let Some(rest) = text.trim_start().strip_prefix('-')
            && !rest.split_whitespace().skip(1).any(|word| word.starts_with(['-', '+']))
        {
            let interval = parse_interval_within(rest, fields)?;
            let negated = (interval.months.checked_neg(), interval.days.checked_neg(), interval.micros.checked_neg());
            if let (Some(months), Some(days), Some(micros)) = negated {
                return Ok(Interval { months, days, micros });
            }
        }
        parse_interval_within(text, fields)
    }

    /// Formats an interval in this style.
    pub(crate) fn format_interval(self, interval: &Interval) -> String {
        match self {
            IntervalStyle::Postgres => print_interval(interval),
            IntervalStyle::PostgresVerbose => format_postgres_verbose(interval),
            IntervalStyle::SqlStandard => format_sql_standard(interval),
            IntervalStyle::Iso8601 => format_iso_8601(interval),
        }
    }
}

/// An interval split into display units. Units from the same group (months, days, time) have the same sign.
struct DisplayFields {
    years: i32,
    months: i32,
    days: i32,
    hours: i64,
    minutes: i64,
    /// The seconds field with its fraction, in microseconds.
    second_micros: i64,
}

impl DisplayFields {
    fn from_interval(interval: &Interval) -> DisplayFields {
        let seconds = interval.micros / SECOND_MICROS;
        DisplayFields {
            years: interval.months / 12,
            months: interval.months % 12,
            days: interval.days,
            hours: seconds / 3600,
            minutes: seconds / 60 % 60,
            second_micros: interval.micros % (60 * SECOND_MICROS),
        }
    }
}

/// Writes the absolute value of the seconds, zero-padded to two digits if `clock` is set.
fn write_seconds(out: &mut String, micros: i64, clock: bool) {
    let (seconds, fraction) = (micros.abs() / SECOND_MICROS, micros.abs() % SECOND_MICROS);
    let _ = if clock { write!(out, "{seconds:02}") } else { write!(out, "{seconds}") };
    write_fraction(out, fraction);
}

/// Formats an interval in the `postgres_verbose` style. If the first unit is negative, all signs are flipped and `ago`
/// is appended.
fn format_postgres_verbose(interval: &Interval) -> String {
    let fields = DisplayFields::from_interval(interval);
    let mut out = String::from("@");
    let units = [
        (i64::from(fields.years), "year"),
        (i64::from(fields.months), "mon"),
        (i64::from(fields.days), "day"),
        (fields.hours, "hour"),
        (fields.minutes, "min"),
    ];
    let mut ago = None;
    for (value, unit) in units.into_iter().filter(|(value, _)| *value != 0) {
        let value = if *ago.get_or_insert(value < 0) { -value } else { value };
        let _ = write!(out, " {value} {unit}{}", if value == 1 { "" } else { "s" });
    }
    if fields.second_micros != 0 {
        let negative = fields.second_micros < 0;
        let sign = if *ago.get_or_insert(negative) == negative { "" } else { "-" };
        let _ = write!(out, " {sign}");
        write_seconds(&mut out, fields.second_micros, false);
        out.push_str(if fields.second_micros.abs() == SECOND_MICROS { " sec" } else { " secs" });
    }
    match ago {
        None => out.push_str(" 0"),
        Some(true) => out.push_str(" ago"),
        Some(false) => {}
    }
    out
}

/// Formats an interval in the `sql_standard` style. The standard has only year-month and day-time intervals with a
/// single sign; any other interval is written with explicit signs on all parts.
fn format_sql_standard(interval: &Interval) -> String {
    let parts = [i64::from(interval.months), i64::from(interval.days), interval.micros];
    let mixed_signs = parts.iter().any(|part| *part < 0) && parts.iter().any(|part| *part > 0);
    let (has_months, has_time) = (interval.months != 0, interval.days != 0 || interval.micros != 0);
    let DisplayFields { years, months, days, hours, minutes, second_micros } = DisplayFields::from_interval(interval);
    let mut out = String::new();
    if !has_months && !has_time {
        return "0".to_owned();
    }
    let clock = |out: &mut String| {
        let _ = write!(out, "{}:{:02}:", hours.abs(), minutes.abs());
        write_seconds(out, second_micros, true);
    };
    if mixed_signs || (has_months && has_time) {
        let sign = |negative: bool| if negative { '-' } else { '+' };
        let _ = write!(out, "{}{}-{}", sign(interval.months < 0), years.abs(), months.abs());
        let _ = write!(out, " {}{} {}", sign(days < 0), days.unsigned_abs(), sign(interval.micros < 0));
        clock(&mut out);
        return out;
    }
    if parts.iter().any(|part| *part < 0) {
        out.push('-');
    }
    if has_months {
        let _ = write!(out, "{}-{}", years.abs(), months.abs());
        return out;
    }
    if days != 0 {
        let _ = write!(out, "{} ", days.unsigned_abs());
    }
    clock(&mut out);
    out
}

fn format_iso_8601(interval: &Interval) -> String {
    let fields = DisplayFields::from_interval(interval);
    let mut out = String::from("P");
    let part = |out: &mut String, value: i64, unit: char| {
        if value != 0 {
            let _ = write!(out, "{value}{unit}");
        }
    };
    part(&mut out, i64::from(fields.years), 'Y');
    part(&mut out, i64::from(fields.months), 'M');
    part(&mut out, i64::from(fields.days), 'D');
    if interval.micros != 0 {
        out.push('T');
        part(&mut out, fields.hours, 'H');
        part(&mut out, fields.minutes, 'M');
        if fields.second_micros != 0 {
            if fields.second_micros < 0 {
                out.push('-');
            }
            write_seconds(&mut out, fields.second_micros, false);
            out.push('S');
        }
    }
    if out.len() == 1 {
        out.push_str("T0S");
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Intervals and their output as recorded from PostgreSQL 15, in the styles `postgres_verbose`, `sql_standard` and
    /// `iso_8601`.
    const EXPECTED_OUTPUTS: &[(&str, [&str; 3])] = &[
        ("00:00:00", ["@ 0", "0", "PT0S"]),
        (
            "1 year 2 mons 3 days 04:05:06",
            ["@ 1 year 2 mons 3 days 4 hours 5 mins 6 secs", "+1-2 +3 +4:05:06", "P1Y2M3DT4H5M6S"],
        ),
        ("1 year", ["@ 1 year", "1-0", "P1Y"]),
        ("-1 years", ["@ 1 year ago", "-1-0", "P-1Y"]),
        ("1 year 2 mons", ["@ 1 year 2 mons", "1-2", "P1Y2M"]),
        ("-1 years -2 mons", ["@ 1 year 2 mons ago", "-1-2", "P-1Y-2M"]),
        ("1 day", ["@ 1 day", "1 0:00:00", "P1D"]),
        ("-1 days", ["@ 1 day ago", "-1 0:00:00", "P-1D"]),
        ("3 days", ["@ 3 days", "3 0:00:00", "P3D"]),
        ("00:00:01", ["@ 1 sec", "0:00:01", "PT1S"]),
        ("-00:00:01", ["@ 1 sec ago", "-0:00:01", "PT-1S"]),
        ("00:00:01.5", ["@ 1.5 secs", "0:00:01.5", "PT1.5S"]),
        ("-00:00:00.25", ["@ 0.25 secs ago", "-0:00:00.25", "PT-0.25S"]),
        ("04:05:06.789", ["@ 4 hours 5 mins 6.789 secs", "4:05:06.789", "PT4H5M6.789S"]),
        ("-04:05:06", ["@ 4 hours 5 mins 6 secs ago", "-4:05:06", "PT-4H-5M-6S"]),
        ("1 day 04:05:06", ["@ 1 day 4 hours 5 mins 6 secs", "1 4:05:06", "P1DT4H5M6S"]),
        ("-1 days -04:05:06", ["@ 1 day 4 hours 5 mins 6 secs ago", "-1 4:05:06", "P-1DT-4H-5M-6S"]),
        ("1 day -04:05:06", ["@ 1 day -4 hours -5 mins -6 secs", "+0-0 +1 -4:05:06", "P1DT-4H-5M-6S"]),
        ("-1 mons +1 day", ["@ 1 mon -1 days ago", "-0-1 +1 +0:00:00", "P-1M1D"]),
        ("1 mon -1 days", ["@ 1 mon -1 days", "+0-1 -1 +0:00:00", "P1M-1D"]),
        ("-1 mons +00:00:01", ["@ 1 mon -1 sec ago", "-0-1 +0 +0:00:01", "P-1MT1S"]),
        ("00:01:00", ["@ 1 min", "0:01:00", "PT1M"]),
        ("-00:02:56", ["@ 2 mins 56 secs ago", "-0:02:56", "PT-2M-56S"]),
        ("100000:00:01", ["@ 100000 hours 1 sec", "100000:00:01", "PT100000H1S"]),
        ("1 year 00:00:01", ["@ 1 year 1 sec", "+1-0 +0 +0:00:01", "P1YT1S"]),
        (
            "-1 years -2 mons -3 days -04:05:06",
            ["@ 1 year 2 mons 3 days 4 hours 5 mins 6 secs ago", "-1-2 -3 -4:05:06", "P-1Y-2M-3DT-4H-5M-6S"],
        ),
        ("00:00:00.000001", ["@ 0.000001 secs", "0:00:00.000001", "PT0.000001S"]),
        ("2 days 00:00:01", ["@ 2 days 1 sec", "2 0:00:01", "P2DT1S"]),
        ("-2 days +00:00:01", ["@ 2 days -1 sec ago", "+0-0 -2 +0:00:01", "P-2DT1S"]),
    ];

    #[test]
    fn formats_intervals_like_postgresql() {
        for (text, expected) in EXPECTED_OUTPUTS {
            let interval = parse_interval_within(text, FieldRange::UNRESTRICTED).unwrap();
            let styles = [IntervalStyle::PostgresVerbose, IntervalStyle::SqlStandard, IntervalStyle::Iso8601];
            assert_eq!(styles.map(|style| style.format_interval(&interval)), *expected, "{text}");
            for style in styles {
                assert_eq!(
                    style.parse_interval(&style.format_interval(&interval), FieldRange::UNRESTRICTED).unwrap(),
                    interval,
                    "{text} in {style:?}"
                );
            }
        }
    }

    #[test]
    fn sql_standard_leading_minus_negates_all_fields() {
        let read = |style: IntervalStyle, text| {
            IntervalStyle::Postgres.format_interval(&style.parse_interval(text, FieldRange::UNRESTRICTED).unwrap())
        };
        assert_eq!(read(IntervalStyle::SqlStandard, "-1 2:03:04"), "-1 days -02:03:04");
        assert_eq!(read(IntervalStyle::SqlStandard, "-1 +2:03:04"), "-1 days +02:03:04");
        assert_eq!(read(IntervalStyle::Postgres, "-1 2:03:04"), "-1 days +02:03:04");
    }
}
