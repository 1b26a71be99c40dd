//! Results that are computed as they are fetched: cursors, portals with a row limit, and plain queries.

use rockpool_sqlnode::pg::PgOptions;
use tokio_postgres::Client;

use super::support::{Server, message, options, sqlstate_of};

/// A result that no memory could hold.
const ENDLESS: &str = "SELECT g, repeat('x', 1000) FROM generate_series(1, 20000000000) g";

async fn first_column(client: &Client, sql: &str) -> Vec<i64> {
    client.query(sql, &[]).await.unwrap().iter().map(|row| row.get(0)).collect()
}

/// Creates a table whose rows are too many to be buffered.
async fn create_table(client: &Client) {
    client.batch_execute("CREATE TABLE t (id int8 PRIMARY KEY, pad text); CREATE TABLE other (id int)").await.unwrap();
    client.batch_execute("INSERT INTO t SELECT g, repeat('x', 3000) FROM generate_series(1, 1000) g").await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cursor_streams_in_every_direction_within_a_small_memory_limit() {
    let server = Server::start_with(PgOptions { sql_memory: 16 << 20, ..options() }).await;
    let client = server.connect().await;
    client.batch_execute(&format!("BEGIN; DECLARE c CURSOR FOR {ENDLESS}")).await.unwrap();
    assert_eq!(first_column(&client, "FETCH 100 FROM c").await, (1..=100).collect::<Vec<_>>());
    assert_eq!(first_column(&client, "FETCH 20000 FROM c").await, (101..=20_100).collect::<Vec<_>>());
    assert_eq!(client.execute("MOVE BACKWARD 19000 FROM c", &[]).await.unwrap(), 19_000);
    assert_eq!(first_column(&client, "FETCH BACKWARD 2 FROM c").await, [1_099, 1_098]);

    client.batch_execute("SAVEPOINT s; SET statement_timeout = 100").await.unwrap();
    assert_eq!(sqlstate_of(client.batch_execute("FETCH LAST FROM c").await), "57014");
    client.batch_execute("ROLLBACK TO s").await.unwrap();
    assert_eq!(first_column(&client, "FETCH NEXT FROM c").await, [1_099]);

    // A closed cursor returns its memory.
    for _ in 0..8 {
        client.batch_execute(&format!("CLOSE c; DECLARE c CURSOR FOR {ENDLESS}")).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_streamed_cursor_sees_the_data_as_of_its_declaration() {
    let server = Server::start().await;
    let (client, other) = (server.connect().await, server.connect().await);
    create_table(&client).await;
    let declare = "DELETE FROM t WHERE id = 999; DECLARE c CURSOR FOR SELECT * FROM t ORDER BY id";
    client.batch_execute(&format!("BEGIN ISOLATION LEVEL READ COMMITTED; {declare}")).await.unwrap();
    client.batch_execute("DELETE FROM t WHERE id = 998").await.unwrap();
    other.batch_execute("DELETE FROM t WHERE id = 997").await.unwrap();
    assert_eq!(first_column(&client, "SELECT count(*) FROM t").await, [997]);
    assert_eq!(first_column(&client, "FETCH ALL FROM c").await[995..], [996, 997, 998, 1_000]);
    client.batch_execute("COMMIT").await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn the_reads_of_a_streamed_cursor_are_validated_at_commit() {
    let server = Server::start().await;
    let (client, other) = (server.connect().await, server.connect().await);
    create_table(&client).await;
    client.batch_execute("BEGIN; DECLARE c CURSOR FOR SELECT * FROM t ORDER BY id").await.unwrap();
    other.batch_execute("UPDATE t SET pad = '' WHERE id = 1000").await.unwrap();
    assert_eq!(first_column(&client, "FETCH ALL FROM c").await.len(), 1_000);
    assert_eq!(sqlstate_of(client.batch_execute("INSERT INTO other VALUES (1); COMMIT").await), "40001");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_query_with_side_effects_runs_only_once() {
    let server = Server::start().await;
    let client = server.connect().await;
    let query = "WITH n AS MATERIALIZED (SELECT pg_advisory_lock(1)) \
                 SELECT g, repeat('x', 3000) FROM n, generate_series(1, 900) g";
    client
        .batch_execute(&format!("BEGIN; DECLARE c CURSOR FOR {query}; MOVE ALL IN c; MOVE FIRST IN c"))
        .await
        .unwrap();
    let unlocked = client.query_one("SELECT pg_advisory_unlock(1), pg_advisory_unlock(1)", &[]).await.unwrap();
    assert_eq!((unlocked.get(0), unlocked.get(1)), (true, false));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_portal_with_a_row_limit_streams() {
    let server = Server::start().await;
    let mut client = server.connect().await;
    create_table(&client).await;
    let transaction = client.transaction().await.unwrap();
    let endless = transaction.bind(ENDLESS, &[]).await.unwrap();
    let table = transaction.bind("SELECT * FROM t WHERE id > $1 ORDER BY id", &[&100i64]).await.unwrap();
    let ids = async |portal, limit| -> Vec<i64> {
        transaction.query_portal(portal, limit).await.unwrap().iter().map(|row| row.get(0)).collect()
    };
    assert_eq!(ids(&endless, 2).await, [1, 2]);
    assert_eq!(ids(&table, 600).await, (101..=700).collect::<Vec<_>>());
    assert_eq!(ids(&endless, 1).await, [3]);
    assert_eq!(ids(&table, 0).await, (701..=1_000).collect::<Vec<_>>());
    assert_eq!(ids(&table, 5).await, [0; 0]);
    transaction.commit().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_plain_query_is_sent_as_it_is_produced() {
    let server = Server::start().await;
    let mut raw = server.raw_login().await;
    raw.send(&[message(b'Q', format!("{ENDLESS}\0").as_bytes())]).await;
    assert_eq!([raw.receive().await.0, raw.receive().await.0], *b"TD");
}
