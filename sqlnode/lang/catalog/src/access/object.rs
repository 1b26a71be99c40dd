//! One view of all the objects that have an owner and privileges.

use std::borrow::Cow;

use rockpool_types::{AclItem, DatabaseId, INFORMATION_SCHEMA, PG_CATALOG, Privileges};

use super::acl::replace_role;
use super::meta::is_internal_schema;
use crate::catalog::{
    AccessControl, Acl, Catalog, Database, ObjectAccess, ObjectClass, PUBLIC_SCHEMA_OID, Relation, Schema, Sequence,
    Table, UserType,
};

#[derive(Clone, Copy, Debug)]
pub struct Securable<'a> {
    pub id: u32,
    pub class: ObjectClass,
    /// The word for the object's kind in messages.
    pub noun: &'static str,
    /// The schema that contains the object. A schema contains itself.
    pub schema: &'a str,
    pub name: &'a str,
    pub owner: &'a str,
}

impl<'a> Securable<'a> {
    pub fn table(table: &'a Table) -> Self {
        let Table { id, schema, name, owner, .. } = table;
        Securable { id: *id, class: ObjectClass::Table, noun: table.kind_name(), schema, name, owner }
    }

    pub fn sequence(catalog: &'a Catalog, sequence: &'a Sequence) -> Self {
        let Sequence { id, schema, name, .. } = sequence;
        let table = sequence.owned_by.and_then(|(table, _)| catalog.table_by_id(table));
        let owner = table.map_or(&sequence.owner, |table| &table.owner);
        Securable { id: *id, class: ObjectClass::Sequence, noun: "sequence", schema, name, owner }
    }

    pub fn routine(routine: &'a crate::catalog::Routine) -> Self {
        let crate::catalog::Routine { id, schema, name, owner, kind, .. } = routine;
        Securable { id: *id, class: ObjectClass::Function, noun: kind.name(), schema, name, owner }
    }

    pub fn schema(schema: &'a Schema) -> Self {
        let Schema { id, name, owner } = schema;
        Securable { id: *id, class: ObjectClass::Schema, noun: "schema", schema: name, name, owner }
    }

    pub fn user_type(entry: &'a UserType) -> Self {
        let UserType { id, schema, name, owner, .. } = entry;
        Securable { id: *id, class: ObjectClass::Type, noun: "type", schema, name, owner }
    }

    /// A collation has only an owner, who alone controls it, as for a type.
    pub fn collation(catalog: &'a Catalog, collation: &'a crate::catalog::Collation) -> Self {
        let (schema, name, owner) = (catalog.schema_of_collation(collation), &collation.name, &collation.owner);
        Securable { id: collation.id, class: ObjectClass::Type, noun: "collation", schema, name, owner }
    }

    pub fn database(database: &'a Database) -> Self {
        let Database { id, name, owner, .. } = database;
        Securable { id: id.0, class: ObjectClass::Database, noun: "database", schema: "", name, owner }
    }

    /// An index stands for its table.
    pub fn relation(catalog: &'a Catalog, relation: &'a Relation) -> Self {
        match relation {
            Relation::Table(table) | Relation::View(table) | Relation::Index(table, _) => Self::table(table),
            Relation::Sequence(sequence) => Self::sequence(catalog, sequence),
        }
    }

    /// Returns all objects except databases.
    pub fn all(catalog: &'a Catalog) -> impl Iterator<Item = Self> {
        (catalog.schemas().map(Self::schema))
            .chain(catalog.collations.values().map(|collation| Self::collation(catalog, collation)))
            .chain(catalog.tables_and_views().map(|table| Self::table(table)))
            .chain(catalog.routines.all().map(|routine| Self::routine(routine)))
            .chain(catalog.sequences().map(|sequence| Self::sequence(catalog, sequence)))
            .chain(catalog.user_types().map(Self::user_type))
    }

    pub fn by_id(catalog: &'a Catalog, id: u32) -> Option<Self> {
        (catalog.table_by_id(id).map(|table| Self::table(table)))
            .or_else(|| Some(Self::sequence(catalog, catalog.sequence_by_id(id)?)))
            .or_else(|| catalog.user_type(id).map(Self::user_type))
            .or_else(|| catalog.schemas().find(|schema| schema.id == id).map(Self::schema))
            .or_else(|| Some(Self::routine(catalog.routines.by_id(id)?)))
            .or_else(|| catalog.databases.by_id.get(&DatabaseId(id)).map(Self::database))
    }

    /// Returns true for the cluster's own schemas and what they contain.
    pub fn is_internal(&self) -> bool {
        is_internal_schema(self.schema)
    }

    pub fn is_system_catalog(&self) -> bool {
        self.schema == PG_CATALOG || self.schema == INFORMATION_SCHEMA
    }

    /// Returns true if open access does not extend to the object. A table closes its partitions and sequences too.
    pub fn is_closed(&self, catalog: &Catalog) -> bool {
        let whole =
            |id: &u32| catalog.partitions.parent(*id).or_else(|| Some(catalog.sequence_by_id(*id)?.owned_by?.0));
        std::iter::successors(Some(self.id), whole)
            .any(|id| catalog.access.objects.get(&id).is_some_and(ObjectAccess::is_closed))
    }

    /// Returns the list that applies until the first GRANT or REVOKE.
    pub fn initial_acl(&self) -> Acl {
        let mut acl = self.class.default_acl(self.owner);
        if self.id == PUBLIC_SCHEMA_OID || self.is_system_catalog() {
            acl.push(AclItem::new(AclItem::PUBLIC, self.owner, Privileges::USAGE));
        }
        acl
    }

    /// Returns the stored list of the object, or of one of its columns.
    pub fn stored_acl<'c>(&self, access: &'c AccessControl, column: Option<usize>) -> Option<Cow<'c, Acl>> {
        let entry = access.objects.get(&self.id)?;
        let mut acl = Cow::Borrowed(column.map_or(entry.acl.as_ref(), |at| entry.columns.get(&at))?);
        if entry.owner != self.owner {
            replace_role(acl.to_mut(), &entry.owner, self.owner);
        }
        Some(acl)
    }

    pub fn acl<'c>(&self, access: &'c AccessControl) -> Cow<'c, Acl> {
        self.stored_acl(access, None).unwrap_or_else(|| Cow::Owned(self.initial_acl()))
    }

    /// Returns the object's entry for changing, with the present owner in its lists.
    pub fn entry<'c>(&self, access: &'c mut AccessControl) -> &'c mut ObjectAccess {
        let entry = access.objects.entry(self.id).or_default();
        if entry.owner != self.owner {
            let old = std::mem::replace(&mut entry.owner, self.owner.to_owned());
            entry.lists_mut().for_each(|acl| replace_role(acl, &old, self.owner));
        }
        entry
    }
}
