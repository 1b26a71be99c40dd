//! Formatting and parsing of dates, times and intervals with a template: `to_char`, `to_date`, `to_timestamp`.
//!
//! A template is parsed into literal characters and fields, each field with an optional `FM` prefix and `TH` suffix.
//! Formatting and parsing use the same parsed template.

use super::arguments::{check_template_size, interval_arg, raw_time_arg, text_arg};
use super::datetime_fields::{days_since_monday, iso_week, session_zone};
use super::entry::{Call, Entry};
use crate::datum::calendar::{
    CivilDateTime, DAY_MICROS, SECOND_MICROS, Zone, check_date_range, check_timestamp_range, days_from_date,
    days_in_month, is_finite,
};
use crate::datum::{Interval, Value};
use crate::error::{Result, SqlError, SqlState};

const MONTHS: [&str; 12] = [
    "January",
    "February",
    "March",
    "April",
    "May",
    "June",
    "July",
    "August",
    "September",
    "October",
    "November",
    "December",
];
const WEEKDAYS: [&str; 7] = ["Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday", "Sunday"];
const ROMAN_MONTHS: [&str; 12] = ["I", "II", "III", "IV", "V", "VI", "VII", "VIII", "IX", "X", "XI", "XII"];

/// Template field names, also accepted in lower case. Each is listed before any name that is its prefix.
const FIELDS: [&str; 49] = [
    "A.D.", "A.M.", "B.C.", "P.M.", "AD", "AM", "BC", "PM", "CC", "DAY", "DDD", "DD", "DY", "D", "FF1", "FF2", "FF3",
    "FF4", "FF5", "FF6", "FX", "HH24", "HH12", "HH", "IDDD", "ID", "IW", "IYYY", "IYY", "IY", "I", "J", "MI", "MM",
    "MONTH", "MON", "MS", "OF", "Q", "RM", "SSSSS", "SSSS", "SS", "TZH", "TZM", "TZ", "US", "WW", "W",
];
/// Template field names for the year, including `Y,YYY` with its comma.
const YEARS: [&str; 5] = ["Y,YYY", "YYYY", "YYY", "YY", "Y"];

/// The capitalization of a month or weekday name: `DAY`, `Day` or `day`.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Case {
    Upper,
    Title,
    Lower,
}

impl Case {
    fn apply_to(self, name: &str) -> String {
        match self {
            Case::Upper => name.to_uppercase(),
            Case::Title => name.to_string(),
            Case::Lower => name.to_lowercase(),
        }
    }
}

/// One element of a date or time format template.
pub(super) enum TemplateItem {
    Field {
        name: &'static str,
        case: Case,
        /// True if the `FM` prefix disables padding.
        bare: bool,
        /// The case of the English ordinal suffix requested by `TH` or `th`.
        ordinal: Option<Case>,
    },
    Literal(char),
}

fn match_template_field(rest: &str) -> Option<(&'static str, Case)> {
    // The template fields for month and weekday names also have a title-case form, such as `Month`.
    for (name, title) in [("MONTH", "Month"), ("MON", "Mon"), ("DAY", "Day"), ("DY", "Dy")] {
        if rest.starts_with(title) {
            return Some((name, Case::Title));
        }
    }
    YEARS.iter().chain(&FIELDS).find_map(|name| {
        let head = rest.get(..name.len())?;
        if head == *name {
            Some((*name, Case::Upper))
        } else {
            (head == name.to_ascii_lowercase()).then_some((*name, Case::Lower))
        }
    })
}

