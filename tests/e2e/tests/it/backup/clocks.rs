//! Wrong clocks: they delete nothing, and a time means the right commits or is refused.

use super::query_text;
use super::scheduled::{execute, full_backups, restart, start_scheduled, wait_for_metric};
use super::support::{DEADLINE, expect, run, start_node, stop_node, wait_for_status};
use anyhow::Result;
use rockpool_e2e::node::http_get;
use rockpool_e2e::{Cluster, Device, Node, Process, preload, sql, wait_until};
use std::path::Path;
use std::process::Command;

const NOTES: &str = "SELECT string_agg(note, ' ' ORDER BY note) FROM notes";

fn start_ahead(root: &Path, node: &mut Node, days: i32) -> Result<()> {
    start_shifted(root, node, days * 86_400)
}

/// Creating the file `corrected` sets the clock right.
fn shift(root: &Path, mut command: Command, seconds: i32) -> Result<Command> {
    command.env("LD_PRELOAD", preload::build(root, "clock", include_str!("shifted_clock.c"))?);
    command.env("CLOCK_AHEAD_SECONDS", seconds.to_string()).env("CLOCK_CORRECTED", root.join("corrected"));
    Ok(command)
}

fn start_shifted(root: &Path, node: &mut Node, seconds: i32) -> Result<()> {
    node.process = Some(Process::start("node", shift(root, node.start_command()?, seconds)?, &node.log, false)?);
    Ok(())
}

/// Returns the true time, in a millisecond that has no commit of the test.
async fn true_time(node: &Node) -> Result<String> {
    let client = sql::connect(node).await?;
    let ms = std::time::UNIX_EPOCH.elapsed()?.as_millis() + 5;
    client.batch_execute("SELECT pg_sleep(0.01)").await?;
    Ok(query_text(&client, &format!("to_timestamp({ms} / 1000.0)")).await?.replace(' ', "T"))
}

fn wait_for_increments(node: &Node) -> Result<serde_json::Value> {
    let mut last = serde_json::Value::Null;
    for _ in 0..3 {
        last = wait_for_status(node, "a backup", |it| it["restorable_timestamp"] != last["restorable_timestamp"])?;
    }
    Ok(last)
}

#[tokio::test]
async fn after_a_start_in_the_future_times_are_right_or_refused_and_no_backup_has_expired() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let (root, (mut node, cluster)) = (folder.path(), start_scheduled(folder.path(), "--full-every 2s --keep 1h")?);
    execute(&node, "CREATE TABLE notes (note text); INSERT INTO notes VALUES ('a')").await?;
    let before = true_time(&node).await?;
    let fulls = wait_until("full backups", DEADLINE, || full_backups(&cluster).ok().filter(|it| it.len() > 1))?;
    stop_node(&mut node)?;

    start_ahead(root, &mut node, 400)?;
    node.wait_ready()?;
    execute(&node, "INSERT INTO notes VALUES ('b')").await?;
    let during = true_time(&node).await?;
    wait_for_increments(&node)?;
    let doctor = run(root, "doctor --data node")?.1;
    stop_node(&mut node)?;

    restart(&mut node)?;
    execute(&node, "INSERT INTO notes VALUES ('c')").await?;
    let after = true_time(&node).await?;
    execute(&node, "INSERT INTO notes VALUES ('d')").await?;
    let (status, client) = (wait_for_increments(&node)?, sql::connect(&node).await?);
    assert!(fulls.iter().all(|full| full.exists()), "backups have expired");
    assert!(doctor.contains("ahead of the last time that it trusted"), "{doctor}");
    let until = status["restorable_until"].as_str().unwrap_or_default();
    assert_eq!(query_text(&client, &format!("timestamptz '{until}' BETWEEN '{after}' AND now()")).await?, "true");
    for (name, time, notes) in [("before", &before, "a"), ("after", &after, "a b c")] {
        expect(root, &format!("restore --from to --data {name} --at {time}"), 0, "new cluster")?;
        let restored = start_node(&root.join(name))?;
        assert_eq!(query_text(&sql::connect(&restored).await?, NOTES).await?, notes);
        let past = client.query_one(&format!("{NOTES} AS OF SYSTEM TIME '{time}'"), &[]).await?;
        assert_eq!(past.get::<_, &str>(0), notes);
    }
    let changes = expect(root, &format!("changes --data node --until-now --after {after}"), 0, r#""note":"d""#)?;
    assert_eq!(changes.matches("insert").count(), 1, "{changes}");
    expect(root, &format!("restore --from to --data during --at {during}"), 3, "clock was wrong")?;
    expect(root, &format!("changes --data node --until-now --after {during}"), 3, "clock was wrong")?;
    Ok(())
}

