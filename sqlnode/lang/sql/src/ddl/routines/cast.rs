//! Creates and finds casts.

use rockpool_catalog::access::{Securable, denied_error};
use rockpool_catalog::{DEFAULT_OWNER, Routine, RoutineBody, RoutineKind, RoutineType, SupportFunction};
use rockpool_parser::RoutineName;
use rockpool_types::{CastContext, PG_CATALOG, Result, SqlError, SqlState, Type, can_cast};

use crate::ddl::Ddl;

/// Returns true for a cast that `pg_cast` lists, rather than one that every type has to and from text.
fn is_built_in(source: &Type, target: &Type) -> bool {
    source.user_defined().or(target.user_defined()).is_none()
        && source.is_text() == target.is_text()
        && can_cast(source, target, CastContext::Explicit)
}

fn invalid_cast_error(message: &str) -> SqlError {
    SqlError::new(SqlState::INVALID_OBJECT_DEFINITION, message)
}

impl<'a> Ddl<'a> {
    fn input_and_output_types(&self, name: &RoutineName) -> Result<Vec<Type>> {
        let pseudo = || SqlError::new(SqlState::WRONG_OBJECT_TYPE, "a cast cannot involve a pseudo-type");
        let concrete = |ty: RoutineType| {
            ty.as_sql().filter(|ty| !matches!(ty, Type::Record | Type::Void)).cloned().ok_or_else(pseudo)
        };
        name.parameters.iter().flatten().map(|it| self.signature_type(&it.ty).and_then(concrete)).collect()
    }

    /// Resolves a cast's source and target. A cast has no owner, so the user must own one of them.
    fn controlled_cast_types(&self, name: &RoutineName) -> Result<[Type; 2]> {
        let types: [Type; 2] =
            self.input_and_output_types(name)?.try_into().map_err(|_| SqlError::internal("a cast has two types"))?;
        let mut objects = types.iter().filter_map(|ty| Securable::by_id(self.catalog, ty.user_defined()?.oid));
        if !self.authority().is_superuser && !objects.any(|object| self.authority().owns(&object)) {
            return Err(denied_error(format!("must be owner of type {} or type {}", types[0], types[1])));
        }
        Ok(types)
    }

    pub(super) fn controlled_cast(&self, name: &RoutineName) -> Result<&'a Routine> {
        let [source, target] = self.controlled_cast_types(name)?;
        match self.catalog.routines.cast(source.oid(), target.oid()) {
            Some(cast) => Ok(cast),
            None if source != target && is_built_in(&source, &target) => {
                Err(SqlError::unsupported("changing a built-in cast"))
            }
            None => Err(SqlError::new(
                SqlState::UNDEFINED_OBJECT,
                format!("cast from type {source} to type {target} does not exist"),
            )),
        }
    }

    pub(super) fn create_cast(
        &mut self,
        types: &RoutineName,
        function: Option<&RoutineName>,
        context: CastContext,
    ) -> Result<()> {
        self.runtime.session.require_version(7, "a user-defined cast")?;
        let [source, target] = self.controlled_cast_types(types)?;
        let function = function.map(|name| self.cast_function(name, &source, &target)).transpose()?;
        if source == target {
            return Err(invalid_cast_error("source data type and target data type are the same"));
        }
        if is_built_in(&source, &target) || self.catalog.routines.cast(source.oid(), target.oid()).is_some() {
            return Err(SqlError::new(
                SqlState::DUPLICATE_OBJECT,
                format!("cast from type {source} to type {target} already exists"),
            ));
        }
        if source.is_domain() || target.is_domain() {
            self.send_notice(SqlState::WARNING, "a cast from or to a domain has no effect".to_owned());
        }
        let cast = Routine {
            id: self.writer.allocate_oid(),
            schema: PG_CATALOG.to_owned(),
            name: format!("from {source} to {target}"),
            owner: DEFAULT_OWNER.to_owned(),
            kind: RoutineKind::Cast,
            parameters: self.bind_parameters(types.parameters.as_deref().unwrap_or_default(), RoutineKind::Cast)?,
            result: RoutineType::Sql(target),
            returns_set: false,
            body: RoutineBody::Cast(context, function),
            options: Default::default(),
            compiled: Default::default(),
        };
        self.writer.put_routine(&cast)
    }

    fn cast_function(&self, name: &RoutineName, source: &Type, target: &Type) -> Result<SupportFunction> {
        let types = if name.parameters.is_some() { self.input_and_output_types(name)? } else { vec![source.clone()] };
        let (function, resolved) = self.support_function(&name.name, &types)?;
        match &types[..] {
            [_, _, ..] => Err(SqlError::unsupported("a cast function that takes a type modifier")),
            _ if !resolved.result.same_base(target) => {
                Err(invalid_cast_error("a cast function must return the target type"))
            }
            [input] if input == source || matches!((source, input), (Type::Varchar(_), Type::Text)) => Ok(function),
            _ => Err(invalid_cast_error("a cast function must take the source type")),
        }
    }
}
