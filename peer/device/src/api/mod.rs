//! The local API of a running `rockpool open`: one JSON object per line, over a socket in the home.
//!
//! ```text
//!   -> {"id":1,"kind":"say","text":"hello"}
//!   <- {"id":1,"ok":{"message":{...}}}
//!   -> {"id":2,"kind":"get","offer":"3f9a","to":"/home/ann/in"}
//!   <- {"id":2,"event":{"event":"progress",...}}            any number of these
//!   <- {"id":2,"ok":{"downloaded":{...}}}                   or  {"id":2,"error":{"code":"not_found",...}}
//! ```
//!
//! The caller chooses a request's `id`, and every line of the reply echoes it. Several requests may be in flight on one
//! connection. Only the user can access the socket (mode 0600), so there is no further authentication.
//! `{"id":2,"kind":"abort"}` cancels one request, as disconnecting cancels all, and gets no reply.
//!
//! `--json` prints the same types: `open --json` prints [`Event`]s.

mod board;
mod conversation;
mod delivery;
mod downloads;
mod error;
mod files;
mod live;
mod map;
mod members;
mod mirror;
mod moderation;
mod previews;
mod problem;
#[doc(hidden)]
pub mod queries;
mod remedy;
mod stored;
mod transfers;
mod votes;
mod warning;

pub use board::{BoardRequest, BoardView, Ink, StretchView, StrokeView, SvgCursor};
pub use conversation::{MessageMetadata, MessageRef, ReactionView, Search, WhisperThread};
pub use delivery::{DeliveryChange, DeliveryState, DeliveryView, PrivacySettings, ReceiptView};
pub use downloads::{DeletionSummary, DownloadState, HeldFile, ListedDownload};
pub use error::{ApiError, ErrorCode};
pub use files::{
    ContentsView, DownloadView, ListView, OfferView, PartialDownloadView, ProgressView, RenameReason, RenamedView,
};
pub use live::{FrameView, LiveRequest, LiveView};
pub use map::{MapView, MappedDevice, OwnLink, PlaceView};
pub use members::{KeyTrust, MemberDeviceView, MemberView};
pub use mirror::MirrorView;
pub use moderation::{ModerationRequest, ModerationView};
pub use previews::{CaptionedOffer, OfferMetadata, Preview, Thumbnail};
#[doc(hidden)]
pub use problem::{Obstacle, UnreachableDevice};
pub use problem::{PoolProblem, ProblemKind};
pub use remedy::Remedy;
pub use stored::{NoticeView, QuotaView, StoredMessageRequest, StoredMessageView};
pub use transfers::{
    AcceptedDevice, FilePage, OfferedFile, PastOffer, ReceiverState, ReceiverView, TransferSettingsView, UploadView,
};
pub use votes::{MotionText, ProposalView};
pub use warning::WarningView;

use serde::{Deserialize, Serialize};
use std::path::PathBuf;

#[doc(hidden)]
pub use crate::aliases::api::*;

/// The maximum length of a line of the local API, in either direction.
pub const LINE_BYTES_MAX: usize = 1024 * 1024;

/// A request with the caller-chosen id that its replies echo.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RequestLine {
    pub id: u64,
    #[serde(flatten)]
    pub request: Request,
}

/// A line that concerns the connection instead of the pool. It gets no reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum ControlLine {
    /// Cancels the request with this id.
    Abort { id: u64 },
}

