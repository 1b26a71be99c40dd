//! Runs the files in `tests/scripts`, whose lines are `session: SQL -> expected values or SQLSTATE`.
//!
//! Sessions `a`, `b` and `c` are on three nodes. Any other name is a session in the database of that name.

use std::collections::BTreeMap;
use std::sync::Arc;

use rockpool_proto::NodeId;
use rockpool_sqlnode::pg::PgOptions;
use tokio_postgres::{Client, SimpleQueryMessage};

use super::support::{Server, message, options, sqlstate_of};
use crate::store::Store;

async fn start_nodes() -> (Arc<Store>, Vec<Server>) {
    let (store, mut servers) = (Arc::new(Store::start(3).await), Vec::new());
    for member in 1..=3 {
        servers.push(Server::start_on(&store, member, PgOptions { node: NodeId(member), ..options() }).await);
    }
    (store, servers)
}

async fn answer(client: &Client, sql: &str) -> String {
    let value = |message: &SimpleQueryMessage| match message {
        SimpleQueryMessage::Row(row) => Some(row.get(0).unwrap_or("NULL").to_owned()),
        _ => None,
    };
    match client.simple_query(sql).await {
        Ok(messages) => Vec::from_iter(messages.iter().filter_map(value)).join(" "),
        failed => sqlstate_of(failed),
    }
}

