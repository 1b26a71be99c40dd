//! Calendar arithmetic on days and microseconds since 2000-01-01, in the proleptic Gregorian calendar without leap
//! seconds.

use std::collections::BTreeSet;
use std::fmt::Write;

use jiff::tz::TimeZone;

use super::Interval;
use super::time_zone::{parse_posix_dst_rules, parse_posix_offset};
use crate::error::{Result, SqlError, SqlState};

/// Microseconds in a second.
pub const SECOND_MICROS: i64 = 1_000_000;
/// Microseconds in a day.
pub const DAY_MICROS: i64 = 86_400 * SECOND_MICROS;
/// Seconds from 1970-01-01 to 2000-01-01.
pub const UNIX_OFFSET_SECONDS: i64 = 946_684_800;
/// Microseconds from 1970-01-01 to 2000-01-01: the difference between Unix time and a stored timestamp.
pub const UNIX_OFFSET_MICROS: i64 = UNIX_OFFSET_SECONDS * SECOND_MICROS;

/// A calendar date and time of day, without a time zone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CivilDateTime {
    /// The year in astronomical numbering, where 0 is 1 BC.
    pub(crate) year: i64,
    pub(crate) month: i64,
    pub(crate) day: i64,
    /// Microseconds since midnight.
    pub(crate) micros: i64,
}

/// Converts a date to days since 2000-01-01. The month and day must be in range.
pub(crate) fn days_from_date(year: i64, month: i64, day: i64) -> i64 {
    // Count years from March, so that the leap day comes last.
    let year = if month <= 2 { year - 1 } else { year };
    let era = year.div_euclid(400);
    let year_of_era = year.rem_euclid(400);
    let day_of_year = (153 * ((month + 9) % 12) + 2) / 5 + day - 1;
    era * 146_097 + year_of_era * 365 + year_of_era / 4 - year_of_era / 100 + day_of_year - 730_425
}

/// Converts days since 2000-01-01 to year, month and day.
pub(crate) fn date_from_days(days: i64) -> (i64, i64, i64) {
    let days = days + 730_425;
    let era = days.div_euclid(146_097);
    let day_of_era = days.rem_euclid(146_097);
    let year_of_era = (day_of_era - day_of_era / 1460 + day_of_era / 36_524 - day_of_era / 146_096) / 365;
    let day_of_year = day_of_era - (365 * year_of_era + year_of_era / 4 - year_of_era / 100);
    let shifted = (5 * day_of_year + 2) / 153;
    let day = day_of_year - (153 * shifted + 2) / 5 + 1;
    let month = if shifted < 10 { shifted + 3 } else { shifted - 9 };
    (year_of_era + era * 400 + i64::from(month <= 2), month, day)
}

/// Returns the number of days in a month.
pub(crate) fn days_in_month(year: i64, month: i64) -> i64 {
    match month {
        2 if year % 4 == 0 && (year % 100 != 0 || year % 400 == 0) => 29,
        2 => 28,
        4 | 6 | 9 | 11 => 30,
        _ => 31,
    }
}

/// Checks that a timestamp is in PostgreSQL's range, from 4714-11-24 BC to the end of 294276.
pub(crate) fn check_timestamp_range(timestamp: i64) -> Result<i64> {
    let valid = (-211_813_488_000_000_000..9_223_371_331_200_000_000).contains(&timestamp);
    if valid { Ok(timestamp) } else { Err(out_of_range("timestamp")) }
}

/// Checks that a date is in PostgreSQL's range, from 4714-11-24 BC to 5874897-12-31.
pub(crate) fn check_date_range(days: i64) -> Result<i32> {
    let valid = (-2_451_545..2_145_031_949).contains(&days);
    if valid { Ok(days as i32) } else { Err(out_of_range("date")) }
}

/// Builds the error for an out-of-range date, timestamp or interval.
pub(crate) fn out_of_range(what: &str) -> SqlError {
    SqlError::new(SqlState::DATETIME_FIELD_OVERFLOW, format!("{what} out of range"))
}