/// A request to an open pool.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum Request {
    /// Returns the pool's status as [`Reply::Status`].
    Status,
    /// Posts a message to the pool. Replies with [`Reply::Message`] once the message is on this device's disk.
    Say {
        /// The message text, at most [`rockpool_proto::limits::MESSAGE_TEXT_CHARS_MAX`] characters.
        text: String,
    },
    /// Posts a message that only the recipient and this account can read. Replies with [`Reply::Message`].
    Whisper {
        /// The recipient: a login name or `name/device`.
        to: String,
        /// The message text, limited as in [`Request::Say`].
        text: String,
    },
    /// Offers files like [`Request::Send`], but to one person or device.
    WhisperFiles {
        /// The recipient: a login name or `name/device`.
        to: String,
        /// Absolute paths of the files and folders to offer.
        paths: Vec<PathBuf>,
    },
    /// Posts a reply to a message; a reply to a whisper is a whisper. Returns [`Reply::Message`].
    Reply {
        /// The target message's [`MessageView::id`] or [`MessageMetadata::short_id`].
        message: String,
        /// The message text, limited as in [`Request::Say`].
        text: String,
    },
    /// Changes the text of an own message. Replies with the updated [`Reply::Message`].
    Edit {
        /// The target message's [`MessageView::id`] or [`MessageMetadata::short_id`].
        message: String,
        /// The new text, limited as in [`Request::Say`].
        text: String,
    },
    /// Adds a reaction to a message. Replies with the updated [`Reply::Message`].
    React {
        /// The target message's [`MessageView::id`] or [`MessageMetadata::short_id`].
        message: String,
        /// The reaction: an emoji or a short word.
        sign: String,
        /// Removes the reaction instead of adding it.
        #[serde(default)]
        #[cfg_attr(test, ts(as = "Option<_>", optional))]
        remove: bool,
    },
    /// Searches one batch of the history, newest first. Replies with [`Reply::Found`].
    Search(Search),
    /// Retracts an own message or, where the pool allows it, one of a lower role. Replies with [`Reply::Done`].
    Retract {
        /// The message's id ([`MessageView::id`]).
        message: String,
    },
    /// Returns the newest messages, oldest first, as [`Reply::History`]. A reply holds as many as fit in a line. To
    /// page back, repeat with `before` set to the first message until a reply is empty.
    History {
        /// The most messages to return.
        limit: usize,
        /// Returns only messages before the one with this [`MessageView::id`].
        #[serde(default, skip_serializing_if = "Option::is_none")]
        before: Option<String>,
    },
    /// Lists the devices that have or should get one of this device's messages, as [`Reply::Receipts`].
    Receipts {
        /// The message's [`MessageView::id`] or [`MessageMetadata::short_id`].
        message: String,
    },
    /// Counts the messages that would wait if the pool closed now, as [`Reply::Undelivered`].
    Undelivered,
    /// Tells whether an exchange with the pool's mailbox is under way, as [`Reply::MailboxBusy`]. The count of
    /// [`Request::Undelivered`] may fall when it ends.
    MailboxBusy,
    /// Tells the authors that the user has seen a message and all before it, unless read marks are off. Replies with
    /// [`Reply::Done`].
    MarkRead {
        /// The message's [`MessageView::id`] or [`MessageMetadata::short_id`].
        message: String,
    },
    /// Like [`Request::MarkRead`], but only for the whispers of one person, as [`Request::Whispers`] lists them.
    MarkWhispersRead {
        /// The person's login name.
        with: String,
        message: String,
    },
    /// Tells the others that the user is writing to the pool or has stopped, unless typing indicators are off. Repeat
    /// it every second or two while the user types. Replies with [`Reply::Done`].
    Typing { active: bool },
    /// Streams [`Event::Delivery`] and [`Event::Typing`], which [`Request::Subscribe`] leaves out.
    Activity,
    /// Stores the given privacy settings; an absent one stays. Replies with [`Reply::Privacy`].
    Privacy {
        #[serde(default)]
        #[cfg_attr(test, ts(optional = nullable))]
        read_marks: Option<bool>,
        #[serde(default)]
        #[cfg_attr(test, ts(optional = nullable))]
        typing: Option<bool>,
    },
    /// Like [`Request::History`], but returns only the whispers between this account and one person.
    Whispers {
        /// The person's login name.
        with: String,
        limit: usize,
        #[serde(default)]
        #[cfg_attr(test, ts(optional = nullable))]
        before: Option<String>,
    },
    /// Lists the people with whom this account has whispered, the most recent first, as [`Reply::WhisperThreads`].
    WhisperThreads,
    /// Blocks or mutes a person, or sets the pool's moderation. Replies with [`Reply::Moderation`].
    Moderation(ModerationRequest),
    /// Offers files with a caption or thumbnails, like [`Request::Send`]. Such an offer expires like a message.
    SendCaptioned(CaptionedOffer),
    /// Returns an offer's thumbnails as [`Reply::Thumbnails`].
    Thumbnails {
        /// The offer's [`OfferMetadata::message`].
        message: String,
    },
    /// Lists the pool's open offers as [`Reply::Offers`].
    Offers,
    /// Lists an offer's contents as [`Reply::Contents`]. Emits [`Event::Progress`] while no reachable device has the
    /// manifest.
    Contents {
        /// An offer's id or a unique prefix of it.
        offer: String,
    },
    /// Offers files and folders. Emits [`Event::Hashing`] while reading them, then replies with [`Reply::Offered`].
    Send {
        /// Absolute paths. Several paths make one offer.
        paths: Vec<PathBuf>,
        /// Rejects file names that are not valid on every operating system.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        portable: bool,
    },
    /// Like [`Request::Send`], but leaves files out.
    SendFiltered {
        paths: Vec<PathBuf>,
        #[serde(default)]
        #[cfg_attr(test, ts(as = "Option<_>", optional))]
        portable: bool,
        /// Patterns, as in `.gitignore`, for the files and folders to leave out.
        #[serde(default)]
        #[cfg_attr(test, ts(as = "Option<_>", optional))]
        exclude: Vec<String>,
        /// Also obeys `.gitignore` files, and leaves out `.git`.
        #[serde(default)]
        #[cfg_attr(test, ts(as = "Option<_>", optional))]
        gitignore: bool,
    },
    /// Returns one page of an offer's files as [`Reply::Files`]. Waits like [`Request::Contents`].
    ListFiles {
        /// An offer's id or a unique prefix of it.
        offer: String,
        /// Patterns, as in `.gitignore`, for the files to list; empty for all.
        #[serde(default)]
        #[cfg_attr(test, ts(as = "Option<_>", optional))]
        only: Vec<String>,
        /// [`FilePage::next`] of the previous page.
        #[serde(default)]
        #[cfg_attr(test, ts(as = "Option<_>", optional))]
        from: u32,
    },
    /// Returns the newest matching offers, including ended ones, oldest first, as [`Reply::PastOffers`].
    PastOffers {
        /// Words that must all occur in the offer's name or caption; case is ignored.
        #[serde(default)]
        #[cfg_attr(test, ts(as = "Option<_>", optional))]
        words: Vec<String>,
        /// The author's login name.
        #[serde(default)]
        #[cfg_attr(test, ts(optional = nullable))]
        from: Option<String>,
    },
    /// Like [`Request::Get`], but picks files or replaces an earlier download.
    GetSelected {
        offer: String,
        to: PathBuf,
        #[serde(default)]
        #[cfg_attr(test, ts(as = "Option<_>", optional))]
        allow: Allowed,
        /// Patterns, as in `.gitignore`, for the files to download; empty for all. Each must match a file.
        #[serde(default)]
        #[cfg_attr(test, ts(as = "Option<_>", optional))]
        only: Vec<String>,
        /// Updates the earlier downloads in `to` of the same name and author. Files that were edited stay.
        #[serde(default)]
        #[cfg_attr(test, ts(as = "Option<_>", optional))]
        replace: bool,
    },
    /// Lists this device's offers and who fetches them, as [`Reply::Uploads`].
    Uploads,
    /// Returns the rate limits and the accepted devices as [`Reply::TransferSettings`].
    TransferSettings,
    /// Stores rate limits in bytes per second. 0 removes a limit, and an absent one stays. Replies with
    /// [`Reply::TransferSettings`].
    LimitRates {
        #[serde(default)]
        #[cfg_attr(test, ts(optional = nullable))]
        upload: Option<u64>,
        #[serde(default)]
        #[cfg_attr(test, ts(optional = nullable))]
        download: Option<u64>,
    },
    /// Stores whether this device relays files for others. Replies with [`Reply::TransferSettings`].
    RelayFiles { enabled: bool },
    /// Downloads a device's future offers without asking. Replies with [`Reply::TransferSettings`].
    AcceptOffers {
        /// `name/device`, a device's id, or a login name for all of that member's present devices.
        from: String,
        /// Absolute path of the folder to download into. It is created now, but not again later.
        to: PathBuf,
        /// The size of the largest offer to accept.
        max_bytes: u64,
    },
    /// Undoes [`Request::AcceptOffers`]. Replies with [`Reply::TransferSettings`].
    StopAccepting { from: String },
    /// Shows or sets whether this device downloads all of the pool's offers and serves them. Replies with
    /// [`Reply::Mirror`]. A tab cannot.
    Mirror {
        /// The disk limit. 0 stops the mirror and deletes its files, and an absent one stays.
        #[serde(default)]
        #[cfg_attr(test, ts(optional = nullable))]
        disk_bytes: Option<u64>,
    },
    /// Withdraws an offer of this account. Replies with [`Reply::Done`].
    Withdraw {
        /// An offer's id or a unique prefix of it.
        offer: String,
    },
    /// Downloads an offer. Emits [`Event::Progress`], then replies with [`Reply::Downloaded`]. Repeating the request
    /// resumes an interrupted download. An offer with several top-level items gets its own folder.
    Get {
        /// An offer's id or a unique prefix of it.
        offer: String,
        /// Absolute path of the folder to download into.
        to: PathBuf,
        /// The special files to accept. Stored until the download is complete.
        #[serde(default)]
        #[cfg_attr(test, ts(as = "Option<_>", optional))]
        allow: Allowed,
    },
    /// Returns one page of downloads, ordered by id, as [`Reply::Downloads`]. An empty page marks the end.
    Downloads {
        /// The last id of the previous page.
        #[serde(default)]
        #[cfg_attr(test, ts(optional = nullable))]
        after: Option<String>,
    },
    /// Stops a download and deletes its files and its record. Replies with [`Reply::Deleted`].
    DeleteDownload {
        /// The offer's full id.
        offer: String,
    },
    /// Gives a download priority over the others until it completes or the pool is closed. Replies with
    /// [`Reply::Done`].
    Prefer {
        /// An offer's id or a unique prefix of it. The download need not have started.
        offer: String,
        /// `false` restores normal priority.
        first: bool,
    },
    /// Lists the prioritized downloads as [`Reply::Preferred`].
    Preferred,
    /// Lists the local paths of an own offer or a finished download, as many as fit in a line, as [`Reply::Held`].
    Held {
        /// The offer's full id.
        offer: String,
    },
    /// Returns the overlay topology as [`Reply::Map`].
    Map,
    /// Stops a download without deleting the data received. Replies with [`Reply::Done`].
    Cancel {
        /// An offer's id or a unique prefix of it.
        offer: String,
        /// Deletes incomplete files, even if the download is not running.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        discard: bool,
    },
    /// Removes a member by a signed entry, for use while the cluster is unreachable. The cluster is notified when it is
    /// back. Replies with [`Reply::Done`].
    Remove {
        /// The member's login name.
        person: String,
    },
    /// Reloads new ledger commits and this device's retention setting from the home. Replies with [`Reply::Done`].
    Reload,
    /// A request about saved messages, notices or announcements. Replies with [`Reply::Kept`].
    Kept(StoredMessageRequest),
    /// A request about broadcasts.
    Live(LiveRequest),
    /// A request about the pool's board. Replies with [`Reply::Board`] or [`Reply::Done`].
    Board(BoardRequest),
    /// Puts a motion to the members' vote. Replies with [`Reply::Proposal`].
    Propose {
        /// The action to take if a majority votes yes.
        motion: MotionText,
    },
    /// Votes on a proposal. Replies with [`Reply::Proposal`].
    Vote {
        proposal: u64,
        /// True to vote for the proposal, false to vote against.
        yes: bool,
    },
    /// Lists the members from local state, without calling the cluster, as [`Reply::People`].
    People,
    /// Lists the newest proposals as [`Reply::Proposals`].
    Proposals,
    /// Streams all future [`Event`]s until the connection closes.
    Subscribe,
    /// Ends this device's presence in the pool and exits the process. Replies with [`Reply::Done`].
    Close,
}

