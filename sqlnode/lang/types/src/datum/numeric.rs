//! Arbitrary-precision decimals, stored as an integer and a scale, with PostgreSQL's rules for the scale of results.
//!
//! A sum has the larger scale, a product the sum of both scales, and a quotient at least 16 significant digits.
//! Rounding is half away from zero. Magnitude and scale are limited, so that an exponent in a literal cannot allocate
//! gigabytes.

use std::cmp::Ordering;
use std::fmt;

use num_bigint::{BigInt, BigUint, Sign};

use crate::error::{Result, SqlError, SqlState};

/// Maximum number of digits before the decimal point.
pub const NUMERIC_INTEGER_DIGITS_MAX: i64 = 131_072;
/// Maximum number of digits after the decimal point.
pub const NUMERIC_SCALE_MAX: u32 = 16_383;
/// Minimum number of significant digits in a quotient.
const SIGNIFICANT_DIGITS_MIN: i64 = 16;
/// Maximum number of fractional digits in a quotient or square root.
const RESULT_SCALE_MAX: i64 = 1_000;

/// An exact decimal number, an infinity or NaN. The scale affects printing only: 1.0 and 1.00 are equal.
#[derive(Debug)]
pub enum Numeric {
    /// Sorts below all other values.
    NegativeInfinity,
    /// The number `digits / 10^scale`.
    Finite {
        /// The unscaled value, as an integer.
        digits: BigInt,
        /// The number of digits after the decimal point.
        scale: u32,
    },
    /// Sorts above all finite numbers.
    PositiveInfinity,
    /// Not a number: equal to itself and above everything else.
    NaN,
}

impl Clone for Numeric {
    /// Other large values are shared, but digits are copied, so any loop that repeats a value needs this checkpoint.
    #[inline]
    fn clone(&self) -> Self {
        match self {
            Numeric::Finite { digits, scale } => {
                if digits.bits() > u64::from(u128::BITS) {
                    rockpool_budget::checkpoint();
                }
                Numeric::Finite { digits: digits.clone(), scale: *scale }
            }
            Numeric::NegativeInfinity => Numeric::NegativeInfinity,
            Numeric::PositiveInfinity => Numeric::PositiveInfinity,
            Numeric::NaN => Numeric::NaN,
        }
    }
}

use Numeric::{Finite, NaN, NegativeInfinity, PositiveInfinity};

pub(crate) fn power_of_ten(exponent: u32) -> BigInt {
    10u64.checked_pow(exponent).map_or_else(|| BigInt::from(10u8).pow(exponent), BigInt::from)
}

/// Returns two numbers' digits at a common scale, and that scale, if they fit machine integers. A `BigInt` of one word
/// is stored inline, so arithmetic on these allocates nothing.
#[inline]
fn align_small(a: &Numeric, b: &Numeric) -> Option<(i64, i64, u32)> {
    let ((a, s), (b, t)) = (a.as_small()?, b.as_small()?);
    Some(match s.cmp(&t) {
        Ordering::Equal => (a, b, s),
        Ordering::Less => (a.checked_mul(10i64.checked_pow(t - s)?)?, b, t),
        Ordering::Greater => (a, b.checked_mul(10i64.checked_pow(s - t)?)?, s),
    })
}

/// Returns `dividend / divisor`, rounded half away from zero.
fn divide_rounded(dividend: &BigInt, divisor: &BigInt) -> BigInt {
    let quotient = dividend / divisor;
    let rest = dividend - &quotient * divisor;
    if (rest.magnitude() * 2u8) >= *divisor.magnitude() {
        let away: i8 = if (dividend.sign() == Sign::Minus) == (divisor.sign() == Sign::Minus) { 1 } else { -1 };
        quotient + away
    } else {
        quotient
    }
}

fn overflow_error() -> SqlError {
    SqlError::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, "value overflows numeric format")
}

fn decimal_digit_count(value: &BigUint) -> i64 {
    if let Ok(small) = u64::try_from(value) {
        return i64::from(small.checked_ilog10().unwrap_or(0)) + 1;
    }
    // The logarithmic estimate of the digit count is exact or one too small.
    let estimate = ((value.bits() - 1) as f64 * std::f64::consts::LOG10_2) as u32;
    let bound = BigUint::from(10u8).pow(estimate + 1);
    i64::from(estimate) + if *value >= bound { 2 } else { 1 }
}

