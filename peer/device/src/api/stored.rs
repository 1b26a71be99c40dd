//! Requests and replies for data stored on the cluster: saved messages, notices and announcements.

use rockpool_peer_core::Quota;
use serde::{Deserialize, Serialize};

use super::{DeviceView, PersonView};

/// A request about saved messages, notices or announcements.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(tag = "what", rename_all = "snake_case")]
pub enum StoredMessageRequest {
    /// Saves a copy of a message for this account. Replies with [`StoredMessageView::Saved`].
    Save {
        /// The message's id.
        message: String,
    },
    /// Stores the encrypted text of an own message on the cluster for mentioned members who are offline. Replies with
    /// [`StoredMessageView::Enclosed`].
    Enclose {
        /// The message's id.
        message: String,
    },
    /// Posts a message and pins it. Replies with [`StoredMessageView::Announced`].
    Announce {
        text: String,
        /// Lets the members vote on pinning the message.
        #[serde(default)]
        #[cfg_attr(test, ts(as = "Option<_>", optional))]
        propose: bool,
    },
    /// Lists the pinned announcements and marks them as read. Replies with [`StoredMessageView::Listed`].
    Announcements,
    /// Lists this account's notices and marks them as read. Replies with [`StoredMessageView::Listed`].
    Notices,
    /// Mutes or unmutes this account's notices in this pool.
    Mute { muted: bool },
}

/// The reply to a [`StoredMessageRequest`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(untagged)]
pub enum StoredMessageView {
    /// The cluster has stored the copy.
    Saved {
        /// Quota usage, including this message.
        quota: QuotaView,
    },
    /// The cluster has stored the message text, unless `left_for` is empty.
    Enclosed {
        /// The mentioned members who are offline.
        left_for: Vec<PersonView>,
    },
    /// The announcement, or the proposal for it, is committed to the ledger.
    Announced {
        /// The message's id.
        id: String,
        /// Whether the message is already pinned.
        pinned: bool,
        /// The proposal's number, if the members vote on it.
        proposal: Option<u64>,
    },
    /// Ends a listing. The items were sent as events before this reply, oldest first.
    Listed {
        /// Whether this account has muted notices in this pool.
        muted: bool,
    },
}

/// A message that mentions this account, or an announcement.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct NoticeView {
    /// The message's id.
    pub id: String,
    #[serde(flatten)]
    pub from: DeviceView,
    /// The time of the message, in milliseconds since 1970 UTC.
    pub at_ms: u64,
    /// The message text, or `None` until it has arrived.
    pub text: Option<String>,
    pub read: bool,
    /// Whether this is an announcement whose message was edited. `text` is what was announced.
    #[serde(default)]
    pub edited_since_announced: bool,
    /// Whether this device has muted or blocked the author, so that this must cause no notification.
    #[serde(default)]
    pub muted: bool,
}

/// An account's usage and limits for saved messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct QuotaView {
    pub messages: u64,
    /// The maximum number of saved messages.
    pub messages_max: u64,
    /// The total encrypted size of the saved messages.
    pub bytes: u64,
    /// The limit on the total encrypted size.
    pub bytes_max: u64,
}

impl From<Quota> for QuotaView {
    fn from(Quota { messages, messages_max, bytes, bytes_max }: Quota) -> QuotaView {
        QuotaView { messages, messages_max, bytes, bytes_max }
    }
}
