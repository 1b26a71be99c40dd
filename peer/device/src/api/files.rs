//! API types for file offers, their contents and download progress.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use super::previews::OfferMetadata;
use super::{Allowed, DeviceView};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct OfferView {
    /// The BLAKE3 hash of the offer's manifest, in hex.
    pub id: String,
    /// The display name: that of the single file or folder, or "N items".
    pub name: String,
    pub files: u64,
    /// The total size of all files.
    pub bytes: u64,
    #[serde(flatten)]
    pub from: DeviceView,
    /// The recipient, if the offer is a whisper: a login name or `name/device`.
    #[serde(default)]
    pub whispered_to: Option<String>,
    /// The number of reachable seeders, including this device.
    pub seeders: usize,
    /// The time of the offer, in milliseconds since 1970 UTC.
    pub at_ms: u64,
    /// The caption, reactions and message id.
    #[serde(flatten)]
    pub marks: Box<OfferMetadata>,
}

/// A summary of an offer's contents.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct ContentsView {
    #[serde(flatten)]
    pub offer: OfferView,
    /// Top-level names. Folder names end with a slash.
    pub top: ListView,
    /// Top-level names that begin with a dot.
    pub hidden: ListView,
    /// Paths of the files that are executable on the sender's machine.
    pub executable: ListView,
    /// Set if this device has an incomplete download of the offer.
    pub begun: Option<PartialDownloadView>,
}

/// A truncated list of an offer's names or paths, sanitized for display.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct ListView {
    /// The length of the whole list.
    pub count: u64,
    /// The first few items of the list.
    pub first: Vec<String>,
}

/// The options that a download was started with, which also apply when it resumes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct PartialDownloadView {
    /// The destination folder.
    pub to: PathBuf,
    /// The special files (hidden, executable) that the user allowed.
    pub allow: Allowed,
}

/// The progress of a download.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct ProgressView {
    /// The offer's id ([`OfferView::id`]).
    pub offer: String,
    /// Bytes verified and written.
    pub done_bytes: u64,
    /// The size of the whole download.
    pub total_bytes: u64,
    pub done_files: u64,
    pub total_files: u64,
    /// The recent transfer rate.
    pub bytes_per_second: f64,
    /// The number of devices serving the download.
    pub seeders: usize,
    /// The reason why the download is stalled, such as `no seeder in reach` or `disk full`.
    pub waiting: Option<String>,
}

impl ProgressView {
    /// Returns the progress of a download that has not started because no seeder is reachable.
    pub fn waiting(offer: String, why: &str) -> ProgressView {
        ProgressView {
            offer,
            done_bytes: 0,
            total_bytes: 0,
            done_files: 0,
            total_files: 0,
            bytes_per_second: 0.0,
            seeders: 0,
            waiting: Some(why.into()),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct DownloadView {
    /// The id of the offer that was downloaded, which is a later version if the sender's files changed meanwhile.
    pub offer: String,
    /// The first 1,000 top-level paths written, or the offer's own folder if it has one.
    pub paths: Vec<PathBuf>,
    /// The first 1,000 items that were stored under a different name than offered.
    pub renamed: Vec<RenamedView>,
    pub files: u64,
    /// The total size of all files.
    pub bytes: u64,
    /// Bytes received over the network in this run.
    pub received_bytes: u64,
    /// Milliseconds from the first request to the last rename.
    pub elapsed_ms: u64,
}

/// A file or folder that was stored under a different name than offered.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct RenamedView {
    /// The item's location on disk.
    pub path: PathBuf,
    /// The item's path in the offer, sanitized for display.
    pub offered: String,
    /// Why the offered name could not be used.
    pub why: RenameReason,
}

/// The reason why a downloaded item was renamed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "snake_case")]
pub enum RenameReason {
    /// An existing file has the name, and was not touched.
    Taken,
    /// The name is not valid on this file system.
    NotHeld,
    /// On this file system the name collides with another file of the offer.
    Meets,
    /// The name begins with a dot, and hidden names were not allowed.
    Hidden,
}