impl Numeric {
    /// Returns the approximate memory used by the digits.
    #[inline]
    pub fn memory_bytes(&self) -> usize {
        match self {
            Numeric::Finite { digits, .. } => 32 + (digits.bits() / 8) as usize,
            _ => 0,
        }
    }

    /// Creates a finite number. Rounds an excessive scale, and fails on an excessive magnitude.
    #[inline]
    pub fn new(digits: BigInt, scale: u32) -> Result<Numeric> {
        if scale > NUMERIC_SCALE_MAX {
            return Finite { digits, scale }.round(NUMERIC_SCALE_MAX as i32);
        }
        // Counting digits is slow, and each takes more than three bits.
        let may_overflow = digits.bits() > 3 * NUMERIC_INTEGER_DIGITS_MAX as u64;
        if may_overflow && decimal_digit_count(digits.magnitude()) - i64::from(scale) > NUMERIC_INTEGER_DIGITS_MAX {
            return Err(overflow_error());
        }
        Ok(Finite { digits, scale })
    }

    pub fn zero() -> Numeric {
        Numeric::from(0i64)
    }

    /// Parses a `numeric` literal. Returns `None` if the text is not a number, and an error if it is too large.
    pub fn parse(text: &str) -> Result<Option<Numeric>> {
        let text = text.trim_matches(|c: char| c.is_ascii_whitespace());
        let (negative, body) = match text.as_bytes().first() {
            Some(b'-') => (true, &text[1..]),
            Some(b'+') => (false, &text[1..]),
            _ => (false, text),
        };
        if text.eq_ignore_ascii_case("nan") {
            return Ok(Some(NaN));
        }
        if body.eq_ignore_ascii_case("inf") || body.eq_ignore_ascii_case("infinity") {
            return Ok(Some(if negative { NegativeInfinity } else { PositiveInfinity }));
        }
        let (mantissa, exponent) = match body.find(['e', 'E']) {
            Some(at) => (&body[..at], Some(&body[at + 1..])),
            None => (body, None),
        };
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        if whole.is_empty() && fraction.is_empty()
            || !(whole.bytes().chain(fraction.bytes())).all(|b| b.is_ascii_digit())
        {
            return Ok(None);
        }
        let exponent: i64 = match exponent {
            None => 0,
            Some(text) => {
                let digits = text.strip_prefix(['+', '-']).unwrap_or(text);
                if digits.is_empty() || !digits.bytes().all(|b| b.is_ascii_digit()) {
                    return Ok(None);
                }
                match text.parse::<i32>() {
                    Ok(exponent) if exponent.unsigned_abs() <= 200_000 => i64::from(exponent),
                    _ => return Err(overflow_error()),
                }
            }
        };
        // Check the number of digits before parsing them, because parsing takes time quadratic in that number.
        let whole = whole.trim_start_matches('0');
        let scale = fraction.len() as i64 - exponent;
        if whole.len() as i64 > NUMERIC_INTEGER_DIGITS_MAX || scale > i64::from(NUMERIC_SCALE_MAX) {
            return Err(overflow_error());
        }
        let append = |high: u64, digit: u8| high.checked_mul(10)?.checked_add(u64::from(digit - b'0'));
        let magnitude = match whole.bytes().chain(fraction.bytes()).try_fold(0, append) {
            Some(small) => BigInt::from(small),
            None => BigInt::parse_bytes([whole, fraction].concat().as_bytes(), 10).unwrap_or_default(),
        };
        let digits = if negative { -magnitude } else { magnitude };
        let number = if scale < 0 {
            Numeric::new(digits * power_of_ten(scale.unsigned_abs() as u32), 0)?
        } else {
            Numeric::new(digits, u32::try_from(scale).map_err(|_| overflow_error())?)?
        };
        Ok(Some(number))
    }

    pub fn is_nan(&self) -> bool {
        matches!(self, NaN)
    }

