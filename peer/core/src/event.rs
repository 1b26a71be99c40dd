//! What people are told. Nothing here changes what the machines do.

use std::fmt;
use std::sync::Arc;

use rockpool_proto::{AccountId, DeviceId, Epoch};
use rockpool_trust::Change;

use crate::entry::{EntryId, StoredEntry, Stretch};
use crate::kept::Reason;
use crate::live::LiveEvent;
use crate::manifest::Manifest;

/// A download of this process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct DownloadId(pub u64);

impl fmt::Display for DownloadId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "d{}", self.0)
    }
}

/// Something worth showing.
#[derive(Clone, Debug)]
pub enum Event {
    /// A message or a file offer is in the log now, one's own included. Late ones come late: order by
    /// [`MessageLog::place`](crate::MessageLog::place).
    /// So is an edit or a reaction that counts, and a whisper for this device, with its body opened.
    Entry(Arc<StoredEntry>),
    /// A message was taken back, or its author was no member any more; show it no longer, also if it comes later.
    Retracted(EntryId),
    /// The board may have changed among these entries, or in who may erase: see [`Peer::board`](crate::Peer::board).
    Board(Vec<Stretch>),
    /// A file offer was withdrawn.
    OfferWithdrawn(EntryId),
    /// A message tags this device's owner, or is announced. Told once; see [`Peer::unread`](crate::Peer::unread).
    Notice(Reason, EntryId),
    /// Somebody belongs to the pool who didn't before.
    MemberIn(AccountId),
    /// Somebody doesn't belong to it any more: left, or was removed.
    MemberOut(AccountId),
    /// A member has a device that nobody here knew.
    NewDevice(DeviceId),
    /// A commit of the pool's ledger has done this.
    Ledger(Change),
    /// The pool's messages are dropped at this age from now on; `None`: they are kept.
    Retention(Option<std::time::Duration>),
    /// A device is present in the pool.
    DeviceJoined {
        /// The device that joined.
        device: DeviceId,
        /// The device's account, if known.
        account: Option<AccountId>,
    },
    /// A device is present no longer.
    DeviceLeft(DeviceId),
    /// Messages can be exchanged with this device.
    LinkUp(DeviceId),
    /// Not any more, for now.
    LinkDown(DeviceId),
    /// These devices were in the pool while this one was not, and messages of theirs may be missing unnoticed. Each time it
    /// replaces what was said before; nobody left means that all is known.
    MayHaveMissed(Vec<DeviceId>),
    /// The cluster has taken this device's report of another one.
    Reported {
        /// The accused.
        device: DeviceId,
        /// What it did.
        cheat: rockpool_trust::Cheat,
    },
    /// Of a broadcast.
    Live(LiveEvent),
    /// The cluster is reachable again, or isn't.
    ClusterReachable(bool),
    /// The manifest of a download has come and was checked.
    DownloadStarted {
        /// Identifies the download in later events.
        download: DownloadId,
        /// The files and folders of the offer.
        manifest: Arc<Manifest>,
    },
    /// Bytes are on disk. Comes at most a few times a second for each download.
    DownloadProgress {
        /// The download that advanced.
        download: DownloadId,
        /// Bytes verified and written, those of earlier runs included.
        done_bytes: u64,
        /// The size of the whole download.
        total_bytes: u64,
        /// Files complete.
        done_files: u32,
        /// Devices that are sending just now.
        seeders: u32,
    },
    /// Everything is in its place.
    DownloadFinished(DownloadId),
    /// Nothing more will come.
    DownloadFailed {
        /// The download that ended.
        download: DownloadId,
        /// What ended the download.
        reason: DownloadFailure,
    },
    /// No device that has the content can be reached at the moment; the download waits.
    DownloadWaiting(DownloadId),
    /// Devices that have the content are present, and a link to each was tried in vain. The download goes on trying.
    DownloadUnreachable {
        /// The download that waits.
        download: DownloadId,
        /// How many they are.
        seeders: usize,
    },
    /// Something that somebody should look at.
    Warning(Warning),
}

