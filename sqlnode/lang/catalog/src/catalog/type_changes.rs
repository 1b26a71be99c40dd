//! Writes user-defined types, and refuses the changes to them and to row types that their users could not follow.

use rockpool_types::{Result, SqlError, SqlState, Type};

use super::storage::object_key;
use super::types::TYPE_DEPTH_MAX;
use super::user_type::{TYPE_KEY_TAG, UserType};
use super::{Catalog, CatalogWriter, PolicyCondition, StoredExpr, Table, TableColumn, View, is_temporary_schema};

/// Every change to a type writes this key, and every statement that uses a user-defined type reads it.
pub const TYPES_VERSION_KEY: [u8; 2] = [1, 0x15];

impl CatalogWriter<'_> {
    pub fn put_type(&mut self, entry: &UserType) -> Result<()> {
        check_lifetimes(&entry.schema, entry.parts().chain(entry.expressions().flat_map(StoredExpr::user_types)))?;
        self.catalog.check_nesting(entry.id, &entry.name, entry.parts(), TYPE_DEPTH_MAX)?;
        if let (Some(before), Some(after)) =
            (self.catalog.user_type(entry.id).and_then(UserType::attributes), entry.attributes())
        {
            self.catalog.check_field_changes(entry.id, &entry.name, before, after)?;
        }
        self.store().put(object_key(TYPE_KEY_TAG, entry.id), entry.encode())?;
        self.invalidate_types()
    }

    pub fn drop_type(&mut self, entry: &UserType) -> Result<()> {
        let checks = entry.as_domain().into_iter().flat_map(|domain| &domain.checks);
        checks.map(|check| check.id).chain([entry.id]).try_for_each(|id| self.drop_comments(id))?;
        self.store().delete(object_key(TYPE_KEY_TAG, entry.id))?;
        self.invalidate_types()
    }

    fn invalidate_types(&mut self) -> Result<()> {
        Ok(self.store().put(TYPES_VERSION_KEY.to_vec(), Vec::new())?)
    }

    /// Checks the new definition of a table as that of its row type.
    pub(super) fn change_row_type(&mut self, table: &Table) -> Result<()> {
        let (catalog, after) = (self.catalog, table.job.as_ref().map_or(table, |job| &job.target));
        if catalog.user_type_named(&after.schema, &after.name).is_some() {
            return Err(SqlError::new(SqlState::DUPLICATE_OBJECT, format!("type \"{}\" already exists", after.name)));
        }
        check_lifetimes(&after.schema, after.user_types())?;
        let columns = after.visible_columns().map(|(_, column)| &column.ty);
        catalog.check_nesting(after.id, &after.name, columns, TYPE_DEPTH_MAX + 1)?;
        if let Some(before) = catalog.table_by_id(after.id) {
            catalog.check_field_changes(after.id, &after.name, &before.columns, &after.columns)?;
        }
        if catalog.types.resolved.contains_key(&after.id) { self.invalidate_types() } else { Ok(()) }
    }
}

/// The end of a session must be able to drop its temporary types, whatever would depend on them.
fn check_lifetimes<'t>(schema: &str, used: impl IntoIterator<Item = &'t Type>) -> Result<()> {
    match used
        .into_iter()
        .filter_map(Type::user_defined)
        .find(|ty| is_temporary_schema(&ty.schema) && ty.schema != schema)
    {
        Some(ty) => Err(SqlError::unsupported(format!("using the temporary type {ty} in a permanent object"))),
        None => Ok(()),
    }
}

