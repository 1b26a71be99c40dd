//! The support functions that PostgreSQL has for each type, such as `btint4cmp`, `int4larger`, `int4send` and
//! `hashint4`. The file `support_functions` declares them.

use super::arguments::int_arg;
use super::entry::{Call, Entry, Function, ScalarFn};
use super::hash::hash_value;
use crate::datum::{Value, encode_binary};
use crate::error::Result;

fn send(a: &[Value], call: &Call<'_>) -> Result<Value> {
    let mut bytes = Vec::new();
    encode_binary(&a[0], &call.types[0], &mut bytes);
    Ok(Value::bytes(bytes))
}

fn hash(a: &[Value], _: &Call<'_>) -> Result<Value> {
    let hash = hash_value(&a[0], a.get(1).map_or(0, int_arg) as u64).unwrap_or_default();
    Ok(if a.len() == 1 { Value::Int4(hash as i32) } else { Value::Int8(hash as i64) })
}

fn declare(line: &'static str) -> Option<Function> {
    let (name, rest) = line.split_once(' ')?;
    let (family, arguments) = rest.split_once(' ')?;
    let first = arguments.split(' ').next()?;
    let (result, body): (&'static str, ScalarFn) = match family {
        "compare" => ("int4", |a, _| Ok(Value::Int4(a[0].cmp(&a[1]) as i32))),
        "larger" => (first, |a, _| Ok(a[usize::from(a[0] <= a[1])].clone())),
        "smaller" => (first, |a, _| Ok(a[usize::from(a[0] >= a[1])].clone())),
        "send" => ("bytea", send),
        "hash" => (if first == arguments { "int4" } else { "int8" }, hash),
        _ => return None,
    };
    Some(Function { since_version: 7, ..Function::from_declaration(&Entry::scalar(name, arguments, result, body)) })
}

pub(super) fn functions() -> impl Iterator<Item = Function> {
    include_str!("support_functions").lines().skip(1).filter_map(declare)
}
