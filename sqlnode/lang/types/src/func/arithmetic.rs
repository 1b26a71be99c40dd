//! Arithmetic operators. Overflow (22003) and division by zero (22012) are errors.

use super::arguments::{division_by_zero, float_arg, int_arg, numeric_arg, overflow_error};
use super::entry::{Call, Entry};
use crate::datum::Value;
use crate::error::{Result, SqlError, SqlState};

macro_rules! integers {
    ($module:ident, $variant:ident, $int:ty, $shifted:ty, $name:literal) => {
        mod $module {
            use super::*;

            fn operands(a: &[Value]) -> ($int, $int) {
                (int_arg(&a[0]) as $int, int_arg(&a[1]) as $int)
            }
            fn checked(value: Option<$int>) -> Result<Value> {
                value.map(Value::$variant).ok_or_else(|| overflow_error($name))
            }
            pub(in crate::func) fn add(a: &[Value], _: &Call<'_>) -> Result<Value> {
                let (x, y) = operands(a);
                checked(x.checked_add(y))
            }
            pub(in crate::func) fn subtract(a: &[Value], _: &Call<'_>) -> Result<Value> {
                let (x, y) = operands(a);
                checked(x.checked_sub(y))
            }
            pub(in crate::func) fn multiply(a: &[Value], _: &Call<'_>) -> Result<Value> {
                let (x, y) = operands(a);
                checked(x.checked_mul(y))
            }
            pub(in crate::func) fn divide(a: &[Value], _: &Call<'_>) -> Result<Value> {
                let (x, y) = operands(a);
                if y == 0 { Err(division_by_zero()) } else { checked(x.checked_div(y)) }
            }
            pub(in crate::func) fn remainder(a: &[Value], _: &Call<'_>) -> Result<Value> {
                let (x, y) = operands(a);
                // `MIN % -1` is 0, even though the quotient would overflow.
                if y == 0 { Err(division_by_zero()) } else { Ok(Value::$variant(x.wrapping_rem(y))) }
            }
            pub(in crate::func) fn negate(a: &[Value], _: &Call<'_>) -> Result<Value> {
                checked((int_arg(&a[0]) as $int).checked_neg())
            }
            pub(in crate::func) fn and(a: &[Value], _: &Call<'_>) -> Result<Value> {
                let (x, y) = operands(a);
                Ok(Value::$variant(x & y))
            }
            pub(in crate::func) fn or(a: &[Value], _: &Call<'_>) -> Result<Value> {
                let (x, y) = operands(a);
                Ok(Value::$variant(x | y))
            }
            pub(in crate::func) fn xor(a: &[Value], _: &Call<'_>) -> Result<Value> {
                let (x, y) = operands(a);
                Ok(Value::$variant(x ^ y))
            }
            pub(in crate::func) fn not(a: &[Value], _: &Call<'_>) -> Result<Value> {
                Ok(Value::$variant(!(int_arg(&a[0]) as $int)))
            }
            pub(in crate::func) fn shift_left(a: &[Value], _: &Call<'_>) -> Result<Value> {
                Ok(Value::$variant((int_arg(&a[0]) as $shifted).wrapping_shl(int_arg(&a[1]) as u32) as $int))
            }
            pub(in crate::func) fn shift_right(a: &[Value], _: &Call<'_>) -> Result<Value> {
                Ok(Value::$variant((int_arg(&a[0]) as $shifted).wrapping_shr(int_arg(&a[1]) as u32) as $int))
            }
        }
    };
}

// As in C, a smallint is promoted to an integer before shifting.
integers!(int2, Int2, i16, i32, "smallint");
integers!(int4, Int4, i32, i32, "integer");
integers!(int8, Int8, i64, i64, "bigint");

fn overflow_or_underflow(which: &str) -> SqlError {
    SqlError::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, format!("value out of range: {which}"))
}

/// Checks a float result for overflow (infinity from finite operands) and underflow (zero, unless `zero_is_fine`).
pub(super) fn checked_float(result: f64, operands: &[f64], zero_is_fine: bool) -> Result<f64> {
    if result.is_infinite() && operands.iter().all(|operand| operand.is_finite()) {
        return Err(overflow_or_underflow("overflow"));
    }
    if result == 0.0 && !zero_is_fine {
        return Err(overflow_or_underflow("underflow"));
    }
    Ok(result)
}

fn float_operator(a: &[Value], operate: fn(f64, f64) -> f64, zero_is_fine: fn(f64, f64) -> bool) -> Result<Value> {
    let (x, y) = (float_arg(&a[0]), float_arg(&a[1]));
    if matches!((&a[0], &a[1]), (Value::Float4(_), Value::Float4(_))) {
        let narrow = f64::from(operate(x, y) as f32);
        return Ok(Value::Float4(checked_float(narrow, &[x, y], zero_is_fine(x, y))? as f32));
    }
    Ok(Value::Float8(checked_float(operate(x, y), &[x, y], zero_is_fine(x, y))?))
}

fn float_add(a: &[Value], _: &Call<'_>) -> Result<Value> {
    float_operator(a, |x, y| x + y, |_, _| true)
}

fn float_subtract(a: &[Value], _: &Call<'_>) -> Result<Value> {
    float_operator(a, |x, y| x - y, |_, _| true)
}

fn float_multiply(a: &[Value], _: &Call<'_>) -> Result<Value> {
    float_operator(a, |x, y| x * y, |x, y| x == 0.0 || y == 0.0)
}

