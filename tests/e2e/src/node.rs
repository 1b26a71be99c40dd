//! Starts and controls one `rockpool-node` process.

use crate::process::{Process, binary, free_port, wait_until, with_file_size_limit};
use anyhow::{Context, Result};
use serde_json::Value;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

/// Expected upper bound for a node to become ready.
pub const READY_DEADLINE: Duration = Duration::from_secs(30);

/// A node and its data folder. The process can be stopped and restarted.
#[derive(Debug)]
pub struct Node {
    /// The data folder.
    pub data: PathBuf,
    /// Address of the gRPC listener.
    pub grpc: String,
    pub pg_port: u16,
    /// Address of the HTTP listener for metrics, health checks and the console.
    pub http: String,
    /// Address of the listener for browsers.
    pub web: String,
    /// The node's process, if it is running.
    pub process: Option<Process>,
    /// File size limit for the node's process, if any.
    pub file_bytes_max: Option<u64>,
    /// File that receives the node's output.
    pub log: PathBuf,
}

impl Node {
    /// Configures a node with its data in `data` and free loopback ports, without starting it.
    pub fn new(data: &Path) -> Result<Node> {
        Ok(Node {
            data: data.to_path_buf(),
            grpc: format!("127.0.0.1:{}", free_port()?),
            pg_port: free_port()?,
            http: format!("127.0.0.1:{}", free_port()?),
            web: format!("127.0.0.1:{}", free_port()?),
            process: None,
            file_bytes_max: None,
            log: data.with_extension("log"),
        })
    }

    /// Builds the node's `start` command.
    pub fn start_command(&self) -> Result<Command> {
        let mut command = Command::new(binary("rockpool-node")?);
        command
            .arg("start")
            .arg("--data")
            .arg(&self.data)
            .args(["--grpc", &self.grpc, "--http", &self.http])
            // Passes the browser listener's address in an environment variable, because the older builds that `make
            // upgrade` runs would reject a flag for it.
            .env("ROCKPOOL_WEB", &self.web)
            .args(["--pg", &format!("127.0.0.1:{}", self.pg_port)]);
        Ok(with_file_size_limit(command, self.file_bytes_max))
    }

    /// Starts the process. `join` is the address of a member and a token.
    pub fn start(&mut self, join: Option<(&str, &str)>) -> Result<()> {
        match join {
            Some((address, token)) => self.start_with(&["--join".to_owned(), address.to_owned()], Some(token)),
            None => self.start_with(&[], None),
        }
    }

    /// Starts the process with more flags, and perhaps a join token.
    pub fn start_with(&mut self, flags: &[String], token: Option<&str>) -> Result<()> {
        let mut command = self.start_command()?;
        command.args(flags).envs(token.map(|token| ("ROCKPOOL_TOKEN", token)));
        let name = self.data.file_name().unwrap_or_default().to_string_lossy().into_owned();
        self.process = Some(Process::start(&name, command, &self.log, false)?);
        Ok(())
    }

    /// Waits until the node's `/ready` endpoint reports success.
    pub fn wait_ready(&mut self) -> Result<()> {
        let http = self.http.clone();
        let process = self.process.as_mut().context("the node was not started")?;
        let ready = wait_until("/ready", READY_DEADLINE, || {
            if !process.is_running() {
                return Some(false);
            }
            http_get(&http, "/ready").ok().filter(|(status, _)| *status == 200).map(|_| true)
        });
        match ready {
            Ok(true) => Ok(()),
            Ok(false) => Err(process.error_with_log("ended before it was ready")),
            Err(error) => Err(process.error_with_log(&error.to_string())),
        }
    }

    /// Creates a single-use join token.
    pub fn token(&self) -> Result<String> {
        let output = self.run(&["token"])?;
        let text = String::from_utf8(output.stdout)?;
        anyhow::ensure!(output.status.success(), "token failed: {}", String::from_utf8_lossy(&output.stderr));
        Ok(text.trim().to_string())
    }

    /// Returns the output of `status --json`.
    pub fn status(&self) -> Result<Value> {
        let output = self.run(&["status", "--json"])?;
        // Without a leader the command prints the status and exits with 4.
        anyhow::ensure!(!output.stdout.is_empty(), "status failed: {}", String::from_utf8_lossy(&output.stderr));
        Ok(serde_json::from_slice(&output.stdout)?)
    }

    /// Returns the node's `rockpool://` address for devices.
    pub fn address(&self) -> Result<String> {
        // Polls, because a node becomes ready just before it prints its address.
        wait_until("the node's address", READY_DEADLINE, || {
            let log = std::fs::read_to_string(&self.log).ok()?;
            let (address, _) = log[log.rfind("rockpool://")?..].split_once(char::is_whitespace)?;
            Some(address.to_owned())
        })
    }

    /// Returns the path of the node's pgpass file.
    pub fn pgpass(&self) -> PathBuf {
        self.data.join("pgpass")
    }

    /// Kills the node with SIGKILL.
    pub fn kill9(&mut self) -> Result<()> {
        if let Some(mut process) = self.process.take() {
            process.kill9()?;
        }
        Ok(())
    }

    /// Runs a `rockpool-node` subcommand on this node's data folder.
    pub fn run(&self, words: &[&str]) -> Result<std::process::Output> {
        let (command, rest) = words.split_first().context("a command")?;
        let mut process = Command::new(binary("rockpool-node")?);
        process.arg(command).arg("--data").arg(&self.data).args(rest);
        Ok(process.output()?)
    }
}

/// Sends a plain HTTP/1.1 GET, and returns the status and body.
pub fn http_get(address: &str, path: &str) -> Result<(u16, String)> {
    let mut stream = TcpStream::connect(address)?;
    stream.set_read_timeout(Some(Duration::from_secs(5)))?;
    write!(stream, "GET {path} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n")?;
    let mut reply = String::new();
    stream.read_to_string(&mut reply)?;
    let status = reply.split_whitespace().nth(1).context("no status line")?.parse()?;
    let body = reply.split_once("\r\n\r\n").map(|(_, body)| body.to_string()).unwrap_or_default();
    Ok((status, body))
}
