//! Runs `rockpool` commands in one device's home folder.

use crate::namespace::Namespace;
use crate::process::{Process, TIMEOUT_FACTOR, binary, spawn, with_file_size_limit};
use anyhow::{Context, Result, bail};
use serde_json::Value;
use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::time::{Duration, Instant};

/// The output and exit status of a command.
#[derive(Debug)]
pub struct Outcome {
    /// Exit status, or `None` if a signal killed the process.
    pub code: Option<i32>,
    /// The last JSON line on standard output.
    pub json: Value,
    pub stdout: String,
    pub stderr: String,
}

/// A test device: a home folder, and the settings for running `rockpool` in it.
#[derive(Clone, Debug)]
pub struct Device {
    pub home: PathBuf,
    pub name: String,
    /// File size limit for the device's processes, if any.
    pub file_bytes_max: Option<u64>,
    /// Network namespace to run in, instead of the host's.
    pub network: Option<Namespace>,
    /// CA certificates to trust for TURN relays, instead of the system's.
    pub authorities: Option<PathBuf>,
    /// The value of `HTTPS_PROXY`.
    pub proxy: Option<String>,
    /// Forces network-sized packets, even to devices on this machine.
    pub standard_packets: bool,
}

impl Device {
    /// Creates a device with its home at `root/name`, configured for the cluster at `address`.
    pub fn new(root: &Path, name: &str, address: &str) -> Result<Device> {
        let device = Device::unconfigured(root, name);
        device.must(&["server", "add", address])?;
        Ok(device)
    }

    /// Creates a device that is not yet configured for any cluster.
    pub fn unconfigured(root: &Path, name: &str) -> Device {
        let (home, name) = (root.join(name), name.to_string());
        Device {
            home,
            name,
            file_bytes_max: None,
            network: None,
            authorities: None,
            proxy: None,
            standard_packets: false,
        }
    }

    /// Builds a `rockpool --json` command for this device.
    pub fn command(&self, words: &[&str]) -> Result<Command> {
        let mut command = Command::new(binary("rockpool")?);
        command.arg("--home").arg(&self.home).arg("--json").args(words);
        let mut command = with_file_size_limit(command, self.file_bytes_max);
        command.envs(self.authorities.iter().map(|file| ("SSL_CERT_FILE", file)));
        command.envs(self.proxy.iter().map(|url| ("HTTPS_PROXY", url)));
        command.envs(self.standard_packets.then_some(("ROCKPOOL_STANDARD_PACKETS", "1")));
        Ok(match &self.network {
            Some(network) => network.enter(&command),
            None => command,
        })
    }

