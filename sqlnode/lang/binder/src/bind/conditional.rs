//! Binds CASE and NULLIF.

use rockpool_plan::{Expr, Intrinsic, Position};
use rockpool_types::{CastContext, Result, Type};
use sqlparser::ast;

use super::Binder;

/// Evaluates the operand that [`Binder::take_volatile`] took, and then `body`.
fn with_operand(operand: Option<Expr>, body: Expr) -> Expr {
    let Some(operand) = operand else { return body };
    let ty = body.ty();
    Expr::intrinsic(Intrinsic::Let, vec![operand, body], ty)
}

impl Binder<'_> {
    /// Replaces a volatile operand with a placeholder, which can be copied. A stored expression has no such form.
    fn take_volatile(&self, operand: &mut Expr) -> Option<Expr> {
        let placeholder = (self.is_in_statement && operand.is_volatile()).then(|| Expr::Element(0, operand.ty()))?;
        Some(std::mem::replace(operand, placeholder))
    }

    pub(super) fn bind_case(
        &mut self,
        operand: Option<&ast::Expr>,
        conditions: &[ast::CaseWhen],
        otherwise: Option<&ast::Expr>,
    ) -> Result<Expr> {
        let (mut branches, mut volatile) = (Vec::new(), None);
        for branch in conditions {
            let when = match operand {
                Some(operand) => self.bind_case_test(operand, &branch.condition, &mut volatile)?,
                None => self.bind_expr(&branch.condition)?,
            };
            let when = self.coerce_to_boolean(when, "CASE/WHEN")?;
            branches.push((when, self.bind_expr(&branch.result)?, self.expr_position(&branch.result)));
        }
        let (otherwise, pos) = match otherwise {
            Some(ast) => (self.bind_expr(ast)?, self.expr_position(ast)),
            None => (Expr::null(Type::Unknown), Position::default()),
        };
        let types: Vec<Type> =
            [otherwise.ty()].into_iter().chain(branches.iter().map(|(_, then, _)| then.ty())).collect();
        let results = branches.iter().map(|(_, then, _)| then).chain([&otherwise]);
        let ty = super::call::with_common_length(self.common_type_at(&types, "CASE", pos)?, results);
        let otherwise = Box::new(self.coerce(otherwise, &ty, CastContext::Implicit, pos)?);
        let mut bound = Vec::new();
        for (when, then, pos) in branches {
            bound.push((when, self.coerce(then, &ty, CastContext::Implicit, pos)?));
        }
        Ok(with_operand(volatile, Expr::Case { branches: bound, otherwise, ty }))
    }

    fn bind_case_test(&mut self, operand: &ast::Expr, value: &ast::Expr, volatile: &mut Option<Expr>) -> Result<Expr> {
        let (mut left, right) = (self.bind_expr(operand)?, self.bind_expr(value)?);
        *volatile = self.take_volatile(&mut left);
        self.resolve_binary_operator("=", (left, self.expr_position(operand)), (right, self.expr_position(value)))
    }

    pub(super) fn bind_nullif(&mut self, (mut left, pos): (Expr, Position), right: (Expr, Position)) -> Result<Expr> {
        let volatile = self.take_volatile(&mut left);
        self.charge_expr_memory(&left)?;
        let equal = self.resolve_binary_operator("=", (left.clone(), pos), right)?;
        let compared = equal.children().first().map_or_else(|| left.ty(), |operand| operand.ty());
        // The result has the first argument's type, unless PostgreSQL has no operator that takes it as it is.
        let ty = match (left.ty().without_domain().clone(), compared) {
            (Type::Unknown, compared)
            | (Type::Varchar(_), compared @ Type::Char(_))
            | (Type::Int2 | Type::Int4 | Type::Int8 | Type::Numeric(_), compared @ (Type::Numeric(_) | Type::Float8)) => {
                compared
            }
            (Type::Varchar(_), _) => Type::Text,
            (first, _) => first,
        };
        let left = self.coerce(left, &ty, CastContext::Implicit, pos)?;
        let otherwise = Box::new(self.default_to_text(left)?);
        let ty = otherwise.ty();
        Ok(with_operand(volatile, Expr::Case { branches: vec![(equal, Expr::null(ty.clone()))], otherwise, ty }))
    }
}
