//! The date and time items that `.datetime()` makes from strings.

use std::cmp::Ordering;

use crate::context::EvalContext;
use crate::datum::Type;
use crate::datum::calendar::{
    DAY_MICROS, SECOND_MICROS, Zone, check_timestamp_range, out_of_range, print_date, print_time, print_timestamp,
};
use crate::error::{Result, SqlError, SqlState};
use crate::func::time_template::{TemplateItem, parse_template};
use crate::func::to_timestamp::{Fields, Matching, format_error};

const TIME_FIELD_PREFIXES: [&str; 10] = ["HH", "MI", "SS", "MS", "US", "FF", "AM", "PM", "A.M.", "P.M."];

#[derive(Clone)]
pub(super) struct DateTime {
    pub(super) ty: Type,
    days: Option<i64>,
    /// The local time of day.
    micros: i64,
    seconds_east: Option<i32>,
}

/// Returns the ISO 8601 template that has the shape of `text`.
fn iso_template(text: &str) -> String {
    let Some((start, time)) = text.split_once(':') else { return "YYYY-MM-DD".to_owned() };
    let date = match (start.contains('-'), start.contains('T')) {
        (false, _) => "",
        (true, false) => "YYYY-MM-DD ",
        (true, true) => "YYYY-MM-DD\"T\"",
    };
    // A space stands for a plus sign, so no minus sign may follow it.
    let zone = time.trim_end().split_once(['+', '-', ' ']).filter(|(_, zone)| !zone.starts_with('-'));
    let zone = zone.map_or("", |(_, zone)| if zone.contains(':') { "TZH:TZM" } else { "TZH" });
    format!("{date}HH24:MI:SS{}{zone}", if time.contains('.') { ".US" } else { "" })
}

impl DateTime {
    pub(super) fn parse(text: &str, template: Option<&str>) -> Result<DateTime> {
        match template {
            Some(template) => DateTime::parse_exactly(text, template),
            None => DateTime::parse_exactly(text, &iso_template(text)).map_err(|_| {
                let message = format!("datetime format is not recognized: \"{text}\"");
                SqlError::new(SqlState::INVALID_ARGUMENT_FOR_SQL_JSON_DATETIME_FUNCTION, message)
            }),
        }
    }

    /// Unlike `to_timestamp`, requires every field and separator of the template, and nothing else.
    fn parse_exactly(text: &str, template: &str) -> Result<DateTime> {
        let items = parse_template(template)?;
        let (mut has_date, mut has_time) = (false, false);
        for item in &items {
            match item {
                TemplateItem::Separator(c) if !"-./,':; ".contains(*c) => {
                    return Err(format_error(format!("invalid datetime format separator: \"{c}\"")));
                }
                TemplateItem::Field { name, .. }
                    if TIME_FIELD_PREFIXES.iter().any(|prefix| name.starts_with(prefix)) =>
                {
                    has_time = true
                }
                TemplateItem::Field { name, .. } => has_date |= !name.starts_with("TZ"),
                _ => {}
            }
        }
        let fields = Fields::read(text, &items, Matching::Exact)?;
        let seconds_east = fields.seconds_east(text)?;
        let ty = type_with(has_date, has_time, seconds_east.is_some())?;
        let days = has_date.then(|| fields.days_since_2000(text).map(i64::from)).transpose()?;
        if let Some(days) = days.filter(|_| has_time) {
            check_timestamp_range(days.checked_mul(DAY_MICROS).ok_or_else(|| out_of_range("timestamp"))?)?;
        }

        Ok(DateTime { ty, days, micros: fields.micros_of_day(text)?, seconds_east })
    }

    fn local_micros(&self) -> i128 {
        i128::from(self.days.unwrap_or(0)) * i128::from(DAY_MICROS) + i128::from(self.micros)
    }

    /// Prints the item in ISO 8601, with the offset that it was given.
    pub(super) fn print(&self) -> String {
        let mut text = match self.days {
            Some(days) if self.ty == Type::Date => print_date(days as i32),
            Some(_) => print_timestamp(self.local_micros() as i64, None).replacen(' ', "T", 1),
            None => print_time(self.micros),
        };
        if let Some(east) = self.seconds_east {
            let (sign, minutes) = (if east < 0 { '-' } else { '+' }, east.abs() / 60);
            text.insert_str(
                text.find(' ').unwrap_or(text.len()),
                &format!("{sign}{:02}:{:02}", minutes / 60, minutes % 60),
            );
        }
        text
    }

    /// Compares two items, unless only one of them has a date.
    pub(super) fn compare(
        &self,
        other: &DateTime,
        uses_time_zone: bool,
        context: &EvalContext<'_>,
    ) -> Result<Option<Ordering>> {
        match (self.seconds_east, other.seconds_east) {
            _ if self.days.is_some() != other.days.is_some() => Ok(None),
            (None, None) => Ok(Some(self.local_micros().cmp(&other.local_micros()))),
            (None, _) | (_, None) if !uses_time_zone => {
                let message = format!("cannot compare {} with {} without time zone usage", self.ty, other.ty);
                Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message)
                    .with_hint("Use the function whose name ends in _tz."))
            }
            _ => Ok(Some(self.utc_order(context).cmp(&other.utc_order(context)))),
        }
    }

    /// Returns the time in UTC and, for a time of day, the offset that breaks ties.
    fn utc_order(&self, context: &EvalContext<'_>) -> (i128, i64) {
        let (local, zone) = (self.local_micros(), Zone::session(context.time_zone));
        let micros_east = match (self.seconds_east, self.days) {
            (Some(east), _) => i64::from(east) * SECOND_MICROS,
            (None, None) => i64::from(zone.offset_at(context.transaction_time)) * SECOND_MICROS,
            (None, Some(_)) => i64::try_from(local).map_or(0, |local| local - zone.to_utc(local)),
        };
        (local - i128::from(micros_east), if self.days.is_none() { -micros_east } else { 0 })
    }
}

fn type_with(has_date: bool, has_time: bool, has_zone: bool) -> Result<Type> {
    match (has_date, has_time, has_zone) {
        (true, true, true) => Ok(Type::Timestamptz(None)),
        (true, true, false) => Ok(Type::Timestamp(None)),
        (true, false, false) => Ok(Type::Date),
        (false, true, true) => Ok(Type::Timetz(None)),
        (false, true, false) => Ok(Type::Time(None)),
        (_, false, _) => Err(format_error("datetime format has no time, and is not that of a date")),
    }
}
