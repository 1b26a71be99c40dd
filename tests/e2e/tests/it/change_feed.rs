//! Tests of `rockpool-node changes`.

use anyhow::{Context, Result, ensure};
use rockpool_e2e::process::binary;
use rockpool_e2e::sql::run_transaction;
use rockpool_e2e::{Cluster, Node, Process, wait_until};
use serde_json::{Value, json};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

const DEADLINE: Duration = Duration::from_secs(120);

fn start_node(folder: &Path, settings: &[&str]) -> Result<Node> {
    let mut node = Node::new(&folder.join("node"))?;
    let mut command = node.start_command()?;
    command.args(settings);
    node.process = Some(Process::start("node", command, &node.log, false)?);
    node.wait_ready()?;
    Ok(node)
}

/// Returns the lines that the command prints up to the present.
fn lines(node: &Node, words: &[&str]) -> Result<Vec<Value>> {
    let output = node.run(&[&["changes", "--until-now"][..], words].concat())?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?.lines().map(serde_json::from_str::<Value>).collect::<Result<_, _>>()?)
}

fn events(node: &Node, words: &[&str]) -> Result<Vec<Value>> {
    Ok(lines(node, words)?.into_iter().filter(|line| line["event"] != "checkpoint").collect())
}

fn text<'a>(line: &'a Value, field: &str) -> &'a str {
    line[field].as_str().unwrap_or_default()
}

fn cursor_now(node: &Node) -> Result<String> {
    Ok(text(lines(node, &[])?.last().context("a checkpoint")?, "cursor").to_owned())
}

/// Shortens an event to its kind, its table, and its rows without their columns' names.
fn summary(event: &Value) -> String {
    let row = |row: &Value| {
        let values = row.as_object().into_iter().flat_map(|row| row.values());
        values.map(|value| value.as_str().unwrap_or("-")).collect::<Vec<_>>().join(",")
    };
    let reset = if event["reset"] == true { "reset" } else { "" };
    let parts = [text(event, "event"), text(event, "table"), reset, &row(&event["before"]), &row(&event["after"])];
    parts.into_iter().filter(|part| !part.is_empty()).collect::<Vec<_>>().join(" ")
}

fn refusal(node: &Node, words: &[&str]) -> Option<String> {
    let output = node.run(&[&["changes", "--until-now"][..], words].concat()).ok()?;
    (output.status.code() == Some(3)).then(|| String::from_utf8_lossy(&output.stderr).into_owned())
}

#[test]
fn rows_and_schema_changes_resume_from_every_cursor() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let node = start_node(folder.path(), &[])?;
    let start = cursor_now(&node)?;
    let script: [(&str, &[&str]); 10] = [
        (
            "CREATE TABLE t (a int PRIMARY KEY, b text); INSERT INTO t VALUES (2, NULL), (1, 'x')",
            &["table public.t reset", "insert public.t 1,x", "insert public.t 2,-"],
        ),
        ("BEGIN; DELETE FROM t; ROLLBACK; INSERT INTO t VALUES (9); DELETE FROM t WHERE a = 9", &[]),
        ("UPDATE t SET b = 'y' WHERE a = 1; UPDATE t SET b = 'z' WHERE a = 1", &["update public.t 1,x 1,z"]),
        ("UPDATE t SET a = 3 WHERE a = 2", &["delete public.t 2,-", "insert public.t 3,-"]),
        ("CREATE INDEX ON t (b)", &[]),
        ("ALTER TABLE t ADD c int DEFAULT 7; DELETE FROM t WHERE a = 3", &["table public.t", "delete public.t 3,-,7"]),
        ("ALTER TABLE t ALTER c TYPE numeric(3, 1)", &["table public.t reset", "insert public.t 1,z,7.0"]),
        ("ALTER TABLE t RENAME TO u", &["drop public.t", "table public.u reset", "insert public.u 1,z,7.0"]),
        ("CREATE TABLE bag (a int); INSERT INTO bag VALUES (5)", &["table public.bag reset", "insert public.bag 5"]),
        ("DROP TABLE bag", &["drop public.bag"]),
    ];
    script.iter().try_for_each(|(statements, _)| run_transaction(&node, statements))?;
    let all = events(&node, &["--after", &start])?;
    assert_eq!(all.iter().map(summary).collect::<Vec<_>>(), script.map(|(_, events)| events).concat());
    assert_eq!((&all[0]["key"], &all[1]["key"]), (&json!(["a"]), &json!({ "a": "1" })));
    for (at, event) in all.iter().enumerate() {
        assert_eq!(events(&node, &["--after", text(event, "cursor")])?, all[at + 1..], "after {event}");
    }

    let then = events(&node, &["--table", "t", "--snapshot", "--after", text(&all[3], "timestamp")])?;
    let snapshot = ["table public.t reset", "insert public.t 1,z", "insert public.t 2,-", "delete public.t 2,-"];
    assert_eq!(then[..4].iter().map(summary).collect::<Vec<_>>(), snapshot);
    assert_eq!(then.last().map(summary).as_deref(), Some("drop public.t"));
    assert_eq!(events(&node, &["--table", "t", "--after", text(&then[1], "cursor")])?, then[2..]);

    for (words, reason) in [
        (["--table", "t"], "there is no table public.t"),
        (["--table", "a.b.c"], "is not the name of a table"),
        (["--after", "1h"], "is in the future"),
        (["--after", "7/x"], "is not a cursor"),
        (["--after", "9223372036854775807/d"], "is later than"),
    ] {
        assert!(refusal(&node, &words).is_some_and(|error| error.contains(reason)), "{words:?}");
    }
    Ok(())
}

