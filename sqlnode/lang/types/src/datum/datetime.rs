//! Parsing of dates and times in the many input formats that PostgreSQL accepts.
//!
//! The text is split into tokens, classified by their shape. Each token sets some of the year, month, day, time and
//! zone. Numbers are read in the order that `DateStyle` gives, unless the first has three or more digits and is therefore
//! a year. Setting a part twice, or omitting a required one, is an error.

use super::calendar::{
    DAY_MICROS, SECOND_MICROS, UNIX_OFFSET_SECONDS, Zone, check_date_range, check_timestamp_range, date_from_days,
    days_from_date, days_in_month, parse_offset,
};
use super::date_style::{DateOrder, DateStyle};
use super::time_tokens::{
    Keyword, ParseError, ParseResult, Token, TokenKind, fraction_to_micros, parse_clock, parse_digits,
    parse_digits_i32, split_fraction, tokenize,
};
use super::zoned_time::ZonedTime;
use crate::context::TextContext;
use crate::error::Result;

/// The Julian day number of 2000-01-01.
const JULIAN_DAY_2000: i64 = 2_451_545;
/// 1970-01-01 in days since 2000-01-01.
const UNIX_EPOCH_DAYS: i64 = -UNIX_OFFSET_SECONDS / 86_400;

/// A bit set of the date and time parts found in the input.
type PartSet = u16;
const PART_YEAR: PartSet = 1;
const PART_MONTH: PartSet = 1 << 1;
const PART_DAY: PartSet = 1 << 2;
const DATE_PARTS: PartSet = PART_YEAR | PART_MONTH | PART_DAY;
const PART_TIME: PartSet = 1 << 3;
const PART_ZONE: PartSet = 1 << 4;
const DAY_OF_YEAR: PartSet = 1 << 5;
const PART_AM_PM: PartSet = 1 << 6;
const PART_ERA: PartSet = 1 << 7;
const PART_WEEKDAY: PartSet = 1 << 8;
const LABELED_MINUTE: PartSet = 1 << 9;
const LABELED_SECOND: PartSet = 1 << 10;
const PART_DST: PartSet = 1 << 11;

/// The meaning that a marker such as `J` or `T` gives to the next token.
#[derive(Clone, Copy, PartialEq)]
enum NextToken {
    JulianDay,
    Time,
    Labeled(char),
}

/// A special input value, such as `infinity` or `now`.
#[derive(Clone, Copy, PartialEq)]
enum SpecialValue {
    Infinity,
    NegativeInfinity,
    Epoch,
    Now,
}

/// The parts parsed from a date or time string.
#[derive(Default)]
struct ParsedDateTime {
    order: DateOrder,
    set: PartSet,
    special: Option<SpecialValue>,
    year: i64,
    month: i64,
    day: i64,
    day_of_year: i64,
    /// True if the year had one or two digits. It is then taken to be near 2000, unless it is BC.
    short_year: bool,
    named_month: bool,
    julian: bool,
    /// Microseconds since midnight.
    time: i64,
    zone: Option<Zone>,
    afternoon: Option<bool>,
    before_christ: bool,
}

