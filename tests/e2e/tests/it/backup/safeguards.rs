//! Backups end up to date, and their status tells the truth.

use super::query_text;
use super::scheduled::{execute, full_backups, restart, start_scheduled, wait_for_metric};
use super::support::{DEADLINE, expect, list, run, start_node, stop_node, wait_for_status};
use anyhow::Result;
use rockpool_e2e::{Cluster, Node, Process, sql, wait_until};
use std::fs;
use std::path::{Path, PathBuf};

/// Schedules hourly backups of `root/node`, and returns their folder once the first increment is there.
fn schedule_hourly(root: &Path, node: &Node, name: &str) -> Result<PathBuf> {
    let to = root.join(name);
    expect(root, &format!("backup schedule --data node --to {} --unencrypted --every 1h", to.display()), 0, "")?;
    wait_for_status(node, "a backup", |status| status["restorable_until"].is_string())?;
    let cluster = list(&to)?.remove(0);
    wait_for_files(&cluster, 1).map(|()| cluster)
}

fn wait_for_files(cluster: &Path, count: usize) -> Result<()> {
    let is_whole = |files: &Vec<PathBuf>| files.iter().filter(|file| file.extension().is_none()).count() == count;
    wait_until("an increment", DEADLINE, || list(&cluster.join("log")).ok().filter(is_whole)).map(drop)
}

#[tokio::test]
async fn the_last_commits_are_backed_up_when_the_node_or_the_schedule_stops() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let (root, mut node) = (folder.path(), start_node(&folder.path().join("node"))?);
    let restored_rows = async |name: &str| {
        expect(root, &format!("restore --from {name} --data from-{name}"), 0, "new cluster")?;
        let restored = start_node(&root.join(format!("from-{name}")))?;
        query_text(&sql::connect(&restored).await?, "SELECT count(*) FROM notes").await
    };
    schedule_hourly(root, &node, "stopped")?;
    execute(&node, "CREATE TABLE notes AS SELECT 1 AS id").await?;
    stop_node(&mut node)?;
    assert_eq!(restored_rows("stopped").await?, "1");

    restart(&mut node)?;
    let cluster = schedule_hourly(root, &node, "off")?;
    execute(&node, "INSERT INTO notes VALUES (2)").await?;
    expect(root, "backup schedule --data node --off", 0, "")?;
    wait_for_files(&cluster, 2)?;
    assert_eq!(restored_rows("off").await?, "2");
    Ok(())
}

#[test]
fn status_and_doctor_notice_absent_and_lost_backups_at_once() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let (root, node) = (folder.path(), start_node(&folder.path().join("node"))?);
    let without = run(root, "doctor --data node")?.1;
    let cluster = schedule_hourly(root, &node, "to")?;
    expect(root, "backup status --data node", 0, "0 h 0 min ago")?;
    fs::remove_file(full_backups(&cluster)?[0].join("data-000001"))?;
    let status = expect(root, "backup status --data node", 4, "data-000001 is missing")?;
    assert!(!status.contains("no full backup has finished"), "{status}");
    expect(root, "doctor --data node", 1, "does not find the latest backups")?;
    assert!(without.contains("no backups are scheduled"), "{without}");
    Ok(())
}

#[tokio::test]
async fn an_unreadable_row_is_not_taken_for_a_missing_one() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let (root, node) = (folder.path(), start_node(&folder.path().join("node"))?);
    for (row, command) in [
        ("certificate_authorities_1", "ca status"),
        ("timeline_1", "changes --after -1ms --until-now"),
        ("backup_schedule_1", "backup status"),
    ] {
        expect(root, &format!("{command} --data node"), 0, "")?;
        execute(&node, &format!("INSERT INTO system.cluster VALUES ('{row}', '{{')")).await?;
        assert_ne!(run(root, &format!("{command} --data node"))?.0, Some(0), "{command}");
        expect(root, "doctor --data node", 1, &format!("the row {row} of system.cluster can't be read"))?;
    }
    wait_for_metric(&node, "backup_schedule_failing", |failing| failing == 1.0)
}

#[test]
fn a_destination_that_has_lost_all_backups_is_reported_until_it_is_set_again() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let (root, (node, _)) = (folder.path(), start_scheduled(folder.path(), "--full-every 1h")?);
    fs::rename(root.join("to"), root.join("unmounted"))?;
    wait_for_status(&node, "the cause", |it| it["errors"].to_string().contains("without the earlier backups"))?;
    wait_for_metric(&node, "backup_schedule_failing", |failing| failing == 1.0)?;
    expect(root, &format!("backup schedule --data node --unencrypted --to {}", root.join("to").display()), 0, "")?;
    wait_for_metric(&node, "backup_schedule_failing", |failing| failing == 0.0)
}

/// An increment that is being written while the disk is unmounted leaves such a folder.
#[test]
fn a_destination_with_increments_alone_is_reported_and_gets_a_full_backup() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let (root, (node, cluster)) = (folder.path(), start_scheduled(folder.path(), "--full-every 1h")?);
    fs::rename(&full_backups(&cluster)?[0], root.join("unmounted"))?;
    wait_for_status(&node, "the cause", |it| it["errors"].to_string().contains("without the earlier backups"))?;
    wait_until("a new full backup", DEADLINE, || full_backups(&cluster).ok()?.pop()).map(drop)
}

#[test]
fn a_folder_that_the_nodes_do_not_share_is_refused_or_reported() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let (root, mut cluster) = (folder.path(), Cluster::start(folder.path(), 2)?);
    // The destination is a path that depends on each node's working directory.
    for node in &mut cluster.nodes {
        let (own, mut command) = (node.data.with_extension("disk"), node.start_command()?);
        fs::create_dir(&own)?;
        command.current_dir(own);
        node.kill9()?;
        node.process = Some(Process::start("node", command, &node.log, false)?);
    }
    cluster.nodes.iter_mut().try_for_each(Node::wait_ready)?;
    let schedule = "backup schedule --data node1 --unencrypted --to /proc/self/cwd/backups";
    expect(root, schedule, 3, "n2 does not see what n1 writes")?;
    assert!(list(&root.join("node1.disk/backups"))?.is_empty());

    let mount = root.join("node2.disk/backups");
    let _ = fs::remove_dir(&mount);
    std::os::unix::fs::symlink(root.join("node1.disk/backups"), &mount)?;
    expect(root, &format!("{schedule} --every 1s --full-every 2s --keep 1h"), 0, "")?;
    wait_for_metric(&cluster.nodes[0], "backup_schedule_failing", |failing| failing == 0.0)?;
    fs::remove_file(&mount)?;
    fs::create_dir(&mount)?;
    for node in &cluster.nodes {
        wait_for_metric(node, "backup_schedule_failing", |failing| failing == 1.0)?;
    }
    Ok(())
}

#[test]
fn a_temporary_folder_that_only_the_node_sees_is_refused() -> Result<()> {
    let folder = tempfile::tempdir_in("/tmp")?;
    let (root, mut node) = (folder.path(), Node::new(&folder.path().join("node"))?);
    // Like a private /tmp, this link leads each process to a folder of its own.
    std::os::unix::fs::symlink("/proc/self/cwd", root.join("private"))?;
    fs::create_dir(root.join("service"))?;
    let mut command = node.start_command()?;
    command.current_dir(root.join("service"));
    node.process = Some(Process::start("node", command, &node.log, false)?);
    node.wait_ready()?;
    let schedule = format!("backup schedule --data node --unencrypted --to {}/private/backups", root.display());
    expect(root, &schedule, 3, "this command does not see").map(drop)
}
