//! Finds the window frame of each row of a partition. RANGE offsets are found by binary search.

use std::cmp::Ordering;
use std::ops::Range;

use rockpool_plan::{FrameBound, FrameExclusion, FrameUnits, SortKey, WindowFrame};
use rockpool_types::func::{ResolvedFunction, resolve_operator};
use rockpool_types::{Interval, Numeric, Result, SqlError, SqlState, Type, Value};

use super::Context;
use super::eval::{Env, eval};
use super::window::Partition;

/// A frame's rows: those before the excluded ones, the current row if only its ties are excluded, and those after.
#[derive(Clone, Default, PartialEq, Eq)]
pub(super) struct FrameRows(pub(super) [Range<usize>; 3]);

impl FrameRows {
    pub(super) fn rows(&self) -> impl DoubleEndedIterator<Item = usize> {
        let [before, current, after] = self.0.clone();
        before.chain(current).chain(after)
    }

    pub(super) fn row_count(&self) -> usize {
        self.0.iter().map(ExactSizeIterator::len).sum()
    }
}

/// A frame definition whose offsets are evaluated.
pub(super) struct FrameFinder<'a> {
    frame: &'a WindowFrame,
    descending: bool,
    /// The offsets of the start and the end, or NULL for a bound without one.
    offsets: [Value; 2],
    /// The operators that add an offset to a timestamp or interval key, and subtract it.
    operators: Option<[ResolvedFunction; 2]>,
}

/// The sort key at which a RANGE frame starts or ends.
enum Target {
    At(Value),
    /// A key beyond the type's range: below it for `Less`, above it for `Greater`.
    Overflow(Ordering),
    /// An infinite distance from an infinite key, which reaches all numbers.
    AllNumbers,
}

impl<'a> FrameFinder<'a> {
    pub(super) fn new(frame: &'a WindowFrame, order: &[SortKey], env: Env<'_>, ctx: &Context<'_>) -> Result<Self> {
        let offset = |bound: &FrameBound, which: &str| {
            let Some(expr) = bound.offset() else { return Ok(Value::Null) };
            match eval(expr, env, ctx)? {
                Value::Null => Err(SqlError::new(
                    SqlState::NULL_VALUE_NOT_ALLOWED,
                    format!("frame {which} offset must not be null"),
                )),
                value if is_negative_or_nan(&value) => {
                    let message = match frame.units {
                        FrameUnits::Range => "invalid preceding or following size in window function".to_string(),
                        _ => format!("frame {which} offset must not be negative"),
                    };
                    Err(SqlError::new(SqlState::INVALID_PRECEDING_OR_FOLLOWING_SIZE, message))
                }
                value => Ok(value),
            }
        };
        let operators = match frame.range_key.as_ref().map(|key| key.ty()) {
            Some(ty @ (Type::Timestamp(_) | Type::Timestamptz(_) | Type::Interval(_))) => {
                let operator = |symbol| resolve_operator(symbol, Some(&ty), &Type::Interval(None));
                Some([operator("+")?, operator("-")?])
            }
            _ => None,
        };
        let offsets = [offset(&frame.start, "starting")?, offset(&frame.end, "ending")?];
        Ok(FrameFinder { frame, descending: order.first().is_some_and(|key| key.descending), offsets, operators })
    }

    pub(super) fn frames(&self, partition: &Partition<'_>) -> Result<Vec<FrameRows>> {
        let keys = match &self.frame.range_key {
            Some(key) => partition.map_rows(|at| partition.eval_at(key, at))?,
            None => vec![],
        };
        let frame_of = |at: usize| {
            partition.ctx.eval.check_cancel()?;
            let start = self.edge(at, false, &keys, partition)?;
            let end = self.edge(at, true, &keys, partition)?.max(start);
            let clip = |range: Range<usize>| range.start.clamp(start, end)..range.end.clamp(start, end);
            let (peers, own) = (partition.groups[partition.group_of[at]].clone(), at..at + 1);
            let (excluded, kept) = match self.frame.exclusion {
                FrameExclusion::NoOthers => return Ok(FrameRows([start..end, 0..0, 0..0])),
                FrameExclusion::CurrentRow => (clip(own), 0..0),
                FrameExclusion::Group => (clip(peers), 0..0),
                FrameExclusion::Ties => (clip(peers), clip(own)),
            };
            Ok(FrameRows([start..excluded.start, kept, excluded.end..end]))
        };
        (0..partition.row_count()).map(frame_of).collect()
    }

