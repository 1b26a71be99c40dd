//! Emulates one node's host with a preloaded library, to control its process, disk and wall clock.

mod power_loss;
#[cfg(test)]
mod tests;

use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use rockpool_base::Rng;
use rockpool_e2e::Process;
use rockpool_e2e::preload::{self, Environment};
use rustix::process::Signal;

/// Source of the preloaded library, for programs that do I/O through the C library.
pub(crate) const PRELOAD_LIBRARY_SOURCE: &str = include_str!("host.c");
/// Source of the library for programs that make direct system calls. It supports neither run-time fault settings nor
/// redirected connections.
pub(crate) const SYSCALL_WATCHER_SOURCE: &str = include_str!("watch.c");
/// Sync latency of a healthy emulated disk.
pub(crate) const HEALTHY_FSYNC_MICROS: i64 = 500;

/// Builds [`PRELOAD_LIBRARY_SOURCE`] or [`SYSCALL_WATCHER_SOURCE`] in `folder`.
pub(crate) fn build_library(folder: &Path, source: &str) -> Result<PathBuf> {
    fs::create_dir_all(folder)?;
    fs::write(folder.join("journal.h"), include_str!("journal.h"))?;
    preload::build(folder, "host", source)
}

/// A fault setting of the emulated host that can be changed while the process runs.
#[derive(Clone, Copy)]
pub(crate) enum Knob {
    /// Full disk. At 1, files cannot be created or grow. At 2, overwrites also fail, as on a copy-on-write file system.
    Full,
    /// When this setting is 1, syncs report success without persisting anything.
    SkipSyncs,
    SyncMicros,
    /// Offset of the wall clock, in seconds.
    ClockSeconds,
}

pub(crate) struct Host {
    pub data: PathBuf,
    journals: PathBuf,
    knobs: File,
    environment: Environment,
    process: Option<Process>,
    /// The length of the node's output log when the current process started.
    log_bytes_before: usize,
}

impl Host {
    /// Creates a simulated machine whose disk is the canonical path `data`. Each route redirects connections from its
    /// first port to its second.
    pub(crate) fn new(data: PathBuf, library: &Path, routes: &[(u16, u16)]) -> Result<Host> {
        let (journals, knobs) = (data.with_extension("unsynced"), data.with_extension("knobs"));
        fs::create_dir_all(&journals)?;
        let paths =
            [("LD_PRELOAD", library), ("STORM_DATA", &data), ("STORM_JOURNALS", &journals), ("STORM_KNOBS", &knobs)];
        let mut environment = paths.map(|(name, path)| (name.to_owned(), path.display().to_string())).to_vec();
        environment.extend(routes.iter().map(|(port, instead)| (format!("STORM_ROUTE_{port}"), instead.to_string())));
        let host =
            Host { data, journals, knobs: File::create(knobs)?, environment, process: None, log_bytes_before: 0 };
        host.set_fault_setting(Knob::SyncMicros, HEALTHY_FSYNC_MICROS)?;
        host.set_fault_setting(Knob::ClockSeconds, 0)?;
        Ok(host)
    }

    pub(crate) fn set_fault_setting(&self, knob: Knob, value: i64) -> Result<()> {
        Ok(self.knobs.write_all_at(&value.to_ne_bytes(), knob as u64 * 8)?)
    }

    pub(crate) fn start(&mut self, mut command: Command) -> Result<()> {
        command.envs(self.environment.clone());
        self.log_bytes_before = self.read_log().len();
        let name = self.data.file_name().unwrap_or_default().to_string_lossy();
        self.process = Some(Process::start(&name, command, &self.data.with_extension("log"), false)?);
        Ok(())
    }

    fn read_log(&self) -> Vec<u8> {
        fs::read(self.data.with_extension("log")).unwrap_or_default()
    }

    /// Returns true if the process is running but has not yet logged that it is ready.
    pub(crate) fn is_starting(&self) -> bool {
        let log = self.read_log();
        self.is_up()
            && !String::from_utf8_lossy(log.get(self.log_bytes_before..).unwrap_or_default()).contains("is ready")
    }

    pub(crate) fn is_up(&self) -> bool {
        self.process.is_some()
    }

    pub(crate) fn signal(&mut self, signal: Signal) -> Result<()> {
        self.check_alive()?;
        self.process.as_ref().map_or(Ok(()), |process| process.signal(signal))
    }

    pub(crate) fn kill(&mut self) -> Result<()> {
        self.check_alive()?;
        self.process.take().map_or(Ok(()), |mut process| process.kill9())
    }

    /// Kills the process and discards all unsynced data, or a random part if an RNG is given. Returns the number of
    /// changes undone.
    pub(crate) fn lose_power(&mut self, tear_rng: Option<&mut Rng>) -> Result<usize> {
        self.kill()?;
        let undone = power_loss::discard_unsynced(&self.data, &self.journals, tear_rng)
            .context("the harness failed to undo unsynced changes")?;
        self.kill_keeping_writes()?;
        Ok(undone)
    }

    /// Kills the process, and treats all its writes as durable.
    pub(crate) fn kill_keeping_writes(&mut self) -> Result<()> {
        self.kill()?;
        rockpool_e2e::process::remove_folder(&self.journals);
        Ok(fs::create_dir(&self.journals)?)
    }

    /// Kills the process and deletes its data.
    pub(crate) fn lose_disk(&mut self) -> Result<()> {
        self.kill_keeping_writes()?;
        rockpool_e2e::process::remove_folder(&self.data);
        Ok(fs::create_dir(&self.data)?)
    }

    /// Fails if the process has exited unexpectedly.
    pub(crate) fn check_alive(&mut self) -> Result<()> {
        let Some(process) = &mut self.process else { return Ok(()) };
        if process.is_running() {
            return Ok(());
        }
        let status = process.wait(Duration::ZERO)?;
        Err(process.error_with_log(&format!("ended by itself ({status})")))
    }

    /// Fails if the log shows a panic, which a process can survive in a thread or task.
    pub(crate) fn check_log_for_panic(&self) -> Result<()> {
        let log = self.data.with_extension("log");
        for line in String::from_utf8_lossy(&fs::read(&log)?).lines() {
            ensure!(!line.contains("panicked"), "a panic in {}: {line}", log.display());
        }
        Ok(())
    }
}