impl ParsedDateTime {
    /// Parses a timestamp, or a time of day if `only_time` is set, in which case numbers are not read as dates.
    fn parse(text: &str, only_time: bool, context: &TextContext<'_>) -> ParseResult<ParsedDateTime> {
        let tokens = tokenize(text)?;
        let kinds: Vec<TokenKind> = tokens.iter().map(|field| field.kind).collect();
        // A time of day may be preceded by a date, which is ignored.
        let dated = !only_time
            || kinds.len() >= 2
                && (kinds.last() == Some(&TokenKind::Date)
                    || kinds[0] == TokenKind::Date && kinds[1] == TokenKind::Time);
        let mut parsed = ParsedDateTime { order: DateStyle::of(context).order, ..ParsedDateTime::default() };
        let mut next = None;
        for (at, Token { kind, text }) in tokens.iter().enumerate() {
            let announced = next.take();
            let as_date = !only_time || dated && at == 0;
            let set = match (kind, announced) {
                (TokenKind::Time, None | Some(NextToken::Time)) => parsed.parse_clock(text)?,
                (TokenKind::Number, Some(NextToken::JulianDay)) => parsed.parse_julian_day(text)?,
                (TokenKind::Number, Some(NextToken::Time)) => parsed.parse_compact(text, true)?,
                (TokenKind::Number, Some(NextToken::Labeled(unit))) => parsed.parse_labeled(unit, text)?,
                (TokenKind::Date, Some(NextToken::JulianDay)) => {
                    let (day, offset) = text.split_at(text.find('-').ok_or(ParseError::Format)?);
                    parsed.zone = Some(parse_zone_offset(offset)?);
                    parsed.parse_julian_day(day)? | PART_TIME | PART_ZONE
                }
                (TokenKind::Number, None) => parsed.parse_number_token(text, as_date)?,
                (TokenKind::Date, Some(NextToken::Time)) => parsed.time_and_zone(text)?,
                (TokenKind::Date, None) => {
                    match as_date && parsed.set & (PART_MONTH | PART_DAY) != PART_MONTH | PART_DAY {
                        true => parsed.parse_date_token(text)?,
                        false if text.starts_with(|c: char| c.is_ascii_digit()) => parsed.time_and_zone(text)?,
                        false => {
                            parsed.zone = Some(Zone::by_name(text).ok_or_else(|| ParseError::Zone(text.clone()))?);
                            PART_ZONE
                        }
                    }
                }
                (TokenKind::Signed, None) => {
                    parsed.zone = Some(parse_zone_offset(text)?);
                    PART_ZONE
                }
                (TokenKind::Word, None) => match Keyword::from_word(text) {
                    Some(Keyword::Julian) if !only_time => {
                        next = Some(NextToken::JulianDay);
                        0
                    }
                    Some(Keyword::Time) if only_time || parsed.set & DATE_PARTS == DATE_PARTS => {
                        if !matches!(kinds.get(at + 1), Some(TokenKind::Number | TokenKind::Time | TokenKind::Date)) {
                            return Err(ParseError::Format);
                        }
                        next = Some(NextToken::Time);
                        0
                    }
                    Some(Keyword::Label(unit))
                        if kinds.get(at + 1).is_some() && (!only_time || "his".contains(unit)) =>
                    {
                        next = Some(NextToken::Labeled(unit));
                        0
                    }
                    Some(word) => parsed.apply_keyword(word, only_time, context)?,
                    None => {
                        parsed.zone = Some(Zone::by_name(text).ok_or(ParseError::Format)?);
                        PART_ZONE
                    }
                },
                _ => return Err(ParseError::Format),
            };
            if parsed.set & set != 0 {
                return Err(ParseError::Format);
            }
            parsed.set |= set;
        }
        parsed.check_date()?;
        parsed.check_time()?;
        Ok(parsed)
    }

    fn apply_keyword(&mut self, word: Keyword, only_time: bool, context: &TextContext<'_>) -> ParseResult<PartSet> {
        let mut special = |special: SpecialValue| {
            self.special = Some(special);
            if only_time { PART_TIME } else { DATE_PARTS | PART_TIME | PART_ZONE }
        };
        Ok(match word {
            Keyword::Now => special(SpecialValue::Now),
            Keyword::Epoch if !only_time => special(SpecialValue::Epoch),
            Keyword::Infinity if !only_time => special(SpecialValue::Infinity),
            Keyword::NegativeInfinity if !only_time => special(SpecialValue::NegativeInfinity),
            Keyword::Today(from) if !only_time => {
                let today = Zone::session(context.time_zone).to_local(context.now).div_euclid(DAY_MICROS);
                self.set_date(today + from);
                DATE_PARTS
            }
            Keyword::AllBalls => {
                self.zone = Some(Zone::Fixed(0));
                PART_TIME | PART_ZONE
            }
            Keyword::Month(month) => {
                // In `2 Jan`, the 2 that was read as a month is really the day.
                let day = self.set & (PART_MONTH | PART_DAY) == PART_MONTH
                    && !self.named_month
                    && (1..=31).contains(&self.month);
                if day {
                    self.day = self.month;
                }
                (self.month, self.named_month) = (month, true);
                if day { PART_DAY } else { PART_MONTH }
            }
            Keyword::Weekday => PART_WEEKDAY,
            Keyword::Afternoon(afternoon) => {
                self.afternoon = Some(afternoon);
                PART_AM_PM
            }
            Keyword::BeforeChrist(before) => {
                self.before_christ = before;
                PART_ERA
            }
            Keyword::Filler => 0,
            Keyword::DaylightSaving => {
                let Some(Zone::Fixed(seconds_east)) = &mut self.zone else { return Err(ParseError::Format) };
                *seconds_east += 3600;
                PART_DST
            }
            _ => return Err(ParseError::Format),
        })
    }

