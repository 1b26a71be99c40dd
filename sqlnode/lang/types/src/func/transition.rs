//! The transition, combining and final functions of PostgreSQL's aggregates, from which users define their own.

use super::arguments::{array_arg, bool_arg, float_arg, int_arg, invalid_parameter_error, numeric_arg, overflow_error};
use super::arithmetic::checked_float;
use super::entry::{Call, Entry};
use crate::datum::{Numeric, Type, Value};
use crate::error::Result;

/// Reads a state that is an array of `N` numbers.
pub(super) fn state<T, const N: usize>(value: &Value, read: fn(&Value) -> T) -> Result<[T; N]> {
    let array = array_arg(value);
    if array.values.len() != N || array.values.iter().any(Value::is_null) {
        return Err(invalid_parameter_error(format!("the state must be an array of {N} numbers")));
    }
    Ok(std::array::from_fn(|at| read(&array.values[at])))
}

pub(super) fn float_array(numbers: &[f64]) -> Value {
    Value::array(Type::Float8, numbers.iter().copied().map(Value::Float8).collect())
}

fn add(left: i64, right: i64) -> Result<Value> {
    left.checked_add(right).map(Value::Int8).ok_or_else(|| overflow_error("bigint"))
}

fn sum_integers(a: &[Value], _: &Call<'_>) -> Result<Value> {
    if a.iter().all(Value::is_null) { Ok(Value::Null) } else { add(int_arg(&a[0]), int_arg(&a[1])) }
}

fn sum_bigints(a: &[Value], _: &Call<'_>) -> Result<Value> {
    if a.iter().all(Value::is_null) {
        Ok(Value::Null)
    } else {
        numeric_arg(&a[0]).add(&numeric_arg(&a[1])).map(Value::Numeric)
    }
}

/// Adds to a state of count and sum.
fn add_integers(old: &Value, [count, sum]: [i64; 2]) -> Result<Value> {
    let [old_count, old_sum] = state(old, int_arg)?;
    Ok(Value::array(Type::Int8, vec![add(old_count, count)?, add(old_sum, sum)?]))
}

fn integer_average(a: &[Value], _: &Call<'_>) -> Result<Value> {
    let [count, sum] = state(&a[0], int_arg)?;
    if count == 0 { Ok(Value::Null) } else { Numeric::from(sum).divide(&Numeric::from(count)).map(Value::Numeric) }
}

/// Adds a number to a state of count, sum and sum of squared deviations, with the Youngs-Cramer algorithm.
pub(super) fn add_float([count, sum, squares]: [f64; 3], value: f64) -> Result<[f64; 3]> {
    let apart = value * (count + 1.0) - (sum + value);
    // The first number adds no deviation, but still makes it NaN if it is not finite.
    let added = if count > 0.0 { apart * apart / ((count + 1.0) * count) } else { apart };
    let squares = checked_float(squares + added, &[squares, value, sum], true)?;
    Ok([count + 1.0, sum + value, squares])
}

fn accumulate_float(a: &[Value], _: &Call<'_>) -> Result<Value> {
    Ok(float_array(&add_float(state(&a[0], float_arg)?, float_arg(&a[1]))?))
}

/// Combines two states of count and sums. Each of `products` gives the place of a sum of products of deviations, and
/// those of its two variables' sums.
fn combine_floats<const N: usize>(a: &[Value], products: &[[usize; 3]]) -> Result<Value> {
    let (left, right): ([f64; N], [f64; N]) = (state(&a[0], float_arg)?, state(&a[1], float_arg)?);
    if left[0] == 0.0 || right[0] == 0.0 {
        return Ok(a[usize::from(left[0] == 0.0)].clone());
    }
    let mut both: [f64; N] = std::array::from_fn(|at| left[at] + right[at]);
    let apart = |at: usize| left[at] / left[0] - right[at] / right[0];
    for &[at, x, y] in products {
        both[at] =
            checked_float(both[at] + left[0] * right[0] * apart(x) * apart(y) / both[0], &[left[at], right[at]], true)?;
    }
    Ok(float_array(&both))
}

