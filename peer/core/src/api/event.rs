//! Events for the user interface. They have no effect on the state machines.

use std::sync::Arc;

use rockpool_proto::{AccountId, DeviceId, Epoch};
use rockpool_trust::LedgerChange;

use crate::api::stored_messages::NoticeReason;
use crate::entry::{EntryId, EntryRange, StoredEntry};
use crate::live::LiveEvent;
use crate::transfer::manifest::Manifest;
use crate::transfer::{DownloadEvent, DownloadFailure, DownloadId};

/// An event to show to the user.
#[derive(Clone, Debug)]
pub enum Event {
    /// An entry was added to the log, possibly by this device: a message, a file offer, a valid edit or reaction, or a
    /// decrypted whisper for this device. Entries can arrive out of order, so sort by
    /// [`MessageLog::place`](crate::MessageLog::place).
    Entry(Arc<StoredEntry>),
    /// A message was retracted, or its author was no longer a member. Hide it, even if it arrives later.
    Retracted(EntryId),
    /// The [delivery](crate::Peer::delivery) of these own messages may have changed. Of many, only the newest are
    /// listed.
    Delivery(Vec<EntryId>),
    /// The list of [`Peer::typists`](crate::Peer::typists) has changed.
    Typing,
    /// The pool's drawing board may have changed within these ranges of log entries, or the right to erase strokes has
    /// changed. See [`Peer::board`](crate::Peer::board).
    Board(Vec<EntryRange>),
    /// A file offer was withdrawn.
    OfferWithdrawn(EntryId),
    /// A message mentions this device's owner, or is announced (pinned for all members). The event is sent once; see
    /// [`Peer::unread`](crate::Peer::unread).
    Notice(NoticeReason, EntryId),
    /// An account became a member of the pool.
    MemberIn(AccountId),
    /// A member left the pool or was removed.
    MemberOut(AccountId),
    /// A member has a previously unknown device.
    NewDevice(DeviceId),
    /// A commit to the pool's membership ledger made this change.
    Ledger(LedgerChange),
    /// The age at which the pool's messages are deleted has changed; `None` means never.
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
    /// The link to this device is up, so messages can be exchanged.
    LinkUp(DeviceId),
    /// The link to this device is down for now.
    LinkDown(DeviceId),
    /// These devices were in the pool while this one was offline, so messages from them may be missing without a
    /// visible gap in the log. Each event replaces the previous list; an empty list means that there is no unknown gap.
    MayHaveMissed(Vec<DeviceId>),
    /// The cluster accepted this device's report of a cheating device.
    Reported {
        /// The reported device.
        device: DeviceId,
        /// The reported violation.
        cheat: rockpool_trust::Misbehaviour,
    },
    /// An event of a live broadcast.
    Live(LiveEvent),
    /// The cluster became reachable or unreachable.
    ClusterReachable(bool),
    /// A download's manifest has arrived and was validated.
    DownloadStarted {
        /// Identifies the download in later events.
        download: DownloadId,
        /// The files and folders of the offer.
        manifest: Arc<Manifest>,
    },
    /// More of a download was written to disk. Sent at most a few times a second per download.
    DownloadProgress {
        /// The download that advanced.
        download: DownloadId,
        /// Bytes verified and written, including those from before a restart.
        done_bytes: u64,
        /// The size of the whole download.
        total_bytes: u64,
        /// The number of complete files.
        done_files: u32,
        /// The number of devices that are currently sending parts of the download.
        seeders: u32,
    },
    /// All files of the download are complete and have their final names.
    DownloadFinished(DownloadId),
    /// The download failed permanently.
    DownloadFailed {
        /// The download that failed.
        download: DownloadId,
        reason: DownloadFailure,
    },
    /// No seeder is currently reachable, so the download waits.
    DownloadWaiting(DownloadId),
    /// Seeders are present, but linking to each of them failed. The download keeps trying.
    DownloadUnreachable {
        /// The download whose seeders are unreachable.
        download: DownloadId,
        /// The number of unreachable seeders.
        seeders: usize,
    },
    /// A problem that needs the user's attention.
    Warning(Warning),
}

impl Event {
    pub(crate) fn of_download(download: DownloadId, event: DownloadEvent) -> Event {
        match event {
            DownloadEvent::Started(manifest) => Event::DownloadStarted { download, manifest },
            DownloadEvent::Progress { done_bytes, total_bytes, done_files, seeders } => {
                Event::DownloadProgress { download, done_bytes, total_bytes, done_files, seeders }
            }
            DownloadEvent::Finished => Event::DownloadFinished(download),
            DownloadEvent::Failed(reason) => Event::DownloadFailed { download, reason },
            DownloadEvent::Waiting => Event::DownloadWaiting(download),
            DownloadEvent::WrongBytes { device, file } => {
                Event::Warning(Warning::WrongBytes { device, download, file })
            }
            DownloadEvent::SourceChanged(device) => Event::Warning(Warning::SourceChanged { device, download }),
        }
    }
}

