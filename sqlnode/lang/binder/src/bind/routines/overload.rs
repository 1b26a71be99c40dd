//! Chooses among the overloads of a user-defined routine, by the rules of chapter 10 of PostgreSQL's manual.

use std::sync::Arc;

use rockpool_catalog::{Catalog, ParameterMode, Polymorphism, Routine, RoutineKind, RoutineType, SupportFunction};
use rockpool_types::func::{FunctionKind, ResolvedFunction, UserAggregate, UserRoutine, resolve_function};
use rockpool_types::{CastContext, Result, SqlError, SqlState, Type, TypeCategory, can_cast};

/// How a call's arguments are written.
pub(super) struct Notation<'a> {
    pub(super) positional: usize,
    pub(super) names: Vec<&'a str>,
    /// True if the last argument is marked VARIADIC.
    pub(super) passes_array: bool,
}

/// A routine with a call's arguments assigned to its parameters.
pub(super) struct Candidate {
    pub(super) routine: Arc<Routine>,
    /// For each argument, the position of its parameter and the type that it needs.
    pub(super) arguments: Vec<(usize, RoutineType)>,
    /// True if the last arguments are gathered into an array.
    pub(super) gathers: bool,
}

impl Candidate {
    /// Returns `None` if the number or the names of the arguments don't fit.
    pub(super) fn new(routine: &Arc<Routine>, notation: &Notation<'_>) -> Option<Candidate> {
        let parameters = routine.parameters.iter().enumerate();
        let passed: Vec<_> =
            parameters.filter(|(_, it)| it.mode.is_input() || routine.kind == RoutineKind::Procedure).collect();
        let variadic = passed.last().filter(|(_, it)| it.mode == ParameterMode::Variadic && !notation.passes_array);
        let positional = (0..notation.positional).map(|at| match variadic {
            Some((position, last)) if at + 1 >= passed.len() => Some((*position, last.ty.element()?)),
            _ => passed.get(at).map(|(position, it)| (*position, it.ty.clone())),
        });
        let named = notation.names.iter().map(|name| {
            let (position, it) =
                passed.iter().skip(notation.positional).find(|(_, it)| it.name == *name && variadic.is_none())?;
            Some((*position, it.ty.clone()))
        });
        let arguments: Vec<_> = positional.chain(named).collect::<Option<_>>()?;
        let is_complete =
            passed.iter().all(|(position, it)| it.default.is_some() || arguments.iter().any(|(at, _)| at == position));
        let gathers = variadic.is_some() && notation.positional >= passed.len();
        is_complete.then(|| Candidate { routine: Arc::clone(routine), arguments, gathers })
    }

    pub(super) fn declared(&self) -> impl Iterator<Item = &RoutineType> {
        self.arguments.iter().map(|(_, ty)| ty)
    }

    fn accepts(&self, types: &[Type]) -> bool {
        Polymorphism::deduce(self.declared().zip(types)).is_some_and(|deduced| {
            self.declared()
                .zip(types)
                .all(|(to, from)| deduced.apply(to).is_none_or(|to| can_cast(from, &to, CastContext::Implicit)))
        })
    }

    /// Counts the arguments for which `test` holds, given the parameter's type and the argument's.
    fn count(&self, types: &[Type], test: impl Fn(&Type, &Type) -> bool) -> usize {
        self.declared().zip(types).filter(|(to, from)| to.as_sql().is_some_and(|to| test(to, from))).count()
    }

    pub(super) fn is_exact(&self, types: &[Type]) -> bool {
        self.count(types, Type::same_base) == types.len()
    }

    fn category(&self, at: usize) -> TypeCategory {
        self.arguments[at].1.as_sql().map_or(TypeCategory::Pseudo, Type::category)
    }
}

fn keep_best<S: Ord>(candidates: &mut Vec<Candidate>, score: impl Fn(&Candidate) -> S) {
    let best = candidates.iter().map(&score).max();
    candidates.retain(|candidate| Some(score(candidate)) == best);
}