#[test]
fn large_transaction_is_whole_and_a_collected_position_is_refused() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let node = start_node(folder.path(), &["--large-transaction-memory", "32kB", "--keep-versions", "15s"])?;
    run_transaction(&node, "CREATE TABLE t (a int PRIMARY KEY, b text)")?;
    let start = cursor_now(&node)?;
    run_transaction(&node, "INSERT INTO t SELECT n, repeat('x', 500) FROM generate_series(1, 5000) n")?;
    let all = events(&node, &["--after", &start])?;
    assert!(all.iter().map(|event| text(&event["key"], "a").to_owned()).eq((1..=5_000).map(|n| n.to_string())));
    assert!(all.iter().all(|event| event["timestamp"] == all[0]["timestamp"]));

    // A reader that keeps catching up would hold the safe point, so ask for a table without changes.
    let error =
        wait_until("the safe point to pass", DEADLINE, || refusal(&node, &["--table", "u", "--after", &start]))?;
    assert!(error.contains("no longer stored"), "{error}");
    Ok(())
}

#[test]
fn feed_moves_to_another_node_without_losing_or_doubling_a_row() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let mut cluster = Cluster::start(folder.path(), 3)?;
    let leader = cluster.leader()?;
    run_transaction(&cluster.nodes[leader], "CREATE TABLE t (a int PRIMARY KEY)")?;
    let mut command = Command::new(binary("rockpool-node")?);
    command.args(["changes", "--table", "t", "--snapshot", "--data"]).arg(&cluster.nodes[leader].data);
    let mut feed = Process::start("changes", command, &folder.path().join("changes.log"), true)?;
    let mut printed = feed.take_lines(DEADLINE)?;
    ensure!(printed.next().context("the table's definition")??.contains("\"table\""));

    let other = (leader + 1) % 3;
    for n in 0..40 {
        if n == 20 {
            cluster.nodes[leader].kill9()?;
        }
        // A repeated insert must not write the row again.
        let insert = format!("INSERT INTO t VALUES ({n}) ON CONFLICT DO NOTHING");
        wait_until("a commit", DEADLINE, || run_transaction(&cluster.nodes[other], &insert).ok())?;
    }
    let mut rows = Vec::new();
    while rows.last().is_none_or(|row| row != "insert public.t 39") {
        let line: Value = serde_json::from_str(&printed.next().context("the feed has ended")??)?;
        rows.extend((line["event"] != "checkpoint").then(|| summary(&line)));
    }
    assert_eq!(rows, (0..40).map(|n| format!("insert public.t {n}")).collect::<Vec<_>>());
    Ok(())
}

#[test]
fn a_snapshot_of_any_kind_of_relation_has_its_rows_or_is_refused_by_name() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let node = start_node(folder.path(), &[])?;
    run_transaction(
        &node,
        "CREATE TABLE r (id serial PRIMARY KEY) PARTITION BY RANGE (id);
         CREATE TABLE middle PARTITION OF r DEFAULT PARTITION BY RANGE (id); CREATE TABLE leaf PARTITION OF middle DEFAULT;
         CREATE TABLE parent (id int); CREATE TABLE child () INHERITS (parent);
         INSERT INTO r VALUES (1); INSERT INTO child VALUES (1); INSERT INTO parent VALUES (2);
         CREATE VIEW plain AS TABLE r; CREATE MATERIALIZED VIEW stored AS TABLE r",
    )?;
    let relations = tokio::runtime::Runtime::new()?.block_on(async {
        let sql = "SELECT relname::text FROM pg_class WHERE relnamespace = 'public'::regnamespace";
        anyhow::Ok(rockpool_e2e::sql::connect(&node).await?.query(sql, &[]).await?)
    })?;
    let has_row = |words: &[&str]| events(&node, words).is_ok_and(|all| all.iter().any(|it| it["event"] == "insert"));
    for name in relations.iter().map(|row| row.get(0)) {
        let words = ["--snapshot", "--table", name];
        let is_refused = refusal(&node, &words).is_some_and(|why| why.contains(&format!("public.{name}")));
        assert!(is_refused || has_row(&words), "{name}");
    }
    assert!(has_row(&["--snapshot", "--table", "r", "--table", "middle", "--table", "leaf"]));
    Ok(())
}
