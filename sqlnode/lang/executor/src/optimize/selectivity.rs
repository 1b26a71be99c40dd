//! Estimates from statistics which fraction of rows satisfies a condition. Columns are assumed to be independent.

use std::collections::BTreeMap;
use std::sync::Arc;

use rockpool_catalog::{ColumnStatistics, Table, TableStatistics};
use rockpool_plan::env::{Context, EmptyStore, Runtime};
use rockpool_plan::{ColumnId, CompareOp, Expr, KeyPart, KeyShape, Plan, Scan};

use super::restrictions::is_known_at_planning;
use super::sargable::{ConstraintExtractor, intersect_shapes};
use crate::exec::key_ranges;

/// What is assumed where statistics say nothing.
const ASSUMED_DISTINCT: f64 = 100.0;
const ASSUMED_ARRAY_LENGTH: f64 = 10.0;
const INEQUALITY_SELECTIVITY: f64 = 1.0 / 3.0;
const BETWEEN_SELECTIVITY: f64 = 0.01;
const OTHER_SELECTIVITY: f64 = 0.1;

pub(super) struct Estimator<'a> {
    pub(super) ctx: Context<'a>,
    tables: BTreeMap<u32, Arc<TableStatistics>>,
    /// For each column that comes from a table, its number of distinct values and the table's number of rows.
    columns: BTreeMap<ColumnId, (f64, f64)>,
}

impl<'a> Estimator<'a> {
    /// Returns `None` if no table of the plan has statistics.
    pub(super) fn new(plan: &Plan, runtime: &'a Runtime<'a>) -> Option<Self> {
        let (mut estimator, mut renamed) = (Estimator::empty(runtime), Vec::new());
        plan.walk(&mut |plan| match plan {
            Plan::Scan(scan) => estimator.add_scan(scan),
            Plan::Project { columns, .. } | Plan::Aggregate { groups: columns, .. } => {
                renamed.extend(columns.iter().filter_map(|(id, expr)| Some((*id, source_column(expr)?))));
            }
            _ => {}
        });
        for (id, source) in renamed.into_iter().rev() {
            if let Some(&known) = estimator.columns.get(&source) {
                estimator.columns.insert(id, known);
            }
        }
        (!estimator.tables.is_empty()).then_some(estimator)
    }

    pub(super) fn for_scan(scan: &Scan, runtime: &'a Runtime<'a>) -> Option<Self> {
        let mut estimator = Estimator::empty(runtime);
        estimator.add_scan(scan);
        (!estimator.tables.is_empty()).then_some(estimator)
    }

    fn empty(runtime: &'a Runtime<'a>) -> Self {
        Estimator { ctx: Context::new(&EmptyStore, runtime), tables: BTreeMap::new(), columns: BTreeMap::new() }
    }

    fn add_scan(&mut self, scan: &Scan) {
        // A table that was empty is probably about to be filled.
        let known = self.ctx.runtime.catalog.statistics.get(scan.table.id).filter(|known| known.summary.rows > 0);
        self.tables.extend(known.map(|known| (scan.table.id, known)));
        for (id, place) in &scan.columns {
            self.columns.insert(*id, (self.column_distinct(&scan.table, *place), self.table_rows(&scan.table)));
        }
    }

    pub(super) fn table_rows(&self, table: &Table) -> f64 {
        self.tables.get(&table.id).map_or(super::ASSUMED_TABLE_ROWS, |known| known.summary.rows as f64)
    }

    fn column_statistics(&self, table: &Table, place: usize) -> Option<&ColumnStatistics> {
        self.tables.get(&table.id)?.column(place, &table.columns.get(place)?.ty)
    }

    fn column_distinct(&self, table: &Table, place: usize) -> f64 {
        if table.indexes.iter().any(|index| index.can_be_referenced_by(&[place])) {
            return self.table_rows(table);
        }
        self.column_statistics(table, place).map_or(ASSUMED_DISTINCT, |column| column.distinct.max(1.0))
    }

    /// Returns an expression's number of distinct values, and the number of rows among which they occur.
    fn spread(&self, expr: &Expr) -> Option<(f64, f64)> {
        self.columns.get(&source_column(expr)?).copied()
    }

    pub(super) fn distinct(&self, expr: &Expr) -> f64 {
        self.spread(expr).map_or(ASSUMED_DISTINCT, |(distinct, _)| distinct)
    }

