//! What a program can ask of an open pool.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use super::{BoardRequest, CaptionedOffer, LiveRequest, ModerationRequest, MotionText, Search, StoredMessageRequest};
#[cfg(doc)]
use super::{Event, FilePage, MessageMetadata, MessageView, OfferMetadata, Reply};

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
