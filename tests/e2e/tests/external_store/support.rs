//! Helpers for nodes, devices and their refusals.

use anyhow::{Context, Result, ensure};
use rockpool_e2e::node::http_get;
use rockpool_e2e::process::binary;
use rockpool_e2e::{Device, Node, Postgres, Process, wait_until};
use std::io::{Read, Write};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

pub(crate) const DEADLINE: Duration = Duration::from_secs(20);
pub(crate) const PASSWORD: &str = "correct horse battery";

/// Starts a stateless node in `root/name`, which joins with a token of `member` if there is one.
pub(crate) fn start_node(root: &Path, name: &str, postgres: &Postgres, member: Option<&Node>) -> Result<Node> {
    let mut node = Node::new(&root.join(name))?;
    node.start_with(&postgres.node_flags(), member.map(Node::token).transpose()?.as_deref())?;
    node.wait_ready()?;
    Ok(node)
}

/// Waits for the end of a node's process, and returns its exit status.
pub(crate) fn exit_status(node: &mut Node) -> Result<Option<i32>> {
    Ok(node.process.take().context("the node was started")?.wait(DEADLINE)?.code())
}

pub(crate) fn stop(node: &mut Node) -> Result<()> {
    let status = node.process.take().context("the node was started")?.terminate(DEADLINE)?;
    ensure!(status.success(), "the node stopped with {status}");
    Ok(())
}

/// Checks that a start with these flags ends with this exit status and message.
pub(crate) fn assert_start_refused(node: &Node, flags: &[String], code: i32, message: &str) -> Result<()> {
    let (mut command, log) = (node.start_command()?, tempfile::NamedTempFile::new()?);
    command.args(flags);
    let status = Process::start("refused", command, log.path(), false)?.wait(DEADLINE)?;
    let text = std::fs::read_to_string(log.path())?;
    ensure!(status.code() == Some(code) && text.contains(message), "{flags:?}: {status}, without {message:?}: {text}");
    ensure!(!text.contains(rockpool_e2e::postgres::PASSWORD), "the password is shown: {text}");
    Ok(())
}

/// Runs an operator's command, checks its exit status, and returns all that it has printed.
pub(crate) fn run(node: &Node, words: &[&str], code: i32) -> Result<String> {
    let output = Command::new(binary("rockpool-node")?).args(words).arg("--data").arg(&node.data).output()?;
    let text = String::from_utf8([output.stdout, output.stderr].concat())?;
    ensure!(output.status.code() == Some(code), "{words:?}: {}: {text}", output.status);
    Ok(text)
}

pub(crate) fn sign_up(root: &Path, name: &str, node: &Node) -> Result<Device> {
    let device = Device::new(root, name, &node.address()?)?;
    device.sign_up(name, name, PASSWORD)?;
    Ok(device)
}

pub(crate) fn join(host: &Device, guest: &Device, pool: &str) -> Result<()> {
    let invite = host.must(&["pool", "invite", pool])?;
    guest.must_with(&["pool", "join", "-"], invite["invite"].as_str().context("an invite")?).map(drop)
}

/// Returns the names of a device's pools, sorted.
pub(crate) fn pools(device: &Device) -> Result<Vec<String>> {
    let listed = device.must(&["pool", "ls"])?;
    let names = listed.as_array().context("a list")?.iter().filter_map(|pool| pool["name"].as_str());
    let mut names: Vec<String> = names.map(str::to_owned).collect();
    names.sort();
    Ok(names)
}

/// Sends `METHOD /path` to a node's console, and returns the JSON of a successful reply.
pub(crate) fn console(node: &Node, request: &str, ticket: &str, body: &str) -> Result<serde_json::Value> {
    let mut socket = std::net::TcpStream::connect(&node.http)?;
    socket.set_read_timeout(Some(DEADLINE))?;
    let text = format!(
        "{request} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\nAuthorization: Bearer {ticket}\r\n\
         Content-Type: application/json\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    );
    socket.write_all(text.as_bytes())?;
    let mut reply = String::new();
    socket.read_to_string(&mut reply)?;
    ensure!(reply.starts_with("HTTP/1.1 200"), "{request}: {reply}");
    Ok(serde_json::from_str(reply.split_once("\r\n\r\n").context("a body")?.1)?)
}

/// Logs in to a node's console with the password in its folder, and returns the ticket.
pub(crate) fn log_in_as_root(node: &Node) -> Result<String> {
    let pgpass = std::fs::read_to_string(node.pgpass())?;
    let login = serde_json::json!({ "role": "root", "password": pgpass.trim().rsplit(':').next() });
    let reply = console(node, "POST /api/login", "", &login.to_string())?;
    Ok(reply["ticket"].as_str().context("a ticket")?.to_owned())
}

/// Returns the flags for `postgres`, with `flag` in place of the one of its name.
pub(crate) fn flags_with(postgres: &Postgres, flag: &str) -> Vec<String> {
    let name = |flag: &str| flag.split('=').next().map(str::to_owned);
    let others = postgres.node_flags().into_iter().filter(|other| name(other) != name(flag));
    others.chain([flag.to_owned()]).collect()
}

/// Changes a setting of the first server, and waits until it has reloaded its files.
pub(crate) fn set(postgres: &Postgres, name: &str, value: &str) -> Result<()> {
    postgres.sql(0, "postgres", &format!("ALTER SYSTEM SET {name} = '{value}'"))?;
    postgres.sql(0, "postgres", "SELECT pg_reload_conf()")?;
    wait_until(name, DEADLINE, || (postgres.sql(0, "postgres", &format!("SHOW {name}")).ok()? == value).then_some(()))
}

pub(crate) fn wait_until_unready(node: &Node, cause: &str) -> Result<()> {
    let is_unready = |(status, why): &(u16, String)| *status != 200 && why.contains(cause);
    wait_until(cause, DEADLINE, || http_get(&node.http, "/ready").ok().filter(is_unready)).map(drop)
}
