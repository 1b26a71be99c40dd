//! Predicate pushdown: moves conditions towards the scans, so that rows are filtered before joins and sorts.

use rockpool_plan::env::Runtime;
use rockpool_plan::{ColumnId, Expr, Join, JoinKind, Plan, SetOperation};

/// Maximum number of nodes that a substitution may duplicate. Through nested projections, duplicates would multiply.
const DUPLICATED_NODES_MAX: usize = 2_048;

pub(super) fn push_down_filters(plan: Plan, _runtime: &Runtime<'_>) -> Plan {
    super::barrier::remove_needless_barriers(push_conditions_into(plan, vec![]))
}

/// Pushes conditions as far down into a plan as is valid.
fn push_conditions_into(plan: Plan, conditions: Vec<Expr>) -> Plan {
    rockpool_budget::checkpoint();
    match plan {
        Plan::Filter { input, conditions: own } => {
            // A volatile filter stays in place, and no condition moves past it.
            if own.iter().any(|it| it.is_volatile() || it.has_subquery_that_changes_settings()) {
                return push_conditions_into(*input, vec![]).with_filter(own).with_filter(conditions);
            }
            push_conditions_into(*input, own.into_iter().chain(conditions).collect())
        }
        Plan::Scan(mut scan) => {
            let (movable, fixed) = partition_conditions(conditions, |condition| !condition.is_volatile());
            scan.conditions.extend(movable);
            Plan::Scan(scan).with_filter(fixed)
        }
        Plan::Project { input, columns } => {
            let (mut movable, fixed) =
                partition_conditions(conditions, |condition| can_substitute(condition, &columns));
            movable.iter_mut().for_each(|condition| substitute_columns(condition, &columns));
            Plan::Project { input: Box::new(push_conditions_into(*input, movable)), columns }.with_filter(fixed)
        }
        Plan::Join(join) => push_conditions_into_join(*join, conditions),
        Plan::Window { input, window } => {
            // A condition on partitioning columns alone keeps or drops whole partitions.
            let own = input.output_columns();
            let is_key = |id: &ColumnId| {
                window.partition.iter().any(|key| matches!(key, Expr::Column { id: key, .. } if key == id))
            };
            let is_computed = |id: &ColumnId| window.calls.iter().any(|(call, _)| call == id);
            let (movable, fixed) = partition_conditions(conditions, |condition| {
                let movable = |id: &ColumnId| is_key(id) || !(own.contains(id) || is_computed(id));
                !condition.is_volatile() && condition.referenced_columns().iter().all(movable)
            });
            Plan::Window { input: Box::new(push_conditions_into(*input, movable)), window }.with_filter(fixed)
        }
        Plan::Aggregate { input, groups, aggregates, sets: None } => {
            // A condition on grouping columns alone holds for all rows of a group or for none, so it can move below the
            // aggregate.
            let over_groups = |condition: &Expr| {
                let from_aggregates =
                    condition.referenced_columns().iter().any(|id| aggregates.iter().any(|(a, _)| a == id));
                !groups.is_empty() && !from_aggregates && can_substitute(condition, &groups)
            };
            let (mut movable, fixed) = partition_conditions(conditions, over_groups);
            movable.iter_mut().for_each(|condition| substitute_columns(condition, &groups));
            Plan::Aggregate { input: Box::new(push_conditions_into(*input, movable)), groups, aggregates, sets: None }
                .with_filter(fixed)
        }
        Plan::SetOperation { op: SetOperation::Union, all: true, left, right, columns } => {
            let (movable, fixed) = partition_conditions(conditions, |condition| {
                let is_own = condition.referenced_columns().iter().all(|id| columns.contains(id));
                is_own && !condition.is_volatile() && !condition.has_subquery()
            });
            // The operands are optimized separately, which pushes these filters further.
            let filtered = |operand: Box<Plan>| {
                let (own, mut conditions) = (operand.output_columns(), movable.clone());
                for condition in &mut conditions {
                    super::walk_expr_mut(condition, &mut |part| {
                        if let Expr::Column { id, .. } = part {
                            *id = columns.iter().position(|column| column == id).map_or(*id, |at| own[at]);
                        }
                    });
                }
                Box::new(operand.with_filter(conditions))
            };
            let (left, right) = (filtered(left), filtered(right));
            Plan::SetOperation { op: SetOperation::Union, all: true, left, right, columns }.with_filter(fixed)
        }
        Plan::Sort { input, keys, top: None } => {
            let (movable, fixed) = partition_conditions(conditions, |condition| !condition.is_volatile());
            Plan::Sort { input: Box::new(push_conditions_into(*input, movable)), keys, top: None }.with_filter(fixed)
        }
        Plan::Limit { input, bounds } if bounds.is_barrier() => {
            let (movable, fixed) = partition_conditions(conditions, super::barrier::may_cross_into(&input));
            push_conditions_into(*input, movable).with_barrier().with_filter(fixed)
        }
        Plan::Lock { input, tables, strength, reason } => {
            let (movable, fixed) = partition_conditions(conditions, |condition| !condition.is_volatile());
            Plan::Lock { input: Box::new(push_conditions_into(*input, movable)), tables, strength, reason }
                .with_filter(fixed)
        }
        Plan::Distinct { input, keys } => {
            let is_key =
                |id: &ColumnId| keys.iter().any(|key| matches!(key, Expr::Column { id: key, .. } if key == id));
            let outer = input.output_columns();
            let (movable, fixed) = partition_conditions(conditions, |condition| {
                !condition.is_volatile()
                    && condition.referenced_columns().iter().all(|id| is_key(id) || !outer.contains(id))
            });
            Plan::Distinct { input: Box::new(push_conditions_into(*input, movable)), keys }.with_filter(fixed)
        }
        mut other => {
            if !super::has_independent_inputs(&other) {
                for input in other.inputs_mut() {
                    let taken = std::mem::replace(input, Plan::single_empty_row());
                    *input = push_conditions_into(taken, vec![]);
                }
            }
            other.with_filter(conditions)
        }
    }
}