    /// Sets the date from a day number, and exempts its year from two-digit and BC adjustment.
    fn set_date(&mut self, days: i64) {
        (self.year, self.month, self.day) = date_from_days(days);
        self.julian = true;
    }

    fn parse_labeled(&mut self, unit: char, text: &str) -> ParseResult<PartSet> {
        let (digits, fraction) = if unit == 's' { split_fraction(text)? } else { (text, 0.0) };
        let (field, scale, part) = match unit {
            'y' => (&mut self.year, 1, PART_YEAR),
            'm' if self.set & (PART_MONTH | PART_TIME) != PART_MONTH | PART_TIME => (&mut self.month, 1, PART_MONTH),
            'd' => (&mut self.day, 1, PART_DAY),
            'h' => (&mut self.time, 3600 * SECOND_MICROS, PART_TIME),
            's' => (&mut self.time, SECOND_MICROS, LABELED_SECOND),
            _ => (&mut self.time, 60 * SECOND_MICROS, LABELED_MINUTE),
        };
        *field += parse_digits_i32(digits)? * scale + fraction_to_micros(fraction);
        if self.time > DAY_MICROS { Err(ParseError::Range) } else { Ok(part) }
    }

    fn parse_julian_day(&mut self, text: &str) -> ParseResult<PartSet> {
        let (day, fraction) = split_fraction(text)?;
        self.set_date(parse_digits_i32(day)? - JULIAN_DAY_2000);
        self.time = (fraction * DAY_MICROS as f64) as i64;
        Ok(if text.contains('.') { DATE_PARTS | PART_TIME } else { DATE_PARTS })
    }

    fn parse_clock(&mut self, text: &str) -> ParseResult<PartSet> {
        let (hours, rest) = parse_clock(text)?;
        self.set_time(hours, rest)
    }

    fn set_time(&mut self, hours: i64, rest: i64) -> ParseResult<PartSet> {
        if hours > 24 || hours * 3600 * SECOND_MICROS + rest > DAY_MICROS {
            return Err(ParseError::Range);
        }
        self.time = hours * 3600 * SECOND_MICROS + rest;
        Ok(PART_TIME)
    }

    /// Parses a compact time followed by an offset, such as `030405-08`.
    fn time_and_zone(&mut self, text: &str) -> ParseResult<PartSet> {
        let sign = text.find('-').filter(|_| self.set & PART_TIME == 0).ok_or(ParseError::Format)?;
        self.zone = Some(parse_zone_offset(&text[sign..])?);
        Ok(self.parse_compact(&text[..sign], true)? | PART_ZONE)
    }

    /// Parses a date token such as `2024-01-02`, `1/2/2024`, `2-Jan-2024` or `2024.366`.
    fn parse_date_token(&mut self, text: &str) -> ParseResult<PartSet> {
        let before = self.set;
        let (mut numbers, mut rest) = (Vec::new(), text);
        while !rest.is_empty() {
            rest = rest.trim_start_matches(|c: char| !c.is_ascii_alphanumeric());
            let letters = rest.starts_with(|c: char| c.is_ascii_alphabetic());
            let end = rest.find(|c: char| !c.is_ascii_alphanumeric() || c.is_ascii_alphabetic() != letters);
            let (part, behind) = rest.split_at(end.unwrap_or(rest.len()));
            rest = if behind.starts_with(|c: char| c.is_ascii_alphanumeric()) {
                behind
            } else {
                behind.get(1..).unwrap_or("")
            };
            match (letters, Keyword::from_word(part)) {
                (_, _) if part.is_empty() => return Err(ParseError::Format),
                (false, _) => {
                    rockpool_budget::checkpoint();
                    numbers.push(part);
                }
                (true, Some(Keyword::Month(month))) if self.set & PART_MONTH == 0 => {
                    (self.month, self.named_month) = (month, true);
                    self.set |= PART_MONTH;
                }
                _ => return Err(ParseError::Format),
            }
        }
        for number in numbers {
            let set = self.parse_date_part(number)?;
            if self.set & set != 0 {
                return Err(ParseError::Format);
            }
            self.set |= set;
        }
        // A single-token date may not be preceded by anything but a time zone.
        let known = std::mem::replace(&mut self.set, before);
        if known & !(DAY_OF_YEAR | PART_ZONE) == DATE_PARTS { Ok(known & !before) } else { Err(ParseError::Format) }
    }

