//! Constant folding, and simplification of AND and OR.

use rockpool_plan::env::{Context, EmptyStore, Runtime};
use rockpool_plan::{CompareOp, Expr, Plan, Position};
use rockpool_types::func::Volatility;
use rockpool_types::{CastContext, Type, Value};

use super::for_each_expr_mut;
use crate::exec::eval_constant;

pub(super) fn fold_constants(mut plan: Plan, runtime: &Runtime<'_>) -> Plan {
    let ctx = Context::new(&EmptyStore, runtime);
    for_each_expr_mut(&mut plan, &mut |expr| fold_expr(expr, &ctx));
    super::rewrite_bottom_up(plan, &mut drop_constant_conditions)
}

fn is_constant(expr: &Expr) -> bool {
    matches!(expr, Expr::Constant(..))
}

/// Returns true if values of this type don't depend on session settings.
fn is_session_independent(ty: &Type) -> bool {
    use rockpool_types::TypeCategory;
    matches!(ty.category(), TypeCategory::Boolean | TypeCategory::Numeric | TypeCategory::String | TypeCategory::User)
        && !ty.is_oid()
        && !ty.is_domain()
}

pub(super) fn fold_expr(expr: &mut Expr, ctx: &Context<'_>) {
    expr.remove_collate();
    if rewrite_as_comparison(expr) {
        expr.children_mut().into_iter().for_each(|operand| fold_expr(operand, ctx));
    }
    match expr {
        Expr::And(list) => fold_and_or(std::mem::take(list), false, expr),
        Expr::Or(list) => {
            fold_and_or(std::mem::take(list), true, expr);
            factor_out_common_conjuncts(expr);
        }
        Expr::Compare { op, left, right } => {
            if let (Expr::Cast { expr: inner, to, .. }, Expr::Constant(value, _)) = (left.as_ref(), right.as_ref())
                && let Some(narrow) = narrow_constant(&inner.ty(), to, value)
                && matches!(inner.as_ref(), Expr::Column { .. })
            {
                let (op, ty) = (*op, inner.ty());
                let left = inner.clone();
                *expr = Expr::Compare { op, left, right: Box::new(Expr::Constant(narrow, ty)) };
                return;
            }
            if is_constant(left) && is_constant(right) {
                try_evaluate(expr, ctx);
            }
        }
        Expr::Call { function, args, .. } => {
            let fixed =
                is_session_independent(&function.result) && args.iter().all(|arg| is_session_independent(&arg.ty()));
            if function.volatility == Volatility::Immutable && fixed && args.iter().all(is_constant) {
                try_evaluate(expr, ctx);
            }
        }
        Expr::Cast { expr: inner, to, .. }
            if is_constant(inner) && is_session_independent(&inner.ty()) && is_session_independent(to) =>
        {
            try_evaluate(expr, ctx);
        }
        Expr::Not(inner) | Expr::IsNull(inner) | Expr::IsTruth(inner, _) if is_constant(inner) => {
            try_evaluate(expr, ctx)
        }
        _ => {}
    }
}

/// Rewrites comparison function calls into plain comparisons where both mean the same: `char(n)` strings, `name` with
/// `text`, and floats of different widths. Indexes and joins can only use plain comparisons.
fn rewrite_as_comparison(expr: &mut Expr) -> bool {
    let Expr::Call { function, args, .. } = expr else { return false };
    let Some(op) = CompareOp::parse(function.name) else { return false };
    let wide = match function.arguments.as_slice() {
        [Type::Char(_), Type::Char(_)] => None,
        [Type::Float4, Type::Float8] => Some((0, Type::Float8)),
        [Type::Float8, Type::Float4] => Some((1, Type::Float8)),
        [Type::Name, Type::Text] => Some((0, Type::Text)),
        [Type::Text, Type::Name] => Some((1, Type::Text)),
        _ => return false,
    };
    let mut args = std::mem::take(args);
    if let Some((narrow, to)) = wide {
        let taken = std::mem::replace(&mut args[narrow], Expr::RowId);
        let (context, position) = (CastContext::Implicit, Position::default());
        args[narrow] = Expr::Cast { expr: Box::new(taken), to, context, position };
    }
    let (Some(right), Some(left)) = (args.pop(), args.pop()) else { return false };
    *expr = Expr::Compare { op, left: Box::new(left), right: Box::new(right) };
    true
}

