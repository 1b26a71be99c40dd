//! Migrations that run while the node serves: those that process a table's rows, or wait for a cluster version.
//!
//! Each statement is an online schema change, so a table may be of any size and stays writable. The services must work
//! both before and after such a migration, which suits new indexes and constraints. A finished migration is recorded in
//! `system.settings`, where releases that do not know it ignore it.

use std::convert::Infallible;
use std::time::Duration;

use rockpool_proto::ClusterVersion;
use rockpool_types::{SqlState, Value};

use crate::database::{Backend, DbError, time};
use crate::log_targets;

/// The pause before a migration looks at the cluster version again, or retries while another node runs it.
const WAIT_INTERVAL: Duration = Duration::from_secs(1);
/// The pause before a migration that failed is run again.
const RETRY_INTERVAL: Duration = Duration::from_secs(60);

/// The background migrations of this release, in order. Entries are only ever appended.
const MIGRATIONS: &[BackgroundMigration] = &[];

/// A migration that does not delay a node's start.
#[derive(Clone, Copy, Debug)]
pub struct BackgroundMigration {
    name: &'static str,
    cluster_version: ClusterVersion,
    statements: &'static [&'static str],
}

impl BackgroundMigration {
    /// Defines a migration with a unique name, which waits until the cluster runs `cluster_version`. Each string is one
    /// statement. Several nodes may run it, also again after a crash, so it must be repeatable (`IF NOT EXISTS`).
    pub const fn new(name: &'static str, cluster_version: ClusterVersion, statements: &'static [&'static str]) -> Self {
        BackgroundMigration { name, cluster_version, statements }
    }

    /// Waits for the migration's cluster version, and applies it unless that was done. Failures are logged and retried.
    pub async fn run(&self, database: &dyn Backend) {
        if !database.has_cluster_version(self.cluster_version) {
            tracing::info!(
                target: log_targets::SCHEMA, name = self.name, version = self.cluster_version.0,
                "a change of the metadata tables waits for the cluster's upgrade"
            );
        }
        while !database.has_cluster_version(self.cluster_version) {
            tokio::time::sleep(WAIT_INTERVAL).await;
        }
        while let Err(error) = self.apply(database).await {
            let is_busy = matches!(&error, DbError::Sql(error) if error.state == SqlState::OBJECT_IN_USE);
            if is_busy || error.is_retryable() {
                tokio::time::sleep(WAIT_INTERVAL).await;
                continue;
            }
            tracing::warn!(
                target: log_targets::SCHEMA, name = self.name, %error,
                "a change of the metadata tables failed; it is tried again later"
            );
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
    }

    async fn apply(&self, database: &dyn Backend) -> Result<(), DbError> {
        let setting = [Value::text(format!("migration.{}", self.name))];
        let known = "SELECT 1 FROM system.settings WHERE name = $1";
        if database.transaction(|tx| tx.query_opt(known, &setting)).await?.is_some() {
            return Ok(());
        }
        for statement in self.statements {
            database.change_schema(statement).await?;
        }
        let record = "INSERT INTO system.settings (name, value, changed_at) VALUES ($1, '', $2) ON CONFLICT DO NOTHING";
        database.transaction(|tx| tx.execute(record, &[setting[0].clone(), time(tx.now_us())])).await?;
        tracing::info!(target: log_targets::SCHEMA, name = self.name, "the metadata tables were changed");
        Ok(())
    }
}

/// Runs this release's background migrations, and then waits for ever, like the node's other background tasks.
pub async fn run_then_idle(database: &dyn Backend) -> Infallible {
    for migration in MIGRATIONS {
        migration.run(database).await;
    }
    std::future::pending().await
}
