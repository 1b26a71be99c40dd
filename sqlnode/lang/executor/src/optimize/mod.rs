//! The rule-based optimizer. Each rule preserves the result and can be disabled separately.
//!
//! Where a query's tables have statistics, indexes and joins are chosen by cost (`selectivity`, `cost`, `join_graph`,
//! `join_search`). Otherwise a scan is judged by its access path (point lookup, range or full scan), which is enough to
//! start at the table whose key a statement gives and look up the others from there (`joins`).
//!
//! # Subqueries
//!
//! As bound, a correlated subquery or lateral join reruns and rereads its tables for each outer row. That is correct
//! but quadratic. Three techniques speed it up, from the most effective to the most general:
//!
//! 1. `unnest_subqueries` turns top-level conditions (`WHERE EXISTS`, `NOT EXISTS`, `IN`) into joins, as well as lateral
//!    subqueries whose outer references are only in conditions. Joins can be reordered, can use hashing or an index on
//!    either side, and store only keys where those suffice.
//! 2. `materialize_repeated_subplans` leaves a subquery in place, which preserves lazy evaluation, error timing and three-valued logic,
//!    but materializes its input and indexes it by key. This works in any position (under OR, in CASE, ON or RETURNING,
//!    at any depth) and with any content (grouping, LIMIT, set operations).
//! 3. A subquery that does more than look up rows is memoized by the outer values that it reads.
//!
//! None of these apply to volatile subqueries. With the rules disabled every subquery runs naively, which tests use as
//! the reference.

mod access;
mod barrier;
mod cache;
mod cost;
mod equivalence;
mod fold;
mod indexed_expressions;
mod inline;
mod inverted;
mod join_graph;
mod join_search;
mod joins;
mod materialize;
mod minmax;
mod order;
mod partial_indexes;
mod partitions;
mod prune;
mod pull_up;
mod pushdown;
mod restrictions;
mod sargable;
mod selectivity;
mod statement;
mod unnest;

pub use statement::Optimizer;

use rockpool_catalog::session::SessionInfo;
use rockpool_plan::env::Runtime;
use rockpool_plan::{Expr, Plan};
use rockpool_types::Type;

/// The set of enabled optimizer rules, with one bit per entry of `RULES`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Rules(u32);

impl Rules {
    pub const ALL: Rules = Rules(u32::MAX);
    pub const NONE: Rules = Rules(0);

