//! The `DateStyle` setting: how dates and timestamps are printed, and in which order an ambiguous date is read.

use super::calendar::{self, CivilDateTime, Zone, date_from_days, is_finite};
use super::time_zone::zone_abbreviation;
use crate::context::TextContext;

const WEEKDAYS: [&str; 7] = ["Sat", "Sun", "Mon", "Tue", "Wed", "Thu", "Fri"];
const MONTHS: [&str; 12] = ["Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec"];

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Layout {
    #[default]
    Iso,
    Sql,
    Postgres,
    German,
}

/// The order of year, month and day.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum DateOrder {
    #[default]
    Mdy,
    Dmy,
    Ymd,
}

const LAYOUTS: [(Layout, &str); 4] =
    [(Layout::Iso, "ISO"), (Layout::Sql, "SQL"), (Layout::Postgres, "Postgres"), (Layout::German, "German")];
const ORDERS: [(DateOrder, &str); 3] = [(DateOrder::Mdy, "MDY"), (DateOrder::Dmy, "DMY"), (DateOrder::Ymd, "YMD")];

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct DateStyle {
    layout: Layout,
    pub(super) order: DateOrder,
}

/// Returns the canonical form of a `DateStyle` value, or `None` if it is invalid. A part that `text` does not name
/// comes from `current`, or from `initial` if it says `DEFAULT`.
pub fn date_style_setting(text: &str, current: &str, initial: &str) -> Option<String> {
    let (mut layout, mut order, mut rest) = (None, None, DateStyle::of_canonical(current));
    for word in text.split(',').map(|word| word.trim().trim_matches('"').to_ascii_lowercase()) {
        let named_order = match word.as_str() {
            "mdy" | "us" => Some(DateOrder::Mdy),
            "dmy" => Some(DateOrder::Dmy),
            "ymd" => Some(DateOrder::Ymd),
            word if word.starts_with("noneuro") => Some(DateOrder::Mdy),
            word if word.starts_with("euro") => Some(DateOrder::Dmy),
            _ => None,
        };
        let conflicts = if let Some(named) = named_order {
            order.replace(named).is_some_and(|earlier| earlier != named)
        } else if word == "default" {
            rest = DateStyle::of_canonical(initial);
            false
        } else {
            let word = if word.starts_with("postgres") { "postgres" } else { &word };
            let named = LAYOUTS.iter().find(|(_, name)| name.eq_ignore_ascii_case(word))?.0;
            layout.replace(named).is_some_and(|earlier| earlier != named)
        };
        if conflicts {
            return None;
        }
    }
    let order = order.unwrap_or(if layout == Some(Layout::German) { DateOrder::Dmy } else { rest.order });
    let layout = layout.unwrap_or(rest.layout);
    Some(format!("{}, {}", LAYOUTS.iter().find(|it| it.0 == layout)?.1, ORDERS.iter().find(|it| it.0 == order)?.1))
}

impl DateStyle {
    pub(super) fn of(context: &TextContext<'_>) -> DateStyle {
        context.catalog.setting("datestyle").map(DateStyle::of_canonical).unwrap_or_default()
    }

    fn of_canonical(text: &str) -> DateStyle {
        DateStyle {
            layout: LAYOUTS.iter().find(|(_, name)| text.starts_with(name)).map(|it| it.0).unwrap_or_default(),
            order: ORDERS.iter().find(|(_, name)| text.ends_with(name)).map(|it| it.0).unwrap_or_default(),
        }
    }

    fn numeric_date(self, year: i64, month: i64, day: i64) -> String {
        let year = year_of_era(year);
        let (first, second) = if self.order == DateOrder::Dmy { (day, month) } else { (month, day) };
        match self.layout {
            Layout::German => format!("{day:02}.{month:02}.{year:04}"),
            Layout::Sql => format!("{first:02}/{second:02}/{year:04}"),
            Layout::Iso | Layout::Postgres => format!("{first:02}-{second:02}-{year:04}"),
        }
    }

    pub(super) fn print_date(self, days: i32) -> String {
        if self.layout == Layout::Iso || matches!(days, i32::MIN | i32::MAX) {
            return calendar::print_date(days);
        }
        let (year, month, day) = date_from_days(i64::from(days));
        self.numeric_date(year, month, day) + era(year)
    }

    /// Formats a timestamp, in the named time zone if it has one.
    pub(super) fn print_timestamp(self, timestamp: i64, zone_name: Option<&str>) -> String {
        let zone = zone_name.map(Zone::session);
        if self.layout == Layout::Iso || !is_finite(timestamp) {
            return calendar::print_timestamp(timestamp, zone.as_ref());
        }
        let civil = CivilDateTime::from_timestamp(zone.map_or(timestamp, |zone| zone.to_local(timestamp)));
        let CivilDateTime { year, month, day, micros } = civil;
        let time = calendar::print_time(micros);
        let local = if self.layout == Layout::Postgres {
            let weekday = WEEKDAYS[civil.days_since_2000().rem_euclid(7) as usize];
            let (month, year) = (MONTHS[month as usize - 1], year_of_era(year));
            match self.order {
                DateOrder::Dmy => format!("{weekday} {day:02} {month} {time} {year:04}"),
                _ => format!("{weekday} {month} {day:02} {time} {year:04}"),
            }
        } else {
            format!("{} {time}", self.numeric_date(year, month, day))
        };
        match zone_name {
            Some(name) => format!("{local} {}{}", zone_abbreviation(name, timestamp), era(year)),
            None => local + era(year),
        }
    }
}

fn year_of_era(year: i64) -> i64 {
    if year > 0 { year } else { 1 - year }
}

fn era(year: i64) -> &'static str {
    if year > 0 { "" } else { " BC" }
}
