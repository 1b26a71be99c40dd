//! API types for an offer's file list, past offers, uploads, rate limits and automatic downloads.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use super::{DeviceView, OfferView};

/// One page of an offer's files, sorted by path.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[non_exhaustive]
pub struct FilePage {
    /// The offer's full id.
    pub offer: String,
    pub files: Vec<OfferedFile>,
    /// The value of `from` for the next page; `None` after the last.
    pub next: Option<u32>,
    /// The number of matching files on all pages.
    pub total_files: u64,
    /// The size of the matching files on all pages.
    pub total_bytes: u64,
}

/// A file of an offer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[non_exhaustive]
pub struct OfferedFile {
    /// The path with slashes, sanitized for display.
    pub path: String,
    /// A pattern for `only` that picks this file.
    pub pattern: String,
    pub bytes: u64,
    pub executable: bool,
    /// The BLAKE3 hash of the content, in hex.
    pub hash: String,
}

/// An offer in the pool's history.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[non_exhaustive]
pub struct PastOffer {
    pub offer: OfferView,
    pub at_ms: u64,
    /// Whether the offer is neither withdrawn nor replaced.
    pub open: bool,
    /// The id of the offer's next version, if its files changed.
    pub replaced_by: Option<String>,
    /// The id of the next message in the pool's order, which wrong clocks can make differ from that of the times. Empty if
    /// there is none, and absent in the reply of an earlier release.
    #[doc(hidden)]
    #[serde(default)]
    pub next_message: Option<String>,
}

/// Content that this device offers or has served, with the devices that fetch it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[non_exhaustive]
pub struct UploadView {
    /// The offer's id.
    pub offer: String,
    pub name: String,
    pub bytes: u64,
    /// Why this device cannot serve its offer at present.
    pub paused: Option<String>,
    /// Whether changes to the files go out unasked.
    #[doc(hidden)]
    #[serde(default)]
    pub followed: bool,
    pub receivers: Vec<ReceiverView>,
}

/// A device that has fetched content from this one, or has reported that it has it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[non_exhaustive]
pub struct ReceiverView {
    #[serde(flatten)]
    pub device: DeviceView,
    pub state: ReceiverState,
    /// The bytes that this device has sent to it since the pool was opened.
    pub sent_bytes: u64,
    /// Whether the device fetches for others, and keeps nothing.
    #[serde(default)]
    pub relay: bool,
    /// Whether the device is done, but has only the files that it picked. Never known for a whispered offer.
    #[serde(default)]
    pub partial: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum ReceiverState {
    Fetching,
    /// The device has stopped or left, and has not reported that it is done.
    Interrupted,
    Done,
}

/// This device's rate limits, and the devices whose offers it downloads without asking in the open pool.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[non_exhaustive]
pub struct TransferSettingsView {
    pub upload_bytes_per_second: Option<u64>,
    pub download_bytes_per_second: Option<u64>,
    /// Whether this device relays files for members who cannot reach a device that has them.
    pub relays_files: bool,
    pub accepted: Vec<AcceptedDevice>,
}

/// A device whose new offers are downloaded without asking.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[non_exhaustive]
pub struct AcceptedDevice {
    #[serde(flatten)]
    pub device: DeviceView,
    /// The destination folder.
    pub to: PathBuf,
    /// The size of the largest offer that is accepted.
    pub max_bytes: u64,
}