fn float_divide(a: &[Value], _: &Call<'_>) -> Result<Value> {
    if float_arg(&a[1]) == 0.0 && !float_arg(&a[0]).is_nan() {
        return Err(division_by_zero());
    }
    float_operator(a, |x, y| x / y, |x, y| x == 0.0 || y.is_infinite())
}

fn float_negate(a: &[Value], _: &Call<'_>) -> Result<Value> {
    Ok(match &a[0] {
        Value::Float4(value) => Value::Float4(-value),
        other => Value::Float8(-float_arg(other)),
    })
}

fn identity(a: &[Value], _: &Call<'_>) -> Result<Value> {
    Ok(a[0].clone())
}

fn numeric_add(a: &[Value], _: &Call<'_>) -> Result<Value> {
    Ok(Value::Numeric(numeric_arg(&a[0]).add(&numeric_arg(&a[1]))?))
}

fn numeric_subtract(a: &[Value], _: &Call<'_>) -> Result<Value> {
    Ok(Value::Numeric(numeric_arg(&a[0]).subtract(&numeric_arg(&a[1]))?))
}

fn numeric_multiply(a: &[Value], _: &Call<'_>) -> Result<Value> {
    Ok(Value::Numeric(numeric_arg(&a[0]).multiply(&numeric_arg(&a[1]))?))
}

fn numeric_divide(a: &[Value], _: &Call<'_>) -> Result<Value> {
    Ok(Value::Numeric(numeric_arg(&a[0]).divide(&numeric_arg(&a[1]))?))
}

pub(super) fn numeric_remainder(a: &[Value], _: &Call<'_>) -> Result<Value> {
    Ok(Value::Numeric(numeric_arg(&a[0]).remainder(&numeric_arg(&a[1]))?))
}

fn numeric_negate(a: &[Value], _: &Call<'_>) -> Result<Value> {
    Ok(Value::Numeric(numeric_arg(&a[0]).negate()))
}

pub(super) use int2::remainder as int2_remainder;
pub(super) use int4::remainder as int4_remainder;
pub(super) use int8::remainder as int8_remainder;

macro_rules! integer_operators {
    ($module:ident, $both:literal, $one:literal, $shift:literal) => {
        [
            Entry::scalar("+", $both, $one, $module::add),
            Entry::scalar("-", $both, $one, $module::subtract),
            Entry::scalar("*", $both, $one, $module::multiply),
            Entry::scalar("/", $both, $one, $module::divide),
            Entry::scalar("%", $both, $one, $module::remainder),
            Entry::scalar("-", $one, $one, $module::negate),
            Entry::scalar("+", $one, $one, identity),
            Entry::scalar("&", $both, $one, $module::and),
            Entry::scalar("|", $both, $one, $module::or),
            Entry::scalar("#", $both, $one, $module::xor),
            Entry::scalar("~", $one, $one, $module::not),
            Entry::scalar("<<", $shift, $one, $module::shift_left),
            Entry::scalar(">>", $shift, $one, $module::shift_right),
        ]
    };
}

const INT2_OPERATORS: [Entry; 13] = integer_operators!(int2, "int2 int2", "int2", "int2 int4");
const INT4_OPERATORS: [Entry; 13] = integer_operators!(int4, "int4 int4", "int4", "int4 int4");
const INT8_OPERATORS: [Entry; 13] = integer_operators!(int8, "int8 int8", "int8", "int8 int4");

const FLOAT_AND_NUMERIC: [Entry; 27] = [
    Entry::scalar("+", "float4 float4", "float4", float_add),
    Entry::scalar("-", "float4 float4", "float4", float_subtract),
    Entry::scalar("*", "float4 float4", "float4", float_multiply),
    Entry::scalar("/", "float4 float4", "float4", float_divide),
    Entry::scalar("-", "float4", "float4", float_negate),
    Entry::scalar("+", "float8 float8", "float8", float_add),
    Entry::scalar("-", "float8 float8", "float8", float_subtract),
    Entry::scalar("*", "float8 float8", "float8", float_multiply),
    Entry::scalar("/", "float8 float8", "float8", float_divide),
    Entry::scalar("-", "float8", "float8", float_negate),
    // `integer + real` also resolves to the operators that mix `float4` and `float8`, because `double precision` is the
    // preferred type.
    Entry::scalar("+", "float4 float8", "float8", float_add),
    Entry::scalar("+", "float8 float4", "float8", float_add),
    Entry::scalar("-", "float4 float8", "float8", float_subtract),
    Entry::scalar("-", "float8 float4", "float8", float_subtract),
    Entry::scalar("*", "float4 float8", "float8", float_multiply),
    Entry::scalar("*", "float8 float4", "float8", float_multiply),
    Entry::scalar("/", "float4 float8", "float8", float_divide),
    Entry::scalar("/", "float8 float4", "float8", float_divide),
    Entry::scalar("+", "float4", "float4", identity),
    Entry::scalar("+", "float8", "float8", identity),
    Entry::scalar("+", "numeric", "numeric", identity),
    Entry::scalar("+", "numeric numeric", "numeric", numeric_add),
    Entry::scalar("-", "numeric numeric", "numeric", numeric_subtract),
    Entry::scalar("*", "numeric numeric", "numeric", numeric_multiply),
    Entry::scalar("/", "numeric numeric", "numeric", numeric_divide),
    Entry::scalar("%", "numeric numeric", "numeric", numeric_remainder),
    Entry::scalar("-", "numeric", "numeric", numeric_negate),
];

/// The arithmetic operators, in one table per integer type and one for the rest.
pub(super) const OPERATORS: [&[Entry]; 4] = [&INT2_OPERATORS, &INT4_OPERATORS, &INT8_OPERATORS, &FLOAT_AND_NUMERIC];
