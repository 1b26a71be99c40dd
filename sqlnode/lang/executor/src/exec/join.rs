//! Nested loop, lateral and hash joins.
//!
//! All strategies return rows in the same order: by left row, then by right row, with unmatched right rows last. So the
//! strategy never affects the result. The right side is read only once there is a left row. Pairs are tested in place
//! and copied only if they match.

use rockpool_catalog::session::Row;
use rockpool_plan::env::{RowTable, row_bytes};
use rockpool_plan::{Expr, Join, JoinKind, Strategy};
use rockpool_types::{Result, Value};

use super::eval::{Env, all_true};
use super::held_memory::HeldMemory;
use super::merge_join::MergeJoin;
use super::read_ahead::LeftRows;
use super::reader::{Reader, eval_or_borrow, from_rows, open_reader};
use super::spill_file::SpillFile;
use super::{Context, Frame, for_each_row};

/// The number of right rows at which a hash join first reads ahead on its left side. It does so again at each doubling.
const READ_AHEAD_RIGHT_ROWS_MIN: usize = 1_024;
/// It then reads at most one left row for this many right rows.
const RIGHT_ROWS_PER_LEFT_ROW: usize = 4;

/// Ends a chain of right rows.
const NO_ROW: usize = usize::MAX;

/// A join's right rows, chained by key. In a nested loop join, all have the empty key. A semi or anti join on equal keys
/// alone stores only the keys.
struct BuildSide<'a> {
    rows: Vec<RightRow>,
    /// The positions of each key's first and last row.
    by_key: RowTable<(usize, usize)>,
    memory: HeldMemory<'a>,
}

struct RightRow {
    values: Box<[Value]>,
    /// The position of the next row with the same key.
    next: usize,
    is_matched: bool,
}

pub(super) fn open_join<'a>(join: &'a Join, frame: Option<&'a Frame<'a>>, ctx: &'a Context<'a>) -> Result<Reader<'a>> {
    let left = open_reader(&join.left, frame, ctx)?;
    let right_width = join.right.output_columns().len();
    let keys: (&[Expr], &[Expr]) = match &join.strategy {
        Strategy::Lateral => return Ok(lateral_rows(join, left, right_width, frame, ctx)),
        Strategy::Nested => (&[], &[]),
        Strategy::Hash { left_keys, right_keys } => (left_keys, right_keys),
    };
    let (left, right) = (LeftRows::new(left, ctx), BuildSide::new(ctx));
    let (left_row, key, phase) = (Row::new(), Row::new(), Phase::Start);
    let mut state = HashJoin { join, keys, frame, ctx, left, right, right_width, left_row, key, phase };
    Ok(Box::new(move |row| state.read_next(row)))
}

/// A running nested loop or hash join.
struct HashJoin<'a> {
    join: &'a Join,
    /// The left and the right keys.
    keys: (&'a [Expr], &'a [Expr]),
    frame: Option<&'a Frame<'a>>,
    ctx: &'a Context<'a>,
    left: LeftRows<'a>,
    right: BuildSide<'a>,
    right_width: usize,
    left_row: Row,
    /// Reusable buffer for a key.
    key: Row,
    phase: Phase<'a>,
}

enum Phase<'a> {
    Start,
    NextLeftRow,
    /// The left row has been read, but not looked up.
    Probe,
    /// The left row has had a match, and the right row at this position is its next candidate.
    MoreMatches(usize),
    /// The rest of the result: the unmatched right rows, or all rows of a join that spilled.
    Rest(Reader<'a>),
}

impl<'a> HashJoin<'a> {
    fn read_next(&mut self, row: &mut Row) -> Result<bool> {
        loop {
            match &mut self.phase {
                Phase::Start => self.phase = self.start()?,
                Phase::NextLeftRow => {
                    self.phase = if self.left.read_next(&mut self.left_row)? {
                        Phase::Probe
                    } else {
                        self.unmatched_right_rows()
                    }
                }
                Phase::Probe => {
                    if self.probe(row)? {
                        return Ok(true);
                    }
                }
                &mut Phase::MoreMatches(candidate) => {
                    self.phase = Phase::NextLeftRow;
                    if let Some(at) = self.next_match(candidate)? {
                        self.output_pair(at, row);
                        return Ok(true);
                    }
                }
                Phase::Rest(read) => return read(row),
            }
        }
    }

