//! Nested loop, lateral and hash joins.
//!
//! All strategies return rows in the same order: by left row, then by right row, with unmatched right rows last. So the
//! strategy never affects the result. The right side is read only once there is a left row. Pairs are tested in place
//! and copied only if they match.

use std::rc::Rc;

use rockpool_types::{Result, Value};

use super::eval::{Env, all_true, eval_into};
use super::read_ahead::LeftRows;
use super::{Context, Frame, Rows, collect_rows, for_each_row, open_plan};
use crate::env::{RowTable, row_bytes};
use crate::plan::{Join, JoinKind, Strategy};
use crate::session::Row;

/// The number of right rows at which a hash join first reads ahead on its left side. It does so again at each doubling.
const READ_AHEAD_RIGHT_ROWS_MIN: usize = 1_024;
/// It then reads at most one left row for this many right rows.
const RIGHT_ROWS_PER_LEFT_ROW: usize = 4;

/// A join's build side: the right rows, their match flags and an index by key. A semi or anti join on equal keys alone
/// stores only the keys.
struct BuildSide {
    rows: Vec<Row>,
    matched: Vec<bool>,
    by_key: Option<RowTable<Rc<Vec<usize>>>>,
}

pub(super) fn open_join<'a>(join: &'a Join, frame: Option<&'a Frame<'a>>, ctx: &'a Context<'a>) -> Result<Rows<'a>> {
    let left = open_plan(&join.left, frame, ctx)?;
    let right_width = join.right.output_columns().len();
    if let Strategy::Lateral = join.strategy {
        return Ok(Box::new(left.flat_map(move |row| {
            match row.and_then(|row| run_lateral(join, row, right_width, frame, ctx)) {
                Ok(rows) => Box::new(rows.into_iter().map(|row| {
                    ctx.runtime.release_memory(row_bytes(&row));
                    Ok(row)
                })) as Rows<'a>,
                Err(error) => Box::new(std::iter::once(Err(error))),
            }
        })));
    }
    let (left, left_width) = (LeftRows::new(left, ctx), join.left.output_columns().len());
    let (build_side, current, unmatched_right, key) = (None, None, None, Row::new());
    Ok(Box::new(JoinIter {
        join,
        frame,
        ctx,
        left,
        build_side,
        left_width,
        right_width,
        current,
        unmatched_right,
        key,
    }))
}

/// The iterator of a nested loop or hash join.
struct JoinIter<'a> {
    join: &'a Join,
    frame: Option<&'a Frame<'a>>,
    ctx: &'a Context<'a>,
    left: LeftRows<'a>,
    build_side: Option<BuildSide>,
    left_width: usize,
    right_width: usize,
    current: Option<ProbeRow>,
    /// Reusable buffer for a left row's key.
    key: Row,
    /// The right rows with their match flags, set once the left side is exhausted so that unmatched ones can be output.
    unmatched_right: Option<std::iter::Zip<std::vec::IntoIter<Row>, std::vec::IntoIter<bool>>>,
}

/// The left row that is currently being joined.
struct ProbeRow {
    row: Row,
    candidates: Candidates,
    /// Number of candidate right rows tested so far.
    tried: usize,
    found: bool,
}

/// Positions of the right rows that may match a left row.
enum Candidates {
    All,
    Some(Rc<Vec<usize>>),
    None,
}

impl Iterator for JoinIter<'_> {
    type Item = Result<Row>;

    fn next(&mut self) -> Option<Result<Row>> {
        self.next_joined_row().transpose()
    }
}

