//! Messages that the cluster stores on request, and the commands and calls for them.
//!
//! | item | the cluster stores | who can decrypt it |
//! |---|---|---|
//! | a saved message | [`SavedMessage`], encrypted | the devices of the account that saved it |
//! | a notice for an absent member | the entry's signed header; its encrypted body if the author chooses | the pool |
//! | an announcement | the whole entry, which the ledger pins by its hash | the pool |

mod saved;

use std::sync::Arc;

use bytes::Bytes;
use rockpool_proto::AccountId;
use rockpool_proto::meta::v1::{MailboxReply, MailboxRequest};

pub use self::saved::SavedMessage;
use crate::entry::{EntryId, StoredEntry, Text};

/// A user's command about saved messages, notices or announcements.
#[derive(Clone, Debug)]
pub enum StoredMessageCommand {
    /// Save a message for this account. Answered with [`Reply::Saved`](crate::Reply::Saved).
    Save(EntryId),
    /// Attach the encrypted text of one of our messages to the notices for the absent members it mentions. Answered
    /// with [`Reply::Enclosed`](crate::Reply::Enclosed).
    Enclose(EntryId),
    /// Send a message, store it in the cluster, and pin it. Answered with
    /// [`Reply::Committed`](crate::Reply::Committed).
    Announce {
        text: Text,
        /// Whether the members vote on pinning the message.
        propose: bool,
    },
    /// Mark these notices as read.
    Read(Vec<(NoticeReason, EntryId)>),
    /// Mute or unmute this account's notices in this pool.
    Mute(bool),
}

/// Why a user is notified of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum NoticeReason {
    /// The message mentions the user.
    Tagged,
    /// The message is pinned for all members.
    Announced,
}

/// A notification of a mention or an announcement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Notice {
    /// The id of the message.
    pub id: EntryId,
    /// When the message was written, in milliseconds since 1970-01-01 UTC.
    pub at_ms: u64,
    /// The message text, if this device has it.
    pub text: Option<String>,
    /// Whether the notice was shown to the user.
    pub read: bool,
}

/// A request to the cluster about stored messages. Each is idempotent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StoredMessageCall {
    /// Store a message encrypted by [`SavedMessage::seal`].
    Save(EntryId, Bytes),
    /// Store an entry in its wire form, and create a notice of it for these accounts.
    Deposit(Arc<StoredEntry>, Vec<AccountId>),
    /// Fetch this account's notices, and the entries of these announcements.
    Collect(Vec<EntryId>),
    /// Mark these notices as read by this account.
    MarkRead(Vec<EntryId>),
    /// Mute or unmute this account's notices.
    Mute(bool),
    /// Delete everything that the cluster stores of one of our messages.
    Retract(EntryId),
    /// Exchange entries and keys with the pool's mailbox. Made only while the ledger has the mailbox switched on.
    Mailbox(Box<MailboxRequest>),
}

/// The cluster's reply to a [`StoredMessageCall`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StoredMessageReply {
    /// Answers [`StoredMessageCall::Save`]: the message was saved.
    Saved(Quota),
    /// Answers [`StoredMessageCall::Save`]: the quota is used up.
    Full(Quota),
    /// Answers [`StoredMessageCall::Collect`].
    Collected {
        /// The notices and announcements that the cluster stores for this account.
        deposits: Vec<StoredNotice>,
        /// Whether the account has muted notices.
        muted: bool,
    },
    /// Answers [`StoredMessageCall::Mailbox`].
    Mailbox(Box<MailboxReply>),
    /// Answers every other call.
    Done,
}

/// A notice or announcement stored in the cluster, not yet verified.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredNotice {
    /// Why this account is notified.
    pub reason: NoticeReason,
    /// The id of the message.
    pub id: EntryId,
    /// The message's entry, not yet verified.
    pub entry: Option<StoredEntry>,
    /// Whether any device of the account has shown the notice.
    pub read: bool,
}

/// An account's usage and limits for saved messages.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Quota {
    /// The number of saved messages.
    pub messages: u64,
    /// The limit on the number of saved messages.
    pub messages_max: u64,
    /// The total encrypted size of the saved messages.
    pub bytes: u64,
    /// The limit on the total size of the saved messages.
    pub bytes_max: u64,
}

/// Why a message was not stored in the cluster.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StoredMessageError {
    /// The quota is used up.
    #[error(
        "not saved: your quota is used up, with {} of {} messages and {} of {} bytes. Make room with: rockpool saved --delete ID",
        .0.messages, .0.messages_max, .0.bytes, .0.bytes_max
    )]
    Full(Quota),
    /// The author's role is too low to make an announcement.
    #[error(
        "your role may not announce in this pool, so nothing was said. Let the members vote: rockpool announce --propose TEXT"
    )]
    MayNotAnnounce,
    /// A former member may know the key that the message was encrypted with.
    #[error("the pool's members have changed since this was sealed, so it is not left with the cluster; say it again")]
    OldKey,
}
