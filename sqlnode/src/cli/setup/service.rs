//! Starts and stops the node: as systemd's service where that is installed, or else as a process in the background.

use std::fs::{self, File};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use rockpool_backup::backup::usage_error;
use rockpool_cluster::error::StartError;
use rockpool_cluster::identity::write_atomically;
use rustix::process::{Pid, Signal, geteuid, kill_process};

use super::plan::Join;
use crate::cli::folder::KnownNodes;
use crate::cli::hosting;
use crate::cli::ready::check_node_ready;
use crate::cli::start::shell_quote;

pub(in crate::cli) const SERVICE_DATA: &str = "/var/lib/rockpool";
const SERVICE_CONFIG: &str = "/etc/rockpool/rockpool.toml";
const UNIT: &str = "rockpool-node";
/// The unit reads its environment from this file.
const JOIN_FILE: &str = "/run/rockpool-node.join";
const DROP_IN: &str = "/etc/systemd/system/rockpool-node.service.d/setup.conf";
const CREDENTIAL_PREFIXES: [&str; 5] = ["AWS_", "PGPASS", "PGSSL", "ROCKPOOL_STORE", "ROCKPOOL_TURN_SECRET"];
/// A node that joins may first have to fetch all data.
const START_TIMEOUT: Duration = Duration::from_secs(600);
const STOP_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// How often a slow start says what it waits for.
const REPORT_INTERVAL: Duration = Duration::from_secs(15);

pub(super) struct Service {
    data: PathBuf,
    pub(super) is_systemd: bool,
    is_unit_changed: bool,
    was_restarted: bool,
    child: Option<Child>,
}

/// Runs a program to its end, and returns its output.
pub(super) fn output_of(command: &mut Command) -> Result<String, StartError> {
    let output =
        command.stdin(Stdio::null()).output().map_err(StartError::io("run", command.get_program().as_ref()))?;
    let text = |bytes| String::from_utf8_lossy(bytes).trim().trim_start_matches("rockpool-node: ").to_owned();
    if output.status.success() { Ok(text(&output.stdout)) } else { Err(StartError::Unfinished(text(&output.stderr))) }
}

pub(super) fn this_program() -> Result<PathBuf, StartError> {
    std::env::current_exe().map_err(StartError::io("find", "rockpool-node".as_ref()))
}

fn systemctl(arguments: &[&str]) -> Result<String, StartError> {
    output_of(Command::new("systemctl").args(arguments))
}

impl Service {
    pub(super) fn find(folder: Option<&PathBuf>) -> Result<Service, StartError> {
        let is_systemd = folder.is_none_or(|folder| folder == Path::new(SERVICE_DATA))
            && Path::new("/run/systemd/system").exists()
            && systemctl(&["cat", UNIT]).is_ok();
        let data = folder.map_or(Path::new(if is_systemd { SERVICE_DATA } else { "rockpool-data" }), PathBuf::as_path);
        let data = PathBuf::from_iter(std::path::absolute(data).map_err(StartError::io("look at", data))?.components());
        if !is_systemd {
            rockpool_runtime::create_folder_durably(&data, 0o700).map_err(StartError::io("make the folder", &data))?;
            if fs::metadata(&data).is_ok_and(|folder| folder.uid() != geteuid().as_raw()) {
                return Err(StartError::Foreign(format!(
                    "{} belongs to another user; run setup as that one",
                    data.display()
                )));
            }
        } else if !geteuid().is_root() {
            return Err(usage_error(
                "the service needs root: sudo rockpool-node setup. Or give a folder of yours with --data",
            ));
        } else if !data.exists() || !Path::new(SERVICE_CONFIG).exists() {
            output_of(Command::new(this_program()?.with_file_name("rockpool-nodectl")).arg("prepare"))?;
        }
        Ok(Service { data, is_systemd, is_unit_changed: false, was_restarted: false, child: None })
    }

    /// Keeps a second setup out until the result is dropped.
    pub(super) fn lock(&self) -> Result<File, StartError> {
        let folder = File::open(&self.data).map_err(StartError::io("open", &self.data))?;
        match folder.try_lock() {
            Err(fs::TryLockError::WouldBlock) => {
                Err(StartError::Unfinished("another setup is running for this node".into()))
            }
            _ => Ok(folder),
        }
    }

    pub(super) fn data(&self) -> &Path {
        &self.data
    }