    /// Returns the sign as -1, 0 or 1. NaN gives 0.
    pub fn signum(&self) -> i32 {
        match self {
            NegativeInfinity => -1,
            PositiveInfinity => 1,
            NaN => 0,
            Finite { digits, .. } => match digits.sign() {
                Sign::Minus => -1,
                Sign::NoSign => 0,
                Sign::Plus => 1,
            },
        }
    }

    /// Returns the number of digits after the decimal point.
    pub fn scale(&self) -> u32 {
        match self {
            Finite { scale, .. } => *scale,
            _ => 0,
        }
    }

    #[inline]
    fn as_small(&self) -> Option<(i64, u32)> {
        let Finite { digits, scale } = self else { return None };
        Some((i64::try_from(digits).ok()?, *scale))
    }

    fn align_scales(a: (&BigInt, u32), b: (&BigInt, u32)) -> (BigInt, BigInt, u32) {
        let scale = a.1.max(b.1);
        (a.0 * power_of_ten(scale - a.1), b.0 * power_of_ten(scale - b.1), scale)
    }

    pub fn add(&self, other: &Numeric) -> Result<Numeric> {
        if let Some((a, b, scale)) = align_small(self, other)
            && let Some(sum) = a.checked_add(b)
        {
            return Numeric::new(BigInt::from(sum), scale);
        }
        match (self, other) {
            (Finite { digits: a, scale: s }, Finite { digits: b, scale: t }) if s == t => Numeric::new(a + b, *s),
            (Finite { digits: a, scale: s }, Finite { digits: b, scale: t }) => {
                let (a, b, scale) = Self::align_scales((a, *s), (b, *t));
                Numeric::new(a + b, scale)
            }
            (NaN, _) | (_, NaN) => Ok(NaN),
            (PositiveInfinity, NegativeInfinity) | (NegativeInfinity, PositiveInfinity) => Ok(NaN),
            (Finite { .. }, infinite) | (infinite, _) => Ok(infinite.clone()),
        }
    }

    pub fn negate(&self) -> Numeric {
        match self {
            NegativeInfinity => PositiveInfinity,
            PositiveInfinity => NegativeInfinity,
            NaN => NaN,
            Finite { digits, scale } => Finite { digits: -digits, scale: *scale },
        }
    }

    pub fn abs(&self) -> Numeric {
        if self.signum() < 0 { self.negate() } else { self.clone() }
    }

    pub fn subtract(&self, other: &Numeric) -> Result<Numeric> {
        if let Some((a, b, scale)) = align_small(self, other)
            && let Some(difference) = a.checked_sub(b)
        {
            return Numeric::new(BigInt::from(difference), scale);
        }
        self.add(&other.negate())
    }

    pub fn multiply(&self, other: &Numeric) -> Result<Numeric> {
        if let (Some((a, s)), Some((b, t))) = (self.as_small(), other.as_small())
            && let Some(product) = a.checked_mul(b)
        {
            return Numeric::new(BigInt::from(product), s + t);
        }
        match (self, other) {
            (Finite { digits: a, scale: s }, Finite { digits: b, scale: t }) => Numeric::new(a * b, s + t),
            (NaN, _) | (_, NaN) => Ok(NaN),
            (a, b) => Ok(match a.signum() * b.signum() {
                0 => NaN,
                1 => PositiveInfinity,
                _ => NegativeInfinity,
            }),
        }
    }

    /// Returns the weight and value of the leading base-10,000 digit, which PostgreSQL uses to choose a result's scale.
    fn leading_base_10000_digit(digits: &BigInt, scale: u32) -> (i64, u32) {
        if digits.sign() == Sign::NoSign {
            return (0, 0);
        }
        let count = decimal_digit_count(digits.magnitude());
        let weight = (count - 1 - i64::from(scale)).div_euclid(4);
        let shift = i64::from(scale) + weight * 4;
        let first = if shift >= 0 {
            digits.magnitude() / BigUint::from(10u8).pow(shift as u32)
        } else {
            digits.magnitude() * BigUint::from(10u8).pow(shift.unsigned_abs() as u32)
        };
        (weight, u32::try_from(first).unwrap_or(u32::MAX))
    }