/// Suspicious or faulty behaviour, with the party responsible.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Warning {
    /// The cluster lists a member or device that is not in the pool's membership ledger.
    #[error(
        "the cluster says that {0} belongs to this pool, but no member has signed for that. Nothing is shown to them"
    )]
    Unadmitted(String),
    /// The cluster's reply omits a commit to the pool's membership ledger that the cluster itself has signed.
    #[error(
        "the cluster holds back change {0} of who belongs to this pool, which it has signed itself. The change holds here all the same. The cluster was set back to an old copy, or it lies: ask its operator"
    )]
    Withheld(Epoch),
    /// The cluster has signed two different ledger commits for one epoch. Membership is now ambiguous, so nothing more
    /// is sent or forwarded.
    #[error(
        "the cluster has signed two different changes {0} of who belongs to this pool: it lies, or was set back to an old copy. Nothing is said or passed on here any more"
    )]
    LedgerForked(Epoch),
    /// The cluster sent an invalid commit, or this device cannot join the MLS group.
    #[error("the pool's ledger does not go on here: {0}")]
    LedgerStuck(String),
    /// The pool's mailbox was switched on or off, or does not take this device's entries.
    #[error("{0}")]
    Mailbox(MailboxNotice),
    /// A seeder sent bytes that do not match the root hash. It is not asked again in this download.
    #[error("{device} sent wrong bytes for file {file} of {download}")]
    WrongBytes {
        /// The device that sent the bytes.
        device: DeviceId,
        download: DownloadId,
        /// The file's index in the manifest.
        file: u32,
    },
    /// A seeder reports that its source files changed after they were offered.
    #[error("the source of the files changed at {device}")]
    SourceChanged {
        /// The seeder that reported the change.
        device: DeviceId,
        download: DownloadId,
    },
    /// The source files of one of our open offers are missing or changed. The offer should be withdrawn.
    #[error("the source of our own file offer {offer} changed or is gone")]
    OwnSourceChanged {
        /// The offer that holds the changed file.
        offer: EntryId,
    },
    /// A device signed two different log entries with the same sequence counter. The first one seen is retained,
    /// unless its author replaces it. The device's entries from this id on have then changed.
    #[error("{0} was written twice, with different contents")]
    Equivocation(EntryId),
    /// A device wrote a log entry that exceeds a limit of this software version. The entry is stored and forwarded but
    /// not shown. Reported once per device.
    #[error("{device} wrote something that this version of rockpool doesn't show: {reason}")]
    Unfit {
        /// The device that wrote the entry.
        device: DeviceId,
        /// Names the limit that the entry breaks.
        reason: &'static str,
    },
    /// A device has used up its log storage quota, or its account's. Its further entries are refused. Reported once per
    /// device.
    #[error("{0} has written more than is kept of one device: what it writes from here on is not taken in")]
    Full(DeviceId),
    /// Other devices held different entries of this device from this id on, so its store was copied, restored or lost.
    /// The device has adopted those entries, and has written its own again under new ids.
    #[error(
        "this device's home was restored, copied or lost its history. What it wrote before is back, and what it wrote \
         since was sent again under new ids, from entry {} on",
        .0.counter
    )]
    OwnChainForked(EntryId),
    /// An entry, signal or frame was forged, altered or invalid, and was discarded.
    #[error("refused from {device}: {reason}")]
    Refused {
        /// The device on whose link the refused input arrived, or that the input claimed to come from.
        device: DeviceId,
        reason: String,
    },
    /// The DTLS certificate does not match the fingerprint that the device signed, which indicates a man-in-the-middle
    /// attack.
    #[error("the connection to {0} is not with the device that signed for it")]
    FingerprintMismatch(DeviceId),
    /// Another device's clock differs from ours.
    #[error("the clock of {device} differs from ours by {ahead_ms} ms")]
    ClockSkew {
        /// The device whose clock differs.
        device: DeviceId,
        /// The other device's clock minus this device's, in milliseconds; negative if the other is behind.
        ahead_ms: i64,
    },
}

/// What the user should know about the pool's mailbox.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum MailboxNotice {
    #[error("this pool's mailbox is on: the cluster holds messages, encrypted, until every device has them")]
    On,
    #[error("this pool's mailbox is off: messages reach a device only while another that has them is online")]
    Off,
    #[error(
        "this pool's mailbox, or your share of it, is full. New messages go into it once the absent devices have fetched theirs"
    )]
    Full,
    #[error(
        "the cluster has no room left for mailboxes, so new messages reach only devices that are online with this one. They \
         go into the mailbox once there is room. Ask the operator to raise mailbox_disk"
    )]
    ClusterFull,
    #[error(
        "this pool has more than {} devices, so its mailbox is not used. Keep one device online instead",
        rockpool_proto::limits::MAILBOX_DEVICES_MAX
    )]
    TooManyDevices,
    #[error(
        "this device's home was restored, copied or lost its history. Its messages go into the mailbox again once it \
         has been online together with another device of the pool"
    )]
    Diverged,
    #[error("the cluster refuses this device's use of the mailbox: {0}")]
    Refused(String),
}
