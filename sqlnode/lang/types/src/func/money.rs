//! The operators and aggregates of `money`.

use super::aggregate::{max_accumulator, min_accumulator};
use super::arguments::{division_by_zero, float_arg};
use super::entry::{Accumulator, Call, Entry};
use crate::context::EvalContext;
use crate::datum::Value;
use crate::datum::base::money::{cents, checked};
use crate::error::Result;

fn rounded(cents: f64) -> Result<Value> {
    checked(i64::try_from(cents.round_ties_even() as i128).ok().filter(|_| !cents.is_nan()))
}

fn add(left: &Value, right: &Value) -> Result<Value> {
    checked(cents(left).checked_add(cents(right)))
}

fn multiply(amount: &Value, factor: &Value) -> Result<Value> {
    match factor.as_i64() {
        Some(factor) => checked(cents(amount).checked_mul(factor)),
        None => rounded(cents(amount) as f64 * float_arg(factor)),
    }
}

/// Division by an integer truncates, and division by a float rounds.
fn divide(a: &[Value], _: &Call<'_>) -> Result<Value> {
    match a[1].as_i64() {
        Some(divisor) if divisor != 0 => checked(cents(&a[0]).checked_div(divisor)),
        None if float_arg(&a[1]) != 0.0 => rounded(cents(&a[0]) as f64 / float_arg(&a[1])),
        _ => Err(division_by_zero()),
    }
}

fn ratio(a: &[Value], _: &Call<'_>) -> Result<Value> {
    match cents(&a[1]) {
        0 => Err(division_by_zero()),
        divisor => Ok(Value::Float8(cents(&a[0]) as f64 / divisor as f64)),
    }
}

#[derive(Clone)]
struct Sum(Value);

impl Accumulator for Sum {
    fn update(&mut self, a: &[Value], _: &EvalContext<'_>) -> Result<()> {
        self.0 = match (&self.0, &a[0]) {
            (Value::Null, other) | (other, Value::Null) => other.clone(),
            (sum, amount) => add(sum, amount)?,
        };
        Ok(())
    }

    fn fork(&self) -> Option<Box<dyn Accumulator>> {
        Some(Box::new(self.clone()))
    }

    fn finish(&mut self, _: &EvalContext<'_>) -> Result<Value> {
        Ok(self.0.clone())
    }
}

pub(super) const VERSION_7_FUNCTIONS: &[Entry] = &[
    Entry::aggregate("min", "money", "money", min_accumulator),
    Entry::aggregate("max", "money", "money", max_accumulator),
    Entry::aggregate("sum", "money", "money", |_, _| Box::new(Sum(Value::Null))),
];

pub(super) const VERSION_7_OPERATORS: &[Entry] = &[
    Entry::scalar("+", "money money", "money", |a, _| add(&a[0], &a[1])),
    Entry::scalar("-", "money money", "money", |a, _| checked(cents(&a[0]).checked_sub(cents(&a[1])))),
    Entry::scalar("/", "money money", "float8", ratio),
    Entry::scalar("*", "money int2", "money", |a, _| multiply(&a[0], &a[1])),
    Entry::scalar("*", "int2 money", "money", |a, _| multiply(&a[1], &a[0])),
    Entry::scalar("/", "money int2", "money", divide),
    Entry::scalar("*", "money int4", "money", |a, _| multiply(&a[0], &a[1])),
    Entry::scalar("*", "int4 money", "money", |a, _| multiply(&a[1], &a[0])),
    Entry::scalar("/", "money int4", "money", divide),
    Entry::scalar("*", "money int8", "money", |a, _| multiply(&a[0], &a[1])),
    Entry::scalar("*", "int8 money", "money", |a, _| multiply(&a[1], &a[0])),
    Entry::scalar("/", "money int8", "money", divide),
    Entry::scalar("*", "money float8", "money", |a, _| multiply(&a[0], &a[1])),
    Entry::scalar("*", "float8 money", "money", |a, _| multiply(&a[1], &a[0])),
    Entry::scalar("/", "money float8", "money", divide),
];
