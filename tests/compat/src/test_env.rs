//! Runs one node and its devices, from any release, and records their output as part of the public interface.

use crate::surface::{Kind, Surface, accepts_command};
use anyhow::{Context, Result, ensure};
use rockpool_e2e::process::{TIMEOUT_FACTOR, binary};
use rockpool_e2e::{Device, Node, OpenPool, wait_until};
use serde_json::{Value, json};
use std::cell::RefCell;
use std::io::{BufRead, BufReader, Write};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::time::Duration;

/// The password of every account and SQL role in the fixtures.
pub(crate) const PASSWORD: &str = "throwaway test password";
pub(crate) const POOL: &str = "reef";
pub(crate) const DEADLINE: Duration = Duration::from_secs(15);

pub(crate) struct TestEnv {
    pub(crate) root: PathBuf,
    pub(crate) node: Node,
    pub(crate) seen: RefCell<Surface>,
}

impl TestEnv {
    /// Starts a node on `root/node`, which may hold data already.
    pub(crate) fn start(root: &Path) -> Result<TestEnv> {
        let mut node = Node::new(&root.join("node"))?;
        node.start(None)?;
        node.wait_ready()?;
        Ok(TestEnv { root: root.to_owned(), node, seen: RefCell::default() })
    }

    /// Returns the device whose home is `root/name`, configured with the node's current address.
    pub(crate) fn device(&self, name: &str) -> Result<Device> {
        let device = Device::unconfigured(&self.root, name);
        self.run(&device, "server add", &[&self.node.address()?])?;
        Ok(device)
    }

    /// Checks whether this release's `rockpool` has the command.
    pub(crate) fn has_command(&self, command: &str) -> Result<bool> {
        accepts_command(&format!("rockpool {command}"))
    }

    /// Runs a command that must succeed, and returns its last line of JSON output.
    pub(crate) fn run(&self, device: &Device, command: &str, arguments: &[&str]) -> Result<Value> {
        self.run_with_stdin(device, command, arguments, "")
    }

    /// [`TestEnv::run`] with text on standard input.
    pub(crate) fn run_with_stdin(
        &self,
        device: &Device,
        command: &str,
        arguments: &[&str],
        input: &str,
    ) -> Result<Value> {
        let words: Vec<&str> = command.split(' ').chain(arguments.iter().copied()).collect();
        let output = device.must_with(&words, input)?;
        self.record_json(&format!("rockpool {command}"), &output);
        Ok(output)
    }

    /// Runs the command if this release has it.
    pub(crate) fn run_if_present(&self, device: &Device, command: &str, arguments: &[&str]) -> Result<()> {
        if self.has_command(command)? {
            self.run(device, command, arguments)?;
        }
        Ok(())
    }

    /// Sends a request to the local API, and records it with its reply. Returns `ok`, which is null on an error.
    pub(crate) fn try_request(&self, device: &Device, mut request: Value) -> Result<Value> {
        let mut stream = UnixStream::connect(device.home.join("daemon.sock"))?;
        stream.set_read_timeout(Some(DEADLINE * TIMEOUT_FACTOR))?;
        request["id"] = json!(1);
        writeln!(stream, "{request}")?;
        let name =
            [&request["kind"], &request["what"]].map(Value::as_str).into_iter().flatten().collect::<Vec<_>>().join(" ");
        for line in BufReader::new(stream).lines() {
            let reply: Value = serde_json::from_str(&line?)?;
            if reply.get("ok").is_some() {
                self.record_json(&format!("api {name} request"), &request);
                self.record_json(&format!("api {name} reply"), &reply);
            } else if reply.get("error").is_some() {
                self.record_json("api error", &reply);
            } else {
                continue;
            }
            return Ok(reply["ok"].clone());
        }
        None.with_context(|| format!("no answer to {request}"))
    }

