//! Detects queries that can run again, or on another thread, with the same result and no side effect.

use std::collections::BTreeSet;

use rockpool_types::func::{ResolvedFunction, Volatility};

use super::{Expr, Plan};

/// The volatile functions whose results follow from the statement's random seed.
const SEEDED_FUNCTIONS: [&str; 3] = ["random", "gen_random_uuid", "uuid_generate_v4"];

fn is_repeatable(function: &ResolvedFunction) -> bool {
    function.routine().is_none()
        && (function.volatility != Volatility::Volatile || SEEDED_FUNCTIONS.contains(&function.name))
}

impl Plan {
    /// Returns true if the rows depend only on the snapshot, the parameters and the session's time, seed and settings.
    pub fn is_repeatable(&self) -> bool {
        self.is_repeatable_besides(&mut BTreeSet::new())
    }

    /// `seen` holds the CTEs that are already checked, since each may be referenced many times.
    fn is_repeatable_besides(&self, seen: &mut BTreeSet<*const Plan>) -> bool {
        let mut repeatable = true;
        self.walk(&mut |plan| {
            let mut cte = |body: &Plan| !seen.insert(body) || body.is_repeatable_besides(seen);
            repeatable &= match plan {
                Plan::System { .. } | Plan::Lock { .. } => false,
                Plan::Functions { functions, .. } => functions.iter().all(|call| is_repeatable(&call.function)),
                Plan::With { plan, .. } => cte(plan),
                Plan::Recursive { recursion, .. } => cte(&recursion.base) && cte(&recursion.step),
                _ => true,
            };
        });
        self.walk_exprs(&mut |expr| {
            repeatable &= match expr {
                Expr::Call { function, .. } => is_repeatable(function),
                _ => !expr.is_volatile_itself(),
            };
        });
        repeatable
    }
}
