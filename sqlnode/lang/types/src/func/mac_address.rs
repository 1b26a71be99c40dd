//! The operators and functions of `macaddr` and `macaddr8`.

use super::arguments::bytes_arg;
use super::entry::Entry;
use crate::datum::Value;
use crate::error::Result;

/// The bytes of an address that name its manufacturer.
const PREFIX_MASK: [u8; 8] = [0xff, 0xff, 0xff, 0, 0, 0, 0, 0];
/// The bit that marks an address as locally administered.
const LOCAL_BIT: [u8; 8] = [2, 0, 0, 0, 0, 0, 0, 0];

fn combine(address: &Value, mask: &[u8], operator: fn(u8, u8) -> u8) -> Result<Value> {
    Ok(Value::Bytea(bytes_arg(address).iter().zip(mask).map(|(byte, mask)| operator(*byte, *mask)).collect()))
}

pub(super) const VERSION_7_FUNCTIONS: &[Entry] = &[
    Entry::scalar("trunc", "macaddr", "macaddr", |a, _| combine(&a[0], &PREFIX_MASK, |x, y| x & y)),
    Entry::scalar("trunc", "macaddr8", "macaddr8", |a, _| combine(&a[0], &PREFIX_MASK, |x, y| x & y)),
    Entry::scalar("macaddr8_set7bit", "macaddr8", "macaddr8", |a, _| combine(&a[0], &LOCAL_BIT, |x, y| x | y)),
];

pub(super) const VERSION_7_OPERATORS: &[Entry] = &[
    Entry::scalar("&", "macaddr macaddr", "macaddr", |a, _| combine(&a[0], bytes_arg(&a[1]), |x, y| x & y)),
    Entry::scalar("|", "macaddr macaddr", "macaddr", |a, _| combine(&a[0], bytes_arg(&a[1]), |x, y| x | y)),
    Entry::scalar("~", "macaddr", "macaddr", |a, _| combine(&a[0], &[0xff; 8], |x, y| x ^ y)),
    Entry::scalar("&", "macaddr8 macaddr8", "macaddr8", |a, _| combine(&a[0], bytes_arg(&a[1]), |x, y| x & y)),
    Entry::scalar("|", "macaddr8 macaddr8", "macaddr8", |a, _| combine(&a[0], bytes_arg(&a[1]), |x, y| x | y)),
    Entry::scalar("~", "macaddr8", "macaddr8", |a, _| combine(&a[0], &[0xff; 8], |x, y| x ^ y)),
];
