//! Evaluates the operations that are not in the function registry: see [`Intrinsic`].

use std::cmp::Ordering;
use std::rc::Rc;
use std::sync::Arc;

use rockpool_plan::env::{SubqueryResult, value_memory_bytes};
use rockpool_plan::{Expr, Intrinsic, Ranking};
use rockpool_types::func::{ResolvedFunction, resolve_operator};
use rockpool_types::{Array, Result, SqlError, SqlState, Type, Value};

use super::Context;
use super::eval::{Env, eval, eval_all};
use super::operators::compare_in_order;

// Not inlined, so that its locals don't enlarge every frame of a deep expression.
#[inline(never)]
pub(super) fn eval_intrinsic(
    op: &Intrinsic,
    args: &[Expr],
    ty: &Type,
    env: Env<'_>,
    ctx: &Context<'_>,
) -> Result<Value> {
    if let (Intrinsic::Cached(number), [arg]) = (op, args) {
        return eval_cached(*number, arg, env, ctx);
    }
    let values = eval_all(args, env, ctx)?;
    match (op, values.as_slice()) {
        (Intrinsic::Field(at), [Value::Record(record)]) => {
            Ok(record.get(*at).map_or(Value::Null, |(_, field)| field.clone()))
        }
        (Intrinsic::Field(_), _) => Ok(Value::Null),
        (Intrinsic::WithField(at), [row, field]) => with_field(row, *at, field, ty).bounded(),
        (Intrinsic::Variadic(function), [fixed @ .., rest]) => call_variadic(function, fixed, rest, ctx),
        (Intrinsic::LeafOid(table, columns), values) => {
            Ok(super::partitions::leaf_for_columns(table, columns, values, ctx)?
                .map_or(Value::Null, |leaf| Value::Oid(leaf.id)))
        }
        (Intrinsic::Mode, [sorted]) => Ok(mode(elements(sorted))),
        (Intrinsic::PercentileCont, [sorted, fractions]) => {
            for_each_fraction(elements(sorted), fractions, ty, |sorted, fraction| interpolate(sorted, fraction, ctx))
        }
        (Intrinsic::PercentileDisc, [sorted, fractions]) => {
            for_each_fraction(elements(sorted), fractions, ty, |sorted, fraction| {
                Ok(sorted[((fraction * sorted.len() as f64).ceil() as usize).saturating_sub(1)].clone())
            })
        }
        (Intrinsic::Hypothetical { ranking, order }, [sorted, row @ ..]) => {
            Ok(rank_among(*ranking, elements(sorted), row, order))
        }
        _ => Err(SqlError::internal(format!("{} has the wrong number of arguments", op.name()))),
    }
}

fn with_field(row: &Value, at: usize, field: &Value, ty: &Type) -> Value {
    let mut row = ty.fields().filter(|_| row.is_null()).map_or_else(|| row.clone(), |fields| fields.value([]));
    if let Value::Record(record) = &mut row
        && let Some((_, value)) = Arc::make_mut(record).fields.get_mut(at)
    {
        *value = field.clone();
    }
    row
}

fn eval_cached(number: usize, expr: &Expr, env: Env<'_>, ctx: &Context<'_>) -> Result<Value> {
    if let Some(SubqueryResult::Value(value)) = ctx.runtime.once.borrow().get(&number).map(Rc::as_ref) {
        return Ok(value.clone());
    }
    let value = eval(expr, env, ctx)?;
    ctx.runtime.charge_until_end(value_memory_bytes(&value))?;
    ctx.runtime.once.borrow_mut().insert(number, Rc::new(SubqueryResult::Value(value.clone())));
    Ok(value)
}

/// Returns an array's elements. NULL has none.
fn elements(array: &Value) -> &[Value] {
    match array {
        Value::Array(array) => &array.values,
        _ => &[],
    }
}

