//! What the machine asks of the cluster.
//!
//! ```text
//!   Output::Call(id, Members) ---> one request ---> Input::Called(id, Ok(..))
//!                                  answer lost ---> Input::Called(id, Err(Unavailable)), later the same call again
//! ```
//!
//! The stream to the cluster carries what may get lost: signals. A call is answered, once and always. Its id is drawn by
//! chance and stays when the call is repeated, so that the cluster does once what it is asked for twice.

use std::fmt;

use rockpool_proto::AccountId;
use rockpool_trust::{LedgerReply, LedgerRequest};

use crate::kept::{KeptCall, KeptReply};
use crate::live::Lease;
use crate::roster::Member;

/// Names one call, at the driver and at the cluster.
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
    /// Commits that are new, and perhaps the next one.
    Ledger(Box<LedgerRequest>),
    /// All members with all their devices.
    Members,
    /// Take note that a device cheats.
    Report(Box<rockpool_trust::Report>),
    /// About saved messages, notices and announcements.
    Kept(KeptCall),
    /// Take the pool's lease for the broadcast of this number, or prolong it.
    Hold(u64),
    /// Give it back.
    Release(u64),
    /// End somebody's membership: an entry says so already.
    Remove {
        /// The account that loses its membership.
        account: AccountId,
        /// Since when, in milliseconds since 1970-01-01 UTC.
        since_ms: u64,
    },
}

/// What the cluster answers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CallReply {
    /// Answers [`Call::Ledger`].
    Ledger(LedgerReply),
    /// Answers [`Call::Members`].
    Members(Vec<Member>),
    /// Answers [`Call::Report`].
    Reported,
    /// Answers [`Call::Kept`].
    Kept(KeptReply),
    /// Answers [`Call::Hold`]: who has the lease now.
    Held(Lease),
    /// Answers [`Call::Release`].
    Released,
    /// Answers [`Call::Remove`].
    Removed,
}

/// Why there is no answer.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CallError {
    /// No node in reach, or the answer was lost: it may have been done. To be repeated under the same id.
    #[error("the cluster did not answer")]
    Unavailable,
    /// Asking again would bring the same.
    #[error("the cluster refuses: {0}")]
    Refused(String),
}
