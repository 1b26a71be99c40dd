//! Executes what enums, domains and composite types share, and the changes to the attributes of composite types.

use rockpool_catalog::{CONSTRAINT_COMMENT_COLUMN, Relation, TABLE_COLUMNS_MAX, TableColumn, TypeDefinition, UserType};
use rockpool_parser::name::{case_fold_ident, name_parts};
use rockpool_parser::{AttributeChange, TypeAction, TypeStatement};
use rockpool_types::{PG_CATALOG, Result, SqlError, SqlState, Type};
use sqlparser::ast;

use super::{Ddl, validate_new_identifier};

fn wrong_type_error(name: &str, wanted: &str) -> SqlError {
    SqlError::new(SqlState::WRONG_OBJECT_TYPE, format!("{name} is not {wanted}"))
}

fn attribute_position(attributes: &[TableColumn], owner: &str, name: &str) -> Result<usize> {
    attributes.iter().position(|it| !it.dropped && it.name == name).ok_or_else(|| {
        SqlError::new(SqlState::UNDEFINED_COLUMN, format!("column \"{name}\" of relation \"{owner}\" does not exist"))
    })
}

fn free_attribute_name(attributes: &[TableColumn], owner: &str, name: &ast::Ident) -> Result<String> {
    let name = validate_new_identifier(name)?;
    match attribute_position(attributes, owner, &name) {
        Ok(_) => Err(SqlError::new(
            SqlState::DUPLICATE_COLUMN,
            format!("column \"{name}\" of relation \"{owner}\" already exists"),
        )),
        Err(_) => Ok(name),
    }
}

impl<'a> Ddl<'a> {
    pub(super) fn run_type_statement(&mut self, statement: &TypeStatement) -> Result<()> {
        let name = &statement.names[0];
        match &statement.action {
            TypeAction::Unsupported(what) => Err(SqlError::unsupported(what)),
            TypeAction::Drop { if_exists, cascade } => self.drop_named_types(statement, *if_exists, *cascade),
            TypeAction::CreateEnum(labels) => self.create_type(name, |ddl, _| ddl.define_enum(labels)),
            TypeAction::CreateDomain(base, clauses) => {
                self.create_type(name, |ddl, name| ddl.define_domain(name, base, clauses))
            }
            TypeAction::CreateComposite(changes) => self.create_type(name, |ddl, name| {
                let mut attributes = Vec::new();
                changes.iter().try_for_each(|change| ddl.change_attribute(&mut attributes, name, change))?;
                Ok(TypeDefinition::Composite(attributes))
            }),
            TypeAction::Comment { constraint, text } => {
                let entry = self.require_type(name, statement)?;
                let (id, column) = match constraint.as_ref().zip(entry.as_domain()) {
                    Some((name, domain)) => (
                        domain.checks[super::domain::check_position(domain, &entry.name, name)?].id,
                        CONSTRAINT_COMMENT_COLUMN,
                    ),
                    None => (entry.id, 0),
                };
                self.writer.put_comment(id, column, text.as_deref().filter(|text| !text.is_empty()))
            }
            action => self.alter_type(self.require_type(name, statement)?.clone(), action),
        }
    }

    fn create_type(
        &mut self,
        name: &ast::ObjectName,
        define: impl FnOnce(&mut Self, &str) -> Result<TypeDefinition>,
    ) -> Result<()> {
        self.runtime.session.require_version(7, "a user-defined type")?;
        let (schema, name) = self.resolve_place(name, false)?;
        let (id, _array_oid) = (self.writer.allocate_oid(), self.writer.allocate_oid());
        let definition = define(self, &name)?;
        let entry = UserType { id, schema, name, owner: self.runtime.session.user.clone(), definition };
        self.require_free_type_name(&entry)?;
        self.writer.put_type(&entry)
    }

    fn require_free_type_name(&self, entry: &UserType) -> Result<()> {
        let UserType { schema, name, .. } = entry;
        let is_row_type = matches!(self.catalog.relation(schema, name), Some(Relation::Table(_) | Relation::View(_)));
        if is_row_type || self.catalog.user_type_named(schema, name).is_some() {
            return Err(SqlError::new(SqlState::DUPLICATE_OBJECT, format!("type \"{name}\" already exists")));
        }
        // A composite type is also listed among the relations.
        entry.attributes().map_or(Ok(()), |_| self.require_free_name(schema, name))
    }

