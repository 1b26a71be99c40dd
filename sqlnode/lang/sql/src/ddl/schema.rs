//! Executes CREATE SCHEMA and ALTER SCHEMA.

use rockpool_catalog::{
    FIRST_USER_OID, PUBLIC_SCHEMA_OID, Schema, Sequence, Table, check_identifier_length, is_temporary_schema,
};
use rockpool_parser::name::{case_fold_ident, name_parts};
use rockpool_parser::{Alter, AlterAction};
use rockpool_types::{Result, SqlError, SqlState};
use sqlparser::ast;

use super::Ddl;
use super::alter_object::wrong_action_error;

/// Returns true for a schema that can be neither renamed nor dropped.
pub(super) fn is_required(schema: &Schema) -> bool {
    (schema.id < FIRST_USER_OID && schema.id != PUBLIC_SCHEMA_OID) || is_temporary_schema(&schema.name)
}

impl Ddl<'_> {
    pub(super) fn create_schema(&mut self, name: &ast::SchemaName, if_not_exists: bool) -> Result<&'static str> {
        let role = |role: &ast::Ident| match case_fold_ident(role).as_str() {
            "current_user" | "current_role" if role.quote_style.is_none() => self.role_name(&ast::Owner::CurrentUser),
            "session_user" if role.quote_style.is_none() => self.role_name(&ast::Owner::SessionUser),
            name => name.to_owned(),
        };
        let (parts, owner) = match name {
            ast::SchemaName::Simple(name) => (name_parts(name)?, self.runtime.session.user.clone()),
            ast::SchemaName::NamedAuthorization(name, owner) => (name_parts(name)?, role(owner)),
            ast::SchemaName::UnnamedAuthorization(owner) => (vec![role(owner)], role(owner)),
        };
        self.check_new_schema_owner(&owner)?;
        let [name] = parts
            .try_into()
            .map_err(|_| SqlError::new(SqlState::SYNTAX_ERROR, "a schema name must not be qualified"))?;
        if if_not_exists && self.catalog.schema(&name).is_some() && !name.starts_with("pg_") {
            self.send_notice(SqlState::DUPLICATE_SCHEMA, format!("schema \"{name}\" already exists, skipping"));
            return Ok("CREATE SCHEMA");
        }
        self.check_new_schema_name(&name)?;
        let id = self.writer.allocate_oid();
        self.writer.put_schema(&Schema { id, name, owner })?;
        Ok("CREATE SCHEMA")
    }

    fn check_new_schema_name(&self, name: &str) -> Result<()> {
        check_identifier_length(name)?;
        if name.starts_with("pg_") {
            let message = format!("unacceptable schema name \"{name}\"");
            return Err(SqlError::new(SqlState::RESERVED_NAME, message)
                .with_detail("The prefix \"pg_\" is reserved for system schemas."));
        }
        match self.catalog.schema(name) {
            Some(_) => Err(SqlError::new(SqlState::DUPLICATE_SCHEMA, format!("schema \"{name}\" already exists"))),
            None => Ok(()),
        }
    }

    pub(super) fn alter_schema(&mut self, alter: &Alter) -> Result<()> {
        let mut schema = self.require_schema(&name_parts(&alter.name)?.join("."))?;
        for action in &alter.actions {
            match action {
                AlterAction::Owner(owner) => schema.owner = self.role_name(owner),
                AlterAction::Rename(_) if is_required(&schema) => {
                    return Err(SqlError::unsupported("renaming a built-in schema"));
                }
                AlterAction::Rename(name) => self.rename_schema(&mut schema, case_fold_ident(name))?,
                _ => return Err(wrong_action_error("schema", &schema.name)),
            }
        }
        self.writer.put_schema(&schema)
    }

    fn rename_schema(&mut self, schema: &mut Schema, name: String) -> Result<()> {
        self.check_new_schema_name(&name)?;
        for entry in self.catalog.user_types().filter(|entry| entry.schema == schema.name) {
            self.writer.put_type(&rockpool_catalog::UserType { schema: name.clone(), ..entry.clone() })?;
        }
        for table in self.catalog.tables_and_views().filter(|table| table.schema == schema.name) {
            self.writer.put_table(&Table { schema: name.clone(), ..Table::clone(table) })?;
        }
        for sequence in self.catalog.sequences().filter(|sequence| sequence.schema == schema.name) {
            self.writer.put_sequence_keeping_values(&Sequence { schema: name.clone(), ..Sequence::clone(sequence) })?;
        }
        for routine in self.catalog.routines.all().filter(|routine| routine.schema == schema.name) {
            self.writer.put_routine(&rockpool_catalog::Routine { schema: name.clone(), ..routine.as_ref().clone() })?;
        }
        schema.name = name;
        Ok(())
    }

    pub(super) fn require_schema(&self, name: &str) -> Result<Schema> {
        let missing = || SqlError::new(SqlState::INVALID_SCHEMA_NAME, format!("schema \"{name}\" does not exist"));
        self.catalog.schema(name).cloned().ok_or_else(missing)
    }
}
