//! End-to-end tests of a node's settings, `status` and `doctor`, and of slow DNS.

use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result};
use rockpool_e2e::node::http_get;
use rockpool_e2e::process::{binary, free_port};
use rockpool_e2e::sql::{connect, run_transaction};
use rockpool_e2e::{Cluster, Device, Node, Process, preload, wait_until};
use serde_json::Value;

fn start(node: &mut Node, command: Command) -> Result<()> {
    node.process = Some(Process::start("node", command, &node.log, false)?);
    node.wait_ready()
}

fn start_with(node: &mut Node, flags: &[&str]) -> Result<()> {
    let mut command = node.start_command()?;
    command.args(flags);
    start(node, command)
}

/// Returns the exit status of `doctor`, and its findings as lines of `level check detail`.
fn run_doctor(node: &Node, environment: &preload::Environment) -> Result<(Option<i32>, String)> {
    let mut command = Command::new(binary("rockpool-node")?);
    let output = command.args(["doctor", "--json", "--data"]).arg(&node.data).envs(environment.clone()).output()?;
    let report: Value = serde_json::from_slice(&output.stdout).context(format!("{output:?}"))?;
    let line =
        |it: &Value| ["level", "check", "detail"].map(|key| it[key].as_str().unwrap_or_default()).join(" ") + "\n";
    Ok((output.status.code(), report["findings"].as_array().context("findings")?.iter().map(line).collect()))
}

#[test]
fn restart_without_flags_keeps_sign_ups_closed_and_the_latest_address() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let mut node = Node::new(&folder.path().join("node"))?;
    start_with(&mut node, &["--sign-ups", "closed"])?;
    node.kill9()?;
    node.grpc = format!("127.0.0.1:{}", free_port()?);
    start_with(&mut node, &[])?;
    node.kill9()?;

    let mut bare = Command::new(binary("rockpool-node")?);
    bare.arg("start").arg("--data").arg(&node.data);
    start(&mut node, bare)?;
    let address = String::from_utf8(node.run(&["address"])?.stdout)?;
    assert!(address.contains(&node.grpc), "{address}");
    let ann = Device::new(folder.path(), "ann", address.trim())?;
    let refusal = ann.sign_up("ann", "Ann", "correct horse battery").expect_err("sign-ups are closed").to_string();
    assert!(refusal.contains("sign-up") || refusal.contains("account"), "{refusal}");
    assert!(std::fs::read_to_string(&node.log)?.contains("--sign-ups closed"));

    node.kill9()?;
    start_with(&mut node, &["--forget", "sign-ups"])?;
    ann.sign_up("ann", "Ann", "correct horse battery").map(drop)
}

#[test]
fn doctor_names_a_dead_proxy_and_vouches_for_no_stopped_relay() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let (mut node, url) = (Node::new(&folder.path().join("node"))?, format!("https://127.0.0.1:{}", free_port()?));
    start_with(&mut node, &["--web-url", &url, "--relay", "on", "--stun", "off"])?;
    let (_, findings) = run_doctor(&node, &Vec::new())?;
    assert!(findings.contains(&format!("warning address {url}")) && findings.contains("ok turn"), "{findings}");
    node.kill9()?;
    let (_, findings) = run_doctor(&node, &Vec::new())?;
    assert!(!findings.contains("ok turn"), "{findings}");
    Ok(())
}

#[test]
fn node_whose_folder_is_moved_ends_and_starts_on_the_moved_one() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let (mut node, moved) = (Node::new(&folder.path().join("node"))?, folder.path().join("moved"));
    start_with(&mut node, &[])?;
    assert!(node.run(&["policy", "push_contact=ann@example.org"])?.status.success());
    std::fs::rename(&node.data, &moved)?;
    assert!(!node.process.take().unwrap().wait(Duration::from_secs(30))?.success());
    assert!(std::fs::read_to_string(&node.log)?.contains("was moved"));
    node.data = moved;
    start_with(&mut node, &[])?;
    assert!(String::from_utf8(node.run(&["policy"])?.stdout)?.contains("ann@example.org"));
    Ok(())
}

