//! Values of the `TimeZone` setting: an IANA name, a number of hours east of UTC, or a POSIX zone (`EST5`, `<+03>-03`,
//! `GMT-02:00`), whose offset counts hours *west*.
//!
//! The setting is stored in the canonical form that PostgreSQL shows, which parses to the same zone: `2` becomes
//! `<+02>-02`, and `europe/berlin` becomes `Europe/Berlin`.

use std::fmt::Write;

use jiff::tz::TimeZone;

use super::calendar::to_jiff_timestamp;

/// Exclusive limit on a POSIX zone's UTC offset. PostgreSQL allows up to 167:59:59.
const OFFSET_SECONDS_MAX: i32 = 168 * 3600;

/// Returns the canonical form of a `TimeZone` value, or `None` if it is not a valid zone.
pub fn time_zone_setting(text: &str) -> Option<String> {
    if let Ok(hours) = text.parse::<f64>() {
        let seconds = (hours * 3600.0).trunc();
        let fits = seconds.abs() < f64::from(OFFSET_SECONDS_MAX);
        return fits.then(|| time_zone_of_offset(seconds as i32));
    }
    if let Ok(zone) = TimeZone::get(text) {
        return Some(zone.iana_name().unwrap_or(text).to_owned());
    }
    (parse_posix_offset(text).is_some() || parse_posix_dst_rules(text).is_some()).then(|| text.to_owned())
}

/// Returns the POSIX name of a fixed offset given in seconds east of UTC, such as `<+02>-02`.
pub fn time_zone_of_offset(seconds_east: i32) -> String {
    let mut clock = format!("{:02}", seconds_east.abs() / 3600);
    let (minutes, seconds) = (seconds_east.abs() / 60 % 60, seconds_east.abs() % 60);
    if minutes != 0 || seconds != 0 {
        let _ = write!(clock, ":{minutes:02}");
    }
    if seconds != 0 {
        let _ = write!(clock, ":{seconds:02}");
    }
    let (east, west) = if seconds_east < 0 { ('-', '+') } else { ('+', '-') };
    format!("<{east}{clock}>{west}{clock}")
}

/// Returns the abbreviation that the session's time zone has at an instant.
pub(crate) fn zone_abbreviation(setting: &str, timestamptz: i64) -> String {
    match TimeZone::get(setting).ok().or_else(|| parse_posix_dst_rules(setting)) {
        Some(zone) => zone.to_offset_info(to_jiff_timestamp(timestamptz)).abbreviation().to_owned(),
        None => match setting.strip_prefix('<').and_then(|rest| rest.split_once('>')) {
            Some((quoted, _)) => quoted.to_owned(),
            None => setting.chars().take_while(char::is_ascii_alphabetic).map(|c| c.to_ascii_uppercase()).collect(),
        },
    }
}

/// Parses a POSIX zone without daylight saving time into seconds east of UTC. `UTC-05:00` is five hours east.
pub(crate) fn parse_posix_offset(text: &str) -> Option<i32> {
    let rest = match text.strip_prefix('<') {
        Some(quoted) => quoted.split_once('>')?.1,
        None => text.trim_start_matches(|c: char| c.is_ascii_alphabetic()),
    };
    let (east, clock) = match rest.as_bytes().first()? {
        b'-' => (1, &rest[1..]),
        b'+' => (-1, &rest[1..]),
        _ => (-1, rest),
    };
    let parts: Vec<&str> = clock.split(':').take(4).collect();
    let plain = |part: &&str| !part.is_empty() && part.len() <= 3 && part.bytes().all(|byte| byte.is_ascii_digit());
    if parts.len() > 3 || !parts.iter().all(plain) {
        return None;
    }
    let part = |at: usize| parts.get(at).map_or(Some(0), |part| part.parse::<i32>().ok());
    let (hours, minutes, seconds) = (part(0)?, part(1)?, part(2)?);
    let valid = hours < 168 && minutes < 60 && seconds < 60;
    valid.then_some(east * (hours * 3600 + minutes * 60 + seconds))
}

/// Parses a POSIX zone with daylight saving rules, such as `EST5EDT,M3.2.0,M11.1.0`.
pub(crate) fn parse_posix_dst_rules(text: &str) -> Option<TimeZone> {
    // Without rules, those of the United States apply.
    TimeZone::posix(text).ok().or_else(|| TimeZone::posix(&format!("{text},M3.2.0,M11.1.0")).ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn canonicalizes_time_zones_like_postgresql() {
        for (text, kept) in [
            ("utc", "UTC"),
            ("europe/berlin", "Europe/Berlin"),
            ("2", "<+02>-02"),
            ("+02", "<+02>-02"),
            ("-8", "<-08>+08"),
            ("5.5", "<+05:30>-05:30"),
            ("-5.755", "<-05:45:18>+05:45:18"),
            ("GMT-02:00", "GMT-02:00"),
            ("<-03>+03", "<-03>+03"),
            ("EST5", "EST5"),
            ("EST5EDT,M3.2.0,M11.1.0", "EST5EDT,M3.2.0,M11.1.0"),
        ] {
            assert_eq!(time_zone_setting(text).as_deref(), Some(kept), "{text}");
            assert_eq!(time_zone_setting(kept).as_deref(), Some(kept), "{kept} names itself");
        }
        for wrong in
            ["", "MSK", "ABC", " UTC", "168", "ABC168", "ABC3:60", "ABC+-3", "+0530", "nan", "inf", "<+02", "é3"]
        {
            assert_eq!(time_zone_setting(wrong), None, "{wrong}");
        }
    }

    #[test]
    fn posix_offsets_are_positive_to_the_west() {
        assert_eq!(parse_posix_offset("UTC-05:00"), Some(5 * 3600));
        assert_eq!(parse_posix_offset("EST5"), Some(-5 * 3600));
        assert_eq!(parse_posix_offset("+02:30"), Some(-9000));
        assert_eq!(parse_posix_offset("<+05:45:18>-05:45:18"), Some(5 * 3600 + 45 * 60 + 18));
    }
}
