//! Network namespaces that leave nothing behind.
//!
//! They have no names and no wire to the machine's own network. Each is held by a process that reads a pipe from this one, so it
//! ends with this program however that ends. Who is not root gets them inside a user namespace, where the system allows that.

use crate::process::spawn;
use anyhow::{Context, Result, bail, ensure};
use std::io::Read;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;

/// A network of its own. Clones are the same one.
#[derive(Clone, Debug)]
pub struct Namespace(Arc<Holder>);

#[derive(Debug)]
struct Holder(Child);

impl Drop for Holder {
    fn drop(&mut self) {
        // Closes its pipe first.
        let _ = self.0.wait();
    }
}

fn is_root() -> bool {
    rustix::process::geteuid().is_root()
}

impl Namespace {
    /// One with nothing but a loopback.
    pub fn new() -> Result<Namespace> {
        let mut unshare = Command::new("unshare");
        unshare.args((!is_root()).then_some("--map-root-user"));
        Namespace::held_by(unshare)
    }

    /// Another one, that can be wired to this one.
    pub fn sibling(&self) -> Result<Namespace> {
        Namespace::held_by(self.enter(&Command::new("unshare")))
    }

    fn held_by(mut unshare: Command) -> Result<Namespace> {
        unshare.args(["--net", "sh", "-c", "echo; exec cat"]);
        unshare.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = unshare.spawn().context("starting unshare")?;
        // Until it has said something, its network may still be the machine's.
        if child.stdout.take().context("standard output is piped")?.read_exact(&mut [0]).is_err() {
            bail!("{}", String::from_utf8_lossy(&child.wait_with_output()?.stderr).trim());
        }
        let namespace = Namespace(Arc::new(Holder(child)));
        namespace.run("ip link set lo up")?;
        Ok(namespace)
    }

    /// What `ip link ... netns` knows it by.
    pub fn id(&self) -> u32 {
        self.0.0.id()
    }

    /// The same command, to be run in here.
    pub fn enter(&self, command: &Command) -> Command {
        let mut entering = Command::new("nsenter");
        entering.args(["--target", &self.id().to_string(), "--net"]);
        if !is_root() {
            entering.args(["--user", "--preserve-credentials"]);
        }
        entering.arg(command.get_program()).args(command.get_args());
        entering.envs(command.get_envs().filter_map(|(name, value)| Some((name, value?))));
        entering
    }

    /// Runs lines of shell in here, all of which must succeed.
    pub fn run(&self, script: &str) -> Result<()> {
        let mut shell = self.enter(Command::new("sh").arg("-ec").arg(format!("PATH=$PATH:/usr/sbin:/sbin\n{script}")));
        let (child, _listed) = spawn(shell.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::piped()))?;
        let output = child.wait_with_output()?;
        ensure!(output.status.success(), "{}\nin: {script}", String::from_utf8_lossy(&output.stderr).trim());
        Ok(())
    }
}
