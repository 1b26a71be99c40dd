//! Adds, changes and drops the identity of an existing column.

use rockpool_catalog::{Sequence, Table};
use rockpool_parser::IdentityChange;
use rockpool_parser::name::case_fold_ident;
use rockpool_types::{Result, SqlError, SqlState};
use sqlparser::ast;

use super::Ddl;
use super::sequence::plain_options;

impl Ddl<'_> {
    pub(super) fn alter_identity(
        &mut self,
        table: &mut Table,
        name: &ast::Ident,
        change: &IdentityChange,
    ) -> Result<()> {
        self.forbid_job();
        let at = table.column_or_error(&case_fold_ident(name))?;
        let column = table.columns[at].clone();
        let subject = format!("column \"{}\" of relation \"{}\"", column.name, table.name);
        let refuse =
            |why: &str| Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, format!("{subject} {why}")));
        match (change, self.identity_sequence(table, at)) {
            (IdentityChange::Add { .. }, _) if !column.not_null => {
                return refuse("must be declared NOT NULL before identity can be added");
            }
            (IdentityChange::Add { .. }, Some(_)) => return refuse("is already an identity column"),
            (IdentityChange::Add { .. }, None) if column.default.is_some() || column.generated.is_some() => {
                return refuse("already has a default value");
            }
            (IdentityChange::Add { identity, sequence, options }, None) => {
                let name = sequence.as_ref().map(|name| self.identity_sequence_name(table, name)).transpose()?;
                let default = self.create_owned_sequence(table, &column, at, name, &plain_options(options)?)?;
                (table.columns[at].default, table.columns[at].identity) = (Some(default), Some(*identity));
            }
            (IdentityChange::Set { identity, options }, Some(mut sequence)) => {
                self.change_sequence(&mut sequence, options)?;
                self.store_changed_sequence(sequence)?;
                table.columns[at].identity = identity.or(column.identity);
            }
            (IdentityChange::Drop { .. }, Some(sequence)) => {
                self.check_sequence_not_shared(table, at, &sequence)?;
                self.writer.drop_sequence(sequence.id)?;
                (table.columns[at].default, table.columns[at].identity) = (None, None);
            }
            (IdentityChange::Drop { if_exists: true }, None) => {
                let message = format!("{subject} is not an identity column, skipping");
                self.send_notice(SqlState::SUCCESSFUL_COMPLETION, message);
            }
            (_, None) => return refuse("is not an identity column"),
        }
        Ok(())
    }

    /// Returns the sequence of an identity column, with this statement's earlier changes.
    pub(super) fn identity_sequence(&self, table: &Table, at: usize) -> Option<Sequence> {
        let column = table.columns.get(at)?;
        let id = *column.identity.and(column.default.as_ref())?.referenced_relations().first()?;
        let changed = self.created_sequences.iter().rfind(|sequence| sequence.id == id);
        changed.or_else(|| self.catalog.sequence_by_id(id).map(AsRef::as_ref)).cloned()
    }

    /// Stores a sequence so that the statement's later actions see it. The statement must not start a job.
    pub(super) fn store_changed_sequence(&mut self, sequence: Sequence) -> Result<()> {
        self.writer.put_sequence_keeping_values(&sequence)?;
        self.created_sequences.push(sequence);
        Ok(())
    }

    /// Checks the name in a SEQUENCE NAME option.
    fn identity_sequence_name(&self, table: &Table, name: &ast::ObjectName) -> Result<String> {
        let parts = rockpool_parser::name::name_parts(name)?;
        let (schema, name) = match parts.as_slice() {
            [name] => (table.schema.clone(), name.clone()),
            parts => self.catalog.resolve_new_name(parts, &self.path)?,
        };
        rockpool_catalog::check_identifier_length(&name)?;
        super::sequence::require_same_schema(&schema, table)?;
        self.require_free_name(&schema, &name)?;
        match self.created_sequences.iter().any(|sequence| sequence.name == name) {
            true => Err(SqlError::new(SqlState::DUPLICATE_TABLE, format!("relation \"{name}\" already exists"))),
            false => Ok(name),
        }
    }
}
