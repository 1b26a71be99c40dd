//! Binds ordered-set and hypothetical-set aggregates: `percentile_cont(0.5) WITHIN GROUP (ORDER BY x)`.
//!
//! Each becomes an `array_agg` of the group's sorted values, and an [`Intrinsic`] that reads that array.

use rockpool_plan::{AggregateCall, Expr, Intrinsic, Position, Ranking, SortKey, WindowBuiltin};
use rockpool_types::func::{function_exists, resolve_function};
use rockpool_types::{CastContext, Result, SqlError, SqlState, Type, can_cast};
use sqlparser::ast;

use super::Binder;
use super::call::CallParts;
use super::record::is_not_null;

fn ordered_set_intrinsic(name: &str) -> Option<Intrinsic> {
    [Intrinsic::PercentileCont, Intrinsic::PercentileDisc, Intrinsic::Mode].into_iter().find(|op| op.name() == name)
}

/// Rejects a call without OVER or WITHIN GROUP to a function that needs one of them.
pub(super) fn reject_missing_clause(call: &CallParts<'_>) -> Result<()> {
    let name = &call.name;
    let message = match WindowBuiltin::by_name(name) {
        None if ordered_set_intrinsic(name).is_none() => return Ok(()),
        Some(builtin) if call.args.is_empty() || !matches!(builtin, WindowBuiltin::Rank(_)) => {
            format!("window function {name} requires an OVER clause")
        }
        _ => format!("WITHIN GROUP is required for ordered-set aggregate {name}"),
    };
    Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message))
}