    /// Estimates a conjunction. With `scan`, the distributions of its columns are used.
    pub(super) fn selectivity(&self, conditions: &[Expr], scan: Option<&Scan>) -> f64 {
        let Some(scan) = scan else { return conditions.iter().map(|it| self.general_selectivity(it, None)).product() };
        let own: Vec<ColumnId> = scan.columns.iter().map(|(id, _)| *id).collect();
        let extractor = ConstraintExtractor { scan, unknown: &own };
        // The conditions on one column are estimated together, so that two bounds form a range.
        let (mut by_column, mut fraction) = (BTreeMap::<usize, KeyPart>::new(), 1.0);
        for condition in conditions {
            let is_simple = !matches!(condition, Expr::Or(_));
            let Some(found) = is_simple.then(|| extractor.extract_constraints(condition).pop()).flatten() else {
                fraction *= self.general_selectivity(condition, Some(scan));
                continue;
            };
            let part = by_column.entry(found.place).or_insert(KeyPart { tests: vec![], shape: found.shape });
            part.shape = intersect_shapes([part.shape, found.shape].into_iter());
            part.tests.push(found.test);
        }
        fraction
            * by_column.iter().map(|(place, part)| self.key_selectivity(&scan.table, *place, part)).product::<f64>()
    }

    /// Estimates the index conditions on one column.
    pub(super) fn key_selectivity(&self, table: &Table, place: usize, part: &KeyPart) -> f64 {
        if let Some(column) = self.column_statistics(table, place)
            && part.exprs().all(is_known_at_planning)
            && let Ok(ranges) = key_ranges(part, &table.columns[place].ty, &self.ctx)
        {
            let is_point = !matches!(part.shape, KeyShape::Range(..));
            let fraction: f64 = ranges.iter().map(|range| column.fraction_in(range, is_point)).sum();
            return fraction.clamp(1.0 / self.table_rows(table), 1.0);
        }
        match part.shape {
            KeyShape::Range(true, true) => BETWEEN_SELECTIVITY,
            KeyShape::Range(..) => INEQUALITY_SELECTIVITY,
            points => (key_count(points) / self.column_distinct(table, place)).min(1.0),
        }
    }

    fn general_selectivity(&self, condition: &Expr, scan: Option<&Scan>) -> f64 {
        let of = |expr: &Expr| self.selectivity(std::slice::from_ref(expr), scan);
        match condition {
            Expr::Constant(value, _) => f64::from(value.as_bool() == Some(true)),
            Expr::And(all) => self.selectivity(all, scan),
            Expr::Or(arms) => 1.0 - arms.iter().map(|arm| 1.0 - of(arm)).product::<f64>(),
            Expr::Not(inner) => 1.0 - of(inner),
            Expr::Compare { op: CompareOp::Eq, left, right } | Expr::Same(left, right) => {
                self.equality_selectivity(&[(left, right)])
            }
            Expr::Compare { op: CompareOp::NotEq, left, right } => {
                1.0 - of(&Expr::Compare { op: CompareOp::Eq, left: left.clone(), right: right.clone() })
            }
            Expr::Compare { .. } => INEQUALITY_SELECTIVITY,
            Expr::InList { expr, list } => (list.len() as f64 / self.distinct(expr)).min(0.5),
            Expr::Call { function, .. } if function.name.starts_with("!~") => 1.0 - OTHER_SELECTIVITY,
            Expr::Subquery(_) | Expr::Column { .. } => 0.5,
            _ => OTHER_SELECTIVITY,
        }
    }

    /// Estimates the equalities between two relations. Several are taken for a composite key of the smaller one, since
    /// multiplying them would be far too low for a foreign key.
    pub(super) fn equality_selectivity(&self, pairs: &[(&Expr, &Expr)]) -> f64 {
        let (mut product, mut largest, mut rows_min) = (1.0, 1.0f64, f64::MAX);
        for (left, right) in pairs {
            let known = [self.spread(left), self.spread(right)].into_iter().flatten();
            let distinct = known.clone().map(|(distinct, _)| distinct).reduce(f64::max).unwrap_or(ASSUMED_DISTINCT);
            (product, largest) = (product * distinct, largest.max(distinct));
            rows_min = known.map(|(_, rows)| rows).fold(rows_min, f64::min);
        }
        1.0 / rows_min.min(product).max(largest)
    }
}

/// Returns the number of values or ranges that index conditions select in a column.
pub(super) fn key_count(shape: KeyShape) -> f64 {
    match shape {
        KeyShape::List(count) => count as f64,
        KeyShape::Array => ASSUMED_ARRAY_LENGTH,
        KeyShape::One | KeyShape::Range(..) => 1.0,
    }
}

fn source_column(expr: &Expr) -> Option<ColumnId> {
    match expr {
        Expr::Column { id, .. } => Some(*id),
        Expr::Cast { expr, .. } => source_column(expr),
        _ => None,
    }
}
