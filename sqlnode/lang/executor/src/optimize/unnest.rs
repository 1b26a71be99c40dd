//! Subquery unnesting (decorrelation): turns subqueries into joins that use hashing or an index instead of running once
//! per row.
//!
//! ```text
//!   WHERE EXISTS (...), x IN (...)               semi join
//!   WHERE NOT EXISTS (...)                       anti join
//!   LATERAL (SELECT ... WHERE inner = outer)     ordinary join, with the condition moved to ON
//!   LATERAL (VALUES (one row))                   projection of the left row
//! ```
//!
//! This applies to top-level conjuncts in a query that runs once. Other subqueries (under OR, in the select list,
//! scalar ones, and `NOT IN` with its NULL semantics) remain lazily evaluated expressions, whose input is
//! [materialized](super::materialize) instead.

use rockpool_plan::env::Runtime;
use rockpool_plan::{ColumnId, CompareOp, Expr, Join, JoinKind, LimitBounds, Plan, Strategy, SubqueryKind};
use rockpool_types::Type;

use super::joins::needs_rerun_per_row;
use super::pull_up::{OuterColumns, pull_up_conditions};
use super::pushdown::{can_substitute, push_down_filters, substitute_columns};

pub(super) fn unnest_subqueries(mut plan: Plan, runtime: &Runtime<'_>) -> Plan {
    let mut subqueries = false;
    super::for_each_expr_mut(&mut plan, &mut |expr| {
        let Expr::Subquery(subquery) = expr else { return };
        subqueries = true;
        if matches!(subquery.kind, SubqueryKind::Exists) {
            let taken = std::mem::replace(&mut subquery.plan, Plan::single_empty_row());
            subquery.plan = simplify_exists(taken);
        }
    });
    let once = subqueries && plan.outer_columns().is_empty();
    let mut changed = false;
    let plan = unnest_bottom_up(plan, once, &mut changed);
    // Push down the conditions that were pulled out of subqueries.
    if changed { push_down_filters(super::fold::fold_constants(plan, runtime), runtime) } else { plan }
}

/// Strips the operators that can't affect whether an EXISTS subquery returns a row.
fn simplify_exists(plan: Plan) -> Plan {
    let lets_one_through = |bounds: &LimitBounds| {
        let limited = match &bounds.limit {
            None => false,
            Some(Expr::Constant(limit, _)) => limit.as_i64().is_some_and(|limit| limit <= 0),
            Some(_) => true,
        };
        bounds.offset.is_none() && !limited
    };
    match plan {
        Plan::Project { input, .. } | Plan::Distinct { input, .. } => simplify_exists(*input),
        Plan::Sort { input, top: None, .. } => simplify_exists(*input),
        Plan::Limit { input, bounds } if lets_one_through(&bounds) => simplify_exists(*input),
        other => other,
    }
}

/// Unnests subqueries bottom-up. `once` is true if the plan runs once rather than once per outer row.
fn unnest_bottom_up(mut plan: Plan, once: bool, changed: &mut bool) -> Plan {
    if matches!(plan, Plan::SetOperation { .. }) {
        return plan;
    }
    let lateral = matches!(&plan, Plan::Join(join) if needs_rerun_per_row(join));
    for (at, input) in plan.inputs_mut().into_iter().enumerate() {
        let taken = std::mem::replace(input, Plan::single_empty_row());
        *input = unnest_bottom_up(taken, once && !(lateral && at == 1), changed);
    }
    let plan = match plan {
        Plan::Join(join) if matches!(join.strategy, Strategy::Lateral) => match decorrelate_lateral(&join) {
            Some(flat) => {
                *changed = true;
                flat
            }
            None => Plan::Join(join),
        },
        other => other,
    };
    if !once {
        return plan;
    }
    match plan {
        Plan::Filter { input, conditions } => apply_as_semi_joins(*input, conditions, Plan::with_filter, changed),
        Plan::Scan(mut scan) => {
            let conditions = std::mem::take(&mut scan.conditions);
            let with = |plan, conditions| match plan {
                Plan::Scan(mut scan) => {
                    scan.conditions = conditions;
                    Plan::Scan(scan)
                }
                other => other.with_filter(conditions),
            };
            apply_as_semi_joins(Plan::Scan(scan), conditions, with, changed)
        }
        Plan::Join(mut join) if join.kind == JoinKind::Inner => {
            let on = std::mem::take(&mut join.on);
            let with = |plan, on| match plan {
                Plan::Join(mut join) => {
                    join.on = on;
                    Plan::Join(join)
                }
                other => other.with_filter(on),
            };
            apply_as_semi_joins(Plan::Join(join), on, with, changed)
        }
        other => other,
    }
}

