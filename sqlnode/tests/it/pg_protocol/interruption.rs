//! Sessions that end during a statement: by a disconnect, or by a signal from another session.

use std::time::Duration;

use rockpool_sqlnode::pg::PgOptions;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio_postgres::Client;

use super::support::{RawConnection, Server, eventually, message, options, sqlstate_of};

const ENDLESS: &str = "SELECT count(*) FROM generate_series(1, 20000000000)";
const TAKE_LOCKS: &str = "BEGIN; UPDATE a SET n = 1 WHERE id = 1; SELECT pg_advisory_lock(1), pg_advisory_xact_lock(2)";

fn query(sql: &str) -> Vec<u8> {
    message(b'Q', &[sql.as_bytes(), b"\0"].concat())
}

async fn start_with_table() -> (Server, Client) {
    let server = Server::start().await;
    let root = server.connect().await;
    let setup = "CREATE TABLE a (id int PRIMARY KEY, n int); INSERT INTO a VALUES (1, 0), (2, 0)";
    root.batch_execute(setup).await.unwrap();
    root.batch_execute("SET lock_timeout = '60s'").await.unwrap();
    (server, root)
}

/// Waits until another session matches a condition on `pg_stat_activity`, and returns its process id.
async fn pid_where(root: &Client, condition: &str) -> i32 {
    let sql = format!("SELECT pid FROM pg_stat_activity WHERE pid <> pg_backend_pid() AND {condition}");
    eventually(condition, async || root.query_opt(&sql, &[]).await.unwrap().is_some()).await;
    root.query_one(&sql, &[]).await.unwrap().get(0)
}

/// Starts a session that takes a row lock and advisory locks, then runs `statement` and tries to commit.
async fn start_lock_holder(server: &Server, root: &Client, statement: &str) -> (RawConnection, i32) {
    let mut holder = server.raw_login().await;
    holder.send(&[query(TAKE_LOCKS)]).await;
    assert_eq!(holder.read_until_ready().await, "CCTDCZ");
    holder.send(&[query(&format!("{statement}; COMMIT"))]).await;
    (holder, pid_where(root, &format!("state = 'active' AND query = $${statement}$$")).await)
}

