//! The programs that are compared, and what a trial needs of each.

mod chat;
mod croc;
mod pool;
mod rockpool;
mod rsync;
mod sending_tab;
mod syncthing;
mod tab;

use super::payload::Payload;
use super::programs;
use super::rows::{Row, Scenario};
use super::settings::Rival;
use anyhow::{Result, bail};
use rockpool_e2e::lab::Network;
use rockpool_e2e::namespace::Namespace;
use std::path::{Path, PathBuf};
use std::process::Command;

pub(crate) use tab::check_prerequisites as check_tab_prerequisites;

/// The surroundings of one transfer. The senders run on the network's remote machines, the receiver on its hub.
pub(super) struct Setup<'a> {
    pub row: &'a Row,
    pub network: &'a Network,
    pub payload: &'a Payload,
    /// For state and logs.
    pub folder: &'a Path,
    /// The empty folder that gets the copy.
    pub destination: &'a Path,
}

/// A transfer whose sender is ready. Dropping it ends its processes.
pub(super) trait Transfer {
    /// Asks for the payload. The clock starts here.
    fn start(&mut self) -> Result<()>;
    /// Returns whether the copy is complete and on the disk. The clock stops here.
    fn is_done(&mut self) -> Result<bool>;
    /// Returns the processes of each sending machine, without their descendants.
    fn sender_pids(&self) -> Vec<Vec<u32>>;
    fn receiver_pids(&self) -> Vec<u32>;
    /// Puts a finished copy into the destination, if it is not there yet.
    fn export_copy(&mut self) -> Result<()> {
        Ok(())
    }
    /// Returns the one-way delay of each chat message sent meanwhile, in milliseconds.
    fn chat_delays_ms(&mut self) -> Result<Vec<f64>> {
        Ok(Vec::new())
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Kind {
    Rockpool,
    RsyncCubic,
    RsyncBbr,
    Croc,
    Syncthing,
}

/// A program as it appears in the results.
#[derive(Clone, Debug)]
pub(super) struct Tool {
    pub name: String,
    pub kind: Kind,
    pub program: PathBuf,
}

impl Tool {
    /// Finds the tools that stand for a rival, or says why it cannot run.
    pub(super) fn find(rival: &Rival) -> Result<Vec<Tool>> {
        let tool = |name: &str, kind, program| Tool { name: name.into(), kind, program };
        Ok(match rival {
            Rival::Rsync => {
                let program = programs::find("rsync", "apt-get install rsync")?;
                vec![tool("rsync Cubic", Kind::RsyncCubic, program.clone()), tool("rsync BBR", Kind::RsyncBbr, program)]
            }
            Rival::Croc => vec![tool("croc", Kind::Croc, programs::find("croc", "conda-forge has it")?)],
            Rival::Syncthing => {
                vec![tool("Syncthing", Kind::Syncthing, programs::find("syncthing", "conda-forge has version 2")?)]
            }
            Rival::Sendme => bail!("this benchmark has no driver for sendme"),
            Rival::Release(folder) => vec![tool("Rockpool", Kind::Rockpool, folder.join("rockpool"))],
        })
    }

    /// Returns the first line of `--version`, asked on `machine`.
    pub(super) fn version(&self, machine: &Namespace, home: &Path) -> Result<String> {
        let said = programs::output(machine, Command::new(&self.program).arg("--version").env("HOME", home), "")?;
        let line = said.lines().next().unwrap_or_default().split_whitespace().collect::<Vec<_>>().join(" ");
        if self.kind == Kind::Syncthing && line.starts_with("syncthing v1.") {
            bail!("Syncthing 1 is installed, and version 2 is needed (conda-forge has it)");
        }
        Ok(line)
    }

    pub(super) fn is_rsync(&self) -> bool {
        matches!(self.kind, Kind::RsyncCubic | Kind::RsyncBbr)
    }

    pub(super) fn takes_part_in(&self, scenario: Scenario) -> bool {
        self.kind == Kind::Rockpool
            || scenario == Scenario::AgainstRivals
            || (scenario == Scenario::AgainstRsync && self.is_rsync())
    }

    /// Starts the senders and whatever else precedes the request.
    pub(super) fn prepare(&self, setup: &Setup) -> Result<Box<dyn Transfer>> {
        // Cubic is the default of most systems, but this one's may differ.
        setup.network.set_congestion_control(if self.kind == Kind::RsyncBbr { "bbr" } else { "cubic" })?;
        Ok(match self.kind {
            Kind::Rockpool if setup.row.scenario == Scenario::Tab => Box::new(tab::prepare(&self.program, setup)?),
            Kind::Rockpool if setup.row.scenario == Scenario::SendingTab => {
                Box::new(sending_tab::prepare(&self.program, setup)?)
            }
            Kind::Rockpool => Box::new(rockpool::prepare(&self.program, setup)?),
            Kind::RsyncCubic | Kind::RsyncBbr => Box::new(rsync::prepare(&self.program, setup)?),
            Kind::Croc => Box::new(croc::prepare(&self.program, setup)?),
            Kind::Syncthing => Box::new(syncthing::prepare(&self.program, setup)?),
        })
    }
}

/// The receiver's command, which is prepared before the clock starts.
struct Download {
    command: Command,
    machine: Namespace,
    folder: PathBuf,
    process: Option<rockpool_e2e::Process>,
}

impl Download {
    fn new(command: Command, setup: &Setup) -> Download {
        Download { command, machine: setup.network.hub.clone(), folder: setup.folder.to_owned(), process: None }
    }

    fn start(&mut self) -> Result<()> {
        self.process = Some(programs::start(&self.machine, &self.command, &self.folder, "download")?);
        Ok(())
    }

    fn has_succeeded(&self) -> Result<bool> {
        self.process.as_ref().map_or(Ok(false), programs::has_succeeded)
    }

    fn pids(&self) -> Vec<u32> {
        self.process.iter().map(|process| process.pid()).collect()
    }
}
