//! Binds row values and their fields. The type `record` does not tell what the fields are, so they are derived from
//! the expression that makes the record.

use std::borrow::Cow;
use std::sync::Arc;

use rockpool_parser::name::{case_fold_ident, name_parts};
use rockpool_plan::{ColumnId, Expr, Intrinsic, Plan, Position, SubqueryKind};
use rockpool_types::{Result, SqlError, SqlState, Type};
use sqlparser::ast;

use super::Binder;
use super::expr::{is_star, not};
use super::select::OUTPUT_COLUMNS_MAX;

/// The names and types of a record's fields.
pub(super) type Fields = Arc<[(String, Type)]>;

type ValuesRow = ast::Parens<Vec<ast::Expr>>;

impl Binder<'_> {
    /// Binds `ROW(a, b)` or `(a, b)`, in which `t.*` stands for the columns of `t`.
    pub(super) fn bind_row_constructor(&mut self, items: &[&ast::Expr]) -> Result<Expr> {
        let mut fields = Vec::new();
        for item in items {
            match self.bind_star(item)? {
                Some(expanded) => fields.extend(expanded.into_iter().map(|(_, field)| field)),
                None => fields.push(self.bind_defaulting_to_text(item)?),
            }
            if fields.len() > OUTPUT_COLUMNS_MAX.max(items.len()) {
                let message = format!("ROW expressions can have at most {OUTPUT_COLUMNS_MAX} entries");
                return Err(SqlError::new(SqlState::TOO_MANY_COLUMNS, message));
            }
        }
        Ok(Expr::Record(fields, None))
    }

    /// Expands a list item of the form `t.*` or `(row).*` into named values. Returns `None` for any other item.
    pub(super) fn bind_star(&mut self, item: &ast::Expr) -> Result<Option<Vec<(String, Expr)>>> {
        let row = match super::select::unnested(item) {
            ast::Expr::QualifiedWildcard(name, _) => {
                let columns = self.find_star_table(name)?.columns.iter();
                return columns
                    .map(|it| Ok((it.name.clone(), self.column_reference(it, None)?)))
                    .collect::<Result<_>>()
                    .map(Some);
            }
            ast::Expr::CompoundFieldAccess { root, access_chain } if is_star(item) => {
                self.bind_subscript(root, &access_chain[..access_chain.len() - 1], item)?
            }
            _ => return Ok(None),
        };
        match self.expand_record(&row)? {
            None if row.ty() == Type::Record => {
                Err(self.unsupported_error("selecting the fields of an anonymous record", item))
            }
            None => Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, format!("type {} is not composite", row.ty()))),
            fields => Ok(fields),
        }
    }

    /// Replaces each star in a list with placeholders for its values.
    fn expand_stars<'e>(&mut self, items: impl IntoIterator<Item = &'e ast::Expr>) -> Result<Vec<ast::Expr>> {
        let mut expanded = Vec::new();
        for item in items {
            let Some(fields) = self.bind_star(item)? else {
                expanded.push(item.clone());
                continue;
            };
            self.runtime.charge_memory_bytes(fields.len() * (size_of::<ast::Expr>() + size_of::<Expr>()))?;
            expanded.extend(fields.into_iter().map(|(_, field)| self.placeholder_for(field)));
        }
        Ok(expanded)
    }

    /// Expands the stars of a row constructor. Any other expression stays as it is.
    pub(super) fn without_stars<'e>(&mut self, row: &'e ast::Expr) -> Result<Cow<'e, ast::Expr>> {
        let row = match super::select::unnested(row) {
            _ if !has_starred_field(row) => return Ok(Cow::Borrowed(row)),
            ast::Expr::Function(call) => ast::Expr::Function(super::call::with_stars_as_rows(call).into_owned()),
            tuple => tuple.clone(),
        };
        let items = super::expr::row_items(&row).ok_or_else(|| self.unsupported_error("this form of ROW", &row))?;
        Ok(Cow::Owned(ast::Expr::Tuple(self.expand_stars(items)?)))
    }

    pub(super) fn expand_values<'v>(&mut self, rows: &'v [ValuesRow]) -> Result<Cow<'v, [ValuesRow]>> {
        let mut rows = Cow::Borrowed(rows);
        if rows.iter().flat_map(|row| &row.content).any(is_star) {
            for row in rows.to_mut() {
                row.content = self.expand_stars(&row.content)?;
            }
        }
        Ok(rows)
    }

    /// Returns the fields of a record, or of the records in an array, if they are known before execution.
    pub(super) fn fields_of(&self, expr: &Expr) -> Option<Fields> {
        let ty = expr.ty();
        if let Some(fields) = ty.fields() {
            return Some(fields.names().iter().cloned().zip(fields.types().iter().cloned()).collect());
        }
        match expr {
            Expr::Record(fields, names) => {
                let name = |at: usize| names.as_ref().map_or_else(|| format!("f{}", at + 1), |names| names[at].clone());
                Some(fields.iter().enumerate().map(|(at, field)| (name(at), field.ty())).collect())
            }
            Expr::Param(number, _) => self.variables()?.shapes.get(*number)?.fields.clone(),
            Expr::Call { function, .. } if function.routine().is_some() => {
                super::table_function::output_fields(function)
            }
            Expr::Column { id, .. } => self.record_fields.get(id).cloned(),
            _ if expr.ty() != Type::Record && expr.ty().element() != Some(&Type::Record) => None,
            Expr::Subscript { array, .. } => self.fields_of(array),
            Expr::Subquery(subquery) => self.record_fields.get(subquery.plan.output_columns().first()?).cloned(),
            Expr::Case { branches, otherwise, .. } => {
                self.common_fields(branches.iter().map(|(_, then)| then).chain([otherwise.as_ref()]))
            }
            Expr::Coalesce(list, _) | Expr::Array(list, _) => self.common_fields(list.iter()),
            _ => None,
        }
    }

    /// Returns the fields that all of these records have, leaving out NULL literals.
    pub(super) fn common_fields<'e>(&self, records: impl Iterator<Item = &'e Expr>) -> Option<Fields> {
        let mut each =
            records.filter(|record| !matches!(record, Expr::Constant(..))).map(|record| self.fields_of(record));
        let first = each.next()??;
        each.all(|other| other.is_some_and(|other| other.iter().map(|(_, ty)| ty).eq(first.iter().map(|(_, ty)| ty))))
            .then_some(first)
    }

    pub(super) fn remember_fields(&mut self, column: ColumnId, fields: Option<Fields>) {
        self.record_fields.extend(fields.map(|fields| (column, fields)));
    }

    /// Binds a field selection, `(t).a`.
    pub(super) fn bind_field(&mut self, row: Expr, field: &ast::Expr, whole: &ast::Expr) -> Result<Expr> {
        let ast::Expr::Identifier(field) = field else {
            return Err(self.unsupported_error("this kind of field", whole));
        };
        let (name, pos, ty) = (case_fold_ident(field), self.ident_position(field), row.ty());
        if ty != Type::Record && ty.fields().is_none() {
            let message = format!("column notation .{name} applied to type {ty}, which is not a composite type");
            return self.bind_field_as_call(row, field, SqlError::new(SqlState::WRONG_OBJECT_TYPE, message).at(pos));
        }
        let Some(fields) = self.fields_of(&row) else {
            return Err(SqlError::unsupported("selecting a field of an anonymous record").at(pos));
        };
        self.note_type_use(&ty, Some(&name));
        // The whole row in a body does not have the aliases of its columns.
        if let Some(column) =
            self.table_of_row(&row, &ty).and_then(|table| table.columns.iter().find(|it| it.name == name))
        {
            return self.column_reference(column, pos);
        }
        let is_known = self.type_source(&ty).is_none_or(|source| source.columns.iter().any(|it| it.1 == name));
        match fields.iter().position(|(other, _)| is_known && *other == name) {
            Some(at) => Ok(select_field(&row, at, &fields)),
            None => {
                let message = format!("column \"{name}\" not found in data type {ty}");
                self.bind_field_as_call(row, field, SqlError::new(SqlState::UNDEFINED_COLUMN, message).at(pos))
            }
        }
    }

    /// Returns each field of a record with its name, or `None` if they are unknown.
    pub(super) fn expand_record(&self, row: &Expr) -> Result<Option<Vec<(String, Expr)>>> {
        let Some(fields) = self.fields_of(row).filter(|_| row.ty().element().is_none()) else { return Ok(None) };
        let field = |(at, (name, _)): (usize, &(String, Type))| {
            let field = select_field(row, at, &fields);
            self.charge_expr_memory(&field).map(|()| (name.clone(), field))
        };
        self.note_type_use(&row.ty(), None);
        let known = self.known_field_count(&row.ty()).unwrap_or(fields.len());
        fields.iter().take(known).enumerate().map(field).collect::<Result<_>>().map(Some)
    }

    /// A row IS NOT NULL only if no field is NULL, so this is not the negation of IS NULL.
    pub(super) fn bind_is_not_null(&mut self, ast: &ast::Expr) -> Result<Expr> {
        let value = self.bind_defaulting_to_text(ast)?;
        Ok(match self.expand_record(&value)? {
            Some(fields) if fields.is_empty() && value.ty() != Type::Record => is_not_null(value),
            Some(fields) => Expr::And(fields.into_iter().map(|(_, field)| is_not_null(field)).collect()),
            // Compared field by field, a row equals itself only if it has no NULL.
            None if value.ty() == Type::Record && !value.is_volatile() => {
                self.charge_expr_memory(&value)?;
                Expr::IsTruth(Box::new(super::composite::compare_by_field("=", value.clone(), value)?), true)
            }
            None => not(Expr::IsNull(Box::new(value))),
        })
    }

    /// Checks that two records have the same field types, since their fields are compared without casts.
    pub(super) fn check_record_types_match(&self, left: &Expr, right: &Expr) -> Result<()> {
        let (Some(lefts), Some(rights)) = (self.fields_of(left), self.fields_of(right)) else { return Ok(()) };
        if lefts.len() != rights.len() {
            let message = "cannot compare record types with different numbers of columns";
            return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message));
        }
        match lefts.iter().zip(rights.iter()).find(|((_, left), (_, right))| !left.same_base(right)) {
            None => Ok(()),
            Some(((_, left), (_, right))) => {
                let message = format!("cannot compare dissimilar column types {left} and {right}");
                Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message))
            }
        }
    }

    /// Binds the value of `SET (a, b) = (SELECT ...)`, as one expression for each column.
    pub(super) fn bind_subquery_fields(&mut self, query: &ast::Query, position: Position) -> Result<Vec<Expr>> {
        let query = self.bind_expression_subquery(query)?;
        if query.plan.is_volatile() && query.columns.len() > 1 {
            return Err(SqlError::unsupported("a volatile subquery in a multiple assignment").at(position.get()));
        }
        let mut fields = Vec::new();
        for column in &query.columns {
            let columns = vec![(column.id, Expr::column(column.id, column.ty.clone()))];
            let plan = Plan::Project { input: Box::new(query.plan.clone()), columns };
            let field = self.subquery_expr(SubqueryKind::Scalar, plan, column.ty.clone(), position);
            self.charge_expr_memory(&field)?;
            fields.push(field);
        }
        Ok(fields)
    }
}