async fn run_script(name: &str) {
    let script = std::fs::read_to_string(format!("tests/scripts/{name}")).unwrap();
    let ((_store, servers), mut clients, mut failures) = (start_nodes().await, BTreeMap::new(), Vec::new());
    for (session, server) in ["a", "b", "c"].into_iter().zip(&servers) {
        clients.insert(session, server.connect().await);
    }
    for line in script.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let (session, step) = line.split_once(": ").unwrap();
        let (sql, expected) = step.split_once(" -> ").unwrap_or((step, ""));
        let client = match clients.remove(session) {
            Some(client) => client,
            None => servers[0].connect_with(servers[0].config().dbname(session)).await.unwrap(),
        };
        let found = answer(&client, sql).await;
        failures.extend((found != expected).then(|| format!("{line}\n    found: {found}")));
        clients.insert(session, client);
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[tokio::test(flavor = "multi_thread")]
async fn two_phase_commit() {
    run_script("two_phase").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn role_statements() {
    run_script("roles").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn session_state() {
    run_script("session").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn actions_and_maintenance_run_as_the_owner() {
    run_script("owners").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn kept_plans_follow_the_session() {
    run_script("kept_plans").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn search_path_is_read_as_in_postgresql() {
    run_script("search_path").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn stored_literals_keep_their_meaning() {
    run_script("stored_literals").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn stored_names_keep_their_meaning() {
    run_script("stored_names").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refused_statement_runs_no_function() {
    run_script("checks_first").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_may_change_a_sequence_that_it_has_used() {
    run_script("sequence_resets").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn signals_and_settings_need_the_privileges_of_the_current_role() {
    run_script("current_role").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_prepared_transaction_outlives_its_node_and_leader() {
    let (store, servers) = start_nodes().await;
    let (first, second) = (servers[0].connect().await, servers[1].connect().await);
    assert_eq!(answer(&first, "CREATE TABLE t (id int PRIMARY KEY)").await, "");
    assert_eq!(answer(&first, "BEGIN; INSERT INTO t VALUES (1); PREPARE TRANSACTION 'x'").await, "");
    store.partition(1);
    super::support::eventually("a new leader", async || {
        answer(&second, "SELECT gid FROM pg_prepared_xacts").await == "x"
    })
    .await;
    assert_eq!(answer(&second, "BEGIN; INSERT INTO t VALUES (1); COMMIT").await, "40001");
    assert_eq!(answer(&second, "COMMIT PREPARED 'x'").await, "");
    assert_eq!(answer(&second, "TABLE t").await, "1");
}

#[tokio::test(flavor = "multi_thread")]
async fn prepared_and_ordinary_transactions_lose_no_update() {
    let (_store, servers) = start_nodes().await;
    let client = servers[0].connect().await;
    assert_eq!(answer(&client, "CREATE TABLE t (n int); INSERT INTO t VALUES (0)").await, "");
    let count = async |(number, server): (usize, &Server)| {
        let client = server.connect().await;
        let end = if number == 0 { "COMMIT".to_owned() } else { format!("PREPARE TRANSACTION '{number}'") };
        for _ in 0..10 {
            while answer(&client, &format!("ROLLBACK; BEGIN; UPDATE t SET n = n + 1; {end}")).await == "40001" {}
            if number > 0 {
                assert_eq!(answer(&client, &format!("COMMIT PREPARED '{number}'")).await, "");
            }
        }
    };
    futures::future::join_all(servers.iter().enumerate().map(count)).await;
    assert_eq!(answer(&client, "TABLE t").await, "30");
}

#[tokio::test(flavor = "multi_thread")]
async fn prepared_transactions_are_limited_in_number_and_name() {
    let server = Server::start().await;
    let client = server.connect().await;
    assert_eq!(answer(&client, &format!("BEGIN; PREPARE TRANSACTION '{}'", "x".repeat(200))).await, "22023");
    for number in 0..answer(&client, "SHOW max_prepared_transactions").await.parse::<u32>().unwrap() {
        assert_eq!(answer(&client, &format!("BEGIN; PREPARE TRANSACTION '{number}'")).await, "");
    }
    assert_eq!(answer(&client, "BEGIN; PREPARE TRANSACTION 'more'").await, "53200");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_prepared_call_continues_after_it_changes_the_search_path() {
    let server = Server::start().await;
    let client = server.connect().await;
    let sql = "CREATE PROCEDURE p(INOUT n int) LANGUAGE plpgsql AS 'BEGIN SET search_path = x; COMMIT; n = 2; END'";
    client.batch_execute(sql).await.unwrap();
    let call = client.prepare("CALL p(1)").await.unwrap();
    assert_eq!(client.query_one(&call, &[]).await.unwrap().get::<_, i32>(0), 2);
    assert_eq!(sqlstate_of(client.query_one(&call, &[]).await), "42883");
}

#[tokio::test(flavor = "multi_thread")]
async fn on_conflict_finds_an_index_over_large_operands() {
    let (server, sum) = (Server::start().await, ["n"; 80].join(" + "));
    let key = format!("(nullif({sum}, 0)) WHERE {sum} BETWEEN 0 AND 80");
    let sql = format!(
        "CREATE TABLE t (n int); CREATE UNIQUE INDEX ON t {key};
         INSERT INTO t VALUES (1), (1) ON CONFLICT {key} DO NOTHING RETURNING n"
    );
    assert_eq!(answer(&server.connect().await, &sql).await, "1");
}

#[tokio::test(flavor = "multi_thread")]
async fn deferred_triggers_time_out_at_the_end_of_a_pipeline() {
    let server = Server::start().await;
    let client = server.connect().await;
    let sql =
        "CREATE TABLE t (n int); CREATE FUNCTION spin() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN LOOP END LOOP; END';
               CREATE CONSTRAINT TRIGGER c AFTER INSERT ON t INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION spin()";
    client.batch_execute(sql).await.unwrap();
    let (mut raw, mut pipeline) = (server.raw_login().await, Vec::new());
    for sql in ["INSERT INTO t VALUES (1)", "SET statement_timeout = 200"] {
        let parse = message(b'P', format!("\0{sql}\0\0\0").as_bytes());
        pipeline.extend([parse, message(b'B', &[0; 8]), message(b'E', &[0; 5]), message(b'H', &[])]);
    }
    pipeline.push(message(b'S', &[]));
    raw.send(&pipeline).await;
    let replies = raw.read_until_ready().await;
    assert!(replies.contains("57014"), "{replies}");
    assert_eq!(answer(&client, "SELECT count(*) FROM t").await, "0");
}
