//! Chooses the names of constraints, indexes and sequences as PostgreSQL does, since migrations refer to them.

use rockpool_catalog::{NAME_BYTES_MAX, Relation, Table, TableColumn, check_identifier_length, truncate_name};
use rockpool_types::{Result, SqlState};
use sqlparser::ast;

use super::{Ddl, fail};

/// Returns the first free name of `owner_columns_label`, `owner_columns_label1`, ... The longer of the first two parts is
/// shortened until the name fits.
pub(super) fn default_name(owner: &str, columns: &str, label: &str, is_taken: impl Fn(&str) -> bool) -> String {
    let candidate = |label: String| {
        rockpool_budget::checkpoint();
        let room = NAME_BYTES_MAX - label.len() - 1 - usize::from(!columns.is_empty());
        let second = columns.len().min(room.saturating_sub(owner.len()).max(room / 2));
        let parts = [truncate_name(owner, room - second), truncate_name(columns, second), &label];
        parts.into_iter().filter(|part| !part.is_empty()).collect::<Vec<_>>().join("_")
    };
    numbered(label).map(candidate).find(|name| !is_taken(name)).unwrap_or_default()
}

fn numbered(word: &str) -> impl Iterator<Item = String> {
    [word.to_owned()].into_iter().chain((1..u32::MAX).map(move |number| format!("{word}{number}")))
}

fn expression_name(mut expr: &ast::Expr) -> Option<String> {
    while let ast::Expr::Nested(inner) | ast::Expr::Cast { expr: inner, .. } = expr {
        expr = inner;
    }
    match expr {
        ast::Expr::Identifier(name) => Some(rockpool_parser::name::case_fold_ident(name)),
        ast::Expr::Function(function) => rockpool_parser::name::name_parts(&function.name).ok()?.pop(),
        ast::Expr::Case { .. } => Some("case".to_owned()),
        ast::Expr::Substring { shorthand, .. } => Some(if *shorthand { "substr" } else { "substring" }.to_owned()),
        ast::Expr::Floor { .. } => Some("floor".to_owned()),
        ast::Expr::Ceil { .. } => Some("ceil".to_owned()),
        _ => None,
    }
}

/// Returns a column's part in a default name. The name of a hidden column is the text of its expression.
fn name_part(column: &TableColumn) -> String {
    match column.hidden {
        true => rockpool_parser::parse_expression(&column.name)
            .ok()
            .and_then(|it| expression_name(&it))
            .unwrap_or_else(|| "expr".to_owned()),
        false => column.name.clone(),
    }
}

pub(super) fn has_constraint(table: &Table, name: &str) -> bool {
    table.indexes.iter().any(|index| index.constraint && index.name == name)
        || table.foreign_keys.iter().any(|key| key.name == name)
        || table.checks.iter().any(|check| check.name == name)
}

impl Ddl<'_> {
    /// Returns true if a relation in a table's schema has this name, given the statement's changes so far.
    pub(super) fn is_relation_name(&self, table: &Table, name: &str) -> bool {
        let stored = self.catalog.relation(&table.schema, name);
        let indexes = table.declared_indexes().iter().map(|index| &index.name);
        let sequences = self.created_sequences.iter().map(|sequence| &sequence.name);
        stored.is_some_and(|found| !matches!(found, Relation::Index(of, _) if of.id == table.id))
            || indexes.chain(sequences).chain(&self.claimed_names).chain([&table.name]).any(|taken| taken == name)
    }

    /// Returns the given name after checking that it is free, or a default one. `label` tells the kind of object.
    pub(super) fn choose_constraint_name(
        &self,
        table: &Table,
        given: Option<String>,
        columns: &[usize],
        label: &str,
    ) -> Result<String> {
        let is_relation = |name: &str| !matches!(label, "check" | "fkey") && self.is_relation_name(table, name);
        if let Some(name) = given {
            check_identifier_length(&name)?;
            return match () {
                () if is_relation(&name) => {
                    fail(SqlState::DUPLICATE_TABLE, format!("relation \"{name}\" already exists"))
                }
                () if has_constraint(table, &name) => fail(
                    SqlState::DUPLICATE_OBJECT,
                    format!("constraint \"{name}\" for relation \"{}\" already exists", table.name),
                ),
                () => Ok(name),
            };
        }
        let mut parts: Vec<String> = Vec::new();
        for at in columns.iter().take(NAME_BYTES_MAX) {
            let part = numbered(&name_part(&table.columns[*at])).find(|part| !parts.contains(part));
            parts.extend(part);
        }
        let others = || self.catalog.tables().filter(|other| other.schema == table.schema && other.id != table.id);
        let is_taken = |name: &str| {
            is_relation(name) || has_constraint(table, name) || others().any(|other| has_constraint(other, name))
        };
        Ok(default_name(&table.name, &parts.join("_"), label, is_taken))
    }
}
