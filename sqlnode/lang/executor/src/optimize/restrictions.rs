//! Conditions that may be tested earlier than they were written, because no row can make them fail or reveal a value.

use rockpool_plan::{ColumnId, Conversion, Expr, Intrinsic};

/// Returns true for an expression of constants and built-in functions, which can be evaluated during planning.
pub(super) fn is_known_at_planning(expr: &Expr) -> bool {
    !expr.any_subexpr(&|part| match part {
        Expr::Cast { to, .. } => to.has_domain(),
        Expr::Constant(..) | Expr::Array(..) | Expr::Element(..) => false,
        Expr::Call { function, .. } => part.is_volatile_itself() || function.routine().is_some(),
        Expr::Intrinsic { op, .. } => !matches!(**op, Intrinsic::Cached(_)),
        _ => true,
    })
}

/// Returns true for a condition that only compares columns with each other or with constants.
pub(super) fn is_plain_comparison(expr: &Expr) -> bool {
    match expr {
        Expr::Column { .. } | Expr::Param(..) => true,
        Expr::Compare { .. } | Expr::InList { .. } | Expr::IsNull(_) | Expr::And(_) | Expr::Or(_) | Expr::Not(_) => {
            expr.children().into_iter().all(is_plain_comparison)
        }
        Expr::Cast { expr, to, .. } if matches!(**expr, Expr::Column { .. }) && !to.has_domain() => {
            matches!(Conversion::classify_cast(&expr.ty(), to), Some(Conversion::Same | Conversion::Ordered))
        }
        other => is_known_at_planning(other),
    }
}

/// Returns what a condition implies for one table's `columns` alone. For the table `a`,
/// `(a.x = 1 AND b.y = 2) OR (a.x = 3 AND b.y = 4)` implies `a.x = 1 OR a.x = 3`.
pub(super) fn implied_restriction(condition: &Expr, columns: &[ColumnId]) -> Option<Expr> {
    match condition {
        Expr::Or(arms) => arms.iter().map(|arm| implied_restriction(arm, columns)).collect::<Option<_>>().map(Expr::Or),
        Expr::And(all) => {
            let mut own: Vec<Expr> = all.iter().filter_map(|part| implied_restriction(part, columns)).collect();
            if own.len() > 1 { Some(Expr::And(own)) } else { own.pop() }
        }
        other => {
            let is_own = other.referenced_columns().iter().all(|id| columns.contains(id));
            (is_own && is_plain_comparison(other)).then(|| other.clone())
        }
    }
}
