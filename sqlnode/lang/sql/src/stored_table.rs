//! Tables as the change feed needs them: where their rows are stored, and how to read one as text without a query.

use std::collections::BTreeSet;
use std::sync::Arc;

use rockpool_catalog::{Table, TableColumn, decode_stored_row, index_prefix, is_temporary_schema};
use rockpool_types::{Result, Store, TextContext, Type, TypeKind, Value, encode_text, quote_identifier};

use crate::compat::read_catalog;
use crate::ddl::only_widens;

/// One version of a table's definition.
#[derive(Clone, Debug)]
pub struct StoredTable {
    table: Arc<Table>,
    /// The schema and the name as SQL writes them.
    full_name: String,
    row_prefix: Vec<u8>,
    columns: Vec<StoredColumn>,
    key_columns: Vec<String>,
}

/// A column that queries can see.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct StoredColumn {
    /// Identifies the column within its table, also after a rename.
    pub number: u32,
    pub name: String,
    pub type_name: String,
    /// The value in the rows that existed when the column was added.
    pub fill: Option<String>,
}

/// A row's values in PostgreSQL's text format, with times in UTC.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct StoredRow {
    /// The values of [`StoredTable::key_columns`].
    pub key: Vec<Option<String>>,
    /// The values of [`StoredTable::columns`].
    pub values: Vec<Option<String>>,
}

/// Returns the tables and materialized views for whose schema and name `wanted` returns true, except temporary ones.
pub fn stored_tables(store: &dyn Store, wanted: impl Fn(&str, &str) -> bool) -> Result<Vec<StoredTable>> {
    let catalog = read_catalog(store)?;
    let lasting = catalog.tables().filter(|table| !is_temporary_schema(&table.schema));
    Ok(lasting.filter(|table| wanted(&table.schema, &table.name)).map(StoredTable::new).collect())
}

fn text(value: &Value, column: &TableColumn) -> Option<String> {
    (!value.is_null()).then(|| encode_text(value, &column.ty, &TextContext::utc()))
}

/// Returns true if two versions of a type give each earlier value the same text. `seen` holds the types compared so far.
fn prints_alike(then: &Type, now: &Type, seen: &mut BTreeSet<u32>) -> bool {
    let changeable = then.user_defined().zip(now.user_defined()).filter(|(old, _)| then == now && seen.insert(old.oid));
    match changeable.map(|(old, new)| (&old.kind, &new.kind)) {
        Some((TypeKind::Enum(old), TypeKind::Enum(new))) => old.values().all(|it| old.label(&it) == new.label(&it)),
        Some((TypeKind::Domain(old), TypeKind::Domain(new))) => prints_alike(old, new, seen),
        Some((TypeKind::Composite(old), TypeKind::Composite(new))) => {
            old.types().len() == new.types().len()
                && old.types().iter().zip(new.types()).all(|(old, new)| prints_alike(old, new, seen))
        }
        _ => then == now,
    }
}

impl StoredTable {
    fn new(table: &Arc<Table>) -> StoredTable {
        let describe = |(at, column): (usize, &TableColumn)| StoredColumn {
            number: at as u32 + 1,
            name: column.name.clone(),
            type_name: column.ty.to_string(),
            fill: text(&column.missing, column),
        };
        StoredTable {
            table: Arc::clone(table),
            full_name: format!("{}.{}", quote_identifier(&table.schema), quote_identifier(&table.name)),
            row_prefix: index_prefix(table.id, table.primary_index().id),
            columns: table.visible_columns().map(describe).collect(),
            key_columns: table.primary_index().columns.iter().map(|&at| table.columns[at].name.clone()).collect(),
        }
    }

    /// Returns the schema and the name, joined by a dot and quoted where SQL needs it.
    pub fn full_name(&self) -> &str {
        &self.full_name
    }

    /// Returns the prefix of the storage keys of the rows, and of nothing else. All tables' prefixes are equally long.
    pub fn row_prefix(&self) -> &[u8] {
        &self.row_prefix
    }

    pub fn columns(&self) -> &[StoredColumn] {
        &self.columns
    }

    /// Returns the names of the primary key's columns. Without a declared key, that is one column that queries cannot
    /// see.
    pub fn key_columns(&self) -> &[String] {
        &self.key_columns
    }

    /// Returns true if the rows that were stored under an earlier definition keep their keys and their meaning.
    pub fn continues(&self, earlier: &StoredTable) -> bool {
        let (now, then) = (&*self.table, &*earlier.table);
        let keeps_values = |(now, then): (&TableColumn, &TableColumn)| {
            let keeps_type = prints_alike(&then.ty, &now.ty, &mut BTreeSet::new()) || only_widens(&then.ty, &now.ty);
            now.dropped || (keeps_type && text(&now.missing, now) == text(&then.missing, then))
        };
        self.row_prefix == earlier.row_prefix
            && now.primary_index().columns == then.primary_index().columns
            && now.columns.iter().zip(&then.columns).all(keeps_values)
    }

    /// Decodes the stored value of a row.
    pub fn decode_row(&self, bytes: &[u8]) -> Result<StoredRow> {
        let (table, row) = (&*self.table, decode_stored_row(&self.table, bytes)?);
        Ok(StoredRow {
            key: table.primary_index().columns.iter().map(|&at| text(&row[at], &table.columns[at])).collect(),
            values: table.visible_columns().map(|(at, column)| text(&row[at], column)).collect(),
        })
    }
}