impl CivilDateTime {
    pub(crate) fn from_timestamp(timestamp: i64) -> CivilDateTime {
        let (year, month, day) = date_from_days(timestamp.div_euclid(DAY_MICROS));
        CivilDateTime { year, month, day, micros: timestamp.rem_euclid(DAY_MICROS) }
    }

    pub(crate) fn days_since_2000(&self) -> i64 {
        days_from_date(self.year, self.month, self.day)
    }

    /// Converts to microseconds since 2000-01-01. Fails outside PostgreSQL's range (4714 BC to 294276 AD).
    pub(crate) fn timestamp_micros(&self) -> Result<i64> {
        let micros = self.days_since_2000().checked_mul(DAY_MICROS).and_then(|days| days.checked_add(self.micros));
        micros.ok_or_else(|| out_of_range("timestamp")).and_then(check_timestamp_range)
    }
}

/// Returns false for the timestamps `infinity` and `-infinity`.
#[inline]
pub fn is_finite(timestamp: i64) -> bool {
    timestamp != i64::MAX && timestamp != i64::MIN
}

/// A time zone: the setting `TimeZone`, or one named in a literal.
#[derive(Clone, Debug)]
pub enum Zone {
    /// A fixed offset, in seconds east of UTC.
    Fixed(i32),
    /// The rules of a named region, or of a POSIX string such as `EST5EDT,M3.2.0,M11.1.0`.
    Rules(Box<TimeZone>),
    /// An abbreviation whose offset has changed over time. The offset that it had at the given instant applies.
    Abbreviation(Box<TimeZone>, &'static str),
}

/// Time zone abbreviations, grouped by their offset in minutes east of UTC.
const ZONE_ABBREVIATIONS: [(i32, &str); 36] = [
    (-600, "hst taht"),
    (-570, "mart"),
    (-540, "akst gamt"),
    (-480, "akdt pst"),
    (-420, "mst pdt"),
    (-360, "cst galt mdt"),
    (-300, "act cdt cot est pet"),
    (-240, "amt ast bot edt"),
    (-210, "nft nst"),
    (-180, "adt bra brt clst gft pmst pyst uyt wgt"),
    (-150, "ndt"),
    (-120, "brst fnt pmdt uyst wgst"),
    (-60, "azot egt fnst"),
    (0, "azost egst gmt uct ut utc wet z zulu"),
    (60, "bst cet met mez wat wetdst"),
    (120, "bdst cest cetdst eet ist mest mesz metdst sast"),
    (180, "eat eest eetdst fet idt"),
    (210, "irt"),
    (240, "msd mut ret sct"),
    (270, "aft"),
    (300, "must mvt pkt tft tjt uzt"),
    (345, "npt"),
    (360, "almt bdt btt kgst pkst uzst xjt yekst"),
    (390, "mmt"),
    (420, "almst cxt ict wast"),
    (480, "awst bnt bort cct hkt myt pht wadt"),
    (525, "acwst"),
    (540, "awsst jayt jst kst pwt ulast wdt"),
    (570, "acst cast"),
    (600, "aest chut ddut kdt ligt mpt pgt trut yapt"),
    (630, "acdt acsst cadt lhst sadt"),
    (660, "aedt aesst pont vut"),
    (720, "fjt gilt mht nzst nzt tvt wakt wft"),
    (765, "chast"),
    (780, "fjst nzdt tot"),
    (825, "chadt"),
];

/// Time zone abbreviations whose offset has changed over time, with the regions that define them.
const REGIONAL_ABBREVIATIONS: &str = "\
    ART=America/Argentina/Buenos_Aires ARST=America/Argentina/Buenos_Aires CLT=America/Santiago GYT=America/Guyana \
    PYT=America/Asuncion VET=America/Caracas DAVT=Antarctica/Davis MAWT=Antarctica/Mawson AMST=Asia/Yerevan \
    ANAST=Asia/Anadyr ANAT=Asia/Anadyr AZST=Asia/Baku AZT=Asia/Baku GEST=Asia/Tbilisi GET=Asia/Tbilisi \
    IRKST=Asia/Irkutsk IRKT=Asia/Irkutsk KGT=Asia/Bishkek KRAST=Asia/Krasnoyarsk KRAT=Asia/Krasnoyarsk \
    LKT=Asia/Colombo MAGST=Asia/Magadan MAGT=Asia/Magadan NOVST=Asia/Novosibirsk NOVT=Asia/Novosibirsk \
    OMSST=Asia/Omsk OMST=Asia/Omsk PETST=Asia/Kamchatka PETT=Asia/Kamchatka SGT=Asia/Singapore TMT=Asia/Ashgabat \
    ULAT=Asia/Ulaanbaatar VLAST=Asia/Vladivostok VLAT=Asia/Vladivostok YAKST=Asia/Yakutsk YAKT=Asia/Yakutsk \
    YEKT=Asia/Yekaterinburg FKST=Atlantic/Stanley FKT=Atlantic/Stanley LHDT=Australia/Lord_Howe MSK=Europe/Moscow \
    VOLT=Europe/Volgograd IOT=Indian/Chagos CKT=Pacific/Rarotonga EASST=Pacific/Easter EAST=Pacific/Easter \
    KOST=Pacific/Kosrae LINT=Pacific/Kiritimati NUT=Pacific/Niue TKT=Pacific/Fakaofo";

/// Returns all time zone abbreviations in alphabetical order.
pub(crate) fn zone_abbreviations() -> impl Iterator<Item = String> {
    let fixed = ZONE_ABBREVIATIONS.iter().flat_map(|(_, names)| names.split(' '));
    let regional = REGIONAL_ABBREVIATIONS.split(' ').filter_map(|pair| pair.split('=').next());
    BTreeSet::from_iter(fixed.chain(regional).map(str::to_uppercase)).into_iter()
}

/// The length of the 400-year Gregorian cycle, after which dates, weekdays and time zone rules repeat.
const GREGORIAN_CYCLE_SECONDS: i64 = 146_097 * 86_400;

/// Maps a timestamp into the range that `jiff` supports, to an instant with the same time zone offsets.
pub(crate) fn to_jiff_timestamp(timestamptz: i64) -> jiff::Timestamp {
    let seconds = timestamptz.div_euclid(SECOND_MICROS).saturating_add(UNIX_OFFSET_SECONDS);
    let (first, last) = (jiff::Timestamp::MIN.as_second(), jiff::Timestamp::MAX.as_second());
    let cycles = if seconds > last { (seconds - last).div_euclid(GREGORIAN_CYCLE_SECONDS) + 1 } else { 0 };
    let seconds = (seconds - cycles * GREGORIAN_CYCLE_SECONDS).max(first);
    jiff::Timestamp::from_second(seconds).unwrap_or(jiff::Timestamp::UNIX_EPOCH)
}

impl Zone {
    /// Looks up a time zone by name (`UTC`, `Europe/Berlin`, `EST`) or ISO offset (`+02`, `-03:30`).
    pub(crate) fn by_name(name: &str) -> Option<Zone> {
        let name = name.trim();
        if let Some(offset) = parse_offset(name) {
            return Some(Zone::Fixed(offset));
        }
        let lower = name.to_ascii_lowercase();
        if let Some((minutes, _)) =
            ZONE_ABBREVIATIONS.iter().find(|(_, names)| names.split(' ').any(|name| name == lower))
        {
            return Some(Zone::Fixed(minutes * 60));
        }
        let mut regional = REGIONAL_ABBREVIATIONS.split(' ').filter_map(|pair| pair.split_once('='));
        if let Some((abbreviation, region)) = regional.find(|pair| pair.0.eq_ignore_ascii_case(name)) {
            return TimeZone::get(region).ok().map(|zone| Zone::Abbreviation(Box::new(zone), abbreviation));
        }
        match lower.as_str() {
            "etc/utc" => Some(Zone::Fixed(0)),
            _ => match parse_posix_offset(name) {
                Some(offset) => Some(Zone::Fixed(offset)),
                None => TimeZone::get(name)
                    .ok()
                    .or_else(|| parse_posix_dst_rules(name))
                    .map(|zone| Zone::Rules(Box::new(zone))),
            },
        }
    }

