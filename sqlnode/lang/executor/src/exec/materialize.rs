//! Materializes the input of a subplan that runs repeatedly, so that it is read once per statement.
//!
//! The first run streams its input and may stop early, so a subplan that runs only once reads no more than it needs.
//! The second run reads and stores everything. If that would take too much of the statement's memory, all runs stream
//! instead.

use std::rc::Rc;

use rockpool_catalog::session::Row;
use rockpool_plan::Materialize;
use rockpool_plan::env::{MaterializeState, MaterializedRows, row_bytes};
use rockpool_types::{Result, SqlError, Value};

use super::eval::{Env, all_true, eval_all};
use super::{Context, Frame, Rows, open_plan};

/// Materialized rows may use at most the statement's remaining memory divided by this.
const MEMORY_BUDGET_DIVISOR: usize = 2;

/// The row source for one execution of a materialized subplan.
enum RowSource {
    Streamed,
    /// No stored row has the probed key.
    Nothing,
    All(Rc<MaterializedRows>),
    Places(Rc<MaterializedRows>, Rc<Vec<usize>>),
}

pub(super) fn open_materialized<'a>(
    node: &'a Materialize,
    frame: Option<&'a Frame<'a>>,
    ctx: &'a Context<'a>,
) -> Result<Rows<'a>> {
    let (stored, places) = match choose_source(node, frame, ctx)? {
        RowSource::Nothing => return Ok(Box::new(std::iter::empty())),
        RowSource::All(stored) => (stored, None),
        RowSource::Places(stored, places) => (stored, Some(places)),
        RowSource::Streamed => {
            let rows = open_plan(&node.input, frame, ctx)?;
            return Ok(Box::new(rows.filter_map(move |row| {
                let row = match row {
                    Ok(row) => row,
                    Err(error) => return Some(Err(error)),
                };
                match row_matches(node, &row, frame, ctx) {
                    Ok(true) => Some(Ok(row)),
                    Ok(false) => None,
                    Err(error) => Some(Err(error)),
                }
            })));
        }
    };
    let mut tried = 0;
    Ok(Box::new(std::iter::from_fn(move || {
        loop {
            let row = match &places {
                None => stored.rows.get(tried)?,
                Some(places) => &stored.rows[*places.get(tried)?],
            };
            tried += 1;
            match ctx
                .runtime
                .count_row_and_check_cancel()
                .and_then(|()| all_true(&node.conditions, Env::new(row, frame), ctx))
            {
                Ok(true) => return Some(Ok(row.clone())),
                Ok(false) => {}
                Err(error) => return Some(Err(error)),
            }
        }
    })))
}

/// Like [`open_materialized`], but visits rows by reference instead of cloning them.
pub(super) fn for_each_materialized(
    node: &Materialize,
    frame: Option<&Frame<'_>>,
    ctx: &Context<'_>,
    visit: &mut dyn FnMut(&[Value]) -> Result<()>,
) -> Result<()> {
    let mut one = |row: &Row| -> Result<()> {
        ctx.runtime.count_row_and_check_cancel()?;
        match all_true(&node.conditions, Env::new(row, frame), ctx)? {
            true => visit(row),
            false => Ok(()),
        }
    };
    match choose_source(node, frame, ctx)? {
        RowSource::Nothing => Ok(()),
        RowSource::All(stored) => stored.rows.iter().try_for_each(one),
        RowSource::Places(stored, places) => places.iter().try_for_each(|place| one(&stored.rows[*place])),
        RowSource::Streamed => {
            for row in open_plan(&node.input, frame, ctx)? {
                let row = row?;
                if row_matches(node, &row, frame, ctx)? {
                    visit(&row)?;
                }
            }
            Ok(())
        }
    }
}

fn choose_source(node: &Materialize, frame: Option<&Frame<'_>>, ctx: &Context<'_>) -> Result<RowSource> {
    let state = ctx.runtime.materialized.borrow().get(&node.number).cloned();
    let stored = match state {
        None => {
            ctx.runtime.materialized.borrow_mut().insert(node.number, MaterializeState::StreamedOnce);
            return Ok(RowSource::Streamed);
        }
        Some(MaterializeState::TooLarge) => return Ok(RowSource::Streamed),
        Some(MaterializeState::Stored(stored)) => stored,
        Some(MaterializeState::StreamedOnce) => {
            let stored = ctx.runtime.with_memory_scope(|| materialize_input(node, ctx))?.map(Rc::new);
            let state = match &stored {
                Some(stored) => MaterializeState::Stored(stored.clone()),
                None => MaterializeState::TooLarge,
            };
            ctx.runtime.materialized.borrow_mut().insert(node.number, state);
            match stored {
                Some(stored) => stored,
                None => return Ok(RowSource::Streamed),
            }
        }
    };
    if node.keys.is_empty() {
        return Ok(RowSource::All(stored));
    }
    // If no rows are stored, don't evaluate the lookup key. The unoptimized plan never would, so it must not raise an
    // error here.
    if stored.by_key.is_empty() {
        return Ok(RowSource::Nothing);
    }
    let key = eval_all(&node.probes, Env::new(&[], frame), ctx)?;
    match stored.by_key.get(&key).cloned() {
        Some(places) => Ok(RowSource::Places(stored, places)),
        None => Ok(RowSource::Nothing),
    }
}

/// Reads and stores all input rows. Returns `None` if they would take too much memory.
fn materialize_input(node: &Materialize, ctx: &Context<'_>) -> Result<Option<MaterializedRows>> {
    let room = ctx.runtime.available_bytes() / MEMORY_BUDGET_DIVISOR;
    let mut stored = MaterializedRows { rows: vec![], by_key: ctx.runtime.new_row_table() };
    let mut bytes = 0;
    for row in open_plan(&node.input, None, ctx)? {
        let row = row?;
        if !node.keys.is_empty() {
            let key = eval_all(&node.keys, Env::new(&row, None), ctx)?;
            // A key that contains NULL never matches.
            if key.iter().any(Value::is_null) {
                continue;
            }
            bytes += row_bytes(&key);
            Rc::make_mut(stored.by_key.get_or_insert(&key, || Ok::<_, SqlError>(Rc::default()))?)
                .push(stored.rows.len());
        }
        bytes += row_bytes(&row);
        if bytes > room {
            return Ok(None);
        }
        stored.rows.push(row);
    }
    ctx.runtime.charge_until_end(bytes)?;
    Ok(Some(stored))
}

/// Returns true if a row's keys equal the values looked up for the outer row, and the row satisfies the remaining
/// conditions.
fn row_matches(node: &Materialize, row: &Row, frame: Option<&Frame<'_>>, ctx: &Context<'_>) -> Result<bool> {
    for (key, probe) in node.keys.iter().zip(&node.probes) {
        let key = super::eval::eval(key, Env::new(row, frame), ctx)?;
        if key.is_null() || key != super::eval::eval(probe, Env::new(&[], frame), ctx)? {
            return Ok(false);
        }
    }
    all_true(&node.conditions, Env::new(row, frame), ctx)
}
