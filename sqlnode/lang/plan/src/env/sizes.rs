//! The sizes of tables and indexes: the bytes of their keys and values, without compression or old versions.

use rockpool_catalog::{Catalog, Index, Table, index_prefix};
use rockpool_types::codec::prefix_end;
use rockpool_types::{EvalContext, Result};

/// Tools ask for the sizes of all tables at once. So an index is read only this far, if statistics can tell the rest.
const SAMPLE_ENTRIES: i64 = 10_000;

/// Returns the size of a relation itself, of its indexes, or of both. A primary key is stored with the rows.
pub(super) fn stored_bytes(
    catalog: &Catalog,
    oid: u32,
    own: bool,
    indexes: bool,
    context: &EvalContext<'_>,
) -> Result<i64> {
    let Some(table) = catalog.table_by_id(oid).or_else(|| catalog.tables().find(|table| table.has_index(oid))) else {
        return Ok(0);
    };
    let counts = |index: &&Index| match (table.id == oid, index.primary) {
        (true, true) => own,
        (true, false) => indexes,
        (false, primary) => own && !primary && index.id == oid,
    };
    table.indexes.iter().filter(counts).map(|index| index_bytes(catalog, table, index, context)).sum()
}

fn index_bytes(catalog: &Catalog, table: &Table, index: &Index, context: &EvalContext<'_>) -> Result<i64> {
    // Any role may ask, and the cluster's own tables have no statistics that would limit the work.
    let Some(store) = context.store.filter(|_| !rockpool_catalog::access::meta::is_internal_schema(&table.schema))
    else {
        return Ok(0);
    };
    let rows = catalog.statistics.get(table.id).map_or(0, |known| known.summary.rows);
    let (prefix, mut bytes) = (index_prefix(table.id, index.id), 0);
    for (count, pair) in (0..).zip(store.peek_scan(&prefix, &prefix_end(&prefix))?) {
        if count == SAMPLE_ENTRIES && rows > count && index.predicate.is_none() {
            return Ok(rows.saturating_mul(bytes / count));
        }
        context.check_cancel()?;
        let (key, value) = pair?;
        bytes += (key.len() + value.len()) as i64;
    }
    Ok(bytes)
}