/// The special files that a download may create. The default allows none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(default)]
pub struct Allowed {
    /// Allows top-level names that begin with a dot. Otherwise they are escaped: `.profile` is stored as `%2Eprofile`.
    pub hidden: bool,
    /// Allows executable files. Otherwise downloaded files get no execute permission.
    pub executable: bool,
}

impl Allowed {
    /// Returns whether `self` allows everything that `other` allows.
    pub fn covers(self, other: Allowed) -> bool {
        self.hidden >= other.hidden && self.executable >= other.executable
    }
}

/// One line of a reply.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct ReplyLine {
    /// The id of the request.
    pub id: u64,
    #[serde(flatten)]
    pub body: ReplyBody,
}

impl ReplyLine {
    /// Parses a line. Unlike `Deserialize`, this keeps a warning's remedy, as [`Event::WarningWithRemedy`].
    pub fn parse(bytes: &[u8]) -> serde_json::Result<ReplyLine> {
        #[derive(Deserialize)]
        struct WarningLine {
            event: WarningView,
        }
        let mut line: ReplyLine = serde_json::from_slice(bytes)?;
        if let ReplyBody::Event(event @ Event::Warning { .. }) = &mut line.body {
            *event = serde_json::from_slice::<WarningLine>(bytes)?.event.into();
        }
        Ok(line)
    }
}

