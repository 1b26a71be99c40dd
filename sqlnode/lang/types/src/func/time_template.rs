//! The templates of dates, times and intervals, and `to_char`, which formats with them.
//!
//! A template is parsed into literal characters and fields, each field with an optional `FM` prefix and `TH` suffix.
//! `to_timestamp` reads with the same parsed template.

use super::arguments::{check_template_size, interval_arg, raw_time_arg, text_arg};
use super::datetime_fields::{days_since_monday, iso_week, session_zone};
use super::entry::{Call, Entry};
use crate::datum::calendar::{CivilDateTime, SECOND_MICROS, days_from_date, is_finite};
use crate::datum::time_zone::zone_abbreviation;
use crate::datum::{Interval, Value};
use crate::error::{Result, SqlError, SqlState};

pub(super) const MONTHS: [&str; 12] = [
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
pub(super) const WEEKDAYS: [&str; 7] = ["Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday", "Sunday"];
pub(super) const ROMAN_MONTHS: [&str; 12] = ["I", "II", "III", "IV", "V", "VI", "VII", "VIII", "IX", "X", "XI", "XII"];

/// Template field names, also accepted in lower case. Each is listed before any name that is its prefix.
const FIELDS: [&str; 49] = [
    "A.D.", "A.M.", "B.C.", "P.M.", "AD", "AM", "BC", "PM", "CC", "DAY", "DDD", "DD", "DY", "D", "FF1", "FF2", "FF3",
    "FF4", "FF5", "FF6", "FX", "HH24", "HH12", "HH", "IDDD", "ID", "IW", "IYYY", "IYY", "IY", "I", "J", "MI", "MM",
    "MONTH", "MON", "MS", "OF", "Q", "RM", "SSSSS", "SSSS", "SS", "TZH", "TZM", "TZ", "US", "WW", "W",
];
/// Template field names for the year, including `Y,YYY` with its comma.
const YEARS: [&str; 5] = ["Y,YYY", "YYYY", "YYY", "YY", "Y"];

/// The capitalization of a month or weekday name: `DAY`, `Day` or `day`.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Case {
    Upper,
    Title,
    Lower,
}

impl Case {
    pub(super) fn apply_to(self, name: &str) -> String {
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
    /// A space or punctuation outside quotes, which on input matches any other such character.
    Separator(char),
}

pub(super) fn is_separator(c: char) -> bool {
    c.is_ascii_whitespace() || c.is_ascii_punctuation()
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
            rest = rest.strip_prefix("SP").unwrap_or(rest);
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
            let c = if hidden { '"' } else { first };
            pieces.push(if is_separator(c) { TemplateItem::Separator(c) } else { TemplateItem::Literal(c) });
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
    zone_name: String,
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
            zone_name: String::new(),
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
            zone_name: String::new(),
            is_interval: true,
        }
    }

    /// Returns the days since 2000-01-01. The fields of an interval count as those of a date.
    fn days_since_2000(&self) -> i64 {
        days_from_date(self.year + (self.month - 1).div_euclid(12), (self.month - 1).rem_euclid(12) + 1, self.day)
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
            "A.M." | "P.M." => case.apply_to(if self.hour % 24 >= 12 { "P.M." } else { "A.M." }),
            "AM" | "PM" => case.apply_to(if self.hour % 24 >= 12 { "PM" } else { "AM" }),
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
            "TZ" => case.apply_to(&self.zone_name),
            "TZH" => format!("{sign}{offset_hours:02}"),
            "TZM" => format!("{offset_minutes:02}"),
            "OF" if offset_minutes == 0 => format!("{sign}{}", count(offset_hours.into(), 2)),
            "OF" => format!("{sign}{}:{offset_minutes:02}", count(offset_hours.into(), 2)),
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
        if template.is_empty() {
            return Ok(Value::Null);
        }
        let mut out = String::new();
        for piece in parse_template(template)? {
            match piece {
                TemplateItem::Literal(c) | TemplateItem::Separator(c) => out.push(c),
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
pub(super) fn ordinal_suffix(numeral: &str) -> &'static str {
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
    let (mut fields, template) =
        (FormatFields::from_timestamp(zone.to_local(time), Some(zone.offset_at(time))), text_arg(&a[1]));
    if template.contains(['Z', 'z']) {
        fields.zone_name = zone_abbreviation(call.context.time_zone, time);
    }
    fields.format(template)
}

fn interval_to_char(a: &[Value], _: &Call<'_>) -> Result<Value> {
    FormatFields::from_interval(&interval_arg(&a[0])).format(text_arg(&a[1]))
}

pub(super) const FUNCTIONS: &[Entry] = &[
    Entry::scalar("to_char", "timestamptz text", "text", timestamptz_to_char).stable(),
    Entry::scalar("to_char", "timestamp text", "text", timestamp_to_char),
    Entry::scalar("to_char", "interval text", "text", interval_to_char),
];
