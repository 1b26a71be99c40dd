//! Tests of `AS OF SYSTEM TIME`.

use std::sync::Arc;

use futures::TryStreamExt;
use tokio_postgres::Client;

use super::support::{Server, options, sqlstate_of};
use crate::store::Store;

/// A server whose table `t` had the rows 1 and 2 at the time of the clause `then`, and now has the row 3.
struct Fixture {
    store: Arc<Store>,
    server: Server,
    client: Client,
    then: String,
}

async fn clause_for_last_commit(store: &Store) -> String {
    format!("AS OF SYSTEM TIME {}", store.engine(1).begin().await.unwrap().read_timestamp().0)
}

async fn start() -> Fixture {
    let store = Arc::new(Store::start(1).await);
    let server = Server::start_on(&store, 1, options()).await;
    let client = server.connect().await;
    let setup = "CREATE SEQUENCE s; CREATE TABLE t (id int4 PRIMARY KEY); INSERT INTO t VALUES (1), (2)";
    client.batch_execute(setup).await.unwrap();
    let then = clause_for_last_commit(&store).await;
    client.batch_execute("DELETE FROM t; INSERT INTO t VALUES (3)").await.unwrap();
    Fixture { store, server, client, then }
}

async fn ids(client: &Client, query: &str) -> Vec<i32> {
    client.query(query, &[]).await.unwrap().iter().map(|row| row.get(0)).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn statement_reads_the_rows_and_the_schema_of_its_time() {
    let Fixture { store: _store, server: _server, client, then } = start().await;
    assert_eq!(ids(&client, &format!("SELECT id FROM t {then} ORDER BY id")).await, [1, 2]);
    assert_eq!(ids(&client, "SELECT id FROM t AS OF SYSTEM TIME '-0s'").await, [3]);

    // The clause neither sees nor disturbs the writes of the enclosing transaction.
    client.batch_execute("BEGIN; INSERT INTO t VALUES (4)").await.unwrap();
    assert_eq!(ids(&client, &format!("SELECT id FROM t {then} WHERE id > 1")).await, [2]);
    client.batch_execute("INSERT INTO t VALUES (5); COMMIT").await.unwrap();
    assert_eq!(ids(&client, "SELECT id FROM t ORDER BY id").await, [3, 4, 5]);

    client.batch_execute("DROP TABLE t").await.unwrap();
    let copy = client.copy_out(&format!("COPY (SELECT * FROM t {then} ORDER BY id) TO STDOUT")).await.unwrap();
    assert_eq!(copy.try_collect::<Vec<_>>().await.unwrap().concat(), b"1\n2\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn transaction_reads_one_time_and_writes_nothing() {
    let Fixture { store: _store, server: _server, client, then } = start().await;
    for begin in [format!("BEGIN {then}"), format!("BEGIN ISOLATION LEVEL READ COMMITTED; SET TRANSACTION {then}")] {
        client.batch_execute(&begin).await.unwrap();
        assert_eq!(ids(&client, "SELECT id FROM t EXCEPT SELECT 1").await, [2]);
        client.batch_execute("COMMIT AND CHAIN; DECLARE c CURSOR FOR SELECT id FROM t ORDER BY id").await.unwrap();
        assert_eq!(ids(&client, "FETCH 2 FROM c").await, [1, 2]);
        client.batch_execute("COMMIT").await.unwrap();
        assert_eq!(ids(&client, "SELECT id FROM t").await, [3]);
    }
    for (sql, state) in [
        ("BEGIN @; DELETE FROM t", "25006"),
        ("BEGIN @; SET TRANSACTION READ WRITE", "25006"),
        ("BEGIN READ WRITE, @", "25006"),
        ("BEGIN @; SELECT * FROM t @", "25001"),
        ("BEGIN; SELECT 1; SET TRANSACTION @", "25001"),
        ("SET TRANSACTION @", "25P01"),
        ("SELECT nextval('s') FROM t @", "25006"),
        ("SELECT setval('s', 5) FROM t @", "25006"),
        ("SELECT * FROM (SELECT * FROM t FOR UPDATE) locked @", "25006"),
    ] {
        assert_eq!(sqlstate_of(client.batch_execute(&sql.replace('@', &then)).await), state, "{sql}");
        client.batch_execute("ROLLBACK").await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn future_and_collected_times_are_refused() {
    let Fixture { store, server: _server, client, then } = start().await;
    for future in ["'1h'", "'2999-01-01'", "18446744073709551615"] {
        let query = format!("SELECT * FROM t AS OF SYSTEM TIME {future}");
        assert_eq!(sqlstate_of(client.batch_execute(&query).await), "22023", "{future}");
    }
    store.engine(1).forget_history().await.unwrap();
    assert_eq!(sqlstate_of(client.batch_execute(&format!("SELECT * FROM t {then}")).await), "72000");
}

#[tokio::test(flavor = "multi_thread")]
async fn privileges_are_those_of_the_present() {
    let Fixture { store, server, client, then: before_the_role } = start().await;
    client.batch_execute("CREATE ROLE ann SUPERUSER PASSWORD 'secret words'").await.unwrap();
    let as_superuser = clause_for_last_commit(&store).await;
    client.batch_execute("ALTER ROLE ann NOSUPERUSER").await.unwrap();
    let ann = server.connect_with(server.config().user("ann").password("secret words")).await.unwrap();
    assert_eq!(ids(&ann, &format!("SELECT id FROM t {before_the_role} ORDER BY id")).await, [1, 2]);
    for query in ["SELECT * FROM system.roles @", "COPY (SELECT * FROM system.roles @) TO STDOUT"] {
        assert_eq!(sqlstate_of(ann.batch_execute(&query.replace('@', &as_superuser)).await), "42501", "{query}");
    }
}
