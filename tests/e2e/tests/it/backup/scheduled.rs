//! Scheduled backups when things go wrong: lost and damaged files, a failing destination, a rollback; and retention.

use super::query_text;
use super::support::{
    DEADLINE, copy_folder, count_spans, expect, field, flip_bit, list, start_node, stop_node, wait_for_status,
    wait_until_backed_up,
};
use anyhow::{Context, Result};
use rockpool_e2e::node::http_get;
use rockpool_e2e::{Node, sql, wait_until};
use std::fs;
use std::path::{Path, PathBuf};

/// Starts a node in `root/node` that backs up to `root/to` every second. Also returns its cluster's folder there.
pub(super) fn start_scheduled(root: &Path, flags: &str) -> Result<(Node, PathBuf)> {
    let (node, to) = (start_node(&root.join("node"))?, root.join("to"));
    let schedule = format!("backup schedule --data node --to {} --unencrypted --every 1s {flags}", to.display());
    expect(root, &schedule, 0, "are scheduled")?;
    wait_until_backed_up(&node)?;
    Ok((node, list(&to)?.remove(0)))
}

pub(super) fn full_backups(cluster: &Path) -> Result<Vec<PathBuf>> {
    Ok(list(cluster)?.into_iter().filter(|path| path.join("manifest.toml").exists()).collect())
}

pub(super) async fn execute(node: &Node, statements: &str) -> Result<()> {
    Ok(sql::connect(node).await?.batch_execute(statements).await?)
}

pub(super) fn restart(node: &mut Node) -> Result<()> {
    node.start(None)?;
    node.wait_ready()
}

pub(super) fn wait_for_metric(node: &Node, name: &str, condition: impl Fn(f64) -> bool) -> Result<()> {
    wait_until(name, DEADLINE, || {
        let (_, text) = http_get(&node.http, "/metrics").ok()?;
        let value = text.lines().find_map(|line| line.strip_prefix(&format!("rockpool_{name} "))?.parse().ok())?;
        condition(value).then_some(())
    })
}

#[tokio::test]
async fn lost_or_damaged_increment_is_refused_and_a_lost_one_is_written_again() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let (root, (mut node, cluster)) = (folder.path(), start_scheduled(folder.path(), "")?);
    let before = wait_until_backed_up(&node)?;
    execute(&node, "CREATE TABLE notes (note text); INSERT INTO notes VALUES ('in the lost file')").await?;
    wait_until_backed_up(&node)?;
    wait_until_backed_up(&node)?;
    stop_node(&mut node)?;

    let has_note =
        |path: &PathBuf| fs::read(path).is_ok_and(|it| String::from_utf8_lossy(&it).contains("the lost file"));
    let file = list(&cluster.join("log"))?.into_iter().find(has_note).context("an increment with the row")?;
    flip_bit(&file, |bytes| bytes.len() / 2)?;
    expect(root, "backup verify to", 3, "damaged")?;
    expect(root, "restore --from to --data new", 3, "add --at")?;
    fs::remove_file(&file)?;
    expect(root, "backup verify to", 3, "a file is missing")?;
    expect(root, "backup list to", 0, "a file is missing")?;
    expect(root, "restore --from to --data new", 3, "add --at")?;
    expect(root, "restore --from to --data new --at 2100-01-01T00:00Z", 3, "no backup covers")?;
    assert!(!root.join("new").exists());
    expect(root, &format!("restore --from to --data earlier --at {before}"), 0, "new cluster")?;

    restart(&mut node)?;
    wait_until_backed_up(&node)?;
    assert_eq!(full_backups(&cluster)?.len(), 1);
    expect(root, "restore --from to --data new", 0, "incremental backups")?;
    let restored = start_node(&root.join("new"))?;
    assert_eq!(query_text(&sql::connect(&restored).await?, "SELECT note FROM notes").await?, "in the lost file");
    expect(root, "backup status --data new", 0, "No backups are scheduled")?;
    Ok(())
}

#[tokio::test]
async fn rolled_back_cluster_starts_a_new_chain_instead_of_continuing_the_lost_one() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let (root, (mut node, _)) = (folder.path(), start_scheduled(folder.path(), "")?);
    execute(&node, "CREATE TABLE notes (note text)").await?;
    stop_node(&mut node)?;
    copy_folder(&node.data, &root.join("copy"))?;
    restart(&mut node)?;
    execute(&node, "INSERT INTO notes VALUES ('rolled back')").await?;
    wait_until_backed_up(&node)?;
    stop_node(&mut node)?;

    fs::remove_dir_all(&node.data)?;
    fs::rename(root.join("copy"), &node.data)?;
    restart(&mut node)?;
    wait_until_backed_up(&node)?;
    let now = expect(root, "backup --data node --to now", 0, "is written")?;
    wait_until_backed_up(&node)?;
    assert_eq!(expect(root, "backup list to", 0, "")?.matches("  restorable ").count(), 2);
    let restore = format!("restore --from to --data new --at {}", field(&now, "timestamp")?);
    assert_eq!(field(&expect(root, &restore, 0, "new cluster")?, "fingerprint")?, field(&now, "fingerprint")?);
    Ok(())
}

