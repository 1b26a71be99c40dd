//! Exponentials and logarithms of decimals, computed in fixed-point integers with guard digits.
//!
//! PostgreSQL gives transcendental results at least 16 significant digits, and at least the argument's scale. As in
//! PostgreSQL, the scale is chosen from a floating-point estimate. All returned digits are correct.

use num_bigint::{BigInt, Sign};

use super::arguments::division_by_zero;
use crate::context::EvalContext;
use crate::datum::Numeric;
use crate::error::{Result, SqlError, SqlState};

/// Extra digits computed beyond the result's scale.
const GUARD_DIGITS: u32 = 30;
/// The largest magnitude of an argument to `exp`. Beyond it, the result overflows or rounds to zero.
const EXP_ARGUMENT_MAX: f64 = 6_000.0;

fn power_of_ten(exponent: u32) -> BigInt {
    BigInt::from(10u8).pow(exponent)
}

/// Converts a decimal to a fixed-point integer with `digits` fractional digits.
fn to_fixed_point(number: &Numeric, digits: u32) -> BigInt {
    match number {
        Numeric::Finite { digits: value, scale } if *scale <= digits => value * power_of_ten(digits - scale),
        Numeric::Finite { digits: value, scale } => value / power_of_ten(scale - digits),
        _ => BigInt::ZERO,
    }
}

fn overflow_error() -> SqlError {
    SqlError::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, "value overflows numeric format")
}

/// Computes `exp(x)` in fixed point with `digits` fractional digits: halves `x` until it is small, sums the Taylor
/// series, and squares the result back.
fn exp_fixed_point(x: &BigInt, digits: u32) -> BigInt {
    let one = power_of_ten(digits);
    let mut halvings = 0u32;
    let mut small = x.clone();
    while small.magnitude() * 1000u32 > *one.magnitude() {
        small /= 2;
        halvings += 1;
    }
    // Each squaring doubles the error, so use extra digits in proportion to the number of halvings.
    let extra = halvings / 3 + 2;
    let (scale, unit) = (power_of_ten(digits + extra), power_of_ten(extra));
    let small = (x * &unit) >> halvings;
    let mut sum = scale.clone();
    let mut term = scale.clone();
    let mut n = 1u32;
    loop {
        term = (&term * &small) / (&scale * n);
        if term.sign() == Sign::NoSign || term == BigInt::from(-1) {
            break;
        }
        sum += &term;
        n += 1;
    }
    for _ in 0..halvings {
        sum = (&sum * &sum) / &scale;
    }
    sum / unit
}

/// Computes `ln(x)` for a positive fixed-point `x` with `digits` fractional digits: takes square roots until `x` is
/// near 1, then sums a series.
fn ln_fixed_point(x: &BigInt, digits: u32) -> BigInt {
    let one = power_of_ten(digits);
    let (mut near, mut roots) = (x.clone(), 0u32);
    while &near * 10 > &one * 11 || &near * 10 < &one * 9 {
        near = (&near * &one).sqrt();
        roots += 1;
    }
    // ln(x) = 2 artanh((x - 1) / (x + 1))
    let ratio = ((&near - &one) * &one) / (&near + &one);
    let square = (&ratio * &ratio) / &one;
    let (mut sum, mut power, mut n) = (BigInt::ZERO, ratio, 1u32);
    while power.sign() != Sign::NoSign {
        sum += &power / n;
        power = (&power * &square) / &one;
        n += 2;
    }
    sum << (roots + 1)
}

/// Estimates the natural logarithm as an `f64`, even for numbers outside the range of `f64`.
fn estimate_logarithm(number: &Numeric) -> f64 {
    let text = number.abs().to_string();
    let digits: String = text.chars().filter(char::is_ascii_digit).collect();
    let leading = digits.trim_start_matches('0');
    let exponent = leading.len() as f64 - f64::from(number.scale()) - 1.0;
    let mantissa: f64 = format!("0.{}", &leading[..leading.len().min(17)]).parse().unwrap_or(1.0);
    (mantissa * 10.0).ln() + exponent * std::f64::consts::LN_10
}

fn round_to_scale(value: BigInt, digits: u32, scale: u32) -> Result<Numeric> {
    // Round the fixed-point integer before converting it, because the unrounded value may exceed the limits of a
    // `numeric`.
    let drop = power_of_ten(digits - scale);
    let half = &drop / 2;
    let away = if value.sign() == Sign::Minus { value - half } else { value + half };
    Numeric::new(away / drop, scale)
}

fn result_scale(weight: f64, least: u32) -> u32 {
    (16 - weight.clamp(-2_000.0, 2_000.0) as i64).max(i64::from(least)).clamp(0, 1_000) as u32
}

