//! The optimizer: a table of rules, each a rewrite that gives the same rows with less work, each switchable.
//!
//! Nothing is known of how many rows a table has; what a scan costs is guessed from how it finds its rows (a key, a range,
//! everything), which is enough to begin at the table that a statement names a key of and to look the others up from there.
//!
//! # Subqueries
//!
//! As the binder makes them, a correlated subquery and a lateral side run anew for each outer row and read their tables
//! anew each time: right, and as slow as the product of both sides. Three things make them cheap, from the strongest to the
//! most general:
//!
//! 1. [`unnest`] makes joins of what must hold (`WHERE EXISTS`, `NOT EXISTS`, `IN`) and of lateral sides whose outer
//!    references are conditions. Joins take part in choosing an order, find partners by hashing or by an index from either
//!    side, and hold no more than keys where those decide.
//! 2. [`keep`] leaves a subquery where it is, so that it is evaluated for the rows that ask and for no others, fails when it
//!    is visited and not before, and gives its three truth values; but what it reads is read once and found by key. Neither
//!    the place (under OR, in a CASE, in ON, in RETURNING, several levels deep) nor what stands in it (groups, LIMIT, set
//!    operations) matters.
//! 3. A subquery that takes more than finding rows has its results remembered by the outer values that it reads.
//!
//! What is volatile is touched by none of them. With these rules off, each subquery runs in the plain way, which is what
//! tests compare with.

mod access;
mod fold;
mod joins;
mod keep;
mod lift;
mod minmax;
mod order;
mod prune;
mod push;
mod said;
mod statement;
mod unnest;

pub(crate) use statement::Optimizer;

use rockpool_types::Type;

use crate::env::Runtime;
use crate::plan::{Expr, Plan};
use crate::session::SessionInfo;

/// Which rules run: a bit for each place in [`RULES`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Rules(u32);

impl Rules {
    pub(crate) const ALL: Rules = Rules(u32::MAX);
    pub(crate) const NONE: Rules = Rules(0);

    /// The rules that a setting names: `on`, `off`, or some of them.
    pub(crate) fn parse(setting: &str) -> Rules {
        match setting {
            "on" => Rules::ALL,
            "off" => Rules::NONE,
            names => {
                let named = |name: &str| names.split(',').any(|part| part.trim() == name);
                let bits = RULES.iter().enumerate().filter(|(_, (name, _))| named(name));
                Rules(bits.map(|(bit, _)| 1 << bit).sum())
            }
        }
    }
}

impl Rules {
    fn has(self, name: &str) -> bool {
        RULES.iter().position(|(rule, _)| *rule == name).is_some_and(|bit| self.0 & (1 << bit) != 0)
    }
}

/// The rules that a session wants: all, unless its setting `optimizer` says otherwise.
pub(crate) fn rules_of(session: &SessionInfo) -> Rules {
    session.settings.get("optimizer").map_or(Rules::ALL, |setting| Rules::parse(setting))
}

