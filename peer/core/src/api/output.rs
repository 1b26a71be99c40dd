//! The outputs of a [`Peer`](crate::Peer).

use bytes::Bytes;
use rockpool_proto::{AccountId, DeviceId, Epoch};
use rockpool_trust::RuleViolation;

use crate::api::call::{Call, CallError, CallId};
use crate::api::event::Event;
use crate::api::input::CommandId;
use crate::api::stored_messages::{Quota, StoredMessageError};
use crate::common::record::Record;
use crate::entry::EntryId;
use crate::network::negotiation::{ChannelId, ConnectionId, LinkCommand};
use crate::transfer::{DownloadId, FileCommand};

/// An action for the driver to carry out.
#[derive(Clone, Debug)]
pub enum Output {
    /// Send an encoded `SignedSignal` through the cluster. If there is no stream to the cluster, drop the signal; the
    /// peer retries by itself.
    SendSignal {
        /// The receiving device.
        to: DeviceId,
        /// Encoded `SignedSignal`.
        payload: Bytes,
    },
    /// Call the cluster, and always reply with `Called`.
    Call(CallId, Call),
    /// Execute a command on a WebRTC connection.
    Link(LinkCommand),
    /// Send these messages on a data channel of the connection, in order, and report their bytes with `Sent`.
    Send(ConnectionId, ChannelId, Vec<Bytes>),
    /// Write the records durably, atomically and in order of `sequence`, then reply with `Persisted(sequence)`.
    Persist {
        /// The write's sequence number, which increases by one each time.
        sequence: u64,
        /// The records to insert, update or delete.
        records: Vec<Record>,
    },
    /// Perform a file operation.
    Files(FileCommand),
    /// The reply to a command. Each command gets exactly one.
    Reply(CommandId, Result<Reply, Refusal>),
    /// An event to show to the user.
    Event(Event),
}

/// The result of a command that succeeded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reply {
    /// The log entry is durable locally under this id, and is being sent to the other devices.
    Appended(EntryId),
    /// The requested action was committed to the pool's ledger at this epoch.
    Committed(Epoch),
    /// The download has started.
    Download(DownloadId),
    /// The message was saved. Holds the account's new quota usage.
    Saved(Quota),
    /// The cluster has attached the message's encrypted text to the notices for these accounts.
    Enclosed(Vec<AccountId>),
    /// The command succeeded and has no result.
    Done,
}

/// Why a command was refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The message text is empty or longer than `MESSAGE_TEXT_CHARS_MAX`.
    #[error("a message has 1 to {max} characters, this one {found}")]
    TextLength {
        /// The text's length in characters.
        found: usize,
        /// The maximum length in characters.
        max: usize,
    },
    /// The manifest of the offered files is invalid.
    #[error("this can't be offered: {0}")]
    Manifest(#[from] crate::transfer::manifest::ManifestError),
    /// Too many open file offers, downloads or waiting messages.
    #[error("too many {what}: the limit is {max}")]
    TooMany {
        /// The name of the limited resource.
        what: &'static str,
        /// The maximum allowed count of the limited resource.
        max: usize,
    },
    /// No such message, file offer or download.
    #[error("there is no such {0}")]
    NotFound(&'static str),
    /// The message or offer belongs to another account or device.
    #[error("only its author can change this or take it back")]
    NotYours,
    /// The whiteboard stroke was drawn by another member.
    #[error("only owners and admins can erase what others have drawn")]
    NotYourStroke,
    /// The recipient has no known device that a whisper could be encrypted to.
    #[error(
        "nothing can be whispered to them: they have left or are suspended, or no such device has opened this pool yet"
    )]
    NoReader,
    /// A reaction is empty, contains spaces or is longer than this many characters.
    #[error("a reaction is one emoji or word of up to {0} characters")]
    NoSign(usize),
    /// Removing a member requires a role higher than theirs.
    #[error("only somebody whose role is above theirs can remove a member: an admin, or an owner")]
    NotAbove,
    /// Another broadcast is running: the named device holds the broadcast lease.
    #[error("{0} is broadcasting, and a pool has one broadcast at a time. Try again when it has ended")]
    OnAir(String),
    /// The user's role is too low to broadcast.
    #[error("only those who may announce in this pool may broadcast. An owner can change that in its settings")]
    NoSpeaker,
    /// The requested action violates the rules of the pool's ledger.
    #[error(transparent)]
    Breach(#[from] RuleViolation),
    /// The command needs the cluster, which is unreachable or refused it.
    #[error(transparent)]
    Cluster(#[from] CallError),
    /// The command needs a membership ledger, but the pool was created before ledgers existed.
    #[error(
        "this pool has no ledger: it was made by an earlier version. Its owner can change that: rockpool pool upgrade"
    )]
    NoLedger,
    /// This device has never received an encryption key for the pool.
    #[error(
        "this device has no key of the pool yet. It gets one once the cluster is in reach, and any wait after a restore is over"
    )]
    NoKey,
    /// The pool's ledger has forked: see [`Warning::LedgerForked`](crate::Warning::LedgerForked).
    #[error("nothing can be said in this pool: its cluster has told members different things about who belongs to it")]
    LedgerForked,
    /// The file offer was withdrawn.
    #[error("this file offer was withdrawn")]
    Withdrawn,
    /// The message may not be stored in the cluster, or the quota is used up.
    #[error(transparent)]
    NotKept(#[from] StoredMessageError),
    /// This device's hash chain has forked. Never returned, since a device resolves a fork of its own chain.
    #[error(
        "nothing can be written here any more: others have a different entry {0} of this device, so its folder was \
         copied or set back. Log in as a new device, with a folder of its own"
    )]
    Forked(EntryId),
    /// The peer has left the pool.
    #[error("this device has left the pool")]
    Left,
}
