//! The operators and functions of network addresses.

use super::aggregate::{max_accumulator, min_accumulator};
use super::arguments::{int_arg, invalid_parameter_error};
use super::entry::{Call, Entry};
use crate::datum::network::Network;
use crate::datum::{Type, Value};
use crate::error::{Result, SqlError, SqlState};

fn out_of_range_error() -> SqlError {
    SqlError::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, "result is out of range")
}

fn map(a: &[Value], change: fn(Network) -> Network) -> Result<Value> {
    Ok(change(Network::of(&a[0])).to_value())
}

fn test(a: &[Value], holds: fn(Network, Network) -> bool) -> Result<Value> {
    Ok(Value::Bool(holds(Network::of(&a[0]), Network::of(&a[1]))))
}

/// Returns both arguments, which must be of one family for the operation.
fn same_family(a: &[Value], verb: &str) -> Result<(Network, Network)> {
    let pair = Some((Network::of(&a[0]), Network::of(&a[1]))).filter(|(left, right)| left.width == right.width);
    pair.ok_or_else(|| invalid_parameter_error(format!("cannot {verb} inet values of different sizes")))
}

fn combine(a: &[Value], verb: &str, join: fn(u128, u128) -> u128) -> Result<Value> {
    let (left, right) = same_family(a, verb)?;
    Ok(Network { address: join(left.address, right.address), prefix: left.prefix.max(right.prefix), ..left }.to_value())
}

fn add(value: &Value, distance: i128) -> Result<Value> {
    let network = Network::of(value);
    let address = network.address.checked_add_signed(distance).filter(|address| *address <= network.all_ones());
    Ok(Network { address: address.ok_or_else(out_of_range_error)?, ..network }.to_value())
}

fn difference(a: &[Value], _: &Call<'_>) -> Result<Value> {
    let (left, right) = same_family(a, "subtract")?;
    i64::try_from(left.address.wrapping_sub(right.address) as i128).map(Value::Int8).map_err(|_| out_of_range_error())
}

/// Implements `inet_merge`: the smallest network that contains both.
fn merge(a: &[Value], _: &Call<'_>) -> Result<Value> {
    let (left, right) = same_family(a, "merge")?;
    let shared = (left.address ^ right.address).leading_zeros() as u8 - (128 - left.width);
    Ok(Network { prefix: shared.min(left.prefix).min(right.prefix), ..left }.without_host().to_value())
}

fn set_prefix(a: &[Value], call: &Call<'_>) -> Result<Value> {
    let (network, length) = (Network::of(&a[0]), int_arg(&a[1]));
    let prefix = if length == -1 { Some(network.width) } else { u8::try_from(length).ok() };
    let invalid = || invalid_parameter_error(format!("invalid mask length: {length}"));
    let network = Network { prefix: prefix.filter(|prefix| *prefix <= network.width).ok_or_else(invalid)?, ..network };
    Ok(if *call.result == Type::Cidr { network.without_host() } else { network }.to_value())
}

/// Implements `abbrev` for `cidr`, which leaves out the octets or groups after the prefix.
fn abbreviate(a: &[Value], _: &Call<'_>) -> Result<Value> {
    let network = Network::of(&a[0]);
    let prefix = usize::from(network.prefix);
    let address = if network.width == 32 || prefix > 112 || prefix == 0 {
        let octets = (prefix + 32).saturating_sub(network.width.into()).div_ceil(8).max(1);
        network.host().split('.').take(octets).collect::<Vec<_>>().join(".")
    } else {
        let groups: Vec<u16> =
            (0..prefix.div_ceil(16).max(2)).map(|at| (network.address >> (112 - 16 * at)) as u16).collect();
        let join = |groups: &[u16]| groups.iter().map(|group| format!("{group:x}")).collect::<Vec<_>>().join(":");
        let zeros_from = |at: usize| groups[at..].iter().take_while(|group| **group == 0).count();
        match (0..groups.len()).rev().max_by_key(|at| zeros_from(*at)).filter(|at| zeros_from(*at) > 0) {
            Some(at) => format!("{}::{}", join(&groups[..at]), join(&groups[at + zeros_from(at)..])),
            None => join(&groups),
        }
    };
    Ok(Value::text(format!("{address}/{prefix}")))
}

pub(super) const VERSION_6_FUNCTIONS: &[Entry] = &[
    Entry::scalar("abbrev", "inet", "text", |a, _| Ok(Value::text(Network::of(&a[0]).print(&Type::Inet)))),
    Entry::scalar("abbrev", "cidr", "text", abbreviate),
    Entry::scalar("host", "inet", "text", |a, _| Ok(Value::text(Network::of(&a[0]).host()))),
    Entry::scalar("family", "inet", "int4", |a, _| Ok(Value::Int4(Network::of(&a[0]).family().into()))),
    Entry::scalar("masklen", "inet", "int4", |a, _| Ok(Value::Int4(Network::of(&a[0]).prefix.into()))),
    Entry::scalar("network", "inet", "cidr", |a, _| map(a, Network::without_host)),
    Entry::scalar("broadcast", "inet", "inet", |a, _| {
        map(a, |it| Network { address: it.address | it.host_mask(), ..it })
    }),
    Entry::scalar("hostmask", "inet", "inet", |a, _| {
        map(a, |it| Network { address: it.host_mask(), prefix: it.width, ..it })
    }),
    Entry::scalar("netmask", "inet", "inet", |a, _| {
        map(a, |it| Network { address: it.all_ones() ^ it.host_mask(), prefix: it.width, ..it })
    }),
    Entry::scalar("set_masklen", "inet int4", "inet", set_prefix),
    Entry::scalar("set_masklen", "cidr int4", "cidr", set_prefix),
    Entry::scalar("inet_same_family", "inet inet", "bool", |a, _| test(a, |left, right| left.width == right.width)),
    Entry::scalar("inet_merge", "inet inet", "cidr", merge),
    Entry::aggregate("min", "inet", "inet", min_accumulator),
    Entry::aggregate("max", "inet", "inet", max_accumulator),
];

pub(super) const VERSION_6_OPERATORS: &[Entry] = &[
    Entry::scalar(">>=", "inet inet", "bool", |a, _| test(a, Network::contains)),
    Entry::scalar("<<=", "inet inet", "bool", |a, _| test(a, |inner, outer| outer.contains(inner))),
    Entry::scalar(">>", "inet inet", "bool", |a, _| {
        test(a, |outer, it| outer.contains(it) && outer.prefix < it.prefix)
    }),
    Entry::scalar("<<", "inet inet", "bool", |a, _| {
        test(a, |it, outer| outer.contains(it) && outer.prefix < it.prefix)
    }),
    Entry::scalar("&&", "inet inet", "bool", |a, _| test(a, |one, other| one.contains(other) || other.contains(one))),
    Entry::scalar("~", "inet", "inet", |a, _| map(a, |it| Network { address: it.address ^ it.all_ones(), ..it })),
    Entry::scalar("&", "inet inet", "inet", |a, _| combine(a, "AND", |left, right| left & right)),
    Entry::scalar("|", "inet inet", "inet", |a, _| combine(a, "OR", |left, right| left | right)),
    Entry::scalar("+", "inet int8", "inet", |a, _| add(&a[0], int_arg(&a[1]).into())),
    Entry::scalar("+", "int8 inet", "inet", |a, _| add(&a[1], int_arg(&a[0]).into())),
    Entry::scalar("-", "inet int8", "inet", |a, _| add(&a[0], -i128::from(int_arg(&a[1])))),
    Entry::scalar("-", "inet inet", "int8", difference),
];
