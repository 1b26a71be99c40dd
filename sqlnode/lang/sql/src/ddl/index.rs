//! Executes CREATE INDEX and DROP INDEX, and builds indexes over existing rows.

use rockpool_catalog::session::Row;
use rockpool_catalog::{
    Deferral, Index, IndexColumnOptions, IndexTuning, Relation, StoredExpr, Table, decode_stored_row, index_entry_key,
    index_prefix,
};
use rockpool_executor as exec;
use rockpool_parser::name::name_parts;
use rockpool_plan::RowChecks;
use rockpool_plan::env::Context;
use rockpool_types::codec::prefix_end;
use rockpool_types::{Direction, Result, SqlError, SqlState, Type};
use sqlparser::ast;

use super::{Ddl, fail};

/// Rows per batch when building an index.
const BACKFILL_BATCH_ROWS: usize = 1_024;

/// Builds the error for a duplicate key found while building a unique index.
pub(crate) fn duplicate_key_error(table: &Table, index: &Index, row: &Row, ctx: &Context<'_>) -> SqlError {
    let message = format!("could not create unique index \"{}\"", index.name);
    SqlError::new(SqlState::UNIQUE_VIOLATION, message)
        .with_detail(format!("Key {} is duplicated.", exec::format_key(table, &index.columns, row, ctx)))
        .with_table(&table.schema, &table.name)
        .with_constraint(&index.name)
}

fn storage_parameters(create: &ast::CreateIndex) -> Result<Vec<rockpool_parser::RelationOption>> {
    let parameter = |option: &ast::Expr| match option {
        ast::Expr::BinaryOp { left, right, .. } if let ast::Expr::Identifier(name) = left.as_ref() => {
            Some(super::tuning::written_parameter(name, right))
        }
        _ => None,
    };
    let is_known = create.index_options.is_empty() && create.alter_options.is_empty() && !create.r#async;
    let parameters = create.with.iter().map(parameter).collect::<Option<Vec<_>>>().filter(|_| is_known);
    parameters.ok_or_else(|| SqlError::unsupported("an index option"))
}

