//! Passes the changes of a table on to the tables that inherit from it, all in one transaction.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use rockpool_catalog::access::Securable;
use rockpool_catalog::{Relation, Table};
use rockpool_executor as exec;
use rockpool_parser::name::case_fold_ident;
use rockpool_parser::{Alter, AlterAction};
use rockpool_types::{Result, SqlError, SqlState};
use sqlparser::ast::{self, AlterColumnOperation as ColumnOp, AlterTableOperation as Op};

use super::define::{make_uninherited_local, push_inherited_column, require_same_type};
use crate::ddl::alter::redefined_columns;
use crate::ddl::{Ddl, fail};

/// One action, which has been applied to the table that the statement names.
struct Step<'a> {
    action: &'a AlterAction,
    before: &'a Table,
    after: &'a Table,
}

/// Returns true if an action drops, renames or redefines something that the children of `parent` have from it.
fn redefines_inherited(action: &AlterAction, parent: &Table) -> bool {
    let has_column = |name: &ast::Ident| parent.column_position(&case_fold_ident(name)).is_some();
    match (action, action.operation()) {
        (AlterAction::DropExpression { column, .. }, _) => has_column(column),
        (_, Some(Op::DropConstraint { name, .. } | Op::RenameConstraint { old_name: name, .. })) => {
            parent.inheritable_check(&case_fold_ident(name)).is_some()
        }
        (_, Some(operation)) => redefined_columns(operation).iter().any(has_column),
        (_, None) => false,
    }
}

fn is_drop(action: &AlterAction) -> bool {
    matches!(action.operation(), Some(Op::DropColumn { .. } | Op::DropConstraint { .. }))
}

fn reject_inherited(action: &AlterAction, parent: &Table, table: &Table) -> Result<()> {
    if !redefines_inherited(action, parent) {
        return Ok(());
    }
    fail(
        SqlState::INVALID_TABLE_DEFINITION,
        format!("cannot change what \"{}\" inherits from \"{}\"", table.name, parent.name),
    )
}

impl Step<'_> {
    /// Returns true if every descendant must repeat the action.
    fn must_repeat(&self) -> bool {
        match self.action.operation() {
            Some(Op::ValidateConstraint { name }) => {
                self.before.inheritable_check(&case_fold_ident(name)).is_some_and(|check| !check.valid)
            }
            _ => !is_drop(self.action) && redefines_inherited(self.action, self.before),
        }
    }

    fn new_columns(&self) -> impl Iterator<Item = &rockpool_catalog::TableColumn> {
        self.after.columns[self.before.columns.len()..].iter().filter(|column| !column.hidden)
    }

    fn new_checks(&self) -> impl Iterator<Item = &rockpool_catalog::Check> {
        self.after.checks.iter().skip(self.before.checks.len()).filter(|check| !check.no_inherit)
    }

    fn check_allows_only(&self) -> Result<()> {
        if !self.must_repeat() && self.new_columns().next().is_none() && self.new_checks().next().is_none() {
            return Ok(());
        }
        let state = match self.action {
            AlterAction::DropExpression { .. } => SqlState::FEATURE_NOT_SUPPORTED,
            _ => SqlState::INVALID_TABLE_DEFINITION,
        };
        Err(SqlError::new(state, "this change must be made in the child tables too").with_hint("Leave out ONLY."))
    }
}

