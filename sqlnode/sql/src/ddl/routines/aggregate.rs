//! Defines an aggregate from its support functions.

use rockpool_binder::{aggregate_function, choose_by_types};
use rockpool_catalog::{Aggregate, Polymorphism, Routine, RoutineBody, RoutineType, SupportFunction};
use rockpool_parser::RoutineOption;
use rockpool_parser::name::name_parts;
use rockpool_types::func::{ResolvedFunction, Volatility};
use rockpool_types::{PG_CATALOG, Result, SqlError, SqlState, Type, decode_text};
use sqlparser::ast::ObjectName;

use super::create::definition_error;
use crate::ddl::Ddl;

impl Ddl<'_> {
    pub(super) fn define_aggregate(&self, routine: &mut Routine, options: &[RoutineOption]) -> Result<()> {
        let (mut transition, mut finish, mut combine, mut state, mut initial) = (None, None, None, None, None);
        for option in options {
            match option {
                RoutineOption::Transition(name) => transition = Some(name),
                RoutineOption::Final(name) => finish = Some(name),
                RoutineOption::Combine(name) => combine = Some(name),
                RoutineOption::StateType(ty) => state = Some(self.signature_type(ty)?),
                RoutineOption::InitialState(text) => initial = Some(text.clone()),
                _ => {}
            }
        }
        let (transition, state) =
            transition.zip(state).ok_or_else(|| definition_error("an aggregate needs SFUNC and STYPE"))?;
        if !state.follows_from(routine.input_types()) {
            return Err(definition_error("cannot determine transition data type"));
        }
        let example = |ty: &RoutineType| {
            Polymorphism::example()
                .apply(ty)
                .ok_or_else(|| SqlError::unsupported("an aggregate over polymorphic ranges"))
        };
        let types = [&state].into_iter().chain(routine.input_types()).map(example).collect::<Result<Vec<_>>>()?;
        let (transition, step) = self.support_function(transition, &types)?;
        if !step.result.same_base(&types[0]) {
            return Err(SqlError::new(
                SqlState::DATATYPE_MISMATCH,
                "the transition function must return the type of the state",
            ));
        }
        match (&initial, state.concrete()) {
            (Some(text), Some(ty)) => drop(decode_text(text, &ty, &self.runtime.eval_context().text())?),
            (None, _) if step.strict && types.get(1) != types.first() => {
                return Err(definition_error(
                    "a strict transition function needs INITCOND, unless the state has the type of the input",
                ));
            }
            _ => {}
        }
        let (finish, last) = finish.map(|name| self.support_function(name, &types[..1])).transpose()?.unzip();
        let combine =
            combine.map(|name| self.support_function(name, &[types[0].clone(), types[0].clone()])).transpose()?;
        routine.result = last.map_or_else(|| state.clone(), |last| state.generalize(last.result));
        routine.options.volatility = Volatility::Immutable;
        routine.body = RoutineBody::Aggregate(Aggregate {
            state,
            initial,
            transition,
            finish,
            combine: combine.map(|(it, _)| it),
        });
        Ok(())
    }

    fn support_function(&self, name: &ObjectName, types: &[Type]) -> Result<(SupportFunction, ResolvedFunction)> {
        let parts = name_parts(name)?;
        let function = match choose_by_types(&self.catalog.routines.resolve(&parts, &self.path), types) {
            Some(routine) => self.require_execute(&routine).map(|()| SupportFunction::Routine(routine.id))?,
            None => SupportFunction::BuiltIn(parts.strip_prefix(&[PG_CATALOG.to_owned()]).unwrap_or(&parts).join(".")),
        };
        aggregate_function(&function, types, self.catalog).map(|resolved| (function, resolved))
    }
}
