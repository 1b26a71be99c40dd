//! Reads dates and times with a template: `to_date`, `to_timestamp` and the `.datetime()` of JSON paths.

use super::arguments::text_arg;
use super::datetime_fields::{iso_year_start, session_zone};
use super::entry::{Call, Entry};
use super::time_template::{MONTHS, ROMAN_MONTHS, TemplateItem, WEEKDAYS, is_separator, parse_template};
use crate::datum::calendar::{
    DAY_MICROS, SECOND_MICROS, Zone, check_date_range, check_timestamp_range, date_from_days, days_from_date,
    days_in_month, out_of_range,
};
use crate::datum::text::round_fractional_seconds;
use crate::datum::{Type, Value};
use crate::error::{Result, SqlError, SqlState};

/// How closely the input must follow the template.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Matching {
    /// Spaces are skipped, and separators are optional.
    Lenient,
    /// After `FX`, each character of the template consumes one of the input.
    Fixed,
    /// The input has every field and character of the template, and nothing else.
    Exact,
}

/// The fields that were read. As in PostgreSQL, zero counts as absent.
#[derive(Default)]
pub(super) struct Fields {
    century: i64,
    year: i64,
    /// True if the year has the digits of its century, and so overrides that field.
    has_long_year: bool,
    month: i64,
    day: i64,
    day_of_year: i64,
    week_of_year: i64,
    week_of_month: i64,
    /// Monday is 1.
    weekday: i64,
    /// Whether the fields are those of ISO 8601 week dates, once one of them has decided that.
    is_week_date: Option<bool>,
    julian_day: i64,
    /// 1 for AD and 2 for BC.
    era: i64,
    hour: i64,
    has_12_hours: bool,
    /// 1 for AM and 2 for PM.
    half_of_day: i64,
    minute: i64,
    second: i64,
    second_of_day: i64,
    /// The fraction in `MS`, which adds to that in `US`.
    coarse_micros: i64,
    micros: i64,
    /// The number of fractional digits that `FF1` to `FF6` ask for.
    precision: Option<u8>,
    zone_sign: Option<i64>,
    zone_hours: i64,
    zone_minutes: i64,
}

pub(super) fn format_error(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::INVALID_DATETIME_FORMAT, message)
}

fn range_error(input: &str) -> SqlError {
    SqlError::new(SqlState::DATETIME_FIELD_OVERFLOW, format!("date/time field value out of range: \"{input}\""))
}

/// Returns whether a number before this item must leave digits for it.
fn takes_digits(item: &TemplateItem) -> bool {
    const OTHERS: [&str; 9] = ["A", "B", "P", "DAY", "DY", "MON", "RM", "FX", "TZH"];
    match item {
        TemplateItem::Field { name, .. } => !OTHERS.iter().any(|prefix| name.starts_with(prefix)),
        TemplateItem::Literal(c) | TemplateItem::Separator(c) => c.is_ascii_digit(),
    }
}

/// Completes a year of fewer than four digits to the one that is nearest to 2020.
fn complete_year(year: i64) -> i64 {
    year + match year {
        ..70 | 100..520 => 2000,
        70..100 => 1900,
        _ => 1000,
    }
}

/// The input at one field of the template.
struct FieldReader<'a> {
    rest: &'a str,
    name: &'static str,
    /// True if a number takes all digits, and not exactly as many as its field is wide.
    is_greedy: bool,
    /// True if a minus sign just before the field was skipped as a surplus separator.
    follows_minus: bool,
}