    /// Looks up a time zone for `AT TIME ZONE` or the session setting, where an offset follows POSIX and counts hours
    /// *west* of UTC.
    pub(crate) fn posix_by_name(name: &str) -> Option<Zone> {
        match parse_offset(name.trim()) {
            Some(east) => Some(Zone::Fixed(-east)),
            None => Zone::by_name(name),
        }
    }

    /// Resolves the session's time zone. An unknown name gives UTC, since settings are validated when they are set.
    /// Here `CET` means the region with daylight saving time, not the abbreviation.
    pub fn session(name: &str) -> Zone {
        if name.eq_ignore_ascii_case("utc") {
            return Zone::Fixed(0);
        }
        match TimeZone::get(name) {
            Ok(region) => Zone::Rules(Box::new(region)),
            Err(_) => Zone::posix_by_name(name).unwrap_or(Zone::Fixed(0)),
        }
    }

    /// Returns the offset at an instant, in seconds east of UTC.
    pub fn offset_at(&self, timestamptz: i64) -> i32 {
        match self {
            Zone::Fixed(offset) => *offset,
            Zone::Rules(zone) => zone.to_offset(to_jiff_timestamp(timestamptz)).seconds(),
            Zone::Abbreviation(zone, name) => {
                let moment = to_jiff_timestamp(timestamptz);
                let then = zone.to_offset_info(moment);
                let meant = zone.preceding(moment).chain(zone.following(moment)).find(|t| t.abbreviation() == *name);
                match meant {
                    Some(meant) if then.abbreviation() != *name => meant.offset().seconds(),
                    _ => then.offset().seconds(),
                }
            }
        }
    }

