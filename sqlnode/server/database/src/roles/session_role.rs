//! Checks that a session's role is still the one that logged in, and that its database still exists.
//!
//! Each transaction looks up its role in its own snapshot ([`SessionRole::check_still_valid`]), a point read that joins its read
//! set. So on every node, no transaction that begins after `DROP ROLE` or `NOLOGIN` runs, and none that began earlier
//! commits a write. A periodic check in `pg::sessions` ends sessions that are idle or reading in an old transaction.

use rockpool_sql::{Caches, DatabaseInfo, SessionInfo, SqlError, SqlState, Store, StoredRole};

use super::quota::Quota;
use super::settings;
use crate::cancel::role_cannot_log_in_error;
use crate::database::{Database, sql_error};

/// A snapshot of a role and its database, taken when the session began.
#[derive(Clone, Debug)]
pub struct SessionRole {
    pub name: String,
    pub superuser: bool,
    stored: StoredRole,
    pub database: DatabaseInfo,
    /// Maximum concurrent sessions of this role per node.
    pub connection_limit: Option<usize>,
    pub quota: Quota,
    /// The database's default session settings, followed by the role's.
    pub settings: Vec<(String, String)>,
}

impl SessionRole {
    /// Loads the role with this name, if it exists and may log in. Fails if it cannot connect to the database.
    pub async fn load(main: &Database, name: &str, database: &str) -> Result<Option<SessionRole>, SqlError> {
        let view = main.begin().await.map_err(sql_error)?;
        let session = SessionInfo::new(name, database);
        main.tell_cluster_version(&session);
        let database = DatabaseInfo::for_session(&session, &view, main.caches())?;
        let Some(stored) = rockpool_sql::stored_role(name, &view, main.caches())? else { return Ok(None) };
        let role = stored.role.clone();
        let settings = settings::parse_name_value_pairs(&role.settings);
        Ok(role.login.then(|| SessionRole {
            stored,
            superuser: role.superuser,
            connection_limit: role.connection_limit.and_then(|limit| usize::try_from(limit).ok()),
            quota: Quota::from_settings(&settings),
            settings: database
                .settings
                .iter()
                .filter(|pair| settings::is_valid(pair))
                .cloned()
                .chain(settings)
                .collect(),
            database,
            name: role.name,
        }))
    }

    /// Fails if, in this transaction's snapshot, the role was dropped, recreated or denied login, or the database was
    /// dropped.
    pub fn check_still_valid(&self, store: &dyn Store, caches: &Caches) -> Result<(), SqlError> {
        if rockpool_sql::is_database_dropped(self.database.id, store)? {
            return Err(SqlError::new(
                SqlState::ADMIN_SHUTDOWN,
                "terminating connection because its database was dropped",
            ));
        }
        if self.stored.is_unchanged(store)? {
            return Ok(());
        }
        match rockpool_sql::stored_role(&self.name, store, caches)? {
            Some(now) if now.role.login && now.made == self.stored.made => Ok(()),
            _ => Err(role_cannot_log_in_error()),
        }
    }
}
