//! The command line, and the steps before the window opens.

use std::ffi::OsStr;
use std::io::{self, IsTerminal as _, Write as _};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use clap::{CommandFactory as _, Parser, Subcommand};
use rockpool_cli::{Manual, Shell};

use crate::error::{Error, Result};
use crate::home::Home;
use crate::instance::{self, Activation, Claim};
use crate::link::Link;
use crate::ui;

/// Carries a link across [`restart_without_link`].
const LINK_VARIABLE: &str = "ROCKPOOL_DESKTOP_LINK";

/// Rockpool in a window of its own, with a tray icon and notifications
///
/// Shows the page of `rockpool web`, which it starts unless it is running. Closing the window keeps the pool online;
/// Ctrl+Q quits. A second start shows the window of the first and hands it the link.
#[derive(Parser, Debug)]
#[command(name = "rockpool-desktop", version, args_conflicts_with_subcommands = true, disable_help_subcommand = true)]
struct Cli {
    /// An invite (rockpool://… or https://…) or a cluster's address. The app asks before it uses either
    link: Option<String>,
    /// The device's home folder [default: $ROCKPOOL_HOME or ~/.rockpool]
    #[arg(long, value_name = "DIR")]
    home: Option<PathBuf>,
    /// Start without showing the window, as at login
    #[arg(long, conflicts_with = "link")]
    hidden: bool,
    #[command(subcommand)]
    command: Option<ManualCommand>,
}

#[derive(Subcommand, Debug)]
enum ManualCommand {
    /// Print a shell completion script
    #[command(hide = true)]
    Completions { shell: Shell },
    /// Write the man page into a folder
    #[command(hide = true)]
    Man { folder: PathBuf },
}

pub(crate) fn run() -> Result<()> {
    let cli = Cli::parse();
    match &cli.command {
        Some(ManualCommand::Completions { shell }) => io::stdout()
            .write_all(rockpool_cli::completions(&Cli::command(), *shell).as_bytes())
            .map_err(|error| Error::disk("write to", Path::new("standard output"), &error)),
        Some(ManualCommand::Man { folder }) => {
            manual().write_man_pages(folder).map_err(|error| Error::disk("write to", folder, &error))
        }
        None => start(cli).inspect_err(|error| {
            // Nobody sees the standard error of a program that a menu or a browser started.
            if !io::stderr().is_terminal() {
                ui::report_failed_start(error);
            }
        }),
    }
}

fn start(cli: Cli) -> Result<()> {
    // Read now, because the path gets the suffix " (deleted)" when the package is upgraded.
    let program = std::env::current_exe().map_err(|error| Error::disk("find", Path::new("this program"), &error))?;
    if let Some(link) = &cli.link {
        Link::parse(link)?;
        return Err(restart_without_link(&program, link, cli.home.as_deref()));
    }
    let activation = Activation {
        show: !cli.hidden,
        link: std::env::var(LINK_VARIABLE).ok(),
        startup_id: ["XDG_ACTIVATION_TOKEN", "DESKTOP_STARTUP_ID"].iter().find_map(|name| std::env::var(name).ok()),
    };
    // SAFETY: no other thread exists yet.
    unsafe { std::env::remove_var(LINK_VARIABLE) };

    ui::connect_to_display()?;
    let home = Home::open(cli.home.as_deref())?;
    match instance::claim(&home.app_folder(), &activation)? {
        Claim::First(instance) => ui::run(program, home, instance, Activation { startup_id: None, ..activation }),
        Claim::Forwarded => Ok(()),
    }
}

/// Replaces this process with one that has the link in its environment. An invite is a secret, and other users could
/// read the arguments for as long as the app runs.
fn restart_without_link(program: &Path, link: &str, home: Option<&Path>) -> Error {
    let mut command = Command::new(program);
    if let Some(home) = home {
        command.arg([OsStr::new("--home="), home.as_os_str()].join(OsStr::new("")));
    }
    Error::disk("run", program, &command.env(LINK_VARIABLE, link).exec())
}

fn manual() -> Manual {
    Manual {
        command: Cli::command(),
        environment: &[
            ("ROCKPOOL_HOME", "The device's home folder, unless --home is given"),
            ("PATH", "Where `rockpool` is, unless it is in the same folder as this program"),
        ],
        files: &[
            (
                "~/.rockpool/desktop/",
                "The app's settings, the page's storage, and `web.log`, the log of `rockpool web`",
            ),
            ("~/.config/autostart/rockpool-desktop.desktop", "Starts the app at login, once that is switched on"),
        ],
        exit_statuses: &[
            (0, "Success"),
            (2, "Invalid use, such as a link that is no invite"),
            (5, "There is no display, or the running app does not answer"),
            (6, "A file cannot be read or written"),
        ],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn version_equals_that_of_the_main_workspace() {
        assert_eq!(rockpool_cli::version("x"), format!("{} (x)", env!("CARGO_PKG_VERSION")));
    }

    #[test]
    fn a_link_is_not_mistaken_for_a_subcommand() {
        let cli = Cli::try_parse_from(["rockpool-desktop", "--home", "h", "rockpool://a/#b"]).unwrap();
        assert_eq!((cli.link.as_deref(), cli.command.is_none()), (Some("rockpool://a/#b"), true));
    }
}
