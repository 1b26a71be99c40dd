//! The inputs of a [`Peer`](crate::Peer).

use std::num::NonZeroU64;
use std::time::Duration;

use bytes::Bytes;
use rockpool_proto::{AccountId, DeviceId};
use rockpool_trust::{Action, Commit};

use crate::api::call::{CallError, CallId, CallReply};
use crate::api::stored_messages::StoredMessageCommand;
use crate::entry::{Edit, EntryId, Reaction, Recipient, Stroke, Text};
use crate::live::{BroadcastInfo, Frame};
use crate::log::absence::Absence;
use crate::network::negotiation::{ChannelId, ConnectionId};
use crate::network::signal::{Candidate, Fingerprint};
use crate::roster::{Member, Roster, RosterChange};
use crate::transfer::manifest::Manifest;
use crate::transfer::{DownloadId, DownloadJournal, ReadFailure, Root, StoreFailure, Ticket};

/// A command's id, chosen by the driver and returned in the command's [`Output::Reply`](crate::Output::Reply).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct CommandId(pub u64);

/// A user's command.
#[derive(Clone, Debug)]
pub enum Command {
    /// Send a message to the pool. Answered with [`Reply::Appended`](crate::Reply::Appended).
    Say(Text),
    /// Send a private message or file offer (a whisper) to one account or device. Answered with `Appended`.
    Whisper {
        /// The recipient. This account's own devices can read the whisper too.
        to: Recipient,
        /// The content of the private message: a text or a file offer.
        what: WhisperContent,
    },
    /// Edit the text of one of this account's messages. Answered with `Appended`.
    Edit(Edit),
    /// Add a reaction to a message, or remove it. Answered with `Appended`.
    React(Reaction),
    /// Tell the authors that the user has read this message and all that sort before it.
    MarkRead(EntryId),
    /// Like [`Command::MarkRead`], for a view that shows only the whispers with one person.
    MarkWhispersRead { with: AccountId, last: EntryId },
    /// Tell the present devices that the user is writing to the pool, or has stopped. Repeat it while the user types.
    Typing(bool),
    /// Change the pool's drawing board. Answered with `Appended`, or with `Done` if an erase finds no strokes.
    Board(BoardCommand),
    /// Offer files. The driver has hashed them already and can read each by its position in the manifest.
    /// Answered with `Appended`: the entry's id is the file offer's id.
    Offer {
        /// The offered files.
        manifest: Manifest,
        /// The offer's display name: the name of the file or folder, or of the first if there are several.
        name: String,
    },
    /// Like [`Command::Offer`], or a whisper of files, with a caption and thumbnails.
    OfferWithPreview {
        manifest: Manifest,
        name: String,
        /// The recipient, if the offer is whispered.
        to: Option<Recipient>,
        preview: Box<crate::entry::OfferPreview>,
    },
    /// Withdraw one of this device's file offers, at the user's request or because its source is missing or changed.
    Withdraw(EntryId),
    /// Retract one of this account's messages or, as a moderator, one of a lower role.
    Retract(EntryId),
    /// Allow or forbid that owners and admins retract messages of lower roles. For owners. Answered with `Appended`.
    SetModeration(bool),
    /// Set the people whom this device has blocked or muted. The peer does not store them.
    Ignore(std::collections::BTreeMap<AccountId, crate::log::Ignore>),
    /// Remove a member by writing an entry to the pool's log, for use while the cluster is unreachable. The cluster is
    /// notified when it is back.
    Remove(AccountId),
    /// Write a commit into the pool's membership ledger; needs the cluster. Answered with
    /// [`Reply::Committed`](crate::Reply::Committed).
    Act(Action),
    /// Set the age at which this device deletes message bodies. With `None`, only the pool's retention period applies.
    Keep(Option<Duration>),
    /// A command about saved messages, notices or announcements.
    Kept(StoredMessageCommand),
    /// Download a file offer. Answered with [`Reply::Download`](crate::Reply::Download) at once; progress and the
    /// result follow as events.
    Get {
        /// The entry that offers the files.
        offer: EntryId,
        /// The parts of the download that an earlier attempt has already verified and stored.
        journal: Option<DownloadJournal>,
    },
    /// Stop requesting a download's ranges. Received data is retained.
    Pause(DownloadId),
    /// Resume a paused download.
    Resume(DownloadId),
    /// Give a download priority over all others whenever it can make progress, until it is complete. The download need
    /// not have started yet.
    Prefer {
        /// The manifest root of the content to prioritize.
        root: Root,
        /// `true` gives the download priority, and `false` restores normal priority.
        first: bool,
    },
    /// Cancel a download.
    Cancel(DownloadId),
    /// Stop seeding a finished download.
    Unseed(Root),
    /// A setting or detail of file transfers.
    Transfer(TransferCommand),
    /// A command for this device's broadcast.
    Live(LiveCommand),
    /// Disconnect from the pool: send Goodbye on all links and close them.
    Leave,
}

