//! Materialization and memoization for correlated subqueries and lateral joins that could not be unnested.
//!
//! ```text
//!   (SELECT max(y.a) FROM p y WHERE y.b = x.b)
//!
//!   Aggregate: max(y.a)                    runs once per distinct x.b, because results are memoized
//!     Kept by y.b = x.b                    looks up the materialized rows by key
//!       Full Scan on p y                   runs once
//! ```
//!
//! Correlated conditions are [lifted](super::pull_up) out of the largest subplans that then become uncorrelated, and
//! equalities become lookup keys. Each run still returns exactly the rows that it would have read, regardless of the
//! operators above (grouping, LIMIT, set operations) or the depth of the outer reference. Subplans that use an index on
//! outer values, and volatile ones, are left unchanged.

use std::collections::BTreeSet;

use rockpool_plan::env::Runtime;
use rockpool_plan::{Access, ColumnId, Expr, Materialize, Memo, Plan, Scan, Subquery, SubqueryKind};

use super::access::choose_access_path;
use super::joins::needs_rerun_per_row;
use super::pull_up::{OuterColumns, pull_up_conditions, reads_outer_column, split_equality};

/// Minimum access path score at which an index lookup per outer row beats materialization.
const INDEX_LOOKUP_SCORE_MIN: u32 = 90;

pub(super) fn materialize_repeated_subplans(mut plan: Plan, _runtime: &Runtime<'_>) -> Plan {
    if reads_outer_columns(&plan) {
        plan = materialize_subplans(plan, &[]);
    }
    super::for_each_operator(&mut plan, &mut |plan| {
        if let Plan::Join(join) = plan
            && needs_rerun_per_row(join)
        {
            let right = std::mem::replace(&mut join.right, Plan::single_empty_row());
            join.right = materialize_subplans(right, &join.on);
        }
    });
    plan
}

/// Returns true if a plan reads outer rows. Operands of set operations are ignored, since they are optimized
/// separately.
fn reads_outer_columns(plan: &Plan) -> bool {
    fn collect_columns_read(expr: &Expr, read: &mut BTreeSet<ColumnId>) {
        match expr {
            Expr::Column { id, .. } => {
                read.insert(*id);
            }
            Expr::Subquery(subquery) => read.extend(subquery.plan.outer_columns().into_keys()),
            _ => {}
        }
        expr.children().into_iter().for_each(|child| collect_columns_read(child, read));
    }
    fn collect_read_and_produced_columns(plan: &Plan, read: &mut BTreeSet<ColumnId>, given: &mut BTreeSet<ColumnId>) {
        plan.exprs().into_iter().for_each(|expr| collect_columns_read(expr, read));
        given.extend(plan.output_columns());
        if !matches!(plan, Plan::SetOperation { .. }) {
            plan.inputs().into_iter().for_each(|input| collect_read_and_produced_columns(input, read, given));
        }
    }
    let (mut read, mut given) = (BTreeSet::new(), BTreeSet::new());
    collect_read_and_produced_columns(plan, &mut read, &mut given);
    !read.is_subset(&given)
}

/// Enables memoization of a subquery by the outer columns that it reads, unless it is only a lookup in materialized
/// rows.
pub(super) fn enable_memoization(subquery: &mut Subquery) {
    let mut outside = subquery.plan.outer_columns();
    if outside.is_empty() || is_cheap(&subquery.plan) || subquery.plan.is_volatile() {
        return;
    }
    if let SubqueryKind::Quantified { left, .. } = &subquery.kind {
        if left.is_volatile() || left.has_subquery() {
            return;
        }
        left.walk(&mut |part| {
            if let Expr::Column { id, ty, .. } = part {
                outside.insert(*id, ty.clone());
            }
        });
    }
    let columns = outside.into_iter().map(|(id, ty)| Expr::column(id, ty)).collect();
    subquery.memo = Some(Memo { number: 0, columns });
}

/// Returns true if a plan is cheap: it only reads constant rows, or looks up materialized rows by key, and projects the
/// result.
fn is_cheap(plan: &Plan) -> bool {
    match plan {
        Plan::Project { input, columns } => !columns.iter().any(|(_, expr)| expr.has_subquery()) && is_cheap(input),
        Plan::Materialize(kept) => !kept.keys.is_empty() && !kept.conditions.iter().any(Expr::has_subquery),
        Plan::Rows { rows, .. } => !rows.iter().flatten().any(Expr::has_subquery),
        _ => false,
    }
}

