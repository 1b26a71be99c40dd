//! The cost model, and the choice of an index by cost. The unit is the time to read one row in a full scan.

use rockpool_plan::{Access, ColumnId, Expr, Join, KeyPath, LimitBounds, Plan, Scan, Strategy};

use super::access::{
    AccessPath, ROW_LIST_SCORE, SINGLE_ROW_SCORE, apply_access_path, best_path_for_index, revert_to_full_scan,
};
use super::join_search::{Estimate, HASH_BUILD_COST, HASH_PROBE_COST, rows_per_left_row};
use super::partial_indexes::index_predicate;
use super::restrictions::{is_known_at_planning, is_plain_comparison};
use super::selectivity::{Estimator, key_count};

/// Starting to read at a key.
const SEEK_COST: f64 = 14.0;
/// Reading the row of a secondary index entry.
const FETCH_COST: f64 = 9.0;
/// A full scan conflicts with every write to its table, so a few lookups are preferred even in a tiny table.
const FULL_SCAN_COST_MIN: f64 = 1_000.0;
/// The assumed value of a LIMIT or OFFSET that is not a constant.
const ASSUMED_LIMIT: f64 = 100.0;
/// The fraction of rows that a search of inverted indexes is assumed to find. Terms have no statistics.
const INVERTED_SELECTIVITY: f64 = 0.005;

