//! Schema changes that rewrite a table: adding or dropping a primary key, and changing a column's type.
//!
//! Rows are stored under their primary key, which all secondary index entries also contain. When that key changes, rows
//! are written under a new index id, so they can't collide with old keys, and every index is rebuilt.

use rockpool_binder::Binder;
use rockpool_catalog::{
    ColumnConversion, ForeignKey, StoredExpr, Table, decode_stored_row, encode_stored_row, index_prefix,
    row_storage_key,
};
use rockpool_executor as exec;
use rockpool_parser::parse_expression;
use rockpool_plan::env::{Context, Definitions, Runtime, name_resolver, text_context};
use rockpool_plan::{ColumnId, Plan, decode_stored_expr, encode_stored_expr};
use rockpool_types::codec::prefix_end;
use rockpool_types::{Direction, Result, SqlError, SqlState, Type, Value};
use sqlparser::ast;

use super::Ddl;
use super::alter::contains_nulls_error;
use super::table::row_id_column;

fn is_integer(ty: &Type) -> bool {
    matches!(ty, Type::Int2 | Type::Int4 | Type::Int8)
}

/// Returns true if every stored value and key of a string type is also one of the new type.
pub(crate) fn only_widens(from: &Type, to: &Type) -> bool {
    match (from, to) {
        (Type::Text | Type::Varchar(_), Type::Text | Type::Varchar(None)) => true,
        (Type::Varchar(Some(from)), Type::Varchar(Some(to))) => from <= to,
        _ => false,
    }
}