/// Applies conditions to a plan, turning EXISTS and IN conditions into semi or anti joins.
fn apply_as_semi_joins(
    plan: Plan,
    conditions: Vec<Expr>,
    with: impl Fn(Plan, Vec<Expr>) -> Plan,
    changed: &mut bool,
) -> Plan {
    if conditions.iter().any(Expr::is_volatile) {
        return with(plan, conditions);
    }
    let columns = plan.output_columns();
    let (mut kept, mut joins) = (Vec::new(), Vec::new());
    for condition in conditions.into_iter().flat_map(Expr::into_conjuncts) {
        match try_convert_to_semi_join(&condition, &columns) {
            Some(join) => joins.push(join),
            None => kept.push(condition),
        }
    }
    let mut plan = with(plan, kept);
    for (kind, right, on) in joins {
        *changed = true;
        let right = unnest_bottom_up(right, true, changed);
        plan = Plan::Join(Box::new(Join { kind, left: plan, right, on, strategy: Strategy::Nested }));
    }
    plan
}

/// Converts a subquery condition into a join's kind, right side and ON conditions, if possible.
fn try_convert_to_semi_join(condition: &Expr, columns: &[ColumnId]) -> Option<(JoinKind, Plan, Vec<Expr>)> {
    let (kind, subquery) = match condition {
        Expr::Subquery(subquery) => (JoinKind::Semi, subquery),
        Expr::Not(inner) => match inner.as_ref() {
            Expr::Subquery(subquery) if matches!(subquery.kind, SubqueryKind::Exists) => (JoinKind::Anti, subquery),
            _ => return None,
        },
        _ => return None,
    };
    let mut on = Vec::new();
    let plan = match &subquery.kind {
        SubqueryKind::Exists => subquery.plan.clone(),
        SubqueryKind::Quantified { left, comparison, all: false } => {
            let reads = left.referenced_columns();
            if left.has_subquery() || reads.is_empty() || !reads.iter().all(|id| columns.contains(id)) {
                return None;
            }
            let (plan, equalities) = in_as_equalities(left, comparison, subquery.plan.clone())?;
            on = equalities;
            plan
        }
        _ => return None,
    };
    let outside = plan.outer_columns();
    // Don't turn an uncorrelated EXISTS into a join: it is already evaluated only once.
    let alone = outside.is_empty() && on.is_empty();
    if alone || plan.is_volatile() || !outside.keys().all(|id| columns.contains(id)) {
        return None;
    }
    let plan = pull_up_conditions(plan, &outside, &mut on);
    plan.outer_columns().is_empty().then_some((kind, plan, on))
}