impl Ddl<'_> {
    /// Executes an ALTER of a table with children. Returns false if the statement is left to the caller.
    pub(in crate::ddl) fn alter_inheritance_tree(&mut self, relation: &Relation, alter: &Alter) -> Result<bool> {
        let Relation::Table(table) = relation else { return Ok(false) };
        for parent in self.catalog.parents_of(table) {
            alter.actions.iter().try_for_each(|action| reject_inherited(action, parent, table))?;
        }
        if !self.catalog.has_children(table.id) {
            return Ok(false);
        }
        self.alter_with_children(table, &alter.actions, self.source.extracted_clauses().follows_only(&alter.name))
            .map(|()| true)
    }

    pub(in crate::ddl) fn alter_with_children(
        &mut self,
        root: &Table,
        actions: &[AlterAction],
        only: bool,
    ) -> Result<()> {
        let (stored, order) =
            (self.catalog.table_and_descendants(root.id), self.descendants_after_their_parents(root.id)?);
        for member in &stored {
            exec::reject_pending_checks(member, self.runtime)?;
            exec::reject_pending_triggers(member, self.writer.store(), self.runtime)?;
        }
        let mut tree: BTreeMap<u32, Table> = stored.iter().map(|member| (member.id, Table::clone(member))).collect();
        let changes_columns =
            actions.iter().any(|it| matches!(it.operation(), Some(Op::AlterColumn { .. } | Op::AddColumn { .. })));
        // This precedes the changes, whose expressions read the rows.
        stored
            .iter()
            .filter(|_| changes_columns && !only)
            .try_for_each(|it| self.authority().require_control(&Securable::table(it)))?;
        for action in actions {
            let (before, mut after) = (tree[&root.id].clone(), tree[&root.id].clone());
            self.apply_table_action(&mut after, action)?;
            tree.insert(root.id, after.clone());
            let step = Step { action, before: &before, after: &after };
            if only {
                step.check_allows_only()?;
            }
            for id in &order {
                let child = self.follow_parents(&step, &tree, *id, only)?;
                tree.insert(*id, child);
            }
        }
        // A conversion rewrites rows even if the definition stays the same.
        let converts = actions.iter().any(|action| redefines_inherited(action, root));
        for member in stored.into_iter().filter(|it| converts || it.id == root.id || *it.as_ref() != tree[&it.id]) {
            self.authority().require_control(&Securable::table(member))?;
            self.writer.put_table(&tree[&member.id])?;
        }
        Ok(())
    }

    /// Sorts a table's descendants topologically.
    fn descendants_after_their_parents(&self, root: u32) -> Result<Vec<u32>> {
        let mut waiting: VecDeque<_> = self.catalog.table_and_descendants(root).into_iter().skip(1).collect();
        let (mut unsorted, mut order): (BTreeSet<u32>, _) =
            (waiting.iter().map(|table| table.id).collect(), Vec::new());
        while let Some(table) = waiting.pop_front() {
            self.runtime.count_row_and_check_cancel()?;
            match table.parents.iter().any(|id| unsorted.contains(id)) {
                true => waiting.push_back(table),
                false => order.extend(unsorted.take(&table.id)),
            }
        }
        Ok(order)
    }

    /// Returns the new definition of a descendant, whose parents in `tree` have already changed.
    fn follow_parents(&mut self, step: &Step<'_>, tree: &BTreeMap<u32, Table>, id: u32, only: bool) -> Result<Table> {
        let (mut table, catalog) = (tree[&id].clone(), self.catalog);
        let parents: Vec<&Table> =
            catalog.parents_of(&tree[&id]).map(|parent| tree.get(&parent.id).unwrap_or(parent.as_ref())).collect();
        if !only {
            if is_drop(step.action) {
                self.drop_uninherited(step.action, &mut table, &parents)?;
            } else if step.must_repeat() || matches!(step.action.operation(), Some(Op::AlterColumn { .. })) {
                parents
                    .iter()
                    .filter(|it| !tree.contains_key(&it.id))
                    .try_for_each(|it| reject_inherited(step.action, it, &table))?;
                self.apply_table_action(&mut table, step.action)?;
            } else {
                self.inherit_additions(step, &mut table)?;
            }
        }
        make_uninherited_local(&mut table, &parents);
        Ok(table)
    }

    /// Drops the columns and checks that a table had only from parents which no longer have them.
    fn drop_uninherited(&mut self, action: &AlterAction, table: &mut Table, parents: &[&Table]) -> Result<()> {
        let Some(Op::DropColumn { drop_behavior, .. }) = action.operation() else {
            table
                .checks
                .retain(|check| check.is_local || parents.iter().any(|it| it.inheritable_check(&check.name).is_some()));
            return Ok(());
        };
        let inherited =
            table.visible_columns().filter(|(_, column)| !column.is_local).map(|(_, column)| column.name.clone());
        for name in
            inherited.filter(|name| parents.iter().all(|it| it.column_position(name).is_none())).collect::<Vec<_>>()
        {
            self.drop_column(
                table,
                &ast::Ident::with_quote('"', name),
                true,
                *drop_behavior == Some(ast::DropBehavior::Cascade),
            )?;
        }
        Ok(())
    }

    /// Adds the new columns and checks, and the NOT NULL that a new primary key implies.
    fn inherit_additions(&mut self, step: &Step<'_>, table: &mut Table) -> Result<()> {
        for column in step.new_columns() {
            if column.identity.is_some() {
                return fail(
                    SqlState::INVALID_TABLE_DEFINITION,
                    "cannot add an identity column to a table with children",
                );
            }
            if let Some(at) = table.column_position(&column.name) {
                require_same_type(column, &table.columns[at])?;
                self.notice_merge("column", &column.name);
                continue;
            }
            let at = push_inherited_column(table, column)?;
            table.columns[at].default = column.default.clone();
            match &column.generated {
                Some(stored) => {
                    self.set_generation_expression(table, at, &self.reparse(stored, step.after)?)?;
                    self.fill_generated_column(table, at)?;
                }
                None => self.fill_new_column(table, at)?,
            }
        }
        for (at, column) in step.before.visible_columns() {
            if !column.not_null && step.after.columns[at].not_null {
                let own = table.column_or_error(&column.name)?;
                self.alter_column(table, own, &ColumnOp::SetNotNull)?;
            }
        }
        let checks = table.checks.len();
        step.new_checks().try_for_each(|check| self.inherit_check(step.after, check, table))?;
        self.validate_new_constraints(table, table.foreign_keys.len(), table.indexes.len(), checks)
    }

    /// Returns the other tables that inherit from some that are dropped. Without `cascade`, fails if there are any.
    pub(in crate::ddl) fn dependent_children(&self, tables: &[Table], cascade: bool) -> Result<Vec<Table>> {
        let (mut going, mut children): (BTreeSet<u32>, _) = (tables.iter().map(|table| table.id).collect(), Vec::new());
        for table in tables {
            for child in self.catalog.table_and_descendants(table.id).into_iter().filter(|child| going.insert(child.id))
            {
                if !cascade {
                    let detail = format!("table {} depends on table {}", child.name, table.name);
                    return Err(crate::ddl::drop::dependent_objects_error("table", &table.name, detail));
                }
                children.push(Table::clone(child));
            }
        }
        Ok(children)
    }
}
