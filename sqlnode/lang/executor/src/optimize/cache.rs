//! Marks the expressions that are constant within a statement, so that they are evaluated once instead of for each row.
//!
//! Constant folding can't compute them, since they depend on parameters, the session or the time:
//! `now() - interval '1 day'`, `$1 + 1`, or a plain date literal.

use rockpool_plan::{Access, Expr, Intrinsic, Plan};

pub(super) fn cache_statement_constants(plan: &mut Plan) {
    let per_row: Vec<&mut Expr> = match plan {
        Plan::Scan(scan) if !is_single_row_lookup(&scan.access, &scan.table) => scan.conditions.iter_mut().collect(),
        Plan::Filter { .. } | Plan::Join(_) | Plan::Aggregate { .. } | Plan::Materialize(_) => plan.exprs_mut(),
        _ => vec![],
    };
    for expr in per_row {
        if mark_constant_parts(expr) {
            mark(expr);
        }
    }
    for expr in plan.exprs_mut() {
        super::walk_expr_mut(expr, &mut |part| {
            if let Expr::Subquery(subquery) = part {
                cache_statement_constants(&mut subquery.plan);
            }
        });
    }
    plan.inputs_mut().into_iter().for_each(cache_statement_constants);
}

fn is_single_row_lookup(access: &Access, table: &rockpool_catalog::Table) -> bool {
    let Access::Index { index, paths, .. } = access else { return false };
    let index = &table.indexes[*index];
    index.is_immediately_unique() && matches!(&paths[..], [path] if path.fixed_prefix_len() == index.columns.len())
}

/// Returns true if the whole expression is constant. Otherwise marks its largest constant parts.
fn mark_constant_parts(expr: &mut Expr) -> bool {
    let varies =
        expr.is_volatile_itself() || matches!(expr, Expr::Column { .. } | Expr::Element(..) | Expr::Subquery(_));
    let mut children = expr.children_mut();
    let constant: Vec<bool> = children.iter_mut().map(|child| mark_constant_parts(child)).collect();
    if !varies && constant.iter().all(|constant| *constant) {
        return true;
    }
    children.into_iter().zip(constant).filter(|(_, constant)| *constant).for_each(|(child, _)| mark(child));
    false
}

fn mark(expr: &mut Expr) {
    if !matches!(expr, Expr::Constant(..) | Expr::Param(..)) {
        let ty = expr.ty();
        *expr = Expr::intrinsic(Intrinsic::Cached(0), vec![std::mem::replace(expr, Expr::RowId)], ty);
    }
}