#[tokio::test]
async fn a_restored_node_doubts_a_clock_that_is_far_from_its_backup() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let (root, (mut node, _)) = (folder.path(), start_scheduled(folder.path(), "--full-every 1h")?);
    wait_for_increments(&node)?;
    stop_node(&mut node)?;
    for (name, days, is_doubted) in [("now", 0, false), ("ahead", 40, true), ("doubted", 40, true)] {
        if name == "doubted" {
            start_ahead(root, &mut node, days)?;
            node.wait_ready()?;
            wait_for_increments(&node)?;
            stop_node(&mut node)?;
        }
        expect(root, &format!("restore --from to --data {name}"), 0, "new cluster")?;
        let mut restored = Node::new(&root.join(name))?;
        start_ahead(root, &mut restored, days)?;
        restored.wait_ready()?;
        let doctor = run(root, &format!("doctor --data {name}"))?.1;
        assert_eq!(doctor.contains("ahead of the last time that it trusted"), is_doubted, "{doctor}");
        if name == "doubted" {
            execute(&restored, "CREATE TABLE notes ()").await?;
            expect(root, "backup --data doubted --to second", 0, "")?;
        }
    }
    expect(root, "restore --from second --data twice", 0, "new cluster")?;
    let mut restored = Node::new(&root.join("twice"))?;
    start_ahead(root, &mut restored, 40)?;
    restored.wait_ready()?;
    wait_for_metric(&restored, "clock_doubted", |doubted| doubted == 1.0)?;
    Ok(())
}

#[tokio::test]
async fn a_follower_in_the_future_uses_the_majoritys_time_and_is_not_ready() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let (root, mut cluster) = (folder.path(), Cluster::start(folder.path(), 3)?);
    let node = &mut cluster.nodes[2];
    stop_node(node)?;
    start_ahead(root, node, 40)?;
    let is_judged = |(status, why): &(u16, String)| *status == 200 || why.contains("clock");
    let (status, why) = wait_until("a verdict", DEADLINE, || http_get(&node.http, "/ready").ok().filter(is_judged))?;
    assert!(status == 503 && why.contains("ahead of the majority's"), "{why}");
    let is_near = format!("now() < timestamptz '{}' + interval '1 hour'", true_time(node).await?);
    assert_eq!(query_text(&sql::connect(node).await?, &is_near).await?, "true");
    wait_for_metric(node, "clock_doubted", |doubted| doubted == 1.0)?;
    expect(root, "doctor --data node1", 1, "n3: the node's clock is")?;
    expect(root, "confirm-clock --data node3", 3, "Correct the clock")?;
    Ok(())
}

#[tokio::test]
async fn a_wrong_clock_that_is_believed_costs_no_backup_and_makes_no_time_wrong() -> Result<()> {
    for (days, code, text) in [(30, 0, "new cluster"), (-1, 3, "clock was wrong")] {
        let folder = tempfile::tempdir()?;
        let (root, (mut node, cluster)) = (folder.path(), start_scheduled(folder.path(), "--full-every 2s --keep 1h")?);
        let before = true_time(&node).await?;
        let fulls = wait_until("full backups", DEADLINE, || full_backups(&cluster).ok().filter(|it| it.len() > 1))?;
        for days in [days, 0] {
            stop_node(&mut node)?;
            // Without a past, it believes its clock, as the members of a majority do.
            std::fs::remove_file(node.data.join("clock.json"))?;
            start_ahead(root, &mut node, days)?;
            node.wait_ready()?;
            wait_for_increments(&node)?;
        }
        assert!(fulls.iter().all(|full| full.exists()), "backups have expired");
        expect(root, &format!("restore --from to --data before --at {before}"), code, text)?;
    }
    Ok(())
}

