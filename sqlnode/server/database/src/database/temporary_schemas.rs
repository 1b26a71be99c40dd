//! Drives the lifetime of sessions' temporary schemas. `rockpool-sql` makes the decisions.

use std::convert::Infallible;
use std::time::{Duration, Instant};

use rockpool_runtime::VERSION_6;
use rockpool_sql::TemporarySchema;

use super::Database;
use crate::log_target;

/// The interval at which a schema's task checks whether its session has ended.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

impl Database {
    /// Renews a schema's lease while its session uses it, and then drops it. If that fails, the lease expires.
    #[doc(hidden)]
    pub async fn keep_temporary_schema(self, schema: TemporarySchema) {
        let mut renewed = Instant::now();
        while !schema.is_abandoned() {
            tokio::time::sleep(POLL_INTERVAL).await;
            if renewed.elapsed() >= TemporarySchema::UPKEEP_INTERVAL {
                renewed = Instant::now();
                let renewing = self.engine_transaction(|executor| {
                    executor.with_store(|store, session, _| schema.renew(store, session))
                });
                if let Err(error) = renewing.await {
                    tracing::debug!(target: log_target!(), %error, "the lease of a temporary schema can't be renewed now");
                }
            }
        }
        let removing = self.engine_transaction(|executor| {
            executor.with_store(|store, session, caches| schema.remove(store, session, caches))
        });
        if let Err(error) = removing.await {
            tracing::debug!(target: log_target!(), %error, "a temporary schema is left until its lease expires");
        }
    }

    /// Drops the temporary schemas that their own nodes could not drop.
    pub(super) async fn drop_expired_schemas_forever(&self) -> Infallible {
        loop {
            tokio::time::sleep(TemporarySchema::UPKEEP_INTERVAL).await;
            while self.external().is_none() && self.applied_version() >= Some(VERSION_6) {
                let dropped =
                    self.engine_transaction(|executor| executor.with_store(TemporarySchema::drop_expired)).await;
                if !matches!(dropped, Ok(true)) {
                    break;
                }
                tracing::info!(target: log_target!(), "dropped the temporary tables of a session that is gone");
            }
        }
    }
}