/// Returns e raised to the power `x`.
pub(super) fn exponential(x: &Numeric) -> Result<Numeric> {
    match x {
        Numeric::NegativeInfinity => return Ok(Numeric::zero()),
        Numeric::PositiveInfinity | Numeric::NaN => return Ok(x.clone()),
        Numeric::Finite { .. } => {}
    }
    let estimate = x.to_f64();
    if estimate >= EXP_ARGUMENT_MAX {
        return Err(overflow_error());
    }
    let scale = result_scale(estimate * std::f64::consts::LOG10_E, x.scale());
    if estimate <= -EXP_ARGUMENT_MAX {
        return Numeric::zero().round(scale as i32);
    }
    let digits = scale + GUARD_DIGITS + (estimate.max(0.0) * std::f64::consts::LOG10_E) as u32;
    round_to_scale(exp_fixed_point(&to_fixed_point(x, digits), digits), digits, scale)
}

fn check_positive(x: &Numeric) -> Result<()> {
    let error = |message: &str| Err(SqlError::new(SqlState::INVALID_ARGUMENT_FOR_LOG, message));
    match x.signum() {
        0 if !x.is_nan() => error("cannot take logarithm of zero"),
        -1 => error("cannot take logarithm of a negative number"),
        _ => Ok(()),
    }
}

/// Estimates the decimal exponent of a logarithm's leading digit. If the logarithm's argument is near 1, uses that
/// argument's distance from 1 in place of the logarithm.
fn logarithm_weight(estimate: f64) -> f64 {
    let distance = estimate.exp_m1().abs();
    if estimate == 0.0 {
        0.0
    } else if distance <= 0.1 + 1e-9 {
        // The small tolerances on the distance from 1 absorb floating-point error: 1.1 - 1 is slightly more than 0.1,
        // and 1.05 - 1 slightly less than 0.05.
        (distance * (1.0 + 1e-12)).log10().floor()
    } else {
        estimate.abs().log10().trunc()
    }
}

/// Computes the natural logarithm with `digits` fractional digits. Splits the argument into a mantissa between 0.1 and
/// 1 and a power of ten, so that tiny and huge arguments lose no precision.
fn ln_with_digits(x: &Numeric, digits: u32) -> BigInt {
    let Numeric::Finite { digits: value, scale } = x else { return BigInt::ZERO };
    let length = value.magnitude().to_string().len() as u32;
    let near = to_fixed_point(&Numeric::Finite { digits: value.clone(), scale: length }, digits);
    let power = i64::from(length) - i64::from(*scale);
    ln_fixed_point(&near, digits) + ln_fixed_point(&(power_of_ten(digits) * 10), digits) * power
}

/// Returns the natural logarithm.
pub(super) fn natural_logarithm(x: &Numeric) -> Result<Numeric> {
    check_positive(x)?;
    if !matches!(x, Numeric::Finite { .. }) {
        return Ok(x.clone());
    }
    let scale = result_scale(logarithm_weight(estimate_logarithm(x)), x.scale());
    let digits = scale + GUARD_DIGITS;
    round_to_scale(ln_with_digits(x, digits), digits, scale)
}

/// Returns the logarithm of `x` to the given base.
pub(super) fn logarithm_with_base(base: &Numeric, x: &Numeric) -> Result<Numeric> {
    if base.is_nan() || x.is_nan() {
        return Ok(Numeric::NaN);
    }
    check_positive(base)?;
    check_positive(x)?;
    match (base, x) {
        (Numeric::Finite { .. }, Numeric::Finite { .. }) => {}
        (Numeric::PositiveInfinity, Numeric::PositiveInfinity) => return Ok(Numeric::NaN),
        (Numeric::PositiveInfinity, _) => return Ok(Numeric::zero()),
        _ => return Ok(Numeric::PositiveInfinity),
    }
    let below = estimate_logarithm(base);
    if base == &Numeric::from(1) {
        return Err(division_by_zero());
    }
    let weight = logarithm_weight(estimate_logarithm(x)) - logarithm_weight(below);
    let scale = result_scale(weight, base.scale().max(x.scale()));
    let digits = scale + GUARD_DIGITS;
    let quotient = (ln_with_digits(x, digits) * power_of_ten(digits)).checked_div(&ln_with_digits(base, digits));
    round_to_scale(quotient.ok_or_else(overflow_error)?, digits, scale)
}

fn power_error(message: &str) -> SqlError {
    SqlError::new(SqlState::INVALID_ARGUMENT_FOR_POWER_FUNCTION, message)
}

fn small_integer(number: &Numeric) -> Option<i64> {
    number.to_i64().filter(|whole| i32::try_from(*whole).is_ok() && Numeric::from(*whole) == *number)
}

