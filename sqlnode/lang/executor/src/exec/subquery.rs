//! Evaluates subqueries in expressions. An uncorrelated subquery runs once and is cached, as a set for `IN`. A
//! correlated one may be memoized by the outer values that it reads.

use std::rc::Rc;

use rockpool_plan::env::{SubqueryResult, row_bytes, value_memory_bytes};
use rockpool_plan::{CompareOp, Expr, Memo, Subquery, SubqueryKind};
use rockpool_types::func::stack_arrays;
use rockpool_types::{Result, SqlError, SqlState, Value};

use super::cancellable_sort::sort_cancellably;
use super::eval::{Env, eval, eval_all, eval_any_all};
use super::{Context, Frame, collect_rows, open_plan};

/// One subquery's memo cache may use at most the statement's remaining memory divided by this.
const MEMO_BUDGET_DIVISOR: usize = 8;

/// Returns true if equal values of this value's type are indistinguishable. That is false for `numeric`, for example:
/// `1.0` and `1.00` are equal but print differently.
pub(super) fn equality_is_identity(value: &Value) -> bool {
    match value {
        Value::Float4(_) | Value::Float8(_) | Value::Numeric(_) | Value::Interval(_) => false,
        Value::Jsonb(_) | Value::Array(_) | Value::Record(_) => false,
        Value::Null | Value::Bool(_) | Value::CharByte(_) | Value::Int2(_) | Value::Int4(_) | Value::Int8(_) => true,
        Value::Text(_) | Value::Bytea(_) | Value::Uuid(_) | Value::Oid(_) => true,
        Value::Timestamptz(_) | Value::Timestamp(_) | Value::Date(_) | Value::Time(_) => true,
    }
}

/// Returns the memoized result for the current outer values, or computes it with `run`.
fn get_or_memoize(memo: &Memo, env: Env<'_>, ctx: &Context<'_>, run: impl FnOnce() -> Result<Value>) -> Result<Value> {
    if ctx.runtime.memos.borrow().get(&memo.number).is_some_and(|memo| !memo.is_worthwhile()) {
        return run();
    }
    let key = eval_all(&memo.columns, env, ctx)?;
    if !key.iter().all(equality_is_identity) {
        return run();
    }
    {
        let mut memos = ctx.runtime.memos.borrow_mut();
        let memo = memos.entry(memo.number).or_default();
        memo.lookups += 1;
        if let Some(value) = memo.results.get(&key).cloned() {
            memo.hits += 1;
            return Ok(value);
        }
        if !memo.is_worthwhile() {
            memo.results.clear();
        }
    }
    let value = run()?;
    let bytes = row_bytes(&key) + value_memory_bytes(&value);
    let mut memos = ctx.runtime.memos.borrow_mut();
    let memo = memos.entry(memo.number).or_default();
    if memo.is_worthwhile() && bytes * (memo.results.len() + 1) <= ctx.runtime.available_bytes() / MEMO_BUDGET_DIVISOR {
        ctx.runtime.charge_until_end(bytes)?;
        memo.results.insert(key, value.clone());
    }
    Ok(value)
}

pub(super) fn eval_subquery(subquery: &Subquery, env: Env<'_>, ctx: &Context<'_>) -> Result<Value> {
    if !env.more.is_empty() {
        let row = [env.row, env.more].concat();
        return eval_subquery(subquery, Env { row: &row, more: &[], ..env }, ctx);
    }
    let frame = Frame { row: env.row, parent: env.frame };
    let Some(number) = subquery.once else {
        let run = || ctx.runtime.with_memory_scope(|| run_subquery(subquery, env, &frame, ctx));
        return match &subquery.memo {
            Some(memo) => get_or_memoize(memo, env, ctx, run),
            None => run(),
        };
    };
    let kept = ctx.runtime.once.borrow().get(&number).cloned();
    let once = match kept {
        Some(once) => once,
        None => {
            let once = Rc::new(match &subquery.kind {
                SubqueryKind::Quantified { .. } => {
                    let rows = ctx.runtime.with_memory_scope(|| collect_rows(&subquery.plan, Some(&frame), ctx))?;
                    ctx.runtime.charge_until_end(rows.iter().map(row_bytes).sum())?;
                    let values: Vec<Value> = rows.into_iter().filter_map(|row| row.into_iter().next()).collect();
                    let has_null = values.iter().any(Value::is_null);
                    let mut sorted: Vec<Value> = values.iter().filter(|value| !value.is_null()).cloned().collect();
                    sort_cancellably(&mut sorted, Value::cmp, &ctx.eval)?;
                    let set = sorted.into_iter().collect();
                    SubqueryResult::List { values, set, has_null }
                }
                _ => SubqueryResult::Value(ctx.runtime.with_memory_scope(|| run_subquery(subquery, env, &frame, ctx))?),
            });
            ctx.runtime.once.borrow_mut().insert(number, once.clone());
            once
        }
    };
    match (once.as_ref(), &subquery.kind) {
        (SubqueryResult::Value(value), _) => Ok(value.clone()),
        (SubqueryResult::List { values, set, has_null }, SubqueryKind::Quantified { left, comparison, all, .. }) => {
            let left = eval(left, env, ctx)?;
            // `= ANY` without casts is a set lookup.
            if let (Expr::Compare { op: CompareOp::Eq, left: a, right: b }, false) = (comparison.as_ref(), *all)
                && matches!((a.as_ref(), b.as_ref()), (Expr::Element(0, _), Expr::Element(1, _)))
            {
                return Ok(match () {
                    () if values.is_empty() => Value::Bool(false),
                    () if left.is_null() => Value::Null,
                    () if set.contains(&left) => Value::Bool(true),
                    () if *has_null => Value::Null,
                    () => Value::Bool(false),
                });
            }
            eval_any_all(left, values.iter().map(|value| Ok(value.clone())), comparison, *all, env, ctx)
        }
        _ => Err(SqlError::internal("cached subquery result does not match the subquery's kind")),
    }
}

fn run_subquery(subquery: &Subquery, env: Env<'_>, frame: &Frame<'_>, ctx: &Context<'_>) -> Result<Value> {
    let mut rows = open_plan(&subquery.plan, Some(frame), ctx)?;
    let first = |row: Option<Result<Vec<Value>>>| -> Result<Option<Value>> {
        Ok(row.transpose()?.map(|row| row.into_iter().next().unwrap_or(Value::Null)))
    };
    match &subquery.kind {
        SubqueryKind::Exists => Ok(Value::Bool(rows.next().transpose()?.is_some())),
        SubqueryKind::Scalar => {
            let value = first(rows.next())?.unwrap_or(Value::Null);
            if rows.next().transpose()?.is_some() {
                let message = "more than one row returned by a subquery used as an expression";
                return Err(SqlError::new(SqlState::CARDINALITY_VIOLATION, message));
            }
            Ok(value)
        }
        SubqueryKind::Quantified { left, comparison, all, .. } => {
            let left = eval(left, env, ctx)?;
            let items = rows.map(|row| Ok(row?.into_iter().next().unwrap_or(Value::Null)));
            eval_any_all(left, items, comparison, *all, env, ctx)
        }
        SubqueryKind::Array(element) => {
            let mut values = Vec::new();
            for row in rows {
                let row = row?;
                ctx.runtime.charge_row_memory(&row)?;
                values.extend(row.into_iter().next());
            }
            match element.element() {
                Some(inner) => stack_arrays(inner.clone(), &values)?.bounded(),
                None => Value::array(element.clone(), values).bounded(),
            }
        }
    }
}
