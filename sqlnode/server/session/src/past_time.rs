//! Points in the past as users write them, for `AS OF SYSTEM TIME` and the change feed.

use rockpool_types::interval::parse_interval;
use rockpool_types::{SqlError, SqlState, TextContext, Type, UNIX_OFFSET_MICROS, Value, decode_text};

/// The fewest digits of a store timestamp. A shorter number is a mistaken Unix time or date.
const TIMESTAMP_DIGITS_MIN: usize = 17;

/// A point in the store's history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PastTime {
    /// The end of a millisecond since 1970.
    WallMs(u64),
    /// A commit timestamp of the store.
    Timestamp(u64),
}

impl PastTime {
    /// Parses a negative interval, a date with an optional time, or a store timestamp. `now_us` counts from 1970, and
    /// `context` gives the time zone of a time that names none.
    pub fn parse(text: &str, now_us: i64, context: &TextContext<'_>) -> Result<PastTime, SqlError> {
        let text = text.trim();
        let invalid = |what: &str| {
            SqlError::new(SqlState::INVALID_PARAMETER_VALUE, format!("\"{text}\" {what}")).with_hint(
                "Give a negative interval such as -10s, a time such as 2026-03-01T14:30:00Z, or a timestamp from the \
                 change feed.",
            )
        };
        let malformed = || invalid("is not a point in time");
        let digits = text.bytes().take_while(u8::is_ascii_digit).count();
        let unix_us = if digits == text.len() {
            let timestamp = text.parse().ok().filter(|_| digits >= TIMESTAMP_DIGITS_MIN);
            return timestamp.map(PastTime::Timestamp).ok_or_else(malformed);
        } else if digits == 4 && text[digits..].starts_with('-') {
            match decode_text(text, &Type::Timestamptz(None), context) {
                Ok(Value::Timestamptz(us)) => i128::from(us) + i128::from(UNIX_OFFSET_MICROS),
                _ => return Err(malformed()),
            }
        } else {
            i128::from(now_us) + parse_interval(text).map_err(|_| malformed())?.total_micros()
        };
        if unix_us > i128::from(now_us) {
            return Err(invalid("is in the future"));
        }
        Ok(PastTime::WallMs(u64::try_from(unix_us / 1_000).unwrap_or(0)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// 2026-03-01 14:30:00 UTC.
    const NOW_MS: u64 = 1_772_375_400_000;

    fn parse(text: &str) -> Result<PastTime, String> {
        let context = TextContext { time_zone: "Europe/Berlin", ..TextContext::utc() };
        PastTime::parse(text, NOW_MS as i64 * 1_000, &context).map_err(|error| error.message.clone())
    }

    #[test]
    fn intervals_times_and_timestamps_are_parsed() {
        for text in ["-10s", " -10 seconds ", "10 seconds ago", "2026-03-01T14:29:50Z", "2026-03-01 15:29:50.0009"] {
            assert_eq!(parse(text), Ok(PastTime::WallMs(NOW_MS - 10_000)), "{text}");
        }
        assert_eq!(parse("116154394214400001"), Ok(PastTime::Timestamp(116_154_394_214_400_001)));
        assert_eq!(parse("-1000 years"), Ok(PastTime::WallMs(0)));
    }

    #[test]
    fn future_and_malformed_times_are_refused() {
        for text in ["10s", "2026-03-01T14:30:01Z"] {
            assert!(parse(text).unwrap_err().ends_with("is in the future"), "{text}");
        }
        for text in ["", "soon", "1772375400", "2026-13-01", &"9".repeat(30)] {
            assert!(parse(text).unwrap_err().ends_with("is not a point in time"), "{text}");
        }
    }
}