/// The content of a reply line. `Ok` or `Error` ends the reply.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "snake_case")]
pub enum ReplyBody {
    /// An intermediate event, such as progress.
    Event(Event),
    /// The request succeeded, with this result.
    Ok(Reply),
    /// The request failed.
    Error(ApiError),
}

/// The result of a successful [`Request`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "snake_case")]
pub enum Reply {
    /// The request succeeded and returns no value.
    Done,
    Status(StatusView),
    People(Vec<MemberView>),
    Proposal(ProposalView),
    /// Proposals, the oldest first.
    Proposals(Vec<ProposalView>),
    /// The reply to [`Request::Say`].
    Message(MessageView),
    History(Vec<MessageView>),
    Receipts(Vec<ReceiptView>),
    /// The number of this device's messages that no other device has. 0 if there is nobody else to get them.
    Undelivered(usize),
    /// Whether an exchange with the mailbox is under way.
    MailboxBusy(bool),
    Privacy(PrivacySettings),
    /// The reply to [`Request::Search`].
    Found {
        /// The matches in this batch, newest first.
        messages: Vec<MessageView>,
        /// The cursor for the next request, or `None` at the end of the history.
        before: Option<String>,
    },
    WhisperThreads(Vec<WhisperThread>),
    Moderation(ModerationView),
    Thumbnails(Vec<Thumbnail>),
    Offers(Vec<OfferView>),
    Contents(ContentsView),
    Kept(StoredMessageView),
    Board(BoardView),
    /// The reply to [`Request::Send`].
    Offered(OfferView),
    Downloads(Vec<ListedDownload>),
    /// The reply to [`Request::DeleteDownload`].
    Deleted(DeletionSummary),
    /// The offer ids of the prioritized downloads.
    Preferred(Vec<String>),
    Held(Vec<HeldFile>),
    Files(FilePage),
    PastOffers(Vec<PastOffer>),
    Uploads(Vec<UploadView>),
    TransferSettings(TransferSettingsView),
    Mirror(MirrorView),
    Map(MapView),
    /// The reply to [`Request::Get`].
    Downloaded(DownloadView),
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(tag = "event", rename_all = "snake_case")]
pub enum Event {
    /// The pool is open. This device is present, or working offline if the cluster is unreachable.
    Opened(StatusView),
    /// A new message, including this device's own. Each is emitted once.
    Message(MessageView),
    /// A message was edited. Carries the updated message.
    Edited(MessageView),
    /// A member added or removed a reaction.
    Reacted {
        message: Box<MessageView>,
        by: DeviceView,
        /// The reaction: an emoji or a short word.
        sign: String,
        /// Whether the reaction was removed.
        removed: bool,
    },
    /// A message was retracted.
    Retracted {
        /// The message's id ([`MessageView::id`]).
        message: String,
    },
    /// Messages of this device have come further. Of many, only the newest are listed. See [`Request::Activity`].
    Delivery { messages: Vec<DeliveryChange> },
    /// The other people who are typing. Each event replaces the previous list. See [`Request::Activity`].
    Typing { devices: Vec<DeviceView> },
    /// A new member joined the pool.
    MemberIn(PersonView),
    /// A member left the pool or was removed.
    MemberOut(PersonView),
    /// A message mentions this account. Emitted once, when there is first a subscriber.
    Notice(NoticeView),
    /// A message was pinned as an announcement. Emitted once, when there is first a subscriber.
    Announcement(NoticeView),
    /// The cluster lists a previously unknown device for a member.
    NewDevice(DeviceView),
    /// A member rejoined with a different account key, and may be a different person.
    KeyChanged(PersonView),
    /// A proposal was made, voted on or decided.
    Proposal(ProposalView),
    /// The pool's owners changed its retention period.
    Retention {
        /// The age at which every device deletes messages, or `None` for no limit.
        keep_seconds: Option<u64>,
    },
    /// A device is now present.
    Joined(DeviceView),
    /// A device is no longer present.
    Left(DeviceView),
    /// A direct link to a device came up.
    Linked(DeviceView),
    /// A direct link to a device went down.
    Unlinked(DeviceView),
    /// ICE selected a route for a connection to a device.
    Path {
        path: PathView,
        /// Whether the connection used a different route before, or the device was unreachable.
        changed: bool,
    },
    /// A broadcast started, or this device joined one in progress.
    LiveStarted(LiveView),
    /// Statistics of this device's broadcast, sent to the client that supplies the frames.
    OnAir(LiveView),
    /// A broadcast frame to play, sent to listening clients.
    LiveFrame {
        /// The id of the device that signed the frame. Never this device.
        source: String,
        /// The sequence number, counted separately for images and audio. A gap means loss.
        sequence: u32,
        #[serde(flatten)]
        frame: FrameView,
    },
    /// A broadcast is over.
    LiveEnded {
        /// The broadcast's final state.
        #[serde(flatten)]
        live: LiveView,
        /// The reason for the end, unless the speaker stopped the broadcast.
        trouble: Option<String>,
    },
    /// A new file offer.
    Offer(OfferView),
    /// An offer was withdrawn.
    Withdrawn {
        /// The offer's id ([`OfferView::id`]).
        offer: String,
        /// A user-facing reason.
        reason: String,
    },
    /// Files are being read for an offer.
    Hashing {
        /// Bytes read so far.
        done_bytes: u64,
        /// The total number of bytes to read.
        total_bytes: u64,
        done_files: u64,
        total_files: u64,
    },
    /// A download made progress.
    Progress(ProgressView),
    /// Messages may be missing from devices that were present while this one was not. Each event replaces the previous
    /// list; an empty list means that nothing is missing.
    MayHaveMissed {
        /// The devices whose messages may be missing.
        devices: Vec<DeviceView>,
    },
    /// The cluster became reachable or unreachable.
    Cluster {
        /// Whether the cluster is reachable.
        connected: bool,
        /// A sentence to show to the user.
        text: String,
    },
    /// Events were dropped here because the subscriber read too slowly.
    Skipped {
        /// The number of events that the subscriber missed.
        count: u64,
    },
    /// A non-fatal problem.
    #[cfg_attr(test, ts(skip))]
    Warning {
        /// A sentence to show to the user.
        text: String,
    },
    /// A warning that has a remedy. In JSON it is a `warning` with more keys, which deserializes as [`Event::Warning`]
    /// except through [`ReplyLine::parse`].
    #[serde(rename = "warning", skip_deserializing)]
    WarningWithRemedy(WarningView),
    /// The pool was closed.
    Closed {
        /// A machine-readable reason: `fenced`, `revoked`, `left`, `expired` or `asked`.
        reason: String,
        /// A sentence to show to the user.
        text: String,
    },
}