    fn start(&mut self) -> Result<Phase<'a>> {
        let mut has_left_row = self.left.read_next(&mut self.left_row)?;
        if (has_left_row || self.join.kind.keeps_unmatched_right())
            && let Some(mut spilled) = self.build_right_side()?
        {
            while has_left_row {
                let key = eval_or_borrow(&mut self.key, self.keys.0, Env::new(&self.left_row, self.frame), self.ctx)?;
                spilled.push_left(&self.left_row, key)?;
                has_left_row = self.left.read_next(&mut self.left_row)?;
            }
            return Ok(Phase::Rest(from_rows(spilled.finish(self.join, self.frame, self.ctx)?)));
        }
        Ok(if has_left_row { Phase::Probe } else { self.unmatched_right_rows() })
    }

    /// Reads the right side. Returns the join that has taken its rows, if they don't fit in memory.
    fn build_right_side(&mut self) -> Result<Option<MergeJoin<'a>>> {
        let (join, (left_keys, right_keys), frame, ctx) = (self.join, self.keys, self.frame, self.ctx);
        let (only_keys, mut count) = (needs_only_keys(join), 0usize);
        let may_read_left = std::cell::LazyCell::new(|| !left_keys.is_empty() && !join.left.has_side_effects());
        let mut reads_ahead = !join.kind.keeps_unmatched_right();
        let (mut wanted, mut spilled) = (None::<RowTable<()>>, None::<MergeJoin<'a>>);
        for_each_row(&join.right, frame, ctx, &mut |row| {
            count += 1;
            let is_due = reads_ahead && count >= READ_AHEAD_RIGHT_ROWS_MIN && count.is_power_of_two();
            if is_due && *may_read_left && self.left.read_ahead(count / RIGHT_ROWS_PER_LEFT_ROW)? {
                (wanted, reads_ahead) = (self.left.key_set(&self.left_row, left_keys, frame)?, false);
            }
            let key = eval_or_borrow(&mut self.key, right_keys, Env::new(row, frame), ctx)?;
            if wanted.as_ref().is_some_and(|wanted| wanted.get(key).is_none()) {
                return Ok(());
            }
            let row = (!only_keys).then_some(row);
            if let Some(spilled) = &mut spilled {
                return spilled.push_right(row.unwrap_or_default(), key);
            }
            self.right.insert(row, key)?;
            if let Some(scratch) = self.right.memory.scratch_if_full()
                && *may_read_left
            {
                let merge = spilled.insert(MergeJoin::new(right_keys.len(), &SpillFile::new(scratch), ctx));
                std::mem::replace(&mut self.right, BuildSide::new(ctx)).move_to(merge, right_keys, frame, ctx)?;
                reads_ahead = false;
            }
            Ok(())
        })?;
        Ok(spilled)
    }

    /// Looks up the left row. Returns true if it gives a row of the result.
    fn probe(&mut self, row: &mut Row) -> Result<bool> {
        self.phase = Phase::NextLeftRow;
        let mut found = None;
        if !self.right.by_key.is_empty() {
            let key = eval_or_borrow(&mut self.key, self.keys.0, Env::new(&self.left_row, self.frame), self.ctx)?;
            if let Some(&(first, _)) = self.right.by_key.get(key) {
                found = if needs_only_keys(self.join) { Some(first) } else { self.next_match(first)? };
            }
        }
        match (self.join.kind, found) {
            (JoinKind::Semi, Some(_)) | (JoinKind::Anti, None) => std::mem::swap(row, &mut self.left_row),
            (JoinKind::Semi | JoinKind::Anti, _) | (JoinKind::Inner | JoinKind::Right, None) => return Ok(false),
            (_, Some(at)) => self.output_pair(at, row),
            (JoinKind::Left | JoinKind::Full, None) => {
                row.clear();
                row.append(&mut self.left_row);
                row.resize(row.len() + self.right_width, Value::Null);
            }
        }
        Ok(true)
    }

    /// Returns the position of the first matching right row in the chain from `at`.
    fn next_match(&mut self, mut at: usize) -> Result<Option<usize>> {
        while let Some(right) = self.right.rows.get_mut(at) {
            self.ctx.runtime.count_row_and_check_cancel()?;
            if all_true(&self.join.on, Env::joined(&self.left_row, &right.values, self.frame), self.ctx)? {
                right.is_matched = true;
                return Ok(Some(at));
            }
            at = right.next;
        }
        Ok(None)
    }

    fn output_pair(&mut self, at: usize, row: &mut Row) {
        let right = &self.right.rows[at];
        row.clear();
        if right.next == NO_ROW {
            row.append(&mut self.left_row);
        } else {
            row.extend_from_slice(&self.left_row);
            self.phase = Phase::MoreMatches(right.next);
        }
        row.extend_from_slice(&right.values);
    }

    fn unmatched_right_rows(&mut self) -> Phase<'a> {
        if !self.join.kind.keeps_unmatched_right() {
            self.right = BuildSide::new(self.ctx);
            return Phase::Rest(Box::new(|_| Ok(false)));
        }
        let (nulls, ctx) = (vec![Value::Null; self.join.left.output_columns().len()], self.ctx);
        let unmatched = std::mem::take(&mut self.right.rows).into_iter().filter(|right| !right.is_matched);
        let padded = unmatched.map(move |right| ctx.eval.check_cancel().map(|()| [&nulls[..], &right.values].concat()));
        Phase::Rest(from_rows(Box::new(padded)))
    }
}

