//! Decides which changes a member of a partition tree allows, and passes them on to its partitions.
//!
//! A change through a parent never starts a schema job, since all its partitions must change together.

use rockpool_catalog::access::Securable;
use rockpool_catalog::{Index, Relation, Table};
use rockpool_executor as exec;
use rockpool_parser::name::case_fold_ident;
use rockpool_parser::{Alter, AlterAction};
use rockpool_types::{Result, SqlError, SqlState};
use sqlparser::ast::{self, AlterColumnOperation as ColumnOp, AlterTableOperation as Op};

use super::define::{check_constraints, check_may_be_member};
use super::{Changed, fail};
use crate::ddl::Ddl;

/// Returns the columns that an operation drops or gives another type.
fn replaced_columns(operation: &Op) -> &[ast::Ident] {
    match operation {
        Op::DropColumn { column_names, .. } => column_names,
        Op::AlterColumn { column_name, op: ColumnOp::SetDataType { .. } } => std::slice::from_ref(column_name),
        _ => &[],
    }
}

/// Returns true if an operation on a table must be repeated as it is on the table's partitions.
fn is_repeated(operation: &Op, table: &Table) -> bool {
    match operation {
        Op::DropColumn { .. } | Op::RenameColumn { .. } | Op::AlterColumn { .. } => true,
        Op::DropConstraint { name, .. }
        | Op::RenameConstraint { old_name: name, .. }
        | Op::ValidateConstraint { name } => table.checks.iter().any(|check| check.name == case_fold_ident(name)),
        _ => false,
    }
}

