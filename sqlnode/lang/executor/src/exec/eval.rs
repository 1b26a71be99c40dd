//! Evaluates expressions against a row.

use std::sync::Arc;

use rockpool_budget::deeper;
use rockpool_catalog::Sequence;
use rockpool_catalog::sequences::{self, SequenceRequest};
use rockpool_catalog::session::{Row, lock_session_state};
use rockpool_plan::{Expr, Intrinsic, Position, SequenceCall, Slot};
use rockpool_types::func::ResolvedFunction;
use rockpool_types::{Array, Record, Result, SqlError, SqlState, Value};

use super::subquery::eval_subquery;
use super::{Context, Frame};

/// Maximum nesting depth of records. Each level doubles the quotes and backslashes in their text form.
const RECORD_DEPTH_MAX: usize = 12;

/// Checks that these values may be the fields of a record.
pub fn check_record_depth(values: &[Value]) -> Result<()> {
    if values.iter().map(record_depth).max().unwrap_or(0) >= RECORD_DEPTH_MAX {
        let message = format!("row values may be nested at most {RECORD_DEPTH_MAX} levels deep");
        return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
    }
    Ok(())
}

fn record_depth(value: &Value) -> usize {
    match value {
        Value::Record(record) => 1 + record.fields.iter().map(|(_, field)| record_depth(field)).max().unwrap_or(0),
        Value::Array(array) => array.values.iter().map(record_depth).max().unwrap_or(0),
        _ => 0,
    }
}

/// The rows that an expression can read: the current row and the rows of outer queries.
#[derive(Clone, Copy)]
pub(super) struct Env<'r> {
    pub(super) row: &'r [Value],
    /// The right half of a joined row, so that join conditions can be evaluated without concatenating rows.
    pub(super) more: &'r [Value],
    pub(super) frame: Option<&'r Frame<'r>>,
    /// The operands of the ANY or ALL comparison being evaluated.
    pub(super) elements: Option<&'r [Value; 2]>,
}

impl<'r> Env<'r> {
    pub(super) fn new(row: &'r [Value], frame: Option<&'r Frame<'r>>) -> Self {
        Env { row, more: &[], frame, elements: None }
    }

    /// Creates an environment that reads two rows as one joined row.
    pub(super) fn joined(left: &'r [Value], right: &'r [Value], frame: Option<&'r Frame<'r>>) -> Self {
        Env { row: left, more: right, frame, elements: None }
    }

    /// Returns the value in a column's slot.
    fn value_at(&self, slot: Slot) -> Option<&'r Value> {
        let index = usize::from(slot.index);
        if slot.depth == 0 {
            return self.row.get(index).or_else(|| self.more.get(index - self.row.len()));
        }
        let mut frame = self.frame;
        for _ in 1..slot.depth {
            frame = frame.and_then(|frame| frame.parent);
        }
        frame.and_then(|frame| frame.row.get(index))
    }
}

pub(super) fn eval_all(exprs: &[Expr], env: Env<'_>, ctx: &Context<'_>) -> Result<Row> {
    eval_each(exprs.iter(), env, ctx)
}

/// Evaluates a list of expressions. Their values must fit in the statement's memory budget together.
pub(super) fn eval_each<'e>(
    exprs: impl ExactSizeIterator<Item = &'e Expr>,
    env: Env<'_>,
    ctx: &Context<'_>,
) -> Result<Row> {
    let mut values = Vec::with_capacity(exprs.len());
    eval_into(&mut values, exprs, env, ctx)?;
    Ok(values)
}

/// Like [`eval_each`], but replaces the contents of a buffer.
pub(super) fn eval_into<'e>(
    values: &mut Row,
    exprs: impl IntoIterator<Item = &'e Expr>,
    env: Env<'_>,
    ctx: &Context<'_>,
) -> Result<()> {
    ctx.eval.check_cancel()?;
    values.clear();
    ctx.runtime.with_temporaries(|| {
        for expr in exprs {
            let value = eval(expr, env, ctx)?;
            ctx.runtime.charge_temporary(&value)?;
            values.push(value);
        }
        Ok(())
    })
}

