//! Errors of node startup and operator commands, with messages that say what to do.
//!
//! [`StartError::exit_code`] maps each variant to an exit code.

use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rockpool_database::database::DbError;
use rockpool_runtime::UnknownVersion;

/// The reason that a node failed to start, or an operator's command failed.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The settings are invalid.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// Another process has locked the data folder.
    #[error(
        "{} is in use by another rockpool-node process{}; stop that one first, or start this one with another --data",
        path.display(), process.map(|id| format!(" (process {id})")).unwrap_or_default()
    )]
    Locked {
        path: PathBuf,
        /// The id of the process that holds the lock, if it recorded one.
        process: Option<u32>,
    },
    /// Something in the data folder can't be read or written.
    #[error("{}", io_error_message(action, path, source))]
    Io {
        /// The operation that failed, as a verb such as "read" or "write".
        action: &'static str,
        path: PathBuf,
        source: io::Error,
    },
    /// The data folder is damaged or inconsistent.
    #[error("{}: {reason}", path.display())]
    Damaged {
        path: PathBuf,
        /// Description of the damage and its remedy.
        reason: String,
    },
    /// The folder, token or address belongs to another cluster, node or user.
    #[error("{0}")]
    Foreign(String),
    /// A listener can't be opened.
    #[error("{}", listen_error_message(flag, address, source))]
    Listen {
        /// The command-line flag that sets the address.
        flag: &'static str,
        address: SocketAddr,
        source: io::Error,
    },
    /// Another node is unreachable or not ready.
    #[error("{0}")]
    Unreachable(String),
    /// A node answered, but the cluster has no majority.
    #[error("{0}")]
    Undecided(String),
    /// The cluster refused the request.
    #[error("the cluster refuses: {0}")]
    Refused(String),
    /// The node was removed from its cluster.
    #[error("the cluster refuses: {0}")]
    Removed(String),
    /// The store failed.
    #[error("the store can't be opened: {0}")]
    Store(String),
    /// A transaction failed while starting.
    #[error("{0}")]
    Database(#[from] DbError),
    /// The running node failed. The cause is shared among everything that watches the node's state.
    #[error("{0}")]
    Failed(Arc<StartError>),
    /// The cluster runs a version that this program does not know.
    #[error(transparent)]
    Version(UnknownVersion),
    /// A long-running operation was interrupted or failed partway.
    #[error("{0}")]
    Unfinished(String),
    /// Certificates can't be made or read.
    #[error("TLS: {0}")]
    Tls(String),
}

impl StartError {
    /// Returns a `map_err` function that wraps an I/O error with its action and path.
    pub fn io(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> StartError + use<> {
        let path = path.to_owned();
        move |source| StartError::Io { action, path, source }
    }

    /// Returns the process exit code: 2 for invalid settings, 3 for a refusal by the folder or the cluster, 4 for a
    /// temporary failure, and 1 otherwise.
    pub fn exit_code(&self) -> u8 {
        match self {
            StartError::Config(_) => 2,
            StartError::Failed(error) => error.exit_code(),
            StartError::Locked { .. }
            | StartError::Damaged { .. }
            | StartError::Foreign(_)
            | StartError::Removed(_)
            | StartError::Version(_)
            | StartError::Refused(_) => 3,
            StartError::Listen { .. } | StartError::Unreachable(_) | StartError::Undecided(_) => 4,
            StartError::Database(DbError::Stopping) => 4,
            StartError::Database(error) if error.is_retryable() => 4,
            StartError::Database(_)
            | StartError::Io { .. }
            | StartError::Store(_)
            | StartError::Unfinished(_)
            | StartError::Tls(_) => 1,
        }
    }
}

/// The source of a setting's value, for error messages.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Origin {
    /// A configuration file's path and line number.
    File(PathBuf, usize),
    Environment(String),
    Flag(String),
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Origin::File(path, line) => write!(f, "{}, line {line}", path.display()),
            Origin::Environment(variable) => write!(f, "environment variable {variable}"),
            Origin::Flag(flag) => write!(f, "{flag}"),
        }
    }
}

/// The reason that the settings are invalid.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    /// The configuration file cannot be read.
    #[error("can't read the configuration file {}: {source}", path.display())]
    Unreadable { path: PathBuf, source: io::Error },
    /// The configuration file is not valid TOML.
    #[error("{origin}: {reason}")]
    Syntax {
        origin: Origin,
        /// The TOML parser's error message.
        reason: String,
    },
    /// The configuration file has a key that is not a setting.
    #[error("{origin}: `{key}` is not a setting{}", hint.map(|hint| format!("; did you mean `{hint}`?")).unwrap_or_default())]
    UnknownKey {
        origin: Origin,
        key: String,
        /// The setting with the most similar name.
        hint: Option<&'static str>,
    },
    /// A setting has an invalid value.
    #[error("{origin}: `{value}` can't be the value of `{key}`: {reason}")]
    BadValue {
        origin: Origin,
        key: &'static str,
        /// The given value, or a placeholder if it is secret.
        value: String,
        /// Description of the expected value.
        reason: String,
    },
    /// The combination of settings is invalid.
    #[error("{0}")]
    Combination(String),
}

fn io_error_message(action: &str, path: &Path, source: &io::Error) -> String {
    let path = path.display();
    if source.raw_os_error() == Some(rustix::io::Errno::LOOP.raw_os_error()) {
        return format!(
            "can't {action} {path}: it is a symbolic link, and those are not followed; put the file itself there"
        );
    }
    match source.kind() {
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => {
            format!("can't {action} {path}: the disk is full; free some space there and start again")
        }
        io::ErrorKind::PermissionDenied => {
            format!("can't {action} {path}: permission denied; run as the folder's owner, or choose another --data")
        }
        io::ErrorKind::AlreadyExists | io::ErrorKind::NotADirectory => {
            format!("can't {action} {path}: a file is in its way; choose another --data")
        }
        io::ErrorKind::ReadOnlyFilesystem => {
            format!("can't {action} {path}: the file system is read-only; choose another --data")
        }
        _ => format!("can't {action} {path}: {source}"),
    }
}

fn listen_error_message(flag: &str, address: &SocketAddr, source: &io::Error) -> String {
    match source.kind() {
        io::ErrorKind::AddrInUse => {
            format!("{address} is in use by another program; choose another address with {flag}")
        }
        io::ErrorKind::AddrNotAvailable => {
            format!("{address} is not an address of this machine; choose one of its own with {flag}")
        }
        io::ErrorKind::PermissionDenied => {
            format!(
                "listening on {address} is not permitted (ports below 1024 need rights); choose another with {flag}"
            )
        }
        _ => format!("can't listen on {address} ({flag}): {source}"),
    }
}
