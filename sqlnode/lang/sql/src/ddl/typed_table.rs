//! Typed tables, whose columns are the attributes of a composite type.

use rockpool_catalog::{Relation, Table, UserType};
use rockpool_parser::name::name_parts;
use rockpool_parser::{Alter, AlterAction, AttributeChange};
use rockpool_types::{Result, SqlState};
use sqlparser::ast::{self, AlterColumnOperation, AlterTableOperation as Op};

use super::alter::redefined_columns;
use super::table::check_new_column;
use super::{Ddl, fail};

/// Rejects an ALTER TABLE that would make a typed table differ from its type.
pub(super) fn check_keeps_type(relation: &Relation, alter: &Alter) -> Result<()> {
    let mut operations = alter.actions.iter().filter_map(AlterAction::operation);
    if matches!(relation, Relation::Table(table) if table.of_type.is_some())
        && operations.any(|it| matches!(it, Op::AddColumn { .. }) || !redefined_columns(it).is_empty())
    {
        return fail(SqlState::WRONG_OBJECT_TYPE, "the columns of a typed table can be changed only by ALTER TYPE");
    }
    Ok(())
}

fn column_change(change: &AttributeChange) -> AlterAction {
    AlterAction::Table(Box::new(match change.clone() {
        AttributeChange::Add(name, data_type, _) => Op::AddColumn {
            column_keyword: true,
            if_not_exists: false,
            column_def: ast::ColumnDef { name, data_type, options: vec![] },
            column_position: None,
        },
        AttributeChange::Retype(column_name, data_type, _) => Op::AlterColumn {
            column_name,
            op: AlterColumnOperation::SetDataType { data_type, using: None, had_set: false },
        },
        AttributeChange::Rename(old_column_name, new_column_name) => {
            Op::RenameColumn { old_column_name, new_column_name }
        }
        AttributeChange::Drop { name, if_exists } => Op::DropColumn {
            has_column_keyword: true,
            column_names: vec![name],
            if_exists,
            drop_behavior: Some(ast::DropBehavior::Cascade),
        },
    }))
}

impl<'a> Ddl<'a> {
    pub(super) fn find_composite_type(&self, parts: &[String]) -> Option<&'a UserType> {
        self.catalog
            .user_type(self.catalog.resolve_type(parts, &self.path)?.oid())
            .filter(|it| it.attributes().is_some())
    }

    fn require_composite_type(&self, name: &ast::ObjectName, table: &Table) -> Result<&'a UserType> {
        let ty = self.binder().bind_type(&ast::DataType::Custom(name.clone(), vec![]))?;
        match self.find_composite_type(&name_parts(name)?) {
            Some(entry) if rockpool_catalog::is_temporary_schema(&entry.schema) && entry.schema != table.schema => {
                fail(SqlState::FEATURE_NOT_SUPPORTED, "a permanent table cannot be of a temporary type")
            }
            Some(entry) => Ok(entry),
            None => fail(SqlState::WRONG_OBJECT_TYPE, format!("type {ty} is not a composite type")),
        }
    }

    /// Gives a new table the columns of a type.
    pub(super) fn add_columns_of_type(&self, table: &mut Table, name: &ast::ObjectName) -> Result<()> {
        let entry = self.require_composite_type(name, table)?;
        for attribute in entry.attributes().into_iter().flatten().filter(|it| !it.dropped) {
            check_new_column(table, &attribute.name)?;
            table.columns.push(attribute.clone());
        }
        table.of_type = Some(entry.id);
        Ok(())
    }

    /// Executes `OF type`, or without a name `NOT OF`.
    pub(super) fn set_table_type(&mut self, table: &mut Table, name: Option<&ast::ObjectName>) -> Result<()> {
        self.forbid_job();
        let Some(name) = name else {
            return match table.of_type.take() {
                Some(_) => Ok(()),
                None => fail(SqlState::WRONG_OBJECT_TYPE, format!("\"{}\" is not a typed table", table.name)),
            };
        };
        let entry = self.require_composite_type(name, table)?;
        if !table.parents.is_empty() || self.catalog.partitions.parent(table.id).is_some() {
            return fail(SqlState::WRONG_OBJECT_TYPE, "typed tables cannot inherit");
        }
        let attributes = entry.attributes().into_iter().flatten().filter(|it| !it.dropped);
        if attributes.map(|it| (&it.name, &it.ty)).ne(table.visible_columns().map(|(_, it)| (&it.name, &it.ty))) {
            return fail(
                SqlState::DATATYPE_MISMATCH,
                format!("the columns of table \"{}\" differ from the attributes of type {}", table.name, entry.name),
            );
        }
        table.of_type = Some(entry.id);
        Ok(())
    }

    /// Repeats changes to a type's attributes in its tables.
    pub(super) fn alter_typed_tables(&mut self, ty: u32, changes: &[(AttributeChange, bool)]) -> Result<()> {
        let actions: Vec<AlterAction> = changes.iter().map(|(change, _)| column_change(change)).collect();
        for table in self.catalog.tables().filter(|table| table.of_type == Some(ty)) {
            if !changes.iter().all(|(_, cascades)| *cascades) {
                return fail(
                    SqlState::DEPENDENT_OBJECTS_STILL_EXIST,
                    format!("cannot alter the type of typed table \"{}\" without CASCADE", table.name),
                );
            }
            match self.catalog.partitions.is_partitioned(table.id) {
                true => self.alter_with_partitions(table, &actions, false)?,
                false => self.alter_with_children(table, &actions, false)?,
            }
        }
        Ok(())
    }

    /// Drops the tables whose type is gone. Returns true if there were any.
    pub(super) fn drop_broken_typed_tables(&mut self) -> Result<bool> {
        let broken =
            self.catalog.tables().filter(|table| table.of_type.is_some_and(|id| self.catalog.user_type(id).is_none()));
        let tables: Vec<Table> = broken.map(|table| Table::clone(table)).collect();
        self.notice_cascade(&tables);
        self.drop_relations(&tables, &[], true).map(|()| !tables.is_empty())
    }
}
