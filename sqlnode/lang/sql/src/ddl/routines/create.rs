//! Executes CREATE FUNCTION, PROCEDURE, AGGREGATE and OPERATOR.

use std::mem::discriminant;

use rockpool_catalog::access::meta::is_internal_schema;
use rockpool_catalog::access::{Securable, denied_error};
use rockpool_catalog::session::join_setting_values;
use rockpool_catalog::{
    Parameter, ParameterMode, Routine, RoutineBody, RoutineKind, RoutineOptions, RoutineType, check_identifier_length,
};
use rockpool_parser::name::name_parts;
use rockpool_parser::{CreateRoutine, ParameterSyntax, RoutineOption, TypeSyntax};
use rockpool_types::{PG_CATALOG, Result, SqlError, SqlState, Type};

use super::attributes::attribute_name;
use crate::ddl::Ddl;

/// Maximum number of SET clauses of a routine.
const SETTINGS_MAX: usize = 100;

pub(super) fn definition_error(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::INVALID_FUNCTION_DEFINITION, message)
}

pub(super) fn duplicate_routine_error(routine: &Routine) -> SqlError {
    SqlError::new(
        SqlState::DUPLICATE_FUNCTION,
        format!("function \"{}\" already exists with same argument types", routine.name),
    )
}

pub(super) fn reject_internal_schema(schema: &str) -> Result<()> {
    if is_internal_schema(schema) {
        Err(denied_error(format!("schema {schema} cannot have routines or triggers")))
    } else {
        Ok(())
    }
}

pub(super) fn check_options(options: &[RoutineOption]) -> Result<()> {
    for (at, option) in options.iter().enumerate() {
        rockpool_budget::checkpoint();
        match option {
            RoutineOption::Unsupported(what) => return Err(SqlError::unsupported(what)),
            RoutineOption::Set(..) | RoutineOption::Reset(_) => {}
            _ if attribute_name(option).is_some() => {}
            _ if options[..at].iter().all(|other| discriminant(other) != discriminant(option)) => {}
            _ => return Err(SqlError::new(SqlState::SYNTAX_ERROR, "conflicting or redundant options")),
        }
    }
    Ok(())
}

fn check_parameter(parameter: &Parameter, earlier: &[Parameter], kind: RoutineKind) -> Result<()> {
    let Parameter { name, mode, ty, default } = parameter;
    let is_passed = mode.is_input() || kind == RoutineKind::Procedure;
    let clashes = |it: &Parameter| {
        it.name == *name && ((it.mode.is_input() && mode.is_input()) || (it.mode.is_output() && mode.is_output()))
    };
    let problems = [
        (!name.is_empty() && earlier.iter().any(clashes), "a parameter name is used more than once"),
        (
            is_passed && earlier.iter().any(|it| it.mode == ParameterMode::Variadic),
            "VARIADIC parameter must be the last input parameter",
        ),
        (*mode == ParameterMode::Variadic && ty.element().is_none(), "VARIADIC parameter must be an array"),
        (default.is_some() && !mode.is_input(), "only input parameters can have default values"),
        (
            is_passed && default.is_none() && earlier.iter().any(|it| it.default.is_some()),
            "parameters after one with a default value must also have defaults",
        ),
        (
            *mode == ParameterMode::Table && earlier.iter().any(|it| it.mode.is_output() && it.mode != *mode),
            "RETURNS TABLE cannot be combined with OUT parameters",
        ),
        (
            kind == RoutineKind::Aggregate && (mode.is_output() || default.is_some()),
            "an aggregate has neither output parameters nor defaults",
        ),
        (ty.is_trigger() || ty.as_sql() == Some(&Type::Void), "a parameter cannot be of type trigger or void"),
    ];
    problems.into_iter().find(|(applies, _)| *applies).map_or(Ok(()), |(_, message)| Err(definition_error(message)))
}

