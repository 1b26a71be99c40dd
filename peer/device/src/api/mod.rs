//! What the other commands say to a running `rockpool open`: one JSON object a line over the local socket in the home.
//!
//! ```text
//!   -> {"id":1,"kind":"say","text":"hello"}
//!   <- {"id":1,"ok":{"message":{...}}}
//!   -> {"id":2,"kind":"get","offer":"3f9a","to":"/home/ann/in"}
//!   <- {"id":2,"event":{"event":"progress",...}}            any number of these
//!   <- {"id":2,"ok":{"downloaded":{...}}}                   or  {"id":2,"error":{"code":"not_found",...}}
//! ```
//!
//! A request's `id` is the caller's to choose and comes back with everything that answers it. Several requests may be
//! under way on one connection. The socket belongs to the user (mode 0600), so there is no further login.
//! `{"id":2,"kind":"abort"}` is for one request what hanging up is for all, and is not answered.
//!
//! Lines are what `--json` prints, too: the events of `open --json` are [`Event`]s.

mod board;
mod conversation;
mod downloads;
mod error;
mod files;
mod kept;
mod live;
mod map;
mod members;
mod votes;

pub use board::{BoardRequest, BoardView, Ink, StretchView, StrokeView, SvgCursor};
pub use conversation::{Marks, MessageRef, ReactionView, Search};
pub use downloads::{DeletedView, HeldFile, ListedDownload, ListedState};
pub use error::{ApiError, ErrorCode};
pub use files::{BegunView, ContentsView, DownloadView, ListView, OfferView, ProgressView, RenamedView, RenamedWhy};
pub use kept::{KeptRequest, KeptView, NoticeView, QuotaView};
pub use live::{FrameView, LiveRequest, LiveView};
pub use map::{MapView, MappedDevice, OwnLink, PlaceView};
pub use members::{MemberDeviceView, MemberView, Standing};
pub use votes::{MotionText, ProposalView};

use serde::{Deserialize, Serialize};
use std::path::PathBuf;

/// Bytes in one line of the local API, either way.
pub const LINE_BYTES_MAX: usize = 1024 * 1024;

/// A request with the number that its answers carry.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RequestLine {
    /// Chosen by the caller.
    pub id: u64,
    /// What is asked.
    #[serde(flatten)]
    pub request: Request,
}