/// True if all conditions hold.
pub(super) fn all_true(conditions: &[Expr], env: Env<'_>, ctx: &Context<'_>) -> Result<bool> {
    for condition in conditions {
        ctx.eval.check_cancel()?;
        if !matches!(eval(condition, env, ctx)?, Value::Bool(true)) {
            return Ok(false);
        }
    }
    Ok(true)
}

pub(super) fn eval(expr: &Expr, env: Env<'_>, ctx: &Context<'_>) -> Result<Value> {
    Ok(match expr {
        Expr::Constant(value, _) => value.clone(),
        Expr::Param(number, _) => ctx.runtime.params.get(*number).cloned().ok_or_else(|| {
            let message = format!("there is no parameter ${}", number + 1);
            SqlError::new(SqlState::UNDEFINED_PARAMETER, message)
        })?,
        Expr::Column { slot, .. } => env.value_at(*slot).cloned().ok_or_else(unresolved_slot_error)?,
        // As in PostgreSQL, errors caused by row values carry no position in the SQL text.
        Expr::Call { function, args, .. } => deeper(|| eval_call(function, args, env, ctx))?,
        Expr::Intrinsic { op, args, .. } if matches!(**op, Intrinsic::Let) => {
            return eval_let(&args[0], &args[1..], env, ctx);
        }
        Expr::Intrinsic { op, args, ty } => super::intrinsic::eval_intrinsic(op, args, ty, env, ctx)?,
        Expr::Compare { op, left, right } => {
            // Compare columns and constants by reference, without cloning them.
            if let (Some(left), Some(right)) = (try_borrow_value(left, env), try_borrow_value(right, env)) {
                return Ok(match left.is_null() || right.is_null() {
                    true => Value::Null,
                    false => Value::Bool(op.is_satisfied_by(left.cmp(right))),
                });
            }
            let left = deeper(|| eval(left, env, ctx))?;
            if left.is_null() {
                return Ok(Value::Null);
            }
            let right = eval(right, env, ctx)?;
            match right.is_null() {
                true => Value::Null,
                false => Value::Bool(op.is_satisfied_by(left.cmp(&right))),
            }
        }
        Expr::Cast { expr, to, context, .. } if to.has_domain() => {
            return super::domain::eval_checked_cast(expr, to, *context, env, ctx);
        }
        Expr::Cast { expr, to, context, position } => {
            let value = deeper(|| eval(expr, env, ctx))?;
            ctx.with_current_settings(|eval| rockpool_types::cast(&value, &expr.ty(), to, *context, eval))
                .map_err(|error| match expr.as_ref() {
                    Expr::Constant(..) => error.at(position.get()),
                    _ => error,
                })?
                .bounded()?
        }
        Expr::And(list) => eval_and_or(list, false, env, ctx)?,
        Expr::Or(list) => eval_and_or(list, true, env, ctx)?,
        Expr::Not(expr) => match eval(expr, env, ctx)? {
            Value::Bool(truth) => Value::Bool(!truth),
            _ => Value::Null,
        },
        Expr::IsNull(expr) => Value::Bool(match eval(expr, env, ctx)? {
            // A row IS NULL if all its fields are.
            Value::Record(fields) => fields.iter().all(|(_, field)| field.is_null()),
            value => value.is_null(),
        }),
        Expr::IsTruth(expr, wanted) => Value::Bool(eval(expr, env, ctx)?.as_bool() == Some(*wanted)),
        Expr::Same(left, right) => Value::Bool(eval(left, env, ctx)? == eval(right, env, ctx)?),
        Expr::Case { branches, otherwise, .. } => {
            for (when, then) in branches {
                if eval(when, env, ctx)?.as_bool() == Some(true) {
                    return eval(then, env, ctx);
                }
            }
            eval(otherwise, env, ctx)?
        }
        Expr::Coalesce(list, _) => {
            for expr in list {
                let value = eval(expr, env, ctx)?;
                if !value.is_null() {
                    return Ok(value);
                }
            }
            Value::Null
        }
        Expr::Extreme(greatest, list, _) => {
            let mut best = Value::Null;
            for expr in list {
                let value = eval(expr, env, ctx)?;
                let better = if *greatest { value > best } else { value < best };
                if !value.is_null() && (best.is_null() || better) {
                    best = value;
                }
            }
            best
        }
        Expr::InList { expr, list } => {
            let value = eval(expr, env, ctx)?;
            if value.is_null() {
                return Ok(Value::Null);
            }
            let mut unknown = false;
            for item in list {
                let item = eval(item, env, ctx)?;
                if item.is_null() {
                    unknown = true;
                } else if item == value {
                    return Ok(Value::Bool(true));
                }
            }
            if unknown { Value::Null } else { Value::Bool(false) }
        }
        Expr::Quantified { left, array, comparison, all } => {
            let left = eval(left, env, ctx)?;
            match eval(array, env, ctx)? {
                Value::Array(array) => {
                    let items = array.values.iter().map(|item| Ok(item.clone()));
                    eval_any_all(left, items, comparison, *all, env, ctx)?
                }
                _ => Value::Null,
            }
        }
        Expr::Element(which, _) => match env.elements {
            Some(elements) => elements[*which].clone(),
            None => return Err(SqlError::internal("element placeholder outside an ANY or ALL comparison")),
        },
        Expr::Array(items, ty) => {
            let values = eval_all(items, env, ctx)?;
            let element = ty.element().cloned().unwrap_or(rockpool_types::Type::Text);
            build_array(values, element)?.bounded()?
        }
        Expr::Record(fields, names) => {
            let values = eval_all(fields, env, ctx)?;
            check_record_depth(&values)?;
            let fields = fields.iter().map(|field| field.ty()).zip(values).collect();
            Value::Record(Arc::new(Record { fields, names: names.clone() })).bounded()?
        }
        Expr::Subscript { array, indexes, .. } => {
            let array = eval(array, env, ctx)?;
            let indexes = eval_all(indexes, env, ctx)?;
            eval_subscript(&array, &indexes)
        }
        Expr::Sequence { call, args, position } => {
            let args = eval_all(args, env, ctx)?;
            call_sequence_function(*call, &args, *position, ctx).map_err(|error| error.at(position.get()))?
        }
        Expr::Subquery(subquery) => eval_subquery(subquery, env, ctx)?,
        Expr::RowId => Value::Int8(ctx.runtime.next_hidden_row_id()),
    })
}