impl FieldReader<'_> {
    fn invalid(&self, detail: impl Into<String>) -> SqlError {
        let shown: String = self.rest.chars().take_while(|c| !c.is_whitespace()).take(20).collect();
        format_error(format!("invalid value \"{shown}\" for \"{}\"", self.name)).with_detail(detail)
    }

    /// Returns a number, and how many characters it has.
    fn number_and_length(&mut self, width: usize) -> Result<(i64, usize)> {
        self.rest = self.rest.trim_ascii_start();
        if !self.is_greedy && self.rest.len() < width {
            return Err(format_error(format!("source string too short for \"{}\" formatting field", self.name)));
        }
        let sign = usize::from(self.rest.starts_with(['-', '+']));
        let length = sign + self.rest[sign..].bytes().take_while(u8::is_ascii_digit).count();
        let length = if self.is_greedy { length } else { length.min(width) };
        if length == sign {
            return Err(self.invalid("Value must be an integer."));
        }
        if !self.is_greedy && length < width {
            return Err(self.invalid(format!("Field requires {width} characters, but only {length} could be parsed.")));
        }
        let (digits, rest) = self.rest.split_at(length);
        self.rest = rest;
        Ok((digits.parse::<i32>().map_err(|_| range_error(digits))?.into(), length))
    }

    fn number(&mut self, width: usize) -> Result<i64> {
        Ok(self.number_and_length(width)?.0)
    }

    /// Reads the digits after a decimal point as microseconds.
    fn fraction(&mut self, width: usize) -> Result<i64> {
        let (value, length) = self.number_and_length(width)?;
        Ok(value * 10i64.pow(6usize.saturating_sub(length) as u32))
    }

    /// Consumes the longest of `words` that comes next, in any case, and returns its 1-based position.
    fn word(&mut self, words: &[&str]) -> Result<i64> {
        let is_next = |word: &str| self.rest.get(..word.len()).is_some_and(|head| head.eq_ignore_ascii_case(word));
        let found = (1..).zip(words).filter(|(_, word)| is_next(word)).max_by_key(|(_, word)| word.len());
        let (position, word) = found.ok_or_else(|| self.invalid("The value is none of the field's names."))?;
        self.rest = &self.rest[word.len()..];
        Ok(position)
    }

    fn year(&mut self) -> Result<i64> {
        if self.name == "Y,YYY" {
            self.is_greedy = true;
            let thousands = self.number(1)?;
            self.rest = self.rest.strip_prefix(',').ok_or_else(|| self.invalid("The value must contain a comma."))?;
            self.is_greedy = self.rest.bytes().take_while(u8::is_ascii_digit).count() < 3;
            return Ok(thousands * 1000 + self.number(3)?);
        }
        let (year, length) = self.number_and_length(self.name.len())?;
        Ok(if length.max(self.name.len()) < 4 { complete_year(year) } else { year })
    }

    fn zone_sign(&mut self) -> i64 {
        let unsigned = self.rest.strip_prefix(['+', '-', ' ']);
        let is_west = if unsigned.is_some() { self.rest.starts_with('-') } else { self.follows_minus };
        self.rest = unsigned.unwrap_or(self.rest);
        if is_west { -1 } else { 1 }
    }

    fn read_into(&mut self, fields: &mut Fields) -> Result<()> {
        let name = self.name;
        fields.note_convention(name)?;
        fields.has_12_hours |= matches!(name, "HH" | "HH12" | "AM" | "PM" | "A.M." | "P.M.");
        let (field, value) = match name {
            "CC" => (&mut fields.century, self.number(2)?),
            "Y,YYY" | "YYYY" | "YYY" | "YY" | "Y" | "IYYY" | "IYY" | "IY" | "I" => {
                fields.has_long_year = name.len() > 2;
                (&mut fields.year, self.year()?)
            }
            "Q" => return self.number(1).map(|_| ()),
            "MM" => (&mut fields.month, self.number(2)?),
            "MONTH" => (&mut fields.month, self.word(&MONTHS)?),
            "MON" => (&mut fields.month, self.word(&MONTHS.map(|month| &month[..3]))?),
            "RM" => (&mut fields.month, self.word(&ROMAN_MONTHS)?),
            "WW" | "IW" => (&mut fields.week_of_year, self.number(2)?),
            "W" => (&mut fields.week_of_month, self.number(1)?),
            "DDD" | "IDDD" => (&mut fields.day_of_year, self.number(3)?),
            "DD" => (&mut fields.day, self.number(2)?),
            "D" => (&mut fields.weekday, (self.number(1)? + 5) % 7 + 1),
            "ID" => (&mut fields.weekday, Some(self.number(1)?).filter(|day| (1..7).contains(day)).unwrap_or(7)),
            "DAY" => (&mut fields.weekday, self.word(&WEEKDAYS)?),
            "DY" => (&mut fields.weekday, self.word(&WEEKDAYS.map(|day| &day[..3]))?),
            "J" => (&mut fields.julian_day, self.number(1)?),
            "AD" | "BC" => (&mut fields.era, self.word(&["AD", "BC"])?),
            "A.D." | "B.C." => (&mut fields.era, self.word(&["A.D.", "B.C."])?),
            "AM" | "PM" => (&mut fields.half_of_day, self.word(&["AM", "PM"])?),
            "A.M." | "P.M." => (&mut fields.half_of_day, self.word(&["A.M.", "P.M."])?),
            "HH" | "HH12" | "HH24" => (&mut fields.hour, self.number(2)?),
            "MI" => (&mut fields.minute, self.number(2)?),
            "SS" => (&mut fields.second, self.number(2)?),
            "SSSS" | "SSSSS" => (&mut fields.second_of_day, self.number(5)?),
            "MS" => (&mut fields.coarse_micros, self.fraction(3)?),
            "US" => (&mut fields.micros, self.fraction(6)?),
            "FF1" | "FF2" | "FF3" | "FF4" | "FF5" | "FF6" => {
                let digits = *fields.precision.insert(name.as_bytes()[2] - b'0');
                (&mut fields.micros, self.fraction(digits.into())?)
            }
            "TZH" => {
                fields.zone_sign = Some(self.zone_sign());
                (&mut fields.zone_hours, self.number(2)?)
            }
            "TZM" => {
                fields.zone_sign.get_or_insert(1);
                (&mut fields.zone_minutes, self.number(2)?)
            }
            _ => return Err(SqlError::unsupported(format!("the formatting field \"{name}\" outside to_char"))),
        };
        if ![0, value].contains(&std::mem::replace(field, value)) {
            return Err(format_error(format!("conflicting values for \"{name}\" field in formatting string")));
        }
        Ok(())
    }
}

