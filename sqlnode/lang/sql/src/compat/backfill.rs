//! Batched backfill for schema migrations on tables that are too large for one transaction.
//!
//! The schema change commits without touching any row and leaves a progress marker. [`backfill`] then fills the new
//! columns and indexes in batches, advancing the marker each time so that it can resume after a crash. The table must
//! not be queried until it has finished.
//!
//! ```text
//!   01 06 <table id>   id of the first new index (u32), then the key of the next row
//! ```

use std::cell::RefCell;
use std::collections::BTreeSet;

use rockpool_catalog::session::SessionInfo;
use rockpool_catalog::{
    Catalog, Table, decode_stored_row, depend_on_whole_catalog, encode_stored_row, index_entry_key, index_prefix,
};
use rockpool_executor::eval_constant;
use rockpool_plan::decode_stored_expr;
use rockpool_plan::env::{Context, Runtime};
use rockpool_types::codec::prefix_end;
use rockpool_types::{DatabaseId, Direction, Result, Savepoint, Scan, SqlError, Store, StoreError, Value};

use super::read_catalog;

const BACKFILL_MARKER_PREFIX: [u8; 2] = [1, 6];
/// A backfill batch ends after this many bytes have been read and written.
const BATCH_BYTES: usize = 1 << 20;

/// Runs a schema change as if every table were empty, and marks the affected non-empty tables for backfill.
pub(crate) fn run_deferring_backfill<T>(
    store: &mut dyn Store,
    catalog: &Catalog,
    change: impl FnOnce(&mut dyn Store) -> Result<T>,
) -> Result<T> {
    let mut hiding = RowHidingStore { store, catalog, missed: RefCell::default() };
    let done = change(&mut hiding)?;
    for table in hiding.missed.into_inner() {
        let key = [&BACKFILL_MARKER_PREFIX[..], &table.to_be_bytes()].concat();
        let first_index = match store.get(&key)? {
            Some(marker) => split_u32_prefix(&marker)?.0,
            None => catalog.next_id,
        };
        store.put(key, first_index.to_be_bytes().to_vec())?;
    }
    Ok(done)
}

/// Backfills one batch of the rows that [`execute_without_backfill`](crate::execute_without_backfill) skipped. Call it
/// in successive transactions until it returns false, which means that nothing was left.
pub fn backfill(store: &mut dyn Store, session: &SessionInfo) -> Result<bool> {
    backfill_batch(store, session, BATCH_BYTES)
}

pub(super) fn backfill_batch(store: &mut dyn Store, session: &SessionInfo, bytes_max: usize) -> Result<bool> {
    let Some((key, marker)) = store
        .scan(&BACKFILL_MARKER_PREFIX, &prefix_end(&BACKFILL_MARKER_PREFIX), Direction::Forward)?
        .next()
        .transpose()?
    else {
        return Ok(false);
    };
    depend_on_whole_catalog(store)?;
    let catalog = read_catalog(store)?;
    let (first_index, from) = split_u32_prefix(&marker)?;
    let next = match catalog.table_by_id(split_u32_prefix(&key[BACKFILL_MARKER_PREFIX.len()..])?.0) {
        Some(table) => {
            backfill_rows_from(table, first_index, from, store, &Runtime::new(&catalog, session, &[]), bytes_max)?
        }
        None => None,
    };
    match next {
        Some(next) => store.put(key, [&first_index.to_be_bytes()[..], &next].concat())?,
        None => store.delete(key)?,
    }
    Ok(true)
}

/// Backfills rows starting at key `from`. Returns the key to resume at, or `None` at the end of the table.
fn backfill_rows_from(
    table: &Table,
    first_index: u32,
    from: &[u8],
    store: &mut dyn Store,
    runtime: &Runtime<'_>,
    bytes_max: usize,
) -> Result<Option<Vec<u8>>> {
    let prefix = index_prefix(table.id, table.primary_index().id);
    let (mut writes, mut bytes, mut next) = (Vec::new(), 0, None);
    for pair in store.scan(from.max(&prefix), &prefix_end(&prefix), Direction::Forward)? {
        let (key, stored) = pair?;
        if bytes >= bytes_max {
            next = Some(key);
            break;
        }
        let mut row = decode_stored_row(table, &stored)?;
        let first_write = writes.len();
        if fill_defaults(table, &mut row, &Context::new(&*store, runtime))? {
            writes.push((key.clone(), encode_stored_row(table, &row)?));
        }
        let suffix = &key[prefix.len()..];
        for index in table.indexes.iter().filter(|index| index.id >= first_index) {
            if index.unique || index.predicate.is_some() {
                return Err(SqlError::internal(format!("index {} can't be filled in batches", index.name)));
            }
            writes.push((index_entry_key(table, index, &row, suffix)?.0, suffix.to_vec()));
        }
        let written: usize = writes[first_write..].iter().map(|(key, value)| key.len() + value.len()).sum();
        bytes += key.len() + stored.len() + written;
    }
    writes.into_iter().try_for_each(|(key, value)| store.put(key, value))?;
    Ok(next)
}

/// Replaces NULLs in NOT NULL columns with the columns' defaults. Such a NULL means that the row is older than the
/// column. Returns true if the row changed.
fn fill_defaults(table: &Table, row: &mut [Value], context: &Context<'_>) -> Result<bool> {
    let mut changed = false;
    for (column, value) in table.columns.iter().zip(row) {
        if let Some(default) = column.default.as_ref().filter(|_| column.not_null && value.is_null()) {
            *value = eval_constant(&decode_stored_expr(default, None)?, context)?;
            changed = true;
        }
    }
    Ok(changed)
}

fn split_u32_prefix(bytes: &[u8]) -> Result<(u32, &[u8])> {
    let (number, rest) =
        bytes.split_first_chunk().ok_or_else(|| SqlError::corrupted("a backfill marker is damaged"))?;
    Ok((u32::from_be_bytes(*number), rest))
}

/// A store wrapper that makes table scans return no rows.
struct RowHidingStore<'a> {
    store: &'a mut dyn Store,
    catalog: &'a Catalog,
    /// OIDs of the scanned tables that actually had rows.
    missed: RefCell<BTreeSet<u32>>,
}

impl Store for RowHidingStore<'_> {
    fn database(&self) -> DatabaseId {
        self.store.database()
    }

    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        self.store.get(key)
    }

    fn scan<'a>(&'a self, start: &[u8], end: &[u8], direction: Direction) -> Result<Scan<'a>, StoreError> {
        let mut pairs = self.store.scan(start, end, direction)?;
        let mut tables = self.catalog.tables();
        let Some(table) = tables.find(|table| start.starts_with(&index_prefix(table.id, table.primary_index().id)))
        else {
            return Ok(pairs);
        };
        if pairs.next().transpose()?.is_some() {
            self.missed.borrow_mut().insert(table.id);
        }
        Ok(Box::new(std::iter::empty()))
    }

    fn put(&mut self, key: Vec<u8>, value: Vec<u8>) -> Result<(), StoreError> {
        self.store.put(key, value)
    }

    fn delete(&mut self, key: Vec<u8>) -> Result<(), StoreError> {
        self.store.delete(key)
    }

    fn savepoint(&mut self) -> Savepoint {
        self.store.savepoint()
    }

    fn rollback_to(&mut self, savepoint: Savepoint) {
        self.store.rollback_to(savepoint);
    }
}
