//! The executor, which runs plans in the iterator (Volcano) model.
//!
//! Rows are read from the store lazily, so a LIMIT reads, and adds to the transaction's read set, no more than it
//! needs. Buffered data is charged to a bounded memory budget. Sorts, groups, DISTINCT and hash joins continue on disk
//! (`sorter`), and so do the rows that a statement modifies (`spool`).

mod access;
mod aggregate;
mod analyze;
mod cancellable_sort;
mod cast_ranges;
mod changes;
mod deferred;
mod distinct;
mod dml;
mod domain;
mod eval;
mod exclusion;
mod foreign_keys;
mod held_memory;
mod intrinsic;
mod inverted;
mod job_rows;
mod join;
mod key_types;
mod lock;
mod materialize;
mod merge;
mod merge_join;
pub(crate) mod mixed_order;
mod operators;
mod partitions;
mod read_ahead;
mod reader;
mod recursive;
mod scan;
mod scan_filter;
mod snapshot;
mod sorter;
mod spans;
mod spill_file;
mod spool;
mod subquery;
mod triggers;
mod window;
mod window_aggregate;
mod window_frame;

pub use analyze::{analyze_tables, collect_statistics, is_analyzable};
pub use changes::{run_insert, run_statement};
pub use deferred::{
    check_deferred_constraints, count_entries_up_to_two, index_key_prefix, reject_pending_checks, set_constraints,
};
pub use dml::format_key;
pub use domain::{check_domain_depth, check_domains, domain_check_depth, satisfies_domain_check};
pub use eval::{check_record_depth, eval_subscript};
pub use exclusion::check_exclusion;
pub use foreign_keys::check_foreign_key;
pub use inverted::write_terms;
pub use job_rows::{JobRows, JobWrite, copy_link_prefix};
pub use partitions::{is_within_bounds, partition_key, references_partition};
pub use spans::key_ranges;
pub use triggers::{fire_deferred_triggers, fire_truncate_triggers, reject_pending_triggers, row_value};

use std::ops::ControlFlow;

use rockpool_catalog::sequences;
use rockpool_catalog::session::{BATCH_ROWS, Row, RowSink};
use rockpool_catalog::write_sequence_epoch;
use rockpool_plan::env::{Context, Runtime, large_value_bytes};
use rockpool_plan::{Expr, Plan};
use rockpool_types::{Result, Store, Value};

use eval::Env;

/// A batch of result rows is sent once its large values reach this many bytes.
const BATCH_BYTES: usize = 1 << 20;

/// A lazy stream of rows.
pub(super) type Rows<'a> = Box<dyn Iterator<Item = Result<Row>> + 'a>;

/// The current row of an outer query, linked to the frames of the queries further out.
pub struct Frame<'a> {
    row: &'a [Value],
    parent: Option<&'a Frame<'a>>,
}

/// Concatenates row streams. A stream that fails to open yields its error as an item.
fn concat_row_streams<'a>(
    parts: impl Iterator<Item = Result<Rows<'a>>> + 'a,
) -> impl Iterator<Item = Result<Row>> + 'a {
    parts.flat_map(|rows| match rows {
        Ok(rows) => rows,
        Err(error) => Box::new(std::iter::once(Err(error))),
    })
}

/// Opens a plan as a row stream.
pub(super) fn open_plan<'a>(plan: &'a Plan, frame: Option<&'a Frame<'a>>, ctx: &'a Context<'a>) -> Result<Rows<'a>> {
    rockpool_budget::check()?;
    if ctx.runtime.row_counts.borrow().is_none() {
        return open_operator(plan, frame, ctx);
    }
    let count = move |rows: u64, loops: u64| {
        if let Some(counts) = ctx.runtime.row_counts.borrow_mut().as_mut() {
            let entry = counts.entry(std::ptr::from_ref(plan)).or_default();
            *entry = (entry.0 + rows, entry.1 + loops);
        }
    };
    count(0, 1);
    Ok(Box::new(open_operator(plan, frame, ctx)?.inspect(move |_| count(1, 0))))
}