pub(super) fn parse_template(template: &str) -> Result<Vec<TemplateItem>> {
    check_template_size(template)?;
    let mut pieces = Vec::new();
    let mut rest = template;
    while let Some(first) = rest.chars().next() {
        let (mut bare, mut after) = (false, rest);
        for prefix in ["FM", "fm", "TM", "tm"] {
            if let Some(next) = after.strip_prefix(prefix) {
                // `TM`, which requests localized names, also disables padding.
                bare = true;
                after = next;
            }
        }
        if let Some((name, case)) = match_template_field(after) {
            rest = &after[name.len()..];
            let mut ordinal = None;
            for (suffix, case) in [("TH", Case::Upper), ("th", Case::Lower)] {
                if let Some(next) = rest.strip_prefix(suffix) {
                    (rest, ordinal) = (next, Some(case));
                }
            }
            pieces.push(TemplateItem::Field { name, case, bare, ordinal });
        } else if after.len() < rest.len() {
            rest = after;
        } else if first == '"' {
            let mut chars = rest[1..].char_indices();
            let mut end = rest.len();
            while let Some((at, c)) = chars.next() {
                match c {
                    '"' => {
                        end = at + 2;
                        break;
                    }
                    '\\' => pieces.extend(chars.next().map(|(_, c)| TemplateItem::Literal(c))),
                    c => pieces.push(TemplateItem::Literal(c)),
                }
            }
            rest = &rest[end..];
        } else {
            // Outside quotes, a backslash escapes only a double quote.
            let hidden = rest.starts_with("\\\"");
            pieces.push(TemplateItem::Literal(if hidden { '"' } else { first }));
            rest = &rest[if hidden { 2 } else { first.len_utf8() }..];
        }
    }
    Ok(pieces)
}

/// The fields of the timestamp or interval that `to_char` formats.
struct FormatFields {
    /// The year in astronomical numbering, or an interval's number of years.
    year: i64,
    month: i64,
    day: i64,
    hour: i64,
    minute: i64,
    second: i64,
    micros: i64,
    /// The UTC offset in seconds, positive to the east.
    offset: Option<i32>,
    is_interval: bool,
}

impl FormatFields {
    fn from_timestamp(local: i64, offset: Option<i32>) -> FormatFields {
        let civil = CivilDateTime::from_timestamp(local);
        let seconds = civil.micros / SECOND_MICROS;
        FormatFields {
            year: civil.year,
            month: civil.month,
            day: civil.day,
            hour: seconds / 3600,
            minute: seconds / 60 % 60,
            second: seconds % 60,
            micros: civil.micros % SECOND_MICROS,
            offset,
            is_interval: false,
        }
    }

    fn from_interval(span: &Interval) -> FormatFields {
        let seconds = span.micros / SECOND_MICROS;
        FormatFields {
            year: i64::from(span.months / 12),
            month: i64::from(span.months % 12),
            day: i64::from(span.days),
            hour: seconds / 3600,
            minute: seconds / 60 % 60,
            second: seconds % 60,
            micros: span.micros % SECOND_MICROS,
            offset: None,
            is_interval: true,
        }
    }

    /// Returns the days since 2000-01-01, or the placeholder 0 for an interval.
    fn days_since_2000(&self) -> i64 {
        if self.is_interval { 0 } else { days_from_date(self.year, self.month, self.day) }
    }

    fn day_of_year(&self) -> i64 {
        if self.is_interval {
            (self.year * 12 + self.month) * 30 + self.day
        } else {
            self.days_since_2000() - days_from_date(self.year, 1, 1) + 1
        }
    }

    /// Converts an astronomical year to its AD or BC number, which has no year zero.
    fn era_year(&self, year: i64) -> i64 {
        if self.is_interval || year > 0 { year } else { 1 - year }
    }