/// Rewrites `left IN (plan)` as equalities between `left` and the plan's columns.
fn in_as_equalities(left: &Expr, comparison: &Expr, plan: Plan) -> Option<(Plan, Vec<Expr>)> {
    // Equality with a row constructor becomes one equality per field.
    if let (Expr::Record(fields, None), Expr::Call { function, .. }) = (left, comparison) {
        let Plan::Project { input, columns } = plan else { return None };
        let [(_, Expr::Record(others, _))] = columns.as_slice() else { return None };
        let comparable = |(field, other): (&Expr, &Expr)| {
            field.ty().same_base(&other.ty()) && !other.is_volatile() && !other.has_subquery()
        };
        if function.name != "=" || fields.len() != others.len() || !fields.iter().zip(others).all(comparable) {
            return None;
        }
        let equal = |(left, right): (&Expr, &Expr)| {
            let (left, right) = (Box::new(left.clone()), Box::new(right.clone()));
            Expr::Compare { op: CompareOp::Eq, left, right }
        };
        let on = fields.iter().zip(others).map(equal).collect();
        return Some((*input, on));
    }
    let Expr::Compare { op: CompareOp::Eq, left: a, right: b } = comparison else { return None };
    let only =
        |expr: &Expr, which: usize| !expr.any_subexpr(&|part| matches!(part, Expr::Element(at, _) if *at != which));
    if !only(a, 0) || !only(b, 1) {
        return None;
    }
    let column = *plan.output_columns().first()?;
    let mut on = comparison.clone();
    super::walk_expr_mut(&mut on, &mut |part| {
        let operand = match part {
            Expr::Element(0, _) => left.clone(),
            Expr::Element(_, ty) => Expr::column(column, ty.clone()),
            _ => return,
        };
        *part = operand;
    });
    Some((plan, vec![on]))
}

/// Decorrelates a lateral join, so that its right side is read only once. Returns `None` if that is impossible.
fn decorrelate_lateral(join: &Join) -> Option<Plan> {
    let left = join.left.output_columns();
    let inner = join.kind == JoinKind::Inner;
    if !inner && join.kind != JoinKind::Left {
        return None;
    }
    let simple = |expr: &Expr| !expr.is_volatile() && !expr.has_subquery();
    if let Plan::Rows { columns, rows } = &join.right
        && let [row] = rows.as_slice()
        && row.iter().all(simple)
        && (inner || join.on.is_empty())
    {
        let computed: Vec<(ColumnId, Expr)> = columns.iter().copied().zip(row.iter().cloned()).collect();
        let on = substitute_all(&join.on, &computed)?;
        return Some(project_with(join.left.clone().with_filter(on), &left, computed));
    }
    if !needs_rerun_per_row(join) || join.right.is_volatile() {
        return None;
    }
    let (core, computed) = match &join.right {
        Plan::Project { input, columns } => {
            let own = input.output_columns();
            let passed_on = |expr: &Expr| matches!(expr, Expr::Column { id, .. } if own.contains(id));
            let movable = columns.iter().all(|(_, expr)| if inner { simple(expr) } else { passed_on(expr) });
            match movable {
                true => (input.as_ref().clone(), Some(columns.clone())),
                false => (join.right.clone(), None),
            }
        }
        other => (other.clone(), None),
    };
    let reads_left = |plan: &Plan| -> OuterColumns {
        plan.outer_columns().into_iter().filter(|(id, _)| left.contains(id)).collect()
    };
    let mut on = match &computed {
        Some(computed) => substitute_all(&join.on, computed)?,
        None => join.on.clone(),
    };
    let outside = reads_left(&core);
    let core = pull_up_conditions(core, &outside, &mut on);
    if !reads_left(&core).is_empty() {
        return None;
    }
    let flat = Join { kind: join.kind, left: join.left.clone(), right: core, on, strategy: Strategy::Nested };
    let flat = Plan::Join(Box::new(flat));
    Some(match computed {
        Some(computed) => project_with(flat, &left, computed),
        None => flat,
    })
}

/// Rewrites conditions by replacing computed columns with their defining expressions.
fn substitute_all(conditions: &[Expr], computed: &[(ColumnId, Expr)]) -> Option<Vec<Expr>> {
    let mut conditions = conditions.to_vec();
    for condition in &mut conditions {
        if !can_substitute(condition, computed) {
            return None;
        }
        substitute_columns(condition, computed);
    }
    Some(conditions)
}

/// Projects a plan to the `wanted` columns followed by the `computed` ones.
fn project_with(plan: Plan, wanted: &[ColumnId], computed: Vec<(ColumnId, Expr)>) -> Plan {
    let passed = wanted.iter().map(|id| (*id, Expr::column(*id, Type::Unknown)));
    Plan::Project { columns: passed.chain(computed).collect(), input: Box::new(plan) }
}
