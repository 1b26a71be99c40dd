//! Resolves the types of parameters, results and variables.

use rockpool_catalog::{Relation, RoutineType};
use rockpool_parser::name::name_parts;
use rockpool_parser::{Source, TypeSyntax, parse_type_name};
use rockpool_plan::env::Runtime;
use rockpool_plpgsql::TypeName;
use rockpool_types::{PG_CATALOG, Result, SqlError, SqlState, Type};
use sqlparser::ast::DataType;

use crate::bind::Binder;

/// PostgreSQL's other pseudo-types, which only functions in C can use.
const UNSUPPORTED_TYPES: [&str; 4] = ["any", "cstring", "event_trigger", "internal"];

impl Binder<'_> {
    pub fn bind_routine_type(&mut self, syntax: &TypeSyntax) -> Result<RoutineType> {
        let written = match syntax {
            TypeSyntax::OfColumn(name) => return self.type_of_column(&name_parts(name)?).map(RoutineType::Sql),
            TypeSyntax::Named(written) => written,
        };
        let name = match written {
            DataType::Trigger => "trigger".to_owned(),
            DataType::Custom(name, _) => {
                name_parts(name)?.into_iter().skip_while(|part| part == PG_CATALOG).collect::<Vec<_>>().join(".")
            }
            _ => String::new(),
        };
        if UNSUPPORTED_TYPES.contains(&name.as_str()) {
            return Err(SqlError::unsupported(format!("the type {name} in a routine")));
        }
        RoutineType::pseudo_by_name(&name).map_or_else(|| self.bind_type(written).map(RoutineType::Sql), Ok)
    }

    pub fn type_of_expr(&mut self, expr: &sqlparser::ast::Expr) -> Result<Type> {
        self.bind_expr(expr).map(|bound| bound.ty())
    }

    fn type_of_column(&self, parts: &[String]) -> Result<Type> {
        let Some((column, table @ [_, ..])) = parts.split_last() else {
            return Err(SqlError::new(
                SqlState::SYNTAX_ERROR,
                format!("invalid type name \"{}%TYPE\"", parts.concat()),
            ));
        };
        self.runtime.mark_catalog_dependency();
        if let Some((_, ty)) =
            self.find_system_table(table).and_then(|it| it.columns.iter().find(|(name, _)| name == column))
        {
            return Ok(ty.clone());
        }
        match (self.find_relation(table)?, self.catalog.resolve_type(table, &self.search_path())) {
            (Some(Relation::Table(table) | Relation::View(table)), _) => {
                Ok(table.columns[table.column_or_error(column)?].ty.clone())
            }
            (_, Some(ty)) => {
                super::Shape::of(&ty).field(&table.join("."), column).map(|(at, fields)| fields[at].1.clone())
            }
            _ => Err(self.undefined_relation_error(table, None)),
        }
    }
}

/// Resolves the type in a PL/pgSQL declaration. That of another variable is known only during a call.
pub fn bind_variable_type(name: &TypeName, runtime: &Runtime<'_>) -> Result<Type> {
    let source = Source::new("");
    let mut binder = Binder::new(runtime.catalog, runtime.session, runtime, &source, &[]);
    let parts_of =
        |text: &str| Vec::from_iter(rockpool_types::name_parts(text).into_iter().flatten().map(|(part, _)| part));
    match name {
        TypeName::Like(_) => Ok(Type::Unknown),
        TypeName::Row(text) => {
            let parts = parts_of(text);
            let found = runtime.catalog.resolve_type(&parts, &binder.search_path()).filter(|ty| ty.fields().is_some());
            found
                .or(binder.find_system_table(&parts).map(|_| Type::Record))
                .ok_or_else(|| binder.undefined_relation_error(&parts, None))
        }
        TypeName::Written(text) if binder.find_system_table(&parts_of(text)).is_some() => Ok(Type::Record),
        TypeName::Written(text) => {
            let ty = binder.bind_routine_type(&parse_type_name(text)?)?;
            let concrete = ty.concrete().filter(|concrete| *concrete != Type::Void && !ty.is_trigger());
            concrete.ok_or_else(|| SqlError::unsupported(format!("a variable of the pseudo-type {text}")))
        }
    }
}