#[test]
fn status_and_doctor_fail_without_a_majority() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let mut cluster = Cluster::start(folder.path(), 2)?;
    let config = folder.path().join("node.toml");
    std::fs::write(&config, format!("data = {:?}", cluster.nodes[0].data))?;
    let program = binary("rockpool-node")?;
    let status = || Command::new(&program).args(["status", "--config"]).arg(&config).output().ok()?.status.code();
    wait_until("a leader", Duration::from_secs(15), || status().filter(|code| *code == 0))?;

    cluster.nodes[1].kill9()?;
    wait_until("status 4", Duration::from_secs(15), || status().filter(|code| *code == 4))?;
    let (code, findings) = run_doctor(&cluster.nodes[0], &Vec::new())?;
    assert!(code == Some(1) && findings.contains("problem members n2 at"), "{findings}");
    Ok(())
}

#[test]
fn doctor_checks_the_settings_of_the_last_start() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let mut node = Node::new(&folder.path().join("node"))?;
    let (stun, dead) = (format!("127.0.0.1:{}", free_port()?), format!("stun:127.0.0.1:{}", free_port()?));
    start_with(&mut node, &["--stun", &stun, "--ice-servers", &dead])?;
    let (code, findings) = run_doctor(&node, &preload::slow_syncs(folder.path(), Duration::from_millis(300))?)?;
    let expected = [
        "ok clock n1 agrees",
        "ok certificates the node's certificate names 127.0.0.1",
        &format!("ok stun stun:{stun} sees this host as 127.0.0.1"),
        &format!("problem stun {dead}"),
        "problem disk a sync takes",
        "warning turn no TURN server",
    ];
    assert!(code == Some(1) && expected.iter().all(|line| findings.contains(line)), "{findings}");
    Ok(())
}

#[test]
fn nodes_and_devices_connect_although_every_lookup_takes_five_seconds() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let slow_dns = preload::slow_dns(folder.path(), 5)?;
    let mut nodes = [Node::new(&folder.path().join("n1"))?, Node::new(&folder.path().join("n2"))?];
    let launch = |node: &mut Node, flags: &[&str]| -> Result<()> {
        let mut command = node.start_command()?;
        command.args(["--advertise", "node.test"]).args(flags).envs(slow_dns.clone());
        node.process = Some(Process::start("node", command, &node.log, false)?);
        Ok(())
    };
    launch(&mut nodes[0], &[])?;
    nodes[0].wait_ready()?;
    let first = nodes[0].data.to_string_lossy().into_owned();
    launch(&mut nodes[1], &["--join-folder", &first])?;
    nodes[1].wait_ready()?;

    // Restarted nodes know no addresses.
    for node in &mut nodes {
        node.kill9()?;
        launch(node, &[])?;
    }
    nodes.iter_mut().try_for_each(Node::wait_ready)?;
    let ann = Device::unconfigured(folder.path(), "ann");
    let output = ann.command(&["server", "add", &nodes[0].address()?])?.envs(slow_dns.clone()).output()?;
    assert!(output.status.success(), "{output:?}");
    assert!(std::fs::read_to_string(&nodes[1].log)?.contains("the DNS lookup of node.test"));
    let (_, findings) = run_doctor(&nodes[0], &slow_dns)?;
    assert!(findings.contains("warning dns node.test resolves in") && findings.contains("2 of 2 answer"), "{findings}");
    Ok(())
}

