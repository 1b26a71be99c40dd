//! Applies row-level security: conditions that hide existing rows, and checks of the rows that are written.

use std::sync::Arc;

use rockpool_catalog::access::{Authority, denied_error};
use rockpool_catalog::{Policy, PolicyCondition, Table, View};
use rockpool_plan::{
    Change, CheckedRow, ColumnId, ConflictAction, Expr, MergeAction, Plan, PolicyCheck, PolicyChecks,
    decode_stored_expr,
};
use rockpool_types::{Privileges, Result, SqlError, SqlState};
use sqlparser::ast::SetExpr;

use super::privileges::RelationUse;
use super::{Binder, Scope};

/// Which condition of a policy is meant.
#[derive(Clone, Copy)]
enum Clause {
    Using,
    /// WITH CHECK, or USING if the policy has none.
    Check,
}

impl Clause {
    fn of(self, policy: &Policy) -> Option<&PolicyCondition> {
        match self {
            Clause::Using => policy.using.as_ref(),
            Clause::Check => policy.check.as_ref().or(policy.using.as_ref()),
        }
    }
}

impl Binder<'_> {
    fn has_policies(&self, used: &RelationUse) -> Result<bool> {
        let is_secured = self.catalog.access.objects.get(&used.table.id).is_some_and(|entry| entry.row_security);
        if !is_secured || !Authority::of(self.catalog, self.session, &used.role).is_subject_to_policies(&used.table) {
            return Ok(false);
        }
        match self.session.allows_row_security() {
            true => Ok(true),
            false => Err(denied_error(format!(
                "query would be affected by row-level security policy for table \"{}\"",
                used.table.name
            ))),
        }
    }

    /// Hides the rows of a table's scan in `plan` that the policies of any of `commands` do not allow.
    pub(super) fn filter_by_policies(
        &mut self,
        plan: &mut Plan,
        used: &RelationUse,
        commands: &[Privileges],
    ) -> Result<()> {
        if commands.is_empty() || !self.has_policies(used)? {
            return Ok(());
        }
        let mut conditions: Vec<Expr> = Vec::new();
        for command in commands {
            for (_, condition) in self.bind_policies(used, *command, Clause::Using)? {
                if !conditions.iter().any(|known| known.is_structurally_equal(&condition)) {
                    conditions.push(condition);
                }
            }
        }
        let rows =
            find_rows(plan, &used.row()).ok_or_else(|| SqlError::internal("a table with policies has no scan"))?;
        let conditions = conditions.into_iter().flat_map(Expr::into_conjuncts).collect();
        *rows = std::mem::replace(rows, Plan::single_empty_row()).with_filter(conditions).with_barrier();
        Ok(())
    }

    /// `reads` is true if the statement reads its target, so that the policies for SELECT apply too.
    pub(super) fn apply_policies_to_change(
        &mut self,
        change: &mut Change,
        used: &RelationUse,
        reads: bool,
    ) -> Result<()> {
        use CheckedRow::{BeforeDelete, BeforeUpdate, Inserted, Updated};
        if !self.has_policies(used)? {
            return Ok(());
        }
        let select = reads.then_some(Privileges::SELECT);
        let with_select = |command: Privileges| [command].into_iter().chain(select).collect::<Vec<_>>();
        match change {
            Change::Insert(insert) => {
                let updates =
                    insert.conflict.as_ref().is_some_and(|it| matches!(it.action, ConflictAction::Update { .. }));
                let rows: &[CheckedRow] = if updates { &[Inserted, BeforeUpdate, Updated] } else { &[Inserted] };
                insert.checks.policies = self.bind_checks(used, rows.iter().map(|row| (*row, reads)))?;
            }
            Change::Update(update) => {
                self.filter_by_policies(&mut update.source, used, &with_select(Privileges::UPDATE))?;
                update.checks.policies = self.bind_checks(used, [(Updated, reads)].into_iter())?;
            }
            Change::Delete(delete) => {
                self.filter_by_policies(&mut delete.source, used, &with_select(Privileges::DELETE))?
            }
            Change::Merge(merge) => {
                self.filter_by_policies(&mut merge.source, used, &[Privileges::SELECT])?;
                let occurs = |(row, _): &(CheckedRow, bool)| {
                    merge.clauses.iter().any(|clause| match clause.action {
                        MergeAction::Insert(_) => *row == Inserted,
                        MergeAction::Update(_) => matches!(row, BeforeUpdate | Updated),
                        MergeAction::Delete => *row == BeforeDelete,
                        MergeAction::Nothing => false,
                    })
                };
                let rows = [(Inserted, false), (BeforeUpdate, false), (Updated, reads), (BeforeDelete, false)];
                merge.checks.policies = self.bind_checks(used, rows.into_iter().filter(occurs))?;
            }
        }
        Ok(())
    }

    /// Binds the checks for some kinds of row, each with whether the row must also be visible.
    fn bind_checks(
        &mut self,
        used: &RelationUse,
        rows: impl Iterator<Item = (CheckedRow, bool)>,
    ) -> Result<PolicyChecks> {
        let mut list = Vec::new();
        for (applies_to, must_be_visible) in rows {
            let own = match applies_to {
                CheckedRow::Inserted => (Privileges::INSERT, Clause::Check),
                CheckedRow::Updated => (Privileges::UPDATE, Clause::Check),
                CheckedRow::BeforeUpdate => (Privileges::UPDATE, Clause::Using),
                CheckedRow::BeforeDelete => (Privileges::DELETE, Clause::Using),
            };
            for (command, clause) in
                [own].into_iter().chain(must_be_visible.then_some((Privileges::SELECT, Clause::Using)))
            {
                let conditions = self.bind_policies(used, command, clause)?.into_iter();
                list.extend(conditions.map(|(policy, condition)| PolicyCheck { applies_to, policy, condition }));
            }
        }
        Ok(PolicyChecks { row: used.row(), list })
    }

    /// Returns the conditions that must all hold: any permissive policy, then each restrictive one with its name.
    fn bind_policies(
        &mut self,
        used: &RelationUse,
        command: Privileges,
        clause: Clause,
    ) -> Result<Vec<(Option<String>, Expr)>> {
        let authority = Authority::of(self.catalog, self.session, &used.role);
        let policies = self.catalog.access.objects.get(&used.table.id).into_iter().flat_map(|entry| &entry.policies);
        let applying: Vec<_> = policies
            .filter(|(_, policy)| policy.command.is_none_or(|own| own == command) && authority.is_named_by(policy))
            .filter_map(|(name, policy)| Some((name, policy, clause.of(policy)?)))
            .collect();
        if !applying.iter().any(|(_, policy, _)| policy.is_permissive) {
            return Ok(vec![(None, Expr::boolean(false))]);
        }
        let (mut permissive, mut restrictive) = (Vec::new(), Vec::new());
        for (name, policy, condition) in applying {
            let condition = self.bind_policy_condition(used, condition)?;
            match policy.is_permissive {
                true => permissive.push(condition),
                false => restrictive.push((Some(name.clone()), condition)),
            }
        }
        let any = if permissive.len() > 1 { Expr::Or(permissive) } else { permissive.remove(0) };
        Ok([(None, any)].into_iter().chain(restrictive).collect())
    }

    fn bind_policy_condition(&mut self, used: &RelationUse, condition: &PolicyCondition) -> Result<Expr> {
        match condition {
            PolicyCondition::Query(view) => self.bind_policy_query(used, view),
            PolicyCondition::Bound(stored) => {
                let mut expr = decode_stored_expr(stored, Some(&used.table))?;
                assign_column_ids(&mut expr, &used.row());
                self.charge_expr_memory(&expr).map(|()| expr)
            }
        }
    }

    fn bind_policy_query(&mut self, used: &RelationUse, view: &Arc<View>) -> Result<Expr> {
        let table = &used.table;
        let recursion = || {
            let message = format!("infinite recursion detected in policy for relation \"{}\"", table.name);
            Err(SqlError::new(SqlState::INVALID_OBJECT_DEFINITION, message))
        };
        // A policy may read its own table, unless that takes a policy with a subquery again.
        let depth = self.access.policy_tables.iter().filter(|id| **id == table.id).count();
        if depth > 1 {
            return recursion();
        }
        let damaged = || SqlError::corrupted(format!("a policy of table \"{}\" is damaged", table.name));
        self.access.policy_tables.push(table.id);
        let outer = self.access.view_owner.replace(used.role.clone());
        let bound =
            self.within_view(&Table { view: Some(Arc::clone(view)), ..Table::clone(table) }, |binder, query| {
                let (SetExpr::Select(select), Some(own)) = (query.body.as_ref(), view.sources.first()) else {
                    return Err(damaged());
                };
                binder.scopes.push(Scope { tables: vec![binder.relation_scope(table, &own.written, &used.row())] });
                binder.bind_condition(select.selection.as_ref().ok_or_else(damaged)?, "POLICY")
            });
        self.access.view_owner = outer;
        self.access.policy_tables.pop();
        if depth > 0 && bound.as_ref().is_ok_and(Expr::has_subquery) { recursion() } else { bound }
    }
}

/// Makes a stored expression, which names columns by position, read the columns with the ids `row`.
fn assign_column_ids(expr: &mut Expr, row: &[ColumnId]) {
    if let Expr::Column { id, .. } = expr {
        *id = row.get(id.table_position()).copied().unwrap_or(*id);
    }
    expr.children_mut().into_iter().for_each(|child| assign_column_ids(child, row));
}

/// Finds the lowest operator that yields a table's row, which is its scan.
fn find_rows<'p>(plan: &'p mut Plan, row: &[ColumnId]) -> Option<&'p mut Plan> {
    let yields_row = |plan: &Plan| plan.output_columns() == row;
    if yields_row(plan) && !matches!(plan, Plan::Project { .. }) && !plan.inputs().into_iter().any(yields_row) {
        return Some(plan);
    }
    plan.inputs_mut().into_iter().find_map(|input| find_rows(input, row))
}
