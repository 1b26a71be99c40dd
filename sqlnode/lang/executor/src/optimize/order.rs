//! Sort optimization: uses top-N sorts under LIMIT, and removes sorts whose order an index provides.

use rockpool_plan::env::Runtime;
use rockpool_plan::{Access, ColumnId, Expr, JoinKind, KeyPath, Plan, Scan, SortKey, Strategy};
use rockpool_types::Direction;
use rockpool_types::codec::{KeyOrder, key_is_ordered};

use super::access::{AccessPath, apply_access_path, best_path_for_index, revert_to_full_scan};
use crate::exec::mixed_order::is_stored_order;

pub(super) fn optimize_sorts(plan: Plan, _runtime: &Runtime<'_>) -> Plan {
    remove_redundant_sorts(plan, false)
}

fn remove_redundant_sorts(mut plan: Plan, limited: bool) -> Plan {
    match plan {
        Plan::Limit { input, bounds } => {
            let limited = bounds.limit.is_some();
            let mut input = remove_redundant_sorts(*input, limited);
            if let Plan::Sort { top, .. } = &mut input
                && limited
            {
                *top = Some(bounds.clone());
            }
            Plan::Limit { input: Box::new(input), bounds }
        }
        Plan::Sort { input, keys, top } => {
            let mut input = remove_redundant_sorts(*input, false);
            let wanted: Option<Vec<(ColumnId, KeyOrder)>> = keys.iter().map(plain_column_sort_key).collect();
            match wanted {
                Some(wanted) if try_use_index_order(&mut input, &wanted, limited) => input,
                _ => Plan::Sort { input: Box::new(input), keys, top },
            }
        }
        Plan::SetOperation { .. } | Plan::Recursive { .. } => plan,
        _ => {
            let through = limited && matches!(plan, Plan::Project { .. } | Plan::Lock { .. });
            for input in plan.inputs_mut() {
                let taken = std::mem::replace(input, Plan::single_empty_row());
                *input = remove_redundant_sorts(taken, through);
            }
            plan
        }
    }
}

/// Returns a sort key's column and order, if it is a plain column.
pub(super) fn plain_column_sort_key(key: &SortKey) -> Option<(ColumnId, KeyOrder)> {
    match &key.expr {
        Expr::Column { id, .. } => Some((*id, KeyOrder { descending: key.descending, nulls_first: key.nulls_first })),
        _ => None,
    }
}

/// Tries to make a plan return rows in the wanted order without sorting. Returns true on success.
pub(super) fn try_use_index_order(plan: &mut Plan, wanted: &[(ColumnId, KeyOrder)], limited: bool) -> bool {
    rockpool_budget::checkpoint();
    match plan {
        Plan::Filter { input, .. } => try_use_index_order(input, wanted, limited),
        Plan::Project { input, columns } => {
            order_before_projection(wanted, columns).is_some_and(|wanted| try_use_index_order(input, &wanted, limited))
        }
        // Joins preserve the order of left rows, but guarantee none among the matches of one left row.
        Plan::Join(join) => {
            let keeps = matches!(join.kind, JoinKind::Inner | JoinKind::Left) || join.kind.is_semi_or_anti();
            let cheap = !limited || matches!(join.strategy, Strategy::Lateral | Strategy::Hash { .. });
            keeps && cheap && try_use_index_order(&mut join.left, wanted, limited)
        }
        Plan::Scan(scan) => provide_order_by_scan(scan, wanted, limited),
        _ => false,
    }
}

/// Expresses an order in terms of a projection's input, if its columns are only passed on.
pub(super) fn order_before_projection(
    wanted: &[(ColumnId, KeyOrder)],
    columns: &[(ColumnId, Expr)],
) -> Option<Vec<(ColumnId, KeyOrder)>> {
    let inner = |(id, order): &(ColumnId, KeyOrder)| match columns.iter().find(|(column, _)| column == id)? {
        (_, Expr::Column { id, .. }) => Some((*id, *order)),
        _ => None,
    };
    wanted.iter().map(inner).collect()
}

