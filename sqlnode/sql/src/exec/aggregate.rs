//! Hash aggregation, with one accumulator per group and aggregate. Groups are output in key order.

use std::collections::BTreeSet;

use rockpool_types::func::Accumulator;
use rockpool_types::{Result, Value};

use super::cancellable_sort::sort_cancellably;
use super::eval::{Env, all_true, eval, eval_all, eval_into};
use super::operators::compare_sort_keys;
use super::{Context, Frame, Rows, for_each_row};
use crate::plan::{AggregateCall, ColumnId, Expr, GroupingSets, Plan};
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
    sets: Option<&'a GroupingSets>,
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
    let accumulate = |states: &mut Vec<AggregateState>, env: Env<'_>| {
        aggregates.iter().zip(states).try_for_each(|((_, call), state)| accumulate_row(call, state, env, ctx))
    };
    if groups.is_empty() && sets.is_none() {
        // Without GROUP BY there is exactly one group, even for empty input.
        let mut states = start()?;
        for_each_row(input, frame, ctx, &mut |row| accumulate(&mut states, Env::new(row, frame)))?;
        return Ok(Box::new(finish_groups(vec![(vec![], states)], aggregates, ctx)));
    }
    let start_group = |key: &Row| {
        ctx.runtime.charge_row_memory(key)?;
        ctx.runtime.charge_memory_bytes(128 * aggregates.len())?;
        start()
    };
    let (mut table, mut key, mut set_key) = (ctx.runtime.new_row_table(), Row::new(), Row::new());
    let omitted = sets.map_or(&[][..], |sets| &sets.omitted);
    // An empty grouping set has a group even for empty input.
    for (at, omitted) in omitted.iter().enumerate().filter(|(_, omitted)| omitted.len() == groups.len()) {
        key.resize(groups.len(), Value::Null);
        key_in_set(&key, at, omitted, &mut set_key);
        table.get_or_insert(&set_key, || start_group(&set_key))?;
    }
    for_each_row(input, frame, ctx, &mut |row| {
        let env = Env::new(row, frame);
        eval_into(&mut key, groups.iter().map(|(_, expr)| expr), env, ctx)?;
        if sets.is_none() {
            return accumulate(table.get_or_insert(&key, || start_group(&key))?, env);
        }
        omitted.iter().enumerate().try_for_each(|(at, omitted)| {
            key_in_set(&key, at, omitted, &mut set_key);
            accumulate(table.get_or_insert(&set_key, || start_group(&set_key))?, env)
        })
    })?;
    let mut sorted: Vec<_> = table.into_entries().collect();
    sort_cancellably(&mut sorted, |a, b| a.0.cmp(&b.0), &ctx.eval)?;
    Ok(Box::new(finish_groups(sorted, aggregates, ctx)))
}

/// Builds a row's group key for the grouping set at position `set`.
fn key_in_set(key: &Row, set: usize, omitted: &[usize], into: &mut Row) {
    into.clone_from(key);
    omitted.iter().for_each(|at| into[*at] = Value::Null);
    into.push(Value::Int4(set as i32 + 1));
}

fn finish_groups<'a>(
    table: Vec<(Row, Vec<AggregateState>)>,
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
