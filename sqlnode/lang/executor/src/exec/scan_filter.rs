//! Decodes a scan's rows and tests its conditions.
//!
//! A long scan switches to late materialization: it decodes a column just before the first condition that reads it, and the
//! remaining columns only for rows that pass. Comparisons with constants become tests on the stored value.

use std::ops::RangeBounds;

use rockpool_catalog::decode_columns;
use rockpool_catalog::session::Row;
use rockpool_plan::{CompareOp, ComparisonCast, Conversion, Expr, Intrinsic, Scan, Slot};
use rockpool_types::{Result, Value};

use super::cancellable_sort::sort_cancellably;
use super::cast_ranges::{ValueRange, matching_ranges};
use super::eval::{Env, all_true, eval};
use super::{Context, Frame};

/// The number of rows after which a scan prepares its stages. A shorter scan would not earn that back.
const STAGED_ROWS_MIN: usize = 64;

pub(super) struct ScanFilter<'a> {
    scan: &'a Scan,
    frame: Option<&'a Frame<'a>>,
    ctx: &'a Context<'a>,
    row_count: usize,
    stages: Vec<Stage<'a>>,
}

/// Columns to decode, and the test that follows.
struct Stage<'a> {
    /// The columns' positions in the scan's row and in the table.
    columns: Vec<(usize, usize)>,
    test: Test<'a>,
}

enum Test<'a> {
    Conditions(&'a [Expr]),
    /// The value in this slot lies in one of the ranges.
    InRanges(usize, Vec<ValueRange>),
    /// The value in this slot is one of these sorted values.
    InList(usize, Vec<Value>),
}

impl<'a> ScanFilter<'a> {
    pub(super) fn new(scan: &'a Scan, frame: Option<&'a Frame<'a>>, ctx: &'a Context<'a>) -> Self {
        ScanFilter { scan, frame, ctx, row_count: 0, stages: vec![] }
    }

    /// Returns true if a stored row satisfies the conditions. Only then does `row` hold all its values.
    pub(super) fn decode_if_matching(&mut self, bytes: &[u8], row: &mut Row) -> Result<bool> {
        let Scan { table, columns, conditions, .. } = self.scan;
        if row.len() != columns.len() {
            row.resize(columns.len(), Value::Null);
        }
        if self.stages.is_empty() {
            self.row_count += 1;
            if self.row_count == STAGED_ROWS_MIN {
                self.prepare_stages();
            }
            decode_columns(table, bytes, columns.iter().map(|(_, place)| *place).enumerate(), row)?;
            return all_true(conditions, Env::new(row, self.frame), self.ctx);
        }
        for Stage { columns, test } in &self.stages {
            decode_columns(table, bytes, columns.iter().copied(), row)?;
            let passes = match test {
                Test::Conditions([]) => true,
                Test::Conditions(conditions) => all_true(conditions, Env::new(row, self.frame), self.ctx)?,
                Test::InRanges(slot, _) | Test::InList(slot, _) if row[*slot].is_null() => false,
                Test::InRanges(slot, ranges) => ranges.iter().any(|range| range.contains(&row[*slot])),
                Test::InList(slot, values) => values.binary_search(&row[*slot]).is_ok(),
            };
            if !passes {
                return Ok(false);
            }
        }
        Ok(true)
    }

    #[cold]
    fn prepare_stages(&mut self) {
        let Scan { columns, conditions, .. } = self.scan;
        let stage = |slots: Vec<usize>, test| Stage {
            columns: slots.into_iter().map(|at| (at, columns[at].1)).collect(),
            test,
        };
        let mut undecoded: Vec<usize> = (0..columns.len()).collect();
        for condition in conditions {
            let read = condition.referenced_columns();
            let slots = undecoded.extract_if(.., |at| read.contains(&columns[*at].0)).collect();
            let test = self.value_test(condition).unwrap_or(Test::Conditions(std::slice::from_ref(condition)));
            self.stages.push(stage(slots, test));
        }
        self.stages.push(stage(undecoded, Test::Conditions(&[])));
    }

    fn value_test(&self, condition: &Expr) -> Option<Test<'a>> {
        match condition {
            Expr::Compare { op, left, right } if *op != CompareOp::NotEq => {
                let (slot, compared) = self.column_operand(left)?;
                let column = self.scan.table.columns[self.scan.columns[slot].1].ty.without_domain();
                let value = self.constant(right).filter(|value| !value.is_null())?;
                Some(Test::InRanges(slot, matching_ranges(*op, &value, column, &compared, &self.ctx.eval)))
            }
            Expr::InList { expr, list } => {
                let (slot, _) = self.column_operand(expr).filter(|(_, cast)| cast.conversion == Conversion::Same)?;
                let mut values: Vec<Value> = list.iter().map(|item| self.constant(item)).collect::<Option<_>>()?;
                sort_cancellably(&mut values, Value::cmp, &self.ctx.eval).ok()?;
                Some(Test::InList(slot, values))
            }
            _ => None,
        }
    }

    /// Matches a column of the scan, or a cast of one that can be undone exactly.
    fn column_operand(&self, expr: &Expr) -> Option<(usize, ComparisonCast)> {
        let (column, to) = match expr {
            Expr::Cast { expr, to, .. } if !to.has_domain() => (expr.as_ref(), Some(to)),
            other => (other, None),
        };
        let Expr::Column { slot: Slot { depth: 0, index }, .. } = column else { return None };
        let own = self.scan.table.columns[self.scan.columns.get(usize::from(*index))?.1].ty.without_domain();
        let ty = to.unwrap_or(own).clone();
        let conversion = Conversion::classify_cast(own, &ty).filter(|conversion| conversion.is_exact())?;
        Some((usize::from(*index), ComparisonCast { conversion, ty }))
    }

    /// Evaluates an operand that is the same for all rows. If that fails, the row that reaches it reports the error.
    fn constant(&self, expr: &Expr) -> Option<Value> {
        let is_cached = matches!(expr, Expr::Intrinsic { op, .. } if matches!(**op, Intrinsic::Cached(_)));
        let is_constant = is_cached || matches!(expr, Expr::Constant(..) | Expr::Param(..));
        is_constant.then(|| eval(expr, Env::new(&[], self.frame), self.ctx).ok())?
    }
}