#[tokio::test]
async fn a_small_step_of_a_running_clock_makes_no_time_wrong_and_no_backup_overdue() -> Result<()> {
    for seconds in [-50, 3] {
        let folder = tempfile::tempdir()?;
        let (root, mut node) = (folder.path(), Node::new(&folder.path().join("node"))?);
        start_shifted(root, &mut node, seconds)?;
        node.wait_ready()?;
        let schedule = format!("backup schedule --data node --to {}/to --unencrypted --every 1s", root.display());
        expect(root, &schedule, 0, "are scheduled")?;
        execute(&node, "CREATE TABLE notes (note text)").await?;
        std::fs::write(root.join("corrected"), "")?;

        wait_for_increments(&node)?;
        execute(&node, "INSERT INTO notes VALUES ('a')").await?;
        let time = true_time(&node).await?;
        execute(&node, "INSERT INTO notes VALUES ('b')").await?;
        wait_for_increments(&node)?;
        let past = execute(&node, &format!("{NOTES} AS OF SYSTEM TIME '{time}'")).await;
        assert!(format!("{past:?}").contains("clock was wrong"), "{seconds}: {past:?}");
        expect(root, &format!("restore --from to --data copy --at {time}"), 3, "clock was wrong")?;
        expect(root, "backup status --data node", 0, "restorable")?;
    }
    Ok(())
}

#[tokio::test]
async fn times_are_refused_while_two_members_differ_by_seconds() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let (root, mut cluster) = (folder.path(), Cluster::start(folder.path(), 3)?);
    execute(&cluster.nodes[0], "CREATE TABLE notes (note text); INSERT INTO notes VALUES ('a')").await?;
    let before = true_time(&cluster.nodes[0]).await?;
    execute(&cluster.nodes[0], "INSERT INTO notes VALUES ('b')").await?;
    cluster.nodes.iter_mut().try_for_each(Node::kill9)?;
    start_shifted(root, &mut cluster.nodes[0], -20)?;
    let node = &mut cluster.nodes[1];
    restart(node)?;
    let during = true_time(node).await?;
    let changes = |time: &str| format!("changes --data node2 --until-now --after {time}");
    wait_until("a refusal", DEADLINE, || expect(root, &changes(&during), 3, "clock was wrong").ok())?;
    expect(root, &changes(&before), 0, r#""note":"b""#).map(drop)
}

#[test]
fn an_operator_confirms_a_long_downtime() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let (root, mut node) = (folder.path(), start_node(&folder.path().join("node"))?);
    stop_node(&mut node)?;
    start_ahead(root, &mut node, 3)?;
    node.wait_ready()?;
    assert!(run(root, "doctor --data node")?.1.contains("confirm-clock"));
    assert!(std::fs::read_to_string(&node.log)?.contains("deletes nothing by that clock"));
    expect(root, "confirm-clock --data node", 0, "trusts its clock")?;
    assert!(!run(root, "doctor --data node")?.1.contains("confirm-clock"));
    node.kill9()?;
    start_ahead(root, &mut node, 3)?;
    node.wait_ready()?;
    assert!(!run(root, "doctor --data node")?.1.contains("confirm-clock"));
    Ok(())
}

