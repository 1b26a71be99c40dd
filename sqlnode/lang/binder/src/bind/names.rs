//! Binds references to columns and whole rows.

use rockpool_catalog::is_system_column;
use rockpool_parser::name::{case_fold_ident, name_parts};
use rockpool_plan::{Expr, Position};
use rockpool_types::{Result, SqlError, SqlState, Type};
use sqlparser::ast;

use super::{Binder, ScopeColumn, ScopeTable};

impl Binder<'_> {
    /// Resolves a column name, qualified or not, searching from the innermost scope outwards.
    pub(super) fn bind_column_name(&mut self, parts: &[ast::Ident]) -> Result<Expr> {
        let position = parts.first().and_then(|ident| self.ident_position(ident));
        let names: Vec<String> = parts.iter().map(case_fold_ident).collect();
        let bound = match names.split_last() {
            Some((column, [])) => self.bind_bare_name(column, parts[0].quote_style.is_some(), position),
            Some((column, table)) => self.bind_qualified_name(table, column, position),
            None => Err(SqlError::internal("a column name has no parts")),
        };
        match bound {
            Ok(_) => self.note_column(parts, &names),
            Err(_) => self.note_parameter(parts, &names),
        }
        let bound = match self.variables() {
            Some(variables) => variables.choose(&names, bound),
            None => bound,
        };
        match (bound.map_err(|error| error.at(position)), parts) {
            (Err(missing), [_, .., field]) if missing.state == SqlState::UNDEFINED_COLUMN => {
                let Ok(table) = self.find_scope_table(&names[..names.len() - 1]) else { return Err(missing) };
                let row = self.bind_whole_row(table, position)?;
                self.bind_field_as_call(row, field, missing)
            }
            (bound, _) => bound,
        }
    }

    fn bind_bare_name(&mut self, name: &str, quoted: bool, position: Option<usize>) -> Result<Expr> {
        for scope in self.scopes.iter().rev() {
            if let Some(found) = scope.find_column(name)? {
                return self.column_reference(found, position);
            }
            let mut tables = scope.tables.iter().filter(|table| table.oid.is_some() && is_system_column(name));
            match (tables.next(), tables.next()) {
                (Some(table), None) => return self.system_column(table, name),
                (Some(_), Some(_)) => {
                    return Err(SqlError::new(
                        SqlState::AMBIGUOUS_COLUMN,
                        format!("column reference \"{name}\" is ambiguous"),
                    ));
                }
                (None, _) => {}
            }
        }
        // A table name alone refers to the whole row, unless a column at any level has that name.
        for scope in self.scopes.iter().rev() {
            if let Some(found) = scope.find_table(None, name)? {
                return self.bind_whole_row(found, position);
            }
        }
        // The parser treats these as identifiers, because they are called without parentheses.
        if !quoted && matches!(name, "current_schema" | "current_role") {
            return self.resolve_scalar_function(name, vec![], position.into());
        }
        if !quoted && name == "default" {
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, "DEFAULT is not allowed in this context"));
        }
        Err(SqlError::new(SqlState::UNDEFINED_COLUMN, format!("column \"{name}\" does not exist")))
    }

    fn bind_qualified_name(&self, table: &[String], name: &str, position: Option<usize>) -> Result<Expr> {
        let entry = self.find_scope_table(table)?;
        let mut named = entry.columns.iter().filter(|column| column.name == name);
        match (named.next(), named.next()) {
            (Some(column), None) => self.column_reference(column, position),
            (Some(_), Some(_)) => {
                Err(SqlError::new(SqlState::AMBIGUOUS_COLUMN, format!("column reference \"{name}\" is ambiguous")))
            }
            (None, _) if entry.oid.is_some() && is_system_column(name) => self.system_column(entry, name),
            (None, _) => {
                let message = format!("column {}.{name} does not exist", entry.name.as_deref().unwrap_or_default());
                Err(SqlError::new(SqlState::UNDEFINED_COLUMN, message))
            }
        }
    }

    pub(super) fn column_reference(&self, column: &ScopeColumn, position: Option<usize>) -> Result<Expr> {
        column.value.iter().try_for_each(|value| self.charge_expr_memory(value))?;
        Ok(column.to_expr(position.into()))
    }

    /// Returns the table of `name.*`.
    pub(super) fn find_star_table(&self, name: &ast::ObjectName) -> Result<&ScopeTable> {
        let parts = name_parts(name)?;
        self.find_scope_table(&parts)
            .or_else(|error| self.row_variable(&parts).ok_or(error))
            .map_err(|error| error.at(self.name_position(name)))
    }

    /// Binds `name.*` as a value, which is the whole row.
    pub(super) fn bind_star_as_row(&self, name: &ast::ObjectName) -> Result<Expr> {
        let parts = name_parts(name)?;
        if let Some(row) =
            self.variables().filter(|_| self.find_scope_table(&parts).is_err()).and_then(|it| it.bind(&parts))
        {
            return row;
        }
        self.bind_whole_row(self.find_star_table(name)?, self.name_position(name))
    }

    pub(super) fn name_position(&self, name: &ast::ObjectName) -> Option<usize> {
        name.0.first().and_then(|part| part.as_ident()).and_then(|ident| self.ident_position(ident))
    }

    fn find_scope_table(&self, parts: &[String]) -> Result<&ScopeTable> {
        let (schema, table) = match parts {
            [table] => (None, table),
            [schema, table] | [_, schema, table] => (Some(schema.as_str()), table),
            _ => return Err(SqlError::new(SqlState::SYNTAX_ERROR, "improper qualified name")),
        };
        for scope in self.scopes.iter().rev() {
            if let Some(found) = scope.find_table(schema, table)? {
                return Ok(found);
            }
        }
        Err(SqlError::new(SqlState::UNDEFINED_TABLE, format!("missing FROM-clause entry for table \"{table}\"")))
    }

    /// In stored text, returns the table whose whole row a value is, if that has this row type.
    pub(super) fn table_of_row(&self, row: &Expr, ty: &Type) -> Option<&ScopeTable> {
        self.views.pinned().and(ty.fields())?;
        let read = row.referenced_columns();
        let mut tables = self.scopes.iter().flat_map(|scope| &scope.tables).filter(|it| it.relation == Some(ty.oid()));
        // Binding a whole row marks its columns as read.
        tables.find(|table| {
            table.columns.iter().all(|column| read.contains(&column.id))
                && self.bind_whole_row(table, None).is_ok_and(|whole| whole.is_structurally_equal(row))
        })
    }

    /// Adds the later columns to a table's whole row in a view, where that is needed as the table's row type.
    pub(super) fn complete_row(&self, row: &Expr, to: &Type) -> Option<Expr> {
        Some(self.table_of_row(row, to)?.whole_row(Some(to.clone()), true, Position::default()))
    }

    fn bind_whole_row(&self, table: &ScopeTable, position: Option<usize>) -> Result<Expr> {
        let row = table.whole_row(
            table.relation.and_then(|id| self.catalog.type_by_oid(id)),
            self.views.body().is_some(),
            position.into(),
        );
        self.charge_expr_memory(&row).map(|()| row)
    }
}
