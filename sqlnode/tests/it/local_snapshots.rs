//! Tests of the service transactions that begin on a replica's own state, on a replica that is behind.

use std::sync::Arc;

use rockpool_metadata::database::Backend;
use rockpool_sql::Caches;
use rockpool_sqlnode::database::{Database, DbError, Refusal, RefusalKind, SystemEnvironment, Tx};
use tokio::sync::mpsc;

use crate::store::Store;

fn count_rows(tx: &mut Tx<'_>) -> Result<u64, DbError> {
    tx.query_one("SELECT count(*) FROM t", &[])?.count(0)
}

/// Runs `work` as a write on a replica that has missed the table's only row, and reconnects it after the first run.
async fn write_while_behind(work: fn(&mut Tx<'_>) -> Result<u64, DbError>) -> Result<u64, DbError> {
    let store = Store::start(3).await;
    let [leader, follower] = [1, 3].map(|member| -> Arc<dyn Backend> {
        Arc::new(Database::new(store.engine(member).clone(), Caches::default(), Arc::new(SystemEnvironment)))
    });
    follower.transaction(|tx| tx.execute_script("CREATE TABLE t (id int PRIMARY KEY)")).await.unwrap();
    assert_eq!(follower.local_read(count_rows).await.unwrap(), 0, "a local read sees the node's own commits");
    store.partition(3);
    leader.transaction(|tx| tx.execute("INSERT INTO t VALUES (1)", &[])).await.unwrap();
    assert_eq!(follower.local_read(count_rows).await.unwrap(), 0, "a local read needs no other node");

    let (report_run, mut runs) = mpsc::unbounded_channel();
    let write = follower.write(|tx| {
        report_run.send(count_rows(tx)?).unwrap();
        work(tx)
    });
    let heal = async {
        assert_eq!(runs.recv().await, Some(0), "the first run is on the stale snapshot");
        store.heal_partition().await;
    };
    tokio::join!(write, heal).0
}

#[tokio::test(flavor = "multi_thread")]
async fn refusal_from_a_stale_snapshot_is_not_reported() {
    let refuse_if_empty = |tx: &mut Tx<'_>| match count_rows(tx)? {
        0 => Err(Refusal::new(RefusalKind::Invalid, "no row").into()),
        rows => Ok(rows),
    };
    assert_eq!(write_while_behind(refuse_if_empty).await.unwrap(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn stale_run_that_writes_nothing_does_not_count() {
    assert_eq!(write_while_behind(count_rows).await.unwrap(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn write_based_on_a_stale_read_is_run_again() {
    let count_and_insert = |tx: &mut Tx<'_>| {
        let rows = count_rows(tx)?;
        tx.execute("INSERT INTO t VALUES (2)", &[]).map(|_| rows)
    };
    assert_eq!(write_while_behind(count_and_insert).await.unwrap(), 1);
}
