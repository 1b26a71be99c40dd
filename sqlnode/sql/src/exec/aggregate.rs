//! Aggregation, with one accumulator per group and aggregate. Groups are output in key order.

use std::collections::{BTreeMap, BTreeSet};

use rockpool_types::Result;
use rockpool_types::func::Accumulator;

use super::cancellable_sort::sort_cancellably;
use super::eval::{Env, all_true, eval, eval_all};
use super::operators::compare_sort_keys;
use super::{Context, Frame, Rows, for_each_row};
use crate::plan::{AggregateCall, ColumnId, Expr, Plan};
use crate::session::Row;

struct AggregateState {
    accumulator: Box<dyn Accumulator>,
    /// The distinct arguments of a DISTINCT aggregate. They are accumulated at the end, in sorted order.
    seen: BTreeSet<Row>,
    /// Sort keys and arguments of an aggregate with ORDER BY.
    ordered: Vec<(Row, Row)>,
    /// Reusable buffer for one row's arguments.
    args: Row,
}

pub(super) fn open_aggregate<'a>(
    input: &'a Plan,
    groups: &'a [(ColumnId, Expr)],
    aggregates: &'a [(ColumnId, AggregateCall)],
    frame: Option<&'a Frame<'a>>,
    ctx: &'a Context<'a>,
) -> Result<Rows<'a>> {
    let start = || -> Result<Vec<AggregateState>> {
        let state = |(_, call): &(ColumnId, AggregateCall)| {
            let accumulator = call.function.accumulator()?;
            Ok(AggregateState { accumulator, seen: BTreeSet::new(), ordered: vec![], args: vec![] })
        };
        aggregates.iter().map(state).collect()
    };
    let mut table: BTreeMap<Row, Vec<AggregateState>> = BTreeMap::new();
    if groups.is_empty() {
        // Without GROUP BY there is exactly one group, even for empty input.
        let states = table.entry(vec![]).or_insert(start()?);
        for_each_row(input, frame, ctx, &mut |row| {
            let env = Env::new(row, frame);
            aggregates
                .iter()
                .zip(states.iter_mut())
                .try_for_each(|((_, call), state)| accumulate_row(call, state, env, ctx))
        })?;
        return Ok(Box::new(finish_groups(table, aggregates, ctx)));
    }
    for_each_row(input, frame, ctx, &mut |row| {
        let env = Env::new(row, frame);
        let key = groups.iter().map(|(_, expr)| eval(expr, env, ctx)).collect::<Result<Row>>()?;
        let states = match table.get_mut(&key) {
            Some(states) => states,
            None => {
                ctx.runtime.charge_row_memory(&key)?;
                ctx.runtime.charge_memory_bytes(128 * aggregates.len())?;
                table.entry(key).or_insert(start()?)
            }
        };
        for ((_, call), state) in aggregates.iter().zip(states) {
            accumulate_row(call, state, env, ctx)?;
        }
        Ok(())
    })?;
    Ok(Box::new(finish_groups(table, aggregates, ctx)))
}

fn finish_groups<'a>(
    table: BTreeMap<Row, Vec<AggregateState>>,
    aggregates: &'a [(ColumnId, AggregateCall)],
    ctx: &'a Context<'a>,
) -> impl Iterator<Item = Result<Row>> + 'a {
    table.into_iter().map(move |(mut row, states)| {
        for ((_, call), mut state) in aggregates.iter().zip(states) {
            if call.order.is_empty() {
                for args in &state.seen {
                    ctx.eval.check_cancel()?;
                    state.accumulator.update(args, &ctx.eval)?;
                }
            }
            sort_cancellably(&mut state.ordered, |a, b| compare_sort_keys(&call.order, &a.0, &b.0), &ctx.eval)?;
            for (_, args) in &state.ordered {
                ctx.eval.check_cancel()?;
                state.accumulator.update(args, &ctx.eval)?;
            }
            ctx.eval.check_cancel()?;
            row.push(state.accumulator.finish(&ctx.eval)?.bounded()?);
        }
        Ok(row)
    })
}

fn accumulate_row(call: &AggregateCall, state: &mut AggregateState, env: Env<'_>, ctx: &Context<'_>) -> Result<()> {
    if let Some(filter) = &call.filter
        && !all_true(std::slice::from_ref(filter), env, ctx)?
    {
        return Ok(());
    }
    if !call.distinct && call.order.is_empty() {
        state.args.clear();
        for arg in &call.args {
            state.args.push(eval(arg, env, ctx)?);
        }
        if state.accumulator.keeps_rows() {
            ctx.runtime.charge_row_memory(&state.args)?;
        }
        return state.accumulator.update(&state.args, &ctx.eval);
    }
    let args = eval_all(&call.args, env, ctx)?;
    if call.distinct && call.order.is_empty() {
        if !state.seen.contains(&args) {
            ctx.runtime.charge_row_memory(&args)?;
            state.seen.insert(args);
        }
        return Ok(());
    }
    if call.distinct {
        if state.seen.contains(&args) {
            return Ok(());
        }
        ctx.runtime.charge_row_memory(&args)?;
        state.seen.insert(args.clone());
    }
    let keys = call.order.iter().map(|key| eval(&key.expr, env, ctx)).collect::<Result<Row>>()?;
    ctx.runtime.charge_row_memory(&keys)?;
    ctx.runtime.charge_row_memory(&args)?;
    state.ordered.push((keys, args));
    Ok(())
}