fn open_operator<'a>(plan: &'a Plan, frame: Option<&'a Frame<'a>>, ctx: &'a Context<'a>) -> Result<Rows<'a>> {
    match plan {
        Plan::Rows { rows, .. } => {
            Ok(Box::new(rows.iter().map(move |row| eval::eval_all(row, Env::new(&[], frame), ctx))))
        }
        Plan::Scan(scan) => scan::open_scan(scan, frame, ctx).map(reader::into_rows),
        Plan::System { table, .. } => {
            // It holds values from tables, which privileges that were since revoked must not show.
            if table.name == "pg_stats" && ctx.runtime.session.present().is_some() {
                return Err(rockpool_types::SqlError::unsupported("pg_stats with AS OF SYSTEM TIME"));
            }
            ctx.runtime.mark_catalog_dependency();
            Ok(Box::new(ctx.with_current_settings(|eval| table.read(ctx.runtime.catalog, eval))?.into_iter().map(Ok)))
        }
        Plan::Functions { functions, ordinality } => {
            operators::open_table_functions(functions, ordinality.is_some(), frame, ctx)
        }
        Plan::Filter { input, conditions } => reader::open_filter(input, conditions, frame, ctx).map(reader::into_rows),
        Plan::Project { input, columns } => reader::open_project(input, columns, frame, ctx).map(reader::into_rows),
        Plan::Join(join) => join::open_join(join, frame, ctx).map(reader::into_rows),
        Plan::Materialize(kept) => materialize::open_materialized(kept, frame, ctx),
        Plan::Aggregate { input, groups, aggregates, sets } => {
            aggregate::open_aggregate(input, groups, aggregates, sets.as_ref(), frame, ctx)
        }
        Plan::Window { input, window } => window::open_window(input, window, frame, ctx),
        Plan::Lock { input, tables, strength, reason } => {
            let locked = move |row: Row| {
                Ok(lock::lock_source_rows(tables, *strength, *reason, Env::new(&row, frame), ctx)?.then_some(row))
            };
            Ok(Box::new(open_plan(input, frame, ctx)?.filter_map(move |row| row.and_then(locked).transpose())))
        }
        Plan::Distinct { input, keys } => {
            Ok(distinct::distinct_rows(reader::open_reader(input, frame, ctx)?, Some(keys), frame, ctx))
        }
        Plan::Sort { input, keys, top } => operators::open_sort(input, keys, top.as_ref(), frame, ctx),
        Plan::Limit { input, bounds } => operators::open_limit(input, bounds, frame, ctx),
        Plan::SetOperation { op, all, left, right, .. } => {
            operators::open_set_operation(*op, *all, left, right, frame, ctx)
        }
        Plan::With { number, plan, .. } => operators::open_cte(*number, plan, ctx),
        Plan::Recursive { recursion, .. } => recursive::open_recursive(recursion, frame, ctx),
        Plan::Work { number, .. } => recursive::open_work_table(*number, ctx),
    }
}

/// Runs a plan and passes each row to `visit` by reference.
fn for_each_row(
    plan: &Plan,
    frame: Option<&Frame<'_>>,
    ctx: &Context<'_>,
    visit: &mut dyn FnMut(&[Value]) -> Result<()>,
) -> Result<()> {
    let is_counting = ctx.runtime.row_counts.borrow().is_some();
    match plan {
        Plan::Materialize(kept) if !is_counting => materialize::for_each_materialized(kept, frame, ctx, visit),
        _ => {
            let (mut read, mut row) = (reader::open_reader(plan, frame, ctx)?, Row::new());
            while read(&mut row)? {
                visit(&row)?;
            }
            Ok(())
        }
    }
}

/// Collects all rows of a plan, charging them to the memory budget.
fn collect_rows(plan: &Plan, frame: Option<&Frame<'_>>, ctx: &Context<'_>) -> Result<Vec<Row>> {
    let mut rows = Vec::new();
    for row in open_plan(plan, frame, ctx)? {
        let row = row?;
        ctx.runtime.charge_row_memory(&row)?;
        rows.push(row);
    }
    Ok(rows)
}

/// Runs a query and sends its rows in batches. With `all`, rows are buffered until the end, because the query may be
/// rerun.
pub fn run_query(plan: &Plan, all: bool, ctx: &Context<'_>, sink: &mut dyn RowSink) -> Result<u64> {
    let mut count = 0;
    let (mut batch, mut bytes) = (Vec::new(), 0);
    let rows: Rows<'_> = match all {
        true => Box::new(collect_rows(plan, None, ctx)?.into_iter().map(Ok)),
        false => open_plan(plan, None, ctx)?,
    };
    for row in rows {
        let row = row?;
        bytes += row.iter().map(large_value_bytes).sum::<usize>();
        batch.push(row);
        count += 1;
        if batch.len() < BATCH_ROWS && bytes < BATCH_BYTES {
            continue;
        }
        bytes = 0;
        if sink.rows(std::mem::take(&mut batch))? == ControlFlow::Break(()) {
            return Ok(count);
        }
    }
    if !batch.is_empty() {
        let _ = sink.rows(batch)?;
    }
    Ok(count)
}

/// Passes a query's rows to `visit` until it returns false. Returns how many there were.
pub fn visit_rows(plan: &Plan, ctx: &Context<'_>, visit: &mut dyn FnMut(Row) -> Result<bool>) -> Result<u64> {
    let mut count = 0;
    for row in open_plan(plan, None, ctx)? {
        count += 1;
        if !visit(row?)? {
            break;
        }
    }
    Ok(count)
}

/// Evaluates an expression that reads no columns.
pub fn eval_constant(expr: &Expr, ctx: &Context<'_>) -> Result<Value> {
    eval::eval(expr, Env::new(&[], None), ctx)
}

/// Evaluates an expression against one row.
pub fn eval_row(expr: &Expr, row: &[Value], ctx: &Context<'_>) -> Result<Value> {
    eval::eval(expr, Env::new(row, None), ctx)
}

/// Stores the sequences that the statement changed with `setval`. Each gets a new epoch, which invalidates the values
/// reserved earlier.
pub fn store_changed_sequences(store: &mut dyn Store, runtime: &Runtime<'_>) -> Result<()> {
    for (id, (last, called)) in std::mem::take(&mut *runtime.sequences_set.borrow_mut()) {
        sequences::write_position(store, id, last, called)?;
        write_sequence_epoch(store, id, runtime.random_nonce())?;
    }
    Ok(())
}