    /// Divides, choosing the result's scale as PostgreSQL does.
    pub fn divide(&self, other: &Numeric) -> Result<Numeric> {
        match (self, other) {
            (NaN, _) | (_, NaN) => Ok(NaN),
            (_, zero) if zero.signum() == 0 => Err(division_by_zero()),
            (Finite { digits: a, scale: s }, Finite { digits: b, scale: t }) => {
                let ((weight_a, first_a), (weight_b, first_b)) =
                    (Self::leading_base_10000_digit(a, *s), Self::leading_base_10000_digit(b, *t));
                let weight = weight_a - weight_b - i64::from(first_a <= first_b);
                let scale = (SIGNIFICANT_DIGITS_MIN - weight * 4)
                    .max(i64::from(*s))
                    .max(i64::from(*t))
                    .clamp(0, RESULT_SCALE_MAX);
                let shift = scale + i64::from(*t) - i64::from(*s);
                let digits = if shift >= 0 {
                    divide_rounded(&(a * power_of_ten(shift as u32)), b)
                } else {
                    divide_rounded(a, &(b * power_of_ten(shift.unsigned_abs() as u32)))
                };
                Numeric::new(digits, scale as u32)
            }
            (Finite { .. }, _) => Ok(Numeric::zero()),
            (_, Finite { .. }) => Ok(if self.signum() == other.signum() { PositiveInfinity } else { NegativeInfinity }),
            _ => Ok(NaN),
        }
    }

    /// Returns the remainder, which has the dividend's sign.
    pub fn remainder(&self, other: &Numeric) -> Result<Numeric> {
        match (self, other) {
            (NaN, _) | (_, NaN) => Ok(NaN),
            (_, zero) if zero.signum() == 0 => Err(division_by_zero()),
            (Finite { digits: a, scale: s }, Finite { digits: b, scale: t }) => {
                let (a, b, scale) = Self::align_scales((a, *s), (b, *t));
                Numeric::new(a % b, scale)
            }
            (Finite { .. }, _) => Ok(self.clone()),
            _ => Ok(NaN),
        }
    }

    /// Rounds half away from zero to `places` decimal places. A negative count rounds to the left of the point.
    pub fn round(&self, places: i32) -> Result<Numeric> {
        self.rescale(places, divide_rounded)
    }

    /// Truncates toward zero to `places` decimal places.
    pub fn truncate(&self, places: i32) -> Result<Numeric> {
        self.rescale(places, |a, b| a / b)
    }

    fn rescale(&self, places: i32, divide: fn(&BigInt, &BigInt) -> BigInt) -> Result<Numeric> {
        let Finite { digits, scale } = self else { return Ok(self.clone()) };
        let places = places.clamp(-(NUMERIC_INTEGER_DIGITS_MAX as i32), NUMERIC_SCALE_MAX as i32);
        let drop = i64::from(*scale) - i64::from(places);
        if drop == 0 {
            return Numeric::new(digits.clone(), *scale);
        }
        if drop < 0 {
            return Numeric::new(digits * power_of_ten(drop.unsigned_abs() as u32), places as u32);
        }
        let cut = divide(digits, &power_of_ten(drop as u32));
        if places < 0 {
            Numeric::new(cut * power_of_ten(places.unsigned_abs()), 0)
        } else {
            Numeric::new(cut, places as u32)
        }
    }

    /// Rounds down to an integer.
    pub fn floor(&self) -> Result<Numeric> {
        let cut = self.truncate(0)?;
        if self.signum() < 0 && cut != *self { cut.subtract(&Numeric::from(1i64)) } else { Ok(cut) }
    }

    /// Rounds up to an integer.
    pub fn ceil(&self) -> Result<Numeric> {
        Ok(self.negate().floor()?.negate())
    }

    /// Returns the square root, choosing its scale as PostgreSQL does.
    pub fn sqrt(&self) -> Result<Numeric> {
        let Finite { digits, scale } = self else { return self.sqrt_to(0) };
        let (weight, _) = Self::leading_base_10000_digit(digits, *scale);
        let scale = (SIGNIFICANT_DIGITS_MIN - ((weight + 1) * 2 - 1)).max(i64::from(*scale)).clamp(0, RESULT_SCALE_MAX);
        self.sqrt_to(scale as u32)
    }

