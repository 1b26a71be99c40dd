//! API types for the list of downloads.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use super::Allowed;

/// A download, started by this process or an earlier one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct ListedDownload {
    /// The offer's id.
    pub offer: String,
    /// The offer's name.
    pub name: String,
    pub state: DownloadState,
    /// The reason for the failure, if the download failed.
    pub failure: Option<String>,
    /// The destination folder.
    pub to: PathBuf,
    /// The special files (hidden, executable) that the user allowed.
    pub allow: Allowed,
    /// Bytes verified and written.
    pub done_bytes: u64,
    /// The download's total size.
    pub total_bytes: u64,
    /// When the download was first requested, in milliseconds since 1970 UTC.
    pub began_ms: u64,
    /// The recent transfer rate while running; the rate of the last run once finished.
    pub bytes_per_second: Option<u64>,
    /// The number of reachable seeders, including this device.
    pub seeders: usize,
}

/// The state of a download.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "snake_case")]
pub enum DownloadState {
    Running,
    /// Resumes automatically when a device can supply the rest.
    Waiting,
    /// Resumes when the user requests the download again.
    Stopped,
    /// Resumes when requested again, provided that the offer is still open.
    Failed,
    Finished,
}

/// A file of an offer that is stored on this device.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct HeldFile {
    /// The file's path components in the offer, sanitized for display.
    pub path: Vec<String>,
    pub bytes: u64,
    /// The file's location on disk.
    pub place: PathBuf,
}

/// Counts of the complete files that were removed or left in place when a download was deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct DeletionSummary {
    pub removed: usize,
    /// Files left in place because they were moved or modified, or existed before the download.
    pub spared: usize,
}
