//! This process's settings, and the processes that it starts.

use std::io;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use super::kernel::disable_huge_pages;
pub use super::kernel::{BROWSER_COMMAND, HAS_SYSTEMD, lower_thread_priority};

/// Sets up the process at its start. It then writes no core dump, which would contain keys, passwords and messages.
pub fn prepare() {
    let none = Rlimit { current: Some(0), maximum: getrlimit(Resource::Core).maximum };
    if let Err(error) = setrlimit(Resource::Core, none) {
        tracing::debug!(%error, "cannot disable core dumps");
    }
    disable_huge_pages();
}

/// Returns whether a script or another program has started this process. An interactive shell gives each command a process
/// group of its own.
#[doc(hidden)]
pub fn is_part_of_script() -> bool {
    rustix::process::getpgrp() != rustix::process::getpid()
}

/// Starts a process that outlives this one and its terminal. It must call [`finish_detaching`].
pub fn spawn_detached(command: &mut Command) -> io::Result<Child> {
    command.spawn()
}

/// Shields a process from [`spawn_detached`] from the terminal's SIGHUP.
pub fn finish_detaching() -> io::Result<()> {
    rustix::process::setsid()?;
    Ok(())
}

/// Opens an HTML file with [`BROWSER_COMMAND`], in a process group of its own, so that Ctrl-C spares the browser.
pub fn open_in_browser(file: &Path) -> io::Result<()> {
    let mut opener = tokio::process::Command::new(BROWSER_COMMAND);
    opener.arg(file).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    opener.process_group(0).spawn().map(drop)
}
