//! Executes recursive CTEs: the base term, then the recursive term on the previous iteration's rows until it yields
//! none.
//!
//! Rows are output after each iteration, so a LIMIT can end an infinite recursion.

use std::collections::BTreeSet;
use std::rc::Rc;

use rockpool_catalog::session::Row;
use rockpool_plan::Recursion;
use rockpool_plan::env::row_bytes;
use rockpool_types::{Result, SqlError};

use super::{Context, Frame, Rows, collect_rows};

struct RecursiveCteIter<'a> {
    recursion: &'a Recursion,
    /// The outer rows, which a correlated CTE may read.
    frame: Option<&'a Frame<'a>>,
    ctx: &'a Context<'a>,
    /// The rows of the latest iteration, of which `given` have been output. `None` before the base term has run.
    found: Option<Rc<Vec<Row>>>,
    given: usize,
    /// All rows so far, to remove duplicates for UNION without ALL.
    seen: BTreeSet<Row>,
}

pub(super) fn open_recursive<'a>(
    recursion: &'a Recursion,
    frame: Option<&'a Frame<'a>>,
    ctx: &'a Context<'a>,
) -> Result<Rows<'a>> {
    Ok(Box::new(RecursiveCteIter { recursion, frame, ctx, found: None, given: 0, seen: BTreeSet::new() }))
}

/// Scans the working table of a recursive CTE: the rows of its previous iteration.
pub(super) fn open_work_table<'a>(number: usize, ctx: &'a Context<'a>) -> Result<Rows<'a>> {
    let rows = ctx.runtime.work.borrow().get(&number).cloned();
    let rows = rows.ok_or_else(|| SqlError::internal("working table read outside its recursive CTE"))?;
    Ok(Box::new((0..rows.len()).map(move |at| ctx.eval.check_cancel().map(|()| rows[at].clone()))))
}

impl Iterator for RecursiveCteIter<'_> {
    type Item = Result<Row>;

    fn next(&mut self) -> Option<Result<Row>> {
        loop {
            if let Some(row) = self.found.as_ref().and_then(|found| found.get(self.given)) {
                self.given += 1;
                return Some(Ok(row.clone()));
            }
            if self.found.as_ref().is_some_and(|found| found.is_empty()) {
                return None;
            }
            if let Err(error) = self.run_iteration() {
                self.found = Some(Rc::default());
                return Some(Err(error));
            }
        }
    }
}

impl RecursiveCteIter<'_> {
    /// Runs the next iteration.
    fn run_iteration(&mut self) -> Result<()> {
        let runtime = self.ctx.runtime;
        let before = self.found.take();
        // A recursive CTE may be referenced in its own recursive term, or twice in one join. So each reference installs
        // its own working table for one complete iteration, and then restores the previous one.
        let outer = before.clone().and_then(|rows| runtime.work.borrow_mut().insert(self.recursion.number, rows));
        let plan = if before.is_some() { &self.recursion.step } else { &self.recursion.base };
        let rows = runtime.with_memory_scope(|| collect_rows(plan, self.frame, self.ctx));
        if let Some(outer) = outer {
            runtime.work.borrow_mut().insert(self.recursion.number, outer);
        }
        let mut rows = rows?;
        if let Some(before) = before {
            runtime.release_memory(before.iter().map(row_bytes).sum());
        }
        if !self.recursion.all {
            let mut kept = Vec::new();
            for row in rows {
                self.ctx.eval.check_cancel()?;
                if !self.seen.contains(&row) {
                    runtime.charge_row_memory(&row)?;
                    self.seen.insert(row.clone());
                    kept.push(row);
                }
            }
            rows = kept;
        }
        runtime.charge_memory_bytes(rows.iter().map(row_bytes).sum())?;
        runtime.count_row_and_check_cancel()?;
        (self.found, self.given) = (Some(Rc::new(rows)), 0);
        Ok(())
    }
}
