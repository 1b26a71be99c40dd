//! Reads and migrates catalogs written by earlier releases.
//!
//! Formats 1 and 2 stored defaults, checks and index predicates as SQL text; format 3 stores them bound. Rows, index
//! entries, comments and sequence counters have the same bytes in all three.
//!
//! An old entry is converted in memory whenever the catalog is read, so queries work before [`migrate_catalog`] has run
//! and between its transactions. Schema changes are rejected until it has finished, because they would write entries
//! that a cluster's old nodes can't read.

mod backfill;
mod entries;
mod expressions;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

pub use backfill::backfill;
pub(crate) use backfill::run_deferring_backfill;
use rockpool_catalog::{
    CATALOG_FORMAT_VERSION, Catalog, CatalogWriter, Entry, Table, VERSION_7_TABLE_FORMAT, depend_on_whole_catalog,
    scan_raw_entries,
};
use rockpool_types::{Result, SqlError, SqlState, Store};

/// A migration transaction ends after rewriting this many bytes of catalog entries.
const BATCH_BYTES: usize = 4 << 20;

/// The format of a stored catalog, compared with the one that this program writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CatalogFormat {
    /// All entries have the current format, or the catalog is empty.
    Current,
    /// Some entries have an earlier format and need [`migrate_catalog`].
    Outdated,
    /// An entry has this format, which this program can't read.
    Unknown(u8),
}

/// Finds the format of the stored catalog without decoding it.
pub fn catalog_format(store: &dyn Store) -> Result<CatalogFormat> {
    let mut found = CatalogFormat::Current;
    for entry in scan_raw_entries(store)? {
        match entry?.1.first() {
            // An empty entry is corrupt, which decoding will report.
            Some(&(CATALOG_FORMAT_VERSION..=VERSION_7_TABLE_FORMAT)) | None => {}
            Some(&format) if entries::is_old_format(format) => found = CatalogFormat::Outdated,
            Some(&format) => return Ok(CatalogFormat::Unknown(format)),
        }
    }
    Ok(found)
}

/// Reads the whole catalog, whichever formats its entries have.
pub(crate) fn read_catalog(store: &dyn Store) -> Result<Catalog> {
    let mut outdated = BTreeSet::new();
    let catalog = Catalog::read_with_conversion(store, &mut |entry, bytes| match bytes.split_first() {
        Some((&format, fields)) if entries::is_old_format(format) => {
            outdated.insert(entry);
            entries::convert_to_current_format(entry, format, fields)
        }
        _ => Ok(bytes),
    })?;
    if outdated.is_empty() {
        return Ok(catalog);
    }
    let bound = |table: &Table| match outdated.contains(&Entry::Table(table.id)) {
        true => expressions::bind_table_expressions(table, &catalog),
        false => table.clone(),
    };
    let tables = catalog.tables_and_views().map(|table| bound(table)).collect();
    Ok(catalog.with_converted_tables(tables, outdated))
}

/// Rewrites a batch of old catalog entries in the current format, and returns how many remain. Call it in successive
/// transactions until none do. `nonce` must be a fresh random number.
pub fn migrate_catalog(store: &mut dyn Store, nonce: u64) -> Result<usize> {
    migrate_batch(store, nonce, BATCH_BYTES)
}

fn migrate_batch(store: &mut dyn Store, nonce: u64, bytes_max: usize) -> Result<usize> {
    depend_on_whole_catalog(store)?;
    let catalog = read_catalog(store)?;
    let (mut left, mut bytes) = (catalog.outdated.len(), 0);
    if left == 0 {
        return Ok(0);
    }
    let mut writer = CatalogWriter::new(store, &catalog);
    for &entry in &catalog.outdated {
        bytes += writer.rewrite_in_current_format(entry)?;
        left -= 1;
        if bytes >= bytes_max {
            break;
        }
    }
    writer.write_new_version(catalog.version, nonce)?;
    Ok(left)
}

/// Refuses a schema change while the catalog has old entries.
pub(crate) fn require_migrated(catalog: &Catalog) -> Result<()> {
    if catalog.outdated.is_empty() {
        return Ok(());
    }
    let message = "this node can't change the schema until the cluster's upgrade has finished";
    Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
        .with_hint("Upgrade the remaining nodes, or run the statement on a node that has the earlier release."))
}
