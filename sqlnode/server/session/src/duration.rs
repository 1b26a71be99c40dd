//! Durations as PostgreSQL's settings write them: `500ms`, `30s`, `5min`.

use std::time::Duration;

/// Duration units with their length in milliseconds, largest first.
const DURATION_UNITS_MS: [(&str, u64); 5] =
    [("d", 86_400_000), ("h", 3_600_000), ("min", 60_000), ("s", 1_000), ("ms", 1)];

/// Parses a duration in the syntax of PostgreSQL's settings. A number without a unit means milliseconds.
pub fn duration(value: &str) -> Result<Duration, String> {
    // PostgreSQL stores duration settings as 32-bit milliseconds.
    duration_up_to(value, Duration::from_millis(i32::MAX as u64), "the maximum is 24 days")
}

/// Parses a duration of at most `most`. Returns `too_long` as the error if it is longer.
pub fn duration_up_to(value: &str, most: Duration, too_long: &str) -> Result<Duration, String> {
    let expected = || "a duration such as 500ms, 30s, 5min, 2h or 0 is expected".to_owned();
    let value = value.trim();
    let digits = value.bytes().take_while(u8::is_ascii_digit).count();
    let number: u64 = value[..digits].parse().map_err(|_| expected())?;
    let unit = match value[digits..].trim() {
        "" => "ms",
        unit => unit,
    };
    let (_, unit_ms) = DURATION_UNITS_MS.iter().find(|(name, _)| *name == unit).ok_or_else(expected)?;
    let duration = number.checked_mul(*unit_ms).map(Duration::from_millis).filter(|duration| *duration <= most);
    duration.ok_or_else(|| too_long.to_owned())
}

/// Formats a duration in the largest unit that divides it: `10s`, `1500ms`, `0`.
pub(crate) fn format_duration(duration: Duration) -> String {
    let millis = duration.as_millis();
    match DURATION_UNITS_MS.iter().find(|(_, unit)| millis.is_multiple_of(u128::from(*unit))) {
        Some((name, unit)) if millis > 0 => format!("{}{name}", millis / u128::from(*unit)),
        _ => "0".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_and_formats_duration_units() {
        assert_eq!(duration("250"), Ok(Duration::from_millis(250)));
        assert_eq!(duration("5min"), Ok(Duration::from_secs(300)));
        assert!(duration("5 parsecs").is_err());
        assert!(duration("99999999999999999999").is_err());
        assert!(duration("1000h").is_err());
        let week = Duration::from_secs(7 * 86_400);
        assert_eq!(duration_up_to("7d", week, "too long"), Ok(week));
        assert_eq!(duration_up_to("30d", week, "too long"), Err("too long".to_owned()));
        assert!(duration("é").is_err());
        for text in ["1500ms", "90s", "5min", "36h", "2d", "0"] {
            assert_eq!(duration(text).map(format_duration).as_deref(), Ok(text));
        }
    }
}
