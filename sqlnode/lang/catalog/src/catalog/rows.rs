//! Key-value encoding of rows and index entries.
//!
//! ```text
//!   row           <table, primary index> primary key            ->  all columns
//!   unique entry  <table, index> indexed columns                ->  primary key
//!   other entry   <table, index> indexed columns, primary key   ->  primary key
//! ```
//!
//! A unique index entry that contains a NULL can't conflict, so it is stored like a non-unique entry, unless the index
//! is `NULLS NOT DISTINCT`.

use rockpool_types::codec::{ColumnId, KeyOrder, RowReader, encode_key, encode_row};
use rockpool_types::{Result, Value};

use super::storage::TYPICAL_KEY_BYTES;
use super::{Index, Table, index_prefix};

/// Encodes a row's primary key columns, without the index prefix.
pub fn encode_primary_key_columns(table: &Table, row: &[Value]) -> Result<Vec<u8>> {
    let mut suffix = Vec::with_capacity(TYPICAL_KEY_BYTES);
    for &column in &table.primary_index().columns {
        encode_key(&row[column], KeyOrder::ASCENDING, &mut suffix)?;
    }
    Ok(suffix)
}

/// Returns the storage key of a row.
pub fn row_storage_key(table: &Table, row: &[Value]) -> Result<Vec<u8>> {
    let mut key = index_prefix(table.id, table.primary_index().id);
    key.extend(encode_primary_key_columns(table, row)?);
    Ok(key)
}

/// Returns the key of a row's index entry, and whether that key enforces uniqueness.
pub fn index_entry_key(table: &Table, index: &Index, row: &[Value], suffix: &[u8]) -> Result<(Vec<u8>, bool)> {
    let mut key = index_prefix(table.id, index.id);
    let mut has_null = false;
    for &column in &index.columns {
        has_null |= row[column].is_null();
        encode_key(&row[column], KeyOrder::ASCENDING, &mut key)?;
    }
    let exclusive = index.is_immediately_unique() && (!has_null || index.nulls_not_distinct);
    if !exclusive {
        key.extend(suffix);
    }
    Ok((key, exclusive))
}

/// Encodes a row for storage, omitting dropped columns.
pub fn encode_stored_row(table: &Table, row: &[Value]) -> Result<Vec<u8>> {
    let columns = table.columns.iter().zip(row).enumerate().filter(|(_, (column, _))| !column.dropped);
    encode_row(columns.map(|(at, (_, value))| (ColumnId(at as u32), value)))
}

/// Decodes a stored row. Dropped columns read as NULL, and later ones as their value for older rows.
pub fn decode_stored_row(table: &Table, bytes: &[u8]) -> Result<Vec<Value>> {
    let mut row = vec![Value::Null; table.columns.len()];
    decode_columns(table, bytes, (0..table.columns.len()).map(|place| (place, place)), &mut row)?;
    Ok(row)
}

/// Decodes some columns into `row`. `columns` gives each one's position there and in the table, which must ascend.
#[inline]
pub fn decode_columns(
    table: &Table,
    bytes: &[u8],
    columns: impl IntoIterator<Item = (usize, usize)>,
    row: &mut [Value],
) -> Result<()> {
    let mut reader = RowReader::new(bytes)?;
    for (slot, place) in columns {
        let (column, value) = (&table.columns[place], &mut row[slot]);
        if column.dropped {
            *value = Value::Null;
        } else if !reader.column_into(ColumnId(place as u32), &column.ty, value)? {
            *value = column.missing.clone();
        }
    }
    Ok(())
}