fn call_variadic(function: &ResolvedFunction, fixed: &[Value], rest: &Value, ctx: &Context<'_>) -> Result<Value> {
    // Only `format` takes a NULL array as an empty one.
    if rest.is_null() && function.name != "format" {
        return Ok(Value::Null);
    }
    let args = [fixed, elements(rest)].concat();
    let mut function = function.clone();
    let element = function.arguments.last().cloned().unwrap_or(Type::Text);
    function.arguments.resize(args.len(), element);
    ctx.with_current_settings(|eval| function.call(&args, eval))
}

/// Returns the most frequent value, and the first one among equally frequent values.
fn mode(sorted: &[Value]) -> Value {
    let longest = sorted.chunk_by(|a, b| a == b).min_by_key(|run| std::cmp::Reverse(run.len()));
    longest.map_or(Value::Null, |run| run[0].clone())
}

/// Computes a percentile of a fraction, or of each fraction in an array. `percentile` gets at least one value.
fn for_each_fraction(
    sorted: &[Value],
    fractions: &Value,
    ty: &Type,
    percentile: impl Fn(&[Value], f64) -> Result<Value>,
) -> Result<Value> {
    let one = |fraction: &Value| match fraction {
        Value::Float8(fraction) if !(0.0..=1.0).contains(fraction) => {
            let message = format!("percentile value {fraction} is not between 0 and 1");
            Err(SqlError::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, message))
        }
        Value::Float8(fraction) if !sorted.is_empty() => percentile(sorted, *fraction),
        _ => Ok(Value::Null),
    };
    match (fractions, ty.element()) {
        (Value::Array(_), _) if sorted.is_empty() => Ok(Value::Null),
        (Value::Array(array), Some(element)) => {
            let values = array.values.iter().map(one).collect::<Result<_>>()?;
            Value::Array(Arc::new(Array { element: element.clone(), dimensions: array.dimensions.clone(), values }))
                .bounded()
        }
        _ => one(fractions),
    }
}

/// Interpolates linearly between the two values that are nearest to a fraction. They are floats or intervals.
fn interpolate(sorted: &[Value], fraction: f64, ctx: &Context<'_>) -> Result<Value> {
    let place = fraction * (sorted.len() - 1) as f64;
    let (low, high, weight) = (&sorted[place.floor() as usize], &sorted[place.ceil() as usize], place.fract());
    if weight == 0.0 {
        return Ok(low.clone());
    }
    if let (Value::Float8(low), Value::Float8(high)) = (low, high) {
        return Ok(Value::Float8(low + (high - low) * weight));
    }
    let interval = Type::Interval(None);
    let apply =
        |symbol, ty: &Type, args: [Value; 2]| resolve_operator(symbol, Some(&interval), ty)?.call(&args, &ctx.eval);
    let distance = apply("-", &interval, [high.clone(), low.clone()])?;
    let step = apply("*", &Type::Float8, [distance, Value::Float8(weight)])?;
    apply("+", &interval, [low.clone(), step])
}

/// Returns the ranking that a row would have if it were added to the sorted records.
fn rank_among(ranking: Ranking, sorted: &[Value], row: &[Value], order: &[(bool, bool)]) -> Value {
    let compare = |record: &Value| {
        let Value::Record(record) = record else { return Ordering::Equal };
        let fields = record.iter().zip(row).zip(order);
        let each = fields.map(|(((_, field), value), (descending, nulls_first))| {
            compare_in_order(field, value, *descending, *nulls_first)
        });
        each.fold(Ordering::Equal, Ordering::then)
    };
    let before = sorted.partition_point(|record| compare(record).is_lt());
    match ranking {
        Ranking::Rank => Value::Int8(before as i64 + 1),
        Ranking::DenseRank => Value::Int8(sorted[..before].chunk_by(|a, b| a == b).count() as i64 + 1),
        Ranking::PercentRank => Value::Float8(before as f64 / sorted.len().max(1) as f64),
        Ranking::CumeDist => {
            let through = sorted.partition_point(|record| compare(record).is_le());
            Value::Float8((through + 1) as f64 / (sorted.len() + 1) as f64)
        }
    }
}
