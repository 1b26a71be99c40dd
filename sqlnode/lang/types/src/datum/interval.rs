//! Parsing of intervals: `1 year 2 mons 04:05:06`, `1-2`, `P1Y2M`.
//!
//! Tokens are read from right to left, because a unit follows its number. Each unit may occur once.

use super::Interval;
use super::calendar::{DAY_MICROS, SECOND_MICROS, out_of_range};
use super::time_tokens::{
    ParseError, ParseResult, Token, TokenKind, parse_clock, parse_digits, parse_digits_i32, split_fraction, tokenize,
};
use crate::error::Result;

#[doc(hidden)]
pub use crate::aliases::interval::*;

/// A unit of an interval. The discriminant is the unit's position in the bit set of units seen.
#[derive(Clone, Copy, PartialEq)]
enum Unit {
    Microsecond,
    Millisecond,
    Second,
    Minute,
    Hour,
    Day,
    Week,
    Month,
    Year,
    Decade,
    Century,
    Millennium,
}

impl Unit {
    fn from_word(word: &str) -> Option<Unit> {
        Some(match word {
            "us" | "usec" | "usecs" | "useconds" | "microsecond" | "microseconds" => Unit::Microsecond,
            "ms" | "msec" | "msecs" | "mseconds" | "millisecond" | "milliseconds" => Unit::Millisecond,
            "s" | "sec" | "secs" | "second" | "seconds" => Unit::Second,
            "m" | "min" | "mins" | "minute" | "minutes" => Unit::Minute,
            "h" | "hr" | "hrs" | "hour" | "hours" => Unit::Hour,
            "d" | "day" | "days" => Unit::Day,
            "w" | "week" | "weeks" => Unit::Week,
            "mon" | "mons" | "month" | "months" => Unit::Month,
            "y" | "yr" | "yrs" | "year" | "years" => Unit::Year,
            "dec" | "decs" | "decade" | "decades" => Unit::Decade,
            "c" | "cent" | "century" | "centuries" => Unit::Century,
            "mil" | "mils" | "millennium" | "millennia" => Unit::Millennium,
            _ => return None,
        })
    }

    fn bit(self) -> UnitSet {
        1 << self as u16
    }
}

/// The field range of an interval type, largest first, such as `DAY TO MINUTE`.
#[derive(Clone, Copy)]
pub struct FieldRange {
    first: Unit,
    last: Unit,
}

impl FieldRange {
    /// The default range: a number without a unit means seconds, and nothing is truncated.
    pub(super) const UNRESTRICTED: FieldRange = FieldRange { first: Unit::Second, last: Unit::Second };

    /// Returns the range `first TO last`, or `None` if SQL has no such range.
    pub fn named(first: &str, last: &str) -> Option<FieldRange> {
        let unit = |name: &str| Unit::from_word(&name.to_lowercase());
        let fields = FieldRange { first: unit(first)?, last: unit(last)? };
        let known = match (fields.first, fields.last) {
            (Unit::Year, Unit::Year | Unit::Month) | (Unit::Month, Unit::Month) => true,
            (Unit::Day | Unit::Hour | Unit::Minute | Unit::Second, last) => last as u8 <= fields.first as u8,
            _ => false,
        };
        known.then_some(fields)
    }

    /// Truncates an interval to the smallest field in the range.
    pub(super) fn truncate(self, interval: Interval) -> Interval {
        let Interval { months, days, micros } = interval;
        let whole = |unit: i64| Interval { months, days, micros: micros - micros % unit };
        match self.last {
            Unit::Year => Interval { months: months - months % 12, days: 0, micros: 0 },
            Unit::Month => Interval { months, days: 0, micros: 0 },
            Unit::Day => Interval { months, days, micros: 0 },
            Unit::Hour => whole(3600 * SECOND_MICROS),
            Unit::Minute => whole(60 * SECOND_MICROS),
            _ => interval,
        }
    }
}

/// A bit set of the units found in the input.
type UnitSet = u16;
/// The bit set of the interval units that a token such as `04:05:06` specifies.
const CLOCK_UNITS: UnitSet = 0b11111;
/// The bit set of the interval units that seconds with a fractional part specify.
const FRACTION_UNITS: UnitSet = 0b111;

