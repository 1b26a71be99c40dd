//! A download's id, and the events that it reports.

use std::fmt;
use std::sync::Arc;

use rockpool_proto::DeviceId;

use crate::transfer::manifest::{Manifest, ManifestError};

/// Identifies a download within this process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct DownloadId(pub u64);

impl fmt::Display for DownloadId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "d{}", self.0)
    }
}

/// An event of one download. Each becomes the user's event or warning of the same name.
#[derive(Debug)]
pub(crate) enum DownloadEvent {
    Started(Arc<Manifest>),
    Progress { done_bytes: u64, total_bytes: u64, done_files: u32, seeders: u32 },
    Finished,
    Failed(DownloadFailure),
    Waiting,
    WrongBytes { device: DeviceId, file: u32 },
    SourceChanged(DeviceId),
}

/// Why a download failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DownloadFailure {
    /// A command cancelled the download.
    #[error("cancelled")]
    Cancelled,
    /// The offer was withdrawn and no other device has the content.
    #[error("the file offer was withdrawn; what had come of files that were not complete is gone")]
    Withdrawn,
    /// The offer's files changed, and no other device has the old content. Only the download manager reports this.
    #[error("the sender's files changed; what has arrived is kept for the new version of the offer")]
    Superseded,
    /// The manifest is invalid; nothing was written.
    #[error("refused: {0}")]
    BadManifest(ManifestError),
    /// The disk is full, or the folder can't be written.
    #[error("{0}")]
    Disk(String),
}
