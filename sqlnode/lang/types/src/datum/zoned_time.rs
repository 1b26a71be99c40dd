//! The type `timetz`. A value is a [`Value::Bytea`] whose bytes sort like it: the time in UTC as 64 bits, then the
//! offset west of UTC as 32, each with its sign bit inverted.

use super::Value;
use super::calendar::{DAY_MICROS, SECOND_MICROS, print_time, write_offset};

/// A time of day with its offset from UTC.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ZonedTime {
    /// Microseconds since local midnight.
    pub(crate) micros: i64,
    pub(crate) seconds_east: i32,
}

impl ZonedTime {
    pub(crate) fn of(value: &Value) -> ZonedTime {
        let Value::Bytea(bytes) = value else { return ZonedTime::default() };
        let (Some(utc), Some(west)) = (bytes.first_chunk(), bytes.last_chunk()) else { return ZonedTime::default() };
        let seconds_east = (i32::from_be_bytes(*west) ^ i32::MIN).saturating_neg();
        let utc = i64::from_be_bytes(*utc) ^ i64::MIN;
        ZonedTime { micros: utc.saturating_add(i64::from(seconds_east) * SECOND_MICROS), seconds_east }
    }

    pub(crate) fn to_value(self) -> Value {
        let (utc, west) = (self.utc_micros() ^ i64::MIN, -self.seconds_east ^ i32::MIN);
        Value::bytes([&utc.to_be_bytes()[..], &west.to_be_bytes()].concat())
    }

    /// Returns the microseconds since midnight in UTC, which may lie in the day before or after.
    pub(crate) fn utc_micros(self) -> i64 {
        self.micros - i64::from(self.seconds_east) * SECOND_MICROS
    }

    /// Returns the time of day that an instant has at an offset.
    pub(crate) fn at(utc_micros: i64, seconds_east: i32) -> ZonedTime {
        let micros = utc_micros % DAY_MICROS + i64::from(seconds_east) * SECOND_MICROS;
        ZonedTime { micros: micros.rem_euclid(DAY_MICROS), seconds_east }
    }

    pub(super) fn print(self) -> String {
        let mut out = print_time(self.micros);
        write_offset(&mut out, self.seconds_east);
        out
    }
}
