//! What the cluster keeps because somebody asked for it, and the words for asking.
//!
//! | what | the cluster holds | who can open it |
//! |---|---|---|
//! | a saved message | [`Saved`], sealed | the devices of who saved it |
//! | a notice for somebody absent | the entry's signed header; its sealed body if its author says so | the pool |
//! | an announcement | the whole entry, which the ledger pins by its hash | the pool |

mod saved;

use std::sync::Arc;

use bytes::Bytes;
use rockpool_proto::AccountId;

pub use self::saved::Saved;
use crate::entry::{EntryId, StoredEntry, Text};

/// What a person asks for.
#[derive(Clone, Debug)]
pub enum KeptCommand {
    /// Keep a message for one's own account. Answered with [`Reply::Saved`](crate::Reply::Saved).
    Save(EntryId),
    /// Leave the sealed words of an own message with the notices of those whom it tags and who are absent. Answered with
    /// [`Reply::Enclosed`](crate::Reply::Enclosed).
    Enclose(EntryId),
    /// Say something, leave it with the cluster, and pin it. Answered with [`Reply::Committed`](crate::Reply::Committed).
    Announce {
        /// What is said.
        text: Text,
        /// The members decide whether it is pinned.
        propose: bool,
    },
    /// These were shown to the person.
    Read(Vec<(Reason, EntryId)>),
    /// Whether this account goes without notices in this pool.
    Mute(bool),
}

/// Why a message is brought to somebody's attention.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reason {
    /// It tags them.
    Tagged,
    /// It is pinned for everybody.
    Announced,
}

/// A notice or an announcement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Notice {
    /// The message.
    pub id: EntryId,
    /// When it was said, in milliseconds since 1970-01-01 UTC.
    pub at_ms: u64,
    /// Its words, if they are here.
    pub text: Option<String>,
    /// Whether it was shown to the person.
    pub read: bool,
}

/// A request to the cluster. Each may be repeated.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeptCall {
    /// Keep what [`Saved::seal`] made of a message.
    Save(EntryId, Bytes),
    /// Keep an entry, which is as it travels, and give these people a notice of it.
    Deposit(Arc<StoredEntry>, Vec<AccountId>),
    /// What waits for this account, with the entries of these announcements.
    Collect(Vec<EntryId>),
    /// This account has read these.
    MarkRead(Vec<EntryId>),
    /// Whether this account goes without notices.
    Mute(bool),
    /// Delete all that is kept of an own message.
    Retract(EntryId),
}

/// What the cluster answers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeptReply {
    /// To [`KeptCall::Save`].
    Saved(Quota),
    /// To the same: there is no room.
    Full(Quota),
    /// To [`KeptCall::Collect`].
    Collected {
        /// Notices and announcements.
        deposits: Vec<Deposit>,
        /// The account's preference.
        muted: bool,
    },
    /// To all others.
    Done,
}

/// Something that waits in the cluster, by the cluster's word.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Deposit {
    /// Why it is for this account.
    pub reason: Reason,
    /// The message.
    pub id: EntryId,
    /// Not verified yet.
    pub entry: Option<StoredEntry>,
    /// Whether any device of the account has shown it.
    pub read: bool,
}

/// How much an account has saved, and may.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Quota {
    /// Messages that are saved.
    pub messages: u64,
    /// The most that may be.
    pub messages_max: u64,
    /// Their size when sealed.
    pub bytes: u64,
    /// The most that it may be.
    pub bytes_max: u64,
}

/// Why something is not kept.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotKept {
    /// The quota is used up.
    #[error(
        "not saved: your quota is used up, with {} of {} messages and {} of {} bytes. Make room with: rockpool saved --delete ID",
        .0.messages, .0.messages_max, .0.bytes, .0.bytes_max
    )]
    Full(Quota),
    /// The author's role is too low.
    #[error(
        "your role may not announce in this pool, so nothing was said. Let the members vote: rockpool announce --propose TEXT"
    )]
    MayNotAnnounce,
    /// Somebody who is out may know the key.
    #[error("the pool's members have changed since this was sealed, so it is not left with the cluster; say it again")]
    OldKey,
}
