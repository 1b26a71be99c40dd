//! A cluster of one node that is backed up, lost and restored, and the people who use it.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use rockpool_e2e::process::wait_until;
use rockpool_e2e::{Cluster, Device, Node, sql};
use serde_json::Value;

use crate::backup::{assert_exit, backup_command, restore_command};

pub(super) const DEADLINE: Duration = Duration::from_secs(40);
pub(super) const PASSWORD: &str = "correct horse battery";

pub(super) struct Scene {
    node: Node,
    address: String,
    restores: u32,
    folder: tempfile::TempDir,
}

impl Scene {
    pub(super) fn new() -> Result<Scene> {
        let folder = tempfile::tempdir()?;
        let node = Cluster::start(folder.path(), 1)?.nodes.pop().context("a node")?;
        Ok(Scene { address: node.address()?, node, restores: 0, folder })
    }

    pub(super) fn device(&self, name: &str) -> Result<Device> {
        Device::new(self.folder.path(), name, &self.address)
    }

    pub(super) fn person(&self, name: &str) -> Result<Device> {
        let device = self.device(name)?;
        device.sign_up(name, name, PASSWORD)?;
        Ok(device)
    }

    /// Signs up people. The first creates the pool `reef`, and the others join it.
    pub(super) fn pool_of<const N: usize>(&self, names: [&str; N]) -> Result<[Device; N]> {
        let people = names.iter().map(|name| self.person(name)).collect::<Result<Vec<_>>>()?;
        people[0].must(&["pool", "create", "reef"])?;
        people[1..].iter().try_for_each(|guest| join(&people[0], guest, "reef"))?;
        people.try_into().ok().context("one device for each name")
    }

    fn backup_path(&self) -> PathBuf {
        self.folder.path().join("backup")
    }

    pub(super) fn back_up(&self) -> Result<()> {
        assert_exit(backup_command(&self.node, &self.backup_path())?, 0, "is written")
    }

    /// Loses the cluster, and starts one from the backup on its addresses, with these lines in its `rockpool.toml`.
    pub(super) fn restore_with(&mut self, settings: &str) -> Result<()> {
        self.node.kill9()?;
        self.restores += 1;
        let data = self.folder.path().join(format!("restored-{}", self.restores));
        assert_exit(restore_command(&self.backup_path(), &data)?, 0, "new cluster")?;
        std::fs::write(data.join("rockpool.toml"), settings)?;
        self.node = Node { grpc: self.node.grpc.clone(), ..Node::new(&data)? };
        self.node.start(None)?;
        self.node.wait_ready()
    }

    pub(super) fn restore(&mut self) -> Result<()> {
        self.restore_with("")
    }

    /// Runs SQL as the operator, and returns the first column of its rows.
    pub(super) fn sql(&self, statement: &str) -> Result<Vec<String>> {
        tokio::runtime::Runtime::new()?.block_on(async {
            let messages = sql::connect(&self.node).await?.simple_query(statement).await?;
            let first = |message| match message {
                tokio_postgres::SimpleQueryMessage::Row(row) => row.get(0).map(str::to_owned),
                _ => None,
            };
            Ok(messages.into_iter().filter_map(first).collect())
        })
    }

    /// Makes every session look as if it was renewed since the backup, as any in use is within 15 minutes.
    pub(super) fn renew_sessions(&self, devices: &[&Device]) -> Result<()> {
        self.sql("UPDATE meta.sessions SET access_expires_at = created_at")?;
        devices.iter().try_for_each(|device| device.must(&["whoami"]).map(drop))
    }
}

pub(super) fn invite(host: &Device, pool: &str) -> Result<String> {
    Ok(host.must(&["pool", "invite", pool])?["invite"].as_str().context("an invite")?.to_owned())
}

pub(super) fn join(host: &Device, guest: &Device, pool: &str) -> Result<()> {
    guest.must_with(&["pool", "join", "-"], &invite(host, pool)?).map(drop)
}

/// Returns the names of a device's pools, sorted. This is also the shortest command by which a device returns.
pub(super) fn pools(device: &Device) -> Result<Vec<String>> {
    sorted_texts(&device.must(&["pool", "ls"])?, "name")
}

/// Returns the login names of a pool's members, sorted.
pub(super) fn members(device: &Device, pool: &str) -> Result<Vec<String>> {
    sorted_texts(&device.must(&["pool", "members", pool])?, "login_name")
}

fn sorted_texts(list: &Value, key: &str) -> Result<Vec<String>> {
    let texts = list.as_array().context("a list")?.iter().filter_map(|item| item[key].as_str());
    let mut texts: Vec<String> = texts.map(str::to_owned).collect();
    texts.sort();
    Ok(texts)
}

/// Runs a command that must fail with these words.
pub(super) fn must_fail(device: &Device, command: &[&str], words: &str) -> Result<()> {
    let outcome = device.run(command)?;
    ensure!(outcome.code != Some(0) && outcome.stdout.contains(words), "{} {command:?}: {outcome:?}", device.name);
    Ok(())
}

/// Waits until the open pool's status has a problem of this kind, and returns it.
pub(super) fn wait_problem(device: &Device, kind: &str) -> Result<Value> {
    wait_until(kind, DEADLINE, || {
        Some(device.must(&["status"]).ok()?["problem"].clone()).filter(|it| it["kind"] == kind)
    })
}

/// Waits until the open pool is connected to the cluster and has no problem.
pub(super) fn wait_recovered(device: &Device) -> Result<()> {
    let is_well = |status: &Value| status["cluster_connected"] == true && status["problem"].is_null();
    wait_until("recovery", DEADLINE, || device.must(&["status"]).ok().filter(is_well)).map(drop)
}
