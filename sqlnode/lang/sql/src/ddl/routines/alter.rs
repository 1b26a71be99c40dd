//! Finds the routines that statements name, and alters, drops and comments on them.

use rockpool_catalog::access::Securable;
use rockpool_catalog::routine_type_name;
use rockpool_catalog::{Routine, RoutineKind};
use rockpool_parser::name::name_parts;
use rockpool_parser::{RoutineChange, RoutineName, RoutineStatement};
use rockpool_types::func::function_exists;
use rockpool_types::{Privileges, Result, SqlError, SqlState};

use super::create::{check_options, duplicate_routine_error, reject_internal_schema};
use crate::ddl::{Ddl, validate_new_identifier};

fn wrong_kind_error(routine: &Routine) -> SqlError {
    SqlError::new(
        SqlState::WRONG_OBJECT_TYPE,
        format!("this statement does not apply to {} {}", routine.kind.name(), routine.name),
    )
}

impl<'a> Ddl<'a> {
    pub(in crate::ddl) fn run_routine_statement(&mut self, statement: &RoutineStatement) -> Result<&'static str> {
        match statement {
            RoutineStatement::Create(create) => self.create_routine(create),
            RoutineStatement::CreateCast { is_binary: true, .. } => {
                Err(SqlError::unsupported("CREATE CAST WITHOUT FUNCTION").with_hint("Use WITH INOUT."))
            }
            RoutineStatement::CreateCast { types, function, context, .. } => {
                self.create_cast(types, function.as_ref(), *context).map(|()| "CREATE CAST")
            }
            RoutineStatement::Alter(noun, name, change) => {
                self.alter_routine(self.owned_routine(name, noun.kind)?, change).map(|()| noun.alter)
            }
            RoutineStatement::Comment(noun, name, text) => {
                self.writer.put_comment(self.owned_routine(name, noun.kind)?.id, 0, text.as_deref()).map(|()| "COMMENT")
            }
            RoutineStatement::Drop { noun, names, if_exists, cascade } => {
                let mut going = Vec::new();
                for name in names {
                    match self.require_routine(name, noun.kind) {
                        Ok(routine) if noun.kind.is_some_and(|kind| kind != routine.kind) => {
                            return Err(wrong_kind_error(routine));
                        }
                        Ok(cast) if cast.kind == RoutineKind::Cast => going.push(cast.id),
                        Ok(routine) => going
                            .push(self.authority().require_drop(&Securable::routine(routine)).map(|()| routine.id)?),
                        Err(error) => self.skip_if(
                            *if_exists
                                && [SqlState::UNDEFINED_FUNCTION, SqlState::UNDEFINED_OBJECT].contains(&error.state),
                            error,
                        )?,
                    }
                }
                self.drop_routines(&going, *cascade).map(|()| noun.drop)
            }
        }
    }

    /// Finds a routine by its name and, if they are given, its parameters. An aggregate counts as a function.
    pub(in crate::ddl) fn require_routine(&self, name: &RoutineName, kind: Option<RoutineKind>) -> Result<&'a Routine> {
        if kind == Some(RoutineKind::Cast) {
            return self.controlled_cast(name);
        }
        let (parts, noun) = (name_parts(&name.name)?, kind.map_or("function", RoutineKind::name));
        let (mut found, mut shown) = (
            self.catalog.routines.resolve_as(kind.unwrap_or(RoutineKind::Function), &parts, &self.path),
            parts.join("."),
        );
        let is_of_kind = |it: &Routine| {
            kind.is_none_or(|kind| {
                kind == it.kind || (kind, it.kind) == (RoutineKind::Function, RoutineKind::Aggregate)
            })
        };
        match &name.parameters {
            None => found.retain(|it| is_of_kind(it)),
            Some(written) => {
                let types = written
                    .iter()
                    .filter(|it| it.mode.is_input())
                    .map(|it| self.signature_type(&it.ty))
                    .collect::<Result<Vec<_>>>()?;
                found.retain(|it| {
                    it.input_types().eq(&types)
                        || (it.kind == RoutineKind::Procedure && it.parameters.iter().map(|it| &it.ty).eq(&types))
                });
                let types: Vec<String> =
                    types.iter().map(|ty| routine_type_name(ty, self.runtime.eval_context().catalog)).collect();
                shown = format!("{shown}({})", types.join(", "));
            }
        }
        match found[..] {
            [routine] if !is_of_kind(routine) => Err(wrong_kind_error(routine)),
            [routine] => {
                self.authority().require_on_schema(&routine.schema, Privileges::USAGE).map(|()| routine.as_ref())
            }
            [] if function_exists(&shown) || rockpool_plan::system::procedure_oid(&shown).is_ok() => {
                Err(SqlError::unsupported(format!("this use of the built-in function {shown}")))
            }
            [] => Err(SqlError::new(SqlState::UNDEFINED_FUNCTION, format!("{noun} {shown} does not exist"))),
            _ => Err(SqlError::new(SqlState::AMBIGUOUS_FUNCTION, format!("{noun} name \"{shown}\" is not unique"))
                .with_hint("Give its parameters.")),
        }
    }

    fn owned_routine(&self, name: &RoutineName, kind: Option<RoutineKind>) -> Result<&'a Routine> {
        let routine = self.require_routine(name, kind)?;
        if routine.kind == RoutineKind::Cast {
            return Ok(routine);
        }
        self.authority().require_owner(&Securable::routine(routine)).map(|()| routine)
    }

    pub(super) fn require_execute(&self, routine: &Routine) -> Result<()> {
        self.authority().require_on_schema(&routine.schema, Privileges::USAGE)?;
        self.authority().require(&Securable::routine(routine), Privileges::EXECUTE)
    }

    fn alter_routine(&mut self, old: &Routine, change: &RoutineChange) -> Result<()> {
        let mut routine = old.clone();
        match change {
            RoutineChange::Rename(_) | RoutineChange::Options(_) if !old.kind.is_callable() => {
                return Err(wrong_kind_error(old));
            }
            RoutineChange::Rename(name) => routine.name = validate_new_identifier(name)?,
            RoutineChange::SetSchema(schema) => {
                let place = [self.destination(&old.schema, schema, [])?, old.name.clone()];
                routine.schema = self.catalog.resolve_new_name(&place, &[])?.0;
                reject_internal_schema(&routine.schema)?;
            }
            RoutineChange::Owner(owner) => {
                routine.owner = self.check_new_owner(&Securable::routine(old), owner).map(|()| self.role_name(owner))?
            }
            RoutineChange::Options(_) if old.kind == RoutineKind::Aggregate => return Err(wrong_kind_error(old)),
            RoutineChange::Options(options) => {
                check_options(options)?;
                options.iter().try_for_each(|option| self.apply_routine_option(&mut routine, option))?;
            }
        }
        match self.routine_with_signature(&routine) {
            Some(other) if other.id != routine.id || matches!(change, RoutineChange::Rename(_)) => {
                Err(duplicate_routine_error(other))
            }
            _ => self.writer.put_routine(&routine),
        }
    }
}
