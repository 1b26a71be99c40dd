//! Executes window functions: sorts the input, and then computes each call for one partition at a time.

use std::ops::Range;

use rockpool_catalog::session::Row;
use rockpool_plan::env::{row_bytes, value_memory_bytes};
use rockpool_plan::{Expr, Plan, Ranking, Window, WindowBuiltin, WindowCall, WindowFunction};
use rockpool_types::{Result, SqlError, SqlState, Value};

use super::cancellable_sort::sort_cancellably;
use super::eval::{Env, eval, eval_each};
use super::operators::compare_sort_keys;
use super::window_aggregate::aggregate_frames;
use super::window_frame::{FrameFinder, FrameRows};
use super::{Context, Frame, Rows, open_plan};

/// The memory per row of a partition for its peer group, its frame and one result.
const ROW_STATE_BYTES: usize = 128;

struct KeyedRow {
    partition: Row,
    order: Row,
    row: Row,
}

/// The sorted rows of one partition.
pub(super) struct Partition<'a> {
    rows: &'a [KeyedRow],
    /// The peer groups: the runs of rows that are equal in the window's order.
    pub(super) groups: Vec<Range<usize>>,
    /// For each row, the position of its peer group.
    pub(super) group_of: Vec<usize>,
    outer: Option<&'a Frame<'a>>,
    pub(super) ctx: &'a Context<'a>,
}

pub(super) fn open_window<'a>(
    input: &'a Plan,
    window: &'a Window,
    outer: Option<&'a Frame<'a>>,
    ctx: &'a Context<'a>,
) -> Result<Rows<'a>> {
    let finder =
        |(_, call): &'a (_, WindowCall)| FrameFinder::new(&call.frame, &window.order, Env::new(&[], outer), ctx);
    let finders = window.calls.iter().map(finder).collect::<Result<Vec<_>>>()?;
    let mut rows = Vec::new();
    for row in open_plan(input, outer, ctx)? {
        let row = row?;
        let partition = eval_each(window.partition.iter(), Env::new(&row, outer), ctx)?;
        let order = eval_each(window.order.iter().map(|key| &key.expr), Env::new(&row, outer), ctx)?;
        ctx.runtime.charge_memory_bytes(row_bytes(&row) + row_bytes(&partition) + row_bytes(&order))?;
        rows.push(KeyedRow { partition, order, row });
    }
    let order = |a: &KeyedRow, b: &KeyedRow| {
        a.partition.cmp(&b.partition).then_with(|| compare_sort_keys(&window.order, &a.order, &b.order))
    };
    sort_cancellably(&mut rows, order, &ctx.eval)?;
    for rows in rows.chunk_by_mut(|a, b| a.partition == b.partition) {
        let results = ctx.runtime.with_memory_scope(|| {
            ctx.runtime.charge_memory_bytes(rows.len() * ROW_STATE_BYTES)?;
            let partition = Partition::new(rows, outer, ctx);
            let calls = window.calls.iter().zip(&finders);
            calls.map(|((_, call), finder)| partition.compute(call, finder)).collect::<Result<Vec<_>>>()
        })?;
        for column in results {
            for (keyed, value) in rows.iter_mut().zip(column) {
                ctx.runtime.charge_memory_bytes(value_memory_bytes(&value))?;
                keyed.row.push(value);
            }
        }
    }
    Ok(Box::new(rows.into_iter().map(move |KeyedRow { partition, order, row }| {
        ctx.runtime.release_memory(row_bytes(&row) + row_bytes(&partition) + row_bytes(&order));
        ctx.eval.check_cancel().map(|()| row)
    })))
}

impl<'a> Partition<'a> {
    fn new(rows: &'a [KeyedRow], outer: Option<&'a Frame<'a>>, ctx: &'a Context<'a>) -> Self {
        let (mut groups, mut group_of) = (Vec::new(), Vec::with_capacity(rows.len()));
        for peers in rows.chunk_by(|a, b| a.order == b.order) {
            let range = group_of.len()..group_of.len() + peers.len();
            group_of.resize(range.end, groups.len());
            groups.push(range);
        }
        Partition { rows, groups, group_of, outer, ctx }
    }

    pub(super) fn row_count(&self) -> usize {
        self.rows.len()
    }

