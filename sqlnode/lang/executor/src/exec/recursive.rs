//! Executes recursive CTEs: the base term, then the recursive term on the previous iteration's rows until it yields
//! none.
//!
//! Rows are output after each iteration, so a LIMIT can end an infinite recursion. The readers of an uncorrelated CTE share
//! its iterations as far as memory allows, and each computes the rest for itself.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;

use rockpool_catalog::session::Row;
use rockpool_plan::Recursion;
use rockpool_plan::env::row_bytes;
use rockpool_types::{Result, SqlError};

use super::{Context, Frame, Rows, collect_rows};

/// What the only known reader of a CTE keeps, in case it is opened again.
const SPECULATIVE_BYTES_MAX: usize = 1 << 20;
const ITERATION_OVERHEAD_BYTES: usize = 160;

struct RecursiveCteIter<'a> {
    recursion: &'a Recursion,
    /// The outer rows, which a correlated CTE may read.
    frame: Option<&'a Frame<'a>>,
    ctx: &'a Context<'a>,
    /// The rows of the latest iteration, of which `given` have been output. `None` before the base term has run.
    found: Option<Rc<Vec<Row>>>,
    given: usize,
    /// The number of the next iteration.
    iteration: usize,
    has_other_readers: bool,
    /// All rows so far, to remove duplicates for UNION without ALL.
    seen: BTreeSet<Row>,
}

pub(super) fn open_recursive<'a>(
    recursion: &'a Arc<Recursion>,
    frame: Option<&'a Frame<'a>>,
    ctx: &'a Context<'a>,
) -> Result<Rows<'a>> {
    // Each reference in the plan holds the CTE.
    let has_other_readers =
        Arc::strong_count(recursion) > 1 || ctx.runtime.iterations.borrow().contains_key(&recursion.number);
    Ok(Box::new(RecursiveCteIter {
        recursion,
        frame,
        ctx,
        found: None,
        given: 0,
        iteration: 0,
        has_other_readers,
        seen: BTreeSet::new(),
    }))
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
    /// Moves to the next iteration.
    fn run_iteration(&mut self) -> Result<()> {
        let (runtime, before) = (self.ctx.runtime, self.found.take());
        let shared =
            runtime.iterations.borrow().get(&self.recursion.number).and_then(|it| it.rows.get(self.iteration).cloned());
        let rows = match shared {
            Some(rows) => {
                rows.iter().try_for_each(|row| self.is_new(row).map(drop))?;
                rows
            }
            None => Rc::new(self.compute(before.as_ref())?),
        };
        if let Some(before) = before {
            runtime.release_memory(before.iter().map(row_bytes).sum());
        }
        let bytes = rows.iter().map(row_bytes).sum();
        runtime.charge_memory_bytes(bytes)?;
        runtime.count_row_and_check_cancel()?;
        self.share(&rows, bytes + ITERATION_OVERHEAD_BYTES)?;
        (self.found, self.given, self.iteration) = (Some(rows), 0, self.iteration + 1);
        Ok(())
    }

    /// Keeps an iteration for other readers, unless the statement would then use a quarter of its memory.
    fn share(&self, rows: &Rc<Vec<Row>>, bytes: usize) -> Result<()> {
        if self.recursion.correlated {
            return Ok(());
        }
        let runtime = self.ctx.runtime;
        let mut all = runtime.iterations.borrow_mut();
        let shared = all.entry(self.recursion.number).or_default();
        if shared.rows.len() == self.iteration
            && (self.has_other_readers || shared.bytes + bytes <= SPECULATIVE_BYTES_MAX)
            && runtime.used_bytes() + bytes < runtime.available_bytes() / 3
        {
            runtime.charge_until_end(bytes)?;
            shared.rows.push(Rc::clone(rows));
            shared.bytes += bytes;
        }
        Ok(())
    }

    fn compute(&mut self, before: Option<&Rc<Vec<Row>>>) -> Result<Vec<Row>> {
        let runtime = self.ctx.runtime;
        // A recursive CTE may be referenced in its own recursive term, or twice in one join. So each reference installs
        // its own working table for one complete iteration, and then restores the previous one.
        let outer = before.cloned().and_then(|rows| runtime.work.borrow_mut().insert(self.recursion.number, rows));
        let plan = if before.is_some() { &self.recursion.step } else { &self.recursion.base };
        let rows = runtime.with_memory_scope(|| collect_rows(plan, self.frame, self.ctx));
        if let Some(outer) = outer {
            runtime.work.borrow_mut().insert(self.recursion.number, outer);
        }
        if self.recursion.all {
            return rows;
        }
        let mut kept = Vec::new();
        for row in rows? {
            if self.is_new(&row)? {
                kept.push(row);
            }
        }
        Ok(kept)
    }

    /// Records a row, and returns false if it is a duplicate that UNION removes.
    fn is_new(&mut self, row: &Row) -> Result<bool> {
        self.ctx.eval.check_cancel()?;
        if self.recursion.all || self.seen.contains(row) {
            return Ok(self.recursion.all);
        }
        self.ctx.runtime.charge_row_memory(row)?;
        Ok(self.seen.insert(row.clone()))
    }
}
