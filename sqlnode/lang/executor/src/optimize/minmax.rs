//! Answers `min` and `max` of an indexed column by reading one end of the index.
//!
//! With an index on (b, a), `SELECT min(a), max(a) FROM t WHERE b = 1` becomes two subqueries that each scan in index
//! order and stop at the first row. The key range excludes NULLs, which both aggregates ignore.

use rockpool_plan::env::Runtime;
use rockpool_plan::{
    Access, AggregateCall, ColumnId, Conversion, Expr, LimitBounds, Plan, Position, Scan, Subquery, SubqueryKind,
};
use rockpool_types::{Direction, Type, Value};

use super::access::{AccessPath, apply_access_path, best_path_for_index};
use super::order::{index_yields_order, score_without_bonus};

pub(super) fn use_index_ends(plan: Plan, _runtime: &Runtime<'_>) -> Plan {
    super::rewrite_bottom_up(plan, &mut |plan| match plan {
        Plan::Aggregate { input, groups, aggregates, sets: None } => {
            match index_end_subqueries(&input, &groups, &aggregates) {
                Some(columns) => Plan::Project { input: Box::new(Plan::single_empty_row()), columns },
                None => Plan::Aggregate { input, groups, aggregates, sets: None },
            }
        }
        other => other,
    })
}

/// Rewrites each aggregate as a subquery on one end of an index. Returns `None` unless all of them qualify.
fn index_end_subqueries(
    input: &Plan,
    groups: &[(ColumnId, Expr)],
    aggregates: &[(ColumnId, AggregateCall)],
) -> Option<Vec<(ColumnId, Expr)>> {
    // Look through a projection between the aggregate and the scan.
    let (input, computed) = match input {
        Plan::Project { input, columns } => (input.as_ref(), columns.as_slice()),
        other => (other, &[][..]),
    };
    let Plan::Scan(scan) = input else { return None };
    if !groups.is_empty() || aggregates.is_empty() || !matches!(scan.access, Access::Full) {
        return None;
    }
    let volatile = scan.conditions.iter().any(Expr::is_volatile);
    if volatile || aggregates.iter().any(|(_, call)| call.filter.is_some()) {
        return None;
    }
    aggregates.iter().map(|(id, call)| Some((*id, index_end_subquery(scan, computed, call)?))).collect()
}

fn index_end_subquery(scan: &Scan, computed: &[(ColumnId, Expr)], call: &AggregateCall) -> Option<Expr> {
    let descending = match call.function.name {
        "max" => true,
        "min" => false,
        _ => return None,
    };
    let [argument] = call.args.as_slice() else { return None };
    let argument = match argument {
        Expr::Column { id, .. } => computed.iter().find(|(column, _)| column == id).map_or(argument, |(_, expr)| expr),
        other => other,
    };
    let (column, ty) = ordered_column(argument)?;
    let place = scan.columns.iter().find(|(id, _)| *id == column).map(|(_, place)| *place)?;
    let mut scan = scan.clone();
    let own: Vec<ColumnId> = scan.columns.iter().map(|(id, _)| *id).collect();
    let conditions = std::mem::take(&mut scan.conditions);
    scan.conditions = conditions.into_iter().flat_map(Expr::into_conjuncts).collect();
    if !scan.table.columns[place].not_null {
        let null = Expr::IsNull(Box::new(Expr::column(column, ty)));
        scan.conditions.push(Expr::Not(Box::new(null)));
    }
    let candidates: Vec<AccessPath> =
        (0..scan.table.indexes.len()).filter_map(|index| best_path_for_index(&scan, index, &own)).collect();
    let best = candidates.iter().map(|candidate| score_without_bonus(candidate.score)).max().unwrap_or(0);
    // Even if no row passes the remaining filter, the ordered scan must cost no more than the best unordered access
    // path. So a filtered full scan is allowed only on the primary index, and only if the filter does not depend on an
    // outer row.
    let fixed = scan.conditions.iter().flat_map(Expr::referenced_columns).all(|id| own.contains(&id));
    let good = |candidate: &AccessPath| {
        score_without_bonus(candidate.score) == best
            && (best > 0 || (candidate.index == 0 && fixed) || candidate.satisfies_all_conditions(&scan))
    };
    let candidate = candidates
        .into_iter()
        .find(|candidate| good(candidate) && index_yields_order(&scan, candidate.index, &candidate.paths, &[place]))?;
    apply_access_path(&mut scan, candidate);
    if descending {
        scan.direction = Direction::Backward;
    }
    let mut read: Vec<ColumnId> = scan.conditions.iter().flat_map(Expr::referenced_columns).collect();
    read.push(column);
    scan.columns.retain(|(id, _)| read.contains(id));
    let one = Expr::Constant(Value::Int8(1), Type::Int8);
    let bounds = LimitBounds { limit: Some(one), offset: None };
    let input = Box::new(Plan::Limit { input: Box::new(Plan::Scan(scan)), bounds });
    let ty = call.function.result.clone();
    let plan = Plan::Project { input, columns: vec![(column, argument.clone())] };
    let position = Position::default();
    Some(Expr::Subquery(Box::new(Subquery {
        id: None,
        kind: SubqueryKind::Scalar,
        plan,
        ty,
        once: None,
        memo: None,
        position,
    })))
}

/// Returns the column that an expression reads, if it is a plain column or a value-preserving cast of one.
fn ordered_column(expr: &Expr) -> Option<(ColumnId, Type)> {
    match expr {
        Expr::Column { id, ty, .. } => Some((*id, ty.clone())),
        Expr::Cast { expr, to, .. } => {
            let Expr::Column { id, ty, .. } = expr.as_ref() else { return None };
            (Conversion::classify_cast(ty, to) == Some(Conversion::Same)).then(|| (*id, ty.clone()))
        }
        _ => None,
    }
}
