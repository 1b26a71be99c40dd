//! Generated columns, and indexes over expressions.
//!
//! An indexed expression is stored in a hidden generated column, so the index itself is an ordinary one.

use rockpool_catalog::{ColumnConversion, Index, Table, TableColumn, decode_stored_row, encode_stored_row};
use rockpool_executor as exec;
use rockpool_parser::name::case_fold_ident;
use rockpool_plan::env::Context;
use rockpool_plan::{CacheIdAllocator, ColumnId, Expr, decode_stored_expr, resolve_exprs};
use rockpool_types::{Result, SqlError, SqlState, Type, Value};
use sqlparser::ast::{self, ColumnOption};

use super::alter::contains_nulls_error;
use super::table::check_new_column;
use super::{Ddl, fail};

fn invalid_definition_error(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::INVALID_OBJECT_DEFINITION, message)
}

/// Returns the positions of the generated columns that read a column.
pub(super) fn generated_from(table: &Table, column: usize) -> Vec<usize> {
    let reads =
        |at: &usize| table.columns[*at].generated.as_ref().is_some_and(|it| it.referenced_columns().contains(&column));
    (0..table.columns.len()).filter(reads).collect()
}

/// Drops the hidden columns whose index is gone.
pub(super) fn drop_unused_expressions(table: &mut Table) {
    for (at, column) in table.columns.iter_mut().enumerate() {
        if column.indexed_expression().is_some() && table.indexes.iter().all(|index| !index.columns.contains(&at)) {
            (column.generated, column.dropped) = (None, true);
        }
    }
}