    /// Returns the square root with `result_scale` decimal places.
    pub fn sqrt_to(&self, result_scale: u32) -> Result<Numeric> {
        if self.signum() < 0 {
            return Err(SqlError::new(
                SqlState::INVALID_ARGUMENT_FOR_POWER_FUNCTION,
                "cannot take square root of a negative number",
            ));
        }
        let Finite { digits, scale } = self else { return Ok(self.clone()) };
        // Compute one extra digit for correct rounding.
        let shift = 2 * (result_scale + 1);
        let scaled =
            if shift >= *scale { digits * power_of_ten(shift - scale) } else { digits / power_of_ten(scale - shift) };
        Numeric::new(scaled.sqrt(), result_scale + 1)?.round(result_scale as i32)
    }

    /// Rounds the number to `numeric(precision, scale)`, and fails if it overflows.
    pub fn fit(&self, precision: u16, scale: i16) -> Result<Numeric> {
        let error = || {
            let bound = i32::from(precision) - i32::from(scale);
            let bound = if bound == 0 { "1".to_string() } else { format!("10^{bound}") };
            SqlError::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, "numeric field overflow").with_detail(format!(
                "A field with precision {precision}, scale {scale} must round to an absolute value less than {bound}."
            ))
        };
        match self {
            Finite { .. } => {
                let fitted = self.round(i32::from(scale))?;
                let Finite { digits, scale: have } = &fitted else { return Ok(fitted) };
                let integers = if digits.sign() == Sign::NoSign {
                    0
                } else {
                    decimal_digit_count(digits.magnitude()) - i64::from(*have)
                };
                if integers > i64::from(precision) - i64::from(scale) { Err(error()) } else { Ok(fitted) }
            }
            NaN => Ok(NaN),
            _ => Err(error()),
        }
    }

    /// Rounds to the nearest integer, or returns `None` if that does not fit in 64 bits.
    pub fn to_i64(&self) -> Option<i64> {
        match self.round(0).ok()? {
            Finite { digits, .. } => i64::try_from(digits).ok(),
            _ => None,
        }
    }

    /// Converts to the nearest `f64`.
    pub fn to_f64(&self) -> f64 {
        match self {
            NaN => f64::NAN,
            PositiveInfinity => f64::INFINITY,
            NegativeInfinity => f64::NEG_INFINITY,
            finite => finite.to_string().parse().unwrap_or(f64::NAN),
        }
    }

    /// Converts a float, rounded to `significant` digits (15 for float8, 6 for float4).
    pub fn from_float(value: f64, significant: usize) -> Result<Numeric> {
        if value.is_nan() {
            return Ok(NaN);
        }
        if value.is_infinite() {
            return Ok(if value > 0.0 { PositiveInfinity } else { NegativeInfinity });
        }
        let text = format!("{value:.*e}", significant.saturating_sub(1));
        let number = Numeric::parse(&text)?.unwrap_or_else(Numeric::zero);
        Ok(number.without_trailing_zeros(0))
    }

    /// Removes trailing zeros from the fraction, down to a minimum scale of `least`.
    pub fn without_trailing_zeros(&self, least: u32) -> Numeric {
        let Finite { digits, scale } = self else { return self.clone() };
        let (mut digits, mut scale) = (digits.clone(), *scale);
        if digits.sign() == Sign::NoSign {
            return Finite { digits, scale: least };
        }
        // Each division takes time proportional to the number's length, so remove many zeros at once first.
        for zeros in [18, 1] {
            while scale >= least.saturating_add(zeros) && (&digits % 10u64.pow(zeros)).sign() == Sign::NoSign {
                digits /= 10u64.pow(zeros);
                scale -= zeros;
            }
        }
        Finite { digits, scale }
    }

    /// Orders the variants: negative infinity, finite numbers, positive infinity, NaN.
    fn variant_sort_rank(&self) -> u8 {
        match self {
            NegativeInfinity => 0,
            Finite { .. } => 1,
            PositiveInfinity => 2,
            NaN => 3,
        }
    }
}

