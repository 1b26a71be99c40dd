//! Lists the tables with their estimated sizes in this node's replica, which needs no majority.

use serde::Serialize;

use crate::database::{Database, DbError};

/// Maximum number of tables whose size is estimated. The oldest are chosen.
const TABLES_MEASURED_MAX: usize = 2_000;
/// Lists the stored tables. Those with lower OIDs are built in, and take no space.
const TABLES_QUERY: &str = "SELECT c.oid::int8, n.nspname::text, c.relname::text \
    FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace \
    WHERE c.relkind = 'r' AND c.oid::int8 >= 16384 ORDER BY 1";

#[derive(Serialize)]
pub(super) struct TableSize {
    id: u32,
    schema: String,
    name: String,
    /// Rows, index entries and their old versions.
    bytes: u64,
}

pub(super) struct TableSizes {
    /// The number of all tables, measured or not.
    pub(super) count: usize,
    pub(super) largest_first: Vec<TableSize>,
}

/// May block on disk I/O.
pub(super) fn estimate_table_sizes(database: &Database) -> Result<TableSizes, DbError> {
    let mut view = database.begin_stale()?;
    let tables = database.run_in_open_transaction(&mut view, |tx| tx.query(TABLES_QUERY, &[]))?;
    let mut largest_first = Vec::new();
    for table in tables.iter().take(TABLES_MEASURED_MAX) {
        let id = u32::try_from(table.int(0)?).map_err(|_| DbError::Fatal("a table's OID is too large".to_owned()))?;
        let bytes = database.estimate_bytes(&rockpool_sql::table_key_range(id))?;
        largest_first.push(TableSize { id, schema: table.text(1)?.to_owned(), name: table.text(2)?.to_owned(), bytes });
    }
    largest_first.sort_by_key(|table| std::cmp::Reverse(table.bytes));
    Ok(TableSizes { count: tables.len(), largest_first })
}
