//! Exercises the node's commands, exit statuses, routes and metrics.

use super::http::Client;
use crate::fixture::sql;
use crate::fixture::write::SECOND_POOL;
use crate::surface::{Kind, accepts_command};
use crate::test_env::{DEADLINE, PASSWORD, TestEnv, node_command, path_as_utf8, string_field};
use anyhow::{Context, Result};
use rockpool_e2e::node::http_get;
use rockpool_e2e::{Node, wait_until};
use serde_json::json;
use std::process::Output;

pub(super) fn run(env: &TestEnv) -> Result<()> {
    let node = &env.node;
    sql::populate_database(node)?;
    sql::record_query_results(node)?;
    record_exit_statuses(env)?;
    record_administration(env)?;

    // Starts a second node, because some metrics and JSON keys exist only with a follower.
    let mut second = Node::new(&env.root.join("second"))?;
    second.start(Some((&node.grpc, &node.token()?)))?;
    second.wait_ready()?;
    let status = wait_until("a follower", DEADLINE, || {
        node.status().ok().filter(|status| status["members"][1]["role"] == "follower")
    })?;
    env.record_json("rockpool-node status", &status);
    record_metrics(env)?;
    exercise_http_routes(env)?;
    record_exit_status(env, "remove a member", &node.run(&["remove", "n2"])?)
}

fn record_exit_status(env: &TestEnv, case: &str, output: &Output) -> Result<()> {
    let status = output.status.code().with_context(|| format!("{case}: ended by a signal"))?;
    env.record_item(Kind::ExitStatuses, format!("rockpool-node {case}: {status}"));
    Ok(())
}

fn record_exit_statuses(env: &TestEnv) -> Result<()> {
    let node = &env.node;
    record_exit_status(env, "success", &node.run(&["token", "--ttl", "5min"])?)?;
    record_exit_status(env, "unknown flag", &node_command(&["status", "--no-such-flag"])?)?;
    record_exit_status(env, "bad setting", &node.run(&["start", "--pg-connections-max", "many"])?)?;
    record_exit_status(env, "folder in use", &Node::new(&node.data)?.start_command()?.output()?)?;
    record_exit_status(
        env,
        "folder cannot be created",
        &Node::new("/dev/null/data".as_ref())?.start_command()?.output()?,
    )?;
    let same_port = Node { grpc: node.grpc.clone(), ..Node::new(&env.root.join("same-port"))? };
    record_exit_status(env, "port in use", &same_port.start_command()?.output()?)?;
    record_exit_status(env, "remove an unknown member", &node.run(&["remove", "n9"])?)?;
    if accepts_command("rockpool-node backup")? {
        let backup = env.root.join("backup");
        let backup = path_as_utf8(&backup)?;
        record_exit_status(env, "backup", &node.run(&["backup", "--to", backup])?)?;
        record_exit_status(env, "backup verify", &node_command(&["backup", "verify", backup])?)?;
        record_exit_status(
            env,
            "backup verify of no backup",
            &node_command(&["backup", "verify", path_as_utf8(&env.root)?])?,
        )?;
        record_exit_status(env, "restore over a node", &node.run(&["restore", "--from", backup])?)?;
        record_exit_status(env, "upgrade --check", &node.run(&["upgrade", "--check"])?)?;
    }
    Ok(())
}

/// Records the JSON of the operator's commands. Only the pool that no device has open is suspended.
fn record_administration(env: &TestEnv) -> Result<()> {
    let steps: [(&str, &[&str]); 11] = [
        ("accounts list", &[]),
        ("accounts set-quota", &["ann", "--pools", "9"]),
        ("accounts show", &["ann"]),
        ("pools set-quota", &[SECOND_POOL, "--members", "9"]),
        ("pools suspend", &[SECOND_POOL, "--reason", "under review"]),
        ("pools list", &[]),
        ("pools show", &[SECOND_POOL]),
        ("pools resume", &[SECOND_POOL]),
        ("audit", &[]),
        ("ca status", &[]),
        ("backup status", &[]),
    ];
    for (command, arguments) in steps {
        let name = format!("rockpool-node {command}");
        if accepts_command(&name)? {
            let output = env.run_on_node(command, &[arguments, &["--json"]].concat())?;
            for value in serde_json::Deserializer::from_str(&output).into_iter() {
                env.record_json(&name, &value?);
            }
        }
    }
    Ok(())
}

/// Records each metric family's type, and each sample's name and label names.
fn record_metrics(env: &TestEnv) -> Result<()> {
    // The gauges are refreshed only at the console's sampling interval.
    let has_backups = accepts_command("rockpool-node backup")?;
    let page = wait_until("the metrics of the backup", 3 * DEADLINE, || {
        let (_, page) = http_get(&env.node.http, "/metrics").ok()?;
        (!has_backups || page.contains("\nrockpool_backup_last_size_bytes ")).then_some(page)
    })?;
    for line in page.lines() {
        if let Some(family) = line.strip_prefix("# TYPE ") {
            env.record_item(Kind::Metrics, family.to_owned());
        } else if line.starts_with("rockpool_") {
            let (name, rest) = line.split_at(line.find(['{', ' ']).context("a sample has a value")?);
            env.record_item(Kind::Metrics, format!("{name} sample"));
            // The text between the quoted values is `{label=` or `,label=`.
            for label in rest.split('"').step_by(2).filter_map(|part| part.strip_suffix('=')) {
                env.record_item(Kind::Metrics, format!("{name} label {}", &label[1..]));
            }
        }
    }
    Ok(())
}

fn exercise_http_routes(env: &TestEnv) -> Result<()> {
    let node = &env.node;
    let mut client = Client { env, name: "node", address: &node.http, headers: String::new() };
    for route in ["GET /health", "GET /ready", "GET /metrics", "GET /"] {
        client.request(route, "")?;
    }
    let login = client.request("POST /api/login", &json!({ "role": "admin", "password": PASSWORD }).to_string())?;
    // A release without the console has no listener for browsers either.
    if login.is_null() {
        return Ok(());
    }
    client.headers = format!("Authorization: Bearer {}\r\n", string_field(&login, "ticket")?);
    for route in ["GET /api/overview", "GET /api/statements", "POST /api/tokens"] {
        client.request(route, "")?;
    }
    client.request("GET /api/tables", "")?;
    for (kind, subject) in [("accounts", "ann"), ("pools", SECOND_POOL)] {
        let list = format!("/api/administration/{kind}");
        let path = format!("{list}/{subject}");
        client.request(&format!("GET {list}"), "")?;
        client.request_at(&format!("GET {list}/{{subject}}"), &path, "")?;
        client.request_at(&format!("POST {list}/{{subject}}"), &path, r#"{"action":"resume"}"#)?;
    }
    client.request_at("GET /api/history", "/api/history?seconds=60", "")?;
    client.request_at("DELETE /api/members/{node} of an unknown node", "/api/members/9", "")?;
    sql::with_sql_client(node, async |session| {
        let pid: i32 = session.query_one("SELECT pg_backend_pid()", &[]).await?.try_get(0)?;
        client.request("GET /api/sessions", "")?;
        client.request_at("DELETE /api/sessions/{pid}", &format!("/api/sessions/{pid}"), "")
    })?;
    client.request("DELETE /api/login", "")?;
    Client { env, name: "web", address: &node.web, headers: String::new() }.request("GET /", "").map(drop)
}
