//! What may cross a security barrier. An expression is *leakproof* if it reveals nothing of a row but its result: no
//! value makes it fail, and it has no side effect.

use std::collections::BTreeSet;

use rockpool_plan::{ColumnId, CompareOp, Expr, Plan};
use rockpool_types::Type;

pub(super) fn is_leakproof(expr: &Expr) -> bool {
    is_leakproof_with(expr, false)
}

/// With `allows_constants`, a part that reads no column may fail. That it was reached still tells something of the row.
fn is_leakproof_with(expr: &Expr, allows_constants: bool) -> bool {
    let is_safe_itself = match expr {
        Expr::Constant(..) | Expr::Param(..) | Expr::Column { .. } | Expr::Element(..) => true,
        Expr::And(_) | Expr::Or(_) | Expr::Not(_) | Expr::IsNull(_) | Expr::IsTruth(..) | Expr::Quantified { .. } => {
            true
        }
        Expr::Compare { .. } | Expr::Same(..) | Expr::InList { .. } => true,
        Expr::Cast { expr, to, .. } => never_fails(&expr.ty(), to),
        Expr::Call { function, .. } => {
            function.routine().is_none()
                && CompareOp::parse(function.name).is_some()
                && function.arguments.iter().all(Type::is_text)
        }
        _ => false,
    };
    match is_safe_itself {
        true => expr.children().into_iter().all(|child| is_leakproof_with(child, allows_constants)),
        false => {
            allows_constants
                && !expr.any_subexpr(&|part| {
                    part.is_volatile_itself()
                        || matches!(part, Expr::Column { .. } | Expr::Element(..) | Expr::Subquery(_))
                })
        }
    }
}

fn never_fails(from: &Type, to: &Type) -> bool {
    (from.is_domain() && from.without_domain() == to && !to.has_domain())
        || matches!((from, to), (Type::Int2 | Type::Int4, Type::Int4 | Type::Int8))
        || (from.is_text() && *to == Type::Text)
}

/// Returns the columns that a condition could replace with a leaky expression as it moves down.
fn risky_columns(plan: &Plan) -> BTreeSet<ColumnId> {
    let mut risky: BTreeSet<ColumnId> = plan.inputs().into_iter().flat_map(risky_columns).collect();
    match plan {
        Plan::Project { columns, .. } | Plan::Aggregate { groups: columns, .. } => {
            for (id, expr) in columns {
                if !is_leakproof(expr) || expr.referenced_columns().iter().any(|read| risky.contains(read)) {
                    risky.insert(*id);
                }
            }
        }
        Plan::SetOperation { columns, .. } if !risky.is_empty() => risky.extend(columns),
        _ => {}
    }
    risky
}

/// Returns true if all of a plan's conditions end up in one scan, where only leakproof ones overtake them.
fn filters_in_one_scan(plan: &Plan) -> bool {
    match plan {
        Plan::Filter { input, .. } | Plan::Project { input, .. } => {
            !plan.exprs().into_iter().any(Expr::has_subquery) && filters_in_one_scan(input)
        }
        other => is_plain_scan(other),
    }
}

/// Returns a test of whether a condition is leakproof, and stays so however far it moves down into a plan.
pub(super) fn may_cross_into(plan: &Plan) -> impl Fn(&Expr) -> bool + use<> {
    let (risky, allows_constants) = (risky_columns(plan), filters_in_one_scan(plan));
    move |condition| {
        is_leakproof_with(condition, allows_constants)
            && condition.referenced_columns().iter().all(|id| !risky.contains(id))
    }
}

/// Removes the barriers directly above scans if no condition is left that they would have to hold back. Joins and sorts
/// can then use the tables' indexes.
pub(super) fn remove_needless_barriers(plan: Plan) -> Plan {
    if !has_guarded_scan(&plan) {
        return plan;
    }
    let (mut is_safe, may_cross) = (true, may_cross_into(&plan));
    plan.walk(&mut |plan| {
        is_safe &= !matches!(plan, Plan::Filter { .. } | Plan::Join(_)) || plan.exprs().into_iter().all(&may_cross);
    });
    super::rewrite_bottom_up(plan, &mut |plan| match plan {
        Plan::Limit { input, bounds } if is_safe && bounds.is_barrier() && is_plain_scan(&input) => *input,
        other => other,
    })
}

fn has_guarded_scan(plan: &Plan) -> bool {
    matches!(plan, Plan::Limit { input, bounds } if bounds.is_barrier() && is_plain_scan(input))
        || plan.inputs().into_iter().any(has_guarded_scan)
}

/// Returns true for a scan that applies all its conditions itself. One with a subquery may yet become a join.
fn is_plain_scan(plan: &Plan) -> bool {
    matches!(plan, Plan::Scan(scan) if !scan.conditions.iter().any(Expr::has_subquery))
}
