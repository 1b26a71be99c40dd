//! Executes TRUNCATE.

use rockpool_catalog::Table;
use rockpool_types::{Privileges, Result, SqlError, SqlState};
use sqlparser::ast;

use super::Ddl;

impl Ddl<'_> {
    /// Makes removing all of a table's rows count as a write to it, although no row's key is written.
    pub(super) fn respect_table_locks(&mut self, table: &Table) -> Result<()> {
        match self.runtime.session.has_table_locks() {
            true => rockpool_catalog::mark_table_written(table.id, self.writer.store()),
            false => Ok(()),
        }
    }

    pub(super) fn truncate(&mut self, truncate: &ast::Truncate) -> Result<&'static str> {
        if truncate.partitions.is_some() || truncate.if_exists || truncate.on_cluster.is_some() {
            return Err(SqlError::unsupported("this form of TRUNCATE"));
        }
        let mut tables: Vec<Table> = Vec::new();
        for target in &truncate.table_names {
            let table = self.table_for_update(&target.name)?;
            if self.catalog.partitions.is_partitioned(table.id)
                && self.source.extracted_clauses().follows_only(&target.name)
            {
                return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, "cannot truncate only a partitioned table"));
            }
            if tables.iter().all(|listed| listed.id != table.id) {
                tables.push(table);
            }
        }
        let (mut tables, mut next) = (self.catalog.with_partitions(&tables), 0);
        while next < tables.len() {
            let referrers: Vec<Table> =
                self.catalog.foreign_keys_to_rows(tables[next].id).map(|(child, _)| child.as_ref().clone()).collect();
            for child in referrers {
                if tables.iter().any(|table| table.id == child.id) {
                    continue;
                }
                if !matches!(truncate.cascade, Some(ast::CascadeOption::Cascade)) {
                    let message = "cannot truncate a table referenced in a foreign key constraint";
                    return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message)
                        .with_detail(format!("Table \"{}\" references \"{}\".", child.name, tables[next].name)));
                }
                tables.push(child);
            }
            next += 1;
        }
        // A privilege on a partitioned table covers its partitions.
        let is_covered = |table: &Table| {
            self.catalog.partitions.parent(table.id).is_some_and(|id| tables.iter().any(|it| it.id == id))
        };
        tables
            .iter()
            .filter(|it| !is_covered(it))
            .try_for_each(|it| self.require_on_table(it, &[], Privileges::TRUNCATE))?;
        for table in &mut tables {
            rockpool_catalog::require_no_job(table)?;
            self.respect_table_locks(table)?;
            (0..table.indexes.len()).try_for_each(|at| self.empty_index(table, at))?;
            if !self.is_eager() {
                self.writer.put_table(table)?;
            }
            if matches!(truncate.identity, Some(ast::TruncateIdentityOption::Restart)) {
                for sequence in self.catalog.owned_sequences(table.id) {
                    self.authority()
                        .require_control(&rockpool_catalog::access::Securable::sequence(self.catalog, sequence))?;
                    let store = self.writer.store();
                    store.delete(rockpool_catalog::sequence_value_key(sequence.id))?;
                    rockpool_catalog::write_sequence_epoch(store, sequence.id, self.runtime.random_nonce())?;
                }
            }
        }
        Ok("TRUNCATE TABLE")
    }
}
