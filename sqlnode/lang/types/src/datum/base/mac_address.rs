//! `macaddr` and `macaddr8`, whose values are their six or eight bytes.

use crate::datum::Value;
use crate::error::{Result, SqlError, SqlState};

/// What EUI-64 puts into the middle of a six-byte address.
const FILLER: [u8; 2] = [0xff, 0xfe];

/// Splits an address at the first kind of separator that it has.
fn groups(text: &str) -> Vec<&str> {
    text.splitn(9, text.chars().find(|c| ":-.".contains(*c)).unwrap_or(':')).collect()
}

pub(super) fn parse_short(text: &str) -> Result<Option<Value>> {
    let groups = groups(text);
    let excluded = match groups.len() {
        1 | 2 | 6 => '.',
        3 => ':',
        _ => return Ok(None),
    };
    if text.contains(excluded) {
        return Ok(None);
    }
    if groups.len() < 6 {
        let is_even = groups.iter().all(|group| group.len() * groups.len() == 12);
        return Ok(hex::decode(groups.concat()).ok().filter(|_| is_even).map(Value::bytes));
    }
    let octets: Option<Vec<u32>> = groups.iter().map(|group| u32::from_str_radix(group, 16).ok()).collect();
    let out_of_range = |_| {
        SqlError::new(
            SqlState::NUMERIC_VALUE_OUT_OF_RANGE,
            format!("invalid octet value in \"macaddr\" value: \"{text}\""),
        )
    };
    octets
        .map(|all| {
            all.into_iter()
                .map(|octet| u8::try_from(octet).map_err(out_of_range))
                .collect::<Result<_>>()
                .map(Value::Bytea)
        })
        .transpose()
}

pub(super) fn parse_long(text: &str) -> Option<Value> {
    let decode = |group: &str| hex::decode(group).ok().filter(|bytes| !bytes.is_empty());
    let bytes = groups(text).into_iter().map(decode).collect::<Option<Vec<_>>>()?.concat();
    match bytes.len() {
        6 => Some(widen(&bytes)),
        8 => Some(Value::bytes(bytes)),
        _ => None,
    }
}

pub(super) fn widen(bytes: &[u8]) -> Value {
    let (maker, device) = bytes.split_at(bytes.len() / 2);
    Value::bytes([maker, &FILLER, device].concat())
}

pub(super) fn narrow(bytes: &[u8]) -> Result<Value> {
    if bytes.get(3..5) != Some(&FILLER[..]) {
        return Err(SqlError::new(
            SqlState::NUMERIC_VALUE_OUT_OF_RANGE,
            "macaddr8 data out of range to convert to macaddr",
        ));
    }
    Ok(Value::bytes([&bytes[..3], &bytes[5..]].concat()))
}