/// A device with its display names.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct DeviceView {
    /// The device's id, in hex.
    pub device_id: String,
    pub device: String,
    /// The display name of the device's account.
    pub author: String,
    pub this_device: bool,
}

/// The network route of a connection to another device.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct PathView {
    pub to: DeviceView,
    /// True for the file connection, false for the message connection.
    pub files: bool,
    /// The route type: `direct`, `reflexive` (device to device through NATs) or `relayed`.
    #[cfg_attr(test, ts(type = r#""direct" | "reflexive" | "relayed""#))]
    pub way: String,
    /// The transport that this device uses: `UDP`, or also `TCP` or `TLS` to a relay.
    pub over: String,
    /// The address of the remote device, its router or its relay. Empty if a browser hides it.
    pub address: String,
    /// A user-facing explanation of why no better route was found.
    pub why: Option<String>,
}

/// A person's login name and display name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct PersonView {
    /// The unique login name.
    pub login_name: String,
    /// The display name.
    pub name: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct MessageView {
    /// The globally unique message id: the device id in hex and the entry counter, as `hex:counter`.
    pub id: String,
    #[serde(flatten)]
    pub from: DeviceView,
    /// The display time in milliseconds since 1970 UTC, by the author's clock where plausible. Never in the future, and
    /// not used for ordering.
    pub at_ms: u64,
    /// The message text, empty if retracted.
    pub text: String,
    pub retracted: bool,
    /// Whether known but missing messages may belong directly before this one.
    pub gap_before: bool,
    /// Metadata: whisper recipient, reply target, mentions, edits and reactions.
    #[serde(flatten)]
    pub marks: Box<MessageMetadata>,
}