    pub(super) fn env(&self, at: usize) -> Env<'a> {
        Env::new(&self.rows[at].row, self.outer)
    }

    pub(super) fn eval_at(&self, expr: &Expr, at: usize) -> Result<Value> {
        eval(expr, self.env(at), self.ctx)
    }

    /// Computes a value for each row, and charges it to the memory budget.
    pub(super) fn map_rows(&self, mut value_at: impl FnMut(usize) -> Result<Value>) -> Result<Vec<Value>> {
        let charged = |at| {
            self.ctx.eval.check_cancel()?;
            let value = value_at(at)?;
            self.ctx.runtime.charge_memory_bytes(value_memory_bytes(&value))?;
            Ok(value)
        };
        (0..self.row_count()).map(charged).collect()
    }

    fn compute(&self, call: &WindowCall, finder: &FrameFinder<'_>) -> Result<Vec<Value>> {
        let (builtin, args) = match &call.function {
            WindowFunction::Aggregate(call) => return aggregate_frames(call, &finder.frames(self)?, self),
            WindowFunction::Builtin(builtin, args) => (*builtin, args),
        };
        let pick = |row_of: &dyn Fn(&FrameRows, usize) -> Result<Option<usize>>| {
            let frames = finder.frames(self)?;
            self.map_rows(|at| row_of(&frames[at], at)?.map_or(Ok(Value::Null), |row| self.eval_at(&args[0], row)))
        };
        match builtin {
            WindowBuiltin::RowNumber => self.map_rows(|at| Ok(Value::Int8(at as i64 + 1))),
            WindowBuiltin::Rank(ranking) => self.map_rows(|at| Ok(self.rank(ranking, at))),
            WindowBuiltin::Ntile => self.ntile(&args[0]),
            WindowBuiltin::Lag => self.map_rows(|at| self.shifted(args, at, -1)),
            WindowBuiltin::Lead => self.map_rows(|at| self.shifted(args, at, 1)),
            WindowBuiltin::FirstValue => pick(&|frame, _| Ok(frame.rows().next())),
            WindowBuiltin::LastValue => pick(&|frame, _| Ok(frame.rows().next_back())),
            WindowBuiltin::NthValue => pick(&|frame, at| match self.eval_at(&args[1], at)?.as_i64() {
                None => Ok(None),
                Some(number @ 1..) => Ok(frame.rows().nth(number as usize - 1)),
                Some(_) => {
                    let message = "argument of nth_value must be greater than zero";
                    Err(SqlError::new(SqlState::INVALID_ARGUMENT_FOR_NTH_VALUE, message))
                }
            }),
        }
    }

    fn rank(&self, ranking: Ranking, at: usize) -> Value {
        let (peers, rows) = (&self.groups[self.group_of[at]], self.row_count());
        match ranking {
            Ranking::Rank => Value::Int8(peers.start as i64 + 1),
            Ranking::DenseRank => Value::Int8(self.group_of[at] as i64 + 1),
            Ranking::PercentRank => Value::Float8(peers.start as f64 / (rows - 1).max(1) as f64),
            Ranking::CumeDist => Value::Float8(peers.end as f64 / rows as f64),
        }
    }

    /// The first row whose argument is not NULL fixes the number of buckets. The larger buckets come first.
    fn ntile(&self, buckets: &Expr) -> Result<Vec<Value>> {
        let mut fixed = None;
        self.map_rows(|at| {
            if fixed.is_none() {
                fixed = self.eval_at(buckets, at)?.as_i64().map(|buckets| (at, buckets));
            }
            let Some((first, buckets)) = fixed else { return Ok(Value::Null) };
            if buckets <= 0 {
                let message = "argument of ntile must be greater than zero";
                return Err(SqlError::new(SqlState::INVALID_ARGUMENT_FOR_NTILE, message));
            }
            let (at, size, larger) =
                (at - first, self.row_count() / buckets as usize, self.row_count() % buckets as usize);
            let bucket = if at < larger * (size + 1) { at / (size + 1) } else { (at - larger) / size };
            Ok(Value::Int4(bucket as i32 + 1))
        })
    }

    /// Implements `lag` and `lead`, whose arguments are a value, an offset and a default.
    fn shifted(&self, args: &[Expr], at: usize, sign: i64) -> Result<Value> {
        let offset = args.get(1).map_or(Ok(Value::Int4(1)), |offset| self.eval_at(offset, at))?;
        let Some(offset) = offset.as_i64() else { return Ok(Value::Null) };
        match usize::try_from(at as i64 + sign * offset) {
            Ok(row) if row < self.row_count() => self.eval_at(&args[0], row),
            _ => args.get(2).map_or(Ok(Value::Null), |default| self.eval_at(default, at)),
        }
    }
}
