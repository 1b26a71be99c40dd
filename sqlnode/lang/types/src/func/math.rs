//! Mathematical functions and operators.

use std::f64::consts::LN_2;

use super::arguments::{float_arg, int_arg, numeric_arg, overflow_error};
use super::arithmetic::{checked_float, int2_remainder, int4_remainder, int8_remainder, numeric_remainder};
use super::decimal;
use super::entry::{Call, Entry};
use crate::datum::{Numeric, Type, Value};
use crate::error::{Result, SqlError, SqlState};

fn absolute(a: &[Value], call: &Call<'_>) -> Result<Value> {
    Ok(match &a[0] {
        Value::Int2(value) => Value::Int2(value.checked_abs().ok_or_else(|| overflow_error("smallint"))?),
        Value::Int4(value) => Value::Int4(value.checked_abs().ok_or_else(|| overflow_error("integer"))?),
        Value::Int8(value) => Value::Int8(value.checked_abs().ok_or_else(|| overflow_error("bigint"))?),
        Value::Float4(value) => Value::Float4(value.abs()),
        Value::Float8(value) => Value::Float8(value.abs()),
        Value::Numeric(value) => Value::Numeric(value.abs()),
        _ => return Err(SqlError::internal(format!("no absolute value of {}", call.result))),
    })
}

fn float_function(a: &[Value], f: fn(f64) -> f64) -> Result<Value> {
    Ok(Value::Float8(f(float_arg(&a[0]))))
}

fn convert_angle(a: &[Value], convert: fn(f64) -> f64) -> Result<Value> {
    let angle = float_arg(&a[0]);
    checked_float(convert(angle), &[angle], angle == 0.0).map(Value::Float8)
}

/// From here on, `x * x + 1` rounds to `x * x`.
const HUGE: f64 = (1 << 28) as f64;

// The standard library's inverse hyperbolic functions overflow, and are less accurate than these identities.
fn asinh(signed: f64) -> f64 {
    let (x, root) = (signed.abs(), (signed * signed + 1.0).sqrt());
    let magnitude = match x {
        HUGE.. => x.ln() + LN_2,
        ..=2.0 => (x + x * x / (1.0 + root)).ln_1p(),
        _ => (2.0 * x + 1.0 / (root + x)).ln(),
    };
    magnitude.copysign(signed)
}

fn acosh(x: f64) -> f64 {
    let above = x - 1.0;
    match x {
        HUGE.. => x.ln() + LN_2,
        ..=2.0 => (above + (2.0 * above + above * above).sqrt()).ln_1p(),
        _ => (2.0 * x - 1.0 / (x + (x * x - 1.0).sqrt())).ln(),
    }
}

fn atanh(signed: f64) -> f64 {
    let x = signed.abs();
    let ratio = if x < 0.5 { 2.0 * x + 2.0 * x * x / (1.0 - x) } else { 2.0 * x / (1.0 - x) };
    (ratio.ln_1p() / 2.0).copysign(signed)
}

fn numeric_function(a: &[Value], f: fn(&Numeric) -> Result<Numeric>) -> Result<Value> {
    Ok(Value::Numeric(f(&numeric_arg(&a[0]))?))
}

fn numeric_sign(number: &Numeric) -> Result<Numeric> {
    Ok(if number.is_nan() { Numeric::NaN } else { Numeric::from(i64::from(number.signum())) })
}

fn decimal_places(a: &[Value]) -> i32 {
    int_arg(&a[1]).clamp(-200_000, 200_000) as i32
}

fn round_to_places(a: &[Value], _: &Call<'_>) -> Result<Value> {
    Ok(Value::Numeric(numeric_arg(&a[0]).round(decimal_places(a))?))
}

fn truncate_to_places(a: &[Value], _: &Call<'_>) -> Result<Value> {
    Ok(Value::Numeric(numeric_arg(&a[0]).truncate(decimal_places(a))?))
}

fn power_error(message: &str) -> SqlError {
    SqlError::new(SqlState::INVALID_ARGUMENT_FOR_POWER_FUNCTION, message)
}

fn power(a: &[Value], _: &Call<'_>) -> Result<Value> {
    let (base, exponent) = (float_arg(&a[0]), float_arg(&a[1]));
    if base == 0.0 && exponent < 0.0 {
        return Err(power_error("zero raised to a negative power is undefined"));
    }
    if base < 0.0 && exponent.is_finite() && exponent.fract() != 0.0 {
        return Err(power_error("a negative number raised to a non-integer power yields a complex result"));
    }
    let zero_is_fine = base == 0.0 || base.is_infinite() || exponent.is_infinite();
    Ok(Value::Float8(checked_float(base.powf(exponent), &[base, exponent], zero_is_fine)?))
}

