//! Binds the names of user-defined types, and the casts to domains and composite types.
//!
//! A cast to a type that has a domain in it checks the constraints, so such a cast is never left out or folded.

use std::sync::Arc;

use rockpool_catalog::ViewSource;
use rockpool_parser::name::{array_element, written_type_name};
use rockpool_plan::{Expr, Intrinsic, Plan, Position};
use rockpool_types::{CastContext, Result, SqlError, SqlState, Type, Value, check_record_cast};
use sqlparser::ast::{self, DataType};

use super::expr::row_fields;
use super::types::bind_type;
use super::{Binder, Scope, ScopeColumn, ScopeTable};

pub(super) fn cast_to(expr: Expr, to: &Type, context: CastContext) -> Expr {
    Expr::Cast { expr: Box::new(expr), to: to.clone(), context, position: Position::default() }
}

/// Gives a value of a domain the type that the domain is based on.
pub(super) fn without_domain(expr: Expr) -> Expr {
    let ty = expr.ty();
    if ty.is_domain() { cast_to(expr, ty.without_domain(), CastContext::Implicit) } else { expr }
}

/// Checks the domains in a function's result, if the function builds that from JSON.
pub(super) fn check_result_of(function: &str, result: Expr) -> Expr {
    let ty = result.ty();
    let is_unchecked = ty.has_domain() && (function == "_json_field" || function.contains("_populate_record"));
    if is_unchecked { cast_to(result, &ty, CastContext::Implicit) } else { result }
}

impl Binder<'_> {
    /// Resolves a parsed type name. Built-in types come first.
    pub fn bind_type(&mut self, written: &DataType) -> Result<Type> {
        let unknown = match bind_type(written) {
            Ok(ty) => return Ok(ty),
            Err(error) => error,
        };
        if let Some(element) = array_element(written) {
            return self.bind_type(element).map(Type::array_of);
        }
        let parts = written_type_name(written);
        let ty = match self.view_source(&ViewSource::type_name(&parts)) {
            Some(source) => self.catalog.type_by_oid(source.id),
            None => self.catalog.resolve_type(&parts, &self.search_path()),
        };
        let ty = ty.ok_or(unknown)?;
        if matches!(written, DataType::Custom(_, modifiers) if !modifiers.is_empty()) {
            return Err(SqlError::new(
                SqlState::SYNTAX_ERROR,
                format!("type modifier is not allowed for type \"{ty}\""),
            ));
        }
        self.names_user_type = true;
        ty.user_defined().into_iter().for_each(|named| self.require_schema_usage(&named.schema));
        if ty.user_defined().is_some_and(|it| self.catalog.table_by_id(it.oid).is_some()) {
            self.runtime.mark_catalog_dependency();
        }
        self.add_view_source(ViewSource::of_type(&parts, &ty), None);
        Ok(ty)
    }

    /// Returns how many fields of a composite type the text being bound knows. A view knows none that came after it.
    pub(super) fn known_field_count(&self, ty: &Type) -> Option<usize> {
        let fields = ty.fields()?;
        Some(self.type_source(ty).map_or(fields.types().len(), |source| source.columns.len()))
    }

    pub(super) fn type_source(&self, ty: &Type) -> Option<&ViewSource> {
        self.views.pinned()?.type_sources().find(|source| source.id == ty.without_domain().oid())
    }

    /// Casts NULL or an untyped literal to a type that has a domain in it.
    pub(super) fn coerce_literal_to_domain(
        &mut self,
        literal: Expr,
        to: &Type,
        how: CastContext,
        position: Position,
    ) -> Result<Expr> {
        let value = if to.is_domain() { self.coerce(literal, to.without_domain(), how, position)? } else { literal };
        Ok(cast_to(value, to, how))
    }

    /// Binds a row constructor that is about to be cast to a composite type. Its literals and parameters stay untyped.
    pub(super) fn bind_row_for(&mut self, ast: &ast::Expr, ty: Option<&Type>) -> Option<Result<Expr>> {
        let (types, items) = (ty?.fields()?.types(), row_fields(ast)?);
        let fields = items.iter().enumerate().map(|(at, item)| self.bind_with_type_hint(item, types.get(at)));
        Some(fields.collect::<Result<_>>().map(|fields| Expr::Record(fields, None)))
    }

    pub(super) fn coerce_row(
        &mut self,
        mut values: Vec<Expr>,
        to: &Type,
        how: CastContext,
        position: Position,
    ) -> Result<Expr> {
        let types = to.fields().map_or(&[][..], |fields| fields.types());
        if Some(values.len()) == self.known_field_count(to) {
            values.resize(types.len(), Expr::null(Type::Unknown));
        }
        for value in &mut values {
            // A literal has become text if the row was bound before its type was known.
            if let Expr::Constant(Value::Text(_) | Value::Null, ty @ Type::Text) = value {
                *ty = Type::Unknown;
            }
        }
        check_record_cast(&values.iter().map(Expr::ty).collect::<Vec<_>>(), to, how)
            .map_err(|error| error.at(position.get()))?;
        let values = values.into_iter().zip(types).map(|(value, ty)| self.coerce(value, ty, how, position));
        Ok(cast_to(Expr::Record(values.collect::<Result<_>>()?, None), to, how))
    }

    /// Binds the condition of a domain's CHECK, in which `VALUE` becomes the first [`Expr::Element`].
    pub fn bind_domain_check(&mut self, condition: &ast::Expr, base: &Type) -> Result<Expr> {
        let value = Some(Arc::new(Expr::Element(0, base.clone())));
        let columns = vec![ScopeColumn { value, ..ScopeColumn::new("value", self.new_column_id(), base.clone()) }];
        self.scopes.push(Scope { tables: vec![ScopeTable { columns, ..ScopeTable::default() }] });
        let bound = self.bind_condition(condition, "CHECK");
        self.scopes.pop();
        let mut bound = bound?;
        if bound.has_subquery() {
            return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, "cannot use subquery in check constraint"));
        }
        self.freeze_session_literals(&mut bound).map(|()| bound)
    }

    /// Replaces each output of a function in FROM that has a composite type with its fields.
    pub(super) fn expand_composite_outputs(
        &mut self,
        function: &str,
        input: Plan,
        outputs: &[ScopeColumn],
    ) -> Result<(Plan, Vec<ScopeColumn>)> {
        let mut values = Vec::new();
        for output in outputs {
            let value = check_result_of(function, output.to_expr(Position::default()));
            values.extend(self.expand_record(&value)?.unwrap_or_else(|| vec![(output.name.clone(), value)]));
        }
        let outputs: Vec<_> =
            values.iter().map(|(name, value)| ScopeColumn::new(name, self.new_column_id(), value.ty())).collect();
        let columns = outputs.iter().zip(values).map(|(output, (_, value))| (output.id, value)).collect();
        Ok((Plan::Project { input: Box::new(input), columns }, outputs))
    }
}

/// Returns the user-defined type whose labels or fields the text of this expression relies on.
pub(super) fn type_relied_on(expr: &Expr) -> Option<Type> {
    let ty = match expr {
        Expr::Constant(_, ty) | Expr::Cast { to: ty, .. } => ty.clone(),
        Expr::Intrinsic { op, args, .. } if matches!(**op, Intrinsic::Field(_)) => args.first()?.ty(),
        _ => return None,
    };
    let ty = ty.without_domain();
    ty.user_defined().map(|_| ty.element().unwrap_or(ty).clone())
}