#[test]
fn failing_destination_shows_in_status_and_metrics_and_an_emptied_one_gets_a_full_backup() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let (root, (node, cluster)) = (folder.path(), start_scheduled(folder.path(), "")?);
    wait_for_metric(&node, "backup_schedule_restorable_timestamp_seconds", |seconds| seconds > 0.0)?;
    // One rename replaces the folder with a file, so that no job can create it again in between.
    let broken = root.join("broken");
    fs::write(&broken, "")?;
    rustix::fs::renameat_with(rustix::fs::CWD, &broken, rustix::fs::CWD, &cluster, rustix::fs::RenameFlags::EXCHANGE)?;
    wait_for_status(&node, "a failure", |status| status["errors"][0].is_string())?;
    expect(root, "backup status --data node", 4, "scheduled backups fail")?;
    wait_for_metric(&node, "backup_schedule_failing", |failing| failing == 1.0)?;

    let elsewhere = format!("backup schedule --data node --to {}/x", cluster.display());
    expect(root, &format!("{elsewhere} --unencrypted"), 3, "the schedule is unchanged")?;
    expect(root, &elsewhere, 2, "--encrypt-to")?;
    expect(root, &format!("{elsewhere} --unencrypted --keep 7"), 2, "with a unit")?;
    expect(root, "backup schedule --data node --to relative --unencrypted", 2, "absolute path")?;

    fs::remove_file(&cluster)?;
    wait_until("a new full backup", DEADLINE, || full_backups(&cluster).ok()?.pop())?;
    expect(root, "backup status --data node", 4, "without the earlier backups")?;
    let again = format!("backup schedule --data node --to {} --unencrypted --every 1s", root.join("to").display());
    expect(root, &again, 0, "are scheduled")?;
    wait_until_backed_up(&node)?;
    wait_for_metric(&node, "backup_schedule_failing", |failing| failing == 0.0)?;
    expect(root, "backup schedule --data node --off", 0, "No backups are scheduled")?;
    wait_for_metric(&node, "backup_schedule_interval_seconds", |seconds| seconds == 0.0)?;
    expect(root, "backup verify to", 0, "is whole")?;
    Ok(())
}

#[test]
fn retention_deletes_only_its_own_expired_files_and_a_damaged_full_backup_is_passed_over() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let (root, (mut node, cluster)) = (folder.path(), start_scheduled(folder.path(), "--full-every 2s --keep 6s")?);
    let first_full = full_backups(&cluster)?.remove(0);
    wait_until_backed_up(&node)?;
    let first_increment = list(&cluster.join("log"))?.remove(0);
    let foreign =
        [root.join("to/keys"), cluster.join("notes"), cluster.join("log/1-2-3-4-last"), first_full.join("notes")];
    foreign.iter().try_for_each(|path| fs::write(path, "not a backup"))?;
    let is_expired = || !first_increment.exists() && !first_full.join("data-000001").exists();
    wait_until("retention", DEADLINE, || is_expired().then_some(()))?;
    wait_until_backed_up(&node)?;
    stop_node(&mut node)?;
    assert!(foreign.iter().all(|path| path.exists()));
    assert_eq!(count_spans(&expect(root, "backup verify to", 0, "is whole")?), 1);

    // Only a full backup that the increments have passed can be replaced by an older one.
    let last_increment =
        list(&cluster.join("log"))?.into_iter().rfind(|path| path.to_string_lossy().ends_with("1-last"));
    let name = |path: &Path| path.file_name().unwrap_or_default().to_string_lossy().into_owned();
    let reached = name(&last_increment.context("an increment")?)[21..41].to_owned();
    let newest =
        full_backups(&cluster)?.into_iter().rfind(|full| name(full)[5..25] <= reached[..]).context("a full backup")?;
    flip_bit(&newest.join("data-000001"), |_| 100)?;
    expect(root, &format!("restore --from to --data new --at {reached}"), 0, "A newer full backup was not used")?;
    Ok(())
}
