//! Greedy join ordering and join strategy selection, for tables without statistics.
//!
//! A tree of inner joins is flattened into inputs and conditions. Ordering starts with the input that has the fewest
//! estimated rows. It then repeatedly adds an input that can be looked up by key from those already joined, or else the
//! smallest one that an equality connects, or else any condition. A cross product comes last.

use rockpool_plan::env::Runtime;
use rockpool_plan::{Access, ColumnId, Expr, Join, JoinKind, Plan, Strategy};
use rockpool_types::Type;

use super::access::choose_access_path;
use super::estimate_row_count;
use super::join_search::{EDGES_MAX, RELATIONS_MAX};
use super::pull_up::split_equality;
use super::selectivity::Estimator;

/// The cost of one index lookup, in scanned rows.
const INDEX_LOOKUP_COST_ROWS: f64 = 3.0;
/// Minimum assumed cost, in rows, of scanning a join side instead of looking it up, however selective its filters are.
const SCAN_COST_ROWS_MIN: f64 = 200.0;

pub(super) fn optimize_joins(mut plan: Plan, runtime: &Runtime<'_>) -> Plan {
    let (mut joins, mut conditions) = (0, 0);
    super::for_each_operator(&mut plan, &mut |plan| {
        if let Plan::Join(join) = plan {
            (joins, conditions) = (joins + 1, conditions + join.on.len());
        }
    });
    let is_searchable = (1..RELATIONS_MAX).contains(&joins) && conditions <= EDGES_MAX;
    match is_searchable.then(|| Estimator::new(&plan, runtime)).flatten() {
        Some(estimator) => super::join_graph::plan_joins(plan, None, &estimator),
        None => reorder_joins_recursively(plan),
    }
}

fn reorder_joins_recursively(mut plan: Plan) -> Plan {
    match plan {
        Plan::Join(join) if is_reorderable(&join) => {
            let mut parts = FlattenedJoins::default();
            flatten_joins(Plan::Join(join), &mut parts);
            order_joins(parts)
        }
        Plan::Join(mut join) => {
            join.left = reorder_joins_recursively(join.left);
            join.right = reorder_joins_recursively(join.right);
            choose_strategy(*join)
        }
        Plan::SetOperation { .. } | Plan::Recursive { .. } => plan,
        _ => {
            for input in plan.inputs_mut() {
                let taken = std::mem::replace(input, Plan::single_empty_row());
                *input = reorder_joins_recursively(taken);
            }
            plan
        }
    }
}

/// Returns true for an inner, semi or anti join that can be reordered: it is neither lateral nor volatile.
fn is_reorderable(join: &Join) -> bool {
    let kind = join.kind == JoinKind::Inner || join.kind.is_semi_or_anti();
    kind && !needs_rerun_per_row(join) && !join.on.iter().any(Expr::is_volatile)
}

/// Returns true if a lateral join's right side really must be rerun for each left row.
pub(super) fn needs_rerun_per_row(join: &Join) -> bool {
    if !matches!(join.strategy, Strategy::Lateral) {
        return false;
    }
    let left = join.left.output_columns();
    let mut reads = false;
    join.right.walk_exprs(&mut |expr| {
        reads |= match expr {
            Expr::Column { id, .. } => left.contains(id),
            // A volatile function must be called again for each left row.
            Expr::Call { function, .. } => function.volatility == rockpool_types::func::Volatility::Volatile,
            Expr::Sequence { .. } => true,
            _ => false,
        };
    });
    reads
}

/// A flattened tree of reorderable joins.
#[derive(Default)]
struct FlattenedJoins {
    inputs: Vec<Plan>,
    conditions: Vec<Expr>,
    /// Semi and anti joins without their left sides. Each is applied as soon as its columns are available.
    semi_joins: Vec<Join>,
}

fn flatten_joins(plan: Plan, parts: &mut FlattenedJoins) {
    rockpool_budget::checkpoint();
    match plan {
        Plan::Join(mut join) if is_reorderable(&join) && join.kind.is_semi_or_anti() => {
            flatten_joins(std::mem::replace(&mut join.left, Plan::single_empty_row()), parts);
            join.right = reorder_joins_recursively(join.right);
            parts.semi_joins.push(*join);
        }
        Plan::Join(join) if is_reorderable(&join) => {
            flatten_joins(join.left, parts);
            flatten_joins(join.right, parts);
            parts.conditions.extend(join.on);
        }
        other => parts.inputs.push(reorder_joins_recursively(other)),
    }
}

fn reads_only_available_columns(expr: &Expr, all: &[ColumnId], available: &[ColumnId]) -> bool {
    expr.referenced_columns().iter().all(|id| !all.contains(id) || available.contains(id))
}

