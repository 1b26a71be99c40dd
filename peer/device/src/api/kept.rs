//! Requests and answers about what the cluster keeps: saved messages, notices, announcements.

use rockpool_peer_core::Quota;
use serde::{Deserialize, Serialize};

use super::{DeviceView, PersonView};

/// What can be asked about it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "what", rename_all = "snake_case")]
pub enum KeptRequest {
    /// Keeps a message for one's own account: [`KeptView::Saved`].
    Save {
        /// Its id.
        message: String,
    },
    /// Leaves an own message's sealed words for those whom it tags and who are absent: [`KeptView::Enclosed`].
    Enclose {
        /// Its id.
        message: String,
    },
    /// Says something and pins it: [`KeptView::Announced`].
    Announce {
        /// What is said.
        text: String,
        /// The members decide whether it is pinned.
        #[serde(default)]
        propose: bool,
    },
    /// The pinned announcements, which count as read from then on: [`KeptView::Listed`].
    Announcements,
    /// The same of one's own notices.
    Notices,
    /// Sets whether one goes without notices in this pool.
    Mute {
        /// No notices.
        muted: bool,
    },
}

/// The answer to a [`KeptRequest`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum KeptView {
    /// The cluster has the copy.
    Saved {
        /// With this message.
        quota: QuotaView,
    },
    /// The words are with the cluster, unless nobody is named.
    Enclosed {
        /// Who is tagged and absent.
        left_for: Vec<PersonView>,
    },
    /// The ledger has it.
    Announced {
        /// The message's id.
        id: String,
        /// Whether it is an announcement already.
        pinned: bool,
        /// The number under which the members vote on it.
        proposal: Option<u64>,
    },
    /// Each has come as an event before this, the oldest first.
    Listed {
        /// Whether one goes without notices in this pool.
        muted: bool,
    },
}

/// A message that tags this device's owner, or is announced.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NoticeView {
    /// The message's id.
    pub id: String,
    /// Who wrote it.
    #[serde(flatten)]
    pub from: DeviceView,
    /// Milliseconds since 1970 UTC.
    pub at_ms: u64,
    /// None while the words have not come.
    pub text: Option<String>,
    /// Whether it was shown before.
    pub read: bool,
}

/// How much an account has saved, and may.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QuotaView {
    /// Messages that are saved.
    pub messages: u64,
    /// The most that may be.
    pub messages_max: u64,
    /// Their size when sealed.
    pub bytes: u64,
    /// The most that it may be.
    pub bytes_max: u64,
}

impl From<Quota> for QuotaView {
    fn from(Quota { messages, messages_max, bytes, bytes_max }: Quota) -> QuotaView {
        QuotaView { messages, messages_max, bytes, bytes_max }
    }
}
