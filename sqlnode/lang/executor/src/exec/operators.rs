//! Operators for sorting, LIMIT, set operations, table functions and CTEs.

use std::cmp::Ordering;
use std::rc::Rc;

use rockpool_catalog::session::Row;
use rockpool_plan::env::{RowTable, row_bytes};
use rockpool_plan::{Expr, FunctionCall, LimitBounds, Plan, SetOperation, SortKey};
use rockpool_types::{Result, SqlError, SqlState, Value};

use super::distinct::distinct_rows;
use super::eval::{Env, eval, eval_all, eval_into};
use super::reader::from_rows;
use super::sorter::Sorter;
use super::{Context, Frame, Rows, collect_rows, concat_row_streams, for_each_row, open_plan};

/// Compares two rows of sort key values, honouring direction and NULL ordering.
pub(super) fn compare_sort_keys(keys: &[SortKey], a: &[Value], b: &[Value]) -> Ordering {
    for (key, (a, b)) in keys.iter().zip(a.iter().zip(b)) {
        let order = compare_in_order(a, b, key.descending, key.nulls_first);
        if order.is_ne() {
            return order;
        }
    }
    Ordering::Equal
}

pub(super) fn compare_in_order(a: &Value, b: &Value, descending: bool, nulls_first: bool) -> Ordering {
    match (a.is_null(), b.is_null()) {
        (false, false) if descending => b.cmp(a),
        (false, false) => a.cmp(b),
        (a, b) if nulls_first => b.cmp(&a),
        (a, b) => a.cmp(&b),
    }
}

/// Adds a row to a set, charging its memory. Returns true if the row is new.
pub(super) fn insert_distinct(seen: &mut RowTable<()>, row: &[Value], ctx: &Context<'_>) -> Result<bool> {
    let mut is_new = false;
    seen.get_or_insert(row, || {
        is_new = true;
        ctx.runtime.charge_memory_bytes(row_bytes(row))
    })?;
    Ok(is_new)
}

/// Keeps the rows that pass a test, which may fail.
fn filter_rows<'a>(
    rows: impl Iterator<Item = Result<Row>> + 'a,
    mut test: impl FnMut(&Row) -> Result<bool> + 'a,
) -> Rows<'a> {
    Box::new(rows.filter_map(move |row| row.and_then(|row| Ok(test(&row)?.then_some(row))).transpose()))
}

/// Evaluates LIMIT and OFFSET. No limit is `usize::MAX`.
fn eval_limit_and_offset(bounds: &LimitBounds, frame: Option<&Frame<'_>>, ctx: &Context<'_>) -> Result<(usize, usize)> {
    let number = |expr: &Option<Expr>, none: usize, state: SqlState, word: &str| -> Result<usize> {
        let Some(expr) = expr else { return Ok(none) };
        match eval(expr, Env::new(&[], frame), ctx)?.as_i64() {
            None => Ok(none),
            Some(number) => {
                usize::try_from(number).map_err(|_| SqlError::new(state, format!("{word} must not be negative")))
            }
        }
    };
    let limit = number(&bounds.limit, usize::MAX, SqlState::INVALID_ROW_COUNT_IN_LIMIT_CLAUSE, "LIMIT")?;
    let offset = number(&bounds.offset, 0, SqlState::INVALID_ROW_COUNT_IN_RESULT_OFFSET_CLAUSE, "OFFSET")?;
    Ok((limit, offset))
}

pub(super) fn open_limit<'a>(
    input: &'a Plan,
    bounds: &'a LimitBounds,
    frame: Option<&'a Frame<'a>>,
    ctx: &'a Context<'a>,
) -> Result<Rows<'a>> {
    let (limit, offset) = eval_limit_and_offset(bounds, frame, ctx)?;
    if limit == 0 {
        return Ok(Box::new(std::iter::empty()));
    }
    // Errors among the rows that OFFSET skips are still reported.
    let mut skipped = 0;
    let rows = open_plan(input, frame, ctx)?.filter(move |row| {
        if row.is_ok() && skipped < offset {
            skipped += 1;
            return false;
        }
        true
    });
    Ok(Box::new(rows.take(limit)))
}