impl Ddl<'_> {
    /// Executes an ALTER that changes a partitioned table. Returns false if the statement is left to the caller.
    pub(in crate::ddl) fn alter_partition_tree(&mut self, relation: &Relation, alter: &Alter) -> Result<bool> {
        if let [AlterAction::Partition(name, change)] = alter.actions.as_slice() {
            return self.change_partitions(relation, name, change).map(|()| true);
        }
        let Relation::Table(table) = relation else { return Ok(false) };
        if let Some(parent) = self.catalog.parent_table(table.id) {
            alter.actions.iter().try_for_each(|action| self.check_keeps_inherited(parent, table, action))?;
        }
        if !self.catalog.partitions.is_partitioned(table.id) {
            return Ok(false);
        }
        self.alter_with_partitions(table, &alter.actions, self.source.extracted_clauses().follows_only(&alter.name))
            .map(|()| true)
    }

    pub(in crate::ddl) fn alter_with_partitions(
        &mut self,
        table: &Table,
        actions: &[AlterAction],
        only: bool,
    ) -> Result<()> {
        self.catalog
            .partition_tree(table.id)
            .iter()
            .try_for_each(|it| exec::reject_pending_checks(it, self.runtime))?;
        let (mut table, mut changed) = (Table::clone(table), Changed::new());
        for action in actions {
            let (before, operation) = (table.clone(), action.operation());
            if let Some(operation) = operation {
                for member in self.catalog.partition_tree(table.id).into_iter().filter(|it| !only || it.id == table.id)
                {
                    self.authority().require_control(&Securable::table(member))?;
                    self.check_keeps_keys(
                        if member.id == table.id { &table } else { changed.get(&member.id).unwrap_or(member.as_ref()) },
                        operation,
                    )?;
                }
            }
            self.apply_table_action(&mut table, action)?;
            self.check_additions(&before, &table, only)?;
            match operation {
                Some(operation) if only && self.stays_in_parent(&before, &table, operation)? => {
                    self.check_key(&table)?
                }
                _ => self.pass_down(&before, &table, operation, &mut changed)?,
            }
        }
        changed.values().chain([&table]).try_for_each(|member| self.writer.put_table(member))
    }

    /// Like [`change_table`](Self::change_table) for CREATE INDEX, but includes the partitions unless ONLY is given.
    pub(in crate::ddl) fn add_index_to_tree(
        &mut self,
        table: &Table,
        name: &ast::ObjectName,
        add: impl Fn(&mut Self, &mut Table) -> Result<()>,
    ) -> Result<()> {
        if !self.catalog.partitions.is_partitioned(table.id) {
            return self.change_table(table, "CREATE INDEX", add);
        }
        let mut after = table.clone();
        add(self, &mut after)?;
        match self.source.extracted_clauses().follows_only(name) {
            true => self.check_key(&after).and_then(|()| self.writer.put_table(&after)),
            false => self.put_table_and_partitions(&after),
        }
    }

    /// Stores a table whose indexes have changed, and changes those of its partitions likewise.
    pub(in crate::ddl) fn put_table_and_partitions(&mut self, table: &Table) -> Result<()> {
        let mut changed = Changed::new();
        if let Some(before) = self.catalog.table_by_id(table.id) {
            self.pass_down(before, table, None, &mut changed)?;
        }
        changed.values().chain([table]).try_for_each(|member| self.writer.put_table(member))
    }

    /// Applies a change of a table to its partitions at all levels.
    pub(super) fn pass_down(
        &mut self,
        before: &Table,
        parent: &Table,
        operation: Option<&Op>,
        changed: &mut Changed,
    ) -> Result<()> {
        self.check_key(parent)?;
        let operation = operation.filter(|operation| is_repeated(operation, before));
        for stored in self.catalog.partitions_of(parent.id) {
            self.runtime.count_row_and_check_cancel()?;
            let earlier = changed.remove(&stored.id).unwrap_or_else(|| Table::clone(stored));
            let mut table = earlier.clone();
            if let Some(operation) = operation {
                self.apply_alter_operation(&mut table, operation)?;
            }
            self.follow_constraints(before, parent, &mut table)?;
            self.inherit_columns(parent, before.columns.len(), &mut table)?;
            self.inherit_constraints(Some(before), parent, &mut table)?;
            self.pass_down(&earlier, &table, operation, changed)?;
            changed.insert(table.id, table);
        }
        Ok(())
    }

    fn check_key(&self, table: &Table) -> Result<()> {
        self.catalog.partitions.partitioning(table.id).map_or(Ok(()), |key| check_constraints(table, key))
    }

    /// Rejects an operation on a column that a partition key reads, or that is referenced through one.
    fn check_keeps_keys(&self, table: &Table, operation: &Op) -> Result<()> {
        let Some(partitioning) = self.catalog.partitions.partitioning(table.id) else { return Ok(()) };
        for name in replaced_columns(operation).iter().map(case_fold_ident) {
            let Some(at) = table.column_position(&name) else { continue };
            if partitioning.columns().any(|column| column == at) {
                let message = format!("column \"{name}\" is part of the partition key of relation \"{}\"", table.name);
                return fail(SqlState::INVALID_TABLE_DEFINITION, message);
            }
            if matches!(operation, Op::AlterColumn { .. })
                && self.catalog.referencing_foreign_keys(table.id).any(|(_, key)| key.parent_columns.contains(&at))
            {
                return Err(SqlError::unsupported("changing the type of a referenced column of a partitioned table"));
            }
        }
        Ok(())
    }

    fn check_additions(&self, before: &Table, table: &Table, only: bool) -> Result<()> {
        if table.foreign_keys.iter().skip(before.foreign_keys.len()).any(|key| only || !key.valid) {
            return fail(
                SqlState::WRONG_OBJECT_TYPE,
                "a foreign key of a partitioned table allows neither ONLY nor NOT VALID",
            );
        }
        if table.columns[before.columns.len()..].iter().any(|it| it.identity.is_some())
            && !self.catalog.partitions_of(table.id).is_empty()
        {
            return fail(
                SqlState::INVALID_TABLE_DEFINITION,
                "cannot add an identity column to a table with partitions",
            );
        }
        check_may_be_member(table)
    }

    /// Returns true if ONLY keeps an operation from the partitions, and fails if they could not do without it.
    fn stays_in_parent(&self, before: &Table, table: &Table, operation: &Op) -> Result<bool> {
        let partitions = self.catalog.partitions_of(table.id);
        let allows_null =
            |name: &str| partitions.iter().any(|it| it.column_position(name).is_none_or(|at| !it.columns[at].not_null));
        let is_needed = match operation {
            Op::AlterColumn { op: ColumnOp::SetDefault { .. } | ColumnOp::DropDefault, .. } => false,
            Op::AddConstraint { .. } | Op::AlterColumn { op: ColumnOp::SetNotNull, .. } => {
                table.checks.len() > before.checks.len()
                    || table.visible_columns().any(|(_, column)| column.not_null && allows_null(&column.name))
            }
            Op::AddColumn { .. } => true,
            _ if is_repeated(operation, before) => true,
            _ => return Ok(false),
        };
        if is_needed && !partitions.is_empty() {
            return Err(SqlError::new(
                SqlState::INVALID_TABLE_DEFINITION,
                "this change must be made in the partitions too",
            )
            .with_hint("Leave out ONLY."));
        }
        Ok(true)
    }

    /// Rejects an action on a partition that would change what it has from its parent.
    fn check_keeps_inherited(&self, parent: &Table, table: &Table, action: &AlterAction) -> Result<()> {
        let column = |name: &ast::Ident| parent.column_position(&case_fold_ident(name)).map(|at| &parent.columns[at]);
        let is_linked = |name: &ast::Ident| {
            let indexes = table.indexes.iter().map(|index| (&index.name, index.id));
            let mut all = indexes.chain(table.foreign_keys.iter().map(|key| (&key.name, key.id)));
            all.any(|(own, id)| *own == case_fold_ident(name) && self.catalog.partitions.parent(id).is_some())
        };
        let is_inherited = match (action, action.operation()) {
            (AlterAction::Deferral(name, _), _) => is_linked(name),
            (AlterAction::DropExpression { .. }, _) => true,
            (_, Some(Op::AddColumn { .. })) => {
                return fail(SqlState::WRONG_OBJECT_TYPE, "cannot add column to a partition");
            }
            (_, Some(Op::RenameColumn { old_column_name, .. })) => column(old_column_name).is_some(),
            (_, Some(Op::AlterColumn { column_name, op: ColumnOp::DropNotNull })) => {
                column(column_name).is_some_and(|it| it.not_null)
            }
            (_, Some(operation @ Op::DropConstraint { name, .. })) => is_linked(name) || is_repeated(operation, parent),
            (_, Some(operation @ Op::RenameConstraint { .. })) => is_repeated(operation, parent),
            (_, Some(operation)) => replaced_columns(operation).iter().any(|name| column(name).is_some()),
            (_, None) => false,
        };
        if !is_inherited {
            return Ok(());
        }
        let message = format!("cannot change an inherited column or constraint of partition \"{}\"", table.name);
        Err(SqlError::new(SqlState::INVALID_TABLE_DEFINITION, message)
            .with_hint(format!("Alter \"{}\" instead.", parent.name)))
    }

    pub(in crate::ddl) fn check_index_not_inherited(&self, index: &Index) -> Result<()> {
        let Some((_, parent)) = self.catalog.partitions.parent(index.id).and_then(|id| self.catalog.name_by_id(id))
        else {
            return Ok(());
        };
        fail(
            SqlState::DEPENDENT_OBJECTS_STILL_EXIST,
            format!("cannot drop index {} because index {parent} requires it", index.name),
        )
    }
}