/// The status of an open pool.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct StatusView {
    /// The pool's id, in hex.
    pub pool_id: String,
    /// The pool's name, as users see it.
    pub pool: String,
    pub me: DeviceView,
    /// Whether the cluster is reachable.
    pub cluster_connected: bool,
    /// Devices present, this one included.
    pub present: Vec<DeviceView>,
    /// Ids of the devices with a direct link to this one.
    pub linked: Vec<String>,
    /// The network route of each connection.
    #[serde(default)]
    pub paths: Vec<PathView>,
    /// Ids of the devices to which a link is being set up. Messages from non-neighbours are relayed by linked devices.
    #[serde(default)]
    pub connecting: Vec<String>,
    /// The number of messages in the local history.
    pub messages: u64,
    /// Whether the history has known gaps.
    pub gaps: bool,
    /// Devices that were present while this one was not, and have not been seen since. Messages from them may be
    /// missing without showing as a gap.
    pub unheard: Vec<DeviceView>,
    /// The current broadcast, if any.
    #[serde(default)]
    pub live: Option<Box<LiveView>>,
    /// Whether this account's role allows broadcasting.
    #[serde(default)]
    pub may_broadcast: bool,
    /// Why the pool waits, cannot be written or lacks links, if it does.
    #[serde(default)]
    pub problem: Option<Box<PoolProblem>>,
    pub offers: u64,
    pub downloads: Vec<String>,
    /// Process id; 0 in a tab.
    pub pid: u32,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_lines_match_the_documented_format() {
        let line: RequestLine = serde_json::from_str(r#"{"id":1,"kind":"say","text":"hello"}"#).unwrap();
        assert_eq!(line.request, Request::Say { text: "hello".into() });
        let get = |text: &str| serde_json::from_str::<RequestLine>(text).unwrap().request;
        let wanted = |hidden| Request::Get {
            offer: "3f".into(),
            to: "/in".into(),
            allow: Allowed { hidden, executable: false },
        };
        assert_eq!(get(r#"{"id":1,"kind":"get","offer":"3f","to":"/in"}"#), wanted(false));
        assert_eq!(get(r#"{"id":1,"kind":"get","offer":"3f","to":"/in","allow":{"hidden":true}}"#), wanted(true));
        let reply = ReplyLine { id: 1, body: ReplyBody::Ok(Reply::Done) };
        assert_eq!(serde_json::to_string(&reply).unwrap(), r#"{"id":1,"ok":"done"}"#);
        let refusal = ApiError::new(ErrorCode::NotFound, "no such offer");
        let reply = ReplyLine { id: 2, body: ReplyBody::Error(refusal) };
        let text = serde_json::to_string(&reply).unwrap();
        assert_eq!(text, r#"{"id":2,"error":{"code":"not_found","message":"no such offer"}}"#);
        let event = ReplyBody::Event(Event::Warning { text: "x".into() });
        let text = serde_json::to_string(&ReplyLine { id: 3, body: event }).unwrap();
        assert_eq!(text, r#"{"id":3,"event":{"event":"warning","text":"x"}}"#);
        let back: ReplyLine = serde_json::from_str(&text).unwrap();
        assert_eq!(back.id, 3);
    }
}
