//! Executes the LIKE clause of CREATE TABLE.

use std::collections::BTreeSet;
use std::sync::Arc;

use rockpool_catalog::{CONSTRAINT_COMMENT_COLUMN, Relation, Sequence, Table, TableColumn};
use rockpool_parser::LIKE_MARKER;
use rockpool_types::{Result, SqlError, SqlState};
use sqlparser::ast::{self, SequenceOptions};

use super::Ddl;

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
        let source = &self.find_model(name)?;
        let model = Model { table: Arc::clone(source), included: included_options(def)? };
        for (from, original) in source.visible_columns() {
            let at = Self::place_for_column(table, &original.name)?;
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
            self.put_column(table, at, column)?;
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
            let condition = self.reparse(&check.condition, source)?;
            let id = self.add_check_constraint(table, Some(check.name.clone()), &condition, check.no_inherit)?;
            self.copy_comment(model, (check.id, CONSTRAINT_COMMENT_COLUMN), (id, CONSTRAINT_COMMENT_COLUMN))?;
        }
        for index in source.declared_indexes().iter().filter(|_| model.included.contains("indexes")) {
            let at = self.copy_index(source, index, table)?;
            self.copy_comment(model, (index.id, 0), (table.indexes[at].id, 0))?;
        }
        Ok(())
    }

    /// Returns the relation that LIKE names. A composite type or a system table is given as a table with its columns.
    fn find_model(&mut self, name: &ast::ObjectName) -> Result<Arc<Table>> {
        let parts = rockpool_parser::name::name_parts(name)?;
        let columns =
            match (self.find_relation(name)?, self.find_composite_type(&parts), super::find_system_table(&parts)) {
                (Some(Relation::Table(source) | Relation::View(source)), ..) => {
                    return self
                        .require_on_table(source, &[], rockpool_types::Privileges::SELECT)
                        .map(|()| Arc::clone(source));
                }
                (Some(_), ..) => return Err(self.wrong_kind_error(name, "table")),
                (_, Some(entry), _) => entry.attributes().unwrap_or_default().to_vec(),
                (.., Some(system)) => {
                    system.columns.iter().map(|(name, ty)| TableColumn::new(name.to_string(), ty.clone())).collect()
                }
                _ => return Err(self.missing_relation_error(name, "relation")),
            };
        columns.iter().try_for_each(|column| super::table::check_column_type(&column.ty))?;
        Ok(Arc::new(Table { columns, ..self.new_table(String::new(), parts.join(".")) }))
    }

    fn copy_comment(&mut self, model: &Model, from: (u32, u32), to: (u32, u32)) -> Result<()> {
        match self.catalog.comment(from.0, from.1).filter(|_| model.included.contains("comments")) {
            Some(text) => self.writer.put_comment(to.0, to.1, Some(text)),
            None => Ok(()),
        }
    }
}
