//! Points in time as operators type and read them.

use std::str::FromStr;

use rockpool_database::database::time;
use rockpool_runtime::Timestamp;
use rockpool_types::{TextContext, Type, Value, decode_text, encode_text, time_zone_of_offset};

/// The fewest digits of a store timestamp. Shorter numbers are mistaken Unix times or dates.
const TIMESTAMP_DIGITS_MIN: usize = 17;

/// The point to which a restore goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RestoreTime {
    /// The end of a millisecond since 1970, by the cluster's clock.
    WallMs(u64),
    Exact(Timestamp),
}

impl FromStr for RestoreTime {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        const EXPECTED: &str =
            "expected a time such as 2026-03-01T14:30:00Z, or a timestamp that a backup command printed";
        let text = text.trim();
        let digits = text.bytes().take_while(u8::is_ascii_digit).count();
        if digits == text.len() && digits >= TIMESTAMP_DIGITS_MIN {
            return text.parse().map(|number| RestoreTime::Exact(Timestamp(number))).map_err(|_| EXPECTED);
        }
        if digits != 4 || !text.contains(':') {
            return Err(EXPECTED);
        }
        let in_zone = |time_zone: &str| match (
            decode_text(text, &Type::Timestamptz(None), &TextContext { time_zone, ..TextContext::utc() }),
            time(0),
        ) {
            (Ok(Value::Timestamptz(us)), Value::Timestamptz(unix_epoch_us)) => Ok(us.saturating_sub(unix_epoch_us)),
            _ => Err(EXPECTED),
        };
        let unix_us = in_zone("UTC")?;
        if unix_us != in_zone(&time_zone_of_offset(3_600))? {
            return Err("the time has no zone; add Z for UTC, or an offset such as +02:00");
        }
        u64::try_from(unix_us / 1_000).map(RestoreTime::WallMs).map_err(|_| EXPECTED)
    }
}

/// Converts milliseconds since 1970 to microseconds.
pub fn unix_us(wall_ms: u64) -> i64 {
    i64::try_from(wall_ms.saturating_mul(1_000)).unwrap_or(i64::MAX)
}

/// Formats milliseconds since 1970 in RFC 3339, as `--at` accepts it.
pub fn format_time(wall_ms: u64) -> String {
    let text = encode_text(&time(unix_us(wall_ms)), &Type::Timestamptz(None), &TextContext::utc());
    text.replacen(' ', "T", 1).replace("+00", "Z")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_round_trip_and_ambiguous_ones_are_refused() {
        let ms = 1_772_375_400_250;
        assert_eq!(format_time(ms), "2026-03-01T14:30:00.25Z");
        for text in ["2026-03-01T14:30:00.25Z", " 2026-03-01 16:30:00.250999+02 ", "2026-03-01 14:30:00.25 UTC"] {
            assert_eq!(text.parse(), Ok(RestoreTime::WallMs(ms)), "{text}");
        }
        let exact = Timestamp::from_wall_ms(ms).next();
        assert_eq!(exact.0.to_string().parse(), Ok(RestoreTime::Exact(exact)));
        assert!("2026-03-01 14:30".parse::<RestoreTime>().unwrap_err().contains("no zone"));
        for text in ["", "now", "1772375400", "01/03/2026 14:30Z", "2026-03-01", "1900-01-01T00:00Z", &"9".repeat(30)] {
            assert!(text.parse::<RestoreTime>().is_err(), "{text}");
        }
    }
}
