//! Executes the LIKE clause of CREATE TABLE.

use std::collections::BTreeSet;
use std::sync::Arc;

use rockpool_catalog::{CONSTRAINT_COMMENT_COLUMN, Check, Index, Relation, Sequence, Table, TableColumn};
use rockpool_parser::LIKE_MARKER;
use rockpool_types::{Result, SqlError, SqlState};
use sqlparser::ast::{self, SequenceOptions};

use super::Ddl;
use super::table::check_new_column;

const OPTIONS: [&str; 9] =
    ["comments", "compression", "constraints", "defaults", "generated", "identity", "indexes", "statistics", "storage"];

/// A table that another one copies, with the options that are included.
pub(super) struct Model {
    table: Arc<Table>,
    included: BTreeSet<&'static str>,
}

/// Returns the name of the table that a column definition copies, if it stands for a LIKE clause.
pub(super) fn like_source(def: &ast::ColumnDef) -> Option<&ast::ObjectName> {
    match &def.data_type {
        ast::DataType::Custom(name, _) if def.name.value.starts_with(LIKE_MARKER) => Some(name),
        _ => None,
    }
}

fn included_options(def: &ast::ColumnDef) -> Result<BTreeSet<&'static str>> {
    let mut included = BTreeSet::new();
    for option in def.name.value.split(' ').skip(1) {
        let name = option.trim_start_matches(['+', '-']);
        let named: Vec<&str> = OPTIONS.into_iter().filter(|known| name == "all" || name == *known).collect();
        match option.starts_with('+') {
            _ if named.is_empty() => {
                return Err(SqlError::new(SqlState::SYNTAX_ERROR, format!("syntax error at or near \"{name}\"")));
            }
            true => included.extend(named),
            false => included.retain(|known| !named.contains(known)),
        }
    }
    Ok(included)
}

fn options_of(sequence: &Sequence) -> [SequenceOptions; 6] {
    let number = |value: i64| ast::Expr::value(ast::Value::Number(value.to_string(), false));
    [
        SequenceOptions::IncrementBy(number(sequence.increment), true),
        SequenceOptions::MinValue(Some(number(sequence.min))),
        SequenceOptions::MaxValue(Some(number(sequence.max))),
        SequenceOptions::StartWith(number(sequence.start), true),
        SequenceOptions::Cache(number(sequence.cache)),
        SequenceOptions::Cycle(!sequence.cycle),
    ]
}

impl Ddl<'_> {
    /// Copies the columns of the table that a LIKE clause names. Returns `None` for an ordinary column definition.
    pub(super) fn add_like_columns(&mut self, table: &mut Table, def: &ast::ColumnDef) -> Result<Option<Model>> {
        let Some(name) = like_source(def) else { return Ok(None) };
        let (Relation::Table(source) | Relation::View(source)) = self.require_relation(name)? else {
            return Err(self.wrong_kind_error(name, "table"));
        };
        self.require_on_table(source, &[], rockpool_types::Privileges::SELECT)?;
        let model = Model { table: Arc::clone(source), included: included_options(def)? };
        for (from, original) in source.visible_columns() {
            check_new_column(table, &original.name)?;
            let at = table.columns.len();
            let mut column = TableColumn {
                not_null: original.not_null,
                collation: original.collation,
                ..TableColumn::new(original.name.clone(), original.ty.clone())
            };
            match self.identity_sequence(source, from) {
                Some(sequence) if model.included.contains("identity") => {
                    column.default =
                        Some(self.create_owned_sequence(table, &column, at, None, &options_of(&sequence))?);
                    column.identity = original.identity;
                }
                None if model.included.contains("defaults") => column.default = original.default.clone(),
                _ => {}
            }
            table.columns.push(column);
            self.copy_comment(&model, (source.id, from as u32 + 1), (table.id, at as u32 + 1))?;
        }
        Ok(Some(model))
    }

    /// Copies a model's generation expressions, checks and indexes, once the table has all its columns.
    pub(super) fn add_like_constraints(&mut self, table: &mut Table, model: &Model) -> Result<()> {
        let source = &model.table;
        for (_, column) in source.visible_columns().filter(|_| model.included.contains("generated")) {
            if let Some(stored) = &column.generated {
                let at = table.column_or_error(&column.name)?;
                self.set_generation_expression(table, at, &self.reparse(stored, source)?)?;
            }
        }
        for check in source.checks.iter().filter(|_| model.included.contains("constraints")) {
            let condition = self.bind_check_condition(table, &self.reparse(&check.condition, source)?)?;
            let name = self.choose_constraint_name(table, Some(check.name.clone()), &[], "check")?;
            let id = self.writer.allocate_oid();
            table.checks.push(Check { id, name, condition, valid: true });
            self.copy_comment(model, (check.id, CONSTRAINT_COMMENT_COLUMN), (id, CONSTRAINT_COMMENT_COLUMN))?;
        }
        let indexes = source.indexes.iter().skip(usize::from(!source.has_primary_key()));
        indexes
            .filter(|_| model.included.contains("indexes"))
            .try_for_each(|index| self.copy_index(table, model, index))
    }

    fn copy_index(&mut self, table: &mut Table, model: &Model, index: &Index) -> Result<()> {
        let source = &model.table;
        let positions = |table: &mut Table, list: &[usize]| -> Result<Vec<usize>> {
            let position = |&at: &usize| match source.columns[at].indexed_expression() {
                Some(stored) => self.add_indexed_expression(table, &self.reparse(stored, source)?),
                None => table.column_or_error(&source.columns[at].name),
            };
            list.iter().map(position).collect()
        };
        let (columns, included) = (positions(table, &index.columns)?, positions(table, &index.included)?);
        if index.primary {
            self.add_primary_key(table, None, columns)?;
            table.indexes[0].included = included;
            return self.copy_comment(model, (index.id, 0), (table.indexes[0].id, 0));
        }
        let name = self.choose_constraint_name(table, None, &columns, if index.constraint { "key" } else { "idx" })?;
        let rebound = index.predicate.as_ref().map(|it| self.bind_index_predicate(table, &self.reparse(it, source)?));
        let (predicate, id) = (rebound.transpose()?, self.writer.allocate_oid());
        table.indexes.push(Index { id, name, columns, included, predicate, ..index.clone() });
        self.copy_comment(model, (index.id, 0), (id, 0))
    }

    fn copy_comment(&mut self, model: &Model, from: (u32, u32), to: (u32, u32)) -> Result<()> {
        match self.catalog.comment(from.0, from.1).filter(|_| model.included.contains("comments")) {
            Some(text) => self.writer.put_comment(to.0, to.1, Some(text)),
            None => Ok(()),
        }
    }
}
