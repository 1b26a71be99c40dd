//! Helpers for the tests of scheduled, encrypted and local backups.

use anyhow::{Context, Result, ensure};
use rockpool_e2e::process::binary;
use rockpool_e2e::{Node, wait_until};
use serde_json::Value;
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

pub(super) const DEADLINE: Duration = Duration::from_secs(30);

/// Runs `rockpool-node` in `folder`, without any S3 settings of the caller. Returns its exit status and output.
pub(super) fn run(folder: &Path, line: &str) -> Result<(Option<i32>, String)> {
    let mut command = Command::new(binary("rockpool-node")?);
    let output = command.args(line.split_whitespace()).current_dir(folder).env_clear().output()?;
    Ok((output.status.code(), String::from_utf8([output.stdout, output.stderr].concat())?))
}

/// Like [`run`], and checks the exit status and that the output contains `words`.
pub(super) fn expect(folder: &Path, line: &str, status: i32, words: &str) -> Result<String> {
    let (code, said) = run(folder, line)?;
    ensure!(code == Some(status) && said.contains(words), "{line}: {code:?}: {said}");
    Ok(said)
}

/// Returns the first word after the last line's label `name` in a command's output.
pub(super) fn field(output: &str, name: &str) -> Result<String> {
    let value =
        output.lines().rev().find_map(|line| line.strip_prefix(&format!("  {name} "))?.split_whitespace().next());
    Ok(value.with_context(|| format!("no {name} in {output}"))?.trim_end_matches(',').to_owned())
}

/// Counts the restorable spans in a listing. A full backup that no increment has reached yet is a point, not a span.
pub(super) fn count_spans(listing: &str) -> usize {
    let windows = listing.lines().filter_map(|line| line.strip_prefix("  restorable   from ")?.split_once(" to "));
    windows.filter(|(start, end)| !end.starts_with(start)).count()
}

/// Waits until the output of `backup status --json` meets a condition.
pub(super) fn wait_for_status(node: &Node, what: &str, condition: impl Fn(&Value) -> bool) -> Result<Value> {
    let mut last = Value::Null;
    let met = wait_until(what, DEADLINE, || {
        std::thread::sleep(Duration::from_millis(200));
        let mut command = Command::new(binary("rockpool-node").ok()?);
        let output = command.args(["backup", "status", "--json", "--data"]).arg(&node.data).output().ok()?;
        last = serde_json::from_slice(&output.stdout).ok()?;
        condition(&last).then_some(())
    });
    met.with_context(|| last.to_string())?;
    Ok(last)
}

/// Waits until scheduled backups cover everything that was committed before the call. Returns the timestamp reached.
pub(super) fn wait_until_backed_up(node: &Node) -> Result<u64> {
    let next_ms = std::time::UNIX_EPOCH.elapsed()?.as_millis() as u64 + 1;
    let reached = |status: &Value| status["restorable_timestamp"].as_str()?.parse::<u64>().ok();
    let status =
        wait_for_status(node, "a backup", |status| reached(status).is_some_and(|until| until >> 16 > next_ms))?;
    reached(&status).context("a timestamp")
}

/// Returns the content of every file under `folder`.
pub(super) fn read_tree(folder: &Path) -> Result<BTreeMap<PathBuf, Vec<u8>>> {
    let mut files = BTreeMap::new();
    for path in list(folder)? {
        if path.is_dir() {
            files.extend(read_tree(&path)?);
        } else {
            files.insert(path.clone(), fs::read(path)?);
        }
    }
    Ok(files)
}

/// Returns the entries of a folder in order.
pub(super) fn list(folder: &Path) -> Result<Vec<PathBuf>> {
    let mut paths = fs::read_dir(folder)?.map(|entry| Ok(entry?.path())).collect::<Result<Vec<_>>>()?;
    paths.sort();
    Ok(paths)
}

pub(super) fn flip_bit(path: &Path, place: impl FnOnce(&[u8]) -> usize) -> Result<()> {
    let mut bytes = fs::read(path)?;
    let place = place(&bytes);
    bytes[place] ^= 1;
    Ok(fs::write(path, bytes)?)
}

pub(super) fn copy_folder(from: &Path, to: &Path) -> Result<()> {
    ensure!(Command::new("cp").arg("-a").args([from, to]).status()?.success());
    Ok(())
}

/// Starts a node on `data`, and waits until it is ready.
pub(super) fn start_node(data: &Path) -> Result<Node> {
    let mut node = Node::new(data)?;
    node.start(None)?;
    node.wait_ready()?;
    Ok(node)
}

/// Stops a node in order, so that its state holds everything.
pub(super) fn stop_node(node: &mut Node) -> Result<()> {
    ensure!(node.process.take().context("a running node")?.terminate(DEADLINE)?.success());
    Ok(())
}
