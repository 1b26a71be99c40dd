//! Gives a partition the columns, indexes and constraints of its parent.
//!
//! A partition's own index or foreign key is reused if it has the same definition. Checks are matched by name.

use rockpool_catalog::{Check, ForeignKey, Index, Table, TableColumn};
use rockpool_types::{Result, Value};

use crate::ddl::Ddl;
use crate::ddl::generated::drop_unused_expressions;
use crate::ddl::table::check_new_column;

fn positions_in(table: &Table, parent: &Table, columns: &[usize]) -> Result<Vec<usize>> {
    columns.iter().map(|at| table.column_or_error(&parent.columns[*at].name)).collect()
}

/// Returns the OIDs of a table's indexes and constraints.
fn constraint_ids(table: &Table) -> Vec<u32> {
    let indexes = table.declared_indexes().iter().map(|index| index.id);
    indexes
        .chain(table.checks.iter().map(|check| check.id))
        .chain(table.foreign_keys.iter().map(|key| key.id))
        .collect()
}

impl Ddl<'_> {
    /// Adds the parent's columns from position `first` on. As in PostgreSQL 15, an identity is not inherited.
    pub(in crate::ddl) fn inherit_columns(&mut self, parent: &Table, first: usize, table: &mut Table) -> Result<()> {
        let added = || parent.visible_columns().filter(|(at, _)| *at >= first).map(|(_, column)| column);
        for column in added() {
            check_new_column(table, &column.name)?;
            let default = column.default.clone().filter(|_| column.identity.is_none());
            table.columns.push(TableColumn {
                default,
                identity: None,
                generated: None,
                missing: Value::Null,
                ..column.clone()
            });
        }
        for column in added() {
            let at = table.column_or_error(&column.name)?;
            if let Some(stored) = &column.generated {
                self.set_generation_expression(table, at, &self.reparse(stored, parent)?)?;
                self.fill_generated_column(table, at)?;
            } else if self.catalog.table_by_id(table.id).is_some() {
                self.fill_new_column(table, at)?;
            }
        }
        Ok(())
    }

    /// Adds the indexes and constraints that the parent has gained since `before`, and checks the rows against them.
    pub(super) fn inherit_constraints(
        &mut self,
        before: Option<&Table>,
        parent: &Table,
        table: &mut Table,
    ) -> Result<()> {
        let known = before.map(constraint_ids).unwrap_or_default();
        let (keys, indexes, checks) = (table.foreign_keys.len(), table.indexes.len(), table.checks.len());
        for index in parent.declared_indexes().iter().filter(|index| !known.contains(&index.id)) {
            let same = table.declared_indexes().iter().filter(|own| self.is_same_index((parent, index), (table, own)));
            let id = match self.find_linked(same.map(|own| own.id).collect(), None)? {
                Some(id) => id,
                None => {
                    self.claimed_names.push(index.name.clone());
                    let at = self.copy_index(parent, index, table)?;
                    self.claimed_names.push(table.indexes[at].name.clone());
                    table.indexes[at].id
                }
            };
            self.writer.link(id, index.id)?;
        }
        for check in parent.checks.iter().filter(|check| !known.contains(&check.id)) {
            if !self.has_matching_check(parent, check, table)? {
                let condition = self.bind_check_condition(table, &self.reparse(&check.condition, parent)?)?;
                let name = self.choose_constraint_name(table, Some(check.name.clone()), &[], "check")?;
                let valid = check.valid || before.is_none();
                table.checks.push(Check::new(self.writer.allocate_oid(), name, condition, valid));
            }
        }
        for key in parent.foreign_keys.iter().filter(|key| !known.contains(&key.id)) {
            self.inherit_foreign_key(parent, key, table)?;
        }
        self.validate_new_constraints(table, keys, indexes, checks)
    }

    /// Repeats in a partition what has happened to the generated columns, indexes and keys that its parent had `before`.
    pub(super) fn follow_constraints(&mut self, before: &Table, parent: &Table, table: &mut Table) -> Result<()> {
        for (_, column) in parent.visible_columns().filter(|(_, column)| column.generated.is_none()) {
            table.column_position(&column.name).into_iter().for_each(|at| table.columns[at].generated = None);
        }
        let kept = constraint_ids(parent);
        for index in before.declared_indexes().iter().filter(|index| !kept.contains(&index.id)) {
            let id = self.find_linked(constraint_ids(table), Some(index.id))?;
            let Some(at) = table.indexes.iter().position(|own| Some(own.id) == id) else { continue };
            self.release_index(table, at, false)?;
            match at {
                0 => self.drop_primary_key(table)?,
                _ => self.discard_index(table.id, table.indexes.remove(at).id)?,
            }
            drop_unused_expressions(table);
        }
        for key in before.foreign_keys.iter().filter(|key| !parent.foreign_keys.contains(key)) {
            let id = self.find_linked(constraint_ids(table), Some(key.id))?;
            let Some(at) = table.foreign_keys.iter().position(|own| Some(own.id) == id) else { continue };
            match parent.foreign_keys.iter().find(|now| now.id == key.id) {
                Some(now) => table.foreign_keys[at].deferral = now.deferral,
                None => drop(table.foreign_keys.remove(at)),
            }
        }
        Ok(())
    }

    /// Returns the first of some indexes or foreign keys that has this parent.
    fn find_linked(&mut self, candidates: Vec<u32>, parent: Option<u32>) -> Result<Option<u32>> {
        for id in candidates {
            if self.writer.linked_parent(id)? == parent {
                return Ok(Some(id));
            }
        }
        Ok(None)
    }

    pub(super) fn is_same_index(&self, wanted: (&Table, &Index), own: (&Table, &Index)) -> bool {
        let definition = |(table, index): (&Table, &Index)| {
            let column = |at: &usize| match table.columns[*at].indexed_expression() {
                Some(stored) => (true, self.render(stored, table, false)),
                None => (false, table.columns[*at].name.clone()),
            };
            let columns = [&index.columns, &index.included].map(|list| list.iter().map(column).collect::<Vec<_>>());
            let predicate = index.predicate.as_ref().map(|stored| self.render(stored, table, false));
            (
                columns,
                predicate,
                index.unique,
                index.primary,
                index.deferral,
                index.nulls_not_distinct,
                index.forms.clone(),
                index.tuning.method.clone(),
            )
        };
        definition(wanted) == definition(own) && (own.1.constraint || !wanted.1.constraint)
    }

    /// Adds a copy of another table's index, and returns its position. The caller builds it.
    pub(in crate::ddl) fn copy_index(&mut self, parent: &Table, index: &Index, table: &mut Table) -> Result<usize> {
        let mut columns = Vec::new();
        for column in index.columns.iter().map(|at| &parent.columns[*at]) {
            columns.push(match column.indexed_expression() {
                Some(stored) => {
                    let at = self.add_indexed_expression(table, &self.reparse(stored, parent)?)?;
                    self.fill_generated_column(table, at).map(|()| at)?
                }
                None => table.column_or_error(&column.name)?,
            });
        }
        let included = positions_in(table, parent, &index.included)?;
        let predicate = index
            .predicate
            .as_ref()
            .map(|it| self.bind_index_predicate(table, &self.reparse(it, parent)?))
            .transpose()?;
        let tuning =
            rockpool_catalog::IndexTuning { is_clustered: false, is_replica_identity: false, ..index.tuning.clone() };
        self.add_index(table, None, Index { columns, tuning, included, predicate, ..index.clone() })
    }

    fn inherit_foreign_key(&mut self, parent: &Table, key: &ForeignKey, table: &mut Table) -> Result<()> {
        let wanted = ForeignKey {
            columns: positions_in(table, parent, &key.columns)?,
            set_on_delete: positions_in(table, parent, &key.set_on_delete)?,
            ..key.clone()
        };
        let is_same = |own: &&ForeignKey| **own == ForeignKey { id: own.id, name: own.name.clone(), ..wanted.clone() };
        if let Some(id) =
            self.find_linked(table.foreign_keys.iter().filter(is_same).map(|own| own.id).collect(), None)?
        {
            return self.writer.link(id, key.id);
        }
        let choose = |name| self.choose_constraint_name(table, name, &wanted.columns, "fkey");
        let name = choose(Some(key.name.clone())).or_else(|_| choose(None))?;
        let id = self.writer.allocate_oid();
        table.foreign_keys.push(ForeignKey { id, name, ..wanted });
        self.writer.link(id, key.id)
    }
}
