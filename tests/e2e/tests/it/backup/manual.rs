//! Runs the commands of the manual's page on backups, with its paths and its time replaced by the test's.

use super::query_text;
use super::support::{expect, read_tree, start_node, stop_node, wait_until_backed_up};
use anyhow::{Context, Result, ensure};
use rockpool_e2e::sql;
use std::path::Path;

const PAGE: &str = include_str!("../../../../../docs/operating/backup.md");

/// Runs the commands under a heading, in `root`, and returns their output.
fn run_section(root: &Path, heading: &str, time: &str) -> Result<String> {
    let (_, section) = PAGE.split_once(&format!("\n## {heading}\n")).context("the heading")?;
    let mut output = String::new();
    for line in section.lines().take_while(|line| !line.starts_with("## ")) {
        let Some(command) = line.trim_start().strip_prefix("rockpool-node ") else { continue };
        let command = command.split(" #").next().unwrap_or_default().replace("2026-03-01T14:30:00Z", time);
        let command = command.replace("/var/lib/rockpool", "node").replace(" /", &format!(" {}/", root.display()));
        output += &expect(root, &command, 0, "")?;
    }
    ensure!(!output.is_empty(), "no command under {heading}");
    Ok(output)
}

async fn notes_in(data: &Path) -> Result<String> {
    let node = start_node(data)?;
    query_text(&sql::connect(&node).await?, "SELECT string_agg(note, ',' ORDER BY note) FROM notes").await
}

#[tokio::test]
async fn procedures_of_the_manual_work() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let (root, mut node) = (folder.path(), start_node(&folder.path().join("node"))?);
    let client = sql::connect(&node).await?;
    client.batch_execute("CREATE TABLE notes (note text); INSERT INTO notes VALUES ('confidential')").await?;
    run_section(root, "Schedule backups", "")?;
    wait_for_first_backup(root, &node)?;
    client.batch_execute("INSERT INTO notes VALUES ('later')").await?;
    let time = query_text(&client, "SELECT clock_timestamp()").await?.replace(' ', "T");
    tokio::time::sleep(std::time::Duration::from_millis(2)).await;
    client.batch_execute("DROP TABLE notes; CREATE TABLE notes (note text); INSERT INTO notes VALUES ('last')").await?;
    wait_until_backed_up(&node)?;
    run_section(root, "Take one backup", "")?;
    stop_node(&mut node)?;

    run_section(root, "Check backups", "")?;
    let is_readable = |bytes: &Vec<u8>| {
        ["confidential", "authority key"].iter().any(|it| String::from_utf8_lossy(bytes).contains(it))
    };
    assert!(!read_tree(&root.join("backups"))?.values().any(is_readable));
    expect(root, "backup keygen other.key", 0, "")?;
    for from in ["backups/rockpool", "backups/monday"] {
        expect(root, &format!("backup verify {from}"), 0, "Only checksums")?;
        expect(root, &format!("restore --from {from} --data refused"), 3, "--identity")?;
        expect(root, &format!("restore --from {from} --data refused --identity other.key"), 3, "another key")?;
    }
    run_section(root, "Rehearse a restore, or recover a table", &time)?;
    assert_eq!(notes_in(&root.join("srv/copy")).await?, "confidential,later");

    run_section(root, "Recover from one node's folder", "")?;
    std::fs::rename(&node.data, root.join("old"))?;
    run_section(root, "Restore", "")?;
    assert_eq!(notes_in(&node.data).await?, "last");
    Ok(())
}

/// Waits for the manual's schedule to work, then shortens its interval of a minute.
fn wait_for_first_backup(root: &Path, node: &rockpool_e2e::Node) -> Result<()> {
    super::support::wait_for_status(node, "the first backup", |status| status["restorable_until"].is_string())?;
    let to = root.join("backups/rockpool");
    expect(
        root,
        &format!("backup schedule --data node --to {} --encrypt-to backup.key.pub --every 1s", to.display()),
        0,
        "",
    )?;
    wait_until_backed_up(node).map(drop)
}
