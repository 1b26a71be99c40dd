//! The node's state for each SQL database, and the background work of those other than the main one.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use rockpool_sql::DatabaseInfo;
use rockpool_types::DatabaseId;
use tokio::task::{AbortHandle, JoinSet};

use super::{Database, DatabaseState};

/// The interval at which a node looks for created and dropped databases.
const SEARCH_INTERVAL: Duration = Duration::from_secs(1);

impl Database {
    /// Returns a handle whose transactions run in the SQL database `id`.
    #[doc(hidden)]
    pub fn open(&self, id: DatabaseId) -> Database {
        let create = || DatabaseState::new(id, self.caches().for_other_database());
        let state = Arc::clone(self.shared.states.lock().entry(id).or_insert_with(create));
        Database { shared: Arc::clone(&self.shared), state, uses_reserve: self.uses_reserve }
    }

    /// Keeps a maintenance task running for each database that has ever had a schema change.
    pub(super) async fn maintain_other_databases(&self) -> Infallible {
        let (mut tasks, mut maintained) = (JoinSet::new(), BTreeMap::<DatabaseId, AbortHandle>::new());
        loop {
            tokio::time::sleep(SEARCH_INTERVAL).await;
            while tasks.try_join_next().is_some() {}
            let listing = self.read_replica(|view, database| DatabaseInfo::list_others(view, database.caches()));
            let Ok(Ok(listed)) = listing.await else { continue };
            let exists = |id: &DatabaseId| listed.iter().any(|database| database.id == *id);
            maintained.iter().filter(|(id, _)| !exists(id)).for_each(|(_, task)| task.abort());
            maintained.retain(|_, task| !task.is_finished());
            // A session may use a database that is newer than the list.
            self.shared.states.lock().retain(|id, state| exists(id) || Arc::strong_count(state) > 1);
            for id in listed.iter().filter(|database| !database.is_empty).map(|database| database.id) {
                maintained.entry(id).or_insert_with(|| {
                    let database = self.open(id);
                    tasks.spawn(async move { database.maintain_own_schema().await })
                });
            }
        }
    }
}