#[test]
fn a_wrong_clock_that_node_and_device_share_costs_no_message() -> Result<()> {
    for days in [-10, 10] {
        let folder = tempfile::tempdir()?;
        let (root, mut node) = (folder.path(), Node::new(&folder.path().join("node"))?);
        restart(&mut node)?;
        let ann = found_pool(root, &node)?;
        ann.must(&["pool", "keep", "reef", "2d", "--yes"])?;
        for (days, text) in [(0, "before"), (days, "during"), (days, "again"), (0, "after")] {
            stop_node(&mut node)?;
            let open = shift(root, ann.command(&["open", "reef"])?, days * 86_400)?;
            start_ahead(root, &mut node, days)?;
            node.wait_ready()?;
            let mut open = Process::start("ann", open, &root.join("open.log"), false)?;
            wait_until("the cluster", DEADLINE, || {
                ann.must(&["status"]).ok().filter(|it| it["cluster_connected"] == true)
            })?;
            ann.must(&["say", text])?;
            ann.must(&["close"])?;
            open.wait(DEADLINE)?;
        }
        let _open = ann.open("reef")?;
        let history = ann.run(&["history"])?.stdout;
        for text in ["before", "during", "again", "after"] {
            assert!(history.contains(&format!(r#""text":"{text}""#)), "{text}, {days} days: {history}");
        }
    }
    Ok(())
}

/// Returns a pool's owner, with a second member who is away.
fn found_pool(root: &Path, node: &Node) -> Result<Device> {
    let [ann, bob] = [Device::new(root, "ann", &node.address()?)?, Device::new(root, "bob", &node.address()?)?];
    for device in [&ann, &bob] {
        device.sign_up(&device.name, &device.name, "correct horse battery")?;
    }
    ann.must(&["pool", "create", "reef", "--mailbox", "off"])?;
    bob.must_with(
        &["pool", "join", "-"],
        ann.must(&["pool", "invite", "reef"])?["invite"].as_str().unwrap_or_default(),
    )?;
    Ok(ann)
}

#[test]
fn a_slow_node_backdates_nothing_and_an_undelivered_message_expires_with_a_warning() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let (root, mut node) = (folder.path(), Node::new(&folder.path().join("node"))?);
    start_ahead(root, &mut node, -10)?;
    node.wait_ready()?;
    let ann = found_pool(root, &node)?;
    ann.must(&["pool", "keep", "reef", "2d", "--yes"])?;
    let (mut open, before_ms) = (ann.open("reef")?, std::time::UNIX_EPOCH.elapsed()?.as_millis() as u64);
    ann.must(&["say", "hello"])?;
    assert!(open.wait_message("hello")?["at_ms"].as_u64() >= Some(before_ms));
    ann.must(&["close"])?;
    open.process.wait(DEADLINE)?;

    stop_node(&mut node)?;
    let command = shift(root, ann.command(&["open", "reef"])?, 3 * 86_400)?;
    start_ahead(root, &mut node, 3)?;
    node.wait_ready()?;
    expect(root, "confirm-clock --data node", 0, "")?;
    let mut open = Process::start("ann", command, &root.join("open.log"), true)?;
    assert!(open.take_lines(DEADLINE)?.map_while(Result::ok).any(|line| line.contains("1 of your messages expired")));
    Ok(())
}

#[test]
fn a_restore_under_a_fast_clock_waits_a_day_at_most_and_only_for_absent_devices() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let (root, mut node) = (folder.path(), Node::new(&folder.path().join("node"))?);
    restart(&mut node)?;
    let ann = found_pool(root, &node)?;
    expect(root, "backup --data node --to backup", 0, "")?;
    stop_node(&mut node)?;
    std::fs::remove_dir_all(root.join("node"))?;
    let mut restore = shift(root, Command::new(rockpool_e2e::process::binary("rockpool-node")?), 10 * 86_400)?;
    assert!(
        restore.current_dir(root).args(["restore", "--from", "backup", "--data", "node"]).output()?.status.success()
    );
    for days in [10, 0] {
        start_ahead(root, &mut node, days)?;
        node.wait_ready()?;
        let refusal = ann.run(&["pool", "invite", "reef"])?.stdout;
        assert!(refusal.contains("or in 24 h"), "{refusal}");
        stop_node(&mut node)?;
    }
    restart(&mut node)?;
    Device::unconfigured(root, "bob").must(&["pool", "ls"])?;
    ann.must(&["pool", "invite", "reef"]).map(drop)
}