impl Estimator<'_> {
    /// Estimates one run of a plan.
    pub(super) fn estimate(&self, plan: &Plan) -> Estimate {
        rockpool_budget::checkpoint();
        let inputs: Vec<Estimate> = plan.inputs().into_iter().map(|input| self.estimate(input)).collect();
        let (read, cost) = inputs.iter().fold((0.0, 0.0), |(rows, cost), input| (rows + input.rows, cost + input.cost));
        let rows = match plan {
            Plan::Scan(scan) => return self.estimate_scan(scan),
            Plan::Join(join) => return self.estimate_join(join, inputs[0], inputs[1]),
            Plan::Materialize(kept) => {
                let rows = read / self.group_count(&kept.keys, read);
                return Estimate::new(rows * self.selectivity(&kept.conditions, None), rows * HASH_PROBE_COST);
            }
            Plan::Filter { conditions, .. } => read * self.selectivity(conditions, None),
            Plan::Aggregate { groups, .. } => self.group_count(groups.iter().map(|(_, key)| key), read),
            Plan::Distinct { keys, .. } => self.group_count(keys, read),
            Plan::Limit { bounds, .. } => rows_needed(bounds).map_or(read, |limit| limit.min(read)),
            _ if inputs.is_empty() => super::estimate_row_count(plan),
            _ => read,
        };
        Estimate::new(rows, cost + rows.max(read) * HASH_PROBE_COST)
    }

    fn group_count<'e>(&self, keys: impl IntoIterator<Item = &'e Expr>, rows: f64) -> f64 {
        keys.into_iter().map(|key| self.distinct(key)).product::<f64>().min(rows)
    }

    fn estimate_scan(&self, scan: &Scan) -> Estimate {
        let (rows, cost) = match &scan.access {
            Access::Index { index, paths, .. } => self.estimate_paths(scan, *index, paths),
            Access::Inverted(_) => (self.table_rows(&scan.table), self.inverted_cost(scan)),
            Access::Full => (self.table_rows(&scan.table), self.apply_cheapest_access(&mut scan.clone())),
        };
        Estimate::new(rows * self.selectivity(&scan.conditions, Some(scan)), cost)
    }

    fn estimate_join(&self, join: &Join, left: Estimate, right: Estimate) -> Estimate {
        let (key_fraction, cost) = match &join.strategy {
            Strategy::Hash { left_keys, right_keys } => {
                let pairs: Vec<_> = left_keys.iter().zip(right_keys).collect();
                (
                    self.equality_selectivity(&pairs),
                    right.cost + right.rows * HASH_BUILD_COST + left.rows * HASH_PROBE_COST,
                )
            }
            Strategy::Nested => (1.0, right.cost + left.rows * right.rows * HASH_PROBE_COST),
            Strategy::Lateral => (1.0, left.rows * right.cost),
        };
        let matches = right.rows * key_fraction * self.selectivity(&join.on, None);
        Estimate::new(left.rows * rows_per_left_row(join.kind, matches), left.cost + cost)
    }

    fn inverted_cost(&self, scan: &Scan) -> f64 {
        SEEK_COST + self.full_scan_cost(scan) * INVERTED_SELECTIVITY * FETCH_COST
    }

    fn full_scan_cost(&self, scan: &Scan) -> f64 {
        self.table_rows(&scan.table).max(FULL_SCAN_COST_MIN)
    }

    /// Returns the number of entries that an index scan reads, and its cost.
    fn estimate_paths(&self, scan: &Scan, index: usize, paths: &[KeyPath]) -> (f64, f64) {
        let (table, mut seeks, mut fraction) = (&scan.table, 0.0, 0.0f64);
        for path in paths {
            let parts = path.parts.iter().zip(&table.indexes[index].columns);
            seeks += path.parts.iter().map(|part| key_count(part.shape)).product::<f64>();
            fraction += parts.map(|(part, place)| self.key_selectivity(table, *place, part)).product::<f64>();
        }
        let indexed = self.selectivity(index_predicate(scan, index, &self.ctx).as_slice(), Some(scan));
        let entries = self.table_rows(table) * indexed * fraction.min(1.0);
        (entries, seeks * SEEK_COST + entries + if index == 0 { 0.0 } else { entries.max(1.0) * FETCH_COST })
    }

    /// Returns the best index scan for a scan's conditions with its cost, or `None` if a full scan is better.
    pub(super) fn cheapest_path(&self, scan: &Scan) -> Option<(AccessPath, f64)> {
        let own: Vec<ColumnId> = scan.columns.iter().map(|(id, _)| *id).collect();
        let candidates = (0..scan.table.indexes.len()).filter_map(|index| best_path_for_index(scan, index, &own));
        let costed = candidates.filter(|path| path.score > 0).map(|path| {
            let (_, cost) = self.estimate_paths(scan, path.index, &path.paths);
            (path, cost)
        });
        // A lookup of one row stays good however outdated the statistics are.
        let is_unbounded = |path: &AccessPath| path.score < SINGLE_ROW_SCORE;
        let (best, cost) = costed.min_by(|(a, a_cost), (b, b_cost)| {
            is_unbounded(a).cmp(&is_unbounded(b)).then(a_cost.total_cmp(b_cost)).then(b.score.cmp(&a.score))
        })?;
        // One plan serves all values of a parameter, and some of them may need the index.
        let is_certain = best.paths.iter().flat_map(KeyPath::exprs).all(is_known_at_planning);
        let is_worse = best.index > 0 && best.score < ROW_LIST_SCORE && is_certain && cost > self.full_scan_cost(scan);
        (!is_worse).then_some((best, cost))
    }

    /// Gives a scan that has all its conditions the cheapest access path, and returns its cost.
    pub(super) fn apply_cheapest_access(&self, scan: &mut Scan) -> f64 {
        let own: Vec<ColumnId> = scan.columns.iter().map(|(id, _)| *id).collect();
        let inverted = super::inverted::find_condition(scan, &own);
        let other_cost = if inverted.is_some() { self.inverted_cost(scan) } else { self.full_scan_cost(scan) };
        if let Some((path, cost)) =
            self.cheapest_path(scan).filter(|(_, cost)| inverted.is_none() || *cost <= other_cost)
        {
            apply_access_path(scan, path);
            return cost;
        }
        scan.access = inverted.map_or(Access::Full, Access::Inverted);
        other_cost
    }

    /// Replaces a scan's access path with the cheapest, and tests its most selective plain comparisons first.
    pub(super) fn reconsider_access(&self, scan: &mut Scan) {
        if matches!(scan.access, Access::Inverted(_)) || revert_to_full_scan(scan) {
            self.apply_cheapest_access(scan);
        }
        let conditions = std::mem::take(&mut scan.conditions).into_iter();
        // The first conditions may be those of a policy or a security barrier.
        let may_overtake = |condition: &Expr| {
            self.ctx.runtime.catalog.access.objects.is_empty() || super::barrier::is_leakproof(condition)
        };
        let rank = |condition: &Expr| match is_plain_comparison(condition) && may_overtake(condition) {
            true => self.selectivity(std::slice::from_ref(condition), Some(scan)),
            false => f64::MAX,
        };
        let mut ranked: Vec<(f64, Expr)> = conditions.map(|condition| (rank(&condition), condition)).collect();
        ranked.sort_by(|a, b| a.0.total_cmp(&b.0));
        scan.conditions = ranked.into_iter().map(|(_, condition)| condition).collect();
    }
}

/// Returns the number of rows that LIMIT and OFFSET read, or `None` without a limit.
pub(super) fn rows_needed(bounds: &LimitBounds) -> Option<f64> {
    let number = |expr: &Expr| match expr {
        Expr::Constant(value, _) => value.as_i64().map(|number| number as f64),
        _ => Some(ASSUMED_LIMIT),
    };
    Some(number(bounds.limit.as_ref()?)? + bounds.offset.as_ref().and_then(number).unwrap_or(0.0))
}
