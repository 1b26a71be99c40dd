//! The durable state of a download. Each driver stores it in a format of its own.

use std::ffi::OsString;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;

use super::options::Options;
use crate::transfer::ItemProgress;
use crate::{DownloadJournal, EntryId, Manifest};

/// Everything needed to list, resume, seed or delete a download after a restart.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DownloadRecord {
    /// The log entry of the offer that was last requested, if the store has it.
    pub offer: Option<EntryId>,
    /// The offer's name, as chosen by its author. Sanitize it before showing it.
    pub name: String,
    /// The total size that the offer declared.
    pub size_bytes: u64,
    /// When the download was first requested, in milliseconds since 1970 UTC.
    pub began_ms: u64,
    /// Whether the offer was whispered, in which case its files are never seeded.
    pub whispered: bool,
    pub destination: Destination,
    pub state: RecordState,
    /// The message of the failure that stopped the download.
    pub failure: Option<String>,
    /// The average speed of the attempt that finished the download.
    pub bytes_per_second: u64,
    /// The manifest, once it has arrived and the download has a place on disk.
    pub manifest: Option<Arc<Manifest>>,
    /// The journal of an unfinished download: the progress that has been synced to disk.
    pub journal: Option<DownloadJournal>,
    pub placement: Placement,
    pub options: Options,
}

impl DownloadRecord {
    /// Returns whether the download may have partial files.
    pub fn is_unfinished(&self) -> bool {
        matches!(self.state, RecordState::Open | RecordState::Stopped)
    }

    /// Returns the manifest of a download that may be seeded to the whole pool, if its files are still unchanged.
    pub fn seedable(&self) -> Option<&Arc<Manifest>> {
        self.whole_copy().filter(|_| !self.whispered)
    }

    /// Returns the manifest of a finished download that has left no file out.
    #[doc(hidden)]
    pub fn whole_copy(&self) -> Option<&Arc<Manifest>> {
        self.manifest.as_ref().filter(|_| self.state == RecordState::Finished && self.options.only.is_empty())
    }

    /// Returns the download's total size.
    pub fn total_bytes(&self) -> u64 {
        self.manifest.as_ref().map_or(self.size_bytes, |manifest| manifest.size_bytes())
    }

    /// Returns the number of downloaded bytes that the progress journal records.
    pub fn journaled_bytes(&self) -> u64 {
        let (Some(manifest), Some(journal)) = (&self.manifest, &self.journal) else { return 0 };
        let bytes = journal.items.iter().filter_map(|(position, progress)| {
            let (size_bytes, _) = manifest.file(*position)?;
            Some(match progress {
                ItemProgress::Finished => size_bytes,
                ItemProgress::Partial(groups) => groups.bytes(size_bytes),
            })
        });
        bytes.sum()
    }

    /// Drops the progress of a download whose data is gone. A finished one fails with the message `why`.
    pub fn mark_files_lost(&mut self, why: String) {
        self.journal = None;
        if self.state == RecordState::Finished {
            self.fail(why);
        }
    }

    /// Marks the download as wanted again. A finished download gets a journal that lists all its files, which are then
    /// checked against the disk.
    pub(super) fn reopen(&mut self) {
        if let (RecordState::Finished, Some(manifest)) = (self.state, &self.manifest) {
            let files = (0..).zip(manifest.items()).filter(|(_, item)| item.is_file());
            let items = files.map(|(position, _)| (position, ItemProgress::Finished)).collect();
            self.journal = Some(DownloadJournal { manifest_root: manifest.root(), items });
        }
        (self.state, self.failure) = (RecordState::Open, None);
    }

    pub(super) fn fail(&mut self, message: String) {
        (self.state, self.failure) = (RecordState::Stopped, Some(message));
    }
}

/// The state of a stored download.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RecordState {
    /// Running or interrupted; resumes automatically when the pool is opened.
    #[default]
    Open,
    /// Stopped by the user or a failure; resumes only when requested again.
    Stopped,
    /// All files are in place and can be seeded.
    Finished,
    /// The offer was withdrawn and the partial files were removed. The record remains for the download list.
    Gone,
}

/// The folder and the safety options that the user chose for a download.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Destination {
    pub folder: PathBuf,
    /// Whether top-level names may keep a leading dot.
    pub hidden: bool,
    /// Whether files keep the sender's execute bits.
    pub executable: bool,
}

impl Destination {
    /// Returns whether these options allow everything that `other`'s do.
    pub(super) fn covers(&self, other: &Destination) -> bool {
        self.hidden >= other.hidden && self.executable >= other.executable
    }
}

/// Where a download's files are within its destination, and which of them it created.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Placement {
    /// The offer's own subfolder, if it needs one.
    pub subfolder: Option<OsString>,
    /// Manifest positions of the folders that the download created.
    pub created_folders: Vec<u32>,
    /// Ascending manifest positions of the files that existed before the download; `None` if that is unknown.
    pub preexisting: Option<Vec<u32>>,
    /// The driver's encoding of where the finished files are, for seeding them.
    pub locations: Bytes,
}

impl Placement {
    /// Returns whether the download is known to have created a file, and may therefore delete it.
    pub fn may_delete(&self, position: u32) -> bool {
        self.preexisting.as_ref().is_some_and(|preexisting| preexisting.binary_search(&position).is_err())
    }
}