    /// Parses a standalone numeric token.
    fn parse_number_token(&mut self, text: &str, as_date: bool) -> ParseResult<PartSet> {
        let point = text.find('.');
        match point {
            Some(_) if as_date && self.set & DATE_PARTS == 0 => self.parse_date_token(text),
            Some(point) if point > 2 => self.parse_compact(text, !as_date),
            Some(_) => Err(ParseError::Format),
            None if !as_date => self.parse_compact(text, true),
            None if text.len() >= 6 && (self.set & DATE_PARTS == 0 || self.set & PART_TIME == 0) => {
                self.parse_compact(text, false)
            }
            None => self.parse_date_part(text),
        }
    }

    /// Parses a number as the year, month or day, depending on which parts are already set.
    fn parse_date_part(&mut self, text: &str) -> ParseResult<PartSet> {
        let value = parse_digits_i32(text)?;
        let (long, known) = (text.len() >= 3, self.set & DATE_PARTS);
        if text.len() == 3 && known == PART_YEAR && (1..=366).contains(&value) {
            self.day_of_year = value;
            return Ok(DAY_OF_YEAR | PART_MONTH | PART_DAY);
        }
        let part = match known {
            0 if long || self.order == DateOrder::Ymd => PART_YEAR,
            0 if self.order == DateOrder::Dmy => PART_DAY,
            0 => PART_MONTH,
            PART_YEAR | PART_DAY => PART_MONTH,
            PART_MONTH if self.named_month && (long || self.order == DateOrder::Ymd) => PART_YEAR,
            PART_MONTH => PART_DAY,
            _ if known == PART_YEAR | PART_MONTH => {
                if self.named_month && long && self.short_year {
                    // The number read earlier as the year was really the day.
                    (self.day, self.year, self.short_year) = (self.year, value, false);
                    return Ok(PART_DAY);
                }
                PART_DAY
            }
            _ if known == PART_MONTH | PART_DAY => PART_YEAR,
            _ => return self.parse_compact(text, true),
        };
        match part {
            PART_YEAR => (self.year, self.short_year) = (value, text.len() <= 2),
            PART_MONTH => self.month = value,
            _ => self.day = value,
        }
        Ok(part)
    }

    /// Parses digits without separators: a date (`20240102`, `240102`) or, after a date, a time (`030405`, `0304`,
    /// `030405.678`).
    fn parse_compact(&mut self, text: &str, dated: bool) -> ParseResult<PartSet> {
        let (digits, fraction) = split_fraction(text)?;
        let part = |range: std::ops::Range<usize>| parse_digits(&digits[range]);
        let length = digits.len();
        if digits.len() == text.len() && !dated && self.set & DATE_PARTS != DATE_PARTS && length >= 6 {
            (self.year, self.short_year) = (parse_digits_i32(&digits[..length - 4])?, length == 6);
            (self.month, self.day) = (part(length - 4..length - 2)?, part(length - 2..length)?);
            return Ok(DATE_PARTS);
        }
        let (hours, minutes, seconds) = match length {
            _ if self.set & PART_TIME != 0 => return Err(ParseError::Format),
            6 => (part(0..2)?, part(2..4)?, part(4..6)?),
            4 => (part(0..2)?, part(2..4)?, 0),
            _ => return Err(ParseError::Format),
        };
        if minutes > 59 || seconds > 60 {
            return Err(ParseError::Range);
        }
        self.set_time(hours, (minutes * 60 + seconds) * SECOND_MICROS + fraction_to_micros(fraction))
    }