fn numeric_power(a: &[Value], call: &Call<'_>) -> Result<Value> {
    Ok(Value::Numeric(decimal::power(&numeric_arg(&a[0]), &numeric_arg(&a[1]), call.context)?))
}

fn square_root(a: &[Value], _: &Call<'_>) -> Result<Value> {
    if float_arg(&a[0]) < 0.0 {
        return Err(power_error("cannot take square root of a negative number"));
    }
    float_function(a, f64::sqrt)
}

fn exponential(a: &[Value], _: &Call<'_>) -> Result<Value> {
    let value = float_arg(&a[0]);
    Ok(Value::Float8(checked_float(value.exp(), &[value], value == f64::NEG_INFINITY)?))
}

fn check_logarithm_argument(value: f64) -> Result<f64> {
    let error = |message: &str| Err(SqlError::new(SqlState::INVALID_ARGUMENT_FOR_LOG, message));
    if value == 0.0 {
        error("cannot take logarithm of zero")
    } else if value < 0.0 {
        error("cannot take logarithm of a negative number")
    } else {
        Ok(value)
    }
}

fn logarithm(a: &[Value], _: &Call<'_>) -> Result<Value> {
    Ok(Value::Float8(check_logarithm_argument(float_arg(&a[0]))?.ln()))
}

fn logarithm_10(a: &[Value], _: &Call<'_>) -> Result<Value> {
    Ok(Value::Float8(check_logarithm_argument(float_arg(&a[0]))?.log10()))
}

fn numeric_logarithm_base(a: &[Value], _: &Call<'_>) -> Result<Value> {
    Ok(Value::Numeric(decimal::logarithm_with_base(&numeric_arg(&a[0]), &numeric_arg(&a[1]))?))
}

fn decimal_logarithm(number: &Numeric) -> Result<Numeric> {
    decimal::logarithm_with_base(&Numeric::from(10), number)
}

fn integer_division(a: &[Value], _: &Call<'_>) -> Result<Value> {
    if !matches!(numeric_arg(&a[0]), Numeric::Finite { .. }) {
        return Ok(Value::Numeric(numeric_arg(&a[0]).divide(&numeric_arg(&a[1]))?));
    }
    Ok(Value::Numeric(
        numeric_arg(&a[0])
            .subtract(&numeric_arg(&a[0]).remainder(&numeric_arg(&a[1]))?)?
            .divide(&numeric_arg(&a[1]))?
            .truncate(0)?,
    ))
}

fn greatest_common_divisor(a: &[Value], call: &Call<'_>) -> Result<Value> {
    let (mut x, mut y) = (int_arg(&a[0]).unsigned_abs(), int_arg(&a[1]).unsigned_abs());
    while y != 0 {
        (x, y) = (y, x % y);
    }
    if *call.result == Type::Int4 {
        return Ok(Value::Int4(i32::try_from(x).map_err(|_| overflow_error("integer"))?));
    }
    Ok(Value::Int8(i64::try_from(x).map_err(|_| overflow_error("bigint"))?))
}

fn least_common_multiple(a: &[Value], call: &Call<'_>) -> Result<Value> {
    let divisor = if a.iter().any(|it| int_arg(it) == 0) { 0 } else { int_arg(&greatest_common_divisor(a, call)?) };
    let multiple = if divisor == 0 {
        Some(0)
    } else {
        (int_arg(&a[0]) / divisor).checked_mul(int_arg(&a[1])).and_then(i64::checked_abs)
    };
    if *call.result == Type::Int4 {
        let narrow = multiple.and_then(|multiple| i32::try_from(multiple).ok());
        return narrow.map(Value::Int4).ok_or_else(|| overflow_error("integer"));
    }
    multiple.map(Value::Int8).ok_or_else(|| overflow_error("bigint"))
}

/// The largest argument accepted by `factorial`. PostgreSQL accepts up to 32177.
const FACTORIAL_ARGUMENT_MAX: i64 = 10_000;

fn factorial(a: &[Value], _: &Call<'_>) -> Result<Value> {
    let error = |message: &str| Err(SqlError::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, message));
    match int_arg(&a[0]) {
        ..0 => error("factorial of a negative number is undefined"),
        number if number > FACTORIAL_ARGUMENT_MAX => error("value overflows numeric format"),
        number => {
            let product = (2..=number).fold(num_bigint::BigInt::from(1), |product, factor| product * factor);
            Ok(Value::Numeric(Numeric::new(product, 0)?))
        }
    }
}

