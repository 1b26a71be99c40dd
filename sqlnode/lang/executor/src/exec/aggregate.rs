//! Hash aggregation, with one accumulator per group and aggregate. Groups are output in key order.
//!
//! Once the hash table is full, the rows of further groups are sorted, and those groups are aggregated one at a time.

use std::collections::BTreeSet;

use rockpool_catalog::session::Row;
use rockpool_plan::env::{RowTable, row_bytes};
use rockpool_plan::{AggregateCall, ColumnId, Expr, GroupingSets, Plan};
use rockpool_types::func::Accumulator;
use rockpool_types::{Result, Value};

use super::cancellable_sort::sort_cancellably;
use super::eval::{Env, all_true, eval_each, eval_into};
use super::held_memory::HeldMemory;
use super::operators::compare_sort_keys;
use super::reader::eval_or_borrow;
use super::sorter::{KeyGroups, Sorter};
use super::spill_file::SpillFile;
use super::{Context, Frame, Rows, for_each_row};

struct AggregateState {
    accumulator: Box<dyn Accumulator>,
    /// True if every row goes straight to the accumulator, which does not grow.
    is_plain: bool,
    /// The distinct arguments of a DISTINCT aggregate. They are accumulated at the end, in sorted order.
    seen: BTreeSet<Row>,
    /// Sort keys and arguments of an aggregate with ORDER BY.
    ordered: Vec<(Row, Row)>,
}

/// The estimated memory of one aggregate in one group.
const STATE_BYTES: usize = 128;

/// Starts, updates and finishes the aggregates of groups.
struct Aggregator<'a> {
    calls: &'a [(ColumnId, AggregateCall)],
    /// Reusable buffer for one call's arguments.
    args: Row,
    memory: HeldMemory<'a>,
    frame: Option<&'a Frame<'a>>,
    ctx: &'a Context<'a>,
}

struct Groups<'a> {
    aggregator: Aggregator<'a>,
    table: RowTable<Vec<AggregateState>>,
    /// The rows of the groups that are not in `table`.
    overflow: Option<Sorter<'a>>,
}

pub(super) fn open_aggregate<'a>(
    input: &'a Plan,
    groups: &'a [(ColumnId, Expr)],
    aggregates: &'a [(ColumnId, AggregateCall)],
    sets: Option<&'a GroupingSets>,
    frame: Option<&'a Frame<'a>>,
    ctx: &'a Context<'a>,
) -> Result<Rows<'a>> {
    let mut aggregator = Aggregator::new(aggregates, frame, ctx);
    if groups.is_empty() && sets.is_none() {
        // Without GROUP BY there is exactly one group, even for empty input.
        let mut states = aggregator.start(&[])?;
        for_each_row(input, frame, ctx, &mut |row| aggregator.update(&mut states, row))?;
        return Ok(Box::new(std::iter::once(aggregator.finish(vec![], states))));
    }
    let mut all = Groups { aggregator, table: ctx.runtime.new_row_table(), overflow: None };
    let (mut key, mut set_key) = (Row::new(), Row::new());
    let omitted = sets.map_or(&[][..], |sets| &sets.omitted);
    // An empty grouping set has a group even for empty input.
    for (at, omitted) in omitted.iter().enumerate().filter(|(_, omitted)| omitted.len() == groups.len()) {
        key.resize(groups.len(), Value::Null);
        key_in_set(&key, at, omitted, &mut set_key);
        all.table.get_or_insert(&set_key, || all.aggregator.start(&set_key))?;
    }
    for_each_row(input, frame, ctx, &mut |row| {
        let env = Env::new(row, frame);
        eval_into(&mut key, groups.iter().map(|(_, expr)| expr), env, ctx)?;
        if sets.is_none() {
            return all.add_row(&key, row);
        }
        omitted.iter().enumerate().try_for_each(|(at, omitted)| {
            key_in_set(&key, at, omitted, &mut set_key);
            all.add_row(&set_key, row)
        })
    })?;
    all.into_rows()
}

/// Builds a row's group key for the grouping set at position `set`.
fn key_in_set(key: &Row, set: usize, omitted: &[usize], into: &mut Row) {
    into.clone_from(key);
    omitted.iter().for_each(|at| into[*at] = Value::Null);
    into.push(Value::Int4(set as i32 + 1));
}

impl<'a> Groups<'a> {
    fn add_row(&mut self, key: &[Value], row: &[Value]) -> Result<()> {
        let Groups { aggregator, table, overflow } = self;
        if let Some(states) = table.get_mut(key) {
            return aggregator.update(states, row);
        }
        if overflow.is_none()
            && let Some(scratch) = aggregator.memory.scratch_if_full()
        {
            *overflow = Some(Sorter::ascending(key.len(), &SpillFile::new(scratch), aggregator.ctx));
        }
        if let Some(overflow) = overflow {
            return overflow.push(&[row, key]);
        }
        let states = table.get_or_insert(key, || aggregator.start(key))?;
        aggregator.update(states, row)
    }

