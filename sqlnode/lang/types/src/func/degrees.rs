//! Trigonometric functions in degrees. Each is scaled so that it is exact where the result is 0, 1/2 or 1.

use super::arguments::float_arg;
use super::entry::Entry;
use crate::datum::Value;
use crate::error::{Result, SqlError, SqlState};

fn sine_to_30(angle: f64) -> f64 {
    angle.to_radians().sin() / 30f64.to_radians().sin() / 2.0
}

fn cosine_to_60(angle: f64) -> f64 {
    1.0 - (1.0 - angle.to_radians().cos()) / (1.0 - 60f64.to_radians().cos()) / 2.0
}

/// Returns the sine and cosine of a finite angle.
fn sine_and_cosine(angle: f64) -> (f64, f64) {
    let turn = angle.abs() % 360.0;
    let half = if turn > 180.0 { 360.0 - turn } else { turn };
    let acute = if half > 90.0 { 180.0 - half } else { half };
    let sine = if acute <= 30.0 { sine_to_30(acute) } else { cosine_to_60(90.0 - acute) };
    let cosine = if acute <= 60.0 { cosine_to_60(acute) } else { sine_to_30(90.0 - acute) };
    let is_below = angle.is_sign_negative() != (turn > 180.0);
    (if is_below { -sine } else { sine }, if half > 90.0 { -cosine } else { cosine })
}

fn out_of_range_error() -> SqlError {
    SqlError::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, "input is out of range")
}

/// Computes a function of an angle from its sine and cosine.
fn of_angle(a: &[Value], function: fn(f64, f64) -> f64) -> Result<Value> {
    let angle = Some(float_arg(&a[0])).filter(|angle| !angle.is_infinite()).ok_or_else(out_of_range_error)?;
    let (sine, cosine) = sine_and_cosine(angle);
    Ok(Value::Float8(function(sine, cosine)))
}

/// Divides a sine by a cosine, or the reverse, so that 45 degrees give 1 and no angle gives -0.
fn ratio(above: f64, below: f64, is_tangent: bool) -> f64 {
    let (sine, cosine) = sine_and_cosine(45.0);
    above / below / (if is_tangent { sine / cosine } else { cosine / sine }) + 0.0
}

/// Computes an inverse function from the arcsine and arccosine of its argument's magnitude.
fn of_ratio(a: &[Value], function: fn(f64, f64, f64) -> f64) -> Result<Value> {
    let value = float_arg(&a[0]);
    let size = value.abs();
    if size > 1.0 {
        return Err(out_of_range_error());
    }
    let (by_sine, by_cosine) = (size.asin() / 0.5f64.asin() * 30.0, size.acos() / 0.5f64.acos() * 60.0);
    let (arcsine, arccosine) = if size <= 0.5 { (by_sine, 90.0 - by_sine) } else { (90.0 - by_cosine, by_cosine) };
    Ok(Value::Float8(function(value, arcsine, arccosine)))
}

fn from_radians(angle: f64) -> Result<Value> {
    Ok(Value::Float8(angle / 1f64.atan() * 45.0))
}

pub(super) const VERSION_6_FUNCTIONS: &[Entry] = &[
    Entry::scalar("sind", "float8", "float8", |a, _| of_angle(a, |sine, _| sine)),
    Entry::scalar("cosd", "float8", "float8", |a, _| of_angle(a, |_, cosine| cosine)),
    Entry::scalar("tand", "float8", "float8", |a, _| of_angle(a, |sine, cosine| ratio(sine, cosine, true))),
    Entry::scalar("cotd", "float8", "float8", |a, _| of_angle(a, |sine, cosine| ratio(cosine, sine, false))),
    Entry::scalar("asind", "float8", "float8", |a, _| of_ratio(a, |value, arcsine, _| arcsine.copysign(value))),
    Entry::scalar("acosd", "float8", "float8", |a, _| {
        of_ratio(a, |value, arcsine, arccosine| if value < 0.0 { 90.0 + arcsine } else { arccosine })
    }),
    Entry::scalar("atand", "float8", "float8", |a, _| from_radians(float_arg(&a[0]).atan())),
    Entry::scalar("atan2d", "float8 float8", "float8", |a, _| from_radians(float_arg(&a[0]).atan2(float_arg(&a[1])))),
];
