//! Tests of the guarantees that the services need from every store.

use futures::future::join_all;
use rockpool_sqlnode::database::{Database, DbError, Refusal, RefusalKind, Tx, count};

use super::fault_proxy::FAULT_PERIOD;
use super::support::Cluster;

const WRITERS: u64 = 4;
const WRITES_EACH: u64 = 25;

async fn cluster_with_table() -> Cluster {
    let cluster = Cluster::new().await;
    let create = "CREATE TABLE tickets (id int8 PRIMARY KEY, number int8 NOT NULL)";
    cluster.database().transaction(|tx| tx.execute_script(create)).await.unwrap();
    cluster
}

/// Stores the number of rows so far under a new id. It fails if it was committed before.
fn take_ticket(tx: &mut Tx<'_>, id: u64) -> Result<u64, DbError> {
    let number = tx.query_one("SELECT count(*) FROM tickets", &[])?.count(0)?;
    tx.execute("INSERT INTO tickets (id, number) VALUES ($1, $2)", &[count(id), count(number)])?;
    Ok(number)
}

async fn stored_tickets(database: &Database) -> Vec<(u64, u64)> {
    let rows = database.transaction(|tx| tx.query("SELECT id, number FROM tickets ORDER BY id", &[])).await.unwrap();
    rows.iter().map(|row| (row.count(0).unwrap(), row.count(1).unwrap())).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_transactions_are_serializable_and_take_effect_exactly_once() {
    let cluster = cluster_with_table().await;
    let writers = (0..WRITERS).map(|writer| {
        let database = cluster.database();
        tokio::spawn(async move {
            let mut taken = Vec::new();
            for id in writer * WRITES_EACH..(writer + 1) * WRITES_EACH {
                taken.push((id, database.transaction(|tx| take_ticket(tx, id)).await.unwrap()));
            }
            taken
        })
    });
    let acknowledged: Vec<(u64, u64)> = join_all(writers).await.into_iter().flat_map(Result::unwrap).collect();
    assert_eq!(stored_tickets(&cluster.database()).await, acknowledged);
    let mut numbers: Vec<u64> = acknowledged.iter().map(|(_, number)| *number).collect();
    numbers.sort_unstable();
    assert_eq!(numbers, Vec::from_iter(0..WRITERS * WRITES_EACH));
    assert!(cluster.store.proxy().is_none_or(|proxy| proxy.commits() > 5 * FAULT_PERIOD), "faults were injected");
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_work_writes_nothing() {
    let cluster = cluster_with_table().await;
    let database = cluster.database();
    let refuse = |tx: &mut Tx<'_>| -> Result<(), DbError> {
        take_ticket(tx, 1)?;
        Err(Refusal::new(RefusalKind::Invalid, "no").into())
    };
    assert!(matches!(database.transaction(refuse).await, Err(DbError::Refused(_))));
    let duplicate = database.transaction(|tx| take_ticket(tx, 2).and_then(|_| take_ticket(tx, 2))).await;
    assert!(matches!(&duplicate, Err(DbError::Sql(error)) if error.state.as_str() == "23505"), "{duplicate:?}");
    assert_eq!(database.transaction(|tx| take_ticket(tx, 3)).await.unwrap(), 0);
    assert_eq!(stored_tickets(&database).await, [(3, 0)]);
}
