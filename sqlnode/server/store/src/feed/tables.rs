//! The tables that a feed watches, and what a schema change does to them.
//!
//! A consumer knows a table by its name. Whenever other rows come to stand behind a name, as after TRUNCATE, a rename
//! or a rewrite, the table is *reset* and all its rows are given again.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use rockpool_engine::{Span, Transaction};
use rockpool_sql::{CATALOG_VERSION_KEY, StoredTable, stored_tables};
use rockpool_types::codec::prefix_end;
use rockpool_types::{SqlError, SqlState, name_parts, quote_identifier};

use crate::store::EngineStore;

/// The schemas of the cluster's own tables, which are watched only by name.
const INTERNAL_SCHEMAS: [&str; 2] = ["meta", "system"];

/// Selects tables by name. The default selects all tables of users.
#[derive(Clone, Debug, Default)]
pub struct TableFilter {
    /// Pairs of a schema and a table.
    names: BTreeSet<(String, String)>,
}

impl TableFilter {
    /// Parses names as SQL writes them. A name without a schema is in `public`.
    pub fn parse(names: &[String]) -> Result<TableFilter, SqlError> {
        let parse = |text: &String| match name_parts(text).as_deref() {
            Some([(name, _)]) => Ok(("public".to_owned(), name.clone())),
            Some([(schema, _), (name, _)]) => Ok((schema.clone(), name.clone())),
            _ => {
                let message = format!("\"{}\" is not the name of a table", text.escape_debug());
                Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message))
            }
        };
        Ok(TableFilter { names: names.iter().map(parse).collect::<Result<_, _>>()? })
    }

    fn selects(&self, schema: &str, name: &str) -> bool {
        match self.names.is_empty() {
            true => !INTERNAL_SCHEMAS.contains(&schema),
            false => self.names.contains(&(schema.to_owned(), name.to_owned())),
        }
    }
}

/// The selected tables at one timestamp.
#[derive(Default)]
pub(super) struct WatchedTables {
    by_prefix: BTreeMap<Vec<u8>, Arc<StoredTable>>,
}

impl WatchedTables {
    pub(super) fn read(snapshot: Transaction, filter: &TableFilter) -> Result<WatchedTables, SqlError> {
        let tables = stored_tables(&EngineStore::new(snapshot), |schema, name| filter.selects(schema, name))?;
        let by_prefix = tables.into_iter().map(|table| (table.row_prefix().to_vec(), Arc::new(table))).collect();
        Ok(WatchedTables { by_prefix })
    }

    fn by_name(&self) -> BTreeMap<&str, &Arc<StoredTable>> {
        self.by_prefix.values().map(|table| (table.full_name(), table)).collect()
    }

    /// Returns the table that stores a row under this key.
    pub(super) fn of_key(&self, key: &[u8]) -> Option<&Arc<StoredTable>> {
        let prefix_bytes = self.by_prefix.keys().next()?.len();
        self.by_prefix.get(key.get(..prefix_bytes)?)
    }

    /// Returns the keys whose writes matter, in order: the catalog's version, and the rows.
    pub(super) fn spans(&self) -> Arc<[Span]> {
        let version = Span { start: CATALOG_VERSION_KEY.to_vec(), end: [CATALOG_VERSION_KEY, &[0]].concat() };
        let rows = self.by_prefix.keys().map(|prefix| Span { start: prefix.clone(), end: prefix_end(prefix) });
        std::iter::once(version).chain(rows).collect()
    }

    pub(super) fn has_keys_beyond(&self, other: &WatchedTables) -> bool {
        self.by_prefix.keys().any(|prefix| !other.by_prefix.contains_key(prefix))
    }

    /// Returns the names in the filter that no table has.
    pub(super) fn missing(&self, filter: &TableFilter) -> Vec<String> {
        let present = self.by_name();
        let full_name =
            |(schema, name): &(String, String)| format!("{}.{}", quote_identifier(schema), quote_identifier(name));
        filter.names.iter().map(full_name).filter(|name| !present.contains_key(name.as_str())).collect()
    }
}

/// The difference that one commit makes to the watched tables.
#[derive(Default)]
pub(super) struct SchemaChange {
    /// Sorted by name.
    pub(super) dropped: Vec<Arc<StoredTable>>,
    /// The new and altered tables, sorted by name.
    pub(super) defined: Vec<Arc<StoredTable>>,
    /// The defined tables whose rows are all given again, by the prefix of their keys.
    pub(super) reset: BTreeMap<Vec<u8>, Arc<StoredTable>>,
}

impl SchemaChange {
    pub(super) fn between(before: &WatchedTables, after: &WatchedTables) -> SchemaChange {
        let (mut before, mut change) = (before.by_name(), SchemaChange::default());
        for (name, table) in after.by_name() {
            match before.remove(name).filter(|earlier| table.continues(earlier)) {
                Some(earlier) if earlier.columns() == table.columns() => continue,
                Some(_) => {}
                None => {
                    change.reset.insert(table.row_prefix().to_vec(), Arc::clone(table));
                }
            }
            change.defined.push(Arc::clone(table));
        }
        change.dropped = before.into_values().cloned().collect();
        change
    }

    pub(super) fn resets(&self, table: &StoredTable) -> bool {
        self.reset.contains_key(table.row_prefix())
    }
}