fn pi(_: &[Value], _: &Call<'_>) -> Result<Value> {
    Ok(Value::Float8(std::f64::consts::PI))
}

fn arc_tangent_2(a: &[Value], _: &Call<'_>) -> Result<Value> {
    Ok(Value::Float8(float_arg(&a[0]).atan2(float_arg(&a[1]))))
}

fn bucket_error(message: &str) -> SqlError {
    SqlError::new(SqlState::INVALID_ARGUMENT_FOR_WIDTH_BUCKET_FUNCTION, message)
}

/// Returns the 1-based result of `width_bucket`: 0 below the range, and `count + 1` above it.
fn bucket_number(before: bool, behind: bool, within: i64, count: i64) -> Result<Value> {
    let bucket = match () {
        () if before => 0,
        () if behind => count + 1,
        // Clamp the bucket index, so that rounding cannot push an in-range value out of the last bucket.
        () => within.clamp(0, count - 1) + 1,
    };
    i32::try_from(bucket).map(Value::Int4).map_err(|_| overflow_error("integer"))
}

fn width_bucket(a: &[Value], _: &Call<'_>) -> Result<Value> {
    let (value, low, high, count) = (float_arg(&a[0]), float_arg(&a[1]), float_arg(&a[2]), int_arg(&a[3]));
    if count <= 0 {
        return Err(bucket_error("count must be greater than zero"));
    }
    if value.is_nan() || low.is_nan() || high.is_nan() {
        return Err(bucket_error("operand, lower bound, and upper bound cannot be NaN"));
    }
    if low.is_infinite() || high.is_infinite() {
        return Err(bucket_error("lower and upper bounds must be finite"));
    }
    if low == high {
        return Err(bucket_error("lower bound cannot equal upper bound"));
    }
    let (before, behind) = if low < high { (value < low, value >= high) } else { (value > low, value <= high) };
    // Halve the value and the bounds of `width_bucket`, so that the difference of distant bounds cannot overflow.
    let part = (value / 2.0 - low / 2.0) / (high / 2.0 - low / 2.0);
    bucket_number(before, behind, (part * count as f64) as i64, count)
}

fn numeric_width_bucket(a: &[Value], _: &Call<'_>) -> Result<Value> {
    let (value, low, high, count) = (numeric_arg(&a[0]), numeric_arg(&a[1]), numeric_arg(&a[2]), int_arg(&a[3]));
    if count <= 0 {
        return Err(bucket_error("count must be greater than zero"));
    }
    if value.is_nan() || low.is_nan() || high.is_nan() {
        return Err(bucket_error("operand, lower bound, and upper bound cannot be NaN"));
    }
    if !matches!((&low, &high), (Numeric::Finite { .. }, Numeric::Finite { .. })) {
        return Err(bucket_error("lower and upper bounds must be finite"));
    }
    if low == high {
        return Err(bucket_error("lower bound cannot equal upper bound"));
    }
    let (before, behind) = if low < high { (value < low, value >= high) } else { (value > low, value <= high) };
    if before || behind {
        return bucket_number(before, behind, 0, count);
    }
    let (way, whole) = (value.subtract(&low)?.multiply(&Numeric::from(count))?, high.subtract(&low)?);
    let within = way.subtract(&way.remainder(&whole)?)?.divide(&whole)?.to_i64().unwrap_or(0);
    bucket_number(false, false, within, count)
}

fn scale_of(number: &Numeric) -> Value {
    match number {
        Numeric::Finite { scale, .. } => Value::Int4(*scale as i32),
        _ => Value::Null,
    }
}

fn scale(a: &[Value], _: &Call<'_>) -> Result<Value> {
    Ok(scale_of(&numeric_arg(&a[0])))
}

fn min_scale(a: &[Value], _: &Call<'_>) -> Result<Value> {
    Ok(scale_of(&numeric_arg(&a[0]).without_trailing_zeros(0)))
}

fn trim_scale(a: &[Value], _: &Call<'_>) -> Result<Value> {
    Ok(Value::Numeric(numeric_arg(&a[0]).without_trailing_zeros(0)))
}

/// Applies `f` after checking that the argument is NaN or in the domain given by `inside`.
fn apply_in_domain(a: &[Value], inside: fn(f64) -> bool, f: fn(f64) -> f64) -> Result<Value> {
    let value = float_arg(&a[0]);
    if !value.is_nan() && !inside(value) {
        return Err(SqlError::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, "input is out of range"));
    }
    float_function(a, f)
}

