//! Checks that this program can read a data folder, without writing to it.

use std::path::Path;

use rockpool_database::log_target;
use rockpool_database::roles::{DATABASE, ROOT};
use rockpool_metadata::meta::schema;
use rockpool_runtime::Preview;
use rockpool_sql::{
    Caches, CatalogFormat, Direction, Savepoint, Scan, SessionInfo, SqlError, Store, StoreError, Value, catalog_format,
};

use crate::error::StartError;

const NEWER_RELEASE_ADVICE: &str =
    "A later release wrote it: start the node with that release. Nothing in the folder was changed";

/// Refuses a folder whose catalog or metadata tables, given in `data`, are of a later release.
pub fn check_formats(folder: &Path, data: Preview) -> Result<(), StartError> {
    match find_too_new_format(PreviewStore(data)) {
        Ok(None) => Ok(()),
        Ok(Some(what)) => {
            Err(StartError::Damaged { path: folder.to_owned(), reason: format!("{what}. {NEWER_RELEASE_ADVICE}") })
        }
        // Start even if the formats can't be read: a new cluster has no tables yet, and a damaged replica must start
        // before the others can repair it.
        Err(error) => {
            tracing::debug!(target: log_target!(), %error, "the formats of the tables are not known before the start");
            Ok(())
        }
    }
}

/// Describes the stored format that is too new for this release, if there is one.
fn find_too_new_format(mut data: PreviewStore) -> Result<Option<String>, SqlError> {
    if let CatalogFormat::Unknown(format) = catalog_format(&data)? {
        return Ok(Some(format!("its SQL catalog has format {format}, which this program does not know")));
    }
    let (session, mut rows) = (SessionInfo::new(ROOT, DATABASE), Vec::<rockpool_sql::Row>::new());
    for statement in rockpool_sql::parse("SELECT max(version) FROM meta.migrations")? {
        let prepared = rockpool_sql::prepare(&statement, &data, &session, &Caches::new(), &[])?;
        rockpool_sql::execute(&prepared, &[], &mut data, &session, &mut rows)?;
    }
    let stored = rows.iter().flatten().find_map(Value::as_i64).filter(|stored| *stored > schema::VERSION as i64);
    let known = schema::VERSION;
    Ok(stored.map(|stored| format!("its metadata tables have version {stored}, and this program knows up to {known}")))
}

/// A stopped node's data, for read-only SQL.
struct PreviewStore(Preview);

fn read_only_error() -> StoreError {
    StoreError::Fatal("a preview of a data folder is read-only".to_owned())
}

impl Store for PreviewStore {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        let found = self.scan(key, &[key, &[0]].concat(), Direction::Forward)?.next().transpose()?;
        Ok(found.map(|(_, value)| value))
    }

    fn scan<'a>(&'a self, start: &[u8], end: &[u8], direction: Direction) -> Result<Scan<'a>, StoreError> {
        let mut pairs = self.0.pairs(start, end).map_err(|error| StoreError::Fatal(error.to_string()))?;
        if direction == Direction::Backward {
            pairs.reverse();
        }
        Ok(Box::new(pairs.into_iter().map(Ok)))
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