/// Rejects a replacement that would break the calls in views and stored expressions.
fn check_replacement(old: &Routine, new: &Routine) -> Result<()> {
    if old.kind != new.kind {
        return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, "cannot change routine kind"));
    }
    let fields = |it: &Routine| {
        it.outputs()
            .filter(|_| it.returns_outputs_as_record())
            .map(|it| (it.name.clone(), it.ty.oid()))
            .collect::<Vec<_>>()
    };
    let mut inputs = old.inputs().zip(new.inputs());
    let message = if (&old.result, old.returns_set, fields(old)) != (&new.result, new.returns_set, fields(new)) {
        "cannot change return type of existing function"
    } else if inputs.any(|(old, new)| {
        (!old.name.is_empty() && old.name != new.name) || (old.default.is_some() && new.default.is_none())
    }) {
        "cannot rename the input parameters of an existing function, or remove their defaults"
    } else {
        return Ok(());
    };
    Err(definition_error(message).with_hint(format!("Use DROP {} first.", old.kind.name().to_uppercase())))
}

impl<'a> Ddl<'a> {
    pub(super) fn create_routine(&mut self, create: &CreateRoutine) -> Result<&'static str> {
        self.runtime.session.require_version(7, "a user-defined routine")?;
        check_options(&create.options)?;
        if matches!(&name_parts(&create.name)?[..], [schema, _] if schema == PG_CATALOG) {
            return Err(SqlError::unsupported("a routine in schema pg_catalog"));
        }
        let (schema, name) = self.resolve_place(&create.name, false)?;
        reject_internal_schema(&schema)?;
        let mut routine = Routine {
            id: self.writer.allocate_oid(),
            schema,
            name,
            owner: self.runtime.session.user.clone(),
            kind: create.kind,
            parameters: self.bind_parameters(&create.parameters, create.kind)?,
            result: RoutineType::Sql(Type::Void),
            returns_set: create.returns_set,
            body: RoutineBody::Sql(String::new()),
            options: RoutineOptions::default(),
            compiled: Default::default(),
        };
        create.options.iter().try_for_each(|option| self.apply_routine_option(&mut routine, option))?;
        match create.kind {
            RoutineKind::Aggregate => self.define_aggregate(&mut routine, &create.options)?,
            RoutineKind::Operator => self.define_operator(&mut routine, &create.options)?,
            _ => routine.result = self.result_type(&routine, create.result.as_ref())?,
        }
        if let Some(old) = self.routine_with_signature(&routine) {
            if !create.or_replace {
                return Err(duplicate_routine_error(old));
            }
            self.authority().require_owner(&Securable::routine(old))?;
            check_replacement(old, &routine)?;
            (routine.id, routine.owner) = (old.id, old.owner.clone());
        }
        if matches!(create.kind, RoutineKind::Function | RoutineKind::Procedure) {
            self.define_body(&mut routine, &create.options)?;
        }
        self.writer.put_routine(&routine)?;
        Ok(match create.kind {
            RoutineKind::Function => "CREATE FUNCTION",
            RoutineKind::Procedure => "CREATE PROCEDURE",
            RoutineKind::Aggregate => "CREATE AGGREGATE",
            RoutineKind::Operator => "CREATE OPERATOR",
            RoutineKind::Cast => "CREATE CAST",
        })
    }

    pub(super) fn routine_with_signature(&self, like: &Routine) -> Option<&'a Routine> {
        let mut overloads = self.catalog.routines.in_schema(like.kind, &like.schema, &like.name).into_iter();
        overloads.find(|other| other.input_types().eq(like.input_types())).map(AsRef::as_ref)
    }

    /// A routine's types have no modifiers.
    pub(super) fn signature_type(&self, syntax: &TypeSyntax) -> Result<RoutineType> {
        self.binder()
            .bind_routine_type(syntax)
            .map(|ty| ty.as_sql().map(|ty| RoutineType::Sql(ty.base())).unwrap_or(ty))
    }

    pub(super) fn bind_parameters(&self, written: &[ParameterSyntax], kind: RoutineKind) -> Result<Vec<Parameter>> {
        if written.len() > Routine::PARAMETERS_MAX {
            return Err(SqlError::new(
                SqlState::TOO_MANY_ARGUMENTS,
                format!("functions cannot have more than {} parameters", Routine::PARAMETERS_MAX),
            ));
        }
        let mut parameters = Vec::new();
        for ParameterSyntax { name, mode, ty, default } in written {
            let mut parameter =
                Parameter { name: name.clone(), mode: *mode, ty: self.signature_type(ty)?, default: None };
            if !name.is_empty() {
                check_identifier_length(name)?;
            }
            if let Some(default) = default {
                let ty = parameter.ty.concrete().map_or_else(|| self.binder().type_of_expr(default), Ok)?;
                let default = self.binder().bind_stored_expr(default, None, &ty)?;
                if default.has_subquery() {
                    return Err(SqlError::new(
                        SqlState::FEATURE_NOT_SUPPORTED,
                        "cannot use subquery in DEFAULT expression",
                    ));
                }
                parameter.default = Some(self.store_expression(&default)?);
            }
            check_parameter(&parameter, &parameters, kind)?;
            parameters.push(parameter);
        }
        Ok(parameters)
    }

    fn result_type(&self, routine: &Routine, written: Option<&TypeSyntax>) -> Result<RoutineType> {
        let implied = match routine.outputs().next() {
            _ if routine.returns_outputs_as_record() => Some(RoutineType::Sql(Type::Record)),
            Some(output) => Some(output.ty.clone()),
            None => (routine.kind == RoutineKind::Procedure).then_some(RoutineType::Sql(Type::Void)),
        };
        let result = match (written.map(|ty| self.signature_type(ty)).transpose()?, implied) {
            (Some(written), Some(implied)) if written != implied => {
                return Err(definition_error("the result type does not match the OUT parameters"));
            }
            (written, implied) => {
                written.or(implied).ok_or_else(|| definition_error("function result type must be specified"))?
            }
        };
        if !routine.outputs().map(|it| &it.ty).chain([&result]).all(|ty| ty.follows_from(routine.input_types())) {
            return Err(definition_error("cannot determine result data type")
                .with_detail("A polymorphic result needs a matching polymorphic input."));
        }
        if result.is_trigger() && (routine.returns_set || !routine.parameters.is_empty()) {
            return Err(definition_error("trigger functions cannot have declared arguments").with_hint("Use TG_ARGV."));
        }
        Ok(result)
    }

    pub(super) fn apply_routine_option(&self, routine: &mut Routine, option: &RoutineOption) -> Result<()> {
        use RoutineOption as O;
        let invalid = |message: &str| SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message);
        let positive = |text: &str| {
            text.parse()
                .ok()
                .filter(|it: &f32| *it > 0.0 && it.is_finite())
                .ok_or_else(|| invalid("COST and ROWS must be positive"))
        };
        let options = &mut routine.options;
        match option {
            O::Volatility(_) | O::Strict(_) | O::Leakproof(_) | O::Parallel(_) | O::Cost(_) | O::Rows(_)
                if routine.kind == RoutineKind::Procedure =>
            {
                return Err(definition_error("invalid attribute in procedure definition"));
            }
            O::Leakproof(true) if !self.authority().is_superuser => {
                return Err(denied_error("only superuser can define a leakproof function"));
            }
            O::Rows(_) if !routine.returns_set => return Err(invalid("ROWS needs a function that returns a set")),
            O::Volatility(volatility) => options.volatility = *volatility,
            O::Strict(strict) => options.strict = *strict,
            O::SecurityDefiner(definer) => options.security_definer = *definer,
            O::Leakproof(leakproof) => options.leakproof = *leakproof,
            O::Parallel(parallel) => options.parallel = *parallel,
            O::Cost(cost) => options.cost = positive(cost)?,
            O::Rows(rows) => options.rows = positive(rows)?,
            O::Reset(name) => options.settings.retain(|(own, _)| name.as_ref().is_some_and(|name| name != own)),
            O::Set(..) if options.settings.len() >= SETTINGS_MAX => {
                return Err(SqlError::new(
                    SqlState::PROGRAM_LIMIT_EXCEEDED,
                    format!("a routine may have {SETTINGS_MAX} SET clauses"),
                ));
            }
            O::Set(name, values) => {
                options.settings.retain(|(own, _)| own != name);
                options.settings.push((name.clone(), self.setting_value(name, values.as_deref())?));
            }
            _ => {}
        }
        Ok(())
    }

    fn setting_value(&self, name: &str, values: Option<&[String]>) -> Result<String> {
        let mut session = self.runtime.session.clone();
        rockpool_plan::system::check_setting_name(name, &session)?;
        let value = match values {
            Some(values) => join_setting_values(name, values),
            None if name == "search_path" && !session.settings.contains_key(name) => {
                join_setting_values(name, &session.search_path)
            }
            None => session.settings.get(name).cloned().unwrap_or_default(),
        };
        session.set_for_routine(name, &value).map(|()| value)
    }
}
