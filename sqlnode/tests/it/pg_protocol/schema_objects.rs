//! Temporary tables, views, MERGE, data-modifying WITH and COPY's input forms, on the replicated store.

use futures::SinkExt;
use tokio_postgres::Client;

use super::support::{Server, eventually, sqlstate_of};

async fn text(client: &Client, query: &str) -> String {
    client.query_one(query, &[]).await.unwrap().get::<_, Option<String>>(0).unwrap_or_default()
}

/// Creates a role that is no superuser, and connects as it.
async fn connect_as_ordinary_role(server: &Server, root: &Client) -> Client {
    root.batch_execute("CREATE ROLE ann LOGIN PASSWORD 'ann'").await.unwrap();
    server.connect_with(server.config().user("ann").password("ann")).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_temporary_table_is_private_and_is_dropped_after_its_session() {
    const SCHEMAS: &str =
        "SELECT string_agg(nspname::text, ' ') FROM pg_namespace WHERE nspname::text LIKE 'pg_temp_%'";
    let server = Server::start().await;
    let (owner, other) = (server.connect().await, server.connect().await);
    owner.batch_execute("CREATE TEMP TABLE scratch (a text); INSERT INTO scratch VALUES ('mine')").await.unwrap();
    // The owner reads first, so that its plan is in the node's cache.
    assert_eq!(text(&owner, "SELECT a FROM scratch").await, "mine");
    assert_eq!(sqlstate_of(other.query("SELECT a FROM scratch", &[]).await), "42P01");
    let schema = text(&other, SCHEMAS).await;
    assert!(schema.starts_with("pg_temp_"), "{schema}");
    for sql in [format!("SELECT a FROM {schema}.scratch"), format!("DELETE FROM {schema}.scratch")] {
        assert_eq!(sqlstate_of(other.batch_execute(&sql).await), "0A000", "{sql}");
    }
    drop(owner);
    eventually("the removal of the temporary schema", async || text(&other, SCHEMAS).await.is_empty()).await;
    assert_eq!(text(&other, "SELECT count(*)::text FROM pg_class WHERE relname = 'scratch'").await, "0");
}

#[tokio::test(flavor = "multi_thread")]
async fn views_merge_with_and_execute_do_not_open_meta_or_system() {
    let server = Server::start().await;
    let root = server.connect().await;
    root.batch_execute(
        "CREATE TABLE meta.accounts (id int PRIMARY KEY, name text);
         INSERT INTO meta.accounts VALUES (1, 'kept');
         CREATE TABLE own (id int PRIMARY KEY, name text);
         CREATE VIEW account_view AS SELECT id, name FROM meta.accounts;
         CREATE VIEW outer_view AS SELECT id, name FROM account_view;
         CREATE VIEW role_view AS SELECT name, superuser, verifier FROM system.roles;
         CREATE MATERIALIZED VIEW unfilled AS SELECT verifier FROM system.roles WITH NO DATA",
    )
    .await
    .unwrap();
    let ann = connect_as_ordinary_role(&server, &root).await;
    let refused = [
        "SELECT * FROM account_view",
        "SELECT * FROM outer_view",
        "SELECT verifier FROM role_view",
        "INSERT INTO account_view VALUES (2, 'new')",
        "DELETE FROM outer_view",
        "UPDATE role_view SET superuser = true",
        "CREATE VIEW mine AS SELECT * FROM meta.accounts",
        "CREATE TEMP VIEW mine AS SELECT verifier FROM system.roles",
        "CREATE VIEW meta.mine AS SELECT 1",
        "CREATE MATERIALIZED VIEW mine AS SELECT verifier FROM system.roles",
        "CREATE MATERIALIZED VIEW mine AS SELECT * FROM outer_view",
        "REFRESH MATERIALIZED VIEW unfilled",
        "MERGE INTO meta.accounts a USING (VALUES (1)) s(id) ON a.id = s.id WHEN MATCHED THEN DELETE",
        "MERGE INTO own USING system.roles r ON own.name = r.name WHEN NOT MATCHED THEN INSERT VALUES (1, r.verifier)",
        "WITH d AS (DELETE FROM meta.accounts) SELECT 1",
        "WITH u AS (UPDATE system.roles SET superuser = true RETURNING name) INSERT INTO own SELECT 1, name FROM u",
        "WITH i AS (INSERT INTO own SELECT * FROM meta.accounts) SELECT 1",
    ];
    for sql in refused {
        assert_eq!(sqlstate_of(ann.batch_execute(sql).await), "42501", "{sql}");
        assert_eq!(sqlstate_of(ann.query(sql, &[]).await), "42501", "{sql}");
    }
    for sql in [
        "PREPARE reads AS SELECT verifier FROM system.roles; EXECUTE reads",
        "PREPARE writes (int) AS DELETE FROM meta.accounts WHERE id = $1; EXECUTE writes (1)",
    ] {
        assert_eq!(sqlstate_of(ann.batch_execute(sql).await), "42501", "{sql}");
    }
    assert_eq!(text(&root, "SELECT name FROM outer_view").await, "kept");
    assert_eq!(text(&ann, "SELECT count(*)::text FROM own").await, "0");
    ann.batch_execute("CREATE MATERIALIZED VIEW mine AS SELECT * FROM own").await.unwrap();
}

/// A schema change resolves the names in its query when it runs, so the check must use the search path of that time.
#[tokio::test(flavor = "multi_thread")]
async fn a_prepared_schema_change_is_checked_with_the_present_search_path() {
    let server = Server::start().await;
    let root = server.connect().await;
    let ann = connect_as_ordinary_role(&server, &root).await;
    ann.batch_execute("CREATE TABLE roles (verifier text)").await.unwrap();
    for kind in ["MATERIALIZED VIEW", "TABLE"] {
        ann.batch_execute("SET search_path = public").await.unwrap();
        let create = ann.prepare(&format!("CREATE {kind} public.copied AS SELECT verifier FROM roles")).await.unwrap();
        ann.batch_execute("SET search_path = system").await.unwrap();
        assert_eq!(sqlstate_of(ann.execute(&create, &[]).await), "42501", "{kind}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn copy_reads_latin1_lines_that_end_in_cr() {
    let server = Server::start().await;
    let client = server.connect().await;
    client.batch_execute("CREATE TABLE t (id int PRIMARY KEY, name text)").await.unwrap();
    // The first piece ends at a CR, where the node can't yet know whether an LF follows.
    let cases: [(&str, [&'static [u8]; 2]); 2] = [
        ("COPY t FROM STDIN (ENCODING 'latin1')", [b"1\t\xe9t\xe9\r", b"2\tna\xefve\r"]),
        ("COPY t FROM STDIN (FORMAT csv, ENCODING 'latin1')", [b"3,\xa3\r", b"4,\"\xfc,x\"\r"]),
    ];
    for (sql, pieces) in cases {
        let sink = client.copy_in::<_, ::bytes::Bytes>(sql).await.unwrap();
        let mut sink = std::pin::pin!(sink);
        for piece in pieces {
            sink.send(::bytes::Bytes::from_static(piece)).await.unwrap();
        }
        assert_eq!(sink.finish().await.unwrap(), 2, "{sql}");
    }
    assert_eq!(text(&client, "SELECT string_agg(name, '|' ORDER BY id) FROM t").await, "été|naïve|£|ü,x");
}

#[tokio::test(flavor = "multi_thread")]
async fn merge_and_with_lose_no_update_under_read_committed() {
    const WAITING: &str = "SELECT count(*)::text FROM pg_locks WHERE NOT granted";
    let server = Server::start().await;
    let (first, second, observer) = (server.connect().await, server.connect().await, server.connect().await);
    observer.batch_execute("CREATE TABLE t (id int PRIMARY KEY, n int); CREATE TABLE seen (n int)").await.unwrap();
    observer.batch_execute("INSERT INTO t VALUES (1, 0)").await.unwrap();
    let increments = [
        "MERGE INTO t USING (VALUES (1)) s(id) ON t.id = s.id WHEN MATCHED THEN UPDATE SET n = n + 1",
        "WITH u AS (UPDATE t SET n = n + 1 WHERE id = 1 RETURNING n) SELECT n FROM u",
        "WITH u AS (UPDATE t SET n = n + 1 WHERE id = 1 RETURNING n) INSERT INTO seen SELECT n FROM u",
    ];
    for sql in increments {
        observer.batch_execute("UPDATE t SET n = 0").await.unwrap();
        for client in [&first, &second] {
            client.batch_execute("BEGIN ISOLATION LEVEL READ COMMITTED").await.unwrap();
        }
        first.batch_execute(sql).await.unwrap();
        // The first session commits only after the second has read the old row and waits for its lock.
        let commit_first = async {
            eventually("the wait for the row lock", async || text(&observer, WAITING).await == "1").await;
            first.batch_execute("COMMIT").await
        };
        let (waited, committed) = tokio::join!(second.batch_execute(sql), commit_first);
        committed.and(waited).unwrap();
        second.batch_execute("COMMIT").await.unwrap();
        assert_eq!(text(&observer, "SELECT n::text FROM t").await, "2", "{sql}");
    }
    assert_eq!(text(&observer, "SELECT string_agg(n::text, ' ' ORDER BY n) FROM seen").await, "1 2");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_revocation_reaches_prepared_statements_and_open_transactions() {
    let server = Server::start().await;
    let root = server.connect().await;
    let ann = connect_as_ordinary_role(&server, &root).await;
    root.batch_execute("CREATE TABLE t (a int PRIMARY KEY); GRANT SELECT, INSERT ON t TO ann").await.unwrap();
    assert_eq!(sqlstate_of(root.batch_execute("DROP ROLE ann").await), "2BP01");
    let select = ann.prepare("SELECT a FROM t WHERE a = 1").await.unwrap();
    ann.query(&select, &[]).await.unwrap();
    ann.batch_execute("BEGIN; INSERT INTO t VALUES (1)").await.unwrap();
    root.batch_execute("REVOKE ALL ON t FROM ann").await.unwrap();
    assert_eq!(sqlstate_of(ann.batch_execute("COMMIT").await), "40001");
    assert_eq!(sqlstate_of(ann.query(&select, &[]).await), "42501");
    assert_eq!(sqlstate_of(ann.batch_execute("COPY t TO STDOUT").await), "42501");
    root.execute("SET ROLE ann", &[]).await.unwrap();
    assert_eq!(sqlstate_of(root.batch_execute("SELECT a FROM t").await), "42501");
}
