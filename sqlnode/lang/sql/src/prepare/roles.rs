//! Reads roles and privileges on behalf of a session.

use rockpool_catalog::session::{SessionInfo, lock_session_state};
use rockpool_plan::system;
use rockpool_types::{Result, Store};

use super::cache::Caches;
use crate::authorize::capture_present;

/// Looks up a role and its creation time in this transaction. The role enters the read set, so a concurrent change to
/// it prevents the transaction from committing writes.
pub fn stored_role(name: &str, store: &dyn Store, caches: &Caches) -> Result<Option<system::StoredRole>> {
    let catalog = caches.get_or_load_catalog(store)?;
    system::stored_role(name, store, &catalog)
}

/// Makes the session's statements, which are about to read a store of the past, take their privileges from `present`.
/// With `None` they take them from their own store again.
pub fn use_privileges_of(present: Option<&dyn Store>, session: &SessionInfo, caches: &Caches) -> Result<()> {
    let present =
        present.map(|store| capture_present(caches.get_or_load_catalog(store)?, store, session)).transpose()?;
    lock_session_state(&session.state).identity.present = present;
    Ok(())
}