impl Ddl<'_> {
    /// Changes a column's type, and binds its generation expression and the indexed expressions that read it again.
    pub(super) fn change_type_and_expressions(
        &mut self,
        table: &mut Table,
        at: usize,
        to: &Type,
        using: Option<&ast::Expr>,
    ) -> Result<()> {
        let (before, readers) = (table.clone(), generated_from(table, at));
        let own = before.columns[at].generated.as_ref();
        if (own.is_none() && readers.is_empty()) || (using.is_none() && super::only_widens(&before.columns[at].ty, to))
        {
            return self.change_column_type(table, at, to.clone(), using);
        }
        if own.is_some() && using.is_some() {
            return fail(
                SqlState::INVALID_COLUMN_DEFINITION,
                "cannot specify USING when altering type of generated column",
            );
        }
        if readers.iter().any(|reader| !before.columns[*reader].hidden) {
            return fail(SqlState::FEATURE_NOT_SUPPORTED, "cannot alter type of a column used by a generated column");
        }
        self.forbid_job();
        let indexes: Vec<Index> =
            table.indexes.extract_if(1.., |index| index.columns.iter().any(|it| readers.contains(it))).collect();
        drop_unused_expressions(table);
        table.columns[at].generated = None;
        self.change_column_type(table, at, to.clone(), using)?;
        own.map_or(Ok(()), |stored| self.set_generation_expression(table, at, &self.reparse(stored, &before)?))?;
        for index in indexes {
            let place = self.copy_index(&before, &index, table)?;
            (table.indexes[place].id, table.indexes[place].name) = (index.id, index.name);
            super::inverted_index::adapt_operator_classes(table, place)?;
            self.rebuild_index(table, place)?;
        }
        Ok(())
    }

    /// Gives the new columns that are declared as generated their expressions, once all of them exist.
    pub(super) fn add_generation_expressions(&self, table: &mut Table, defs: &[ast::ColumnDef]) -> Result<()> {
        for def in defs {
            for option in &def.options {
                if let ColumnOption::Generated { generation_expr: Some(expr), generation_expr_mode, .. } =
                    &option.option
                {
                    if *generation_expr_mode != Some(ast::GeneratedExpressionMode::Stored) {
                        return Err(SqlError::new(
                            SqlState::SYNTAX_ERROR,
                            "a generated column must be declared STORED",
                        ));
                    }
                    let at = table.column_or_error(&case_fold_ident(&def.name))?;
                    self.set_generation_expression(table, at, expr)?;
                }
            }
        }
        Ok(())
    }

    pub(super) fn set_generation_expression(&self, table: &mut Table, at: usize, expr: &ast::Expr) -> Result<()> {
        let column = &table.columns[at];
        if column.default.is_some() || column.generated.is_some() {
            let message =
                format!("column \"{}\" has a generation expression and another source of values", column.name);
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, message));
        }
        let bound = self.with_preview_binder(|binder| binder.bind_stored_expr(expr, Some(table), &column.ty))?;
        check_immutable(&bound, "column generation expression")?;
        let stored = self.store_expression(&bound)?;
        table.columns[at].generated = Some(stored);
        let is_read = |at: &usize| generated_from(table, *at).iter().any(|reader| !table.columns[*reader].hidden);
        match (0..table.columns.len()).filter(|at| table.columns[*at].generated.is_some()).find(is_read) {
            Some(at) => Err(invalid_definition_error(format!(
                "cannot use generated column \"{}\" in column generation expression",
                table.columns[at].name
            ))),
            None => Ok(()),
        }
    }

    /// Adds a hidden column for an indexed expression, and returns its position. The caller fills it.
    pub(super) fn add_indexed_expression(&self, table: &mut Table, expr: &ast::Expr) -> Result<usize> {
        let bound = self.with_preview_binder(|binder| binder.bind_key_expr(expr, table))?;
        check_immutable(&bound, "index expression")?;
        super::table::check_column_type(&bound.ty())?;
        let stored = self.store_expression(&bound)?;
        // Checks that there is room. No user's column can have this name.
        check_new_column(table, "\0")?;
        // The name appears only in the details of errors.
        let column = TableColumn::new(self.render(&stored, table, true), bound.ty());
        table.columns.push(TableColumn { generated: Some(stored), hidden: true, ..column });
        Ok(table.columns.len() - 1)
    }

    /// Turns a generated column into an ordinary one, which keeps its values.
    pub(super) fn drop_expression(&self, table: &mut Table, name: &ast::Ident, if_exists: bool) -> Result<()> {
        let at = table.column_or_error(&case_fold_ident(name))?;
        if table.columns[at].generated.take().is_none() {
            let message = format!(
                "column \"{}\" of relation \"{}\" is not a generated column",
                table.columns[at].name, table.name
            );
            if !if_exists {
                return Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
            }
            self.send_notice(SqlState::SUCCESSFUL_COMPLETION, format!("{message}, skipping"));
        }
        Ok(())
    }

    /// Computes a new generated column for the existing rows.
    pub(super) fn fill_generated_column(&mut self, table: &Table, at: usize) -> Result<()> {
        let column = &table.columns[at];
        let Some(stored) = &column.generated else { return Ok(()) };
        if let Some(work) = &mut self.row_work {
            work.conversions.push(ColumnConversion { column: at, value: stored.clone(), input: table.clone() });
        }
        let (mut value, runtime) = (decode_stored_expr(stored, Some(table))?, self.runtime);
        resolve_exprs(&mut [&mut value], &ColumnId::all_for_table(table), &mut CacheIdAllocator::default())?;
        let _owner = self.runtime.as_owner_for_maintenance(table);
        self.rewrite_rows(table, |store, key, bytes| {
            let mut row = decode_stored_row(table, &bytes)?;
            row[at] = exec::eval_row(&value, &row, &Context::new(&*store, runtime))?;
            if column.not_null && matches!(row[at], Value::Null) {
                return Err(contains_nulls_error(table, &column.name));
            }
            Ok(store.put(key, encode_stored_row(table, &row)?)?)
        })
    }
}

/// Checks an expression whose value is stored, and so must depend on nothing but its row's columns.
pub(super) fn check_immutable(bound: &Expr, place: &str) -> Result<()> {
    if bound.has_subquery() {
        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, format!("cannot use subquery in {place}")));
    }
    if bound.any_subexpr(&|part| matches!(part, Expr::Record(_, Some(_)))) {
        return Err(invalid_definition_error(format!("cannot use whole-row variable in {place}")));
    }
    if !bound.is_immutable() {
        return Err(invalid_definition_error(format!("functions in {place} must be marked IMMUTABLE")));
    }
    Ok(())
}