    /// Sends a request that must succeed.
    pub(crate) fn request(&self, device: &Device, request: Value) -> Result<Value> {
        let answer = self.try_request(device, request.clone())?;
        ensure!(!answer.is_null(), "the local API refused {request}");
        Ok(answer)
    }

    /// Runs a `rockpool-node` command on the node's folder. It must succeed. Returns its standard output.
    pub(crate) fn run_on_node(&self, command: &str, arguments: &[&str]) -> Result<String> {
        let mut words: Vec<&str> = command.split(' ').chain(arguments.iter().copied()).collect();
        words.extend(["--data", path_as_utf8(&self.node.data)?]);
        run_node_checked(&words)
    }

    pub(crate) fn sign_up(&self, home: &str, login: &str, display: &str) -> Result<Device> {
        let device = self.device(home)?;
        let arguments = [login, "--display", display, "--device", home, "--password-file", "-"];
        self.run_with_stdin(&device, "signup", &arguments, PASSWORD)?;
        Ok(device)
    }

    pub(crate) fn invite_and_join(&self, owner: &Device, newcomer: &Device) -> Result<()> {
        let invite = string_field(&self.run(owner, "pool invite", &[POOL])?, "invite")?;
        self.run_with_stdin(newcomer, "pool join", &["-"], &invite).map(drop)
    }

    /// Opens a pool and waits until the device has reached the cluster.
    pub(crate) fn open_pool(&self, device: &Device, pool: &str) -> Result<OpenPool> {
        let open = device.open(pool)?;
        let connected = || (device.must(&["status"]).ok()?["cluster_connected"] == true).then_some(());
        wait_until("a connection to the cluster", DEADLINE, connected)
            .map_err(|error| open.process.error_with_log(&error.to_string()))?;
        Ok(open)
    }

    pub(crate) fn close_pool(&self, device: &Device, mut open: OpenPool) -> Result<()> {
        self.run(device, "close", &[])?;
        open.process.wait(DEADLINE).map(drop)
    }

    /// Waits until the device knows an offer, then downloads it.
    pub(crate) fn download_offer(&self, device: &Device, offer: &str, to: &Path) -> Result<Value> {
        wait_for_offer(device, offer)?;
        self.run(device, "get", &[offer, "--to", path_as_utf8(to)?])
    }

    pub(crate) fn stop_node(&mut self) -> Result<()> {
        let mut process = self.node.process.take().context("the node does not run")?;
        let status = process.terminate(DEADLINE)?;
        ensure!(status.success(), process.error_with_log(&format!("stopped with {status}")));
        Ok(())
    }

    pub(crate) fn record_item(&self, kind: Kind, item: String) {
        self.seen.borrow_mut().insert(kind, item);
    }

    pub(crate) fn record_json(&self, source: &str, value: &Value) {
        self.seen.borrow_mut().insert_json(source, value);
    }
}

pub(crate) fn wait_for_offer(device: &Device, offer: &str) -> Result<()> {
    wait_until(&format!("offer {offer} on {}", device.name), DEADLINE, || {
        device.must(&["offers"]).ok()?.as_array()?.iter().any(|known| known["id"] == offer).then_some(())
    })
}

/// Runs `rockpool-node` to completion.
pub(crate) fn node_command(words: &[&str]) -> Result<Output> {
    Ok(Command::new(binary("rockpool-node")?).args(words).output()?)
}

/// Runs `rockpool-node`, which must succeed, and returns its standard output.
pub(crate) fn run_node_checked(words: &[&str]) -> Result<String> {
    let output = node_command(words)?;
    ensure!(output.status.success(), "rockpool-node {words:?}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?)
}

/// Returns a string field of a JSON object.
pub(crate) fn string_field(value: &Value, key: &str) -> Result<String> {
    Ok(value[key].as_str().with_context(|| format!("no string {key} in {value}"))?.to_owned())
}

pub(crate) fn path_as_utf8(path: &Path) -> Result<&str> {
    path.to_str().with_context(|| format!("{} is not UTF-8", path.display()))
}
