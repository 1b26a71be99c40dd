//! The lifetime of temporary tables: actions at commit, and removal once their session is gone.
//!
//! A session's driver drops its temporary schema at the end. In case it can't, the schema has a *lease*, which the
//! driver renews. Any node drops a schema whose lease has expired, also in a cluster that was restored from a backup.

use std::collections::BTreeSet;
use std::sync::{Arc, Weak};
use std::time::Duration;

use rockpool_catalog::session::{SessionInfo, lock_session_state};
use rockpool_catalog::{depend_on_whole_catalog, is_temporary_schema};
use rockpool_plan::env::Runtime;
use rockpool_types::codec::prefix_end;
use rockpool_types::{Direction, Result, SqlError, Store};

use crate::ddl;
use crate::prepare::Caches;

/// Precedes the schema's name in the key of a lease, whose value is the time of the last renewal.
const LEASE_KEY_PREFIX: [u8; 2] = [1, 8];
/// How long a lease lasts, in microseconds. It must outlast outages that a session survives.
const LEASE_US: i64 = 10 * 60 * 1_000_000;

/// The schema that holds one session's temporary tables, views and sequences.
#[derive(Clone, Debug)]
pub struct TemporarySchema {
    name: String,
    in_use: Weak<str>,
}

fn lease_key(name: &str) -> Vec<u8> {
    [&LEASE_KEY_PREFIX, name.as_bytes()].concat()
}

fn write_lease(name: &str, store: &mut dyn Store, session: &SessionInfo) -> Result<()> {
    Ok(store.put(lease_key(name), session.statement_time_us.to_be_bytes().to_vec())?)
}

fn drop_schema(name: &str, store: &mut dyn Store, session: &SessionInfo, caches: &Caches) -> Result<()> {
    depend_on_whole_catalog(store)?;
    let catalog = caches.get_or_load_catalog(store)?;
    ddl::drop_temporary_schema(name, store, &Runtime::new(&catalog, session, &[]))?;
    Ok(store.delete(lease_key(name))?)
}

impl TemporarySchema {
    /// The interval at which to call [`renew`](Self::renew) and [`drop_expired`](Self::drop_expired).
    pub const UPKEEP_INTERVAL: Duration = Duration::from_secs(60);

    /// Returns a session's temporary schema, once. The caller must then renew its lease, and drop it when it is abandoned.
    pub fn take_new(session: &SessionInfo) -> Option<TemporarySchema> {
        let mut state = lock_session_state(&session.state);
        let is_new = std::mem::take(&mut state.temporary_schema_is_new);
        let name = state.temporary_schema.as_ref().filter(|_| is_new)?;
        Some(TemporarySchema { name: name.to_string(), in_use: Arc::downgrade(name) })
    }

    /// Returns true if the session may have temporary tables, and so needs [`before_commit`](Self::before_commit).
    pub fn is_used_by(session: &SessionInfo) -> bool {
        lock_session_state(&session.state).temporary_schema.is_some()
    }

    /// Empties or drops the session's tables that have an ON COMMIT action. Call it last before a commit.
    pub fn before_commit(store: &mut dyn Store, session: &SessionInfo, caches: &Caches) -> Result<()> {
        let Some(name) = session.temporary_schema() else { return Ok(()) };
        let catalog = caches.get_or_load_catalog(store)?;
        ddl::run_commit_actions(&name, store, &Runtime::new(&catalog, session, &[]))
    }

    /// Returns true once the session has ended or has discarded the schema.
    pub fn is_abandoned(&self) -> bool {
        self.in_use.strong_count() == 0
    }

    /// Extends the schema's lease. Here and below, `session` is one of the driver's own, which supplies the time.
    pub fn renew(&self, store: &mut dyn Store, session: &SessionInfo) -> Result<()> {
        write_lease(&self.name, store, session)
    }

    /// Drops the schema with everything in it.
    pub fn remove(&self, store: &mut dyn Store, session: &SessionInfo, caches: &Caches) -> Result<()> {
        drop_schema(&self.name, store, session, caches)
    }

    /// Drops one schema whose lease has expired, and returns true if there was one. Otherwise it starts a lease for each
    /// schema that has none.
    pub fn drop_expired(store: &mut dyn Store, session: &SessionInfo, caches: &Caches) -> Result<bool> {
        let damaged = || SqlError::corrupted("the lease of a temporary schema is damaged");
        let (mut leased, mut expired) = (BTreeSet::new(), None);
        for pair in store.scan(&LEASE_KEY_PREFIX, &prefix_end(&LEASE_KEY_PREFIX), Direction::Forward)? {
            let (mut key, value) = pair?;
            let name = String::from_utf8(key.split_off(LEASE_KEY_PREFIX.len())).map_err(|_| damaged())?;
            let renewed_us = i64::from_be_bytes(value.try_into().map_err(|_| damaged())?);
            if session.statement_time_us.saturating_sub(renewed_us) > LEASE_US {
                expired = Some(name);
                break;
            }
            leased.insert(name);
        }
        if let Some(name) = expired {
            return drop_schema(&name, store, session, caches).map(|()| true);
        }
        let catalog = caches.get_or_load_catalog(store)?;
        let mut unleased = catalog.schemas().filter(|it| is_temporary_schema(&it.name) && !leased.contains(&it.name));
        unleased.try_for_each(|schema| write_lease(&schema.name, store, session)).map(|()| false)
    }
}