/// Why a download ended.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DownloadFailure {
    /// A command cancelled the download.
    #[error("cancelled")]
    Cancelled,
    /// The offer was withdrawn and nobody else has the content.
    #[error("the file offer was withdrawn; what had come of files that were not complete is gone")]
    Withdrawn,
    /// The manifest breaks a rule; nothing was written.
    #[error("refused: {0}")]
    BadManifest(crate::manifest::ManifestError),
    /// The disk is full, or the folder can't be written.
    #[error("{0}")]
    Disk(String),
}

/// Something suspicious or broken, with its culprit.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Warning {
    /// The cluster names a member or a device that the ledger does not know.
    #[error(
        "the cluster says that {0} belongs to this pool, but no member has signed for that. Nothing is shown to them"
    )]
    Unadmitted(String),
    /// The cluster's answer ends before a commit that it has signed itself.
    #[error(
        "the cluster holds back change {0} of who belongs to this pool, which it has signed itself. The change holds here all the same. The cluster was set back to an old copy, or it lies: ask its operator"
    )]
    Withheld(Epoch),
    /// The cluster has signed two commits for one epoch. Nobody can tell who belongs, so nothing is said or passed on any more.
    #[error(
        "the cluster has signed two different changes {0} of who belongs to this pool: it lies, or was set back to an old copy. Nothing is said or passed on here any more. Make a new pool"
    )]
    LedgerForked(Epoch),
    /// The cluster has sent a commit that doesn't check, or this device can't get into the group.
    #[error("the pool's ledger does not go on here: {0}")]
    LedgerStuck(String),
    /// Bytes that don't match the root: this seeder isn't asked again in this download.
    #[error("{device} sent wrong bytes for file {file} of {download}")]
    WrongBytes {
        /// The device that sent the bytes.
        device: DeviceId,
        /// The download that asked for the bytes.
        download: DownloadId,
        /// Position in the manifest.
        file: u32,
    },
    /// A seeder says that its source changed since it was offered.
    #[error("the source of the files changed at {device}")]
    SourceChanged {
        /// The seeder that reported the change.
        device: DeviceId,
        /// The download that asked for the bytes.
        download: DownloadId,
    },
    /// Our own source of an open offer is gone or changed: withdraw it.
    #[error("the source of our own file offer {offer} changed or is gone")]
    OwnSourceChanged {
        /// The offer that holds the changed file.
        offer: EntryId,
    },
    /// A device signed two different entries with one counter. The first one known is kept.
    #[error("{0} was written twice, with different contents")]
    Equivocation(EntryId),
    /// A device wrote something that breaks a limit of this version. It is kept and passed on, not shown; told once for each
    /// device.
    #[error("{device} wrote something that this version of rockpool doesn't show: {reason}")]
    Unfit {
        /// The device that wrote the entry.
        device: DeviceId,
        /// Names the limit that the entry breaks.
        reason: &'static str,
    },
    /// A device has written as much as is kept of one device, or of its owner's devices together. What it writes from there on
    /// is refused; told once for each device.
    #[error("{0} has written more than is kept of one device: what it writes from here on is not taken in")]
    Full(DeviceId),
    /// Others have another entry of our own with this counter: our store was copied, or is an old one. They refuse what
    /// follows ours, so nothing is written any more.
    #[error(
        "others have a different entry {0} of this device: its folder was copied or set back, and what is written here \
         from there on reaches nobody"
    )]
    OwnChainForked(EntryId),
    /// An entry, a signal or a frame was forged, altered or breaks a rule. It was not used.
    #[error("refused from {device}: {reason}")]
    Refused {
        /// Over whose link, or in whose name it came.
        device: DeviceId,
        /// What was wrong.
        reason: String,
    },
    /// The DTLS certificate isn't the one that the device signed: somebody sits in the middle.
    #[error("the connection to {0} is not with the device that signed for it")]
    FingerprintMismatch(DeviceId),
    /// That device's clock, or ours, is wrong by this much.
    #[error("the clock of {device} differs from ours by {ahead_ms} ms")]
    ClockSkew {
        /// The device whose clock differs.
        device: DeviceId,
        /// Its clock minus ours; negative if it is behind.
        ahead_ms: i64,
    },
}
