//! Child process management and polling helpers for end-to-end tests.

use anyhow::{Context, Result, anyhow, bail};
use rustix::process::{Pid, Signal, kill_process};
use std::collections::BTreeSet;
use std::fs::File;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

#[doc(hidden)]
pub use crate::aliases::process::*;

/// Polling interval for conditions.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Returns the path of one of the built binaries.
pub fn binary(name: &str) -> Result<PathBuf> {
    let folder = match std::env::var_os("ROCKPOOL_BIN_DIR") {
        Some(folder) => PathBuf::from(folder),
        None => {
            let own = std::env::current_exe()?;
            let folder = own.parent().context("the test has no folder")?;
            // Tests run from target/PROFILE/deps, the demo from target/PROFILE.
            if folder.ends_with("deps") {
                folder.parent().context("deps has no parent")?.to_path_buf()
            } else {
                folder.to_path_buf()
            }
        }
    };
    let path = folder.join(name);
    if !path.exists() {
        bail!("{} is not built. Run: make build (for target/debug: make quick)", path.display());
    }
    Ok(path)
}

/// Factor between an expected duration and its timeout. Timeouts only detect hangs: no test or demo should fail because
/// the machine is slow.
pub const TIMEOUT_FACTOR: u32 = 6;

/// Polls `condition` until it returns a value. Fails, naming `what`, after [`TIMEOUT_FACTOR`] times `expected`.
pub fn wait_until<T>(what: &str, expected: Duration, condition: impl FnMut() -> Option<T>) -> Result<T> {
    let deadline = expected * TIMEOUT_FACTOR;
    within(deadline, condition).with_context(|| format!("timed out after {deadline:?} waiting for: {what}"))
}