    fn into_rows(self) -> Result<Rows<'a>> {
        let Groups { aggregator, table, overflow } = self;
        let mut hashed: Vec<_> = table.into_entries().collect();
        sort_cancellably(&mut hashed, |a, b| a.0.cmp(&b.0), &aggregator.ctx.eval)?;
        let (mut hashed, mut sorted) = (hashed.into_iter().peekable(), overflow.map(KeyGroups::new).transpose()?);
        Ok(Box::new(std::iter::from_fn(move || {
            let sorted_key = sorted.as_ref().and_then(KeyGroups::next_key);
            if let Some((key, states)) = hashed.next_if(|(key, _)| sorted_key.is_none_or(|other| key[..] < *other)) {
                return Some(aggregator.finish(key, states));
            }
            let key = sorted_key?.to_vec();
            Some(aggregator.aggregate_sorted_group(key, sorted.as_mut()?))
        })))
    }
}

impl<'a> Aggregator<'a> {
    fn new(calls: &'a [(ColumnId, AggregateCall)], frame: Option<&'a Frame<'a>>, ctx: &'a Context<'a>) -> Self {
        Aggregator { calls, args: Row::new(), memory: HeldMemory::new(ctx), frame, ctx }
    }

    fn start(&mut self, key: &[Value]) -> Result<Vec<AggregateState>> {
        self.memory.charge(row_bytes(key) + STATE_BYTES * self.calls.len())?;
        let mut states = Vec::with_capacity(self.calls.len());
        for (_, call) in self.calls {
            let accumulator = call.function.accumulator()?;
            states.push(AggregateState {
                is_plain: call.filter.is_none() && !call.distinct && call.order.is_empty() && !accumulator.keeps_rows(),
                accumulator,
                seen: BTreeSet::new(),
                ordered: vec![],
            });
        }
        Ok(states)
    }

    fn update(&mut self, states: &mut [AggregateState], row: &[Value]) -> Result<()> {
        let (env, ctx) = (Env::new(row, self.frame), self.ctx);
        for ((_, call), state) in self.calls.iter().zip(states) {
            if state.is_plain {
                state.accumulator.update(eval_or_borrow(&mut self.args, &call.args, env, ctx)?, &ctx.eval)?;
            } else if all_true(call.filter.as_slice(), env, ctx)? {
                self.update_or_collect(call, state, env)?;
            }
        }
        Ok(())
    }

    #[inline(never)]
    fn update_or_collect(&mut self, call: &AggregateCall, state: &mut AggregateState, env: Env<'_>) -> Result<()> {
        let ctx = self.ctx;
        let args = eval_or_borrow(&mut self.args, &call.args, env, ctx)?;
        if call.distinct {
            if state.seen.contains(args) {
                return Ok(());
            }
            self.memory.charge(row_bytes(args))?;
            state.seen.insert(args.to_vec());
        }
        if !call.order.is_empty() {
            let keys = eval_each(call.order.iter().map(|key| &key.expr), env, ctx)?;
            self.memory.charge(row_bytes(&keys) + row_bytes(args))?;
            state.ordered.push((keys, args.to_vec()));
        } else if !call.distinct {
            if state.accumulator.keeps_rows() {
                self.memory.charge(row_bytes(args))?;
            }
            state.accumulator.update(args, &ctx.eval)?;
        }
        Ok(())
    }

    /// Appends a group's results to its key.
    fn finish(&self, mut row: Row, states: Vec<AggregateState>) -> Result<Row> {
        let eval = &self.ctx.eval;
        row.reserve_exact(states.len());
        for ((_, call), mut state) in self.calls.iter().zip(states) {
            sort_cancellably(&mut state.ordered, |a, b| compare_sort_keys(&call.order, &a.0, &b.0), eval)?;
            let unordered = state.seen.iter().take_while(|_| call.order.is_empty());
            for args in unordered.chain(state.ordered.iter().map(|(_, args)| args)) {
                eval.check_cancel()?;
                state.accumulator.update(args, eval)?;
            }
            row.push(state.accumulator.finish(eval)?.bounded()?);
        }
        eval.check_cancel().map(|()| row)
    }

    fn aggregate_sorted_group(&self, key: Row, rows: &mut KeyGroups<'_>) -> Result<Row> {
        // An aggregator of its own releases the group's memory at its end.
        let mut single = Aggregator::new(self.calls, self.frame, self.ctx);
        let mut states = single.start(&key)?;
        while let Some(row) = rows.next_with_key(&key)? {
            single.update(&mut states, &row)?;
        }
        single.finish(key, states)
    }
}
