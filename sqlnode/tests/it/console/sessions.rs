//! Listing and signalling the SQL sessions of other nodes.

use rockpool_proto::cluster::v1::sql_sessions_client::SqlSessionsClient;
use rockpool_proto::cluster::v1::{ListSqlSessionsRequest, SignalSqlSessionRequest};
use tokio_postgres::Client;

use super::{anonymous_channel, code_blocks, connect_sql, poll_until, root_password, start};
use crate::cluster::{create_join_token, join_flags, wait_for_voters};

async fn pid_of(client: &Client) -> i32 {
    client.query_one("SELECT pg_backend_pid()", &[]).await.unwrap().get(0)
}

async fn signal(client: &Client, function: &str, pid: i32) -> Result<bool, String> {
    let signalled = client.query_one(&format!("SELECT {function}($1)"), &[&pid]).await;
    signalled.map(|row| row.get(0)).map_err(|error| error.code().unwrap().code().to_owned())
}

/// Returns a session's state and statement, as `client` sees them.
async fn activity(client: &Client, pid: i32) -> Option<(Option<String>, String)> {
    let row = client.query_opt("SELECT state, query FROM pg_stat_activity WHERE pid = $1", &[&pid]).await.unwrap()?;
    Some((row.get(0), row.get(1)))
}

#[tokio::test(flavor = "multi_thread")]
async fn sessions_are_listed_and_signalled_across_nodes() {
    let folders = [(); 3].map(|()| tempfile::tempdir().unwrap());
    let first = start(folders[0].path(), &[]).await;
    let join = async |at: usize| {
        start(folders[at].path(), &join_flags(&first, &create_join_token(folders[0].path(), &first).await)).await
    };
    let (second, third) = (join(1).await, join(2).await);
    wait_for_voters(folders[0].path(), &first, 3).await;
    let root = connect_sql(&first, "root", &root_password(&first)).await.unwrap();
    root.batch_execute("CREATE ROLE app PASSWORD 'one'").await.unwrap();
    root.batch_execute("CREATE ROLE bob PASSWORD 'two'").await.unwrap();
    let (app, sleeper) =
        (connect_sql(&first, "app", "one").await.unwrap(), connect_sql(&second, "app", "one").await.unwrap());
    let bob = connect_sql(&third, "bob", "two").await.unwrap();
    let (root_pid, sleeper_pid, bob_pid) = (pid_of(&root).await, pid_of(&sleeper).await, pid_of(&bob).await);
    poll_until("all nodes to know each other", async || activity(&bob, sleeper_pid).await).await;

    let interrupt = async {
        let running = Some((Some("active".to_owned()), "SELECT pg_sleep(3600)".to_owned()));
        poll_until("the sleep", async || (activity(&root, sleeper_pid).await == running).then_some(())).await;
        assert_eq!(activity(&app, sleeper_pid).await, running);
        assert_eq!(activity(&bob, sleeper_pid).await, Some((None, "<insufficient privilege>".to_owned())));
        for function in ["pg_cancel_backend", "pg_terminate_backend"] {
            assert_eq!(signal(&bob, function, sleeper_pid).await, Err("42501".to_owned()));
            assert_eq!(signal(&app, function, root_pid).await, Err("42501".to_owned()));
        }
        assert_eq!(activity(&root, sleeper_pid).await, running);
        assert_eq!(signal(&app, "pg_cancel_backend", sleeper_pid).await, Ok(true));
    };
    let (slept, ()) = tokio::join!(sleeper.batch_execute("SELECT pg_sleep(3600)"), interrupt);
    assert_eq!(slept.unwrap_err().code().unwrap().code(), "57014");

    bob.batch_execute("ALTER ROLE bob PASSWORD 'three'").await.unwrap();
    assert_eq!(activity(&root, bob_pid).await.unwrap().1, "ALTER ROLE ...");

    let mut anonymous = SqlSessionsClient::new(anonymous_channel(&second));
    assert_eq!(anonymous.list(ListSqlSessionsRequest {}).await.unwrap_err().code(), tonic::Code::Unauthenticated);
    let request = SignalSqlSessionRequest { pid: sleeper_pid, ..Default::default() };
    assert_eq!(anonymous.signal(request).await.unwrap_err().code(), tonic::Code::Unauthenticated);

    // The third node's port accepts connections and never answers, like that of a frozen process.
    let address = third.addresses().grpc.clone();
    third.stop().await;
    let _frozen = tokio::net::TcpListener::bind(address).await.unwrap();
    assert_eq!(activity(&root, bob_pid).await, None);
    assert_eq!(signal(&root, "pg_terminate_backend", bob_pid).await, Ok(false));

    for procedure in code_blocks(include_str!("../../../../docs/operating/sessions.md"), "sql") {
        root.batch_execute(procedure).await.unwrap();
    }
    poll_until("the end of app's sessions", async || (app.is_closed() && sleeper.is_closed()).then_some(())).await;
    tokio::join!(first.stop(), second.stop());
}