impl Ddl<'_> {
    /// Moves rows from hidden row ids to the new primary key, which `table` already declares.
    pub(super) fn switch_to_new_primary_key(&mut self, before: &Table, table: &mut Table) -> Result<()> {
        for &hidden in &before.primary_index().columns {
            let column = &mut table.columns[hidden];
            (column.dropped, column.not_null) = (true, false);
        }
        self.rewrite_rows_under_new_keys(before, table, |_, row| Ok(row))
    }

    /// Drops a primary key and replaces it with a hidden row id column.
    pub(super) fn drop_primary_key(&mut self, table: &mut Table) -> Result<()> {
        let before = table.clone();
        let column = table.columns.len();
        table.columns.push(row_id_column());
        let index = &mut table.indexes[0];
        (index.columns, index.constraint) = (vec![column], false);
        (index.name, index.included) = (format!("{}_rowid", table.name), vec![]);
        let mut number = 0;
        self.rewrite_rows_under_new_keys(&before, table, |_, mut row| {
            number += 1;
            row[column] = Value::Int8(number);
            Ok(row)
        })?;
        self.discard_index_comments(table.primary_index().id)
    }

    /// Rewrites all rows under their new primary keys and rebuilds all indexes.
    fn rewrite_rows_under_new_keys(
        &mut self,
        before: &Table,
        table: &mut Table,
        mut change: impl FnMut(&Context<'_>, Vec<Value>) -> Result<Vec<Value>>,
    ) -> Result<()> {
        self.renumber_index(table, 0)?;
        let (after, runtime, deletes_old_rows) = (&*table, self.runtime, self.is_eager());
        self.rewrite_rows(before, |store, key, bytes| {
            let mut row = decode_stored_row(before, &bytes)?;
            row.resize(after.columns.len(), Value::Null);
            let row = change(&Context::new(&*store, runtime), row)?;
            if let Some(at) = after.primary_index().columns.iter().find(|at| row[**at].is_null()) {
                return Err(contains_nulls_error(after, &after.columns[*at].name));
            }
            let place = row_storage_key(after, &row)?;
            if store.get(&place)?.is_some() {
                return Err(super::index::duplicate_key_error(
                    after,
                    after.primary_index(),
                    &row,
                    &Context::new(&*store, runtime),
                ));
            }
            store.put(place, encode_stored_row(after, &row)?)?;
            if deletes_old_rows { Ok(store.delete(key)?) } else { Ok(()) }
        })?;
        (1..table.indexes.len()).try_for_each(|at| self.rebuild_index(table, at))
    }

    pub(super) fn rebuild_index(&mut self, table: &mut Table, at: usize) -> Result<()> {
        self.empty_index(table, at)?;
        self.build_index(table, at)
    }

    /// Changes a column's type and converts its value in every row.
    pub(super) fn change_column_type(
        &mut self,
        table: &mut Table,
        at: usize,
        ty: Type,
        using: Option<&ast::Expr>,
    ) -> Result<()> {
        let before = table.clone();
        let name = before.columns[at].name.clone();
        if before.columns[at].identity.is_some() && !matches!(ty, Type::Int2 | Type::Int4 | Type::Int8) {
            let message = "identity column type must be smallint, integer, or bigint";
            return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
        }
        let mut binder = Binder::new(self.catalog, self.runtime.session, self.runtime, self.source, &[]);
        let own = ast::Expr::Identifier(ast::Ident::with_quote('"', &name));
        let mut value = binder.bind_stored_expr(using.unwrap_or(&own), Some(&before), &ty).map_err(|error| {
            if error.state != SqlState::DATATYPE_MISMATCH || using.is_some() {
                return error;
            }
            let message = format!("column \"{name}\" cannot be cast automatically to type {ty}");
            SqlError::new(SqlState::DATATYPE_MISMATCH, message)
                .with_hint(format!("You might need to specify \"USING {name}::{ty}\"."))
        })?;
        if value.has_subquery() {
            return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, "cannot use subquery in transform expression"));
        }
        // In PostgreSQL every USING reads the row as it was before the statement.
        let (read, converted) =
            (value.referenced_columns(), self.converted.iter().filter(|(id, other)| *id == table.id && *other != at));
        if converted.map(|(_, other)| ColumnId::at_position(*other)).any(|id| read.contains(&id)) {
            return Err(SqlError::unsupported("USING with a column that the statement has already converted"));
        }
        self.converted.extend(using.map(|_| (table.id, at)));
        rockpool_plan::resolve_column_slots(
            &mut Plan::no_rows(ColumnId::all_for_table(&before)),
            &mut [&mut value],
            &mut binder.once,
        )?;
        table.columns[at].ty = ty;
        if let Some(default) = &before.columns[at].default {
            let default = binder.convert_default(decode_stored_expr(default, None)?, &name, &table.columns[at].ty)?;
            table.columns[at].default = Some(encode_stored_expr(&default)?);
        }
        self.rebind_conditions(&before, table, at)?;
        self.check_foreign_key_types(&before, table, at)?;
        let changed: Vec<usize> =
            (0..table.indexes.len()).filter(|n| table.indexes[*n].columns.contains(&at)).collect();
        for &index in &changed {
            self.check_key_types(table, &table.indexes[index].columns)?;
            super::inverted_index::adapt_operator_classes(table, index)?;
        }
        let (from, to) = (&before.columns[at].ty, &table.columns[at].ty);
        if using.is_none() && only_widens(from, to) {
            return Ok(());
        }
        let keeps_values = using.is_none() && is_integer(from) && is_integer(to);
        table.columns[at].missing = Value::Null;
        if self.row_work.is_some() {
            let conversion =
                ColumnConversion { column: at, value: self.store_expression(&value)?, input: before.clone() };
            self.row_work.get_or_insert_default().conversions.push(conversion);
        }
        if changed.contains(&0) {
            self.rewrite_rows_under_new_keys(&before, table, |ctx, mut row| {
                row[at] = exec::eval_row(&value, &row, ctx)?;
                Ok(row)
            })?;
        } else {
            let (after, runtime) = (&*table, self.runtime);
            self.rewrite_rows(&before, |store, key, bytes| {
                let mut row = decode_stored_row(&before, &bytes)?;
                row[at] = exec::eval_row(&value, &row, &Context::new(&*store, runtime))?;
                if after.columns[at].not_null && row[at].is_null() {
                    return Err(contains_nulls_error(after, &name));
                }
                Ok(store.put(key, encode_stored_row(after, &row)?)?)
            })?;
            // After the type change, index predicates may match different rows, so partial indexes are rebuilt too.
            for index in 1..table.indexes.len() {
                if changed.contains(&index) || table.indexes[index].predicate.is_some() {
                    self.rebuild_index(table, index)?;
                }
            }
        }
        self.validate_new_constraints(table, table.foreign_keys.len(), table.indexes.len(), 0)?;
        if keeps_values { Ok(()) } else { self.revalidate_foreign_keys(table, at) }
    }

    /// Turns a stored expression over a table back into a syntax tree, so that it can be bound to other columns.
    pub(super) fn reparse(&self, stored: &StoredExpr, table: &Table) -> Result<ast::Expr> {
        parse_expression(&self.render(stored, table, false))
    }

    pub(super) fn render(&self, stored: &StoredExpr, table: &Table, pretty: bool) -> String {
        let catalog = self.preview.as_ref().unwrap_or(self.catalog);
        let names = name_resolver(catalog, self.runtime.session);
        let definitions = Definitions { catalog, text: text_context(self.runtime.session, &*names) };
        definitions.render_expression(stored, Some(table), pretty)
    }

    /// Rebinds the checks and index predicates that read a column whose type changed. As in PostgreSQL, they are
    /// deparsed and parsed again.
    fn rebind_conditions(&self, before: &Table, table: &mut Table, at: usize) -> Result<()> {
        let read = |condition: &StoredExpr| self.reparse(condition, before);
        // Remove the position from errors, because it would refer to the deparsed condition, not to the client's
        // statement.
        let unplaced = |mut error: SqlError| {
            error.position = None;
            error
        };
        let after = table.clone();
        let reads = |condition: &&mut StoredExpr| condition.referenced_columns().contains(&at);
        for condition in table.checks.iter_mut().map(|check| &mut check.condition).filter(reads) {
            *condition = read(condition).and_then(|ast| self.bind_check_condition(&after, &ast)).map_err(unplaced)?;
        }
        for condition in table.indexes.iter_mut().filter_map(|index| index.predicate.as_mut()).filter(reads) {
            *condition = read(condition).and_then(|ast| self.bind_index_predicate(&after, &ast)).map_err(unplaced)?;
        }
        Ok(())
    }

    /// Rejects a new column type that is incompatible with a foreign key from or to the column.
    fn check_foreign_key_types(&self, before: &Table, table: &Table, at: usize) -> Result<()> {
        let refuse = |name: &str, child: (&Table, usize), parent: (&Table, usize)| {
            let (a, b) = (&child.0.columns[child.1], &parent.0.columns[parent.1]);
            let message = format!("foreign key constraint \"{name}\" cannot be implemented");
            Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message).with_detail(format!(
                "Key columns \"{}\" and \"{}\" are of incompatible types: {} and {}.",
                a.name, b.name, a.ty, b.ty
            )))
        };
        for key in &table.foreign_keys {
            let parent = match key.parent == table.id {
                true => table,
                false => self.catalog.table_by_id(key.parent).map_or(table, |parent| parent.as_ref()),
            };
            for (&child, &other) in key.columns.iter().zip(&key.parent_columns) {
                let concerned = child == at || (parent.id == table.id && other == at);
                if concerned && !self.fk_types_compatible(&table.columns[child].ty, &parent.columns[other].ty) {
                    return refuse(&key.name, (table, child), (parent, other));
                }
            }
        }
        for (child, key) in self.catalog.referencing_foreign_keys(before.id).filter(|(child, _)| child.id != before.id)
        {
            for (&column, &other) in key.columns.iter().zip(&key.parent_columns) {
                if other == at && !self.fk_types_compatible(&child.columns[column].ty, &table.columns[other].ty) {
                    return refuse(&key.name, (child, column), (table, other));
                }
            }
        }
        Ok(())
    }

    /// Revalidates foreign keys from and to a column whose values were converted to a new type.
    fn revalidate_foreign_keys(&mut self, table: &Table, at: usize) -> Result<()> {
        let mut concerned: Vec<(Table, ForeignKey)> = Vec::new();
        for key in &table.foreign_keys {
            if key.columns.contains(&at) || (key.parent == table.id && key.parent_columns.contains(&at)) {
                concerned.push((table.clone(), key.clone()));
            }
        }
        for (child, key) in self.catalog.referencing_foreign_keys(table.id) {
            if child.id != table.id && key.parent_columns.contains(&at) {
                concerned.push((child.as_ref().clone(), key.clone()));
            }
        }
        concerned.retain(|(_, key)| key.valid);
        if concerned.is_empty() {
            return Ok(());
        }
        if let Some(work) = &mut self.row_work {
            // Writes to the other table would have to be checked against rows that are only partly converted.
            work.needs_transaction = true;
            return Ok(());
        }
        // The foreign key checks must use the table's new definition, which is not yet in the catalog.
        let mut catalog = self.catalog.clone();
        catalog.replace_table(table.clone());
        let runtime = Runtime::new(&catalog, self.runtime.session, &[]);
        for (child, key) in concerned {
            let store = self.writer.store();
            let prefix = index_prefix(child.id, child.primary_index().id);
            let ctx = Context::new(&*store, &runtime);
            for pair in store.scan(&prefix, &prefix_end(&prefix), Direction::Forward)? {
                self.runtime.count_row_and_check_cancel()?;
                exec::check_foreign_key(&child, &key, &decode_stored_row(&child, &pair?.1)?, &ctx)?;
            }
        }
        Ok(())
    }
}
