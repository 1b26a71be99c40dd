//! A node on the hub and a pool on it, made with the programs of one build of Rockpool.

use super::Setup;
use crate::links::programs;
use anyhow::{Context, Result};
use rockpool_e2e::Process;
use rockpool_e2e::lab::Network;
use rockpool_e2e::namespace::Namespace;
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

pub(super) const POOL_NAME: &str = "bench";
/// Browsers treat only loopback as secure without a certificate.
pub(super) const WEB_ADDRESS: &str = "127.0.0.1:7470";

pub(super) struct Pool {
    program: PathBuf,
    folder: PathBuf,
    hub: Namespace,
    address: String,
    pub invite: String,
    _node: Process,
}

impl Pool {
    /// Starts the node, and creates the pool with `owner` as its first member.
    pub(super) fn create(program: &Path, setup: &Setup, owner: &str) -> Result<Pool> {
        Pool::create_on(&setup.network.hub, Network::HUB_ADDRESS, program, setup, owner)
    }

    /// Like [`Pool::create`], with the node and the commands on another machine, which has the address `host`.
    pub(super) fn create_on(
        machine: &Namespace,
        host: &str,
        program: &Path,
        setup: &Setup,
        owner: &str,
    ) -> Result<Pool> {
        let mut start = Command::new(program.with_file_name("rockpool-node"));
        start.arg("start").arg("--data").arg(setup.folder.join("node")).env("ROCKPOOL_WEB", WEB_ADDRESS);
        start.args(["--grpc", &format!("{host}:7400")]);
        let node = Process::start("node", machine.enter(&start), &setup.folder.join("node.log"), false)?;
        let address = programs::wait_for(&node, "its address", || {
            let log = std::fs::read_to_string(&node.log).ok()?;
            Some(log[log.find("rockpool://")?..].split_once(char::is_whitespace)?.0.to_owned())
        })?;
        let (program, folder, hub) = (program.to_owned(), setup.folder.to_owned(), machine.clone());
        let mut pool = Pool { program, folder, hub, address, invite: String::new(), _node: node };
        pool.sign_up(owner)?;
        pool.run(owner, &["pool", "create", POOL_NAME], "")?;
        let made = pool.run(owner, &["pool", "invite", POOL_NAME, "--uses", "10"], "")?;
        pool.invite = made["invite"].as_str().context("an invite")?.to_owned();
        Ok(pool)
    }

    fn sign_up(&self, device: &str) -> Result<()> {
        self.run(device, &["server", "add", &self.address], "")?;
        let words = ["signup", device, "--display", device, "--device", device, "--password-file", "-"];
        self.run(device, &words, "correct horse battery\n").map(drop)
    }

    pub(super) fn add_member(&self, device: &str) -> Result<()> {
        self.sign_up(device)?;
        self.run(device, &["pool", "join", "-"], &self.invite).map(drop)
    }

    pub(super) fn home(&self, device: &str) -> PathBuf {
        self.folder.join(device)
    }

    pub(super) fn command(&self, device: &str, words: &[&str]) -> Command {
        let mut command = Command::new(&self.program);
        command.arg("--home").arg(self.home(device)).arg("--json").args(words);
        command
    }

    /// Runs a command and returns its last line. It runs on the hub whichever machine has the pool open, which spares
    /// the setup the link's delay and loss.
    pub(super) fn run(&self, device: &str, words: &[&str], input: &str) -> Result<Value> {
        let said = programs::output(&self.hub, &self.command(device, words), input)?;
        Ok(said.lines().last().and_then(|line| serde_json::from_str(line).ok()).unwrap_or_default())
    }

    /// Opens the pool on `machine`. The process's log holds its events.
    pub(super) fn open(&self, device: &str, machine: &Namespace) -> Result<Process> {
        let log = self.folder.join(format!("{device}.log"));
        std::fs::write(&log, "")?;
        let process = Process::start(device, machine.enter(&self.command(device, &["open", POOL_NAME])), &log, false)?;
        wait_for_event(&process, "opened", |_| true)?;
        Ok(process)
    }

    /// Offers the payload, and returns the offer's id.
    pub(super) fn offer(&self, device: &str, setup: &Setup) -> Result<String> {
        let offer = self.run(device, &["send", &setup.payload.path().to_string_lossy()], "")?;
        Ok(offer["id"].as_str().context("an offer has an id")?.to_owned())
    }
}

/// Waits until an open pool has printed a matching event.
pub(super) fn wait_for_event(process: &Process, kind: &str, matches: impl Fn(&Value) -> bool) -> Result<()> {
    programs::wait_for(process, &format!("the event {kind:?}"), || {
        let log = std::fs::read_to_string(&process.log).ok()?;
        let mut events = log.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
        events.any(|event| event["event"] == kind && matches(&event)).then_some(())
    })
}

/// Waits for as long as linked devices take to add their connection for files, which no event announces.
pub(super) fn wait_for_file_connections(setup: &Setup) {
    let round_trip_ms = setup.row.link.map_or(0.0, |link| link.round_trip_ms);
    std::thread::sleep(Duration::from_secs_f64(0.5 + 15.0 * round_trip_ms / 1e3));
}