/// An interval being accumulated during parsing. Years are separate from months, so that each has the full range.
#[derive(Default)]
struct IntervalBuilder {
    years: i32,
    months: i32,
    days: i32,
    micros: i64,
}

impl IntervalBuilder {
    /// Adds `count` units plus a fraction of one. The fraction carries into smaller units as in PostgreSQL.
    fn add_units(&mut self, count: i64, fraction: f64, unit: Unit) -> ParseResult<()> {
        let years = |span: &mut IntervalBuilder, each: i64| {
            let months = (fraction * each as f64 * 12.0).round_ties_even() as i64;
            add_scaled(&mut span.years, count, each)?;
            add_scaled(&mut span.months, months, 1)
        };
        match unit {
            Unit::Microsecond => self.add_micros(count, fraction, 1),
            Unit::Millisecond => self.add_micros(count, fraction, 1_000),
            Unit::Second => self.add_micros(count, fraction, SECOND_MICROS),
            Unit::Minute => self.add_micros(count, fraction, 60 * SECOND_MICROS),
            Unit::Hour => self.add_micros(count, fraction, 3600 * SECOND_MICROS),
            Unit::Day => {
                add_scaled(&mut self.days, count, 1)?;
                self.add_micros(0, fraction, DAY_MICROS)
            }
            Unit::Week => {
                add_scaled(&mut self.days, count, 7)?;
                self.add_fractional_days(fraction * 7.0)
            }
            Unit::Month => {
                add_scaled(&mut self.months, count, 1)?;
                self.add_fractional_days(fraction * 30.0)
            }
            Unit::Year => years(self, 1),
            Unit::Decade => years(self, 10),
            Unit::Century => years(self, 100),
            Unit::Millennium => years(self, 1_000),
        }
    }

    fn add_micros(&mut self, count: i64, fraction: f64, each: i64) -> ParseResult<()> {
        let part = fraction * each as f64;
        let rest = part - part.trunc();
        let rounded = part as i64 + i64::from(rest > 0.5) - i64::from(rest < -0.5);
        let sum = count.checked_mul(each).and_then(|micros| self.micros.checked_add(micros));
        self.micros = sum.and_then(|micros| micros.checked_add(rounded)).ok_or(ParseError::Range)?;
        Ok(())
    }

    fn add_fractional_days(&mut self, days: f64) -> ParseResult<()> {
        add_scaled(&mut self.days, days as i64, 1)?;
        self.add_micros(0, days - days.trunc(), DAY_MICROS)
    }

