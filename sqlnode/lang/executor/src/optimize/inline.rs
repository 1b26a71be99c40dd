//! CTE inlining: a CTE that is referenced once is planned like a subquery in FROM, so that conditions reach its tables
//! and it is read no further than needed.

use std::collections::BTreeSet;

use rockpool_plan::{Plan, Strategy};

/// A CTE is inlined only while the plan stays this shallow. Every optimizer rule recurses through the plan.
const PLAN_DEPTH_MAX: usize = 48;

/// Inlines the `single_use` CTEs, except those with side effects and those that the plan would run repeatedly.
pub(super) fn inline_ctes(plan: &mut Plan, single_use: &BTreeSet<usize>, depth: usize) {
    while let Plan::With { number, plan: body, .. } = plan
        && single_use.contains(number)
        && depth + height(body) <= PLAN_DEPTH_MAX
        && !body.has_side_effects()
    {
        *plan = Plan::clone(body);
    }
    match plan {
        Plan::Recursive { .. } => {}
        Plan::Join(join) if matches!(join.strategy, Strategy::Lateral) => {
            inline_ctes(&mut join.left, single_use, depth + 1)
        }
        _ => plan.inputs_mut().into_iter().for_each(|input| inline_ctes(input, single_use, depth + 1)),
    }
}

fn height(plan: &Plan) -> usize {
    1 + plan.inputs().into_iter().map(height).max().unwrap_or(0)
}