fn apply_trig_function(a: &[Value], f: fn(f64) -> f64) -> Result<Value> {
    apply_in_domain(a, f64::is_finite, f)
}

/// Implements `gcd` for decimals with Euclid's algorithm. The result has the larger of their scales.
fn numeric_gcd(a: &[Value], call: &Call<'_>) -> Result<Value> {
    let (mut x, mut y) = (numeric_arg(&a[0]).abs(), numeric_arg(&a[1]).abs());
    if !matches!((&x, &y), (Numeric::Finite { .. }, Numeric::Finite { .. })) {
        return Ok(Value::Numeric(Numeric::NaN));
    }
    let scale = x.scale().max(y.scale());
    while y.signum() != 0 {
        call.context.check_cancel()?;
        (x, y) = (y.clone(), x.remainder(&y)?);
    }
    x.round(scale as i32).map(Value::Numeric)
}

fn numeric_lcm(a: &[Value], call: &Call<'_>) -> Result<Value> {
    let divisor = numeric_arg(&numeric_gcd(a, call)?);
    if divisor.is_nan() || divisor.signum() == 0 {
        return Ok(Value::Numeric(divisor));
    }
    let factor = numeric_arg(&a[0]).divide(&divisor)?.round(0)?;
    factor.multiply(&numeric_arg(&a[1]))?.abs().round(divisor.scale() as i32).map(Value::Numeric)
}

pub(super) const VERSION_6_FUNCTIONS: &[Entry] = &[
    Entry::scalar("gcd", "numeric numeric", "numeric", numeric_gcd),
    Entry::scalar("lcm", "numeric numeric", "numeric", numeric_lcm),
];

/// Operators that are aliases of mathematical functions.
pub(super) const OPERATORS: &[Entry] = &[
    Entry::scalar("^", "float8 float8", "float8", power),
    Entry::scalar("^", "numeric numeric", "numeric", numeric_power),
    Entry::scalar("@", "int2", "int2", absolute),
    Entry::scalar("@", "int4", "int4", absolute),
    Entry::scalar("@", "int8", "int8", absolute),
    Entry::scalar("@", "float4", "float4", absolute),
    Entry::scalar("@", "float8", "float8", absolute),
    Entry::scalar("@", "numeric", "numeric", absolute),
    Entry::scalar("|/", "float8", "float8", square_root),
    Entry::scalar("||/", "float8", "float8", |a, _| float_function(a, f64::cbrt)),
];