#[inline(never)]
fn eval_let(operand: &Expr, steps: &[Expr], env: Env<'_>, ctx: &Context<'_>) -> Result<Value> {
    let mut value = eval(operand, env, ctx)?;
    for step in steps {
        let elements = [value, Value::Null];
        let inner = Env { elements: Some(&elements), ..env };
        value = match step {
            Expr::Call { function, args, .. } => {
                let mut arguments = deeper(|| eval_all(args, inner, ctx))?;
                // This leaves the earlier value unshared.
                drop(elements);
                ctx.with_current_settings(|eval| function.call_in_place(&mut arguments, eval))?
            }
            other => eval(other, inner, ctx)?,
        };
    }
    value.bounded()
}

/// Calls a scalar function. Up to two arguments need no allocation.
fn eval_call(function: &ResolvedFunction, args: &[Expr], env: Env<'_>, ctx: &Context<'_>) -> Result<Value> {
    let mut values = [Value::Null, Value::Null];
    if args.len() > values.len() {
        let values = eval_all(args, env, ctx)?;
        return ctx.with_current_settings(|eval| function.call(&values, eval));
    }
    ctx.runtime.with_temporaries(|| {
        for (value, arg) in values.iter_mut().zip(args) {
            *value = eval(arg, env, ctx)?;
            ctx.runtime.charge_temporary(value)?;
        }
        Ok::<_, SqlError>(())
    })?;
    ctx.with_current_settings(|eval| function.call(&values[..args.len()], eval))
}

fn unresolved_slot_error() -> SqlError {
    SqlError::internal("column slot is out of range for the row")
}

