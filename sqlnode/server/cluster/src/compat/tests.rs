//! Tests the migration of a store captured from the first release, interrupting it repeatedly between commits.

use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;

use rockpool_database::database::{Database, SystemEnvironment};
use rockpool_metadata::meta::schema;
use rockpool_runtime::{Engine, EngineOptions, NodeId};
use rockpool_sql::{Caches, Store};

use super::{is_catalog_outdated, migrate};

/// The whole store of a node with two accounts in one pool, as hexadecimal keys and values.
const FORMAT_1_STORE_HEX: &str = include_str!("../../../../lang/sql/tests/data/format1.hex");

/// Returns a database with empty caches, as after a restart.
fn database_with_cold_caches(engine: &Engine) -> Database {
    Database::new(engine.clone(), Caches::default(), Arc::new(SystemEnvironment))
}

/// Runs the migration, and interrupts it once `commits` commits were seen. Two commits in quick succession count as
/// one. Returns true if the migration finished before being interrupted.
async fn migrate_for_commits(database: &Database, mut commits: usize) -> bool {
    let last_commit = || database.begin_stale().unwrap().read_timestamp();
    let mut before = last_commit();
    let mut migration = pin!(async {
        migrate(database).await?;
        schema::migrate(database).await
    });
    std::future::poll_fn(|context| {
        let now = last_commit();
        commits -= usize::from(std::mem::replace(&mut before, now) != now);
        match commits {
            0 => Poll::Ready(false),
            _ => migration.as_mut().poll(context).map(|result| result.map(|()| true).unwrap()),
        }
    })
    .await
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
    // Every restart of the migration first commits its `CREATE ... IF NOT EXISTS`, so it takes two commits to advance
    // by one migration step. The additional tables take another, so later attempts get more.
    while !migrate_for_commits(&database_with_cold_caches(&engine), 1 + interruptions % 2 + interruptions / 20).await {
        interruptions += 1;
        assert!(interruptions < 100, "the migration makes no progress");
        assert_eq!(query_count(&database_with_cold_caches(&engine), "SELECT count(*) FROM meta.members").await, 2);
    }
    assert!(interruptions >= 5, "{interruptions}");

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