/// What can be asked of an open pool.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum Request {
    /// How things stand: [`Reply::Status`].
    Status,
    /// Writes a message into the pool: [`Reply::Message`], once it is on this device's disk.
    Say {
        /// At most [`rockpool_proto::limits::MESSAGE_TEXT_CHARS_MAX`] characters.
        text: String,
    },
    /// Writes a message that only one person or device, and this account, can read: [`Reply::Message`].
    Whisper {
        /// A login name, or `name/device`.
        to: String,
        /// As in [`Request::Say`].
        text: String,
    },
    /// The same as [`Request::Send`], to one person or device.
    WhisperFiles {
        /// A login name, or `name/device`.
        to: String,
        /// Absolute paths.
        paths: Vec<PathBuf>,
    },
    /// Answers a message, a whisper in a whisper: [`Reply::Message`].
    Reply {
        /// [`MessageView::id`] or [`Marks::short_id`].
        message: String,
        /// As in [`Request::Say`].
        text: String,
    },
    /// Changes the words of one of one's own messages: [`Reply::Message`], as it is now.
    Edit {
        /// [`MessageView::id`] or [`Marks::short_id`].
        message: String,
        /// As in [`Request::Say`].
        text: String,
    },
    /// Puts a sign on a message: [`Reply::Message`], as it is now.
    React {
        /// [`MessageView::id`] or [`Marks::short_id`].
        message: String,
        /// An emoji or a short word.
        sign: String,
        /// Take it off instead.
        #[serde(default)]
        remove: bool,
    },
    /// Looks through a stretch of the history, from its end: [`Reply::Found`].
    Search(Search),
    /// Takes back one of one's own messages: [`Reply::Done`].
    Retract {
        /// [`MessageView::id`].
        message: String,
    },
    /// The newest messages, oldest first: [`Reply::History`]. One answer holds as many as fit a line; whoever wants more
    /// asks again for what is before the first of them, until an answer is empty.
    History {
        /// The most messages to return.
        limit: usize,
        /// [`MessageView::id`]: only messages that come before this one.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        before: Option<String>,
    },
    /// What is on offer in the pool: [`Reply::Offers`].
    Offers,
    /// What is in an offer: [`Reply::Contents`]. [`Event::Progress`] while nobody in reach knows.
    Contents {
        /// An offer's id or an unambiguous beginning of it.
        offer: String,
    },
    /// Offers files and folders: [`Event::Hashing`] while they are read, then [`Reply::Offered`].
    Send {
        /// Absolute paths. Several paths make one offer.
        paths: Vec<PathBuf>,
        /// Refuse names that not every system can hold.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        portable: bool,
    },
    /// Takes back one of one's own offers: [`Reply::Done`].
    Withdraw {
        /// An offer's id or an unambiguous beginning of it.
        offer: String,
    },
    /// Downloads an offer: [`Event::Progress`], then [`Reply::Downloaded`]. Asked again after an interruption it resumes. An
    /// offer with several things at its top lands in a folder of its own.
    Get {
        /// An offer's id or an unambiguous beginning of it.
        offer: String,
        /// Absolute path of the folder to download into.
        to: PathBuf,
        /// What may come besides plain files. Remembered until it is complete.
        #[serde(default)]
        allow: Allowed,
    },
    /// Some downloads, in order of their ids: [`Reply::Downloads`]. Whoever wants all asks until an answer is empty.
    Downloads {
        /// The last id of the answer before.
        #[serde(default)]
        after: Option<String>,
    },
    /// Ends a download, removes what it brought and forgets it: [`Reply::Deleted`].
    DeleteDownload {
        /// The offer's whole id.
        offer: String,
    },
    /// Lets other downloads give way to this one until it is complete or the pool is closed: [`Reply::Done`].
    Prefer {
        /// An offer's id or an unambiguous beginning of it. Its download need not have begun.
        offer: String,
        /// `false` makes it one among the others again.
        first: bool,
    },
    /// Which downloads go first: [`Reply::Preferred`].
    Preferred,
    /// Where the files of an own offer or a finished download lie, as many as fit a line: [`Reply::Held`].
    Held {
        /// The offer's whole id.
        offer: String,
    },
    /// Who links to whom: [`Reply::Map`].
    Map,
    /// Stops a download and keeps what has arrived: [`Reply::Done`].
    Cancel {
        /// The offer's id or an unambiguous beginning of it.
        offer: String,
        /// Keep nothing of files that are not complete. Also of a download that is not under way.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        discard: bool,
    },
    /// Puts somebody out of the pool by a signed entry, while the cluster can't be asked: [`Reply::Done`]. The cluster is told when
    /// it is back.
    Remove {
        /// What the person logs in with.
        person: String,
    },
    /// Reads again from the home how long this device keeps messages: [`Reply::Done`].
    Reload,
    /// About saved messages, notices and announcements: [`Reply::Kept`].
    Kept(KeptRequest),
    /// About broadcasts.
    Live(LiveRequest),
    /// About the pool's board: [`Reply::Board`], or [`Reply::Done`].
    Board(BoardRequest),
    /// Ask the members to decide something. Answered with [`Reply::Proposal`].
    Propose {
        /// What happens if more than half say yes.
        motion: MotionText,
    },
    /// Vote. Answered with [`Reply::Proposal`].
    Vote {
        /// The proposal's number.
        proposal: u64,
        /// For it, or against.
        yes: bool,
    },
    /// The members as this device knows them, without asking the cluster. Answered with [`Reply::People`].
    People,
    /// The newest proposals. Answered with [`Reply::Proposals`].
    Proposals,
    /// Everything that happens from now on, as [`Event`]s, until the connection closes.
    Subscribe,
    /// Leaves the pool's presence and ends the process: [`Reply::Done`].
    Close,
}

/// What a download may bring besides plain files under plain names: nothing, unless somebody says so.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Allowed {
    /// Names at the offer's top that begin with a dot. Otherwise they are stored escaped: `.profile` as `%2Eprofile`.
    pub hidden: bool,
    /// Files that may be executed. Otherwise nobody may execute what comes.
    pub executable: bool,
}

impl Allowed {
    /// Whether all that `other` allows is allowed.
    pub fn covers(self, other: Allowed) -> bool {
        self.hidden >= other.hidden && self.executable >= other.executable
    }
}

/// One line of an answer.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ReplyLine {
    /// The request's number.
    pub id: u64,
    /// What it says.
    #[serde(flatten)]
    pub body: ReplyBody,
}

