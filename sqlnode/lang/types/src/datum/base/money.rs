//! `money`, in the format of the locale `C`. A value is a number of cents, big-endian and with its sign bit flipped.

use super::first_word;
use crate::datum::{Numeric, Value};
use crate::error::{Result, SqlError, SqlState};

pub(crate) fn cents(value: &Value) -> i64 {
    first_word(value) as i64 ^ i64::MIN
}

pub(super) fn from_cents(cents: i64) -> Value {
    Value::bytes((cents ^ i64::MIN).to_be_bytes())
}

/// Builds a value from the result of checked arithmetic on cents.
pub(crate) fn checked(cents: Option<i64>) -> Result<Value> {
    cents.map(from_cents).ok_or_else(|| SqlError::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, "money out of range"))
}

pub(super) fn from_number(number: &Value) -> Result<Value> {
    checked(match number {
        Value::Numeric(number) => number.multiply(&Numeric::from(100))?.to_i64(),
        other => other.as_i64().and_then(|it| it.checked_mul(100)),
    })
}

pub(super) fn to_numeric(value: &Value) -> Value {
    Value::Numeric(Numeric::Finite { digits: cents(value).into(), scale: 2 })
}

pub(super) fn parse(text: &str) -> Result<Option<Value>> {
    let is_filler = |c: char| c.is_ascii_whitespace() || c == '$';
    let signed = text.trim_start_matches(is_filler);
    let number = signed.strip_prefix(['-', '+', '(']).unwrap_or(signed).trim_start_matches(is_filler);
    let digits = number.trim_end_matches(|c| is_filler(c) || "-+)".contains(c)).replace(',', "");
    if !digits.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.') {
        return Ok(None);
    }
    let sign = if text.contains(['-', '(']) { "-" } else { "" };
    Numeric::parse(&format!("{sign}0{digits}"))?.map(|number| from_number(&Value::Numeric(number))).transpose()
}

pub(super) fn print(cents: i64) -> String {
    let mut whole = (cents.unsigned_abs() / 100).to_string();
    for at in (1..whole.len()).rev().skip(2).step_by(3) {
        whole.insert(at, ',');
    }
    format!("{}${whole}.{:02}", if cents < 0 { "-" } else { "" }, cents.unsigned_abs() % 100)
}
