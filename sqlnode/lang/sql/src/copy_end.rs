//! The check that waits for the last row of a `COPY FROM`.

use std::collections::BTreeSet;

use rockpool_catalog::session::{Deferred, SessionInfo, Violation, has_deferred, lock_session_state};
use rockpool_executor::check_deferred_constraints;
use rockpool_plan::env::{Context, Runtime};
use rockpool_types::{Result, Store};

use crate::prepare::Caches;

/// Checks the references to rows that had not been copied yet. Call this after the last [`CopyStep::Rows`](crate::CopyStep).
pub fn check_copied_references(store: &dyn Store, session: &SessionInfo, caches: &Caches) -> Result<()> {
    if !has_deferred(session) {
        return Ok(());
    }
    let (catalog, mut due) = (caches.get_or_load_catalog(store)?, Deferred::default());
    {
        let pending = &mut lock_session_state(&session.state).deferred;
        let keys = || catalog.tables().flat_map(|table| &table.foreign_keys);
        let immediate: BTreeSet<u32> =
            keys().filter(|key| !pending.is_deferred(key.id, key.deferral)).map(|key| key.id).collect();
        let is_of =
            |ids: &BTreeSet<u32>, it: &Violation| matches!(it, Violation::Reference(id, ..) if ids.contains(id));
        due.broken = pending.broken.clone();
        due.broken.retain(|violation, _| is_of(&immediate, violation));
        // A deferrable key's violations stay recorded, since a rollback to a savepoint may bring an earlier one back.
        let never_deferred =
            keys().filter(|key| key.deferral == rockpool_catalog::Deferral::Never).map(|key| key.id).collect();
        pending.broken.retain(|violation, _| !is_of(&never_deferred, violation));
    }
    check_deferred_constraints(&due, &Context::new(store, &Runtime::new(&catalog, session, &[])))
}
