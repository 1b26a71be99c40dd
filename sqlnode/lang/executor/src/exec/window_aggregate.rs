//! Computes an aggregate over the window frame of each row of a partition.
//!
//! A frame that only grows at its end continues the previous row's accumulator, which takes linear time. Wide frames
//! that also shrink use divide and conquer: the rows common to a run of frames are accumulated once, and the state is
//! copied for each half of the run. That takes O(n log n) updates and needs no inverse of the aggregate, but does not
//! keep the order of the rows. Aggregates that depend on that order have results as large as their frames anyway.

use std::ops::Range;

use rockpool_catalog::session::Row;
use rockpool_plan::AggregateCall;
use rockpool_plan::env::{row_bytes, value_memory_bytes};
use rockpool_types::func::Accumulator;
use rockpool_types::{Result, SqlError, Value};

use super::eval::{all_true, eval_all};
use super::window::Partition;
use super::window_frame::FrameRows;

/// Frames are accumulated one by one, in row order, if that takes at most this many updates per row.
const DIRECT_UPDATES_PER_ROW_MAX: usize = 64;

struct FrameAggregator<'a> {
    call: &'a AggregateCall,
    partition: &'a Partition<'a>,
    /// The arguments of each row that is in some frame, once evaluated. `Some(None)` if FILTER rejects the row.
    inputs: Vec<Option<Option<Row>>>,
    results: Vec<Value>,
}

pub(super) fn aggregate_frames(
    call: &AggregateCall,
    frames: &[FrameRows],
    partition: &Partition<'_>,
) -> Result<Vec<Value>> {
    let mut aggregator = FrameAggregator { call, partition, inputs: vec![None; frames.len()], results: Vec::new() };
    let restarts = frames.windows(2).filter(|pair| !extends(&pair[0], &pair[1]));
    let updates: usize = restarts.map(|pair| pair[1].row_count()).sum();
    match call.function.accumulator()?.fork() {
        Some(empty) if updates > frames.len() * DIRECT_UPDATES_PER_ROW_MAX => {
            aggregator.divide(frames, empty, &FrameRows::default())?
        }
        _ => aggregator.accumulate_in_order(frames)?,
    }
    Ok(aggregator.results)
}

/// Returns true if a frame consists of the previous frame's rows, followed by any further ones.
fn extends(previous: &FrameRows, frame: &FrameRows) -> bool {
    let (FrameRows([old, rest @ ..]), FrameRows([new, ..])) = (previous, frame);
    previous == frame || (rest.iter().all(Range::is_empty) && old.start == new.start && old.end <= new.end)
}

impl FrameAggregator<'_> {
    fn accumulate_in_order(&mut self, frames: &[FrameRows]) -> Result<()> {
        let (mut accumulator, mut previous) = (self.call.function.accumulator()?, &FrameRows::default());
        for frame in frames {
            if let Some(same) = self.results.last().filter(|_| frame == previous) {
                self.results.push(same.clone());
                continue;
            }
            let mut done = previous.row_count();
            if !extends(previous, frame) {
                (accumulator, done) = (self.call.function.accumulator()?, 0);
            }
            self.accumulate(accumulator.as_mut(), frame.rows().skip(done))?;
            self.push_result(accumulator.as_mut())?;
            previous = frame;
        }
        Ok(())
    }

    /// Appends the results for `frames`. The accumulator holds the rows `held`, which are in all of them.
    fn divide(&mut self, frames: &[FrameRows], mut accumulator: Box<dyn Accumulator>, held: &FrameRows) -> Result<()> {
        let common = FrameRows(std::array::from_fn(|part| {
            let ranges = frames.iter().map(|frame| &frame.0[part]);
            ranges.fold(0..usize::MAX, |common, range| common.start.max(range.start)..common.end.min(range.end))
        }));
        for (wanted, held) in common.0.iter().zip(&held.0) {
            let held = if held.is_empty() { wanted.end..wanted.end } else { held.clone() };
            self.accumulate(accumulator.as_mut(), (wanted.start..held.start).chain(held.end..wanted.end))?;
        }
        if frames.len() == 1 {
            return self.push_result(accumulator.as_mut());
        }
        let (first, second) = frames.split_at(frames.len() / 2);
        let copy = accumulator.fork().ok_or_else(|| SqlError::internal("an aggregate's state can't be copied"))?;
        self.divide(first, copy, &common)?;
        self.divide(second, accumulator, &common)
    }

    fn accumulate(&mut self, accumulator: &mut dyn Accumulator, rows: impl Iterator<Item = usize>) -> Result<()> {
        let ctx = self.partition.ctx;
        for at in rows {
            ctx.eval.check_cancel()?;
            if self.inputs[at].is_none() {
                let env = self.partition.env(at);
                let passes = all_true(self.call.filter.as_slice(), env, ctx)?;
                let args = passes.then(|| eval_all(&self.call.args, env, ctx)).transpose()?;
                ctx.runtime.charge_memory_bytes(args.as_ref().map_or(0, row_bytes))?;
                self.inputs[at] = Some(args);
            }
            if let Some(Some(args)) = &self.inputs[at] {
                accumulator.update(args, &ctx.eval)?;
            }
        }
        Ok(())
    }

    fn push_result(&mut self, accumulator: &mut dyn Accumulator) -> Result<()> {
        let ctx = self.partition.ctx;
        let value = accumulator.finish(&ctx.eval)?.bounded()?;
        ctx.runtime.charge_memory_bytes(value_memory_bytes(&value))?;
        self.results.push(value);
        Ok(())
    }
}