    /// Converts a local time to UTC. A time in a daylight saving gap uses the offset from before the transition.
    pub(crate) fn to_utc(&self, local: i64) -> i64 {
        match self {
            Zone::Fixed(offset) => local.saturating_sub(i64::from(*offset) * SECOND_MICROS),
            // The region's own rules give the instant at which the abbreviation's meaning is looked up.
            Zone::Abbreviation(zone, _) => {
                Zone::Fixed(self.offset_at(Zone::Rules(zone.clone()).to_utc(local))).to_utc(local)
            }
            Zone::Rules(_) => {
                let shift = |offset: i32| local.saturating_sub(i64::from(offset) * SECOND_MICROS);
                // The UTC offsets before and after any daylight saving transition near this local time.
                let before = self.offset_at(local.saturating_sub(DAY_MICROS));
                let after = self.offset_at(local.saturating_add(DAY_MICROS));
                if before == after || self.offset_at(shift(before)) == before {
                    // Like PostgreSQL, resolve an ambiguous time as standard time.
                    let second = shift(after);
                    if before > after && self.offset_at(second) == after { second } else { shift(before) }
                } else if self.offset_at(shift(after)) == after {
                    shift(after)
                } else {
                    shift(before)
                }
            }
        }
    }

    /// Returns the offset that [`Zone::to_utc`] applies to a local time, in seconds east of UTC.
    pub(super) fn offset_at_local(&self, local: i64) -> i32 {
        ((local - self.to_utc(local)) / SECOND_MICROS) as i32
    }

    /// Returns the local time at which the day of an instant starts.
    pub(super) fn local_midnight(&self, timestamptz: i64) -> i64 {
        self.to_local(timestamptz).div_euclid(DAY_MICROS) * DAY_MICROS
    }