pub(super) fn open_sort<'a>(
    input: &'a Plan,
    keys: &'a [SortKey],
    top: Option<&'a LimitBounds>,
    frame: Option<&'a Frame<'a>>,
    ctx: &'a Context<'a>,
) -> Result<Rows<'a>> {
    let wanted = match top {
        Some(bounds) => {
            let (limit, offset) = eval_limit_and_offset(bounds, frame, ctx)?;
            limit.saturating_add(offset)
        }
        None => usize::MAX,
    };
    let (mut sorter, mut key) = (Sorter::new(keys, wanted, ctx), Row::new());
    for_each_row(input, frame, ctx, &mut |row| {
        eval_into(&mut key, keys.iter().map(|key| &key.expr), Env::new(row, frame), ctx)?;
        sorter.push(&[row, &key])
    })?;
    sorter.finish()
}

pub(super) fn open_set_operation<'a>(
    op: SetOperation,
    all: bool,
    left: &'a Plan,
    right: &'a Plan,
    frame: Option<&'a Frame<'a>>,
    ctx: &'a Context<'a>,
) -> Result<Rows<'a>> {
    let left = open_plan(left, frame, ctx)?;
    let mut seen = ctx.runtime.new_row_table();
    if op == SetOperation::Union {
        // Open the right side only once the left is exhausted, which may never happen.
        let rows = left.chain(concat_row_streams(std::iter::once_with(move || open_plan(right, frame, ctx))));
        if all {
            return Ok(Box::new(rows));
        }
        return Ok(distinct_rows(from_rows(Box::new(rows)), None, frame, ctx));
    }
    // The number of unmatched copies of each right row.
    let mut counts: RowTable<usize> = ctx.runtime.new_row_table();
    for row in open_plan(right, frame, ctx)? {
        let row = row?;
        *counts.get_or_insert(&row, || ctx.runtime.charge_row_memory(&row).map(|()| 0))? += 1;
    }
    Ok(filter_rows(left, move |row| {
        let matched = match counts.get_mut(row) {
            Some(count) if *count > 0 => {
                *count -= usize::from(all);
                true
            }
            _ => false,
        };
        Ok(matched == (op == SetOperation::Intersect) && (all || insert_distinct(&mut seen, row, ctx)?))
    }))
}

pub(super) fn open_table_functions<'a>(
    functions: &'a [FunctionCall],
    ordinality: bool,
    frame: Option<&'a Frame<'a>>,
    ctx: &'a Context<'a>,
) -> Result<Rows<'a>> {
    let mut sources = Vec::new();
    for call in functions {
        let args = eval_all(&call.args, Env::new(&[], frame), ctx)?;
        let rows: Box<dyn Iterator<Item = Result<Value>>> = match call.function.kind {
            rockpool_types::func::FunctionKind::Set => {
                ctx.with_current_settings(|eval| call.function.rows(&args, eval))?
            }
            _ => Box::new(std::iter::once(ctx.with_current_settings(|eval| call.function.call(&args, eval)))),
        };
        sources.push(rows);
    }
    let mut number = 0;
    Ok(Box::new(std::iter::from_fn(move || {
        let mut any = false;
        let mut row = Vec::with_capacity(sources.len() + 1);
        for source in &mut sources {
            match source.next() {
                Some(Ok(value)) => {
                    any = true;
                    row.push(value);
                }
                Some(Err(error)) => return Some(Err(error)),
                None => row.push(Value::Null),
            }
        }
        if !any {
            return None;
        }
        number += 1;
        if ordinality {
            row.push(Value::Int8(number));
        }
        Some(ctx.runtime.count_row_and_check_cancel().map(|()| row))
    })))
}

pub(super) fn open_cte<'a>(number: usize, plan: &'a Plan, ctx: &'a Context<'a>) -> Result<Rows<'a>> {
    let kept = ctx.runtime.ctes.borrow().get(&number).cloned();
    let rows = match kept {
        Some(rows) => rows,
        None => {
            let rows = Rc::new(ctx.runtime.with_memory_scope(|| collect_rows(plan, None, ctx))?);
            ctx.runtime.charge_until_end(rows.iter().map(row_bytes).sum())?;
            ctx.runtime.ctes.borrow_mut().insert(number, rows.clone());
            rows
        }
    };
    Ok(Box::new((0..rows.len()).map(move |at| ctx.eval.check_cancel().map(|()| rows[at].clone()))))
}