/// Borrows the value of an expression that needs no evaluation, such as a column or a constant.
pub(super) fn try_borrow_value<'v>(expr: &'v Expr, env: Env<'v>) -> Option<&'v Value> {
    match expr {
        Expr::Column { slot, .. } => env.value_at(*slot),
        Expr::Constant(value, _) => Some(value),
        Expr::Element(which, _) => env.elements.map(|elements| &elements[*which]),
        _ => None,
    }
}

/// Evaluates AND or OR in three-valued logic, short-circuiting at the first `decisive` value.
fn eval_and_or(list: &[Expr], decisive: bool, env: Env<'_>, ctx: &Context<'_>) -> Result<Value> {
    let mut unknown = false;
    for expr in list {
        match eval(expr, env, ctx)?.as_bool() {
            Some(truth) if truth == decisive => return Ok(Value::Bool(decisive)),
            Some(_) => {}
            None => unknown = true,
        }
    }
    Ok(if unknown { Value::Null } else { Value::Bool(!decisive) })
}

/// Evaluates `left op ANY (items)` or `left op ALL (items)`.
pub(super) fn eval_any_all(
    left: Value,
    items: impl Iterator<Item = Result<Value>>,
    comparison: &Expr,
    all: bool,
    env: Env<'_>,
    ctx: &Context<'_>,
) -> Result<Value> {
    let mut unknown = false;
    let mut elements = [left, Value::Null];
    for item in items {
        ctx.eval.check_cancel()?;
        elements[1] = item?;
        match eval(comparison, Env { elements: Some(&elements), ..env }, ctx)?.as_bool() {
            Some(truth) if truth != all => return Ok(Value::Bool(!all)),
            Some(_) => {}
            None => unknown = true,
        }
    }
    Ok(if unknown { Value::Null } else { Value::Bool(all) })
}

/// Builds an array from values. Values that are arrays become its inner dimensions.
fn build_array(values: Vec<Value>, element: rockpool_types::Type) -> Result<Value> {
    // The arrays of a domain are elements, unless they are already arrays of that domain.
    let is_dimension =
        |value: &Value| matches!(value, Value::Array(inner) if !element.is_domain() || inner.element == element);
    if !values.iter().any(is_dimension) {
        return Ok(Value::Array(Arc::new(Array::flat(element, values))));
    }
    let mut dimensions: Option<Vec<(usize, i32)>> = None;
    let mut all = Vec::new();
    for value in &values {
        let inner = match value {
            Value::Array(inner) => inner,
            _ => return Err(dimension_mismatch_error()),
        };
        match &dimensions {
            None => dimensions = Some(inner.dimensions.clone()),
            Some(first) if *first == inner.dimensions => {}
            Some(_) => return Err(dimension_mismatch_error()),
        }
        all.extend(inner.values.iter().cloned());
    }
    let mut dimensions = dimensions.unwrap_or_default();
    if !dimensions.is_empty() {
        dimensions.insert(0, (values.len(), 1));
    }
    Ok(Value::Array(Arc::new(Array { element, dimensions, values: all })))
}

fn dimension_mismatch_error() -> SqlError {
    let message = "multidimensional arrays must have array expressions with matching dimensions";
    SqlError::new(SqlState::ARRAY_SUBSCRIPT_ERROR, message)
}

pub fn eval_subscript(array: &Value, indexes: &[Value]) -> Value {
    let Value::Array(array) = array else { return Value::Null };
    if array.dimensions.len() != indexes.len() {
        return Value::Null;
    }
    let mut at = 0usize;
    for ((length, lower), index) in array.dimensions.iter().zip(indexes) {
        let Some(index) = index.as_i64() else { return Value::Null };
        match usize::try_from(index - i64::from(*lower)) {
            Ok(place) if place < *length => at = at * length + place,
            _ => return Value::Null,
        }
    }
    array.values.get(at).cloned().unwrap_or(Value::Null)
}

