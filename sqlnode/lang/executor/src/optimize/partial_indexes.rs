//! Finds the partial indexes whose predicates follow from a scan's conditions.
//!
//! A plan is cached, so the proof uses only immutable conditions, and never the value of a parameter.

use std::ops::Range;

use rockpool_plan::env::{Context, EmptyStore, Runtime};
use rockpool_plan::{Expr, KeyPart, KeyTest, Plan, Scan, decode_stored_expr};

use super::fold::{fold_expr, is_same_condition};
use super::indexed_expressions::use_scan_columns;
use super::restrictions::is_known_at_planning;
use super::sargable::{ColumnConstraint, ConstraintExtractor};
use crate::exec::key_ranges;

/// The most steps that the proof for one index may take.
const PROOF_STEPS_MAX: usize = 1_000;

pub(super) fn find_usable_indexes(mut plan: Plan, runtime: &Runtime<'_>) -> Plan {
    let ctx = Context::new(&EmptyStore, runtime);
    super::for_each_operator(&mut plan, &mut |plan| {
        let Plan::Scan(scan) = plan else { return };
        let is_usable = |index: &usize| {
            index_predicate(scan, *index, &ctx).is_some_and(|predicate| {
                Prover { scan, ctx: &ctx, steps: 0 }.implies(&Expr::And(scan.conditions.clone()), &predicate)
            })
        };
        scan.partial_indexes = (0..scan.table.indexes.len()).filter(is_usable).collect();
    });
    plan
}

/// Returns a partial index's predicate over the scan's columns, simplified like its conditions.
pub(super) fn index_predicate(scan: &Scan, index: usize, ctx: &Context<'_>) -> Option<Expr> {
    let mut predicate = decode_stored_expr(scan.table.indexes[index].predicate.as_ref()?, Some(&scan.table)).ok()?;
    use_scan_columns(&mut predicate, scan)?;
    super::walk_expr_mut(&mut predicate, &mut |part| fold_expr(part, ctx));
    Some(predicate)
}

struct Prover<'a> {
    scan: &'a Scan,
    ctx: &'a Context<'a>,
    steps: usize,
}

impl Prover<'_> {
    /// Returns true if `wanted` is certainly true for every row for which `known` is.
    fn implies(&mut self, known: &Expr, wanted: &Expr) -> bool {
        self.steps += 1;
        match (known, wanted) {
            _ if self.steps > PROOF_STEPS_MAX => false,
            (_, Expr::And(all)) => all.iter().all(|wanted| self.implies(known, wanted)),
            (Expr::Or(arms), _) => arms.iter().all(|known| self.implies(known, wanted)),
            (_, Expr::Or(arms)) if arms.iter().any(|wanted| self.implies(known, wanted)) => true,
            (Expr::And(all), _) => all.iter().any(|known| self.implies(known, wanted)),
            _ if !wanted.is_immutable() => false,
            _ => is_same_condition(known, wanted) || self.selects_subset(known, wanted) == Some(true),
        }
    }

    /// Compares the values that two conditions allow in one column.
    fn selects_subset(&self, known: &Expr, wanted: &Expr) -> Option<bool> {
        let (inner, outer) = (self.constraint(known)?, self.constraint(wanted)?);
        if inner.place != outer.place || !outer.exact {
            return None;
        }
        // A comparison excludes NULL, whatever its other operand is.
        if let (KeyTest::Compare { .. } | KeyTest::In { .. } | KeyTest::Any { .. }, KeyTest::Null(false)) =
            (&inner.test, &outer.test)
        {
            return Some(true);
        }
        let (inner, outer) = (known.is_immutable().then(|| self.ranges(inner))??, self.ranges(outer)?);
        Some(inner.iter().all(|range| {
            let around = outer.get(outer.partition_point(|other| other.end < range.end));
            around.is_some_and(|around| around.start <= range.start)
        }))
    }

    fn constraint(&self, condition: &Expr) -> Option<ColumnConstraint> {
        ConstraintExtractor { scan: self.scan, unknown: &[] }.extract_constraints(condition).pop()
    }

    fn ranges(&self, constraint: ColumnConstraint) -> Option<Vec<Range<Vec<u8>>>> {
        let part = KeyPart { tests: vec![constraint.test], shape: constraint.shape };
        let is_constant = part.exprs().all(is_known_at_planning);
        is_constant.then(|| key_ranges(&part, &self.scan.table.columns[constraint.place].ty, self.ctx).ok())?
    }
}