    fn write_field(&self, name: &str, case: Case, bare: bool, out: &mut String) -> Result<()> {
        // A minus sign does not count toward the field width.
        let number = |value: i64, width: usize| match bare {
            true => value.to_string(),
            false => format!("{value:0width$}", width = width + usize::from(value < 0)),
        };
        // In day and week fields, a minus sign counts toward the field width.
        let count = |value: i64, width: usize| if bare { value.to_string() } else { format!("{value:0width$}") };
        let padded = |name: &str, width: usize| {
            let name = case.apply_to(name);
            if bare { name } else { format!("{name:<width$}") }
        };
        let no_date = || {
            let message = "invalid format specification for an interval value";
            let error = SqlError::new(SqlState::INVALID_DATETIME_FORMAT, message);
            Err(error.with_hint("Intervals are not tied to specific calendar dates."))
        };
        let needs_date = matches!(
            name,
            "A.D." | "B.C." | "AD" | "BC" | "MONTH" | "MON" | "DAY" | "DY" | "D" | "ID" | "TZ" | "TZH" | "TZM" | "OF"
        );
        if self.is_interval && needs_date {
            return no_date();
        }
        let offset = self.offset.unwrap_or(0);
        let sign = if offset < 0 { '-' } else { '+' };
        let (offset_hours, offset_minutes) = (offset.abs() / 3600, offset.abs() / 60 % 60);
        let month = || MONTHS[(self.month - 1).clamp(0, 11) as usize];
        let weekday = || WEEKDAYS[days_since_monday(self.days_since_2000()) as usize];
        let year = self.era_year(self.year);
        let iso_year = || self.era_year(if self.is_interval { self.year } else { iso_week(self.days_since_2000()).0 });
        let written = match name {
            "A.M." | "P.M." => case.apply_to(if self.hour.rem_euclid(24) >= 12 { "P.M." } else { "A.M." }),
            "AM" | "PM" => case.apply_to(if self.hour.rem_euclid(24) >= 12 { "PM" } else { "AM" }),
            "A.D." | "B.C." => case.apply_to(if self.year <= 0 { "B.C." } else { "A.D." }),
            "AD" | "BC" => case.apply_to(if self.year <= 0 { "BC" } else { "AD" }),
            "HH" | "HH12" => number(if self.hour % 12 == 0 { 12 } else { self.hour % 12 }, 2),
            "HH24" => number(self.hour, 2),
            "MI" => number(self.minute, 2),
            "SS" => number(self.second, 2),
            "FF1" => format!("{:01}", self.micros / 100_000),
            "FF2" => format!("{:02}", self.micros / 10_000),
            "FF3" | "MS" => format!("{:03}", self.micros / 1_000),
            "FF4" => format!("{:04}", self.micros / 100),
            "FF5" => format!("{:05}", self.micros / 10),
            "FF6" | "US" => format!("{:06}", self.micros),
            "SSSS" | "SSSSS" => (self.hour * 3600 + self.minute * 60 + self.second).to_string(),
            "TZ" => match self.offset {
                None => String::new(),
                Some(0) => case.apply_to("UTC"),
                // Print the zone as its UTC offset, because the zone's name is not available here.
                Some(_) if offset_minutes == 0 => format!("{sign}{offset_hours:02}"),
                Some(_) => format!("{sign}{offset_hours:02}{offset_minutes:02}"),
            },
            "TZH" => format!("{sign}{offset_hours:02}"),
            "TZM" => format!("{offset_minutes:02}"),
            "OF" if offset_minutes == 0 => format!("{sign}{offset_hours:02}"),
            "OF" => format!("{sign}{offset_hours:02}:{offset_minutes:02}"),
            "MONTH" => padded(month(), 9),
            "MON" => case.apply_to(&month()[..3]),
            "MM" => number(self.month, 2),
            "DAY" => padded(weekday(), 9),
            "DY" => case.apply_to(&weekday()[..3]),
            "DDD" => count(self.day_of_year(), 3),
            "IDDD" if self.is_interval => count(self.day_of_year(), 3),
            "IDDD" => {
                let (_, week) = iso_week(self.days_since_2000());
                number((week - 1) * 7 + days_since_monday(self.days_since_2000()) + 1, 3)
            }
            "DD" => count(self.day, 2),
            "D" => ((days_since_monday(self.days_since_2000()) + 1) % 7 + 1).to_string(),
            "ID" => (days_since_monday(self.days_since_2000()) + 1).to_string(),
            "WW" => count((self.day_of_year() - 1) / 7 + 1, 2),
            "IW" => count(
                if self.is_interval { (self.day_of_year() - 1) / 7 + 1 } else { iso_week(self.days_since_2000()).1 },
                2,
            ),
            "W" => ((self.day - 1) / 7 + 1).to_string(),
            "Q" if self.month == 0 => String::new(),
            "Q" => ((self.month - 1) / 3 + 1).to_string(),
            "CC" => {
                let century = match self.year {
                    years if self.is_interval => years / 100,
                    year if year > 0 => (year - 1) / 100 + 1,
                    year => year / 100 - 1,
                };
                number(century, 2)
            }
            "Y,YYY" => format!("{},{:03}", year / 1000, (year % 1000).abs()),
            "YYYY" => number(year, 4),
            "IYYY" => number(iso_year(), 4),
            "YYY" => number(year % 1000, 3),
            "IYY" => number(iso_year() % 1000, 3),
            "YY" => number(year % 100, 2),
            "IY" => number(iso_year() % 100, 2),
            "Y" => (year % 10).to_string(),
            "I" => (iso_year() % 10).to_string(),
            "RM" if self.month == 0 && self.year == 0 => String::new(),
            // For an interval, `RM` counts negative months back from December, and shows a positive whole number of
            // years as December.
            "RM" if self.month < 0 => padded(ROMAN_MONTHS[self.month.rem_euclid(12) as usize], 4),
            "RM" if self.month == 0 => padded(ROMAN_MONTHS[if self.year < 0 { 0 } else { 11 }], 4),
            "RM" => padded(ROMAN_MONTHS[(self.month - 1).rem_euclid(12) as usize], 4),
            "J" => (self.days_since_2000() + 2_451_545).to_string(),
            _ => String::new(),
        };
        out.push_str(&written);
        Ok(())
    }

