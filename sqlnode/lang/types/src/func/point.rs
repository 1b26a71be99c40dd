//! The operators and functions of `point`. Points multiply and divide as complex numbers.

use super::arguments::{division_by_zero, float_arg};
use super::arithmetic::checked_float;
use super::entry::{Call, Entry};
use crate::datum::base::point::{coordinates, point_at};
use crate::datum::{Type, Value};
use crate::error::Result;

/// Coordinates count as equal if they differ by no more than this.
const TOLERANCE: f64 = 1e-6;

fn operands(a: &[Value]) -> [f64; 4] {
    let ([x, y], [u, v]) = (coordinates(&a[0]), coordinates(&a[1]));
    [x, y, u, v]
}

fn compute(a: &[Value], operator: fn([f64; 4]) -> [f64; 2]) -> Result<Value> {
    let [x, y] = operator(operands(a)).map(|result| checked_float(result, &operands(a), true));
    Ok(point_at([x?, y?]))
}

fn divide(a: &[Value], _: &Call<'_>) -> Result<Value> {
    if coordinates(&a[1]) == [0.0; 2] {
        return Err(division_by_zero());
    }
    compute(a, |[x, y, u, v]| [x * u + y * v, y * u - x * v].map(|part| part / (u * u + v * v)))
}

fn distance(a: &[Value], _: &Call<'_>) -> Result<Value> {
    let [x, y, u, v] = operands(a);
    let (width, height) = ((x - u).abs(), (y - v).abs());
    let (long, short) = if width < height { (height, width) } else { (width, height) };
    // Scaling by the longer side gives the same last digit as in PostgreSQL, which `hypot` does not.
    let length =
        if long.is_finite() && short > 0.0 { long * (1.0 + (short / long).powi(2)).sqrt() } else { long.hypot(short) };
    checked_float(length, &operands(a), true).map(Value::Float8)
}

fn is_near(x: f64, y: f64) -> bool {
    x == y || (x - y).abs() <= TOLERANCE
}

fn is_same([x, y, u, v]: [f64; 4]) -> bool {
    [(x, u), (y, v)].into_iter().all(|(a, b)| is_near(a, b) || (a.is_nan() && b.is_nan()))
}

fn holds(a: &[Value], test: fn([f64; 4]) -> bool) -> Result<Value> {
    Ok(Value::Bool(test(operands(a))))
}

pub(super) const VERSION_7_FUNCTIONS: &[Entry] = &[
    Entry::scalar("point", "float8 float8", "point", |a, _| Ok(point_at([float_arg(&a[0]), float_arg(&a[1])]))),
    Entry::scalar("_point_coordinates", "point", "float8[]", |a, _| {
        Ok(Value::vector(Type::Float8, coordinates(&a[0]).map(Value::Float8).into()))
    }),
];

pub(super) const VERSION_7_OPERATORS: &[Entry] = &[
    Entry::scalar("+", "point point", "point", |a, _| compute(a, |[x, y, u, v]| [x + u, y + v])),
    Entry::scalar("-", "point point", "point", |a, _| compute(a, |[x, y, u, v]| [x - u, y - v])),
    Entry::scalar("*", "point point", "point", |a, _| compute(a, |[x, y, u, v]| [x * u - y * v, x * v + y * u])),
    Entry::scalar("/", "point point", "point", divide),
    Entry::scalar("<->", "point point", "float8", distance),
    Entry::scalar("~=", "point point", "bool", |a, _| holds(a, is_same)),
    Entry::scalar("<>", "point point", "bool", |a, _| holds(a, |both| !is_same(both))),
    Entry::scalar("<<", "point point", "bool", |a, _| holds(a, |[x, _, u, _]| x + TOLERANCE < u)),
    Entry::scalar(">>", "point point", "bool", |a, _| holds(a, |[x, _, u, _]| x > u + TOLERANCE)),
    Entry::scalar("<<|", "point point", "bool", |a, _| holds(a, |[_, y, _, v]| y + TOLERANCE < v)),
    Entry::scalar("|>>", "point point", "bool", |a, _| holds(a, |[_, y, _, v]| y > v + TOLERANCE)),
    Entry::scalar("?|", "point point", "bool", |a, _| holds(a, |[x, _, u, _]| is_near(x, u))),
    Entry::scalar("?-", "point point", "bool", |a, _| holds(a, |[_, y, _, v]| is_near(y, v))),
];
