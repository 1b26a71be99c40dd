//! Executes ATTACH PARTITION and DETACH PARTITION. Neither moves a row.

use rockpool_catalog::{Index, PARTITION_LEVELS_MAX, Partitioning, Relation, Table, is_temporary_schema};
use rockpool_executor as exec;
use rockpool_parser::PartitionChange;
use rockpool_types::{Result, SqlError, SqlState};
use sqlparser::ast::{self, ForValues};

use super::define::check_may_be_member;
use super::{Changed, fail};
use crate::ddl::Ddl;

impl<'a> Ddl<'a> {
    pub(super) fn change_partitions(
        &mut self,
        parent: &Relation,
        name: &ast::ObjectName,
        change: &PartitionChange,
    ) -> Result<()> {
        match (parent, change) {
            (Relation::Table(parent), PartitionChange::AttachTable(bound)) => self.attach_table(parent, name, bound),
            (Relation::Table(parent), PartitionChange::Detach) => self.detach_table(parent, name),
            (Relation::Index(parent, at), PartitionChange::AttachIndex) => {
                self.attach_index(parent, &parent.indexes[*at], name)
            }
            _ => fail(SqlState::WRONG_OBJECT_TYPE, format!("this {} cannot have partitions", parent.kind_name())),
        }
    }

