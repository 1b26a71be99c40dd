//! The operators and functions of `pg_lsn`.

use super::aggregate::{max_accumulator, min_accumulator};
use super::arguments::{invalid_parameter_error, numeric_arg};
use super::entry::{Call, Entry};
use crate::datum::base::first_word;
use crate::datum::{Numeric, Value};
use crate::error::{Result, SqlError};

fn offset(position: &Value) -> Numeric {
    Numeric::Finite { digits: first_word(position).into(), scale: 0 }
}

fn position_at(offset: &Numeric) -> Result<Value> {
    let Numeric::Finite { digits, .. } = offset.round(0)? else {
        return Err(SqlError::unsupported(format!("converting {offset} to pg_lsn")));
    };
    u64::try_from(digits)
        .map(|word| Value::bytes(word.to_be_bytes()))
        .map_err(|_| invalid_parameter_error("pg_lsn out of range"))
}

fn distance(a: &[Value], _: &Call<'_>) -> Result<Value> {
    offset(&a[0]).subtract(&offset(&a[1])).map(Value::Numeric)
}

pub(super) const VERSION_7_FUNCTIONS: &[Entry] = &[
    Entry::aggregate("min", "pg_lsn", "pg_lsn", min_accumulator),
    Entry::aggregate("max", "pg_lsn", "pg_lsn", max_accumulator),
    Entry::scalar("pg_lsn", "numeric", "pg_lsn", |a, _| position_at(&numeric_arg(&a[0]))),
    Entry::scalar("pg_wal_lsn_diff", "pg_lsn pg_lsn", "numeric", distance),
];

pub(super) const VERSION_7_OPERATORS: &[Entry] = &[
    Entry::scalar("-", "pg_lsn pg_lsn", "numeric", distance),
    Entry::scalar("-", "pg_lsn numeric", "pg_lsn", |a, _| position_at(&offset(&a[0]).subtract(&numeric_arg(&a[1]))?)),
    Entry::scalar("+", "pg_lsn numeric", "pg_lsn", |a, _| position_at(&offset(&a[0]).add(&numeric_arg(&a[1]))?)),
    Entry::scalar("+", "numeric pg_lsn", "pg_lsn", |a, _| position_at(&offset(&a[1]).add(&numeric_arg(&a[0]))?)),
];
