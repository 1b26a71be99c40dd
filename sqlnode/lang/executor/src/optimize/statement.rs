//! Optimizes all plans of one statement: the main plan, subqueries in expressions outside it, and CTEs.
//!
//! An uncorrelated CTE is optimized and resolved once, however often it is referenced. The binder lists CTEs in binding
//! order, so each is finished before any that references it, and a chain of CTEs causes no recursion here.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use rockpool_plan::env::Runtime;
use rockpool_plan::{
    CacheIdAllocator, Change, ColumnId, ConflictAction, Expr, MainPlan, MergeClause, Plan, Recursion, Returning,
    SharedCtePlan, StatementPlan, resolve_column_slots, resolve_exprs,
};
use rockpool_types::Result;

use super::selectivity::Estimator;
use super::{Rules, enabled_rules, estimate_row_count, optimize, optimize_subqueries, walk_expr_mut};

/// Optimizes a statement's plans with the rules that its session enables.
pub struct Optimizer<'a> {
    rules: Rules,
    runtime: &'a Runtime<'a>,
    /// Optimized CTEs with their estimated row counts.
    plans: BTreeMap<usize, (Arc<Plan>, f64)>,
    recursions: BTreeMap<usize, Arc<Recursion>>,
    /// The CTEs that may be inlined.
    single_use: BTreeSet<usize>,
}

impl<'a> Optimizer<'a> {
    /// Creates the optimizer, and optimizes and resolves the statement's uncorrelated CTEs.
    pub fn new(shared: Vec<SharedCtePlan>, runtime: &'a Runtime<'a>, once: &mut CacheIdAllocator) -> Result<Self> {
        let rules = enabled_rules(runtime.session);
        let mut optimizer = Optimizer {
            rules,
            runtime,
            plans: BTreeMap::new(),
            recursions: BTreeMap::new(),
            single_use: BTreeSet::new(),
        };
        for query in shared {
            match query {
                SharedCtePlan::Plan(number, plan) => {
                    let plan = optimizer.optimize_and_resolve(Arc::unwrap_or_clone(plan), once)?;
                    let rows = Estimator::new(&plan, runtime)
                        .map_or_else(|| estimate_row_count(&plan), |it| it.estimate(&plan).rows);
                    optimizer.plans.insert(number, (Arc::new(plan), rows));
                }
                SharedCtePlan::Recursion(recursion) => {
                    let Recursion { number, base, step, all, correlated } = Arc::unwrap_or_clone(recursion);
                    let (base, step) =
                        (optimizer.optimize_and_resolve(base, once)?, optimizer.optimize_and_resolve(step, once)?);
                    let recursion = Recursion { number, base, step, all, correlated };
                    optimizer.recursions.insert(number, Arc::new(recursion));
                }
            }
        }
        Ok(optimizer)
    }

    /// Optimizes and resolves all plans and expressions of a statement. It references each of the `single_use` CTEs
    /// once.
    pub fn finish(
        mut self,
        statement: &mut StatementPlan,
        single_use: BTreeSet<usize>,
        once: &mut CacheIdAllocator,
    ) -> Result<()> {
        self.single_use = single_use;
        statement.ctes.iter_mut().try_for_each(|(_, change)| self.finish_change(change, once))?;
        match &mut statement.main {
            MainPlan::Query(plan) => self.finish_plan(plan, once).map(drop),
            MainPlan::Change(change) => self.finish_change(change, once),
        }
    }