type Rule = fn(Plan, &Runtime<'_>) -> Plan;

/// The rules with their names, in the order in which they run.
const RULES: &[(&str, Rule)] = &[
    ("fold", fold::fold),
    ("push", push::push_down),
    ("unnest", unnest::unnest),
    ("keep", keep::keep),
    ("joins", joins::choose),
    ("minmax", minmax::read_ends),
    ("access", access::choose),
    ("order", order::sort_less),
    ("prune", prune::prune),
];

/// How many rules see subqueries as they were written; the others find them optimized.
const RULES_BEFORE_INNER: usize = 3;

/// Applies the rules that are on. The columns stay as they are, in their order.
fn optimize(mut plan: Plan, rules: Rules, runtime: &Runtime<'_>) -> Plan {
    let columns = plan.columns();
    for (bit, (_, rule)) in RULES.iter().enumerate() {
        if bit == RULES_BEFORE_INNER {
            each_inner(&mut plan, &mut |inner| {
                let taken = std::mem::replace(inner, Plan::unit());
                *inner = optimize(taken, rules, runtime);
            });
            if rules.has("keep") {
                each_expr_mut(&mut plan, &mut remember);
            }
        }
        if rules.0 & (1 << bit) != 0 {
            plan = rule(plan, runtime);
        }
    }
    if plan.columns() == columns {
        return plan;
    }
    let columns = columns.into_iter().map(|id| (id, Expr::column(id, Type::Unknown))).collect();
    Plan::Project { input: Box::new(plan), columns }
}

/// Applies the rules to the subqueries of an expression that stands beside a plan.
fn optimize_within(expr: &mut Expr, rules: Rules, runtime: &Runtime<'_>) {
    walk_mut(expr, &mut |part| {
        if let Expr::Subquery(subquery) = part {
            let taken = std::mem::replace(&mut subquery.plan, Plan::unit());
            subquery.plan = optimize(taken, rules, runtime);
        }
        if rules.has("keep") {
            remember(part);
        }
    });
}

fn remember(expr: &mut Expr) {
    if let Expr::Subquery(subquery) = expr {
        keep::remember(subquery);
    }
}

/// Visits plans that stand for themselves: those of subqueries, the arms of set operations, and the two parts of a recursion
/// that reads outer rows. Each is optimized alone, since its rows are taken by position. Other WITH queries were before:
/// see [`Optimizer`].
fn each_inner(plan: &mut Plan, visit: &mut dyn FnMut(&mut Plan)) {
    each_expr_mut(plan, &mut |expr| {
        if let Expr::Subquery(subquery) = expr {
            visit(&mut subquery.plan);
        }
    });
    each_operator(plan, &mut |plan| match plan {
        Plan::SetOperation { left, right, .. } => {
            visit(left);
            visit(right);
        }
        Plan::Recursive { recursion, .. } if recursion.correlated => {
            let recursion = std::sync::Arc::make_mut(recursion);
            visit(&mut recursion.base);
            visit(&mut recursion.step);
        }
        _ => {}
    });
}

/// True for an operator whose inputs stand for themselves.
fn has_arms(plan: &Plan) -> bool {
    matches!(plan, Plan::SetOperation { .. } | Plan::Recursive { .. })
}

/// Visits all operators that take part in this plan's own optimization, the root first.
fn each_operator(plan: &mut Plan, visit: &mut dyn FnMut(&mut Plan)) {
    visit(plan);
    if has_arms(plan) {
        return;
    }
    for input in plan.inputs_mut() {
        each_operator(input, visit);
    }
}

/// Visits all expressions of these operators, with all their parts, parts first.
fn each_expr_mut(plan: &mut Plan, visit: &mut dyn FnMut(&mut Expr)) {
    each_operator(plan, &mut |plan| {
        for expr in plan.exprs_mut() {
            walk_mut(expr, visit);
        }
    });
}

fn walk_mut(expr: &mut Expr, visit: &mut dyn FnMut(&mut Expr)) {
    for child in expr.children_mut() {
        walk_mut(child, visit);
    }
    visit(expr);
}

/// Rewrites a plan from the leaves up. Arms of set operations were rewritten on their own.
fn bottom_up(mut plan: Plan, rewrite: &mut dyn FnMut(Plan) -> Plan) -> Plan {
    if !has_arms(&plan) {
        for input in plan.inputs_mut() {
            let taken = std::mem::replace(input, Plan::unit());
            *input = bottom_up(taken, rewrite);
        }
    }
    rewrite(plan)
}

/// How many rows a table is taken to have.
const ALL_ROWS: f64 = 1_000.0;

fn estimate_path(index: &crate::catalog::Index, path: &crate::plan::KeyPath) -> f64 {
    use crate::plan::Shape;
    let keys: f64 = path.parts.iter().fold(1.0, |keys, part| match part.shape {
        Shape::List(count) => keys * count as f64,
        Shape::Array => keys * 10.0,
        Shape::One | Shape::Range(..) => keys,
    });
    let each = match path.parts.first().map(|part| part.shape) {
        _ if index.is_exclusive() && path.is_points() && path.parts.len() == index.columns.len() => 1.0,
        None => ALL_ROWS,
        Some(Shape::Range(..)) => 200.0,
        Some(_) if keys > 1.0 => 1.0,
        Some(_) => 10.0,
    };
    keys * each
}

/// How many rows an operator may give: a guess from its form.
fn estimate(plan: &Plan) -> f64 {
    use crate::plan::{Access, JoinKind, Strategy};
    match plan {
        Plan::Rows { rows, .. } => rows.len() as f64,
        Plan::Scan(scan) => {
            let found = match &scan.access {
                Access::Full => ALL_ROWS,
                Access::Index { index, paths, .. } => {
                    let chosen = &scan.table.indexes[*index];
                    paths.iter().map(|path| estimate_path(chosen, path)).sum::<f64>().min(ALL_ROWS)
                }
            };
            found * 0.5f64.powi(scan.conditions.len().min(8) as i32)
        }
        Plan::System { .. } => 500.0,
        Plan::Functions { .. } => 100.0,
        Plan::Kept(kept) if kept.keys.is_empty() => estimate(&kept.input),
        Plan::Kept(kept) => estimate(&kept.input).min(10.0),
        Plan::Filter { input, conditions } => estimate(input) * 0.5f64.powi(conditions.len().min(8) as i32),
        Plan::Project { input, .. }
        | Plan::Sort { input, .. }
        | Plan::Distinct { input, .. }
        | Plan::Lock { input, .. } => estimate(input),
        Plan::Join(join) => {
            let (left, right) = (estimate(&join.left), estimate(&join.right));
            // A hash join holds its conditions as keys.
            let everything = join.on.is_empty() && !matches!(join.strategy, Strategy::Hash { .. });
            match (everything, join.kind) {
                (_, JoinKind::Semi | JoinKind::Anti) => left * 0.5,
                (true, JoinKind::Inner) => left * right,
                _ => left.max(right),
            }
        }
        Plan::Aggregate { input, groups, .. } => {
            if groups.is_empty() {
                1.0
            } else {
                estimate(input) * 0.5
            }
        }
        Plan::Limit { input, .. } => estimate(input).min(100.0),
        Plan::SetOperation { left, right, .. } => estimate(left) + estimate(right),
        Plan::With { rows, .. } => *rows,
        Plan::Recursive { .. } => 100.0,
        Plan::Work { .. } => 10.0,
    }
}