/// Raises `base` to `exponent`, by repeated multiplication if the exponent is an integer.
pub(super) fn power(base: &Numeric, exponent: &Numeric, context: &EvalContext<'_>) -> Result<Numeric> {
    if exponent.signum() == 0 && !exponent.is_nan() || base == &Numeric::from(1) {
        let finite = matches!((base, exponent), (Numeric::Finite { .. }, Numeric::Finite { .. }));
        let scale = base.scale().max(if small_integer(exponent).is_some() { 0 } else { exponent.scale() });
        return if finite { Numeric::from(1).round(result_scale(0.0, scale) as i32) } else { Ok(Numeric::from(1)) };
    }
    if base.signum() == 0 && !base.is_nan() && exponent.signum() < 0 {
        return Err(power_error("zero raised to a negative power is undefined"));
    }
    if base.signum() < 0 && matches!(exponent, Numeric::Finite { .. }) && exponent.truncate(0)? != *exponent {
        return Err(power_error("a negative number raised to a non-integer power yields a complex result"));
    }
    if !matches!((base, exponent), (Numeric::Finite { .. }, Numeric::Finite { .. })) {
        return Numeric::from_float(base.to_f64().powf(exponent.to_f64()), 15);
    }
    if base.signum() == 0 {
        return Numeric::zero().round(16.max(base.scale()) as i32);
    }
    if let Some(count) = small_integer(exponent) {
        return integer_power(base, count, 16.max(base.scale()), context);
    }
    if base.signum() < 0 {
        let magnitude = power(&base.abs(), exponent, context)?;
        let is_odd = exponent.remainder(&Numeric::from(2))?.signum() != 0;
        return Ok(if is_odd { magnitude.negate() } else { magnitude });
    }
    let estimate = exponent.to_f64() * estimate_logarithm(base);
    if estimate.is_nan() || estimate >= EXP_ARGUMENT_MAX {
        return Err(overflow_error());
    }
    let magnitude = estimate * std::f64::consts::LOG10_E;
    let scale = result_scale(magnitude, base.scale().max(exponent.scale()));
    if estimate <= -EXP_ARGUMENT_MAX {
        return Numeric::zero().round(scale as i32);
    }
    let digits = scale + GUARD_DIGITS + magnitude.max(0.0) as u32;
    let product = (ln_with_digits(base, digits) * to_fixed_point(exponent, digits)) / power_of_ten(digits);
    // Check the power for overflow again, because the earlier floating-point estimate is useless for a base that rounds
    // to 1 as an `f64`.
    if product >= power_of_ten(digits) * EXP_ARGUMENT_MAX as u32 {
        return Err(overflow_error());
    }
    round_to_scale(exp_fixed_point(&product, digits), digits, scale)
}

/// Raises a number to an integer power by repeated squaring, at only the precision needed.
fn integer_power(base: &Numeric, count: i64, scale: u32, context: &EvalContext<'_>) -> Result<Numeric> {
    let magnitude = estimate_logarithm(base) * count as f64 * std::f64::consts::LOG10_E;
    if magnitude > 131_072.0 {
        return Err(overflow_error());
    }
    if magnitude < -f64::from(scale) - 2.0 {
        return Numeric::zero().round(scale as i32);
    }
    // For a negative exponent, raise the reciprocal, which keeps the intermediate values small.
    let digits = scale + GUARD_DIGITS + magnitude.abs() as u32 + 20;
    let one = power_of_ten(digits);
    let mut square = to_fixed_point(base, digits);
    if count < 0 {
        square = (&one * &one) / square;
    }
    let (mut product, mut rest) = (one.clone(), count.unsigned_abs());
    while rest > 0 {
        context.check_cancel()?;
        if rest & 1 == 1 {
            product = (&product * &square) / &one;
        }
        rest >>= 1;
        if rest > 0 {
            square = (&square * &square) / &one;
        }
    }
    round_to_scale(product, digits, scale)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn power(base: &Numeric, exponent: &Numeric) -> Result<Numeric> {
        crate::func::testing::with_context(|context| super::power(base, exponent, context))
    }

    fn parse_numeric(text: &str) -> Numeric {
        Numeric::parse(text).unwrap().unwrap()
    }

    #[test]
    fn exp_ln_and_power_match_postgresql() {
        let exp = |text: &str| exponential(&parse_numeric(text)).unwrap().to_string();
        assert_eq!(exp("1.0"), "2.7182818284590452");
        assert_eq!(exp("-10.5"), "0.00002753644934974716");
        assert_eq!(exp("100"), "26881171418161354484126255515800135873611119");
        let ln = |text: &str| natural_logarithm(&parse_numeric(text)).unwrap().to_string();
        assert_eq!(ln("2.0"), "0.6931471805599453");
        assert_eq!(ln("0.001"), "-6.9077552789821371");
        assert_eq!(ln("1e100"), "230.25850929940457");
        let power =
            |base: &str, exponent: &str| power(&parse_numeric(base), &parse_numeric(exponent)).unwrap().to_string();
        assert_eq!(power("2.5", "2.5"), "9.8821176880261854");
        assert_eq!(power("2.0", "10"), "1024.0000000000000000");
        assert_eq!(power("2", "-2"), "0.2500000000000000");
        assert_eq!(power("-2", "3"), "-8.0000000000000000");
        assert!(self::power(&parse_numeric("10"), &parse_numeric("200000")).is_err());
    }

    #[test]
    fn negative_base_accepts_huge_integer_exponents() {
        assert_eq!(power(&parse_numeric("-1"), &parse_numeric("-1e20")).unwrap(), parse_numeric("1"));
        assert_eq!(power(&parse_numeric("-1"), &parse_numeric("100000000000000000001")).unwrap(), parse_numeric("-1"));
    }
}
