//! Executes ALTER TABLE ... RENAME CONSTRAINT.

use rockpool_catalog::Table;
use rockpool_parser::name::case_fold_ident;
use rockpool_types::{Result, SqlError, SqlState};
use sqlparser::ast;

use super::{Ddl, validate_new_identifier};

impl Ddl<'_> {
    pub(super) fn rename_constraint(&mut self, table: &mut Table, old: &ast::Ident, new: &ast::Ident) -> Result<()> {
        let (old, new) = (case_fold_ident(old), validate_new_identifier(new)?);
        self.require_constraint(table, &old)?;
        if super::names::has_constraint(table, &new) {
            let message = format!("constraint \"{new}\" for relation \"{}\" already exists", table.name);
            return Err(SqlError::new(SqlState::DUPLICATE_OBJECT, message));
        }
        if let Some(index) = table.indexes.iter_mut().find(|index| index.constraint && index.name == old) {
            // The index behind a key constraint shares the namespace of relations.
            if self.catalog.relation(&table.schema, &new).is_some() {
                let message = format!("relation \"{new}\" already exists");
                return Err(SqlError::new(SqlState::DUPLICATE_TABLE, message));
            }
            index.name = new;
        } else if let Some(key) = table.foreign_keys.iter_mut().find(|key| key.name == old) {
            key.name = new;
        } else if let Some(check) = table.checks.iter_mut().find(|check| check.name == old) {
            check.name = new;
        }
        Ok(())
    }

    /// Fails unless the table has a constraint with this name.
    pub(super) fn require_constraint(&self, table: &Table, name: &str) -> Result<()> {
        match super::names::has_constraint(table, name) {
            true => Ok(()),
            false => {
                let message = format!("constraint \"{name}\" for table \"{}\" does not exist", table.name);
                Err(SqlError::new(SqlState::UNDEFINED_OBJECT, message))
            }
        }
    }
}