    fn format(&self, template: &str) -> Result<Value> {
        let mut out = String::new();
        for piece in parse_template(template)? {
            match piece {
                TemplateItem::Literal(c) => out.push(c),
                TemplateItem::Field { name, case, bare, ordinal } => {
                    let before = out.len();
                    self.write_field(name, case, bare, &mut out)?;
                    let numeral = out[before..].ends_with(|c: char| c.is_ascii_digit());
                    if let (Some(case), true) = (ordinal, numeral) {
                        let suffix = ordinal_suffix(&out[before..]);
                        out.push_str(&case.apply_to(suffix));
                    }
                }
            }
            super::arguments::check_result_size(out.len())?;
        }
        Ok(Value::text(out))
    }
}

/// Returns a number's English ordinal suffix: `st`, `nd`, `rd` or `th`.
fn ordinal_suffix(numeral: &str) -> &'static str {
    let digits = numeral.as_bytes();
    let last = digits.last().copied().unwrap_or(b'0');
    let teens = digits.len() > 1 && digits[digits.len() - 2] == b'1';
    match last {
        b'1' if !teens => "st",
        b'2' if !teens => "nd",
        b'3' if !teens => "rd",
        _ => "th",
    }
}

fn timestamp_to_char(a: &[Value], _: &Call<'_>) -> Result<Value> {
    let time = raw_time_arg(&a[0]);
    if is_finite(time) { FormatFields::from_timestamp(time, None).format(text_arg(&a[1])) } else { Ok(Value::Null) }
}

pub(super) fn timestamptz_to_char(a: &[Value], call: &Call<'_>) -> Result<Value> {
    let (time, zone) = (raw_time_arg(&a[0]), session_zone(call));
    if !is_finite(time) {
        return Ok(Value::Null);
    }
    FormatFields::from_timestamp(zone.to_local(time), Some(zone.offset_at(time))).format(text_arg(&a[1]))
}

