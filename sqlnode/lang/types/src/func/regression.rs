//! The aggregates of two variables: correlation, covariance and linear regression. Their arguments are Y, then X.

use super::arguments::float_arg;
use super::arithmetic::checked_float;
use super::entry::{Accumulator, Call, Entry};
use super::transition::{float_array, state};
use crate::context::EvalContext;
use crate::datum::Value;
use crate::error::Result;

/// The sums of both variables, and the sums of the products of their deviations from the mean.
#[derive(Clone, Copy, Default)]
struct Sums {
    count: f64,
    x: f64,
    y: f64,
    xx: f64,
    yy: f64,
    xy: f64,
}

/// Accumulates the rows in which both arguments are known, with the Youngs-Cramer algorithm.
#[derive(Clone)]
struct Regression {
    sums: Sums,
    result: fn(Sums) -> Value,
}

impl Accumulator for Regression {
    fn update(&mut self, arguments: &[Value], _: &EvalContext<'_>) -> Result<()> {
        if arguments.iter().any(Value::is_null) {
            return Ok(());
        }
        let (y, x, old) = (float_arg(&arguments[0]), float_arg(&arguments[1]), self.sums);
        let mut new = Sums { count: old.count + 1.0, ..old };
        new.x = checked_float(old.x + x, &[old.x, x], true)?;
        new.y = checked_float(old.y + y, &[old.y, y], true)?;
        let (dx, dy) = (x * new.count - new.x, y * new.count - new.y);
        // The first row adds no deviation, but still makes it NaN if it is not finite.
        let scale = if old.count > 0.0 { 1.0 / (new.count * old.count) } else { 0.0 };
        new.xx = checked_float(old.xx + dx * dx * scale, &[old.x, x], true)?;
        new.yy = checked_float(old.yy + dy * dy * scale, &[old.y, y], true)?;
        new.xy = checked_float(old.xy + dx * dy * scale, &[old.x, x, old.y, y], true)?;
        self.sums = new;
        Ok(())
    }

    fn fork(&self) -> Option<Box<dyn Accumulator>> {
        Some(Box::new(self.clone()))
    }

    fn finish(&mut self, _: &EvalContext<'_>) -> Result<Value> {
        Ok((self.result)(self.sums))
    }
}

fn accumulator(result: fn(Sums) -> Value) -> Box<dyn Accumulator> {
    Box::new(Regression { sums: Sums::default(), result })
}

fn float_if(is_defined: bool, value: f64) -> Value {
    if is_defined { Value::Float8(value) } else { Value::Null }
}

/// Implements `float8_regr_accum`, whose state is an array of the sums.
fn accumulate(a: &[Value], call: &Call<'_>) -> Result<Value> {
    let [count, x, xx, y, yy, xy] = state(&a[0], float_arg)?;
    let result = |s: Sums| float_array(&[s.count, s.x, s.xx, s.y, s.yy, s.xy]);
    let mut regression = Regression { sums: Sums { count, x, y, xx, yy, xy }, result };
    regression.update(&a[1..], call.context).and_then(|()| regression.finish(call.context))
}

pub(super) const VERSION_7_FUNCTIONS: &[Entry] =
    &[Entry::scalar("float8_regr_accum", "float8[] float8 float8", "float8[]", accumulate)];

macro_rules! table {
    ($($name:literal $ty:literal $result:expr;)*) => {
        &[$(Entry::aggregate($name, "float8 float8", $ty, |_, _| accumulator($result))),*]
    };
}

pub(super) const VERSION_6_FUNCTIONS: &[Entry] = table! {
    "regr_count" "int8" |s| Value::Int8(s.count as i64);
    "regr_avgx" "float8" |s| float_if(s.count > 0.0, s.x / s.count);
    "regr_avgy" "float8" |s| float_if(s.count > 0.0, s.y / s.count);
    "regr_sxx" "float8" |s| float_if(s.count > 0.0, s.xx);
    "regr_syy" "float8" |s| float_if(s.count > 0.0, s.yy);
    "regr_sxy" "float8" |s| float_if(s.count > 0.0, s.xy);
    "covar_pop" "float8" |s| float_if(s.count > 0.0, s.xy / s.count);
    "covar_samp" "float8" |s| float_if(s.count > 1.0, s.xy / (s.count - 1.0));
    "corr" "float8" |s| float_if(s.xx != 0.0 && s.yy != 0.0, s.xy / (s.xx * s.yy).sqrt());
    "regr_r2" "float8" |s| float_if(s.xx != 0.0, if s.yy == 0.0 { 1.0 } else { s.xy * s.xy / (s.xx * s.yy) });
    "regr_slope" "float8" |s| float_if(s.xx != 0.0, s.xy / s.xx);
    "regr_intercept" "float8" |s| float_if(s.xx != 0.0, (s.y - s.x * s.xy / s.xx) / s.count);
};
