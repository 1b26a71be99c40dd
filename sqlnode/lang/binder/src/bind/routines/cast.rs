//! Applies user-defined casts.

use std::sync::Arc;

use rockpool_catalog::{Routine, RoutineBody};
use rockpool_plan::{Expr, Position};
use rockpool_types::{CastContext, Result, Type};

use crate::bind::Binder;
use crate::bind::user_type::without_domain;

impl Binder<'_> {
    /// Returns the cast that applies in a context. Stored text uses only those that it used at first.
    pub(in crate::bind) fn find_user_cast(&self, from: &Type, to: &Type, context: CastContext) -> Option<Arc<Routine>> {
        let routines = Some(&self.catalog.routines).filter(|routines| routines.has_operators_or_casts())?;
        let cast = routines.cast(from.without_domain().oid(), to.without_domain().oid())?;
        let RoutineBody::Cast(needed, _) = cast.body else { return None };
        let applies = needed <= context;
        let is_known = self.views.pinned().is_none_or(|view| view.routines_named(&[]).any(|id| id == cast.id));
        (applies && is_known).then(|| Arc::clone(cast))
    }

    /// Returns the built-in types to which a user-defined cast converts a type implicitly.
    pub(super) fn implicit_cast_targets(&self, from: &Type) -> Vec<Type> {
        let targets =
            self.catalog.routines.casts_from(from.without_domain().oid()).iter().filter_map(|it| it.result.concrete());
        targets
            .filter(|to| to.user_defined().is_none() && self.find_user_cast(from, to, CastContext::Implicit).is_some())
            .collect()
    }

    /// Converts a value to the cast's target, without any modifier or domain.
    pub(in crate::bind) fn apply_user_cast(&mut self, cast: &Routine, value: Expr, position: Position) -> Result<Expr> {
        self.note_operator_or_cast(&[], cast);
        let value = without_domain(value);
        if let Some(function) = cast.support_functions().pop() {
            return self.call_support_function(function, &[value.ty().base()], vec![value], position);
        }
        let convert = |expr: Expr, to: Type| match expr.ty() == to {
            true => expr,
            false => Expr::Cast { expr: Box::new(expr), to, context: CastContext::Explicit, position },
        };
        Ok([Type::Text].into_iter().chain(cast.result.concrete()).fold(value, convert))
    }
}
