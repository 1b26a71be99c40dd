//! Tests the migration of a store captured from the first release, interrupting it repeatedly between commits.

use std::sync::Arc;
use std::sync::atomic::{AtomicI32, Ordering};

use futures::future::BoxFuture;
use rockpool_database::database::{Database, SystemEnvironment};
use rockpool_metadata::database::{Backend, DbError, Environment, Work};
use rockpool_metadata::meta::schema;
use rockpool_proto::ClusterVersion;
use rockpool_runtime::{Engine, EngineOptions, NodeId};
use rockpool_sql::{Caches, Store};

use super::{is_catalog_outdated, migrate};

/// The whole store of a node with two accounts in one pool, as hexadecimal keys and values.
const FORMAT_1_STORE_HEX: &str = include_str!("../../../../lang/sql/tests/data/format1.hex");

/// Returns a database with empty caches, as after a restart.
fn database_with_cold_caches(engine: &Engine) -> Database {
    Database::new(engine.clone(), Caches::default(), Arc::new(SystemEnvironment))
}

const STOPPED: &str = "the node has stopped";

/// A database whose node stops after a number of transactions.
struct Stopping {
    database: Database,
    transactions_left: AtomicI32,
}

impl Stopping {
    async fn unless_stopped(&self, run: BoxFuture<'_, Result<(), DbError>>) -> Result<(), DbError> {
        let is_running = self.transactions_left.fetch_sub(1, Ordering::Relaxed) > 0;
        if is_running { run.await } else { Err(DbError::Fatal(STOPPED.into())) }
    }
}

impl Backend for Stopping {
    fn environment(&self) -> &Arc<dyn Environment> {
        Backend::environment(&self.database)
    }

    fn run_transaction<'a>(&'a self, work: &'a mut Work<'a>) -> BoxFuture<'a, Result<(), DbError>> {
        Box::pin(self.unless_stopped(Backend::run_transaction(&self.database, work)))
    }

    fn has_cluster_version(&self, version: ClusterVersion) -> bool {
        Backend::has_cluster_version(&self.database, version)
    }

    fn change_schema<'a>(&'a self, sql: &'a str) -> BoxFuture<'a, Result<(), DbError>> {
        Box::pin(self.unless_stopped(Backend::change_schema(&self.database, sql)))
    }
}

/// Migrates the catalog, and then the tables for at most this many transactions. Returns whether that was enough.
async fn migrate_for(database: Database, transactions: i32) -> bool {
    migrate(&database).await.unwrap();
    match schema::migrate(&Stopping { database, transactions_left: transactions.into() }).await {
        Err(DbError::Fatal(reason)) if reason == STOPPED => false,
        result => result.map(|()| true).unwrap(),
    }
}

async fn query_count(database: &Database, sql: &'static str) -> i64 {
    database.transaction(|tx| tx.query_one(sql, &[])?.int(0)).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_migration_resumes_after_interruptions_and_loses_nothing() {
    let folder = tempfile::tempdir().unwrap();
    let options = EngineOptions { bootstrap: true, ..EngineOptions::new(folder.path().to_owned(), NodeId(1)) };
    let engine = Engine::open(options).await.unwrap();
    let database = database_with_cold_caches(&engine);
    let mut load = database.begin().await.unwrap();
    for (key, value) in FORMAT_1_STORE_HEX.lines().map(|line| line.split_once(' ').unwrap()) {
        load.put(hex::decode(key).unwrap(), hex::decode(value).unwrap()).unwrap();
    }
    database.commit(load).await.unwrap();
    assert!(is_catalog_outdated(&database).await.unwrap());

    let mut interruptions = 0;
    // A restart checks each finished step in a transaction, so each attempt gets one step further.
    while !migrate_for(database_with_cold_caches(&engine), interruptions).await {
        interruptions += 1;
        assert!(interruptions < 100, "the migration makes no progress");
        assert_eq!(query_count(&database_with_cold_caches(&engine), "SELECT count(*) FROM meta.members").await, 2);
    }
    assert!(i64::from(interruptions) > schema::VERSION as i64, "{interruptions}");

    assert!(!is_catalog_outdated(&database).await.unwrap());
    for (sql, expected) in [
        ("SELECT count(*) FROM meta.migrations", schema::VERSION as i64),
        ("SELECT count(*) FROM meta.accounts JOIN meta.credentials USING (account_id) WHERE kind = 'person'", 2),
        ("SELECT count(*) FROM meta.devices WHERE length(exchange_key) = 32 AND key_number IS NULL", 2),
        ("SELECT count(*) FROM meta.pools WHERE invites_from = 'member' AND history = 'all'", 1),
        ("SELECT count(*) FROM meta.members WHERE since_change = 0 AND NOT muted", 2),
        // This query uses an index that the migration created.
        ("SELECT count(*) FROM meta.sessions WHERE refresh_expires_at > timestamptz '2000-01-01 00:00+00'", 2),
        ("SELECT count(*) FROM system.advisory_locks", 0),
        ("SELECT count(*) FROM shop.customers", 2),
    ] {
        assert_eq!(query_count(&database, sql).await, expected, "{sql}");
    }
    engine.shutdown().await;
}
