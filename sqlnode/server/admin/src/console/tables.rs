//! Lists the tables with their estimated sizes in this node's replica, which needs no majority, or in the external
//! database.

use rockpool_database::database::{Database, DbError, Row};
use serde::Serialize;

/// Maximum number of tables whose size is estimated. The oldest are chosen.
const TABLES_MEASURED_MAX: usize = 2_000;
/// Lists the stored tables. Those with lower OIDs are built in, and take no space.
const TABLES_QUERY: &str = "SELECT c.oid::int8, n.nspname::text, c.relname::text \
    FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace \
    WHERE c.relkind = 'r' AND c.oid::int8 >= 16384 ORDER BY 1";

/// Like [`TABLES_QUERY`], with each table's size. The database may also hold tables of others.
const EXTERNAL_TABLES_QUERY: &str = "SELECT c.oid::int8, n.nspname::text, c.relname::text, \
    coalesce(pg_total_relation_size(c.oid), 0)::int8 \
    FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace \
    WHERE c.relkind = 'r' AND n.nspname IN ('meta', 'system') ORDER BY 4 DESC, 1";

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

pub(super) async fn estimate_table_sizes(database: &Database) -> Result<TableSizes, DbError> {
    let Some(store) = database.external() else { return tokio::task::block_in_place(|| estimate_in_replica(database)) };
    let tables = store.report(|tx| tx.query(EXTERNAL_TABLES_QUERY, &[])).await?;
    let mut largest_first = Vec::new();
    for table in tables.iter().take(TABLES_MEASURED_MAX) {
        largest_first.push(TableSize { bytes: table.count(3)?, ..unmeasured(table)? });
    }
    Ok(TableSizes { count: tables.len(), largest_first })
}

fn unmeasured(table: &Row) -> Result<TableSize, DbError> {
    let id = u32::try_from(table.int(0)?).map_err(|_| DbError::Fatal("a table's OID is too large".to_owned()))?;
    Ok(TableSize { id, schema: table.text(1)?.to_owned(), name: table.text(2)?.to_owned(), bytes: 0 })
}

/// May block on disk I/O.
fn estimate_in_replica(database: &Database) -> Result<TableSizes, DbError> {
    let mut view = database.begin_stale()?;
    let tables = database.run_in_open_transaction(&mut view, |tx| tx.query(TABLES_QUERY, &[]))?;
    let mut largest_first = Vec::new();
    for table in tables.iter().take(TABLES_MEASURED_MAX) {
        let table = unmeasured(table)?;
        let bytes = database.estimate_bytes(&rockpool_sql::table_key_range(table.id))?;
        largest_first.push(TableSize { bytes, ..table });
    }
    largest_first.sort_by_key(|table| std::cmp::Reverse(table.bytes));
    Ok(TableSizes { count: tables.len(), largest_first })
}
