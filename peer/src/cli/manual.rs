//! The `completions` and `man` commands, and the manual sections on environment, files and exit statuses.

use std::path::PathBuf;

use clap::{CommandFactory, Subcommand};
use rockpool_cli::{Manual, Shell};

use super::{Cli, paths, print};
use crate::api::{ApiError, ErrorCode};

const COMPLETIONS_EXAMPLES: &str = "\
Examples:
  rockpool completions bash > ~/.local/share/bash-completion/completions/rockpool
  rockpool completions zsh > ~/.zfunc/_rockpool      with ~/.zfunc in $fpath
  rockpool completions fish > ~/.config/fish/completions/rockpool.fish";

const ENVIRONMENT_VARIABLES: &[(&str, &str)] = &[
    ("ROCKPOOL_HOME", "The device's home folder, unless --home is given"),
    (
        "ROCKPOOL_ICE_SERVERS",
        "STUN and TURN servers to use instead of the cluster's: URLs separated by spaces, or the JSON that browsers take as \
         `iceServers`",
    ),
    ("ROCKPOOL_LOG", "Log filter that replaces -v, such as `debug` or `warn,rockpool_peer=debug`"),
    ("ROCKPOOL_PLAIN", "If set and not empty, the chat uses line mode, as with --plain"),
    ("ROCKPOOL_STANDARD_PACKETS", "If 1, links within one machine use the packet size of a network. For benchmarks"),
    ("NO_COLOR", "If set and not empty, the chat uses no colours"),
    ("TERM", "With `dumb`, the chat uses line mode"),
    ("SSL_CERT_FILE", "CA certificates for TURN over TLS, instead of the system's"),
    ("XDG_CONFIG_HOME", "Where `user-dirs.dirs` and systemd user units are, instead of `~/.config`"),
];

const DOCUMENTED_FILES: &[(&str, &str)] = &[
    (
        "~/.rockpool/",
        "The default home folder. Anyone who can read it can act as this device. Its files have mode 0600, and a home that \
         another user owns or can write to is refused. The names below are relative to it",
    ),
    ("device.key", "The device's secret keys. Without the file, `login` makes this a new device"),
    ("account.key", "The account's secret key"),
    ("revoked.json", "Replaces the two key files once the device is revoked"),
    ("deleted.json", "Records that the account was deleted"),
    ("session.json", "Login tokens"),
    ("password-form.json", "Whether to try a password with its surrounding space first"),
    ("resync.json, POOL.fork", "A ticket for getting back in after a restore of the cluster, and a pool's fork"),
    ("server.json, authorities.json", "The cluster's addresses and CA certificate, and the CAs that it had before"),
    ("pools.json, POOL.commits", "The last known list of pools, and each pool's signed membership log"),
    ("contacts.json, retention.json", "Contacts' keys, and the limits set with `pool keep`"),
    ("transfers.json, lan.json", "The settings of `limit`, `accept` and `lan`"),
    ("blocked.json", "The people whom you have blocked or muted"),
    ("shared-settings.json", "When each setting that your devices share was last changed"),
    (
        "store.redb",
        "Messages, offers and downloads. Retracted and expired messages leave the file when the pool is closed; the file \
         system may still hold old blocks. If you delete it, the pool's other devices send the history again",
    ),
    ("outboards/", "Hash trees of offered files"),
    ("spool/", "Copies of files dropped on the web page, until the offer ends or you leave the pool"),
    ("daemon.sock, daemon.log", "The open pool's local API, and the log of `open --detach`"),
    ("daemon.ended, warnings.json", "Why the last open pool ended, and the warnings that nobody has read"),
    ("own-devices.json", "Your account's devices that this device has seen"),
    ("web.url, web.html", "The next one-time address of `rockpool web`"),
    ("web.unsent/", "The web page's drafts and unsent messages and files, until you log out"),
];

const EXIT_STATUSES: &[(u8, &str)] = &[
    (0, "Success"),
    (1, "Internal error"),
    (2, "Invalid use: a bad argument, name or size, or an ambiguous id"),
    (3, "No such pool, device, message or offer"),
    (4, "Permission denied, or not logged in"),
    (5, "Unavailable: no pool is open, or the cluster or every source of a file is unreachable. It may work later"),
    (6, "The disk is full, or a file cannot be read or written"),
    (7, "Data failed verification"),
    (8, "A limit was reached, or `doctor` found a requirement unmet"),
    (130, "Interrupted"),
];

// Commands that need no home folder.
#[derive(Subcommand, Debug)]
pub(super) enum ManualCommand {
    /// Print a shell completion script
    #[command(after_help = COMPLETIONS_EXAMPLES)]
    Completions {
        /// The shell
        shell: Shell,
    },
    /// Write the man pages into a folder
    #[command(hide = true)]
    Man {
        /// The folder; it is created if needed
        #[arg(value_parser = paths::value_parser())]
        dir: PathBuf,
    },
}

pub(super) fn run(command: &ManualCommand) -> Result<(), ApiError> {
    match command {
        ManualCommand::Completions { shell } => {
            say!("{}", rockpool_cli::completions(&Cli::command(), *shell).trim_end());
            Ok(())
        }
        ManualCommand::Man { dir } => build_manual().write_man_pages(dir).map_err(|error| {
            ApiError::new(ErrorCode::Disk, format!("cannot write man pages to {}: {error}", print::format_path(dir)))
        }),
    }
}

fn build_manual() -> Manual {
    Manual {
        command: Cli::command(),
        environment: ENVIRONMENT_VARIABLES,
        files: DOCUMENTED_FILES,
        exit_statuses: EXIT_STATUSES,
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::path::Path;

    use super::*;

    const INTRODUCTION: &str = "\
<!-- Generated from the help texts. To update: UPDATE_GOLDENFILES=1 cargo test -p rockpool-peer --lib reference_is_current -->

Every command of the device program. `rockpool COMMAND --help` and `man rockpool-COMMAND` show the same text. See also the
[chat's keys and slash commands](chat.md), and [JSON output and the local API](local-api.md).";

    #[test]
    fn the_command_reference_is_current() {
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/reference/cli.md");
        rockpool_cli::assert_current(&path, &build_manual().markdown(INTRODUCTION));
    }

    #[test]
    fn the_documented_exit_statuses_are_the_real_ones() {
        use ErrorCode::*;
        let codes = [Invalid, NotFound, Ambiguous, Denied, Unavailable, Disk, Damaged, Cancelled, Limit, Internal];
        let real: BTreeSet<u8> = codes.map(ErrorCode::exit_code).into_iter().chain([0]).collect();
        assert_eq!(EXIT_STATUSES.iter().map(|(status, _)| *status).collect::<BTreeSet<_>>(), real);
    }

    #[test]
    fn man_page_names_do_not_collide_with_the_node_program() {
        let pages = build_manual().man_pages();
        let names: BTreeSet<&str> = pages.iter().map(|(name, _)| name.as_str()).collect();
        assert_eq!(names.len(), pages.len(), "two commands share a file");
        assert!(names.contains("rockpool-pool-invite.1"));
        assert!(!names.iter().any(|name| name.starts_with("rockpool-node")), "{names:?}");
    }
}