impl<'a> BuildSide<'a> {
    fn new(ctx: &'a Context<'a>) -> Self {
        BuildSide { rows: vec![], by_key: ctx.runtime.new_row_table(), memory: HeldMemory::new(ctx) }
    }

    fn insert(&mut self, row: Option<&[Value]>, key: &[Value]) -> Result<()> {
        let at = self.rows.len();
        // A key that contains NULL never matches. Its row is still stored, for right and full joins.
        if !key.iter().any(Value::is_null) {
            let (_, last) = self.by_key.get_or_insert(key, || self.memory.charge(row_bytes(key)).map(|()| (at, at)))?;
            if let Some(previous) = self.rows.get_mut(std::mem::replace(last, at)) {
                previous.next = at;
            }
        }
        if let Some(row) = row {
            self.memory.charge(row_bytes(row))?;
            self.rows.push(RightRow { values: row.into(), next: NO_ROW, is_matched: false });
        }
        Ok(())
    }

    fn move_to(
        mut self,
        merge: &mut MergeJoin<'_>,
        keys: &[Expr],
        frame: Option<&Frame<'_>>,
        ctx: &Context<'_>,
    ) -> Result<()> {
        for (key, _) in self.by_key.into_entries() {
            self.memory.release(row_bytes(&key));
            if self.rows.is_empty() {
                merge.push_right(&[], &key)?;
            }
        }
        let mut key = Row::new();
        for RightRow { values, .. } in self.rows {
            self.memory.release(row_bytes(&values));
            merge.push_right(&values, eval_or_borrow(&mut key, keys, Env::new(&values, frame), ctx)?)?;
        }
        Ok(())
    }
}

/// Returns true for a semi or anti hash join without further conditions, which needs only the right side's keys.
fn needs_only_keys(join: &Join) -> bool {
    join.kind.is_semi_or_anti() && join.on.is_empty() && matches!(join.strategy, Strategy::Hash { .. })
}

fn lateral_rows<'a>(
    join: &'a Join,
    mut read_left: Reader<'a>,
    right_width: usize,
    frame: Option<&'a Frame<'a>>,
    ctx: &'a Context<'a>,
) -> Reader<'a> {
    let mut pending = Vec::<Row>::new().into_iter();
    Box::new(move |row| {
        loop {
            if let Some(next) = pending.next() {
                ctx.runtime.release_memory(row_bytes(&next));
                *row = next;
                return Ok(true);
            }
            if !read_left(row)? {
                return Ok(false);
            }
            pending = run_lateral(join, std::mem::take(row), right_width, frame, ctx)?.into_iter();
        }
    })
}

/// Runs a lateral join for one left row, padding with NULLs if a left join finds no match. The result is charged to the
/// memory budget until the caller outputs it. The right side's own memory is released.
fn run_lateral(
    join: &Join,
    left: Row,
    right_width: usize,
    frame: Option<&Frame<'_>>,
    ctx: &Context<'_>,
) -> Result<Vec<Row>> {
    let mut found = ctx.runtime.with_memory_scope(|| -> Result<Vec<Row>> {
        let inner = Frame { row: &left, parent: frame };
        let mut found = Vec::new();
        let (mut read, mut right) = (open_reader(&join.right, Some(&inner), ctx)?, Row::new());
        while read(&mut right)? {
            if all_true(&join.on, Env::joined(&left, &right, frame), ctx)? {
                if join.kind.is_semi_or_anti() {
                    // Semi and anti joins need only the first match.
                    found.push(vec![]);
                    break;
                }
                let mut row = Vec::with_capacity(left.len() + right_width);
                row.extend_from_slice(&left);
                row.append(&mut right);
                ctx.runtime.charge_row_memory(&row)?;
                found.push(row);
            }
        }
        Ok(found)
    })?;
    if join.kind.is_semi_or_anti() {
        let wanted = found.is_empty() == (join.kind == JoinKind::Anti);
        found = if wanted { vec![left] } else { vec![] };
        ctx.runtime.charge_memory_bytes(found.iter().map(row_bytes).sum())?;
        return Ok(found);
    }
    if found.is_empty() && join.kind == JoinKind::Left {
        found.push(pad_with_nulls(left, right_width));
    }
    ctx.runtime.charge_memory_bytes(found.iter().map(row_bytes).sum())?;
    Ok(found)
}

fn pad_with_nulls(mut row: Row, more: usize) -> Row {
    row.resize(row.len() + more, Value::Null);
    row
}
