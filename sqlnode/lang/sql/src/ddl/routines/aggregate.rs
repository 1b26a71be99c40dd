//! Defines an aggregate from its support functions.

use rockpool_catalog::{Aggregate, AggregateMode, Routine, RoutineBody, RoutineType, SupportFunction};
use rockpool_parser::RoutineOption;
use rockpool_types::func::Volatility;
use rockpool_types::{Result, SqlError, SqlState, Type, decode_text};
use sqlparser::ast::ObjectName;

use super::attributes::{Attributes, example_types, generalize};
use super::create::definition_error;
use crate::ddl::Ddl;

/// With the prefix `m`, these describe the moving-aggregate mode.
const MODE_ATTRIBUTES: [&str; 7] =
    ["sfunc", "stype", "sspace", "initcond", "finalfunc", "finalfunc_extra", "finalfunc_modify"];
const OTHER_ATTRIBUTES: [&str; 7] =
    ["basetype", "combinefunc", "minvfunc", "sortop", "serialfunc", "deserialfunc", "hypothetical"];

struct CheckedMode {
    mode: AggregateMode,
    result: RoutineType,
    is_strict: bool,
}

fn parse_modify(text: &str) -> Option<u8> {
    match text {
        "read_only" => Some(b'r'),
        "shareable" => Some(b's'),
        "read_write" => Some(b'w'),
        _ => None,
    }
}

impl Ddl<'_> {
    pub(super) fn define_aggregate(&self, routine: &mut Routine, options: &[RoutineOption]) -> Result<()> {
        let attributes = self.read_attributes(options, |name| {
            OTHER_ATTRIBUTES.contains(&name) || MODE_ATTRIBUTES.contains(&name.strip_prefix('m').unwrap_or(name))
        });
        let CheckedMode { mode: plain, result, .. } = self.aggregate_mode(routine, attributes)?;
        if attributes.flag("hypothetical")? {
            return Err(definition_error("only ordered-set aggregates can be hypothetical"));
        }
        if attributes.get("serialfunc").or(attributes.get("deserialfunc")).is_some() {
            return Err(definition_error("only a state of type internal has serialization functions"));
        }
        let states = example_types([&plain.state; 2])?;
        let combine = attributes.function("combinefunc").map(|name| self.state_function(name, &states)).transpose()?;
        (routine.result, routine.options.volatility) = (result, Volatility::Immutable);
        let moving = self.moving_mode(routine, attributes.with_prefix("m"))?;
        routine.body =
            RoutineBody::Aggregate(Box::new(Aggregate { plain, moving, combine: combine.map(|(it, _)| it) }));
        Ok(())
    }

    /// Resolves a function that returns a new state, and says whether it is strict.
    fn state_function(&self, name: &ObjectName, types: &[Type]) -> Result<(SupportFunction, bool)> {
        let (function, resolved) = self.support_function(name, types)?;
        if !resolved.result.same_base(&types[0]) {
            return Err(SqlError::new(
                SqlState::DATATYPE_MISMATCH,
                format!("function {name} must return the type of the state"),
            ));
        }
        Ok((function, resolved.strict))
    }

    fn aggregate_mode(&self, routine: &Routine, attributes: Attributes<'_>) -> Result<CheckedMode> {
        let (Some(transition), Some(state)) = (attributes.function("sfunc"), attributes.ty("stype")) else {
            return Err(definition_error("an aggregate needs a transition function and a state type"));
        };
        let (state, initial) = (self.signature_type(state)?, attributes.text("initcond"));
        if !state.follows_from(routine.input_types()) {
            return Err(definition_error("cannot determine transition data type"));
        }
        let declared: Vec<_> = [&state].into_iter().chain(routine.input_types()).collect();
        let types = example_types(declared.clone())?;
        let (transition, is_strict) = self.state_function(transition, &types)?;
        match (&initial, state.concrete()) {
            (Some(text), Some(ty)) => drop(decode_text(text, &ty, &self.runtime.eval_context().text())?),
            (None, _) if is_strict && types.get(1) != types.first() => {
                return Err(definition_error(
                    "a strict transition function needs INITCOND, unless the state has the type of the input",
                ));
            }
            _ => {}
        }
        let finish_takes_inputs = attributes.flag("finalfunc_extra")?;
        let finish_types = if finish_takes_inputs { &types[..] } else { &types[..1] };
        let (finish, last) =
            attributes.function("finalfunc").map(|name| self.support_function(name, finish_types)).transpose()?.unzip();
        if finish_takes_inputs && last.as_ref().is_some_and(|last| last.strict) {
            return Err(definition_error("a final function with extra arguments must not be strict"));
        }
        let result = last.map_or_else(|| state.clone(), |last| generalize(last.result, declared));
        let finish_modifies = attributes.value("finalfunc_modify", b'r', parse_modify)?;
        let state_bytes = attributes.value("sspace", 0, |text| text.parse().ok())?;
        let mode =
            AggregateMode { state, initial, transition, finish, finish_takes_inputs, finish_modifies, state_bytes };
        Ok(CheckedMode { mode, result, is_strict })
    }

    fn moving_mode(
        &self,
        routine: &Routine,
        attributes: Attributes<'_>,
    ) -> Result<Option<(AggregateMode, SupportFunction)>> {
        let inverse = match attributes.function("invfunc") {
            Some(inverse) => inverse,
            None if MODE_ATTRIBUTES.iter().all(|name| attributes.get(name).is_none()) => return Ok(None),
            None => return Err(definition_error("a moving aggregate needs MSFUNC, MINVFUNC and MSTYPE")),
        };
        let CheckedMode { mode, result, is_strict } = self.aggregate_mode(routine, attributes)?;
        let types = example_types([&mode.state].into_iter().chain(routine.input_types()))?;
        match self.state_function(inverse, &types)? {
            (_, strict) if strict != is_strict => Err(definition_error("MSFUNC and MINVFUNC must be equally strict")),
            _ if result != routine.result => {
                Err(definition_error("both modes of an aggregate must return the same type"))
            }
            (inverse, _) => Ok(Some((mode, inverse))),
        }
    }
}
