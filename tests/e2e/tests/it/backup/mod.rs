//! Backup tests: consistency under load, damaged files, and operation after a restore.

mod after_restore;
mod bucket;
mod clocks;
mod files;
mod local;
mod manual;
mod point_in_time;
mod safeguards;
mod scheduled;
mod support;
mod under_load;

use anyhow::{Result, ensure};
use rockpool_e2e::Node;
use rockpool_e2e::process::binary;
use std::path::Path;
use std::process::Command;
use tokio_postgres::Client;

fn command(words: [&str; 2], backup: &Path, data: Option<&Path>) -> Result<Command> {
    let mut command = Command::new(binary("rockpool-node")?);
    command.args(words).arg(backup);
    if let Some(data) = data {
        command.arg("--data").arg(data);
    }
    Ok(command)
}

fn backup_command(node: &Node, to: &Path) -> Result<Command> {
    command(["backup", "--to"], to, Some(&node.data))
}

fn verify_command(backup: &Path) -> Result<Command> {
    command(["backup", "verify"], backup, None)
}

fn restore_command(from: &Path, data: &Path) -> Result<Command> {
    command(["restore", "--from"], from, Some(data))
}

/// Runs a command, and checks its exit status and that its output contains the given text.
fn assert_exit(mut command: Command, status: i32, words: &str) -> Result<()> {
    let output = command.output()?;
    let said = String::from_utf8_lossy(&output.stdout) + String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.code() == Some(status) && said.contains(words), "{command:?}, {}: {said}", output.status);
    Ok(())
}

/// Restores a backup into `node`, starts it, and waits until it is ready.
fn restore_and_start(from: &Path, mut node: Node) -> Result<Node> {
    assert_exit(restore_command(from, &node.data)?, 0, "new cluster")?;
    node.start(None)?;
    node.wait_ready()?;
    Ok(node)
}

/// Runs a query and returns its single value as text.
async fn query_text(client: &Client, query: &str) -> Result<String> {
    Ok(client.query_one(&format!("SELECT ({query})::text"), &[]).await?.try_get(0)?)
}
