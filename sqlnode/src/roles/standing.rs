//! Whether a session's role is still the one that logged in.
//!
//! Each transaction of a session looks its role up in what it sees itself ([`Standing::check`]): a point read, and from then
//! on a dependency. So nothing that begins after `DROP ROLE` or `NOLOGIN` runs, on whichever node, and nothing that began
//! before it is written. Sessions that are idle, or read in an old transaction, are ended by the look-out in `pg::sessions`.

use rockpool_sql::{Caches, SqlError, Store, StoredRole};

use super::quota::Quota;
use super::settings;
use crate::cancel::role_lost;
use crate::database::{Database, sql_error};

/// A role as it was when its session began.
#[derive(Clone, Debug)]
pub(crate) struct Standing {
    pub(crate) name: String,
    pub(crate) superuser: bool,
    stored: StoredRole,
    /// Sessions that it may have at once at a node.
    pub(crate) connection_limit: Option<usize>,
    pub(crate) quota: Quota,
    /// What its sessions begin with.
    pub(crate) settings: Vec<(String, String)>,
}

impl Standing {
    /// The role of that name, if it may log in.
    pub(crate) async fn of(database: &Database, name: &str) -> Result<Option<Standing>, SqlError> {
        let view = database.begin().await.map_err(sql_error)?;
        let Some(stored) = rockpool_sql::stored_role(name, &view, database.caches())? else { return Ok(None) };
        let role = stored.role.clone();
        let settings = settings::pairs(&role.settings);
        Ok(role.login.then(|| Standing {
            stored,
            superuser: role.superuser,
            connection_limit: role.connection_limit.and_then(|limit| usize::try_from(limit).ok()),
            quota: Quota::of(&settings),
            settings,
            name: role.name,
        }))
    }

    /// Refuses if this transaction sees that the role is gone, or may not log in any more.
    pub(crate) fn check(&self, store: &dyn Store, caches: &Caches) -> Result<(), SqlError> {
        if self.stored.is_unchanged(store)? {
            return Ok(());
        }
        match rockpool_sql::stored_role(&self.name, store, caches)? {
            Some(now) if now.role.login && now.made == self.stored.made => Ok(()),
            _ => Err(role_lost()),
        }
    }
}
