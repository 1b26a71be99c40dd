//! The `service` command: manages a systemd user unit that keeps a pool open from login on.

mod run;
mod systemctl;
mod unit;

use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use clap::Subcommand;
use rockpool_device::operations::pools;
use serde::Serialize;
use serde_json::json;

use super::{Context, known_pools, print};
use crate::api::{ApiError, ErrorCode, Reply, Request, StatusView};
use crate::client::{Cluster, cluster_of};
use crate::home::{HomeFolder, KnownPool};
use crate::local_client::{DAEMON_WAIT_TIMEOUT, LocalClient};
use unit::Unit;

const START_POLL_INTERVAL: Duration = Duration::from_millis(100);

const INSTALL_HELP: &str = "\
Examples:
  rockpool service install reef
  rockpool --home ~/work-device service install crew    each home folder has its own unit
  rockpool service install reef --print                 only show the unit

It writes a unit to ~/.config/systemd/user, enables it and starts it. Run it again to change the pool, or after moving the \
program. `rockpool open`, `say`, `web` and the other commands use the service's pool as they do after `open --detach`.

If another process has a pool open in this home, the service waits until that one is closed. `rockpool close`, or opening \
another pool, stops the service until your next login or `systemctl --user start UNIT`.

The service starts without a network and connects when it can. It retries temporary errors with back-off, up to 5 minutes \
apart, and is restarted 10 seconds after a crash. It stays stopped if you must act, such as after this device was revoked. \
Its log is in `journalctl --user -u UNIT`. Set variables such as ROCKPOOL_ICE_SERVERS with `systemctl --user edit UNIT`.

systemd stops it when you log out. To keep it running, and to start it at boot, run `loginctl enable-linger`.";

#[derive(Subcommand, Debug)]
pub(super) enum ServiceCommand {
    /// Install and start the service for this home folder
    #[command(after_help = INSTALL_HELP)]
    Install {
        /// The pool's name, id or unique id prefix [default: the open pool, or else your only one]
        pool: Option<String>,
        /// Print the unit and install nothing
        #[arg(long)]
        print: bool,
        #[command(flatten)]
        options: run::Options,
    },
    /// Stop and remove the service; keys and history stay
    Uninstall,
    /// Show whether the service is installed and has its pool open
    #[command(
        after_help = "The exit status is 0 whatever the state. Programs read `state` from --json: not_installed, \
        starting, open, waiting (another process has a pool open), stopped or failed."
    )]
    Status,
    /// Keep a pool open in the foreground; the unit runs this
    #[command(hide = true)]
    Run {
        /// The pool's id
        pool: String,
        #[command(flatten)]
        options: run::Options,
    },
}

pub(super) async fn run(context: &Context, command: ServiceCommand) -> Result<(), ApiError> {
    if !rockpool_os::process::HAS_SYSTEMD && !matches!(command, ServiceCommand::Run { .. }) {
        let text = "this needs systemd, which only Linux has. At login, run: rockpool open POOL --detach";
        return Err(ApiError::new(ErrorCode::Unavailable, text));
    }
    match command {
        ServiceCommand::Install { pool, print, options } => install(context, pool.as_deref(), print, &options).await,
        ServiceCommand::Uninstall => uninstall(context).await,
        ServiceCommand::Status => {
            context.print(
                &read_service_status(&context.home, &UnitFile::for_home(&context.home)?).await?,
                print_service_status,
            );
            Ok(())
        }
        ServiceCommand::Run { pool, options } => run::run(context, &pool, &options).await,
    }
}

/// The location of the systemd unit file for a home folder.
struct UnitFile {
    name: String,
    folder: PathBuf,
}

impl UnitFile {
    fn for_home(home: &HomeFolder) -> Result<UnitFile, ApiError> {
        let variable = |name| std::env::var_os(name).map(PathBuf::from).filter(|path| path.is_absolute());
        let user = variable("HOME");
        let config = variable("XDG_CONFIG_HOME").or_else(|| Some(user.as_ref()?.join(".config"))).ok_or_else(|| {
            ApiError::new(
                ErrorCode::Invalid,
                "neither $XDG_CONFIG_HOME nor $HOME is set, so there is no folder for units",
            )
        })?;
        let default_home = user.and_then(|user| user.join(".rockpool").canonicalize().ok());
        Ok(UnitFile {
            name: unit::unit_name(home.root(), default_home.as_deref()),
            folder: config.join("systemd/user"),
        })
    }

