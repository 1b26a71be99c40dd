//! `LISTEN` and `NOTIFY`, on one node and across a cluster.

use std::sync::Arc;

use rockpool_proto::NodeId;
use rockpool_sqlnode::pg::PgOptions;

use super::support::{RawConnection, Server, message, options, sqlstate_of};
use crate::store::Store;

fn show(body: &[u8]) -> String {
    String::from_utf8_lossy(&body[4..body.len() - 1]).replace('\0', ":")
}

/// Runs a query, and returns the notifications that come with its reply.
async fn run(connection: &mut RawConnection, sql: &str) -> String {
    connection.send(&[message(b'Q', format!("{sql}\0").as_bytes())]).await;
    let mut received = Vec::new();
    loop {
        match connection.receive().await {
            (b'A', body) => received.push(show(&body)),
            (b'E', _) => received.push("error".to_owned()),
            (b'Z', _) => return received.join(" "),
            _ => {}
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn listening_and_notifying_are_transactional() {
    let server = Server::start().await;
    let mut session = server.raw_login().await;
    for (sql, expected) in [
        ("NOTIFY a, 'early'", ""),
        ("NOTIFY a, 'same commit'; LISTEN A; LISTEN \"B\"", "a:same commit"),
        ("NOTIFY b; NOTIFY \"B\"; SELECT pg_notify('a', (n % 2)::text) FROM generate_series(1, 4) n", "B: a:1 a:0"),
        ("BEGIN; NOTIFY a, $$kept$$; SAVEPOINT s; NOTIFY a, 'undone'; UNLISTEN a; ROLLBACK TO s", ""),
        ("COMMIT", "a:kept"),
        ("NOTIFY a; LISTEN c; SELECT 1 / 0", "error"),
        ("NOTIFY c; SELECT pg_notify(c, NULL) FROM pg_listening_channels() c", "B: a:"),
        ("BEGIN READ ONLY; NOTIFY a; COMMIT", "a:"),
        ("UNLISTEN a; NOTIFY a; NOTIFY \"B\"", "B:"),
        ("UNLISTEN *; NOTIFY \"B\"", ""),
        ("LISTEN a", ""),
        ("DISCARD ALL", ""),
        ("NOTIFY a", ""),
    ] {
        assert_eq!(run(&mut session, sql).await, expected, "{sql}");
    }
    let client = server.connect().await;
    for arguments in ["'', 'x'", "NULL, 'x'", "repeat('c', 64), 'x'", "'c', repeat('x', 8000)"] {
        assert_eq!(sqlstate_of(client.batch_execute(&format!("SELECT pg_notify({arguments})")).await), "22023");
    }
    let in_the_past = client.batch_execute("BEGIN AS OF SYSTEM TIME '-1ms'; SELECT pg_notify('a', '')").await;
    assert_eq!(sqlstate_of(in_the_past), "25006");
}

#[tokio::test(flavor = "multi_thread")]
async fn triggers_notify_and_exception_blocks_undo_it() {
    let server = Server::start().await;
    let mut session = server.raw_login().await;
    let setup = "LISTEN a; CREATE TABLE t (id serial PRIMARY KEY);
        CREATE FUNCTION announce() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
            PERFORM pg_notify('a', NEW.id::text);
            BEGIN NOTIFY a, 'undone'; PERFORM pg_notify('a', 'undone too'); RAISE 'no'; EXCEPTION WHEN others THEN END;
            NOTIFY a, 'once';
            RETURN NULL;
        END $$;
        CREATE TRIGGER announce AFTER INSERT ON t FOR EACH ROW EXECUTE FUNCTION announce()";
    assert_eq!(run(&mut session, setup).await, "");
    assert_eq!(run(&mut session, "INSERT INTO t VALUES (DEFAULT), (DEFAULT)").await, "a:1 a:once a:2");
}

#[tokio::test(flavor = "multi_thread")]
async fn idle_listeners_on_every_node_get_all_notifications_in_commit_order() {
    let store = Arc::new(Store::start(3).await);
    let (mut servers, mut listeners, mut senders) = (Vec::new(), Vec::new(), Vec::new());
    for member in 1..=3 {
        let server = Server::start_on(&store, member, PgOptions { node: NodeId(member), ..options() }).await;
        let mut listener = server.raw_login().await;
        run(&mut listener, "LISTEN jobs").await;
        listeners.push(listener);
        senders.push(server.connect().await);
        servers.push(server);
    }
    for number in 0..30 {
        senders[number % 3].batch_execute(&format!("NOTIFY jobs, '{number}'")).await.unwrap();
    }
    senders[0].batch_execute("SELECT pg_notify('jobs', n::text) FROM generate_series(30, 9999) n").await.unwrap();
    for listener in &mut listeners {
        for number in 0..10_000 {
            assert_eq!(show(&listener.receive().await.1), format!("jobs:{number}"));
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn listener_waits_until_its_transaction_ends_and_is_ended_if_its_queue_overflows() {
    let server = Server::start_with(PgOptions { sql_memory: 16 << 20, ..options() }).await;
    let (mut listener, sender) = (server.raw_login().await, server.connect().await);
    run(&mut listener, "LISTEN a").await;
    run(&mut listener, "BEGIN").await;
    sender.batch_execute("NOTIFY a, 'held'").await.unwrap();
    assert_eq!(run(&mut listener, "SELECT 1").await, "");
    assert_eq!(run(&mut listener, "COMMIT").await, "a:held");

    run(&mut listener, "BEGIN").await;
    // A sender that listens waits until its notifications are queued.
    sender.batch_execute("LISTEN other").await.unwrap();
    for _ in 0..15 {
        let flood = "SELECT pg_notify('a', rpad(n::text, 7999)) FROM generate_series(1, 100) n";
        sender.batch_execute(flood).await.unwrap();
    }
    listener.send(&[message(b'Q', b"ROLLBACK\0")]).await;
    assert_eq!(listener.receive().await.0, b'C');
    assert!(String::from_utf8_lossy(&listener.receive().await.1).contains("missed notifications"));
}
