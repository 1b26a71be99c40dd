//! Executes DROP. Owned objects are always dropped too, and dependent objects only with CASCADE.

use std::collections::BTreeMap;
use std::sync::Arc;

use rockpool_catalog::{Relation, Schema, Sequence, Table, TableColumn, table_busy_error};
use rockpool_parser::name::name_parts;
use rockpool_types::{Result, SqlError, SqlState};
use sqlparser::ast::{self, ObjectType};

use super::Ddl;

/// Builds the error for dropping an object that others depend on.
pub(super) fn dependent_objects_error(noun: &str, name: &str, detail: String) -> SqlError {
    let message = format!("cannot drop {noun} {name} because other objects depend on it");
    SqlError::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message)
        .with_detail(detail)
        .with_hint("Use DROP ... CASCADE to drop the dependent objects too.")
}

impl Ddl<'_> {
    pub(super) fn drop_objects(
        &mut self,
        kind: ObjectType,
        if_exists: bool,
        names: &[ast::ObjectName],
        cascade: bool,
    ) -> Result<&'static str> {
        match kind {
            ObjectType::Table => self.drop_tables("table", names, if_exists, cascade).map(|()| "DROP TABLE"),
            ObjectType::View => self.drop_tables("view", names, if_exists, cascade).map(|()| "DROP VIEW"),
            ObjectType::MaterializedView => {
                self.drop_tables("materialized view", names, if_exists, cascade).map(|()| "DROP MATERIALIZED VIEW")
            }
            ObjectType::Index => {
                for name in names {
                    self.drop_index(name, if_exists, cascade)?;
                }
                Ok("DROP INDEX")
            }
            ObjectType::Sequence => {
                for name in names {
                    self.drop_sequence(name, if_exists, cascade)?;
                }
                Ok("DROP SEQUENCE")
            }
            ObjectType::Collation => names
                .iter()
                .try_for_each(|name| self.drop_collation(name, if_exists, cascade))
                .map(|()| "DROP COLLATION"),
            ObjectType::Schema => {
                for name in names {
                    self.drop_schema(name, if_exists, cascade)?;
                }
                Ok("DROP SCHEMA")
            }
            other => Err(SqlError::unsupported(format!("DROP {other}"))),
        }
    }

    /// Drops tables, views or materialized views, whichever `noun` names.
    fn drop_tables(&mut self, noun: &str, names: &[ast::ObjectName], if_exists: bool, cascade: bool) -> Result<()> {
        let mut tables = Vec::new();
        for name in names {
            let shown = name_parts(name)?.join(".");
            match self.find_relation(name)? {
                Some(Relation::Table(table) | Relation::View(table)) if table.kind_name() == noun => {
                    tables.push(Table::clone(table));
                }
                Some(found) => {
                    let hint = format!("Use DROP {} to remove it.", found.kind_name().to_uppercase());
                    return Err(self.wrong_kind_error(name, noun).with_hint(hint));
                }
                None if if_exists => self.notice_does_not_exist(noun, &shown),
                None => return Err(self.missing_relation_error(name, noun)),
            }
        }
        self.drop_relations(&tables, &[], cascade)
    }

    /// Returns the other views that depend on these relations, directly or not. Without `cascade`, fails if there are any.
    fn dependent_views(&self, tables: &[Table], sequences: &[Arc<Sequence>], cascade: bool) -> Result<Vec<Table>> {
        let mut going: BTreeMap<u32, (&str, &str)> = BTreeMap::new();
        going.extend(sequences.iter().map(|sequence| (sequence.id, ("sequence", sequence.name.as_str()))));
        for table in tables {
            let owned = self.catalog.owned_sequences(table.id).map(|sequence| sequence.id);
            going.extend(owned.chain([table.id]).map(|id| (id, (table.kind_name(), table.name.as_str()))));
        }
        let (mut views, mut count_before) = (Vec::new(), None);
        // A replaced view can depend on one that was created later, so one pass is not enough.
        while count_before.replace(views.len()) != Some(views.len()) {
            for (table, view) in self.catalog.views() {
                let used = view.dependencies().find_map(|id| going.get(&id).copied());
                let Some((noun, name)) = used.filter(|_| !going.contains_key(&table.id)) else { continue };
                if !cascade {
                    let detail = format!("{} {} depends on {noun} {name}", table.kind_name(), table.name);
                    return Err(dependent_objects_error(noun, name, detail));
                }
                going.insert(table.id, (table.kind_name(), &table.name));
                views.push(Table::clone(table));
            }
        }
        Ok(views)
    }

    pub(super) fn notice_cascade(&self, views: &[Table]) {
        let objects = match views {
            [] => return,
            [view] => format!("{} {}", view.kind_name(), view.name),
            views => format!("{} other objects", views.len()),
        };
        self.send_notice(SqlState::SUCCESSFUL_COMPLETION, format!("drop cascades to {objects}"));
    }

    /// Drops tables, views and sequences with the objects that they own. Other views, foreign keys and defaults that
    /// depend on them are dropped only with CASCADE.
    pub(super) fn drop_relations(
        &mut self,
        tables: &[Table],
        sequences: &[Arc<Sequence>],
        cascade: bool,
    ) -> Result<()> {
        let tables = self.catalog.with_partitions(tables);
        let children = self.dependent_children(&tables, cascade)?;
        let tables = &[&tables[..], &children].concat()[..];
        let views = self.dependent_views(tables, sequences, cascade)?;
        self.notice_cascade(&[&children[..], &views].concat());
        let tables = &[tables, &views].concat();
        let table_of = |id: u32| tables.iter().find(|table| table.id == id);
        let owner_of = |sequence: &Sequence| sequence.owned_by.and_then(|(id, _)| table_of(id));
        let owned = self.catalog.sequences().filter(|sequence| owner_of(sequence).is_some());
        let going: BTreeMap<u32, &Arc<Sequence>> = sequences.iter().chain(owned).map(|s| (s.id, s)).collect();
        self.release_types(&tables.iter().map(|table| table.id).chain(going.keys().copied()).collect(), cascade)?;
        self.drop_policies_using(|id| going.contains_key(&id) || table_of(id).is_some(), cascade)?;
        let mut changed: BTreeMap<u32, Table> = BTreeMap::new();
        for table in tables {
            rockpool_budget::checkpoint();
            for (child, key) in
                self.catalog.foreign_keys_to_rows(table.id).filter(|(child, _)| table_of(child.id).is_none())
            {
                if !cascade {
                    let detail =
                        format!("constraint {} on table {} depends on table {}", key.name, child.name, table.name);
                    return Err(dependent_objects_error("table", &table.name, detail));
                }
                let child = changed.entry(child.id).or_insert_with(|| child.as_ref().clone());
                child.foreign_keys.retain(|other| other.id != key.id);
            }
        }
        for table in self.catalog.tables_and_views().filter(|table| table_of(table.id).is_none()) {
            if let Some(job) = &table.job {
                let defaults = job.target.columns.iter().filter_map(|column| column.default.as_ref());
                let expressions = defaults.chain(job.conversions.iter().map(|conversion| &conversion.value));
                let mut used = expressions.flat_map(|expression| expression.referenced_relations());
                if used.any(|id| going.contains_key(id) || table_of(*id).is_some()) {
                    return Err(table_busy_error(table));
                }
            }
            for (at, column) in table.columns.iter().enumerate() {
                let mut named = column.default.iter().flat_map(|default| default.referenced_relations());
                let Some((noun, name, owner)) = named.find_map(|id| match (going.get(id), table_of(*id)) {
                    (Some(sequence), _) => Some(("sequence", &sequence.name, owner_of(sequence))),
                    (None, Some(table)) => Some(("table", &table.name, None)),
                    (None, None) => None,
                }) else {
                    continue;
                };
                if !cascade {
                    let (column, table) = (&column.name, &table.name);
                    let detail = format!("default value for column {column} of table {table} depends on {noun} {name}");
                    let (noun, name) = owner.map_or((noun, name), |owner| ("table", &owner.name));
                    return Err(dependent_objects_error(noun, name, detail));
                }
                let column = &mut changed.entry(table.id).or_insert_with(|| table.as_ref().clone()).columns[at];
                (column.default, column.identity) = (None, None);
            }
        }
        for table in changed.values() {
            self.writer.put_table(table)?;
        }
        for table in tables {
            self.end_job_of_dropped_table(table)?;
            table.indexes.iter().try_for_each(|index| self.discard_index(table.id, index.id))?;
            self.respect_table_locks(table)?;
            self.writer.drop_table(table.id)?;
        }
        going.keys().try_for_each(|id| self.writer.drop_sequence(*id))
    }

    /// Rejects dropping a column whose sequence is used in another column's default.
    pub(super) fn check_sequence_not_shared(&self, table: &Table, at: usize, sequence: &Sequence) -> Result<()> {
        let others = self.catalog.tables().map(|other| if other.id == table.id { table } else { other.as_ref() });
        for other in others {
            let columns = other.columns.iter().enumerate().filter(|(place, _)| other.id != table.id || *place != at);
            let counts = |column: &&TableColumn| {
                column.default.as_ref().is_some_and(|default| default.referenced_relations().contains(&sequence.id))
            };
            if let Some(column) = columns.map(|(_, column)| column).find(counts) {
                let (name, depends) = (&table.columns[at].name, &sequence.name);
                let message =
                    format!("cannot drop column {name} of table {} because other objects depend on it", table.name);
                return Err(SqlError::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message).with_detail(format!(
                    "default value for column {} of table {} depends on sequence {depends}",
                    column.name, other.name
                )));
            }
        }
        Ok(())
    }

    fn drop_sequence(&mut self, name: &ast::ObjectName, if_exists: bool, cascade: bool) -> Result<()> {
        let shown = name_parts(name)?.join(".");
        match self.find_relation(name)? {
            Some(Relation::Sequence(sequence)) => {
                if let Some((table, column)) = self.identity_column_of(sequence) {
                    let message =
                        format!("cannot drop sequence {shown} because column {column} of table {table} requires it");
                    return Err(SqlError::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message));
                }
                let sequence = Arc::clone(sequence);
                self.drop_relations(&[], &[sequence], cascade)
            }
            None if if_exists => {
                self.notice_does_not_exist("sequence", &shown);
                Ok(())
            }
            Some(_) => {
                let message = format!("\"{shown}\" is not a sequence");
                Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message).at(self.name_position(name)))
            }
            None => Err(self.missing_relation_error(name, "sequence")),
        }
    }

    fn drop_schema(&mut self, name: &ast::ObjectName, if_exists: bool, cascade: bool) -> Result<()> {
        let shown = name_parts(name)?.join(".");
        let Some(schema) = self.catalog.schema(&shown).cloned() else {
            if if_exists {
                self.notice_does_not_exist("schema", &shown);
                return Ok(());
            }
            let message = format!("schema \"{shown}\" does not exist");
            return Err(SqlError::new(SqlState::INVALID_SCHEMA_NAME, message).at(self.name_position(name)));
        };
        if super::schema::is_required(&schema) {
            let message = format!("schema \"{shown}\" is required by the system");
            return Err(SqlError::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message));
        }
        let tables = self
            .catalog
            .tables_and_views()
            .map(|table| &table.schema)
            .chain(self.catalog.user_types().map(|entry| &entry.schema))
            .chain(self.catalog.routines.all().map(|routine| &routine.schema));
        let empty = tables.chain(self.catalog.sequences().map(|sequence| &sequence.schema)).all(|it| *it != shown);
        let empty = empty && self.catalog.collations.values().all(|it| it.schema != schema.id);
        if !cascade && !empty {
            let message = format!("cannot drop schema {shown} because other objects depend on it");
            return Err(SqlError::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message)
                .with_hint("Use DROP ... CASCADE to drop the dependent objects too."));
        }
        self.drop_schema_with_contents(&schema)
    }

    pub(super) fn drop_schema_with_contents(&mut self, schema: &Schema) -> Result<()> {
        let tables = self.catalog.tables_and_views().filter(|table| table.schema == schema.name);
        let tables: Vec<Table> = tables.map(|table| Table::clone(table)).collect();
        let sequences: Vec<Arc<Sequence>> =
            self.catalog.sequences().filter(|sequence| sequence.schema == schema.name).cloned().collect();
        self.drop_relations(&tables, &sequences, true)?;
        let types: Vec<_> = self.catalog.user_types().filter(|entry| entry.schema == schema.name).collect();
        self.drop_types(&types, true)?;
        let routines = self.catalog.routines.all().filter(|routine| routine.schema == schema.name);
        self.drop_routines(&routines.map(|routine| routine.id).collect::<Vec<_>>(), true)?;
        self.drop_collations_of(schema)?;
        self.writer.drop_schema(schema.id)
    }
}