fn division_by_zero() -> SqlError {
    SqlError::new(SqlState::DIVISION_BY_ZERO, "division by zero")
}

impl From<i64> for Numeric {
    fn from(value: i64) -> Self {
        Finite { digits: BigInt::from(value), scale: 0 }
    }
}

impl PartialEq for Numeric {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other) == Ordering::Equal
    }
}

impl Eq for Numeric {}

impl PartialOrd for Numeric {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Numeric {
    fn cmp(&self, other: &Self) -> Ordering {
        if let Some((a, b, _)) = align_small(self, other) {
            return a.cmp(&b);
        }
        match (self, other) {
            (Finite { digits: a, scale: s }, Finite { digits: b, scale: t }) if s == t => a.cmp(b),
            (Finite { digits: a, scale: s }, Finite { digits: b, scale: t }) => {
                let (a, b, _) = Self::align_scales((a, *s), (b, *t));
                a.cmp(&b)
            }
            _ => self.variant_sort_rank().cmp(&other.variant_sort_rank()),
        }
    }
}

impl fmt::Display for Numeric {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            NaN => f.write_str("NaN"),
            PositiveInfinity => f.write_str("Infinity"),
            NegativeInfinity => f.write_str("-Infinity"),
            Finite { digits, scale } => {
                let scale = *scale as usize;
                let text = digits.magnitude().to_string();
                if digits.sign() == Sign::Minus {
                    f.write_str("-")?;
                }
                if scale == 0 {
                    return f.write_str(&text);
                }
                let padded = format!("{text:0>width$}", width = scale + 1);
                let (whole, fraction) = padded.split_at(padded.len() - scale);
                write!(f, "{whole}.{fraction}")
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse_numeric(text: &str) -> Numeric {
        Numeric::parse(text).unwrap().unwrap()
    }

    #[test]
    fn numbers_print_with_their_scale() {
        for (input, printed) in [
            ("1.50", "1.50"),
            ("-0.001", "-0.001"),
            ("1e3", "1000"),
            ("1.5e-3", "0.0015"),
            (".5", "0.5"),
            ("nan", "NaN"),
        ] {
            assert_eq!(parse_numeric(input).to_string(), printed);
        }
        for bad in ["", ".", "1.2.3", "1e", "0x1", "--1"] {
            assert!(Numeric::parse(bad).unwrap().is_none(), "{bad}");
        }
        assert!(Numeric::parse("1e131073").is_err());
    }

    #[test]
    fn result_scale_matches_postgresql() {
        let quotient = |a: &str, b: &str| parse_numeric(a).divide(&parse_numeric(b)).unwrap().to_string();
        assert_eq!(quotient("3", "2"), "1.5000000000000000");
        assert_eq!(quotient("1", "3"), "0.33333333333333333333");
        assert_eq!(quotient("10", "4"), "2.5000000000000000");
        assert_eq!(quotient("1000000", "7"), "142857.142857142857");
        assert_eq!(parse_numeric("2").sqrt().unwrap().to_string(), "1.414213562373095");
        assert_eq!(parse_numeric("1.10").multiply(&parse_numeric("2.2")).unwrap().to_string(), "2.420");
        assert_eq!(parse_numeric("7.5").remainder(&parse_numeric("-2")).unwrap().to_string(), "1.5");
    }

    #[test]
    fn rounding_goes_away_from_zero() {
        let round = |text: &str, places| parse_numeric(text).round(places).unwrap().to_string();
        assert_eq!(round("2.5", 0), "3");
        assert_eq!(round("-2.5", 0), "-3");
        assert_eq!(round("1234.5", -2), "1200");
        assert_eq!(round("1.005", 2), "1.01");
        assert_eq!(parse_numeric("-1.5").floor().unwrap().to_string(), "-2");
        assert_eq!(parse_numeric("-1.5").ceil().unwrap().to_string(), "-1");
        assert!(parse_numeric("100").fit(3, 1).is_err());
        assert_eq!(parse_numeric("99.94").fit(3, 1).unwrap().to_string(), "99.9");
    }
}