/// Returns the next reserved value of a sequence, or continues from this statement's own `setval`.
fn next_sequence_value(sequence: &Arc<Sequence>, position: Position, ctx: &Context<'_>) -> Result<i64> {
    let runtime = ctx.runtime;
    if let Some((last, called)) = runtime.sequences_set.borrow_mut().get_mut(&sequence.id) {
        (*last, *called) = (sequences::next_value_after(sequence, Some(*last))?, true);
        return Ok(*last);
    }
    if let Some(host) = runtime.host()
        && let Some(next) = host.next_sequence_value(sequence)?
    {
        return Ok(next);
    }
    let runtime = runtime.root();
    let mut numbers = runtime.numbers.borrow_mut();
    numbers.take_next(sequence.id).map_or_else(
        || {
            let wanted = SequenceRequest::new(sequence, numbers.next_request_size(sequence), ctx.store)?;
            *runtime.sequence_request.borrow_mut() = Some(wanted.with_position(position.get()));
            Err(SqlError::internal("the statement ran out of sequence values"))
        },
        Ok,
    )
}

fn call_sequence_function(call: SequenceCall, args: &[Value], position: Position, ctx: &Context<'_>) -> Result<Value> {
    let state = &ctx.runtime.session.state;
    let not_yet = |name: &str| {
        let message = format!("{name} is not yet defined in this session");
        SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
    };
    if call == SequenceCall::Last {
        let used = lock_session_state(state).last_sequence.and_then(|id| ctx.runtime.catalog.sequence_by_id(id));
        used.map_or(Ok(()), |sequence| super::access::check_sequence_call(call, sequence, ctx))?;
        let state = lock_session_state(state);
        let last = state.last_sequence.and_then(|id| state.sequence_values.get(&id).copied());
        return last.map(Value::Int8).ok_or_else(|| not_yet("lastval"));
    }
    let changes = match call {
        SequenceCall::Next => Some("nextval()"),
        SequenceCall::Set => Some("setval()"),
        SequenceCall::Curr | SequenceCall::Last => None,
    };
    if let (Some(name), true) = (changes, ctx.runtime.session.read_only) {
        let message = format!("cannot execute {name} in a read-only transaction");
        return Err(SqlError::new(SqlState::READ_ONLY_SQL_TRANSACTION, message));
    }
    let oid = match args.first() {
        Some(Value::Oid(oid)) => *oid,
        _ => return Ok(Value::Null),
    };
    let Some(sequence) = ctx.runtime.catalog.sequence_by_id(oid).cloned() else {
        let message = format!("relation with OID {oid} is not a sequence");
        return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
    };
    super::access::check_sequence_call(call, &sequence, ctx)?;
    match call {
        SequenceCall::Next => {
            let next = next_sequence_value(&sequence, position, ctx)?;
            let mut state = lock_session_state(state);
            state.sequence_values.insert(oid, next);
            state.last_sequence = Some(oid);
            Ok(Value::Int8(next))
        }
        SequenceCall::Curr => {
            let value = lock_session_state(state).sequence_values.get(&oid).copied();
            value.map(Value::Int8).ok_or_else(|| not_yet(&format!("currval of sequence \"{}\"", sequence.name)))
        }
        SequenceCall::Set => {
            let Some(value) = args.get(1).and_then(Value::as_i64) else { return Ok(Value::Null) };
            if !(sequence.min..=sequence.max).contains(&value) {
                let message = format!(
                    "setval: value {value} is out of bounds for sequence \"{}\" ({}..{})",
                    sequence.name, sequence.min, sequence.max
                );
                return Err(SqlError::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, message));
            }
            let called = args.get(2).and_then(Value::as_bool).unwrap_or(true);
            let last = if called { value } else { value.saturating_sub(sequence.increment) };
            if !ctx.runtime.host().map_or(Ok(false), |host| host.set_sequence_value(oid, last, called))? {
                ctx.runtime.sequences_set.borrow_mut().insert(oid, (last, called));
            }
            if called {
                lock_session_state(state).sequence_values.insert(oid, value);
            }
            Ok(Value::Int8(value))
        }
        SequenceCall::Last => Err(SqlError::internal("lastval should have been handled earlier")),
    }
}