impl Catalog {
    fn check_nesting<'t>(
        &self,
        id: u32,
        name: &str,
        parts: impl Iterator<Item = &'t Type>,
        limit: usize,
    ) -> Result<()> {
        let mut depth = 1;
        for part in parts {
            if part.contains_type(id) {
                let message = format!("composite type {name} cannot be made a member of itself");
                return Err(SqlError::new(SqlState::INVALID_TABLE_DEFINITION, message));
            }
            depth = depth.max(1 + part.nesting_depth());
        }
        if let Some(before) = self.types.resolved.get(&id).map(Type::nesting_depth).filter(|before| *before < depth) {
            let outer = self.types.resolved.values().filter(|ty| ty.contains_type(id));
            depth += outer.map(Type::nesting_depth).max().unwrap_or(before) - before;
        }
        if depth > limit {
            let message = format!("types may be nested at most {TYPE_DEPTH_MAX} levels deep");
            return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
        }
        Ok(())
    }

    /// Returns the queries that are stored as text, each with the kind and name of its object.
    pub fn stored_queries(&self) -> impl Iterator<Item = ((&str, &String), &View)> {
        self.views_and_policies().chain(self.pinned_bodies().map(|(it, view)| ((it.kind.name(), &it.name), view)))
    }

    fn views_and_policies(&self) -> impl Iterator<Item = ((&str, &String), &View)> {
        let of_policies = self.policy_conditions().filter_map(|(name, condition)| match condition {
            PolicyCondition::Query(query) => Some((("policy", name), query.as_ref())),
            PolicyCondition::Bound(_) => None,
        });
        self.views().map(|(table, view)| ((table.kind_name(), &table.name), view)).chain(of_policies)
    }

    fn policy_conditions(&self) -> impl Iterator<Item = (&String, &PolicyCondition)> {
        self.access.policies().flat_map(|(_, name, policy)| policy.conditions().map(move |condition| (name, condition)))
    }

    /// Returns the kind and name of an object that has this type in a column or a stored expression.
    fn find_storing_object(&self, id: u32) -> Option<(&str, &String)> {
        let uses = |expression: &StoredExpr| expression.user_types().iter().any(|ty| ty.contains_type(id));
        let tables = self.tables_and_views().filter(|table| table.user_types().iter().any(|ty| ty.contains_type(id)));
        let domains = self.user_types().filter(|entry| entry.expressions().any(uses));
        let policies = self.policy_conditions().filter(|(_, it)| matches!(it, PolicyCondition::Bound(it) if uses(it)));
        // A trigger reads the columns of its own table by their positions, which never change.
        let triggers = self.routines.triggers().filter(|it| it.table != id && it.condition.iter().any(uses));
        let routines = self.routines.all().filter(|it| it.parameters.iter().flat_map(|it| &it.default).any(uses));
        tables
            .map(|table| (table.kind_name(), &table.name))
            .chain(domains.map(|entry| ("domain", &entry.name)))
            .chain(policies.map(|(name, _)| ("policy", name)))
            .chain(triggers.map(|trigger| ("trigger", &trigger.name)))
            .chain(routines.map(|routine| (routine.kind.name(), &routine.name)))
            .next()
    }

    /// Stored values and expressions know fields by position, and the text of a view knows them by name.
    fn check_field_changes(&self, id: u32, name: &str, before: &[TableColumn], after: &[TableColumn]) -> Result<()> {
        let pairs = || before.iter().zip(after).filter(|(old, _)| !old.dropped && !old.hidden);
        let changes_layout = pairs().any(|(old, new)| new.dropped || old.ty != new.ty);
        if !changes_layout && pairs().all(|(old, new)| old.name == new.name) {
            return Ok(());
        }
        let changed = || pairs().filter(|(old, new)| new.dropped || old.ty != new.ty || old.name != new.name);
        let views = self.views_and_policies().filter(|(_, query)| query.type_sources().any(|source| source.id == id));
        // Only a body records which of the fields it uses.
        let bodies = self.pinned_bodies().filter(|(_, body)| {
            body.type_sources().any(|source| source.id == id && changed().any(|(old, _)| source.uses_name(&old.name)))
        });
        let mut texts = views.map(|(user, _)| user).chain(bodies.map(|(it, _)| (it.kind.name(), &it.name)));
        match texts.next().or_else(|| changes_layout.then(|| self.find_storing_object(id))?) {
            Some((kind, user)) => Err(SqlError::unsupported(format!(
                "changing a field of type \"{name}\" while {kind} \"{user}\" uses the type"
            ))),
            None => Ok(()),
        }
    }
}
