//! Executes TRUNCATE.

use rockpool_catalog::access::Securable;
use rockpool_catalog::{Catalog, Table, is_temporary_schema};
use rockpool_parser::{Statement, SyntaxTree};
use rockpool_plan::env::Runtime;
use rockpool_types::{Privileges, Result, SqlError, SqlState, Store};
use sqlparser::ast;

use super::Ddl;

/// Fails if the statement is a TRUNCATE that would be refused, which must fire no trigger.
pub(crate) fn check_truncate(
    statement: &Statement,
    catalog: &Catalog,
    store: &mut dyn Store,
    runtime: &Runtime<'_>,
) -> Result<()> {
    let SyntaxTree::Sql(ast::Statement::Truncate(truncate)) = statement.tree() else { return Ok(()) };
    Ddl::new(catalog, runtime, statement.source(), store).checked_tables(truncate).map(drop)
}

impl Ddl<'_> {
    /// Makes removing all of a table's rows count as a write to it, although no row's key is written.
    pub(super) fn respect_table_locks(&mut self, table: &Table) -> Result<()> {
        match self.runtime.session.has_table_locks() {
            true => rockpool_catalog::mark_table_written(table.id, self.writer.store()),
            false => Ok(()),
        }
    }

    /// Returns the named tables with their descendants, which the privilege on a named table covers.
    fn truncated_tables(&self, truncate: &ast::Truncate) -> Result<Vec<Table>> {
        let (mut tables, own) = (Vec::<Table>::new(), self.runtime.session.temporary_schema());
        for target in &truncate.table_names {
            let (table, only) =
                (self.table_for_update(&target.name)?, self.source.extracted_clauses().follows_only(&target.name));
            if only && self.catalog.partitions.is_partitioned(table.id) {
                return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, "cannot truncate only a partitioned table"));
            }
            self.require_on_table(&table, &[], Privileges::TRUNCATE)?;
            for member in
                self.catalog.table_and_descendants(table.id).into_iter().filter(|it| !only || it.id == table.id)
            {
                let is_visible = !is_temporary_schema(&member.schema) || own.as_ref() == Some(&member.schema);
                if is_visible && tables.iter().all(|listed| listed.id != member.id) {
                    tables.push(Table::clone(member));
                }
            }
        }
        Ok(tables)
    }

    /// Adds the tables that reference the listed ones, directly or not. Without `cascade`, fails if there are any.
    fn add_referencing_tables(&self, tables: &mut Vec<Table>, cascade: bool) -> Result<()> {
        let (named, mut next) = (tables.len(), 0);
        while next < tables.len() {
            for (child, _) in self.catalog.foreign_keys_to_rows(tables[next].id) {
                if tables.iter().any(|table| table.id == child.id) {
                    continue;
                }
                if !cascade {
                    let message = "cannot truncate a table referenced in a foreign key constraint";
                    return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message)
                        .with_detail(format!("Table \"{}\" references \"{}\".", child.name, tables[next].name)));
                }
                tables.push(Table::clone(child));
            }
            next += 1;
        }
        let is_covered =
            |table: &Table| tables.iter().any(|it| self.catalog.partitions.parent(table.id) == Some(it.id));
        tables[named..]
            .iter()
            .filter(|it| !is_covered(it))
            .try_for_each(|it| self.require_on_table(it, &[], Privileges::TRUNCATE))
    }

    /// Makes all of the statement's checks, and returns the tables to empty.
    fn checked_tables(&self, truncate: &ast::Truncate) -> Result<Vec<Table>> {
        if truncate.partitions.is_some() || truncate.if_exists || truncate.on_cluster.is_some() {
            return Err(SqlError::unsupported("this form of TRUNCATE"));
        }
        let mut tables = self.truncated_tables(truncate)?;
        self.add_referencing_tables(&mut tables, matches!(truncate.cascade, Some(ast::CascadeOption::Cascade)))?;
        for table in &tables {
            rockpool_catalog::require_no_job(table)?;
            if matches!(truncate.identity, Some(ast::TruncateIdentityOption::Restart)) {
                for sequence in self.catalog.owned_sequences(table.id) {
                    self.authority().require_control(&Securable::sequence(self.catalog, sequence))?;
                }
            }
        }
        Ok(tables)
    }

    pub(super) fn truncate(&mut self, truncate: &ast::Truncate) -> Result<&'static str> {
        for table in &mut self.checked_tables(truncate)? {
            self.respect_table_locks(table)?;
            (0..table.indexes.len()).try_for_each(|at| self.empty_index(table, at))?;
            if !self.is_eager() {
                self.writer.put_table(table)?;
            }
            if matches!(truncate.identity, Some(ast::TruncateIdentityOption::Restart)) {
                for sequence in self.catalog.owned_sequences(table.id) {
                    let store = self.writer.store();
                    store.delete(rockpool_catalog::sequence_value_key(sequence.id))?;
                    rockpool_catalog::write_sequence_epoch(store, sequence.id, self.runtime.random_nonce())?;
                }
            }
        }
        Ok("TRUNCATE TABLE")
    }
}