fn skip_chars(text: &str, count: usize) -> &str {
    text.char_indices().nth(count).map_or("", |(at, _)| &text[at..])
}

/// Skips spaces if the matching is lenient, and returns their number.
fn skip_spaces(rest: &mut &str, matching: Matching) -> isize {
    let before = rest.len();
    if matching == Matching::Lenient {
        *rest = rest.trim_ascii_start();
    }
    (before - rest.len()) as isize
}

fn given_or(field: i64, otherwise: i64) -> i64 {
    if field == 0 { otherwise } else { field }
}

impl Fields {
    pub(super) fn read(input: &str, items: &[TemplateItem], mut matching: Matching) -> Result<Fields> {
        let (mut fields, mut rest, is_exact) = (Fields::default(), input, matching == Matching::Exact);
        let starts_fixed = matches!(items.first(), Some(TemplateItem::Field { name: "FX", .. }));
        // How many more characters were skipped since the last field than the template has there.
        let mut surplus = if starts_fixed { 0 } else { skip_spaces(&mut rest, matching) };
        for (at, item) in items.iter().enumerate() {
            match item {
                _ if rest.is_empty() && is_exact => {
                    return Err(format_error("input string is too short for datetime format"));
                }
                _ if rest.is_empty() => break,
                TemplateItem::Field { name: "FX", .. } => matching = Matching::Fixed,
                TemplateItem::Field { name, bare, ordinal, .. } => {
                    surplus += skip_spaces(&mut rest, matching);
                    let follows_minus = surplus > 0 && input[..input.len() - rest.len()].ends_with('-');
                    let is_greedy = *bare || ordinal.is_some() || !items.get(at + 1).is_some_and(takes_digits);
                    let mut reader = FieldReader { rest, name, is_greedy, follows_minus };
                    reader.read_into(&mut fields)?;
                    rest = skip_chars(reader.rest, if ordinal.is_some() { 2 } else { 0 });
                    surplus = skip_spaces(&mut rest, matching);
                }
                TemplateItem::Literal(c) | TemplateItem::Separator(c) if is_exact && !rest.starts_with(*c) => {
                    return Err(format_error(format!("unmatched format character \"{c}\"")));
                }
                TemplateItem::Separator(_) if matching == Matching::Lenient && !rest.starts_with(is_separator) => {
                    surplus -= 1
                }
                TemplateItem::Literal(_) if matching == Matching::Lenient && surplus > 0 => surplus -= 1,
                _ => rest = skip_chars(rest, 1),
            }
        }
        if is_exact && !rest.trim_ascii().is_empty() {
            return Err(format_error("trailing characters remain in input string after datetime format"));
        }
        Ok(fields)
    }

    /// Fails if a template mixes the fields of week dates and calendar dates. `YYYY` goes with both.
    fn note_convention(&mut self, name: &str) -> Result<()> {
        let is_week_date = name.starts_with('I');
        let decides = is_week_date || matches!(name, "MM" | "MONTH" | "MON" | "RM" | "WW" | "W" | "DDD" | "DD" | "D");
        if decides && self.is_week_date.replace(is_week_date) == Some(!is_week_date) {
            return Err(format_error("invalid combination of date conventions"));
        }
        Ok(())
    }

    /// Returns the year in astronomical numbering, if one was given.
    fn full_year(&self) -> Option<i64> {
        let sign = if self.era == 2 { -1 } else { 1 };
        let year = match (self.century * sign, self.year) {
            (0, 0) => return None,
            (century @ ..0, 0) => century * 100,
            (century, 0) => century * 100 - 99,
            (century, year) if century == 0 || self.has_long_year => year * sign,
            (century, year) => century.signum() * ((century.abs() - 1) * 100 + given_or(year % 100, 100)),
        };
        Some(year + i64::from(year < 0))
    }