    /// Finds a type that the statement may change. A missing one is `42704`.
    pub(super) fn require_type(&self, name: &ast::ObjectName, statement: &TypeStatement) -> Result<&'a UserType> {
        let parts = name_parts(name)?;
        let built_in = match parts.as_slice() {
            [name] => Type::by_written_name(&format!("\"{name}\"")),
            [schema, name] if schema == PG_CATALOG => Type::by_name(name),
            _ => None,
        };
        let Some(ty) = built_in.or_else(|| self.catalog.resolve_type(&parts, &self.path)) else {
            return Err(SqlError::new(
                SqlState::UNDEFINED_OBJECT,
                format!("type \"{}\" does not exist", parts.join(".")),
            ));
        };
        if statement.domain_only && !ty.is_domain() {
            return Err(wrong_type_error(&ty.to_string(), "a domain"));
        }
        self.catalog.user_type(ty.oid()).ok_or_else(|| match statement.action {
            TypeAction::Drop { .. } => SqlError::new(
                SqlState::DEPENDENT_OBJECTS_STILL_EXIST,
                format!("cannot drop type {ty} because it belongs to a table, another type or the system"),
            ),
            TypeAction::Comment { .. } => {
                SqlError::unsupported("a comment on a built-in type, an array type or a row type")
            }
            _ => wrong_type_error(&ty.to_string(), "a type made by CREATE TYPE or CREATE DOMAIN"),
        })
    }

    fn alter_type(&mut self, mut entry: UserType, action: &TypeAction) -> Result<()> {
        match (action, &mut entry.definition) {
            (TypeAction::Rename(name), _) => {
                entry.name = validate_new_identifier(name)?;
                self.require_free_type_name(&entry)?;
            }
            (TypeAction::SetSchema(schema), _) if case_fold_ident(schema) == entry.schema => {}
            (TypeAction::SetSchema(schema), _) => {
                let place = [self.destination(&entry.schema, schema, [])?, entry.name];
                (entry.schema, entry.name) = self.catalog.resolve_new_name(&place, &[])?;
                self.require_free_type_name(&entry)?;
            }
            (TypeAction::Owner(owner), _) => entry.owner = self.role_name(owner),
            (TypeAction::Enum(change), TypeDefinition::Enum(labels)) => self.change_enum(entry.id, labels, change)?,
            (TypeAction::Domain(change), TypeDefinition::Domain(domain)) => {
                self.change_domain(Some(entry.id), &entry.name, domain, change)?
            }
            (TypeAction::Attributes(changes), TypeDefinition::Composite(attributes)) => {
                changes.iter().try_for_each(|(change, _)| self.change_attribute(attributes, &entry.name, change))?;
                self.alter_typed_tables(entry.id, changes)?;
                let mut dropped = (1..).zip(attributes).filter(|(_, attribute)| attribute.dropped);
                dropped.try_for_each(|(number, _)| self.writer.put_comment(entry.id, number, None))?;
            }
            (TypeAction::Enum(_), _) => return Err(wrong_type_error(&entry.name, "an enum")),
            _ => return Err(wrong_type_error(&entry.name, "a composite type")),
        }
        self.writer.put_type(&entry)
    }

    /// Binds the type of an attribute, or the base type of a domain.
    pub(super) fn bind_part_type(&self, ty: &ast::DataType, collation: Option<&ast::ObjectName>) -> Result<Type> {
        let ty = self.binder().bind_type(ty)?;
        if matches!(ty, Type::Int2vector | Type::Oidvector | Type::NodeTree) {
            return Err(SqlError::unsupported(format!("a type that is built from {ty}")));
        }
        collation.map_or(Ok(()), |name| self.check_part_collation(&ty, name)).map(|()| ty)
    }

    fn change_attribute(&self, attributes: &mut Vec<TableColumn>, owner: &str, change: &AttributeChange) -> Result<()> {
        let find = |name: &ast::Ident| attribute_position(attributes, owner, &case_fold_ident(name));
        match change {
            AttributeChange::Add(..) if attributes.len() >= TABLE_COLUMNS_MAX => {
                let message = format!("composite types can have at most {TABLE_COLUMNS_MAX} attributes");
                return Err(SqlError::new(SqlState::TOO_MANY_COLUMNS, message));
            }
            AttributeChange::Add(name, ty, collation) => {
                let name = free_attribute_name(attributes, owner, name)?;
                attributes.push(TableColumn::new(name, self.bind_part_type(ty, collation.as_ref())?));
            }
            AttributeChange::Retype(name, ty, collation) => {
                let at = find(name)?;
                attributes[at].ty = self.bind_part_type(ty, collation.as_ref())?;
            }
            AttributeChange::Rename(old, new) => {
                let at = find(old)?;
                attributes[at].name = free_attribute_name(attributes, owner, new)?;
            }
            AttributeChange::Drop { name, if_exists } => match find(name) {
                Ok(at) => attributes[at].dropped = true,
                Err(missing) => self.skip_if(*if_exists, missing)?,
            },
        }
        Ok(())
    }

    /// Turns the error for a missing object into a notice, if the statement says IF EXISTS.
    pub(super) fn skip_if(&self, if_exists: bool, missing: SqlError) -> Result<()> {
        if !if_exists {
            return Err(missing);
        }
        self.send_notice(SqlState::SUCCESSFUL_COMPLETION, format!("{}, skipping", missing.message));
        Ok(())
    }

    /// Returns the OID and the attribute's number, if a qualified column name is that of a composite type's attribute.
    pub(super) fn find_attribute(&self, parts: &[String]) -> Option<Result<(u32, u32)>> {
        let (name, owner) = parts.split_last()?;
        let entry = self.catalog.user_type(self.catalog.resolve_type(owner, &self.path)?.oid())?;
        Some(attribute_position(entry.attributes()?, &entry.name, name).map(|at| (entry.id, at as u32 + 1)))
    }
}
