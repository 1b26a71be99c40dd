//! Row locks as they are asked for and answered.

use super::timestamp::Timestamp;
use rockpool_proto::Term;

/// What a lock counts beside its key, towards the bounds on locks.
const LOCK_OVERHEAD_BYTES: usize = 128;

/// What the lock of a key counts.
pub(crate) fn lock_bytes(key: &[u8]) -> usize {
    key.len() + LOCK_OVERHEAD_BYTES
}

/// Whom a lock keeps out. Among those of rows, each keeps out all that the ones before it do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum LockStrength {
    /// Not of a row but of a unique value that is about to be taken: keeps out who claims it too.
    Claim,
    /// The row stays, and keeps its keys.
    KeyShare,
    /// The row stays as it is.
    Share,
    /// The holder may change the row, but not its keys.
    NoKeyUpdate,
    /// The holder may do anything to the row.
    Update,
}

impl LockStrength {
    /// Whether two transactions can't hold these at once.
    pub(crate) fn conflicts(self, other: LockStrength) -> bool {
        use LockStrength::{Claim, NoKeyUpdate, Share, Update};
        matches!((self.min(other), self.max(other)), (Claim, Claim) | (_, Update) | (Share | NoKeyUpdate, NoKeyUpdate))
    }
}

/// What to do about a key that somebody else has locked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IfLocked {
    /// Queue for it.
    Wait,
    /// Go on without it.
    Skip,
    /// Give up with [`LockDenial::Busy`].
    Fail,
}

/// One lock that is asked for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LockWant {
    /// What is locked; it need not have a value.
    pub key: Vec<u8>,
    /// Whom it is to keep out.
    pub strength: LockStrength,
    /// What to do if it can't be had at once.
    pub if_locked: IfLocked,
}

/// Names what a leader keeps for a transaction. Once that is lost, the ticket is never good again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LockTicket {
    pub(crate) term: Term,
    pub(crate) owner: u64,
    pub(crate) number: u64,
}

/// One step of a transaction's locking, made by [`RowLocks`](crate::RowLocks). It takes the place of any step before it that
/// is not answered yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LockRequest {
    /// The transaction's number in this life of its node.
    pub(crate) owner: u64,
    /// Counts up from 1.
    pub(crate) step: u64,
    /// What later steps than this one took is given back first.
    pub(crate) keep: u64,
    /// Of the locks that it relies on.
    pub(crate) ticket: Option<LockTicket>,
    /// The transaction's read timestamp.
    pub(crate) since: Timestamp,
    /// Shown in lists.
    pub(crate) label: i32,
    /// Taken in this order.
    pub(crate) wants: Vec<LockWant>,
}

/// A question to the leader's locks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LockCall {
    /// Take and give back.
    Step(LockRequest),
    /// Who holds and waits for what?
    List {
        /// A number that no other owner has in this life of the node.
        owner: u64,
    },
}

impl LockCall {
    /// Whose it is, and which step: what its answer names.
    pub(crate) fn name(&self) -> (u64, u64) {
        match self {
            LockCall::Step(request) => (request.owner, request.step),
            LockCall::List { owner } => (*owner, 0),
        }
    }
}

/// The locks of a step are held.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LockGrant {
    pub(crate) ticket: LockTicket,
    /// One of the keys may have been written since the transaction's read timestamp.
    pub(crate) changed: bool,
    /// It stood in a queue, or would have at its read timestamp behind somebody who referred to the row.
    pub(crate) waited: bool,
    /// Keys that were skipped, and others near them that would be.
    pub(crate) skipped: Vec<Vec<u8>>,
}

/// Why a step took none of its locks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LockDenial {
    /// Somebody has one that was not to be waited for.
    #[error("could not obtain lock on row")]
    Busy,
    /// It would wait for somebody who waits for it.
    #[error("deadlock detected")]
    Deadlock,
    /// The locks of earlier steps are gone, too.
    #[error("its row locks were lost with the leader, or with the way to it")]
    Lost,
    /// A bound is reached.
    #[error("too many rows are locked")]
    Full,
    /// The cluster's version knows no locks.
    #[error("the cluster has to be upgraded first")]
    NotYet,
}

/// A lock that is held or waited for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListedLock {
    /// The beginning of its key, where SQL keeps the table and the index.
    pub region: Vec<u8>,
    /// Whom it keeps out.
    pub strength: LockStrength,
    /// What its transaction said of itself.
    pub label: i32,
    /// By the leader's wall clock; nothing if it is held.
    pub waits_since_ms: Option<u64>,
}

/// The answer to a [`LockCall`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LockOutcome {
    /// The step is done.
    Granted(LockGrant),
    /// It is not.
    Denied(LockDenial),
    /// Those that are waited for, then those that are held, up to a bound.
    Listed(Vec<ListedLock>),
}