    pub(super) fn days_since_2000(&self, input: &str) -> Result<i32> {
        let (mut year, mut month, mut day) = (self.full_year().unwrap_or(0), 1, 1);
        if self.julian_day != 0 {
            (year, month, day) = date_from_days(self.julian_day - 2_451_545);
        }
        let first_of_week = |week: i64, otherwise: i64| if week == 0 { otherwise } else { week * 7 - 6 };
        let (day_of_year, is_week_date) =
            (first_of_week(self.week_of_year, self.day_of_year), self.is_week_date == Some(true));
        if is_week_date && self.week_of_year != 0 {
            return check_date_range(iso_year_start(year) + day_of_year + self.weekday.max(1) - 2);
        }
        (month, day) = (given_or(self.month, month), first_of_week(self.week_of_month, given_or(self.day, day)));
        if day_of_year != 0 && month.min(day) <= 1 {
            if year == 0 && self.era != 2 {
                return Err(format_error("cannot calculate day of year without year information"));
            }
            if is_week_date {
                return check_date_range(iso_year_start(year) + day_of_year - 1);
            }
            let counted = date_from_days(days_from_date(year, 1, 1) + day_of_year - 1);
            if counted.0 != year {
                return Err(range_error(input));
            }
            (month, day) = (if month <= 1 { counted.1 } else { month }, if day <= 1 { counted.2 } else { day });
        }
        if !(1..=12).contains(&month) || !(1..=days_in_month(year, month)).contains(&day) {
            return Err(range_error(input));
        }
        check_date_range(days_from_date(year, month, day))
    }

    pub(super) fn micros_of_day(&self, input: &str) -> Result<i64> {
        let mut hour = given_or(self.hour, self.second_of_day / 3600);
        let minute = given_or(self.minute, self.second_of_day / 60 % 60);
        let (second, micros) = (given_or(self.second, self.second_of_day % 60), self.coarse_micros + self.micros);
        if self.has_12_hours {
            if !(1..=12).contains(&hour) {
                return Err(format_error(format!("hour \"{hour}\" is invalid for the 12-hour clock"))
                    .with_hint("Use the 24-hour clock, or give an hour between 1 and 12."));
            }
            hour = hour % 12 + if self.half_of_day == 2 { 12 } else { 0 };
        }
        if [(hour, 24), (minute, 60), (second, 60), (micros, SECOND_MICROS)]
            .iter()
            .any(|(it, end)| !(0..*end).contains(it))
        {
            return Err(range_error(input));
        }
        Ok((hour * 3600 + minute * 60 + second) * SECOND_MICROS + micros)
    }

    pub(super) fn seconds_east(&self, input: &str) -> Result<Option<i32>> {
        if !(0..=15).contains(&self.zone_hours) || !(0..60).contains(&self.zone_minutes) {
            let message = format!("time zone displacement out of range: \"{input}\"");
            return Err(SqlError::new(SqlState::INVALID_TIME_ZONE_DISPLACEMENT_VALUE, message));
        }
        Ok(self.zone_sign.map(|sign| (sign * (self.zone_hours * 3600 + self.zone_minutes * 60)) as i32))
    }
}

fn to_date(a: &[Value], _: &Call<'_>) -> Result<Value> {
    let input = text_arg(&a[0]);
    let fields = Fields::read(input, &parse_template(text_arg(&a[1]))?, Matching::Lenient)?;
    fields.micros_of_day(input)?;
    fields.days_since_2000(input).map(Value::Date)
}

fn to_timestamp(a: &[Value], call: &Call<'_>) -> Result<Value> {
    let input = text_arg(&a[0]);
    let fields = Fields::read(input, &parse_template(text_arg(&a[1]))?, Matching::Lenient)?;
    let (micros, days) = (fields.micros_of_day(input)?, fields.days_since_2000(input)?);
    let zone = fields.seconds_east(input)?.map_or_else(|| session_zone(call), Zone::Fixed);
    let local = i64::from(days).checked_mul(DAY_MICROS).and_then(|midnight| midnight.checked_add(micros));
    let instant = check_timestamp_range(zone.to_utc(local.ok_or_else(|| out_of_range("timestamp"))?))?;
    round_fractional_seconds(Value::Timestamptz(instant), &Type::Timestamptz(fields.precision))
}

pub(super) const FUNCTIONS: &[Entry] = &[
    Entry::scalar("to_timestamp", "text text", "timestamptz", to_timestamp).stable(),
    Entry::scalar("to_date", "text text", "date", to_date),
];
