//! Executes CREATE TABLE AS, and fills other new tables from queries.

use std::sync::Arc;

use rockpool_binder::{Binder, BoundQuery, Variables};
use rockpool_catalog::session::CommandTag;
use rockpool_catalog::{Table, TableColumn};
use rockpool_executor as exec;
use rockpool_executor::optimize::Optimizer;
use rockpool_parser::UNTYPED_MARKER;
use rockpool_parser::name::{case_fold_ident, name_parts};
use rockpool_plan::resolve_column_slots;
use rockpool_types::{Result, SqlError, SqlState, Type};
use sqlparser::ast;

use super::Ddl;
use super::table::{add_row_id_key, check_new_column};

/// Gives a table without columns those of a query. `names` replace the first columns' names.
pub(super) fn add_query_columns(table: &mut Table, columns: &[TableColumn], names: &[ast::Ident]) -> Result<()> {
    if names.len() > columns.len() {
        return Err(SqlError::new(SqlState::SYNTAX_ERROR, "too many column names were specified"));
    }
    for (at, column) in columns.iter().enumerate() {
        let name = names.get(at).map_or_else(|| column.name.clone(), case_fold_ident);
        check_new_column(table, &name)?;
        let element = column.ty.element().unwrap_or(&column.ty);
        if matches!(element, Type::Record | Type::Void | Type::Unknown) {
            let message = format!("column \"{name}\" has pseudo-type {}", column.ty);
            return Err(SqlError::new(SqlState::INVALID_TABLE_DEFINITION, message));
        }
        table.columns.push(TableColumn { name, ..column.clone() });
    }
    if !table.is_plain_view() {
        add_row_id_key(table);
    }
    Ok(())
}

impl Ddl<'_> {
    /// Creates a table and fills it from a query. The query sees the catalog from before the change.
    pub(super) fn create_table_as(
        mut self,
        create: &ast::CreateTable,
        query: &ast::Query,
        variables: Option<&Variables>,
    ) -> Result<CommandTag> {
        let is_bare_name = |column: &ast::ColumnDef| matches!(&column.data_type, ast::DataType::Custom(ty, _) if name_parts(ty).is_ok_and(|ty| ty == [UNTYPED_MARKER]));
        if !create.columns.iter().all(is_bare_name) || !create.constraints.is_empty() {
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, "CREATE TABLE AS takes only the names of columns"));
        }
        let mut binder = self.binder();
        variables.into_iter().for_each(|variables| binder.set_variables(variables.clone()));
        let query = binder.bind_query(query, None)?;
        let mut tag = CommandTag::Command("CREATE TABLE AS");
        let Some(mut table) = self.start_table(create)? else { return Ok(tag) };
        let names: Vec<ast::Ident> = create.columns.iter().map(|column| column.name.clone()).collect();
        add_query_columns(&mut table, &binder.table_columns(&query.columns)?, &names)?;
        self.writer.put_table(&table)?;
        if create.with_data.as_ref().is_none_or(|with| with.data) {
            tag = CommandTag::Select(self.fill_table(table, binder, query)?);
        }
        self.finish(tag)
    }

    /// Inserts a query's rows into a table, and returns their number.
    pub(super) fn fill_table(&mut self, table: Table, mut binder: Binder<'_>, query: BoundQuery) -> Result<u64> {
        let mut insert = binder.bind_insert_from_query(Arc::new(table), query)?;
        let optimizer = Optimizer::new(std::mem::take(&mut binder.shared), self.runtime, &mut binder.once)?;
        insert.source = optimizer.optimize_plan(insert.source);
        resolve_column_slots(&mut insert.source, &mut [], &mut binder.once)?;
        insert.checks.resolve_slots()?;
        exec::run_insert(&insert, self.writer.store(), self.runtime, &mut Vec::new())
    }
}
