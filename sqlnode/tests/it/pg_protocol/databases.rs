//! Sessions in databases other than the main one, and table locks between sessions.

use std::sync::Arc;

use rockpool_proto::NodeId;
use rockpool_sqlnode::pg::PgOptions;
use tokio_postgres::Client;

use super::support::{Server, eventually, options, sqlstate_of};
use crate::store::Store;

async fn connect(server: &Server, database: &str) -> Client {
    server.connect_with(server.config().dbname(database)).await.unwrap()
}

async fn run(client: &Client, statements: &[&str]) {
    for sql in statements {
        client.batch_execute(sql).await.expect(sql);
    }
}

async fn text(client: &Client, query: &str) -> String {
    client.query_one(query, &[]).await.expect(query).get(0)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_has_its_own_rows_sequences_jobs_and_advisory_locks() {
    let server = Server::start().await;
    let admin = connect(&server, "postgres").await;
    admin.execute("CREATE DATABASE a", &[]).await.unwrap();
    let setup = ["CREATE TABLE t (id serial PRIMARY KEY, n int)", "INSERT INTO t (n) SELECT generate_series(1, 2000)"];
    run(&connect(&server, "a").await, &setup).await;
    run(&admin, &["CREATE DATABASE b TEMPLATE a"]).await;
    let clients = [("a", connect(&server, "a").await), ("b", connect(&server, "b").await)];
    for (name, client) in &clients {
        assert_eq!(text(client, "SELECT pg_try_advisory_lock(1)::text").await, "true");
        run(client, &["INSERT INTO t (n) VALUES (0)", "CREATE UNIQUE INDEX ON t (n)"]).await;
        assert_eq!(text(client, "SELECT count(*)::text FROM t WHERE n >= 0").await, "2001");
        assert_eq!(
            text(client, "SELECT datname::text FROM pg_stat_activity WHERE pid = pg_backend_pid()").await,
            *name
        );
    }
    assert_eq!(text(&connect(&server, "a").await, "SELECT pg_try_advisory_lock(1)::text").await, "false");
    assert_eq!(sqlstate_of(server.connect().await.batch_execute("TABLE t").await), "42P01");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_login_follows_the_settings_and_limit_of_its_database() {
    let server = Server::start().await;
    let setup = [
        "CREATE ROLE ann LOGIN PASSWORD 'ann'",
        "CREATE DATABASE a OWNER ann CONNECTION LIMIT 1",
        "ALTER DATABASE a SET lock_timeout = '1s'; ALTER DATABASE a SET statement_timeout = '1min'",
        "ALTER ROLE ann SET lock_timeout = '2s'",
    ];
    run(&connect(&server, "postgres").await, &setup).await;
    let mut config = server.config();
    config.user("ann").password("ann").dbname("a");
    let ann = server.connect_with(&config).await.unwrap();
    let settings = "SELECT current_setting('lock_timeout') || ' ' || current_setting('statement_timeout')";
    assert_eq!(text(&ann, settings).await, "2s 1min");
    assert_eq!(sqlstate_of(server.connect_with(&config).await.map(drop)), "53300");
    assert_eq!(sqlstate_of(server.connect().await.batch_execute("DROP ROLE ann").await), "2BP01");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_forced_drop_ends_even_the_sessions_that_it_cannot_list() {
    let store = Arc::new(Store::start(1).await);
    // Without a member table, neither listener knows the other's sessions.
    let near = Server::start_on(&store, 1, options()).await;
    let far = Server::start_on(&store, 1, PgOptions { node: NodeId(2), ..options() }).await;
    let admin = near.connect().await;
    run(&admin, &["CREATE DATABASE a"]).await;
    let (listed, unlisted) = (connect(&near, "a").await, connect(&far, "a").await);
    assert_eq!(sqlstate_of(admin.batch_execute("DROP DATABASE a").await), "55006");
    run(&unlisted, &["BEGIN", "CREATE TABLE t (n int)"]).await;
    run(&admin, &["DROP DATABASE a WITH (FORCE)", "CREATE DATABASE a"]).await;
    assert!(unlisted.batch_execute("COMMIT").await.is_err());
    eventually("the end of both sessions", async || listed.is_closed() && unlisted.is_closed()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn locks_and_writes_wait_for_a_table_lock_and_see_its_holders_rows() {
    const WAITING: &str = "SELECT count(*)::text FROM pg_locks WHERE locktype = 'relation' AND NOT granted";
    const APPEND: &str = "INSERT INTO t SELECT count(*) FROM t";
    let server = Server::start().await;
    for (database, begin) in [("rockpool", "BEGIN"), ("postgres", "BEGIN ISOLATION LEVEL READ COMMITTED")] {
        let open = || connect(&server, database);
        let (holder, locker, writer, observer) = (open().await, open().await, open().await, open().await);
        run(&holder, &["CREATE TABLE t (n bigint)", begin, "LOCK t"]).await;
        let release = async {
            eventually("two waiters", async || text(&observer, WAITING).await == "2").await;
            run(&holder, &[APPEND, "COMMIT"]).await;
        };
        let (block, single) = ([begin, "LOCK t IN EXCLUSIVE MODE", APPEND, "COMMIT"], [APPEND]);
        tokio::join!(run(&locker, &block), run(&writer, &single), release);
        assert_eq!(text(&observer, "SELECT string_agg(n::text, ' ' ORDER BY n) FROM t").await, "0 1 2");
    }
}
