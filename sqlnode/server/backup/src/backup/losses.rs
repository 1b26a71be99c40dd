//! Names the tables whose keys lie in the ranges that a backup could not read.

use std::collections::BTreeMap;

use rockpool_database::roles::{DATABASE, ROOT};
use rockpool_runtime::DamagedRange;
use rockpool_sql::{Caches, DatabaseInfo, Direction, Savepoint, Scan, SessionInfo, SqlError, Store, StoreError, Value};
use rockpool_types::{DatabaseId, quote_identifier};

// The first byte of each part of the SQL layer's key space.
const CATALOG_PREFIX: u8 = 1;
const SEQUENCE_PREFIX: u8 = 2;
const TABLE_PREFIX: u8 = 3;

const RELATIONS_SQL: &str = "
    SELECT c.oid::int8, c.relkind::text, n.nspname::text, c.relname::text
    FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
    WHERE c.relkind IN ('r', 'S') AND n.nspname NOT IN ('pg_catalog', 'information_schema') ORDER BY 3, 4";

/// The catalog's keys and values, as a read-only store for catalog queries.
#[derive(Default)]
pub(super) struct CatalogCopy(BTreeMap<Vec<u8>, Vec<u8>>);

impl CatalogCopy {
    pub(super) fn keep_if_catalog(&mut self, key: &[u8], value: &[u8]) {
        if key.first() == Some(&CATALOG_PREFIX) {
            self.0.insert(key.to_vec(), value.to_vec());
        }
    }

    /// Describes what the ranges lost, in one line for each table or sequence.
    pub(super) fn describe_losses(mut self, damaged: &[DamagedRange]) -> Vec<String> {
        let lost: Vec<_> = damaged.iter().filter(|range| !range.is_recovered).collect();
        if lost.is_empty() {
            return Vec::new();
        }
        let has_lost = |prefix: &[u8]| {
            lost.iter().any(|it| (it.start[..] <= *prefix || it.start.starts_with(prefix)) && *prefix < it.end[..])
        };
        let mut losses = Vec::new();
        if has_lost(&[CATALOG_PREFIX]) {
            losses.push("part of the catalog: whole tables may be missing, which can't be named here".to_owned());
        }
        let databases = DatabaseInfo::list_others(&self, &Caches::new()).unwrap_or_default();
        for database in databases.iter().filter(|database| !database.is_empty) {
            if DatabaseId::AREAS.iter().any(|area| has_lost(&database.id.prefix_in(area))) {
                losses.push(format!(
                    "part of database {}",
                    quote_identifier(&database.name).replace(char::is_control, "?")
                ));
            }
        }
        let Ok(relations) = self.query_relations() else {
            losses.push("rows of tables that can't be named, because the catalog can't be read".to_owned());
            return losses;
        };
        for row in relations {
            let id = row[0].as_i64().and_then(|id| u32::try_from(id).ok()).unwrap_or_default();
            let (prefix, what) = match row[1].as_str() {
                Some("S") => (SEQUENCE_PREFIX, "the position of sequence"),
                _ => (TABLE_PREFIX, "rows or index entries of table"),
            };
            if has_lost(&[&[prefix][..], &id.to_be_bytes()].concat()) {
                let quote =
                    |name: &Value| quote_identifier(name.as_str().unwrap_or_default()).replace(char::is_control, "?");
                losses.push(format!("{what} {}.{}", quote(&row[2]), quote(&row[3])));
            }
        }
        losses
    }

    fn query_relations(&mut self) -> Result<Vec<rockpool_sql::Row>, SqlError> {
        let (session, mut rows) = (SessionInfo::new(ROOT, DATABASE), Vec::new());
        for statement in rockpool_sql::parse(RELATIONS_SQL)? {
            let prepared = rockpool_sql::prepare(&statement, self, &session, &Caches::new(), &[])?;
            rockpool_sql::execute(&prepared, &[], self, &session, &mut rows)?;
        }
        Ok(rows)
    }
}

fn read_only_error() -> StoreError {
    StoreError::Fatal("a copy of the catalog is read-only".to_owned())
}

impl Store for CatalogCopy {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        Ok(self.0.get(key).cloned())
    }

    fn scan<'a>(&'a self, start: &[u8], end: &[u8], direction: Direction) -> Result<Scan<'a>, StoreError> {
        let pairs = self.0.range(start.to_vec()..end.max(start).to_vec());
        let pairs = pairs.map(|(key, value)| Ok((key.clone(), value.clone())));
        Ok(if direction == Direction::Backward { Box::new(pairs.rev()) } else { Box::new(pairs) })
    }

    fn put(&mut self, _: Vec<u8>, _: Vec<u8>) -> Result<(), StoreError> {
        Err(read_only_error())
    }

    fn delete(&mut self, _: Vec<u8>) -> Result<(), StoreError> {
        Err(read_only_error())
    }

    fn savepoint(&mut self) -> Savepoint {
        Savepoint(0)
    }

    fn rollback_to(&mut self, _: Savepoint) {}
}