    fn check_date(&mut self) -> ParseResult<()> {
        if self.set & PART_YEAR != 0 && !self.julian && self.special.is_none() {
            match () {
                // There is no year zero.
                () if self.before_christ && self.year > 0 => self.year = 1 - self.year,
                () if self.short_year && !self.before_christ => self.year += if self.year < 70 { 2000 } else { 1900 },
                () if self.year > 0 => {}
                () => return Err(ParseError::Range),
            }
        }
        if self.set & DAY_OF_YEAR != 0 {
            (self.year, self.month, self.day) = date_from_days(days_from_date(self.year, 1, 1) + self.day_of_year - 1);
        }
        let month = self.set & PART_MONTH == 0 || self.special.is_some() || (1..=12).contains(&self.month);
        let day = self.set & PART_DAY == 0 || self.special.is_some() || (1..=31).contains(&self.day);
        let dated = self.set & DATE_PARTS == DATE_PARTS && self.special.is_none();
        if !month || !day || dated && self.day > days_in_month(self.year, self.month) {
            return Err(ParseError::Range);
        }
        Ok(())
    }

    fn check_time(&mut self) -> ParseResult<()> {
        const HALF_DAY_MICROS: i64 = DAY_MICROS / 2;
        let hour = self.time / (3600 * SECOND_MICROS);
        match self.afternoon {
            Some(_) if hour > 12 => return Err(ParseError::Range),
            Some(true) if hour != 12 => self.time += HALF_DAY_MICROS,
            Some(false) if hour == 12 => self.time -= HALF_DAY_MICROS,
            _ => {}
        }
        Ok(())
    }

    fn days_since_2000(&self) -> ParseResult<i64> {
        if self.set & DATE_PARTS == DATE_PARTS {
            Ok(days_from_date(self.year, self.month, self.day))
        } else {
            Err(ParseError::Format)
        }
    }

    /// Returns the local time in microseconds since 2000-01-01.
    fn local_micros(&self) -> ParseResult<i64> {
        self.days_since_2000()?
            .checked_mul(DAY_MICROS)
            .and_then(|days| days.checked_add(self.time))
            .ok_or(ParseError::Range)
    }
}

fn parse_zone_offset(text: &str) -> ParseResult<Zone> {
    match parse_offset(text) {
        Some(offset) => Ok(Zone::Fixed(offset)),
        None if text[1..].bytes().all(|byte| byte.is_ascii_digit() || byte == b':') => Err(ParseError::Displacement),
        None => Err(ParseError::Format),
    }
}

/// Parses a `timestamptz` literal.
pub(crate) fn parse_timestamptz(text: &str, context: &TextContext<'_>) -> Result<i64> {
    let to_error = |error: ParseError| error.into_sql_error("timestamp with time zone", text);
    let parsed = ParsedDateTime::parse(text, false, context).map_err(to_error)?;
    Ok(match parsed.special {
        Some(SpecialValue::Infinity) => i64::MAX,
        Some(SpecialValue::NegativeInfinity) => i64::MIN,
        Some(SpecialValue::Epoch) => UNIX_EPOCH_DAYS * DAY_MICROS,
        Some(SpecialValue::Now) => context.now,
        None => {
            let local = parsed.local_micros().map_err(to_error)?;
            check_timestamp_range(parsed.zone.unwrap_or_else(|| Zone::session(context.time_zone)).to_utc(local))?
        }
    })
}

/// Parses a `timestamp` literal. Any time zone in the text is ignored, as in PostgreSQL.
pub(crate) fn parse_timestamp(text: &str, context: &TextContext<'_>) -> Result<i64> {
    let to_error = |error: ParseError| error.into_sql_error("timestamp", text);
    let parsed = ParsedDateTime::parse(text, false, context).map_err(to_error)?;
    Ok(match parsed.special {
        Some(SpecialValue::Infinity) => i64::MAX,
        Some(SpecialValue::NegativeInfinity) => i64::MIN,
        Some(SpecialValue::Epoch) => UNIX_EPOCH_DAYS * DAY_MICROS,
        Some(SpecialValue::Now) => Zone::session(context.time_zone).to_local(context.now),
        None => check_timestamp_range(parsed.local_micros().map_err(to_error)?)?,
    })
}

/// Parses a `date` literal.
pub(crate) fn parse_date(text: &str, context: &TextContext<'_>) -> Result<i32> {
    let to_error = |error: ParseError| error.into_sql_error("date", text);
    let parsed = ParsedDateTime::parse(text, false, context).map_err(to_error)?;
    match parsed.special {
        Some(SpecialValue::Infinity) => Ok(i32::MAX),
        Some(SpecialValue::NegativeInfinity) => Ok(i32::MIN),
        Some(SpecialValue::Epoch) => check_date_range(UNIX_EPOCH_DAYS),
        Some(SpecialValue::Now) => {
            check_date_range(Zone::session(context.time_zone).to_local(context.now).div_euclid(DAY_MICROS))
        }
        None => check_date_range(parsed.days_since_2000().map_err(to_error)?),
    }
}

