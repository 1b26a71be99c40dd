//! Checks values against the constraints of domains.

use std::rc::Rc;

use rockpool_catalog::Check;
use rockpool_plan::env::Context;
use rockpool_plan::{Expr, decode_stored_expr};
use rockpool_types::{CastContext, Result, SqlError, SqlState, Type, Value, cast};

use super::eval::{Env, eval};

/// Maximum total depth of the constraints that are being evaluated. One may cast to another domain, or to its own.
const DEPTH_MAX: usize = 300;
/// Reaching a constraint takes about as much stack as this many levels of an expression.
const CALL_DEPTH: usize = 20;

pub fn domain_check_depth(condition: &Expr) -> usize {
    condition.children().into_iter().map(domain_check_depth).max().map_or(CALL_DEPTH, |depth| depth + 1)
}

pub fn check_domain_depth(depth: usize) -> Result<()> {
    if depth > DEPTH_MAX {
        return Err(SqlError::new(SqlState::STATEMENT_TOO_COMPLEX, "domain constraints are nested too deeply"));
    }
    Ok(())
}

// Not inlined, so that its locals don't enlarge every frame of a deep expression.
#[inline(never)]
pub(super) fn eval_checked_cast(
    expr: &Expr,
    to: &Type,
    how: CastContext,
    env: Env<'_>,
    ctx: &Context<'_>,
) -> Result<Value> {
    let value = eval(expr, env, ctx)?;
    let value = ctx.with_current_settings(|eval| cast(&value, &expr.ty(), to, how, eval))?.bounded()?;
    check_domains(&value, to, ctx).map(|()| value)
}

/// Checks a value, and its elements and fields, against the domains among their types.
pub fn check_domains(value: &Value, ty: &Type, ctx: &Context<'_>) -> Result<()> {
    if !ty.has_domain() {
        return Ok(());
    }
    ctx.eval.check_cancel()?;
    match (value, ty.without_domain().element(), ty.fields()) {
        (Value::Array(array), Some(element), _) => {
            array.values.iter().try_for_each(|it| check_domains(it, element, ctx))?
        }
        (Value::Record(record), _, Some(fields)) => {
            record.iter().zip(fields.types()).try_for_each(|((_, field), ty)| check_domains(field, ty, ctx))?;
        }
        _ => {}
    }
    check_constraints(value, ty, ty, ctx)
}

/// Checks the constraints of `ty`, after those of the domains that it is based on. Errors name the type `shown`.
fn check_constraints(value: &Value, ty: &Type, shown: &Type, ctx: &Context<'_>) -> Result<()> {
    let Some(domain) = ctx.runtime.catalog.domain(ty) else { return Ok(()) };
    if domain.not_null && value.is_null() {
        return Err(SqlError::new(SqlState::NOT_NULL_VIOLATION, format!("domain {shown} does not allow null values")));
    }
    check_constraints(value, &domain.base, shown, ctx)?;
    for check in &domain.checks {
        let (decoded, outer_depth) = (decode_once(check, ctx)?, ctx.runtime.domain_depth.get());
        let (condition, depth) = decoded.as_ref();
        check_domain_depth(outer_depth + depth)?;
        ctx.runtime.domain_depth.set(outer_depth + depth);
        let satisfied = satisfies_domain_check(value, condition, ctx);
        ctx.runtime.domain_depth.set(outer_depth);
        if !satisfied? {
            let message = format!("value for domain {shown} violates check constraint \"{}\"", check.name);
            return Err(SqlError::new(SqlState::CHECK_VIOLATION, message).with_constraint(&check.name));
        }
    }
    Ok(())
}

fn decode_once(check: &Check, ctx: &Context<'_>) -> Result<Rc<(Expr, usize)>> {
    let mut decoded = ctx.runtime.domain_checks.borrow_mut();
    if let Some(known) = decoded.get(&check.id) {
        return Ok(known.clone());
    }
    let condition = decode_stored_expr(&check.condition, None)?;
    ctx.runtime.charge_until_end(condition.node_count() * size_of::<Expr>())?;
    let depth = domain_check_depth(&condition);
    Ok(decoded.entry(check.id).or_insert(Rc::new((condition, depth))).clone())
}

pub fn satisfies_domain_check(value: &Value, condition: &Expr, ctx: &Context<'_>) -> Result<bool> {
    let elements = [value.clone(), Value::Null];
    Ok(eval(condition, Env { elements: Some(&elements), ..Env::new(&[], None) }, ctx)?.as_bool() != Some(false))
}