async fn assert_rolled_back_and_unlocked(root: &Client) {
    root.batch_execute("SELECT pg_advisory_xact_lock(1), pg_advisory_xact_lock(2)").await.unwrap();
    assert_eq!(root.query_one("SELECT n FROM a WHERE id = 1 FOR UPDATE", &[]).await.unwrap().get::<_, i32>(0), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_disconnect_cancels_the_statement_and_frees_its_locks() {
    let (server, root) = start_with_table().await;
    let blocker = server.connect().await;
    blocker.batch_execute("BEGIN; UPDATE a SET n = 2 WHERE id = 2; SELECT pg_advisory_lock(3)").await.unwrap();
    for (statement, wait_event) in [
        (ENDLESS, "IS NULL"),
        ("SELECT regexp_count(repeat('A', 400000), '.*[^A-Z]|[A-Z]')", "IS NULL"),
        ("SELECT pg_sleep('infinity')", "= 'PgSleep'"),
        ("UPDATE a SET n = 3 WHERE id = 2", "= 'tuple'"),
        ("SELECT pg_advisory_lock(3)", "= 'advisory'"),
    ] {
        let (mut holder, pid) = start_lock_holder(&server, &root, statement).await;
        pid_where(&root, &format!("pid = {pid} AND wait_event {wait_event}")).await;
        holder.send(&[query("COMMIT"), message(b'X', b"")]).await;
        drop(holder);
        assert_rolled_back_and_unlocked(&root).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_disconnect_is_noticed_behind_a_full_tcp_window() {
    let (server, root) = start_with_table().await;
    let (mut holder, _) = start_lock_holder(&server, &root, "SELECT pg_sleep(3600)").await;
    let backlog = [query(&format!("--{}", "x".repeat(60_000)))];
    while tokio::time::timeout(Duration::from_millis(100), holder.send(&backlog)).await.is_ok() {}
    // A client that is still there receives the probe as a valid message. With nothing unread, a close sends no reset.
    assert_eq!(holder.receive().await, (b'S', b"server_encoding\0UTF8\0".to_vec()));
    drop(holder);
    assert_rolled_back_and_unlocked(&root).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_terminated_session_frees_its_locks_even_if_its_client_does_not_read() {
    let (server, root) = start_with_table().await;
    let (mut holder, pid) =
        start_lock_holder(&server, &root, "SELECT repeat('x', 100000), generate_series(1, 1000)").await;
    assert_eq!(holder.receive().await.0, b'T');
    assert!(root.query_one("SELECT pg_terminate_backend($1, 30000)", &[&pid]).await.unwrap().get::<_, bool>(0));
    assert_rolled_back_and_unlocked(&root).await;

    let (mut holder, pid) = start_lock_holder(&server, &root, "SELECT pg_sleep_for('1 hour')").await;
    root.execute("SELECT pg_terminate_backend($1)", &[&pid]).await.unwrap();
    let (kind, error) = holder.receive().await;
    assert!(kind == b'E' && error.starts_with(b"SFATAL\0VFATAL\0C57P01"), "{}", String::from_utf8_lossy(&error));
    assert_rolled_back_and_unlocked(&root).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_session_may_signal_itself_and_sleep() {
    let server = Server::start().await;
    let root = server.connect().await;
    assert_eq!(sqlstate_of(root.batch_execute("SELECT pg_cancel_backend(pg_backend_pid())").await), "57014");
    assert_eq!(sqlstate_of(root.batch_execute("SELECT pg_terminate_backend(1, -1)").await), "22003");
    assert!(!root.query_one("SELECT pg_cancel_backend(-7)", &[]).await.unwrap().get::<_, bool>(0));
    root.batch_execute("SELECT pg_sleep(-1), pg_sleep('NaN'), pg_sleep(NULL), pg_sleep_until('-infinity')")
        .await
        .unwrap();
    for sleep in ["pg_sleep(0.05)", "pg_sleep_for('50 ms')", "pg_sleep_until(now() + '50 ms')"] {
        let sql = format!("SELECT {sleep}, clock_timestamp() - now() >= '50 ms'");
        assert!(root.query_one(&sql, &[]).await.unwrap().get::<_, bool>(1), "{sleep}");
    }
    let timed_out = root.batch_execute("SET statement_timeout = 50; SELECT pg_sleep_until('infinity')").await;
    assert_eq!(sqlstate_of(timed_out), "57014");
    assert_eq!(sqlstate_of(root.batch_execute("SELECT pg_terminate_backend(pg_backend_pid())").await), "57P01");
}

#[tokio::test(flavor = "multi_thread")]
async fn superusers_have_reserved_connections() {
    let server = Server::start_with(PgOptions { connections_max: 2, ..options() }).await;
    server.connect().await.batch_execute("CREATE ROLE app PASSWORD 'secret'").await.unwrap();
    eventually("the end of root's session", async || server.pg.connections() == 0).await;
    let mut config = server.config();
    config.user("app").password("secret");
    let _jam = (server.connect_with(&config).await.unwrap(), server.connect_with(&config).await.unwrap());
    assert_eq!(sqlstate_of(server.connect_with(&config).await.map(drop)), "53300");

    // Root is halfway through its login while far more connections stall than the listener holds.
    let halfway = server.connect_raw_tls().await;
    let mut stalled = Vec::new();
    for opening in [&b""[..], b"\0\0\0\x08\x04\xd2\x16\x2f"] {
        for _ in 0..100 {
            let mut socket = TcpStream::connect(server.address).await.unwrap();
            socket.write_all(opening).await.unwrap();
            stalled.push(socket);
        }
    }
    let root = server.connect().await;
    let _second = RawConnection::log_in(halfway).await;
    let jam = "SELECT count(*) FROM pg_stat_activity WHERE usename = 'app'";
    assert_eq!(root.query_one(jam, &[]).await.unwrap().get::<_, i64>(0), 2);
    let _third = server.connect().await;
    assert_eq!(sqlstate_of(server.connect_with(&server.config()).await.map(drop)), "53300");
}

#[tokio::test(flavor = "multi_thread")]
async fn large_replies_are_sent_as_they_arise_and_can_be_cancelled() {
    let (server, root) = start_with_table().await;
    let setup = "BEGIN; DELETE FROM a;
        SELECT count(set_config('a.b' || g, repeat('x', 8000), false)) FROM generate_series(1, 100) g;
        DECLARE wide SCROLL CURSOR WITH HOLD FOR SELECT repeat('x', 800000);
        DECLARE long CURSOR WITH HOLD FOR SELECT 1e-16000 FROM generate_series(1, 5000)";
    let mut client = server.raw_login().await;
    // The replies exceed the sockets' buffers, so the session cannot reach its COMMIT before the client reads them.
    for (statement, count) in [("SAVEPOINT s; SHOW ALL;", 100), ("FETCH FIRST wide;", 100), ("FETCH ALL long;", 1)] {
        client.send(&[query(setup), query(&(statement.repeat(count) + "COMMIT")), query("ROLLBACK")]).await;
        assert_eq!(client.read_until_ready().await, "CCTDCCCZ");
        client.receive().await;
        root.execute("SELECT pg_cancel_backend($1)", &[&pid_where(&root, "true").await]).await.unwrap();
        assert!(client.read_until_ready().await.ends_with("E(57014)Z"), "{statement}");
        assert_eq!(client.read_until_ready().await, "CZ");
    }
    assert_eq!(root.execute("TABLE a", &[]).await.unwrap(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_copy_sends_no_part_of_a_row() {
    let server = Server::start().await;
    let mut client = server.raw_login().await;
    client
        .send(&[query("SET client_encoding = 'LATIN1'"), query("COPY (SELECT 1, chr(8364)) TO STDOUT (FORMAT binary)")])
        .await;
    client.read_until_ready().await;
    assert_eq!(client.read_until_ready().await, "HE(22P05)Z");
}