/// Divides the sum at `at` by the count less `lost` degrees of freedom, and applies `finish`.
fn float_mean(a: &[Value], at: usize, lost: f64, finish: fn(f64) -> f64) -> Result<Value> {
    let sums: [f64; 3] = state(&a[0], float_arg)?;
    Ok(if sums[0] > lost { Value::Float8(finish(sums[at] / (sums[0] - lost))) } else { Value::Null })
}

pub(super) const VERSION_7_FUNCTIONS: &[Entry] = &[
    Entry::scalar("booland_statefunc", "bool bool", "bool", |a, _| Ok(Value::Bool(a.iter().all(bool_arg)))),
    Entry::scalar("boolor_statefunc", "bool bool", "bool", |a, _| Ok(Value::Bool(a.iter().any(bool_arg)))),
    Entry::scalar("int4inc", "int4", "int4", |a, _| {
        i32::try_from(int_arg(&a[0]) + 1).map(Value::Int4).map_err(|_| overflow_error("integer"))
    }),
    Entry::scalar("int8inc", "int8", "int8", |a, _| add(int_arg(&a[0]), 1)),
    Entry::scalar("int8inc_any", "int8 any", "int8", |a, _| add(int_arg(&a[0]), 1)),
    Entry::scalar("int8dec", "int8", "int8", |a, _| add(int_arg(&a[0]), -1)),
    Entry::scalar("int8dec_any", "int8 any", "int8", |a, _| add(int_arg(&a[0]), -1)),
    Entry::scalar("numeric_inc", "numeric", "numeric", |a, _| {
        numeric_arg(&a[0]).add(&Numeric::from(1)).map(Value::Numeric)
    }),
    Entry::scalar("int2_sum", "int8 int2", "int8", sum_integers).non_strict(),
    Entry::scalar("int4_sum", "int8 int4", "int8", sum_integers).non_strict(),
    Entry::scalar("int8_sum", "numeric int8", "numeric", sum_bigints).non_strict(),
    Entry::scalar("int2_avg_accum", "int8[] int2", "int8[]", |a, _| add_integers(&a[0], [1, int_arg(&a[1])])),
    Entry::scalar("int4_avg_accum", "int8[] int4", "int8[]", |a, _| add_integers(&a[0], [1, int_arg(&a[1])])),
    Entry::scalar("int4_avg_accum_inv", "int8[] int4", "int8[]", |a, _| add_integers(&a[0], [-1, -int_arg(&a[1])])),
    Entry::scalar("int4_avg_combine", "int8[] int8[]", "int8[]", |a, _| add_integers(&a[0], state(&a[1], int_arg)?)),
    Entry::scalar("int8_avg", "int8[]", "numeric", integer_average),
    Entry::scalar("float4_accum", "float8[] float4", "float8[]", accumulate_float),
    Entry::scalar("float8_accum", "float8[] float8", "float8[]", accumulate_float),
    Entry::scalar("float8_combine", "float8[] float8[]", "float8[]", |a, _| combine_floats::<3>(a, &[[2, 1, 1]])),
    Entry::scalar("float8_regr_combine", "float8[] float8[]", "float8[]", |a, _| {
        combine_floats::<6>(a, &[[2, 1, 1], [4, 3, 3], [5, 1, 3]])
    }),
    Entry::scalar("float8_avg", "float8[]", "float8", |a, _| float_mean(a, 1, 0.0, |mean| mean)),
    Entry::scalar("float8_var_pop", "float8[]", "float8", |a, _| float_mean(a, 2, 0.0, |mean| mean)),
    Entry::scalar("float8_var_samp", "float8[]", "float8", |a, _| float_mean(a, 2, 1.0, |mean| mean)),
    Entry::scalar("float8_stddev_pop", "float8[]", "float8", |a, _| float_mean(a, 2, 0.0, f64::sqrt)),
    Entry::scalar("float8_stddev_samp", "float8[]", "float8", |a, _| float_mean(a, 2, 1.0, f64::sqrt)),
];
