//! Dispatches ALTER by the kind of object, and executes what all kinds share: renames, owners, schemas and options.

use std::sync::Arc;

use rockpool_catalog::{Relation, Sequence, Table, is_temporary_schema};
use rockpool_executor as exec;
use rockpool_parser::name::{case_fold_ident, name_parts};
use rockpool_parser::{Alter, AlterAction, ObjectKind};
use rockpool_types::{Result, SqlError, SqlState};
use sqlparser::ast::{self, AlterColumnOperation, AlterTableOperation as Op};

use super::tuning::{check_statistics_target, check_tablespace, check_tuning_action};
use super::view::{apply_view_options, require_updatable_for_check};
use super::{Ddl, validate_new_identifier};

pub(super) fn wrong_action_error(kind: &str, name: &str) -> SqlError {
    SqlError::new(SqlState::WRONG_OBJECT_TYPE, format!("this ALTER action cannot be performed on relation \"{name}\""))
        .with_detail(format!("This operation is not supported for a {kind}."))
}

/// Returns true if a view or materialized view allows the action.
fn applies_to_view(view: &Table, action: &AlterAction) -> bool {
    match action {
        AlterAction::Rename(_) | AlterAction::SetSchema(_) | AlterAction::Owner(_) | AlterAction::Options(_) => true,
        AlterAction::Storage(_)
        | AlterAction::Cluster(_)
        | AlterAction::ReplicaIdentity(..)
        | AlterAction::Compressed(_)
        | AlterAction::StatisticsTarget(..)
        | AlterAction::Statistics(_)
        | AlterAction::Tablespace(_) => !view.is_plain_view(),
        AlterAction::Table(operation) => match operation.as_ref() {
            Op::RenameColumn { .. } => true,
            Op::AlterColumn {
                op: AlterColumnOperation::SetDefault { .. } | AlterColumnOperation::DropDefault, ..
            } => view.is_plain_view(),
            _ => false,
        },
        _ => false,
    }
}