/// Evaluates a constant expression. On error it is left unchanged, to fail at run time only if it is reached.
fn try_evaluate(expr: &mut Expr, ctx: &Context<'_>) {
    rockpool_budget::checkpoint();
    if let Ok(value) = eval_constant(expr, ctx) {
        *expr = Expr::Constant(value, expr.ty());
    }
}

/// Simplifies AND or OR: drops neutral constants, and collapses to `decisive` if that constant occurs.
fn fold_and_or(list: Vec<Expr>, decisive: bool, into: &mut Expr) {
    let mut kept = Vec::new();
    for item in list {
        match item {
            Expr::Constant(Value::Bool(truth), _) if truth == decisive => {
                *into = Expr::boolean(decisive);
                return;
            }
            Expr::Constant(Value::Bool(_), _) => {}
            other => kept.push(other),
        }
    }
    *into = match (kept.len(), decisive) {
        (0, _) => Expr::boolean(!decisive),
        (1, _) => kept.remove(0),
        (_, false) => Expr::And(kept),
        (_, true) => Expr::Or(kept),
    };
}

/// Rewrites `(a AND b) OR (a AND c)` as `a AND (b OR c)`, so that a join or an index can use `a`.
fn factor_out_common_conjuncts(expr: &mut Expr) {
    fn conjuncts(arm: &Expr) -> Vec<&Expr> {
        match arm {
            Expr::And(list) => list.iter().flat_map(conjuncts).collect(),
            other => vec![other],
        }
    }
    let Expr::Or(arms) = expr else { return };
    let Some((first, others)) = arms.split_first() else { return };
    let mut common = conjuncts(first);
    for arm in others {
        let own = conjuncts(arm);
        common.retain(|candidate| own.iter().any(|other| is_same_condition(candidate, other)));
    }
    if common.is_empty() || arms.iter().any(Expr::is_volatile) {
        return;
    }
    let mut common: Vec<Expr> = common.into_iter().cloned().collect();
    let rest_of = |arm: Expr| {
        let mut own = arm.into_conjuncts();
        own.retain(|conjunct| !common.iter().any(|other| is_same_condition(conjunct, other)));
        let mut rest = Expr::boolean(true);
        fold_and_or(own, false, &mut rest);
        rest
    };
    let rests = std::mem::take(arms).into_iter().map(rest_of).collect();
    let mut either = Expr::boolean(true);
    fold_and_or(rests, true, &mut either);
    common.push(either);
    fold_and_or(common, false, expr);
}

pub(super) fn is_same_condition(a: &Expr, b: &Expr) -> bool {
    let mirrored = || match (a, b) {
        (Expr::Compare { op, left, right }, Expr::Compare { op: other, left: other_left, right: other_right }) => {
            op.flipped() == *other && left.is_structurally_equal(other_right) && right.is_structurally_equal(other_left)
        }
        _ => false,
    };
    a.is_structurally_equal(b) || mirrored()
}

/// Converts an integer constant to a narrower column's type if it fits, so that the column's index can be used.
fn narrow_constant(column: &Type, compared: &Type, value: &Value) -> Option<Value> {
    let wider =
        |from: &Type, to: &Type| matches!((from, to), (Type::Int2, Type::Int4 | Type::Int8) | (Type::Int4, Type::Int8));
    let number = value.as_i64()?;
    match column {
        Type::Int2 if wider(column, compared) => Some(Value::Int2(i16::try_from(number).ok()?)),
        Type::Int4 if wider(column, compared) => Some(Value::Int4(i32::try_from(number).ok()?)),
        _ => None,
    }
}

/// Drops filter conditions that are true, and replaces a filter on false or NULL with an empty result.
fn drop_constant_conditions(mut plan: Plan) -> Plan {
    if let Plan::Join(join) = &mut plan {
        join.on = std::mem::take(&mut join.on).into_iter().flat_map(Expr::into_conjuncts).collect();
    }
    let Plan::Filter { input, conditions } = plan else { return plan };
    let mut kept = Vec::new();
    for condition in conditions.into_iter().flat_map(Expr::into_conjuncts) {
        match condition {
            Expr::Constant(Value::Bool(true), _) => {}
            Expr::Constant(Value::Bool(false) | Value::Null, _) => return Plan::no_rows(input.output_columns()),
            other => kept.push(other),
        }
    }
    input.with_filter(kept)
}
