//! Offers, what is in them, and how far their downloads are.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use super::{Allowed, DeviceView};

/// A file offer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OfferView {
    /// Hex of the BLAKE3 hash of its manifest.
    pub id: String,
    /// What to call it: the single file's or folder's name, or "N items".
    pub name: String,
    /// Files in it.
    pub files: u64,
    /// The total size of all files.
    pub bytes: u64,
    /// Who offers it.
    #[serde(flatten)]
    pub from: DeviceView,
    /// Set if it is for one person or device: a login name, or `name/device`.
    #[serde(default)]
    pub whispered_to: Option<String>,
    /// Devices in reach that can serve it, this one included.
    pub seeders: usize,
    /// Milliseconds since 1970 UTC.
    pub at_ms: u64,
}

/// What is in an offer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ContentsView {
    /// The offer whose contents are listed.
    #[serde(flatten)]
    pub offer: OfferView,
    /// Names at its top, of folders with a slash at the end.
    pub top: ListView,
    /// Of these, the ones that begin with a dot.
    pub hidden: ListView,
    /// Paths of files that may be executed at their sender's.
    pub executable: ListView,
    /// Set when it was begun here and is not complete.
    pub begun: Option<BegunView>,
}

/// Names or paths in an offer, fit for a terminal.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListView {
    /// The length of the whole list.
    pub count: u64,
    /// The first few.
    pub first: Vec<String>,
}

/// How a download was begun, as which it goes on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BegunView {
    /// The folder that was chosen.
    pub to: PathBuf,
    /// What may come.
    pub allow: Allowed,
}

/// How far a download is.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ProgressView {
    /// [`OfferView::id`].
    pub offer: String,
    /// Bytes verified and written.
    pub done_bytes: u64,
    /// The size of the whole download.
    pub total_bytes: u64,
    /// Files finished.
    pub done_files: u64,
    /// Files in all.
    pub total_files: u64,
    /// Bytes a second, lately.
    pub bytes_per_second: f64,
    /// Devices that serve it.
    pub seeders: usize,
    /// Set while it waits for something: `no seeder in reach`, `disk full`.
    pub waiting: Option<String>,
}

impl ProgressView {
    /// Of a download that nobody in reach can serve, and that has not begun.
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

/// A finished download.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct DownloadView {
    /// [`OfferView::id`].
    pub offer: String,
    /// Top-level paths as they were written, the first 1,000 of them; the offer's own folder where it has one.
    pub paths: Vec<PathBuf>,
    /// What got another name than the offer says; the first 1,000.
    pub renamed: Vec<RenamedView>,
    /// Files in all.
    pub files: u64,
    /// The total size of all files.
    pub bytes: u64,
    /// Of these, how many came over the wire this time.
    pub received_bytes: u64,
    /// From the first request to the last rename, milliseconds.
    pub elapsed_ms: u64,
}

/// A file or folder with another name than its offer says.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RenamedView {
    /// Where it lies.
    pub path: PathBuf,
    /// Its path in the offer, fit for a terminal.
    pub offered: String,
    /// Why the offered name could not be kept.
    pub why: RenamedWhy,
}

/// Why something has another name than its offer says.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RenamedWhy {
    /// Something else has the name, and was left alone.
    Taken,
    /// The file system can't hold the name.
    NotHeld,
    /// For the file system it is the name of another file of the offer.
    Meets,
    /// It begins with a dot, and hidden names were not allowed.
    Hidden,
}
