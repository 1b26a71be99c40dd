//! What a server needs to know about databases, to open sessions in them and to maintain them.

use rockpool_catalog::access::{Authority, Securable};
use rockpool_catalog::session::SessionInfo;
use rockpool_catalog::{Database, is_empty};
use rockpool_types::{DatabaseId, DatabaseStore, Privileges, Result, SqlError, SqlState, Store};

use crate::prepare::Caches;

/// A database of the cluster.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct DatabaseInfo {
    pub id: DatabaseId,
    pub name: String,
    pub connection_limit: Option<u32>,
    /// The default settings of its sessions.
    pub settings: Vec<(String, String)>,
    /// True until the first schema change in it, or in its template.
    pub is_empty: bool,
}

impl DatabaseInfo {
    /// Looks up the database of a new session, and fails unless its user may connect to it.
    pub fn for_session(session: &SessionInfo, store: &dyn Store, caches: &Caches) -> Result<DatabaseInfo> {
        let catalog = caches.get_or_load_catalog(store)?;
        let with_hint = |error: SqlError| error.with_hint("Every cluster has the database rockpool.");
        let database = catalog.databases.named(&session.database).map_err(with_hint)?;
        if !database.id.is_main() {
            // Clients that try `postgres` first go on to another database after this SQLSTATE.
            let as_missing = |error: SqlError| SqlError::new(SqlState::INVALID_CATALOG_NAME, error.message.clone());
            session.require_version(7, "any database but rockpool").map_err(as_missing)?;
        }
        if database.refuses_connections {
            let message = format!("database \"{}\" is not currently accepting connections", database.name);
            return Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
        }
        Authority::current(&catalog, session).require(&Securable::database(database), Privileges::CONNECT)?;
        DatabaseInfo::of(database, store)
    }

    /// Lists the databases other than the main one.
    pub fn list_others(store: &dyn Store, caches: &Caches) -> Result<Vec<DatabaseInfo>> {
        let catalog = caches.get_or_load_catalog(store)?;
        catalog.databases.by_id.values().filter(|it| !it.id.is_main()).map(|it| DatabaseInfo::of(it, store)).collect()
    }

    fn of(database: &Database, store: &dyn Store) -> Result<DatabaseInfo> {
        let Database { id, name, connection_limit, settings, .. } = database.clone();
        let is_empty = is_empty(&DatabaseStore::read_only(store, id))?;
        Ok(DatabaseInfo { id, name, connection_limit, settings, is_empty })
    }
}