fn interval_to_char(a: &[Value], _: &Call<'_>) -> Result<Value> {
    FormatFields::from_interval(&interval_arg(&a[0])).format(text_arg(&a[1]))
}

/// The fields that `to_date` and `to_timestamp` have parsed so far.
#[derive(Default)]
pub(super) struct ParsedFields {
    year: i64,
    month: Option<i64>,
    day: Option<i64>,
    day_of_year: Option<i64>,
    iso_year: Option<i64>,
    iso_week: Option<i64>,
    iso_day: Option<i64>,
    julian: Option<i64>,
    hour: i64,
    minute: i64,
    second: i64,
    second_of_day: Option<i64>,
    micros: i64,
    afternoon: Option<bool>,
    clock_12: bool,
    before_christ: bool,
    pub(super) zone_hours: Option<i64>,
    pub(super) zone_minutes: i64,
}

/// A parser that reads a date or time string according to a template.
pub(super) struct TemplateReader<'a> {
    pub(super) rest: &'a str,
    pub(super) parsed: ParsedFields,
}

fn invalid_value_error(value: &str, field: &str, detail: &str) -> SqlError {
    let shown: String = value.chars().take(20).collect();
    SqlError::new(SqlState::INVALID_DATETIME_FORMAT, format!("invalid value \"{shown}\" for \"{field}\""))
        .with_detail(detail)
}