pub(super) const FUNCTIONS: &[Entry] = &[
    Entry::scalar("abs", "int2", "int2", absolute),
    Entry::scalar("abs", "int4", "int4", absolute),
    Entry::scalar("abs", "int8", "int8", absolute),
    Entry::scalar("abs", "float4", "float4", absolute),
    Entry::scalar("abs", "float8", "float8", absolute),
    Entry::scalar("abs", "numeric", "numeric", absolute),
    Entry::scalar("ceil", "float8", "float8", |a, _| float_function(a, f64::ceil)),
    Entry::scalar("ceil", "numeric", "numeric", |a, _| numeric_function(a, Numeric::ceil)),
    Entry::scalar("ceiling", "float8", "float8", |a, _| float_function(a, f64::ceil)),
    Entry::scalar("ceiling", "numeric", "numeric", |a, _| numeric_function(a, Numeric::ceil)),
    Entry::scalar("floor", "float8", "float8", |a, _| float_function(a, f64::floor)),
    Entry::scalar("floor", "numeric", "numeric", |a, _| numeric_function(a, Numeric::floor)),
    Entry::scalar("round", "float8", "float8", |a, _| float_function(a, f64::round_ties_even)),
    Entry::scalar("round", "numeric", "numeric", |a, _| numeric_function(a, |number| number.round(0))),
    Entry::scalar("round", "numeric int4", "numeric", round_to_places),
    Entry::scalar("trunc", "float8", "float8", |a, _| float_function(a, f64::trunc)),
    Entry::scalar("trunc", "numeric", "numeric", |a, _| numeric_function(a, |number| number.truncate(0))),
    Entry::scalar("trunc", "numeric int4", "numeric", truncate_to_places),
    Entry::scalar("sign", "float8", "float8", |a, _| {
        float_function(a, |value| if value == 0.0 || value.is_nan() { 0.0 } else { value.signum() })
    }),
    Entry::scalar("sign", "numeric", "numeric", |a, _| numeric_function(a, numeric_sign)),
    Entry::scalar("mod", "int2 int2", "int2", int2_remainder),
    Entry::scalar("mod", "int4 int4", "int4", int4_remainder),
    Entry::scalar("mod", "int8 int8", "int8", int8_remainder),
    Entry::scalar("mod", "numeric numeric", "numeric", numeric_remainder),
    Entry::scalar("div", "numeric numeric", "numeric", integer_division),
    Entry::scalar("gcd", "int4 int4", "int4", greatest_common_divisor),
    Entry::scalar("gcd", "int8 int8", "int8", greatest_common_divisor),
    Entry::scalar("lcm", "int4 int4", "int4", least_common_multiple),
    Entry::scalar("lcm", "int8 int8", "int8", least_common_multiple),
    Entry::scalar("factorial", "int8", "numeric", factorial),
    Entry::scalar("power", "float8 float8", "float8", power),
    Entry::scalar("power", "numeric numeric", "numeric", numeric_power),
    Entry::scalar("pow", "float8 float8", "float8", power),
    Entry::scalar("pow", "numeric numeric", "numeric", numeric_power),
    Entry::scalar("sqrt", "float8", "float8", square_root),
    Entry::scalar("sqrt", "numeric", "numeric", |a, _| numeric_function(a, Numeric::sqrt)),
    Entry::scalar("cbrt", "float8", "float8", |a, _| float_function(a, f64::cbrt)),
    Entry::scalar("exp", "float8", "float8", exponential),
    Entry::scalar("exp", "numeric", "numeric", |a, _| numeric_function(a, decimal::exponential)),
    Entry::scalar("ln", "float8", "float8", logarithm),
    Entry::scalar("ln", "numeric", "numeric", |a, _| numeric_function(a, decimal::natural_logarithm)),
    Entry::scalar("log", "float8", "float8", logarithm_10),
    Entry::scalar("log", "numeric", "numeric", |a, _| numeric_function(a, decimal_logarithm)),
    Entry::scalar("log", "numeric numeric", "numeric", numeric_logarithm_base),
    Entry::scalar("log10", "float8", "float8", logarithm_10),
    Entry::scalar("log10", "numeric", "numeric", |a, _| numeric_function(a, decimal_logarithm)),
    Entry::scalar("pi", "", "float8", pi),
    Entry::scalar("degrees", "float8", "float8", |a, _| convert_angle(a, |angle| angle / 1f64.to_radians())),
    Entry::scalar("radians", "float8", "float8", |a, _| convert_angle(a, f64::to_radians)),
    Entry::scalar("sin", "float8", "float8", |a, _| apply_trig_function(a, f64::sin)),
    Entry::scalar("cos", "float8", "float8", |a, _| apply_trig_function(a, f64::cos)),
    Entry::scalar("tan", "float8", "float8", |a, _| apply_trig_function(a, f64::tan)),
    Entry::scalar("cot", "float8", "float8", |a, _| apply_trig_function(a, |x| x.tan().recip())),
    Entry::scalar("sinh", "float8", "float8", |a, _| float_function(a, f64::sinh)),
    Entry::scalar("cosh", "float8", "float8", |a, _| float_function(a, f64::cosh)),
    Entry::scalar("tanh", "float8", "float8", |a, _| float_function(a, f64::tanh)),
    Entry::scalar("asinh", "float8", "float8", |a, _| float_function(a, asinh)),
    Entry::scalar("acosh", "float8", "float8", |a, _| apply_in_domain(a, |x| x >= 1.0, acosh)),
    Entry::scalar("atanh", "float8", "float8", |a, _| apply_in_domain(a, |x| x.abs() <= 1.0, atanh)),
    Entry::scalar("asin", "float8", "float8", |a, _| apply_in_domain(a, |x| x.abs() <= 1.0, f64::asin)),
    Entry::scalar("acos", "float8", "float8", |a, _| apply_in_domain(a, |x| x.abs() <= 1.0, f64::acos)),
    Entry::scalar("atan", "float8", "float8", |a, _| float_function(a, f64::atan)),
    Entry::scalar("atan2", "float8 float8", "float8", arc_tangent_2),
    Entry::scalar("width_bucket", "float8 float8 float8 int4", "int4", width_bucket),
    Entry::scalar("width_bucket", "numeric numeric numeric int4", "int4", numeric_width_bucket),
    Entry::scalar("scale", "numeric", "int4", scale),
    Entry::scalar("min_scale", "numeric", "int4", min_scale),
    Entry::scalar("trim_scale", "numeric", "numeric", trim_scale),
    Entry::scalar("random", "", "float8", super::random::random).volatile(),
];