    /// Parses the `optimizer` setting: `on`, `off`, or a comma-separated list of rule names.
    pub fn parse(setting: &str) -> Rules {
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
    fn without(self, name: &str) -> Rules {
        Rules(self.0 & !Rules::parse(name).0)
    }

    fn is_enabled(self, name: &str) -> bool {
        RULES.iter().position(|(rule, _)| *rule == name).is_some_and(|bit| self.0 & (1 << bit) != 0)
    }
}

/// Returns the rules enabled by the session's `optimizer` setting. The default is all of them.
pub fn enabled_rules(session: &SessionInfo) -> Rules {
    session.settings.get("optimizer").map_or(Rules::ALL, |setting| Rules::parse(setting))
}

type Rule = fn(Plan, &Runtime<'_>) -> Plan;

/// The optimizer rules and their names, in execution order.
const RULES: &[(&str, Rule)] = &[
    ("prune", prune::drop_unread_expressions),
    ("fold", fold::fold_constants),
    ("push", pushdown::push_down_filters),
    ("unnest", unnest::unnest_subqueries),
    ("partial", partial_indexes::find_usable_indexes),
    ("indexed", indexed_expressions::read_indexed_expressions),
    ("keep", materialize::materialize_repeated_subplans),
    ("joins", joins::optimize_joins),
    ("minmax", minmax::use_index_ends),
    ("access", access::choose_access_paths),
    ("order", order::optimize_sorts),
    ("partitions", partitions::plan_pruning),
    ("prune", prune::prune_unused_columns),
];

/// Number of rules that run before subqueries are optimized.
const RULES_BEFORE_SUBQUERIES: usize = 4;

/// Applies the enabled rules, preserving the plan's output columns and their order.
fn optimize(mut plan: Plan, rules: Rules, runtime: &Runtime<'_>) -> Plan {
    let columns = plan.output_columns();
    for (bit, (_, rule)) in RULES.iter().enumerate() {
        if bit == RULES_BEFORE_SUBQUERIES {
            for_each_nested_plan(&mut plan, &mut |inner| {
                let taken = std::mem::replace(inner, Plan::single_empty_row());
                *inner = optimize(taken, rules, runtime);
            });
            if rules.is_enabled("keep") {
                for_each_expr_mut(&mut plan, &mut enable_memoization);
            }
        }
        if rules.0 & (1 << bit) != 0 {
            plan = rule(plan, runtime);
        }
    }
    if plan.output_columns() == columns {
        return plan;
    }
    let columns = columns.into_iter().map(|id| (id, Expr::column(id, Type::Unknown))).collect();
    Plan::Project { input: Box::new(plan), columns }
}

/// Optimizes the subqueries in an expression that is outside the main plan, such as in RETURNING.
fn optimize_subqueries(expr: &mut Expr, rules: Rules, runtime: &Runtime<'_>) {
    walk_expr_mut(expr, &mut |part| {
        if let Expr::Subquery(subquery) = part {
            let taken = std::mem::replace(&mut subquery.plan, Plan::single_empty_row());
            subquery.plan = optimize(taken, rules, runtime);
        }
        if rules.is_enabled("keep") {
            enable_memoization(part);
        }
    });
}

fn enable_memoization(expr: &mut Expr) {
    if let Expr::Subquery(subquery) = expr {
        materialize::enable_memoization(subquery);
    }
}

/// Visits the nested plans that are optimized separately because their columns are read by position: subqueries,
/// operands of set operations, and both terms of a correlated recursive CTE. [`Optimizer`] has already handled other
/// CTEs.
fn for_each_nested_plan(plan: &mut Plan, visit: &mut dyn FnMut(&mut Plan)) {
    for_each_expr_mut(plan, &mut |expr| {
        if let Expr::Subquery(subquery) = expr {
            visit(&mut subquery.plan);
        }
    });
    for_each_operator(plan, &mut |plan| match plan {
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

/// Returns true for an operator whose inputs are optimized separately.
fn has_independent_inputs(plan: &Plan) -> bool {
    matches!(plan, Plan::SetOperation { .. } | Plan::Recursive { .. })
}

/// Visits a plan's operators top-down, skipping inputs that are optimized separately.
fn for_each_operator(plan: &mut Plan, visit: &mut dyn FnMut(&mut Plan)) {
    visit(plan);
    if has_independent_inputs(plan) {
        return;
    }
    for input in plan.inputs_mut() {
        for_each_operator(input, visit);
    }
}

/// Visits all expressions and subexpressions of a plan's own operators, children first.
fn for_each_expr_mut(plan: &mut Plan, visit: &mut dyn FnMut(&mut Expr)) {
    for_each_operator(plan, &mut |plan| {
        for expr in plan.exprs_mut() {
            walk_expr_mut(expr, visit);
        }
    });
}

fn walk_expr_mut(expr: &mut Expr, visit: &mut dyn FnMut(&mut Expr)) {
    for child in expr.children_mut() {
        walk_expr_mut(child, visit);
    }
    visit(expr);
}

/// Rewrites a plan bottom-up, skipping inputs that are optimized separately.
fn rewrite_bottom_up(mut plan: Plan, rewrite: &mut dyn FnMut(Plan) -> Plan) -> Plan {
    if !has_independent_inputs(&plan) {
        for input in plan.inputs_mut() {
            let taken = std::mem::replace(input, Plan::single_empty_row());
            *input = rewrite_bottom_up(taken, rewrite);
        }
    }
    rewrite(plan)
}

/// The assumed row count of every table.
const ASSUMED_TABLE_ROWS: f64 = 1_000.0;

fn estimate_path_rows(index: &rockpool_catalog::Index, path: &rockpool_plan::KeyPath) -> f64 {
    use rockpool_plan::KeyShape;
    let keys: f64 = path.parts.iter().fold(1.0, |keys, part| match part.shape {
        KeyShape::List(count) => keys * count as f64,
        KeyShape::Array => keys * 10.0,
        KeyShape::One | KeyShape::Range(..) => keys,
    });
    let each = match path.parts.first().map(|part| part.shape) {
        _ if index.is_immediately_unique() && path.is_point_lookup() && path.parts.len() == index.columns.len() => 1.0,
        None => ASSUMED_TABLE_ROWS,
        Some(KeyShape::Range(..)) => 200.0,
        Some(_) if keys > 1.0 => 1.0,
        Some(_) => 10.0,
    };
    keys * each
}

/// Estimates an operator's row count from the shape of the plan.
fn estimate_row_count(plan: &Plan) -> f64 {
    rockpool_budget::checkpoint();
    use rockpool_plan::{Access, JoinKind, Strategy};
    match plan {
        Plan::Rows { rows, .. } => rows.len() as f64,
        Plan::Scan(scan) => {
            let found = match &scan.access {
                Access::Full => ASSUMED_TABLE_ROWS,
                Access::Inverted(_) => 20.0,
                Access::Index { index, paths, .. } => {
                    let chosen = &scan.table.indexes[*index];
                    paths.iter().map(|path| estimate_path_rows(chosen, path)).sum::<f64>().min(ASSUMED_TABLE_ROWS)
                }
            };
            found * 0.5f64.powi(scan.conditions.len().min(8) as i32)
        }
        Plan::System { .. } => 500.0,
        Plan::Functions { .. } => 100.0,
        Plan::Materialize(kept) if kept.keys.is_empty() => estimate_row_count(&kept.input),
        Plan::Materialize(kept) => estimate_row_count(&kept.input).min(10.0),
        Plan::Filter { input, conditions } => estimate_row_count(input) * 0.5f64.powi(conditions.len().min(8) as i32),
        Plan::Project { input, .. }
        | Plan::Sort { input, .. }
        | Plan::Window { input, .. }
        | Plan::Distinct { input, .. }
        | Plan::Lock { input, .. } => estimate_row_count(input),
        Plan::Join(join) => {
            let (left, right) = (estimate_row_count(&join.left), estimate_row_count(&join.right));
            // A hash join's equality conditions are in its keys, not in `on`.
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
                estimate_row_count(input) * 0.5
            }
        }
        Plan::Limit { input, .. } => estimate_row_count(input).min(100.0),
        Plan::SetOperation { left, right, .. } => estimate_row_count(left) + estimate_row_count(right),
        Plan::With { rows, .. } => *rows,
        Plan::Recursive { .. } => 100.0,
        Plan::Work { .. } => 10.0,
    }
}