impl TemplateReader<'_> {
    /// Parses a number of `width` digits, or of any length if `greedy`. Returns the value and its digit count.
    fn read_number(&mut self, field: &str, width: usize, greedy: bool) -> Result<(i64, usize)> {
        self.rest = self.rest.trim_start();
        let sign = usize::from(self.rest.starts_with(['-', '+']));
        let digits = self.rest[sign..].bytes().take_while(u8::is_ascii_digit).count();
        let taken = if greedy { sign + digits } else { (sign + digits).min(width) };
        if !greedy && self.rest.chars().count() < width {
            let message = format!("source string too short for \"{field}\" formatting field");
            return Err(SqlError::new(SqlState::INVALID_DATETIME_FORMAT, message));
        }
        let (number, rest) = self.rest.split_at(taken);
        if !greedy && digits == 0 || taken == sign {
            return Err(invalid_value_error(self.rest, field, "Value must be an integer."));
        }
        if !greedy && taken < width {
            return Err(invalid_value_error(
                self.rest,
                field,
                &format!("Field requires {width} characters, but only {taken} could be parsed."),
            ));
        }
        let value = number.parse().map_err(|_| invalid_value_error(number, field, "Value must be an integer."))?;
        if i32::try_from(value).is_err() {
            return Err(SqlError::new(
                SqlState::DATETIME_FIELD_OVERFLOW,
                format!("value for \"{field}\" in source string is out of range"),
            ));
        }
        self.rest = rest;
        Ok((value, taken - sign))
    }

    /// Consumes one of `words`, ignoring case, and returns its index.
    fn read_one_of(&mut self, field: &str, words: &[&str]) -> Result<usize> {
        let head = |word: &str| self.rest.get(..word.len()).is_some_and(|head| head.eq_ignore_ascii_case(word));
        let at = words.iter().position(|word| head(word));
        let at = at.ok_or_else(|| {
            invalid_value_error(
                self.rest,
                field,
                "The given value did not match any of the allowed values for this field.",
            )
        })?;
        self.rest = &self.rest[words[at].len()..];
        Ok(at)
    }

    pub(super) fn read_field(&mut self, name: &'static str, greedy: bool) -> Result<()> {
        let short: Vec<&str> = MONTHS.iter().map(|month| &month[..3]).collect();
        match name {
            "YYYY" => self.parsed.year = self.read_number(name, 4, greedy)?.0,
            "YYY" | "YY" | "Y" => {
                let (year, digits) = self.read_number(name, name.len(), greedy)?;
                self.parsed.year = match year {
                    year if digits > 3 => year,
                    ..70 => year + 2000,
                    70..100 => year + 1900,
                    100..520 => year + 2000,
                    year => year + 1000,
                };
            }
            "Y,YYY" => {
                let (thousands, _) = self.read_number(name, 1, true)?;
                self.rest = self
                    .rest
                    .strip_prefix(',')
                    .ok_or_else(|| invalid_value_error(self.rest, name, "The value must contain a comma."))?;
                self.parsed.year = thousands * 1000 + self.read_number(name, 3, false)?.0;
            }
            "IYYY" => self.parsed.iso_year = Some(self.read_number(name, 4, greedy)?.0),
            "IW" => self.parsed.iso_week = Some(self.read_number(name, 2, greedy)?.0),
            "ID" => self.parsed.iso_day = Some(self.read_number(name, 1, greedy)?.0),
            "MM" => self.parsed.month = Some(self.read_number(name, 2, greedy)?.0),
            "DD" => self.parsed.day = Some(self.read_number(name, 2, greedy)?.0),
            "DDD" => self.parsed.day_of_year = Some(self.read_number(name, 3, greedy)?.0),
            "J" => self.parsed.julian = Some(self.read_number(name, 9, true)?.0),
            // The quarter and the weekday are parsed but ignored.
            "Q" | "D" => drop(self.read_number(name, 1, greedy)?),
            "MONTH" => self.parsed.month = Some(self.read_one_of(name, &MONTHS)? as i64 + 1),
            "MON" => self.parsed.month = Some(self.read_one_of(name, &short)? as i64 + 1),
            "DAY" => drop(self.read_one_of(name, &WEEKDAYS)?),
            "DY" => drop(self.read_one_of(name, &WEEKDAYS.map(|day| &day[..3]))?),
            "HH24" => self.parsed.hour = self.read_number(name, 2, greedy)?.0,
            "HH" | "HH12" => {
                self.parsed.hour = self.read_number(name, 2, greedy)?.0;
                self.parsed.clock_12 = true;
            }
            "MI" => self.parsed.minute = self.read_number(name, 2, greedy)?.0,
            "SS" => self.parsed.second = self.read_number(name, 2, greedy)?.0,
            "SSSS" | "SSSSS" => self.parsed.second_of_day = Some(self.read_number(name, 5, greedy)?.0),
            "MS" | "US" | "FF1" | "FF2" | "FF3" | "FF4" | "FF5" | "FF6" => {
                let width = match name {
                    "MS" => 3,
                    "US" => 6,
                    name => usize::from(name.as_bytes()[2] - b'0'),
                };
                let (value, digits) = self.read_number(name, width, greedy)?;
                // The digits are a decimal fraction, so `.5` is half a second.
                self.parsed.micros += match digits {
                    0..=6 => value * 10i64.pow(6 - digits as u32),
                    _ => return Err(out_of_range(name)),
                };
            }
            "AM" | "PM" => {
                self.parsed.afternoon = Some(self.read_one_of(name, &["AM", "PM"])? == 1);
                self.parsed.clock_12 = true;
            }
            "A.M." | "P.M." => {
                self.parsed.afternoon = Some(self.read_one_of(name, &["A.M.", "P.M."])? == 1);
                self.parsed.clock_12 = true;
            }
            "AD" | "BC" => self.parsed.before_christ = self.read_one_of(name, &["AD", "BC"])? == 1,
            "A.D." | "B.C." => self.parsed.before_christ = self.read_one_of(name, &["A.D.", "B.C."])? == 1,
            "TZH" => self.parsed.zone_hours = Some(self.read_number(name, 3, true)?.0),
            "TZM" => self.parsed.zone_minutes = self.read_number(name, 2, greedy)?.0,
            other => {
                return Err(SqlError::unsupported(format!("\"{other}\" in a template of to_date or to_timestamp")));
            }
        }
        Ok(())
    }
}