#[test]
fn root_is_recovered_from_every_lockout_and_all_nodes_learn_its_password() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let cluster = Cluster::start(folder.path(), 2)?;
    let [first, second] = &cluster.nodes[..] else { unreachable!() };
    let administer = |node| run_transaction(node, "CREATE ROLE spare SUPERUSER; DROP ROLE spare");
    run_transaction(first, "CREATE ROLE deputy SUPERUSER LOGIN PASSWORD 'forgotten'; CREATE TABLE kept (id int)")?;
    let key = format!("{}=", "A".repeat(43));
    for lockout in [
        "NOLOGIN",
        "NOSUPERUSER CONNECTION LIMIT 0",
        "PASSWORD NULL",
        "VALID UNTIL '2000-01-01'",
        &format!("PASSWORD 'SCRAM-SHA-256$4096:c2FsdA==${key}:{key}'"),
        "SET default_transaction_read_only = on",
    ] {
        // The statement may end its own session.
        let altered = run_transaction(first, &format!("ALTER ROLE root {lockout}"));
        assert!(administer(first).is_err(), "{lockout}: {altered:?}");
        let output = first.run(&["recover-root"])?;
        assert!(output.status.success(), "{lockout}: {output:?}");
        administer(first).context(lockout.to_owned())?;
    }
    let password = std::fs::read(first.pgpass())?;
    wait_until("the password", Duration::from_secs(30), || {
        std::fs::read(second.pgpass()).ok().filter(|it| *it == password)
    })?;
    run_transaction(second, "TABLE kept; SELECT 1 / count(*) FROM system.audit_log WHERE action = 'root.recover'")
}

#[tokio::test]
async fn root_is_recovered_while_a_session_of_any_node_locks_the_roles() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let cluster = Cluster::start(folder.path(), 2)?;
    let [first, second] = &cluster.nodes[..] else { unreachable!() };
    for (node, lock) in [(second, "SELECT FROM system.roles FOR UPDATE"), (first, "LOCK system.roles")] {
        let holder = connect(node).await?;
        holder.batch_execute(&format!("BEGIN; {lock}")).await?;
        let output = first.run(&["recover-root"])?;
        assert!(output.status.success(), "{lock}: {output:?}");
        assert!(holder.batch_execute("COMMIT").await.is_err());
    }
    Ok(())
}

#[test]
fn a_prepared_transaction_shows_in_doctor_and_metrics() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let cluster = Cluster::start(folder.path(), 1)?;
    let node = &cluster.nodes[0];
    run_transaction(node, "CREATE TABLE notes (id int)")?;
    run_transaction(node, "BEGIN; INSERT INTO notes VALUES (1); PREPARE TRANSACTION 'one'")?;
    assert!(run_doctor(node, &Vec::new())?.1.contains("transactions a prepared transaction has waited"));
    wait_until("the metric", Duration::from_secs(15), || {
        http_get(&node.http, "/metrics").ok()?.1.contains("\nrockpool_sql_prepared_transactions 1").then_some(())
    })
}

#[test]
fn nodectl_passes_on_every_command_but_start() -> Result<()> {
    let folder = tempfile::tempdir()?;
    // The script runs among mocks, so it changes nothing on this host.
    let script = include_str!("../../../../scripts/packaging/files/rockpool-nodectl");
    for (name, body) in [
        ("nodectl", script),
        ("rockpool-node", "echo \"$@\""),
        ("setpriv", "echo \"$@\""),
        ("id", "echo 0"),
        ("getent", ""),
        ("install", ""),
    ] {
        std::fs::write(folder.path().join(name), format!("#!/bin/sh\n{body}\n"))?;
        std::fs::set_permissions(folder.path().join(name), std::os::unix::fs::PermissionsExt::from_mode(0o700))?;
    }
    let help = String::from_utf8(Command::new(binary("rockpool-node")?).arg("-h").output()?.stdout)?;
    let listed = help.lines().skip_while(|line| *line != "Commands:").skip(1).take_while(|line| !line.is_empty());
    let names: Vec<_> = listed.filter_map(|line| line.strip_prefix("  ")?.split(' ').next()).collect();
    assert!(names.contains(&"mark-restored"), "{help}");
    for name in names.into_iter().filter(|name| !["", "help"].contains(name)) {
        let mut command = Command::new("/bin/sh");
        command.arg(folder.path().join("nodectl")).args([name, "--flag"]);
        let output = command.env("PATH", format!("{}:/usr/bin:/bin", folder.path().display())).output()?;
        assert_eq!(output.stdout.ends_with(format!("{name} --flag\n").as_bytes()), name != "start", "{output:?}");
    }
    Ok(())
}