fn order_joins(parts: FlattenedJoins) -> Plan {
    let FlattenedJoins { mut inputs, mut conditions, mut semi_joins } = parts;
    let all: Vec<ColumnId> = inputs.iter().flat_map(Plan::output_columns).collect();
    let size = |plan: &Plan| {
        let mut plan = plan.clone();
        choose_local_access(&mut plan);
        estimate_row_count(&plan)
    };
    let least = |inputs: &[Plan], rank: &dyn Fn(&Plan) -> f64| {
        let mut best = (0, f64::INFINITY);
        for (at, plan) in inputs.iter().enumerate() {
            let value = rank(plan);
            if value < best.1 {
                best = (at, value);
            }
        }
        best.0
    };
    let first = least(&inputs, &size);
    let mut plan = apply_semi_joins(inputs.remove(first), &mut semi_joins, &all);
    while !inputs.is_empty() {
        let here = plan.output_columns();
        let connected = |candidate: &Plan| {
            let theirs = candidate.output_columns();
            let both: Vec<ColumnId> = here.iter().chain(&theirs).copied().collect();
            conditions.iter().any(|condition| {
                reads_only_available_columns(condition, &all, &both)
                    && condition.referenced_columns().iter().any(|id| theirs.contains(id))
            })
        };
        let hashable = |candidate: &Plan| {
            let theirs = candidate.output_columns();
            let both: Vec<ColumnId> = here.iter().chain(&theirs).copied().collect();
            let equalities = conditions.iter().filter(|condition| matches!(condition, Expr::Compare { .. }));
            equalities.filter(|condition| reads_only_available_columns(condition, &all, &both)).any(|condition| {
                split_equality(condition.clone(), &|id| here.contains(&id), &|id| theirs.contains(&id)).is_ok()
            })
        };
        let rank = |candidate: &Plan| {
            let lookup = plan_index_lookup(candidate, &conditions, &all, &here).map_or(0, |(score, ..)| score);
            let base = size(candidate);
            match (lookup, connected(candidate)) {
                (1_000.., _) => base.min(1.0),
                (100.., _) => base.min(10.0),
                (_, true) if hashable(candidate) => base,
                (_, true) => base * 1e3,
                (_, false) => base * 1e6,
            }
        };
        let next = least(&inputs, &rank);
        let right = inputs.remove(next);
        let available: Vec<ColumnId> = here.iter().copied().chain(right.output_columns()).collect();
        let (on, rest) =
            conditions.into_iter().partition(|condition| reads_only_available_columns(condition, &all, &available));
        conditions = rest;
        plan = choose_strategy(Join { kind: JoinKind::Inner, left: plan, right, on, strategy: Strategy::Nested });
        plan = apply_semi_joins(plan, &mut semi_joins, &all);
    }
    plan.with_filter(conditions)
}

/// Applies the pending semi and anti joins whose columns the plan provides.
fn apply_semi_joins(mut plan: Plan, semi_joins: &mut Vec<Join>, all: &[ColumnId]) -> Plan {
    let here = plan.output_columns();
    let (ready, waiting): (Vec<Join>, _) = std::mem::take(semi_joins)
        .into_iter()
        .partition(|join: &Join| join.on.iter().all(|on| reads_only_available_columns(on, all, &here)));
    *semi_joins = waiting;
    // These joins only remove rows, so conditions that run a subquery for each row are cheaper after them.
    let mut costly = Vec::new();
    if let (Plan::Scan(scan), false) = (&mut plan, ready.is_empty()) {
        (costly, scan.conditions) = std::mem::take(&mut scan.conditions).into_iter().partition(has_correlated_subquery);
    }
    for mut join in ready {
        join.left = plan;
        plan = choose_strategy(join);
    }
    plan.with_filter(costly)
}

fn has_correlated_subquery(condition: &Expr) -> bool {
    let mut found = false;
    condition.walk_subqueries(&mut |subquery| found |= !subquery.plan.outer_columns().is_empty());
    found
}

/// Plans an index lookup of the right side by left-row values. Returns its score, the scan and the remaining
/// conditions.
fn plan_index_lookup(
    right: &Plan,
    conditions: &[Expr],
    all: &[ColumnId],
    left: &[ColumnId],
) -> Option<(u32, Plan, Vec<Expr>)> {
    let Plan::Scan(scan) = right else { return None };
    if !matches!(scan.access, Access::Full) {
        return None;
    }
    let own: Vec<ColumnId> = scan.columns.iter().map(|(id, _)| *id).collect();
    let available: Vec<ColumnId> = left.iter().chain(&own).copied().collect();
    let (usable, rest): (Vec<Expr>, Vec<Expr>) =
        conditions.iter().cloned().partition(|condition| reads_only_available_columns(condition, all, &available));
    let mut scan = scan.clone();
    scan.conditions.extend(usable);
    let score = choose_access_path(&mut scan, &own);
    // The access path must actually use a value from the left row.
    let reads_left =
        scan.access.exprs().iter().any(|expr| expr.referenced_columns().iter().any(|id| left.contains(id)));
    (score >= 100 && reads_left).then_some((score, Plan::Scan(scan), rest))
}

