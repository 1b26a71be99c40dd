//! Finds calls of `set_config`, after which a stable function can return another value within its statement.

use super::{Expr, Plan};

fn is_set_config(expr: &Expr) -> bool {
    matches!(expr, Expr::Call { function, .. } if function.name == "set_config")
}

fn calls_set_config(plan: &Plan) -> bool {
    let mut found = false;
    plan.walk_exprs(&mut |expr| found |= is_set_config(expr));
    found
}

impl Plan {
    /// Returns true if the plan, or a CTE that it reads, calls `set_config`.
    pub fn changes_settings(&self) -> bool {
        let mut found = calls_set_config(self);
        self.walk(&mut |plan| {
            found |= match plan {
                Plan::With { plan, .. } => calls_set_config(plan),
                Plan::Functions { functions, .. } => functions.iter().any(|call| call.function.name == "set_config"),
                _ => false,
            }
        });
        found
    }
}

impl Expr {
    pub fn has_subquery_that_changes_settings(&self) -> bool {
        let mut found = false;
        self.walk_subqueries(&mut |subquery| found |= subquery.plan.changes_settings());
        found
    }
}