    /// Runs a command to completion, with `input` on its standard input.
    pub fn run_with(&self, words: &[&str], input: &str) -> Result<Outcome> {
        let mut command = self.command(words)?;
        let (mut child, _guard) = spawn(command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()))?;
        let mut stdin = child.stdin.take().context("standard input is piped")?;
        // Ignores write errors: a command that reads no input may have closed the pipe.
        let _ = stdin.write_all(input.as_bytes());
        drop(stdin);
        let output = child.wait_with_output()?;
        let stdout = String::from_utf8_lossy(&output.stdout).into_owned();
        let json = stdout.lines().last().and_then(|line| serde_json::from_str(line).ok()).unwrap_or(Value::Null);
        let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
        Ok(Outcome { code: output.status.code(), json, stdout, stderr })
    }

    /// Runs a command to completion.
    pub fn run(&self, words: &[&str]) -> Result<Outcome> {
        self.run_with(words, "")
    }

    /// Runs a command that must succeed, and returns its last line of JSON output.
    pub fn must(&self, words: &[&str]) -> Result<Value> {
        self.must_with(words, "")
    }

    /// Runs a command that must succeed, with `input` on its standard input.
    pub fn must_with(&self, words: &[&str], input: &str) -> Result<Value> {
        let outcome = self.run_with(words, input)?;
        if outcome.code != Some(0) {
            bail!(
                "{}: rockpool {} failed ({:?}): {}{}",
                self.name,
                words.join(" "),
                outcome.code,
                outcome.stdout,
                outcome.stderr
            );
        }
        Ok(outcome.json)
    }

    /// Signs up a new account with this device.
    pub fn sign_up(&self, login: &str, display: &str, password: &str) -> Result<Value> {
        let words = ["signup", login, "--display", display, "--device", &self.name, "--password-file", "-"];
        self.must_with(&words, &format!("{password}\n"))
    }

    /// Adds this device to the account of `old`, by running `device link` here and `device confirm` on `old`.
    pub fn link(&self, old: &Device) -> Result<Value> {
        self.link_by(|code| old.must(&["device", "confirm", "--yes", code]).map(drop))
    }

    /// Runs `device link` to completion, passing the displayed code to `carry`.
    pub fn link_by(&self, carry: impl FnOnce(&str) -> Result<()>) -> Result<Value> {
        let command = self.command(&["device", "link", "--device", &self.name])?;
        let mut process = Process::start(&self.name, command, &self.home.join("link.log"), true)?;
        let mut lines = process.take_lines(Duration::from_secs(30) * TIMEOUT_FACTOR)?;
        let mut next = || -> Result<Value> {
            let line: Value = serde_json::from_str(&lines.next().context("device link has ended early")??)?;
            anyhow::ensure!(line["error"].is_null(), "{}: rockpool device link failed: {line}", self.name);
            Ok(line)
        };
        carry(next()?["code"].as_str().context("a code")?)?;
        next()
    }

    /// Logs this device in. Unlike [`Device::link`], this does not give it the account key.
    pub fn log_in(&self, login: &str, password: &str) -> Result<Value> {
        let words = ["login", login, "--device", &self.name, "--password-file", "-"];
        self.must_with(&words, &format!("{password}\n"))
    }

    /// Opens a pool and waits until it is open.
    pub fn open(&self, pool: &str) -> Result<OpenPool> {
        let log = self.home.join("open.log");
        let mut command = self.command(&["-v", "open", pool])?;
        command.env("RUST_BACKTRACE", "1");
        let mut process = Process::start(&self.name, command, &log, true)?;
        let stdout = process.take_stdout().context("standard output is piped")?;
        let (sender, events) = channel();
        std::thread::spawn(move || {
            for line in BufReader::new(stdout).lines().map_while(Result::ok) {
                let at = Instant::now();
                let Ok(event) = serde_json::from_str(&line) else { continue };
                if sender.send((at, event)).is_err() {
                    return;
                }
            }
        });
        let mut open = OpenPool { process, events, seen: Vec::new() };
        open.wait_for("opened", Duration::from_secs(20), |event| event["event"] == "opened")?;
        Ok(open)
    }
}

/// A running `rockpool open` process, and the events that it has printed.
#[derive(Debug)]
pub struct OpenPool {
    pub process: Process,
    events: Receiver<(Instant, Value)>,
    seen: Vec<(Instant, Value)>,
}

impl OpenPool {
    /// Waits for a matching event, which may have arrived already.
    pub fn wait_for(
        &mut self,
        what: &str,
        expected: Duration,
        mut wanted: impl FnMut(&Value) -> bool,
    ) -> Result<(Instant, Value)> {
        if let Some(found) = self.seen.iter().find(|(_, event)| wanted(event)) {
            return Ok(found.clone());
        }
        let deadline = expected * TIMEOUT_FACTOR;
        let until = Instant::now() + deadline;
        loop {
            let left = until.saturating_duration_since(Instant::now());
            match self.events.recv_timeout(left) {
                Ok(event) => {
                    self.seen.push(event.clone());
                    if wanted(&event.1) {
                        return Ok(event);
                    }
                }
                Err(RecvTimeoutError::Timeout) => {
                    let seen: Vec<String> =
                        self.seen.iter().rev().take(12).rev().map(|(_, event)| event.to_string()).collect();
                    return Err(self
                        .process
                        .error_with_log(&format!("no {what} within {deadline:?}; last events:\n{}", seen.join("\n"))));
                }
                Err(RecvTimeoutError::Disconnected) => {
                    return Err(self.process.error_with_log(&format!("ended before {what}")));
                }
            }
        }
    }

    /// Waits for a message with this text.
    pub fn wait_message(&mut self, text: &str) -> Result<Value> {
        let what = format!("message {text:?}");
        let wanted = |event: &Value| event["event"] == "message" && event["text"] == text;
        self.wait_for(&what, Duration::from_secs(15), wanted).map(|(_, event)| event)
    }

    /// Waits until a WebRTC link to the device called `name` is established.
    pub fn wait_linked(&mut self, name: &str) -> Result<()> {
        let what = format!("link to {name}");
        self.wait_for(&what, Duration::from_secs(20), |event| event["event"] == "linked" && event["device"] == name)?;
        Ok(())
    }

    /// Returns all events received so far.
    pub fn seen(&mut self) -> impl Iterator<Item = &Value> {
        while let Ok(event) = self.events.try_recv() {
            self.seen.push(event);
        }
        self.seen.iter().map(|(_, event)| event)
    }
}
