//! Adds and alters foreign keys, and drops those whose referenced key is dropped.

use rockpool_catalog::{
    Catalog, Deferral, ForeignKey, Index, OnCommit, ReferentialAction, Relation, Table, is_temporary_schema,
};
use rockpool_parser::name::{case_fold_ident, name_parts};
use rockpool_types::{Result, SqlError, SqlState, Type};
use sqlparser::ast;

use super::constraint::deferral_from_ast;
use super::drop::dependent_objects_error;
use super::{Ddl, fail};

impl Ddl<'_> {
    pub(super) fn add_foreign_key(
        &mut self,
        table: &mut Table,
        name: Option<String>,
        columns: Vec<usize>,
        key: &ast::ForeignKeyConstraint,
    ) -> Result<()> {
        let deferral = deferral_from_ast(&key.characteristics)?;
        let can_store_full = self.runtime.session.require_version(7, "MATCH FULL on several columns");
        let match_full = match key.match_kind {
            None | Some(ast::ConstraintReferenceMatchKind::Simple) => false,
            // The two differ only for a key in which some columns, but not all, are NULL.
            Some(ast::ConstraintReferenceMatchKind::Full) if columns.len() == 1 => can_store_full.is_ok(),
            Some(ast::ConstraintReferenceMatchKind::Full) => can_store_full.map(|()| true)?,
            Some(_) => return Err(SqlError::unsupported("MATCH PARTIAL")),
        };
        let (referenced, set_columns) = rockpool_parser::referenced_table_and_set_columns(key);
        let set_on_delete =
            set_columns.into_iter().map(|name| self.key_column_position(table, name)).collect::<Result<Vec<_>>>()?;
        if !set_on_delete.iter().all(|at| columns.contains(at)) {
            return fail(
                SqlState::INVALID_COLUMN_REFERENCE,
                "a column in ON DELETE SET must be part of the foreign key",
            );
        }
        let found = self.find_referenced_table(table, &referenced)?;
        let parent = found.as_ref().unwrap_or(table);
        let parent_columns = self.referenced_columns(parent, key, &columns)?;
        for (&child, &other) in columns.iter().zip(&parent_columns) {
            let (a, b) = (&table.columns[child].ty, &parent.columns[other].ty);
            if !self.fk_types_compatible(a, b) {
                let name = name.unwrap_or_else(|| format!("{}_{}_fkey", table.name, table.columns[child].name));
                let message = format!("foreign key constraint \"{name}\" cannot be implemented");
                return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message).with_detail(format!(
                    "Key columns \"{}\" and \"{}\" are of incompatible types: {a} and {b}.",
                    table.columns[child].name, parent.columns[other].name
                )));
            }
        }
        let (on_delete, on_update) =
            (referential_action_from_ast(key.on_delete), referential_action_from_ast(key.on_update));
        let sets_value = |action| matches!(action, ReferentialAction::SetNull | ReferentialAction::SetDefault);
        if (sets_value(on_delete) || sets_value(on_update) || on_update == ReferentialAction::Cascade)
            && columns.iter().any(|&at| table.columns[at].generated.is_some())
        {
            let message = "invalid action for foreign key constraint containing generated column";
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, message));
        }
        if (sets_value(on_update) || on_update == ReferentialAction::Cascade)
            && parent_columns.iter().any(|&at| parent.columns[at].generated.is_some())
        {
            return Err(SqlError::unsupported("an ON UPDATE action for a reference to a generated column"));
        }
        self.require_on_table(parent, &parent_columns, rockpool_types::Privileges::REFERENCES)?;
        let parent_id = parent.id;
        let name = self.choose_constraint_name(table, name, &columns, "fkey")?;
        table.foreign_keys.push(ForeignKey {
            id: self.writer.allocate_oid(),
            name,
            columns,
            parent: parent_id,
            set_on_delete,
            match_full,
            parent_columns,
            on_delete,
            on_update,
            deferral,
            valid: true,
        });
        Ok(())
    }

    /// Returns `None` if a table references itself.
    fn find_referenced_table(&self, table: &Table, name: &ast::ObjectName) -> Result<Option<Table>> {
        let parts = name_parts(name)?;
        let own = parts.last() == Some(&table.name)
            && match parts.as_slice() {
                [_] => self.path.contains(&table.schema),
                [schema, _] => *schema == table.schema,
                _ => false,
            };
        let found = match self.find_relation(name)? {
            // A new temporary table hides any other of its name.
            _ if own && is_temporary_schema(&table.schema) => None,
            Some(Relation::Table(parent)) if parent.id == table.id => None,
            None if own => None,
            _ => Some(self.table_for_update(name)?),
        };
        let parent = found.as_ref().unwrap_or(table);
        if is_temporary_schema(&parent.schema) != is_temporary_schema(&table.schema) {
            let kind = if is_temporary_schema(&table.schema) { "temporary" } else { "permanent" };
            let message = format!("constraints on {kind} tables may reference only {kind} tables");
            return Err(SqlError::new(SqlState::INVALID_TABLE_DEFINITION, message));
        }
        if parent.on_commit == OnCommit::DeleteRows && table.on_commit == OnCommit::PreserveRows {
            return Err(SqlError::unsupported(
                "a foreign key to a table that ON COMMIT empties, from one that it keeps",
            ));
        }
        Ok(found)
    }

    /// Returns the positions of the columns that a key references, which must have a unique index.
    fn referenced_columns(
        &self,
        parent: &Table,
        key: &ast::ForeignKeyConstraint,
        columns: &[usize],
    ) -> Result<Vec<usize>> {
        let mut parent_columns = Vec::new();
        for column in &key.referred_columns {
            let name = case_fold_ident(column);
            parent_columns.push(parent.column_position(&name).ok_or_else(|| {
                let message = format!("column \"{name}\" referenced in foreign key constraint does not exist");
                SqlError::new(SqlState::UNDEFINED_COLUMN, message).at(self.source.char_position(column.span.start))
            })?);
        }
        if parent_columns.is_empty() {
            let Some(index) = parent.primary_key_constraint() else {
                return fail(
                    SqlState::UNDEFINED_OBJECT,
                    format!("there is no primary key for referenced table \"{}\"", parent.name),
                );
            };
            parent_columns = index.columns.clone();
        }
        if parent_columns.len() != columns.len() {
            let message = "number of referencing and referenced columns for foreign key disagree";
            return Err(SqlError::new(SqlState::INVALID_FOREIGN_KEY, message));
        }
        if !parent.indexes.iter().any(|index| {
            index.can_be_referenced_by(&parent_columns) && self.catalog.is_complete_index(parent.id, index.id)
        }) {
            let same = |index: &&Index| {
                index.columns.len() == parent_columns.len()
                    && index.columns.iter().all(|column| parent_columns.contains(column))
            };
            if parent.indexes.iter().filter(same).any(|index| index.unique && index.deferral != Deferral::Never) {
                let message =
                    format!("cannot use a deferrable unique constraint for referenced table \"{}\"", parent.name);
                return Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
            }
            let message =
                format!("there is no unique constraint matching given keys for referenced table \"{}\"", parent.name);
            return Err(SqlError::new(SqlState::INVALID_FOREIGN_KEY, message));
        }
        Ok(parent_columns)
    }

    /// Returns true if a foreign key column of type `a` may reference a column of type `b`.
    pub(super) fn fk_types_compatible(&self, a: &Type, b: &Type) -> bool {
        let (a, b) = (a.without_domain(), b.without_domain());
        let integers = |ty: &Type| matches!(ty, Type::Int2 | Type::Int4 | Type::Int8);
        let texts = |ty: &Type| matches!(ty, Type::Text | Type::Varchar(_));
        let is_exact_in_b =
            matches!((a, b), (Type::Int2 | Type::Int4, Type::Float8)) || (integers(a) && matches!(b, Type::Numeric(_)));
        a.same_base(b)
            || (is_exact_in_b && self.has_version_7())
            || (integers(a) && integers(b))
            || (texts(a) && texts(b))
    }

    /// Executes ALTER CONSTRAINT, which changes when a foreign key is checked.
    pub(super) fn alter_deferral(
        &self,
        table: &mut Table,
        name: &ast::Ident,
        given: ast::ConstraintCharacteristics,
    ) -> Result<()> {
        let name = case_fold_ident(name);
        self.require_constraint(table, &name)?;
        let Some(key) = table.foreign_keys.iter_mut().find(|key| key.name == name) else {
            let message =
                format!("constraint \"{name}\" of relation \"{}\" is not a foreign key constraint", table.name);
            return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
        };
        key.deferral = deferral_from_ast(&Some(given))?;
        Ok(())
    }

    /// Prepares to drop an index, which may be the only one that a foreign key can use.
    pub(super) fn release_index(&mut self, table: &Table, at: usize, cascade: bool) -> Result<()> {
        let index = &table.indexes[at];
        let relies = |key: &ForeignKey| {
            table
                .indexes
                .iter()
                .filter(|it| it.can_be_referenced_by(&key.parent_columns))
                .map(|it| it.id)
                .eq([index.id])
        };
        self.release_foreign_keys(table, ("index", &index.name), relies, cascade)
    }

    /// Marks the foreign keys to a table that rely on a part of it for dropping. Without `cascade`, fails if there are any.
    pub(super) fn release_foreign_keys(
        &mut self,
        table: &Table,
        (noun, name): (&str, &str),
        relies: impl Fn(&ForeignKey) -> bool,
        cascade: bool,
    ) -> Result<()> {
        let others = self
            .catalog
            .referencing_foreign_keys(table.id)
            .filter(|(child, _)| child.id != table.id)
            .map(|(child, key)| (child.as_ref(), key));
        let own = table.foreign_keys.iter().filter(|key| key.parent == table.id).map(|key| (table, key));
        for (child, key) in others.chain(own).filter(|(_, key)| relies(key)) {
            let object = format!("constraint {} on table {}", key.name, child.name);
            if !cascade {
                return Err(dependent_objects_error(noun, name, format!("{object} depends on {noun} {name}")));
            }
            self.forbid_job();
            if self.cascaded_keys.insert(key.id) {
                self.notice_cascade_to(object);
            }
        }
        Ok(())
    }

    pub(super) fn drop_cascaded_keys(&mut self) -> Result<()> {
        if self.cascaded_keys.is_empty() {
            return Ok(());
        }
        // The statement may have changed the tables that declare the keys.
        for stored in Catalog::read(self.writer.store())?.tables() {
            if stored.foreign_keys.iter().any(|key| self.cascaded_keys.contains(&key.id)) {
                let mut table = Table::clone(stored);
                table.foreign_keys.retain(|key| !self.cascaded_keys.contains(&key.id));
                self.writer.put_table(&table)?;
            }
        }
        Ok(())
    }
}

fn referential_action_from_ast(given: Option<ast::ReferentialAction>) -> ReferentialAction {
    match given {
        None | Some(ast::ReferentialAction::NoAction) => ReferentialAction::NoAction,
        Some(ast::ReferentialAction::Restrict) => ReferentialAction::Restrict,
        Some(ast::ReferentialAction::Cascade) => ReferentialAction::Cascade,
        Some(ast::ReferentialAction::SetNull) => ReferentialAction::SetNull,
        Some(ast::ReferentialAction::SetDefault) => ReferentialAction::SetDefault,
    }
}