/// Turns a semi join with a small right side into index lookups of left rows by the distinct right keys.
fn plan_reversed_semi_join(join: &Join) -> Option<Plan> {
    if join.kind != JoinKind::Semi || join.on.is_empty() {
        return None;
    }
    let (left, right) = (join.left.output_columns(), join.right.output_columns());
    // Deduplicate the right side on the join keys, so that no left row is returned twice.
    let mut keys = Vec::new();
    for condition in &join.on {
        match split_equality(condition.clone(), &|id| left.contains(&id), &|id| right.contains(&id)) {
            Ok((_, key @ Expr::Column { .. })) => keys.push(key),
            _ => return None,
        }
    }
    let all: Vec<ColumnId> = left.iter().chain(&right).copied().collect();
    let (score, scan, rest) = plan_index_lookup(&join.left, &join.on, &all, &right)?;
    let mut by_itself = join.left.clone();
    choose_local_access(&mut by_itself);
    let mut few = join.right.clone();
    choose_local_access(&mut few);
    let each = if score >= 1_000 { INDEX_LOOKUP_COST_ROWS } else { INDEX_LOOKUP_COST_ROWS * 5.0 };
    if estimate_row_count(&few) * each > estimate_row_count(&by_itself) {
        return None;
    }
    let few = Plan::Distinct { input: Box::new(few), keys };
    let join = Join { kind: JoinKind::Inner, left: few, right: scan, on: rest, strategy: Strategy::Lateral };
    let columns = left.iter().map(|id| (*id, Expr::column(*id, Type::Unknown))).collect();
    Some(Plan::Project { input: Box::new(Plan::Join(Box::new(join))), columns })
}

/// Chooses an access path for a scan from its own conditions alone.
fn choose_local_access(plan: &mut Plan) {
    if let Plan::Scan(scan) = plan
        && matches!(scan.access, Access::Full)
    {
        let own: Vec<ColumnId> = scan.columns.iter().map(|(id, _)| *id).collect();
        choose_access_path(scan, &own);
    }
}

fn choose_strategy(mut join: Join) -> Plan {
    if matches!(join.strategy, Strategy::Lateral) {
        if needs_rerun_per_row(&join) {
            return Plan::Join(Box::new(join));
        }
        join.strategy = Strategy::Nested;
    }
    let (left, right) = (join.left.output_columns(), join.right.output_columns());
    if !matches!(join.kind, JoinKind::Right | JoinKind::Full) && !join.on.iter().any(Expr::is_volatile) {
        let all: Vec<ColumnId> = left.iter().chain(&right).copied().collect();
        choose_local_access(&mut join.left);
        if let Some((score, scan, rest)) = plan_index_lookup(&join.right, &join.on, &all, &left) {
            let each = if score >= 1_000 { INDEX_LOOKUP_COST_ROWS } else { INDEX_LOOKUP_COST_ROWS * 5.0 };
            if estimate_row_count(&join.left) * each <= estimate_row_count(&join.right).max(SCAN_COST_ROWS_MIN) {
                join.right = scan;
                join.on = rest;
                join.strategy = Strategy::Lateral;
                return Plan::Join(Box::new(join));
            }
        }
    }
    if let Some(looked_up) = plan_reversed_semi_join(&join) {
        return looked_up;
    }
    // With a single left row, scan the right side only until the first match.
    if join.kind.is_semi_or_anti() && estimate_row_count(&join.left) <= 1.0 {
        choose_local_access(&mut join.right);
        join.strategy = Strategy::Lateral;
        return Plan::Join(Box::new(join));
    }
    choose_local_access(&mut join.right);
    hash_if_possible(join)
}

/// Makes a join's equalities its hash keys. Without any, it is a nested loop join.
pub(super) fn hash_if_possible(mut join: Join) -> Plan {
    let (left, right) = (join.left.output_columns(), join.right.output_columns());
    let (mut left_keys, mut right_keys, mut on) = (vec![], vec![], vec![]);
    for condition in std::mem::take(&mut join.on) {
        match split_equality(condition, &|id| left.contains(&id), &|id| right.contains(&id)) {
            Ok((a, b)) => {
                left_keys.push(a);
                right_keys.push(b);
            }
            Err(other) => on.push(other),
        }
    }
    join.on = on;
    if !left_keys.is_empty() {
        join.strategy = Strategy::Hash { left_keys, right_keys };
    }
    Plan::Join(Box::new(join))
}
