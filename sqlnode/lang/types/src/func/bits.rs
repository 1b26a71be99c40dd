//! The operators and functions of bit strings.

use super::arguments::{check_result_size, int_arg, int4_value, invalid_parameter_error};
use super::entry::{Accumulator, Call, Entry};
use super::string::substring_range;
use crate::context::EvalContext;
use crate::datum::Value;
use crate::datum::bits::{bits_of, bits_value};
use crate::error::{Result, SqlError, SqlState};

/// A bitwise operation, with its name for errors.
type Operation = (&'static str, fn(bool, bool) -> bool);

const AND: Operation = ("AND", |a, b| a && b);
const OR: Operation = ("OR", |a, b| a || b);
const XOR: Operation = ("XOR", |a, b| a != b);

fn combine(left: &Value, right: &Value, (name, join): Operation) -> Result<Value> {
    let (left, right) = (bits_of(left), bits_of(right));
    if left.len() != right.len() {
        let message = format!("cannot {name} bit strings of different sizes");
        return Err(SqlError::new(SqlState::STRING_DATA_LENGTH_MISMATCH, message));
    }
    Ok(bits_value(&left.iter().zip(right).map(|(a, b)| join(*a, b)).collect::<Vec<_>>()))
}

fn invert(a: &[Value], _: &Call<'_>) -> Result<Value> {
    Ok(bits_value(&bits_of(&a[0]).iter().map(|bit| !bit).collect::<Vec<_>>()))
}

fn shift_left(value: &Value, distance: i64) -> Result<Value> {
    let bits = bits_of(value);
    let source = |at: usize| usize::try_from(at as i64 + distance).is_ok_and(|from| bits.get(from) == Some(&true));
    Ok(bits_value(&(0..bits.len()).map(source).collect::<Vec<_>>()))
}

fn join(parts: &[&[bool]]) -> Result<Value> {
    check_result_size(parts.iter().map(|part| part.len()).sum())?;
    Ok(bits_value(&parts.concat()))
}

fn substring(a: &[Value], _: &Call<'_>) -> Result<Value> {
    let (skip, take) = substring_range(int_arg(&a[1]), a.get(2).map(int_arg))?;
    Ok(bits_value(&bits_of(&a[0]).into_iter().skip(skip).take(take).collect::<Vec<_>>()))
}

fn overlay(a: &[Value], _: &Call<'_>) -> Result<Value> {
    let (bits, replacement, start) = (bits_of(&a[0]), bits_of(&a[1]), int_arg(&a[2]) - 1);
    let (before, _) = substring_range(start + 1, Some(start))?;
    let after = (start + a.get(3).map_or(replacement.len() as i64, int_arg)).clamp(0, bits.len() as i64) as usize;
    join(&[&bits[..before.min(bits.len())], &replacement, &bits[after..]])
}

fn position(a: &[Value], call: &Call<'_>) -> Result<Value> {
    let (bits, part) = (bits_of(&a[0]), bits_of(&a[1]));
    for at in 0..bits.len() {
        call.context.check_cancel()?;
        if bits[at..].starts_with(&part) {
            return Ok(int4_value(at + 1));
        }
    }
    Ok(Value::Int4(0))
}

/// Implements `get_bit`, or `set_bit` if there is a third argument.
fn access_bit(a: &[Value], _: &Call<'_>) -> Result<Value> {
    let (mut bits, index) = (bits_of(&a[0]), int_arg(&a[1]));
    let Some(at) = usize::try_from(index).ok().filter(|at| *at < bits.len()) else {
        let message = format!("bit index {index} out of valid range (0..{})", bits.len() as i64 - 1);
        return Err(SqlError::new(SqlState::ARRAY_SUBSCRIPT_ERROR, message));
    };
    match a.get(2).map(int_arg) {
        None => return Ok(Value::Int4(bits[at].into())),
        Some(bit @ (0 | 1)) => bits[at] = bit == 1,
        Some(_) => return Err(invalid_parameter_error("new bit must be 0 or 1")),
    }
    Ok(bits_value(&bits))
}

fn length(a: &[Value], _: &Call<'_>) -> Result<Value> {
    Ok(int4_value(bits_of(&a[0]).len()))
}

fn count_ones(a: &[Value], _: &Call<'_>) -> Result<Value> {
    Ok(Value::Int8(bits_of(&a[0]).into_iter().map(i64::from).sum()))
}

/// Accumulator for `bit_and`, `bit_or` and `bit_xor`.
#[derive(Clone)]
struct Combined(Value, Operation);

impl Accumulator for Combined {
    fn update(&mut self, arguments: &[Value], _: &EvalContext<'_>) -> Result<()> {
        match (&self.0, &arguments[0]) {
            (_, Value::Null) => {}
            (Value::Null, first) => self.0 = first.clone(),
            (so_far, next) => self.0 = combine(so_far, next, self.1)?,
        }
        Ok(())
    }

    fn fork(&self) -> Option<Box<dyn Accumulator>> {
        Some(Box::new(self.clone()))
    }

    fn finish(&mut self, _: &EvalContext<'_>) -> Result<Value> {
        Ok(self.0.clone())
    }
}

pub(super) const VERSION_6_FUNCTIONS: &[Entry] = &[
    Entry::scalar("length", "bit", "int4", length),
    Entry::scalar("bit_length", "bit", "int4", length),
    Entry::scalar("octet_length", "bit", "int4", |a, _| Ok(int4_value(bits_of(&a[0]).len().div_ceil(8)))),
    Entry::scalar("bit_count", "bit", "int8", count_ones),
    Entry::scalar("substring", "bit int4", "bit", substring),
    Entry::scalar("substring", "bit int4 int4", "bit", substring),
    Entry::scalar("overlay", "bit bit int4", "bit", overlay),
    Entry::scalar("overlay", "bit bit int4 int4", "bit", overlay),
    Entry::scalar("position", "bit bit", "int4", position),
    Entry::scalar("get_bit", "bit int4", "int4", access_bit),
    Entry::scalar("set_bit", "bit int4 int4", "bit", access_bit),
    Entry::aggregate("bit_and", "bit", "bit", |_, _| Box::new(Combined(Value::Null, AND))),
    Entry::aggregate("bit_or", "bit", "bit", |_, _| Box::new(Combined(Value::Null, OR))),
    Entry::aggregate("bit_xor", "bit", "bit", |_, _| Box::new(Combined(Value::Null, XOR))),
];

pub(super) const VERSION_6_OPERATORS: &[Entry] = &[
    Entry::scalar("&", "bit bit", "bit", |a, _| combine(&a[0], &a[1], AND)),
    Entry::scalar("|", "bit bit", "bit", |a, _| combine(&a[0], &a[1], OR)),
    Entry::scalar("#", "bit bit", "bit", |a, _| combine(&a[0], &a[1], XOR)),
    Entry::scalar("~", "bit", "bit", invert),
    Entry::scalar("<<", "bit int4", "bit", |a, _| shift_left(&a[0], int_arg(&a[1]))),
    Entry::scalar(">>", "bit int4", "bit", |a, _| shift_left(&a[0], -int_arg(&a[1]))),
    Entry::scalar("||", "varbit varbit", "varbit", |a, _| join(&[&bits_of(&a[0]), &bits_of(&a[1])])),
];