/// Materializes the eligible subplans of a plan. `above` holds the conditions of the enclosing joins.
fn materialize_subplans(mut plan: Plan, above: &[Expr]) -> Plan {
    if plan.is_volatile() {
        return plan;
    }
    let outside = plan.outer_columns();
    if outside.is_empty() {
        return wrap_in_materialize(plan, vec![], &outside, above);
    }
    match plan {
        Plan::Materialize(_) | Plan::SetOperation { .. } => return plan,
        Plan::Scan(_) | Plan::Filter { .. } | Plan::Join(_) if !has_correlated_index_lookup(&plan, &outside) => {
            let mut pulled = Vec::new();
            let lifted = pull_up_conditions(plan.clone(), &outside, &mut pulled);
            if lifted.outer_columns().is_empty() {
                return wrap_in_materialize(lifted, pulled, &outside, above);
            }
        }
        _ => {}
    }
    let above: Vec<Expr> = match &plan {
        Plan::Join(join) => above.iter().chain(&join.on).cloned().collect(),
        _ => vec![],
    };
    for input in plan.inputs_mut() {
        let taken = std::mem::replace(input, Plan::single_empty_row());
        *input = materialize_subplans(taken, &above);
    }
    plan
}

fn wrap_in_materialize(input: Plan, pulled: Vec<Expr>, outside: &OuterColumns, above: &[Expr]) -> Plan {
    let reads_store = |plan: &Plan| !matches!(plan, Plan::Rows { .. } | Plan::With { .. } | Plan::Materialize(_));
    let mut worth = false;
    input.walk(&mut |plan| worth |= plan.inputs().is_empty() && reads_store(plan));
    // Don't materialize a table that a join will look up by index.
    if let (Plan::Scan(scan), true) = (&input, pulled.is_empty()) {
        worth &= as_index_lookup(scan, above).is_none();
    }
    // A CTE's rows are already materialized, but not indexed by key.
    worth |= !pulled.is_empty();
    if !worth || matches!(input, Plan::Materialize(_)) {
        return input.with_filter(pulled);
    }
    let own = input.output_columns();
    let (mut keys, mut probes, mut conditions) = (vec![], vec![], vec![]);
    for condition in pulled {
        match split_equality(condition, &|id| own.contains(&id), &|id: ColumnId| outside.contains_key(&id)) {
            Ok((key, probe)) => {
                keys.push(key);
                probes.push(probe);
            }
            Err(condition) => conditions.push(condition),
        }
    }
    Plan::Materialize(Box::new(Materialize { number: 0, input, keys, probes, conditions }))
}

/// Returns the scan as an index lookup, if its own conditions plus `more` are selective enough.
fn as_index_lookup(scan: &Scan, more: &[Expr]) -> Option<Scan> {
    let own: Vec<ColumnId> = scan.columns.iter().map(|(id, _)| *id).collect();
    let mut scan = scan.clone();
    scan.conditions.extend_from_slice(more);
    let found = matches!(scan.access, Access::Full) && choose_access_path(&mut scan, &own) >= INDEX_LOOKUP_SCORE_MIN;
    found.then_some(scan)
}

/// Returns true if a scan in this subplan can use an index on outer column values.
fn has_correlated_index_lookup(plan: &Plan, outside: &OuterColumns) -> bool {
    let mut found = false;
    for_each_liftable(plan, &mut |plan| {
        if let Plan::Scan(scan) = plan {
            let reads_outer_columns =
                |scan: Scan| scan.access.exprs().iter().any(|expr| reads_outer_column(expr, outside));
            found |= as_index_lookup(scan, &[]).is_some_and(reads_outer_columns);
        }
    });
    found
}

/// Visits operators from the root down, stopping at those that conditions can't be lifted through.
fn for_each_liftable(plan: &Plan, visit: &mut dyn FnMut(&Plan)) {
    visit(plan);
    if matches!(plan, Plan::Filter { .. } | Plan::Project { .. } | Plan::Sort { .. } | Plan::Join(_)) {
        for input in plan.inputs() {
            for_each_liftable(input, visit);
        }
    }
}