    /// Returns the position of the first row in a row's frame or, for `is_end`, of the first row after it.
    fn edge(&self, at: usize, is_end: bool, keys: &[Value], partition: &Partition<'_>) -> Result<usize> {
        let (rows, offset) = (partition.row_count(), &self.offsets[usize::from(is_end)]);
        let (distance, preceding) = match if is_end { &self.frame.end } else { &self.frame.start } {
            FrameBound::Unbounded => return Ok(if is_end { rows } else { 0 }),
            // The frame of a NULL key is its peer group.
            FrameBound::Offset { preceding, .. } if self.frame.units == FrameUnits::Range => match &keys[at] {
                Value::Null => (0, false),
                _ => return self.range_edge(at, is_end, *preceding, keys, partition.ctx),
            },
            FrameBound::Offset { preceding, .. } => (i128::from(offset.as_i64().unwrap_or(0)), *preceding),
            FrameBound::CurrentRow => (0, false),
        };
        let step = if preceding { -distance } else { distance } + i128::from(is_end);
        let moved = |from: usize, most: usize| (from as i128 + step).clamp(0, most as i128) as usize;
        Ok(match self.frame.units {
            FrameUnits::Rows => moved(at, rows),
            FrameUnits::Range | FrameUnits::Groups => {
                let groups = &partition.groups;
                groups.get(moved(partition.group_of[at], groups.len())).map_or(rows, |group| group.start)
            }
        })
    }

    fn range_edge(&self, at: usize, is_end: bool, preceding: bool, keys: &[Value], ctx: &Context<'_>) -> Result<usize> {
        let target = self.target(&keys[at], &self.offsets[usize::from(is_end)], preceding != self.descending, ctx)?;
        let nulls_first = keys[0].is_null();
        Ok(keys.partition_point(|key| {
            let order = match &target {
                _ if key.is_null() => return nulls_first,
                Target::At(target) => key.cmp(target),
                Target::Overflow(side) => side.reverse(),
                Target::AllNumbers if is_nan(key) => Ordering::Greater,
                Target::AllNumbers => Ordering::Equal,
            };
            let order = if self.descending { order.reverse() } else { order };
            order.is_lt() || (is_end && order.is_eq())
        }))
    }

    fn target(&self, key: &Value, offset: &Value, subtract: bool, ctx: &Context<'_>) -> Result<Target> {
        let whole = |key: i64, offset: i64| if subtract { key.checked_sub(offset) } else { key.checked_add(offset) };
        let moved = match (key, offset, &self.operators) {
            (Value::Int8(key), Value::Int8(offset), _) => whole(*key, *offset).map(Value::Int8),
            // A time of day does not wrap around here, and ignores an interval's days and months.
            (Value::Time(key), Value::Interval(offset), _) => whole(*key, offset.micros).map(Value::Time),
            (Value::Float8(key), Value::Float8(offset), _) => {
                Some(Value::Float8(if subtract { key - offset } else { key + offset }))
            }
            (Value::Numeric(key), Value::Numeric(offset), _) => {
                Some(Value::Numeric(if subtract { key.subtract(offset) } else { key.add(offset) }?))
            }
            (_, _, Some(operators)) => {
                Some(operators[usize::from(subtract)].call(&[key.clone(), offset.clone()], &ctx.eval)?)
            }
            _ => return Err(SqlError::internal("the offset of a RANGE frame does not match its sort key")),
        };
        Ok(match moved {
            None => Target::Overflow(if subtract { Ordering::Less } else { Ordering::Greater }),
            Some(moved) if is_nan(&moved) && !is_nan(key) => Target::AllNumbers,
            Some(moved) => Target::At(moved),
        })
    }
}

fn is_nan(value: &Value) -> bool {
    match value {
        Value::Float8(number) => number.is_nan(),
        Value::Numeric(number) => number.is_nan(),
        _ => false,
    }
}

fn is_negative_or_nan(offset: &Value) -> bool {
    is_nan(offset)
        || match offset {
            Value::Int8(number) => *number < 0,
            Value::Float8(number) => *number < 0.0,
            Value::Numeric(number) => *number < Numeric::zero(),
            Value::Interval(interval) => *interval < Interval::default(),
            _ => false,
        }
}
