//! Row streams that fill the caller's buffer. Scans, filters, projections and joins pass rows on in this way, without
//! allocating them.

use rockpool_catalog::session::Row;
use rockpool_plan::{ColumnId, Expr, Plan};
use rockpool_types::{Result, Value};

use super::eval::{Env, all_true, eval_into, try_borrow_value};
use super::{Context, Frame, Rows, join, open_plan, scan};

/// Replaces a buffer's contents with the next row, or returns false at the end. The caller may change the buffer.
pub(super) type Reader<'a> = Box<dyn FnMut(&mut Row) -> Result<bool> + 'a>;

pub(super) fn open_reader<'a>(
    plan: &'a Plan,
    frame: Option<&'a Frame<'a>>,
    ctx: &'a Context<'a>,
) -> Result<Reader<'a>> {
    rockpool_budget::check()?;
    let is_counting = ctx.runtime.row_counts.borrow().is_some();
    match plan {
        Plan::Scan(scan) if !is_counting => scan::open_scan(scan, frame, ctx),
        Plan::Filter { input, conditions } if !is_counting => open_filter(input, conditions, frame, ctx),
        Plan::Project { input, columns } if !is_counting => open_project(input, columns, frame, ctx),
        Plan::Join(join) if !is_counting => join::open_join(join, frame, ctx),
        _ => open_plan(plan, frame, ctx).map(from_rows),
    }
}

pub(super) fn from_rows(mut rows: Rows<'_>) -> Reader<'_> {
    Box::new(move |row| Ok(rows.next().transpose()?.map(|next| *row = next).is_some()))
}

pub(super) fn into_rows(mut read: Reader<'_>) -> Rows<'_> {
    let mut width = 0;
    Box::new(std::iter::from_fn(move || {
        let mut row = Row::with_capacity(width);
        let found = read(&mut row);
        width = row.len();
        found.map(|found| found.then_some(row)).transpose()
    }))
}

pub(super) fn open_filter<'a>(
    input: &'a Plan,
    conditions: &'a [Expr],
    frame: Option<&'a Frame<'a>>,
    ctx: &'a Context<'a>,
) -> Result<Reader<'a>> {
    // As in PostgreSQL's one-time filter, `WHERE EXISTS (SELECT set_config(…))` acts before any row is read.
    for condition in conditions.iter().filter(|it| is_fixed(it) && it.has_subquery_that_changes_settings()) {
        all_true(std::slice::from_ref(condition), Env::new(&[], frame), ctx)?;
    }
    let mut read = open_reader(input, frame, ctx)?;
    Ok(Box::new(move |row| {
        while read(row)? {
            if all_true(conditions, Env::new(row, frame), ctx)? {
                return Ok(true);
            }
        }
        Ok(false)
    }))
}

/// Returns true if an expression has the same value for all rows.
fn is_fixed(expr: &Expr) -> bool {
    let is_fixed_itself = match expr {
        Expr::Column { .. } => false,
        Expr::Subquery(subquery) => subquery.once.is_some(),
        other => !other.is_volatile_itself(),
    };
    is_fixed_itself && expr.children().into_iter().all(is_fixed)
}

pub(super) fn open_project<'a>(
    input: &'a Plan,
    columns: &'a [(ColumnId, Expr)],
    frame: Option<&'a Frame<'a>>,
    ctx: &'a Context<'a>,
) -> Result<Reader<'a>> {
    let (mut read, mut source) = (open_reader(input, frame, ctx)?, Row::new());
    Ok(Box::new(move |row| {
        let found = read(&mut source)?;
        if found {
            eval_into(row, columns.iter().map(|(_, expr)| expr), Env::new(&source, frame), ctx)?;
        }
        Ok(found)
    }))
}

/// Evaluates expressions into `buffer`, except that a single column is borrowed from its row.
#[inline]
pub(super) fn eval_or_borrow<'v>(
    buffer: &'v mut Row,
    exprs: &'v [Expr],
    env: Env<'v>,
    ctx: &Context<'_>,
) -> Result<&'v [Value]> {
    match exprs {
        [] => return Ok(&[]),
        [only] => {
            if let Some(value) = try_borrow_value(only, env) {
                return Ok(std::slice::from_ref(value));
            }
        }
        _ => {}
    }
    eval_into(buffer, exprs, env, ctx)?;
    Ok(buffer)
}