fn out_of_range(input: &str) -> SqlError {
    SqlError::new(SqlState::DATETIME_FIELD_OVERFLOW, format!("date/time field value out of range: \"{input}\""))
}

fn parse_with_template(input: &str, template: &str) -> Result<ParsedFields> {
    let pieces = parse_template(template)?;
    let mut reader = TemplateReader { rest: input.trim_start(), parsed: ParsedFields::default() };
    // Counts the input's surplus separators, which may match literal text in the template.
    let mut spare = 0i64;
    for (at, piece) in pieces.iter().enumerate() {
        // Template fields beyond the end of the input are optional.
        if reader.rest.is_empty() {
            break;
        }
        match piece {
            TemplateItem::Field { name: "FX", .. } => {
                return Err(SqlError::unsupported("\"FX\" in a template of to_date or to_timestamp"));
            }
            TemplateItem::Field { name, bare, ordinal, .. } => {
                let trimmed = reader.rest.trim_start();
                spare += (reader.rest.len() - trimmed.len()) as i64;
                reader.rest = trimmed;
                // If a numeric field follows directly, this field must not consume its digits.
                let digits_follow = match pieces.get(at + 1) {
                    Some(TemplateItem::Field { name, .. }) => {
                        !matches!(
                            *name,
                            "A.D."
                                | "A.M."
                                | "B.C."
                                | "P.M."
                                | "AD"
                                | "AM"
                                | "BC"
                                | "PM"
                                | "DAY"
                                | "DY"
                                | "MONTH"
                                | "MON"
                        ) && *name != "RM"
                    }
                    Some(TemplateItem::Literal(c)) => c.is_ascii_digit(),
                    None => false,
                };
                reader.read_field(name, *bare || ordinal.is_some() || !digits_follow)?;
                if ordinal.is_some() {
                    let mut chars = reader.rest.chars();
                    chars.nth(1);
                    reader.rest = chars.as_str();
                }
            }
            TemplateItem::Literal(c) if c.is_whitespace() || c.is_ascii_punctuation() => {
                spare -= 1;
                let is_separator = |c: char| c.is_whitespace() || c.is_ascii_punctuation();
                // A sign before `TZH` belongs to the offset and is not a separator.
                let sign = matches!(pieces.get(at + 1), Some(TemplateItem::Field { name: "TZH", .. }))
                    && reader.rest.starts_with(['+', '-']);
                if reader.rest.starts_with(is_separator) && !sign {
                    reader.rest = &reader.rest[1..];
                    spare += 1;
                }
            }
            TemplateItem::Literal(_) if spare > 0 => spare -= 1,
            TemplateItem::Literal(_) => {
                let mut chars = reader.rest.chars();
                chars.next();
                reader.rest = chars.as_str();
            }
        }
    }
    Ok(reader.parsed)
}

impl ParsedFields {
    pub(super) fn to_days_since_2000(&self, input: &str) -> Result<i64> {
        if let Some(julian) = self.julian {
            return Ok(i64::from(check_date_range(julian - 2_451_545)?));
        }
        let year = match (self.before_christ, self.year) {
            (true, year) => 1 - year,
            (false, ..0) => self.year + 1,
            (false, year) => year,
        };
        if self.iso_year.is_some() || self.iso_week.is_some() {
            let (year, week) = (self.iso_year.unwrap_or(year), self.iso_week.unwrap_or(1));
            if !(1..=53).contains(&week) || !(1..=7).contains(&self.iso_day.unwrap_or(1)) {
                return Err(out_of_range(input));
            }
            let fourth = days_from_date(year, 1, 4);
            let start = fourth - days_since_monday(fourth);
            return Ok(i64::from(check_date_range(start + (week - 1) * 7 + self.iso_day.unwrap_or(1) - 1)?));
        }
        if let (Some(day), None) = (self.day_of_year, self.day) {
            if self.year == 0 && !self.before_christ {
                let message = "cannot calculate day of year without year information";
                return Err(SqlError::new(SqlState::INVALID_DATETIME_FORMAT, message));
            }
            if !(1..=365 + i64::from(days_in_month(year, 2) == 29)).contains(&day) {
                return Err(out_of_range(input));
            }
            return Ok(i64::from(check_date_range(days_from_date(year, 1, 1) + day - 1)?));
        }
        let (month, day) = (self.month.unwrap_or(1), self.day.unwrap_or(1));
        if !(1..=12).contains(&month) || day < 1 || day > days_in_month(year, month) {
            return Err(out_of_range(input));
        }
        Ok(i64::from(check_date_range(days_from_date(year, month, day))?))
    }

