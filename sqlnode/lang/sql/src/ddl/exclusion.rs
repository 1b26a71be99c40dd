//! Defines exclusion constraints.

use rockpool_catalog::{Deferral, Index, IndexColumnOptions, Table};
use rockpool_parser::name::case_fold_ident;
use rockpool_types::func::resolve_operator;
use rockpool_types::{Result, SqlError, SqlState, Type};
use sqlparser::ast::{self, ExcludeConstraintOperator};

use super::constraint::deferral_from_ast;
use super::{Ddl, fail};

/// The order of two rows must not matter, so only commutative operators are allowed.
const OPERATORS: [&str; 4] = ["=", "<>", "&&", "-|-"];

fn operator_name(given: &ExcludeConstraintOperator, method: &str, ty: &Type) -> Result<String> {
    let name = match given {
        ExcludeConstraintOperator::Token(name) => name.as_str(),
        ExcludeConstraintOperator::PGOperator(parts) => parts.last().map_or("", String::as_str),
    };
    resolve_operator(name, Some(ty), ty)?;
    let allowed = match method {
        "btree" | "hash" => &OPERATORS[..1],
        "gist" | "spgist" => &OPERATORS[..],
        _ => return Err(SqlError::unsupported(format!("an exclusion constraint using {method}"))),
    };
    if !allowed.contains(&name) {
        return fail(
            SqlState::WRONG_OBJECT_TYPE,
            format!("an exclusion constraint using {method} cannot have operator {name}"),
        );
    }
    Ok(name.to_owned())
}

/// Checks that the operators of an index, if it has any, exist for the present types of its columns.
pub(super) fn check_operators(table: &Table, index: &Index) -> Result<()> {
    let types = index.columns.iter().map(|at| table.columns[*at].ty.without_domain());
    types
        .zip(index.forms.iter().filter_map(|form| form.exclusion.as_deref()))
        .try_for_each(|(ty, name)| resolve_operator(name, Some(ty), ty).map(drop))
}

impl Ddl<'_> {
    pub(super) fn add_exclusion_constraint(&mut self, table: &mut Table, given: &ast::ExcludeConstraint) -> Result<()> {
        if deferral_from_ast(&given.characteristics)? != Deferral::Never {
            return Err(SqlError::unsupported("a deferrable exclusion constraint"));
        }
        let method = given.index_method.as_ref().map_or_else(|| "btree".to_owned(), case_fold_ident);
        let predicate = given.where_clause.as_ref().map(|it| self.bind_index_predicate(table, it)).transpose()?;
        let mut index = Index {
            constraint: true,
            predicate,
            included: self.include_column_positions(table, &given.include)?,
            ..Index::default()
        };
        for element in &given.elements {
            let at = self.index_column_position(table, &element.column.column.expr)?;
            if table.columns[at].hidden {
                self.fill_generated_column(table, at)?;
            }
            let operator = operator_name(&element.operator, &method, table.columns[at].ty.without_domain())?;
            index.columns.push(at);
            index.forms.push(IndexColumnOptions { exclusion: Some(operator), ..IndexColumnOptions::default() });
        }
        index.tuning.method = Some(method);
        self.add_index(table, given.name.as_ref().map(case_fold_ident), index).map(drop)
    }
}
