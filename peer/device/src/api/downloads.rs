//! The list of downloads, as the local socket says it.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use super::Allowed;

/// A download of this run or an earlier one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListedDownload {
    /// The offer's id.
    pub offer: String,
    /// What its author called it.
    pub name: String,
    /// How it stands.
    pub state: ListedState,
    /// Why it failed.
    pub failure: Option<String>,
    /// The folder that was chosen.
    pub to: PathBuf,
    /// What was let in.
    pub allow: Allowed,
    /// Bytes verified and written.
    pub done_bytes: u64,
    /// Bytes in all.
    pub total_bytes: u64,
    /// When it was first asked for: milliseconds since 1970 UTC.
    pub began_ms: u64,
    /// Lately while it runs; of its last run once it is finished.
    pub bytes_per_second: Option<u64>,
    /// Devices in reach that can serve it, this one included.
    pub seeders: usize,
}

/// How a download stands.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ListedState {
    /// Under way.
    Running,
    /// Goes on by itself when somebody who has it is in reach.
    Waiting,
    /// Goes on when it is asked for again.
    Stopped,
    /// The same, if it is still on offer.
    Failed,
    /// Everything has come.
    Finished,
}

/// A file of an offer that is on this device.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HeldFile {
    /// Its names in the offer, fit for a terminal.
    pub path: Vec<String>,
    /// Its length.
    pub bytes: u64,
    /// Where it lies.
    pub place: PathBuf,
}

/// What became of the complete files of a download that was deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeletedView {
    /// Files removed.
    pub removed: usize,
    /// Files that were moved or changed, or were there before it.
    pub spared: usize,
}
