//! Binds CASE, NULLIF and BETWEEN, which use an operand more than once.

use rockpool_plan::{Expr, Intrinsic, Position};
use rockpool_types::{CastContext, Result, Type, TypeCategory};
use sqlparser::ast;

use super::Binder;
use super::expr::row_fields;
use super::record::has_starred_field;

/// A larger operand is evaluated once. A smaller one is copied, so that indexes can match it.
const COPIED_NODES_MAX: usize = 128;

/// Evaluates the operand that [`Binder::take_shared`] took, and then `body`.
fn with_operand(operand: Option<Expr>, body: Expr) -> Expr {
    let Some(operand) = operand else { return body };
    let ty = body.ty();
    Expr::intrinsic(Intrinsic::Let, vec![operand, body], ty)
}

/// Text is always copied, since a placeholder would lose its collation.
fn is_too_large_to_copy(operand: &Expr) -> bool {
    use TypeCategory::{Boolean, DateTime, Numeric, Timespan};
    matches!(operand.ty().category(), Boolean | Numeric | DateTime | Timespan)
        && operand.node_count() > COPIED_NODES_MAX
}

impl Binder<'_> {
    /// Replaces a volatile or large operand with a placeholder, which can be copied. A stored expression has no such form.
    fn take_shared(&self, operand: &mut Expr) -> Option<Expr> {
        let is_shared = self.is_in_statement && (operand.is_volatile() || is_too_large_to_copy(operand));
        let placeholder = is_shared.then(|| Expr::Element(0, operand.ty()))?;
        Some(std::mem::replace(operand, placeholder))
    }

    /// Calls `bind` without sharing operands, so that its result can be compared with a stored expression.
    pub(super) fn in_stored_form<T>(&mut self, bind: impl FnOnce(&mut Self) -> T) -> T {
        let outer = std::mem::replace(&mut self.is_in_statement, false);
        let bound = bind(self);
        self.is_in_statement = outer;
        bound
    }

    /// Binds an operand again, unless it is already shared.
    fn rebind(&mut self, operand: &ast::Expr, shared: Option<&Expr>) -> Result<Expr> {
        shared.map_or_else(|| self.bind_expr(operand), |shared| Ok(Expr::Element(0, shared.ty())))
    }

    pub(super) fn bind_between(&mut self, operand: &ast::Expr, low: &ast::Expr, high: &ast::Expr) -> Result<Expr> {
        if row_fields(operand).is_some() || has_starred_field(operand) {
            let low = self.bind_comparison(operand, &ast::BinaryOperator::GtEq, low)?;
            return Ok(Expr::And(vec![low, self.bind_comparison(operand, &ast::BinaryOperator::LtEq, high)?]));
        }
        let (position, mut shared, mut tests) = (self.expr_position(operand), None, Vec::new());
        for (symbol, bound) in [(">=", low), ("<=", high)] {
            let mut left = self.rebind(operand, shared.as_ref())?;
            if is_too_large_to_copy(&left) {
                shared = self.take_shared(&mut left);
            }
            let right = (self.bind_expr(bound)?, self.expr_position(bound));
            tests.push(self.resolve_binary_operator(symbol, (left, position), right)?);
        }
        Ok(with_operand(shared, Expr::And(tests)))
    }

    pub(super) fn bind_case(
        &mut self,
        operand: Option<&ast::Expr>,
        conditions: &[ast::CaseWhen],
        otherwise: Option<&ast::Expr>,
    ) -> Result<Expr> {
        let (mut branches, mut shared) = (Vec::new(), None);
        for branch in conditions {
            let when = match operand {
                Some(operand) => self.bind_case_test(operand, &branch.condition, &mut shared)?,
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
        Ok(with_operand(shared, Expr::Case { branches: bound, otherwise, ty }))
    }

    fn bind_case_test(&mut self, operand: &ast::Expr, value: &ast::Expr, shared: &mut Option<Expr>) -> Result<Expr> {
        let (mut left, right) = (self.rebind(operand, shared.as_ref())?, self.bind_expr(value)?);
        *shared = shared.take().or_else(|| self.take_shared(&mut left));
        self.resolve_binary_operator("=", (left, self.expr_position(operand)), (right, self.expr_position(value)))
    }

    pub(super) fn bind_nullif(&mut self, (mut left, pos): (Expr, Position), right: (Expr, Position)) -> Result<Expr> {
        let shared = self.take_shared(&mut left);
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
        Ok(with_operand(shared, Expr::Case { branches: vec![(equal, Expr::null(ty.clone()))], otherwise, ty }))
    }
}
