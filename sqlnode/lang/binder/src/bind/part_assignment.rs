//! Binds assignments to parts of a column, such as `SET a[1].b = 2`, as expressions for the column's whole new value.

use rockpool_parser::name::case_fold_ident;
use rockpool_plan::{Expr, Intrinsic};
use rockpool_types::{CastContext, Result, SqlError, SqlState, Type};
use sqlparser::ast::{self, AccessExpr};

use super::Binder;
use super::user_type::without_domain;

/// Returns what an earlier assignment has given a field.
fn assigned_field(mut row: &mut Expr, at: usize) -> Option<&mut Expr> {
    loop {
        let Expr::Intrinsic { op, args, .. } = row else { return None };
        match **op {
            Intrinsic::WithField(assigned) if assigned == at => return Some(&mut args[1]),
            Intrinsic::WithField(_) => row = &mut args[0],
            _ => return None,
        }
    }
}

/// Selects an unassigned field without copying the assignments to other fields.
fn field_of(mut row: &Expr, at: usize, ty: &Type) -> Expr {
    while let Expr::Intrinsic { op, args, .. } = row
        && matches!(**op, Intrinsic::WithField(_))
    {
        row = &args[0];
    }
    Expr::intrinsic(Intrinsic::Field(at), vec![row.clone()], ty.clone())
}

/// Returns a value and the earlier assignments to its elements. As a list, they are neither nested nor copied.
fn into_steps(value: Expr) -> Vec<Expr> {
    match value {
        Expr::Intrinsic { op, args, .. } if matches!(*op, Intrinsic::Let) => args,
        // A type's modifier is applied again after the last step.
        Expr::Cast { expr, to, context: CastContext::Assignment, .. } if expr.ty() == to.base() => into_steps(*expr),
        other => vec![other],
    }
}

impl Binder<'_> {
    /// Splits a target into the column's name and the fields and subscripts after it, if there are any.
    pub(super) fn split_target(&self, target: &ast::ObjectName) -> Result<(String, Option<Vec<AccessExpr>>)> {
        let idents: Vec<&ast::Ident> = target.0.iter().filter_map(|part| part.as_ident()).collect();
        let (column, fields) = idents.split_first().ok_or_else(|| SqlError::unsupported("a computed name"))?;
        let rest = self.source.extracted_clauses().target_subscripts(fields.last().unwrap_or(column));
        let fields = fields.iter().map(|field| AccessExpr::Dot(ast::Expr::Identifier((*field).clone())));
        let path: Vec<AccessExpr> = fields.chain(rest.unwrap_or_default().iter().cloned()).collect();
        Ok((case_fold_ident(column), Some(path).filter(|path| !path.is_empty())))
    }

    /// Returns `before` with the part at `path` replaced. `name` is that of the column or field, for errors.
    pub(super) fn bind_part_assignment(
        &mut self,
        before: Expr,
        name: &str,
        path: &[AccessExpr],
        value: &ast::Expr,
    ) -> Result<Expr> {
        if super::dml::is_default_keyword(value) {
            return Err(self.unsupported_error("setting a field or an element to DEFAULT", value));
        }
        let ty = before.ty();
        // A domain is checked once, after the last assignment.
        let before = match before {
            Expr::Cast { expr, context: CastContext::Assignment, .. }
                if ty.is_domain() && expr.ty() == *ty.without_domain() =>
            {
                *expr
            }
            other => without_domain(other),
        };
        let assigned = match path {
            [] => return self.bind_assigned_value(value, &ty, name),
            [AccessExpr::Dot(ast::Expr::Identifier(field)), rest @ ..] => {
                self.assign_field(before, name, field, rest, value)?
            }
            _ => {
                let step = self.assign_elements(Expr::Element(0, before.ty()), name, path, value)?;
                let (result, mut steps) = (step.ty(), into_steps(before));
                steps.push(step);
                Expr::intrinsic(Intrinsic::Let, steps, result)
            }
        };
        self.coerce_for_assignment(assigned, &ty, name)
    }

    fn assign_field(
        &mut self,
        mut row: Expr,
        name: &str,
        field: &ast::Ident,
        rest: &[AccessExpr],
        value: &ast::Expr,
    ) -> Result<Expr> {
        let (ty, position, field) = (row.ty(), self.ident_position(field), case_fold_ident(field));
        self.note_type_use(&ty, Some(&field));
        let refuse = |state, reason: &str| {
            SqlError::new(state, format!("cannot assign to field \"{field}\" of column \"{name}\": type {ty} {reason}"))
                .at(position)
        };
        let fields = ty.fields().ok_or_else(|| refuse(SqlState::DATATYPE_MISMATCH, "is not a composite type"))?;
        let at = fields.names().iter().position(|other| *other == field);
        let at = at.ok_or_else(|| refuse(SqlState::UNDEFINED_COLUMN, "has no such field"))?;
        if let Some(earlier) = assigned_field(&mut row, at) {
            let before = std::mem::replace(earlier, Expr::null(Type::Unknown));
            *earlier = self.bind_part_assignment(before, &field, rest, value)?;
            return Ok(row);
        }
        let before = field_of(&row, at, &fields.types()[at]);
        self.charge_expr_memory(&before)?;
        let after = self.bind_part_assignment(before, &field, rest, value)?;
        Ok(Expr::intrinsic(Intrinsic::WithField(at), vec![row, after], ty))
    }

    fn assign_elements(&mut self, array: Expr, name: &str, path: &[AccessExpr], value: &ast::Expr) -> Result<Expr> {
        let (ty, pos) = (array.ty(), self.expr_position(value));
        let Type::Array(element) = &ty else {
            if ty == Type::Jsonb {
                return self.bind_jsonb_assignment(array, path, value);
            }
            let message = format!("cannot subscript type {ty} because it does not support subscripting");
            return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message).at(pos.get()));
        };
        let subscripts: Vec<&ast::Subscript> = path
            .iter()
            .map_while(|access| if let AccessExpr::Subscript(it) = access { Some(it) } else { None })
            .collect();
        let (rest, (lowers, uppers)) = (&path[subscripts.len()..], self.bind_slice_bounds(&subscripts)?);
        if subscripts.iter().any(|subscript| matches!(subscript, ast::Subscript::Slice { .. })) {
            let slice = self.bind_part_assignment(Expr::null(ty.clone()), name, rest, value)?;
            return self.resolve_scalar_function("array_assign_slice", vec![array, slice, lowers, uppers], pos);
        }
        let before = match rest {
            [] => Expr::null(Type::clone(element)),
            _ if uppers.is_volatile() => {
                return Err(self.unsupported_error("a volatile subscript before a field", value));
            }
            _ => {
                let indexes = uppers.children().into_iter().cloned().collect();
                Expr::Subscript { array: Box::new(array.clone()), indexes, ty: Type::clone(element) }
            }
        };
        let after = self.bind_part_assignment(before, name, rest, value)?;
        self.resolve_scalar_function("array_assign", vec![array, after, uppers], pos)
    }
}