    /// Parses the non-ISO interval formats: `1 year 2 mons -3 days 04:05:06 ago`, `1-2`, `1 12:00`, `90`.
    fn parse_verbose(text: &str, within: FieldRange) -> ParseResult<IntervalBuilder> {
        let mut span = IntervalBuilder::default();
        let (mut given, mut unit, mut ago): (UnitSet, _, _) = (0, Some(within.last), false);
        let no_hours = matches!((within.first, within.last), (Unit::Minute, Unit::Second));
        for Token { kind, text } in tokenize(text)?.iter().rev() {
            let negative = text.starts_with('-');
            let body = text.trim_start_matches(['+', '-']);
            let set = match kind {
                TokenKind::Word if text == "ago" => {
                    // `ago` must follow a unit, not a bare number.
                    (ago, unit) = (true, None);
                    0
                }
                TokenKind::Word => {
                    unit = Some(Unit::from_word(text).ok_or(ParseError::Format)?);
                    0
                }
                TokenKind::Time | TokenKind::Signed if body.contains(':') => {
                    let (hours, rest) = match no_hours && body.matches(':').count() == 1 {
                        true => parse_clock(&format!("0:{body}"))?,
                        false => parse_clock(body)?,
                    };
                    let micros = hours.checked_mul(3600 * SECOND_MICROS).and_then(|hours| hours.checked_add(rest));
                    span.micros = micros.ok_or(ParseError::Range)? * if negative { -1 } else { 1 };
                    // A bare number before a time of day means days.
                    unit = Some(Unit::Day);
                    CLOCK_UNITS
                }
                TokenKind::Time => return Err(ParseError::Format),
                TokenKind::Number | TokenKind::Date | TokenKind::Signed => {
                    let sign = if negative { -1 } else { 1 };
                    if let Some((years, months)) = body.split_once('-') {
                        if parse_digits_i32(months.split('-').next().unwrap_or(months))? > 11 {
                            return Err(ParseError::Range);
                        }
                        let (years, months) = (parse_digits(years)?, parse_digits(months)?);
                        let months = years.checked_mul(12).and_then(|years| years.checked_add(months));
                        span.add_units(sign * months.ok_or(ParseError::Range)?, 0.0, Unit::Month)?;
                        unit = Some(Unit::Month);
                        Unit::Month.bit()
                    } else {
                        let (count, fraction) = split_fraction(body)?;
                        let of = unit.ok_or(ParseError::Format)?;
                        // The least `i64` has no positive counterpart.
                        let count = parse_digits(count).map(|count| sign * count).or_else(|error| {
                            text[..text.len() - body.len() + count.len()].parse::<i64>().map_err(|_| error)
                        })?;
                        span.add_units(count, sign as f64 * fraction, of)?;
                        unit = Some(if of == Unit::Hour { Unit::Day } else { of });
                        if of == Unit::Second && fraction != 0.0 { FRACTION_UNITS } else { of.bit() }
                    }
                }
            };
            if given & set != 0 {
                return Err(ParseError::Format);
            }
            given |= set;
        }
        if given == 0 {
            return Err(ParseError::Format);
        }
        if ago {
            let negated = (span.years.checked_neg(), span.months.checked_neg(), span.days.checked_neg());
            let (Some(years), Some(months), Some(days)) = negated else { return Err(ParseError::Range) };
            span = IntervalBuilder { years, months, days, micros: span.micros.checked_neg().ok_or(ParseError::Range)? };
        }
        Ok(span)
    }

    /// Parses the ISO 8601 interval formats: `P1Y2M3DT4H5M6S`, `P0001-02-03T04:05:06`, `P00010203T040506`.
    fn parse_iso(text: &str) -> ParseResult<IntervalBuilder> {
        let mut span = IntervalBuilder::default();
        let body = text.strip_prefix('P').filter(|body| !body.is_empty()).ok_or(ParseError::Format)?;
        let (date, time) = body.split_once('T').map_or((body, None), |(date, time)| (date, Some(time)));
        span.parse_iso_part(
            date,
            &[('Y', Unit::Year), ('M', Unit::Month), ('W', Unit::Week), ('D', Unit::Day)],
            '-',
            8,
        )?;
        if let Some(time) = time {
            span.parse_iso_part(time, &[('H', Unit::Hour), ('M', Unit::Minute), ('S', Unit::Second)], ':', 6)?;
        }
        Ok(span)
    }

    /// Parses the date or time half of an ISO 8601 interval, written with unit letters, with separators, or as exactly
    /// `digits` digits.
    fn parse_iso_part(
        &mut self,
        text: &str,
        units: &[(char, Unit)],
        separator: char,
        digits: usize,
    ) -> ParseResult<()> {
        let three = if separator == '-' {
            [Unit::Year, Unit::Month, Unit::Day]
        } else {
            [Unit::Hour, Unit::Minute, Unit::Second]
        };
        let mut rest = text;
        let mut place = 0;
        while !rest.is_empty() {
            let (number, behind) = parse_iso_number(rest)?;
            let (count, fraction) = (number.trunc() as i64, number - number.trunc());
            let next = behind.chars().next();
            if let Some((_, unit)) = units.iter().find(|(letter, _)| Some(*letter) == next) {
                if place > 0 {
                    return Err(ParseError::Format);
                }
                self.add_units(count, fraction, *unit)?;
                rest = &behind[1..];
                continue;
            }
            let alone = rest.len() == text.len();
            let width = rest.trim_start_matches('-').bytes().take_while(u8::is_ascii_digit).count();
            if alone && next.is_none() && width == digits {
                self.add_units(count / 10_000, 0.0, three[0])?;
                self.add_units(count / 100 % 100, 0.0, three[1])?;
                return self.add_units(count % 100, fraction, three[2]);
            }
            if !(alone || place > 0) || place > 2 || !(next.is_none() || next == Some(separator) && place < 2) {
                return Err(ParseError::Format);
            }
            self.add_units(count, fraction, three[place])?;
            place += 1;
            rest = behind.get(1..).unwrap_or("");
        }
        Ok(())
    }
}

