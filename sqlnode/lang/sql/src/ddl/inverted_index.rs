//! Checks the definition of an inverted (GIN) index.

use rockpool_catalog::{INVERTED_CLASSES, IndexColumnOptions, Table};
use rockpool_parser::name::name_parts;
use rockpool_types::{Result, SqlError, SqlState, Type};
use sqlparser::ast;

use super::Ddl;

/// Returns the options of a key column, given its type and the operator class that it names.
fn options_for(ty: &Type, class: Option<&str>) -> Result<IndexColumnOptions> {
    let found = INVERTED_CLASSES
        .iter()
        .find(|info| class.map_or(info.is_default() && info.accepts_type(ty), |name| info.name == name));
    let info = found.ok_or_else(|| {
        let problem = match class {
            Some(name) => format!("operator class \"{name}\" does not exist"),
            None => format!("data type {ty} has no default operator class"),
        };
        SqlError::new(SqlState::UNDEFINED_OBJECT, format!("{problem} for access method \"gin\""))
    })?;
    if !info.accepts_type(ty) {
        let message = format!("operator class \"{}\" does not accept data type {}", info.name, ty.base());
        return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message));
    }
    let class = (!info.is_default()).then(|| info.name.to_owned());
    Ok(IndexColumnOptions { class, inverted: Some(info.class), ..IndexColumnOptions::default() })
}

/// Chooses an inverted index's operator classes again, after a column's type has changed.
pub(super) fn adapt_operator_classes(table: &mut Table, at: usize) -> Result<()> {
    let index = &mut table.indexes[at];
    for (form, &column) in index.forms.iter_mut().zip(&index.columns).filter(|(form, _)| form.inverted.is_some()) {
        *form = options_for(&table.columns[column].ty, form.class.as_deref())?;
    }
    Ok(())
}

impl Ddl<'_> {
    pub(super) fn inverted_column_options(
        &self,
        create: &ast::CreateIndex,
        column: &ast::IndexColumn,
        ty: &Type,
    ) -> Result<IndexColumnOptions> {
        let (is_gist, order) = (matches!(create.using, Some(ast::IndexType::GiST)), &column.column.options);
        let refused = [
            (is_gist && *ty != Type::Tsvector, "a GiST index on a type other than tsvector"),
            (create.unique, "a unique GIN index"),
            (!create.include.is_empty(), "INCLUDE in a GIN index"),
            (order.sort.is_some() || order.nulls_first.is_some(), "a sort order in a GIN index"),
        ];
        if let Some((_, what)) = refused.iter().find(|(present, _)| *present) {
            return Err(SqlError::unsupported(what));
        }
        if is_gist {
            self.send_notice(
                SqlState::SUCCESSFUL_COMPLETION,
                "GiST indexes are not supported, creating a GIN index instead",
            );
        }
        let class = column.operator_class.as_ref().map(name_parts).transpose()?.and_then(|mut parts| parts.pop());
        options_for(ty, class.as_deref())
    }
}
