//! The ownership that schema changes need. A name that means nothing is left for the statement to report.

use rockpool_catalog::access::{Authority, Securable};
use rockpool_catalog::{ObjectClass, Table};
use rockpool_parser::name::name_parts;
use rockpool_parser::{Alter, AlterAction, ObjectKind, SequenceOption, SyntaxTree, TypeAction, TypeStatement};
use rockpool_types::{Privileges, Result};
use sqlparser::ast::{CommentObject, ObjectName, ObjectType, Owner, Statement as Ast};

use crate::ddl::Ddl;

impl<'a> Ddl<'a> {
    pub(in crate::ddl) fn check_ownership(&self, tree: &SyntaxTree) -> Result<()> {
        match tree {
            _ if self.authority().is_superuser => Ok(()),
            SyntaxTree::Sql(ast) => self.check_ownership_of_ast(ast),
            SyntaxTree::Alter(alter) => self.check_alter(alter),
            SyntaxTree::Type(statement) => self.check_type_statement(statement),
            SyntaxTree::Refresh(refresh) => self.require_control(self.named_relation(&refresh.name)?),
            SyntaxTree::CommentOnConstraint { table, .. } => self.require_control(self.named_relation(table)?),
            _ => Ok(()),
        }
    }

    fn check_ownership_of_ast(&self, ast: &Ast) -> Result<()> {
        let authority = self.authority();
        match ast {
            Ast::CreateTable(create) => {
                create.partition_of.iter().try_for_each(|parent| self.require_control(self.named_relation(parent)?))
            }
            Ast::Drop { object_type: ObjectType::Collation, .. }
            | Ast::Comment { object_type: CommentObject::Collation, .. } => Ok(()),
            Ast::CreateIndex(create) => self.named_relation(&create.table_name)?.map_or(Ok(()), |table| {
                authority.require_control(&table)?;
                authority.require_on_schema(table.schema, Privileges::CREATE)
            }),
            Ast::CreateSequence { owned_by: Some(column), .. }
            | Ast::Comment { object_type: CommentObject::Column, object_name: column, .. } => {
                self.require_control_of_column(column)
            }
            Ast::Comment { object_type: CommentObject::Schema, object_name, .. } => {
                self.require_control(self.named_schema(object_name)?)
            }
            Ast::Comment { object_name, .. } => self.require_control(self.named_relation(object_name)?),

            Ast::Drop { object_type, names, .. } => names.iter().try_for_each(|name| {
                let object = if *object_type == ObjectType::Schema {
                    self.named_schema(name)
                } else {
                    self.named_relation(name)
                };
                object?.map_or(Ok(()), |object| authority.require_drop(&object))
            }),
            _ => Ok(()),
        }
    }

    fn check_alter(&self, alter: &Alter) -> Result<()> {
        let object = if alter.kind == ObjectKind::Schema {
            self.named_schema(&alter.name)
        } else {
            self.named_relation(&alter.name)
        };
        let Some(object) = object? else { return Ok(()) };
        self.authority().require_control(&object)?;
        alter.actions.iter().try_for_each(|action| match action {
            AlterAction::Partition(name, _) => self.require_control(self.named_relation(name)?),
            AlterAction::Owner(owner) => self.check_new_owner(&object, owner),
            AlterAction::Sequence(options) => options.iter().try_for_each(|option| match option {
                SequenceOption::OwnedBy(Some(column)) => self.require_control_of_column(column),
                _ => Ok(()),
            }),
            _ => Ok(()),
        })
    }

    fn check_type_statement(&self, statement: &TypeStatement) -> Result<()> {
        let authority = self.authority();
        statement.names.iter().filter_map(|name| self.named_type(name)).try_for_each(|object| match &statement.action {
            TypeAction::CreateEnum(_) | TypeAction::CreateComposite(_) | TypeAction::CreateDomain(..) => Ok(()),
            TypeAction::Drop { .. } => authority.require_drop(&object),
            TypeAction::Owner(owner) => {
                authority.require_owner(&object).and_then(|()| self.check_new_owner(&object, owner))
            }
            _ => authority.require_owner(&object),
        })
    }

    /// Fails unless the user could have created the object as its new owner.
    pub(in crate::ddl) fn check_new_owner(&self, object: &Securable<'_>, owner: &Owner) -> Result<()> {
        let (authority, owner, session) = (self.authority(), self.role_name(owner), self.runtime.session);
        if authority.is_superuser || authority.is_open(object) || owner == object.owner {
            return Ok(());
        }
        authority.require_membership(&owner)?;
        match object.class {
            ObjectClass::Schema => authority.require_on_database(Privileges::CREATE),
            _ => Authority::of(self.catalog, session, &owner).require_on_schema(object.schema, Privileges::CREATE),
        }
    }

    pub(in crate::ddl) fn check_new_schema_owner(&self, owner: &str) -> Result<()> {
        let authority = self.authority();
        if authority.has_open_access { Ok(()) } else { authority.require_membership(owner) }
    }

    /// Fails unless the user may name a table, and has a privilege on it or on each of `columns`.
    pub(in crate::ddl) fn require_on_table(&self, table: &Table, columns: &[usize], wanted: Privileges) -> Result<()> {
        let authority = self.authority();
        authority.require_on_schema(&table.schema, Privileges::USAGE)?;
        authority.require_on_columns(table, columns, wanted)
    }

    fn require_control(&self, object: Option<Securable<'_>>) -> Result<()> {
        object.map_or(Ok(()), |object| self.authority().require_control(&object))
    }

    /// Looks up a relation, for which the user needs USAGE on its schema.
    pub(super) fn named_relation(&self, name: &ObjectName) -> Result<Option<Securable<'a>>> {
        let Ok(Some(relation)) = self.find_relation(name) else { return Ok(None) };
        let object = Securable::relation(self.catalog, relation);
        self.authority().require_on_schema(object.schema, Privileges::USAGE).map(|()| Some(object))
    }

    fn named_schema(&self, name: &ObjectName) -> Result<Option<Securable<'a>>> {
        Ok(self.catalog.schema(&name_parts(name)?.join(".")).map(Securable::schema))
    }

    fn named_type(&self, name: &ObjectName) -> Option<Securable<'a>> {
        let ty = self.catalog.resolve_type(&name_parts(name).ok()?, &self.path)?;
        self.catalog.user_type(ty.oid()).map(Securable::user_type)
    }

    fn require_control_of_column(&self, column: &ObjectName) -> Result<()> {
        let table = ObjectName(column.0[..column.0.len().saturating_sub(1)].to_vec());
        self.require_control(self.named_type(&table))?;
        self.require_control(self.named_relation(&table)?)
    }
}
