//! The client's errors.

use serde::{Deserialize, Serialize};
use std::fmt::Display;

/// A failed call. Match on its [kind](Error::kind); the text is for people, and may be reworded.
#[derive(Debug, Deserialize, thiserror::Error)]
#[error("{message}")]
pub struct Error {
    code: ErrorKind,
    message: String,
}

/// What went wrong, by what the caller can do about it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum ErrorKind {
    /// The request or an argument is malformed.
    Invalid,
    /// An id's prefix has several matches.
    Ambiguous,
    /// There is no such message, offer, person or device.
    NotFound,
    /// This user or device may not do that.
    Denied,
    /// No pool is open, or something is unreachable. A retry may succeed.
    Unavailable,
    /// The disk is full or has failed.
    Disk,
    /// Data failed verification.
    Damaged,
    /// A size or rate limit is reached.
    Limit,
    /// The user stopped the operation.
    Cancelled,
    /// A bug, or a code that this release does not know.
    #[serde(other)]
    Other,
}

impl Error {
    /// Returns what went wrong.
    pub fn kind(&self) -> ErrorKind {
        self.code
    }

    pub(super) fn new(code: ErrorKind, message: impl Into<String>) -> Error {
        Error { code, message: message.into() }
    }

    /// Converts an error of the local API through its encoding.
    pub(super) fn convert(error: impl Serialize) -> Error {
        serde_json::to_value(error).and_then(serde_json::from_value).unwrap_or_else(Error::unexpected)
    }

    pub(super) fn disconnected() -> Error {
        Error::new(ErrorKind::Unavailable, "the process that had the pool open has ended")
    }

    pub(super) fn unexpected(what: impl Display) -> Error {
        Error::new(ErrorKind::Other, format!("the device answered something unexpected: {what}"))
    }
}
