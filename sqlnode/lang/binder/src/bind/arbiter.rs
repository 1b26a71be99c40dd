//! Matches the target of ON CONFLICT with the keys of indexes.

use rockpool_catalog::{Index, Table};
use rockpool_parser::name::{case_fold_ident, name_parts};
use rockpool_plan::{ColumnId, Expr, decode_stored_expr};
use rockpool_types::{Result, SqlError, SqlState};
use sqlparser::ast;

use super::Binder;
use super::target::Target;

/// A column or expression that an index must have.
pub(super) struct ArbiterKey {
    expr: Expr,
    /// The operator class, if one is named that is not a default.
    class: Option<String>,
}

fn column_expr(table: &Table, at: usize) -> Expr {
    Expr::column(ColumnId::at_position(at), table.columns[at].ty.clone())
}

/// Returns true if an index has exactly the wanted keys, in any order.
pub(super) fn has_keys(table: &Table, index: &Index, wanted: &[ArbiterKey]) -> Result<bool> {
    let key = |at: &usize| match table.columns[*at].indexed_expression() {
        Some(stored) => decode_stored_expr(stored, Some(table)),
        None => Ok(column_expr(table, *at)),
    };
    let keys = index.columns.iter().map(key).collect::<Result<Vec<_>>>()?;
    let matches = |at: usize, wanted: &ArbiterKey| {
        let has_class = wanted.class.is_none() || index.forms.get(at).is_some_and(|form| form.class == wanted.class);
        has_class && keys[at].is_structurally_equal(&wanted.expr)
    };
    Ok((0..keys.len()).all(|at| wanted.iter().any(|key| matches(at, key)))
        && wanted.iter().all(|key| (0..keys.len()).any(|at| matches(at, key))))
}

fn special_class(name: &ast::ObjectName) -> Result<Option<String>> {
    let name = name_parts(name)?.pop().unwrap_or_default();
    match rockpool_plan::system::operator_class(&name) {
        Some(class) => Ok((!class.is_default).then_some(name)),
        None => Err(SqlError::new(SqlState::UNDEFINED_OBJECT, format!("operator class \"{name}\" does not exist"))),
    }
}

impl Binder<'_> {
    pub(super) fn bind_arbiter_keys(&mut self, names: &[ast::Ident], target: &Target) -> Result<Vec<ArbiterKey>> {
        let source = self.source.clone();
        let Some(elements) = names.first().and_then(|first| source.extracted_clauses().conflict_target(first)) else {
            let column = |name: &ast::Ident| {
                self.note_target_column(Some(name), target);
                let at =
                    target.position(&case_fold_ident(name)).map_err(|error| error.at(self.ident_position(name)))?;
                Ok(ArbiterKey { expr: column_expr(target.table(), at), class: None })
            };
            return names.iter().map(column).collect();
        };
        if target.is_view {
            return Err(SqlError::unsupported("ON CONFLICT over an expression of a view"));
        }
        let (mut keys, table) = (Vec::new(), self.table_as_written(target));
        for (expr, class) in elements {
            let class = class.as_ref().map_or(Ok(None), special_class)?;
            keys.push(ArbiterKey { expr: self.bind_key_expr(expr, &table)?.uncollated().clone(), class });
        }
        Ok(keys)
    }
}