/// Polls `condition` for up to `time`, and returns its first value.
pub fn within<T>(time: Duration, mut condition: impl FnMut() -> Option<T>) -> Option<T> {
    let start = Instant::now();
    loop {
        if let Some(answer) = condition() {
            return Some(answer);
        }
        if start.elapsed() > time {
            return None;
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// Returns a free loopback port that no other test process gets while this one lives.
pub fn free_port() -> Result<u16> {
    crate::ports::claim_port().context("no port is free")
}

/// Wraps a command in a file size limit, so that writes beyond `file_bytes_max` fail as on a full disk.
pub fn with_file_size_limit(command: Command, file_bytes_max: Option<u64>) -> Command {
    let Some(bytes) = file_bytes_max else { return command };
    let mut shell = Command::new("sh");
    // `ulimit -f` counts blocks of 512 bytes. Without the trap, SIGXFSZ would kill the process instead of failing the
    // write.
    shell.arg("-c").arg(format!("trap '' XFSZ; ulimit -f {}; exec \"$@\"", bytes / 512)).arg("sh");
    shell.arg(command.get_program()).args(command.get_args());
    shell
}

/// Pids of running children, which are killed if this program is interrupted.
static CHILD_PIDS: Mutex<BTreeSet<u32>> = Mutex::new(BTreeSet::new());

fn lock_child_pids() -> MutexGuard<'static, BTreeSet<u32>> {
    CHILD_PIDS.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Guard that keeps a child process registered for being killed on an interrupt.
#[derive(Debug)]
pub struct ChildGuard(u32);

impl Drop for ChildGuard {
    fn drop(&mut self) {
        lock_child_pids().remove(&self.0);
    }
}

/// Spawns a child process, and registers it to be killed by the handler that [`on_interrupt`] installs.
pub fn spawn(command: &mut Command) -> std::io::Result<(Child, ChildGuard)> {
    // Holds the lock until the child is registered, so that no child starts while the interrupt handler is killing the
    // children.
    let mut children = lock_child_pids();
    let child = command.spawn()?;
    children.insert(child.id());
    let guard = ChildGuard(child.id());
    Ok((child, guard))
}

/// Installs a handler for SIGINT, SIGTERM and SIGHUP that kills all children, runs `tidy`, and exits with its result.
pub fn on_interrupt(tidy: impl FnOnce() -> i32 + Send + 'static) -> Result<()> {
    use tokio::signal::unix::{SignalKind, signal};
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let entered = runtime.enter();
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    let mut hang_up = signal(SignalKind::hangup())?;
    drop(entered);
    std::thread::spawn(move || {
        runtime.block_on(async {
            tokio::select! {
                _ = interrupt.recv() => {}
                _ = terminate.recv() => {}
                _ = hang_up.recv() => {}
            }
        });
        let children = lock_child_pids();
        for pid in children.iter().filter_map(|pid| Pid::from_raw(i32::try_from(*pid).ok()?)) {
            // Ignores errors: the child may already have exited.
            let _ = kill_process(pid, Signal::KILL);
        }
        std::process::exit(tidy());
    });
    Ok(())
}

/// Blocks forever if an interrupt is killing the children, so that their death is not reported as a failure.
pub fn halt_if_interrupted() {
    drop(lock_child_pids());
}

/// Removes a folder, retrying while killed processes may still be writing to it.
pub fn remove_folder(folder: &Path) {
    let gone = || std::fs::remove_dir_all(folder).is_ok() || !folder.exists();
    if wait_until("the folder to be gone", Duration::from_secs(5), || gone().then_some(())).is_err() {
        eprintln!("{} could not be removed", folder.display());
    }
}

/// A child process. Killed when dropped.
#[derive(Debug)]
pub struct Process {
    child: Child,
    _guard: ChildGuard,
    /// The process's name in error messages.
    pub name: String,
    /// File that receives the process's standard error.
    pub log: PathBuf,
}

impl Process {
    /// Starts `command` with its standard error in `log`. Standard output goes there too, unless `piped`.
    pub fn start(name: &str, mut command: Command, log: &Path, piped: bool) -> Result<Process> {
        let file = File::options()
            .create(true)
            .append(true)
            .open(log)
            .with_context(|| format!("opening {}", log.display()))?;
        command.stdin(Stdio::null()).stderr(file.try_clone()?);
        if piped {
            command.stdout(Stdio::piped());
        } else {
            command.stdout(file);
        }
        let (child, guard) = spawn(&mut command).with_context(|| format!("starting {name}: {command:?}"))?;
        Ok(Process { child, _guard: guard, name: name.to_string(), log: log.to_path_buf() })
    }

    /// Takes the piped standard output. Later calls return `None`.
    pub fn take_stdout(&mut self) -> Option<std::process::ChildStdout> {
        self.child.stdout.take()
    }

    /// Takes the piped standard output as lines. The iterator fails if a line takes longer than `deadline`.
    pub fn take_lines(&mut self, deadline: Duration) -> Result<impl Iterator<Item = Result<String>> + use<>> {
        let stdout = self.take_stdout().context("standard output is piped")?;
        let (sender, lines) = mpsc::channel();
        std::thread::spawn(move || BufReader::new(stdout).lines().try_for_each(|line| sender.send(line)));
        let name = self.name.clone();
        Ok(std::iter::from_fn(move || match lines.recv_timeout(deadline) {
            Ok(line) => Some(line.map_err(Into::into)),
            Err(RecvTimeoutError::Timeout) => Some(Err(anyhow!("{name} printed nothing for {deadline:?}"))),
            Err(RecvTimeoutError::Disconnected) => None,
        }))
    }

    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    pub fn is_running(&mut self) -> bool {
        matches!(self.child.try_wait(), Ok(None))
    }

    /// Sends SIGKILL and waits for the process to exit.
    pub fn kill9(&mut self) -> Result<()> {
        self.child.kill()?;
        self.child.wait()?;
        Ok(())
    }

    pub fn signal(&self, signal: Signal) -> Result<()> {
        let pid = Pid::from_raw(i32::try_from(self.child.id())?).context("a child has a pid")?;
        Ok(kill_process(pid, signal)?)
    }

    /// Waits for the process to exit.
    pub fn wait(&mut self, deadline: Duration) -> Result<ExitStatus> {
        let what = format!("the end of {}", self.name);
        wait_until(&what, deadline, || self.child.try_wait().ok().flatten())
    }

    /// Sends SIGTERM and waits for the process to exit.
    pub fn terminate(&mut self, deadline: Duration) -> Result<ExitStatus> {
        self.signal(Signal::TERM)?;
        self.wait(deadline)
    }

    /// Returns the last lines of the process's log, for error messages.
    pub fn log_tail(&self) -> String {
        let text = std::fs::read(&self.log).unwrap_or_default();
        let text = String::from_utf8_lossy(&text);
        let lines: Vec<&str> = text.lines().collect();
        lines[lines.len().saturating_sub(15)..].join("\n")
    }

    /// Builds an error that includes the last lines of the process's log.
    pub fn error_with_log(&self, what: &str) -> anyhow::Error {
        anyhow!("{}: {what}\n--- end of {} ---\n{}", self.name, self.log.display(), self.log_tail())
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