/// Parses a `time` or `timetz` literal. Without a time zone, it has the session's offset on its date or today.
pub(crate) fn parse_time(text: &str, type_name: &str, context: &TextContext<'_>) -> Result<ZonedTime> {
    let to_error = |error: ParseError| error.into_sql_error(type_name, text);
    let parsed = ParsedDateTime::parse(text, true, context).map_err(to_error)?;
    let session = Zone::session(context.time_zone);
    if parsed.special == Some(SpecialValue::Now) {
        return Ok(ZonedTime::at(context.now, session.offset_at(context.now)));
    }
    // A named region's offset cannot be determined without a date.
    let region = matches!(&parsed.zone, Some(Zone::Rules(zone)) if zone.following(jiff::Timestamp::MIN).next().is_some())
        && parsed.set & DATE_PARTS != DATE_PARTS;
    if parsed.set & PART_TIME == 0 || region {
        return Err(to_error(ParseError::Format));
    }
    let local = parsed.local_micros().unwrap_or_else(|_| session.local_midnight(context.now) + parsed.time);
    Ok(ZonedTime { micros: parsed.time, seconds_east: parsed.zone.unwrap_or(session).offset_at_local(local) })
}

#[cfg(test)]
mod tests {
    use super::super::calendar::{print_date, print_timestamp};
    use super::*;

    #[test]
    fn parses_timestamp_formats() {
        let context = TextContext::utc();
        for (text, printed) in [
            ("2024-01-02 03:04:05.678", "2024-01-02 03:04:05.678+00"),
            ("2024-01-02T03:04:05Z", "2024-01-02 03:04:05+00"),
            ("2024-01-02t03:04:05+02:00", "2024-01-02 01:04:05+00"),
            ("2024-01-02 03:04-0330", "2024-01-02 06:34:00+00"),
            ("20240102T030405", "2024-01-02 03:04:05+00"),
            ("Jan 2, 2024 3:04 PM", "2024-01-02 15:04:00+00"),
            ("2 October 2024", "2024-10-02 00:00:00+00"),
            ("2-Oct-2024 10:00", "2024-10-02 10:00:00+00"),
            ("1/2/2024", "2024-01-02 00:00:00+00"),
            ("2024-07-01 12:00 Europe/Berlin", "2024-07-01 10:00:00+00"),
            ("Tue Jan 02 03:04:05 2024 EST", "2024-01-02 08:04:05+00"),
            ("0044-03-15 BC", "0044-03-15 00:00:00+00 BC"),
            ("2024-12-31 24:00:00", "2025-01-01 00:00:00+00"),
            ("infinity", "infinity"),
            ("epoch", "1970-01-01 00:00:00+00"),
        ] {
            let value = parse_timestamptz(text, &context).unwrap_or_else(|e| panic!("{text}: {e}"));
            assert_eq!(print_timestamp(value, Some(&Zone::Fixed(0))), printed, "{text}");
        }
    }

    #[test]
    fn epoch_is_independent_of_time_zone() {
        let context = TextContext { time_zone: "America/Los_Angeles", ..TextContext::utc() };
        assert_eq!(print_date(parse_date("epoch", &context).unwrap()), "1970-01-01");
        assert_eq!(print_timestamp(parse_timestamp("epoch", &context).unwrap(), None), "1970-01-01 00:00:00");
    }

    #[test]
    fn rejects_invalid_dates() {
        let context = TextContext::utc();
        for (text, state) in [
            ("", "22007"),
            ("hello", "22007"),
            ("2024-02-30", "22008"),
            ("2024-13-01", "22008"),
            ("2024-01-01 25:00", "22008"),
            ("2024-01-01 2024-01-02", "22007"),
            ("300000-01-01", "22008"),
            ("2024-01-01 00:00 Nowhere/Land", "22023"),
            ("é", "22007"),
            ("1é-2", "22007"),
            ("2024-01-01 1éé1", "22007"),
        ] {
            assert_eq!(parse_timestamptz(text, &context).unwrap_err().state.as_str(), state, "{text}");
        }
        assert_eq!(print_date(parse_date("1999-12-31", &context).unwrap()), "1999-12-31");
    }
}