impl Binder<'_> {
    pub(super) fn bind_ordered_set_aggregate(
        &mut self,
        function: &ast::Function,
        call: &CallParts<'_>,
        pos: Position,
    ) -> Result<Expr> {
        let (name, error) = (&call.name, |state, message: String| Err(SqlError::new(state, message).at(pos.get())));
        if call.distinct || !call.order.is_empty() {
            return error(SqlState::SYNTAX_ERROR, "cannot use DISTINCT or ORDER BY with WITHIN GROUP".to_string());
        }
        let direct = call.args.iter().map(|arg| self.bind_expr(arg)).collect::<Result<Vec<_>>>()?;
        let (order, filter) = self.within_aggregate(|binder| {
            let mut order = Vec::new();
            for key in &function.within_group {
                let expr = binder.bind_defaulting_to_text(&key.expr)?;
                order.push(binder.sort_key(expr, key)?);
            }
            let filter = call.filter.map(|filter| binder.bind_expr(filter)).transpose()?;
            Ok((order, filter.map(|filter| binder.coerce_to_boolean(filter, "FILTER")).transpose()?))
        })?;
        let types: Vec<String> =
            direct.iter().chain(order.iter().map(|key| &key.expr)).map(|arg| arg.ty().to_string()).collect();
        let bound = match (WindowBuiltin::by_name(name), ordered_set_intrinsic(name)) {
            (Some(WindowBuiltin::Rank(_)), _) | (_, Some(_)) if function.over.is_some() => {
                return Err(SqlError::unsupported(format!("OVER for the ordered-set aggregate {name}")).at(pos.get()));
            }
            (Some(WindowBuiltin::Rank(ranking)), _) => self.bind_hypothetical(ranking, direct, order, filter, pos)?,
            (_, Some(op)) => self.bind_percentile_or_mode(op, direct, order, filter, pos)?,
            (builtin, None) if builtin.is_some() || function_exists(name) => {
                let message = format!("{name} is not an ordered-set aggregate, so it cannot have WITHIN GROUP");
                return error(SqlState::WRONG_OBJECT_TYPE, message);
            }
            _ => None,
        };
        bound.map_or_else(
            || error(SqlState::UNDEFINED_FUNCTION, format!("function {name}({}) does not exist", types.join(", "))),
            Ok,
        )
    }

    /// Returns `None` if the function takes no such arguments.
    fn bind_percentile_or_mode(
        &mut self,
        op: Intrinsic,
        direct: Vec<Expr>,
        order: Vec<SortKey>,
        filter: Option<Expr>,
        pos: Position,
    ) -> Result<Option<Expr>> {
        let [key] = order.as_slice() else { return Ok(None) };
        let converts = |from: &Type, to: &Type| *from == Type::Unknown || can_cast(from, to, CastContext::Implicit);
        let element = match (&op, key.expr.uncollated().ty().without_domain().clone()) {
            (Intrinsic::PercentileCont, ty) if converts(&ty, &Type::Float8) => Type::Float8,
            (Intrinsic::PercentileCont, ty) if converts(&ty, &Type::Interval(None)) => Type::Interval(None),
            (Intrinsic::PercentileCont, _) => return Ok(None),
            (_, ty @ Type::Char(_)) => ty,
            (_, ty) => ty.base(),
        };
        let (mut args, mut ty) = (Vec::new(), element.clone());
        if direct.len() != usize::from(!matches!(op, Intrinsic::Mode)) {
            return Ok(None);
        }
        for fraction in direct {
            let mut wanted = Type::Float8;
            if fraction.ty().element().is_some() {
                if ty.element().is_some() {
                    let message = format!("could not find array type for data type {ty}");
                    return Err(SqlError::new(SqlState::UNDEFINED_OBJECT, message).at(pos.get()));
                }
                (wanted, ty) = (Type::array_of(wanted), Type::array_of(ty));
            }
            if !converts(&fraction.ty(), &wanted) {
                return Ok(None);
            }
            args.push(self.coerce(fraction, &wanted, CastContext::Implicit, pos)?);
        }
        let value = self.coerce(key.expr.uncollated().clone(), &element, CastContext::Implicit, pos)?;
        let filter = Expr::And(filter.into_iter().chain([is_not_null(value.clone())]).collect());
        if element.element().is_some() {
            // `array_agg` would stack arrays, so each is collected as the only field of a row.
            args.insert(0, self.collect_sorted(Expr::Record(vec![value], None), order, Some(filter), pos)?);
            return Ok(Some(Expr::intrinsic(Intrinsic::Field(0), vec![Expr::intrinsic(op, args, Type::Record)], ty)));
        }
        args.insert(0, self.collect_sorted(value, order, Some(filter), pos)?);
        Ok(Some(Expr::intrinsic(op, args, ty)))
    }

    fn bind_hypothetical(
        &mut self,
        ranking: Ranking,
        direct: Vec<Expr>,
        mut order: Vec<SortKey>,
        filter: Option<Expr>,
        pos: Position,
    ) -> Result<Option<Expr>> {
        if direct.len() != order.len() {
            return Ok(None);
        }
        let mut args = Vec::new();
        for (arg, key) in direct.into_iter().zip(&mut order) {
            if self.has_locale(&arg) || key.expr.ty() != key.expr.uncollated().ty() {
                return Err(
                    SqlError::unsupported("a hypothetical-set aggregate with a locale's collation").at(pos.get())
                );
            }
            let ty = self.common_type_at(&[key.expr.ty(), arg.ty()], "WITHIN GROUP", pos)?;
            key.expr = self.coerce(key.expr.clone(), &ty, CastContext::Implicit, pos)?;
            args.push(self.coerce(arg, &ty, CastContext::Implicit, pos)?);
        }
        let op = Intrinsic::Hypothetical {
            ranking,
            order: order.iter().map(|key| (key.descending, key.nulls_first)).collect(),
        };
        let row = Expr::Record(order.iter().map(|key| key.expr.clone()).collect(), None);
        args.insert(0, self.collect_sorted(row, order, filter, pos)?);
        Ok(Some(Expr::intrinsic(op, args, ranking.result_type())))
    }

    fn collect_sorted(
        &mut self,
        value: Expr,
        order: Vec<SortKey>,
        filter: Option<Expr>,
        pos: Position,
    ) -> Result<Expr> {
        let function = resolve_function("array_agg", &[value.ty()])?.into();
        self.add_aggregate(AggregateCall { function, args: vec![value], distinct: false, filter, order }, pos)
    }
}