    pub(super) fn to_time_of_day_micros(&self, input: &str) -> Result<i64> {
        let (mut hour, mut minute, mut second) = (self.hour, self.minute, self.second);
        if let Some(seconds) = self.second_of_day {
            (hour, minute, second) = (seconds / 3600, seconds / 60 % 60, seconds % 60);
        }
        if self.clock_12 {
            if !(1..=12).contains(&hour) {
                let message = format!("hour \"{hour}\" is invalid for the 12-hour clock");
                return Err(SqlError::new(SqlState::INVALID_DATETIME_FORMAT, message)
                    .with_hint("Use the 24-hour clock, or give an hour between 1 and 12."));
            }
            match self.afternoon {
                Some(true) if hour < 12 => hour += 12,
                Some(false) | None if hour == 12 => hour = 0,
                _ => {}
            }
        }
        if !(0..24).contains(&hour) || !(0..60).contains(&minute) || !(0..60).contains(&second) {
            return Err(out_of_range(input));
        }
        Ok((hour * 3600 + minute * 60 + second) * SECOND_MICROS + self.micros)
    }
}

fn to_date(a: &[Value], _: &Call<'_>) -> Result<Value> {
    let parsed = parse_with_template(text_arg(&a[0]), text_arg(&a[1]))?;
    parsed.to_time_of_day_micros(text_arg(&a[0]))?;
    Ok(Value::Date(parsed.to_days_since_2000(text_arg(&a[0]))? as i32))
}

fn to_timestamp_template(a: &[Value], call: &Call<'_>) -> Result<Value> {
    let parsed = parse_with_template(text_arg(&a[0]), text_arg(&a[1]))?;
    let (days, clock) = (parsed.to_days_since_2000(text_arg(&a[0]))?, parsed.to_time_of_day_micros(text_arg(&a[0]))?);
    let zone = match parsed.zone_hours {
        Some(hours) if hours.abs() <= 15 && (0..60).contains(&parsed.zone_minutes) => {
            Zone::Fixed((hours * 3600 + hours.signum() * parsed.zone_minutes * 60) as i32)
        }
        Some(_) => return Err(out_of_range(text_arg(&a[0]))),
        None => session_zone(call),
    };
    let local = days.checked_mul(DAY_MICROS).and_then(|midnight| midnight.checked_add(clock));
    let local =
        local.ok_or_else(|| crate::datum::calendar::out_of_range("timestamp")).and_then(check_timestamp_range)?;
    Ok(Value::Timestamptz(check_timestamp_range(zone.to_utc(local))?))
}

pub(super) const FUNCTIONS: &[Entry] = &[
    Entry::scalar("to_timestamp", "text text", "timestamptz", to_timestamp_template).stable(),
    Entry::scalar("to_date", "text text", "date", to_date),
    Entry::scalar("to_char", "timestamptz text", "text", timestamptz_to_char).stable(),
    Entry::scalar("to_char", "timestamp text", "text", timestamp_to_char),
    Entry::scalar("to_char", "interval text", "text", interval_to_char),
];
