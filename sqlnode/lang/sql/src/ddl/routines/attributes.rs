//! Reads the attribute lists of CREATE AGGREGATE and CREATE OPERATOR.

use rockpool_binder::{aggregate_function, choose_by_types};
use rockpool_catalog::{Polymorphism, RoutineType, SupportFunction};
use rockpool_parser::name::name_parts;
use rockpool_parser::{RoutineOption, TypeSyntax};
use rockpool_types::func::ResolvedFunction;
use rockpool_types::{PG_CATALOG, Result, SqlError, SqlState, Type};
use sqlparser::ast::ObjectName;

use crate::ddl::Ddl;

#[derive(Clone, Copy)]
pub(super) struct Attributes<'o> {
    options: &'o [RoutineOption],
    /// Precedes every name that is looked up.
    prefix: &'static str,
}

pub(super) fn attribute_name(option: &RoutineOption) -> Option<&str> {
    use RoutineOption::{FunctionAttribute, TextAttribute, TypeAttribute};
    match option {
        FunctionAttribute(name, _) | TypeAttribute(name, _) | TextAttribute(name, _) => Some(name),
        _ => None,
    }
}

/// Returns the types with which a definition that may be polymorphic is checked.
pub(super) fn example_types<'t>(types: impl IntoIterator<Item = &'t RoutineType>) -> Result<Vec<Type>> {
    let types: Option<_> = types.into_iter().map(|ty| Polymorphism::example().apply(ty)).collect();
    types.ok_or_else(|| SqlError::unsupported("an aggregate or operator over polymorphic ranges"))
}

impl<'o> Attributes<'o> {
    pub(super) fn with_prefix(self, prefix: &'static str) -> Self {
        Attributes { prefix, ..self }
    }

    pub(super) fn get(self, name: &str) -> Option<&'o RoutineOption> {
        self.options
            .iter()
            .rfind(|option| attribute_name(option).and_then(|own| own.strip_prefix(self.prefix)) == Some(name))
    }

    pub(super) fn function(self, name: &str) -> Option<&'o ObjectName> {
        if let RoutineOption::FunctionAttribute(_, function) = self.get(name)? { Some(function) } else { None }
    }

    pub(super) fn ty(self, name: &str) -> Option<&'o TypeSyntax> {
        if let RoutineOption::TypeAttribute(_, ty) = self.get(name)? { Some(ty) } else { None }
    }

    pub(super) fn text(self, name: &str) -> Option<String> {
        if let RoutineOption::TextAttribute(_, text) = self.get(name)? { Some(text.clone()) } else { None }
    }

    /// Returns the attribute's value as `parse` reads it, or `default` if it is not given.
    pub(super) fn value<T>(self, name: &str, default: T, parse: fn(&str) -> Option<T>) -> Result<T> {
        let invalid = || SqlError::new(SqlState::SYNTAX_ERROR, format!("invalid value for {}{name}", self.prefix));
        self.text(name).map_or(Ok(default), |text| parse(&text.to_lowercase()).ok_or_else(invalid))
    }

    pub(super) fn flag(self, name: &str) -> Result<bool> {
        self.value(name, false, |text| match text {
            "true" | "on" | "1" => Some(true),
            "false" | "off" | "0" => Some(false),
            _ => None,
        })
    }
}

impl Ddl<'_> {
    /// As in PostgreSQL, an unknown attribute gives only a warning.
    pub(super) fn read_attributes<'o>(
        &self,
        options: &'o [RoutineOption],
        is_known: impl Fn(&str) -> bool,
    ) -> Attributes<'o> {
        for name in options.iter().filter_map(attribute_name).filter(|name| !is_known(name)) {
            self.send_notice(SqlState::WARNING, format!("attribute \"{name}\" not recognized"));
        }
        Attributes { options, prefix: "" }
    }

    pub(super) fn support_function(
        &self,
        name: &ObjectName,
        types: &[Type],
    ) -> Result<(SupportFunction, ResolvedFunction)> {
        let parts = name_parts(name)?;
        let function = match choose_by_types(&self.catalog.routines.resolve(&parts, &self.path), types) {
            Some(routine) => self.require_execute(&routine).map(|()| SupportFunction::Routine(routine.id))?,
            None => SupportFunction::BuiltIn(parts.strip_prefix(&[PG_CATALOG.to_owned()]).unwrap_or(&parts).join(".")),
        };
        aggregate_function(&function, types, self.catalog).map(|resolved| (function, resolved))
    }
}

/// Turns a type that was resolved for [`example_types`] back into one of the same polymorphic family.
pub(super) fn generalize<'t>(ty: Type, declared: impl IntoIterator<Item = &'t RoutineType>) -> RoutineType {
    match declared.into_iter().find(|declared| declared.concrete().is_none()) {
        Some(polymorphic) => polymorphic.generalize(ty),
        None => RoutineType::Sql(ty),
    }
}