fn provide_order_by_scan(scan: &mut Scan, wanted: &[(ColumnId, KeyOrder)], limited: bool) -> bool {
    let Some(descending) = wanted.first().map(|(_, order)| order.descending) else { return true };
    let place = |id: &ColumnId| scan.columns.iter().find(|(column, _)| column == id).map(|(_, place)| *place);
    let Some(places) = wanted.iter().map(|(id, _)| place(id)).collect::<Option<Vec<_>>>() else { return false };
    let is_mixed = wanted.iter().any(|(_, order)| order.descending != descending || !is_stored_order(*order));
    // A mixed order takes seeks for each value of the leading columns. For all rows, sorting is faster.
    if is_mixed && (!limited || scan.is_partitioned) {
        return false;
    }
    let chosen = match &scan.access {
        Access::Index { index, paths, .. } => {
            index_yields_order(scan, *index, paths, &places) || switch_to_ordered_index(scan, &places, limited)
        }
        Access::Inverted(_) => !descending && !is_mixed && index_yields_order(scan, 0, &[KeyPath::default()], &places),
        Access::Full => {
            index_yields_order(scan, 0, &[KeyPath::default()], &places)
                || (limited && switch_to_ordered_index(scan, &places, true))
        }
    };
    if chosen {
        // This replaces the order of a subquery's own ORDER BY.
        scan.direction = if descending { Direction::Backward } else { Direction::Forward };
        scan.mixed_order = if is_mixed { index_column_orders(scan, &places, wanted) } else { vec![] };
    }
    chosen
}

/// Returns the wanted order of each column of a scan's index, up to the last one that has any.
fn index_column_orders(scan: &Scan, places: &[usize], wanted: &[(ColumnId, KeyOrder)]) -> Vec<KeyOrder> {
    let index = if let Access::Index { index, .. } = scan.access { index } else { 0 };
    let columns = &scan.table.indexes[index].columns;
    let count = columns.iter().rposition(|column| places.contains(column)).map_or(0, |last| last + 1);
    let order = |column| places.iter().position(|place| place == column).map_or(KeyOrder::ASCENDING, |at| wanted[at].1);
    columns[..count].iter().map(order).collect()
}

/// Returns true if scanning an index with the key conditions in `paths` yields rows sorted by the given columns.
pub(super) fn index_yields_order(scan: &Scan, index: usize, paths: &[KeyPath], places: &[usize]) -> bool {
    if index > 0 && paths.iter().any(KeyPath::may_be_full_scan) {
        return false;
    }
    let fixed = match paths {
        [path] => path.fixed_prefix_len(),
        _ => 0,
    };
    let columns = &scan.table.indexes[index].columns;
    // Columns fixed to one value don't affect the order.
    let places: Vec<usize> = places.iter().copied().filter(|place| !columns[..fixed].contains(place)).collect();
    if !places.iter().all(|at| key_is_ordered(&scan.table.columns[*at].ty)) {
        return false;
    }
    let rest = &columns[fixed..];
    let unique =
        scan.table.indexes[index].is_immediately_unique() && rest.iter().all(|&at| scan.table.columns[at].not_null);
    match places.len() <= rest.len() {
        true => places == rest[..places.len()],
        // Sort keys after a complete unique key can't change the order.
        false => unique && places[..rest.len()] == *rest,
    }
}

/// Switches a scan to an index that provides the wanted sort order, if that index is as selective as the best one.
fn switch_to_ordered_index(scan: &mut Scan, places: &[usize], limited: bool) -> bool {
    let own: Vec<ColumnId> = scan.columns.iter().map(|(id, _)| *id).collect();
    let before = scan.clone();
    if !revert_to_full_scan(scan) {
        return false;
    }
    let candidates: Vec<AccessPath> =
        (0..scan.table.indexes.len()).filter_map(|index| best_path_for_index(scan, index, &own)).collect();
    let best = candidates.iter().map(|candidate| score_without_bonus(candidate.score)).max().unwrap_or(0);
    let fitting = candidates.into_iter().find(|candidate| {
        let as_good = score_without_bonus(candidate.score) == best && (candidate.score > 0 || limited);
        as_good && index_yields_order(scan, candidate.index, &candidate.paths, places)
    });
    match fitting {
        Some(candidate) => {
            apply_access_path(scan, candidate);
            true
        }
        None => {
            *scan = before;
            false
        }
    }
}

/// Returns an access path's score without the tie-breaking bonus for a primary or partial index.
pub(super) fn score_without_bonus(score: u32) -> u32 {
    score - score % 10
}