/// What a line of an answer says. `Ok` and `Error` are the last.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ReplyBody {
    /// Something on the way.
    Event(Event),
    /// The request succeeded, with this result.
    Ok(Reply),
    /// No answer, and why.
    Error(ApiError),
}

/// The answer to a [`Request`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Reply {
    /// The request succeeded and returns no value.
    Done,
    /// To [`Request::Status`].
    Status(StatusView),
    /// To [`Request::People`].
    People(Vec<MemberView>),
    /// One proposal.
    Proposal(ProposalView),
    /// Proposals, the oldest first.
    Proposals(Vec<ProposalView>),
    /// To [`Request::Say`].
    Message(MessageView),
    /// To [`Request::History`].
    History(Vec<MessageView>),
    /// To [`Request::Search`].
    Found {
        /// What matches in this stretch, the newest first.
        messages: Vec<MessageView>,
        /// For the next request; none when nothing was left to look through.
        before: Option<String>,
    },
    /// To [`Request::Offers`].
    Offers(Vec<OfferView>),
    /// To [`Request::Contents`].
    Contents(ContentsView),
    /// To [`Request::Kept`].
    Kept(KeptView),
    /// To [`Request::Board`].
    Board(BoardView),
    /// To [`Request::Send`].
    Offered(OfferView),
    /// To [`Request::Downloads`].
    Downloads(Vec<ListedDownload>),
    /// To [`Request::DeleteDownload`].
    Deleted(DeletedView),
    /// To [`Request::Preferred`]: ids of offers.
    Preferred(Vec<String>),
    /// To [`Request::Held`].
    Held(Vec<HeldFile>),
    /// To [`Request::Map`].
    Map(MapView),
    /// To [`Request::Get`].
    Downloaded(DownloadView),
}

/// Something that happened.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "event", rename_all = "snake_case")]
pub enum Event {
    /// The pool is open: this device is present, or working alone while the cluster is out of reach.
    Opened(StatusView),
    /// A message, one's own included, each once.
    Message(MessageView),
    /// A message has new words; this is how it stands now.
    Edited(MessageView),
    /// Somebody has put a sign on a message, or taken it off.
    Reacted {
        /// The message as it stands now.
        message: Box<MessageView>,
        /// Who did.
        by: DeviceView,
        /// An emoji or a short word.
        sign: String,
        /// It was taken off.
        removed: bool,
    },
    /// A message was taken back.
    Retracted {
        /// [`MessageView::id`].
        message: String,
    },
    /// Somebody belongs to the pool who didn't before.
    MemberIn(PersonView),
    /// Somebody doesn't any more: left, or was removed.
    MemberOut(PersonView),
    /// A message mentions this device's owner. Once, to whoever subscribes first.
    Notice(NoticeView),
    /// A message is pinned for everybody. Once, as well.
    Announcement(NoticeView),
    /// A member has a device that was not known here: the cluster says whose it is.
    NewDevice(DeviceView),
    /// Somebody has come back with another account key, and may be another person.
    KeyChanged(PersonView),
    /// A proposal was made, voted on or decided.
    Proposal(ProposalView),
    /// The pool's owners have changed how long its messages are kept.
    Retention {
        /// The age at which every device drops them; none: they are kept.
        keep_seconds: Option<u64>,
    },
    /// A device is now present.
    Joined(DeviceView),
    /// A device is no longer present.
    Left(DeviceView),
    /// A direct connection to a device stands.
    Linked(DeviceView),
    /// It no longer does.
    Unlinked(DeviceView),
    /// The connection to a device has found its way.
    Path {
        /// Which.
        path: PathView,
        /// Whether it went another way before.
        changed: bool,
    },
    /// A broadcast has begun, or this device has come to it.
    LiveStarted(LiveView),
    /// To who feeds this device's broadcast: how it goes.
    OnAir(LiveView),
    /// To who listens: something to play.
    LiveFrame {
        /// The id of the device that has signed it; never this one's.
        source: String,
        /// Counts pictures, or frames of sound; a gap is a loss.
        sequence: u32,
        /// What it holds.
        #[serde(flatten)]
        frame: FrameView,
    },
    /// A broadcast is over.
    LiveEnded {
        /// As it stood last.
        #[serde(flatten)]
        live: LiveView,
        /// Why, unless its speaker has ended it.
        trouble: Option<String>,
    },
    /// Something is on offer.
    Offer(OfferView),
    /// An offer is gone.
    Withdrawn {
        /// [`OfferView::id`].
        offer: String,
        /// Why, for people.
        reason: String,
    },
    /// Files are being read for an offer.
    Hashing {
        /// Bytes read so far.
        done_bytes: u64,
        /// Bytes in all.
        total_bytes: u64,
        /// Files read so far.
        done_files: u64,
        /// Files in all.
        total_files: u64,
    },
    /// A download goes on.
    Progress(ProgressView),
    /// Messages of these devices may be missing: they were in the pool while this one was not. It replaces what the event
    /// said before; without devices nothing is missing any more.
    MayHaveMissed {
        /// The devices whose messages may be missing.
        devices: Vec<DeviceView>,
    },
    /// The cluster came into reach or went out of it.
    Cluster {
        /// Whether it is in reach.
        connected: bool,
        /// A sentence to show to the user.
        text: String,
    },
    /// Events that this reader was too slow for are left out here.
    Skipped {
        /// The number of events that the subscriber missed.
        count: u64,
    },
    /// Something went wrong that ends nothing.
    Warning {
        /// A sentence to show to the user.
        text: String,
    },
    /// The pool was closed, by whom the reason says.
    Closed {
        /// For programs: `fenced`, `revoked`, `left`, `expired`, `asked`.
        reason: String,
        /// A sentence to show to the user.
        text: String,
    },
}