/// Returns the best matches. Several make the call ambiguous.
pub(super) fn best_candidates(routines: &[Arc<Routine>], notation: &Notation<'_>, types: &[Type]) -> Vec<Candidate> {
    let mut found: Vec<Candidate> =
        routines.iter().filter_map(|it| Candidate::new(it, notation)).filter(|it| it.accepts(types)).collect();
    let is_same = |to: &Type, from: &Type| to.same_base(from.without_domain());
    keep_best(&mut found, |it| (it.is_exact(types), it.count(types, is_same)));
    keep_best(&mut found, |it| {
        it.count(types, |to, from| is_same(to, from) || (to.is_preferred() && to.category() == from.category()))
    });
    for at in (0..types.len()).filter(|at| types[*at] == Type::Unknown) {
        keep_best(&mut found, |it| it.category(at) == TypeCategory::String);
        if found.windows(2).all(|pair| pair[0].category(at) == pair[1].category(at)) {
            keep_best(&mut found, |it| it.arguments[at].1.as_sql().is_some_and(Type::is_preferred));
        }
    }
    let mut known = types.iter().filter(|ty| **ty != Type::Unknown);
    if let Some(first) = known.next().filter(|first| known.all(|ty| ty.same_base(first))) {
        keep_best(&mut found, |it| it.accepts(&vec![first.clone(); types.len()]));
    }
    // Among those that take the same types, the first schema on the path wins, and then one that is not variadic.
    if let Some(first) = found.first().filter(|first| found.iter().all(|it| it.declared().eq(first.declared()))) {
        let schema = first.routine.schema.clone();
        keep_best(&mut found, |it| (it.routine.schema == schema, !it.gathers));
    }
    found
}

/// Returns the only function that takes arguments of these types without a cast, as those of an aggregate must.
pub fn choose_by_types(routines: &[&Arc<Routine>], types: &[Type]) -> Option<Arc<Routine>> {
    let fits =
        |it: &&&Arc<Routine>| it.kind == RoutineKind::Function && !it.returns_set && it.inputs().count() == types.len();
    let routines: Vec<_> = routines.iter().filter(fits).map(|it| Arc::clone(it)).collect();
    let [best] =
        best_candidates(&routines, &Notation { positional: types.len(), names: vec![], passes_array: true }, types)
            .try_into()
            .ok()?;
    Some(best.routine)
}

pub(super) fn undetermined_error() -> SqlError {
    SqlError::new(SqlState::DATATYPE_MISMATCH, "could not determine polymorphic type because input has type unknown")
}

/// Resolves a routine for the types of all its inputs. `columns` is the caller's column definition list.
pub(super) fn resolve_routine(
    routine: &Routine,
    inputs: &[Type],
    columns: Option<rockpool_types::func::RecordFields>,
    catalog: &Catalog,
) -> Result<ResolvedFunction> {
    let (types, mut user) =
        (routine.call_types(inputs).ok_or_else(undetermined_error)?, UserRoutine::new(routine.id, &routine.name));
    let inputs = routine.parameters.iter().zip(types.parameters).filter(|(it, _)| it.mode.is_input());
    let inputs: Vec<Type> = inputs.map(|(_, ty)| ty).collect();
    let mut kind = if routine.returns_set { FunctionKind::Set } else { FunctionKind::Scalar };
    if let Some(aggregate) = routine.aggregate().map(|aggregate| &aggregate.plain) {
        let state = [types.polymorphism.apply(&aggregate.state).ok_or_else(undetermined_error)?];
        let all = [&state, &inputs[..]].concat();
        let transition = aggregate_function(&aggregate.transition, &all, catalog)?;
        let finish_types = if aggregate.finish_takes_inputs { &all[..] } else { &state };
        let finish =
            aggregate.finish.as_ref().map(|finish| aggregate_function(finish, finish_types, catalog)).transpose()?;
        if !transition.result.same_base(&state[0])
            || !finish.as_ref().unwrap_or(&transition).result.same_base(&types.result)
        {
            return Err(SqlError::new(
                SqlState::DATATYPE_MISMATCH,
                format!("the functions of aggregate {} do not fit these arguments", routine.name),
            ));
        }
        user.aggregate = Some(Arc::new(UserAggregate::new(transition, finish, aggregate.initial.clone())));
        kind = FunctionKind::Aggregate;
    }
    user.fields = types.outputs.or(columns);
    Ok(user.resolve(inputs, types.result, kind, routine.options.volatility))
}

/// Resolves a function of an aggregate, operator or cast. Its arguments are never cast.
pub fn aggregate_function(function: &SupportFunction, types: &[Type], catalog: &Catalog) -> Result<ResolvedFunction> {
    let resolved = match function {
        SupportFunction::BuiltIn(name) => resolve_function(name, types)?,
        SupportFunction::Routine(id) => {
            let routine =
                catalog.routines.by_id(*id).ok_or_else(|| SqlError::corrupted("a routine has lost its function"))?;
            let mut resolved = resolve_routine(routine, types, None, catalog)?;
            resolved.strict = routine.options.strict;
            resolved
        }
    };
    let fits =
        |(to, from): (&Type, &Type)| to.same_base(from) || (*to == Type::Text && matches!(from, Type::Varchar(_)));
    if resolved.kind != FunctionKind::Scalar || !resolved.arguments.iter().zip(types).all(fits) {
        let message = format!("function {} would need a cast of its arguments", resolved.display_name());
        return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message));
    }
    Ok(resolved)
}
