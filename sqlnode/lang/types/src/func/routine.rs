//! Calls of user-defined functions and aggregates, which the SQL layer implements, and the functions that describe them.

use std::sync::Arc;

use super::arguments::{int_arg, text_arg};
use super::entry::{Accumulator, Call, Entry, FunctionKind, Implementation, Volatility};
use super::registry::ResolvedFunction;
use crate::context::{EvalContext, RoutineText};
use crate::datum::{Type, Value, decode_text};
use crate::error::{Result, SqlError};

/// The names and types of a record's fields.
pub type RecordFields = Arc<[(String, Type)]>;

/// The user-defined routine that a [`ResolvedFunction`] stands for.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct UserRoutine {
    pub oid: u32,
    pub name: String,
    /// The fields of a result of type `record`, if the definition or the caller gives them.
    pub fields: Option<RecordFields>,
    pub aggregate: Option<Arc<UserAggregate>>,
}

#[derive(Debug)]
pub struct UserAggregate {
    transition: ResolvedFunction,
    finish: Option<ResolvedFunction>,
    initial: Option<String>,
}

/// A call of a user-defined routine.
#[derive(Debug)]
#[non_exhaustive]
pub struct RoutineCall {
    pub function: ResolvedFunction,
    /// The arguments, which the call replaces with its results.
    pub values: Vec<Value>,
}

impl UserRoutine {
    pub fn new(oid: u32, name: &str) -> UserRoutine {
        UserRoutine { oid, name: name.to_owned(), ..UserRoutine::default() }
    }

    /// Makes the routine callable through [`CatalogLookup::call_routine`](crate::CatalogLookup::call_routine), which
    /// also handles NULL arguments.
    pub fn resolve(
        self,
        arguments: Vec<Type>,
        result: Type,
        kind: FunctionKind,
        volatility: Volatility,
    ) -> ResolvedFunction {
        let body =
            Implementation::Scalar(|_, _| Err(SqlError::internal("a user-defined routine has no built-in code")));
        ResolvedFunction {
            name: "routine",
            arguments,
            result,
            kind,
            volatility,
            strict: false,
            body,
            since_version: 7,
            routine: Some(Arc::new(self)),
        }
    }
}

impl ResolvedFunction {
    /// Returns `None` for a built-in function.
    #[inline]
    pub fn routine(&self) -> Option<&UserRoutine> {
        self.routine.as_deref()
    }

    #[inline(never)]
    pub(super) fn call_routine(&self, arguments: &[Value], context: &EvalContext<'_>) -> Result<Vec<Value>> {
        let mut call = RoutineCall { function: self.clone(), values: arguments.to_vec() };
        context.catalog.call_routine(&mut call, context.store).map(|()| call.values)
    }

    pub fn display_name(&self) -> &str {
        self.routine().map_or(self.name, |routine| &routine.name)
    }

    pub fn is_same_overload(&self, other: &ResolvedFunction) -> bool {
        let oid = |function: &ResolvedFunction| function.routine().map(|routine| routine.oid);
        self.name == other.name && self.arguments == other.arguments && oid(self) == oid(other)
    }
}

impl UserAggregate {
    /// `initial` is the text of the first state. A transition function that is strict must be marked so.
    pub fn new(transition: ResolvedFunction, finish: Option<ResolvedFunction>, initial: Option<String>) -> Self {
        UserAggregate { transition, finish, initial }
    }

    pub(super) fn accumulator(self: &Arc<Self>) -> Box<dyn Accumulator> {
        Box::new(UserAccumulator { aggregate: Arc::clone(self), state: None })
    }
}

struct UserAccumulator {
    aggregate: Arc<UserAggregate>,
    /// `None` before the first row.
    state: Option<Value>,
}

impl UserAccumulator {
    fn current_state(&self, context: &EvalContext<'_>) -> Result<Value> {
        match (&self.state, &self.aggregate.initial) {
            (None, Some(text)) => decode_text(text, &self.aggregate.transition.result, &context.text()),
            (state, _) => Ok(state.clone().unwrap_or(Value::Null)),
        }
    }
}

impl Accumulator for UserAccumulator {
    fn update(&mut self, arguments: &[Value], context: &EvalContext<'_>) -> Result<()> {
        let UserAggregate { transition, initial, .. } = &*self.aggregate;
        // A strict transition function skips NULL inputs, and without an initial state starts from the first input.
        self.state = match transition.strict {
            true if arguments.iter().any(Value::is_null) => return Ok(()),
            true if self.state.is_none() && initial.is_none() => arguments.first().cloned(),
            _ => Some(transition.call(&[&[self.current_state(context)?], arguments].concat(), context)?),
        };
        Ok(())
    }

    fn keeps_rows(&self) -> bool {
        let state = &self.aggregate.transition.result;
        state.length() < 0 && !matches!(state, Type::Numeric(_))
    }

    fn finish(&mut self, context: &EvalContext<'_>) -> Result<Value> {
        let state = self.current_state(context)?;
        match &self.aggregate.finish {
            Some(finish) => {
                // FINALFUNC_EXTRA adds a NULL for each input.
                let mut arguments = vec![state];
                arguments.resize(finish.arguments.len(), Value::Null);
                finish.call(&arguments, context)
            }
            None => Ok(state),
        }
    }
}

fn describe(a: &[Value], part: RoutineText, call: &Call<'_>) -> Result<Value> {
    Ok(call.context.catalog.routine_text(int_arg(&a[0]) as u32, part).map_or(Value::Null, Value::text))
}

pub(super) fn definition(a: &[Value], call: &Call<'_>) -> Result<Value> {
    describe(a, RoutineText::Definition, call)
}

pub(super) fn identity_arguments(a: &[Value], call: &Call<'_>) -> Result<Value> {
    describe(a, RoutineText::IdentityArguments, call)
}

pub(super) fn standard_body(a: &[Value], call: &Call<'_>) -> Result<Value> {
    describe(a, RoutineText::StandardBody, call)
}

pub(super) fn parameter_default(a: &[Value], call: &Call<'_>) -> Result<Value> {
    describe(a, RoutineText::Default(usize::try_from(int_arg(&a[1]) - 1).unwrap_or(usize::MAX)), call)
}

pub(super) fn trigger_definition(a: &[Value], call: &Call<'_>) -> Result<Value> {
    describe(a, RoutineText::Trigger { pretty: a.get(1).and_then(Value::as_bool) == Some(true) }, call)
}

pub(super) fn is_visible(a: &[Value], call: &Call<'_>) -> Result<Value> {
    Ok(Value::Bool(call.context.catalog.routine_is_visible(int_arg(&a[0]) as u32)))
}

fn to_regproc(a: &[Value], call: &Call<'_>) -> Result<Value> {
    Ok(call.context.catalog.function_oid(text_arg(&a[0])).map_or(Value::Null, Value::Oid))
}

fn to_regprocedure(a: &[Value], call: &Call<'_>) -> Result<Value> {
    Ok(call.context.catalog.procedure_oid(text_arg(&a[0])).map_or(Value::Null, Value::Oid))
}

pub(super) const VERSION_7_FUNCTIONS: &[Entry] = &[
    Entry::scalar("to_regproc", "text", "regproc", to_regproc).stable(),
    Entry::scalar("to_regprocedure", "text", "regprocedure", to_regprocedure).stable(),
];