    fn finish_change(&self, change: &mut Change, once: &mut CacheIdAllocator) -> Result<()> {
        if let Some(checks) = change.policy_checks_mut() {
            self.finish_exprs(checks.list.iter_mut().map(|check| &mut check.condition), &checks.row, once)?;
        }
        match change {
            Change::Insert(insert) => {
                self.finish_plan(&mut insert.source, once)?;
                if let Some(conflict) = &mut insert.conflict
                    && let ConflictAction::Update { assignments, condition } = &mut conflict.action
                {
                    let values = assignments.iter_mut().map(|assignment| &mut assignment.value);
                    self.finish_exprs(values.chain(condition), &conflict.columns, once)?;
                }
                let checks = insert.view_checks.iter_mut().map(|check| &mut check.condition);
                self.finish_exprs(checks.chain(returning_exprs(&mut insert.returning)), &insert.row, once)?;
                insert.checks.resolve_slots().and(insert.referrers.resolve_slots())
            }
            Change::Update(update) => {
                let row = self.finish_plan(&mut update.source, once)?;
                let values = update.assignments.iter_mut().map(|assignment| &mut assignment.value);
                let checks = update.view_checks.iter_mut().map(|check| &mut check.condition);
                self.finish_exprs(values.chain(checks).chain(returning_exprs(&mut update.returning)), &row, once)?;
                update.checks.resolve_slots().and(update.referrers.resolve_slots())
            }
            Change::Delete(delete) => {
                let row = self.finish_plan(&mut delete.source, once)?;
                self.finish_exprs(returning_exprs(&mut delete.returning), &row, once)?;
                delete.referrers.resolve_slots()
            }
            Change::Merge(merge) => {
                let row = self.finish_plan(&mut merge.source, once)?;
                self.finish_exprs(merge.clauses.iter_mut().flat_map(MergeClause::exprs_mut), &row, once)?;
                merge.checks.resolve_slots().and(merge.referrers.resolve_slots())
            }
        }
    }

    /// Optimizes and resolves a plan in place. Returns its output columns.
    fn finish_plan(&self, plan: &mut Plan, once: &mut CacheIdAllocator) -> Result<Vec<ColumnId>> {
        *plan = self.optimize_and_resolve(std::mem::replace(plan, Plan::no_rows(vec![])), once)?;
        Ok(plan.output_columns())
    }

    /// Optimizes and resolves expressions outside the main plan, such as UPDATE assignments and RETURNING.
    fn finish_exprs<'e>(
        &self,
        exprs: impl Iterator<Item = &'e mut Expr>,
        row: &[ColumnId],
        once: &mut CacheIdAllocator,
    ) -> Result<()> {
        let mut exprs: Vec<&mut Expr> = exprs.collect();
        for expr in &mut exprs {
            self.install_ctes_in_expr(expr);
            optimize_subqueries(expr, self.rules, self.runtime);
        }
        resolve_exprs(&mut exprs, row, once)
    }

    fn optimize_and_resolve(&self, plan: Plan, once: &mut CacheIdAllocator) -> Result<Plan> {
        let mut plan = self.optimize_plan(plan);
        resolve_column_slots(&mut plan, &mut [], once)?;
        Ok(plan)
    }

    /// Optimizes a plan, preserving its output columns and their order.
    pub fn optimize_plan(&self, mut plan: Plan) -> Plan {
        if self.rules.is_enabled("push") && !self.single_use.is_empty() {
            super::inline::inline_ctes(&mut plan, &self.single_use, 0);
        }
        self.substitute_optimized_ctes(&mut plan);
        // Row security may give other rows after a `set_config`, so nothing is read ahead or kept.
        let changes_settings = plan.changes_settings();
        let rules = if changes_settings { self.rules.without("unnest").without("keep") } else { self.rules };
        let mut plan = optimize(plan, rules, self.runtime);
        if rules.is_enabled("fold") && !changes_settings {
            super::cache::cache_statement_constants(&mut plan);
        }
        plan
    }

    /// Replaces each CTE reference's plan with the optimized one.
    fn substitute_optimized_ctes(&self, plan: &mut Plan) {
        if self.plans.is_empty() && self.recursions.is_empty() {
            return;
        }
        match plan {
            Plan::With { number, plan, rows, .. } => {
                if let Some((finished, estimate)) = self.plans.get(number) {
                    (*plan, *rows) = (Arc::clone(finished), *estimate);
                }
            }
            Plan::Recursive { recursion, .. } => {
                if let Some(finished) = self.recursions.get(&recursion.number) {
                    *recursion = Arc::clone(finished);
                }
            }
            _ => {}
        }
        plan.exprs_mut().into_iter().for_each(|expr| self.install_ctes_in_expr(expr));
        plan.inputs_mut().into_iter().for_each(|input| self.substitute_optimized_ctes(input));
    }

    fn install_ctes_in_expr(&self, expr: &mut Expr) {
        walk_expr_mut(expr, &mut |part| {
            if let Expr::Subquery(subquery) = part {
                self.substitute_optimized_ctes(&mut subquery.plan);
            }
        });
    }
}

fn returning_exprs(returning: &mut Returning) -> impl Iterator<Item = &mut Expr> {
    returning.iter_mut().flatten().map(|(_, expr)| expr)
}