/// A setting or detail of file transfers. Each is answered with [`Reply::Done`](crate::Reply::Done).
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum TransferCommand {
    /// Limit the file data that this device sends and requests, in bytes per second over all transfers.
    LimitRates { upload: Option<NonZeroU64>, download: Option<NonZeroU64> },
    /// Set whether this device relays files for devices that cannot reach a seeder. It does at first.
    SetRelaying(bool),
    /// Let the next download of this content begin without a seeder.
    #[doc(hidden)]
    ProvideManifest(std::sync::Arc<Manifest>),
    /// Like `ProvideManifest`, but only if the next download is of this offer.
    #[doc(hidden)]
    RecallManifest(crate::EntryId, std::sync::Arc<Manifest>),
    /// Serve a finished download to the pool.
    #[doc(hidden)]
    ServeDownload(std::sync::Arc<Manifest>),
    /// Serve a finished download of this whisper to its other readers.
    #[doc(hidden)]
    ServeWhispered(crate::EntryId, std::sync::Arc<Manifest>),
    /// Set the modification times of served content: nanoseconds since 1970 UTC for each manifest item, 0 if unknown.
    SetFileTimes(Root, Vec<i64>),
    /// Announce served content again after its files were unreadable, so that waiting devices retry at once.
    Announce(Root),
    /// Tell other devices that some files of this served content are unreadable, until it is announced again.
    #[doc(hidden)]
    MarkIncomplete(Root),
    /// Give a download the hash trees of the earlier versions that are in its partial files, by manifest position.
    #[doc(hidden)]
    ProvideBases(DownloadId, std::collections::BTreeMap<u32, crate::transfer::Outboard>),
    /// Do not seed this download when it ends, because it leaves files out.
    MarkPartial(DownloadId),
    /// Write an empty entry if ending this offer now would mark an unrelated one as its next version.
    #[doc(hidden)]
    EndVersions(crate::EntryId),
    /// Like [`Command::Withdraw`], and say why. A new version must have been offered just before.
    #[doc(hidden)]
    Withdraw(crate::EntryId, crate::WithdrawalCause),
    /// Like [`Command::Retract`], for an id that the user has not typed, and so cannot have mistaken after a rollback.
    #[doc(hidden)]
    Retract(crate::EntryId),
}

/// A command of the speaker in a live broadcast. Each is answered with [`Reply::Done`](crate::Reply::Done).
#[derive(Clone, Debug)]
pub enum LiveCommand {
    /// Start a broadcast; needs the cluster.
    Start {
        /// The description of the broadcast that is sent to listeners.
        programme: BroadcastInfo,
        /// The broadcast's upload rate limit, over all copies of the stream together.
        bits_per_second: u64,
    },
    /// Send the next media frame.
    Send(Frame),
    /// End the live broadcast and release the pool's broadcast lease.
    Stop,
}

/// The content of a new whisper, a private message to one account or device.
#[derive(Clone, Debug)]
pub enum WhisperContent {
    /// A text message.
    Text(Text),
    /// Files that the driver has hashed, as for an offer to the pool.
    Files {
        /// The offered files.
        manifest: Manifest,
        /// The display name of the offered files.
        name: String,
    },
}

/// An input to the peer state machine.
#[derive(Clone, Debug)]
pub enum Input {
    /// A user's command.
    Command(CommandId, Command),