/// Returns true for a row constructor with an item such as `t.*`.
pub(super) fn has_starred_field(row: &ast::Expr) -> bool {
    let is_starred = |arg: &ast::FunctionArg| match arg {
        ast::FunctionArg::Unnamed(ast::FunctionArgExpr::Expr(item)) => is_star(item),
        other => matches!(other, ast::FunctionArg::Unnamed(ast::FunctionArgExpr::QualifiedWildcard(_))),
    };
    match super::select::unnested(row) {
        ast::Expr::Tuple(items) => items.iter().any(is_star),
        ast::Expr::Function(ast::Function { name, args: ast::FunctionArguments::List(list), .. }) => {
            list.args.iter().any(is_starred) && name_parts(name).is_ok_and(|parts| parts == ["row"])
        }
        _ => false,
    }
}

fn select_field(row: &Expr, at: usize, fields: &Fields) -> Expr {
    match row {
        Expr::Record(values, _) => values[at].clone(),
        Expr::Coalesce(list, _) if list.len() == 1 => select_field(&list[0], at, fields),
        _ => Expr::intrinsic(Intrinsic::Field(at), vec![row.clone()], fields[at].1.clone()),
    }
}

/// Tests the value itself. Unlike IS NOT NULL, this does not look into the fields of a row.
pub(super) fn is_not_null(value: Expr) -> Expr {
    match value.ty() {
        ty if ty == Type::Record || ty.fields().is_some() => not(Expr::Same(Box::new(value), Box::new(Expr::null(ty)))),
        _ => not(Expr::IsNull(Box::new(value))),
    }
}