    fn require_partitioning(&self, table: &Table) -> Result<&'a Partitioning> {
        let missing = || {
            SqlError::new(SqlState::INVALID_OBJECT_DEFINITION, format!("table \"{}\" is not partitioned", table.name))
        };
        self.catalog.partitions.partitioning(table.id).ok_or_else(missing)
    }

    fn attach_table(&mut self, parent: &Table, name: &ast::ObjectName, bound: &ForValues) -> Result<()> {
        self.require_partitioning(parent)?;
        let mut table = self.table_for_update(name)?;
        exec::reject_pending_checks(&table, self.runtime)?;
        if self.catalog.partitions.parent(table.id).is_some() {
            return fail(SqlState::WRONG_OBJECT_TYPE, format!("\"{}\" is already a partition", table.name));
        }
        if self.catalog.partitions.lineage(parent.id).any(|id| id == table.id) {
            return fail(SqlState::DUPLICATE_TABLE, format!("\"{}\" cannot be a partition of itself", table.name));
        }
        if !table.parents.is_empty() || self.catalog.has_children(table.id) || table.of_type.is_some() {
            return fail(SqlState::WRONG_OBJECT_TYPE, "cannot attach a typed table, or an inheritance parent or child");
        }
        for (_, own) in table.visible_columns() {
            if parent
                .column_position(&own.name)
                .is_none_or(|at| own.generated.is_some() && parent.columns[at].generated.is_none())
            {
                return fail(
                    SqlState::DATATYPE_MISMATCH,
                    format!("column \"{}\" is not one of parent \"{}\"", own.name, parent.name),
                );
            }
        }
        self.require_matches_parent(parent, &table)?;
        let (before, mut changed) = (table.clone(), Changed::new());
        self.add_partition(parent, &mut table, bound)?;
        self.pass_down(&before, &table, None, &mut changed)?;
        // Storing every member makes the transactions that write to one conflict with the new bound.
        changed.values().chain([&table]).try_for_each(|member| self.writer.put_table(member))
    }

    /// Makes a table with the right columns a partition. The caller stores the table.
    pub(super) fn add_partition(&mut self, parent: &Table, table: &mut Table, bound: &ForValues) -> Result<()> {
        let mut partitioning = self.require_partitioning(parent)?.clone();
        self.check_placement(parent, table)?;
        let bound = self.bind_bound(&partitioning, bound)?;
        if let Some(other) = partitioning.find_overlap(&bound).and_then(|id| self.catalog.table_by_id(id)) {
            let message = format!("partition \"{}\" would overlap partition \"{}\"", table.name, other.name);
            return fail(SqlState::INVALID_OBJECT_DEFINITION, message);
        }
        let default = partitioning.default;
        partitioning.add(table.id, &bound);
        [table.id].into_iter().chain(default).try_for_each(|id| self.validate_bound(parent, &partitioning, id))?;
        self.inherit_constraints(None, parent, table)?;
        self.writer.put_partition_bound(table.id, parent.id, &bound)
    }

    fn check_placement(&self, parent: &Table, table: &Table) -> Result<()> {
        check_may_be_member(table)?;
        if is_temporary_schema(&parent.schema) != is_temporary_schema(&table.schema) {
            return fail(
                SqlState::WRONG_OBJECT_TYPE,
                "a partition and its parent must both be temporary, or both permanent",
            );
        }

        let levels = |id: u32| self.catalog.partitions.lineage(id).count();
        let below = self.catalog.partition_tree(table.id).last().map_or(1, |deepest| levels(deepest.id));
        if levels(parent.id) + below > PARTITION_LEVELS_MAX {
            return fail(
                SqlState::PROGRAM_LIMIT_EXCEEDED,
                format!("partitions can be nested at most {PARTITION_LEVELS_MAX} levels deep"),
            );
        }
        Ok(())
    }

    /// Checks that the rows of a partition belong to it under its parent's new partitioning.
    fn validate_bound(&mut self, parent: &Table, partitioning: &Partitioning, partition: u32) -> Result<()> {
        for member in self.catalog.partition_tree(partition) {
            self.for_each_row(member, |member, row, ctx| {
                let key = exec::partition_key(parent, partitioning, (member, row), ctx)?;
                if partitioning.find(&key) == Some(partition) && exec::is_within_bounds(parent.id, (member, row), ctx)?
                {
                    return Ok(());
                }
                let message = format!("partition constraint of relation \"{}\" is violated by some row", member.name);
                Err(SqlError::new(SqlState::CHECK_VIOLATION, message).with_table(&member.schema, &member.name))
            })?;
        }
        Ok(())
    }

    fn detach_table(&mut self, parent: &Table, name: &ast::ObjectName) -> Result<()> {
        self.require_partitioning(parent)?;
        let (table, catalog) = (self.table_for_update(name)?, self.catalog);
        if catalog.partitions.parent(table.id) != Some(parent.id) {
            let message = format!("relation \"{}\" is not a partition of relation \"{}\"", table.name, parent.name);
            return fail(SqlState::UNDEFINED_TABLE, message);
        }
        for (child, key) in catalog.foreign_keys_to_rows(parent.id) {
            self.for_each_row(child, |_, row, ctx| match exec::references_partition(key, row, table.id, ctx)? {
                true => fail(
                    SqlState::FOREIGN_KEY_VIOLATION,
                    format!("removing partition \"{}\" violates foreign key constraint \"{}\"", table.name, key.name),
                ),
                false => Ok(()),
            })?;
        }
        let parts = table.indexes.iter().map(|index| index.id).chain(table.foreign_keys.iter().map(|key| key.id));
        parts.chain([table.id]).try_for_each(|id| self.writer.unlink(id))
    }

    fn attach_index(&mut self, parent: &Table, index: &Index, name: &ast::ObjectName) -> Result<()> {
        self.require_partitioning(parent)?;
        let Relation::Index(table, at) = self.require_relation(name)? else {
            return fail(SqlState::INVALID_OBJECT_DEFINITION, format!("{name} is not an index"));
        };
        rockpool_catalog::require_no_job(table)?;
        let (own, partitions) = (&table.indexes[*at], &self.catalog.partitions);
        let (state, detail) = match partitions.parent(own.id) {
            Some(id) if id == index.id => return Ok(()),
            _ if partitions.parent(table.id) != Some(parent.id) => {
                (SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, "Its table is not a partition of that index's table.")
            }
            linked if linked.is_some() || partitions.inherited_index(table, index.id).is_some() => {
                (SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, "One of the two is already attached for this partition.")
            }
            _ if self.is_same_index((parent, index), (table, own)) => return self.writer.link(own.id, index.id),
            _ => (SqlState::INVALID_OBJECT_DEFINITION, "Their definitions differ."),
        };
        let message = format!("cannot attach index \"{}\" as a partition of index \"{}\"", own.name, index.name);
        Err(SqlError::new(state, message).with_detail(detail))
    }
}