/// A device as people know it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeviceView {
    /// The device's id, in hex.
    pub device_id: String,
    /// The device's name.
    pub device: String,
    /// The display name of the account that it belongs to.
    pub author: String,
    /// Whether it is this one.
    pub this_device: bool,
}

/// The way of a connection to another device.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PathView {
    /// The other device.
    pub to: DeviceView,
    /// Whether it is the connection for files, and not that for messages.
    pub files: bool,
    /// `direct`, `reflexive` (device to device through NATs) or `relayed`.
    pub way: String,
    /// What leaves this device: `UDP`, or to a relay also `TCP` or `TLS`.
    pub over: String,
    /// Of the other device, its router or its relay. Empty where a browser keeps it to itself.
    pub address: String,
    /// Why it is no better way, for people.
    pub why: Option<String>,
}

/// A person as people know them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PersonView {
    /// What they log in with: nobody else has it.
    pub login_name: String,
    /// What they chose to be called.
    pub name: String,
}

/// A message.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MessageView {
    /// Device id and counter, `hex:counter`: unique and the same everywhere.
    pub id: String,
    /// Who wrote it.
    #[serde(flatten)]
    pub from: DeviceView,
    /// When, by the writer's own clock where that can be: milliseconds since 1970 UTC. Never in the future, and not what
    /// messages are ordered by.
    pub at_ms: u64,
    /// Empty when retracted.
    pub text: String,
    /// Whether it was taken back.
    pub retracted: bool,
    /// Whether messages that are known to exist and have not arrived yet may belong right before it.
    pub gap_before: bool,
    /// Whisper, answer, mentions, edits, reactions.
    #[serde(flatten)]
    pub marks: Box<Marks>,
}

/// How an open pool stands.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StatusView {
    /// The pool's id, in hex.
    pub pool_id: String,
    /// The pool's name, as users see it.
    pub pool: String,
    /// This device.
    pub me: DeviceView,
    /// Whether the cluster is in reach.
    pub cluster_connected: bool,
    /// Devices present, this one included.
    pub present: Vec<DeviceView>,
    /// Device ids with a direct connection.
    pub linked: Vec<String>,
    /// Which way each connection goes.
    #[serde(default)]
    pub paths: Vec<PathView>,
    /// Device ids with which there ought to be one soon. What the others say comes by way of those that are linked.
    #[serde(default)]
    pub connecting: Vec<String>,
    /// Messages in the local history.
    pub messages: u64,
    /// Whether the history is known to lack something.
    pub gaps: bool,
    /// Devices that were in the pool while this one was not, and have not been met since: messages of theirs may be
    /// missing that nobody here knows of.
    pub unheard: Vec<DeviceView>,
    /// What is being broadcast.
    #[serde(default)]
    pub live: Option<Box<LiveView>>,
    /// Whether this device's owner has the role to broadcast.
    #[serde(default)]
    pub may_broadcast: bool,
    /// Open offers.
    pub offers: u64,
    /// Downloads under way.
    pub downloads: Vec<String>,
    /// Process id; 0 in a tab.
    pub pid: u32,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_read_as_documented() {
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
