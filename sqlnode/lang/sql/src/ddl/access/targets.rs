//! Resolves the objects that a GRANT or REVOKE names.

use rockpool_catalog::access::Securable;
use rockpool_catalog::{ObjectClass, Relation};
use rockpool_parser::name::{case_fold_ident, name_parts};
use rockpool_parser::{Grant, Targets};
use rockpool_types::{PG_CATALOG, Privileges, Result, SqlError, SqlState, Type};
use sqlparser::ast::ObjectName;

use crate::ddl::Ddl;

fn system_object_error() -> SqlError {
    SqlError::unsupported("changing the privileges of a built-in object or a row type")
}

/// Returns true if `ALL ... IN SCHEMA` with this keyword covers an object.
fn is_of_kind(object: &Securable<'_>, kind: &str) -> bool {
    match kind {
        "TABLE" => object.class == ObjectClass::Table,
        "FUNCTION" => matches!(object.noun, "function" | "aggregate"),
        "ROUTINE" => matches!(object.noun, "function" | "aggregate" | "procedure"),
        _ => object.noun.eq_ignore_ascii_case(kind),
    }
}

fn is_system_table(parts: &[String]) -> bool {
    match parts {
        [.., schema, table] => rockpool_plan::system::find_table(schema, table).is_some(),
        parts => rockpool_plan::system::find_table(PG_CATALOG, &parts.concat()).is_some(),
    }
}

impl<'a> Ddl<'a> {
    /// Leaves out the built-in objects on which every role already has what is granted. They have no lists to change.
    pub(super) fn without_redundant_targets(&self, grant: &Grant, targets: &Targets) -> Targets {
        let grants_only = |privilege: &str| {
            let mut names = grant.items.iter().map(|(name, _)| name.as_ref().map(case_fold_ident));
            !grant.is_revoke && !grant.option && names.all(|name| name.as_deref() == Some(privilege))
        };
        let is_catalog =
            |name: &str| self.catalog.schema(name).is_some_and(|it| Securable::schema(it).is_system_catalog());
        let mut targets = targets.clone();
        match &mut targets {
            Targets::Named(kind, names) => names.retain(|name| {
                let parts = name_parts(name).unwrap_or_default();
                !match *kind {
                    "TABLE" => grants_only("select") && is_system_table(&parts),
                    "SCHEMA" => grants_only("usage") && is_catalog(&parts.join(".")),
                    "LANGUAGE" => grants_only("usage") && matches!(parts.join(".").as_str(), "sql" | "plpgsql"),
                    _ => false,
                }
            }),
            Targets::InSchemas("TABLE", schemas) if grants_only("select") => {
                schemas.retain(|name| !is_catalog(&case_fold_ident(name)))
            }
            _ => {}
        }
        targets
    }

    pub(super) fn resolve_targets(&self, targets: &Targets) -> Result<Vec<Securable<'a>>> {
        match targets {
            Targets::Named(kind, names) => names.iter().map(|name| self.resolve_target(kind, name)).collect(),
            Targets::InSchemas(kind, schemas) => {
                let mut objects = Vec::new();
                for name in schemas {
                    let schema = self.resolve_schema_target(&case_fold_ident(name))?;
                    self.authority().require(&schema, Privileges::USAGE)?;
                    objects.extend(
                        Securable::all(self.catalog).filter(|it| it.schema == schema.name && is_of_kind(it, kind)),
                    );
                }
                Ok(objects)
            }
            Targets::Routines(kind, names) => {
                names.iter().map(|name| self.require_routine(name, *kind).map(Securable::routine)).collect()
            }
            Targets::Unsupported(kind) => Err(SqlError::unsupported(format!("GRANT and REVOKE ON {kind}"))),
        }
    }

    pub(super) fn resolve_schema_target(&self, name: &str) -> Result<Securable<'a>> {
        match self.catalog.schema(name).map(Securable::schema) {
            Some(schema) if schema.is_system_catalog() => Err(system_object_error()),
            Some(schema) => Ok(schema),
            None => Err(SqlError::new(SqlState::INVALID_SCHEMA_NAME, format!("schema \"{name}\" does not exist"))),
        }
    }

    fn resolve_target(&self, kind: &str, name: &ObjectName) -> Result<Securable<'a>> {
        let shown = name_parts(name)?.join(".");
        match kind {
            "SCHEMA" => self.resolve_schema_target(&shown),
            "LANGUAGE" if matches!(shown.as_str(), "sql" | "plpgsql") => Err(system_object_error()),
            "LANGUAGE" if matches!(shown.as_str(), "c" | "internal") => {
                Err(self.wrong_kind_error(name, "trusted language"))
            }
            "LANGUAGE" => {
                Err(SqlError::new(SqlState::UNDEFINED_OBJECT, format!("language \"{shown}\" does not exist")))
            }
            "DATABASE" => self.catalog.databases.named(&shown).map(Securable::database),
            "TYPE" | "DOMAIN" => self.resolve_type_target(kind, name),
            _ => self.resolve_relation_target(kind, name),
        }
    }

    fn resolve_type_target(&self, kind: &str, name: &ObjectName) -> Result<Securable<'a>> {
        let parts = name_parts(name)?;
        match self.catalog.resolve_type(&parts, &self.path).or_else(|| Type::by_name(parts.last()?)) {
            None => {
                Err(SqlError::new(SqlState::UNDEFINED_OBJECT, format!("type \"{}\" does not exist", parts.join("."))))
            }
            Some(Type::Array(_)) => {
                Err(SqlError::new(SqlState::INVALID_GRANT_OPERATION, "cannot set privileges of array types"))
            }
            Some(ty) if kind == "DOMAIN" && !ty.is_domain() => Err(self.wrong_kind_error(name, "domain")),
            Some(ty) => self.catalog.user_type(ty.oid()).map(Securable::user_type).ok_or_else(system_object_error),
        }
    }

    fn resolve_relation_target(&self, kind: &str, name: &ObjectName) -> Result<Securable<'a>> {
        if is_system_table(&name_parts(name)?) {
            return Err(system_object_error());
        }
        let relation = self.require_relation(name)?;
        let object = Securable::relation(self.catalog, relation);
        if matches!(relation, Relation::Index(..)) || (kind == "SEQUENCE" && object.class != ObjectClass::Sequence) {
            return Err(self.wrong_kind_error(name, &kind.to_lowercase()));
        }
        self.authority().require_on_schema(object.schema, Privileges::USAGE).map(|()| object)
    }
}
