//! Request-response calls from the state machine to the cluster.
//!
//! ```text
//!   Output::Call(id, Members) ---> one request ---> Input::Called(id, Ok(..))
//!                                  reply lost  ---> Input::Called(id, Err(Unavailable)), later the same call again
//! ```
//!
//! The stream to the cluster carries only signals, which may be lost. A call always gets exactly one result. Its id is
//! random and stays the same on retries, so the cluster can execute a repeated call only once.

use std::fmt;
use std::sync::Arc;

use rockpool_proto::AccountId;
use rockpool_trust::{LedgerReply, LedgerRequest};

use crate::api::stored_messages::{StoredMessageCall, StoredMessageReply};
use crate::entry::StoredEntry;
use crate::live::Lease;
use crate::roster::Member;

/// The id of a request to the cluster, used by both the driver and the cluster.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct CallId(pub [u8; 16]);

impl fmt::Debug for CallId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", u128::from_be_bytes(self.0))
    }
}

/// A request to the cluster, about this device's pool.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Call {
    /// Fetch new commits of the pool's membership ledger, and optionally submit the next one.
    Ledger(Box<LedgerRequest>),
    /// List all members with all their devices.
    Members,
    /// Report a device that cheats.
    Report(Box<rockpool_trust::Report>),
    /// A request about saved messages, notices or announcements.
    Kept(StoredMessageCall),
    /// Acquire or renew the pool's broadcast lease for the live broadcast with this number.
    Hold(u64),
    /// Release the broadcast lease.
    Release(u64),
    /// End a membership whose removal is already recorded in a log entry.
    Remove {
        /// The account that loses its membership.
        account: AccountId,
        /// The time of the removal, in milliseconds since 1970-01-01 UTC.
        since_ms: u64,
    },
}

/// The hashes that go with a call's entry ids, since a rolled-back device gives one id to two entries.
#[doc(hidden)]
#[derive(Debug, Default)]
pub struct CallHashes {
    /// The entry of which the call saves or deletes copies.
    pub subject: Option<Arc<StoredEntry>>,
    /// The tags of the heads that the call reports to the mailbox.
    pub head_tags: Vec<u64>,
}

/// The cluster's reply to a [`Call`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CallReply {
    /// Answers [`Call::Ledger`].
    Ledger(LedgerReply),
    /// Answers [`Call::Members`].
    Members(Vec<Member>),
    /// Answers [`Call::Report`].
    Reported,
    /// Answers [`Call::Kept`].
    Kept(StoredMessageReply),
    /// Answers [`Call::Hold`] with the pool's current broadcast lease.
    Held(Lease),
    /// Answers [`Call::Release`].
    Released,
    /// Answers [`Call::Remove`].
    Removed,
}

/// Why a call to the cluster failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CallError {
    /// No node was reachable, or the reply was lost, so the call may have taken effect. Retry with the same id.
    #[error("the cluster did not answer")]
    Unavailable,
    /// The cluster refused the call. A retry would fail too.
    #[error("the cluster refuses: {0}")]
    Refused(String),
}