impl Ddl<'_> {
    pub(super) fn alter(&mut self, alter: &Alter) -> Result<()> {
        if alter.kind == ObjectKind::Schema {
            return self.alter_schema(alter);
        }
        if alter.kind == ObjectKind::Statistics {
            return self.alter_statistics(alter);
        }
        if alter.if_exists && self.find_relation(&alter.name)?.is_none() {
            self.notice_does_not_exist("relation", &name_parts(&alter.name)?.join("."));
            return Ok(());
        }
        let relation = self.require_relation(&alter.name)?;
        // ALTER TABLE takes every kind of relation, and dumps rely on that.
        let wanted = alter.tag.trim_start_matches("ALTER ").to_lowercase();
        let renames = alter.kind == ObjectKind::Index && matches!(alter.actions[..], [AlterAction::Rename(_)]);
        if alter.kind != ObjectKind::Table && !renames && relation.kind_name() != wanted {
            return Err(self.wrong_kind_error(&alter.name, &wanted));
        }
        super::typed_table::check_keeps_type(relation, alter)?;
        if self.alter_partition_tree(relation, alter)? || self.alter_inheritance_tree(relation, alter)? {
            return Ok(());
        }
        match relation {
            Relation::Table(table) | Relation::View(table) => {
                exec::reject_pending_checks(table, self.runtime)?;
                exec::reject_pending_triggers(table, self.writer.store(), self.runtime)?;
                let change = |ddl: &mut Self, table: &mut Table| {
                    alter.actions.iter().try_for_each(|action| ddl.apply_table_action(table, action))
                };
                self.change_table(table, "ALTER TABLE", change)
            }
            Relation::Index(table, at) => self.alter_index(Table::clone(table), *at, &alter.actions),
            Relation::Sequence(sequence) => {
                let mut sequence = Sequence::clone(sequence);
                alter.actions.iter().try_for_each(|action| self.apply_sequence_action(&mut sequence, action))?;
                self.writer.put_sequence_keeping_values(&sequence)
            }
        }
    }

    pub(super) fn apply_table_action(&mut self, table: &mut Table, action: &AlterAction) -> Result<()> {
        if table.view.is_some() && !applies_to_view(table, action) {
            return Err(wrong_action_error(table.kind_name(), &table.name));
        }
        match action {
            AlterAction::Rename(name) => table.name = self.free_name(&table.schema, name)?,
            AlterAction::SetSchema(schema) => self.move_table(table, schema)?,
            AlterAction::Owner(owner) => {
                table.owner = self.role_name(owner);
                self.set_view_security(table, &[], false)?;
            }
            AlterAction::Options(options) => match &mut table.view {
                Some(view) if !view.materialized => {
                    apply_view_options(Arc::make_mut(view), options)?;
                    require_updatable_for_check(view)?;
                    self.set_view_security(table, options, false)?;
                }
                _ => self.set_storage_parameters(table, options, self.catalog.partitions.is_partitioned(table.id))?,
            },
            AlterAction::Storage(_)
            | AlterAction::Compressed(_)
            | AlterAction::StatisticsTarget(..)
            | AlterAction::Tablespace(_) => check_tuning_action(table, action)?,
            AlterAction::Cluster(index) => self.set_clustered_index(table, index.as_ref())?,
            AlterAction::ReplicaIdentity(code, index) => self.set_replica_identity(table, *code, index.as_ref())?,
            AlterAction::Unlogged(unlogged) => self.set_unlogged(table, *unlogged)?,
            AlterAction::Statistics(change) => self.create_statistics(table, change)?,
            AlterAction::Inherit(parent) => self.add_parent(table, parent)?,
            AlterAction::NoInherit(parent) => self.remove_parent(table, parent)?,
            AlterAction::OfType(name) => self.set_table_type(table, name.as_ref())?,
            AlterAction::Identity(column, change) => self.alter_identity(table, column, change)?,
            AlterAction::Deferral(name, characteristics) => self.alter_deferral(table, name, *characteristics)?,
            AlterAction::Table(operation) if self.alter_row_security(table, operation)? => {}
            AlterAction::Table(operation) if self.change_trigger_mode(table, operation)? => {}
            AlterAction::Table(operation) => self.apply_alter_operation(table, operation)?,
            AlterAction::DropExpression { column, if_exists } => self.drop_expression(table, column, *if_exists)?,
            AlterAction::Partition(..) | AlterAction::Sequence(_) => {
                return Err(wrong_action_error("table", &table.name));
            }
        }
        Ok(())
    }

    fn alter_index(&mut self, mut table: Table, at: usize, actions: &[AlterAction]) -> Result<()> {
        for action in actions {
            match action {
                AlterAction::Rename(name) => table.indexes[at].name = self.free_name(&table.schema, name)?,
                AlterAction::Options(options) => self.set_index_parameters(&mut table.indexes[at].tuning, options)?,
                AlterAction::Tablespace(name) => check_tablespace(name)?,
                AlterAction::StatisticsTarget(_, target) => check_statistics_target(target)?,
                // An index belongs to the owner of its table.
                AlterAction::Owner(_) | AlterAction::Storage(_) => {}
                _ => return Err(wrong_action_error("table's index", &table.indexes[at].name)),
            }
        }
        self.writer.put_table(&table)
    }

    fn apply_sequence_action(&mut self, sequence: &mut Sequence, action: &AlterAction) -> Result<()> {
        match action {
            AlterAction::Rename(name) => sequence.name = self.free_name(&sequence.schema, name)?,
            AlterAction::SetSchema(_) if sequence.owned_by.is_some() => {
                let message = "cannot move an owned sequence into another schema";
                return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
            }
            AlterAction::SetSchema(schema) => {
                sequence.schema = self.destination(&sequence.schema, schema, [&sequence.name])?;
            }
            AlterAction::Owner(owner) => sequence.owner = self.role_name(owner),
            AlterAction::Sequence(options) => self.change_sequence(sequence, options)?,
            AlterAction::Storage(None) | AlterAction::Unlogged(_) => {}
            _ => return Err(wrong_action_error("sequence", &sequence.name)),
        }
        Ok(())
    }

    /// Moves a table to another schema, with its indexes and sequences.
    fn move_table(&mut self, table: &mut Table, schema: &ast::Ident) -> Result<()> {
        let indexes = table.indexes.iter().skip(usize::from(!table.has_primary_key())).map(|index| &index.name);
        let sequences = self.catalog.owned_sequences(table.id).map(|sequence| &sequence.name);
        table.schema = self.destination(&table.schema, schema, indexes.chain(sequences).chain([&table.name]))?;
        for sequence in self.catalog.owned_sequences(table.id) {
            let moved = Sequence { schema: table.schema.clone(), ..Sequence::clone(sequence) };
            self.writer.put_sequence_keeping_values(&moved)?;
        }
        Ok(())
    }

    /// Returns the name of the schema `to`, after checking that relations with these names may move there.
    pub(super) fn destination<'n>(
        &self,
        from: &str,
        to: &ast::Ident,
        names: impl IntoIterator<Item = &'n String>,
    ) -> Result<String> {
        let to = case_fold_ident(to);
        if is_temporary_schema(from) || is_temporary_schema(&to) || to == rockpool_catalog::TEMPORARY_ALIAS {
            let message = "cannot move objects into or out of temporary schemas";
            return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        }
        for name in names.into_iter().filter(|_| to != from) {
            self.catalog.resolve_new_name(&[to.clone(), name.clone()], &[])?;
            self.require_free_name(&to, name)?;
        }
        Ok(to)
    }

    fn free_name(&self, schema: &str, name: &ast::Ident) -> Result<String> {
        let name = validate_new_identifier(name)?;
        self.require_free_name(schema, &name).map(|()| name)
    }

    /// The role need not exist, so that a dump restores without the roles of its origin.
    pub(super) fn role_name(&self, owner: &ast::Owner) -> String {
        match owner {
            ast::Owner::Ident(name) => case_fold_ident(name),
            ast::Owner::SessionUser => self.runtime.session.session_user(),
            _ => self.runtime.session.user.clone(),
        }
    }
}
