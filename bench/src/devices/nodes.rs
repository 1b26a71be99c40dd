//! The node processes of one cluster, all of one given program.

use crate::idle::resident_mib;
use crate::usage::Usage;
use anyhow::{Context, Result, ensure};
use rockpool_e2e::{Node, Process, wait_until};
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

const STOP_TIME: Duration = Duration::from_secs(12);
const PROMOTION_TIME: Duration = Duration::from_secs(30);

/// Returns what a program prints for `--version`.
pub(super) fn version_of(program: &Path) -> Result<String> {
    let output = Command::new(program).arg("--version").output();
    let output = output.with_context(|| format!("{} can't be run", program.display()))?;
    Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

pub(super) struct Nodes {
    program: PathBuf,
    folder: PathBuf,
    nodes: Vec<Node>,
}

impl Nodes {
    /// Starts a cluster, and waits until all its nodes vote.
    pub(super) fn start(program: &Path, folder: &Path, count: usize) -> Result<Nodes> {
        std::fs::create_dir_all(folder)?;
        let mut nodes = Nodes { program: program.to_owned(), folder: folder.to_owned(), nodes: Vec::new() };
        for _ in 0..count {
            nodes.add()?;
        }
        wait_until("all nodes to vote", PROMOTION_TIME, || {
            let status = nodes.status()?;
            let members = status["members"].as_array()?;
            let voters = members.iter().filter(|member| member["role"] == "leader" || member["role"] == "follower");
            (voters.count() == count).then_some(())
        })?;
        Ok(nodes)
    }

    /// Starts one more node, and waits until it is ready.
    pub(super) fn add(&mut self) -> Result<()> {
        let token = if self.nodes.is_empty() { None } else { Some(self.run(&["token"])?) };
        let index = self.nodes.len();
        self.nodes.push(Node::new(&self.folder.join(format!("node{}", index + 1)))?);
        self.launch(index, token.as_deref())
    }

    /// Starts a node that was killed.
    pub(super) fn start_again(&mut self, index: usize) -> Result<()> {
        self.launch(index, None)
    }

    /// Stops a node with SIGTERM, and starts it again.
    pub(super) fn restart(&mut self, index: usize) -> Result<()> {
        self.nodes[index].process.take().context("the node does not run")?.terminate(STOP_TIME)?;
        self.launch(index, None)
    }

    pub(super) fn kill(&mut self, index: usize) -> Result<()> {
        self.nodes[index].kill9()
    }

    /// Waits for a leader, and returns its index.
    pub(super) fn leader(&self) -> Result<usize> {
        wait_until("a leader", PROMOTION_TIME, || {
            let status = self.status()?;
            let leader = status["members"].as_array()?.iter().find(|member| member["role"] == "leader")?;
            self.nodes.iter().position(|node| leader["grpc"] == node.grpc.as_str())
        })
    }

    /// Returns the gRPC address of each node.
    pub(super) fn addresses(&self) -> Vec<String> {
        self.nodes.iter().map(|node| node.grpc.clone()).collect()
    }

    pub(super) fn authority_pem(&self) -> Result<String> {
        Ok(std::fs::read_to_string(self.nodes[0].data.join("ca.crt"))?)
    }

    pub(super) fn usage(&self) -> Usage {
        Usage::read_process_trees(&self.pids())
    }

    /// Returns the resident memory of all nodes together.
    pub(super) fn resident_kib(&self) -> Result<f64> {
        self.pids().into_iter().map(|pid| resident_mib(pid).map(|mib| mib * 1024.0)).sum()
    }

    fn pids(&self) -> Vec<u32> {
        self.nodes.iter().filter_map(|node| node.process.as_ref().map(Process::pid)).collect()
    }

    fn launch(&mut self, index: usize, token: Option<&str>) -> Result<()> {
        let template = self.nodes[index].start_command()?;
        let mut command = Command::new(&self.program);
        command.args(template.get_args()).envs(template.get_envs().filter_map(|(name, value)| Some((name, value?))));
        // All accounts are made from one address.
        command.env("ROCKPOOL_SIGN_UPS_PER_HOUR", "1000000");
        if let Some(token) = token {
            command.args(["--join", &self.nodes[0].grpc]).env("ROCKPOOL_TOKEN", token);
        }
        let node = &mut self.nodes[index];
        node.process = Some(Process::start(&format!("node{}", index + 1), command, &node.log, false)?);
        node.wait_ready()
    }

    fn status(&self) -> Option<Value> {
        serde_json::from_str(&self.run(&["status", "--json"]).ok()?).ok()
    }

    /// Runs a command on the first node's data folder, and returns its output.
    fn run(&self, words: &[&str]) -> Result<String> {
        let output = Command::new(&self.program).args(words).arg("--data").arg(&self.nodes[0].data).output()?;
        ensure!(output.status.success(), "{} failed: {}", words.join(" "), String::from_utf8_lossy(&output.stderr));
        Ok(String::from_utf8(output.stdout)?.trim().to_owned())
    }
}