fn partition_conditions(conditions: Vec<Expr>, test: impl Fn(&Expr) -> bool) -> (Vec<Expr>, Vec<Expr>) {
    conditions.into_iter().partition(test)
}

/// Returns true if a condition on an operator's outputs can be rewritten in terms of its inputs.
pub(super) fn can_substitute(condition: &Expr, columns: &[(ColumnId, Expr)]) -> bool {
    if condition.is_volatile() {
        return false;
    }
    let reads = condition.referenced_columns();
    let read = columns.iter().filter(|(id, _)| reads.contains(id));
    let duplicated =
        |(id, expr): &(ColumnId, Expr)| (reads.iter().filter(|it| *it == id).count() - 1) * (expr.node_count() - 1);
    if read.clone().map(duplicated).sum::<usize>() > DUPLICATED_NODES_MAX {
        return false;
    }
    // Substitution does not descend into subqueries, so the columns that they read must keep their ids.
    let same = |(id, expr): &(ColumnId, Expr)| matches!(expr, Expr::Column { id: inner, .. } if inner == id);
    match condition.has_subquery() {
        true => read.into_iter().all(same),
        false => read.into_iter().all(|(_, expr)| !expr.is_volatile() && !expr.has_subquery()),
    }
}

pub(super) fn substitute_columns(condition: &mut Expr, columns: &[(ColumnId, Expr)]) {
    super::walk_expr_mut(condition, &mut |part| {
        if let Expr::Column { id, .. } = part
            && let Some((_, expr)) = columns.iter().find(|(column, _)| column == id)
            // Don't substitute a column that the projection only passes through. The condition's column reference
            // carries the column's type, which the projection's expression may lack.
            && !matches!(expr, Expr::Column { id: inner, .. } if inner == id)
        {
            *part = expr.clone();
        }
    });
}

fn reads_any_column(condition: &Expr, columns: &[ColumnId]) -> bool {
    condition.referenced_columns().iter().any(|id| columns.contains(id))
}

fn push_conditions_into_join(mut join: Join, conditions: Vec<Expr>) -> Plan {
    let (left, right) = (join.left.output_columns(), join.right.output_columns());
    let only_left = |condition: &Expr| !condition.is_volatile() && !reads_any_column(condition, &right);
    let only_right = |condition: &Expr| {
        !condition.is_volatile() && !reads_any_column(condition, &left) && reads_any_column(condition, &right)
    };
    let (mut to_left, mut to_right, mut above) = (vec![], vec![], vec![]);
    match join.kind {
        JoinKind::Inner => {
            let mut on = Vec::new();
            for condition in std::mem::take(&mut join.on).into_iter().chain(conditions) {
                match () {
                    () if only_left(&condition) => to_left.push(condition),
                    () if only_right(&condition) => to_right.push(condition),
                    () if condition.is_volatile() => above.push(condition),
                    () => on.push(condition),
                }
            }
            join.on = on;
        }
        // WHERE conditions can be pushed to the preserved side, and ON conditions to the nullable side.
        JoinKind::Left => {
            (to_left, above) = partition_conditions(conditions, only_left);
            (to_right, join.on) = partition_conditions(join.on, only_right);
        }
        JoinKind::Right => {
            (to_right, above) = partition_conditions(conditions, only_right);
            let to_left_only = |condition: &Expr| only_left(condition) && reads_any_column(condition, &left);
            (to_left, join.on) = partition_conditions(join.on, to_left_only);
        }
        // ON conditions that read only the right side can always be pushed down. An anti join can't push down those
        // that read only the left side, because the unmatched rows that it returns need not satisfy them.
        JoinKind::Semi | JoinKind::Anti => {
            (to_left, above) = partition_conditions(conditions, |condition| !condition.is_volatile());
            (to_right, join.on) = partition_conditions(join.on, only_right);
            if join.kind == JoinKind::Semi {
                let (more, on) = partition_conditions(join.on, only_left);
                to_left.extend(more);
                join.on = on;
            }
        }
        JoinKind::Full => above = conditions,
    }
    join.left = push_conditions_into(join.left, to_left);
    join.right = push_conditions_into(join.right, to_right);
    Plan::Join(Box::new(join)).with_filter(above)
}