    /// Returns the path beside the data folder that has its name and this ending.
    pub(super) fn beside_data(&self, ending: &str) -> PathBuf {
        let mut path = self.data.clone();
        path.as_mut_os_string().push(ending);
        path
    }

    pub(super) fn config_file(&self) -> Option<&'static Path> {
        self.is_systemd.then_some(Path::new(SERVICE_CONFIG))
    }

    pub(super) fn may_bind_low_ports(&self) -> bool {
        self.is_systemd || geteuid().is_root()
    }

    pub(super) fn was_restarted(&self) -> bool {
        self.was_restarted
    }

    pub(super) fn needs_restart(&self) -> bool {
        self.is_unit_changed
    }

    pub(super) fn is_running(&self) -> bool {
        File::open(self.data.join("LOCK")).is_ok_and(|lock| lock.try_lock_shared().is_err())
    }

    /// Lets the service write to a folder, from its next start.
    pub(super) fn allow_writing(&mut self, folder: &str) -> Result<(), StartError> {
        let (path, line) =
            (Path::new(DROP_IN), format!("ReadWritePaths={:?}\n", format!("-{folder}").replace('%', "%%")));
        let text =
            fs::read_to_string(path).unwrap_or_else(|_| "# Written by rockpool-node setup.\n[Service]\n".to_owned());
        if self.is_systemd && !text.contains(&line) {
            fs::create_dir_all(path.with_file_name("")).map_err(StartError::io("write", path))?;
            write_atomically(path, (text + &line).as_bytes(), 0o644)?;
            self.is_unit_changed = true;
            systemctl(&["daemon-reload"])?;
        }
        Ok(())
    }

    pub(super) async fn stop(&mut self) -> Result<(), StartError> {
        if self.is_systemd {
            // A node without its token would create a cluster of its own, so the service stops first.
            return systemctl(&["stop", UNIT]).map(|_| drop(fs::remove_file(JOIN_FILE)));
        }
        if let Some(mut child) = self.child.take() {
            if matches!(child.try_wait(), Ok(None)) && kill_process(Pid::from_child(&child), Signal::TERM).is_ok() {
                child.wait().map_err(StartError::io("stop", &self.data))?;
            }
        } else if let Some(holder) = self.lock_holder() {
            let _ = kill_process(holder, Signal::TERM);
        }
        let deadline = Instant::now() + STOP_TIMEOUT;
        while self.is_running() {
            if Instant::now() > deadline {
                return Err(StartError::Locked { path: self.data.clone(), process: None });
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// Refuses to take over a node that has credentials in its environment, unless they can be passed on.
    pub(super) fn check_environment(&self) -> Result<(), StartError> {
        let Some(holder) = self.lock_holder().filter(|_| !self.is_systemd) else { return Ok(()) };
        let variables = fs::read(format!("/proc/{}/environ", holder.as_raw_nonzero())).unwrap_or_default();
        let variables = String::from_utf8_lossy(&variables);
        let names = variables.split('\0').filter_map(|variable| Some(variable.split_once('=')?.0));
        let is_credential = |name: &str| CREDENTIAL_PREFIXES.iter().any(|prefix| name.starts_with(prefix));
        match Vec::from_iter(names.filter(|name| is_credential(name) && std::env::var_os(name).is_none())).join(", ") {
            missing if missing.is_empty() => Ok(()),
            missing => Err(StartError::Unfinished(format!(
                "the running node has {missing} in its environment, which a restart would lose. Set that for setup too"
            ))),
        }
    }

    /// Returns the process in the lock file, if it has that file open. In a container its number means another.
    fn lock_holder(&self) -> Option<Pid> {
        let lock = fs::canonicalize(self.data.join("LOCK")).ok()?;
        let number: i32 = fs::read_to_string(&lock).ok()?.trim().parse().ok()?;
        let mut open = fs::read_dir(format!("/proc/{number}/fd")).ok()?.flatten();
        open.any(|file| fs::read_link(file.path()).is_ok_and(|path| path == lock)).then(|| Pid::from_raw(number))?
    }

    /// Stops the node if it runs, starts it, and waits until it is ready.
    pub(super) async fn restart(&mut self, join: Option<&Join>) -> Result<(), StartError> {
        self.was_restarted = true;
        self.stop().await?;
        self.spawn(&Vec::from_iter(
            join.into_iter()
                .flat_map(|it| [("ROCKPOOL_JOIN", it.member.clone()), ("ROCKPOOL_TOKEN", it.token.to_string())]),
        ))?;
        let (began, mut reported) = (Instant::now(), Instant::now());
        while let Err(why) = self.check_ready().await {
            if self.has_exited() {
                let cause = self.last_error().replace("own with --web", "own with --listen");
                let advice = join.filter(|_| cause.contains("reach")).map(|it| {
                    format!(
                        "\nTo be joined, {} needs that port open, and `rockpool-node setup --advertise ITS_HOST`.",
                        it.member
                    )
                });
                return Err(StartError::Unreachable(format!(
                    "the node did not start: {cause}{}",
                    advice.unwrap_or_default()
                )));
            }
            if began.elapsed() > START_TIMEOUT {
                return Err(why);
            }
            if reported.elapsed() > REPORT_INTERVAL {
                super::members::check_inbound(&self.data).await?;
                super::progress(&format!("Still waiting: {why}"));
                reported = Instant::now();
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// Another node may answer at the HTTP port, but not with this folder's certificate.
    async fn check_ready(&self) -> Result<(), StartError> {
        check_node_ready(&self.data).await?;
        hosting::overview(&KnownNodes::read(&self.data)?).await.map(drop)
    }

    fn spawn(&mut self, variables: &[(&str, String)]) -> Result<(), StartError> {
        if self.is_systemd {
            let lines = String::from_iter(variables.iter().map(|(name, value)| format!("{name}={value}\n")));
            write_atomically(JOIN_FILE.as_ref(), lines.as_bytes(), 0o600)?;
            return systemctl(&["start", UNIT]).map(drop);
        }
        let path = self.beside_data(".log");
        let log = File::options()
            .create(true)
            .append(true)
            .mode(0o600)
            .open(&path)
            .map_err(StartError::io("write", &path))?;
        let mut command = Command::new(this_program()?);
        command.args(["start", "--data"]).arg(&self.data).envs(variables.iter().cloned());
        // In a group of its own, it gets no signal from the terminal.
        let child = command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(log).process_group(0).spawn();
        self.child = Some(child.map_err(StartError::io("start", &self.data))?);
        Ok(())
    }

    fn has_exited(&mut self) -> bool {
        match &mut self.child {
            Some(child) => !matches!(child.try_wait(), Ok(None)),
            None => systemctl(&["is-active", "--quiet", UNIT]).is_err(),
        }
    }

    /// Returns the message with which the node exited.
    fn last_error(&self) -> String {
        let log = if self.is_systemd {
            let _ = output_of(Command::new("journalctl").arg("--sync"));
            output_of(Command::new("journalctl").args(["--quiet", "--output=cat", "--lines=10", "--identifier", UNIT]))
                .ok()
        } else {
            fs::read_to_string(self.beside_data(".log")).ok()
        };
        let log = log.unwrap_or_default();
        let message = log.rsplit_once("rockpool-node: ").map(|(_, message)| message.trim());
        let message = message.or(log.lines().last()).unwrap_or("it left no message");
        // The node names flags of `start`.
        match message.rsplit_once("another address with --") {
            Some((cause, "web")) => format!("{cause}another address with --listen"),
            Some((cause, setting)) => format!("{cause}another address for `{setting}` in rockpool.toml"),
            None => message.to_owned(),
        }
    }

    /// Makes the node start at boot, if it is the service.
    pub(super) fn enable(&self) -> Result<(), StartError> {
        if self.is_systemd {
            let _ = fs::remove_file(JOIN_FILE);
            systemctl(&["enable", "--quiet", UNIT])?;
        }
        Ok(())
    }

    pub(super) fn warning(&self) -> Option<String> {
        let log = self.beside_data(".log");
        (!self.is_systemd).then(|| {
            format!(
                "The node is no service, and logs to {}. After a reboot, run: {}",
                log.display(),
                self.command_line("setup")
            )
        })
    }

    /// Returns how the operator runs a command on this node.
    pub(super) fn command_line(&self, command: &str) -> String {
        match self.is_systemd {
            true => format!("sudo rockpool-nodectl {command}"),
            false => format!("rockpool-node {command} --data {}", shell_quote(&self.data.display().to_string())),
        }
    }
}
