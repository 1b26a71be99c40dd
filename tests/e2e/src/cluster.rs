//! Starts and controls a cluster of `rockpool-node` processes.

use crate::node::Node;
use crate::process::wait_until;
use anyhow::{Context, Result};
use std::path::Path;
use std::time::Duration;

/// The nodes of one cluster, bootstrapped by the first.
#[derive(Debug)]
pub struct Cluster {
    /// All nodes, including stopped ones.
    pub nodes: Vec<Node>,
}

impl Cluster {
    /// Starts `count` nodes with their data below `root`, joins them to the first with tokens, and waits until all are
    /// voters, or the first five.
    pub fn start(root: &Path, count: usize) -> Result<Cluster> {
        let mut cluster = Cluster { nodes: Vec::new() };
        for number in 1..=count {
            let mut node = Node::new(&root.join(format!("node{number}")))?;
            match cluster.nodes.first() {
                None => node.start(None)?,
                Some(first) => {
                    let token = first.token()?;
                    node.start(Some((&first.grpc.clone(), &token)))?;
                }
            }
            node.wait_ready()?;
            cluster.nodes.push(node);
        }
        cluster.wait_voters(count.min(rockpool_proto::limits::VOTERS_MAX))?;
        Ok(cluster)
    }

    /// Waits until the cluster has `count` voters.
    pub fn wait_voters(&self, count: usize) -> Result<()> {
        let what = format!("{count} voters");
        wait_until(&what, Duration::from_secs(30), || {
            let status = self.running().next()?.status().ok()?;
            let members = status["members"].as_array()?;
            let voters = members.iter().filter(|member| member["role"] == "leader" || member["role"] == "follower");
            (voters.count() == count).then_some(())
        })
    }

    /// Returns the running nodes.
    pub fn running(&self) -> impl Iterator<Item = &Node> {
        self.nodes.iter().filter(|node| node.process.is_some())
    }

    /// Waits for a leader and returns its index.
    pub fn leader(&self) -> Result<usize> {
        wait_until("a leader", Duration::from_secs(15), || {
            let status = self.running().next()?.status().ok()?;
            let leader = status["leader"].as_u64()?;
            let member =
                status["members"].as_array()?.iter().find(|member| member["node_id"].as_u64() == Some(leader))?;
            let address = member["grpc"].as_str()?;
            self.nodes.iter().position(|node| node.grpc == address && node.process.is_some())
        })
    }

    /// Kills the leader and returns its index.
    pub fn kill_leader(&mut self) -> Result<usize> {
        let leader = self.leader()?;
        self.nodes[leader].kill9()?;
        Ok(leader)
    }

    /// Returns the first node's `rockpool://` address for devices.
    pub fn address(&self) -> Result<String> {
        self.nodes.first().context("a cluster has a node")?.address()
    }
}
