//! Predicate pull-up: lifts correlated conditions out of a plan, so that the remainder is uncorrelated.
//!
//! ```text
//!   EXISTS (SELECT 1 FROM k WHERE k.a = t.b AND k.c > 0)        plan       Scan k [k.a = t.b AND k.c > 0]
//!                                                               lifted     Scan k [k.c > 0]
//!                                                               pulled     k.a = t.b
//! ```
//!
//! A condition can move up as long as no operator in between depends on the number of rows. It passes filters,
//! projections, sorts, inner joins and the preserved side of outer joins, and stops at grouping, DISTINCT, LIMIT and
//! set operations.

use std::collections::BTreeMap;

use rockpool_plan::{ColumnId, CompareOp, Expr, JoinKind, Plan};
use rockpool_types::Type;

/// The outer columns that a plan references, with their types.
pub(super) type OuterColumns = BTreeMap<ColumnId, Type>;

/// Returns true if an expression reads any of these outer columns.
pub(super) fn reads_outer_column(expr: &Expr, outside: &OuterColumns) -> bool {
    expr.referenced_columns().iter().any(|id| outside.contains_key(id))
}

/// Moves the conditions that read `outside` columns from a plan to `pulled`, where possible. The returned plan still
/// outputs the columns that those conditions need.
pub(super) fn pull_up_conditions(plan: Plan, outside: &OuterColumns, pulled: &mut Vec<Expr>) -> Plan {
    rockpool_budget::checkpoint();
    let volatile = |conditions: &[Expr]| conditions.iter().any(Expr::is_volatile);
    match plan {
        Plan::Scan(mut scan) if !volatile(&scan.conditions) => {
            scan.conditions = extract_correlated_conditions(scan.conditions, outside, pulled);
            Plan::Scan(scan)
        }
        Plan::Filter { input, conditions } if !volatile(&conditions) => {
            let input = pull_up_conditions(*input, outside, pulled);
            input.with_filter(extract_correlated_conditions(conditions, outside, pulled))
        }
        Plan::Sort { input, keys, top: None } if !keys.iter().any(|key| key.expr.is_volatile()) => {
            Plan::Sort { input: Box::new(pull_up_conditions(*input, outside, pulled)), keys, top: None }
        }
        Plan::Project { input, mut columns } if !columns.iter().any(|(_, expr)| expr.is_volatile()) => {
            let mut below = Vec::new();
            let input = pull_up_conditions(*input, outside, &mut below);
            let available = input.output_columns();
            for (id, ty) in columns_of(&below) {
                if available.contains(&id) && !columns.iter().any(|(known, _)| *known == id) {
                    columns.push((id, Expr::column(id, ty)));
                }
            }
            pulled.extend(below);
            Plan::Project { input: Box::new(input), columns }
        }
        Plan::Join(mut join) if !volatile(&join.on) => {
            let inner = join.kind == JoinKind::Inner;
            if inner {
                join.on = extract_correlated_conditions(join.on, outside, pulled);
                join.right = pull_up_conditions(join.right, outside, pulled);
            }
            if inner || join.kind == JoinKind::Left || join.kind.is_semi_or_anti() {
                join.left = pull_up_conditions(join.left, outside, pulled);
            }
            Plan::Join(join)
        }
        other => other,
    }
}

fn extract_correlated_conditions(conditions: Vec<Expr>, outside: &OuterColumns, pulled: &mut Vec<Expr>) -> Vec<Expr> {
    let conditions = conditions.into_iter().flat_map(Expr::into_conjuncts);
    let (taken, left): (Vec<Expr>, Vec<Expr>) =
        conditions.partition(|condition| reads_outer_column(condition, outside));
    pulled.extend(taken);
    left
}

fn columns_of(exprs: &[Expr]) -> BTreeMap<ColumnId, Type> {
    let mut columns = BTreeMap::new();
    for expr in exprs {
        expr.walk(&mut |part| {
            if let Expr::Column { id, ty, .. } = part {
                columns.insert(*id, ty.clone());
            }
        });
    }
    columns
}

/// Splits an equality into a side that reads `mine` but not `others`, and a side that does the opposite. Any other
/// condition is returned as `Err`.
pub(super) fn split_equality(
    condition: Expr,
    mine: &dyn Fn(ColumnId) -> bool,
    others: &dyn Fn(ColumnId) -> bool,
) -> Result<(Expr, Expr), Expr> {
    if condition.is_volatile() || condition.has_subquery() {
        return Err(condition);
    }
    let over = |expr: &Expr, these: &dyn Fn(ColumnId) -> bool, not: &dyn Fn(ColumnId) -> bool| {
        let columns = expr.referenced_columns();
        columns.iter().any(|id| these(*id)) && !columns.iter().any(|id| not(*id))
    };
    match condition {
        Expr::Compare { op: CompareOp::Eq, left: a, right: b } => {
            if over(&a, mine, others) && over(&b, others, mine) {
                Ok((*a, *b))
            } else if over(&b, mine, others) && over(&a, others, mine) {
                Ok((*b, *a))
            } else {
                Err(Expr::Compare { op: CompareOp::Eq, left: a, right: b })
            }
        }
        other => Err(other),
    }
}
