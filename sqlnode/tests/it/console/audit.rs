//! The audit log: what it records, who may read it, and how much it retains.

use std::path::Path;

use rockpool_proto::NodeId;
use rockpool_proto::cluster::v1::admin_client::AdminClient;
use rockpool_proto::cluster::v1::audit_client::AuditClient;
use rockpool_proto::cluster::v1::backups_client::BackupsClient;
use rockpool_proto::cluster::v1::{BackupRequest, CreateTokenRequest, ReadAuditRequest};
use serde_json::Value;

use super::{anonymous_channel, api_request, code_blocks, connect_sql, log_in, poll_until, root_password, start};
use crate::cluster;

const MANUAL: &str = include_str!("../../../../docs/operating/audit.md");

async fn run_command(folder: &Path, arguments: &[&str]) -> String {
    let mut command = tokio::process::Command::new(env!("CARGO_BIN_EXE_rockpool-node"));
    let output = command.args(arguments).env("ROCKPOOL_DATA", folder).output().await.unwrap();
    assert!(output.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

/// Returns a category's records as `actor|action|subject|outcome|detail`.
async fn records(folder: &Path, category: &str) -> Vec<String> {
    let describe = |line: &str| {
        let record: Value = line.parse().unwrap();
        assert!(record["source"].as_str().unwrap().starts_with("127.0.0.1") && record["node"] == 1, "{record}");
        ["actor", "action", "subject", "outcome", "detail"].map(|key| record[key].as_str().unwrap()).join("|")
    };
    run_command(folder, &["audit", "--json", "--category", category]).await.lines().map(describe).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn administration_and_failed_logins_are_recorded() {
    let folder = tempfile::tempdir().unwrap();
    let (node, folder) = (start(folder.path(), &[]).await, folder.path());
    let root = connect_sql(&node, "root", &root_password(&node)).await.unwrap();
    root.batch_execute("CREATE ROLE app LOGIN PASSWORD 'hunter2'").await.unwrap();
    root.batch_execute("BEGIN; CREATE ROLE ann CREATEDB; ROLLBACK").await.unwrap();
    root.batch_execute("DO $$ BEGIN CREATE ROLE bob PASSWORD 'hunter2' BYPASSRLS; END $$").await.unwrap();
    root.batch_execute("DROP ROLE nobody").await.unwrap_err();
    root.batch_execute("CREATE TABLE a (x text DEFAULT 'hunter2')").await.unwrap();
    root.execute("CREATE TABLE a (x int)", &[]).await.unwrap_err();
    root.batch_execute("BEGIN; CREATE TABLE b (); SAVEPOINT s; DROP TABLE a; ROLLBACK TO s; COMMIT").await.unwrap();
    root.batch_execute("BEGIN; DROP TABLE b; ROLLBACK").await.unwrap();

    let app = connect_sql(&node, "app", "hunter2").await.unwrap();
    app.batch_execute("ALTER ROLE app SUPERUSER").await.unwrap_err();
    app.execute("DROP TABLE b", &[]).await.unwrap();
    assert_eq!(app.batch_execute("TABLE system.audit_log").await.unwrap_err().code().unwrap().code(), "42501");
    let pid: i32 = app.query_one("SELECT pg_backend_pid()", &[]).await.unwrap().get(0);
    root.execute("SELECT pg_terminate_backend($1)", &[&pid]).await.unwrap();

    connect_sql(&node, "eve\nforged", "hunter2").await.unwrap_err();
    log_in(&node, "hunter2", "app").await.unwrap_err();
    let ticket = log_in(&node, "app", "hunter2").await.unwrap();
    assert_eq!(api_request(&node, &ticket, "POST /api/tokens").await, Err(403));
    let ticket = log_in(&node, "root", &root_password(&node)).await.unwrap();
    api_request(&node, &ticket, "POST /api/tokens").await.unwrap();

    let admin = cluster::client(folder, &node.addresses().grpc);
    admin.create_token(None).await.unwrap();
    admin.remove_node(NodeId(1)).await.unwrap_err();
    admin.upgrade(true).await.unwrap();
    admin.upgrade(false).await.unwrap();
    admin.scrub(None).await.unwrap();
    BackupsClient::new(admin.into_channel()).read(BackupRequest::default()).await.unwrap();
    AdminClient::new(anonymous_channel(&node)).create_token(CreateTokenRequest::default()).await.unwrap_err();
    let refused = AuditClient::new(anonymous_channel(&node)).read(ReadAuditRequest::default()).await.unwrap_err();
    assert_eq!(refused.code(), tonic::Code::Unauthenticated);

    let terminated = format!("root|session.terminate|pid {pid}|ok|a session of role app");
    let expected: [(&str, &[&str]); 4] = [
        (
            "admin",
            &[
                "root|role.create|app|ok|LOGIN, PASSWORD",
                "root|role.create|ann|rolled back|CREATEDB",
                "root|role.create|bob|ok|PASSWORD, BYPASSRLS",
                "root|role.drop|nobody|failed|SQLSTATE 42704",
                &terminated,
                "root|console|POST /api/tokens|ok|",
                "node n1|token.create|a join token|ok|",
                "node n1|node.remove|n1|failed|without n1",
                "node n1|cluster.upgrade|the cluster version|ok|",
                "node n1|scrub.start|n1|ok|",
                "node n1|backup.read|all data|ok|",
            ],
        ),
        (
            "schema",
            &[
                "root|schema.change|CREATE TABLE a (x text DEFAULT ?)|ok|",
                "root|schema.change|CREATE TABLE a (x int)|failed|SQLSTATE 42P07",
                "root|schema.change|DROP TABLE a|rolled back|",
                "root|schema.change|CREATE TABLE b ()|ok|",
                "root|schema.change|DROP TABLE b|rolled back|",
            ],
        ),
        (
            "user",
            &[
                "app|role.alter|app|denied|SUPERUSER, SQLSTATE 42501",
                "app|schema.change|DROP TABLE b|ok|",
                "app|console|POST /api/tokens|denied|",
            ],
        ),
        ("login", &[r"eve\nforged|login|SQL|denied|", "|login|console|denied|", "|token.create|a join token|denied|"]),
    ];
    for (category, expected) in expected {
        let found = records(folder, category).await;
        let same = found.len() == expected.len() && found.iter().zip(expected).all(|(it, start)| it.starts_with(start));
        assert!(same, "{category}: {found:#?}");
    }
    let all = run_command(folder, &["audit"]).await;
    assert!(all.lines().count() == 22 && !all.contains("hunter2"), "{all}");
    assert_eq!(run_command(folder, &["audit", "--limit", "1"]).await.lines().last(), all.lines().last());

    for line in code_blocks(MANUAL, "sh").flat_map(str::lines) {
        assert_ne!(run_command(folder, &line.split(' ').skip(1).collect::<Vec<_>>()).await, "", "{line}");
    }
    for query in code_blocks(MANUAL, "sql") {
        assert!(!root.query(query, &[]).await.unwrap().is_empty(), "{query}");
    }

    // A row with a high number stands for a flood of failed logins, which deletes only older failed logins.
    let flood = "INSERT INTO system.audit_log
                 SELECT category, 10001, at, node, actor, source, action, subject, outcome, detail, format
                 FROM system.audit_log WHERE category = 'login' AND number = 1";
    root.batch_execute(flood).await.unwrap();
    connect_sql(&node, "app", "wrong").await.unwrap_err();
    let oldest = "SELECT min(number) FILTER (WHERE category = 'login'), count(*) FILTER (WHERE category = 'admin')
                  FROM system.audit_log";
    let retained = async || {
        let row = root.query_one(oldest, &[]).await.unwrap();
        Some((row.get::<_, i64>(0), row.get::<_, i64>(1))).filter(|(oldest, _)| *oldest > 1)
    };
    assert_eq!(poll_until("the deletion of old records", retained).await, (3, 11));
    node.stop().await;
}
