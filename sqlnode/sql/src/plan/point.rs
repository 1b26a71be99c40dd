//! Plans whose work is bounded before they run.

use super::{Access, Expr, Plan, Shape};

/// Expressions in one operator of such a plan, all their parts counted.
const EXPRS_MAX: usize = 64;

impl Plan {
    /// Whether it looks one row up by its primary key, and computes nothing.
    pub(crate) fn is_point_read(&self) -> bool {
        let (mut count, mut is_plain) = (0, true);
        for expr in self.exprs() {
            expr.walk(&mut |expr| {
                count += 1;
                is_plain &=
                    matches!(expr, Expr::Constant(..) | Expr::Param(..) | Expr::Column { .. } | Expr::Compare { .. });
            });
        }
        match self {
            _ if !is_plain || count > EXPRS_MAX => false,
            Plan::Project { input, .. } => input.is_point_read(),
            Plan::Scan(scan) => {
                let Access::Index { index, paths, .. } = &scan.access else { return false };
                let (index, [path]) = (&scan.table.indexes[*index], &paths[..]) else { return false };
                index.primary
                    && path.parts.len() == index.columns.len()
                    && path.parts.iter().all(|part| part.shape == Shape::One)
            }
            _ => false,
        }
    }
}