/// Parses a leading number and returns it with the remaining text.
fn parse_iso_number(text: &str) -> ParseResult<(f64, &str)> {
    let digits = |from: usize| from + text[from..].bytes().take_while(u8::is_ascii_digit).count();
    let mut end = digits(usize::from(text.starts_with('-')));
    if text[end..].starts_with('.') {
        end = digits(end + 1);
    }
    if text[end..].starts_with(['e', 'E']) {
        let sign = usize::from(text[end + 1..].starts_with(['+', '-']));
        let exponent = digits(end + 1 + sign);
        end = if exponent > end + 1 + sign { exponent } else { end };
    }
    let (number, behind) = text.split_at(end);
    let number: f64 = number.parse().map_err(|_| ParseError::Format)?;
    if number.abs() > 1e15 { Err(ParseError::Range) } else { Ok((number, behind)) }
}

fn add_scaled(part: &mut i32, count: i64, each: i64) -> ParseResult<()> {
    let more = count.checked_mul(each).and_then(|count| i32::try_from(count).ok());
    *part = more.and_then(|more| part.checked_add(more)).ok_or(ParseError::Range)?;
    Ok(())
}

/// Parses an `interval` literal: verbose, `HH:MM:SS`, `Y-M`, or ISO 8601.
pub fn parse_interval(text: &str) -> Result<Interval> {
    parse_interval_within(text, FieldRange::UNRESTRICTED)
}

/// Parses an interval with a field range, as in `INTERVAL '...' DAY TO HOUR`. A bare number is in units of the last
/// field, and smaller units are truncated.
pub fn parse_interval_within(text: &str, fields: FieldRange) -> Result<Interval> {
    let span = match IntervalBuilder::parse_verbose(text, fields) {
        Err(ParseError::Format) => IntervalBuilder::parse_iso(text),
        read => read,
    };
    let span = span.map_err(|fault| fault.into_sql_error("interval", text))?;
    let months = i32::try_from(i64::from(span.years) * 12 + i64::from(span.months));
    let months = months.map_err(|_| out_of_range("interval"))?;
    Ok(fields.truncate(Interval { months, days: span.days, micros: span.micros }))
}

#[cfg(test)]
mod tests {
    use super::super::calendar::print_interval;
    use super::*;

    #[test]
    fn parses_interval_formats() {
        for (text, printed) in [
            ("1 day", "1 day"),
            ("1 year 2 mons 3 days 04:05:06.7", "1 year 2 mons 3 days 04:05:06.7"),
            ("-90 minutes", "-01:30:00"),
            ("1.5 days", "1 day 12:00:00"),
            ("3 days ago", "-3 days"),
            ("P1Y2M3DT4H5M6S", "1 year 2 mons 3 days 04:05:06"),
            ("P1-2T3", "1 year 2 mons 03:00:00"),
            ("1-2", "1 year 2 mons"),
            ("5min 3s", "00:05:03"),
            ("10", "00:00:10"),
            ("2 12:00:00", "2 days 12:00:00"),
            ("0", "00:00:00"),
        ] {
            let value = parse_interval(text).unwrap_or_else(|e| panic!("{text}: {e}"));
            assert_eq!(print_interval(&value), printed, "{text}");
        }
        let long = "999999999:00 ".repeat(5);
        for bad in ["", "1 foo", "day", "99999999999 years", "P1x", "1:2:3:4", long.as_str()] {
            assert!(parse_interval(bad).is_err(), "{bad}");
        }
    }
}
