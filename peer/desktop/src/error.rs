//! The app's error type.

use std::io::{self, Write as _};
use std::path::Path;

pub(crate) type Result<T> = std::result::Result<T, Error>;

/// A failure, worded for the user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Error {
    pub kind: ErrorKind,
    pub message: String,
}

/// The class of an error. The values are the exit statuses of `rockpool`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ErrorKind {
    Invalid = 2,
    Unavailable = 5,
    Disk = 6,
}

impl Error {
    pub(crate) fn invalid(message: impl Into<String>) -> Error {
        Error { kind: ErrorKind::Invalid, message: message.into() }
    }

    pub(crate) fn unavailable(message: impl Into<String>) -> Error {
        Error { kind: ErrorKind::Unavailable, message: message.into() }
    }

    pub(crate) fn disk(action: &str, path: &Path, error: &io::Error) -> Error {
        Error { kind: ErrorKind::Disk, message: format!("cannot {action} {}: {error}", path.display()) }
    }

    /// Returns the message with a capital letter, for a window.
    pub(crate) fn sentence(&self) -> String {
        let mut rest = self.message.chars();
        let first = rest.next().into_iter().flat_map(char::to_uppercase);
        first.chain(rest).collect()
    }
}

/// Writes a line to standard error. Unlike `eprintln!`, it does not panic once the terminal has been closed.
pub(crate) fn log(message: &str) {
    let _ = writeln!(io::stderr(), "rockpool-desktop: {message}");
}
