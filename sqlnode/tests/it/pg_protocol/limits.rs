//! Tests of what ends a statement or connection: cancel requests, timeouts, connection limits and shutdown.

use std::time::Duration;

use rockpool_proto::limits::SQL_STATEMENT_BYTES_MAX;
use rockpool_sqlnode::pg::PgOptions;
use tokio_postgres_rustls::MakeRustlsConnect;

use super::support::{Server, eventually, options, sqlstate_of};

/// A cross join that is slow in any executor.
const SLOW_QUERY: &str = "SELECT count(*) FROM generate_series(1, 1000000) a, generate_series(1, 1000000) b";

#[tokio::test(flavor = "multi_thread")]
async fn cancel_request_aborts_statement_but_keeps_connection() {
    let server = Server::start().await;
    let client = server.connect().await;
    let token = client.cancel_token();
    let tls = MakeRustlsConnect::new(server.tls_client_config());
    let running = async { sqlstate_of(client.batch_execute(SLOW_QUERY).await) };
    tokio::pin!(running);
    // A cancel request that arrives before the statement starts has no effect, so it is repeated.
    let ended = loop {
        tokio::select! {
            ended = &mut running => break ended,
            () = tokio::time::sleep(Duration::from_millis(50)) => token.cancel_query(tls.clone()).await.unwrap(),
        }
    };
    assert_eq!(ended, "57014");
    assert_eq!(client.query_one("SELECT 1", &[]).await.unwrap().get::<_, i32>(0), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn rejects_oversized_statement_and_keeps_connection() {
    let server = Server::start().await;
    let client = server.connect().await;
    let long = format!("SELECT 1 --{}", "x".repeat(SQL_STATEMENT_BYTES_MAX));
    let error = client.batch_execute(&long).await.unwrap_err();
    let error = error.as_db_error().unwrap();
    assert_eq!(error.code().code(), "54000");
    assert!(error.message().contains(&SQL_STATEMENT_BYTES_MAX.to_string()), "{error}");
    client.batch_execute("SELECT 1").await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn statement_timeout_cancels_statement() {
    let server = Server::start_with(PgOptions { statement_timeout: Duration::from_millis(80), ..options() }).await;
    let client = server.connect().await;
    assert_eq!(sqlstate_of(client.batch_execute(SLOW_QUERY).await), "57014");
    let error = client.query(SLOW_QUERY, &[]).await.unwrap_err();
    assert!(error.as_db_error().unwrap().message().contains("statement timeout"), "{error}");
    client.batch_execute("SELECT 1").await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn idle_in_transaction_timeout_closes_connection() {
    let limited = PgOptions { idle_in_transaction_timeout: Duration::from_millis(80), ..options() };
    let server = Server::start_with(limited).await;
    let client = server.connect().await;
    client.batch_execute("BEGIN").await.unwrap();
    eventually("the end of the connection", async || client.is_closed()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rejects_connections_over_the_limit() {
    let server = Server::start_with(PgOptions { connections_max: 2, ..options() }).await;
    let (_one, two) = (server.connect().await, server.connect().await);
    let _reserved = [server.connect().await, server.connect().await, server.connect().await];
    assert_eq!(sqlstate_of(server.connect_with(&server.config()).await.map(drop)), "53300");
    drop(two);
    eventually("a free connection slot", async || server.connect_with(&server.config()).await.is_ok()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn shutdown_drains_open_transactions_and_closes_idle_connections() {
    let server = Server::start().await;
    let (idle, busy) = (server.connect().await, server.connect().await);
    busy.batch_execute("CREATE TABLE t (id int4 PRIMARY KEY)").await.unwrap();
    busy.batch_execute("BEGIN; INSERT INTO t VALUES (1)").await.unwrap();
    server.pg.stop();
    eventually("the end of the idle connection", async || idle.is_closed()).await;
    busy.batch_execute("COMMIT").await.unwrap();
    eventually("the end of the busy connection", async || busy.is_closed()).await;
    server.pg.drained(Duration::from_secs(5)).await;
    assert_eq!(server.pg.connections(), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn statements_and_failures_are_counted() {
    let server = Server::start().await;
    let client = server.connect().await;
    client.batch_execute("SELECT 1").await.unwrap();
    assert_eq!(sqlstate_of(client.batch_execute("SELECT nothing").await), "42703");
    let text = server.metrics.encode();
    assert!(text.contains("rockpool_sql_statement_duration_seconds_count{kind=\"query\"} 1"), "{text}");
    assert!(text.contains("rockpool_sql_statement_failures_total{sqlstate=\"42703\"} 1"), "{text}");
}

#[tokio::test(flavor = "multi_thread")]
async fn silent_connections_block_neither_logins_nor_shutdown() {
    let server = Server::start_with(PgOptions { connections_max: 2, ..options() }).await;
    let mut silent = Vec::new();
    for _ in 0..400 {
        silent.push(tokio::net::TcpStream::connect(server.address).await.unwrap());
    }
    server.connect().await.batch_execute("SELECT 1").await.unwrap();
    let began = std::time::Instant::now();
    server.pg.stop();
    server.pg.drained(Duration::from_secs(15)).await;
    assert!(began.elapsed() < Duration::from_secs(5), "{:?}", began.elapsed());
}

#[tokio::test(flavor = "multi_thread")]
async fn portal_memory_per_session_is_limited() {
    let server = Server::start().await;
    let mut client = server.connect().await;
    let transaction = client.transaction().await.unwrap();
    // The volatile function keeps the query from being streamed.
    let large = "SELECT repeat('x', 1000000), clock_timestamp() FROM generate_series(1, 40)";
    let one = transaction.bind(large, &[]).await.unwrap();
    assert_eq!(transaction.query_portal(&one, 1).await.unwrap().len(), 1);
    let two = transaction.bind(large, &[]).await.unwrap();
    assert_eq!(sqlstate_of(transaction.query_portal(&two, 1).await), "54000");
}

#[tokio::test(flavor = "multi_thread")]
async fn total_sql_memory_limit_fails_only_the_greedy_session() {
    let server = Server::start_with(PgOptions { sql_memory: 64 << 20, ..options() }).await;
    let (mut greedy, other) = (server.connect().await, server.connect().await);
    let long = "x".repeat(5 << 20);
    let transaction = greedy.transaction().await.unwrap();
    let statement = transaction.prepare("SELECT length($1::text)").await.unwrap();
    let mut portals = Vec::new();
    let refused = loop {
        match transaction.bind(&statement, &[&long]).await {
            Ok(portal) => portals.push(portal),
            Err(error) => break sqlstate_of(Err::<(), _>(error)),
        }
        assert!(portals.len() < 12, "the 64 MiB limit was not enforced");
    };
    assert_eq!(refused, "53200");
    other.batch_execute("SELECT 1").await.unwrap();
    transaction.rollback().await.unwrap();
    assert_eq!(greedy.query_one("SELECT length($1::text)", &[&long]).await.unwrap().get::<_, i32>(0), 5 << 20);
}
