//! A sort-merge join, which takes over when a hash join's right side does not fit in memory.
//!
//! Rows are numbered as they arrive, and the result is sorted by those numbers into the hash join's order. Only the right
//! rows of one key must fit in memory.

use rockpool_catalog::session::Row;
use rockpool_plan::env::row_bytes;
use rockpool_plan::{Join, JoinKind};
use rockpool_types::{Result, Value};

use super::eval::{Env, all_true};
use super::held_memory::HeldMemory;
use super::sorter::{KeyGroups, Sorter};
use super::spill_file::SpillFile;
use super::{Context, Frame, Rows};

pub(super) struct MergeJoin<'a> {
    left: Sorter<'a>,
    right: Sorter<'a>,
    output: Sorter<'a>,
    row_count: i64,
}

impl<'a> MergeJoin<'a> {
    pub(super) fn new(key_width: usize, file: &SpillFile, ctx: &'a Context<'a>) -> Self {
        let [left, right, output] = [key_width, key_width, 1].map(|width| Sorter::ascending(width, file, ctx));
        MergeJoin { left, right, output, row_count: 0 }
    }

    pub(super) fn push_right(&mut self, row: &[Value], key: &[Value]) -> Result<()> {
        self.row_count += 1;
        self.right.push(&[row, &[Value::Int8(self.row_count)], key])
    }

    /// Left rows get negative numbers, since they come before the unmatched right rows.
    pub(super) fn push_left(&mut self, row: &[Value], key: &[Value]) -> Result<()> {
        self.row_count += 1;
        self.left.push(&[row, &[Value::Int8(i64::MIN + self.row_count)], key])
    }

    pub(super) fn finish(self, join: &'a Join, frame: Option<&'a Frame<'a>>, ctx: &'a Context<'a>) -> Result<Rows<'a>> {
        let (mut left, mut right) = (KeyGroups::new(self.left)?, KeyGroups::new(self.right)?);
        let [left_nulls, right_nulls] =
            [&join.left, &join.right].map(|side| vec![Value::Null; side.output_columns().len()]);
        let mut output = Output { join, frame, ctx, rows: self.output, left_nulls, right_nulls };
        let needs_one_match = join.kind.is_semi_or_anti() && join.on.is_empty();
        while let Some(key) = left.next_key().into_iter().chain(right.next_key()).min().map(<[Value]>::to_vec) {
            let may_match = left.next_key() == Some(&key) && !key.iter().any(Value::is_null);
            let (mut candidates, mut memory) = (Vec::new(), HeldMemory::new(ctx));
            while let Some(row) = right.next_with_key(&key)? {
                if !may_match {
                    output.add_unmatched_right(&row)?;
                } else if candidates.is_empty() || !needs_one_match {
                    memory.charge(row_bytes(&row))?;
                    candidates.push((row, false));
                }
            }
            while let Some(row) = left.next_with_key(&key)? {
                output.add_left(&row, &mut candidates)?;
            }
            for (row, _) in candidates.iter().filter(|(_, is_matched)| !is_matched) {
                output.add_unmatched_right(row)?;
            }
        }
        output.rows.finish()
    }
}

/// Collects the result. Every row that it is given ends in its number.
struct Output<'a> {
    join: &'a Join,
    frame: Option<&'a Frame<'a>>,
    ctx: &'a Context<'a>,
    rows: Sorter<'a>,
    left_nulls: Row,
    right_nulls: Row,
}

impl Output<'_> {
    fn add_left(&mut self, row: &[Value], candidates: &mut [(Row, bool)]) -> Result<()> {
        let ((left, number), mut found) = (row.split_at(row.len() - 1), false);
        for (right, is_matched) in candidates {
            self.ctx.eval.check_cancel()?;
            let right = &right[..right.len() - 1];
            if all_true(&self.join.on, Env::joined(left, right, self.frame), self.ctx)? {
                (found, *is_matched) = (true, true);
                if self.join.kind.is_semi_or_anti() {
                    break;
                }
                self.rows.push(&[left, right, number])?;
            }
        }
        match (self.join.kind, found) {
            (JoinKind::Semi, true) | (JoinKind::Anti, false) => self.rows.push(&[row]),
            (JoinKind::Left | JoinKind::Full, false) => self.rows.push(&[left, &self.right_nulls, number]),
            _ => Ok(()),
        }
    }

    fn add_unmatched_right(&mut self, row: &[Value]) -> Result<()> {
        if self.join.kind.keeps_unmatched_right() { self.rows.push(&[&self.left_nulls, row]) } else { Ok(()) }
    }
}