    /// The cluster accepted our stream (`Welcome`). Sent again after each reconnection.
    Attached {
        /// This device's new presence epoch.
        presence_epoch: u64,
        /// The devices that are present.
        roster: Roster,
        /// All members, with all devices, revoked ones too.
        members: Vec<Member>,
        /// The devices that were in the pool while this one was offline, or `None` if the cluster could not determine
        /// them.
        absence: Option<Absence>,
    },
    /// The stream to the cluster was lost. Everything except joining the pool keeps working.
    Detached,
    /// A change of the roster, the list of devices that are present in the pool.
    RosterChanged(RosterChange),
    /// A member, or one of their devices, was added or changed.
    MemberChanged(Member),
    /// Ledger commits, in order, that another process on this device has seen. They are passed on so that the cluster
    /// cannot withhold them from this process.
    Commits(Vec<Commit>),
    /// A WebRTC signalling message relayed by the cluster: an encoded `SignedSignal`.
    Signal {
        /// The signal's sender according to the cluster. It must be the device that signed the signal.
        from: DeviceId,
        /// Encoded `SignedSignal`.
        payload: Bytes,
    },

    /// The result of an [`Output::Call`](crate::Output::Call).
    Called(CallId, Result<CallReply, CallError>),

    /// The local description that [`LinkCommand`](crate::LinkCommand) `CreateOffer` or `AcceptOffer` asked for, set
    /// as the connection's local description.
    LocalDescription {
        /// The WebRTC connection that produced the SDP description.
        connection: ConnectionId,
        /// The SDP text of the WebRTC offer or answer.
        sdp: String,
    },
    /// The connection could not be made, or a description or candidate was refused by the WebRTC library.
    ConnectionError {
        /// The connection that failed.
        connection: ConnectionId,
        /// A description of the connection error, for users and logs.
        reason: String,
    },
    /// A local candidate to send to the other side; `None` when there are no more.
    LocalCandidate {
        /// The connection that found the candidate.
        connection: ConnectionId,
        /// A local ICE candidate; `None` after the last.
        candidate: Option<Candidate>,
    },
    /// DTLS is up. `remote` is the SHA-256 of the certificate that the other side really used.
    Connected {
        /// The connection that is now established.
        connection: ConnectionId,
        /// The fingerprint of the other side's DTLS certificate. It is compared with the one in the signed SDP
        /// description, and a mismatch closes the connection.
        remote: Fingerprint,
    },
    /// ICE lost the path and may find it again.
    Disconnected(ConnectionId),
    /// The connection failed, or the other side closed it.
    Closed(ConnectionId),
    /// A data channel of the connection is open for sending. The driver closes channels that have no [`ChannelId`];
    /// they do not affect the connection.
    ChannelOpen(ConnectionId, ChannelId),
    /// A message arrived on a data channel.
    Frame(ConnectionId, ChannelId, Bytes),
    /// Backpressure: the channel's send buffer accepted this many bytes of earlier
    /// [`Output::Send`](crate::Output::Send)s and is below its threshold. Every sent byte must be reported exactly
    /// once, including those that an unreliable channel dropped.
    Sent(ConnectionId, ChannelId, u64),
    /// This device's addresses changed, so ICE restarts on all connections.
    NetworkChanged,

    /// All records that the peer asked the driver to store, up to this sequence number, are durable.
    Persisted(u64),

    /// The result of reading a file range for another device's download and encoding it with
    /// [`encode_range`](crate::encode_range).
    RangeRead(Ticket, Result<Vec<Bytes>, ReadFailure>),
    /// The result of checking downloaded chunk groups with [`verify_piece`](crate::verify_piece) and writing them.
    RangeStored(Ticket, Result<(), StoreFailure>),
    /// The download's folder and `.part` files are ready.
    DownloadPrepared(DownloadId, Result<(), String>),
    /// The result of syncing complete files and giving them their final names.
    FilesFinished {
        /// The download that the files belong to.
        download: DownloadId,
        /// The manifest indexes of the finished items, as the peer passed them to the driver.
        items: Vec<u32>,
        /// On failure, a message for the user.
        result: Result<(), String>,
    },

    /// The time from [`Peer::poll_timeout`](crate::Peer::poll_timeout) was reached.
    Timeout,
}

/// A user's change to the pool's drawing board.
#[derive(Clone, Debug)]
pub enum BoardCommand {
    /// Add a finished stroke.
    Draw(Stroke),
    /// Erase strokes of this account. An owner or admin may erase any strokes.
    Erase(std::collections::BTreeSet<EntryId>),
    /// Erase all known strokes of this account.
    Clear {
        /// Also erase all other members' strokes.
        everybody: bool,
    },
}
