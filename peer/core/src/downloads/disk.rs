//! The disk operations that the download manager asks of its driver, and their results.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::sync::Arc;

use bytes::Bytes;

use super::record::DownloadRecord;
use crate::transfer::{GroupSet, Outboard};
use crate::{DownloadId, Manifest, Reply, Root, StoreRange, Ticket};

/// Identifies a disk operation or command of the download manager. The driver returns the token exactly once, in
/// [`Done`](super::ManagerInput::Done).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Token {
    /// The content that the operation is about.
    pub root: Root,
    pub(super) number: u64,
}

/// A disk operation. Writes may run concurrently; all other actions take effect in the order given.
#[derive(Debug)]
pub enum DiskAction {
    /// Verify and write a range to the open files of `root`, then report [`Written`](super::ManagerInput::Written).
    Write { root: Root, ticket: Ticket, range: StoreRange },
    /// Sync and rename complete files, then give the peer [`FilesFinished`](crate::Input::FilesFinished).
    Finish { root: Root, download: DownloadId, items: Vec<u32> },
    /// Store a download's record durably.
    Save {
        token: Token,
        record: Box<DownloadRecord>,
        /// Whether to sync the download's open files first. If the sync fails, the record is not stored, and every later
        /// write and sync of those open files must fail too: the system may report a lost write only once.
        sync_files: bool,
    },
    /// Delete a download's record durably.
    Forget(Token),
    /// Run a job on the files that `manifest` and `record` describe.
    Files { token: Token, job: FileJob, manifest: Arc<Manifest>, record: Box<DownloadRecord> },
    /// Release the open files of a download.
    Close(Root),
}

/// A job on the files of one download.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileJob {
    /// Create a subfolder if the offer needs one. Yields [`Outcome::Placed`].
    Place,
    /// Open the files, and report the state of each. Yields [`Outcome::Audited`], after which they stay open.
    Audit {
        /// Whether to create a missing destination folder, or else yield [`Outcome::FolderMissing`].
        create_folder: bool,
    },
    /// Check free space, then create the folders and partial files. Yields [`Outcome::Allocated`].
    Allocate,
    /// Make the finished files durable under their names, and start serving them. Yields [`Outcome::Completed`].
    Complete,
    /// Remove the incomplete files. Yields [`Outcome::Done`] or [`Outcome::FolderMissing`].
    RemovePartial,
    /// Stop serving the files, and delete those that the download created. Yields [`Outcome::Deleted`].
    Delete,
}

/// The result of an operation that succeeded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The operation succeeded and has no result.
    Done,
    /// The peer has started a transfer.
    Started(DownloadId),
    /// The offer's own subfolder, if it needs one.
    Placed(Option<OsString>),
    /// The state of each item, in manifest order.
    Audited(Vec<FileState>),
    /// As `Audited`, after the driver has taken over data of earlier downloads.
    AuditedWithReuse(Vec<FileState>, Reused),
    /// The manifest positions of all folders that the download has created.
    Allocated(Vec<u32>),
    /// The value for [`Placement::locations`](super::Placement::locations).
    Completed(Bytes),
    /// The numbers of complete files that were removed and that were left in place.
    Deleted { removed: usize, spared: usize },
    /// The destination folder does not exist, as on an unmounted disk. Nothing was done.
    FolderMissing,
}

/// What a download has taken over from earlier downloads.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Reused {
    /// The verified, synced chunk groups that are now in each partial file, by manifest position.
    pub groups: BTreeMap<u32, GroupSet>,
    /// The complete files that a replaced download created, and that therefore are not the user's own.
    pub inherited: BTreeSet<u32>,
    /// The files that this download created, and that the user has since moved to another of their possible names.
    #[doc(hidden)]
    pub users_own: BTreeSet<u32>,
    /// The hash trees of the earlier versions that are now synced in the partial files of missing items.
    #[doc(hidden)]
    pub bases: BTreeMap<u32, Outboard>,
}

impl From<Reply> for Outcome {
    fn from(reply: Reply) -> Outcome {
        match reply {
            Reply::Download(transfer) => Outcome::Started(transfer),
            _ => Outcome::Done,
        }
    }
}

/// The state of one item on disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileState {
    /// The file is in place with the right content.
    Complete,
    /// A partial file exists, so the progress that the download journal records for it is valid.
    Partial,
    /// There is no usable file, or the item is a folder.
    Missing,
}
