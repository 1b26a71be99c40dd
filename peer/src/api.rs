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
//!
//! Lines are what `--json` prints, too: the events of `open --json` are [`Event`]s.

mod kept;
mod votes;

pub use kept::{KeptRequest, KeptView, NoticeView, QuotaView};
pub use votes::{MotionText, ProposalView};

mod conversation;

pub use self::conversation::{Marks, MessageRef, ReactionView, Search};
mod downloads;

pub use downloads::{DeletedView, ListedDownload, ListedState};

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
    /// To [`Request::Send`].
    Offered(OfferView),
    /// To [`Request::Downloads`].
    Downloads(Vec<ListedDownload>),
    /// To [`Request::DeleteDownload`].
    Deleted(DeletedView),
    /// To [`Request::Get`].
    Downloaded(DownloadView),
}

/// Why a request was refused.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{message}")]
pub struct ApiError {
    /// The kind of error, for programs to match on.
    pub code: ErrorCode,
    /// For people: what happened, what it means, what to do.
    pub message: String,
}

impl From<rockpool_trust::Breach> for ApiError {
    fn from(breach: rockpool_trust::Breach) -> ApiError {
        use rockpool_trust::Breach;
        let code = match breach {
            Breach::Malformed | Breach::OutOfPlace | Breach::Forged => ErrorCode::Damaged,
            Breach::NoInvite | Breach::NoSuchMember | Breach::NoSuchProposal => ErrorCode::NotFound,
            Breach::NothingToDo | Breach::LastOwner => ErrorCode::Invalid,
            Breach::Full => ErrorCode::Limit,
            _ => ErrorCode::Denied,
        };
        ApiError::new(code, breach.to_string())
    }
}

impl ApiError {
    /// An error of `code` that says `message`.
    pub fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        Self { code, message: message.into() }
    }
}

/// Kinds of refusal; each has its exit code ([`ErrorCode::exit_code`]).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ErrorCode {
    /// The request itself is wrong: a name, a size, a path.
    Invalid,
    /// No such offer, message, pool or device.
    NotFound,
    /// Several things match the given beginning of an id.
    Ambiguous,
    /// Not allowed, or not logged in.
    Denied,
    /// The cluster, or everybody who could serve it, is out of reach. Trying again later may work.
    Unavailable,
    /// The disk is full or refuses.
    Disk,
    /// What arrived does not match what was offered.
    Damaged,
    /// Stopped by the user.
    Cancelled,
    /// A limit is reached.
    Limit,
    /// A mistake of this program.
    Internal,
}

impl ErrorCode {
    /// The process's exit status for this refusal (documented in `docs/cli.md`).
    pub fn exit_code(self) -> u8 {
        match self {
            ErrorCode::Internal => 1,
            ErrorCode::Invalid | ErrorCode::Ambiguous => 2,
            ErrorCode::NotFound => 3,
            ErrorCode::Denied => 4,
            ErrorCode::Unavailable => 5,
            ErrorCode::Disk => 6,
            ErrorCode::Damaged => 7,
            ErrorCode::Limit => 8,
            ErrorCode::Cancelled => 130,
        }
    }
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
    /// Of the other device, its router or its relay.
    pub address: std::net::SocketAddr,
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
    pub(crate) fn waiting(offer: String, why: &str) -> ProgressView {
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
    /// Open offers.
    pub offers: u64,
    /// Downloads under way.
    pub downloads: Vec<String>,
    /// Process id.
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