    /// Converts a UTC timestamp to local time.
    pub(crate) fn to_local(&self, timestamptz: i64) -> i64 {
        timestamptz.saturating_add(i64::from(self.offset_at(timestamptz)) * SECOND_MICROS)
    }
}

/// Parses an offset such as `+02`, `-0330` or `+05:30:10` into seconds east of UTC.
pub(crate) fn parse_offset(text: &str) -> Option<i32> {
    let sign = match text.as_bytes().first()? {
        b'+' => 1,
        b'-' => -1,
        _ => return None,
    };
    let body = &text[1..];
    if body.is_empty() || !body.bytes().all(|b| b.is_ascii_digit() || b == b':') {
        return None;
    }
    let parts: Vec<i32> = if body.contains(':') {
        body.split(':').take(4).map(|part| part.parse().ok()).collect::<Option<_>>()?
    } else if body.len() <= 2 {
        vec![body.parse().ok()?]
    } else if body.len() <= 4 {
        let (hours, minutes) = body.split_at(body.len() - 2);
        vec![hours.parse().ok()?, minutes.parse().ok()?]
    } else {
        return None;
    };
    let [hours, minutes, seconds] = [0, 1, 2].map(|i| parts.get(i).copied().unwrap_or(0));
    let valid = parts.len() <= 3 && hours <= 15 && minutes < 60 && seconds < 60;
    valid.then(|| sign * (hours * 3600 + minutes * 60 + seconds))
}

fn write_date(out: &mut String, year: i64, month: i64, day: i64) {
    let shown = if year > 0 { year } else { 1 - year };
    let _ = write!(out, "{shown:04}-{month:02}-{day:02}");
}

fn write_time(out: &mut String, micros: i64) {
    let seconds = micros / SECOND_MICROS;
    let _ = write!(out, "{:02}:{:02}:{:02}", seconds / 3600, seconds / 60 % 60, seconds % 60);
    write_fraction(out, micros % SECOND_MICROS);
}

pub(super) fn write_fraction(out: &mut String, micros: i64) {
    if micros != 0 {
        let digits = format!("{:06}", micros.abs());
        let _ = write!(out, ".{}", digits.trim_end_matches('0'));
    }
}

/// Appends an offset in seconds east of UTC, with minutes and seconds only where needed.
pub(super) fn write_offset(out: &mut String, offset: i32) {
    let (sign, offset) = if offset < 0 { ('-', -offset) } else { ('+', offset) };
    let _ = write!(out, "{sign}{:02}", offset / 3600);
    if offset % 3600 != 0 {
        let _ = write!(out, ":{:02}", offset / 60 % 60);
    }
    if offset % 60 != 0 {
        let _ = write!(out, ":{:02}", offset % 60);
    }
}

fn write_era(out: &mut String, year: i64) {
    if year <= 0 {
        out.push_str(" BC");
    }
}

/// Formats a date in ISO style.
pub(crate) fn print_date(days: i32) -> String {
    match days {
        i32::MAX => return "infinity".to_string(),
        i32::MIN => return "-infinity".to_string(),
        _ => {}
    }
    let (year, month, day) = date_from_days(i64::from(days));
    let mut out = String::new();
    write_date(&mut out, year, month, day);
    write_era(&mut out, year);
    out
}

/// Formats a time of day as `HH:MM:SS[.ffffff]`.
pub(crate) fn print_time(micros: i64) -> String {
    let mut out = String::new();
    write_time(&mut out, micros);
    out
}

/// Formats a timestamp. Given a time zone, prints the local time and its offset.
pub(crate) fn print_timestamp(timestamp: i64, zone: Option<&Zone>) -> String {
    match timestamp {
        i64::MAX => return "infinity".to_string(),
        i64::MIN => return "-infinity".to_string(),
        _ => {}
    }
    let offset = zone.map(|zone| zone.offset_at(timestamp));
    let civil = CivilDateTime::from_timestamp(timestamp.saturating_add(i64::from(offset.unwrap_or(0)) * SECOND_MICROS));
    let mut out = String::with_capacity(32);
    write_date(&mut out, civil.year, civil.month, civil.day);
    out.push(' ');
    write_time(&mut out, civil.micros);
    if let Some(offset) = offset {
        write_offset(&mut out, offset);
    }
    write_era(&mut out, civil.year);
    out
}

/// Formats an interval in the `postgres` style.
pub(crate) fn print_interval(interval: &Interval) -> String {
    let mut out = String::new();
    let mut before_negative = false;
    let mut part = |out: &mut String, value: i32, one: &str, many: &str| {
        if value != 0 {
            let space = if out.is_empty() { "" } else { " " };
            let plus = if before_negative && value > 0 { "+" } else { "" };
            let _ = write!(out, "{space}{plus}{value} {}", if value == 1 { one } else { many });
            before_negative = value < 0;
        }
    };
    part(&mut out, interval.months / 12, "year", "years");
    part(&mut out, interval.months % 12, "mon", "mons");
    part(&mut out, interval.days, "day", "days");
    if interval.micros != 0 || out.is_empty() {
        let space = if out.is_empty() { "" } else { " " };
        let sign = match interval.micros {
            micros if micros < 0 => "-",
            _ if before_negative => "+",
            _ => "",
        };
        let _ = write!(out, "{space}{sign}");
        let micros = interval.micros.unsigned_abs();
        let seconds = micros / SECOND_MICROS as u64;
        let _ = write!(out, "{:02}:{:02}:{:02}", seconds / 3600, seconds / 60 % 60, seconds % 60);
        write_fraction(&mut out, (micros % SECOND_MICROS as u64) as i64);
    }
    out
}

/// Adds an interval to a timestamp: first months, clamping the day to the month's length, then days, then microseconds.
pub(crate) fn add_interval(timestamp: i64, interval: &Interval) -> Result<i64> {
    if !is_finite(timestamp) {
        return Ok(timestamp);
    }
    let error = || out_of_range("timestamp");
    let mut civil = CivilDateTime::from_timestamp(timestamp);
    if interval.months != 0 {
        let months = civil.year * 12 + civil.month - 1 + i64::from(interval.months);
        civil.year = months.div_euclid(12);
        civil.month = months.rem_euclid(12) + 1;
        civil.day = civil.day.min(days_in_month(civil.year, civil.month));
    }
    let days = civil.days_since_2000() + i64::from(interval.days);
    let micros = days.checked_mul(DAY_MICROS).and_then(|t| t.checked_add(civil.micros)).ok_or_else(error)?;
    let sum = micros.checked_add(interval.micros).ok_or_else(error)?;
    CivilDateTime::from_timestamp(sum).timestamp_micros()
}

impl Interval {
    /// Returns the interval's length for comparisons, counting a month as 30 days and a day as 24 hours.
    pub fn total_micros(&self) -> i128 {
        (i128::from(self.months) * 30 + i128::from(self.days)) * i128::from(DAY_MICROS) + i128::from(self.micros)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn day_numbers_round_trip_through_dates() {
        assert_eq!(days_from_date(2000, 1, 1), 0);
        assert_eq!(days_from_date(1970, 1, 1), -10_957);
        for days in (-2_400_000..2_400_000).step_by(377) {
            let (year, month, day) = date_from_days(days);
            assert_eq!(days_from_date(year, month, day), days);
            assert!((1..=days_in_month(year, month)).contains(&day));
        }
    }

    #[test]
    fn resolves_dst_transitions_like_postgresql() {
        let berlin = Zone::by_name("Europe/Berlin").unwrap();
        let local = |hour: i64, day: i64, month: i64| {
            CivilDateTime { year: 2024, month, day, micros: hour * 3600 * SECOND_MICROS + 1800 * SECOND_MICROS }
                .timestamp_micros()
                .unwrap()
        };
        let printed = |t: i64| print_timestamp(berlin.to_utc(t), Some(&berlin));
        assert_eq!(printed(local(12, 1, 7)), "2024-07-01 12:30:00+02");
        assert_eq!(printed(local(2, 31, 3)), "2024-03-31 03:30:00+02");
        assert_eq!(printed(local(2, 27, 10)), "2024-10-27 02:30:00+01");
        assert_eq!(printed(local(12, 1, 1)), "2024-01-01 12:30:00+01");
    }

    #[test]
    fn adding_a_month_clamps_to_month_end() {
        let start = CivilDateTime { year: 2024, month: 1, day: 31, micros: 0 }.timestamp_micros().unwrap();
        let month = Interval { months: 1, ..Interval::default() };
        assert_eq!(print_timestamp(add_interval(start, &month).unwrap(), None), "2024-02-29 00:00:00");
        assert_eq!(
            print_interval(&Interval { months: 14, days: -3, micros: 1_500_000 }),
            "1 year 2 mons -3 days +00:00:01.5"
        );
    }
}