impl JoinIter<'_> {
    fn next_joined_row(&mut self) -> Result<Option<Row>> {
        let only_left = self.join.kind.is_semi_or_anti();
        loop {
            if let Some(mut current) = self.current.take() {
                if only_left {
                    let found = self.has_match(&mut current)?;
                    if found == (self.join.kind == JoinKind::Semi) {
                        return Ok(Some(current.row));
                    }
                    continue;
                }
                if let Some(at) = self.next_match(&mut current)? {
                    let row = self.concat_rows(&current.row, at);
                    self.current = Some(current);
                    return Ok(Some(row));
                }
                if !current.found && matches!(self.join.kind, JoinKind::Left | JoinKind::Full) {
                    return Ok(Some(pad_with_nulls(current.row, self.right_width)));
                }
            }
            if let Some(unmatched_right) = &mut self.unmatched_right {
                let next = unmatched_right.find(|(_, matched)| !matched);
                return Ok(next.map(|(row, _)| {
                    let mut whole = vec![Value::Null; self.left_width];
                    whole.extend(row);
                    whole
                }));
            }
            let next = self.left.next_row()?;
            let outputs_unmatched_right = matches!(self.join.kind, JoinKind::Right | JoinKind::Full);
            if self.build_side.is_none() && (next.is_some() || outputs_unmatched_right) {
                self.build_side = Some(self.build_right_side(next.as_ref().filter(|_| !outputs_unmatched_right))?);
            }
            match next {
                Some(row) => {
                    let candidates = self.find_candidates(&row)?;
                    self.current = Some(ProbeRow { row, candidates, tried: 0, found: false });
                }
                None => {
                    let (rows, matched) = match self.build_side.take() {
                        Some(build_side) if outputs_unmatched_right => (build_side.rows, build_side.matched),
                        _ => (vec![], vec![]),
                    };
                    self.unmatched_right = Some(rows.into_iter().zip(matched));
                }
            }
        }
    }

    /// Reads the right side. `first_left` is given if unmatched right rows may be dropped.
    fn build_right_side(&mut self, mut first_left: Option<&Row>) -> Result<BuildSide> {
        let (join, frame, ctx) = (self.join, self.frame, self.ctx);
        let Strategy::Hash { left_keys, right_keys } = &join.strategy else {
            let rows = collect_rows(&join.right, frame, ctx)?;
            return Ok(BuildSide { matched: vec![false; rows.len()], rows, by_key: None });
        };
        let (mut rows, mut by_key) = (Vec::new(), ctx.runtime.new_row_table::<Rc<Vec<usize>>>());
        let (only_keys, mut key, mut count) = (needs_only_keys(join), Row::new(), 0usize);
        let mut wanted: Option<RowTable<()>> = None;
        for_each_row(&join.right, frame, ctx, &mut |row| {
            count += 1;
            if let Some(first) = first_left.filter(|_| count >= READ_AHEAD_RIGHT_ROWS_MIN && count.is_power_of_two()) {
                if join.left.has_side_effects() {
                    first_left = None;
                } else if self.left.read_ahead(count / RIGHT_ROWS_PER_LEFT_ROW)? {
                    (wanted, first_left) = (self.left.key_set(first, left_keys, frame)?, None);
                }
            }
            eval_into(&mut key, right_keys, Env::new(row, frame), ctx)?;
            if wanted.as_ref().is_some_and(|wanted| wanted.get(&key).is_none()) {
                return Ok(());
            }
            // A key that contains NULL never matches. Its row is still stored, for right and full joins.
            if !key.iter().any(Value::is_null) {
                let places =
                    by_key.get_or_insert(&key, || ctx.runtime.charge_row_memory(&key).map(|()| Rc::default()))?;
                if !only_keys {
                    Rc::make_mut(places).push(rows.len());
                }
            }
            if !only_keys {
                ctx.runtime.charge_memory_bytes(row_bytes(row))?;
                rows.push(row.to_vec());
            }
            Ok(())
        })?;
        Ok(BuildSide { matched: vec![false; rows.len()], rows, by_key: Some(by_key) })
    }

    fn find_candidates(&mut self, left: &Row) -> Result<Candidates> {
        let by_key = self.build_side.as_ref().and_then(|build_side| build_side.by_key.as_ref());
        let (Some(by_key), Strategy::Hash { left_keys, .. }) = (by_key, &self.join.strategy) else {
            return Ok(Candidates::All);
        };
        if by_key.is_empty() {
            return Ok(Candidates::None);
        }
        eval_into(&mut self.key, left_keys, Env::new(left, self.frame), self.ctx)?;
        Ok(by_key.get(&self.key).cloned().map_or(Candidates::None, Candidates::Some))
    }

    /// Returns the position of the next matching right row.
    fn next_match(&mut self, current: &mut ProbeRow) -> Result<Option<usize>> {
        let Some(build_side) = &mut self.build_side else { return Ok(None) };
        loop {
            let at = match &current.candidates {
                Candidates::All if current.tried < build_side.rows.len() => current.tried,
                Candidates::Some(places) if current.tried < places.len() => places[current.tried],
                _ => return Ok(None),
            };
            current.tried += 1;
            self.ctx.runtime.count_row_and_check_cancel()?;
            let env = Env::joined(&current.row, &build_side.rows[at], self.frame);
            if all_true(&self.join.on, env, self.ctx)? {
                build_side.matched[at] = true;
                current.found = true;
                return Ok(Some(at));
            }
        }
    }

    fn has_match(&mut self, current: &mut ProbeRow) -> Result<bool> {
        match &current.candidates {
            Candidates::None => Ok(false),
            Candidates::Some(_) if self.join.on.is_empty() => Ok(true),
            _ => Ok(self.next_match(current)?.is_some()),
        }
    }

    /// Concatenates a left row and the right row at position `at`.
    fn concat_rows(&self, left: &Row, at: usize) -> Row {
        let mut row = Vec::with_capacity(self.left_width + self.right_width);
        row.extend_from_slice(left);
        if let Some(build_side) = &self.build_side {
            row.extend_from_slice(&build_side.rows[at]);
        }
        row
    }
}

/// Returns true for a semi or anti hash join without further conditions, which needs only the right side's keys.
fn needs_only_keys(join: &Join) -> bool {
    join.kind.is_semi_or_anti() && join.on.is_empty() && matches!(join.strategy, Strategy::Hash { .. })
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
        for right in open_plan(&join.right, Some(&inner), ctx)? {
            let right = right?;
            if all_true(&join.on, Env::joined(&left, &right, frame), ctx)? {
                if join.kind.is_semi_or_anti() {
                    // Semi and anti joins need only the first match.
                    found.push(vec![]);
                    break;
                }
                let mut row = Vec::with_capacity(left.len() + right_width);
                row.extend_from_slice(&left);
                row.extend(right);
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