    fn path(&self) -> PathBuf {
        self.folder.join(&self.name)
    }

    /// Returns the installed unit's pool id. A unit file that this program did not write is an error, so that it is
    /// never replaced or removed.
    fn installed_pool_id(&self) -> Result<Option<String>, ApiError> {
        let text = match std::fs::read(self.path()) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            other => other.map_err(|error| self.io_error("read", &error))?,
        };
        unit::parse_pool_id(&String::from_utf8_lossy(&text)).map(|id| Some(id.to_owned())).ok_or_else(|| {
            let path = print::format_path(&self.path());
            ApiError::new(
                ErrorCode::Denied,
                format!("{path} was not written by \"rockpool service\". Move it away first"),
            )
        })
    }

    fn write(&self, text: &str) -> Result<(), ApiError> {
        let replace = || {
            std::fs::create_dir_all(&self.folder)?;
            let partial = self.path().with_extension("new");
            let mut file = std::fs::File::create(&partial)?;
            file.write_all(text.as_bytes())?;
            file.sync_all()?;
            rockpool_os::rename(partial, self.path())
        };
        replace().map_err(|error| self.io_error("write", &error))
    }

    fn io_error(&self, action: &str, error: &io::Error) -> ApiError {
        ApiError::new(ErrorCode::Disk, format!("cannot {action} {}: {error}", print::format_path(&self.path())))
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
enum State {
    NotInstalled,
    Starting,
    Open,
    /// Another process has a pool open in this home.
    Waiting,
    Stopped,
    Failed,
}

/// The service status that `install` and `status` print.
#[derive(Serialize)]
struct Report {
    state: State,
    unit: String,
    path: String,
    pool_id: Option<String>,
    pool: Option<String>,
    /// True if the unit starts at login.
    enabled: bool,
    pid: Option<u32>,
    /// The exit status of the last run, if it failed.
    exit_status: Option<u8>,
}

async fn install(context: &Context, pool: Option<&str>, print: bool, options: &run::Options) -> Result<(), ApiError> {
    let home = &context.home;
    if !print {
        systemctl::require_user_manager().await?;
    }
    home.must_session()?;
    let cluster = cluster_of(home)?;
    let pool = choose_pool(home, &cluster, pool).await?;
    // Fail now on errors that would stop the service. This also stores the ledger, which the service needs to start
    // offline.
    pools::ensure_trusted(&cluster, &pool, options.trust_cluster).await?;

    let program = std::env::current_exe().map_err(|error| {
        ApiError::new(ErrorCode::Internal, format!("cannot find this program's executable: {error}"))
    })?;
    let socket = home.socket_path();
    let unit = Unit {
        program: &program,
        home: home.root(),
        pool_id: &hex::encode(known_pools::id_bytes(&pool)?),
        pool_name: &pool.name,
        options: options.arguments(),
        temporary_folder: socket.parent().filter(|folder| *folder != home.root()),
    };
    let (file, text) = (UnitFile::for_home(home)?, unit.render()?);
    if print {
        let printed = json!({ "unit": file.name, "path": lossy_path_string(&file.path()), "text": text });
        context.print(&printed, |_| say!("{}", text.trim_end()));
        return Ok(());
    }

    file.installed_pool_id()?;
    file.write(&text)?;
    for arguments in [&["daemon-reload"][..], &["enable", &file.name], &["restart", &file.name]] {
        systemctl::run(arguments).await.map_err(|error| {
            let text =
                format!("{error}. The unit stays in {}; install again, or uninstall", print::format_path(&file.path()));
            ApiError::new(error.code, text)
        })?;
    }
    let deadline = Instant::now() + DAEMON_WAIT_TIMEOUT;
    let mut report = read_service_status(home, &file).await?;
    while report.state == State::Starting && Instant::now() < deadline {
        tokio::time::sleep(START_POLL_INTERVAL).await;
        report = read_service_status(home, &file).await?;
    }
    if report.state == State::Failed {
        let text = format!("{0} is installed but failed to start. See: journalctl --user -u {0}", file.name);
        return Err(ApiError::new(ErrorCode::Unavailable, text));
    }
    context.print(&report, |report| {
        print_service_status(report);
        say!("It stops when you log out. To keep it running, and to start it at boot: loginctl enable-linger");
    });
    Ok(())
}

async fn choose_pool(home: &HomeFolder, cluster: &Cluster, named: Option<&str>) -> Result<KnownPool, ApiError> {
    if let Some(named) = named {
        return known_pools::find_pool(cluster, named).await;
    }
    if let Some(open) = running_daemon_status(home).await? {
        return known_pools::find_pool(cluster, &open.pool_id).await;
    }
    match &pools::list(cluster, &print::warn).await?.0[..] {
        [only] => Ok(only.clone()),
        [] => Err(ApiError::new(ErrorCode::NotFound, "you have no pool yet. Run: rockpool pool create NAME")),
        _ => {
            Err(ApiError::new(ErrorCode::Ambiguous, "you have several pools. Name one: rockpool service install POOL"))
        }
    }
}

async fn uninstall(context: &Context) -> Result<(), ApiError> {
    let file = UnitFile::for_home(&context.home)?;
    let installed = file.installed_pool_id()?.is_some();
    if installed {
        systemctl::require_user_manager().await?;
        systemctl::run(&["disable", "--now", &file.name]).await?;
        // systemd would go on listing a failed unit after its file is gone.
        if systemctl::query_unit_state(&file.name).await?.active == "failed" {
            systemctl::run(&["reset-failed", &file.name]).await?;
        }
        std::fs::remove_file(file.path()).map_err(|error| file.io_error("remove", &error))?;
        systemctl::run(&["daemon-reload"]).await?;
    }
    context.print(&json!({ "unit": file.name, "removed": installed }), |_| match installed {
        true => say!("Stopped and removed {}", file.name),
        false => say!("No service is installed for this home"),
    });
    Ok(())
}

async fn read_service_status(home: &HomeFolder, file: &UnitFile) -> Result<Report, ApiError> {
    let pool_id = file.installed_pool_id()?;
    let pool = home.known_pools()?.into_iter().find(|pool| Some(&pool.pool_id) == pool_id.as_ref());
    let report = Report {
        state: State::NotInstalled,
        unit: file.name.clone(),
        path: lossy_path_string(&file.path()),
        pool_id,
        pool: pool.map(|pool| pool.name),
        enabled: false,
        pid: None,
        exit_status: None,
    };
    if report.pool_id.is_none() {
        return Ok(report);
    }
    systemctl::require_user_manager().await?;
    let unit = systemctl::query_unit_state(&file.name).await?;
    let state = match (unit.active.as_str(), running_daemon_status(home).await?) {
        ("failed", _) => State::Failed,
        ("active", Some(open)) if Some(open.pid) == unit.pid => State::Open,
        ("active", Some(_)) => State::Waiting,
        ("active" | "activating", _) => State::Starting,
        _ => State::Stopped,
    };
    let exit_status = unit.exit_status.filter(|_| state == State::Failed);
    Ok(Report { state, enabled: unit.enabled, pid: unit.pid, exit_status, ..report })
}

/// Returns the status of the daemon running in this home, if any.
async fn running_daemon_status(home: &HomeFolder) -> Result<Option<StatusView>, ApiError> {
    let Some(mut local) = LocalClient::try_connect(home).await? else { return Ok(None) };
    match local.request_and_wait(Request::Status, drop).await {
        Ok(Reply::Status(status)) => Ok(Some(status)),
        // The daemon is shutting down.
        _ => Ok(None),
    }
}

fn print_service_status(report: &Report) {
    let Report { unit, .. } = report;
    let pool = print::sanitize_line(report.pool.as_deref().or(report.pool_id.as_deref()).unwrap_or_default());
    match report.state {
        State::NotInstalled => {
            return say!("No service is installed for this home. Run: rockpool service install POOL");
        }
        State::Open => say!("{unit} has {pool} open (pid {})", report.pid.unwrap_or_default()),
        State::Starting => say!("{unit} has not opened {pool} yet. See: journalctl --user -u {unit}"),
        State::Waiting => {
            say!("{unit} is waiting: another process has a pool open. It opens {pool} after: rockpool close");
        }
        State::Stopped => say!("{unit} is stopped. To open {pool}: systemctl --user start {unit}"),
        State::Failed => say!(
            "{unit} failed with exit status {}. See: journalctl --user -u {unit}",
            report.exit_status.unwrap_or_default()
        ),
    }
    say!("{} {}", print::sanitize_line(&report.path), if report.enabled { "starts at login" } else { "is disabled" });
}

/// Converts a path lossily to UTF-8, as JSON requires.
fn lossy_path_string(path: &Path) -> String {
    path.to_string_lossy().into_owned()
}