impl Ddl<'_> {
    /// Returns true if the index is to be an inverted one. A btree takes the place of the methods that don't exist here.
    fn choose_method(&self, create: &ast::CreateIndex, first_key: &Type, tuning: &mut IndexTuning) -> Result<bool> {
        let method = create.using.as_ref().map_or_else(|| "btree".to_owned(), |it| it.to_string().to_lowercase());
        let is_sorted =
            create.columns.iter().map(|it| &it.column.options).any(|it| it.sort.is_some() || it.nulls_first.is_some());
        let lacks = match method.as_str() {
            "btree" => return Ok(false),
            "gin" => return Ok(true),
            "gist" if *first_key == Type::Tsvector => return Ok(true),
            name if !["hash", "brin", "gist", "spgist"].contains(&name) => {
                return fail(SqlState::UNDEFINED_OBJECT, format!("access method \"{name}\" does not exist"));
            }
            _ if create.unique => "unique indexes",
            _ if is_sorted => "sort options",
            "hash" | "spgist" if create.columns.len() > 1 => "multicolumn indexes",
            "hash" | "brin" if !create.include.is_empty() => "included columns",
            _ => {
                let message = format!("{method} indexes are not supported, creating a btree index instead");
                self.send_notice(SqlState::SUCCESSFUL_COMPLETION, message);
                tuning.method = self.has_version_7().then(|| method.clone());
                return Ok(false);
            }
        };
        fail(SqlState::FEATURE_NOT_SUPPORTED, format!("access method \"{method}\" does not support {lacks}"))
    }

    pub(super) fn create_index(&mut self, create: &ast::CreateIndex) -> Result<&'static str> {
        let mut tuning = IndexTuning::default();
        self.set_index_parameters(&mut tuning, &storage_parameters(create)?)?;
        let Relation::Table(table) = self.require_relation(&create.table_name)? else {
            return Err(self.wrong_kind_error(&create.table_name, "table"));
        };
        // The table with a hidden column for each indexed expression.
        let mut widened = Table::clone(table);
        let columns = create
            .columns
            .iter()
            .map(|it| self.index_column_position(&mut widened, &it.column.expr))
            .collect::<Result<Vec<_>>>()?;
        let Some(first) = columns.first() else { return fail(SqlState::SYNTAX_ERROR, "an index needs a column") };
        let (is_inverted, mut forms) =
            (self.choose_method(create, &widened.columns[*first].ty, &mut tuning)?, Vec::new());
        for (column, &at) in create.columns.iter().zip(&columns) {
            let collation = self.key_collation(&column.column.expr, &widened.columns[at])?;
            if is_inverted {
                forms.push(self.inverted_column_options(create, column, &widened.columns[at].ty)?);
                continue;
            }
            // DESC and NULLS FIRST are only recorded. All indexes are stored ascending and can be scanned in either
            // direction.
            let options = &column.column.options;
            let descending = matches!(options.sort, Some(ast::OrderBySort::Desc));
            let class = match &column.operator_class {
                Some(_) if !matches!(create.using, None | Some(ast::IndexType::BTree | ast::IndexType::Hash)) => None,
                Some(class) => self.resolve_operator_class(class, &widened.columns[at].ty)?,
                None => None,
            };
            forms.push(IndexColumnOptions {
                class,
                descending,
                nulls_first: options.nulls_first.unwrap_or(descending),
                inverted: None,
                exclusion: None,
                collation,
            });
        }
        if forms.iter().all(|form| *form == IndexColumnOptions::default()) {
            forms.clear();
        }
        let included = self.include_column_positions(table, &create.include)?;
        self.check_key_types(&widened, &columns)?;
        let name = match &create.name {
            Some(given) => {
                let parts = name_parts(given)?;
                let Some(name) = parts.last().cloned() else {
                    return Err(SqlError::new(SqlState::SYNTAX_ERROR, "an index needs a name"));
                };
                rockpool_catalog::check_identifier_length(&name)?;
                if self.catalog.relation(&table.schema, &name).is_some() {
                    if create.if_not_exists {
                        self.notice_already_exists(&name);
                        return Ok("CREATE INDEX");
                    }
                    let message = format!("relation \"{name}\" already exists");
                    return Err(SqlError::new(SqlState::DUPLICATE_TABLE, message));
                }
                name
            }
            None => self.choose_constraint_name(&widened, None, &[&columns[..], &included].concat(), "idx")?,
        };
        let predicate = match &create.predicate {
            Some(predicate) => Some(self.bind_index_predicate(table, predicate)?),
            None => None,
        };
        let id = self.writer.allocate_oid();
        let (unique, primary, constraint) = (create.unique, false, false);
        let deferral = Deferral::Never;
        let index = Index {
            id,
            name,
            columns,
            unique,
            primary,
            constraint,
            predicate,
            forms,
            included,
            deferral,
            nulls_not_distinct: unique && create.nulls_distinct == Some(false),
            tuning,
        };
        self.add_index_to_tree(table, &create.table_name, |ddl, table| {
            for column in &widened.columns[table.columns.len()..] {
                table.columns.push(column.clone());
                ddl.fill_generated_column(table, table.columns.len() - 1)?;
            }
            table.indexes.push(index.clone());
            ddl.build_index(table, table.indexes.len() - 1)
        })?;
        Ok("CREATE INDEX")
    }

    /// Returns the position of an index's key column, which is added to the table if the key is an expression.
    pub(super) fn index_column_position(&self, table: &mut Table, key: &ast::Expr) -> Result<usize> {
        match key {
            ast::Expr::Nested(inner) | ast::Expr::Collate { expr: inner, .. } => {
                self.index_column_position(table, inner)
            }
            ast::Expr::Identifier(ident) => {
                let (name, place) =
                    (rockpool_parser::name::case_fold_ident(ident), self.source.char_position(ident.span.start));
                if rockpool_catalog::is_system_column(&name) && table.column_position(&name).is_none() {
                    return Err(SqlError::unsupported("an index on a system column").at(place));
                }
                table.column_position(&name).ok_or_else(|| {
                    SqlError::new(SqlState::UNDEFINED_COLUMN, format!("column \"{name}\" does not exist")).at(place)
                })
            }
            expr => self.add_indexed_expression(table, expr),
        }
    }

    /// Binds a partial index's predicate against the table's new definition.
    pub(super) fn bind_index_predicate(&self, table: &Table, given: &ast::Expr) -> Result<StoredExpr> {
        let bound = self.with_preview_binder(|binder| binder.bind_stored_expr(given, Some(table), &Type::Bool))?;
        if bound.has_subquery() {
            return fail(SqlState::FEATURE_NOT_SUPPORTED, "cannot use subquery in index predicate");
        }
        if !bound.is_immutable() {
            let message = "functions in index predicate must be marked IMMUTABLE";
            return Err(SqlError::new(SqlState::INVALID_OBJECT_DEFINITION, message));
        }
        self.store_expression(&bound)
    }

    /// Builds an index from the existing rows, deleting any previous entries first.
    pub(super) fn build_index(&mut self, table: &Table, at: usize) -> Result<()> {
        if table.indexes[at].is_exclusion() {
            super::exclusion::check_operators(table, &table.indexes[at])?;
            self.forbid_job();
        }
        if self.leaves_scan_to_job() {
            return Ok(());
        }
        let index = &table.indexes[at];
        self.delete_index_keys(table.id, index.id)?;
        let mut checks = RowChecks::for_table(table)?;
        checks.resolve_slots()?;
        let _owner = self.runtime.as_owner_for_maintenance(table);
        let predicate = checks.predicates[at].clone();
        let prefix = index_prefix(table.id, table.primary_index().id);
        let end = prefix_end(&prefix);
        let mut start = prefix.clone();
        loop {
            let store = self.writer.store();
            let batch: Vec<(Vec<u8>, Vec<u8>)> =
                store.scan(&start, &end, Direction::Forward)?.take(BACKFILL_BATCH_ROWS).collect::<Result<_, _>>()?;
            let Some((last, _)) = batch.last() else { return Ok(()) };
            start = last.clone();
            start.push(0);
            for (key, bytes) in &batch {
                self.runtime.count_row_and_check_cancel()?;
                let row = decode_stored_row(table, bytes)?;
                if let Some(predicate) = &predicate {
                    let ctx = Context::new(&*store, self.runtime);
                    if exec::eval_row(predicate, &row, &ctx)?.as_bool() != Some(true) {
                        continue;
                    }
                }
                let suffix = &key[prefix.len()..];
                if index.is_inverted() {
                    exec::write_terms(store, table, index, (None, Some(&row)), suffix, self.runtime)?;
                    continue;
                }
                if index.is_exclusion() {
                    exec::check_exclusion(table, index, &row, &Context::new(&*store, self.runtime))?;
                }
                let (entry, exclusive) = index_entry_key(table, index, &row, suffix)?;
                if exclusive && store.get(&entry)?.is_some() {
                    return Err(duplicate_key_error(table, index, &row, &Context::new(&*store, self.runtime)));
                }
                store.put(entry, suffix.to_vec())?;
                if index.unique && !exclusive && index.columns.iter().all(|&column| !row[column].is_null()) {
                    let ctx = Context::new(&*store, self.runtime);
                    if exec::count_entries_up_to_two(&exec::index_key_prefix(table, index, &row)?, &ctx)? > 1 {
                        return Err(duplicate_key_error(table, index, &row, &ctx));
                    }
                }
            }
        }
    }

    /// Validates an operator class for a column type. Returns `None` for the type's default class. All classes behave
    /// the same, because text already sorts bytewise, as the pattern classes require.
    pub(super) fn resolve_operator_class(&self, name: &ast::ObjectName, ty: &Type) -> Result<Option<String>> {
        let parts = name_parts(name)?;
        let [.., bare] = parts.as_slice() else {
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, "an operator class needs a name"));
        };
        let Some(class) = rockpool_plan::system::operator_class(bare) else {
            let message = format!("operator class \"{bare}\" does not exist for access method \"btree\"");
            return Err(SqlError::new(SqlState::UNDEFINED_OBJECT, message).at(self.name_position(name)));
        };
        match class.accepts_type(ty) {
            true => Ok((!class.is_default).then(|| bare.clone())),
            false => {
                let message = format!("operator class \"{bare}\" does not accept data type {}", ty.base());
                Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message))
            }
        }
    }

    /// Resolves an index name to its table and its position among the table's indexes.
    fn find_index(&self, name: &ast::ObjectName, if_exists: bool) -> Result<Option<(Table, usize)>> {
        let shown = name_parts(name)?.join(".");
        match self.find_relation(name)? {
            Some(Relation::Index(table, at)) => Ok(Some((table.as_ref().clone(), *at))),
            Some(_) => {
                let message = format!("\"{shown}\" is not an index");
                Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message).at(self.name_position(name)))
            }
            None if if_exists => {
                self.notice_does_not_exist("index", &shown);
                Ok(None)
            }
            None => {
                let message = format!("index \"{shown}\" does not exist");
                Err(SqlError::new(SqlState::UNDEFINED_OBJECT, message).at(self.name_position(name)))
            }
        }
    }

    pub(super) fn drop_index(&mut self, name: &ast::ObjectName, if_exists: bool, cascade: bool) -> Result<()> {
        let Some((mut table, at)) = self.find_index(name, if_exists)? else { return Ok(()) };
        let index = table.indexes[at].clone();
        self.check_index_not_inherited(&index)?;
        if index.constraint || at == 0 {
            let message = format!(
                "cannot drop index {0} because constraint {0} on table {1} requires it",
                index.name, table.name
            );
            return Err(SqlError::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message)
                .with_hint(format!("You can drop constraint {} on table {} instead.", index.name, table.name)));
        }
        self.release_index(&table, at, cascade)?;
        table.indexes.remove(at);
        super::generated::drop_unused_expressions(&mut table);
        self.discard_index(table.id, index.id)?;
        self.put_table_and_partitions(&table)
    }
}
