//! Column pruning: projections compute, and scans decode, only the columns that are used. Identity projections are
//! removed.

use std::collections::BTreeSet;

use rockpool_plan::env::Runtime;
use rockpool_plan::{Access, ColumnId, Expr, Plan, SetOperation};
use rockpool_types::Type;

use super::for_each_operator;

/// Removes the expressions of projections whose results nothing reads, unless they are volatile. A join reads through a
/// projection that then only passes columns on, so that it can look up the table of a view or subquery by index.
pub(super) fn drop_unread_expressions(mut plan: Plan, _runtime: &Runtime<'_>) -> Plan {
    keep_output(&mut plan, &mut BTreeSet::new());
    plan
}

fn keep_output(plan: &mut Plan, read: &mut BTreeSet<ColumnId>) {
    read.extend(plan.output_columns());
    drop_unread(plan, read);
}

/// `read` holds the columns that the operators above have been seen to read.
fn drop_unread(plan: &mut Plan, read: &mut BTreeSet<ColumnId>) {
    if let Plan::Project { columns, .. } = plan {
        columns.retain(|(id, expr)| read.contains(id) || expr.is_volatile());
    }
    if let Plan::SetOperation { op: SetOperation::Union, all: true, left, right, columns } = plan
        && !columns.iter().all(|id| read.contains(id))
    {
        for operand in [left, right] {
            let kept = operand.output_columns().into_iter().zip(columns.iter()).filter(|(_, id)| read.contains(id));
            let kept = kept.map(|(own, _)| (own, Expr::column(own, Type::Unknown))).collect();
            let input = std::mem::replace(operand, Box::new(Plan::single_empty_row()));
            **operand = Plan::Project { input, columns: kept };
        }
        columns.retain(|id| read.contains(id));
    }
    for expr in plan.exprs_mut() {
        super::walk_expr_mut(expr, &mut |part| match part {
            Expr::Column { id, .. } => {
                read.insert(*id);
            }
            Expr::Subquery(subquery) => keep_output(&mut subquery.plan, read),
            _ => {}
        });
    }
    let (by_position, is_join) = (super::has_independent_inputs(plan), matches!(plan, Plan::Join(_)));
    // The right side of a lateral join reads the left side's columns, so it goes first.
    for input in plan.inputs_mut().into_iter().rev() {
        match by_position {
            true => keep_output(input, read),
            false => drop_unread(input, read),
        }
        while is_join
            && let Plan::Project { input: inner, columns } = input
            && columns.iter().all(passes_through)
        {
            *input = std::mem::replace(inner.as_mut(), Plan::single_empty_row());
        }
    }
}

fn passes_through((id, expr): &(ColumnId, Expr)) -> bool {
    matches!(expr, Expr::Column { id: inner, .. } if inner == id)
}

pub(super) fn prune_unused_columns(mut plan: Plan, _runtime: &Runtime<'_>) -> Plan {
    let mut read: BTreeSet<ColumnId> = plan.output_columns().into_iter().collect();
    plan.walk_exprs(&mut |expr| {
        if let Expr::Column { id, .. } = expr {
            read.insert(*id);
        }
    });
    for_each_operator(&mut plan, &mut |plan| {
        if let Plan::Scan(scan) = plan {
            scan.columns.retain(|(id, _)| read.contains(id));
            if let Access::Index { satisfied, .. } = &mut scan.access {
                *satisfied = None;
            }
        }
    });
    super::rewrite_bottom_up(plan, &mut |plan| match plan {
        Plan::Project { input, columns } if is_identity_projection(&input, &columns) => *input,
        other => other,
    })
}

fn is_identity_projection(input: &Plan, columns: &[(ColumnId, Expr)]) -> bool {
    columns.iter().all(passes_through) && input.output_columns().iter().eq(columns.iter().map(|(id, _)| id))
}
